//===- HugeTensors.h - Where memory counts most -----------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_FUSE_HUGETENSORS_H
#define PARTITA_PASSES_FUSE_HUGETENSORS_H

#include "dialects/NN/IR/NNOps.h"

namespace partita {

/// A few tensors of this size fill a GPU, so passes give up some speed to hold
/// fewer of them at once.
inline bool isHuge(mlir::Value value) {
  return nn::byteSize(nn::tensorType(value)) >= int64_t(1) << 30;
}

} // namespace partita

#endif // PARTITA_PASSES_FUSE_HUGETENSORS_H
