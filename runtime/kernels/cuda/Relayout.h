//===- Relayout.h - Images in another order and type ------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Between the layout and type in which a program holds an image or a filter and
// those that a convolution needs. Padding is added, or cropped, on the same
// way.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_KERNELS_CUDA_RELAYOUT_H
#define PARTITA_KERNELS_CUDA_RELAYOUT_H

#include "BoxCopy.h"

namespace partita::kernels {

/// What the elements of y are made of.
struct Relayout {
  Relayout() = default;
  /// From images [n, channels, from...] to [n, channels, to...], of which cell
  /// c is cell c - low of x, or 0 outside of it. Each has its channels first or
  /// last.
  Relayout(std::int64_t images, std::int64_t channels, const Dims &from,
           const Dims &to, const Dims &low, bool fromLast, bool toLast);

  /// Whether every element stays in its place.
  bool isNothing() const {
    bool isOneRun =
        images <= 1 && (fromLast == toLast) && (fromLast || channels == 1);
    return !isPadded && (fromPitch == toPitch || isOneRun) &&
           (fromLast == toLast || channels == 1 || toCells == 1);
  }
  /// Returns the way back.
  Relayout inverse() const;
  BoxesToWrite boxes() const;
  std::int64_t toCount() const { return images * channels * toCells; }

  std::int64_t images = 0, channels = 0;
  /// Depth, height and width, and the cells of a channel.
  int from[3] = {1, 1, 1}, to[3] = {1, 1, 1}, low[3] = {0, 0, 0};
  std::int64_t fromCells = 1, toCells = 1;
  /// The cells of a channel in memory. There are more if the images are some
  /// rows of larger ones.
  std::int64_t fromPitch = 1, toPitch = 1;
  bool isPadded = false, fromLast = false, toLast = false;
};

} // namespace partita::kernels

#endif // PARTITA_KERNELS_CUDA_RELAYOUT_H
