//===- Attention.cu - Attention by a library or in blocks -----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A pass in 16 bits takes cuDNN if it can and else matmuls over tiles, and then
// the blocked path for the queries that these have left. All keep the same
// statistics, so the two passes need not choose alike unless cuDNN draws masks.
//
//===----------------------------------------------------------------------===//

#include "AttentionRows.h"
#include "CudnnPass.h"
#include "KernelState.h"
#include "base/Notes.h"
#include "device/cuda/CudaDevice.h"
#include "kernels/LibraryCalls.h"

#include <algorithm>

using namespace partita;
using namespace partita::kernels;

namespace {

void explainBlocks(const std::string &obstacle) {
  noteOnce("attention runs without cuDNN and tensor cores: " + obstacle);
}

bool hasTensorCores(Device &device, DType type) {
  return static_cast<CudaDevice &>(device).architecture() >=
         (type == DType::bf16 ? kFirstWithBf16 : kFirstTensorCores);
}

/// Returns cuDNN's pass, or null. `obstacle` is that of CudnnPass::make.
std::unique_ptr<CudnnPass> cudnnPassOf(Device &device,
                                       const AttentionPlan &plan,
                                       const AttentionPlan *original,
                                       AttentionPass pass,
                                       std::string &obstacle) {
  const CudnnGpu gpu = cudnnGpuOf(device);
  std::unique_ptr<CudnnPass> made =
      CudnnPass::make(gpu, original ? *original : plan, pass, obstacle);
  if (!made || !original)
    return made;
  made = made->shortened(gpu, plan);
  return made ? std::move(made) : CudnnPass::make(gpu, plan, pass, obstacle);
}

MatmulTiling tilingOf(const AttentionPlan &plan, const AttentionPlan *original,
                      AttentionPass pass) {
  MatmulTiling tiling = chooseTiling(problemOf(plan), pass);
  if (usesSmallTiles() ||
      (original &&
       chooseTiling(problemOf(*original), pass).keys < original->keys))
    tiling.keys = std::min(tiling.keys, kSmallestSide);
  return tiling;
}

struct AttentionState final : Kernel::State {
  AttentionState(Device &device, const AttentionPlan &plan,
                 const AttentionPlan *original, AttentionPass pass)
      : plan(plan), queries(plan.batch * plan.heads * plan.queries) {
    choose(device, original, pass);
    watch = watchChoices([this, &device, pass] {
      if (!library || !isAvoided(library->route()))
        return;
      choose(device, /*original=*/nullptr, pass);
      reserveWorkspace(device, workspace);
    });
  }

  void choose(Device &device, const AttentionPlan *original,
              AttentionPass pass) {
    workspace = aligned(blockedGradientFloats(plan) * sizeof(float));
    if (queries == 0 || plan.keys == 0 || plan.depth == 0 ||
        plan.valueDepth == 0 || plan.type == DType::f32)
      return;
    std::string obstacle;
    library = cudnnPassOf(device, plan, original, pass, obstacle);
    isCudnn = library != nullptr;
    if (!isCudnn && !hasTensorCores(device, plan.type))
      return explainBlocks(obstacle);
    if (!isCudnn)
      library = matmulPass(device, plan, pass, tilingOf(plan, original, pass));
    if (isAvoided(library->route()))
      return library.reset();
    if (!obstacle.empty())
      noteOnce("attention runs without cuDNN, as matmuls over tiles: " +
               obstacle);
    logSumsAt = workspace;
    libraryAt = logSumsAt + aligned(queries * sizeof(float));
    workspace = libraryAt + library->workspaceBytes();
  }

  /// Every program makes the kernels of evaluation, which it may never run. So
  /// the note about fp32 waits for the first call.
  void explainFloats() const {
    if (plan.type == DType::f32 &&
        double(queries) * double(plan.keys * plan.depth) >= kNotableProducts)
      noteOnce("attention in fp32 runs without cuDNN and tensor cores; "
               "--precision bf16 gives them to training, and "
               "--eval-precision bf16 to evaluation");
  }

  /// Records the route of a call, and returns whether that is the library's.
  bool takesLibrary(std::initializer_list<const void *> tensors) const {
    const bool takes = suitsLibrary(tensors);
    takeRoute(takes ? library->route() : Route::attentionFp32);
    return takes;
  }

  bool suitsLibrary(std::initializer_list<const void *> tensors) const {
    if (!library)
      return false;
    if (!isCudnn ||
        std::all_of(tensors.begin(), tensors.end(), [](const void *tensor) {
          return reinterpret_cast<std::uintptr_t>(tensor) % kCudnnAlignment ==
                 0;
        }))
      return true;
    const char *obstacle =
        "found a tensor at an address that is no multiple of 16";
    if (plan.ratio > 0.0f)
      refuseUnlikePasses(obstacle);
    explainBlocks(obstacle);
    return false;
  }

  char *bytesAt(Stream &stream, std::size_t offset) const {
    return static_cast<char *>(kernels::workspace(stream, workspace)) + offset;
  }
  float *floatsAt(Stream &stream, std::size_t offset) const {
    return reinterpret_cast<float *>(bytesAt(stream, offset));
  }

  void forward(Stream &stream, const AttentionInputs &in, void *y,
               float *statistics) const {
    explainFloats();
    if (!takesLibrary({in.q, in.k, in.v, y}))
      return attendInBlocks(stream, plan, in, y, statistics);
    float *logSums = floatsAt(stream, logSumsAt);
    library->forward(stream, in, y, statistics, logSums,
                     bytesAt(stream, libraryAt));
    if (library->leavesQueries())
      attendInBlocks(stream, plan, in, y, statistics, logSums);
  }

  void backward(Stream &stream, const AttentionInputs &in,
                const AttentionGradients &call) const {
    float *means = floatsAt(stream, 0);
    if (!takesLibrary(
            {in.q, in.k, in.v, call.y, call.dy, call.dq, call.dk, call.dv}))
      return differentiateInBlocks(stream, plan, in, call, means);
    float *logSums = floatsAt(stream, logSumsAt);
    library->backward(stream, in, call, logSums, bytesAt(stream, libraryAt));
    if (library->leavesQueries())
      differentiateInBlocks(stream, plan, in, call, means, logSums);
  }

  AttentionPlan plan;
  /// Of all heads and samples.
  std::int64_t queries;
  std::unique_ptr<TensorCorePass> library;
  bool isCudnn = false;
  /// Offsets in the workspace, which begins with the room of the blocked path.
  std::size_t logSumsAt = 0, libraryAt = 0;
  std::shared_ptr<void> watch;
};

} // namespace

Attention::Attention(Device &device, const AttentionSizes &sizes,
                     const AttentionStrides &strides,
                     const AttentionDropout &dropout)
    : Kernel(
          reserved(device, std::make_unique<AttentionState>(
                               device, planAttention(sizes, strides, dropout),
                               sizes.original, AttentionPass::forward))) {}

void Attention::operator()(Stream &stream, const void *q, const void *k,
                           const void *v, const float *mask, void *y,
                           float *statistics, DropoutDraw draw,
                           const float *bias, const float *sinks) const {
  stream.run("attention", [&] {
    const auto &attention = as<AttentionState>(state);
    attention.forward(stream, {q, k, v, mask, draw, bias}, y, statistics);
    if (sinks)
      addSinks(stream, attention.plan, sinks, y, statistics);
  });
}

AttentionGrad::AttentionGrad(Device &device, const AttentionSizes &sizes,
                             const AttentionStrides &strides,
                             const AttentionStrides &gradients,
                             const AttentionDropout &dropout)
    : Kernel(reserved(device,
                      std::make_unique<AttentionState>(
                          device,
                          planAttentionGrad(sizes, strides, gradients, dropout),
                          sizes.original, AttentionPass::backward))) {}

void AttentionGrad::operator()(Stream &stream, const void *dy, const void *y,
                               const float *statistics, const void *q,
                               const void *k, const void *v, const float *mask,
                               void *dq, void *dk, void *dv, DropoutDraw draw,
                               const float *bias, float *dbias) const {
  stream.run("attention_grad", [&] {
    as<AttentionState>(state).backward(stream, {q, k, v, mask, draw, bias},
                                       {dy, y, statistics, dq, dk, dv, dbias});
  });
}
