//===- InputReader.cpp - Turns stored arrays into an input's values -------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "data/InputReader.h"
#include "step/LabelRules.h"

#include <algorithm>
#include <cmath>
#include <cstring>
#include <numeric>

using namespace partita;

namespace {

Dims squeezed(Dims dims) {
  std::erase(dims, 1);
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

/// Copies the elements `columns` of `span`, which begins at element `first`.
template <std::size_t kWidth>
void gatherColumns(const std::byte *span, std::int64_t first,
                   const Dims &columns, const std::byte *padding,
                   std::byte *out) {
  for (std::int64_t column : columns) {
    std::memcpy(out, column < 0 ? padding : span + (column - first) * kWidth,
                kWidth);
    out += kWidth;
  }
}

} // namespace

bool partita::takesFeatures(const Program &program, const Input &input) {
  const Tensor &tensor = input.tensor;
  return (tensor.type == DType::f32 || tensor.type == DType::f64) &&
         !isTarget(program, input) && tensor.name != kAttentionMask;
}

bool partita::scalesBytes(const Program &program, const Input &input) {
  // The images of a chat have the shape of their processor, such as patches.
  return takesFeatures(program, input) &&
         (takesPictures(input.tensor) || input.tensor.name == "images");
}

const std::unique_ptr<SampleSource> *partita::leaderOf(const Program &program,
                                                       const Input &input,
                                                       const DataSet &data) {
  const Input *leading = leadingInputOf(program);
  if (&input == leading || spatialAxesOf(program, input).size.empty())
    return nullptr;
  return &data.sources[leading - program.inputs.data()];
}

InputReader::InputReader(const DataRequest &request, const Input &input,
                         const DataSet &data, Augmentation given, bool isFlat)
    : input(input), dims(sampleDims(input.tensor.dims)),
      type(input.tensor.type), augmentation(std::move(given)),
      spatial(isFlat ? SpatialAxes() : spatialAxesOf(request.program, input)),
      axes(augmentation.isActive() ? spatial : SpatialAxes()),
      leader(leaderOf(request.program, input, data)), isFlat(isFlat),
      holdsTargets(isTarget(request.program, input)),
      scalesAllBytes(request.options.scalesAllBytes),
      takesPixels(scalesAllBytes ? takesFeatures(request.program, input)
                                 : scalesBytes(request.program, input)),
      // A prediction may be NaN; a loss may not.
      checksFinite(request.withLabels && !request.options.allowsNonFinite),
      padding(sizeOf(type)) {
  viewOf(Dims{input.ignoreIndex.value_or(0)}).read(0, 1, type, padding.data());
}

void InputReader::detectMask(
    std::int64_t count,
    const std::function<ArrayShard(std::int64_t)> &arrayAt) {
  constexpr std::int64_t kMostArrays = 64;
  constexpr std::size_t kMostBytes = 64 << 20;
  if (!takesPixels || scalesAllBytes)
    return;
  const std::int64_t looks = std::min(count, kMostArrays);
  bool hasOnes = false;
  for (std::int64_t i = 0; i < looks; ++i) {
    const ArrayShard array = arrayAt(i * count / looks);
    if (array.view.type != DType::u8)
      return;
    const std::byte *begin = array.view.data,
                    *end = begin + std::min(array.view.bytes,
                                            kMostBytes / std::size_t(looks));
    if (std::any_of(begin, end,
                    [](std::byte each) { return each > std::byte{1}; }))
      return;
    hasOnes = hasOnes || std::find(begin, end, std::byte{1}) != end;
  }
  takesPixels = !hasOnes;
}

//===----------------------------------------------------------------------===//
// Shapes
//===----------------------------------------------------------------------===//

/// Returns the sizes that `found` has in place of the `axes` of `wanted`, or
/// nothing if its other sizes differ. Sizes of 1 may be added or left out.
static std::optional<Dims> extentsIn(const Dims &found, const Dims &wanted,
                                     const SpatialAxes &axes) {
  auto count = std::ptrdiff_t(axes.size.size());
  auto around = [&](const Dims &all, std::ptrdiff_t first) {
    return std::pair(squeezed({all.begin(), all.begin() + first}),
                     squeezed({all.begin() + first + count, all.end()}));
  };
  std::optional<Dims> best;
  for (std::ptrdiff_t first = 0; first + count <= std::ptrdiff_t(found.size());
       ++first) {
    Dims extents(found.begin() + first, found.begin() + first + count);
    if (around(found, first) == around(wanted, std::ptrdiff_t(axes.first)) &&
        elementsOf(extents) > 0 &&
        (!best || squeezed(extents).size() >= squeezed(*best).size()))
      best = extents;
  }
  return best;
}

/// Makes `view` that of `stored` if its samples can be read as `sample`.
bool InputReader::adopt(StoredSamples &stored, const ArrayView &view,
                        const Dims &sample) const {
  std::optional<Dims> extents;
  if (squeezed(sampleDims(view.dims)) == squeezed(sample))
    extents = axes.size;
  else if (!axes.size.empty() && augmentation.changesSize())
    extents = extentsIn(sampleDims(view.dims), sample, axes);
  if (!extents)
    return false;
  stored.view = view;
  stored.extents = *extents;
  stored.sampleSize =
      elementsOf(dims) / elementsOf(axes.size) * elementsOf(*extents);
  return true;
}

/// Orders the array's axes as the input's, with one-hot classes last. Returns a
/// note, which may be "", or nothing if the array does not fit.
std::optional<std::string> InputReader::fitShape(StoredSamples &stored) const {
  const ArrayView view = stored.view;
  std::size_t rank = view.dims.size();
  if (rank > 0 && adopt(stored, view, isFlat ? Dims() : dims))
    return "";
  if (rank > 1 && !isFlat && holdsClasses() && input.limit > 1) {
    Dims oneHot = dims;
    oneHot.push_back(input.limit);
    // With a crop, either end could have the classes, so the usual one wins.
    stored.isOneHot = (!axes.size.empty() &&
                       adopt(stored, view.movedAxis(1, rank - 1), oneHot)) ||
                      adopt(stored, view, oneHot) ||
                      adopt(stored, view.movedAxis(1, rank - 1), oneHot);
    if (stored.isOneHot)
      return "is read as one-hot labels";
  }
  if (rank == 4 && dims.size() == 3 && dims[0] == 3 &&
      adopt(stored, view.movedAxis(3, 1), dims))
    return "has its channels last; they are moved to the front";
  return std::nullopt;
}

bool InputReader::fits(const ArrayView &array) const {
  StoredSamples trial{{"", array, nullptr}};
  return fitShape(trial).has_value();
}

/// Returns advice for an array that would fit with another option.
std::string InputReader::hintFor(const ArrayView &found) const {
  constexpr const char *kOtherSize =
      "; --dim or --shape gives the model another size";
  if (found.dims.empty())
    return "";
  if (input.isLabel && input.ignoreIndex &&
      found.dims.size() == input.tensor.dims.size() &&
      std::count(found.dims.begin() + 1, found.dims.end(), input.limit) > 0)
    return "; the output's dimension of size " + std::to_string(input.limit) +
           " was taken for the classes: compile with another --class-axis (-1 "
           "where they come last)";
  if (!spatial.size.empty() && found.dims.size() >= input.tensor.dims.size() &&
      extentsIn(sampleDims(found.dims), dims, spatial))
    return "; --crop random or --crop center cuts samples to that size" +
           std::string(holdsTargets ? "" : kOtherSize);
  return !holdsTargets && found.dims.size() == input.tensor.dims.size()
             ? kOtherSize
             : "";
}

NameList InputReader::fit(StoredSamples &stored) const {
  if (stored.isRaw)
    throw Error("'" + stored.name +
                "' is a raw file, which can only hold the tokens of a language "
                "model; write it with numpy.save");
  std::optional<std::string> remark = fitShape(stored);
  if (!remark) {
    const ArrayView &view = stored.view;
    bool hasMany = stored.firstSample.has_value();
    throw Error(
        "'" + stored.name + "' holds " +
        toString(hasMany ? view.dims : sampleDims(view.dims)) + " of " +
        nameOf(view.type) + ", expected " +
        (isFlat ? "one dimension, like the tokens"
                : (hasMany ? describeSamples(input.tensor) : toString(dims)) +
                      hintFor(view)));
  }
  NameList remarks;
  if (!remark->empty())
    remarks.push_back(*remark);
  if (stored.view.type == DType::u8 && isFloating(type) &&
      !isBinaryTarget(input)) {
    stored.isScaled = takesPixels;
    remarks.push_back(stored.isScaled
                          ? "holds uint8, which is divided by 255; save "
                            "another type to keep the values"
                          : "holds uint8, whose values are used as they are");
  }
  return remarks;
}

void InputReader::checkAlike(const StoredSamples &a, const StoredSamples &b) {
  if (a.isScaled != b.isScaled)
    throw Error(
        "only one of '" + a.name + "' and '" + b.name +
        "' holds uint8, which is divided by 255; save both in one type");
}

//===----------------------------------------------------------------------===//
// Crops and flips
//===----------------------------------------------------------------------===//

void InputReader::readSample(const StoredSamples &stored, std::int64_t index,
                             std::int64_t id, const Tile &part,
                             std::byte *out) const {
  std::int64_t begin = index * stored.sampleSize;
  if (readsRuns())
    return forRuns(
        dims, part,
        [&](std::int64_t first, std::int64_t at, std::int64_t count) {
          readRun(stored, begin + first, count, out + at * sizeOf(type));
        });
  if (leader)
    checkExtents(leader->get(), id, stored.extents,
                 nameOfSample(stored, index));
  if (part.elements() == 0)
    return;

  // For each dimension, the stored index of each element of the part, or -1.
  std::vector<AxisGeometry> geometry =
      augmentation.choose(stored.extents, axes.size, id);
  std::vector<Dims> sources(dims.size());
  Dims sizes = dims;
  for (std::size_t d = 0; d < dims.size(); ++d) {
    sources[d].resize(part.size[d]);
    std::iota(sources[d].begin(), sources[d].end(), part.start[d]);
    if (d < axes.first || d >= axes.first + geometry.size())
      continue;
    sizes[d] = stored.extents[d - axes.first];
    for (std::int64_t &each : sources[d])
      each = geometry[d - axes.first].nearest(each);
  }
  const Dims outside(part.size.back(), -1);
  for (std::int64_t row = 0; row < part.elements() / part.size.back(); ++row) {
    std::int64_t first = begin, stride = sizes.back(), rest = row;
    bool isPadding = false;
    for (std::size_t d = dims.size() - 1; d-- > 0;) {
      std::int64_t source = sources[d][rest % part.size[d]];
      isPadding |= source < 0;
      first += source * stride;
      stride *= sizes[d];
      rest /= part.size[d];
    }
    readRow(stored, first, isPadding ? outside : sources.back(), out);
    out += part.size.back() * sizeOf(type);
  }
}

/// Reads the elements `columns` of the stored row that begins at `first`.
void InputReader::readRow(const StoredSamples &stored, std::int64_t first,
                          const Dims &columns, std::byte *out) const {
  std::int64_t low = INT64_MAX, end = 0, next = columns.front();
  bool isRun = next >= 0;
  for (std::int64_t column : columns) {
    isRun &= column == next++;
    low = column < 0 ? low : std::min(low, column);
    end = std::max(end, column + 1);
  }
  if (isRun)
    return readRun(stored, first + low, end - low, out);
  std::vector<std::byte> span(std::max<std::int64_t>(end - low, 0) *
                              sizeOf(type));
  if (low < end)
    readRun(stored, first + low, end - low, span.data());
  auto *gather = sizeOf(type) == 1   ? gatherColumns<1>
                 : sizeOf(type) == 2 ? gatherColumns<2>
                 : sizeOf(type) == 4 ? gatherColumns<4>
                                     : gatherColumns<8>;
  gather(span.data(), low, columns, padding.data(), out);
}

//===----------------------------------------------------------------------===//
// Values
//===----------------------------------------------------------------------===//

void InputReader::readRun(const StoredSamples &stored, std::int64_t first,
                          std::int64_t count, std::byte *out) const {
  if (stored.isOneHot)
    readOneHot(stored, first, count, out);
  else
    readValues(stored, first, count, out);
}

void InputReader::readValues(const StoredSamples &stored, std::int64_t first,
                             std::int64_t count, std::byte *out) const {
  std::int64_t converted = stored.view.read(first, count, type, out);
  if (stored.isScaled)
    return type == DType::f32 ? divideBy255<float>(out, count)
                              : divideBy255<double>(out, count);
  std::int64_t bad = firstInvalid(out, converted);
  if (bad < count)
    refuse(stored, first + bad,
           (holdsClasses() ? "has the label " : "has the value ") +
               stored.view.textAt(first + bad) +
               (bad < converted
                    ? ", expected " + validValues()
                    : std::string(", which ") + nameOf(type) + " cannot hold" +
                          (isFloating(type)
                               ? ""
                               : "; expected a whole number in its range")));
}

void InputReader::readOneHot(const StoredSamples &stored, std::int64_t first,
                             std::int64_t count, std::byte *out) const {
  constexpr std::byte kHot{1};
  std::vector<std::byte> row(input.limit);
  std::vector<std::int64_t> classes;
  for (std::int64_t at = first; at < first + count; ++at) {
    if (stored.view.read(at * input.limit, input.limit, DType::boolean,
                         row.data()) < input.limit ||
        std::count(row.begin(), row.end(), kHot) != 1)
      refuse(stored, at,
             "is not one-hot, expected one 1 and otherwise 0 for the " +
                 std::to_string(input.limit) + " classes, or class numbers " +
                 describeSamples(input.tensor));
    classes.push_back(std::find(row.begin(), row.end(), kHot) - row.begin());
  }
  viewOf(classes).read(0, count, type, out);
}

std::int64_t InputReader::firstInvalid(const std::byte *values,
                                       std::int64_t count) const {
  auto isIndex = [&](std::int64_t value) { return isIndexOf(input, value); };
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

std::string InputReader::validValues() const {
  if (isBinaryTarget(input))
    return "0 to 1 for binary cross-entropy";
  if (isFloating(type))
    return "a finite number; replace it, or pass --allow-non-finite if the "
           "model handles it";
  std::string range = std::to_string(leastIndexOf(input)) + " to " +
                      std::to_string(input.limit - 1);
  if (!input.ignoreIndex)
    return range;
  return range + ", or " + std::to_string(*input.ignoreIndex) +
         " to ignore it" +
         (input.isLabel ? " (--ignore-index of partita compile)" : "");
}

std::string InputReader::nameOfSample(const StoredSamples &stored,
                                      std::int64_t index) const {
  std::string name = "'" + stored.name + "'";
  return stored.firstSample
             ? (isFlat ? "token " : "sample ") +
                   std::to_string(*stored.firstSample + index) + " of " + name
             : name;
}

void InputReader::refuse(const StoredSamples &stored, std::int64_t element,
                         const std::string &what) const {
  throw Error(
      nameOfSample(stored, isFlat ? element : element / stored.sampleSize) +
      " " + what);
}

void partita::checkSamples(const SampleSource &source, const Tensor &tensor,
                           std::int64_t count) {
  std::int64_t bytes =
      elementsOf(sampleDims(tensor.dims)) * sizeOf(tensor.type);
  std::int64_t atOnce = 1 + (32 << 10) / (bytes + 1);
  Tile all{Dims(tensor.dims.size(), 0), tensor.dims};
  std::vector<std::int64_t> ids;
  count = std::min(count, source.samples());
  std::vector<std::byte> values(std::min(atOnce, count) * bytes);
  for (std::int64_t first = 0; first < count; first += atOnce) {
    ids.resize(std::min(atOnce, count - first));
    std::iota(ids.begin(), ids.end(), first);
    source.read(ids, all, values.data());
  }
}
