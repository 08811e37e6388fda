//===- AttentionTrial.cpp - Attention by its definition -------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "train/check/Trial.h"

#include <algorithm>
#include <cmath>

using namespace partita;
using namespace partita::check;
using namespace partita::kernels;

namespace {

using Doubles = std::vector<double>;

bool hasMargins(const AttentionSizes &s) { return s.mask.size() == 3; }

/// What the mask adds to a score.
double biasOf(const AttentionSizes &s, const Operand &mask, std::int64_t head,
              std::int64_t query, std::int64_t key) {
  if (s.mask.empty())
    return 0;
  if (!hasMargins(s))
    return mask[(head % s.mask[1] * s.mask[2] + query % s.mask[2]) * s.mask[3] +
                key % s.mask[3]];
  std::int64_t at = query % s.mask[1] * 2;
  return double(key) < mask[at] || double(s.keys - 1 - key) < mask[at + 1]
             ? -INFINITY
             : 0;
}

/// One sample's result and gradients, of dense tensors.
struct AttentionDefinition {
  AttentionDefinition(const AttentionSizes &s, const Operand &q,
                      const Operand &k, const Operand &v, const Operand &mask,
                      const Operand &dy)
      : y(dy.size()), dq(q.size()), dk(k.size()), dv(v.size()) {
    for (std::int64_t row = 0; row < s.heads * s.queries; ++row) {
      std::int64_t head = row / s.queries, query = row % s.queries;
      std::int64_t firstKey = head / (s.heads / s.keyHeads) * s.keys;
      std::int64_t seen =
          s.causal ? std::min(query + s.diagonal + 1, s.keys) : s.keys;
      Doubles p(seen), dp(seen);
      double total = 0, mean = 0;
      for (std::int64_t j = 0; j < seen; ++j) {
        double score = 0;
        for (std::int64_t f = 0; f < s.depth; ++f)
          score += q[row * s.depth + f] * k[(firstKey + j) * s.depth + f];
        for (std::int64_t f = 0; f < s.valueDepth; ++f)
          dp[j] +=
              dy[row * s.valueDepth + f] * v[(firstKey + j) * s.valueDepth + f];
        p[j] = std::exp(s.scale * score + biasOf(s, mask, head, query, j));
        total += p[j];
        mean += p[j] * dp[j];
      }
      // A query without keys gives zeros.
      for (std::int64_t j = 0; total > 0 && j < seen; ++j) {
        std::int64_t key = firstKey + j;
        double share = p[j] / total;
        double dscore = s.scale * share * (dp[j] - mean / total);
        for (std::int64_t f = 0; f < s.depth; ++f) {
          dq[row * s.depth + f] += dscore * k[key * s.depth + f];
          dk[key * s.depth + f] += dscore * q[row * s.depth + f];
        }
        for (std::int64_t f = 0; f < s.valueDepth; ++f) {
          y[row * s.valueDepth + f] += share * v[key * s.valueDepth + f];
          dv[key * s.valueDepth + f] += share * dy[row * s.valueDepth + f];
        }
      }
    }
  }

  Doubles y, dq, dk, dv;
};

} // namespace

/// Head sizes, grouping and the kind of mask stay.
static AttentionSizes withShortSequences(AttentionSizes s) {
  s.batch = 1;
  std::int64_t group = std::min<std::int64_t>(s.heads / s.keyHeads, 2);
  s.keyHeads = std::min<std::int64_t>(s.keyHeads, 2);
  s.heads = group * s.keyHeads;
  s.queries = shrunk(s.queries, 128);
  s.keys = shrunk(s.keys, 128);
  s.diagonal = std::clamp<std::int64_t>(s.diagonal, 0, s.keys / 2);
  s.scale = 1 / std::sqrt(float(s.depth));
  const Dims full = hasMargins(s) ? Dims{1, s.queries, 2}
                                  : Dims{1, s.heads, s.queries, s.keys};
  for (std::size_t i = 0; i < s.mask.size(); ++i)
    s.mask[i] = s.mask[i] == 1 ? 1 : full[i];
  return s;
}

void check::run(Trial &trial, const AttentionCall &call) {
  const AttentionSizes &given = call.sizes;
  if (elementsOf({given.batch, given.heads, given.queries, given.keys,
                  given.depth, given.valueDepth}) == 0)
    return;
  AttentionSizes s = withShortSequences(given);
  auto dense = [](std::int64_t heads, std::int64_t rows, std::int64_t depth) {
    return HeadStrides{0, heads * rows * depth, rows * depth, depth};
  };
  const AttentionStrides strides{dense(s.heads, s.queries, s.depth),
                                 dense(s.keyHeads, s.keys, s.depth),
                                 dense(s.keyHeads, s.keys, s.valueDepth),
                                 dense(s.heads, s.queries, s.valueDepth)};
  auto draw = [&](const HeadStrides &of) {
    return trial.draw(of.batch, s.type);
  };
  Operand q = draw(strides.q), k = draw(strides.k), v = draw(strides.v);
  Operand y = draw(strides.y), dy = draw(strides.y);
  Operand mask = trial.draw(elementsOf(s.mask), DType::f32);
  Operand statistics = trial.draw(2 * s.heads * s.queries, DType::f32);
  const AttentionDefinition exact(s, q, k, v, mask, dy);
  auto expect = [&](Operand &found, const Doubles &expected) {
    trial.expect(found, s.type == DType::f32 ? 1e-4 : 5e-2,
                 [&](std::int64_t at) { return expected[at]; });
  };
  const Attention forward(trial.device, s, strides);
  forward(trial.stream, q.data(), k.data(), v.data(), mask.data<float>(),
          y.data(), statistics.data<float>());
  if (!call.isGradient)
    return expect(y, exact.y);
  // Constructors may replace the workspace.
  trial.stream.sync();
  Operand dq = draw(strides.q), dk = draw(strides.k), dv = draw(strides.v);
  const AttentionGrad backward(trial.device, s, strides, strides);
  backward(trial.stream, dy.data(), y.data(), statistics.data<float>(),
           q.data(), k.data(), v.data(), mask.data<float>(), dq.data(),
           dk.data(), dv.data());
  expect(dq, exact.dq);
  expect(dk, exact.dk);
  expect(dv, exact.dv);
}
