//===- SortChoices.h - Rows in the order of their experts -------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_KERNELS_CUDA_SORTCHOICES_H
#define PARTITA_RUNTIME_KERNELS_CUDA_SORTCHOICES_H

#include "partita/cuda.h"

namespace partita::kernels {

/// A stable counting sort by the `experts` experts from number `first` on. The
/// rows of earlier experts come before theirs, and those of later ones behind.
struct ChoiceSort {
  /// Throws `Error` if the rows cannot be counted in 32 bits.
  ChoiceSort(const char *kernel, std::int64_t rows, std::int64_t first,
             std::int64_t experts);

  std::size_t workspaceBytes() const;
  /// `order` is that of SortChoices.
  void operator()(Stream &stream, const std::int64_t *chosen,
                  std::int64_t *order, void *workspace) const;

  std::int64_t first;
  int rows, keys, segments;
};

} // namespace partita::kernels

#endif // PARTITA_RUNTIME_KERNELS_CUDA_SORTCHOICES_H
