//===- Endpoint.h - A rank's end of the relay -------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A flow is a numbered sequence of bytes from one rank to another. The sender
// keeps its `data` until the receiver has consumed it and has given `credit`,
// and stays at most a window ahead. Meanwhile it repeats a `probe` with the
// offset that it has reached. A receiver that finds a gap asks it to `resend`.
// So a flow outlasts any broken stream, whereas a `datagram` may be lost.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_COMM_RELAY_ENDPOINT_H
#define PARTITA_RUNTIME_COMM_RELAY_ENDPOINT_H

#include "comm/relay/Frames.h"
#include "partita/backend.h"

#include <condition_variable>
#include <deque>
#include <map>
#include <set>
#include <thread>

namespace partita {

/// Thrown in place of waiting for another site, once any site is lost.
class SitesLost : public Error {
public:
  SitesLost() : Error("the connection to the other sites has ended") {}
};

namespace relay {

/// Any thread may use it.
class Endpoint {
public:
  /// Connects to the router at `socket` whenever there is one.
  Endpoint(std::string socket, int rank, int size, const Failure &failure);
  /// Waits a little for the others to take what has been sent.
  ~Endpoint();

  /// Begins to send or receive the next bytes of a flow, and returns a ticket.
  std::uint64_t post(bool sends, int peer, std::uint32_t flow, void *data,
                     std::size_t bytes);
  /// Returns when the tickets are done. If it throws, no posted buffer is used
  /// any more.
  void await(const std::vector<std::uint64_t> &tickets,
             const std::function<void()> &moved);

  /// These two are as for a Beacon.
  void sendDatagram(int peer, std::uint32_t flow, std::string_view bytes);
  int receiveDatagram(std::uint32_t flow, void *data, std::size_t bytes);

  /// Returns whether the launcher misses a host, or cannot be heard here.
  bool isCutOff();
  /// Returns whether any wait has thrown.
  bool hasGivenUp();
  /// Ends all waits for other sites, here and there.
  void sever();

private:
  using Clock = std::chrono::steady_clock;
  using Lock = std::unique_lock<std::mutex>;
  /// A key has a peer and the number of a flow.
  using Key = std::pair<int, std::uint32_t>;

  struct Buffer {
    std::uint64_t ticket;
    char *data;
    std::size_t bytes;
  };
  /// This is one direction of a flow.
  struct Window {
    std::deque<Buffer> posted;
    /// The receiver has yet to consume these bytes, which begin at offset
    /// `first`.
    ByteQueue bytes;
    std::uint64_t first = 0;
    /// The other end has been sent data, or given credit, up to this offset.
    std::uint64_t told = 0;
  };
  struct Flow {
    Window outgoing, incoming;
    /// This counts the resends, so that late requests cause no further one.
    std::uint16_t attempt = 0;
  };

  void serve();
  void wake() const;
  void tick();
  void handle(const Frame &frame);
  /// Moves bytes between the posted buffers, the windows and the stream.
  void advance(Key key, Flow &flow);
  void consume(Window &window, std::size_t bytes);
  void giveCredit(Key key, Window &incoming);
  void put(Header::Kind kind, Key key, std::uint64_t offset = 0,
           std::uint16_t attempt = 0, std::string_view payload = {});

  const std::string socket;
  const int rank, size;
  const Failure &failure;
  const Descriptor wakeUp;

  std::mutex mutex;
  std::condition_variable changed;
  std::optional<FrameStream> stream;
  /// The stream leads to the socket that was made at this time.
  std::int64_t socketTime = 0;
  std::map<Key, Flow> flows;
  std::map<std::uint32_t, std::deque<std::pair<int, std::string>>> datagrams;
  std::set<std::uint64_t> openTickets;
  std::uint64_t numTickets = 0, movedBytes = 0;
  Clock::time_point lastTick, lastConnected;
  /// With the second, buffers have been given up and all flows are out of step.
  bool isSevered = false, isAbandoned = false, isEnding = false;
  std::thread thread;
};

} // namespace relay
} // namespace partita

#endif // PARTITA_RUNTIME_COMM_RELAY_ENDPOINT_H
