//===- Peer.cpp - Messages and streams over TLS ---------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "tools/launcher/Sockets/Peer.h"
#include "runtime/base/Clock.h"
#include <algorithm>
#include <arpa/inet.h>
#include <cmath>
#include <cstring>
#include <netdb.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <sys/un.h>

namespace partita::net {

constexpr int kSocketType = SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK;
/// The other side gets this long to speak first, or to take a message.
constexpr double kPatienceSeconds = 10;
constexpr size_t kBytesOfPiece = 1 << 16;

using Progress = Tls::Progress;

static std::string withLength(const std::string &bytes) {
  uint32_t length = htonl(uint32_t(bytes.size()));
  return std::string(reinterpret_cast<char *>(&length), sizeof(length)) + bytes;
}

/// Returns how many bytes the text at the front has, with its length.
static size_t sizeOfFirst(std::string_view bytes) {
  uint32_t length = 0;
  if (bytes.size() >= sizeof(length))
    std::memcpy(&length, bytes.data(), sizeof(length));
  return sizeof(length) + ntohl(length);
}

std::string encode(const Message &message) {
  std::string bytes;
  for (const std::string &text : message)
    bytes += withLength(text);
  return bytes;
}

Message decode(std::string_view bytes) {
  Message message;
  while (!bytes.empty()) {
    size_t size = sizeOfFirst(bytes);
    if (size > bytes.size())
      return {};
    message.emplace_back(bytes.substr(0, size).substr(sizeof(uint32_t)));
    bytes.remove_prefix(size);
  }
  return message;
}

static bool isReady(int socket, short event, double seconds) {
  pollfd wanted = {socket, event, 0};
  return poll(&wanted, 1, int(1000 * std::clamp(seconds, 0.0, 3600.0))) > 0;
}

template <typename Address> static sockaddr *generic(Address &address) {
  return reinterpret_cast<sockaddr *>(&address);
}

static sockaddr_un addressOfPath(const std::string &path) {
  sockaddr_un address = {AF_UNIX, {}};
  path.copy(address.sun_path, sizeof(address.sun_path) - 1);
  return address;
}

static sockaddr_in endOf(int socket, decltype(getsockname) ask) {
  sockaddr_in address = {};
  socklen_t size = sizeof(address);
  ask(socket, generic(address), &size);
  return address;
}

static void setOption(int socket, int level, int option, int value) {
  setsockopt(socket, level, option, &value, sizeof(value));
}

Peer::Peer(Descriptor given, const Key &key, Tls::Side side)
    : socket(std::move(given)),
      tls(std::make_unique<Tls>(socket.get(), key, side)), hasFailed(false) {
  setOption(descriptor(), IPPROTO_TCP, TCP_NODELAY, 1);
}

Peer Peer::introduce(Descriptor socket, const Key &key) {
  Peer peer(std::move(socket), key, Tls::Side::client);
  peer.hasFailed =
      peer.complete(kPatienceSeconds, [&] { return peer.tls->shakeHands(); })
          .state != Progress::done;
  return peer;
}

Peer Peer::connect(const std::string &host, int port, const Key &key,
                   double seconds) {
  addrinfo wanted = {}, *found = nullptr;
  wanted.ai_family = AF_INET;
  if (getaddrinfo(host.c_str(), std::to_string(port).c_str(), &wanted,
                  &found) != 0)
    return {};
  Descriptor made(::socket(AF_INET, kSocketType, 0));
  int error =
      ::connect(made.get(), found->ai_addr, found->ai_addrlen) == 0 ? 0 : errno;
  freeaddrinfo(found);
  socklen_t size = sizeof(error);
  if (error == EINPROGRESS && isReady(made.get(), POLLOUT, seconds))
    getsockopt(made.get(), SOL_SOCKET, SO_ERROR, &error, &size);
  errno = error;
  return error == 0 ? introduce(std::move(made), key) : Peer();
}

// A Unix socket needs no secret. It gets the empty key, so that there is only
// one kind of connection.
Peer Peer::connect(const std::string &path) {
  Descriptor made(::socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0));
  sockaddr_un address = addressOfPath(path);
  return ::connect(made.get(), generic(address), sizeof(address)) == 0
             ? introduce(std::move(made), Key())
             : Peer();
}

Progress Peer::complete(double seconds,
                        const std::function<Progress()> &operation) {
  for (auto start = std::chrono::steady_clock::now(); !hasFailed;) {
    Progress progress = operation();
    hasFailed =
        progress.state == Progress::failed || progress.state == Progress::ended;
    if (progress.state != Progress::blocked || secondsSince(start) >= seconds)
      return progress;
    isReady(descriptor(), progress.event, seconds - secondsSince(start));
  }
  return {Progress::failed};
}

void Peer::write(std::string_view bytes, double seconds) {
  while (!bytes.empty() && !hasFailed) {
    Progress progress = complete(seconds, [&] { return tls->write(bytes); });
    hasFailed = progress.state != Progress::done;
    bytes.remove_prefix(progress.bytes);
  }
}

void Peer::send(const Message &message) {
  write(withLength(encode(message)), kPatienceSeconds);
}

std::optional<Message> Peer::receive(double seconds) {
  auto start = std::chrono::steady_clock::now();
  while (!hasFailed) {
    size_t size = sizeOfFirst(unread);
    if (size == unread.size()) {
      Message message =
          decode(std::exchange(unread, "").substr(sizeof(uint32_t)));
      hasFailed = message.empty();
      return hasFailed ? std::nullopt : std::optional(message);
    }
    hasFailed = size > kMostMessageBytes;
    char bytes[4096];
    Progress progress = complete(seconds - secondsSince(start), [&] {
      return tls->read(bytes, std::min(sizeof(bytes), size - unread.size()));
    });
    if (progress.state != Progress::done)
      break;
    unread.append(bytes, progress.bytes);
  }
  return std::nullopt;
}

/// Repeats a read or write of a descriptor, which may be non-blocking.
static ssize_t transfer(int descriptor, short event,
                        const std::function<ssize_t()> &operation) {
  for (;; isReady(descriptor, event, HUGE_VAL))
    if (ssize_t count = operation();
        count >= 0 || (errno != EAGAIN && errno != EINTR))
      return count;
}

void Peer::sendStream(int from) {
  std::vector<char> bytes(kBytesOfPiece);
  while (!hasFailed) {
    ssize_t count = transfer(
        from, POLLIN, [&] { return read(from, bytes.data(), bytes.size()); });
    if (count <= 0)
      break;
    write({bytes.data(), size_t(count)}, HUGE_VAL);
  }
  complete(HUGE_VAL, [&] { return tls->finish(); });
}

bool Peer::receiveStream(int to) {
  std::vector<char> bytes(kBytesOfPiece);
  while (true) {
    Progress progress = complete(
        HUGE_VAL, [&] { return tls->read(bytes.data(), bytes.size()); });
    if (progress.state != Progress::done)
      return progress.state == Progress::ended;
    for (size_t sent = 0; sent < progress.bytes;) {
      ssize_t count = transfer(to, POLLOUT, [&] {
        return ::write(to, &bytes[sent], progress.bytes - sent);
      });
      // The reader wants no more.
      if (count < 0)
        return true;
      sent += size_t(count);
    }
  }
}

std::optional<Message> Peer::converse(double patience, double seconds) {
  constexpr double kSecondsBetweenSigns = 0.25;
  const Message sign = {"alive"};
  // While a whole job is suspended, neither side is late.
  silentSeconds += std::min(secondsSince(listened), 2 * kSecondsBetweenSigns);
  listened = std::chrono::steady_clock::now();
  // A last message must be read before a failed send breaks the connection.
  while (std::optional<Message> message = receive(std::exchange(seconds, 0))) {
    silentSeconds = 0;
    if (message != sign)
      return message;
  }
  if (secondsSince(told) > kSecondsBetweenSigns) {
    send(sign);
    told = std::chrono::steady_clock::now();
  }
  hasFailed |= silentSeconds > patience;
  return std::nullopt;
}

std::string Peer::ownAddress() const {
  return inet_ntoa(endOf(descriptor(), getsockname).sin_addr);
}

std::string Peer::otherAddress() const {
  return inet_ntoa(endOf(descriptor(), getpeername).sin_addr);
}

template <typename Address>
static Descriptor listenAt(int family, Address address) {
  Descriptor made(socket(family, kSocketType, 0));
  setOption(made.get(), SOL_SOCKET, SO_REUSEADDR, 1);
  return bind(made.get(), generic(address), sizeof(address)) == 0 &&
                 listen(made.get(), SOMAXCONN) == 0
             ? std::move(made)
             : Descriptor();
}

Gate::Gate(const std::string &address, int port, Key key)
    : listener(listenAt(
          AF_INET,
          sockaddr_in{AF_INET, htons(port), {inet_addr(address.c_str())}, {}})),
      key(std::move(key)) {}

Gate::Gate(const std::string &path)
    : listener(listenAt(AF_UNIX, addressOfPath(path))) {}

int Gate::port() const {
  return ntohs(endOf(listener.get(), getsockname).sin_port);
}

std::optional<Gate::Arrival> Gate::next() {
  // A copy that is pushed out by so many others connects again.
  constexpr size_t kMostWaiting = 256;
  std::vector<pollfd> events = {{listener.get(), POLLIN, 0}};
  for (const Arrival &each : waiting)
    events.push_back({each.peer.descriptor(), POLLIN, 0});
  poll(events.data(), events.size(), /*timeout=*/20);
  if (int accepted = accept4(listener.get(), nullptr, nullptr,
                             SOCK_CLOEXEC | SOCK_NONBLOCK);
      accepted >= 0)
    waiting.push_back({Peer(Descriptor(accepted), key, Tls::Side::server)});
  for (auto each = waiting.begin(); each != waiting.end();) {
    if (std::optional<Message> message = each->peer.receive()) {
      Arrival arrival = std::move(*each);
      arrival.message = *message;
      waiting.erase(each);
      return arrival;
    }
    if (each->peer.isRefused())
      onRefusal(each->peer);
    bool isHopeless = each->peer.isBroken() || waiting.size() > kMostWaiting ||
                      secondsSince(each->since) > kPatienceSeconds;
    each = isHopeless ? waiting.erase(each) : std::next(each);
  }
  return std::nullopt;
}

} // namespace partita::net
