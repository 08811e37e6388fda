//===- Samples.cpp - Where samples come from ------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "data/Samples.h"

#include "io/File.h"
#include "io/Settings.h"

using namespace partita;

SampleSource::~SampleSource() = default;

const DataSet *DataSet::partFor(std::size_t wanted) const {
  for (const DataSet &other : others)
    if (other.entry == wanted)
      return &other;
  return entry == wanted ? this : nullptr;
}

ArrayShard partita::openRawFile(const std::string &path) {
  auto file = std::make_shared<MappedFile>(path);
  ArrayView bytes{
      DType::u8, {std::int64_t(file->size())}, file->data(), file->size()};
  return {path, bytes, file, /*isRaw=*/true};
}

Dims partita::sampleDims(const Dims &dims) {
  return Dims(dims.begin() + 1, dims.end());
}

Tile partita::sampleTile(const Tile &tile) {
  return {sampleDims(tile.start), sampleDims(tile.size)};
}

std::string partita::arrayNameOf(const Program &program, const Input &input) {
  int labels = 0;
  for (const Input &other : program.inputs)
    labels += other.isLabel;
  return input.isLabel && labels == 1 && !hasLossTerms(program)
             ? "labels"
             : fileNameOf(input.tensor.name);
}

std::string partita::describeSamples(const Tensor &tensor) {
  return toString(sampleDims(tensor.dims))
             .insert(1, tensor.dims.size() > 1 ? "samples, " : "samples") +
         " of " + nameOf(tensor.type);
}
