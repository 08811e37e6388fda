//===- Dft.cpp - Fourier transforms by pocketfft --------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "../Plans.h"
#include "KernelState.h"

// Threads are OpenMP's, and the tables of the last lengths are kept.
#define POCKETFFT_NO_MULTITHREADING
#define POCKETFFT_CACHE_SIZE 16
#include <pocketfft_hdronly.h>

using namespace partita;
using namespace partita::kernels;

namespace {

struct DftState final : Kernel::State, DftPlan {
  using DftPlan::DftPlan;
};

void transformRows(const DftPlan &plan, std::int64_t rows, const float *x,
                   float *y) {
  using Complex = std::complex<float>;
  const DftSizes &sizes = plan.sizes;
  constexpr auto kFloat = std::ptrdiff_t(sizeof(float));
  const pocketfft::shape_t shape = {std::size_t(rows),
                                    std::size_t(sizes.length)};
  const pocketfft::stride_t from = {plan.xWidth * kFloat,
                                    (sizes.inverse ? 2 : sizes.parts) * kFloat};
  const pocketfft::stride_t to = {plan.yWidth * kFloat,
                                  (sizes.inverse ? sizes.parts : 2) * kFloat};
  const auto *complexX = reinterpret_cast<const Complex *>(x);
  auto *complexY = reinterpret_cast<Complex *>(y);
  if (sizes.parts == 2)
    pocketfft::c2c(shape, from, to, {1}, !sizes.inverse, complexX, complexY,
                   1.0f);
  else if (sizes.inverse)
    pocketfft::c2r(shape, from, to, 1, pocketfft::BACKWARD, complexX, y, 1.0f);
  else
    pocketfft::r2c(shape, from, to, 1, pocketfft::FORWARD, x, complexY, 1.0f);
}

/// The library transforms a vector of rows at once. Threads take whole vectors,
/// so that no result depends on their number.
constexpr std::int64_t kRows = 16;

/// Passes a few whole spectra at a time through a buffer that stays in cache.
void transformTrimmed(const DftPlan &plan, std::int64_t rows, const float *x,
                      float *y) {
  DftSizes sizes = plan.sizes;
  sizes.trimmed = 0;
  const DftPlan whole(sizes);
  const std::int64_t width = 2 * sizes.bins();
  std::vector<float> spectra(std::size_t(kRows * width));
  for (std::int64_t first = 0; first < rows; first += kRows) {
    const std::int64_t count = std::min(kRows, rows - first);
    const float *from = x + first * plan.xWidth;
    float *to = y + first * plan.yWidth;
    if (sizes.inverse) {
      for (std::int64_t row = 0; row < count; ++row)
        std::copy_n(from + row * plan.xWidth, plan.xWidth,
                    spectra.data() + row * width);
      transformRows(whole, count, spectra.data(), to);
      continue;
    }
    transformRows(whole, count, from, spectra.data());
    for (std::int64_t row = 0; row < count; ++row)
      std::copy_n(spectra.data() + row * width, plan.yWidth,
                  to + row * plan.yWidth);
  }
}

} // namespace

Dft::Dft(Device &, const DftSizes &sizes)
    : Kernel(std::make_unique<DftState>(sizes)) {}

void Dft::operator()(Stream &stream, const float *x, float *y) const {
  const DftPlan &plan = as<DftState>(state);
  stream.run("dft", [&plan, x, y] {
    parallelFor(piecesOf(plan.sizes.rows, kRows), kRows * plan.sizes.length,
                [&](std::int64_t begin, std::int64_t end, int) {
                  std::int64_t first = begin * kRows;
                  (plan.sizes.trimmed > 0 ? transformTrimmed : transformRows)(
                      plan, std::min(end * kRows, plan.sizes.rows) - first,
                      x + first * plan.xWidth, y + first * plan.yWidth);
                });
  });
}
