//===- Rendezvous.cpp - How copies find each other ------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "tools/lib/Copies/Rendezvous.h"
#include "partita/types.h"
#include "runtime/base/Clock.h"
#include "runtime/base/HostShare.h"
#include "tools/lib/Launch/Connection.h"
#include "llvm/ADT/StringExtras.h"
#include "llvm/Support/FormatVariadic.h"
#include "llvm/Support/SHA256.h"
#include "llvm/Support/xxhash.h"
#include <thread>

namespace partita::copies {

namespace {

using Clock = std::chrono::steady_clock;

constexpr char kProtocol[] = "partita-copies 1";
/// Another program may hold a port, so the leader takes the first free of
/// these.
constexpr int kPorts = 4;
constexpr double kSecondsOfSilentWait = 10;
constexpr char kAdvice[] =
    "; a larger --host-timeout waits longer, and PARTITA_COPIES=off makes each "
    "copy a run of its own";

/// These are the fields of a follower's first message.
enum Hello : uint8_t {
  proof,
  nonce,
  rank,
  size,
  host,
  address,
  allotment,
  options,
  fields
};

/// The range lies below those from which the kernel and torchrun choose.
int firstPortOf(const Launch &launch) {
  return 20000 + int(llvm::xxh3_64bits(launch.job) % 9000);
}

std::string proofOf(const Launch &launch, const char *role,
                    const std::string &challenge) {
  llvm::StringRef key = std::getenv(kKeyVariable);
  return llvm::toHex(llvm::SHA256::hash(llvm::arrayRefFromStringRef(
      encode({role, challenge, launch.job, key.str()}))));
}

void note(const std::string &text) {
  llvm::errs() << "waiting   " + text + "\n";
}

/// Returns what one list has and the other lacks, as a phrase.
std::string surplusOf(const Message &own, const Message &other) {
  Message surplus;
  for (const std::string &option : own)
    if (!llvm::is_contained(other, option))
      surplus.push_back(option);
  return llvm::StringRef(llvm::join(surplus, " ")).take_front(300).str();
}

std::string describeDifference(const Message &theirs, const Message &own) {
  std::string found = surplusOf(theirs, own), expected = surplusOf(own, theirs);
  if (found.empty())
    return expected.empty() ? "its options in another order than copy 0"
                            : "not the " + expected + " of copy 0";
  return found + (expected.empty() ? ", unlike copy 0"
                                   : ", and copy 0 has " + expected);
}

std::string describeMissing(int size, const Followers &joined) {
  constexpr size_t kMostNamed = 16;
  Message missing;
  for (int each = 1; each < size && missing.size() <= kMostNamed; ++each)
    if (joined.count(each) == 0)
      missing.push_back(missing.size() < kMostNamed ? std::to_string(each)
                                                    : "...");
  return llvm::formatv("{0} {1} of {2}", missing.size() > 1 ? "copies" : "copy",
                       llvm::join(missing, ", "), size);
}

/// Returns why a copy of this job cannot take part, or "".
std::string objectionTo(const Message &hello, int number,
                        const Request &request, const Followers &joined) {
  std::string who = describeCopy(number, hello[host]);
  if (hello[size] != std::to_string(request.launch.size))
    return llvm::formatv("{0} is one of {1}, and copy 0 one of {2}; give all "
                         "the same WORLD_SIZE",
                         who, hello[size], request.launch.size);
  if (auto twin = joined.find(number); twin != joined.end())
    return who + " has the same number as one on " + twin->second.host +
           "; give each its own RANK";
  if (Message theirs = decode(hello[options]); theirs != request.options)
    return who + " has " + describeDifference(theirs, request.options) +
           "; give all copies the same, or set PARTITA_COPIES=off to make each "
           "a run of its own";
  return "";
}

Gate openGate(const Launch &launch) {
  int first = firstPortOf(launch);
  for (int port = first; port < first + kPorts; ++port)
    if (Gate gate(launch.isOnOneHost ? "127.0.0.1" : "0.0.0.0", port);
        gate.isOpen()) {
      gate.greet = [] { return Message{kProtocol, randomToken()}; };
      return gate;
    }
  throw Error(llvm::formatv("the TCP ports {0} to {1} of {2} are taken; start "
                            "the job again, with another MASTER_PORT",
                            first, first + kPorts - 1, hostName()));
}

/// Returns true if `peer` is the leader of this job, and has let this copy in.
bool introduce(Peer &peer, const Request &request, const Allotment &own) {
  constexpr double kSecondsToAnswer = 5;
  const Launch &launch = request.launch;
  Message greeting = peer.receive(kSecondsToAnswer).value_or(Message());
  if (greeting.size() != 2 || greeting[0] != kProtocol)
    return false;
  std::string challenge = randomToken();
  peer.send({proofOf(launch, "follower", greeting[1]), challenge,
             std::to_string(launch.rank), std::to_string(launch.size),
             hostName(), peer.ownAddress(), own.str(),
             encode(request.options)});
  return peer.receive(kSecondsToAnswer) ==
         Message{proofOf(launch, "leader", challenge)};
}

} // namespace

std::string describeCopy(int rank, const std::string &host) {
  return "copy " + std::to_string(rank) + " on " + host;
}

void awaitFollowers(const Request &request, Followers &joined) {
  const Launch &launch = request.launch;
  Gate gate = openGate(launch);
  std::string objection;
  bool hasSaid = false;
  // After an objection, those that arrive soon are still told of it.
  double seconds = request.secondsToJoin();
  for (auto start = Clock::now(); int(joined.size()) < launch.size - 1;) {
    launch::throwIfInterrupted();
    if (secondsSince(start) > seconds && !objection.empty())
      break;
    if (secondsSince(start) > seconds)
      throw Error(llvm::formatv(
          "{0} did not reach TCP port {1} of {2} within "
          "{3:F0} s. See its output, and that each copy has its own RANK{4}",
          describeMissing(launch.size, joined), gate.port(), hostName(),
          seconds, kAdvice));
    if (secondsSince(start) > kSecondsOfSilentWait &&
        !std::exchange(hasSaid, true))
      note(llvm::formatv("for {0}, at most {1:F0} s",
                         describeMissing(launch.size, joined), seconds));
    // A copy that has ended may be started again in time.
    for (auto each = joined.begin(); each != joined.end();) {
      if (each->second.peer.receive())
        std::raise(SIGTERM);
      each = each->second.peer.isBroken() ? joined.erase(each) : ++each;
    }
    std::optional<Gate::Arrival> arrival = gate.next();
    if (!arrival || arrival->message.size() != fields ||
        arrival->message[proof] !=
            proofOf(launch, "follower", arrival->greeting[1]))
      continue;
    const Message &hello = arrival->message;
    int number = 0;
    if (!llvm::to_integer(hello[rank], number) || number < 1)
      continue;
    arrival->peer.send({proofOf(launch, "leader", hello[nonce])});
    arrival->peer.limitSilence(request.timeout);
    if (objection.empty()) {
      objection = objectionTo(hello, number, request, joined);
      if (!objection.empty())
        seconds = secondsSince(start) + kSecondsOfSilentWait;
    }
    // A twin is kept under a spare number, so that it hears the objection.
    while (joined.count(number) > 0)
      number += launch.size;
    joined.emplace(number, Follower{std::move(arrival->peer), hello[host],
                                    hello[address],
                                    Allotment::parse(hello[allotment])});
  }
  if (!objection.empty())
    throw Error(objection);
}

Peer findLeader(const Request &request) {
  constexpr double kSecondsToConnect = 2;
  const Launch &launch = request.launch;
  Message names = launch.isOnOneHost ? Message{"127.0.0.1"} : launch.firstHost;
  int first = firstPortOf(launch);
  std::string place =
      llvm::formatv("copy 0 on {0}, at TCP ports {1} to {2}",
                    llvm::join(names, " or "), first, first + kPorts - 1);
  Allotment own = Allotment::ofThisCopy();
  bool hasSaid = false, hasMetOther = false;
  for (auto start = Clock::now(); secondsSince(start) < request.secondsToJoin();
       std::this_thread::sleep_for(std::chrono::milliseconds(200))) {
    for (const std::string &name : names)
      for (int port = first; port < first + kPorts; ++port) {
        launch::throwIfInterrupted();
        Peer peer = Peer::connect(name, port, kSecondsToConnect);
        if (peer.isBroken())
          continue;
        peer.limitSilence(request.timeout);
        if (introduce(peer, request, own))
          return peer;
        hasMetOther = true;
      }
    if (secondsSince(start) > kSecondsOfSilentWait &&
        !std::exchange(hasSaid, true))
      note(llvm::formatv("for {0}, at most {1:F0} s", place,
                         request.secondsToJoin()));
  }
  bool hasAddress = llvm::any_of(names, [](const std::string &name) {
    return !launch::addressOf(name).empty();
  });
  throw Error(llvm::formatv(
      "{0} did not find {1}, within {2:F0} s. {3}{4}",
      describeCopy(launch.rank, hostName()), place, request.secondsToJoin(),
      !hasAddress   ? "That name has no IPv4 address here"
      : hasMetOther ? "What listens there is of another job, or has another "
                      "PARTITA_JOB_KEY"
                    : "It has not started or has given up, or a firewall is "
                      "in between",
      kAdvice));
}

} // namespace partita::copies
