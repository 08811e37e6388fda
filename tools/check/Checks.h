//===- Checks.h - The single proofs ----------------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Each function proves one property and reports what contradicts it. Those
// below `checkRanks` rely on what the ones above them have proven.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_CHECK_CHECKS_H
#define PARTITA_TOOLS_CHECK_CHECKS_H

#include "Certificate.h"

#include <array>
#include <functional>
#include <map>
#include <set>

namespace partita::check {

/// A contradiction, as a reader needs it.
struct Finding {
  std::string what;
  std::string where;
  std::string found;
  std::string expected;
  std::string advice;
};

class Report {
public:
  void add(Finding finding);
  void add(const Report &other);
  bool isEmpty() const { return findings.empty(); }
  const std::vector<Finding> &getFindings() const { return findings; }
  /// Findings beyond the limit.
  std::size_t getMore() const { return more; }

private:
  std::vector<Finding> findings;
  std::size_t more = 0;
};

/// What has been counted, for the summary.
struct Counts {
  std::size_t calls = 0, communicators = 0, messages = 0;
};

/// "class c0 (ranks 0-3), phase step, call 2 'bucket 0: fc1.weight'". The
/// action may be -1.
std::string placeOf(const RankClass &in, const Phase *phase, int action = -1);
/// "backward of micro-batch 1, action 7: nn.matmul of fc1"
std::string placeInPhase(const Phase &phase, int action);
/// The same for a stated action and the call that issues it.
std::string placeInPhase(const Phase &phase, const Action &action,
                         const FragmentCall &call);

/// Checks that each event is recorded at one place, and that a wait is marked
/// `previous` exactly if that place comes later. Reads the stated actions.
void checkEvents(const RankClass &in, const Phase &phase, Report &report);

/// Checks that each schedule runs every micro-batch once, and replaces the
/// stated actions of all phases by those that are issued. All proofs below read
/// the result. Returns false after a finding.
bool unrollPhases(Certificate &certificate, Report &report);

/// Lists all calls of a pipeline's step in `Phase::issued`, and checks that
/// each micro-batch passes each stage of the class once in each direction.
/// Returns false after a finding.
bool expandPipeline(const RankClass &in, Phase &step, Report &report);

/// Whether the flat list of a pipeline has a micro-batch. The first is special
/// because it overwrites accumulators, and the last has fragments of its own.
/// The one before the last stands for all others, as it ends after them.
inline bool isListed(const Phase &phase, std::int64_t batch) {
  return batch == 0 || batch >= phase.microBatches - 2;
}

/// The class of every rank. Empty unless classes partition the ranks.
using ClassOfRank = std::vector<int>;

/// Classes partition the ranks; buffers and parameters lie in the arena and
/// parameters do not overlap; parts of a parameter cover it once and are as
/// large on every rank as its class says.
ClassOfRank checkRanks(const Certificate &certificate, Report &report);

/// Shards divide their buckets, have room for each rank's part and bytes of
/// their own, and are used by their owners' parts only. Whether that is so.
bool checkShards(const Certificate &certificate, Report &report);

/// Every round of gossip averages in disjoint groups, a period connects all
/// replicas, and nothing else of a training step reaches beyond its replica.
/// Whether that is so.
bool checkGossip(const Certificate &certificate, Report &report);

/// Under DiLoCo, each element of each parameter is sent, awaited and applied
/// once in a period, in this order, and differences are weighted by their
/// samples.
void checkOuterStep(const Certificate &certificate, const ClassOfRank &classOf,
                    Report &report);

/// Samples of all inputs add up to the global batch, weights of means to 1.
void checkWeights(const Certificate &certificate, const ClassOfRank &classOf,
                  Report &report);

/// Checks that all stages run the same number of micro-batches, that only the
/// norm is a collective across them, and that a class reads only the parameters
/// that it holds. Returns whether that is so.
bool checkStages(const Certificate &certificate, Report &report);

/// What `checkTransfers` has found out about who meets whom.
struct Meetings {
  /// A rank and the number of a transfer among those of its step that have
  /// messages.
  struct End {
    std::int32_t rank = 0, transfer = 0;
  };
  /// By phase, the pairs of transfers that share a message.
  std::map<std::string, std::vector<std::pair<End, End>>> transfers;
  /// For each mailbox that receives, those that send to it.
  std::map<const Mailbox *, std::set<const Mailbox *>> senders;
};

/// Checks over the whole schedule that what a rank sends to another is what
/// that one receives from it, in the same order. Returns whether that is so.
bool checkTransfers(const Certificate &certificate, Meetings &meetings,
                    Report &report, Counts &counts);

/// Checks over the whole schedule of a pipeline that each action reads values
/// of its own micro-batch, written by the same actions as in the flat list. So
/// what is proven of the listed micro-batches holds for all.
void checkSources(const RankClass &in, const Phase &phase, Report &report);

/// Checks that a micro-batch reads its own values only, that it adds each of
/// its terms to each accumulator once, and that samples reach gradients and
/// results by no other way.
void checkMicroBatches(const Certificate &certificate, const Meetings &meetings,
                       Report &report);

/// Communicators over the same axes, one per group: the ranks that differ on
/// `axes` only, and the servers of the group.
struct Communicator {
  AxisSet axes = 0;
  bool hasServers = false;

  bool operator<(const Communicator &other) const {
    return axes != other.axes ? axes < other.axes
                              : hasServers < other.hasServers;
  }
  bool operator==(const Communicator &other) const {
    return axes == other.axes && hasServers == other.hasServers;
  }
};

/// The names of all phases, in the order of the classes.
std::vector<std::string> phasesOf(const Certificate &certificate);
/// The communicator that a call uses.
Communicator communicatorOf(const Certificate &certificate, const Action &call);

/// Members of every communicator issue the same calls with matching counts;
/// every message has its receiver.
void checkCalls(const Certificate &certificate, const ClassOfRank &classOf,
                Report &report, Counts &counts);

/// How far each stream has come, as far as something knows: the number of
/// launches and calls on it that have ended.
using Clock = std::array<std::int64_t, kStreams>;

/// A launch, a collective or a transfer of a phase that runs twice, one step
/// after the other. Steps are 0 and 1.
struct Item {
  /// The stated action and the call that issues it.
  const Action *action = nullptr;
  const FragmentCall *call = nullptr;
  int step = 0;
  int stream = 0;
  /// Its number on its stream, from 1.
  std::int64_t time = 0;
  /// What has ended before it begins.
  Clock before = {};
};

/// Visits the items of the whole schedule in the order in which they are
/// issued. After each step, `atEnd` gets what the compute stream knows then.
void walkTimeline(const Phase &phase,
                  const std::function<void(const Item &)> &visit,
                  const std::function<void(int, const Clock &)> &atEnd = {});

/// Two uses of the same bytes on two streams, one of them a write, are ordered,
/// also between one step and the next.
void checkStreams(const RankClass &in, const Phase &phase, Report &report);

/// Checks that every action finds the current values of its host operands where
/// they are staged, and that the host has them at the end. The proofs below can
/// then take all buffers to be used where they live.
void checkStaging(const RankClass &in, const Phase &phase, Report &report);

/// One order of all calls and transfers on all ranks extends every rank's own:
/// no rank waits for another in a circle.
void checkOrder(const Certificate &certificate, const ClassOfRank &classOf,
                const Meetings &meetings, Report &report);

/// Checks that the two calls of a function share nothing but the weights and
/// the block of saved values, so that other calls may run between them.
void checkFunction(const RankClass &in, const Phase &step, Report &report);

/// A class and its phase of a name.
struct ClassPhase {
  const RankClass *in;
  const Phase *phase;
};

/// Follows the values of one phase through the arenas of its classes: what is
/// partial is combined once over exactly its axes before it is used; parameters
/// are updated once per step from their own gradient and are whole where they
/// are read; buffers still hold what is read from them. Under gossip each
/// parameter is averaged with its peers' between its last use and its update.
void checkValues(const Certificate &certificate,
                 const std::vector<ClassPhase> &classes, Report &report);

/// Every update reads a number that comes from this step's global norm, in
/// which each element of each reduced gradient counts once.
void checkNorm(const Certificate &certificate, Report &report);

/// Checks that each holder of a shared parameter updates it with a sum that has
/// the terms of every holder once.
void checkSharedGradients(const Certificate &certificate,
                          const Meetings &meetings, Report &report);

} // namespace partita::check

#endif // PARTITA_TOOLS_CHECK_CHECKS_H
