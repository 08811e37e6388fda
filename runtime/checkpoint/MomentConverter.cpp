//===- MomentConverter.cpp - To and from 8-bit moments --------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "checkpoint/MomentConverter.h"

#include "checkpoint/BlockMap.h"
#include "io/Json.h"
#include "partita/quantized.h"

#include <algorithm>
#include <array>
#include <cmath>
#include <mutex>
#include <nlohmann/json.hpp>
#include <optional>

using namespace partita;

static std::string keyOfQuantized(const Tensor &codes) {
  return "quantized:" + codes.name;
}

void partita::noteQuantized(const Program &program,
                            const std::vector<const Tensor *> &tensors,
                            SafetensorsWriter &writer) {
  for (const Variable &each : program.variables)
    if (!each.scales.empty() && std::find(tensors.begin(), tensors.end(),
                                          &each.tensor) != tensors.end())
      writer.note(keyOfQuantized(each.tensor),
                  dumpJson({{"scales", each.scales},
                            {"signed", each.hasSignedCodes},
                            {"tiles", BlockMap::boundsOf(each.tensor)}}));
}

struct MomentConverter::Moment {
  using Block = std::array<float, kMomentBlock>;

  /// Returns false if `text` does not describe `stored`.
  bool readNote(const std::string &text, const Safetensors &in) {
    Json note;
    if (parseJson(text, note))
      return false;
    BlockMap::Bounds bounds;
    for (const Json &dim : memberOf(note, "tiles")) {
      bounds.emplace_back();
      for (const Json &at : dim)
        bounds.back().push_back(integerOf(at).value_or(-1));
    }
    isStoredSigned = memberOf(note, "signed") == Json(true);
    storedScales = in.find(stringOrEmpty(memberOf(note, "scales")));
    return stored->type == DType::u8 && storedScales &&
           storedScales->type == DType::f32 &&
           BlockMap::divides(bounds, elementsOf(stored->dims)) &&
           storedScales->dims == Dims{storedBlocks.emplace(bounds).numBlocks()};
  }

  /// Returns at most a block of the file's numbers, followed by zeros.
  Block decode(Range range) const {
    Block values{};
    stored->read(range.begin, range.size(), DType::f32,
                 reinterpret_cast<std::byte *>(values.data()));
    if (!storedBlocks)
      return values;
    auto *levelOf =
        isStoredSigned ? MomentCode<true>::decode : MomentCode<false>::decode;
    storedBlocks->forBlocks(range, [&](Range run, std::int64_t block) {
      float scale = 0;
      storedScales->read(block, 1, DType::f32,
                         reinterpret_cast<std::byte *>(&scale));
      for (std::int64_t i = run.begin - range.begin; i < run.end - range.begin;
           ++i)
        values[i] = levelOf(int(values[i])) * scale;
    });
    return values;
  }

  /// Returns the scales of the program's blocks.
  const std::vector<float> &getScales() {
    std::call_once(hasScales, [&] {
      scales.resize(blocks.numBlocks());
      blocks.forBlocks(
          {0, elementsOf(stored->dims)}, [&](Range run, std::int64_t block) {
            for (float value : decode(run))
              scales[block] = std::max(scales[block], std::abs(value));
          });
    });
    return scales;
  }

  /// Writes a range of the whole tensor as the program holds it.
  void convert(Range range, std::byte *out) {
    DType type = variable.tensor.type;
    auto *codeOf = variable.hasSignedCodes ? MomentCode<true>::encode
                                           : MomentCode<false>::encode;
    blocks.forBlocks(range, [&](Range run, std::int64_t block) {
      Block values = decode(run);
      if (!variable.scales.empty()) {
        float scale = getScales()[block];
        for (std::int64_t i = 0; i < run.size(); ++i)
          values[i] = float(codeOf(scale > 0 ? values[i] / scale : 0));
      }
      ArrayView view{DType::f32,
                     {run.size()},
                     reinterpret_cast<std::byte *>(values.data())};
      view.read(0, run.size(), type,
                out + (run.begin - range.begin) * sizeOf(type));
    });
  }

  Moment(const Variable &variable, const ArrayView *stored)
      : variable(variable), blocks(BlockMap::boundsOf(variable.tensor)),
        stored(stored) {}

  const Variable &variable;
  BlockMap blocks;
  std::once_flag hasScales;
  std::vector<float> scales;
  const ArrayView *stored, *storedScales = nullptr;
  std::optional<BlockMap> storedBlocks;
  bool isStoredSigned = false;
};

MomentConverter::MomentConverter(const Program &program,
                                 const std::string &path)
    : file(path) {
  for (const Variable &variable : program.variables) {
    const Tensor &tensor = variable.tensor;
    const ArrayView *stored = file.find(tensor.name);
    bool wantsCodes = !variable.scales.empty();
    if (!stored || (isFloating(stored->type) && !wantsCodes) ||
        stored->dims != savedDims(program, tensor))
      continue;
    auto moment = std::make_shared<Moment>(variable, stored);
    if (auto note = file.metadata().find(keyOfQuantized(tensor));
        !isFloating(stored->type) && (note == file.metadata().end() ||
                                      !moment->readNote(note->second, file)))
      throw Error("'" + path +
                  "' is damaged: it does not tell how to decode '" +
                  tensor.name + "'");
    if (const std::optional<BlockMap> &theirs = moment->storedBlocks;
        wantsCodes && theirs &&
        theirs->getBounds() == moment->blocks.getBounds())
      continue;
    moments[tensor.name] = moment;
    if (wantsCodes)
      moments[variable.scales] = moment;
  }
}

void MomentConverter::readTile(const Tensor &tensor, const Tile &tile,
                               Range range, std::byte *out) const {
  Moment &moment = *moments.at(tensor.name);
  if (tensor.name == moment.variable.scales)
    partita::readTile(viewOf(moment.getScales()), tensor.dims, tile,
                      tensor.type, out, tensor.name, range);
  else
    forRuns(
        tensor.dims, tile,
        [&](std::int64_t first, std::int64_t inTile, std::int64_t count) {
          moment.convert({first, first + count},
                         out + (inTile - range.begin) * sizeOf(tensor.type));
        },
        range.begin, range.end);
  file.evict();
}
