//===- PeerTest.cpp - Connections with a shared key -----------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "tools/launcher/Sockets/Peer.h"
#include <future>
#include <gtest/gtest.h>
#include <sys/mman.h>
#include <sys/socket.h>

using namespace partita;
using namespace partita::net;

namespace {

constexpr double kSeconds = 60;

class PeerTest : public testing::Test {
protected:
  /// Serves the gate while a client with `key` connects and says hello.
  std::pair<Peer, std::optional<Gate::Arrival>> meet(const Key &key) {
    std::future<Peer> client = std::async(std::launch::async, [&] {
      Peer peer = Peer::connect("127.0.0.1", gate.port(), key, kSeconds);
      peer.send({"hello", std::string("\0x", 2)});
      return peer;
    });
    bool isRefused = false;
    gate.onRefusal = [&](const Peer &peer) {
      isRefused = true;
      label = peer.claimedLabel();
    };
    std::optional<Gate::Arrival> arrival;
    while (!arrival && !isRefused)
      arrival = gate.next();
    return {client.get(), std::move(arrival)};
  }

  /// Returns the client's and the server's end of a connection.
  std::pair<Peer, Peer> connect() {
    auto [client, arrival] = meet(own);
    return {std::move(client), arrival ? std::move(arrival->peer) : Peer()};
  }

  const Key own = Key::derive("secret", "job");
  Gate gate{"127.0.0.1", 0, own};
  std::string label;
};

TEST_F(PeerTest, LetsInOnlyTheSameSecretForTheSamePurpose) {
  for (Key key : {Key::derive("secreT", "job"), Key::derive("secret", "Job")}) {
    key.label = "a stranger";
    auto [client, arrival] = meet(key);
    EXPECT_TRUE(client.isRefused());
    EXPECT_FALSE(arrival);
    EXPECT_EQ(std::exchange(label, ""), "a stranger");
  }
  auto [client, arrival] = meet(own);
  EXPECT_FALSE(client.isBroken());
  EXPECT_EQ(arrival ? arrival->message : Message(),
            (Message{"hello", std::string("\0x", 2)}));
}

TEST_F(PeerTest, BreaksAtBytesThatTheOtherEndHasNotEncrypted) {
  auto [client, server] = connect();
  const std::string forged = encode({encode({"stop"})});
  send(client.descriptor(), forged.data(), forged.size(), 0);
  EXPECT_FALSE(server.receive(kSeconds));
  EXPECT_TRUE(server.isBroken());
}

TEST_F(PeerTest, SendingToAnEndThatIsGoneRaisesNoSignal) {
  auto [client, server] = connect();
  server = Peer();
  while (!client.isBroken())
    client.send({"anybody there?"});
  EXPECT_FALSE(client.isRefused());
}

TEST_F(PeerTest, CarriesAStreamThatExceedsAllBuffers) {
  std::string sent;
  while (sent.size() < 20'000'000)
    sent += randomSecret();
  Descriptor from(memfd_create("from", 0)), to(memfd_create("to", 0));
  ASSERT_EQ(pwrite(from.get(), sent.data(), sent.size(), 0),
            ssize_t(sent.size()));
  std::pair<Peer, Peer> ends = connect();
  auto sender = std::async(std::launch::async,
                           [&] { ends.first.sendStream(from.get()); });
  EXPECT_TRUE(ends.second.receiveStream(to.get()));
  std::string received(sent.size() + 1, '\0');
  received.resize(pread(to.get(), received.data(), received.size(), 0));
  EXPECT_TRUE(received == sent);
}

TEST_F(PeerTest, TellsACutStreamFromOneThatHasEnded) {
  auto [client, server] = connect();
  client = Peer();
  EXPECT_FALSE(server.receiveStream(STDOUT_FILENO));
}

} // namespace
