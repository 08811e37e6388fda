//===- ArraySource.cpp - The samples of one input, from arrays ------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The shards form one sequence of elements, of which each sample is a stretch.
//
//===----------------------------------------------------------------------===//

#include "data/ArraySource.h"

#include <algorithm>
#include <cmath>
#include <numeric>

using namespace partita;

namespace {

Dims squeezed(Dims dims) {
  dims.erase(std::remove(dims.begin(), dims.end(), 1), dims.end());
  return dims;
}

/// The first index with a value that `isGood` refuses, or `count`.
template <typename T, typename Test>
std::int64_t firstBad(const std::byte *bytes, std::int64_t count, Test isGood) {
  const T *values = reinterpret_cast<const T *>(bytes);
  // A loop without an exit is vectorised.
  int anyBad = 0;
  for (std::int64_t i = 0; i < count; ++i)
    anyBad |= !isGood(values[i]);
  return anyBad ? std::find_if_not(values, values + count, isGood) - values
                : count;
}

template <typename T> void divideBy255(std::byte *bytes, std::int64_t count) {
  T *values = reinterpret_cast<T *>(bytes);
  for (std::int64_t i = 0; i < count; ++i)
    values[i] /= 255;
}

/// True if an array of uint8 begins with nothing but zeros and some ones.
bool looksLikeMask(const ArrayView &array) {
  constexpr std::size_t kMostBytes = 64 << 20;
  if (array.type != DType::u8)
    return false;
  const std::byte *end = array.data + std::min(array.bytes, kMostBytes);
  return std::all_of(array.data, end,
                     [](std::byte each) { return each <= std::byte{1}; }) &&
         std::find(array.data, end, std::byte{1}) != end;
}

class ArraySource final : public SampleSource {
public:
  ArraySource(const DataRequest &request, const Input &input,
              std::optional<WindowRange> windows)
      : input(input), type(input.tensor.type),
        dims(sampleDims(input.tensor.dims)), sampleSize(elementsOf(dims)),
        windows(windows), holdsTargets(isTarget(request.program, input)),
        takesPixels(scalesBytes(request.program, input)),
        // A prediction may be NaN; a loss may not.
        checksFinite(request.withLabels && !request.options.allowsNonFinite) {}

  /// Returns what the user should know about how the shard is read.
  NameList append(ArrayShard array);

  std::int64_t samples() const override {
    if (!windows)
      return rows;
    return std::max<std::int64_t>(rows - windows->before - windows->after, 0) /
           sampleSize;
  }

  void read(const std::vector<std::int64_t> &ids, const Tile &tile,
            std::byte *out) const override;

private:
  struct Shard : ArrayShard {
    /// Its elements in the sequence.
    std::int64_t begin = 0, end = 0;
    bool isOneHot = false, isScaled = false;
  };

  bool holdsClasses() const { return input.isLabel || input.ignoreIndex; }
  /// Indices may count from the end.
  std::int64_t least() const { return holdsClasses() ? 0 : -input.limit; }

  std::string fitShape(Shard &shard) const;
  std::string classAxisHint(const Dims &found) const;
  void readValues(const Shard &shard, std::int64_t first, std::int64_t count,
                  std::byte *out) const;
  void readOneHot(const Shard &shard, std::int64_t first, std::int64_t count,
                  std::byte *out) const;
  std::int64_t firstInvalid(const std::byte *values, std::int64_t count) const;
  std::string validValues() const;
  [[noreturn]] void refuse(const Shard &shard, std::int64_t element,
                           const std::string &what) const;

  const Input input;
  const DType type;
  const Dims dims;
  const std::int64_t sampleSize;
  const std::optional<WindowRange> windows;
  const bool holdsTargets, takesPixels, checksFinite;
  std::vector<Shard> shards;
  std::int64_t rows = 0;
};

/// Advice for labels that would fit another class axis of the output.
std::string ArraySource::classAxisHint(const Dims &found) const {
  if (!input.isLabel || !input.ignoreIndex ||
      found.size() != input.tensor.dims.size() ||
      std::count(found.begin() + 1, found.end(), input.limit) == 0)
    return "";
  return "; the output's dimension of size " + std::to_string(input.limit) +
         " was taken for the classes: compile with another --class-axis (-1 "
         "where they come last)";
}

/// Orders the shard's axes as the input's, with one-hot classes last. Returns a
/// note, or "".
std::string ArraySource::fitShape(Shard &shard) const {
  const ArrayView stored = shard.view;
  std::size_t rank = stored.dims.size();
  auto adopt = [&](const ArrayView &view, const Dims &sample) {
    shard.view = view;
    return squeezed(sampleDims(view.dims)) == squeezed(sample);
  };
  if (rank > 0 && adopt(stored, windows ? Dims() : dims))
    return "";
  if (rank > 1 && !windows && holdsClasses() && input.limit > 1) {
    Dims oneHot = dims;
    oneHot.push_back(input.limit);
    shard.isOneHot =
        adopt(stored, oneHot) || adopt(stored.movedAxis(1, rank - 1), oneHot);
    if (shard.isOneHot)
      return "is read as one-hot labels";
  }
  if (rank == 4 && dims.size() == 3 && dims[0] == 3 &&
      adopt(stored.movedAxis(3, 1), dims))
    return "has its channels last; they are moved to the front";
  throw Error(
      "'" + shard.name + "' holds " + toString(stored.dims) + " of " +
      nameOf(stored.type) + ", expected " +
      (windows ? "one dimension, like the tokens"
               : describeSamples(input.tensor) + classAxisHint(stored.dims)));
}

NameList ArraySource::append(ArrayShard array) {
  Shard shard{std::move(array)};
  if (shard.isRaw)
    throw Error("'" + shard.name +
                "' is a raw file, which can only hold the tokens of a language "
                "model; write it with numpy.save");
  NameList remarks;
  if (std::string remark = fitShape(shard); !remark.empty())
    remarks.push_back(remark);
  if (shard.view.type == DType::u8 && isFloating(type) &&
      !isBinaryTarget(input)) {
    shard.isScaled = takesPixels;
    remarks.push_back(shard.isScaled
                          ? "holds uint8, which is divided by 255; save "
                            "another type to keep the values"
                          : "holds uint8, whose values are used as they are");
  }
  if (!shards.empty() && shard.isScaled != shards[0].isScaled)
    throw Error(
        "only one of '" + shards[0].name + "' and '" + shard.name +
        "' holds uint8, which is divided by 255; save both in one type");
  std::int64_t rowSize = windows ? 1 : sampleSize;
  shard.begin = rows * rowSize;
  rows += shard.view.dims[0];
  shard.end = rows * rowSize;
  shards.push_back(std::move(shard));
  return remarks;
}

void ArraySource::read(const std::vector<std::int64_t> &ids, const Tile &tile,
                       std::byte *out) const {
  std::vector<std::pair<std::int64_t, std::int64_t>> runs;
  forRuns(dims, sampleTile(tile),
          [&](std::int64_t first, std::int64_t, std::int64_t count) {
            runs.emplace_back(first + (windows ? windows->before : 0), count);
          });
  for (std::int64_t id : ids)
    for (auto [first, count] : runs) {
      std::int64_t at = id % samples() * sampleSize + first, end = at + count;
      auto shard = std::partition_point(
          shards.begin(), shards.end(),
          [&](const Shard &each) { return each.end <= at; });
      // A window may go on in the next shard.
      for (; at < end; ++shard) {
        std::int64_t size = std::min(end, shard->end) - at;
        if (shard->isOneHot)
          readOneHot(*shard, at - shard->begin, size, out);
        else
          readValues(*shard, at - shard->begin, size, out);
        at += size;
        out += size * sizeOf(type);
      }
    }
}

void ArraySource::readValues(const Shard &shard, std::int64_t first,
                             std::int64_t count, std::byte *out) const {
  std::int64_t converted = shard.view.read(first, count, type, out);
  if (shard.isScaled)
    return type == DType::f32 ? divideBy255<float>(out, count)
                              : divideBy255<double>(out, count);
  std::int64_t bad = firstInvalid(out, converted);
  if (bad < count)
    refuse(shard, first + bad,
           (holdsClasses() ? "has the label " : "has the value ") +
               shard.view.textAt(first + bad) +
               (bad < converted
                    ? ", expected " + validValues()
                    : std::string(", which ") + nameOf(type) + " cannot hold" +
                          (isFloating(type)
                               ? ""
                               : "; expected a whole number in its range")));
}

void ArraySource::readOneHot(const Shard &shard, std::int64_t first,
                             std::int64_t count, std::byte *out) const {
  constexpr std::byte kHot{1};
  std::vector<std::byte> row(input.limit);
  std::vector<std::int64_t> classes;
  for (std::int64_t at = first; at < first + count; ++at) {
    if (shard.view.read(at * input.limit, input.limit, DType::boolean,
                        row.data()) < input.limit ||
        std::count(row.begin(), row.end(), kHot) != 1)
      refuse(shard, at,
             "is not one-hot, expected one 1 and otherwise 0 for the " +
                 std::to_string(input.limit) + " classes, or class numbers " +
                 describeSamples(input.tensor));
    classes.push_back(std::find(row.begin(), row.end(), kHot) - row.begin());
  }
  viewOf(classes).read(0, count, type, out);
}

std::int64_t ArraySource::firstInvalid(const std::byte *values,
                                       std::int64_t count) const {
  auto isIndex = [&](std::int64_t value) {
    return (value >= least() && value < input.limit) ||
           value == input.ignoreIndex;
  };
  // Additive masks hold minus infinity.
  auto isUsable = [isInput = !holdsTargets](auto value) {
    return (isInput ? value : std::abs(value)) < INFINITY;
  };
  if (isBinaryTarget(input))
    return firstBad<float>(
        values, count, [](float value) { return value >= 0 && value <= 1; });
  if (type == DType::i64 && input.limit > 0)
    return firstBad<std::int64_t>(values, count, isIndex);
  if (type == DType::i32 && input.limit > 0)
    return firstBad<std::int32_t>(values, count, isIndex);
  if (type == DType::i16 && input.limit > 0)
    return firstBad<std::int16_t>(values, count, isIndex);
  if (type == DType::i8 && input.limit > 0)
    return firstBad<std::int8_t>(values, count, isIndex);
  if ((type == DType::u8 || type == DType::boolean) && input.limit > 0)
    return firstBad<std::uint8_t>(values, count, isIndex);
  if (type == DType::f32 && checksFinite)
    return firstBad<float>(values, count, isUsable);
  if (type == DType::f64 && checksFinite)
    return firstBad<double>(values, count, isUsable);
  return count;
}

std::string ArraySource::validValues() const {
  if (isBinaryTarget(input))
    return "0 to 1 for binary cross-entropy";
  if (isFloating(type))
    return "a finite number; replace it, or pass --allow-non-finite if the "
           "model handles it";
  std::string range =
      std::to_string(least()) + " to " + std::to_string(input.limit - 1);
  if (!input.ignoreIndex)
    return range;
  return range + ", or " + std::to_string(*input.ignoreIndex) +
         " to ignore it" +
         (input.isLabel ? " (--ignore-index of partita compile)" : "");
}

void ArraySource::refuse(const Shard &shard, std::int64_t element,
                         const std::string &what) const {
  throw Error((windows ? "token " + std::to_string(element)
                       : "sample " + std::to_string(element / sampleSize)) +
              " of '" + shard.name + "' " + what);
}

/// Reads the first `count` samples, for the errors that this throws.
void checkSamples(const SampleSource &source, const Tensor &tensor,
                  std::int64_t count) {
  std::int64_t bytes =
      elementsOf(sampleDims(tensor.dims)) * sizeOf(tensor.type);
  std::int64_t atOnce = 1 + (32 << 10) / (bytes + 1);
  Tile all{Dims(tensor.dims.size(), 0), tensor.dims};
  std::vector<std::byte> values(atOnce * bytes);
  std::vector<std::int64_t> ids;
  count = std::min(count, source.samples());
  for (std::int64_t first = 0; first < count; first += atOnce) {
    ids.resize(std::min(atOnce, count - first));
    std::iota(ids.begin(), ids.end(), first);
    source.read(ids, all, values.data());
  }
}

} // namespace

bool partita::scalesBytes(const Program &program, const Input &input) {
  const Tensor &tensor = input.tensor;
  return (tensor.type == DType::f32 || tensor.type == DType::f64) &&
         !isTarget(program, input) && tensor.name != kAttentionMask;
}

std::unique_ptr<SampleSource>
partita::makeArraySource(const DataRequest &request, const Input &input,
                         const ArrayShards &shards, DataSet &data,
                         std::optional<WindowRange> windows) {
  auto source = std::make_unique<ArraySource>(request, input, windows);
  std::set<std::string> said;
  std::int64_t bytes = 0;
  for (const ArrayShard &shard : shards) {
    bytes += std::int64_t(shard.view.bytes);
    for (const std::string &remark : source->append(shard))
      if (said.insert(remark).second)
        data.notes.push_back("'" + shard.name + "' " + remark);
  }
  if (scalesBytes(request.program, input) && !isBinaryTarget(input) &&
      !shards.empty() && looksLikeMask(shards[0].view))
    data.warnings.push_back(
        "'" + shards[0].name +
        "' holds only 0 and 1 as uint8, which is divided by 255 as pixels "
        "are; save a mask as bool or float32");
  if (std::int64_t samples = source->samples(); samples > 0 && bytes > 0)
    checkSamples(*source, input.tensor,
                 request.options.checkedBytes / (bytes / samples));
  return source;
}
