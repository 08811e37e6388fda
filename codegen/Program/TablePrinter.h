//===- TablePrinter.h - The tables of an emitted program --------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Prints the function `describe`, which fills partita::Program: grid, rank
// classes, inputs, variables, gradients and results.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_CODEGEN_PROGRAM_TABLEPRINTER_H
#define PARTITA_CODEGEN_PROGRAM_TABLEPRINTER_H

#include "codegen/Emit/Schedule.h"
#include "codegen/Emit/Splits.h"
#include "dialects/NN/IR/Encodings.h"

#include <map>

namespace partita::codegen {

class SetupCalls;
struct Statement;

/// A variable of the module that the program knows.
struct ProgramVariable {
  nn::VariableOp op;
  /// The value every element starts with; none: it is in the weights file.
  std::optional<double> fill;
  /// False for a part of the state dict that no step reads.
  bool isInArena = true;

  /// Returns the name in the state dict, which the symbol may differ from.
  llvm::StringRef name() const {
    if (auto written = op->getAttrOfType<mlir::StringAttr>(nn::kWrittenAttr))
      return written.getValue();
    auto unread = op->getAttrOfType<mlir::StringAttr>(nn::kUnreadAttr);
    return unread ? unread.getValue() : nn::sourceOf(op);
  }

  llvm::StringRef nameInTables() const {
    return op->hasAttr(nn::kWrittenAttr) ? name()
                                         : nn::VariableOp(op).getSymName();
  }

  /// True if weights.safetensors has to hold the start value. Programs pass a
  /// tensor that they neither read, check nor change on only if they get one.
  bool needsFile() const {
    return !fill && (isInArena || op->hasAttr(nn::kFoldedAttr) ||
                     op->hasAttr(nn::kPerStepAttr));
  }
};

/// The variables that are in the arena or the state dict, in the module's
/// order.
mlir::FailureOr<std::vector<ProgramVariable>>
programVariables(const Schedule &schedule);

/// Prints `describe(Program &p)` and the functions it uses.
class TablePrinter {
public:
  TablePrinter(const Schedule &schedule, llvm::StringRef name,
               llvm::StringRef target, SplitTables &splits)
      : schedule(schedule), name(name), target(target), splits(splits) {}

  /// If `usesTables` is set, prints loops over tables in place of a statement
  /// for each tensor. Fails after diagnostics.
  mlir::LogicalResult print(llvm::raw_ostream &os, bool usesTables);

private:
  /// Where a buffer lies in every class of the program.
  struct Place {
    spmd::BufferOp op;
    std::vector<int64_t> offsets;
    /// An input as the last forward pass of a step reads it.
    spmd::BufferOp last;
    /// Per class, of a tensor in a sharded bucket; else empty.
    std::vector<spmd::ShardAttr> shards;
  };
  mlir::LogicalResult collect();
  mlir::LogicalResult printDescribe(SetupCalls &calls);
  void printVariables(SetupCalls &calls, llvm::ArrayRef<ProgramVariable> rows);
  mlir::LogicalResult printGradients(SetupCalls &calls);
  void printInputs(llvm::raw_ostream &os);
  mlir::LogicalResult printResults(llvm::raw_ostream &os);
  /// Prints a function's arguments and results in place of these two.
  void printCallerTensors(SetupCalls &calls,
                          llvm::ArrayRef<ProgramVariable> rows);
  /// Returns how the last forward pass shards the samples of each input.
  std::string lastSplits();
  /// Says where a tensor lies in a sharded bucket, if it does. It is the
  /// element `index` of the program's `list`, or that element's `member`.
  void printShard(SetupCalls &calls, const Place &place, llvm::StringRef list,
                  size_t index, llvm::StringRef member);
  /// Returns the arguments of a tensor as operands of a table's row.
  std::string tensorOperands(Statement &row, const Place &place,
                             llvm::StringRef tensorName,
                             mlir::RankedTensorType type,
                             dist::LayoutAttr layout);
  std::string tensorArguments(const Place &place, llvm::StringRef tensorName,
                              mlir::RankedTensorType type,
                              dist::LayoutAttr layout);
  std::string tensor(const Place &place, llvm::StringRef tensorName,
                     mlir::RankedTensorType type, dist::LayoutAttr layout);
  void printRow(llvm::raw_ostream &os, llvm::StringRef head,
                const Place &place);

  const Schedule &schedule;
  llvm::StringRef name, target;
  SplitTables &splits;
  std::vector<Place> inputs, gradients;
  std::vector<std::pair<std::string, Place>> results; ///< Phase and place.
  llvm::StringMap<Place> variables;
  /// The lists of splits that rows name by their index.
  std::vector<std::string> layouts;
  /// The numbers of Program::shardedBuckets, by axes, elements and multiple.
  std::map<std::tuple<std::vector<int64_t>, std::vector<int64_t>,
                      std::vector<int64_t>>,
           size_t>
      shardedBuckets;
};

} // namespace partita::codegen

#endif // PARTITA_CODEGEN_PROGRAM_TABLEPRINTER_H
