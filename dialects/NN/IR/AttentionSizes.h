//===- AttentionSizes.h - The sizes of an attention -------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DIALECTS_NN_IR_ATTENTIONSIZES_H
#define PARTITA_DIALECTS_NN_IR_ATTENTIONSIZES_H

#include "llvm/ADT/ArrayRef.h"
#include <array>

namespace partita::nn {

/// The limit of the attribute `outside` of nn.attention. Such a number absorbs
/// any score that is added to it in f32.
constexpr double kHighestOutside = -1e30;

/// In the order of the attribute `sizes` of nn.attention.
struct AttentionSizes {
  static constexpr size_t kCount = 7;

  int64_t batch = 1, heads = 1, keyHeads = 1, queries = 1, keys = 1, depth = 1,
          valueDepth = 1;

  /// All are 1 for shapes or a list of the wrong length.
  static AttentionSizes of(llvm::ArrayRef<int64_t> q, llvm::ArrayRef<int64_t> k,
                           llvm::ArrayRef<int64_t> v) {
    if (q.size() != 4 || k.size() != 4 || v.size() != 4)
      return {};
    return {q[0], q[1], k[1], q[2], k[2], q[3], v[3]};
  }
  static AttentionSizes fromList(llvm::ArrayRef<int64_t> s) {
    if (s.size() != kCount)
      return {};
    return {s[0], s[1], s[2], s[3], s[4], s[5], s[6]};
  }
  std::array<int64_t, kCount> list() const {
    return {batch, heads, keyHeads, queries, keys, depth, valueDepth};
  }

  /// Of q, k, v and y, and from 4 on of their gradients.
  std::array<int64_t, 4> shape(size_t tensor) const {
    bool ofKeys = tensor % 4 == 1 || tensor % 4 == 2;
    return {batch, ofKeys ? keyHeads : heads, ofKeys ? keys : queries,
            tensor % 4 < 2 ? depth : valueDepth};
  }
};

} // namespace partita::nn

#endif // PARTITA_DIALECTS_NN_IR_ATTENTIONSIZES_H
