//===- Main.cpp - The main of partita compile -----------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Only link files name this. It saves each compilation the folder's main.cpp.
//
//===----------------------------------------------------------------------===//

#include "partita/emitted.h"

int main(int argc, char **argv) {
  return partita::runProgram(argc, argv, partita::describeEntries());
}
