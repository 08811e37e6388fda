//===- LossProducts.h - The matmuls of the loss head ------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// For both back ends. The matmuls are kernels of their own, which use the
// beginning of the workspace; the logits lie behind that.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_KERNELS_LOSSPRODUCTS_H
#define PARTITA_RUNTIME_KERNELS_LOSSPRODUCTS_H

#include "FactorMatmul.h"
#include "FusedSizes.h"

#include <algorithm>
#include <map>
#include <optional>

namespace partita::kernels {

/// Calls visit(first, size) for each piece of at most `piece` of `count`
/// elements. Without elements there is one empty piece.
template <typename Visit>
void forEachPiece(std::int64_t count, std::int64_t piece, const Visit &visit) {
  std::int64_t first = 0;
  do {
    std::int64_t size = std::min(piece, count - first);
    visit(first, size);
    first += size;
  } while (first < count);
}

/// The address of row `row` of x or dx, whose elements have this type.
template <typename Bytes>
Bytes *rowOf(const LinearCrossEntropySizes &sizes, Bytes *data, DType type,
             std::int64_t row) {
  using Byte = std::conditional_t<std::is_const_v<Bytes>, const char, char>;
  return static_cast<Byte *>(data) +
         static_cast<std::size_t>(row * sizes.depth) * sizeOf(type);
}

class LossProducts {
public:
  /// Gradients are multiplied for `chunk` rows at a time, and logits for `part`
  /// rows of a chunk. `addsToDx` allows `Store::add` for dx.
  LossProducts(Device &device, const LinearCrossEntropySizes &s,
               std::int64_t chunk, std::int64_t part, bool addsToDx = false,
               DType logits = DType::f32)
      : transposed(s.transposed) {
    auto sizesOf = [&](std::int64_t m, std::int64_t n, std::int64_t k,
                       bool transA, bool transB, bool accumulate) {
      MatmulSizes sizes{1, m, n, k, transA, transB};
      sizes.accumulate = accumulate;
      sizes.tf32 = s.tf32;
      return sizes;
    };
    forEachPiece(s.rows, chunk, [&](std::int64_t, std::int64_t rows) {
      forEachPiece(rows, part, [&](std::int64_t, std::int64_t some) {
        forward.try_emplace(
            some, device,
            sizesOf(some, s.classes, s.depth, false, s.transposed, false),
            s.factors, logits);
      });
      ofInput.try_emplace(
          rows, device,
          sizesOf(rows, s.depth, s.classes, false, !s.transposed, addsToDx),
          s.factors, s.inputGrad);
      ofWeight.try_emplace(rows, device,
                           sizesOf(s.transposed ? s.classes : s.depth,
                                   s.transposed ? s.depth : s.classes, rows,
                                   true, false, true),
                           s.factors);
    });
  }

  std::size_t workspaceBytes() const {
    std::size_t most = 0;
    for (const Products *each : {&forward, &ofInput, &ofWeight})
      for (const auto &[rows, product] : *each)
        most = std::max(most, product.workspaceBytes());
    return most;
  }

  void logits(Stream &stream, std::int64_t rows, const void *x, const void *w,
              void *y) const {
    forward.at(rows)(stream, x, w, y, Store::overwrite);
  }
  void inputGrad(Stream &stream, std::int64_t rows, const void *dlogits,
                 const void *w, void *dx,
                 Store store = Store::overwrite) const {
    ofInput.at(rows)(stream, dlogits, w, dx, store);
  }
  void weightGrad(Stream &stream, std::int64_t rows, const void *x,
                  const void *dlogits, float *dw, Store store) const {
    ofWeight.at(rows)(stream, transposed ? dlogits : x,
                      transposed ? x : dlogits, dw, store);
  }

private:
  /// By the number of rows.
  using Products = std::map<std::int64_t, FactorMatmul>;

  bool transposed;
  Products forward, ofInput, ofWeight;
};

} // namespace partita::kernels

#endif // PARTITA_RUNTIME_KERNELS_LOSSPRODUCTS_H
