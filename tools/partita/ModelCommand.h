//===- ModelCommand.h - subcommands that take a model -----------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_PARTITA_MODELCOMMAND_H
#define PARTITA_TOOLS_PARTITA_MODELCOMMAND_H

#include "Command.h"
#include "EntryFlags.h"
#include "codegen/Program/BuildProgram.h"
#include "tools/frontend/Model.h"
#include "llvm/Support/Path.h"

namespace partita::driver {

struct ModelCommand : Command {
  using Command::Command;

  /// Adds the options about the model, its training and its plan, and --config.
  void addModelOptions();
  /// Adds --target, --arch, --cudnn and --cpu-arch.
  void addTargetOptions();
  /// Prices launches for the cuDNN that programs link, unless --cudnn is given.
  void planForLinkedCudnn() const;

  /// Parses the words, adds the flags of stored IR, and calls
  /// `completeMachines`.
  std::optional<int> parse(const Words &words);
  /// Leaves the devices of --machine the memory that a program for --target can
  /// use, and gives the first machine to `options` and the target to `build`.
  /// Call it once after parsing.
  void completeMachines();
  /// Returns a sentence for each short form of --machine, with its assumptions.
  Words describeShortForms() const;
  /// What is wrong with the options taken together, or "".
  std::string check() const;
  /// Makes `options` those of the leading shape. Call it once, when the model
  /// is known. Returns a usage error, or "".
  std::string settleEntries();
  /// Parses, expects one model, checks, and settles --attention auto. Returns
  /// an exit code if the command ends.
  std::optional<int> parseWithModel(const Words &words);

  /// Reads a model and runs the phases up to `last`; null after diagnostics.
  mlir::OwningOpRef<mlir::ModuleOp> lower(mlir::MLIRContext &context,
                                          llvm::StringRef path, Phase last);
  /// For commands that use all of `machines`: drops the profiles of other
  /// models and applies --speeds, as `lower` does for the first. False after
  /// diagnostics.
  bool matchProfiles(mlir::MLIRContext &context);
  /// Replaces --attention auto by its choice, as `parseWithModel` does.
  void settleAttention();
  /// Says on the standard error if that has become fast.
  void noteAttention() const;
  std::string modelName() const {
    return llvm::sys::path::stem(operands.front()).str();
  }

  frontend::ModelOptions options;
  EntryFlags entries;
  codegen::BuildOptions build;
  /// Whether `build.archs` are the user's.
  bool hasArchs = false;
  /// Of all --machine options; `options` has the first.
  std::vector<cost::Machine> machines;
  /// Whether some GPU among them has lost memory to cost::kReserveNote.
  bool isReserved = false;
  /// Allows several machines, and leaves the grid to be checked for each.
  bool comparesMachines = false;
  /// The flags that stored IR has added for the phases to come, as they are
  /// written.
  Words inheritedFlags;
  /// Says why --attention auto has become fast, or is "".
  std::string attentionChoice;
  /// If several `machines` settle --attention auto, this has each one's mode.
  std::vector<AttentionMode> attentionOfMachines;

private:
  std::string findConflict() const;
};

} // namespace partita::driver

#endif // PARTITA_TOOLS_PARTITA_MODELCOMMAND_H
