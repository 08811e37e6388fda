//===- partita-probe.cpp - Tries and times the links between hosts --------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Each command prints one line, which begins with "error" after a failure.
//
//   serve FILE NAME ADDRESS FIRST-PORT SECONDS  a server's port and process id
//   reach FILE NAME ADDRESS PORT                the latency in seconds, and 0
//   measure FILE NAME ADDRESS PORT              the same, and bytes per second
//
// A server's key follows from the secret in FILE and its NAME. The server ends
// by itself after SECONDS.
//
//===----------------------------------------------------------------------===//

#include "runtime/base/Clock.h"
#include "tools/launcher/Sockets/Peer.h"
#include <algorithm>
#include <cerrno>
#include <cstdio>
#include <cstdlib>
#include <cstring>
#include <fcntl.h>
#include <fstream>
#include <sys/socket.h>

using namespace partita;
using namespace partita::net;

namespace {

using Clock = std::chrono::steady_clock;

constexpr int kPatienceSeconds = 5;
/// A client asks for an echo or for a stream of bytes.
const Message kEcho = {"echo"}, kStream = {"stream"};

std::array<char, 1 << 18> buffer;

/// Prepares the socket for a stream of zeros, which bypasses TLS. Zeros tell
/// nothing, and on a fast link the cipher would be timed in place of the link.
int rawSocketOf(const Peer &peer) {
  int socket = peer.descriptor();
  fcntl(socket, F_SETFL, 0);
  timeval patience = {kPatienceSeconds, 0};
  setsockopt(socket, SOL_SOCKET, SO_RCVTIMEO, &patience, sizeof(patience));
  setsockopt(socket, SOL_SOCKET, SO_SNDTIMEO, &patience, sizeof(patience));
  // Closing then drops what is still queued, which would slow the next trial.
  linger atOnce = {1, 0};
  setsockopt(socket, SOL_SOCKET, SO_LINGER, &atOnce, sizeof(atOnce));
  return socket;
}

int fail(const char *cause) {
  std::printf("error %s\n", cause);
  return 1;
}

void answer(Peer &client, Message request) {
  for (; request == kEcho;
       request = client.receive(kPatienceSeconds).value_or(Message()))
    client.send(kEcho);
  int socket = rawSocketOf(client);
  while (request == kStream &&
         send(socket, buffer.data(), buffer.size(), MSG_NOSIGNAL) > 0)
    ;
}

int serve(const Key &key, const char *address, int port, int seconds) {
  constexpr int kLastPort = 65535;
  Gate gate(address, port, key);
  while (!gate.isOpen() && port < kLastPort)
    gate = Gate(address, ++port, key);
  pid_t child = gate.isOpen() ? fork() : -1;
  if (child < 0)
    return fail(std::strerror(errno));
  if (child > 0) {
    std::printf("%d %d\n", port, int(child));
    return 0;
  }
  // The login that has started the server ends only without its streams.
  setsid();
  for (int stream : {STDIN_FILENO, STDOUT_FILENO, STDERR_FILENO})
    close(stream);
  alarm(seconds);
  while (true)
    if (std::optional<Gate::Arrival> arrival = gate.next())
      answer(arrival->peer, arrival->message);
}

/// Returns the bytes per second that arrive within `seconds`, or later if they
/// are too few to tell.
double rateOf(int link, double seconds) {
  constexpr double kEnoughBytes = 1e5, kLongest = 0.5;
  Clock::time_point start = Clock::now();
  double bytes = 0;
  while (secondsSince(start) <
         (bytes < kEnoughBytes ? std::max(seconds, kLongest) : seconds)) {
    ssize_t count = recv(link, buffer.data(), buffer.size(), 0);
    if (count <= 0)
      return 0;
    bytes += double(count);
  }
  return bytes / secondsSince(start);
}

int visit(const Key &key, const char *address, int port, bool measures) {
  constexpr int kEchoes = 5;
  Peer server = Peer::connect(address, port, key, kPatienceSeconds);
  if (server.isRefused())
    return fail("something else listens there");
  if (server.isBroken())
    return fail(errno == EINPROGRESS ? "no answer" : std::strerror(errno));
  double roundTrip = kPatienceSeconds, rate = 0;
  for (int i = 0; i < kEchoes; ++i) {
    Clock::time_point start = Clock::now();
    server.send(kEcho);
    if (server.receive(kPatienceSeconds) != kEcho)
      return fail("no answer");
    roundTrip = std::min(roundTrip, secondsSince(start));
  }
  int link = rawSocketOf(server);
  if (measures) {
    // TCP needs some round trips to reach its rate, so the first window does
    // not count. Of the others, the better one is the less disturbed.
    double window = std::clamp(15 * roundTrip, 0.07, 1.0);
    server.send(kStream);
    rateOf(link, window);
    rate = std::max(rateOf(link, window), rateOf(link, window));
    if (rate == 0)
      return fail("no answer");
  }
  std::printf("%.9f %.0f\n", roundTrip / 2, rate);
  return 0;
}

int numberOf(const char *text) { return int(std::strtol(text, nullptr, 10)); }

} // namespace

int main(int argc, char **argv) {
  std::string command = argc > 1 ? argv[1] : "", secret;
  bool visits = command == "reach" || command == "measure";
  if (visits ? argc != 6 : command != "serve" || argc != 7) {
    std::fputs("partita-probe is started by partita train\n", stderr);
    return 2;
  }
  if (!(std::ifstream(argv[2]) >> secret))
    return fail("the secret has not arrived");
  Key key = Key::derive(secret, argv[3]);
  return visits ? visit(key, argv[4], numberOf(argv[5]), command == "measure")
                : serve(key, argv[4], numberOf(argv[5]), numberOf(argv[6]));
}
