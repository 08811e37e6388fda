//===- FourBitWeight.cpp - The 4-bit weights of bitsandbytes --------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "io/FourBitWeight.h"

#include "io/Json.h"
#include "partita/nf4.h"

#include <nlohmann/json.hpp>

#include <algorithm>
#include <cstring>

using namespace partita;

static std::optional<std::string_view>
descriptionOf(const std::string &key, const FourBitWeight::Lookup &lookup) {
  if (auto text = lookup(key + ".quant_state.bitsandbytes__nf4"))
    return text;
  return lookup(key + ".quant_state.bitsandbytes__fp4");
}

static float floatAt(std::string_view bytes, std::int64_t index) {
  float value = 0;
  std::memcpy(&value, bytes.data() + index * sizeof(float), sizeof(float));
  return value;
}

static std::int64_t blocksOf(std::int64_t count, std::int64_t size) {
  return count / size + (count % size > 0);
}

bool FourBitWeight::isStoredAt(const std::string &key, const Lookup &lookup) {
  return descriptionOf(key, lookup).has_value();
}

std::string FourBitWeight::read(const std::string &key, std::string_view packed,
                                const Lookup &lookup) {
  std::string weight = "the 4-bit weight '" + key + "'";
  Json state;
  bool isValid = !parseJson(descriptionOf(key, lookup).value_or(""), state);
  auto sizeIn = [&](const Json &value) {
    std::int64_t size = integerOf(value).value_or(0);
    isValid &= size > 0;
    return std::max<std::int64_t>(size, 1);
  };
  elements = 1;
  for (const Json &size : memberOf(state, "shape")) {
    dims.push_back(sizeIn(size));
    isValid &= !__builtin_mul_overflow(elements, dims.back(), &elements);
  }
  blockSize = sizeIn(memberOf(state, "blocksize"));
  const Json &offset = memberOf(state, "nested_offset");
  if (offset.is_number()) {
    nestedOffset = offset.get<float>();
    nestedBlockSize = sizeIn(memberOf(state, "nested_blocksize"));
  }
  if (!isValid || std::int64_t(packed.size()) != blocksOf(elements, 2))
    return "the quant_state of " + weight + " does not describe it";
  codes = packed;
  hasNf4Layout = stringOrEmpty(memberOf(state, "quant_type")) == "nf4" &&
                 blockSize == kNf4Block;

  std::string fault;
  auto take = [&](const char *suffix, std::int64_t bytes) {
    std::string_view found = lookup(key + suffix).value_or("");
    if (std::int64_t(found.size()) != bytes)
      fault = weight + " needs " + std::to_string(bytes) + " bytes in '" + key +
              suffix + "', found " + std::to_string(found.size());
    return found;
  };
  constexpr std::int64_t kFloat = sizeof(float);
  std::int64_t blocks = blocksOf(elements, blockSize);
  levels = take(".quant_map", 16 * kFloat);
  scales = take(".absmax", nestedBlockSize ? blocks : blocks * kFloat);
  if (nestedBlockSize) {
    nestedLevels = take(".nested_quant_map", 256 * kFloat);
    nestedScales =
        take(".nested_absmax", blocksOf(blocks, nestedBlockSize) * kFloat);
  }
  return fault;
}

float FourBitWeight::scaleOf(std::int64_t block) const {
  if (!nestedBlockSize)
    return floatAt(scales, block);
  return floatAt(nestedLevels, std::uint8_t(scales[block])) *
             floatAt(nestedScales, block / nestedBlockSize) +
         nestedOffset;
}

void FourBitWeight::decode(std::int64_t first, std::int64_t count,
                           std::byte *out) const {
  for (std::int64_t at = first, end = first + count; at < end;) {
    float scale = scaleOf(at / blockSize);
    std::int64_t blockEnd = at + std::min(end - at, blockSize - at % blockSize);
    for (; at < blockEnd; ++at, out += sizeof(float)) {
      auto pair = std::uint8_t(codes[at / 2]);
      float value = floatAt(levels, at % 2 ? pair & 15 : pair >> 4) * scale;
      std::memcpy(out, &value, sizeof(float));
    }
  }
}

std::string FourBitWeight::decodeAll() const {
  std::string bytes(elements * sizeof(float), '\0');
  decode(0, elements, reinterpret_cast<std::byte *>(bytes.data()));
  return bytes;
}

float partita::nf4Level(int code) { return kNf4Levels[code]; }
