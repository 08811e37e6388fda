//===- CudnnAttentionTest.cpp - Attention through cuDNN -------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "kernels/cuda/CudnnAttention.h"
#include "../../unit/kernels/AttentionTesting.h"

#include "cudnn_frontend.h"

#include <cstdlib>

using namespace partita;
using namespace partita::testing;
using kernels::AttentionPass;

namespace {

AttentionSizes halfSizes(std::int64_t batch, std::int64_t heads,
                         std::int64_t queries, std::int64_t keys,
                         std::int64_t depth) {
  AttentionSizes sizes = attentionSizes(batch, heads, queries, keys, depth);
  sizes.type = DType::bf16;
  return sizes;
}

//===----------------------------------------------------------------------===//
// The choice
//===----------------------------------------------------------------------===//

/// The attention of GPT-2 on an H100, to be changed by each test.
class CudnnSupport : public ::testing::Test {
protected:
  CudnnSupport() { sizes.causal = true; }

  kernels::CudnnChoice choice(AttentionPass pass) const {
    return kernels::chooseCudnn(
        kernels::planAttentionGrad(sizes, strides, gradients, dropout), pass,
        platform);
  }
  std::string forward() const {
    return choice(AttentionPass::forward).obstacle;
  }
  std::string backward() const {
    return choice(AttentionPass::backward).obstacle;
  }
  Dims slice() const {
    kernels::CudnnChoice chosen = choice(AttentionPass::backward);
    return {chosen.batch, chosen.keyHeads};
  }

  AttentionSizes sizes = halfSizes(16, 12, 1024, 1024, 64);
  HeadStrides rows = {0, 1 << 30, 512, 8192};
  AttentionStrides strides = {rows, rows, rows, rows}, gradients = strides;
  AttentionDropout dropout;
  kernels::CudnnPlatform platform = {90, 91900};
};

TEST_F(CudnnSupport, platforms) {
  for (int architecture : {80, 86, 89, 90, 100}) {
    platform = {architecture, 91801};
    EXPECT_EQ(forward() + backward(), "") << architecture;
  }
  sizes.mask = {16, 1, 1, 1024};
  EXPECT_EQ(forward() + backward(),
            "cuDNN has no deterministic backward pass on this GPU with a mask");
  platform = {120, 91900};
  EXPECT_EQ(forward() + backward(),
            "cuDNN has no deterministic backward pass on this GPU");
  platform = {75, 91900};
  EXPECT_EQ(forward(),
            "found a GPU of compute capability 7.5, expected 8.0 or newer");
  platform = {90, 91800};
  EXPECT_EQ(forward(), "found cuDNN 9.18.0, expected 9.18.1 or newer");
  platform = {};
  EXPECT_EQ(forward(), "Partita was built without cudnn-frontend; run "
                       "tools/quickstart, which installs it");
}

TEST_F(CudnnSupport, options) {
  sizes.type = DType::f16;
  sizes.keyHeads = 3;
  sizes.diagonal = 512;
  sizes.mask = {16, 1, 1, 1024};
  EXPECT_EQ(forward() + backward(), "");
  sizes.mask = {16, 1, 1024, 1};
  EXPECT_EQ(forward(), "found a mask that is the same for all keys, expected "
                       "an element for each");
  sizes.keys = 1;
  EXPECT_EQ(forward(), "found 1 key, expected more");
  sizes.diagonal = -1;
  EXPECT_EQ(forward(), "found the causal diagonal -1, expected none below 0");
  dropout = {0.1f, 0, {16, 12, 1024, 1024}, {0, 0, 0, 0}};
  EXPECT_EQ(backward(), "cuDNN would draw other dropout masks than Partita; "
                        "export the model with an attention dropout of 0");
  sizes.type = DType::f32;
  EXPECT_EQ(forward(), "found elements of f32, expected bf16 or f16");
}

TEST_F(CudnnSupport, margins_are_a_mask) {
  sizes.mask = {16, 1024, 2};
  platform.architecture = 86;
  EXPECT_EQ(forward() + backward(), "");
  platform.architecture = 100;
  EXPECT_EQ(forward() + backward(),
            "cuDNN has no deterministic backward pass on this GPU with a mask");
  sizes.queries = sizes.keys = sizes.mask[1] = 4096;
  EXPECT_EQ(forward(), "cuDNN would need a mask of 1024 MiB, expected at most "
                       "512; use smaller micro-batches or shorter rows");
  sizes.mask[0] = 1;
  EXPECT_EQ(forward(), "");
}

TEST_F(CudnnSupport, depths) {
  auto passes = [&](int architecture, std::int64_t depth,
                    std::int64_t valueDepth) {
    platform.architecture = architecture;
    sizes.depth = depth;
    sizes.valueDepth = valueDepth;
    return std::string(forward().empty() ? "f" : "") +
           (backward().empty() ? "b" : "");
  };
  EXPECT_EQ(passes(80, 128, 8), "fb");
  EXPECT_EQ(passes(80, 64, 136), "f");
  EXPECT_EQ(passes(90, 256, 256), "fb");
  EXPECT_EQ(passes(90, 264, 64), "");
  EXPECT_EQ(passes(120, 192, 128), "f");
  EXPECT_EQ(passes(100, 192, 128), "fb");
  EXPECT_EQ(passes(100, 256, 256), "f");
  platform.version = 92300;
  EXPECT_EQ(passes(100, 256, 256), "fb");
  EXPECT_EQ(passes(90, 64, 60), "");
  EXPECT_EQ(forward(), "found heads of 64 and 60 features, expected multiples "
                       "of 8 up to 256");
  sizes.queries = 1;
  EXPECT_EQ(passes(80, 256, 256), "");
}

TEST_F(CudnnSupport, shapes_that_give_nan_on_hopper) {
  sizes.queries = sizes.keys = 192;
  EXPECT_EQ(backward(), "");
  sizes.causal = false;
  EXPECT_EQ(forward() + backward(),
            "cuDNN's backward pass may give NaN on Hopper for 192 queries and "
            "192 keys; pad sequences to a multiple of 128");
  sizes.keys = 256;
  EXPECT_EQ(backward(), "");
  sizes.queries = 1;
  EXPECT_NE(backward(), "");
  platform.architecture = 80;
  EXPECT_EQ(backward(), "");
}

TEST_F(CudnnSupport, strides) {
  gradients.v.offset = 4;
  EXPECT_EQ(forward(), "");
  EXPECT_EQ(backward(),
            "found the offset 4 and the strides [1073741824, 512, 8192], "
            "expected multiples of 8 and strides above 0");
  for (std::int64_t stride : {0, -8, 12}) {
    strides.k.batch = stride;
    EXPECT_NE(forward(), "") << stride;
  }
  sizes.batch = 1;
  EXPECT_EQ(forward(), "");
}

TEST_F(CudnnSupport, the_backward_pass_stores_at_most_512_mib) {
  EXPECT_EQ(slice(), Dims({16, 12}));
  sizes.queries = sizes.keys = 2048;
  EXPECT_EQ(slice(), Dims({4, 12}));
  sizes.queries = sizes.keys = 8192;
  EXPECT_EQ(slice(), Dims({1, 4}));
  sizes.keyHeads = 4;
  EXPECT_EQ(slice(), Dims({1, 1}));
  sizes.queries = 8191;
  EXPECT_EQ(backward(), "found 8191 queries and 8192 keys, expected multiples "
                        "of 4 where the backward pass takes several calls");
  sizes.keyHeads = 2;
  EXPECT_EQ(backward(), "the backward pass would store 768 MiB of scores for "
                        "one key head, expected at most 512");
  EXPECT_EQ(forward(), "");
}

//===----------------------------------------------------------------------===//
// The calls
//===----------------------------------------------------------------------===//

class CudnnCalls : public AttentionTest {
protected:
  /// As `check`, and cuDNN computes every pass that it can.
  void checkCudnn(AttentionCase &c) {
    const char *engines = std::getenv("PARTITA_EMULATION_CUDNN");
    bool hasBackward = !engines || std::string(engines) == "deterministic";
    std::int64_t before = emulation::attentionCalls();
    check(c);
    EXPECT_EQ(emulation::attentionCalls() - before, hasBackward ? 2 : 1);
  }
};

TEST_F(CudnnCalls, types_layouts_and_groups) {
  for (DType type : {DType::bf16, DType::f16})
    for (std::int64_t keyHeads : {1, 4}) {
      AttentionSizes sizes = halfSizes(2, 4, 9, 21, 16);
      sizes.type = type;
      sizes.keyHeads = keyHeads;
      sizes.valueDepth = 8;
      AttentionCase c(sizes, HeadLayout::packed, HeadLayout::dense);
      checkCudnn(c);
    }
}

TEST_F(CudnnCalls, diagonals_and_masks) {
  AttentionSizes sizes = halfSizes(2, 2, 9, 21, 8);
  sizes.causal = true;
  for (int axes = 0; axes < 8; ++axes) {
    sizes.diagonal = std::int64_t(3) * axes;
    sizes.mask = {axes & 1 ? 2 : 1, axes & 2 ? 2 : 1, axes & 4 ? 9 : 1, 21};
    AttentionCase c(sizes);
    checkCudnn(c);
  }
}

TEST_F(CudnnCalls, margins) {
  AttentionSizes sizes = halfSizes(2, 2, 21, 21, 8);
  for (int axes = 0; axes < 8; ++axes) {
    sizes.mask = {axes & 1 ? 2 : 1, axes & 2 ? 21 : 1, 2};
    sizes.causal = (axes & 4) != 0;
    AttentionCase c(sizes);
    c.pack(6);
    // The last query sees no key.
    c.mask.back() = 21;
    checkCudnn(c);
  }
}

TEST_F(CudnnCalls, queries_that_are_masked_throughout) {
  for (float value : {std::numeric_limits<float>::lowest(), -INFINITY}) {
    AttentionSizes sizes = halfSizes(2, 2, 70, 70, 8);
    sizes.keyHeads = 1;
    sizes.causal = true;
    sizes.mask = {2, 1, 1, 70};
    AttentionCase c(sizes);
    c.hide(value, [](const Dims &i) { return i[0] ? i[3] < 9 : i[3] > 30; });
    checkCudnn(c);
  }
}

TEST_F(CudnnCalls, the_backward_pass_takes_the_statistics_of_the_blocked_path) {
  AttentionSizes sizes = halfSizes(1, 2, 9, 21, 8);
  sizes.mask = {1, 1, 9, 21};
  AttentionCase c(sizes);
  c.hide(-3e38f, [](const Dims &i) { return i[2] == 4; });
  checkCudnn(c);
  Doubles expected = c.dqkv[1].in(c.gradients);

  // A result at an odd address keeps cuDNN from the forward pass.
  std::vector<std::uint16_t> y(c.out.count + 1);
  void *x = c.operands.data(), *dx = c.gradients.data();
  std::int64_t before = emulation::attentionCalls();
  Attention(device, sizes, c.strides())(stream, x, x, x, c.mask.data(), &y[1],
                                        c.statistics.data());
  EXPECT_EQ(emulation::attentionCalls(), before);
  EXPECT_GT(c.statistics[1], 0.0f);
  AttentionGrad(device, sizes, c.strides(), c.gradientStrides())(
      stream, c.dy.data(), c.y.data(), c.statistics.data(), x, x, x,
      c.mask.data(), dx, dx, dx);
  Doubles dk = c.dqkv[1].in(c.gradients);
  expectClose(Floats(dk.begin(), dk.end()), expected, 1.0 / 128);
}

TEST_F(CudnnCalls, the_blocked_path_says_why_once) {
  AttentionCase c(halfSizes(1, 1, 2, 2, 44)),
      floats(attentionSizes(1, 1, 2, 2, 45));
  ::testing::internal::CaptureStderr();
  check(c);
  check(c);
  check(floats);
  EXPECT_EQ(::testing::internal::GetCapturedStderr(),
            "note: attention runs without cuDNN and tensor cores: found heads "
            "of 44 and 44 features, expected multiples of 8 up to 256\n");
}

using CudnnSlices = AttentionTest;

TEST_F(CudnnSlices, give_the_bits_of_one_call) {
  AttentionSizes sizes = halfSizes(4, 4, 6, 10, 8);
  sizes.keyHeads = 2;
  sizes.mask = {4, 4, 6, 10};
  AttentionCase c(sizes, HeadLayout::packed);
  check(c);
  Floats logSums;
  for (std::size_t i = 0; i < c.statistics.size(); i += 2)
    logSums.push_back(c.statistics[i]);
  for (std::int64_t keyHeads : {1, 2, 4}) {
    std::string obstacle;
    auto cudnn = kernels::CudnnAttention::make(
        device,
        kernels::planAttentionGrad(sizes, c.strides(), c.gradientStrides(), {}),
        AttentionPass::backward, obstacle, keyHeads * 2 * 128 * 128 * 2);
    ASSERT_EQ(obstacle, "");
    Memory workspace(device, cudnn->workspaceBytes());
    Elements gradients(sizes.type, c.dqkv.count);
    void *x = c.operands.data(), *dx = gradients.data();
    std::int64_t before = emulation::attentionCalls();
    cudnn->run(stream,
               {x, x, x, c.y.data(), c.mask.data(), logSums.data(), c.dy.data(),
                dx, dx, dx},
               workspace.data());
    stream.sync();
    EXPECT_EQ(emulation::attentionCalls() - before, 8 / keyHeads);
    EXPECT_TRUE(gradients == c.gradients) << keyHeads;
  }
}

} // namespace
