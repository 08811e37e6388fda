//===- Relayout.cpp - images in another layout ----------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "Relayout.h"

using namespace partita;
using namespace partita::kernels;

Relayout::Relayout(std::int64_t images, std::int64_t channels,
                   const Dims &fromDims, const Dims &toDims, const Dims &lows,
                   bool fromLast, bool toLast)
    : images(images), channels(channels), fromLast(fromLast), toLast(toLast) {
  std::size_t missing = 3 - fromDims.size();
  for (std::size_t i = 0; i < fromDims.size(); ++i) {
    from[missing + i] = static_cast<int>(fromDims[i]);
    to[missing + i] = static_cast<int>(toDims[i]);
    low[missing + i] = static_cast<int>(lows[i]);
    fromCells *= fromDims[i];
    toCells *= toDims[i];
    isPadded |= lows[i] != 0 || fromDims[i] != toDims[i];
  }
  fromPitch = fromCells;
  toPitch = toCells;
}

Relayout Relayout::inverse() const {
  Relayout back = *this;
  std::swap(back.from, back.to);
  std::swap(back.fromCells, back.toCells);
  std::swap(back.fromPitch, back.toPitch);
  std::swap(back.fromLast, back.toLast);
  for (int &each : back.low)
    each = -each;
  return back;
}

BoxesToWrite Relayout::boxes() const {
  auto sizesOf = [&](const int *cells) {
    return Dims{images, channels, cells[0], cells[1], cells[2]};
  };
  auto stridesOf = [&](const int *cells, std::int64_t pitch, bool isLast) {
    const std::int64_t step = isLast ? channels : 1;
    return Dims{channels * pitch, isLast ? 1 : pitch,
                step * cells[1] * cells[2], step * cells[2], step};
  };
  return paddedBoxes({sizesOf(to), 0, stridesOf(from, fromPitch, fromLast), 0,
                      stridesOf(to, toPitch, toLast)},
                     sizesOf(from), {0, 0, low[0], low[1], low[2]}, Dims(5, 1));
}
