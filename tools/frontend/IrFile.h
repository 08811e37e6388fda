//===- IrFile.h - Reading stored IR -----------------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_FRONTEND_IRFILE_H
#define PARTITA_TOOLS_FRONTEND_IRFILE_H

#include "mlir/IR/BuiltinOps.h"
#include "mlir/IR/OwningOpRef.h"

namespace partita::frontend {

/// Parses IR of any phase, which a user may have edited. Returns null after
/// diagnostics, of which the last names the file's version if that is not ours.
mlir::OwningOpRef<mlir::ModuleOp> readIrFile(mlir::MLIRContext &context,
                                             llvm::StringRef path);

/// Sets `partita.version`.
void recordVersion(mlir::ModuleOp module);

} // namespace partita::frontend

#endif // PARTITA_TOOLS_FRONTEND_IRFILE_H
