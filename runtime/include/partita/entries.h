//===- entries.h - A program for several shapes -----------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Shapes are static, so a model is compiled once for each. These entries work
// on one arena, and share the streams and communicators of a rank.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_ENTRIES_H
#define PARTITA_ENTRIES_H

#include "partita/program.h"

namespace partita {

/// The program for one shape of the inputs.
struct Entry {
  /// Its variables lie where those of the first entry do, but for its
  /// constants.
  Program program;
  /// This tells the shapes of its samples from others, as in "length=64".
  std::string name;
  /// If this is false, `step()` is empty, and the entry only evaluates.
  bool trains = true;
};

/// Runs each batch with the entry of its shape. The first entry describes the
/// state, and otherwise this does what the function for one program does.
int runProgram(int argc, char **argv, const std::vector<Entry> &entries);

} // namespace partita

#endif // PARTITA_ENTRIES_H
