//===- Endpoint.cpp - A rank's end of the relay ---------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "comm/relay/Endpoint.h"

#include "base/Clock.h"

#include <algorithm>
#include <filesystem>
#include <sys/eventfd.h>

namespace partita::relay {

/// This is twice the window of an ssh channel, since a flow passes two.
static constexpr std::size_t kWindow = 4 << 20;
static constexpr std::size_t kMostFlowsOfPeer = 1024, kMostDatagramsOfPeer = 16;
static constexpr int kTickMilliseconds = 250;

Endpoint::Endpoint(std::string socket, int rank, int size,
                   const Failure &failure)
    : socket(std::move(socket)), rank(rank), size(size), failure(failure),
      wakeUp(eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK)),
      thread([this] { serve(); }) {}

Endpoint::~Endpoint() {
  Lock lock(mutex);
  for (auto &[key, flow] : flows)
    giveCredit(key, flow.incoming);
  wake();
  changed.wait_for(lock, std::chrono::seconds(5), [this] {
    return isSevered || isAbandoned ||
           (stream && stream->unsentBytes() == 0 &&
            std::all_of(flows.begin(), flows.end(), [](const auto &each) {
              return each.second.outgoing.bytes.size() == 0;
            }));
  });
  isEnding = true;
  lock.unlock();
  wake();
  thread.join();
}

void Endpoint::wake() const { eventfd_write(wakeUp.get(), 1); }

void Endpoint::put(Header::Kind kind, Key key, std::uint64_t offset,
                   std::uint16_t attempt, std::string_view payload) {
  if (stream)
    stream->put({{kind, attempt, /*bytes=*/0, std::uint16_t(rank),
                  std::uint16_t(key.first), key.second, offset},
                 payload});
}

std::uint64_t Endpoint::post(bool sends, int peer, std::uint32_t number,
                             void *data, std::size_t bytes) {
  Lock lock(mutex);
  openTickets.insert(++numTickets);
  if (isAbandoned)
    return numTickets;
  Flow &flow = flows[{peer, number}];
  (sends ? flow.outgoing : flow.incoming)
      .posted.push_back({numTickets, static_cast<char *>(data), bytes});
  advance({peer, number}, flow);
  if (stream && stream->unsentBytes() > 0)
    wake();
  return numTickets;
}

void Endpoint::await(const std::vector<std::uint64_t> &tickets,
                     const std::function<void()> &moved) {
  Lock lock(mutex);
  std::uint64_t seen = movedBytes;
  for (std::uint64_t ticket : tickets)
    while (openTickets.count(ticket) > 0) {
      if (isSevered || failure.raised()) {
        isAbandoned = true;
        flows.clear();
        failure.check();
        throw SitesLost();
      }
      changed.wait_for(lock, Failure::pollInterval);
      if (std::exchange(seen, movedBytes) != movedBytes)
        moved();
    }
}

void Endpoint::sendDatagram(int peer, std::uint32_t flow,
                            std::string_view bytes) {
  if (bytes.size() > kMostPayload)
    throw Error("a replica's state cannot be fetched from another site");
  Lock lock(mutex);
  put(Header::datagram, {peer, flow}, /*offset=*/0, /*attempt=*/0, bytes);
  wake();
}

int Endpoint::receiveDatagram(std::uint32_t flow, void *data,
                              std::size_t bytes) {
  Lock lock(mutex);
  auto &waiting = datagrams[flow];
  if (waiting.empty())
    return -1;
  int sender = waiting.front().first;
  waiting.front().second.copy(static_cast<char *>(data), bytes);
  waiting.pop_front();
  return sender;
}

bool Endpoint::isCutOff() {
  Lock lock(mutex);
  return isSevered || secondsSince(lastConnected) > 1;
}

bool Endpoint::hasGivenUp() {
  Lock lock(mutex);
  return isAbandoned;
}

void Endpoint::sever() {
  Lock lock(mutex);
  isSevered = true;
  put(Header::severed, {});
  if (stream)
    stream->flush();
  wake();
}

void Endpoint::consume(Window &window, std::size_t bytes) {
  Buffer &buffer = window.posted.front();
  buffer.data += bytes;
  buffer.bytes -= bytes;
  movedBytes += bytes;
  if (buffer.bytes > 0)
    return;
  openTickets.erase(buffer.ticket);
  window.posted.pop_front();
  changed.notify_all();
}

void Endpoint::giveCredit(Key key, Window &incoming) {
  incoming.told = incoming.first;
  put(Header::credit, key, incoming.first);
}

void Endpoint::advance(Key key, Flow &flow) {
  Window &in = flow.incoming, &out = flow.outgoing;
  while (!in.posted.empty() && in.bytes.size() > 0) {
    std::size_t count =
        in.bytes.view().copy(in.posted.front().data, in.posted.front().bytes);
    in.bytes.drop(count);
    in.first += count;
    consume(in, count);
  }
  if (in.first - in.told >= kWindow / 8)
    giveCredit(key, in);
  while (!out.posted.empty() && out.bytes.size() < kWindow) {
    std::size_t count =
        std::min(out.posted.front().bytes, kWindow - out.bytes.size());
    out.bytes.append({out.posted.front().data, count});
    consume(out, count);
  }
  while (stream && out.told < out.first + out.bytes.size()) {
    std::string_view part =
        out.bytes.view().substr(out.told - out.first, kMostPayload);
    put(Header::data, key, out.told, flow.attempt, part);
    out.told += part.size();
  }
}

void Endpoint::handle(const Frame &frame) {
  const Header &header = frame.header;
  isSevered |= header.kind == Header::severed;
  if (header.kind == Header::connected)
    lastConnected = Clock::now();
  if (header.kind > Header::datagram || header.from >= size)
    return;
  if (header.kind == Header::datagram) {
    if (auto waiting = datagrams.find(header.flow);
        waiting != datagrams.end() &&
        waiting->second.size() < kMostDatagramsOfPeer * size)
      waiting->second.emplace_back(header.from, frame.payload);
    return;
  }
  // What comes too early for a place here is sent again.
  Key key(header.from, header.flow);
  if (isAbandoned ||
      (flows.size() >= kMostFlowsOfPeer * size && flows.count(key) == 0))
    return;
  Flow &flow = flows[key];
  Window &in = flow.incoming, &out = flow.outgoing;
  std::uint64_t expected = in.first + in.bytes.size();
  bool isKept = header.offset >= out.first &&
                header.offset <= out.first + out.bytes.size();
  if (header.kind == Header::data) {
    if (header.offset == expected && in.bytes.size() + header.bytes <= kWindow)
      in.bytes.append(frame.payload);
  } else if (header.kind == Header::probe) {
    giveCredit(key, in);
    if (header.offset > expected)
      put(Header::resend, key, expected, header.attempt);
  } else if (header.kind == Header::credit && isKept) {
    out.bytes.drop(header.offset - out.first);
    out.first = header.offset;
    out.told = std::max(out.told, out.first);
    changed.notify_all();
  } else if (isKept && header.attempt == flow.attempt) {
    ++flow.attempt;
    out.told = header.offset;
  }
  advance(key, flow);
}

void Endpoint::tick() {
  lastTick = Clock::now();
  // A router whose login has stalled may live on for hours beside its
  // successor.
  std::error_code ignored;
  std::int64_t made = std::filesystem::last_write_time(socket, ignored)
                          .time_since_epoch()
                          .count();
  if (std::exchange(socketTime, made) != made || !stream) {
    if (stream.emplace(connectTo(socket)).isBroken())
      return stream.reset();
    put(Header::hello, {});
  }
  for (auto &[key, flow] : flows) {
    advance(key, flow);
    if (flow.outgoing.bytes.size() > 0)
      put(Header::probe, key, flow.outgoing.told, flow.attempt);
  }
  changed.notify_all();
}

void Endpoint::serve() {
  for (Lock lock(mutex); !isEnding;) {
    if (1000 * secondsSince(lastTick) >= kTickMilliseconds)
      tick();
    std::vector<pollfd> events = {{wakeUp.get(), POLLIN, 0}};
    if (stream) {
      stream->fill();
      while (std::optional<Frame> frame = stream->take())
        handle(*frame);
      stream->flush();
      if (stream->isBroken())
        stream.reset();
      else
        events.insert(events.end(), {stream->readable(), stream->writable()});
    }
    lock.unlock();
    poll(events.data(), events.size(), kTickMilliseconds);
    eventfd_t ignored = 0;
    eventfd_read(wakeUp.get(), &ignored);
    lock.lock();
  }
}

} // namespace partita::relay
