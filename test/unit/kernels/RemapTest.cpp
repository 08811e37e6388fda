//===- RemapTest.cpp - Constant sparse maps along an axis -----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "partita/remap.h"
#include "Halves.h"

using namespace partita;
using namespace partita::testing;

namespace {

class RemapKernel : public KernelTest {
protected:
  static constexpr std::int64_t kInputs = 12, kFirstRow = 2, kRows = 9;

  RemapKernel() {
    // A run of copies that crosses two sources, an empty row, and sums.
    const std::vector<std::vector<std::int32_t>> rows = {
        {0}, {1}, {5}, {6}, {7}, {8}, {}, {11, 4, 4}, {9}, {10, 11}, {4}};
    table.push_back(std::int32_t(rows.size() + 1));
    for (const auto &row : rows)
      table.push_back(table.back() + std::int32_t(row.size()));
    for (const auto &row : rows)
      table.insert(table.end(), row.begin(), row.end());
  }

  /// The sources hold the rows [4, 8) and [7, 12) of x.
  template <typename T>
  void check(DType type, std::int64_t outer, std::int64_t inner,
             const Floats &weights, double tolerance) {
    SCOPED_TRACE(toString({outer, inner, std::int64_t(weights.size())}));
    const Halves<T> x(randomFloats(outer * kInputs * inner, 1));
    std::vector<T> low, high;
    Doubles expected(outer * kRows * inner);
    forEachIndex({outer, kInputs, inner}, [&](const Dims &at) {
      const std::size_t i = positionOf(at, {outer, kInputs, inner});
      if (at[1] >= 4 && at[1] < 8)
        low.push_back(x.data[i]);
      if (at[1] >= 7)
        high.push_back(x.data[i]);
      for (std::int64_t row = 0; row < kRows; ++row)
        for (int e = table[kFirstRow + row]; e < table[kFirstRow + row + 1];
             ++e)
          if (table[e] == at[1])
            expected[(at[0] * kRows + row) * inner + at[2]] +=
                weights[(e - table[0]) % weights.size()] * x.exact[i];
    });
    TypedOutput<T> y(expected.size(), type);
    const RemapSizes sizes{outer,
                           kRows,
                           inner,
                           kFirstRow,
                           {4, 0, 7},
                           {4, 0, 5},
                           std::int64_t(weights.size())};
    Remap(device, sizes, type)(stream, {low.data(), nullptr, high.data()},
                               table.data(), weights.data(), y.data());
    expectClose(y.get(), expected, tolerance);
  }

  std::vector<std::int32_t> table;
};

TEST_F(RemapKernel, sums_rows_of_several_sources) {
  const Floats weights = randomFloats(table.size() - table[0], 2);
  for (std::int64_t outer : {0, 1, 11})
    for (std::int64_t inner : {1, 3, 8, 300})
      for (const Floats &each : {Floats{1}, Floats{0.5f}, weights}) {
        check<float>(DType::f32, outer, inner, each, 2e-6);
        forEachHalf([&](auto half) {
          using Type = HalfType<decltype(half)>;
          check<decltype(half)>(Type::type, outer, inner, each, Type::step / 2);
        });
      }
}

TEST_F(RemapKernel, a_row_that_no_source_holds_is_nan) {
  for (std::int64_t inner : {1, 4}) {
    const Floats x(inner, 3.0f), one = {1};
    Output y(2 * inner);
    Remap(device, {1, 2, inner, 0, {1}, {1}})(stream, {x.data()}, table.data(),
                                              one.data(), y.data());
    Doubles expected(inner, NAN);
    expected.resize(2 * inner, 3.0);
    expectClose(y.get(), expected);
  }
}

TEST_F(RemapKernel, refuses_sources_without_starts) {
  EXPECT_THROW(Remap(device, {1, 2, 1, 0, {1}, {1, 1}}), Error);
}

} // namespace
