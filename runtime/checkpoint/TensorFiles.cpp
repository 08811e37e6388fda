//===- TensorFiles.cpp - Variables in safetensors files -------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "checkpoint/TensorFiles.h"

#include "io/Encoding.h"

#include <algorithm>

using namespace partita;

std::vector<const Tensor *>
partita::variablesOf(const Program &program,
                     std::initializer_list<Role> roles) {
  std::vector<const Tensor *> tensors;
  for (const Variable &variable : program.variables)
    if (std::find(roles.begin(), roles.end(), variable.role) != roles.end())
      tensors.push_back(&variable.tensor);
  return tensors;
}

std::vector<const Tensor *> partita::modelVariables(const Program &program,
                                                    const HostState &host) {
  std::vector<const Tensor *> tensors =
      variablesOf(program, {Role::parameter, Role::state});
  for (const Tensor *tensor : host.tensors())
    tensors.push_back(tensor);
  // With the widest elements first, every tensor is aligned in the file.
  std::stable_sort(tensors.begin(), tensors.end(),
                   [](const Tensor *a, const Tensor *b) {
                     return sizeOf(a->type) > sizeOf(b->type);
                   });
  return tensors;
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
  host.annotate(writer);
  return writer;
}

CheckpointReader::CheckpointReader(const Program &program,
                                   const Checkpoint &checkpoint)
    : parameters(WeightsFile::open(program,
                                   joinPath(checkpoint.path, kParametersFile))),
      optimizer(WeightsFile::open(program,
                                  joinPath(checkpoint.path, kOptimizerFile))) {
  std::vector<std::string> faults;
  if (checkpoint.index.optimizer != program.hyper.optimizer)
    faults.push_back("its optimizer is " + checkpoint.index.optimizer +
                     ", expected " + program.hyper.optimizer);
  for (const Variable *variable : allVariables(program)) {
    const Tensor &tensor = variable->tensor;
    if (variable->role == Role::constant || variable->role == Role::metric)
      continue;
    bool isOptimizers = variable->role == Role::optimizer;
    std::optional<StoredValue> value =
        (isOptimizers ? optimizer : parameters)->find(*variable);
    // Only fp16 programs have the scalars of loss scaling, and released
    // programs saved no buffers.
    bool isOptional = (isOptimizers && tensor.dims.empty()) ||
                      variable->role == Role::buffer ||
                      parameters->omitted(*variable) != nullptr;
    const Dims &dims = savedDims(program, tensor);
    if (value && value->array.dims == dims &&
        isFloating(value->array.type) == holdsFloats(*variable))
      stored[&tensor] = {variable, value->array};
    else if (value)
      faults.push_back("'" + nameInFiles(*variable) + "' is " +
                       toString(value->array.dims) + " of " +
                       nameOf(value->array.type) + ", expected " +
                       toString(dims) + " of " + nameOf(tensor.type));
    else if (!isOptional)
      faults.push_back("it lacks '" + nameInFiles(*variable) + "'");
  }
  for (const std::string &name : parameters->surplus())
    faults.push_back("the program has no '" + name + "'");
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
  readVariable(stored.at(&variable.tensor).second, variable, tile, range, out);
  parameters->evict();
  optimizer->evict();
}
