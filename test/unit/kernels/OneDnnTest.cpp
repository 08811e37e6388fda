//===- OneDnnTest.cpp - oneDNN's code for bf16 ----------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// With AVX-512, oneDNN emulates the instructions for bf16 that a processor
// lacks. The kernels do not use that, but it lets these tests run on more
// machines.
//
//===----------------------------------------------------------------------===//

#include "kernels/cpu/OneDnn.h"
#include "Halves.h"
#include "KernelTesting.h"

using namespace partita;
using namespace partita::testing;

namespace {

class OneDnnBf16 : public KernelTest {
protected:
  static bool hasAvx512() {
    const auto wanted = static_cast<unsigned>(dnnl::cpu_isa::avx512_core);
    return (static_cast<unsigned>(dnnl::get_effective_cpu_isa()) & wanted) ==
           wanted;
  }

  static void checkGemm(const MatmulSizes &sizes) {
    const std::int64_t m = sizes.m, n = sizes.n, k = sizes.k;
    const Halves<bfloat16> a(randomFloats(m * k, 1)), b(randomFloats(k * n, 2));
    Doubles expected(m * n, sizes.accumulate ? 1.0 : 0.0);
    for (std::int64_t i = 0; i < m; ++i)
      for (std::int64_t j = 0; j < n; ++j)
        for (std::int64_t l = 0; l < k; ++l)
          expected[i * n + j] += a.exact[sizes.transA ? l * m + i : i * k + l] *
                                 b.exact[sizes.transB ? j * k + l : l * n + j];
    Output y(m * n);
    if (sizes.accumulate)
      std::fill_n(y.data(), m * n, 1.0f);
    kernels::gemm(sizes, a.data.data(), b.data.data(), y.data());
    expectClose(y.get(), expected);
  }
};

TEST_F(OneDnnBf16, gemm_of_any_size) {
  if (!hasAvx512()) {
    // There is no such gemm, so no kernel may call it.
    EXPECT_FALSE(kernels::oneDnnHasBf16());
    return;
  }
  for (const std::int64_t m : {1, 37})
    for (const std::int64_t n : {1, 50})
      for (const std::int64_t k : {1, 2, 67})
        for (int form = 0; form < 8; ++form) {
          SCOPED_TRACE(toString({m, n, k, form}));
          MatmulSizes sizes{1, m, n, k, (form & 1) != 0, (form & 2) != 0};
          sizes.accumulate = (form & 4) != 0;
          EXPECT_FALSE(
              kernels::bf16GemmImplementation(sizes).starts_with("ref"));
          checkGemm(sizes);
        }
}

TEST_F(OneDnnBf16, gradients_are_converted_only_without_its_instructions) {
  const ConvSizes sizes = channelsLast(
      convSizes({8, 128, 56, 56}, {128, 128, 3, 3}, {2, 2}, {}, {1, 1, 1, 1}));
  ::testing::internal::CaptureStderr();
  const HalfConvFilterGrad filters(device, sizes, DType::bf16);
  const HalfConvInputGrad inputs(device, sizes, DType::bf16, DType::f32);
  const std::string notes = ::testing::internal::GetCapturedStderr();
  EXPECT_EQ(notes.empty(), kernels::oneDnnHasBf16()) << notes;
}

} // namespace
