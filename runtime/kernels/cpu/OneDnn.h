//===- OneDnn.h - The one place that knows oneDNN's versions ----*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// oneDNN 2.x describes an operation by a descriptor of its own, 3.x passes the
// same values to the primitive descriptor. Nothing outside OneDnn.cpp notices.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_KERNELS_CPU_ONEDNN_H
#define PARTITA_KERNELS_CPU_ONEDNN_H

#include "base/PackedWeights.h"
#include "partita/half.h"
#include "partita/kernels.h"

#include <oneapi/dnnl/dnnl.hpp>
#include <optional>

namespace partita::kernels {

/// The cpu engine of the process.
const dnnl::engine &oneDnnEngine();

/// A dense row-major tensor of f32 or bf16.
dnnl::memory::desc plainDesc(const Dims &shape, DType type = DType::f32);
/// A tensor with the given strides in elements.
dnnl::memory::desc stridedDesc(const Dims &shape, const Dims &strides,
                               DType type = DType::f32);
/// A dense matrix, which may be stored as its transpose.
dnnl::memory::desc matrixDesc(std::int64_t rows, std::int64_t columns,
                              bool isTransposed, DType type);
/// A tensor whose layout oneDNN chooses.
dnnl::memory::desc anyDesc(const Dims &shape, DType type = DType::f32);

/// Whether oneDNN uses instructions that multiply bf16.
bool oneDnnHasBf16();
/// Whether those are Intel's AMX, which multiplies whole tiles.
bool oneDnnHasAmx();

/// A convolution as oneDNN wants it: the filter has a leading axis of groups
/// when there are several, `dilations` count the skipped cells.
struct OneDnnConv {
  dnnl::memory::desc x, w, bias, y;
  Dims strides, dilations, padLow, padHigh;
  bool hasBias = false;
};

/// What a primitive is built from and the layouts it chose. The primitive's
/// scratchpad is the caller's.
struct OneDnnPrimitive {
  dnnl::primitive primitive;
  dnnl::memory::desc x, w, y, scratchpad;
  std::string implementation; ///< oneDNN's name of the code behind it.

  /// Whether that is the slow code that defines the operation.
  bool isReference() const { return implementation.starts_with("ref"); }
};

/// Each throws `dnnl::error` where oneDNN has no implementation.
OneDnnPrimitive makeConvForward(const OneDnnConv &conv);
/// oneDNN wants to know the `forward` pass of a gradient, and has none whose
/// factors differ in type, as they would with a gradient of f32 for bf16.
OneDnnPrimitive makeConvInputGrad(const OneDnnConv &conv,
                                  const OneDnnConv &forward);
OneDnnPrimitive makeConvFilterGrad(const OneDnnConv &conv,
                                   const OneDnnConv &forward);

/// y = alpha * a * b, plus y if `accumulate`; a is `x`, b is `w` in the result.
/// A bias is added before the multiplication by alpha.
OneDnnPrimitive makeMatmul(const dnnl::memory::desc &a,
                           const dnnl::memory::desc &b,
                           const dnnl::memory::desc &y, float alpha,
                           bool accumulate = false,
                           const dnnl::memory::desc &bias = {});

/// One product of floats by oneDNN's sgemm, at once.
void gemm(const MatmulSizes &sizes, const float *a, const float *b, float *y);
/// The same for factors of bf16 and an `alpha` of 1. It needs AVX-512, and is
/// fast only if `oneDnnHasBf16()`.
void gemm(const MatmulSizes &sizes, const bfloat16 *a, const bfloat16 *b,
          float *y);
/// Returns oneDNN's name of the code behind that.
std::string bf16GemmImplementation(const MatmulSizes &sizes);

/// A fixed sequence of primitives over the caller's tensors and intermediate
/// ones in the thread's workspace. Built once, then run any number of times
/// without allocating tensors.
class OneDnnSequence {
public:
  /// An intermediate or caller's tensor of this sequence.
  using Slot = int;

  /// The next pointer given to `run`.
  Slot addTensor(const dnnl::memory::desc &desc);
  /// A tensor in the workspace.
  Slot addIntermediate(const dnnl::memory::desc &desc);

  /// Adds a reorder of `slot` into the layout and returns where it goes, or
  /// `slot` itself when it has that layout already.
  Slot reordered(Slot slot, const dnnl::memory::desc &desc);
  /// Does the same for one of the caller's tensors that may be a weight, and
  /// skips the reorder where PackedWeights has its result. With `isOnlyKept`
  /// the workspace has no room for it, and `run` needs `keepsPacked`.
  Slot packed(Slot slot, const dnnl::memory::desc &desc,
              bool isOnlyKept = false);
  /// Whether PackedWeights has room for the result of `packed`.
  bool keepsPacked(const void *const *tensors) const {
    return copyOfWeight(tensors) != nullptr;
  }
  /// Where a primitive may write a result of this layout that is to end in
  /// `slot`: `slot` itself, or an intermediate to be reordered into it.
  Slot stagedFor(Slot slot, const dnnl::memory::desc &desc);
  /// Adds a reorder between two different slots.
  void addReorder(Slot from, Slot to);

  /// Adds a primitive: pairs of DNNL_ARG_* and slot, plus its scratchpad.
  void add(const OneDnnPrimitive &primitive,
           const std::vector<std::pair<int, Slot>> &arguments);

  std::size_t workspaceBytes() const { return bytes; }

  /// Runs the sequence on the calling thread's workspace; `tensors` in the
  /// order of `addTensor`.
  void run(const void *const *tensors) const;

private:
  struct Tensor {
    dnnl::memory memory;
    std::ptrdiff_t offset; ///< In the workspace, or -1 - index of the caller's.
  };
  struct Step {
    dnnl::primitive primitive;
    std::vector<dnnl_exec_arg_t> arguments;
  };

  /// The step with this number reorders a weight.
  struct Packing {
    Slot from, to;
    std::size_t step, bytes;
  };

  Slot addSlot(const dnnl::memory::desc &desc, std::ptrdiff_t offset);
  PackedWeights::Copy *copyOfWeight(const void *const *tensors) const;

  std::vector<Tensor> slots;
  std::vector<Step> steps;
  std::optional<Packing> packing;
  std::ptrdiff_t tensorCount = 0;
  std::size_t bytes = 0;
};

} // namespace partita::kernels

#endif // PARTITA_KERNELS_CPU_ONEDNN_H
