//===- Samples.cpp - Samples from .npy files --------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Implements the file part of Samples.h: which file holds which input, what
// types and shapes fit, and the range check of labels.
//
//===----------------------------------------------------------------------===//

#include "data/Samples.h"

#include "data/Labels.h"
#include "io/NpyFile.h"

#include <algorithm>
#include <cmath>
#include <cstring>

using namespace partita;

SampleSource::~SampleSource() = default;

namespace {

/// The value at `from`, which may be unaligned.
template <typename T> T load(const std::byte *from) {
  T value;
  std::memcpy(&value, from, sizeof(T));
  return value;
}

double halfToDouble(std::uint16_t bits) {
  int exponent = bits >> 10 & 31, fraction = bits & 1023;
  double magnitude = exponent == 0 ? std::ldexp(fraction, -24)
                                   : std::ldexp(fraction + 1024, exponent - 25);
  if (exponent == 31)
    magnitude = fraction ? NAN : INFINITY;
  return bits >> 15 ? -magnitude : magnitude;
}

class NpySource final : public SampleSource {
public:
  NpySource(const Input &input, std::unique_ptr<NpyFile> file)
      : input(input), file(std::move(file)) {
    sampleDims.assign(input.tensor.dims.begin() + 1, input.tensor.dims.end());
    sampleElements = elementsOf(sampleDims);
  }

  std::int64_t samples() const override { return file->dims()[0]; }

  void read(const std::vector<std::int64_t> &ids, const Tile &tile,
            std::byte *out) const override {
    Tile part{Dims(tile.start.begin() + 1, tile.start.end()),
              Dims(tile.size.begin() + 1, tile.size.end())};
    std::size_t fileBytes = sizeOf(file->type());
    std::size_t outBytes = sizeOf(input.tensor.type);
    std::int64_t elements = part.elements();
    std::vector<std::byte> raw;
    bool sameType = file->type() == input.tensor.type;
    if (!sameType)
      raw.resize(elements * fileBytes);
    for (std::int64_t id : ids) {
      const std::byte *sample = file->data() + id * sampleElements * fileBytes;
      copyTile(sameType ? out : raw.data(), sample, sampleDims, part,
               fileBytes);
      if (!sameType)
        convert(raw.data(), elements, out);
      if (isBinaryTarget(input))
        checkProbabilities(out, elements, id);
      else if (input.limit > 0)
        checkRange(out, elements, id);
      out += elements * outBytes;
    }
  }

private:
  /// The pairs of types that `fits` lets pass.
  void convert(const std::byte *from, std::int64_t count,
               std::byte *out) const {
    if (isBinaryTarget(input) ||
        (input.tensor.type == DType::f32 && file->type() != DType::u8)) {
      for (std::int64_t i = 0; i < count; ++i) {
        auto value = static_cast<float>(numberAt(from, file->type(), i));
        std::memcpy(out + i * sizeof(value), &value, sizeof(value));
      }
      return;
    }
    for (std::int64_t i = 0; i < count; ++i) {
      if (input.tensor.type == DType::f32) {
        float value = float(load<std::uint8_t>(from + i)) / 255.0f;
        std::memcpy(out + i * sizeof(value), &value, sizeof(value));
        continue;
      }
      std::int64_t value = integerAt(from, file->type(), i);
      std::memcpy(out + i * sizeof(value), &value, sizeof(value));
    }
  }

  void checkRange(const std::byte *values, std::int64_t count,
                  std::int64_t id) const {
    bool areClasses = input.isLabel || input.ignoreIndex;
    // Indices may count from the end.
    std::int64_t least = areClasses ? 0 : -input.limit;
    for (std::int64_t i = 0; i < count; ++i) {
      std::int64_t value = integerAt(values, input.tensor.type, i);
      if ((value >= least && value < input.limit) || value == input.ignoreIndex)
        continue;
      throw Error("sample " + std::to_string(id) + " of '" + file->path() +
                  "' has " + (areClasses ? "the label " : "the value ") +
                  std::to_string(value) + ", expected " +
                  std::to_string(least) + " to " +
                  std::to_string(input.limit - 1) + ignoreHint());
    }
  }

  std::string ignoreHint() const {
    if (!input.ignoreIndex)
      return "";
    return ", or " + std::to_string(*input.ignoreIndex) + " to ignore it" +
           (input.isLabel ? " (--ignore-index of partita compile)" : "");
  }

  void checkProbabilities(const std::byte *values, std::int64_t count,
                          std::int64_t id) const {
    for (std::int64_t i = 0; i < count; ++i)
      if (float value = load<float>(values + i * 4);
          !(value >= 0 && value <= 1))
        throw Error("sample " + std::to_string(id) + " of '" + file->path() +
                    "' has the label " + std::to_string(value) +
                    ", expected 0 to 1 for binary cross-entropy");
  }

  const Input input;
  std::unique_ptr<NpyFile> file;
  Dims sampleDims;
  std::int64_t sampleElements = 1;
};

bool fits(DType wanted, DType found) {
  if (wanted == found)
    return true;
  if (wanted == DType::f32)
    return found == DType::u8 || found == DType::f16 || found == DType::f64;
  if (wanted == DType::i64)
    return found == DType::i32 || found == DType::u8 || found == DType::boolean;
  return false;
}

/// What the file must look like, for messages.
std::string expectationOf(const Input &input) {
  Dims dims = input.tensor.dims;
  std::string text = toString(dims);
  text.replace(1, std::to_string(dims[0]).size(), "samples");
  text += std::string(" of ") + nameOf(input.tensor.type);
  if (isBinaryTarget(input))
    return text + " (or f64, integers, bool), from 0 to 1";
  if (input.tensor.type == DType::f32)
    text += " (or u8, divided by 255)";
  if (input.tensor.type == DType::i64)
    text += " (or i32, u8)";
  return text;
}

/// The sizes of one sample; `squeezed`, without those of 1.
Dims sampleShape(const Dims &dims, bool squeezed = false) {
  Dims shape;
  for (std::size_t i = 1; i < dims.size(); ++i)
    if (!squeezed || dims[i] != 1)
      shape.push_back(dims[i]);
  return shape;
}

/// Advice for labels that would fit another class axis of the output.
std::string classAxisHint(const Input &input, const Dims &dims) {
  Dims found = sampleShape(dims);
  if (!input.isLabel || !input.ignoreIndex ||
      dims.size() != input.tensor.dims.size() ||
      found == sampleShape(input.tensor.dims) ||
      std::count(found.begin(), found.end(), input.limit) == 0)
    return "";
  return "; the output's dimension of size " + std::to_string(input.limit) +
         " was taken for the classes: compile with another --class-axis (-1 "
         "where they come last)";
}

/// Why the file cannot be this input; empty when it can.
std::string complaintOn(const Input &input, const NpyFile &file) {
  const Dims &dims = file.dims();
  bool isBinary = isBinaryTarget(input);
  bool sameShape =
      !dims.empty() &&
      sampleShape(dims, isBinary) == sampleShape(input.tensor.dims, isBinary);
  bool isReadable = isBinary || fits(input.tensor.type, file.type());
  if (sameShape && isReadable)
    return "";
  return "'" + file.path() + "' holds " + toString(dims) + " of " +
         nameOf(file.type()) + ", expected " + expectationOf(input) +
         classAxisHint(input, dims);
}

/// The folder's attention mask, for a causal language model that takes none
/// itself; else null.
std::unique_ptr<SampleSource> openExtraMask(const Program &program,
                                            const std::string &folder,
                                            std::int64_t samples) {
  const Input *labels = ignorableLabels(program);
  std::string path = joinPath(folder, std::string(kAttentionMask) + ".npy");
  if (!labels || !isNextTokens(program, *labels) || !fileExists(path))
    return nullptr;
  for (const Input &input : program.inputs)
    if (input.tensor.name == kAttentionMask)
      return nullptr;
  Input mask{labels->tensor};
  auto file = std::make_unique<NpyFile>(path);
  if (std::string complaint = complaintOn(mask, *file); !complaint.empty())
    throw Error(complaint);
  if (file->dims()[0] != samples)
    throw Error("'" + path + "' has " + std::to_string(file->dims()[0]) +
                " samples, and the tokens have " + std::to_string(samples));
  return std::make_unique<NpySource>(mask, std::move(file));
}

} // namespace

std::int64_t partita::integerAt(const std::byte *array, DType type,
                                std::int64_t index) {
  switch (type) {
  case DType::i64:
    return load<std::int64_t>(array + index * 8);
  case DType::i32:
    return load<std::int32_t>(array + index * 4);
  case DType::i16:
    return load<std::int16_t>(array + index * 2);
  case DType::i8:
    return load<std::int8_t>(array + index);
  case DType::u8:
  case DType::boolean:
    return load<std::uint8_t>(array + index);
  default:
    throw Error(std::string("found data of ") + nameOf(type) +
                ", expected integers");
  }
}

double partita::numberAt(const std::byte *array, DType type,
                         std::int64_t index) {
  if (type == DType::f32)
    return load<float>(array + index * 4);
  if (type == DType::f16)
    return halfToDouble(load<std::uint16_t>(array + index * 2));
  if (type == DType::f64)
    return load<double>(array + index * 8);
  return static_cast<double>(integerAt(array, type, index));
}

std::string partita::dataFileOf(const Program &program, const Input &input) {
  int labels = 0;
  for (const Input &other : program.inputs)
    labels += other.isLabel;
  if (input.isLabel && labels == 1)
    return "labels.npy";
  return fileNameOf(input.tensor.name) + ".npy";
}

DataSet partita::openFolder(const Program &program, const std::string &folder,
                            bool withLabels, bool predicts) {
  if (!isFolder(folder))
    throw Error("'" + folder +
                "' is not a folder, expected one with a .npy "
                "file per model input");
  DataSet data;
  data.isOnDisk = true;
  data.name = "'" + folder + "'";
  std::string complaints, first;
  auto complain = [&](const std::string &what) {
    complaints += (complaints.empty() ? "" : "; ") + what;
  };
  for (const Input &input : program.inputs) {
    std::unique_ptr<SampleSource> &source = data.sources.emplace_back();
    if ((input.isLabel && !withLabels) || isNextTokens(program, input))
      continue;
    std::string path = joinPath(folder, dataFileOf(program, input));
    if (!fileExists(path)) {
      if (input.onlyPredicts && !predicts)
        continue;
      complain("'" + path + "' is missing, expected " + expectationOf(input));
      continue;
    }
    try {
      auto file = std::make_unique<NpyFile>(path);
      std::string complaint = complaintOn(input, *file);
      if (complaint.empty())
        source = std::make_unique<NpySource>(input, std::move(file));
      else
        complain(complaint);
    } catch (const Error &error) {
      complain(error.what());
    }
    if (!source)
      continue;
    if (first.empty()) {
      first = path;
      data.samples = source->samples();
    } else if (source->samples() != data.samples) {
      complain("'" + path + "' has " + std::to_string(source->samples()) +
               " samples, and '" + first + "' has " +
               std::to_string(data.samples));
    }
  }
  if (!complaints.empty())
    throw Error(complaints);
  if (withLabels)
    prepareLabels(program, data, openExtraMask(program, folder, data.samples));
  return data;
}
