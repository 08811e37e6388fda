//===- Router.h - Passes frames on ------------------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The ranks of a host connect to its router, and that to the router of the
// launcher. A router drops what it cannot deliver and keeps nothing that the
// ranks could not send again, so any of them may be replaced at any time.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_COMM_RELAY_ROUTER_H
#define PARTITA_RUNTIME_COMM_RELAY_ROUTER_H

#include "comm/relay/Frames.h"

#include <chrono>
#include <list>
#include <map>

namespace partita::relay {

class Router {
public:
  /// Makes the router of a host.
  Router(Descriptor listener, FrameStream toLauncher);
  /// Makes the router of the launcher.
  Router(Descriptor listener, int hosts)
      : listener(std::move(listener)), hosts(hosts) {}

  /// Waits briefly for frames, and passes them on. Returns false once the
  /// stream to the launcher has broken.
  bool serve();

private:
  using Clock = std::chrono::steady_clock;
  struct Port {
    FrameStream stream;
    Clock::time_point alive = {};
  };

  void route(const Frame &frame, Port &from);
  void tellAll(Header::Kind kind, const Port *except);
  void beat();

  Descriptor listener;
  int hosts = 0;
  std::list<Port> ports;
  Port *upward = nullptr;
  std::map<int, Port *> portOfRank;
  Clock::time_point lastBeat;
  bool isSevered = false;
};

} // namespace partita::relay

#endif // PARTITA_RUNTIME_COMM_RELAY_ROUTER_H
