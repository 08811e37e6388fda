//===- Product.h - Prepared convolutions and matrix products ----*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// There are several ways to compute each of them. A constructor picks one from
// the sizes and types; a way that knows floats only serves bf16 through the
// conversions here.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_KERNELS_CPU_PRODUCT_H
#define PARTITA_KERNELS_CPU_PRODUCT_H

#include "../LibraryCalls.h"
#include "KernelState.h"

namespace partita::kernels {

/// Each is f32 or bf16.
struct ProductTypes {
  DType factors = DType::f32, result = DType::f32;
};

/// The types of a class of half.h; throws `Error` for those a cpu lacks.
ProductTypes halfTypes(const char *kernel, DType factors, DType result);

struct Product : Kernel::State {
  /// `bias` is null unless the product was prepared with one.
  virtual void run(const void *first, const void *second, const float *bias,
                   void *result) const = 0;
  /// What `run` uses of the beginning of this thread's workspace.
  virtual std::size_t bytes() const { return 0; }
};
using ProductPtr = std::unique_ptr<Product>;

/// A product of floats for factors of bf16 with so many elements.
ProductPtr widened(ProductPtr floats, std::int64_t first, std::int64_t second);
/// A product that writes floats for a result of `type` with so many elements.
/// With `accumulates` it reads them, too.
ProductPtr narrowed(ProductPtr floats, DType type, std::int64_t count,
                    bool accumulates = false);

/// Calls visit(y) with a pointer to the elements of `type`, f32 or bf16.
template <typename Visit>
void withResult(DType type, void *y, const Visit &visit) {
  if (type == DType::bf16)
    visit(static_cast<bfloat16 *>(y));
  else
    visit(static_cast<float *>(y));
}

/// See Matmul; the sizes are legal.
ProductPtr prepareMatmul(const MatmulSizes &sizes, Epilogue epilogue,
                         ProductTypes types);

// Convolutions with channels last and with elements. Each gives null for sizes
// that it cannot do or is not faster at.

/// One filter for each channel.
ProductPtr prepareDepthwise(const ConvSizes &sizes, ConvPass pass,
                            ProductTypes types);
/// 3x3 filters at stride 1, multiplied as floats.
ProductPtr prepareWinograd(const ConvSizes &sizes, ConvPass pass,
                           ProductTypes types);
/// Long filters of floats over the groups of a signal, at stride 1.
ProductPtr prepareLongConv(const ConvSizes &sizes, ConvPass pass);
/// The filter gradient of floats as a matrix product.
ProductPtr preparePatchGrad(const ConvSizes &sizes);

/// Returns how many neighbouring groups are better computed as one.
std::int64_t groupsToMerge(const ConvSizes &sizes);
/// Computes a pass of floats by `wide`, which has that many times fewer groups.
ProductPtr withMergedGroups(const ConvSizes &sizes, ConvPass pass,
                            ProductPtr wide);

} // namespace partita::kernels

#endif // PARTITA_KERNELS_CPU_PRODUCT_H
