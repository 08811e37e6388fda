//===- Driver.cpp - Runs the ranks of a handle ----------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "library/Driver.h"

#include "library/Errors.h"
#include "library/FunctionRank.h"
#include "library/ProgramRank.h"
#include "library/Target.h"

#include <filesystem>

namespace partita::library {

static std::string absolutePath(const char *path) {
  return path && *path ? std::filesystem::absolute(path).string() : "";
}

Driver::Driver(const Model &model, const PartitaOptions &options)
    : source{absolutePath(options.weights),
             options.folder ? absolutePath(options.folder) : folderOfLibrary()},
      program(model.program), seats(takeSeats(program, options, failure)),
      ranks(seats.size()) {
  for (std::size_t place = 1; place < size(); ++place)
    // Nobody offers these threads a core, as a rank does to its comm thread.
    threads.emplace_back(seats[place].rank, neverRaised,
                         [] { Turn::mine = nullptr; });
  try {
    together([&](std::size_t place) {
      if (model.isFunction)
        ranks[place] = std::make_unique<FunctionRank>(model, seats[place],
                                                      options, failure);
      else
        ranks[place] = std::make_unique<ProgramRank>(model, seats[place],
                                                     options, failure);
      ranks[place]->open(options, source);
    });
  } catch (...) {
    close();
    throw;
  }
}

Driver::~Driver() { close(); }

void Driver::drain() {
  onThreads([this](std::size_t place) {
    if (ranks[place])
      ranks[place]->drainStreams();
  });
}

void Driver::close() noexcept {
  // No rank may free memory that the work of another still reads.
  drain();
  onThreads([this](std::size_t place) { ranks[place].reset(); });
}

void Driver::onThreads(const Work &work) {
  auto run = [&](std::size_t place) {
    const target::ThreadSettings settings(seats[place].share);
    work(place);
  };
  for (std::size_t place = 1; place < size(); ++place)
    threads[place - 1].add("a call", [&run, place] { run(place); });
  run(0);
  for (WorkQueue &thread : threads)
    thread.sync();
}

void Driver::inTurn(const Work &work) {
  for (std::size_t place = 0; place < size(); ++place) {
    const target::ThreadSettings settings(seats[place].share);
    work(place);
  }
}

void Driver::together(const Work &work) {
  std::vector<std::exception_ptr> harmless(size());
  onThreads([&](std::size_t place) {
    try {
      work(place);
    } catch (const BadCall &) {
      harmless[place] = std::current_exception();
    } catch (const BadValues &) {
      harmless[place] = std::current_exception();
    } catch (const std::exception &error) {
      // Only the first failure is kept, so `JobEnded` changes nothing.
      failure.raise(seats[place].rank, error.what());
    }
  });
  if (failure.raised())
    drain();
  requireIntact();
  for (const std::exception_ptr &error : harmless)
    if (error)
      std::rethrow_exception(error);
}

void Driver::requireIntact() const {
  if (failure.raised())
    throw Error(
        (program.ranks() > 1 ? program.nameOf(failure.rank()) + ": " : "") +
        failure.message());
}

} // namespace partita::library
