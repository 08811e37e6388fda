//===- Frames.cpp - What travels between sites ----------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "comm/relay/Frames.h"

#include <cerrno>
#include <cstring>
#include <fcntl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>

namespace partita::relay {

/// Each stream begins with this, after whatever a login script has printed.
static constexpr std::string_view kGreeting = "partita-relay 1\n";

void ByteQueue::append(std::string_view more) {
  if (first >= size())
    bytes.erase(0, std::exchange(first, 0));
  bytes += more;
}

static Descriptor copyOf(const Descriptor &original) {
  return Descriptor(fcntl(original.get(), F_DUPFD_CLOEXEC, 0));
}

FrameStream::FrameStream(const Descriptor &socket)
    : FrameStream(copyOf(socket), copyOf(socket)) {}

FrameStream::FrameStream(Descriptor from, Descriptor to)
    : input(std::move(from)), output(std::move(to)) {
  for (int each : {input.get(), output.get()})
    hasFailed |= fcntl(each, F_SETFL, O_NONBLOCK) != 0;
  unsent.append(kGreeting);
}

void FrameStream::put(Frame frame) {
  frame.header.bytes = std::uint32_t(frame.payload.size());
  unsent.append(
      {reinterpret_cast<const char *>(&frame.header), sizeof(Header)});
  unsent.append(frame.payload);
}

static bool isPassing(int error) { return error == EAGAIN || error == EINTR; }

void FrameStream::flush() {
  std::string_view bytes = unsent.view();
  if (bytes.empty())
    return;
  // A rank would take SIGPIPE for a request to stop.
  ssize_t count = send(output.get(), bytes.data(), bytes.size(), MSG_NOSIGNAL);
  if (count < 0 && errno == ENOTSOCK)
    count = write(output.get(), bytes.data(), bytes.size());
  // What the other end has written before it closed is still to be read.
  unsent.drop(count >= 0         ? std::size_t(count)
              : isPassing(errno) ? 0
                                 : bytes.size());
}

void FrameStream::fill() {
  char bytes[2 * kMostPayload];
  if (ssize_t count = read(input.get(), bytes, sizeof(bytes)); count > 0)
    unread.append({bytes, std::size_t(count)});
  else
    hasFailed |= count == 0 || !isPassing(errno);
}

bool FrameStream::skipToGreeting() {
  std::size_t at = unread.view().find(kGreeting);
  isGreeted = at != std::string_view::npos;
  if (isGreeted)
    unread.drop(at + kGreeting.size());
  else if (unread.size() > kGreeting.size())
    unread.drop(unread.size() - kGreeting.size());
  return isGreeted;
}

std::optional<Frame> FrameStream::take() {
  if ((!isGreeted && !skipToGreeting()) || unread.size() < sizeof(Header))
    return std::nullopt;
  Frame frame;
  std::memcpy(&frame.header, unread.view().data(), sizeof(Header));
  hasFailed |=
      frame.header.kind > Header::severed || frame.header.bytes > kMostPayload;
  if (hasFailed || unread.size() < sizeof(Header) + frame.header.bytes)
    return std::nullopt;
  frame.payload = unread.view().substr(sizeof(Header), frame.header.bytes);
  unread.drop(sizeof(Header) + frame.header.bytes);
  return frame;
}

static Descriptor openSocket(const std::string &path,
                             int (*attach)(int, const sockaddr *, socklen_t)) {
  sockaddr_un address = {AF_UNIX, {}};
  Descriptor made(
      socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0));
  if (path.copy(address.sun_path, sizeof(address.sun_path) - 1) < path.size() ||
      attach(made.get(), reinterpret_cast<sockaddr *>(&address),
             sizeof(address)) != 0)
    return Descriptor();
  return made;
}

Descriptor listenAt(const std::string &path) {
  unlink(path.c_str());
  Descriptor made = openSocket(path, bind);
  if (made.get() < 0 || chmod(path.c_str(), S_IRWXU) != 0 ||
      listen(made.get(), SOMAXCONN) != 0)
    return Descriptor();
  return made;
}

Descriptor connectTo(const std::string &path) {
  return openSocket(path, connect);
}

} // namespace partita::relay
