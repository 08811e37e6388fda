//===- PartitaDialect.cpp - Attributes of a whole program -----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "dialects/Partita/PartitaDialect.h"

#include "dialects/Partita/PartitaDialect.cpp.inc"

void partita::PartitaDialect::initialize() {}

llvm::LogicalResult partita::PartitaDialect::verifyOperationAttribute(
    mlir::Operation *op, mlir::NamedAttribute attribute) {
  return verifyKind(op, attribute);
}
