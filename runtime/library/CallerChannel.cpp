//===- CallerChannel.cpp - Messages by the caller's functions -------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "library/CallerChannel.h"

#include <bit>

namespace partita::library {

namespace {

class CallerChannel final : public Channel {
public:
  CallerChannel(const PartitaMessages &caller, std::vector<int> members,
                int round, const Failure &failure)
      : caller(caller), members(std::move(members)), round(round),
        failure(failure) {}

  /// Each message costs calls of the caller's code, which may be Python.
  std::int64_t segmentBytes(bool /*crossesNodes*/) const override {
    return 512 << 10;
  }
  void receive(Requests &requests, const Message &message,
               MessageKind kind) override {
    begin(caller.receive, "receive", requests, message, kind);
  }
  void send(Requests &requests, const Message &message,
            MessageKind kind) override {
    begin(caller.send, "send", requests, message, kind);
    sentBytes += message.bytes;
  }
  void await(Requests &requests) override {
    for (const std::uint64_t request : std::exchange(requests.handles, {}))
      check(caller.wait(caller.context, std::bit_cast<void *>(request)),
            "wait");
  }
  void stream(std::vector<Lane> lanes,
              const std::function<void()> &moved) override {
    Requests requests;
    for (const Lane &lane : lanes)
      for (const Message &message : lane.messages)
        if (lane.sends)
          begin(caller.send, "send", requests, message, MessageKind::stream);
        else
          receive(requests, message, MessageKind::stream);
    await(requests);
    moved();
  }
  std::int64_t endCall(std::chrono::nanoseconds) override {
    return std::exchange(sentBytes, 0);
  }

private:
  template <typename Call>
  void begin(Call call, const char *name, Requests &requests,
             const Message &message, MessageKind kind) {
    if (message.bytes == 0)
      return;
    constexpr int kFirst = int(MessageKind::exchange),
                  kKinds = int(MessageKind::stream) - kFirst + 1;
    void *request = nullptr;
    check(call(caller.context, members[message.peer],
               round * kKinds + int(kind) - kFirst, message.data,
               std::size_t(message.bytes), &request),
          name);
    requests.handles.push_back(std::bit_cast<std::uint64_t>(request));
  }

  void check(int code, const char *name) const {
    if (code != 0)
      throw Error(std::string("the caller's function '") + name +
                  "' has returned " + std::to_string(code));
    failure.check();
  }

  const PartitaMessages caller;
  const std::vector<int> members;
  const int round;
  const Failure &failure;
  std::int64_t sentBytes = 0;
};

} // namespace

ChannelMaker callerChannels(const PartitaMessages &messages,
                            const Failure &failure) {
  return [messages, &failure](const std::vector<int> &members, int round) {
    return std::make_unique<CallerChannel>(messages, members, round, failure);
  };
}

} // namespace partita::library
