//===- MoveTables.h - Who sends what to whom in a move ---------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The messages and parts of moves for all ranks. Ranks with equal tables of
// relative peers share an entry, so that large grids stay small.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_CODEGEN_CERTIFICATE_MOVETABLES_H
#define PARTITA_CODEGEN_CERTIFICATE_MOVETABLES_H

#include "dialects/SPMD/IR/SPMDDialect.h"
#include <string>
#include <vector>

namespace partita::certificate {

/// Ranks as [[first, last, step], ...]: runs of equal distance, as long as
/// they come.
std::string ranksText(llvm::ArrayRef<int64_t> ranks);

/// Numbers as [[number, times], ...].
std::string partsText(llvm::ArrayRef<int64_t> parts);

/// The tables of a module, each once.
class MoveTables {
public:
  explicit MoveTables(dist::GridAttr grid) : grid(grid) {}

  /// The number of the table of a collective that reshards.
  int add(spmd::CommunicateOp call);

  llvm::ArrayRef<std::string> getTexts() const { return texts; }

private:
  std::string messagesOf(spmd::CommunicateOp call) const;
  std::string partsOf(spmd::CommunicateOp call) const;

  dist::GridAttr grid;
  llvm::DenseMap<mlir::Attribute, int> numbers;
  std::vector<std::string> texts;
};

} // namespace partita::certificate

#endif // PARTITA_CODEGEN_CERTIFICATE_MOVETABLES_H
