//===- Recurrent.cu - LSTM, GRU and RNN -----------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A time step is one matmul by cuBLASLt and one kernel with a thread for each
// hidden unit, which also writes the next matmul's factor in the type of w.
//
//===----------------------------------------------------------------------===//

#include "../FactorMatmul.h"
#include "../RecurrentCells.h"
#include "KernelState.h"
#include "Packs.h"

using namespace partita;
using namespace partita::kernels;

namespace {

struct RecurrentState final : Kernel::State {
  RecurrentState(Device &device, const char *kernel,
                 const RecurrentSizes &sizes, bool isGrad)
      : plan(kernel, sizes, /*hasF16=*/true), factors(sizes.factors),
        matmul(device, matmulOf(plan, sizes.tf32, isGrad), factors) {
    auto gates = static_cast<std::size_t>(plan.batch * plan.width);
    factorAt = aligned(matmul.workspaceBytes());
    productAt = factorAt + aligned(gates * sizeOf(factors));
    workspace = productAt + (isGrad ? 0 : gates * sizeof(float));
  }

  /// hidden w^T, or dhidden += dproduct w.
  static MatmulSizes matmulOf(const RecurrentPlan &plan, bool tf32,
                              bool isGrad) {
    MatmulSizes sizes{1, plan.batch, isGrad ? plan.hidden : plan.width,
                      isGrad ? plan.width : plan.hidden};
    sizes.transB = !isGrad;
    sizes.accumulate = isGrad;
    sizes.tf32 = tf32;
    return sizes;
  }

  std::int64_t units() const { return plan.batch * plan.hidden; }

  RecurrentPlan plan;
  DType factors;
  FactorMatmul matmul;
  /// Offsets in the workspace of the matmul's left factor and of its result.
  std::size_t factorAt, productAt;
};

/// Copies a state, which is 0 where it is null. `cell` and `factor` may be
/// null.
__global__ void startKernel(std::int64_t units, Packs firstHidden,
                            Packs firstCell, float *hidden, float *cell,
                            Packs factor) {
  for (std::int64_t i = cuda::firstIndex(); i < units;
       i += cuda::indexStride()) {
    Pack<1> state = firstHidden.load<1>(i, 0.0f);
    hidden[i] = state.at[0];
    if (factor)
      factor.store(i, state);
    if (cell)
      cell[i] = firstCell.load<1>(i, 0.0f).at[0];
  }
}

template <Cell kCell>
__global__ void forwardKernel(ForwardStep step, const float *bias,
                              Packs factor) {
  const std::int64_t h = step.plan.hidden, width = step.plan.width;
  for (std::int64_t i = cuda::firstIndex(); i < step.plan.batch * h;
       i += cuda::indexStride()) {
    std::int64_t b = i / h, j = i % h;
    if (step.hasEnded(b)) {
      step.skip(b, j);
      continue;
    }
    for (std::int64_t k = j; bias && k < width; k += h)
      step.product[b * width + k] += bias[k];
    step.advance<kCell>(b, j);
    factor.store(i, Pack<1>{{step.hidden[i]}});
  }
}

template <Cell kCell>
__global__ void backwardKernel(BackwardStep step, const float *dy,
                               Packs factor) {
  const std::int64_t h = step.plan.hidden, width = step.plan.width;
  for (std::int64_t i = cuda::firstIndex(); i < step.plan.batch * h;
       i += cuda::indexStride()) {
    std::int64_t b = i / h, j = i % h, row = b * step.plan.steps + step.time;
    if (step.hasEnded(b)) {
      step.skip(b, j);
    } else {
      if (dy)
        step.dhidden[i] += dy[row * h + j];
      step.advance<kCell>(b, j);
    }
    for (std::int64_t k = j; k < width; k += h)
      factor.store(b * width + k, Pack<1>{{step.dproduct[row * width + k]}});
  }
}

} // namespace

Recurrent::Recurrent(Device &device, const RecurrentSizes &sizes)
    : Kernel(reserved(
          device, std::make_unique<RecurrentState>(device, "recurrent", sizes,
                                                   /*isGrad=*/false))) {}

void Recurrent::operator()(Stream &stream, const void *w, const float *x,
                           const float *bias, const float *hidden,
                           const float *cell, const std::int64_t *lengths,
                           float *y, float *previous, float *saved,
                           float *lastHidden, float *lastCell) const {
  const auto &layer = as<RecurrentState>(state);
  auto *base = static_cast<char *>(workspace(stream, layer.workspace));
  const Packs factor(base + layer.factorAt, layer.factors);
  auto *product = reinterpret_cast<float *>(base + layer.productAt);
  ForwardStep step{layer.plan, x,        lengths, product,    layer.plan.width,
                   y,          previous, saved,   lastHidden, lastCell};
  const unsigned blocks = cuda::blocksFor(layer.units());
  stream.run("recurrent", [&] {
    cuda::launch(startKernel, blocks, cuda::kThreads, 0, stream, layer.units(),
                 Packs(hidden), Packs(cell), lastHidden, lastCell, factor);
  });
  for (std::int64_t i = 0; i < layer.plan.steps; ++i) {
    step.time = layer.plan.timeOf(i);
    layer.matmul(stream, base + layer.factorAt, w, product, Store::overwrite);
    stream.run("recurrent", [&] {
      layer.plan.withCell([&](auto kind) {
        cuda::launch(forwardKernel<decltype(kind)::value>, blocks,
                     cuda::kThreads, 0, stream, step, bias, factor);
      });
    });
  }
}

RecurrentGrad::RecurrentGrad(Device &device, const RecurrentSizes &sizes)
    : Kernel(reserved(device, std::make_unique<RecurrentState>(
                                  device, "recurrent_grad", sizes,
                                  /*isGrad=*/true))) {}

void RecurrentGrad::operator()(Stream &stream, const void *w,
                               const float *previous, const float *saved,
                               const float *dy, const float *dlastHidden,
                               const float *dlastCell,
                               const std::int64_t *lengths, float *dx,
                               float *dhidden, float *dcell,
                               float *dproduct) const {
  const auto &layer = as<RecurrentState>(state);
  auto *base = static_cast<char *>(workspace(stream, layer.workspace));
  const Packs factor(base + layer.factorAt, layer.factors);
  BackwardStep step{layer.plan, previous,
                    saved,      lengths,
                    dx,         layer.plan.cell == Cell::gru ? dproduct : dx,
                    dhidden,    dcell};
  const unsigned blocks = cuda::blocksFor(layer.units());
  stream.run("recurrent_grad", [&] {
    cuda::launch(startKernel, blocks, cuda::kThreads, 0, stream, layer.units(),
                 Packs(dlastHidden), Packs(dlastCell), dhidden, dcell,
                 Packs(nullptr));
  });
  for (std::int64_t i = layer.plan.steps; i-- > 0;) {
    step.time = layer.plan.timeOf(i);
    stream.run("recurrent_grad", [&] {
      layer.plan.withCell([&](auto kind) {
        cuda::launch(backwardKernel<decltype(kind)::value>, blocks,
                     cuda::kThreads, 0, stream, step, dy, factor);
      });
    });
    layer.matmul(stream, base + layer.factorAt, w, dhidden, Store::add);
  }
}
