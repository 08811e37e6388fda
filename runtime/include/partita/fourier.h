//===- fourier.h - The discrete Fourier transform ---------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_FOURIER_H
#define PARTITA_FOURIER_H

#include "partita/kernels.h"

namespace partita {

/// The signals are [rows, length, parts], and their spectra [rows, bins, 2].
struct DftSizes {
  std::int64_t rows = 0, length = 1;
  /// 1 for real signals, 2 for complex ones.
  std::int64_t parts = 2;
  /// True for the way from the spectrum to the signal.
  bool inverse = false;
  /// The spectrum of a real signal lacks so many of its last bins.
  std::int64_t trimmed = 0;

  std::int64_t allBins() const { return parts == 1 ? length / 2 + 1 : length; }
  std::int64_t bins() const { return allBins() - trimmed; }
};

/// y[k] = sum x[j] * exp(-2 pi i j k / length), or with `inverse` the same with
/// the opposite sign; neither is scaled. The missing bins of a real signal are
/// the conjugates of the others, and a bin that is its own conjugate counts as
/// real. Trimmed bins count as zeros.
class Dft : public Kernel {
public:
  Dft(Device &device, const DftSizes &sizes);
  void operator()(Stream &stream, const float *x, float *y) const;
};

} // namespace partita

#endif // PARTITA_FOURIER_H
