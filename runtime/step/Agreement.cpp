//===- Agreement.cpp - One message for all ranks --------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "step/Agreement.h"

using namespace partita;

std::string partita::agreeOnText(World &world, std::string text) {
  std::int64_t precedence = text.empty() ? 0 : world.size - world.rank;
  world.maximum(&precedence, 1);
  if (precedence == 0)
    return "";
  int root = world.size - static_cast<int>(precedence);
  std::uint64_t length = text.size();
  world.broadcast(&length, sizeof(length), root);
  text.resize(length);
  world.broadcast(text.data(), length, root);
  return text;
}
