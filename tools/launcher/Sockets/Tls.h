//===- Tls.h - TLS with a shared key ----------------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Connections use TLS 1.3 with a pre-shared key and no certificates. The
// handshake proves to each side that the other has the key. It also exchanges
// ephemeral keys, so a key that leaks later does not open a recording.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_LAUNCHER_SOCKETS_TLS_H
#define PARTITA_TOOLS_LAUNCHER_SOCKETS_TLS_H

#include <array>
#include <cstdint>
#include <string>

struct ssl_st;

namespace partita::net {

struct Key {
  /// Keys for different purposes tell nothing about each other or the secret.
  static Key derive(std::string_view secret, std::string_view purpose);

  std::array<unsigned char, 32> bytes = {};
  /// A client sends this text in clear, before either side has proved anything.
  std::string label = "partita";
};

/// Returns 256 random bits in hexadecimal.
std::string randomSecret();

/// Encrypts a non-blocking socket, which must outlive this object. One thread
/// may use it at a time.
class Tls {
public:
  enum class Side : uint8_t { client, server };
  Tls(int socket, Key key, Side side);
  Tls(const Tls &) = delete;
  ~Tls();

  struct Progress {
    /// The stream has `ended` if the other side has called `finish`.
    enum State : uint8_t { done, blocked, ended, failed } state;
    size_t bytes = 0;
    /// A blocked call must be repeated after this event of poll.
    short event = 0;
  };
  /// `read` and `write` begin with this if it is not done.
  Progress shakeHands();
  Progress read(char *bytes, size_t size);
  Progress write(std::string_view bytes);
  Progress finish();

  bool isEstablished() const { return hasShakenHands; }
  /// On a server, returns the label that the client has sent, or "".
  const std::string &claimedLabel() const { return claimed; }

private:
  struct Callbacks;
  Progress progressOf(int result, size_t bytes = 0) const;

  int socket;
  Key key;
  std::string claimed;
  bool hasShakenHands = false;
  ssl_st *ssl;
};

} // namespace partita::net

#endif // PARTITA_TOOLS_LAUNCHER_SOCKETS_TLS_H
