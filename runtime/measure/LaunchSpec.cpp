//===- LaunchSpec.cpp - A launch by kernel and sizes ------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
//===----------------------------------------------------------------------===//

#include "measure/LaunchSpec.h"

#include <limits>

using namespace partita;
using namespace partita::measure;

std::string measure::textOf(const TensorSpec &tensor) {
  std::string text;
  for (std::int64_t dim : tensor.dims)
    text += (text.empty() ? "" : "x") + std::to_string(dim);
  if (tensor.elementBytes != 4)
    text += ":" + std::to_string(tensor.elementBytes);
  return text;
}

/// Digits, at least one; throws.
static std::int64_t numberIn(const std::string &text, const std::string &all) {
  constexpr std::size_t kMostDigits = 15;
  bool fits = !text.empty() && text.size() <= kMostDigits;
  for (char c : text)
    fits = fits && c >= '0' && c <= '9';
  if (!fits)
    throw Error("found the tensor '" + all +
                "', expected sizes as \"64x3x28x28\", or \"64:8\" for elements "
                "of 8 bytes");
  return std::stoll(text);
}

TensorSpec measure::parseTensor(const std::string &text) {
  TensorSpec tensor;
  std::string dims = text.substr(0, text.find(':'));
  if (dims.size() < text.size())
    tensor.elementBytes =
        static_cast<std::size_t>(numberIn(text.substr(dims.size() + 1), text));
  for (std::size_t at = 0; !dims.empty() && at != std::string::npos;) {
    std::size_t end = dims.find('x', at);
    tensor.dims.push_back(numberIn(dims.substr(at, end - at), text));
    at = end == std::string::npos ? end : end + 1;
  }
  constexpr double kMostElements = 1e12;
  double elements = 1;
  for (std::int64_t dim : tensor.dims)
    elements *= static_cast<double>(dim);
  if (tensor.elementBytes < 1 || tensor.elementBytes > 16 ||
      elements > kMostElements)
    throw Error("the tensor '" + text + "' is out of range");
  return tensor;
}

LaunchCall LaunchSpec::prepare(Device &device) const {
  if (code->call)
    return code->call;
  return code->prepare(device, code->numbers);
}

std::int64_t LaunchSpec::number(const std::string &param,
                                std::int64_t fallback) const {
  auto it = params.find(param);
  return it == params.end() || it->second.empty() ? fallback
                                                  : it->second.front();
}

std::size_t LaunchSpec::bytes() const {
  std::size_t sum = 0;
  for (const TensorSpec &tensor : inputs)
    sum += tensor.bytes();
  for (const TensorSpec &tensor : outputs)
    sum += tensor.bytes();
  return sum;
}
