//===- Saver.cpp - Saving beside training ---------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "checkpoint/Saver.h"

#include "base/Averages.h"
#include "base/Clock.h"
#include "base/Replicas.h"
#include "base/Signals.h"
#include "checkpoint/Scatter.h"
#include "checkpoint/TensorFiles.h"
#include "io/TrainingNotes.h"

#include <csignal>
#include <filesystem>

using namespace partita;
using namespace std::chrono_literals;

/// Whether a signal has come that SIGKILL usually follows.
static bool isBeingKilled() {
  int signal = SignalWatch::pending();
  return signal == SIGTERM || signal == SIGHUP;
}

Saver::Saver(const Program &program, Snapshot snapshot, World &world,
             Beacon &beacon, Targets targets)
    : program(program), snapshot(std::move(snapshot)), world(world),
      shared(program, this->snapshot, world.rank, targets.hasLauncher),
      link(this->snapshot, beacon,
           [this](const std::string &order,
                  const std::function<void()> &meanwhile) {
             return shared.obey(order, [&] {
               meanwhile();
               ++progress;
             });
           }),
      targets(std::move(targets)),
      sharesFiles(this->targets.sharesFiles && this->snapshot.isSharded()) {
  this->snapshot.allocate();
  thread = std::thread(world.rank == 0 ? &Saver::runWriter : &Saver::runServer,
                       this);
}

Saver::~Saver() {
  {
    std::lock_guard<std::mutex> lock(mutex);
    isEnding = true;
  }
  changed.notify_all();
  thread.join();
}

double Saver::capture(const RunState &now) {
  if (savesInPlace())
    return 0;
  std::unique_lock<std::mutex> lock(mutex);
  changed.wait(lock, [this] { return !isCheckpointDue; });
  auto start = std::chrono::steady_clock::now();
  state.reset();
  auto awaitOthers = [&] {
    if (!snapshot.isSharded())
      return;
    lock.unlock();
    world.barrier();
    lock.lock();
  };
  awaitOthers();
  snapshot.take();
  awaitOthers();
  state = now;
  return secondsSince(start);
}

void Saver::restore(const Rank &rank) {
  auto readLocked = [this](int replica, const Tensor &tensor, Range chunk,
                           std::byte *out) {
    std::lock_guard<std::mutex> lock(mutex);
    read(replica, tensor, chunk, out);
  };
  scatterReplicas(program, readLocked, rank, world);
}

void Saver::whilePaused(const RunState &now,
                        const std::function<void()> &write) {
  world.barrier();
  std::unique_lock<std::mutex> lock(mutex);
  state = now;
  if (world.rank == 0) {
    write();
    state.reset();
  }
  lock.unlock();
  world.barrier();
  lock.lock();
  state.reset();
}

void Saver::startCheckpoint(const RunState &now) {
  if (savesInPlace())
    return whilePaused(now, [this] { writeCheckpointOrWarn(); });
  // The threads of other ranks may be writing already, and hold their locks.
  if (world.rank != 0)
    return;
  std::lock_guard<std::mutex> lock(mutex);
  state = now;
  isCheckpointDue = true;
  changed.notify_all();
}

std::string Saver::finish(const RunState &now) {
  if (savesInPlace()) {
    std::string faults;
    whilePaused(now, [&] { faults = writeAll(isBeingKilled()); });
    return faults;
  }
  std::lock_guard<std::mutex> lock(mutex);
  state = now;
  return world.rank == 0 ? writeAll(isBeingKilled()) : "";
}

int Saver::writers() {
  std::lock_guard<std::mutex> lock(mutex);
  return shared.writers();
}

void Saver::rescue() noexcept {
  if (savesInPlace())
    return;
  link.advance(world.rank == 0 ? Rescue::running : Rescue::wanted);
  auto heard = std::chrono::steady_clock::now();
  // Rank 0 may be gone. Once it has answered, a disk may keep it silent for
  // long.
  for (std::int64_t seen = progress;
       link.rescue() != Rescue::done &&
       secondsSince(heard) < (link.rescue() == Rescue::wanted ? 3 : 120);) {
    std::this_thread::sleep_for(5ms);
    if (std::int64_t latest = progress; std::exchange(seen, latest) != latest)
      heard = std::chrono::steady_clock::now();
  }
}

void Saver::runServer() {
  std::chrono::steady_clock::time_point heard, asked;
  std::unique_lock<std::mutex> lock(mutex);
  while (!isEnding) {
    // A late request must not read the arenas during a step.
    if ((state || !savesInPlace()) && link.poll()) {
      heard = std::chrono::steady_clock::now();
      ++progress;
    }
    // A question under way would make the beacon drop the answer to a request.
    if (link.rescue() != Rescue::none && link.rescue() != Rescue::done &&
        secondsSince(std::max(heard, asked)) > 0.1) {
      link.askRankZero();
      asked = std::chrono::steady_clock::now();
    }
    changed.wait_for(lock, secondsSince(heard) < 0.5 ? 200us : 20ms);
  }
}

void Saver::runWriter() {
  // Short steps end within this time, and the ranks then save a later state.
  constexpr double kSecondsForStep = 0.25;
  auto calm = std::chrono::steady_clock::now();
  int continuations = SignalWatch::continuations();
  bool hasAnsweredSignal = false;
  std::unique_lock<std::mutex> lock(mutex);
  while (!isEnding) {
    link.poll();
    if (isCheckpointDue) {
      writeCheckpointOrWarn();
      isCheckpointDue = false;
      changed.notify_all();
    }
    if (!isBeingKilled())
      calm = std::chrono::steady_clock::now();
    if (link.rescue() == Rescue::running) {
      writeUnasked();
      link.advance(Rescue::done);
    } else if (state && targets.hasLauncher &&
               continuations != SignalWatch::continuations()) {
      // Of mpirun's two seconds, one lies between SIGCONT and SIGTERM.
      continuations = SignalWatch::continuations();
      writeUnasked();
    } else if (state && !hasAnsweredSignal &&
               secondsSince(calm) > kSecondsForStep) {
      hasAnsweredSignal = true;
      writeUnasked();
    }
    changed.wait_for(lock, Failure::pollInterval);
  }
}

void Saver::read(int replica, const Tensor &tensor, Range chunk,
                 std::byte *out) {
  link.poll();
  snapshot.read(replica, tensor, chunk, out,
                [this](int rank, const Snapshot::Extent &extent) {
                  return link.fetch(rank, extent);
                });
  ++progress;
}

void Saver::advance() {
  link.poll();
  ++progress;
}

FileChecksum Saver::writeFileOf(SafetensorsWriter writer,
                                const SharedWriter::File &file,
                                const std::optional<ReplicaFile> &written) {
  // No rank has a part of an average, and a bucket's object has one writer.
  if (sharesFiles &&
      !isBucketLike(std::filesystem::path(file.path).parent_path()) &&
      std::none_of(
          file.entries.begin(), file.entries.end(),
          [](const FileEntry &entry) { return entry.replica == kAverage; })) {
    if (auto checksum = shared.write(file, link, [this] { advance(); }))
      return *checksum;
    sharesFiles = false;
  }
  auto readReplica = [&](int replica, const Tensor &tensor, Range chunk,
                         std::byte *out) {
    if (!written || !written->has(tensor))
      return read(replica, tensor, chunk, out);
    written->read(replica, tensor, chunk, out);
    advance();
  };
  writer.begin(file.path,
               file.isInDraft ? FileKind::unpublished : FileKind::own);
  std::vector<std::byte> buffer(kChunkBytes);
  for (auto [tensor, replica] : file.entries) {
    if (file.host.has(*tensor)) {
      file.host.write(*tensor, file.step,
                      [&](const std::byte *data, std::size_t bytes) {
                        writer.append(data, bytes);
                        advance();
                      });
      continue;
    }
    for (Range chunk : chunksOf(*tensor)) {
      if (replica == kAverage)
        readAverage(program, readReplica, *tensor, chunk, buffer.data());
      else
        read(replica, *tensor, chunk, buffer.data());
      writer.append(buffer.data(), chunk.size() * sizeOf(tensor->type));
    }
  }
  writer.commit(file.syncs);
  return {};
}

FileChecksum Saver::writeTensors(const std::vector<const Tensor *> &tensors,
                                 const HostState &host, const std::string &path,
                                 bool isUrgent, Purpose purpose,
                                 const std::optional<ReplicaFile> &written) {
  std::int64_t step = state.value_or(RunState()).step;
  SafetensorsWriter writer = announceTensors(program, tensors, "", host);
  writer.note(kStepNote, std::to_string(step));
  SharedWriter::File file{path,
                          writer.header(),
                          {},
                          host,
                          step,
                          isUrgent,
                          /*syncs=*/purpose == Purpose::result && !isUrgent,
                          /*isInDraft=*/purpose == Purpose::checkpoint};
  for (const Tensor *tensor : tensors)
    file.entries.push_back(
        {purpose == Purpose::result ? &averageOf(program, *tensor) : tensor,
         countSavedReplicas(program) > 1 ? kAverage : 0});
  return writeFileOf(std::move(writer), file, written);
}

FileChecksum Saver::writeReplicas(const std::string &path, bool isUrgent) {
  SafetensorsWriter writer = ReplicaFile::announce(program);
  const HostState nothing;
  SharedWriter::File file{path,
                          writer.header(),
                          {},
                          nothing,
                          /*step=*/0,
                          isUrgent,
                          /*syncs=*/false,
                          /*isInDraft=*/true};
  for (const Tensor *tensor : changingVariables(program))
    for (int replica = 0; replica < countReplicas(program); ++replica)
      file.entries.push_back({tensor, replica});
  return writeFileOf(std::move(writer), file, std::nullopt);
}

/// Gives a second folder the parameters of one, if they share a file system.
static void linkParameters(const std::string &from, const std::string &to) {
  std::string path = joinPath(from, kParametersFile), link = path + ".link";
  std::error_code ignored;
  std::filesystem::create_hard_link(path, link, ignored);
  std::filesystem::rename(link, joinPath(to, kParametersFile), ignored);
  std::filesystem::remove(link, ignored);
}

std::string Saver::writeCheckpoint(bool isUrgent) {
  if (!targets.store || !state)
    return "";
  CheckpointIndex index = targets.index;
  index.state = *state;
  auto write = [&](const std::string &folder, CheckpointIndex &of) {
    std::optional<ReplicaFile> replicas;
    if (of.hasReplicas()) {
      std::string path = joinPath(folder, kReplicasFile);
      of.files[kReplicasFile] = writeReplicas(path, isUrgent);
      replicas.emplace(program, path);
    }
    of.files[kParametersFile] =
        writeTensors(modelVariables(program, targets.host), targets.host,
                     joinPath(folder, kParametersFile), isUrgent,
                     Purpose::checkpoint, replicas);
    // There may be no time for the rest.
    if (isUrgent && !targets.folder.empty() && !hasAverages(program))
      linkParameters(folder, resultFolder.get());
    const HostState nothing,
        &host = targets.withOptimizer ? *targets.withOptimizer : nothing;
    of.files[kOptimizerFile] =
        writeTensors(optimizerVariables(program, host), host,
                     joinPath(folder, kOptimizerFile), isUrgent,
                     Purpose::checkpoint, replicas);
  };
  try {
    targets.store->add(index, isUrgent, write);
  } catch (const std::exception &error) {
    return "no checkpoint of step " + std::to_string(index.state.step) + ": " +
           error.what();
  }
  return "";
}

void Saver::writeCheckpointOrWarn() {
  if (std::string fault = writeCheckpoint(/*isUrgent=*/false); !fault.empty())
    std::fprintf(stderr,
                 "warning: %s; earlier checkpoints are intact and training "
                 "goes on\n",
                 fault.c_str());
}

std::string Saver::writeAll(bool isUrgent) {
  if (!state || state->step == savedStep)
    return "";
  std::int64_t step = state->step;
  // One target may be on a disk that has room.
  std::string faults = writeCheckpoint(isUrgent);
  try {
    if (!targets.folder.empty()) {
      makeFolder(resultFolder.get());
      std::string path = joinPath(resultFolder.get(), kParametersFile);
      writeTensors(modelVariables(program, targets.host), targets.host, path,
                   isUrgent, Purpose::result);
      if (isUrgent)
        syncFile(path);
    }
  } catch (const std::exception &error) {
    faults += (faults.empty() ? "" : "; ") + std::string(error.what());
  }
  if (faults.empty())
    savedStep = step;
  return faults;
}

void Saver::writeUnasked() {
  // Start values are no work, and must not replace an earlier result.
  if (!state || state->step <= std::max(savedStep, targets.index.state.step))
    return;
  if (std::string faults = writeAll(/*isUrgent=*/true); !faults.empty())
    std::fprintf(stderr, "warning: %s\n", faults.c_str());
  else
    std::fprintf(stderr, "note: saved the state after step %lld\n",
                 static_cast<long long>(savedStep));
}
