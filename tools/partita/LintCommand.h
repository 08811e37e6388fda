//===- LintCommand.h - The options of partita lint --------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_PARTITA_LINTCOMMAND_H
#define PARTITA_TOOLS_PARTITA_LINTCOMMAND_H

#include "Compile.h"
#include "tools/launcher/Run/Flags.h"

namespace partita::driver {

/// The command line of partita lint. It is a class of its own because lint
/// parses several: the user's, and those that it would advise. For example, if
/// the model needs a batch size and the user gave none, lint adds --batch to
/// the user's words. It parses those into a second LintCommand, and advises the
/// flag only if the model then compiles.
struct LintCommand : Compilation {
  LintCommand();

  /// Parses `words` as `parseWithModel` does, but prints nothing. Returns false
  /// if they are invalid or contradict each other.
  bool readQuietly(const Words &words);
  /// Adjusts the parsed options for lint. Call it after `parseWithModel`;
  /// `readQuietly` calls it itself.
  ///
  /// - It makes the compilation quiet, and marks it as a mere check.
  /// - It sets `mustLearn`, so that a loss that is always 0 is an error.
  ///   partita train would refuse to train with that loss.
  /// - For options that only GPUs run, such as `--precision fp16`, it switches
  ///   the target to CUDA. The command that lint advises then has
  ///   `--target cuda`.
  void settle();

  bool listsTensors = false;
  /// The flags for data and weights that the user gave, such as --data and
  /// --weights. With --data, lint builds a training program for one CPU, and
  /// runs it with these flags to see whether the data suit the model.
  launch::Flags dataFlags;
};

} // namespace partita::driver

#endif // PARTITA_TOOLS_PARTITA_LINTCOMMAND_H
