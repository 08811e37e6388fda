//===- Rendezvous.cpp - How copies find each other ------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "tools/launcher/Rendezvous/Rendezvous.h"
#include "partita/types.h"
#include "runtime/base/Clock.h"
#include "runtime/base/HostShare.h"
#include "runtime/text/CommandLine.h"
#include "tools/launcher/Hosts/Connection.h"
#include "tools/launcher/Rendezvous/JobKey.h"
#include "tools/launcher/Run/DirectoryIdentity.h"
#include "tools/launcher/Sockets/Routes.h"
#include "llvm/ADT/StringExtras.h"
#include "llvm/Support/FormatVariadic.h"
#include "llvm/Support/xxhash.h"
#include <thread>

namespace partita::copies {

namespace {

using Clock = std::chrono::steady_clock;

/// Another program may hold a port, so the leader takes the first free one of
/// this many consecutive ports.
constexpr int kPorts = 4;
constexpr double kSecondsOfSilentWait = 10;
/// The leader is most likely on one of so many first hosts.
constexpr size_t kLikelyNames = 2;
constexpr char kAdvice[] =
    "; a larger --host-timeout waits longer, and PARTITA_COPIES=off makes each "
    "copy a run of its own";

const Message kWelcome = {"welcome"};

/// These are the fields of a follower's first message.
enum Hello : uint8_t {
  rank,
  size,
  user,
  host,
  address,
  allotment,
  options,
  /// The copy has been running for so many seconds.
  age,
  fields
};

/// Returns a port from 20000 to 28999. The kernel and torchrun choose their
/// ports above that range.
int firstPortOf(const Launch &launch) {
  return 20000 + int(llvm::xxh3_64bits(launch.job) % 9000);
}

constexpr char kLoopback[] = "127.0.0.1";

bool isLoopback(llvm::StringRef address) { return address.starts_with("127."); }

/// Returns the address at which the leader listens if it is on this host.
std::string addressOfLeader(const Launch &launch) {
  if (launch.isOnOneHost)
    return kLoopback;
  // Under Slurm, the second name is MASTER_ADDR if the user has set that.
  Message addresses;
  for (const std::string &name :
       llvm::reverse(llvm::ArrayRef(launch.firstHost).take_front(kLikelyNames)))
    addresses.push_back(launch::addressOf(name));
  addresses.push_back(launch::addressOf(hostName()));
  // A host's own name often stands for its loopback interface.
  llvm::erase_if(addresses, isLoopback);
  for (const std::string &address : addresses)
    if (!net::interfaceOf(address).empty())
      return address;
  // The others are those of another node, or of a service in front of a pod.
  for (const std::string &address : addresses)
    if (std::optional<net::Route> route = net::routeTo(address))
      return route->source;
  std::string usual = net::usualAddress();
  return usual.empty() ? kLoopback : usual;
}

void note(const std::string &text) {
  llvm::errs() << "waiting   " + text + "\n";
}

/// Returns the options that `own` has and `other` lacks, joined by spaces.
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
                        const Request &request) {
  std::string who = describeCopy(number, hello[host]);
  if (hello[size] != std::to_string(request.launch.size))
    return llvm::formatv("{0} is one of {1}, and copy 0 one of {2}; give all "
                         "the same WORLD_SIZE",
                         who, hello[size], request.launch.size);
  if (Message theirs = decode(hello[options]); theirs != request.options)
    return who + " has " + describeDifference(theirs, request.options) +
           "; give all copies the same, or set PARTITA_COPIES=off to make each "
           "a run of its own";
  return "";
}

Gate openGate(const Launch &launch, const std::string &address,
              const net::Key &key) {
  int first = firstPortOf(launch);
  for (int port = first; port < first + kPorts; ++port)
    if (Gate gate(address, port, key); gate.isOpen())
      return gate;
  throw Error(llvm::formatv("the TCP ports {0} to {1} of {2} are taken; start "
                            "the job again, with another MASTER_PORT",
                            first, first + kPorts - 1, hostName()));
}

/// Is a copy that looks for the leader.
struct Visitor {
  /// Returns true if the leader has let this copy in.
  bool introduce(Peer &leader) const {
    constexpr double kSecondsToAnswer = 5;
    const Launch &launch = request.launch;
    leader.send({std::to_string(launch.rank), std::to_string(launch.size),
                 launch::userName(), hostName(), leader.ownAddress(), own.str(),
                 encode(request.options),
                 std::to_string(secondsSince(request.started))});
    return leader.receive(kSecondsToAnswer) == kWelcome;
  }

  /// Tries the job's ports on the host `name`, and returns the connection to
  /// the leader if it is there.
  std::optional<Peer> knockAt(const std::string &name) {
    constexpr double kSecondsToConnect = 2;
    std::string address = launch::addressOf(name);
    if (isLoopback(address))
      address = addressOfLeader(request.launch);
    int first = firstPortOf(request.launch);
    for (int port = first; !address.empty() && port < first + kPorts; ++port) {
      launch::throwIfInterrupted();
      Peer peer = Peer::connect(address, port, key.key, kSecondsToConnect);
      if (introduce(peer))
        return peer;
      isRefused |= peer.isRefused();
    }
    return std::nullopt;
  }

  const Request &request;
  const JobKey &key;
  Allotment own = {};
  /// Something without this job's key listens at one of its ports.
  bool isRefused = false;
};

std::string describeReplacement(int number, const std::string &newcomer) {
  return "a later " + describeCopy(number, newcomer) +
         " takes the place of this one. Unless this one is left from an "
         "earlier attempt, give each copy its own RANK, and each job its own "
         "MASTER_PORT";
}

/// Lets in a copy that has proved to be of this job.
void admit(Gate::Arrival arrival, const Request &request, Followers &joined) {
  const Message &hello = arrival.message;
  int number = 0;
  double seconds = 0;
  if (!llvm::to_integer(hello[rank], number) || number < 0 ||
      !llvm::to_float(hello[age], seconds) || !(seconds >= 0 && seconds < 1e9))
    return;
  // A user's name may differ between nodes, but two users may also have copied
  // one key. So a copy first gets the time to find a leader of its own user.
  if (hello[user] != launch::userName() &&
      (number == 0 ||
       seconds < std::min(kSecondsOfSilentWait, request.timeout)))
    return;
  arrival.peer.send(kWelcome);
  Clock::time_point now = Clock::now();
  Follower follower{std::move(arrival.peer),
                    hello[host],
                    hello[address],
                    Allotment::parse(hello[allotment]),
                    now - std::chrono::milliseconds(int64_t(1000 * seconds)),
                    now,
                    objectionTo(hello, number, request)};
  if (number == 0) {
    // A later copy 0 replaces this leader. The followers are disconnected
    // without a message, so that they look for the new leader.
    joined.clear();
    throw Error(describeReplacement(0, follower.host));
  }
  auto twin = joined.find(number);
  if (twin == joined.end()) {
    joined.emplace(number, std::move(follower));
    return;
  }
  auto claimOf = [](const Follower &each) {
    return std::pair(each.objection.empty(), each.started);
  };
  if (claimOf(follower) > claimOf(twin->second))
    std::swap(follower, twin->second);
  follower.peer.send({"end", std::to_string(kFailure),
                      follower.objection.empty()
                          ? describeReplacement(number, twin->second.host)
                          : follower.objection});
}

/// Returns true once no copy is likely to be replaced by a younger one.
bool hasSettled(const Request &request, const Followers &joined) {
  return request.launch.identifiesAttempt ||
         llvm::all_of(llvm::make_second_range(joined), [&](const auto &each) {
           std::chrono::duration<double> apart = each.started - request.started;
           return secondsSince(each.arrived) >
                  std::min(std::abs(apart.count()), kSecondsOfSilentWait);
         });
}

} // namespace

std::string describeCopy(int rank, const std::string &host) {
  return "copy " + std::to_string(rank) + " on " + host;
}

void awaitFollowers(const Request &request, Followers &joined) {
  const Launch &launch = request.launch;
  const JobKey key(launch);
  const std::string address = addressOfLeader(launch);
  // If a leader of an earlier attempt still listens on this host, meeting
  // another copy 0 makes it exit.
  Visitor{request, key}.knockAt(address);
  Gate gate = openGate(launch, address, key.key);
  std::string stranger;
  gate.onRefusal = [&](const Peer &peer) {
    if (key.isNew() && JobKey::isNewLabel(peer.claimedLabel()))
      key.giveUp("another");
    if (!peer.claimedLabel().empty())
      stranger = ". A copy that was turned away is of another job, or " +
                 key.describeOther();
  };
  double seconds = request.secondsToJoin();
  bool hasSaid = false;
  for (auto start = Clock::now();;) {
    launch::throwIfInterrupted();
    // A copy that has ended may be started again in time.
    for (auto each = joined.begin(); each != joined.end();) {
      if (each->second.peer.converse(request.timeout))
        std::raise(SIGTERM);
      each = each->second.peer.isBroken() ? joined.erase(each) : ++each;
    }
    auto surplus = joined.lower_bound(launch.size);
    bool isComplete = std::distance(joined.begin(), surplus) == launch.size - 1;
    // A copy whose number is beyond this job's size is left from a larger job.
    // Once this job is complete, that copy's objection does not count.
    auto unfit = std::find_if(
        joined.begin(), isComplete ? surplus : joined.end(),
        [](const auto &each) { return !each.second.objection.empty(); });
    bool hasObjection = unfit != (isComplete ? surplus : joined.end());
    if (isComplete && !hasObjection && hasSettled(request, joined)) {
      for (; surplus != joined.end(); surplus = joined.erase(surplus))
        surplus->second.peer.send(
            {"end", std::to_string(kFailure), surplus->second.objection});
      return;
    }
    // If a copy cannot take part, the leader waits a little before it fails, so
    // that the copies that arrive soon also learn the reason.
    if (hasObjection && (isComplete ? hasSettled(request, joined)
                                    : secondsSince(unfit->second.arrived) >
                                          kSecondsOfSilentWait))
      throw Error(unfit->second.objection);
    if (!isComplete && !hasObjection && secondsSince(start) > seconds)
      throw Error(llvm::formatv(
          "{0} did not reach TCP port {1} of {2} ({3}) within {4:F0} s. See "
          "its "
          "output, and that each copy has its own RANK and{5}{6}{7}",
          describeMissing(launch.size, joined), gate.port(), hostName(),
          address, seconds,
          launch.isOnOneHost
              ? ", on several nodes, a MASTER_ADDR that is not of loopback"
              : " can reach that address, which MASTER_ADDR chooses",
          stranger, kAdvice));
    if (!isComplete && secondsSince(start) > kSecondsOfSilentWait &&
        !std::exchange(hasSaid, true))
      note(llvm::formatv("for {0}, at most {1:F0} s{2}",
                         describeMissing(launch.size, joined), seconds,
                         stranger));
    if (std::optional<Gate::Arrival> arrival = gate.next();
        arrival && arrival->message.size() == fields)
      admit(std::move(*arrival), request, joined);
  }
}

Peer findLeader(const Request &request) {
  const Launch &launch = request.launch;
  Message names = launch.isOnOneHost ? Message{kLoopback} : launch.firstHost;
  llvm::ArrayRef likely = llvm::ArrayRef(names).take_front(kLikelyNames),
                 others = llvm::ArrayRef(names).drop_front(likely.size());
  int first = firstPortOf(launch);
  std::string place = llvm::formatv(
      "copy 0 on {0}{1}, at TCP ports {2} to {3}", llvm::join(likely, " or "),
      others.empty() ? "" : " or another node", first, first + kPorts - 1);
  const JobKey key(launch);
  Visitor visitor{request, key, Allotment::ofThisCopy()};
  const std::string refusal =
      "What listens there is of another job, or " + key.describeOther();
  bool hasSaid = false;
  size_t next = 0;
  for (auto start = Clock::now(); secondsSince(start) < request.secondsToJoin();
       std::this_thread::sleep_for(std::chrono::milliseconds(200))) {
    for (const std::string &name : likely)
      if (std::optional<Peer> peer = visitor.knockAt(name))
        return std::move(*peer);
    // The leader may also be on any other node. Each round tries the next of
    // them for about 0.2 s, so that the likely names are soon tried again.
    auto turn = Clock::now();
    for (size_t tried = 0; tried < others.size() && secondsSince(turn) < 0.2;
         ++tried)
      if (std::optional<Peer> peer =
              visitor.knockAt(others[next++ % others.size()]))
        return std::move(*peer);
    if (visitor.isRefused && key.isNew())
      key.giveUp("copy 0");
    if (secondsSince(start) > kSecondsOfSilentWait &&
        !std::exchange(hasSaid, true))
      note(llvm::formatv("for {0}, at most {1:F0} s{2}", place,
                         request.secondsToJoin(),
                         visitor.isRefused ? ". " + refusal : ""));
  }
  bool hasAddress = llvm::any_of(likely, [](const std::string &name) {
    return !launch::addressOf(name).empty();
  });
  throw Error(llvm::formatv(
      "{0} did not find {1}, within {2:F0} s. {3}{4}",
      describeCopy(launch.rank, hostName()), place, request.secondsToJoin(),
      !hasAddress ? "That name has no IPv4 address here"
      : visitor.isRefused
          ? refusal
          : "It has not started or has given up, or listens at another "
            "address, or a firewall is in between",
      kAdvice));
}

} // namespace partita::copies
