//===- ModelValues.cpp - Whose values a model's tensors have --------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "train/state/ModelValues.h"

#include "base/HostShare.h"
#include "base/Parallel.h"
#include "base/Replicas.h"
#include "base/Tile.h"
#include "io/Digest.h"
#include "io/Settings.h"

#include <algorithm>
#include <cstring>
#include <sstream>

using namespace partita;

static bool belongsToModel(const Variable &variable) {
  return variable.role != Role::optimizer && variable.role != Role::constant &&
         variable.role != Role::metric;
}

const std::string &ModelValues::digestOf(const StoredValue &value,
                                         const Variable &variable) {
  std::string &digest = digests[{value.array.data, value.array.bytes}];
  if (digest.empty())
    digest = value.digest(holdsFloats(variable));
  return digest;
}

std::string ModelValues::digestsOfStages(int rank) {
  std::ostringstream text;
  for (std::size_t i = 0; i < program.variables.size(); ++i) {
    const Variable &variable = program.variables[i];
    int first = 0;
    while (first < rank && !hasTile(program, variable.tensor, first))
      ++first;
    if (first < rank || !hasTile(program, variable.tensor, rank) ||
        !belongsToModel(variable))
      continue;
    for (bool isOwn : {false, true})
      if (std::optional<StoredValue> value =
              isOwn ? start.ownValueOf(variable) : start.valueOf(variable))
        text << i << ' ' << isOwn << ' ' << digestOf(*value, variable) << '\n';
  }
  return text.str();
}

void ModelValues::adoptDigests(const std::string &text) {
  std::istringstream lines(text);
  std::size_t i = 0;
  bool isOwn = false;
  for (std::string digest; lines >> i >> isOwn >> digest;) {
    const Variable &variable = program.variables.at(i);
    if (std::optional<StoredValue> value =
            isOwn ? start.ownValueOf(variable) : start.valueOf(variable))
      digests.try_emplace({value->array.data, value->array.bytes}, digest);
  }
}

bool ModelValues::areEqual(const StoredValue &a,
                           const std::optional<StoredValue> &b,
                           const Variable &variable) {
  return b && (a.array.data == b->array.data ||
               digestOf(a, variable) == digestOf(*b, variable));
}

/// True if `type` holds each element of `value` exactly.
static bool fitsExactly(const StoredValue &value, DType type) {
  bool fits = true;
  std::vector<std::byte> narrow;
  value.stream(DType::f32, [&](const std::byte *data, std::size_t bytes) {
    if (!fits)
      return;
    const auto count = std::int64_t(bytes / sizeof(float));
    narrow.resize(count * sizeOf(type));
    const ArrayView piece{DType::f32, {count}, data, bytes};
    fits = piece.read(0, count, type, narrow.data()) == count &&
           std::memcmp(floatsOf(narrow, type).data(), data, bytes) == 0;
  });
  return fits;
}

void ModelValues::refuseRounding(const WeightsFile &file) {
  for (const Variable &variable : program.variables) {
    std::optional<StoredValue> given = file.find(variable),
                               own = start.ownValueOf(variable);
    // Only a weight that merely keeps the type of its file is expected to be
    // exact.
    if (!given || !own || isChanging(variable) ||
        sizeOf(variable.tensor.type) != 2 ||
        own->array.type != variable.tensor.type ||
        given->array.type == variable.tensor.type ||
        fitsExactly(*given, variable.tensor.type))
      continue;
    const std::string type = nameOf(variable.tensor.type);
    throw Error("frozen weights of '" + file.path() + "', such as '" +
                variable.tensor.name + "', would be rounded to the model's " +
                type +
                "; compile with --frozen-type fp32 to keep them, or with "
                "--frozen-type " +
                (variable.tensor.type == DType::bf16 ? "bf16" : "fp16") +
                " to round them");
  }
}

/// Returns the error for a file with another value of a folded variable.
static std::string describeFoldedMisfit(const std::string &path,
                                        const std::string &name) {
  if (name.find(".lora_scale") != std::string::npos)
    return "'" + path + "' has another '" + name +
           "' than this program's matmuls; compile with --fold-lora-scale off";
  return "'" + path + "' has other values for the buffer '" + name +
         "' than the model, whose values are compiled into this program; load "
         "them into the module, then export and compile it again";
}

void ModelValues::check(const WeightsFile &file) {
  for (const Variable *variable : allVariables(program)) {
    std::optional<StoredValue> value = start.valueOf(*variable);
    const std::string *expected = file.omitted(*variable);
    if (expected && value && digestOf(*value, *variable) != *expected)
      throw Error("'" + file.path() +
                  "' holds only what training has changed, and belongs to a "
                  "model with other values for '" +
                  nameInFiles(*variable) +
                  "'; use the model that it was trained from, or start a new "
                  "run with another --checkpoint (partita train: --run-dir)");
    if (std::optional<StoredValue> given = file.find(*variable);
        given && variable->isFolded && !areEqual(*given, value, *variable))
      throw Error(describeFoldedMisfit(file.path(), nameInFiles(*variable)));
  }
  for (const std::string &note : file.notes())
    std::fprintf(stderr, "note: %s\n", note.c_str());
}

void ModelValues::requireAllOf(const WeightsFile &file) {
  if (settingOf(program, "--frozen-type").empty())
    refuseRounding(file);
  // No result depends on the counter of a batch norm.
  for (const std::string &name : program.lostBuffers)
    if (file.has(name) && name.find("num_batches_tracked") == std::string::npos)
      throw Error("the buffer '" + name + "' of '" + file.path() +
                  "' cannot be loaded, because the export has folded it into "
                  "constants; export the model with partita_torch.export, or "
                  "remove the buffer from the file to keep the model's values");
}

std::string ModelValues::digestOfModel(Getter get) {
  // By name, since the plan decides which tensors lie in the arena.
  std::map<std::string, const Variable *> variables;
  for (const Variable &variable : program.variables)
    if (belongsToModel(variable))
      variables[nameInFiles(variable)] = &variable;
  for (const Variable &variable : program.hostVariables)
    if (variable.isFolded)
      variables[nameInFiles(variable)] = &variable;
  // Hashing reads all weights, so the cores share it.
  std::vector<std::tuple<StoredValue, bool, std::string *>> missing;
  for (const auto &[name, variable] : variables)
    if (std::optional<StoredValue> value = (start.*get)(*variable))
      if (auto [entry, isNew] =
              digests.try_emplace({value->array.data, value->array.bytes});
          isNew)
        missing.emplace_back(*value, holdsFloats(*variable), &entry->second);
  forEachInParallel(std::int64_t(missing.size()), threadsPerRank(1, 1),
                    [&](std::int64_t index) {
                      auto &[value, isFloat, result] =
                          missing[std::size_t(index)];
                      *result = value.digest(isFloat);
                    });
  Digest digest;
  for (const auto &[name, variable] : variables) {
    std::optional<StoredValue> value = (start.*get)(*variable);
    if (!value)
      return "";
    digest.add(name + digestOf(*value, *variable));
  }
  return digest.str();
}

bool ModelValues::omitsFrozen(const std::string &saveFrozen) const {
  // An export cannot find values in the model that --init has drawn.
  if (saveFrozen == "on" ||
      std::any_of(program.settings.begin(), program.settings.end(),
                  [](const auto &each) { return each.first == "--init"; }))
    return false;
  double majority = 0;
  for (const Variable &variable : program.variables)
    if (belongsToModel(variable) &&
        variable.encoding != Variable::Encoding::nf4Scales)
      majority += double(elementsOf(savedDims(program, variable.tensor))) *
                  (isChanging(variable) ? -1 : 1);
  return saveFrozen == "off" || majority > 0;
}

HostState ModelValues::toSave(const std::string &saveFrozen,
                              const WeightsFile *checkpoint,
                              std::int64_t step) {
  bool omits = omitsFrozen(saveFrozen);
  HostState state;
  for (const Variable *variable : allVariables(program)) {
    if (!belongsToModel(*variable) || isChanging(*variable))
      continue;
    std::optional<StoredValue> value = start.valueOf(*variable);
    std::optional<StoredValue> resumed =
        checkpoint ? checkpoint->find(*variable) : std::nullopt;
    // Unless it is needed, the checkpoint's file is let go, since a mapped file
    // keeps its disk space after --keep has removed it.
    if (resumed && !areEqual(*resumed, value, *variable))
      value = resumed;
    if (!value)
      continue;
    // The ONNX file lacks a variable that has no name there, as a LoRA scale.
    if (omits && variable->perStep == 0 && variable->onnxName != "" &&
        areEqual(*value, start.ownValueOf(*variable), *variable))
      state.omit(*variable, digestOf(*value, *variable));
    else
      state.add(program, *variable, *value, resumed ? step : 0);
  }
  return state;
}
