//===- Buffers.cpp - The buffers of a measured launch -----------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Values are made up on the host and copied to the device.
//
//===----------------------------------------------------------------------===//

#include "measure/Buffers.h"

#include <algorithm>
#include <cstring>
#include <numeric>
#include <random>

using namespace partita;
using namespace partita::measure;

std::byte *Pool::take(std::size_t bytes) {
  // CUDA aligns memory so; kernels for GPUs load 16 bytes at once.
  constexpr std::size_t kAlignment = 256, kChunk = 64 << 20;
  bytes = (bytes + kAlignment - 1) / kAlignment * kAlignment;
  while (chunk < chunks.size() && used + bytes > chunks[chunk]->size()) {
    ++chunk;
    used = 0;
  }
  if (chunk == chunks.size())
    chunks.push_back(std::make_unique<Memory>(device, std::max(bytes, kChunk)));
  std::byte *taken = chunks[chunk]->data() + used;
  used += bytes;
  return taken;
}

namespace {

using Image = std::vector<std::byte>;

/// Values of layers in training: around 0, none of them tiny.
const std::vector<float> &drawnValues() {
  static const std::vector<float> values = [] {
    constexpr std::size_t kDrawn = 1 << 16;
    std::minstd_rand generator(1);
    std::uniform_real_distribution<float> distribution(-1.0f, 1.0f);
    std::vector<float> drawn(kDrawn);
    for (float &value : drawn)
      value = distribution(generator);
    return drawn;
  }();
  return values;
}

Image imageOfValues(std::size_t bytes) {
  const std::vector<float> &values = drawnValues();
  Image image(bytes);
  for (std::size_t done = 0; done < bytes;) {
    std::size_t part = std::min(bytes - done, values.size() * sizeof(float));
    std::memcpy(image.data() + done, values.data(), part);
    done += part;
  }
  return image;
}

/// Random integers below `rows`.
Image imageOfIndices(const TensorSpec &tensor, std::int64_t rows) {
  std::minstd_rand generator(1);
  Image image(tensor.bytes());
  for (std::size_t i = 0; i < static_cast<std::size_t>(tensor.elements());
       ++i) {
    std::int64_t row = static_cast<std::int64_t>(generator()) %
                       std::max<std::int64_t>(rows, 1);
    auto narrow = static_cast<std::int32_t>(row);
    if (tensor.elementBytes == 8)
      std::memcpy(image.data() + 8 * i, &row, sizeof(row));
    else
      std::memcpy(image.data() + 4 * i, &narrow, sizeof(narrow));
  }
  return image;
}

/// What SortChoices makes of these choices.
Image imageOfOrder(const Image &choices) {
  const auto *chosen = reinterpret_cast<const std::int64_t *>(choices.data());
  const auto rows = std::int64_t(choices.size() / sizeof(std::int64_t));
  Image image(2 * choices.size());
  auto *order = reinterpret_cast<std::int64_t *>(image.data());
  std::iota(order, order + rows, 0);
  std::stable_sort(order, order + rows,
                   [&](auto a, auto b) { return chosen[a] < chosen[b]; });
  for (std::int64_t place = 0; place < rows; ++place)
    order[rows + order[place]] = place;
  return image;
}

/// Returns a table for a remap whose result and sources all start at row 0. It
/// reads its largest source in order, with about as many entries in a row as
/// the real table has.
Image imageOfRemapTable(const LaunchSpec &launch) {
  std::size_t sources = launch.inputs.size() - 2;
  auto axis = static_cast<std::size_t>(launch.number("axis"));
  std::int64_t rows = launch.outputs.at(0).dims.at(axis), held = 0;
  for (std::size_t k = 0; k < sources; ++k)
    held = std::max(held, launch.inputs[k].dims.at(axis));
  std::int64_t size = launch.inputs[sources].elements();
  std::int64_t weights = launch.inputs.back().elements();
  // With a single weight, rows are copied or summed, so each is used once.
  std::int64_t entries = std::max(rows, held);
  // Otherwise the table has an offset for each row on either side of the whole
  // map, and every entry twice. A shard has its share of them.
  if (weights > 1)
    entries = std::min(weights, weights * (rows + held) / 2 /
                                    std::max<std::int64_t>(size - weights, 1));
  entries = std::min(entries, size - rows - 1);
  Image image(launch.inputs[sources].bytes());
  auto *table = reinterpret_cast<std::int32_t *>(image.data());
  for (std::int64_t row = 0; rows > 0 && row <= rows; ++row)
    table[row] = std::int32_t(rows + 1 + entries * row / rows);
  for (std::int64_t entry = 0; entry < entries; ++entry)
    table[rows + 1 + entry] = std::int32_t(entry * held / entries);
  return image;
}

/// Weights of 1 let a remap copy rows, as it does for a padding or a roll.
Image imageOfOnes(const TensorSpec &tensor) {
  Image image(tensor.bytes());
  std::fill_n(reinterpret_cast<float *>(image.data()), tensor.elements(), 1.0f);
  return image;
}

Image imageOf(const LaunchSpec &launch, std::size_t index) {
  const TensorSpec &tensor = launch.inputs[index];
  if (launch.kernel == "nn.remap" && index + 2 == launch.inputs.size())
    return imageOfRemapTable(launch);
  if (launch.kernel == "nn.remap" && index + 1 == launch.inputs.size())
    return imageOfOnes(tensor);
  // A routed matmul has both its factors before the indices, and their order
  // behind them.
  bool isRouted = launch.kernel.starts_with("nn.routed");
  if (isRouted && index == 3)
    return imageOfOrder(imageOf(launch, 2));
  std::size_t ofIndices = isRouted                             ? 2
                          : launch.kernel == "nn.sort_choices" ? 0
                                                               : 1;
  if (index == ofIndices && launch.code->indexLimit)
    return imageOfIndices(tensor, launch.code->indexLimit);
  if (tensor.elementBytes == 8)
    return imageOfIndices(tensor, tensor.elements());
  Image image = imageOfValues(tensor.bytes());
  // Variances and second moments, which are never among the first two inputs,
  // must be positive.
  bool isSquare = index >= 2 && tensor.elementBytes == sizeof(float);
  auto *squares = reinterpret_cast<float *>(image.data());
  for (std::int64_t i = 0; isSquare && i < tensor.elements(); ++i)
    squares[i] = squares[i] * squares[i] + 0.1f;
  return image;
}

} // namespace

void *measure::takeOperand(const LaunchSpec &launch, std::size_t operand,
                           Device &device, Pool &pool) {
  if (operand >= launch.inputs.size())
    return pool.take(launch.outputs.at(operand - launch.inputs.size()).bytes());
  Image image = imageOf(launch, operand);
  std::byte *memory = pool.take(image.size());
  device.copyIn(memory, image.data(), image.size());
  return memory;
}

void measure::fillWithWeights(Device &device, std::byte *memory,
                              std::size_t bytes) {
  // A layer of some thousand inputs then keeps the size of its values.
  constexpr float kScale = 0.03f;
  std::vector<float> weights = drawnValues();
  for (float &weight : weights)
    weight *= kScale;
  std::size_t chunk = weights.size() * sizeof(float);
  for (std::size_t done = 0; done < bytes; done += chunk)
    device.copyIn(memory + done, weights.data(), std::min(chunk, bytes - done));
}

BufferSets::BufferSets(const LaunchSpec &launch, Device &device, Pool &pool,
                       std::size_t workingSet) {
  constexpr std::size_t kMostSets = 64, kBehind = 4096;
  std::vector<Image> images;
  for (std::size_t i = 0; i < launch.inputs.size(); ++i)
    images.push_back(imageOf(launch, i));
  std::size_t bytes = std::max<std::size_t>(launch.bytes(), 1);
  sets.resize(std::clamp<std::size_t>(workingSet / bytes, 1, kMostSets));
  // Rows of boxes lie apart.
  std::size_t factor = launch.kernel == "copy_boxes" ? 2 : 1;
  for (std::vector<void *> &set : sets) {
    for (const Image &image : images) {
      set.push_back(pool.take(image.size() * factor + kBehind));
      device.copyIn(set.back(), image.data(), image.size());
    }
    for (const TensorSpec &output : launch.outputs)
      set.push_back(pool.take(output.bytes() + kBehind));
  }
}
