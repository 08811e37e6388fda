//===- AttentionTesting.h - Attention by its definition ---------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Operands of attention in several layouts and types, and what both passes
// should make of them, computed in double.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TEST_UNIT_KERNELS_ATTENTIONTESTING_H
#define PARTITA_TEST_UNIT_KERNELS_ATTENTIONTESTING_H

#include "KernelTesting.h"
#include "partita/attention.h"

#include <cstring>

namespace partita::testing {

inline int fractionBitsOf(DType type) { return type == DType::bf16 ? 7 : 10; }

/// The number that 16 bits stand for.
inline double decode(std::uint16_t bits, DType type) {
  int width = fractionBitsOf(type), top = (1 << (15 - width)) - 1;
  int exponent = (bits & 0x7FFF) >> width, fraction = bits & ((1 << width) - 1);
  double size = std::ldexp(fraction + (exponent > 0 ? 1 << width : 0),
                           std::max(exponent, 1) - top / 2 - width);
  if (exponent == top)
    size = fraction ? NAN : INFINITY;
  return bits & 0x8000 ? -size : size;
}

/// Rounds towards 0.
inline std::uint16_t encode(double value, DType type) {
  if (std::isnan(value))
    return 0x7FFF;
  int bits = 0;
  for (int bit = 1 << 14; bit > 0; bit /= 2)
    if (decode(bits | bit, type) <= std::abs(value))
      bits |= bit;
  return bits | (value < 0 ? 0x8000 : 0);
}

/// Elements of one type, NaN at first.
class Elements {
public:
  Elements(DType type, std::int64_t count)
      : type(type), bytes(count * sizeOf(type), 0xFF) {}

  void *data() { return bytes.data(); }
  double get(std::int64_t i) const {
    return type == DType::f32 ? read<float>(i)
                              : decode(read<std::uint16_t>(i), type);
  }
  void set(std::int64_t i, float value) {
    if (type == DType::f32)
      return write(i, value);
    write(i, encode(value, type));
  }
  /// How many elements are not NaN.
  std::size_t numbers() const {
    std::size_t count = 0;
    for (std::size_t i = 0; i < bytes.size() / sizeOf(type); ++i)
      count += std::isnan(get(static_cast<std::int64_t>(i))) ? 0 : 1;
    return count;
  }
  bool operator==(const Elements &other) const { return bytes == other.bytes; }

private:
  template <typename T> T read(std::int64_t i) const {
    T value;
    std::memcpy(&value, &bytes.at(i * sizeof(T)), sizeof(T));
    return value;
  }
  template <typename T> void write(std::int64_t i, T value) {
    std::memcpy(&bytes.at(i * sizeof(T)), &value, sizeof(T));
  }

  DType type;
  std::vector<unsigned char> bytes;
};

enum class HeadLayout {
  /// [batch, heads, rows, features], one tensor behind the other.
  dense,
  /// [batch, rows, 3, heads, features], as one projection gives q, k and v.
  packed,
  /// [rows, batch, heads, features] with odd gaps and the rows backwards.
  odd
};

/// A tensor [batch, heads, rows, features] in a buffer.
struct HeadView {
  Dims shape;
  HeadStrides strides;

  template <typename Visit> void forEach(const Visit &visit) const {
    forEachIndex(shape, [&](const Dims &i) {
      visit(strides.offset + i[0] * strides.batch + i[1] * strides.head +
            i[2] * strides.row + i[3]);
    });
  }
  Doubles in(const Elements &elements) const {
    Doubles values;
    forEach([&](std::int64_t at) { values.push_back(elements.get(at)); });
    return values;
  }
  void set(Elements &elements, const Floats &values) const {
    std::size_t i = 0;
    forEach([&](std::int64_t at) { elements.set(at, values[i++]); });
  }
};

/// Views of one buffer, with room before and behind them.
struct HeadViews {
  HeadViews(const std::vector<Dims> &shapes, HeadLayout layout) {
    std::int64_t line = 0, rows = 0;
    for (const Dims &shape : shapes) {
      line += shape[1] * shape[3];
      rows = std::max(rows, shape[2]);
    }
    std::int64_t at = count;
    for (const Dims &shape : shapes) {
      std::int64_t b = shape[0], h = shape[1], n = shape[2], f = shape[3];
      if (layout == HeadLayout::dense) {
        views.push_back({shape, {count, h * n * f, n * f, f}});
        count += b * h * n * f;
      } else if (layout == HeadLayout::packed) {
        views.push_back({shape, {at, rows * line, f, line}});
        at += h * f;
        count += b * rows * h * f;
      } else {
        std::int64_t batch = h * (f + 3) + 1, row = b * batch + 5;
        views.push_back({shape, {count + n * row + 1, batch, f + 3, -row}});
        count += (n + 1) * row + 1;
      }
    }
    count += 32;
  }

  const HeadView &operator[](std::size_t i) const { return views[i]; }

  std::vector<HeadView> views;
  std::int64_t count = 32;
};

inline AttentionSizes attentionSizes(std::int64_t batch, std::int64_t heads,
                                     std::int64_t queries, std::int64_t keys,
                                     std::int64_t depth) {
  AttentionSizes sizes = {batch, heads, heads, queries, keys, depth, depth};
  sizes.scale = 3.0f / std::sqrt(static_cast<float>(depth + 1));
  return sizes;
}

/// Random operands, and room for the results. The gradients have another
/// layout than the operands.
struct AttentionCase {
  explicit AttentionCase(const AttentionSizes &s,
                         HeadLayout layout = HeadLayout::dense,
                         HeadLayout gradientLayout = HeadLayout::packed)
      : sizes(s), qkv(operandShapes(), layout),
        dqkv(operandShapes(), gradientLayout), out({resultShape()}, layout),
        dout({resultShape()}, gradientLayout), operands(s.type, qkv.count),
        gradients(s.type, dqkv.count), y(s.type, out.count),
        dy(s.type, dout.count) {
    for (unsigned i = 0; i < 3; ++i)
      qkv[i].set(operands, randomFloats(countOf(qkv[i].shape), i + 1));
    dout[0].set(dy, randomFloats(countOf(resultShape()), 4));
    if (!s.mask.empty())
      mask = randomFloats(countOf(s.mask), 5, -2.0f, 2.0f);
    if (!s.bias.empty())
      bias = randomFloats(countOf(s.bias), 7, -2.0f, 2.0f);
  }

  std::vector<Dims> operandShapes() const {
    return {{sizes.batch, sizes.heads, sizes.queries, sizes.depth},
            {sizes.batch, sizes.keyHeads, sizes.keys, sizes.depth},
            {sizes.batch, sizes.keyHeads, sizes.keys, sizes.valueDepth}};
  }
  Dims resultShape() const {
    return {sizes.batch, sizes.heads, sizes.queries, sizes.valueDepth};
  }
  Dims scoreShape() const {
    return {sizes.batch, sizes.heads, sizes.queries, sizes.keys};
  }
  AttentionStrides strides() const {
    return {qkv[0].strides, qkv[1].strides, qkv[2].strides, out[0].strides};
  }
  AttentionStrides gradientStrides() const {
    return {dqkv[0].strides, dqkv[1].strides, dqkv[2].strides, dout[0].strides};
  }

  /// Sets the elements of the mask whose index is `hidden`.
  template <typename Hidden> void hide(float value, const Hidden &hidden) {
    forEachIndex(sizes.mask, [&](const Dims &i) {
      if (hidden(i))
        mask[positionOf(i, sizes.mask)] = value;
    });
  }

  /// Sets the margins so that each row holds samples of `length` + b tokens.
  void pack(std::int64_t length) {
    forEachIndex({sizes.mask[0], sizes.mask[1]}, [&](const Dims &i) {
      std::int64_t own = length + i[0], begin = i[1] / own * own;
      float *two = &mask[positionOf({i[0], i[1], 0}, sizes.mask)];
      two[0] = static_cast<float>(begin);
      two[1] = static_cast<float>(sizes.keys - begin - own);
    });
  }

  void run(Device &device, Stream &stream) {
    Attention forward(device, sizes, strides(), dropout);
    AttentionGrad backward(device, sizes, strides(), gradientStrides(),
                           dropout);
    Output numbers(2 * countOf({sizes.batch, sizes.heads, sizes.queries}));
    void *x = operands.data(), *dx = gradients.data();
    forward(stream, x, x, x, mask.data(), y.data(), numbers.data(), draw,
            bias.data(), sinks.empty() ? nullptr : sinks.data());
    Output biasGradient(sizes.trainsBias ? countOf(sizes.bias) : 0);
    backward(stream, dy.data(), y.data(), numbers.data(), x, x, x, mask.data(),
             dx, dx, dx, draw, bias.data(), biasGradient.data());
    dbias = biasGradient.get();
    statistics = numbers.get();
  }

  AttentionSizes sizes;
  HeadViews qkv, dqkv, out, dout;
  Elements operands, gradients, y, dy;
  Floats mask, bias, sinks, dbias, statistics;
  AttentionDropout dropout;
  DropoutDraw draw;
};

/// The results by the definition; `kept` are the factors of dropout.
struct AttentionReference {
  AttentionReference(const AttentionCase &c, const Floats &kept)
      : sizes(c.sizes), q(c.qkv[0].in(c.operands)), k(c.qkv[1].in(c.operands)),
        v(c.qkv[2].in(c.operands)), dy(c.dout[0].in(c.dy)), y(dy.size()),
        dq(q.size()), dk(k.size()), dv(v.size()), dbias(c.bias.size()) {
    std::int64_t query = 0;
    forEachIndex({sizes.batch, sizes.heads, sizes.queries}, [&](const Dims &i) {
      std::int64_t firstKey = (i[0] * sizes.heads + i[1]) /
                              (sizes.heads / sizes.keyHeads) * sizes.keys;
      for (std::int64_t j = 0; j < sizes.keys; ++j)
        scores.push_back(
            scoreOf(c, {i[0], i[1], i[2], j}, query, firstKey + j));
      addSoftmax(query * sizes.keys,
                 c.sinks.empty() ? -INFINITY : c.sinks[i[1]]);
      addQuery(i, query, firstKey, kept.data() + query * sizes.keys);
      ++query;
    });
  }

  static std::int64_t broadcastPosition(Dims index, const Dims &shape) {
    for (std::size_t axis = 0; axis < index.size(); ++axis)
      index[axis] %= shape[axis];
    return positionOf(index, shape);
  }

  double maskOf(const AttentionCase &c, Dims index) const {
    std::int64_t diagonal = index[3] - index[2];
    if ((sizes.causal && diagonal > sizes.diagonal) ||
        (sizes.windowed && diagonal < sizes.windowStart))
      return sizes.outside;
    if (sizes.mask.empty())
      return 0.0;
    if (sizes.mask.size() == 3) {
      const float *two =
          &c.mask[broadcastPosition({index[0], index[2], 0}, sizes.mask)];
      bool isHidden = double(index[3]) < std::floor(two[0]) ||
                      double(sizes.keys - 1 - index[3]) < std::floor(two[1]);
      return isHidden ? -INFINITY : 0.0;
    }
    index[0] += sizes.maskStart;
    return c.mask[broadcastPosition(index, sizes.mask)];
  }

  /// Also notes the derivative of the cap.
  double scoreOf(const AttentionCase &c, const Dims &index, std::int64_t query,
                 std::int64_t key) {
    double score = 0.0;
    for (std::int64_t f = 0; f < sizes.depth; ++f)
      score += q[query * sizes.depth + f] * k[key * sizes.depth + f];
    score *= sizes.scale;
    slopes.push_back(1.0);
    if (sizes.softcap > 0.0f) {
      double bent = std::tanh(score / sizes.softcap);
      slopes.back() -= bent * bent;
      score = sizes.softcap * bent;
    }
    if (!sizes.bias.empty())
      score += c.bias[broadcastPosition(index, sizes.bias)];
    double mask = maskOf(c, index);
    return std::isinf(mask) ? mask : score + mask;
  }

  void addSoftmax(std::size_t first, double sink) {
    double maximum = sink;
    for (std::size_t j = first; j < scores.size(); ++j)
      maximum = std::max(maximum, scores[j]);
    double sum = std::exp(sink - maximum);
    for (std::size_t j = first; j < scores.size(); ++j)
      sum += std::exp(scores[j] - maximum);
    for (std::size_t j = first; j < scores.size(); ++j)
      p.push_back(maximum == -INFINITY ? 0.0
                                       : std::exp(scores[j] - maximum) / sum);
  }

  void addQuery(const Dims &index, std::int64_t query, std::int64_t firstKey,
                const float *kept) {
    const std::int64_t d = sizes.depth, e = sizes.valueDepth;
    const double *row = p.data() + query * sizes.keys;
    Doubles dp(sizes.keys);
    double mean = 0.0;
    for (std::int64_t j = 0; j < sizes.keys; ++j) {
      for (std::int64_t f = 0; f < e; ++f) {
        std::int64_t at = (firstKey + j) * e + f;
        y[query * e + f] += row[j] * kept[j] * v[at];
        dv[at] += row[j] * kept[j] * dy[query * e + f];
        dp[j] += kept[j] * v[at] * dy[query * e + f];
      }
      mean += row[j] * dp[j];
    }
    for (std::int64_t j = 0; j < sizes.keys; ++j) {
      const std::int64_t at = query * sizes.keys + j;
      double ds = row[j] * (dp[j] - mean);
      if (!dbias.empty() && !(sizes.maskReplacesBias && scores[at] < -1e29))
        dbias[broadcastPosition({index[0], index[1], index[2], j},
                                sizes.bias)] += ds;
      ds *= sizes.scale * slopes[at];
      for (std::int64_t f = 0; f < d; ++f) {
        dq[query * d + f] += ds * k[(firstKey + j) * d + f];
        dk[(firstKey + j) * d + f] += ds * q[query * d + f];
      }
    }
  }

  AttentionSizes sizes;
  Doubles q, k, v, dy, y, dq, dk, dv, dbias, scores, slopes, p;
};

class AttentionTest : public KernelTest {
protected:
  /// Runs both passes and compares all they give with the definition.
  void check(AttentionCase &c) {
    c.run(device, stream);
    compareWithDefinition(c, keptOf(c));
  }

  /// Returns the factors of Partita's own dropout.
  Floats keptOf(const AttentionCase &c) {
    Floats kept(countOf(c.scoreShape()), 1.0f);
    if (c.dropout.ratio > 0.0f)
      DropoutMask(device, c.scoreShape(), c.dropout.global, c.dropout.start,
                  c.dropout.ratio, c.dropout.id)(
          stream, c.draw.seed, c.draw.step, kept.data(), c.draw.shift);
    return kept;
  }

  static void compareWithDefinition(const AttentionCase &c,
                                    const Floats &kept) {
    SCOPED_TRACE(toString(c.scoreShape()) + " of " + nameOf(c.sizes.type) +
                 ", depth " + std::to_string(c.sizes.depth) + ", diagonal " +
                 std::to_string(c.sizes.diagonal) + ", mask " +
                 toString(c.sizes.mask));
    AttentionReference expected(c, kept);

    // Half a step for rounding a result, and as much for the rounded y.
    double tolerance = c.sizes.type == DType::f32
                           ? 4e-6
                           : std::ldexp(1.0, -fractionBitsOf(c.sizes.type));
    auto compare = [&](const char *name, const Doubles &actual,
                       const Doubles &wanted) {
      SCOPED_TRACE(name);
      expectClose(Floats(actual.begin(), actual.end()), wanted, tolerance);
    };
    compare("y", c.out[0].in(c.y), expected.y);
    compare("dq", c.dqkv[0].in(c.gradients), expected.dq);
    compare("dk", c.dqkv[1].in(c.gradients), expected.dk);
    compare("dv", c.dqkv[2].in(c.gradients), expected.dv);
    if (c.sizes.trainsBias)
      compare("dbias", Doubles(c.dbias.begin(), c.dbias.end()), expected.dbias);
    EXPECT_EQ(c.y.numbers(), expected.y.size()) << "written beside y";
    EXPECT_EQ(c.gradients.numbers(),
              expected.dq.size() + expected.dk.size() + expected.dv.size())
        << "written beside the gradients";

    Floats p;
    for (std::size_t i = 0; i < expected.scores.size(); ++i) {
      const float *numbers = &c.statistics[i / c.sizes.keys * 2];
      p.push_back(static_cast<float>(
          std::exp(expected.scores[i] - numbers[0] - numbers[1])));
    }
    SCOPED_TRACE("statistics");
    expectClose(p, expected.p, 4e-6);
  }

  void check(const AttentionSizes &sizes, HeadLayout layout = HeadLayout::dense,
             HeadLayout gradientLayout = HeadLayout::packed) {
    AttentionCase c(sizes, layout, gradientLayout);
    check(c);
  }
};

} // namespace partita::testing

#endif // PARTITA_TEST_UNIT_KERNELS_ATTENTIONTESTING_H
