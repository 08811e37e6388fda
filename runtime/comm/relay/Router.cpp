//===- Router.cpp - Passes frames on --------------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "comm/relay/Router.h"

#include "base/Clock.h"

#include <algorithm>
#include <sys/socket.h>
#include <vector>

namespace partita::relay {

static constexpr int kBeatMilliseconds = 250;

Router::Router(Descriptor listener, FrameStream toLauncher)
    : listener(std::move(listener)),
      upward(&ports.emplace_back(Port{std::move(toLauncher)})) {}

void Router::tellAll(Header::Kind kind, const Port *except) {
  for (Port &port : ports)
    if (&port != except)
      port.stream.put({{kind}});
}

void Router::route(const Frame &frame, Port &from) {
  // Ranks that keep to their windows stay below this.
  constexpr std::size_t kMostQueued = 1 << 29;
  const Header &header = frame.header;
  Port *to = upward;
  switch (header.kind) {
  case Header::alive:
    from.alive = Clock::now();
    return;
  case Header::severed:
    isSevered = true;
    [[fallthrough]];
  case Header::connected:
    return tellAll(header.kind, &from);
  case Header::hello:
    portOfRank[header.from] = &from;
    break;
  default:
    if (auto known = portOfRank.find(header.to); known != portOfRank.end())
      to = known->second;
  }
  if (to && to != &from && to->stream.unsentBytes() < kMostQueued)
    to->stream.put(frame);
}

void Router::beat() {
  lastBeat = Clock::now();
  if (upward)
    upward->stream.put({{Header::alive}});
  else if (isSevered)
    tellAll(Header::severed, /*except=*/nullptr);
  else if (std::count_if(ports.begin(), ports.end(), [](const Port &port) {
             return secondsSince(port.alive) < 1;
           }) >= hosts)
    tellAll(Header::connected, /*except=*/nullptr);
}

bool Router::serve() {
  std::vector<pollfd> events = {{listener.get(), POLLIN, 0}};
  for (const Port &port : ports)
    events.insert(events.end(),
                  {port.stream.readable(), port.stream.writable()});
  poll(events.data(), events.size(), kBeatMilliseconds);
  if (events.front().revents != 0)
    ports.push_back({FrameStream(
        Descriptor(accept4(listener.get(), nullptr, nullptr, SOCK_CLOEXEC)))});
  for (Port &port : ports) {
    port.stream.fill();
    while (std::optional<Frame> frame = port.stream.take())
      route(*frame, port);
  }
  if (1000 * secondsSince(lastBeat) >= kBeatMilliseconds)
    beat();
  for (Port &port : ports)
    port.stream.flush();
  if (upward && upward->stream.isBroken())
    return false;
  for (auto &[rank, port] : portOfRank)
    if (port && port->stream.isBroken())
      port = nullptr;
  ports.remove_if([](const Port &port) { return port.stream.isBroken(); });
  return true;
}

} // namespace partita::relay
