//===- partita-route.cpp - Prints the routes to addresses -----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
//   partita-route ADDRESS...
//
// Prints a line for each address: "open" or "tunnel" with the interface and the
// source address of its Route, or "error" with the cause.
//
//===----------------------------------------------------------------------===//

#include "tools/launcher/Sockets/Routes.h"
#include <cerrno>
#include <cstdio>
#include <cstring>

int main(int argc, char **argv) {
  if (argc < 2) {
    std::fputs("partita-route is started by partita train\n", stderr);
    return 2;
  }
  for (int word = 1; word < argc; ++word)
    if (auto route = partita::net::routeTo(argv[word]))
      std::printf("%s %s %s\n", route->isTunnel ? "tunnel" : "open",
                  route->interface.c_str(), route->source.c_str());
    else
      std::printf("error %s\n", std::strerror(errno));
  return 0;
}
