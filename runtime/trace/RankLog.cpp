//===- RankLog.cpp - What a rank is doing and has done -------- -*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Implements RankLog.h. Kernels cost an atomic addition each, collectives a
// lock; spans are recorded only when a trace was asked for.
//
//===----------------------------------------------------------------------===//

#include "trace/RankLog.h"

#include "base/ServerGroups.h"
#include "trace/CallCheck.h"

#include <algorithm>
#include <cinttypes>
#include <cstdio>
#include <cstring>
#include <ctime>
#include <set>

using namespace partita;

/// Spans of one stream that are kept at most; some 100 bytes each.
static constexpr std::size_t kMostSpans = 200000;

//===----------------------------------------------------------------------===//
// Texts
//===----------------------------------------------------------------------===//

const char *partita::textOf(Activity activity) {
  switch (activity) {
  case Activity::starting:
    return "starts";
  case Activity::computing:
    return "computes";
  case Activity::comm:
    return "waits for its communication";
  case Activity::device:
    return "waits for its GPU";
  case Activity::data:
    return "waits for data";
  case Activity::ranks:
    return "waits for the other ranks";
  case Activity::files:
    return "writes files";
  case Activity::connecting:
    return "connects";
  case Activity::done:
    return "is done";
  }
  return "";
}

bool partita::mayHang(Activity activity) {
  return activity == Activity::comm || activity == Activity::device ||
         activity == Activity::data || activity == Activity::ranks ||
         activity == Activity::connecting;
}

/// Copies as much as there is room for; other than printable ASCII, which names
/// of models may hold, becomes '?'.
template <std::size_t N> static void copyText(char (&to)[N], const char *from) {
  std::size_t length = std::strlen(from), i = 0;
  for (; i < length && i + 1 < N; ++i)
    to[i] = from[i] < ' ' || from[i] > '~' ? '?' : from[i];
  to[i] = 0;
  if (length >= N)
    std::memcpy(to + N - 4, "...", 4);
}

RankStatus partita::statusOf(int rank, int workers) {
  RankStatus status;
  status.rank = rank;
  status.server = rank < workers ? -1 : rank - workers;
  return status;
}

std::string StageBatch::text() const {
  return "stage " + std::to_string(stage) + ", micro-batch " +
         std::to_string(microBatch);
}

std::string RankStatus::name() const { return rankName(rank, server); }

std::string RankStatus::text() const {
  std::string text = name() + " " + textOf(activity);
  if (activity == Activity::connecting)
    text += std::string(" to ") + peers;
  if (checksLinks)
    text += " in the check of the links";
  if (*phase)
    text += std::string(" in ") + phase + " " + std::to_string(step);
  if (place.stage >= 0)
    text += ", " + place.text();
  if (*layer)
    text += std::string(", ") + section + " of '" + layer + "'";
  if (inCall && *messages) {
    text += std::string(begun ? ", in a transfer ("
                              : ", with a transfer queued (") +
            messages + ")";
  } else if (inCall) {
    text += begun ? ", in call " : ", with call ";
    if (index >= 0)
      text += std::to_string(index) + " ";
    text += std::string("'") + label + "' (";
    if (*callLayer)
      text += std::string("for '") + callLayer + "', ";
    if (callPlace.stage >= 0)
      text += callPlace.text() + ", ";
    text += std::string(kind) + " of " + std::to_string(count) + " " + type +
            ", " + std::to_string(bytes) + " bytes)";
    text += begun ? " with " : " queued, which needs ";
    text += peers;
  }
  return text + "; its last completed step is " + std::to_string(stepsDone);
}

//===----------------------------------------------------------------------===//
// The rank's own thread
//===----------------------------------------------------------------------===//

void RankLog::enter() {
  std::lock_guard<std::mutex> lock(clockMutex);
  hasClock = pthread_getcpuclockid(pthread_self(), &threadClock) == 0;
  movedAt = seenAt = Clock::now();
}

void RankLog::leave() {
  activity = Activity::done;
  std::lock_guard<std::mutex> lock(clockMutex);
  hasClock = false;
}

void RankLog::connectsTo(const std::vector<int> &ranks) {
  std::vector<int> others = ranks;
  std::erase(others, rank);
  std::lock_guard<std::mutex> lock(mutex);
  connected = others.empty() ? "nobody" : rankList(others);
}

void RankLog::beginStep(std::int64_t next) {
  Clock::time_point now = Clock::now();
  if (tracedSteps > 0 && openStep > 0) {
    Event event;
    event.kind = Span::Kind::step;
    event.prefix = "step ";
    event.isNumbered = true;
    event.step = openStep;
    event.begin = stepAt;
    event.end = now;
    add(steps, event);
  }
  openStep = next;
  stepAt = now;
}

void RankLog::beginPhase(const char *name, std::int64_t number) {
  phase = name;
  step = number;
  layerName = "";
  sectionName = "";
  activity = Activity::computing;
  progressed();
}

void RankLog::endPhase() { stage("", -1, -1); }

void RankLog::stage(const char *pass, int stage, std::int64_t microBatch) {
  layer("", "");
  closeStage();
  passName = pass;
  place = StageBatch{stage, static_cast<std::int32_t>(microBatch)};
  stageAt = layerAt;
}

void RankLog::closeStage() {
  Event event;
  event.place = place;
  if (tracedSteps == 0 || event.place.stage < 0)
    return;
  event.kind = Span::Kind::stage;
  event.name = passName;
  event.detail = " of " + event.place.text();
  event.step = step;
  event.begin = stageAt;
  event.end = layerAt;
  add(stages, event);
}

void RankLog::layer(const char *name, const char *section) {
  closeLayer();
  layerName = name;
  sectionName = section;
  layerAt = Clock::now();
  progressed();
}

void RankLog::closeLayer() {
  const char *name = layerName;
  if (tracedSteps == 0 || !*name)
    return;
  Event event;
  event.kind = Span::Kind::layer;
  event.name = event.layer = name;
  event.section = sectionName;
  event.place = place;
  event.step = step;
  event.begin = layerAt;
  event.end = Clock::now();
  add(layers, event);
}

//===----------------------------------------------------------------------===//
// Collectives
//===----------------------------------------------------------------------===//

static int rankInJob(const Communicator &group, int member) {
  return group.members().empty() ? member : group.members()[member];
}

/// Returns "sends 'fc1' of stage 0, micro-batch 3 to rank 1; receives ...",
/// with a clause for each channel.
static std::string describeMessages(const Communicator &group,
                                    const PeerMessages &messages) {
  std::string text;
  for (auto next = messages.begin(); next != messages.end();) {
    const PeerMessage &first = *next;
    std::set<int> peers;
    for (; next != messages.end() && next->channel == first.channel &&
           next->isSend == first.isSend;
         ++next)
      peers.insert(rankInJob(group, next->peer));
    text += std::string(text.empty() ? "" : "; ") +
            (first.isSend ? "sends " : "receives ");
    text += first.channel < 0 ? first.label
                              : "'" + printable(first.label, 48) + "'";
    if (first.stage >= 0)
      text += (first.isSend ? " of " : " for ") +
              StageBatch{first.stage, std::int32_t(first.microBatch)}.text();
    else if (first.channel >= 0)
      text += " for the update";
    text += (first.isSend ? " to " : " from ") +
            rankList({peers.begin(), peers.end()});
  }
  return text;
}

/// The other ranks that a call needs.
static std::string peersOf(const Communicator &group, const IssuedCall &call,
                           int workers) {
  std::vector<int> peers, servers;
  for (int member = 0; member < group.size(); ++member) {
    bool needed = !call.awaited || (*call.awaited)[member] > 0 ||
                  (*call.parts)[member] > 0;
    if (call.messages)
      needed = std::any_of(
          call.messages->begin(), call.messages->end(),
          [&](const PeerMessage &each) { return each.peer == member; });
    if (member == group.rank() || !needed)
      continue;
    int peer = rankInJob(group, member);
    (peer < workers ? peers : servers).push_back(peer);
  }
  std::string text = peers.empty() ? "" : rankList(peers);
  if (!servers.empty())
    text += (text.empty() ? "" : " and ") + std::string("servers at ") +
            rankList(servers);
  return text.empty() ? "nobody" : text;
}

RankLog::Record *RankLog::find(std::int64_t number) {
  auto age = static_cast<std::size_t>(nextNumber - number);
  return age - 1 < records.size() ? &records[records.size() - age] : nullptr;
}

std::int64_t RankLog::issued(const Communicator &group,
                             const IssuedCall &call) {
  std::string peers = peersOf(group, call, workers);
  std::string messages =
      call.messages ? describeMessages(group, *call.messages) : "";
  std::int64_t number;
  {
    std::lock_guard<std::mutex> lock(mutex);
    number = nextNumber++;
    while (records.size() >= kMostSpans ||
           (records.size() >= kCalls && records.front().state == State::done))
      records.pop_front();
    Record &record = records.emplace_back();
    record.site = call.site;
    record.kind = call.kind;
    record.type = call.type;
    record.count = call.count;
    record.phase = phase;
    record.section = sectionName;
    record.step = step;
    record.layer = layerName;
    // A transfer stands between passes, and its messages name their own.
    if (!call.messages)
      record.place = place;
    record.peers = std::move(peers);
    record.messages = std::move(messages);
    record.issuedAt = Clock::now();
  }
  if (checks)
    checks->issued(number, group, call);
  progressed();
  return number;
}

void RankLog::started(std::int64_t number) {
  {
    std::lock_guard<std::mutex> lock(mutex);
    if (Record *record = find(number)) {
      record->state = State::begun;
      record->begunAt = Clock::now();
    }
  }
  if (checks)
    checks->compare(number);
}

void RankLog::finished(std::int64_t number, std::int64_t bytesSent,
                       const DeviceTimes *times) {
  Clock::time_point end = times ? times->end : Clock::now();
  Event event;
  {
    std::lock_guard<std::mutex> lock(mutex);
    // Null when more calls were issued meanwhile than are kept.
    Record *record = find(number);
    if (!record)
      return progressed();
    record->state = State::done;
    record->doneAt = end;
    if (times)
      record->begunAt = times->begin;
    record->bytesSent = bytesSent;
    lastDone = record->site.label;
    event.kind = Span::Kind::call;
    event.onComm = true;
    event.name = *record->site.label ? record->site.label : record->kind;
    event.layer = record->site.layer;
    event.section = record->section;
    event.step = record->step;
    event.begin = record->begunAt;
    event.end = end;
    event.callKind = record->kind;
    event.index = record->site.index;
    event.bytes = bytesSent;
    event.place = record->place;
    if (tracedSteps > 0 && !record->messages.empty())
      event.detail = ": " + record->messages;
  }
  if (tracedSteps > 0)
    add(laneOf(StreamRole::comm).events, event);
  progressed();
}

//===----------------------------------------------------------------------===//
// Kernels and waits
//===----------------------------------------------------------------------===//

void RankLog::kernelBegan(StreamRole role, const char *name,
                          std::int64_t ofStep) {
  if (tracedSteps == 0)
    return;
  laneOf(role).kernel = name;
  laneOf(role).kernelStep = ofStep;
  laneOf(role).kernelAt = Clock::now();
}

void RankLog::kernelEnded(StreamRole role) {
  progressed();
  if (tracedSteps == 0)
    return;
  Lane &lane = laneOf(role);
  Event event;
  event.onComm = role == StreamRole::comm;
  event.name = lane.kernel;
  if (role == StreamRole::compute) {
    event.layer = layerName;
    event.section = sectionName;
  }
  event.step = lane.kernelStep;
  event.begin = lane.kernelAt;
  event.end = Clock::now();
  add(lane.events, event);
}

void RankLog::waitBegan(StreamRole role) {
  laneOf(role).waitAt = Clock::now();
  if (role == StreamRole::compute)
    hostWaitBegan();
}

void RankLog::waitEnded(StreamRole role) {
  if (role == StreamRole::compute)
    hostWaitEnded();
  addWait(role, laneOf(role).waitAt, Clock::now());
}

void RankLog::waited(StreamRole role, const DeviceTimes &times) {
  addWait(role, times.begin, times.end);
}

void RankLog::hostWaitBegan() {
  if (waits++ == 0)
    beforeWait = activity.exchange(Activity::comm);
  progressed();
}

void RankLog::hostWaitEnded() {
  if (--waits == 0)
    activity = beforeWait;
  progressed();
}

void RankLog::prefetched(std::int64_t bytes, const DeviceTimes &times) {
  if (tracedSteps == 0)
    return;
  Event event;
  event.kind = Span::Kind::copy;
  event.step = step;
  event.prefix = "samples of step ";
  event.isNumbered = true;
  event.begin = times.begin;
  event.end = times.end;
  event.bytes = bytes;
  add(copies, event);
}

void RankLog::copied(bool isUpload, std::int64_t ofStep, std::int64_t bytes,
                     const DeviceTimes &times) {
  Event event;
  event.kind = isUpload ? Span::Kind::upload : Span::Kind::download;
  event.name = isUpload ? "upload" : "download";
  event.step = ofStep;
  event.begin = times.begin;
  event.end = times.end;
  event.bytes = bytes;
  add(copies, event);
}

void RankLog::addWait(StreamRole role, Clock::time_point begin,
                      Clock::time_point end) {
  if (tracedSteps == 0)
    return;
  Event event;
  event.onComm = role == StreamRole::comm;
  event.kind = event.onComm ? Span::Kind::commWait : Span::Kind::wait;
  event.step = step;
  event.begin = begin;
  event.end = end;
  event.name = "wait";
  if (role == StreamRole::compute) {
    event.place = place;
    event.layer = layerName;
    event.section = sectionName;
    // What was done last is what has let it go on.
    std::lock_guard<std::mutex> lock(mutex);
    if (*lastDone) {
      event.prefix = "wait for ";
      event.name = lastDone;
    }
  }
  add(laneOf(role).events, event);
}

//===----------------------------------------------------------------------===//
// The trace
//===----------------------------------------------------------------------===//

void RankLog::trace(std::int64_t steps) { tracedSteps = steps; }

void RankLog::add(std::deque<Event> &events, const Event &event) {
  std::int64_t oldest = event.step - tracedSteps + 1;
  while (!events.empty() && events.front().step < oldest)
    events.pop_front();
  if (events.size() >= kMostSpans) {
    ++lanes[event.onComm].dropped;
    events.pop_front();
  }
  events.push_back(event);
}

Span RankLog::spanOf(const Event &event) {
  auto seconds = [](Clock::time_point time) {
    return std::chrono::duration<double>(time.time_since_epoch()).count();
  };
  Span span;
  span.kind = event.kind;
  span.onComm = event.onComm;
  span.name = std::string(event.prefix) +
              (event.isNumbered ? std::to_string(event.step) : event.name) +
              event.detail;
  span.layer = event.layer;
  span.section = event.section;
  span.step = event.step;
  span.begin = seconds(event.begin);
  span.end = seconds(event.end);
  span.callKind = event.callKind;
  span.index = event.index;
  span.bytes = event.bytes;
  span.stage = event.place.stage;
  span.microBatch = event.place.microBatch;
  return span;
}

Timeline RankLog::timeline() const {
  Timeline timeline;
  timeline.rank = rank;
  timeline.server = rank < workers ? -1 : rank - workers;
  // A stream that had nothing to do in the last steps still has older spans.
  std::int64_t oldest = step - tracedSteps + 1;
  for (const std::deque<Event> *events :
       {&steps, &stages, &layers, &copies, &lanes[0].events, &lanes[1].events})
    for (const Event &event : *events)
      if (event.step >= oldest)
        timeline.spans.push_back(spanOf(event));
  timeline.dropped = lanes[0].dropped + lanes[1].dropped;
  return timeline;
}

//===----------------------------------------------------------------------===//
// For the watchdog
//===----------------------------------------------------------------------===//

RankStatus RankLog::status() {
  // Where CPU time is progress: a kernel may take long.
  constexpr double kBusyShare = 0.02;
  RankStatus status = statusOf(rank, workers);
  Clock::time_point now = Clock::now();
  status.activity = activity;
  {
    std::lock_guard<std::mutex> lock(clockMutex);
    double used = seenSeconds;
    timespec time{};
    if (hasClock && clock_gettime(threadClock, &time) == 0)
      used = double(time.tv_sec) + 1e-9 * double(time.tv_nsec);
    double elapsed = std::chrono::duration<double>(now - seenAt).count();
    std::uint64_t reached = progress.load(std::memory_order_relaxed);
    bool isBusy =
        !mayHang(status.activity) && used - seenSeconds > kBusyShare * elapsed;
    if (reached != seenProgress || isBusy ||
        status.activity == Activity::files || status.activity == Activity::done)
      movedAt = now;
    seenProgress = reached;
    seenSeconds = used;
    seenAt = now;
    status.quiet = std::chrono::duration<double>(now - movedAt).count();
  }
  status.step = step;
  status.stepsDone = stepsDone;
  status.checksLinks = checksLinks;
  status.place = place;
  copyText(status.phase, phase);
  copyText(status.section, sectionName);
  copyText(status.layer, layerName);
  std::lock_guard<std::mutex> lock(mutex);
  if (status.activity == Activity::connecting)
    copyText(status.peers, connected.c_str());
  auto current =
      std::find_if(records.begin(), records.end(), [](const Record &record) {
        return record.state != State::done;
      });
  if (current == records.end())
    return status;
  status.inCall = 1;
  status.begun = current->state == State::begun;
  status.index = current->site.index;
  status.count = current->count;
  status.bytes =
      current->count * static_cast<std::int64_t>(sizeOf(current->type));
  copyText(status.kind, current->kind);
  copyText(status.type, nameOf(current->type));
  copyText(status.label, current->site.label);
  copyText(status.callLayer, current->site.layer);
  copyText(status.peers, current->peers.c_str());
  copyText(status.messages, current->messages.c_str());
  status.callPlace = current->place;
  return status;
}

void RankLog::restartClock() {
  std::lock_guard<std::mutex> lock(clockMutex);
  movedAt = seenAt = Clock::now();
}

std::string RankLog::callList() const {
  std::lock_guard<std::mutex> lock(mutex);
  if (nextNumber == 0)
    return "";
  std::string text =
      "rank " + std::to_string(rank) + (rank < workers ? "" : ", a server") +
      ": the last " +
      std::to_string(std::min<std::int64_t>(nextNumber, kCalls)) + " of " +
      std::to_string(nextNumber) +
      " collectives, oldest first; times in seconds before this "
      "was written\n"
      "step phase    call state     issued    begun     done  "
      "kind, elements, type, with; label, layer\n";
  Clock::time_point now = Clock::now();
  auto ago = [&](char (&to)[16], bool known, Clock::time_point time) {
    if (known)
      std::snprintf(to, sizeof(to), "%8.3f",
                    std::chrono::duration<double>(now - time).count());
    else
      std::snprintf(to, sizeof(to), "%8s", "-");
  };
  for (std::size_t i = records.size() - std::min(records.size(), kCalls);
       i < records.size(); ++i) {
    const Record &record = records[i];
    char issued[16], begun[16], done[16], line[160];
    ago(issued, true, record.issuedAt);
    ago(begun, record.state != State::issued, record.begunAt);
    ago(done, record.state == State::done, record.doneAt);
    static const char *const states[] = {"issued", "begun", "done"};
    std::snprintf(line, sizeof(line), "%4" PRId64 " %-8s %4d %-6s %s %s %s  ",
                  record.step, *record.section ? record.section : record.phase,
                  record.site.index, states[static_cast<int>(record.state)],
                  issued, begun, done);
    text += std::string(line) + record.kind + ", " +
            std::to_string(record.count) + ", " + nameOf(record.type) +
            ", with " + record.peers + "; '" +
            printable(record.site.label, 200) + "'";
    if (*record.site.layer)
      text += ", '" + printable(record.site.layer, 200) + "'";
    if (record.place.stage >= 0)
      text += ", " + record.place.text();
    if (!record.messages.empty())
      text += ": " + record.messages;
    text += "\n";
  }
  return text;
}
