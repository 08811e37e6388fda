//===- WrittenBatch.cpp - The samples that the caller has written ---------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "library/WrittenBatch.h"

#include "library/Target.h"
#include "step/LabelRules.h"

#include <cstring>
#include <set>

namespace partita::library {

Dims samplesOfRank(const Program &program, int rank) {
  std::set<std::int64_t> places;
  auto add = [&](const Tensor &tensor, std::int64_t first) {
    if (!hasTile(program, tensor, rank))
      return;
    const Tile tile = tileOf(program, tensor, rank);
    for (std::int64_t row = 0; row < tile.size[0]; ++row)
      places.insert((first + tile.start[0] + row) % program.globalBatch);
  };
  const StepBatches batches(program, rank);
  for (std::size_t i = 0; i < program.inputs.size(); ++i) {
    const Input &input = program.inputs[i];
    for (std::int64_t batch = 0; !input.onlyPredicts && batch < batches.count();
         ++batch)
      add(batch + 1 == batches.count() ? lastInput(program, i) : input.tensor,
          batches.firstSample(batch));
    for (std::int64_t first = 0; !input.isLabel && first < program.globalBatch;
         first += program.inputBatch())
      add(input.tensor, first);
  }
  for (const Variable &variable : program.variables)
    if (!variable.batchOf.empty())
      add(variable.tensor, 0);
  return {places.begin(), places.end()};
}

static std::int64_t sampleSizeOf(const Input &input) {
  return elementsOf(input.tensor.dims) / input.tensor.dims[0];
}

static std::vector<double> numbersOf(const std::byte *data, DType type,
                                     std::int64_t count) {
  std::vector<double> numbers(count);
  ArrayView{type, {count}, data}.read(
      0, count, DType::f64, reinterpret_cast<std::byte *>(numbers.data()));
  return numbers;
}

WrittenBatch::WrittenBatch(const Program &program, Rank &rank)
    : StepRunner(rank), samples(samplesOfRank(program, rank.index)),
      program(program), stepBatches(program, rank.index),
      rows(program.inputs.size()) {}

const Input *WrittenBatch::named(const std::string &name) const {
  for (const Input &input : program.inputs)
    if (input.tensor.name == name)
      return &input;
  return nullptr;
}

bool WrittenBatch::reads(const Input &input) const {
  const std::string &name = input.tensor.name;
  auto isHere = [this](const Tensor &tensor) {
    return hasTile(program, tensor, rank.index);
  };
  const Input *targets = ignorableLabels(program);
  if (targets && isNextTokens(program, *targets) && isHere(targets->tensor) &&
      (name == program.tokenInput || name == kAttentionMask ||
       name == kPositions))
    return true;
  return isHere(input.tensor) ||
         std::ranges::any_of(program.variables, [&](const Variable &each) {
           return each.batchOf == name && isHere(each.tensor);
         });
}

/// Kernels would use an index outside its range as an address.
static void checkRange(const Input &input, std::int64_t sample,
                       const std::byte *row) {
  const bool isProbability = isBinaryTarget(input);
  const DType type = input.tensor.type;
  if (!isProbability && (input.limit <= 0 || isFloating(type)))
    return;
  const std::int64_t count = sampleSizeOf(input);
  const std::vector<double> values = numbersOf(row, type, count);
  const auto bad = std::ranges::find_if_not(values, [&](double value) {
    return isProbability
               ? value >= 0 && value <= 1
               : value < 0x1p63 && isIndexOf(input, std::int64_t(value));
  });
  if (bad != values.end())
    throw Error(
        "sample " + std::to_string(sample) + " of '" + input.tensor.name +
        "' has the value " +
        ArrayView{type, {count}, row}.textAt(bad - values.begin()) +
        ", expected " +
        (isProbability ? "0" : std::to_string(leastIndexOf(input))) + " to " +
        std::to_string(input.limit - 1) +
        (input.ignoreIndex
             ? ", or " + std::to_string(*input.ignoreIndex) + " to ignore it"
             : ""));
}

std::vector<std::byte> WrittenBatch::select(const Input &input,
                                            const ArrayView &array) const {
  if (!reads(input))
    return {};
  const std::int64_t size = sampleSizeOf(input);
  const std::size_t rowBytes = size * sizeOf(input.tensor.type);
  const bool isWhole = array.dims[0] == program.globalBatch;
  std::vector<std::byte> selected(samples.size() * rowBytes);
  for (std::size_t i = 0; i < samples.size(); ++i) {
    std::byte *row = selected.data() + i * rowBytes;
    readTile(array, {array.dims[0], size},
             {{isWhole ? samples[i] : std::int64_t(i), 0}, {1, size}},
             input.tensor.type, row, "'" + input.tensor.name + "'");
    checkRange(input, samples[i], row);
  }
  return selected;
}

void WrittenBatch::store(const Input &input, std::vector<std::byte> selected) {
  rows[indexOf(input)] = std::move(selected);
}

void WrittenBatch::prepare(bool trains) {
  const Input *targets = ignorableLabels(program);
  for (const Input &input : program.inputs) {
    const bool isRead = trains ? !input.onlyPredicts : !input.isLabel;
    if (isRead && !rows[indexOf(input)] &&
        !(&input == targets && isNextTokens(program, input)))
      throw Error("'" + input.tensor.name +
                  "' has no values yet; give them with partita_write");
  }
  if (trains && targets && reads(*targets))
    makeLabels(*targets);
}

void WrittenBatch::makeLabels(const Input &input) {
  const std::int64_t size = sampleSizeOf(input);
  const auto &given = rows[indexOf(input)];
  labels.resize(samples.size() * size);
  if (!isNextTokens(program, input)) {
    if (!labels.empty())
      std::memcpy(labels.data(), given->data(), given->size());
    std::ranges::replace(labels, *input.ignoreIndex, kIgnoredLabel);
    return;
  }
  // Labels replace both the tokens and the mask, as in the trainer.
  const Input *tokens = given ? &input : named(program.tokenInput);
  const Input *mask = takesPackedRows(program) ? named(kPositions)
                      : given                  ? nullptr
                                               : named(kAttentionMask);
  auto behindFirst = [&](const Input *from, std::size_t row) {
    if (!from || !rows[indexOf(*from)])
      return std::vector<double>();
    const DType type = from->tensor.type;
    return numbersOf(rows[indexOf(*from)]->data() +
                         (row * sampleSizeOf(*from) + 1) * sizeOf(type),
                     type, std::min(size, sampleSizeOf(*from)) - 1);
  };
  if (!tokens || (mask && sampleSizeOf(*mask) < size))
    throw Error("program '" + program.name + "' has no sequences '" +
                program.tokenInput + "' to take its labels from");
  for (std::size_t row = 0; row < samples.size(); ++row)
    labelNextTokens(input, behindFirst(tokens, row), behindFirst(mask, row),
                    std::span(labels).subspan(row * size, size), samples[row],
                    "'" + tokens->tensor.name + "'");
}

Tile WrittenBatch::tileInBatch(const Input &input, std::int64_t batch) const {
  return tileOf(program,
                batch + 1 == stepBatches.count()
                    ? lastInput(program, indexOf(input))
                    : input.tensor,
                rank.index);
}

std::vector<std::byte> WrittenBatch::copyOf(const Input &input,
                                            const Tile &tile,
                                            std::int64_t first) const {
  const auto width = std::int64_t(sizeOf(input.tensor.type));
  const std::byte *from =
      &input == ignorableLabels(program)
          ? reinterpret_cast<const std::byte *>(labels.data())
          : rows[indexOf(input)]->data();
  std::vector<std::byte> copy(tile.elements() * width);
  Dims dims = input.tensor.dims;
  dims[0] = std::int64_t(samples.size());
  Tile row = tile;
  row.size[0] = 1;
  for (std::int64_t i = 0; i < tile.size[0] && !copy.empty(); ++i) {
    // The last batch of a prediction is filled up from the beginning.
    const std::int64_t place =
        (first + tile.start[0] + i) % program.globalBatch;
    row.start[0] = std::ranges::lower_bound(samples, place) - samples.begin();
    std::byte *to = copy.data() + i * row.elements() * width;
    forRuns(dims, row,
            [&](std::int64_t whole, std::int64_t local, std::int64_t count) {
              std::memcpy(to + local * width, from + whole * width,
                          count * width);
            });
  }
  return copy;
}

void WrittenBatch::upload(const Tensor &tensor,
                          const std::vector<std::byte> &tile) {
  target::upload(rank.compute,
                 rank.arena + shardOf(program, tensor, rank.index).offset,
                 tile.data(), tile.size());
}

double WrittenBatch::weighLabels() const {
  const Input &input = *ignorableLabels(program);
  double weight = 0;
  for (std::int64_t batch = 0; ownsTile(program, input.tensor, rank.index) &&
                               batch < stepBatches.count();
       ++batch) {
    const std::vector<std::byte> tile = copyOf(input, tileInBatch(input, batch),
                                               stepBatches.firstSample(batch));
    const auto *values = reinterpret_cast<const std::int64_t *>(tile.data());
    const std::size_t count = tile.size() / sizeof(std::int64_t);
    weight += weightOfLabels(program, {values, values + count});
  }
  return weight;
}

void WrittenBatch::load(std::int64_t batch) {
  for (const Input &input : program.inputs)
    if (!input.onlyPredicts && hasTile(program, input.tensor, rank.index))
      upload(input.tensor, copyOf(input, tileInBatch(input, batch),
                                  stepBatches.firstSample(batch)));
}

void WrittenBatch::loadWholeBatches() {
  for (const Variable &variable : program.variables)
    if (const Tensor &tensor = variable.tensor;
        !variable.batchOf.empty() && hasTile(program, tensor, rank.index))
      upload(tensor, copyOf(*named(variable.batchOf),
                            tileOf(program, tensor, rank.index), /*first=*/0));
}

void WrittenBatch::loadForPrediction(std::int64_t first) {
  for (const Input &input : program.inputs)
    if (!input.isLabel && hasTile(program, input.tensor, rank.index))
      upload(input.tensor,
             copyOf(input, tileOf(program, input.tensor, rank.index), first));
}

} // namespace partita::library
