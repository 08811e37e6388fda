//===- RemapTable.cpp - The matrix of an nn.remap -------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/IR/RemapTable.h"
#include "llvm/Support/MathExtras.h"
#include <numeric>

using namespace mlir;

namespace partita::nn {

RemapTable::RemapTable(int64_t outputs, int64_t inputs,
                       ArrayRef<RemapEntry> entries)
    : outputs(outputs), inputs(inputs), table(outputs + inputs + 1, 0) {
  auto kept = llvm::make_filter_range(
      entries, [](const RemapEntry &entry) { return entry.weight != 0; });
  auto offsets = int32_t(table.size());
  table[0] = offsets;
  for (const RemapEntry &entry : kept) {
    ++table[entry.output + 1];
    ++table[outputs + entry.input + 1];
  }
  std::partial_sum(table.begin(), table.end(), table.begin());
  std::vector<int32_t> next = table;
  table.resize(table.back());
  weights.resize(table.size() - offsets);
  auto add = [&](int64_t row, int32_t index, float weight) {
    weights[next[row] - offsets] = weight;
    table[next[row]++] = index;
  };
  for (const RemapEntry &entry : kept) {
    add(entry.output, entry.input, entry.weight);
    add(outputs + entry.input, entry.output, entry.weight);
  }
  if (llvm::all_equal(weights))
    weights.resize(1);
}

namespace {

/// Encloses entries in bands of one slope. Each block of rows gets a band of
/// its own, so that a border or an irregular stretch widens no other.
class BandFit {
public:
  BandFit(int64_t rise, int64_t run, int64_t rows)
      : rise(rise / std::gcd(rise, run)), run(run / std::gcd(rise, run)),
        rowsOfBlock(
            std::max(kFewestRows, llvm::divideCeilSigned(rows, kBlocks))) {}

  /// Entries must come in the order of their rows.
  void add(int64_t row, int64_t index) {
    int64_t offset = index * run - row * rise;
    if (bands.empty() || bands.back().begin / rowsOfBlock != row / rowsOfBlock)
      bands.push_back({row, row, offset, offset});
    Band &band = bands.back();
    band.end = row + 1;
    band.low = std::min(band.low, offset);
    band.high = std::max(band.high, offset);
  }

  bool empty() const { return bands.empty(); }

  /// Joins the neighbouring bands that continue each other.
  ReachAttr finish(MLIRContext *context) const {
    SmallVector<int64_t> numbers;
    for (const Band &band : bands) {
      if (!numbers.empty() && ArrayRef(numbers).take_back(3).equals(
                                  {band.begin, band.low, band.high}))
        numbers.end()[-3] = band.end;
      else
        numbers.append({band.begin, band.end, band.low, band.high});
    }
    return ReachAttr::get(context, rise, run, numbers);
  }

private:
  static constexpr int64_t kBlocks = 64, kFewestRows = 4;
  struct Band {
    int64_t begin, end, low, high;
  };
  int64_t rise, run, rowsOfBlock;
  SmallVector<Band> bands;
};

} // namespace

ArrayAttr RemapTable::reachOf(MLIRContext *context, bool transposed) const {
  int64_t rows = transposed ? inputs : outputs;
  int64_t columns = transposed ? outputs : inputs;
  ArrayRef<int32_t> offsets = getTable().drop_front(transposed ? outputs : 0);
  // An entry that is nearer to the diagonal when the axis wraps around belongs
  // to the source of that end. Paddings and rolls have the slope 1.
  struct Source {
    BandFit diagonal, unit;
  };
  SmallVector<Source, 3> sources(3, {{columns, rows, rows}, {1, 1, rows}});
  for (int64_t row = 0; row < rows; ++row)
    for (int64_t index :
         getTable().slice(offsets[row], offsets[row + 1] - offsets[row])) {
      int64_t distance = (2 * index + 1) * rows - (2 * row + 1) * columns;
      Source &source = sources[distance > rows * columns    ? 1
                               : distance < -rows * columns ? 2
                                                            : 0];
      source.diagonal.add(row, index);
      source.unit.add(row, index);
    }
  SmallVector<Attribute> reaches;
  for (const Source &source : sources) {
    if (source.unit.empty())
      continue;
    ReachAttr diagonal = source.diagonal.finish(context);
    ReachAttr unit = source.unit.finish(context);
    reaches.push_back(
        unit.getBands().size() < diagonal.getBands().size() ? unit : diagonal);
  }
  return ArrayAttr::get(context, reaches);
}

bool RemapTable::isBanded(MLIRContext *context) const {
  constexpr int64_t kShards = 8;
  for (bool transposed : {false, true}) {
    int64_t rows = transposed ? inputs : outputs;
    int64_t columns = transposed ? outputs : inputs, read = 0;
    for (auto reach : reachOf(context, transposed).getAsRange<ReachAttr>())
      for (int64_t shard = 0; shard < kShards; ++shard)
        read +=
            bandedMap(0, rows, reach)
                .rangeOf({rows * shard / kShards, rows * (shard + 1) / kShards},
                         columns)
                .size();
    if (2 * read > kShards * columns)
      return false;
  }
  return true;
}

Value RemapTable::apply(OpBuilder &builder, Location loc, Value x, int64_t axis,
                        Value tableValue, Value weightsValue,
                        bool transposed) const {
  ArrayAttr reach = reachOf(builder.getContext(), transposed);
  SmallVector<int64_t> shape(shapeOf(x));
  shape[axis] = transposed ? inputs : outputs;
  return builder.create<RemapOp>(
      loc, tensorType(x).clone(shape), SmallVector<Value>(reach.size(), x),
      tableValue, weightsValue, axis, reach,
      reachOf(builder.getContext(), !transposed),
      SmallVector<int64_t>(reach.size() + 1, 0), transposed ? outputs : 0);
}

DimMap bandedMap(int dim, int64_t rows, ReachAttr reach) {
  DimMap map = windowed(dim, DimMap::banded, reach.getRise(), /*pad=*/0,
                        reach.getRun(), rows);
  map.bands = reach.getBands();
  return map;
}

} // namespace partita::nn
