//===- FileDigests.h - Ties IR to its weights files -------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// IR refers to weights by their offsets in a file. If that file is saved again,
// other bytes lie at these offsets. So a module records a digest of each file
// in `nn.file_digests`, as in {"model.onnx" = "1432:9c1f03b2d47a65e8"}.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_CODEGEN_PROGRAM_FILEDIGESTS_H
#define PARTITA_CODEGEN_PROGRAM_FILEDIGESTS_H

#include "mlir/IR/BuiltinOps.h"
#include "llvm/ADT/StringMap.h"

namespace partita::codegen {

/// How much of a safetensors file a digest covers. A program links to such a
/// file and finds its tensors by name, so compiling need not read them.
enum class LinkedBytes { none, header, all };

/// Adds the digest of each readable file that has none yet.
void recordFileDigests(mlir::ModuleOp module, LinkedBytes linked);

/// Removes the digests from `module`, and returns them by the files' paths.
llvm::StringMap<std::string> takeFileDigests(mlir::ModuleOp module);

/// Reports a file that differs from its digest. A missing file is no error
/// here, since only emitting a program needs the weights.
mlir::LogicalResult verifyFileDigests(mlir::ModuleOp module);

} // namespace partita::codegen

#endif // PARTITA_CODEGEN_PROGRAM_FILEDIGESTS_H
