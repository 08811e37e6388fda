//===- Networks.cpp - Layers of published networks ------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A builder that follows the shape of an image through the layers.
//
//===----------------------------------------------------------------------===//

#include "tools/lib/Published/Networks.h"
#include <algorithm>
#include <array>

namespace partita::published {

namespace {

struct Image {
  int64_t channels = 3, height = 224, width = 224;

  double elements() const { return double(channels * height * width); }
};

enum class Padding { valid, same };

struct Kernel {
  Kernel(int64_t size) : height(size), width(size) {}
  Kernel(int64_t height, int64_t width) : height(height), width(width) {}

  int64_t height, width;
};

/// How the outputs of convolutions are normalised: not, but with a bias; with a
/// scale and a shift; or with a shift alone.
enum class Norm { bias, scaleAndShift, shift };

class Builder {
public:
  Builder(std::string name, int64_t size, Norm norm) : norm(norm) {
    network.name = std::move(name);
    image.height = image.width = size;
  }

  void convolve(const std::string &name, int64_t outputs, Kernel kernel,
                int64_t stride = 1, Padding padding = Padding::same) {
    NetworkLayer layer;
    layer.name = name;
    layer.weight =
        double(kernel.height * kernel.width * image.channels * outputs);
    layer.rest = double(norm == Norm::scaleAndShift ? 2 * outputs : outputs);
    image.height = windows(image.height, kernel.height, stride, padding);
    image.width = windows(image.width, kernel.width, stride, padding);
    image.channels = outputs;
    layer.operations = 2 * layer.weight * double(image.height * image.width);
    network.layers.push_back(layer);
  }

  void pool(int64_t size, int64_t stride, Padding padding = Padding::valid) {
    image.height = windows(image.height, size, stride, padding);
    image.width = windows(image.width, size, stride, padding);
  }
  void poolAll() { image.height = image.width = 1; }

  void connect(const std::string &name, int64_t outputs) {
    NetworkLayer layer;
    layer.name = name;
    layer.rows = double(outputs);
    layer.columns = image.elements();
    layer.weight = layer.rows * layer.columns;
    layer.rest = double(outputs);
    layer.operations = 2 * layer.weight;
    network.layers.push_back(layer);
    image = {outputs, 1, 1};
  }

  Image image;
  Network network;

private:
  static int64_t windows(int64_t size, int64_t kernel, int64_t stride,
                         Padding padding) {
    return padding == Padding::same ? (size + stride - 1) / stride
                                    : (size - kernel) / stride + 1;
  }

  Norm norm;
};

/// A module of Inception-V3: every branch begins at the same image, and their
/// channels stand beside each other at the end.
class Branches {
public:
  Branches(Builder &builder, std::string name)
      : builder(builder), name(std::move(name)), input(builder.image) {}

  /// A branch of convolutions with these outputs and kernels (height, width).
  void branch(const std::vector<std::array<int64_t, 3>> &convolutions,
              int64_t lastStride = 1) {
    ++branches;
    builder.image = input;
    for (size_t i = 0; i < convolutions.size(); ++i) {
      bool isLast = i + 1 == convolutions.size();
      auto [outputs, height, width] = convolutions[i];
      builder.convolve(
          nameOf(i), outputs, Kernel(height, width), isLast ? lastStride : 1,
          isLast && lastStride > 1 ? Padding::valid : Padding::same);
    }
    finish();
  }

  /// A branch that ends in a 1 x 3 and a 3 x 1 convolution side by side.
  void fork(const std::vector<std::array<int64_t, 3>> &convolutions,
            int64_t outputs) {
    branch(convolutions);
    channels -= builder.image.channels;
    Image middle = builder.image;
    builder.convolve(nameOf(convolutions.size()), outputs, Kernel(1, 3));
    builder.image = middle;
    builder.convolve(nameOf(convolutions.size() + 1), outputs, Kernel(3, 1));
    channels += 2 * outputs;
  }

  /// The image itself, pooled with this stride.
  void pass(int64_t stride) {
    builder.image = input;
    builder.pool(3, stride);
    finish();
  }

  void join() { builder.image.channels = channels; }

private:
  std::string nameOf(size_t i) const {
    return name + "/" + std::to_string(branches) + "/" + std::to_string(i);
  }
  void finish() { channels += builder.image.channels; }

  Builder &builder;
  std::string name;
  Image input;
  int branches = 0;
  int64_t channels = 0;
};

void addStem(Builder &builder) {
  builder.convolve("conv1", 32, 3, 2, Padding::valid);
  builder.convolve("conv2", 32, 3, 1, Padding::valid);
  builder.convolve("conv3", 64, 3);
  builder.pool(3, 2);
  builder.convolve("conv4", 80, 1, 1, Padding::valid);
  builder.convolve("conv5", 192, 3, 1, Padding::valid);
  builder.pool(3, 2);
}

/// Grids of 35 x 35.
void addFirstModules(Builder &builder) {
  int number = 0;
  for (int64_t pooled : {32, 64, 64}) {
    Branches module(builder, "35x35-" + std::to_string(++number));
    module.branch({{64, 1, 1}});
    module.branch({{48, 1, 1}, {64, 5, 5}});
    module.branch({{64, 1, 1}, {96, 3, 3}, {96, 3, 3}});
    module.branch({{pooled, 1, 1}});
    module.join();
  }
  Branches reduction(builder, "to-17x17");
  reduction.branch({{384, 3, 3}}, /*lastStride=*/2);
  reduction.branch({{64, 1, 1}, {96, 3, 3}, {96, 3, 3}}, /*lastStride=*/2);
  reduction.pass(/*stride=*/2);
  reduction.join();
}

/// Grids of 17 x 17.
void addSecondModules(Builder &builder) {
  int number = 0;
  for (int64_t inner : {128, 160, 160, 192}) {
    Branches module(builder, "17x17-" + std::to_string(++number));
    module.branch({{192, 1, 1}});
    module.branch({{inner, 1, 1}, {inner, 1, 7}, {192, 7, 1}});
    module.branch({{inner, 1, 1},
                   {inner, 7, 1},
                   {inner, 1, 7},
                   {inner, 7, 1},
                   {192, 1, 7}});
    module.branch({{192, 1, 1}});
    module.join();
  }
}

/// The classifier beside the last grid of 17 x 17.
void addAuxiliaryClassifier(Builder &builder) {
  Image input = builder.image;
  builder.pool(5, 3);
  builder.convolve("auxiliary/conv1", 128, 1);
  builder.convolve("auxiliary/conv2", 768, 5, 1, Padding::valid);
  builder.connect("auxiliary/classes", 1000);
  builder.image = input;
}

/// Grids of 8 x 8.
void addLastModules(Builder &builder) {
  Branches reduction(builder, "to-8x8");
  reduction.branch({{192, 1, 1}, {320, 3, 3}}, /*lastStride=*/2);
  reduction.branch({{192, 1, 1}, {192, 1, 7}, {192, 7, 1}, {192, 3, 3}},
                   /*lastStride=*/2);
  reduction.pass(/*stride=*/2);
  reduction.join();
  for (int number : {1, 2}) {
    Branches module(builder, "8x8-" + std::to_string(number));
    module.branch({{320, 1, 1}});
    module.fork({{384, 1, 1}}, 384);
    module.fork({{448, 1, 1}, {384, 3, 3}}, 384);
    module.branch({{192, 1, 1}});
    module.join();
  }
}

} // namespace

double Network::parameters() const {
  double sum = 0;
  for (const NetworkLayer &layer : layers)
    sum += layer.parameters();
  return sum;
}

double Network::operations() const {
  double sum = 0;
  for (const NetworkLayer &layer : layers)
    sum += layer.operations;
  return sum;
}

double Network::largestTensor() const {
  double largest = 0;
  for (const NetworkLayer &layer : layers)
    largest = std::max({largest, layer.weight, layer.rest});
  return largest;
}

Network vgg(int64_t depth, int64_t classes) {
  Builder builder("VGG-" + std::to_string(depth), 224, Norm::bias);
  int64_t channels = 64;
  for (int64_t stage = 1; stage <= 5; ++stage) {
    int64_t count = stage <= 2 ? 2 : depth == 16 ? 3 : 4;
    for (int64_t i = 1; i <= count; ++i)
      builder.convolve("conv" + std::to_string(stage) + "_" + std::to_string(i),
                       channels, 3);
    builder.pool(2, 2);
    channels = std::min<int64_t>(2 * channels, 512);
  }
  builder.connect("fc6", 4096);
  builder.connect("fc7", 4096);
  builder.connect("fc8", classes);
  return builder.network;
}

Network resNet(int64_t depth) {
  Builder builder("ResNet-" + std::to_string(depth), 224, Norm::scaleAndShift);
  builder.convolve("conv1", 64, 7, 2);
  builder.pool(3, 2, Padding::same);
  const std::array<int64_t, 4> blocks = {3, depth == 152 ? 8 : 4,
                                         depth == 50    ? 6
                                         : depth == 101 ? 23
                                                        : 36,
                                         3};
  for (int64_t stage = 0; stage < 4; ++stage)
    for (int64_t i = 0; i < blocks[stage]; ++i) {
      std::string name =
          "conv" + std::to_string(stage + 2) + "_" + std::to_string(i + 1);
      int64_t inner = int64_t(64) << stage;
      int64_t stride = stage > 0 && i == 0 ? 2 : 1;
      Image input = builder.image;
      if (i == 0) {
        builder.convolve(name + "/shortcut", 4 * inner, 1, stride);
        builder.image = input;
      }
      builder.convolve(name + "/1", inner, 1);
      builder.convolve(name + "/2", inner, 3, stride);
      builder.convolve(name + "/3", 4 * inner, 1);
    }
  builder.poolAll();
  builder.connect("classes", 1000);
  return builder.network;
}

Network inceptionV3() {
  Builder builder("Inception-V3", 299, Norm::shift);
  addStem(builder);
  addFirstModules(builder);
  addSecondModules(builder);
  addAuxiliaryClassifier(builder);
  addLastModules(builder);
  builder.poolAll();
  builder.connect("classes", 1000);
  return builder.network;
}

} // namespace partita::published
