//===- TensorFiles.cpp - Variables in safetensors files -------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "checkpoint/TensorFiles.h"

#include "base/Averages.h"
#include "checkpoint/Amendment.h"
#include "io/Encoding.h"

#include <algorithm>
#include <set>

using namespace partita;

/// With the widest elements first, every tensor is aligned in a file.
static std::vector<const Tensor *>
widestFirst(std::vector<const Tensor *> tensors) {
  std::stable_sort(tensors.begin(), tensors.end(),
                   [](const Tensor *a, const Tensor *b) {
                     return sizeOf(a->type) > sizeOf(b->type);
                   });
  return tensors;
}

/// An optimizer has the same moments as its variant in 8 bits.
static std::string formulaOf(const std::string &optimizer) {
  return optimizer.substr(0, optimizer.rfind("_8bit"));
}

static std::string formatOfState(DType type) {
  return type == DType::u8 ? "8 bits" : nameOf(type);
}

/// Returns what happens to a variable that a file has in another format.
static std::string describeConversion(const Variable &variable, DType stored) {
  std::string what = variable.role == Role::optimizer ? "moments" : "weights";
  if (stored == variable.tensor.type)
    return what + " to the 8-bit blocks of this plan";
  return what + " from " + formatOfState(stored) + " to " +
         formatOfState(variable.tensor.type);
}

/// Release 0.3.0 has not trained single numbers under --train-constants.
static std::string adviseOnLacking(const Program &program,
                                   const Variable &variable) {
  if (variable.role == Role::parameter && elementsOf(variable.tensor.dims) == 1)
    for (const auto &setting : program.settings)
      if (setting.first == "--train-constants")
        return ", which --role '" + nameInFiles(variable) +
               "=constant' leaves untrained";
  return "";
}

std::vector<const Tensor *>
partita::variablesOf(const Program &program,
                     std::initializer_list<Role> roles) {
  std::vector<const Tensor *> tensors;
  for (const Variable &variable : program.variables)
    if (std::find(roles.begin(), roles.end(), variable.role) != roles.end())
      tensors.push_back(&variable.tensor);
  return widestFirst(std::move(tensors));
}

static std::vector<const Tensor *> withHost(std::vector<const Tensor *> tensors,
                                            const HostState &host) {
  for (const Tensor *tensor : host.tensors())
    tensors.push_back(tensor);
  return widestFirst(std::move(tensors));
}

std::vector<const Tensor *> partita::modelVariables(const Program &program,
                                                    const HostState &host) {
  return withHost(variablesOf(program, {Role::parameter, Role::state}), host);
}

std::vector<const Tensor *> partita::optimizerVariables(const Program &program,
                                                        const HostState &host) {
  return withHost(variablesOf(program, {Role::optimizer}), host);
}

SafetensorsWriter
partita::announceTensors(const Program &program,
                         const std::vector<const Tensor *> &tensors,
                         const std::string &prefix, const HostState &host) {
  SafetensorsWriter writer;
  for (const Tensor *tensor : tensors)
    writer.announce(prefix + tensor->name, tensor->type,
                    savedDims(program, *tensor));
  writer.note("producer", "partita");
  writer.note("program", program.name);
  if (!program.modelHash.empty())
    writer.note("model", program.modelHash);
  // Tells partita export that these are not the ONNX file's initializers.
  if (std::any_of(program.variables.begin(), program.variables.end(),
                  [](const Variable &each) { return each.onnxName; }))
    writer.note("names", "module");
  noteQuantized(program, tensors, writer);
  host.annotate(writer);
  return writer;
}

CheckpointReader::CheckpointReader(const Program &program,
                                   const Checkpoint &checkpoint)
    : parameters(WeightsFile::open(program,
                                   joinPath(checkpoint.path, kParametersFile))),
      optimizer(WeightsFile::open(program,
                                  joinPath(checkpoint.path, kOptimizerFile))),
      converter(program, joinPath(checkpoint.path, kOptimizerFile)) {
  std::set<std::string> conversions;
  std::vector<std::string> faults;
  bool isAmended = !optimizer->metadata(kAmendedNote).empty();
  if (formulaOf(checkpoint.index.optimizer) !=
      formulaOf(program.hyper.optimizer))
    faults.push_back("its optimizer is " + checkpoint.index.optimizer +
                     ", expected " + program.hyper.optimizer);
  for (const Variable *variable : allVariables(program)) {
    const Tensor &tensor = variable->tensor;
    if (variable->role == Role::constant || variable->role == Role::metric)
      continue;
    bool isOptimizers = variable->role == Role::optimizer;
    std::optional<StoredValue> value =
        (isOptimizers ? optimizer : parameters)->find(*variable);
    // An average that the run has not kept so far begins at its parameter.
    if (!value && !variable->averageOf.empty())
      value = parameters->find(averagedBy(program, *variable));
    // Only fp16 programs have the scalars of loss scaling, and released
    // programs saved no buffers.
    bool isOptional = (isOptimizers && (tensor.dims.empty() || isAmended)) ||
                      variable->role == Role::buffer ||
                      parameters->omitted(*variable) != nullptr;
    const Dims &dims = savedDims(program, tensor);
    bool isConverted = converter.converts(tensor);
    if (value && (isOptimizers || variable->role == Role::parameter) &&
        (value->array.type != tensor.type ||
         (isConverted && !variable->scales.empty())))
      conversions.insert(describeConversion(*variable, value->array.type));
    if (isConverted)
      stored[&tensor] = {variable, {}};
    else if (value && value->array.dims == dims &&
             isFloating(value->array.type) == holdsFloats(*variable))
      stored[&tensor] = {variable, value->array};
    else if (value)
      faults.push_back("'" + nameInFiles(*variable) + "' is " +
                       toString(value->array.dims) + " of " +
                       nameOf(value->array.type) + ", expected " +
                       toString(dims) + " of " + nameOf(tensor.type));
    else if (!isOptional)
      faults.push_back("it lacks '" + nameInFiles(*variable) + "'" +
                       adviseOnLacking(program, *variable));
  }
  for (const std::string &name : parameters->surplus())
    faults.push_back("the program has no '" + name + "'");
  for (const std::string &each : conversions)
    conversion +=
        (conversion.empty() ? "converting the checkpoint's " : ", ") + each;
  if (faults.empty()) {
    if (hasReplicasOf(checkpoint.index, program))
      replicas.emplace(program, joinPath(checkpoint.path, kReplicasFile));
    return;
  }
  constexpr std::size_t kListed = 4;
  std::string text =
      "the checkpoint '" + checkpoint.path + "' does not fit this program: ";
  for (std::size_t i = 0; i < std::min(kListed, faults.size()); ++i)
    text += faults[i] + "; ";
  if (faults.size() > kListed)
    text += "and " + std::to_string(faults.size() - kListed) + " more; ";
  throw Error(text + "compile with the model and optimizer that wrote it, or "
                     "start a new run from its parameters with --weights");
}

void CheckpointReader::read(const Tensor &tensor, Range chunk,
                            std::byte *out) const {
  Tile whole{Dims(tensor.dims.size(), 0), tensor.dims};
  readTile(*stored.at(&tensor).first, whole, chunk, out);
}

void CheckpointReader::readTile(const Variable &variable, const Tile &tile,
                                Range range, std::byte *out) const {
  if (converter.converts(variable.tensor))
    return converter.readTile(variable.tensor, tile, range, out);
  readVariable(stored.at(&variable.tensor).second, variable, tile, range, out);
  parameters->evict();
  optimizer->evict();
}
