//===- StartValues.cpp - What variables start from ------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "step/StartValues.h"

#include "base/Averages.h"
#include "base/ProgramPath.h"
#include "io/Encoding.h"

#include <algorithm>
#include <filesystem>

using namespace partita;

/// This is the fault of a variable that no file has.
static constexpr char kLacking[] = "is missing";

/// The weights that the compiler wrote for the program.
static std::string ownWeightsPath(const std::string &folder,
                                  std::size_t entry) {
  return (folder.empty() ? programPath() + ".src" : folder) + "/" +
         (entry == 0 ? "weights" : "entry-" + std::to_string(entry)) +
         ".safetensors";
}

static CheckpointKeys readCheckpointKeys(const std::string &folder) {
  try {
    safetensors::Metadata metadata =
        Safetensors(ownWeightsPath(folder, 0)).metadata();
    return CheckpointKeys::parse(metadata[kCheckpointKeysKey]);
  } catch (const Error &) {
    // A program runs without its own weights if the user's have everything.
    return {};
  }
}

/// Returns the folder of the PEFT adapter that `path` is or has, or "".
static std::string adapterFolderOf(const std::string &path) {
  std::filesystem::path folder = std::filesystem::path(".") / path;
  if (folder.filename() == kAdapterWeightsFile)
    return folder.parent_path().lexically_normal();
  return fileExists(folder / kAdapterConfigFile) ? path : "";
}

/// Returns "" for an adapter that has no whole model beside it.
static std::string weightsFileOf(const std::string &path, bool hasAdapter) {
  if (!isFolder(path))
    return hasAdapter ? "" : path;
  for (const char *name : {"parameters.safetensors", "model.safetensors",
                           "model.safetensors.index.json"})
    if (fileExists(joinPath(path, name)))
      return joinPath(path, name);
  if (hasAdapter)
    return "";
  throw Error(
      "'" + path +
      "' has neither parameters.safetensors nor model.safetensors; expected "
      "the directory of --save, one checkpoint (DIR/step-N), or a folder of "
      "save_pretrained");
}

/// Integers in place of floats are quantized weights without their scales.
static bool fits(const ArrayView &array, const Program &program,
                 const Variable &variable) {
  return array.dims == savedDims(program, variable.tensor) &&
         isFloating(array.type) == holdsFloats(variable);
}

/// True for a host variable that is saved only if a file of the user's has it.
static bool isPassedOn(const Variable &variable) {
  return variable.tensor.offsets.empty() && !variable.isFolded &&
         variable.perStep == 0;
}

/// Whether a file of the user's must hold the variable. It may lack
/// what the ONNX file lacks, such as LoRA adapters.
static bool isRequired(const Variable &variable) {
  return (variable.role == Role::parameter || variable.role == Role::frozen) &&
         variable.onnxName != "";
}

/// Other surplus tensors are harmless, but without its LoRA adapter a weight is
/// the untrained one.
static void checkAdapters(const WeightsFile &file, const Program &program) {
  auto isVariable = [&](const std::string &name) {
    return std::any_of(
        program.variables.begin(), program.variables.end(),
        [&](const Variable &each) { return each.tensor.name == name; });
  };
  for (const Variable &variable : program.variables) {
    std::vector<std::string> names = variable.tiedNames;
    names.push_back(nameInFiles(variable));
    for (const std::string &name : names)
      if (file.has(name + ".lora_A") && !isVariable(name + ".lora_A"))
        throw Error("'" + file.path() + "' has a LoRA adapter of '" + name +
                    "', which this program lacks; compile with the same "
                    "--lora, or merge it with partita export");
  }
}

StartValues::StartValues(const Program &program, const std::string &weights,
                         const VariableFilter &needs, std::size_t entry,
                         const std::string &folder)
    : program(program) {
  if (!weights.empty()) {
    HubLayout layout{readCheckpointKeys(folder), adapterFolderOf(weights)};
    std::string file = weightsFileOf(weights, !layout.adapter.empty());
    isAdapterOnly = file.empty();
    chosen = WeightsFile::open(program, file, needs, layout);
    checkAdapters(*chosen, program);
  }
  std::vector<const Variable *> variables = allVariables(program);
  if (needs)
    variables.erase(
        std::remove_if(variables.begin(), variables.end(),
                       [&](const Variable *each) { return !needs(*each); }),
        variables.end());
  bool needsOwn = std::any_of(
      variables.begin(), variables.end(), [&](const Variable *each) {
        return !each->fill && !isPassedOn(*each) &&
               (each->isFolded || !chosen || !chosen->find(*each));
      });
  std::string path = ownWeightsPath(folder, entry);
  if (needsOwn && !fileExists(path))
    throw Error("the start values '" + path +
                "' are missing, which the compiler wrote beside this program; "
                "compile again or use --weights FILE");
  try {
    own = WeightsFile::open(program, path, needs);
  } catch (const Error &) {
    // Otherwise the file only serves to tell what has changed.
    if (needsOwn)
      throw;
  }
  std::string complaints;
  std::vector<std::string> lacking;
  for (const Variable *variable : variables) {
    std::string fault = locate(*variable);
    if (fault.empty() || isPassedOn(*variable))
      continue;
    if (fault == kLacking)
      lacking.push_back(nameInFiles(*variable));
    else
      complaints += (complaints.empty() ? "'" : "; '") +
                    nameInFiles(*variable) + "' " + fault;
  }
  if (!lacking.empty())
    complaints +=
        (complaints.empty() ? "'" : "; '") + lacking.front() + "' " + kLacking +
        " in '" + path + "'" +
        (lacking.size() > 1
             ? ", like " + std::to_string(lacking.size() - 1) + " more"
             : "") +
        "; if the model was exported from the meta device, give the values "
        "with --weights FILE, or compile it with --init [PATTERN=]RULE";
  if (!complaints.empty())
    throw Error(complaints);
}

std::string StartValues::locate(const Variable &variable) {
  std::optional<StoredValue> value =
      chosen && !variable.isFolded ? chosen->find(variable) : std::nullopt;
  if (!value && chosen && !isAdapterOnly && isRequired(variable) &&
      !chosen->omitted(variable))
    return "is missing in '" + chosen->path() + "'" +
           (variable.onnxName
                ? " (if that holds the ONNX file's initializers, put it into "
                  "the model with partita export and compile the result)"
                : "");
  if (!value && !isPassedOn(variable))
    value = ownValueOf(variable);
  if (!value)
    return kLacking;
  if (value->file && !fits(value->array, program, variable))
    return "has shape " + toString(value->array.dims) + " of " +
           nameOf(value->array.type) + " in the weights file, expected " +
           toString(savedDims(program, variable.tensor)) + " of " +
           (holdsFloats(variable) ? "f32" : nameOf(variable.tensor.type));
  stored[&variable] = *value;
  return "";
}

std::optional<StoredValue>
StartValues::valueOf(const Variable &variable) const {
  auto found = stored.find(&variable);
  if (found == stored.end())
    return std::nullopt;
  return found->second;
}

std::optional<StoredValue>
StartValues::ownValueOf(const Variable &variable) const {
  // A file wins over the fill value: it may hold running statistics.
  if (own && own->has(nameInFiles(variable)))
    return own->find(variable);
  if (!variable.fill)
    return std::nullopt;
  ArrayView repeated{DType::f64, savedDims(program, variable.tensor),
                     reinterpret_cast<const std::byte *>(&*variable.fill)};
  repeated.strides = Dims(repeated.dims.size(), 0);
  return StoredValue{repeated, nullptr};
}

void StartValues::read(const Variable &variable, const Tile &tile, Range range,
                       std::byte *out) const {
  if (!variable.averageOf.empty())
    return read(averagedBy(program, variable), tile, range, out);
  const StoredValue &value = stored.at(&variable);
  if (!value.file && variable.fill == 0.0 && variable.source.empty()) {
    std::fill_n(out, range.size() * sizeOf(variable.tensor.type), std::byte());
    return;
  }
  readVariable(value.array, variable, tile, range, out);
}

void StartValues::evict() const {
  for (const WeightsFile *file : {chosen.get(), own.get()})
    if (file)
      file->evict();
}
