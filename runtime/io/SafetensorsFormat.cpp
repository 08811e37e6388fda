//===- SafetensorsFormat.cpp - The safetensors format ---------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "io/SafetensorsFormat.h"

#include "io/Json.h"

#include <nlohmann/json.hpp>

namespace partita::safetensors {

constexpr std::size_t kLengthBytes = 8;
/// The format's own limit.
constexpr std::uint64_t kLongestHeader = 100'000'000;

/// Bytes per element, or 0 for an unknown type.
static std::int64_t widthOf(const std::string &type) {
  static constexpr std::pair<const char *, int> kWidths[] = {
      {"F64", 8}, {"I64", 8}, {"U64", 8},  {"F32", 4}, {"I32", 4},
      {"U32", 4}, {"F16", 2}, {"BF16", 2}, {"I16", 2}, {"U16", 2},
      {"C64", 8}, {"I8", 1},  {"U8", 1},   {"BOOL", 1}};
  for (auto [name, width] : kWidths)
    if (type == name)
      return width;
  return 0;
}

/// -1 if the number does not fit, or would not without the sizes of 0.
static std::int64_t bytesOf(const Tensor &tensor) {
  std::int64_t bytes = widthOf(tensor.type);
  for (std::int64_t size : tensor.shape)
    if (size != 0 && __builtin_mul_overflow(bytes, size, &bytes))
      return -1;
  return std::count(tensor.shape.begin(), tensor.shape.end(), 0) ? 0 : bytes;
}

static std::string readTensor(const Json &entry, std::string_view data,
                              Tensor &tensor) {
  const Json &type = memberOf(entry, "dtype"),
             &shape = memberOf(entry, "shape");
  const Json &offsets = memberOf(entry, "data_offsets");
  if (!type.is_string() || !shape.is_array() || !offsets.is_array() ||
      offsets.size() != 2)
    return "lacks dtype, shape or data_offsets";
  tensor.type = type.get<std::string>();
  if (widthOf(tensor.type) == 0)
    return "has the unknown element type " + dumpJson(type);
  for (const Json &size : shape)
    if (tensor.shape.emplace_back(integerOf(size).value_or(-1)) < 0)
      return "has a size that is not a whole number from 0";
  std::int64_t begin = integerOf(offsets[0]).value_or(-1);
  std::int64_t end = integerOf(offsets[1]).value_or(-1);
  if (begin < 0 || end < begin || std::uint64_t(end) > data.size())
    return "has offsets outside the file's " + std::to_string(data.size()) +
           " bytes of data";
  if (end - begin != bytesOf(tensor))
    return "has " + std::to_string(end - begin) +
           " bytes between its offsets, which its shape " + dumpJson(shape) +
           " of " + tensor.type + " contradicts";
  tensor.bytes = data.substr(begin, end - begin);
  // A model holds a complex tensor as pairs of floats.
  if (tensor.type == "C64") {
    tensor.type = "F32";
    tensor.shape.push_back(2);
  }
  return "";
}

std::string read(std::string_view file, Contents &contents) {
  if (file.size() < kLengthBytes)
    return "it is too short";
  std::uint64_t length = 0;
  for (std::size_t i = 0; i < kLengthBytes; ++i)
    length |= std::uint64_t(std::uint8_t(file[i])) << (8 * i);
  file.remove_prefix(kLengthBytes);
  if (length > kLongestHeader || length > file.size())
    return "its header claims " + std::to_string(length) + " bytes";
  Json entries;
  if (auto error = parseJson(file.substr(0, length), entries))
    return "header:" + error->str();
  if (!entries.is_object())
    return "its header is not an object";

  std::string_view data = file.substr(length);
  std::vector<std::pair<std::size_t, std::size_t>> extents;
  for (const auto &[name, entry] : entries.items()) {
    if (name == "__metadata__") {
      for (const auto &[key, text] : entry.items())
        if (text.is_string())
          contents.metadata[key] = text.get<std::string>();
      continue;
    }
    Tensor &tensor = contents.tensors[name];
    tensor.name = name;
    if (std::string fault = readTensor(entry, data, tensor); !fault.empty())
      return "tensor " + dumpJson(name) + " " + fault;
    extents.emplace_back(tensor.bytes.data() - data.data(),
                         tensor.bytes.size());
  }

  std::sort(extents.begin(), extents.end());
  std::size_t reached = 0;
  for (auto [begin, size] : extents) {
    if (begin != reached)
      return "its tensors overlap or leave a hole at byte " +
             std::to_string(reached) + " of the data";
    reached += size;
  }
  if (reached != data.size())
    return "it holds " + std::to_string(data.size()) +
           " bytes of data, expected " + std::to_string(reached);
  return "";
}

std::string header(const std::vector<Tensor> &tensors,
                   const Metadata &metadata) {
  Json::object_t entries;
  if (!metadata.empty())
    entries.emplace_back("__metadata__", metadata);
  std::int64_t begin = 0;
  for (const Tensor &tensor : tensors) {
    std::int64_t end = begin + bytesOf(tensor);
    entries.emplace_back(tensor.name, Json{{"dtype", tensor.type},
                                           {"shape", tensor.shape},
                                           {"data_offsets", {begin, end}}});
    begin = end;
  }
  std::string text = dumpJson(std::move(entries)), length;
  // Readers map the file; aligned data can be used where they lie.
  text.resize((text.size() + 7) / 8 * 8, ' ');
  for (std::size_t i = 0; i < kLengthBytes; ++i)
    length += static_cast<char>(text.size() >> (8 * i));
  return length + text;
}

} // namespace partita::safetensors
