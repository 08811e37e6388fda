//===- PhaseText.h - One phase of one class as text ------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The buffers and actions of a scheduled function, and what happens to the
// parameters in it.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_CODEGEN_CERTIFICATE_PHASETEXT_H
#define PARTITA_CODEGEN_CERTIFICATE_PHASETEXT_H

#include "codegen/Certificate/MoveTables.h"
#include "codegen/Certificate/ShardTable.h"
#include "dialects/NN/IR/NNOps.h"
#include "dialects/SPMD/IR/SPMDDialect.h"
#include "mlir/Dialect/Func/IR/FuncOps.h"

namespace partita::certificate {

/// Text in double quotes, as JSON has it.
std::string jsonString(llvm::StringRef text);
/// ["pr","pc"]
std::string axesText(llvm::ArrayRef<mlir::StringAttr> axes);
std::string axesText(mlir::ArrayAttr axes);
std::string axesText(dist::GridAttr grid, llvm::ArrayRef<int> axes);
/// [0,1,2]
std::string numbersText(llvm::ArrayRef<int64_t> numbers);
/// "f32"
std::string typeText(mlir::Type element);

/// What a step does with a parameter.
struct ParameterFacts {
  ByteRange value, gradient;
  /// The 16-bit copy, if there is one.
  llvm::StringRef copyName;
  ByteRange copy;
  std::vector<ByteRange> states, scales;
  /// Calls that carry the gradient; calls that fetch the value.
  llvm::SmallVector<int64_t> calls, fetches;
  /// Axes over which kernels make parts of the gradient that are to be added.
  llvm::SmallVector<mlir::StringAttr> partial;
  /// The action that updates it, or -1.
  int64_t update = -1;
};

class PhaseText {
public:
  PhaseText(const mlir::SymbolTable &symbols, dist::GridAttr grid,
            mlir::func::FuncOp function, const ShardTable &shards,
            MoveTables &tables);

  /// Returns false if the actions run once, from top to bottom.
  bool needsSchedule() const;
  void print(llvm::raw_ostream &os);
  /// Of a server for one of the groups that it serves.
  ParameterFacts factsOf(llvm::StringRef parameter,
                         llvm::ArrayRef<llvm::StringRef> states,
                         int64_t group) const;
  /// How many groups the phase holds a parameter for: 1 but for servers.
  int64_t numGroupsOf(llvm::StringRef parameter) const;

private:
  ByteRange bytesOf(mlir::Value value) const { return bytes[indexOf(value)]; }
  /// The buffer of that purpose, name and group, or null; its bytes, or none.
  spmd::BufferOp findBuffer(spmd::Purpose purpose, llvm::StringRef name,
                            int64_t group) const;
  ByteRange find(spmd::Purpose purpose, llvm::StringRef name,
                 int64_t group) const;
  int64_t indexOf(mlir::Value value) const { return indices.lookup(value); }
  void collectWrites();
  void matchMoves();
  void collectCalls(ParameterFacts &facts) const;

  void printFragments(llvm::raw_ostream &os);
  void printInputs(bool isLast, llvm::raw_ostream &os) const;
  void printBuffer(spmd::BufferOp buffer, llvm::raw_ostream &os);
  void printLaunch(spmd::LaunchOp launch, llvm::raw_ostream &os) const;
  void printCall(spmd::CommunicateOp call, llvm::raw_ostream &os);

  mlir::ModuleOp module;
  const mlir::SymbolTable &symbols;
  dist::GridAttr grid;
  mlir::func::FuncOp function;
  MoveTables &tables;
  llvm::StringRef name;
  std::vector<spmd::BufferOp> buffers;
  llvm::DenseMap<mlir::Value, int64_t> indices;
  std::vector<ByteRange> bytes;
  /// The first buffer of each purpose, name and group.
  std::map<std::tuple<spmd::Purpose, llvm::StringRef, int64_t>, spmd::BufferOp>
      named;
  llvm::SmallVector<mlir::Operation *> actions;
  /// What launches write and what calls work on, in the order of `actions`.
  struct Write {
    int64_t action;
    ByteRange bytes;
  };
  std::vector<Write> writes;
  /// Calls by their operation; the call that a pack or unpack belongs to.
  llvm::DenseMap<mlir::Operation *, int64_t> callNumbers, moveOf;
};

} // namespace partita::certificate

#endif // PARTITA_CODEGEN_CERTIFICATE_PHASETEXT_H
