//===- FunctionRank.cpp - One rank of a function --------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "library/FunctionRank.h"

#include "library/CallerTensor.h"
#include "library/Errors.h"
#include "library/Target.h"

#include <atomic>
#include <random>

std::byte *partita::RankPasses::addressOf(std::int64_t offset) const {
  auto next = std::ranges::upper_bound(regions, offset, {}, &Region::offset);
  if (next == regions.begin() || !next[-1].memory)
    return nullptr;
  return next[-1].memory + (offset - next[-1].offset);
}

namespace partita::library {

namespace {

/// Bytes of the caller's that a pass uses.
struct UsedMemory {
  const std::byte *begin, *end;
  bool isWritten;
  const std::string *name;
};

} // namespace

/// Kernels assume that what they write is no other tensor.
static void refuseOverlaps(std::vector<UsedMemory> used) {
  std::ranges::sort(used, {}, &UsedMemory::begin);
  const UsedMemory *furthest = nullptr, *written = nullptr;
  for (const UsedMemory &each : used) {
    const UsedMemory *rival = each.isWritten ? furthest : written;
    if (rival && std::less()(each.begin, rival->end))
      throw BadCall(
          *each.name + " overlaps " + *rival->name +
          ", and the call writes one of them; give each memory of its own");
    if (!furthest || std::less()(furthest->end, each.end))
      furthest = &each;
    if (each.isWritten)
      written = &each;
  }
}

static bool writes(Pass pass, PartitaKind kind) {
  return pass == Pass::forward ? kind == PARTITA_OUTPUT || kind == PARTITA_STATE
                               : kind == PARTITA_INPUT_GRADIENT ||
                                     kind == PARTITA_WEIGHT_GRADIENT;
}

static std::byte *checkBlock(void *memory, std::size_t bytes,
                             std::int64_t expected, const std::string &name) {
  if (expected == 0)
    return nullptr;
  if (!memory || bytes < std::size_t(expected))
    throw BadCall(name + " has " + std::to_string(memory ? bytes : 0) +
                  " bytes, expected " + std::to_string(expected));
  requireAligned(memory, name);
  return static_cast<std::byte *>(memory);
}

/// Tickets begin at random, so that one library refuses those of another.
static std::uint64_t makeTicket() {
  static std::atomic<std::uint64_t> last = std::uint64_t(std::random_device()())
                                           << 31;
  return ++last;
}

void FunctionRank::load(const WeightSource &source) {
  constexpr std::int64_t kLine = 256;
  auto isNeeded = [this](const Variable &each) {
    return each.role == Role::constant &&
           shardOf(program, each.tensor, index).range.size() > 0;
  };
  auto bytesOf = [this](const Tensor &tensor) {
    return tileOf(program, tensor, index).elements() *
           std::int64_t(sizeOf(tensor.type));
  };
  auto roomOf = [&](const Tensor &tensor) {
    return (bytesOf(tensor) + kLine - 1) / kLine * kLine;
  };
  std::int64_t room = 0;
  for (const Variable &each : program.variables)
    room += isNeeded(each) ? roomOf(each.tensor) : 0;
  if (room == 0)
    return;
  const StartValues values = source.open(program, [](const Variable &each) {
    return each.role == Role::constant;
  });
  std::byte *next = constants.emplace(*device, room).data();
  for (const Variable &each : program.variables) {
    if (!isNeeded(each))
      continue;
    const LocalShard shard = shardOf(program, each.tensor, index);
    std::vector<std::byte> bytes(bytesOf(each.tensor));
    values.read(each, tileOf(program, each.tensor, index), shard.range,
                bytes.data());
    device->copyIn(next, bytes.data(), bytes.size());
    constantRegions.push_back({shard.offset, next});
    next += roomOf(each.tensor);
  }
}

void FunctionRank::start(const PartitaOptions & /*options*/) {
  passes = dynamic_cast<RankPasses *>(emitted.get());
  if (!passes)
    throw Error("function '" + program.name + "' makes no RankPasses");
  for (std::size_t i = 0; i < model.tensors.size(); ++i) {
    const ListedTensor &each = model.tensors[i];
    if (const LocalShard shard = shardOf(program, each.tensor, index);
        shard.range.size() > 0)
      arguments.push_back(
          {i, shard.offset, tileOf(program, each.tensor, index).size,
           each.inWords() +
               (program.ranks() > 1 ? " on " + program.nameOf(index) : "")});
  }
}

void FunctionRank::checkTicket(const PartitaCall &call) const {
  if (!model.hasBackward)
    throw BadCall("'" + program.name +
                  "' was compiled without gradients, and has no backward pass");
  const auto known = ticketOfBlock.find(call.saved);
  const bool isIntact =
      model.savedBytes(index) == 0 ||
      (known != ticketOfBlock.end() && known->second == call.forward.ticket);
  if (call.forward.ticket == 0 || !isIntact)
    throw BadCall("the block has no saved values of this call: each forward "
                  "call serves one backward call, which overwrites them; call "
                  "partita_forward again, with the same seed and step");
}

std::byte *FunctionRank::temporariesOf(const PartitaCall &call) {
  const std::int64_t bytes = model.temporaryBytes(index);
  if (call.temporaries || bytes == 0)
    return checkBlock(call.temporaries, call.temporary_bytes, bytes,
                      "the memory for temporaries");
  if (!temporaries)
    checkingCall([&] { temporaries.emplace(*device, bytes); });
  return temporaries->data();
}

void FunctionRank::bind(Pass pass, const PartitaCall &call) {
  if (pass == Pass::backward)
    checkTicket(call);
  else if (call.step < 0)
    throw BadCall("found the step " + std::to_string(call.step) +
                  ", expected 0 or more");
  if (!call.tensors || call.tensor_count != int(model.tensors.size()))
    throw BadCall(
        "the call has " + std::to_string(call.tensors ? call.tensor_count : 0) +
        " tensors, expected the " + std::to_string(model.tensors.size()) +
        " of partita_describe");
  std::vector<RankPasses::Region> regions = constantRegions;
  std::vector<UsedMemory> used;
  auto add = [&](std::int64_t offset, std::byte *memory, std::int64_t bytes,
                 bool isWritten, const std::string &name) {
    if (bytes > 0)
      regions.push_back({offset, memory});
    if (memory)
      used.push_back({memory, memory + bytes, isWritten, &name});
  };
  for (const Argument &argument : arguments) {
    const ListedTensor &each = model.tensors[argument.listed];
    const bool isTaken =
        pass == Pass::forward ? each.isInForward() : each.isInBackward();
    std::byte *memory =
        isTaken ? CallerTensor(&call.tensors[argument.listed], argument.name)
                      .asTile(each.type, argument.shape,
                              {target::deviceType(), share.localRank})
                : nullptr;
    add(argument.offset, memory,
        elementsOf(argument.shape) * std::int64_t(sizeOf(each.type)),
        writes(pass, each.kind), argument.name);
  }
  static const std::string kSaved = "the block of saved values",
                           kTemporaries = "the temporaries";
  const std::int64_t begin = model.persistentBytes(index),
                     saved = model.savedBytes(index);
  add(begin, checkBlock(call.saved, call.saved_bytes, saved, kSaved), saved,
      /*isWritten=*/true, kSaved);
  add(begin + saved, temporariesOf(call), model.temporaryBytes(index),
      /*isWritten=*/true, kTemporaries);
  refuseOverlaps(std::move(used));
  std::ranges::sort(regions, {}, &RankPasses::Region::offset);
  passes->regions = std::move(regions);
}

void FunctionRank::run(Pass pass, PartitaCall &call) {
  const bool isForward = pass == Pass::forward;
  if (isForward)
    call.forward = {makeTicket(), call.seed,
                    call.step > 0 ? call.step : ++chosenSteps};
  rank->seed = call.forward.seed;
  rank->stepIndex = call.forward.step;
  if (!isForward) {
    ticketOfBlock.erase(call.saved);
    call.forward.ticket = 0;
  } else if (model.savedBytes(index) > 0) {
    ticketOfBlock[call.saved] = call.forward.ticket;
  }

  target::poll(*device);
  target::order(call.stream, compute->nativeHandle());
  // A pass may begin with a collective on the caller's tensors.
  compute->record(began);
  comm->wait(began);
  if (isForward)
    issue("forward", [this] { passes->forward(); });
  else
    issue("backward", [this] { passes->backward(); });
  comm->record(ended);
  compute->wait(ended);
  target::order(compute->nativeHandle(), call.stream);
  if (device->kind() == Device::Kind::cpu)
    synchronize();
}

void FunctionRank::synchronize() {
  finishStreams();
  if (std::string broken = takeViolation("in a forward call"); !broken.empty())
    throw BadValues(broken);
}

} // namespace partita::library
