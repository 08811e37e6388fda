//===- Vote.cpp - What all ranks decide alike -----------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "train/job/Vote.h"

#include "base/Signals.h"
#include "comm/relay/Sites.h"
#include "device/stream/AtOnceStream.h"
#include "device/stream/Turn.h"

#include <condition_variable>
#include <numeric>
#include <thread>

using namespace partita;

std::string partita::concatenateTexts(World &world, const std::string &mine) {
  std::string all;
  for (const std::vector<std::byte> &each :
       world.gather(mine.data(), mine.size()))
    all.append(reinterpret_cast<const char *>(each.data()), each.size());
  return all;
}

void Fault::note(std::int64_t at, Kind kind, const std::string &text) {
  if (at < step)
    *this = {at, {}};
  if (at == step && texts[kind].empty())
    texts[kind] = text;
}

void Fault::note(std::int64_t at, const CausedError &error) {
  bool isFirst = at < step || (at == step && texts[file].empty());
  note(at, file, error.what());
  if (isFirst)
    causeOfFile = error.cause;
}

Cause Fault::cause() const {
  if (!texts[file].empty())
    return causeOfFile;
  return texts[assumption].empty() ? Cause::nonFinite : Cause::assumption;
}

static std::vector<int> ranksOf(const World &world) {
  std::vector<int> ranks(static_cast<std::size_t>(world.size));
  std::iota(ranks.begin(), ranks.end(), 0);
  return ranks;
}

Vote::Vote(World &world)
    : world(world), everybody(world.communicator(ranksOf(world))) {}

std::optional<StepFigures> Vote::takeFigures() {
  std::lock_guard<std::mutex> lock(mutex);
  if (figures.empty())
    return std::nullopt;
  StepFigures oldest = figures.front();
  figures.pop_front();
  return oldest;
}

int Vote::agree(Fault &fault) {
  std::int64_t ballot[] = {SignalWatch::pending(), -fault.step};
  world.maximum(ballot, std::size(ballot));
  fault.note(-ballot[1], Fault::file, "");
  if (fault) {
    // The cause has to come from the same rank as the text that it belongs to.
    std::string cause(!fault.texts[Fault::file].empty(),
                      char(fault.causeOfFile));
    cause = agreeOnText(world, cause);
    fault.causeOfFile = cause.empty() ? Cause::other : Cause(cause.front());
    for (std::string &text : fault.texts)
      text = agreeOnText(world, text);
  }
  return static_cast<int>(ballot[0]);
}

namespace {

class LockstepVote final : public Vote {
public:
  LockstepVote(Rank &rank, World &world)
      : Vote(world), rank(rank),
        isImmediate(rank.device.kind() == Device::Kind::cuda &&
                    !rank.comm.isThread()),
        counted(rank.device) {
    everybody->observeBy(rank.observer, ranksOf(world));
  }

  StopRequest endStep(std::int64_t /*step*/, const StepFigures &own) override {
    // The step itself has made the figures equal on all workers.
    figures.push_back(own);
    if (!isImmediate)
      rank.compute.wait(counted);
    return static_cast<StopRequest>(std::exchange(ballot, 0));
  }

  void cast(StopRequest request) override {
    static constexpr CallSite site{"signals", "(runtime)", -1};
    ballot = static_cast<std::int64_t>(request);
    if (world.size == 1)
      return;
    everybody->allReduce(rank.comm, &ballot, 1, Reduction::max, site);
    if (isImmediate)
      return;
    rank.comm.record(counted);
    rank.comm.postpone();
  }

  StopRequest peek(std::int64_t /*step*/) override {
    return static_cast<StopRequest>(ballot);
  }

private:
  Rank &rank;
  /// True if `cast` returns with the result, because a GPU's stream leaves host
  /// memory to the rank's own thread.
  const bool isImmediate;
  Event counted;
  std::int64_t ballot = 0;
};

class BackgroundVote final : public Vote {
public:
  BackgroundVote(Device &device, World &world, int replicas, Failure &failure,
                 double share)
      : Vote(world), device(device), replicas(replicas), failure(failure),
        share(share) {
    if (auto *sites = dynamic_cast<Sites *>(&world))
      neighbours = world.communicator(sites->neighbours);
  }
  ~BackgroundVote() override { finish(); }

  StopRequest endStep(std::int64_t step, const StepFigures &own) override;
  void cast(StopRequest request) override;
  StopRequest peek(std::int64_t step) override;
  /// Also forgets the requests. Nothing is sent until the next step ends.
  void drain() override;
  void finish() noexcept override;

private:
  using Lock = std::unique_lock<std::mutex>;

  static constexpr std::chrono::milliseconds kInterval{100};
  /// A meeting covers at most so many steps. Threads show each other copies of
  /// so few figures, which outlive a rank that fails.
  static constexpr std::int64_t kMostSteps = 512;

  /// Returns what holds after `step`, which nobody can appoint from now on.
  StopRequest look(Lock &lock, std::int64_t step);
  void serve();
  void addUp(Lock &lock, std::int64_t steps);
  void appoint(Lock &lock, StopRequest request);
  /// Reduces over all ranks, and gives up the lock meanwhile.
  template <typename T>
  void reduce(Lock &lock, T *values, std::int64_t count, Reduction reduction);

  Device &device;
  const int replicas;
  Failure &failure;
  const double share;
  /// This group has the ranks of this site, until it takes the place of
  /// everybody.
  std::unique_ptr<Communicator> neighbours;

  std::condition_variable changed;
  std::deque<StepFigures> handedIn;
  StopRequest requested = StopRequest::none, agreed = StopRequest::none;
  /// This rank looks next after the first step; `agreed` holds after the
  /// second.
  std::int64_t nextLook = 0, appointment = 0;
  bool isAppointing = false, isDraining = false;
  std::thread thread;
};

} // namespace

StopRequest BackgroundVote::endStep(std::int64_t step, const StepFigures &own) {
  Lock lock(mutex);
  handedIn.push_back(own);
  if (!thread.joinable())
    thread = std::thread(&BackgroundVote::serve, this);
  return look(lock, step);
}

StopRequest BackgroundVote::peek(std::int64_t step) {
  Lock lock(mutex);
  return look(lock, step);
}

StopRequest BackgroundVote::look(Lock &lock, std::int64_t step) {
  // This waits for one message, and only when a stop is coming.
  changed.wait(lock, [this] { return !isAppointing; });
  nextLook = step + 1;
  return appointment == step ? agreed : StopRequest::none;
}

void BackgroundVote::cast(StopRequest request) {
  Lock lock(mutex);
  requested = std::max(requested, request);
}

void BackgroundVote::drain() {
  finish();
  failure.check();
  requested = agreed = StopRequest::none;
  isDraining = false;
}

void BackgroundVote::finish() noexcept {
  {
    Lock lock(mutex);
    isDraining = true;
  }
  changed.notify_all();
  if (thread.joinable())
    thread.join();
}

template <typename T>
void BackgroundVote::reduce(Lock &lock, T *values, std::int64_t count,
                            Reduction reduction) {
  AtOnceStream stream(device);
  lock.unlock();
  failure.check();
  std::vector<T> own(values, values + count);
  std::int64_t isLost = 0;
  try {
    everybody->allReduce(stream, values, count, reduction);
  } catch (const SitesLost &) {
    isLost = 1;
  }
  if (neighbours)
    neighbours->allReduce(stream, &isLost, 1, Reduction::max);
  if (isLost) {
    everybody = std::move(neighbours);
    std::copy(own.begin(), own.end(), values);
    everybody->allReduce(stream, values, count, reduction);
    cast(StopRequest::end);
  }
  lock.lock();
}

void BackgroundVote::serve() {
  // The rank computes meanwhile, so waits for messages must not spin for long.
  Turn turn;
  Turn::mine = &turn;
  try {
    Lock lock(mutex);
    for (std::int64_t steps = 0, goesOn = 1; goesOn;) {
      if (steps < kMostSteps)
        changed.wait_for(lock, kInterval, [this] { return isDraining; });
      auto waiting = std::int64_t(handedIn.size());
      std::int64_t ballot[] = {-std::min(waiting, kMostSteps),
                               static_cast<std::int64_t>(requested),
                               !isDraining || waiting > kMostSteps};
      reduce(lock, ballot, std::size(ballot), Reduction::max);
      steps = -ballot[0];
      goesOn = ballot[2];
      if (auto request = static_cast<StopRequest>(ballot[1]);
          request != StopRequest::none && agreed == StopRequest::none)
        appoint(lock, request);
      addUp(lock, steps);
    }
  } catch (const std::exception &error) {
    // This is dropped if another rank has failed first.
    failure.raise(world.rank, error.what());
    Lock lock(mutex);
    isAppointing = false;
    changed.notify_all();
  }
  Turn::mine = nullptr;
}

void BackgroundVote::addUp(Lock &lock, std::int64_t steps) {
  std::vector<double> values;
  for (; steps > 0; --steps, handedIn.pop_front()) {
    auto [loss, gradientNorm, faults] = handedIn.front();
    values.insert(values.end(), {loss, gradientNorm, faults});
  }
  reduce(lock, values.data(), std::int64_t(values.size()), Reduction::sum);
  // Replicas have equally many ranks, which agree on these figures, and the
  // loss of the global batch is the sum of the replicas' losses.
  double copies = double(world.size) / replicas;
  // A site that is left alone reports the loss of its own samples.
  if (everybody->size() < world.size) {
    copies = share;
    reduce(lock, &copies, 1, Reduction::sum);
  }
  for (std::size_t at = 0; at < values.size(); at += 3)
    figures.push_back({values[at] / copies, values[at + 1] / everybody->size(),
                       values[at + 2]});
}

void BackgroundVote::appoint(Lock &lock, StopRequest request) {
  isAppointing = true;
  std::int64_t step = nextLook;
  reduce(lock, &step, 1, Reduction::max);
  appointment = step;
  agreed = request;
  isAppointing = false;
  changed.notify_all();
}

std::unique_ptr<Vote> partita::makeLockstepVote(Rank &rank, World &world) {
  return std::make_unique<LockstepVote>(rank, world);
}

std::unique_ptr<Vote> partita::makeBackgroundVote(Device &device, World &world,
                                                  int replicas,
                                                  Failure &failure,
                                                  double share) {
  return std::make_unique<BackgroundVote>(device, world, replicas, failure,
                                          share);
}
