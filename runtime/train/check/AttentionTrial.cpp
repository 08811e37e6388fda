//===- AttentionTrial.cpp - Attention by its definition -------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "base/Routes.h"
#include "kernels/cuda/AttentionSupport.h"
#include "train/check/Trial.h"

#include <algorithm>
#include <array>
#include <cmath>

using namespace partita;
using namespace partita::check;
using namespace partita::kernels;

namespace {

using Doubles = std::vector<double>;

/// A padded row, one that is padded in front, and a full one.
constexpr std::int64_t kSamples = 3;

bool hasMargins(const AttentionSizes &s) { return s.mask.size() == 3; }

/// Returns the position of an index in a tensor whose sizes of 1 repeat.
std::int64_t broadcastAt(const Dims &shape,
                         std::initializer_list<std::int64_t> index) {
  std::int64_t at = 0;
  const std::int64_t *size = shape.data();
  for (std::int64_t i : index) {
    at = at * *size + i % *size;
    ++size;
  }
  return at;
}

/// Returns the keys that padding leaves to a sample.
std::pair<std::int64_t, std::int64_t> unpadded(std::int64_t b,
                                               std::int64_t keys) {
  return {b == 1 ? keys / 4 : 0, b == 0 ? keys - keys / 3 : keys};
}

/// Returns the keys of the packed sample that holds a token. Each row has a
/// long sample, a shorter one, and then single tokens, as its padding is.
std::pair<std::int64_t, std::int64_t>
packedWith(std::int64_t b, std::int64_t token, std::int64_t keys) {
  const std::int64_t first = keys * (4 + b) / 8, second = keys - keys / 16;
  if (token < first)
    return {0, first};
  if (token < second)
    return {first, second};
  return {token, token + 1};
}

/// Returns a mask that hides keys as real data does.
Operand makeMask(Trial &trial, const AttentionSizes &s) {
  std::vector<float> values;
  if (hasMargins(s)) {
    for (std::int64_t b = 0; b < s.mask[0]; ++b)
      for (std::int64_t query = 0; query < s.mask[1]; ++query) {
        auto [begin, end] = s.mask[1] == 1
                                ? unpadded(b, s.keys)
                                : packedWith(b, query % s.keys, s.keys);
        values.insert(values.end(), {float(begin), float(s.keys - end)});
      }
  } else if (!s.mask.empty()) {
    const Operand terms = trial.draw(elementsOf(s.mask), DType::f32);
    const bool isPadding = s.mask[1] * s.mask[2] == 1;
    for (std::int64_t i = 0; i < terms.size(); ++i) {
      auto [begin, end] = unpadded(i / (terms.size() / s.mask[0]), s.mask[3]);
      const bool isShown = i % s.mask[3] >= begin && i % s.mask[3] < end;
      values.push_back(!isShown ? -INFINITY : isPadding ? 0 : float(terms[i]));
    }
  }
  return values.empty() ? trial.draw(1, DType::f32) : trial.floats(values);
}

/// The sizes of a tensor of attention: samples, heads, rows and features.
using Extent = std::array<std::int64_t, 4>;

std::array<Extent, 4> extentsOf(const AttentionSizes &s) {
  return {Extent{s.batch, s.heads, s.queries, s.depth},
          Extent{s.batch, s.keyHeads, s.keys, s.depth},
          Extent{s.batch, s.keyHeads, s.keys, s.valueDepth},
          Extent{s.batch, s.heads, s.queries, s.valueDepth}};
}

/// Returns strides for a small tensor that lies as the program's does: with its
/// axes in the same order, and with gaps and an offset of the same alignment.
HeadStrides stridesLike(const HeadStrides &given, const Extent &large,
                        const Extent &small) {
  constexpr std::int64_t kMostGap = 64;
  std::array<std::int64_t, 3> strides = {given.batch, given.head, given.row};
  // The stride of a single index says nothing, so such axes come last.
  std::array<std::size_t, 3> order = {2, 1, 0};
  std::stable_sort(order.begin(), order.end(),
                   [&](std::size_t a, std::size_t b) {
                     return (large[a] > 1 ? strides[a] : INT64_MAX) <
                            (large[b] > 1 ? strides[b] : INT64_MAX);
                   });
  std::int64_t largeSpan = large[3], span = small[3];
  for (std::size_t axis : order) {
    std::int64_t stride = strides[axis];
    if (large[axis] > 1 && stride == 0)
      continue;
    if (large[axis] > 1) {
      span += shrunk(std::max<std::int64_t>(stride - largeSpan, 0), kMostGap);
      largeSpan = stride * large[axis];
    }
    strides[axis] = span;
    span *= small[axis];
  }
  return {shrunk(given.offset, kMostGap), strides[0], strides[1], strides[2]};
}

AttentionStrides stridesLike(const AttentionStrides &given,
                             const AttentionSizes &large,
                             const AttentionSizes &small) {
  std::array<Extent, 4> from = extentsOf(large), to = extentsOf(small);
  return {stridesLike(given.q, from[0], to[0]),
          stridesLike(given.k, from[1], to[1]),
          stridesLike(given.v, from[2], to[2]),
          stridesLike(given.y, from[3], to[3])};
}

/// Calls `visit` with the position and the feature of each element.
void forEachElement(
    const HeadStrides &strides, const Extent &extent,
    const std::function<void(std::int64_t, std::int64_t)> &visit) {
  for (std::int64_t b = 0; b < extent[0]; ++b)
    for (std::int64_t head = 0; head < extent[1]; ++head)
      for (std::int64_t row = 0; row < extent[2]; ++row)
        for (std::int64_t f = 0; f < extent[3]; ++f)
          visit(rowAt(strides, b, head, row) + f, f);
}

/// The tensors of both passes.
struct AttentionCase {
  AttentionCase(Trial &trial, const AttentionSizes &sizes,
                const AttentionCall &call)
      : s(sizes), original(call.plan), extents(extentsOf(s)),
        strides(stridesLike(call.plan.strides, call.sizes, s)),
        gradients(stridesLike(call.plan.gradients, call.sizes, s)),
        q(draw(trial, strides.q, extents[0])),
        k(draw(trial, strides.k, extents[1])),
        v(draw(trial, strides.v, extents[2])),
        y(draw(trial, strides.y, extents[3])),
        dq(draw(trial, gradients.q, extents[0])),
        dk(draw(trial, gradients.k, extents[1])),
        dv(draw(trial, gradients.v, extents[2])),
        dy(draw(trial, gradients.y, extents[3])), mask(makeMask(trial, s)),
        bias(trial.draw(elementsOf(s.bias), DType::f32)),
        dbias(trial.draw(bias.size(), DType::f32)),
        statistics(trial.draw(2 * s.batch * s.heads * s.queries, DType::f32)) {}

  Operand draw(Trial &trial, const HeadStrides &of,
               const Extent &extent) const {
    return trial.draw(rowAt(of, extent[0] - 1, extent[1] - 1, extent[2] - 1) +
                          extent[3],
                      s.type);
  }

  void forward(Trial &trial, const AttentionDropout &dropout = {}) {
    // The program's forward pass does not know whether a bias is trained.
    AttentionPlan untrained = original;
    untrained.trainsBias = false;
    AttentionSizes sizes = s;
    sizes.original = &untrained;
    const Attention kernel(trial.device, sizes, strides, dropout);
    kernel(trial.stream, q.data(), k.data(), v.data(), mask.data<float>(),
           y.data(), statistics.data<float>(), {}, bias.data<float>());
    // Constructors may replace the workspace.
    trial.stream.sync();
  }

  void backward(Trial &trial, const AttentionDropout &dropout = {}) {
    AttentionSizes sizes = s;
    sizes.original = &original;
    const AttentionGrad kernel(trial.device, sizes, strides, gradients,
                               dropout);
    kernel(trial.stream, dy.data(), y.data(), statistics.data<float>(),
           q.data(), k.data(), v.data(), mask.data<float>(), dq.data(),
           dk.data(), dv.data(), {}, bias.data<float>(), dbias.data<float>());
    trial.stream.sync();
  }

  /// What is added to a score, or -infinity.
  double termOf(std::int64_t b, std::int64_t head, std::int64_t query,
                std::int64_t key) const {
    if ((s.causal && key > query + s.diagonal) ||
        (s.windowed && key < query + s.windowStart))
      return -INFINITY;
    double term =
        s.bias.empty() ? 0 : bias[broadcastAt(s.bias, {b, head, query, key})];
    if (s.mask.empty())
      return term;
    if (!hasMargins(s))
      return term + mask[broadcastAt(s.mask, {b, head, query, key})];
    std::int64_t at = broadcastAt(s.mask, {b, query, 0});
    return double(key) < mask[at] || double(s.keys - 1 - key) < mask[at + 1]
               ? -INFINITY
               : term;
  }

  AttentionSizes s;
  const AttentionPlan &original;
  std::array<Extent, 4> extents;
  AttentionStrides strides, gradients;
  Operand q, k, v, y, dq, dk, dv, dy, mask, bias, dbias, statistics;
};

/// Returns zeros for the elements of a result, and in the gaps between them the
/// values that a kernel must leave alone.
Doubles cleared(const Operand &result, const HeadStrides &strides,
                const Extent &extent) {
  Doubles values(result.size());
  for (std::int64_t i = 0; i < result.size(); ++i)
    values[i] = result[i];
  forEachElement(strides, extent,
                 [&](std::int64_t at, std::int64_t) { values[at] = 0; });
  return values;
}

/// The result and the gradients without dropout.
struct AttentionDefinition {
  explicit AttentionDefinition(const AttentionCase &c)
      : y(cleared(c.y, c.strides.y, c.extents[3])),
        dq(cleared(c.dq, c.gradients.q, c.extents[0])),
        dk(cleared(c.dk, c.gradients.k, c.extents[1])),
        dv(cleared(c.dv, c.gradients.v, c.extents[2])), dbias(c.bias.size()) {
    for (std::int64_t b = 0; b < c.s.batch; ++b)
      for (std::int64_t head = 0; head < c.s.heads; ++head)
        for (std::int64_t query = 0; query < c.s.queries; ++query)
          addQuery(c, b, head, query);
  }

  void addQuery(const AttentionCase &c, std::int64_t b, std::int64_t head,
                std::int64_t query) {
    const AttentionSizes &s = c.s;
    const std::int64_t keyHead = head / (s.heads / s.keyHeads);
    const std::int64_t atQ = rowAt(c.strides.q, b, head, query);
    const std::int64_t atY = rowAt(c.strides.y, b, head, query);
    const std::int64_t atDq = rowAt(c.gradients.q, b, head, query);
    const std::int64_t atDy = rowAt(c.gradients.y, b, head, query);
    Doubles p(s.keys), dp(s.keys), slope(s.keys, 1);
    double total = 0, mean = 0;
    for (std::int64_t j = 0; j < s.keys; ++j) {
      const double term = c.termOf(b, head, query, j);
      if (std::isinf(term))
        continue;
      const std::int64_t atK = rowAt(c.strides.k, b, keyHead, j);
      const std::int64_t atV = rowAt(c.strides.v, b, keyHead, j);
      double score = 0;
      for (std::int64_t f = 0; f < s.depth; ++f)
        score += s.scale * c.q[atQ + f] * c.k[atK + f];
      for (std::int64_t f = 0; f < s.valueDepth; ++f)
        dp[j] += c.dy[atDy + f] * c.v[atV + f];
      if (s.softcap > 0) {
        const double ratio = std::tanh(score / s.softcap);
        score = s.softcap * ratio;
        slope[j] = 1 - ratio * ratio;
      }
      p[j] = std::exp(score + term);
      total += p[j];
      mean += p[j] * dp[j];
    }
    // A query without keys gives zeros.
    for (std::int64_t j = 0; j < s.keys; ++j) {
      if (p[j] == 0)
        continue;
      const std::int64_t atK = rowAt(c.strides.k, b, keyHead, j);
      const std::int64_t atV = rowAt(c.strides.v, b, keyHead, j);
      const std::int64_t atDk = rowAt(c.gradients.k, b, keyHead, j);
      const std::int64_t atDv = rowAt(c.gradients.v, b, keyHead, j);
      const double share = p[j] / total, dterm = share * (dp[j] - mean / total);
      if (!s.bias.empty())
        dbias[broadcastAt(s.bias, {b, head, query, j})] += dterm;
      const double dscore = s.scale * slope[j] * dterm;
      for (std::int64_t f = 0; f < s.depth; ++f) {
        dq[atDq + f] += dscore * c.k[atK + f];
        dk[atDk + f] += dscore * c.q[atQ + f];
      }
      for (std::int64_t f = 0; f < s.valueDepth; ++f) {
        y[atY + f] += share * c.v[atV + f];
        dv[atDv + f] += share * c.dy[atDy + f];
      }
    }
  }

  Doubles y, dq, dk, dv, dbias;
};

} // namespace

/// Head sizes, grouping and the kinds of mask and bias stay.
static AttentionSizes withShortSequences(const AttentionCall &call) {
  AttentionSizes s = call.sizes;
  // A band that hides nothing must not begin to do so.
  s.causal = call.plan.diagonal < s.keys - 1;
  s.windowed = call.plan.hasWindow();
  s.batch = s.mask.empty() && s.bias.empty() ? 1 : kSamples;
  std::int64_t group = std::min<std::int64_t>(s.heads / s.keyHeads, 2);
  s.keyHeads = std::min<std::int64_t>(s.keyHeads, 2);
  s.heads = group * s.keyHeads;
  s.queries = shrunk(s.queries, kCheckedLength);
  s.keys = shrunk(s.keys, kCheckedLength);
  s.diagonal = std::clamp<std::int64_t>(s.diagonal, 0, s.keys / 2);
  s.windowStart = std::clamp<std::int64_t>(s.windowStart, -s.keys / 2, 0);
  s.outside = -INFINITY;
  s.scale = 1 / std::sqrt(float(s.depth));
  // The usual caps lie far above these scores.
  s.softcap = std::min(s.softcap, 1.0f);
  s.maskRepeats = false;
  s.maskStart = 0;
  const Dims scores = {s.batch, s.heads, s.queries, s.keys};
  const Dims full = hasMargins(s) ? Dims{s.batch, s.queries, 2} : scores;
  for (std::size_t i = 0; i < s.mask.size(); ++i)
    s.mask[i] = i > 0 && s.mask[i] == 1 ? 1 : full[i];
  for (std::size_t i = 0; i < s.bias.size(); ++i)
    s.bias[i] = s.bias[i] == 1 ? 1 : scores[i];
  return s;
}

/// A library draws masks that the host does not know. But y is linear in v, so
/// the sum of dy y equals that of dv v if both passes have drawn the same.
static void checkDropout(Trial &trial, AttentionCase &c, double tolerance) {
  const AttentionSizes &s = c.s;
  const AttentionDropout dropout = {
      0.5f, 0, {s.batch, s.heads, s.queries, s.keys}, {0, 0, 0, 0}};
  c.forward(trial, dropout);
  c.backward(trial, dropout);
  c.y.fetch(trial.device);
  c.dv.fetch(trial.device);
  auto byFeature = [&](const Operand &value, const HeadStrides &ofValue,
                       const Operand &gradient, const HeadStrides &ofGradient,
                       const Extent &extent) {
    Doubles values;
    forEachElement(ofValue, extent, [&](std::int64_t at, std::int64_t) {
      values.push_back(value[at]);
    });
    std::vector<float> sums(s.valueDepth);
    auto next = values.begin();
    forEachElement(ofGradient, extent, [&](std::int64_t at, std::int64_t f) {
      sums[f] += float(*next++ * gradient[at]);
    });
    return sums;
  };
  const std::vector<float> expected =
      byFeature(c.y, c.strides.y, c.dy, c.gradients.y, c.extents[3]);
  Operand found = trial.floats(
      byFeature(c.v, c.strides.v, c.dv, c.gradients.v, c.extents[2]));
  trial.expect(found, tolerance, [&](std::int64_t at) { return expected[at]; });
}

void check::run(Trial &trial, const AttentionCall &call) {
  const AttentionSizes &given = call.sizes;
  if (elementsOf({given.batch, given.heads, given.queries, given.keys,
                  given.depth, given.valueDepth}) == 0)
    return;
  AttentionCase c(trial, withShortSequences(call), call);
  const AttentionDefinition exact(c);
  const double tolerance = given.type == DType::f32 ? 1e-4 : 5e-2;
  auto expect = [&](Operand &found, const Doubles &expected) {
    trial.expect(found, tolerance,
                 [&](std::int64_t at) { return expected[at]; });
  };
  c.forward(trial);
  expect(c.y, exact.y);
  if (!call.isGradient)
    return;
  // From here on, a wrong result is laid to the backward pass.
  takenRoutes().reset();
  c.backward(trial);
  expect(c.dq, exact.dq);
  expect(c.dk, exact.dk);
  expect(c.dv, exact.dv);
  if (given.trainsBias)
    expect(c.dbias, exact.dbias);
  if (given.fast && call.plan.ratio > 0)
    checkDropout(trial, c, tolerance);
}
