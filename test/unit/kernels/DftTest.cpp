//===- DftTest.cpp - Fourier transforms -----------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "KernelTesting.h"
#include "partita/fourier.h"

#include <complex>

using namespace partita;
using namespace partita::testing;

namespace {

using DftKernel = KernelTest;

/// Sums the definition for one row.
void transformRow(const DftSizes &s, const float *x, Doubles &y) {
  const bool fromReal = s.parts == 1 && !s.inverse;
  const bool toReal = s.parts == 1 && s.inverse;
  for (std::int64_t k = 0; k < (toReal ? s.length : s.bins()); ++k) {
    std::complex<double> sum;
    for (std::int64_t j = 0; j < s.length; ++j) {
      const bool isMirrored = toReal && j >= s.allBins();
      const std::int64_t at = isMirrored ? s.length - j : j;
      if (toReal && at >= s.bins())
        continue;
      const std::complex<double> term =
          fromReal ? std::complex<double>(x[j])
                   : std::complex<double>(x[2 * at], x[2 * at + 1]);
      sum += (isMirrored ? std::conj(term) : term) *
             std::polar(1.0, (s.inverse ? 2 : -2) * M_PI * double(j * k) /
                                 double(s.length));
    }
    y.push_back(sum.real());
    if (!toReal)
      y.push_back(sum.imag());
  }
}

TEST_F(DftKernel, matches_the_definition_at_any_length_and_address) {
  for (std::int64_t length : {1, 2, 7, 12, 103})
    forEachIndex({3, 2, 2}, [&](const Dims &form) {
      const DftSizes s{length == 12 ? 37 : 3, length, 1 + form[0] % 2,
                       form[1] == 1, form[0] == 2 ? length / 3 : 0};
      SCOPED_TRACE(toString({length}) + toString(form));
      const std::int64_t width = s.inverse ? 2 * s.bins() : length * s.parts;
      const std::int64_t offset = form[2];
      const Floats given = randomFloats(offset + s.rows * width, 1);
      Floats x = given;
      Doubles expected;
      for (std::int64_t row = 0; row < s.rows; ++row)
        transformRow(s, x.data() + offset + row * width, expected);
      Floats y(offset + expected.size());
      Dft(device, s)(stream, x.data() + offset, y.data() + offset);
      expectClose({y.begin() + offset, y.end()}, expected);
      EXPECT_EQ(x, given);
    });
}

TEST_F(DftKernel, takes_no_rows_and_refuses_no_length) {
  Dft(device, {0, 8, 1, false})(stream, nullptr, nullptr);
  EXPECT_THROW(Dft(device, {1, 0, 2, false}), Error);
}

} // namespace
