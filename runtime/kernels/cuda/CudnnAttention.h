//===- CudnnAttention.h - A graph of cuDNN's fused attention ----*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Only CudnnAttention.cpp includes cudnn-frontend, which is slow to compile and
// may be missing.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_KERNELS_CUDA_CUDNNATTENTION_H
#define PARTITA_KERNELS_CUDA_CUDNNATTENTION_H

#include "AttentionSupport.h"
#include "partita/attention.h"

#include <memory>
#include <optional>

namespace partita::kernels {

/// The GPU that graphs are made for. cuDNN also judges them for one that is
/// only described, but they cannot run then.
struct CudnnGpu {
  CudnnPlatform platform;
  Device *device = nullptr;
  /// Without a device, its properties in cuDNN's JSON, and whether kernels are
  /// compiled. That takes seconds, and settles the engine and its workspace.
  std::string properties = {};
  bool compiles = true;
};

CudnnGpu presentGpu(Device &device);
/// Returns the same, or no GPU if this build has no cudnn-frontend.
CudnnGpu cudnnGpuOf(Device &device);

/// One call, in cuDNN's terms.
struct CudnnCall {
  AttentionPass pass = AttentionPass::forward;
  DType type = DType::bf16;
  std::int64_t batch = 0, heads = 0, keyHeads = 0, queries = 0, keys = 0;
  std::int64_t depth = 0, valueDepth = 0;
  /// Their offsets are not used.
  AttentionStrides strides, gradients;
  float scale = 1.0f, softcap = 0.0f, ratio = 0.0f;
  /// Query i sees the keys above i - leftBound and up to i + rightBound.
  std::optional<int> leftBound, rightBound;
  /// Empty, or [batch or 1, heads or 1, queries, keys]. The bias is dense, and
  /// so is its gradient, which always has 16 bits.
  Dims bias;
  bool hasFloatBias = false, hasBiasGradient = false;
  bool hasLengths = false;
  /// Unless it is 0, the tensors are ragged and have room for this many tokens.
  /// `batch` then counts sequences, and `queries` and `keys` bound their
  /// length.
  std::int64_t tokens = 0;
  bool isDeterministic = true;
};

/// The addresses of a call, which are multiples of kCudnnAlignment. Those that
/// it does not have are ignored.
struct CudnnOperands {
  const void *q = nullptr, *k = nullptr, *v = nullptr, *y = nullptr;
  const void *dq = nullptr, *dk = nullptr, *dv = nullptr, *dy = nullptr;
  /// [batch, heads, queries]: the logarithms of the sums of exponentials.
  const float *logSums = nullptr;
  const void *bias = nullptr, *dbias = nullptr;
  /// [batch]. cuDNN need not write the rows behind them.
  const std::int32_t *queryLengths = nullptr, *keyLengths = nullptr;
  /// [batch + 1]: the elements at which sequences begin in q, k, v and y, and
  /// in their gradients.
  const std::int32_t *offsets[4] = {};
  /// Of the generator of dropout.
  const std::int64_t *seed = nullptr, *counter = nullptr;
};

class CudnnAttention {
public:
  /// Null if cuDNN refuses the call; `obstacle` then says why.
  static std::unique_ptr<CudnnAttention>
  make(const CudnnGpu &gpu, const CudnnCall &call, std::string &obstacle);

  virtual ~CudnnAttention() = default;
  virtual std::size_t workspaceBytes() const = 0;
  virtual void run(Stream &stream, const CudnnOperands &operands,
                   void *workspace) const = 0;
};

} // namespace partita::kernels

#endif // PARTITA_KERNELS_CUDA_CUDNNATTENTION_H
