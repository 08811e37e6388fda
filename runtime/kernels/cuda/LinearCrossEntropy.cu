//===- LinearCrossEntropy.cu - The loss of a projection -------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A block takes a row of logits: one pass finds its maximum and its sum of
// exponentials, a second writes its gradient. LossHeadPlan.h says how
// rows and classes are divided.
//
//===----------------------------------------------------------------------===//

#include "../LossProducts.h"
#include "CompensatedSum.h"
#include "Divisor.h"
#include "Fill.h"
#include "Lanes.h"
#include "LossHeadPlan.h"
#include "Packs.h"
#include "Reduction.h"

#include <cfloat>
#include <cmath>

using namespace partita;
using namespace partita::kernels;

namespace {

constexpr unsigned kMostThreads = 1024;

/// A matrix of [rows, padded], stored as one dense matrix for each piece of the
/// classes.
struct Pieces {
  std::int64_t rows, padded;
  Divisor fullWidth;

  /// Of the piece that begins at class `begin`.
  __device__ std::int64_t widthAt(std::int64_t begin) const {
    return padded - begin < fullWidth ? padded - begin
                                      : std::int64_t(fullWidth);
  }
  /// Class c of the row lies at this offset plus c.
  __device__ std::int64_t rowAt(std::int64_t begin, std::int64_t row) const {
    return begin * rows + row * widthAt(begin) - begin;
  }
};

struct Logits : Pieces {
  std::int64_t classes;
  Packs values;
  const float *bias;
  /// Without a soft cap, both it and its inverse are 0.
  float scale, softcap, inverseCap;

  __device__ float transformed(float z) const {
    return softcap > 0.0f ? softcap * tanhf(z * scale * inverseCap) : z * scale;
  }
  /// Returns the derivative of the soft cap, given its result.
  __device__ float slopeAt(float logit) const {
    // The padding is infinite.
    float t = fmaxf(logit, -softcap) * inverseCap;
    return 1.0f - t * t;
  }

  /// Returns finished logits, and -infinity in the padding. `offset` is from
  /// `rowAt`.
  template <int kCount>
  __device__ Pack<kCount> load(std::int64_t offset, std::int64_t c) const {
    Pack<kCount> pack = values.load<kCount>(offset + c);
#pragma unroll
    for (int k = 0; k < kCount; ++k)
      pack.at[k] = c + k >= classes
                       ? -INFINITY
                       : transformed(pack.at[k] + (bias ? bias[c + k] : 0.0f));
    return pack;
  }
};

/// The gradient of a chunk, in which the logits at hand begin at `firstRow`.
struct Gradient : Pieces {
  std::int64_t firstRow;
  Packs values;
};

/// A maximum and the sum of e^(x - maximum). The maximum is never below the
/// least finite float, so that -infinity adds 0; NaN stays in the sum.
struct Spread {
  float maximum, sum;

  __device__ void raise(float other) {
    if (other > maximum) {
      sum *= expf(maximum - other);
      maximum = other;
    }
  }

  template <int kCount> __device__ void add(Pack<kCount> pack) {
    float largest = pack.at[0];
#pragma unroll
    for (int k = 1; k < kCount; ++k)
      largest = fmaxf(largest, pack.at[k]);
    raise(largest);
#pragma unroll
    for (int k = 0; k < kCount; ++k)
      sum += expf(pack.at[k] - maximum);
  }
};

struct Add {
  __device__ float operator()(float a, float b) const { return a + b; }
};
struct Larger {
  __device__ float operator()(float a, float b) const { return fmaxf(a, b); }
};

__device__ Spread combineWarp(Spread spread) {
  spread.raise(combineLanes<kWarp>(spread.maximum, Larger()));
  return {spread.maximum, combineLanes<kWarp>(spread.sum, Add())};
}

/// `dlogits` may be the logits themselves.
template <int kCount>
__global__ void __launch_bounds__(kMostThreads)
    lossKernel(Logits logits, const std::int64_t *labels, const float *factor,
               std::int64_t factorStride, float commonScale, float weight,
               float *losses, Gradient dlogits) {
  __shared__ Spread spreads[kWarp];
  const std::int64_t first = std::int64_t(threadIdx.x) * kCount;
  const std::int64_t step = std::int64_t(blockDim.x) * kCount;
  const unsigned lane = threadIdx.x % kWarp;
  for (std::int64_t row = blockIdx.x; row < logits.rows; row += gridDim.x) {
    const float scale =
        commonScale *
        (logits.scale * weight * (factor ? factor[row * factorStride] : 1.0f));
    std::int64_t label = labels[row];
    bool counts = label >= 0 && label < logits.classes;
    float own = 0.0f;
    if (counts)
      own = logits
                .load<1>(logits.rowAt(label - label % logits.fullWidth, row),
                         label)
                .at[0];
    Spread spread{-FLT_MAX, 0.0f};
    for (std::int64_t begin = 0; counts && begin < logits.padded;
         begin += logits.fullWidth) {
      std::int64_t from = logits.rowAt(begin, row);
      std::int64_t end = begin + logits.widthAt(begin);
      for (std::int64_t c = begin + first; c < end; c += step)
        spread.add(logits.load<kCount>(from, c));
    }
    spread = combineWarp(spread);
    if (lane == 0)
      spreads[threadIdx.x / kWarp] = spread;
    __syncthreads();
    spread = combineWarp(lane < blockDim.x / kWarp ? spreads[lane]
                                                   : Spread{-FLT_MAX, 0.0f});
    __syncthreads();
    if (threadIdx.x == 0)
      losses[row] =
          counts ? weight * (logf(spread.sum) + (spread.maximum - own)) : 0.0f;
    float share = scale / spread.sum;
    for (std::int64_t begin = 0; begin < logits.padded;
         begin += logits.fullWidth) {
      std::int64_t from = logits.rowAt(begin, row);
      std::int64_t to = dlogits.rowAt(begin, dlogits.firstRow + row);
      std::int64_t end = begin + logits.widthAt(begin);
      for (std::int64_t c = begin + first; c < end; c += step) {
        Pack<kCount> pack = {};
        if (counts) {
          pack = logits.load<kCount>(from, c);
#pragma unroll
          for (int k = 0; k < kCount; ++k)
            pack.at[k] = (expf(pack.at[k] - spread.maximum) * share -
                          (c + k == label ? scale : 0.0f)) *
                         logits.slopeAt(pack.at[k]);
        }
        dlogits.values.store(to + c, pack);
      }
    }
  }
}

/// An operation of Reduction.h.
struct SumRows {
  using Value = CompensatedSum;
  using Term = float;
  Packs dlogits;
  float *dbias;
  std::int64_t classes;
  Store how;

  __device__ Value start() const { return 0.0f; }
  template <int kCount>
  __device__ Terms<kCount, Term> terms(std::int64_t offset, std::int64_t,
                                       int) const {
    Pack<kCount> pack = dlogits.load<kCount>(offset);
    Terms<kCount, Term> all;
#pragma unroll
    for (int k = 0; k < kCount; ++k)
      all.at[k] = pack.at[k];
    return all;
  }
  template <typename T> __device__ T combine(T a, T b) const { return a + b; }
  __device__ void store(std::int64_t c, Value value) const {
    if (c < classes)
      dbias[c] = (how == Store::add ? dbias[c] + value : value).total();
  }
};

/// Where a piece lies in a matrix like w, whose rows are `stride` apart, and
/// the `width` of these rows in its padded copy.
struct Staging {
  std::int64_t rows, offset, length, stride, width;
};

template <typename T>
__global__ void stageKernel(Staging at, const T *w, T *copy) {
  for (std::int64_t row = blockIdx.y; row < at.rows; row += gridDim.y)
#pragma unroll 1
    for (std::int64_t i = cuda::firstIndex(); i < at.width;
         i += cuda::indexStride())
      copy[row * at.width + i] =
          i < at.length ? w[at.offset + row * at.stride + i] : T(0);
}

__global__ void unstageKernel(Staging at, const float *copy, float *dw,
                              Store store) {
  for (std::int64_t row = blockIdx.y; row < at.rows; row += gridDim.y)
#pragma unroll 1
    for (std::int64_t i = cuda::firstIndex(); i < at.length;
         i += cuda::indexStride()) {
      float &to = dw[at.offset + row * at.stride + i];
      float term = copy[row * at.width + i];
      to = store == Store::add ? to + term : term;
    }
}

using Piece = LossHeadPlan::Piece;

ReducePlan sumOfRows(std::int64_t rows, std::int64_t width) {
  return ReducePlan("linear_cross_entropy", {rows, width}, {0});
}

struct LossState final : Kernel::State {
  LossState(Device &device, const LinearCrossEntropySizes &sizes)
      : sizes(sizes), plan(sizes) {
    for (const Piece &piece : plan.pieces)
      prepare(device, piece.width);
    auto take = [&](std::int64_t count, DType type) {
      std::size_t offset = aligned(workspace);
      workspace = offset + count * sizeOf(type);
      return offset;
    };
    logits = dlogits = take(plan.part * plan.padded, plan.logits);
    if (sizes.factors != plan.logits)
      dlogits = take(plan.chunk * plan.padded, sizes.factors);
    w = take(plan.stagedWidth * sizes.depth, sizes.factors);
    dw = take(plan.stagedWidth * sizes.depth, DType::f32);
    dx = take(plan.stagesInputGrad ? plan.chunk * sizes.depth : 0, DType::f32);
  }

  /// Prepares the matmuls and the sums of the pieces with this width.
  void prepare(Device &device, std::int64_t width) {
    LinearCrossEntropySizes own = sizes;
    own.classes = width;
    if (plan.stagesInputGrad)
      own.inputGrad = DType::f32;
    auto made =
        products.try_emplace(width, device, own, plan.chunk, plan.part,
                             /*addsToDx=*/plan.pieces.size() > 1, plan.logits);
    workspace = std::max(workspace, made.first->second.workspaceBytes());
    forEachPiece(sizes.rows, plan.chunk, [&](std::int64_t, std::int64_t rows) {
      workspace = std::max(
          workspace,
          sumOfRows(rows, width).workspaceBytes(sizeof(SumRows::Value)));
    });
  }

  LinearCrossEntropySizes sizes;
  LossHeadPlan plan;
  /// By the width of a piece.
  std::map<std::int64_t, LossProducts> products;
  /// Offsets in the workspace.
  std::size_t logits = 0, dlogits = 0, w = 0, dw = 0, dx = 0;
};

/// Queues the work of one call.
struct LossCall {
  void run() const {
    const Piece &last = plan.pieces.back();
    if (plan.keepsCopies)
      stage(last);
    forEachPiece(sizes.rows, plan.chunk,
                 [&](std::int64_t first, std::int64_t rows) {
                   forEachPiece(rows, plan.part,
                                [&](std::int64_t begin, std::int64_t some) {
                                  differentiate(first, rows, begin, some);
                                });
                   for (const Piece &piece : plan.pieces)
                     multiplyGradients(piece, first, rows);
                   if (plan.stagesInputGrad)
                     stream.run(kName, [&] {
                       convert(stream, rows * sizes.depth, DType::f32,
                               base + loss.dx, sizes.inputGrad,
                               rowOf(sizes, dx, sizes.inputGrad, first));
                     });
                 });
    if (plan.keepsCopies && dw)
      unstage(last, dwStore);
  }

  /// Writes the losses and the gradient of `some` rows, from row `begin` of the
  /// chunk of `rows` that begins at `first`.
  void differentiate(std::int64_t first, std::int64_t rows, std::int64_t begin,
                     std::int64_t some) const {
    char *logits = base + loss.logits;
    first += begin;
    for (const Piece &piece : plan.pieces)
      loss.products.at(piece.width)
          .logits(stream, some, rowOf(sizes, x, sizes.factors, first),
                  weightsOf(piece),
                  logits + piece.begin * some * sizeOf(plan.logits));
    stream.run(kName, [&] {
      // Wide rows take large blocks: with fewer rows under way, more of them
      // are still in the cache for the second pass.
      unsigned threads = plan.padded >= 8192  ? kMostThreads
                         : plan.padded >= 512 ? cuda::kThreads
                                              : kWarp;
      std::int64_t width = plan.pieces.front().width;
      std::int64_t factorStride = factor && sizes.hasRowFactors ? 1 : 0;
      cuda::launch(plan.padded % 4 == 0 ? lossKernel<4> : lossKernel<1>,
                   cuda::blocksFor(some, 1), threads, 0, stream,
                   Logits{{some, plan.padded, width},
                          sizes.classes,
                          Packs(logits, plan.logits),
                          bias,
                          sizes.logitScale,
                          sizes.softcap,
                          sizes.softcap > 0.0f ? 1.0f / sizes.softcap : 0.0f},
                   labels + first, factor + first * factorStride, factorStride,
                   sizes.scale, weight, losses + first,
                   Gradient{{rows, plan.padded, width},
                            begin,
                            Packs(base + loss.dlogits, sizes.factors)});
    });
  }

  /// Adds what a piece of the chunk at `first` gives dx, dw and dbias.
  void multiplyGradients(const Piece &piece, std::int64_t first,
                         std::int64_t rows) const {
    const LossProducts &products = loss.products.at(piece.width);
    const void *dlogits =
        base + loss.dlogits + piece.begin * rows * sizeOf(sizes.factors);
    auto inChunk = [&](Store store) { return first > 0 ? Store::add : store; };
    if (dbias)
      stream.run(kName, [&] {
        reduce(stream, sumOfRows(rows, piece.width),
               SumRows{Packs(dlogits, sizes.factors), dbias + piece.begin,
                       piece.classes, inChunk(dbiasStore)});
      });
    products.inputGrad(stream, rows, dlogits, weightsOf(piece),
                       plan.stagesInputGrad
                           ? base + loss.dx
                           : rowOf(sizes, dx, sizes.inputGrad, first),
                       piece.begin > 0 ? Store::add : Store::overwrite);
    if (!dw)
      return;
    const void *input = rowOf(sizes, x, sizes.factors, first);
    if (!piece.isStaged)
      return products.weightGrad(stream, rows, input, dlogits, dw,
                                 inChunk(dwStore));
    products.weightGrad(stream, rows, input, dlogits, floatsAt(loss.dw),
                        plan.keepsCopies ? inChunk(Store::overwrite)
                                         : Store::overwrite);
    if (!plan.keepsCopies)
      unstage(piece, inChunk(dwStore));
  }

  /// A piece that is not staged begins where w does.
  const void *weightsOf(const Piece &piece) const {
    if (piece.isStaged && !plan.keepsCopies)
      stage(piece);
    return piece.isStaged ? base + loss.w : w;
  }

  template <typename Function, typename... Arguments>
  void launchOn(const Piece &piece, Function kernel,
                const Arguments &...arguments) const {
    std::int64_t inner = sizes.transposed ? sizes.depth : 1;
    Staging at{sizes.transposed ? 1 : sizes.depth, piece.begin * inner,
               piece.classes * inner, sizes.classes, piece.width * inner};
    dim3 grid(cuda::blocksFor(at.width, 4 * std::int64_t(cuda::kThreads)),
              static_cast<unsigned>(std::min(at.rows, kBusyBlocks)));
    stream.run(kName, [&] {
      cuda::launch(kernel, grid, cuda::kThreads, 0, stream, at, arguments...);
    });
  }

  void stage(const Piece &piece) const {
    if (sizes.factors == DType::f32)
      launchOn(piece, stageKernel<float>, static_cast<const float *>(w),
               floatsAt(loss.w));
    else
      launchOn(piece, stageKernel<std::uint16_t>,
               static_cast<const std::uint16_t *>(w),
               reinterpret_cast<std::uint16_t *>(base + loss.w));
  }

  void unstage(const Piece &piece, Store store) const {
    launchOn(piece, unstageKernel, floatsAt(loss.dw), dw, store);
  }

  float *floatsAt(std::size_t offset) const {
    return reinterpret_cast<float *>(base + offset);
  }

  static constexpr const char *kName = "linear_cross_entropy";

  Stream &stream;
  const LossState &loss;
  const void *x, *w;
  const float *bias;
  const std::int64_t *labels;
  const float *factor;
  float *losses;
  void *dx;
  float *dw, *dbias;
  float weight;
  Store dwStore, dbiasStore;
  const LinearCrossEntropySizes &sizes = loss.sizes;
  const LossHeadPlan &plan = loss.plan;
  char *base = static_cast<char *>(workspace(stream, loss.workspace));
};

} // namespace

LinearCrossEntropy::LinearCrossEntropy(Device &device,
                                       const LinearCrossEntropySizes &sizes)
    : Kernel(reserved(device, std::make_unique<LossState>(device, sizes))) {}

void LinearCrossEntropy::operator()(Stream &stream, const void *x,
                                    const void *w, const float *bias,
                                    const std::int64_t *labels,
                                    const float *factor, float *losses,
                                    void *dx, float *dw, float *dbias,
                                    float weight, Store dwStore,
                                    Store dbiasStore) const {
  LossCall{stream,  as<LossState>(state),
           x,       w,
           bias,    labels,
           factor,  losses,
           dx,      dw,
           dbias,   weight,
           dwStore, dbiasStore}
      .run();
}
