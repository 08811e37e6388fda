//===- remap.h - Constant sparse maps along an axis -------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_REMAP_H
#define PARTITA_REMAP_H

#include "partita/kernels.h"

namespace partita {

/// The result is [outer, rows, inner], and source k is [outer, held[k], inner].
struct RemapSizes {
  std::int64_t outer = 0, rows = 0, inner = 0;
  /// The row of the table that the first row of the result has.
  std::int64_t firstRow = 0;
  /// Source k holds the rows of x from starts[k] on. There are at most five.
  Dims starts, held;
  /// The number of weights. A single one holds for all entries.
  std::int64_t weights = 1;
};

/// Row r of y is the sum of weights[e - table[0]] * x[table[e]] over the e in
/// [table[firstRow + r], table[firstRow + r + 1]), added in this order and in
/// f32. A row of x that no source holds is NaN. Elements are f32, bf16, or on
/// GPUs f16.
class Remap : public Kernel {
public:
  Remap(Device &device, const RemapSizes &sizes, DType type = DType::f32);
  void operator()(Stream &stream, std::initializer_list<const void *> sources,
                  const std::int32_t *table, const float *weights,
                  void *y) const;
};

} // namespace partita

#endif // PARTITA_REMAP_H
