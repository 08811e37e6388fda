//===- Tokens.cpp - Flat token files --------------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "data/Tokens.h"

#include <algorithm>
#include <cstring>
#include <numeric>

using namespace partita;

namespace {

/// What every window holds for this input; empty if that is unknown.
std::vector<std::int64_t> constantRowOf(const Tensor &tensor) {
  if (tensor.dims.size() != 2 ||
      !isOneOf(tensor.name, {kAttentionMask, "position_ids", "token_type_ids"}))
    return {};
  std::vector<std::int64_t> row(tensor.dims[1], tensor.name == kAttentionMask);
  if (tensor.name == "position_ids")
    std::iota(row.begin(), row.end(), 0);
  return row;
}

class RepeatedRow final : public SampleSource {
public:
  RepeatedRow(std::vector<std::int64_t> row, DType type, std::int64_t count)
      : row(std::move(row)), type(type), count(count) {}

  std::int64_t samples() const override { return count; }

  void read(const std::vector<std::int64_t> &ids, const Tile &tile,
            std::byte *out) const override {
    ArrayView view = viewOf(row);
    for (std::size_t i = 0; i < ids.size(); ++i)
      readTile(view, view.dims, sampleTile(tile), type,
               out + i * tile.size[1] * sizeOf(type));
  }

private:
  std::vector<std::int64_t> row;
  DType type;
  std::int64_t count;
};

/// Skips the header that llm.c writes: 256 words, of which the first tells the
/// type of the tokens. Returns that type.
std::optional<DType> skipHeader(ArrayView &raw) {
  std::uint32_t header[256];
  if (raw.bytes < sizeof(header))
    return std::nullopt;
  std::memcpy(header, raw.data, sizeof(header));
  if (header[0] != 20240520 && header[0] != 20240801)
    return std::nullopt;
  raw.data += sizeof(header);
  raw.bytes -= sizeof(header);
  return header[0] == 20240520 ? DType::u16 : DType::u32;
}

/// Whether every second token is 0, as where wider ones are read in halves.
bool looksWider(const ArrayView &tokens) {
  std::vector<std::int64_t> first(std::min<std::int64_t>(tokens.dims[0], 4096));
  tokens.read(0, first.size(), DType::i64,
              reinterpret_cast<std::byte *>(first.data()));
  std::int64_t seen[2] = {0, 0};
  for (std::size_t i = 0; i < first.size(); ++i)
    seen[i % 2] |= first[i];
  return first.size() >= 16 && seen[0] && !seen[1];
}

} // namespace

const Input *partita::tokenInputOf(const Program &program) {
  auto tokens = std::find_if(
      program.inputs.begin(), program.inputs.end(), [&](const Input &input) {
        const Tensor &tensor = input.tensor;
        if (!program.tokenInput.empty())
          return tensor.name == program.tokenInput;
        return tensor.dims.size() == 2 && tensor.dims[1] > 1 &&
               (tensor.type == DType::i64 || tensor.type == DType::i32) &&
               !isTarget(program, input) && constantRowOf(tensor).empty();
      });
  if (tokens == program.inputs.end())
    return nullptr;
  for (const Input &input : program.inputs)
    if (input.isLabel && (input.tensor.dims != tokens->tensor.dims ||
                          isFloating(input.tensor.type)))
      return nullptr;
  return &*tokens;
}

void partita::typeRawTokens(ArrayShards &shards, const Input &tokens,
                            const DataOptions &options) {
  for (ArrayShard &shard : shards) {
    if (!std::exchange(shard.isRaw, false))
      continue;
    ArrayView &view = shard.view;
    std::optional<DType> known = skipHeader(view);
    if (!known)
      known = options.tokenType;
    view.type =
        known.value_or(tokens.limit > 1 << 16 ? DType::u32 : DType::u16);
    view.dims = {std::int64_t(view.bytes / sizeOf(view.type))};
    auto refuse = [&](const std::string &why) {
      throw Error("'" + shard.name + "' does not hold tokens of " +
                  nameOf(view.type) + ": " + why +
                  "; give their type with --token-type");
    };
    if (view.bytes % sizeOf(view.type) != 0)
      refuse("it has " + std::to_string(view.bytes) + " bytes");
    if (!known && looksWider(view))
      refuse("every second one would be 0");
  }
}

std::unique_ptr<SampleSource>
partita::makeWindowConstant(const Input &input, std::int64_t samples) {
  std::vector<std::int64_t> row = constantRowOf(input.tensor);
  if (row.empty())
    return nullptr;
  return std::make_unique<RepeatedRow>(std::move(row), input.tensor.type,
                                       samples);
}
