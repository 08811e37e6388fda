//===- Alignment.cpp - CTC and matching -----------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "../Alignment.h"
#include "KernelState.h"
#include "partita/alignment.h"

using namespace partita;
using namespace partita::kernels;

namespace {

struct AlignmentState final : Kernel::State {
  explicit AlignmentState(AlignmentSizes sizes) : sizes(sizes) {}
  AlignmentSizes sizes;
};

struct OneThread {
  static int size() { return 1; }
  static int index() { return 0; }
  static void sync() {}
  template <typename T> static T least(T value) { return value; }
};

template <typename Work>
void alignSamples(Stream &stream, const char *name, AlignmentSizes sizes,
                  Work work) {
  stream.run(name, [=] {
    parallelFor(sizes.samples, sizes.rows * sizes.columns,
                [&](std::int64_t begin, std::int64_t end, int) {
                  for (std::int64_t sample = begin; sample < end; ++sample)
                    work(sample);
                });
  });
}

} // namespace

CtcAlpha::CtcAlpha(Device &, std::int64_t samples, std::int64_t frames,
                   std::int64_t states)
    : Kernel(std::make_unique<AlignmentState>(
          AlignmentSizes{samples, frames, states}.checked("ctc_alpha"))) {}

void CtcAlpha::operator()(Stream &stream, const float *emissions,
                          const std::int64_t *skips, float *alpha) const {
  AlignmentSizes sizes = as<AlignmentState>(state).sizes;
  alignSamples(stream, "ctc_alpha", sizes, [=](std::int64_t sample) {
    ctcAlphaOf<OneThread>(sample, sizes, emissions, skips, alpha);
  });
}

CtcAlphaGrad::CtcAlphaGrad(Device &, std::int64_t samples, std::int64_t frames,
                           std::int64_t states)
    : Kernel(std::make_unique<AlignmentState>(
          AlignmentSizes{samples, frames, states}.checked("ctc_alpha_grad"))) {}

void CtcAlphaGrad::operator()(Stream &stream, const float *alpha,
                              const std::int64_t *skips, const float *dalpha,
                              float *demissions) const {
  AlignmentSizes sizes = as<AlignmentState>(state).sizes;
  alignSamples(stream, "ctc_alpha_grad", sizes, [=](std::int64_t sample) {
    ctcGradientOf<OneThread>(sample, sizes, alpha, skips, dalpha, demissions);
  });
}

LinearAssignment::LinearAssignment(Device &, std::int64_t samples,
                                   std::int64_t rows, std::int64_t columns)
    : Kernel(std::make_unique<AlignmentState>(
          AlignmentSizes{samples, rows, columns}.checkedForMatching())) {}

void LinearAssignment::operator()(Stream &stream, const float *cost,
                                  std::int64_t *chosen) const {
  AlignmentSizes sizes = as<AlignmentState>(state).sizes;
  alignSamples(stream, "linear_assignment", sizes, [=](std::int64_t sample) {
    std::vector<std::byte> scratch(sizes.scratchWords() * sizeof(double));
    Matching<OneThread>(sample, sizes, cost, chosen, scratch.data()).solve();
  });
}
