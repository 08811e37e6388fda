//===- SnapshotLink.cpp - Snapshots across ranks --------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "checkpoint/SnapshotLink.h"

#include "base/Clock.h"

#include <cstring>
#include <deque>
#include <thread>

using namespace partita;

namespace {

class ThreadBeacon final : public Beacon {
public:
  struct Mailbox {
    std::mutex mutex;
    std::deque<std::pair<int, std::string>> messages;
  };

  ThreadBeacon(std::shared_ptr<std::vector<Mailbox>> boxes, int self)
      : boxes(std::move(boxes)), self(self) {}

  void send(int rank, const void *data, std::size_t bytes) override {
    Mailbox &box = (*boxes)[rank];
    std::lock_guard<std::mutex> lock(box.mutex);
    box.messages.emplace_back(
        self, std::string(static_cast<const char *>(data), bytes));
  }

  int receive(void *data, std::size_t bytes) override {
    Mailbox &box = (*boxes)[self];
    std::lock_guard<std::mutex> lock(box.mutex);
    if (box.messages.empty())
      return -1;
    int sender = box.messages.front().first;
    box.messages.front().second.copy(static_cast<char *>(data), bytes);
    box.messages.pop_front();
    return sender;
  }

private:
  std::shared_ptr<std::vector<Mailbox>> boxes;
  int self;
};

} // namespace

std::vector<std::unique_ptr<Beacon>> partita::makeThreadBeacons(int ranks) {
  auto boxes = std::make_shared<std::vector<ThreadBeacon::Mailbox>>(ranks);
  std::vector<std::unique_ptr<Beacon>> beacons(ranks);
  for (int rank = 0; rank < ranks; ++rank)
    beacons[rank] = std::make_unique<ThreadBeacon>(boxes, rank);
  return beacons;
}

SnapshotLink::SnapshotLink(const Snapshot &snapshot, Beacon &beacon, Obey obey)
    : snapshot(snapshot), beacon(beacon),
      message(sizeof(Header) + (snapshot.isSharded() ? kChunkBytes : 0)),
      obey(std::move(obey)) {}

void SnapshotLink::advance(Rescue to) {
  Rescue from = stage;
  while (from < to && !stage.compare_exchange_weak(from, to)) {
  }
}

void SnapshotLink::askRankZero() { send(0, Kind::askStage); }

void SnapshotLink::send(int rank, Kind kind, const Snapshot::Extent &extent) {
  Header header{kind, requested, extent, stage};
  if (kind != Kind::data)
    return beacon.send(rank, &header, sizeof(header));
  std::memcpy(message.data(), &header, sizeof(header));
  std::memcpy(&message[sizeof(header)], snapshot.find(extent), extent.bytes);
  beacon.send(rank, message.data(), sizeof(header) + extent.bytes);
}

void SnapshotLink::sendText(int rank, Kind kind, const std::string &text) {
  Header header{kind, ordered, {0, 0, std::int64_t(text.size())}, stage};
  std::string bytes(reinterpret_cast<const char *>(&header), sizeof(header));
  bytes += text;
  beacon.send(rank, bytes.data(), bytes.size());
}

void SnapshotLink::handleOrder(int sender, const Header &header) {
  constexpr double kSecondsBetweenSigns = 0.3;
  std::string text(reinterpret_cast<const char *>(message.data()) +
                       sizeof(Header),
                   header.extent.bytes);
  if (header.kind != Kind::order) {
    if (header.number != ordered)
      return;
    Progress &worker = workers[sender];
    worker.heard = std::chrono::steady_clock::now();
    worker.hasBegun = true;
    if (header.kind == Kind::answer)
      worker.answer = text;
    return;
  }
  if (header.number > ordered) {
    ordered = header.number;
    auto told = std::chrono::steady_clock::now();
    sendText(sender, Kind::busy, "");
    latestText = obey(text, [&] {
      if (secondsSince(told) < kSecondsBetweenSigns)
        return;
      sendText(sender, Kind::busy, "");
      told = std::chrono::steady_clock::now();
    });
  }
  sendText(sender, Kind::answer, latestText);
}

void SnapshotLink::give(std::string text) {
  ++ordered;
  latestText = std::move(text);
  workers.clear();
  for (int rank : snapshot.otherKeepers()) {
    workers[rank] = {};
    sendText(rank, Kind::order, latestText);
  }
}

static Error silenceOf(int rank) {
  return Error("rank " + std::to_string(rank) +
               " holds a shard and does not answer");
}

std::map<int, std::string>
SnapshotLink::collect(const std::function<void()> &meanwhile) {
  for (auto &[rank, worker] : workers)
    worker.heard = std::chrono::steady_clock::now();
  std::map<int, std::string> answers;
  while (answers.size() < workers.size()) {
    if (!poll())
      std::this_thread::sleep_for(std::chrono::microseconds(500));
    meanwhile();
    for (auto &[rank, worker] : workers) {
      // After a failure a silent rank is likely its cause, but one that has
      // begun may be waiting for its disk.
      double limit = stage == Rescue::none ? 60 : worker.hasBegun ? 20 : 3;
      if (worker.answer) {
        answers[rank] = *worker.answer;
      } else if (secondsSince(worker.heard) > limit) {
        throw silenceOf(rank);
      } else if (secondsSince(std::max(worker.heard, worker.asked)) > 0.5) {
        sendText(rank, Kind::order, latestText);
        worker.asked = std::chrono::steady_clock::now();
      }
    }
  }
  return answers;
}

bool SnapshotLink::poll() {
  bool hasHeard = false;
  for (int sender;
       (sender = beacon.receive(message.data(), message.size())) >= 0;) {
    hasHeard = true;
    Header header{};
    std::memcpy(&header, message.data(), sizeof(header));
    switch (header.kind) {
    case Kind::request:
      requested = header.number;
      send(sender, Kind::data, header.extent);
      break;
    case Kind::data:
      // The bytes stay in `message` for fetch.
      answered = header.number;
      return true;
    case Kind::askStage:
      advance(Rescue::running);
      send(sender, Kind::tellStage);
      break;
    case Kind::tellStage:
      advance(header.stage);
      break;
    case Kind::order:
    case Kind::busy:
    case Kind::answer:
      handleOrder(sender, header);
      break;
    }
  }
  return hasHeard;
}

const std::byte *SnapshotLink::fetch(int rank, const Snapshot::Extent &extent) {
  constexpr double kSecondsPerAttempt = 3;
  ++requested;
  // After a failure, a silent rank is likely its cause.
  for (int attempt = 0; attempt < (stage == Rescue::none ? 20 : 1); ++attempt) {
    send(rank, Kind::request, extent);
    auto start = std::chrono::steady_clock::now();
    while (secondsSince(start) < kSecondsPerAttempt) {
      if (!poll())
        std::this_thread::sleep_for(std::chrono::microseconds(100));
      if (answered == requested)
        return &message[sizeof(Header)];
    }
  }
  throw silenceOf(rank);
}
