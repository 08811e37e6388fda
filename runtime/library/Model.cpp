//===- Model.cpp - The model that is linked into a library ----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "library/Model.h"

#include "base/TableCheck.h"
#include "io/StoredVariables.h"
#include "library/CallerTensor.h"
#include "library/Errors.h"
#include "library/Target.h"
#include "library/WrittenBatch.h"
#include "partita/emitted.h"
#include "step/Shards.h"

#include <dlfcn.h>
#include <filesystem>

namespace partita {

// An emitted source defines one of these.
[[gnu::weak]] Function describeFunction();          // NOLINT(*-redundant-*)
[[gnu::weak]] std::vector<Entry> describeEntries(); // NOLINT(*-redundant-*)

static const char *faultOfCpu = nullptr;

namespace isa {
/// See partita/cpu_check.h.
void refuseCpu(const char *reason) { faultOfCpu = reason; }
} // namespace isa

} // namespace partita

namespace partita::library {

// The loader knows a path that may be relative, so it is resolved before the
// process can change its directory.
static const std::string kLibraryPath = [] {
  Dl_info info{};
  std::error_code ignored;
  return dladdr(static_cast<const void *>(&faultOfCpu), &info)
             ? std::filesystem::canonical(info.dli_fname, ignored).string()
             : std::string();
}();

std::string folderOfLibrary() {
  return kLibraryPath.empty() ? "" : kLibraryPath + ".src";
}

std::string ListedTensor::inWords() const {
  return (isGradient() ? "the gradient of '" : "'") + name + "'";
}

static PartitaKind kindOf(Role role) {
  switch (role) {
  case Role::parameter:
  case Role::frozen:
    return PARTITA_WEIGHT;
  case Role::state:
    return PARTITA_STATE;
  case Role::optimizer:
    return PARTITA_OPTIMIZER_STATE;
  case Role::metric:
    return PARTITA_METRIC;
  case Role::constant:
  case Role::buffer:
    break;
  }
  return PARTITA_BUFFER;
}

const Model &Model::linked() {
  if (faultOfCpu)
    throw Error(faultOfCpu);
  static const Model model;
  return model;
}

Model::Model() : isFunction(describeFunction != nullptr) {
  if (isFunction) {
    function = describeFunction();
    listFunction();
  } else if (describeEntries) {
    listProgram();
  } else {
    throw Error("the library has no model; link it with an emitted source");
  }
  if (program.target != target::backend(/*throughHost=*/false).target)
    throw Error("the model is for the target " + program.target +
                ", and was linked with the library of another");
}

void Model::listProgram() {
  std::vector<Entry> entries = describeEntries();
  if (entries.size() != 1 || entries.front().program.gossip)
    throw Error(
        "a library has one shape and no replicas; compile without --entry, "
        "--eval-entry, gossip and DiLoCo, or run the training program");
  function.program = std::move(entries.front().program);
  checkTables(program);
  for (const Input &input : program.inputs)
    tensors.push_back({input.tensor.name,
                       input.isLabel ? PARTITA_LABELS : PARTITA_INPUT,
                       input.tensor});
  for (const Tensor &output : program.predictions)
    tensors.push_back({output.name, PARTITA_OUTPUT, output});
  for (ListedTensor &each : tensors)
    each.shape[0] = program.globalBatch;
  // A 4-bit weight is listed once, for its codes and its scales.
  for (const Variable &each : program.variables)
    if ((isWritable(each) || each.role == Role::metric) &&
        each.encoding != Variable::Encoding::nf4Scales)
      tensors.push_back({nameInFiles(each), kindOf(each.role), each.tensor,
                         savedDims(program, each.tensor),
                         each.source.empty() ? each.tensor.type : DType::f32,
                         &each});
}

void Model::listFunction() {
  static constexpr PartitaKind kKinds[] = {
      PARTITA_INPUT, PARTITA_OUTPUT, PARTITA_OUTPUT_GRADIENT,
      PARTITA_INPUT_GRADIENT, PARTITA_WEIGHT_GRADIENT};
  // The arguments and results must lie in the arena as variables do.
  Program checked = program;
  checked.globalBatch = 1;
  for (const FunctionTensor &each : function.tensors) {
    checked.variables.push_back({each.tensor});
    tensors.push_back({each.tensor.name, kKinds[each.kind], each.tensor});
    hasBackward |= tensors.back().isGradient();
  }
  checkTables(checked, /*hasStep=*/false);
  const std::size_t classes = program.arenaBytes.size();
  bool fits = program.persistentBytes.size() == classes &&
              function.savedBytes.size() == classes;
  for (int rank = 0; fits && rank < program.ranks(); ++rank)
    fits = temporaryBytes(rank) >= 0 &&
           persistentBytes(rank) % kTensorAlignment == 0 &&
           savedBytes(rank) % kTensorAlignment == 0;
  if (!fits)
    throw Error("the tables of function '" + program.name +
                "' contradict each other: the arena of each rank class needs "
                "persistent and saved bytes, in multiples of 16");
  for (const Variable &each : program.variables)
    if (each.role != Role::constant)
      tensors.push_back(
          {each.tensor.name,
           std::ranges::contains(function.writtenWeights, each.tensor.name)
               ? PARTITA_STATE
               : kindOf(each.role),
           each.tensor, each.tensor.dims, each.tensor.type, &each});
}

std::int64_t Model::persistentBytes(int rank) const {
  return program.persistentBytes[program.classOfRank[rank]];
}

std::int64_t Model::savedBytes(int rank) const {
  return function.savedBytes[program.classOfRank[rank]];
}

std::int64_t Model::temporaryBytes(int rank) const {
  return program.arenaBytes[program.classOfRank[rank]] - persistentBytes(rank) -
         savedBytes(rank);
}

const ListedTensor &Model::find(const std::string &name,
                                std::initializer_list<PartitaKind> kinds,
                                const char *to) const {
  constexpr int kMostNamed = 6;
  std::string names;
  int count = 0;
  for (const ListedTensor &each : tensors) {
    if (!std::ranges::contains(kinds, each.kind))
      continue;
    if (each.name == name)
      return each;
    if (++count <= kMostNamed)
      names += (count > 1 ? ", '" : "'") + each.name + "'";
  }
  throw BadCall(
      "'" + program.name + "' has no tensor '" + name + "' to " + to +
      "; it has " + (count == 0 ? "none" : names) +
      (count > kMostNamed ? " and others, which partita_describe lists" : ""));
}

const PartitaDescription &Model::describe(int rank) const {
  if (rank < 0 || rank >= program.ranks())
    throw BadCall("found rank " + std::to_string(rank) + ", expected 0 to " +
                  std::to_string(program.ranks() - 1));
  const std::scoped_lock lock(mutex);
  auto [place, isNew] = descriptions.try_emplace(rank);
  PartitaDescription &head = place->second.head;
  if (!isNew)
    return head;
  // Even no numbers have an address, since null says that there is no tile.
  auto keep = [&numbers = place->second.numbers](Dims dims) {
    dims.push_back(0);
    return numbers.emplace_back(std::move(dims)).data();
  };
  std::vector<PartitaTensorInfo> &infos = place->second.tensors;
  for (const ListedTensor &each : tensors) {
    PartitaTensorInfo &info = infos.emplace_back();
    info.name = each.name.c_str();
    info.kind = each.kind;
    info.dtype = dlpackTypeOf(each.type);
    info.ndim = int(each.shape.size());
    info.shape = keep(each.shape);
    if (const Variable *variable = each.variable) {
      info.onnx_name =
          variable->onnxName ? variable->onnxName->c_str() : info.name;
      info.onnx_transposed = variable->onnxTransposed;
    }
    if (!isFunction || !hasTile(program, each.tensor, rank))
      continue;
    const Tile tile = tileOf(program, each.tensor, rank);
    info.tile_start = keep(tile.start);
    info.tile_shape = keep(tile.size);
    info.in_forward = tile.elements() > 0 && each.isInForward();
    info.in_backward =
        tile.elements() > 0 && hasBackward && each.isInBackward();
  }
  head.version = PARTITA_INTERFACE_VERSION;
  head.name = program.name.c_str();
  head.device_type = target::deviceType();
  head.ranks = program.ranks();
  head.planned_device = program.devices.empty() ? rank : program.devices[rank];
  head.is_function = isFunction;
  head.has_backward = hasBackward;
  head.tensor_count = int(infos.size());
  head.tensors = infos.data();
  if (isFunction) {
    head.saved_bytes = savedBytes(rank);
    head.temporary_bytes = temporaryBytes(rank);
  } else {
    const Dims samples = samplesOfRank(program, rank);
    head.batch = program.globalBatch;
    head.sample_count = std::int64_t(samples.size());
    head.samples = keep(samples);
  }
  return head;
}

} // namespace partita::library
