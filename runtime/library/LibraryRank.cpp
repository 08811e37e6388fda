//===- LibraryRank.cpp - What programs and functions share ----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "library/LibraryRank.h"

#include "library/Errors.h"
#include "library/Target.h"
#include "step/Agreement.h"

namespace partita::library {

LibraryRank::LibraryRank(const Model &model, Seat &seat,
                         const PartitaOptions &options, Failure &failure)
    : RankDevice(
          target::backend(options.through_host)
              .makeDevice(seat.rank, seat.share, failure),
          model.isFunction
              ? 0
              : model.program.arenaBytes[model.program.classOfRank[seat.rank]],
          hostBytesOf(Entries(model.program), seat.rank)),
      model(model), program(model.program), index(seat.rank), share(seat.share),
      hasSiblings(options.connection == PARTITA_THREADS && program.ranks() > 1),
      backend(target::backend(options.through_host)), failure(failure),
      world(std::move(seat.world)) {}

void LibraryRank::open(const PartitaOptions &options,
                       const WeightSource &source) {
  if (!world)
    world = target::joinById(*options.nccl_id, index, program.ranks(), *comm);
  parts.emplace(Rank::Parts{program, backend, *world, *device, *compute, *comm,
                            arena.data(), failure});
  parts->hostArena = hostArena.get();
  rank.emplace(*parts);
  violations.emplace(Entries(program), *rank);

  const std::string identity = "'" + program.name + "' with the schedule " +
                               program.scheduleHash + " and the seed " +
                               std::to_string(options.seed);
  const std::string first = agreeOnText(*world, identity);
  std::string complaint;
  try {
    if (identity != first)
      throw Error(program.nameOf(index) + " has " + identity + ", expected " +
                  first + " as on rank 0");
    load(source);
  } catch (const Error &error) {
    complaint = error.what();
  }
  complaint = agreeOnText(*world, complaint);
  if (!complaint.empty())
    throw BadCall(complaint);

  issue("open", [&] {
    emitted = program.make(*rank);
    for (Pipe *pipe : parts->pipes)
      pipe->connect();
  });
  start(options);
}

void LibraryRank::issue(const std::string &name,
                        const std::function<void()> &work) {
  // CUDA loads each kernel at its first launch.
  target::awaitEachCollective(*comm, hasSiblings && issued.insert(name).second);
  work();
  target::awaitEachCollective(*comm, /*isOn=*/false);
}

void LibraryRank::finishStreams() {
  // A CPU's thread has nothing to wait for, and helps the comm stream.
  if (device->kind() != Device::Kind::cpu)
    compute->sync();
  comm->sync();
}

std::string LibraryRank::takeViolation(const std::string &when) {
  const unsigned long long note = violations->read();
  if (note == Violation::kNoNote)
    return "";
  violations->reset();
  const Violation violation = Violation::decode(note);
  return describeViolation(program, violation,
                           violation.place == Violation::kWholeBatch
                               ? "the batch"
                               : "sample " + std::to_string(violation.place),
                           when);
}

} // namespace partita::library
