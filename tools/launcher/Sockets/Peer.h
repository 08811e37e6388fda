//===- Peer.h - Messages and streams over TLS -------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// No function here throws, and none trusts what it reads.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_LAUNCHER_SOCKETS_PEER_H
#define PARTITA_TOOLS_LAUNCHER_SOCKETS_PEER_H

#include "runtime/base/Descriptor.h"
#include "tools/launcher/Sockets/Tls.h"
#include <chrono>
#include <functional>
#include <list>
#include <memory>
#include <optional>
#include <vector>

namespace partita::net {

/// A message is a list of texts, of which the first is its kind.
using Message = std::vector<std::string>;

/// A connection that announces a longer message is closed.
constexpr size_t kMostMessageBytes = 1 << 20;

std::string encode(const Message &message);
/// Returns an empty message for bytes that `encode` has not made.
Message decode(std::string_view bytes);

/// This is one end of a connection whose other end has the same key.
class Peer {
public:
  /// This one is broken.
  Peer() = default;
  Peer(Descriptor socket, const Key &key, Tls::Side side);
  /// The result is broken if nobody accepts within that time, with the cause in
  /// `errno`, or if it `isRefused`.
  static Peer connect(const std::string &host, int port, const Key &key,
                      double seconds);
  /// Connects to a Unix socket.
  static Peer connect(const std::string &path);

  void send(const Message &message);
  /// Returns the next message if it is complete within that time. No byte
  /// beyond it is taken, so a stream may follow.
  std::optional<Message> receive(double seconds = 0);
  /// Does the same for two sides that both call this often. They exchange signs
  /// of life, and the connection breaks after `patience` seconds without one.
  /// TCP's own probes would not do, since a frozen node's kernel answers them.
  std::optional<Message> converse(double patience, double seconds = 0);

  /// Sends all that can be read from a descriptor, and then the stream's end.
  void sendStream(int from);
  /// Writes that stream to a descriptor. Returns false if the connection breaks
  /// before the stream's end.
  bool receiveStream(int to);

  bool isBroken() const { return hasFailed; }
  /// Returns true if the other end is there, but has not proved the key.
  bool isRefused() const { return hasFailed && tls && !tls->isEstablished(); }
  const std::string &claimedLabel() const { return tls->claimedLabel(); }
  int descriptor() const { return socket.get(); }
  std::string ownAddress() const;
  std::string otherAddress() const;

private:
  /// Repeats an operation while it is blocked, for at most that time.
  Tls::Progress complete(double seconds,
                         const std::function<Tls::Progress()> &operation);
  void write(std::string_view bytes, double seconds);
  static Peer introduce(Descriptor socket, const Key &key);

  Descriptor socket;
  std::unique_ptr<Tls> tls;
  std::string unread;
  bool hasFailed = true;
  std::chrono::steady_clock::time_point told, listened;
  double silentSeconds = 0;
};

/// Accepts connections, and holds each until it has proved the key and sent its
/// first message. So one that stays silent or sends nonsense delays no other.
class Gate {
public:
  /// Listens at an IPv4 address. Port 0 takes any that is free.
  Gate(const std::string &address, int port, Key key);
  /// Listens at a Unix socket, whose folder must keep other users out.
  explicit Gate(const std::string &path);

  bool isOpen() const { return listener.get() >= 0; }
  int port() const;

  struct Arrival {
    Peer peer;
    Message message = {};
    std::chrono::steady_clock::time_point since =
        std::chrono::steady_clock::now();
  };
  /// Waits a moment for a connection that has spoken.
  std::optional<Arrival> next();

  /// This is called with each connection that is turned away.
  std::function<void(const Peer &)> onRefusal = [](const Peer &) {};

private:
  Descriptor listener;
  Key key;
  std::list<Arrival> waiting;
};

} // namespace partita::net

#endif // PARTITA_TOOLS_LAUNCHER_SOCKETS_PEER_H
