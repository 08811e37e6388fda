//===- Frames.h - What travels between sites --------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Ranks and routers exchange frames over byte streams: Unix sockets on a host,
// and the standard streams of ssh between hosts. Frames keep their order, but
// those on a stream that breaks are lost. All hosts of a run have one byte
// order.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_COMM_RELAY_FRAMES_H
#define PARTITA_RUNTIME_COMM_RELAY_FRAMES_H

#include "base/Descriptor.h"

#include <cstdint>
#include <optional>
#include <poll.h>
#include <string>
#include <string_view>

namespace partita::relay {

constexpr std::size_t kMostPayload = 64 << 10;

struct Header {
  /// Endpoint.h explains the first five.
  enum Kind : std::uint16_t {
    data,
    probe,
    credit,
    resend,
    datagram,
    /// The sender can be reached through the stream that has brought this.
    hello,
    /// The router of a host repeats the first, and that of the launcher repeats
    /// the second for as long as it hears all of them.
    alive,
    connected,
    /// A site is lost, so nobody is to wait for other sites any more.
    severed
  };

  Kind kind = data;
  std::uint16_t attempt = 0;
  std::uint32_t bytes = 0;
  /// These are ranks of the whole run.
  std::uint16_t from = 0, to = 0;
  std::uint32_t flow = 0;
  std::uint64_t offset = 0;
};

struct Frame {
  Header header;
  std::string_view payload = {};
};

/// Bytes are added at the back and dropped from the front.
class ByteQueue {
public:
  std::string_view view() const {
    return std::string_view(bytes).substr(first);
  }
  std::size_t size() const { return bytes.size() - first; }
  /// This invalidates all views, which `drop` does not.
  void append(std::string_view more);
  void drop(std::size_t count) { first += count; }

private:
  std::string bytes;
  std::size_t first = 0;
};

/// This is one end of a byte stream. No function blocks or throws.
class FrameStream {
public:
  FrameStream(Descriptor input, Descriptor output);
  explicit FrameStream(const Descriptor &socket);

  void put(Frame frame);
  /// Writes and reads as much as the system takes and has.
  void flush();
  void fill();
  /// Returns the next whole frame, which is valid until the next `fill`.
  std::optional<Frame> take();

  std::size_t unsentBytes() const { return unsent.size(); }
  /// Returns whether the stream has ended, or has brought what is no frame.
  bool isBroken() const { return hasFailed; }
  pollfd readable() const { return {input.get(), POLLIN, 0}; }
  pollfd writable() const {
    return {unsent.size() > 0 ? output.get() : -1, POLLOUT, 0};
  }

private:
  bool skipToGreeting();

  Descriptor input, output;
  ByteQueue unread, unsent;
  bool isGreeted = false, hasFailed = false;
};

/// Both return an invalid descriptor if they fail. The first replaces an
/// earlier socket, and admits only this user.
Descriptor listenAt(const std::string &path);
Descriptor connectTo(const std::string &path);

} // namespace partita::relay

#endif // PARTITA_RUNTIME_COMM_RELAY_FRAMES_H
