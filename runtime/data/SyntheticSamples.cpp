//===- SyntheticSamples.cpp - Samples made of random numbers ----*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Implements the synthetic part of Samples.h. Labels are uniform; float
// inputs of a sample with one label are that label's template plus noise,
// both of unit variance, so that a model that learns shows a falling loss.
// Noise and templates are windows over a table of random numbers: to make up a
// sample must take no longer than to read one, or it would be what is measured.
//
//===----------------------------------------------------------------------===//

#include "data/Labels.h"
#include "data/Purposes.h"
#include "data/Samples.h"
#include "partita/philox.h"

#include <algorithm>
#include <cstring>

using namespace partita;

namespace {

/// How many batches there are before samples repeat.
constexpr std::int64_t kSyntheticBatches = 64;

/// Numbers in the table of noise: 256 KiB, which stay in a core's cache.
constexpr std::int64_t kNoise = 1 << 16;

/// Without a limit, integers are drawn from this many values.
constexpr std::int64_t kDefaultLimit = 2;

class SyntheticSource final : public SampleSource {
public:
  /// `labels` is the input that decides on the template, or null.
  SyntheticSource(const Program &program, std::size_t index,
                  const SyntheticSource *labels, std::uint64_t seed)
      : input(program.inputs[index]), labels(labels), seed(seed),
        purpose(kPurposeOfInputs + static_cast<std::uint32_t>(index)),
        templates(kPurposeOfTemplates + static_cast<std::uint32_t>(index)),
        count(kSyntheticBatches * program.globalBatch),
        dims(sampleDims(input.tensor.dims)) {
    if (isInteger())
      return;
    noise.reserve(kNoise);
    for (std::int64_t i = 0; i < kNoise / 4; ++i)
      for (std::uint32_t word : philox(seed, purpose, i, 0).word)
        noise.push_back(unitOf(word));
  }

  std::int64_t samples() const override { return count; }

  void read(const std::vector<std::int64_t> &ids, const Tile &tile,
            std::byte *out) const override {
    Tile part = sampleTile(tile);
    std::size_t bytes = sizeOf(input.tensor.type);
    for (std::int64_t id : ids) {
      id %= count;
      Windows windows = isInteger() ? Windows() : windowsOf(id);
      // Values follow from the place in the whole sample, whatever the cut.
      forRuns(
          dims, part,
          [&](std::int64_t inSample, std::int64_t inTile, std::int64_t count) {
            make(id, windows, inSample, count, out + inTile * bytes);
          });
      out += part.elements() * bytes;
    }
  }

  /// The integer at an element of a sample.
  std::int64_t integerAt(std::int64_t id, std::int64_t element) const {
    Random4 random = philox(seed, purpose, element, id);
    std::uint64_t wide = std::uint64_t(random.word[0]) << 32 | random.word[1];
    std::int64_t limit = input.limit > 0 ? input.limit : kDefaultLimit;
    return static_cast<std::int64_t>(wide % static_cast<std::uint64_t>(limit));
  }

private:
  /// Where in the table a sample's noise and its label's template begin.
  struct Windows {
    std::int64_t own = 0, ofLabel = 0;
  };

  bool isInteger() const {
    return input.tensor.type == DType::i32 || input.tensor.type == DType::i64;
  }

  Windows windowsOf(std::int64_t id) const {
    auto begin = [&](std::uint32_t purpose, std::int64_t of) {
      return std::int64_t(philox(seed, purpose, kNoise, of).word[0]) % kNoise;
    };
    return {begin(purpose, id),
            labels ? begin(templates, labels->integerAt(id, 0)) : 0};
  }

  /// Writes `count` values from element `first` of a sample on to `out`.
  void make(std::int64_t id, const Windows &windows, std::int64_t first,
            std::int64_t count, std::byte *out) const {
    if (isBinaryTarget(input))
      return putIntegers<float>(id, first, count, out);
    switch (input.tensor.type) {
    case DType::i32:
      return putIntegers<std::int32_t>(id, first, count, out);
    case DType::i64:
      return putIntegers<std::int64_t>(id, first, count, out);
    case DType::f64:
      return putNoise<double>(windows, first, count, out);
    default:
      return putNoise<float>(windows, first, count, out);
    }
  }

  template <typename T>
  void putIntegers(std::int64_t id, std::int64_t first, std::int64_t count,
                   std::byte *out) const {
    for (std::int64_t i = 0; i < count; ++i) {
      T value = static_cast<T>(integerAt(id, first + i));
      std::memcpy(out + i * sizeof(T), &value, sizeof(T));
    }
  }

  template <typename T>
  void putNoise(const Windows &windows, std::int64_t first, std::int64_t count,
                std::byte *out) const {
    T *to = reinterpret_cast<T *>(out);
    while (count > 0) {
      std::int64_t own = (windows.own + first) % kNoise;
      std::int64_t ofLabel = (windows.ofLabel + first) % kNoise;
      std::int64_t run = std::min(count, kNoise - std::max(own, ofLabel));
      const float *a = noise.data() + own, *b = noise.data() + ofLabel;
      if (labels)
        for (std::int64_t i = 0; i < run; ++i)
          to[i] = a[i] + b[i];
      else
        std::copy(a, a + run, to);
      to += run;
      first += run;
      count -= run;
    }
  }

  /// Uniform with mean 0 and variance 1.
  static float unitOf(std::uint32_t word) {
    constexpr float kWidth = 3.46410162f; // the square root of 12
    return (uniformOf(word) - 0.5f) * kWidth;
  }

  const Input &input;
  const SyntheticSource *labels;
  std::uint64_t seed;
  std::uint32_t purpose;
  std::uint32_t templates;
  std::int64_t count;
  Dims dims;
  std::vector<float> noise;
};

} // namespace

DataSet partita::makeSynthetic(const Program &program, std::uint64_t seed) {
  DataSet data;
  data.name = "synthetic data";
  data.sources.resize(program.inputs.size());
  const SyntheticSource *labels = nullptr;
  auto make = [&](std::size_t index) {
    const Input &input = program.inputs[index];
    switch (input.tensor.type) {
    case DType::f32:
    case DType::f64:
    case DType::i32:
    case DType::i64:
      break;
    default:
      throw Error("cannot make up the input '" + input.tensor.name +
                  "' of type " + nameOf(input.tensor.type) +
                  ", expected f32, f64, i32 or i64; use --data");
    }
    auto source = std::make_unique<SyntheticSource>(
        program, index, input.isLabel ? nullptr : labels, seed);
    data.samples = source->samples();
    const SyntheticSource *made = source.get();
    data.sources[index] = std::move(source);
    return made;
  };
  for (std::size_t i = 0; i < program.inputs.size(); ++i) {
    const Input &input = program.inputs[i];
    if (!input.isLabel)
      continue;
    const SyntheticSource *made = make(i);
    bool onePerSample =
        elementsOf(input.tensor.dims) == input.tensor.dims[0] &&
        (input.tensor.type == DType::i64 || input.tensor.type == DType::i32 ||
         isBinaryTarget(input));
    if (onePerSample && !labels)
      labels = made;
  }
  for (std::size_t i = 0; i < program.inputs.size(); ++i)
    if (!program.inputs[i].isLabel)
      make(i);
  prepareLabels(program, data);
  return data;
}
