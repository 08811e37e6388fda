//===- Pixels.cpp - Converts the pixels of an input -----------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "data/Pixels.h"

#include "data/Geometry.h"
#include "data/InputReader.h"
#include "io/PixelNotes.h"

#include <algorithm>
#include <charconv>

using namespace partita;

namespace {

class ConvertedSource final : public SampleSource {
public:
  ConvertedSource(std::unique_ptr<SampleSource> source, Tensor tensor,
                  PixelFormat from, PixelFormat to)
      : source(std::move(source)), tensor(std::move(tensor)),
        from(std::move(from)), to(std::move(to)) {}

  std::int64_t samples() const override { return source->samples(); }
  void read(const std::vector<std::int64_t> &ids, const Tile &tile,
            std::byte *out) const override {
    readPixels(*source, tensor, from, to, ids, tile, out);
  }
  std::string fileOf(std::int64_t sample) const override {
    return source->fileOf(sample);
  }
  Dims extentsOf(std::int64_t sample) const override {
    return source->extentsOf(sample);
  }

private:
  const std::unique_ptr<SampleSource> source;
  const Tensor tensor;
  const PixelFormat from, to;
};

/// Describes how the channels of some samples lie in memory. There are `groups`
/// groups of `channels` runs. A run is `length` consecutive elements of one
/// channel, and the first run of a group has channel number `first`. With
/// channels first, a group is a sample and a run is a plane. With channels
/// last, a group is a pixel and a run is one element.
struct ChannelRuns {
  std::int64_t groups, first, channels, length;
};

} // namespace

/// Returns 1 (NCHW) if dimension 1 has the size 1 or 3, and otherwise 3 (NHWC).
static std::size_t channelAxisOf(const Tensor &tensor) {
  return tensor.dims[1] == 1 || tensor.dims[1] == 3 ? 1 : 3;
}

std::int64_t partita::coloursOf(const Tensor &tensor) {
  return tensor.dims.size() == 4 && tensor.dims[channelAxisOf(tensor)] == 3 ? 3
                                                                            : 1;
}

const Input *partita::pixelInputOf(const Program &program) {
  if (const Input *image = imageInputOf(program))
    return image;
  // An input with three colour channels qualifies even if it holds integers,
  // since some models take raw bytes and convert them to floats themselves.
  for (const Input &input : program.inputs)
    if (takesFeatures(program, input) ||
        (!isTarget(program, input) && coloursOf(input.tensor) == 3))
      return &input;
  return nullptr;
}

bool partita::holdsPixels(const Program &program, const Input &input) {
  const Input *first = pixelInputOf(program);
  return first && !isTarget(program, input) &&
         input.tensor.dims == first->tensor.dims &&
         input.tensor.type == first->tensor.type;
}

static void reverseChannels(const ChannelRuns &runs, std::int64_t width,
                            std::byte *bytes) {
  const std::int64_t run = runs.length * width;
  for (std::int64_t group = 0; group < runs.groups; ++group) {
    std::byte *first = bytes + group * runs.channels * run;
    std::swap_ranges(first, first + run, first + (runs.channels - 1) * run);
  }
}

template <typename T>
static void rescale(const ChannelRuns &runs, const PixelFormat &from,
                    const PixelFormat &to, std::byte *bytes) {
  T *values = reinterpret_cast<T *>(bytes);
  for (std::int64_t group = 0; group < runs.groups; ++group)
    for (std::int64_t c = runs.first; c < runs.first + runs.channels; ++c) {
      const std::size_t colour = to.isBgr ? 2 - c : c;
      const T factor = from.deviationOf(colour), offset = from.meanOf(colour),
              mean = to.meanOf(colour), deviation = to.deviationOf(colour);
      for (T *end = values + runs.length; values != end; ++values)
        *values = (*values * factor + offset - mean) / deviation;
    }
}

void partita::readPixels(const SampleSource &source, const Tensor &tensor,
                         const PixelFormat &from, const PixelFormat &to,
                         const std::vector<std::int64_t> &ids, const Tile &tile,
                         std::byte *out) {
  const std::int64_t elements =
      std::int64_t(ids.size()) * sampleTile(tile).elements();
  if (elements == 0)
    return source.read(ids, tile, out);
  ChannelRuns runs{1, 0, 1, elements};
  Tile stored = tile;
  const bool swaps = from.isBgr != to.isBgr;
  if (coloursOf(tensor) == 3) {
    const std::size_t axis = channelAxisOf(tensor);
    runs.first = tile.start[axis];
    runs.channels = tile.size[axis];
    runs.length = axis == 1 ? tile.size[2] * tile.size[3] : 1;
    runs.groups = elements / (runs.channels * runs.length);
    // The stored order is reversed, so a rank whose shard is the first channel
    // has to read the last.
    if (swaps)
      stored.start[axis] = 3 - runs.first - runs.channels;
  }
  source.read(ids, stored, out);
  if (swaps && runs.channels > 1)
    reverseChannels(runs, std::int64_t(sizeOf(tensor.type)), out);
  if (from.mean == to.mean && from.deviation == to.deviation)
    return;
  if (tensor.type == DType::f64)
    rescale<double>(runs, from, to, out);
  else if (tensor.type == DType::f32)
    rescale<float>(runs, from, to, out);
}

PixelFormat partita::ownPixelsOf(const Program &program) {
  NameList notes;
  return withModelDefaults(program, {}, notes).pixels;
}

/// Returns the user's format, with the model's where the user has said nothing.
static PixelFormat wantedPixels(const DataRequest &request, DataSet &data) {
  PixelFormat given = request.options.images.pixels;
  // Floats may have the model's preprocessing in them, but bytes cannot.
  if (!data.scalesPixels)
    return given;
  const PixelFormat own = ownPixelsOf(request.program);
  given.isBgr |= own.isBgr;
  // A run of an earlier release goes on with the bytes that it has had.
  if (given.mean.empty() && data.pixels.mean.empty() && !own.mean.empty() &&
      !request.options.scalesAllBytes) {
    given.mean = own.mean;
    given.deviation = own.deviation;
    data.notes.push_back("the bytes of " + data.name +
                         " get the model's own normalisation");
  }
  return given;
}

void partita::applyPixelOptions(const DataRequest &request, DataSet &data) {
  const Program &program = request.program;
  const PixelFormat given = wantedPixels(request, data);
  const bool normalizes = !given.mean.empty() && data.pixels.mean.empty();
  if (!normalizes && !given.isBgr)
    return;
  const Input *first = pixelInputOf(program);
  const std::string found = first ? "'" + first->tensor.name + "' is " +
                                        describeSamples(first->tensor)
                                  : "the model has none";
  const auto colours = std::size_t(first ? coloursOf(first->tensor) : 0);
  if (given.isBgr && colours != 3)
    throw Error("--bgr needs an input of pictures with three channels; " +
                found);
  if (normalizes &&
      (!first || !takesFeatures(program, *first) ||
       std::max(given.mean.size(), given.deviation.size()) > colours))
    throw Error("--normalize needs a floating-point input with a channel for "
                "each value; " +
                found);
  PixelFormat wanted = normalizes ? given : data.pixels;
  wanted.isBgr = given.isBgr;
  for (std::size_t i = 0; i < program.inputs.size(); ++i)
    if (data.sources[i] && holdsPixels(program, program.inputs[i]))
      data.sources[i] = std::make_unique<ConvertedSource>(
          std::move(data.sources[i]), program.inputs[i].tensor, data.pixels,
          wanted);
  data.pixels = wanted;
}

/// Returns the shortest text of each number that gives it back.
template <typename Number>
static std::string joinNumbers(const std::vector<Number> &numbers,
                               const char *separator) {
  std::string text;
  for (Number number : numbers) {
    char digits[32];
    text.append(text.empty() ? "" : separator)
        .append(digits, std::to_chars(digits, std::end(digits), number).ptr);
  }
  return text;
}

void partita::describeImageOptions(const DataRequest &request, DataSet &data) {
  const Input *input = imageInputOf(request.program);
  if (!input)
    return;
  const ImageOptions &given = request.options.images;
  const bool lacksOwnNormalization = data.scalesPixels &&
                                     data.pixels.mean.empty() &&
                                     !ownPixelsOf(request.program).mean.empty();
  std::string words;
  if (!given.resize.empty())
    words += " --resize " + joinNumbers(given.resize, "x");
  if (given.interpolation)
    words += given.interpolation == ImageOptions::Interpolation::bicubic
                 ? " --interpolation bicubic"
                 : " --interpolation bilinear";
  if (!given.pixels.mean.empty())
    words += " --normalize " + joinNumbers(given.pixels.mean, ",") + "/" +
             joinNumbers(given.pixels.deviation, ",");
  else if (lacksOwnNormalization)
    words += " --normalize 0/1";
  if (given.pixels.isBgr)
    words += " --bgr";
  if (!words.empty())
    data.description[kImageOptionsNote] = words.substr(1);
}
