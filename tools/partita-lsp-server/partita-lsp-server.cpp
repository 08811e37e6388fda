//===- partita-lsp-server.cpp - Editor support for textual IR -------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// MLIR's language server with Partita's dialects.
//
//===----------------------------------------------------------------------===//

#include "mlir/Tools/mlir-lsp-server/MlirLspServerMain.h"
#include "passes/Phases/Pipelines.h"

int main(int argc, char **argv) {
  mlir::DialectRegistry registry;
  partita::registerAllPartitaDialects(registry);
  return mlir::failed(mlir::MlirLspServerMain(argc, argv, registry));
}
