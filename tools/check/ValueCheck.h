//===- ValueCheck.h - Values on their way through the arena -----*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Abstract interpretation of one class over two steps. The order of issue is
// one of those that the streams allow, and as there are no races, all of them
// give the same values. The state of a value is which axes it is partial on;
// the transfer functions:
//
//   launch        what it reads must be whole, unless it is linear and all
//                 operands are partial alike; then its result is partial too.
//                 A split reduction makes its result partial.
//   all_reduce    must be partial over its axes, by its reduction; no longer
//                 is afterwards
//   reduce_scatter  the same, and only this rank's part is right afterwards
//   all_gather    whole again, from this rank's part
//   broadcast     must be the same on all ranks; servers get it
//   update        must read a gradient that is partial over nothing any more
//   copy from a shard  the bucket remembers the shard, which says what layers
//                 find in it once it is gathered
//   copy or add to a shard  each gradient keeps what is known of it
//   downcast      makes a 16-bit copy current again, as an update that writes
//                 it does
//   transfer      sends only what is whole, so what it receives is whole
//   copy, mix, scale_mixed  take a bucket of parameters from stage to stage
//
// A rank that adds nothing to a call (an empty part of a tensor, or zeros to a
// sum) takes what it gets for what the ranks say it is that do add to it.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_CHECK_VALUECHECK_H
#define PARTITA_TOOLS_CHECK_VALUECHECK_H

#include "Checks.h"
#include "SentValues.h"
#include "Values.h"

#include <optional>

namespace partita::check {

/// One class in one phase. It stops at the first contradiction, since what
/// follows from a wrong value is not known.
class ValueCheck {
public:
  /// Without a report it only tells `sent` what it sends, and goes on after a
  /// contradiction.
  ValueCheck(const Certificate &certificate, const RankClass &in,
             const Phase &phase, SentValues &sent, Report *report)
      : certificate(certificate), in(in), phase(phase), sent(sent),
        report(report) {}

  void run();

private:
  Finding findingOf(const std::string &what, const std::string &found,
                    const std::string &expected, const std::string &advice,
                    const std::string &where = "") const;
  void refuse(Finding finding);
  void refuse(const std::string &what, const std::string &found,
              const std::string &expected, const std::string &advice,
              const std::string &where = "");
  std::string axesText(AxisSet axes) const;
  /// Variables lie in the arena before the first step.
  void fillVariables();
  /// Entries of the account against the phase.
  void checkUses();
  const std::string &nameOf(const ParameterUse &use) const;
  /// The parameters whose values overlap `bytes`.
  std::vector<const ParameterUse *> valuesIn(const Bytes &bytes) const;
  /// Whether what was written through one buffer may be read through another:
  /// it is the same thing, or one is a bucket around the other.
  bool isSameContent(int written, int read) const;
  /// The values in a buffer, after checking that they are the buffer's.
  std::vector<Values::Piece> read(int index);
  bool isOwnPart(const Value &value, const Action &action,
                 const Buffer &buffer) const;
  /// Nobody but the owner of a part may read what has not been fetched.
  void checkWhole(const Value &value, const Action &action, int index);
  /// Follows values that are right only in the rows of this rank's experts.
  /// Returns `Value::ownRows` of what the action writes.
  int followOwnRows(const Action &action);
  void visitLaunch(const Action &launch, int ownRows);
  /// What a sum of squares is made of is left to checkNorm.
  void visitSquares(const Action &launch);
  /// Adds what an operand says of the result.
  void combineOperand(const Action &launch, int index, const Value &value,
                      Value &result, bool &isFirst, bool &allNeutral);
  /// All terms of an accumulator must be partial alike, and then so is the sum.
  void checkTerm(const std::string &name, const Bytes &sum, Value &term);

  void finishResult(const Action &launch, Value &result, bool isNeutral);
  /// A split reduction makes its result partial, beside what it was before.
  void addPartial(const Action &launch, std::size_t output, Value &result);
  /// Staging buffers are used by the launches and the call of one move only.
  void checkStaging(const Action &launch, int index, const Value &value);
  void write(const Action &launch, int index, Value result, bool isUpdate);

  void visitLoadShard(const Action &launch);
  void visitStoreDirection(const Action &launch);
  /// Returns the parameter of which the launch copies this rank's part between
  /// the two buffers. Returns null after a refusal.
  const ParameterUse *findOwnedPart(const Action &launch, const Buffer &bucket,
                                    const Buffer &dense);
  /// For each gradient that this step has loaded, this says whether a direction
  /// has replaced it.
  std::map<const ParameterUse *, bool> directions;

  /// What the bucket holds keeps its names: parameters, states or copies.
  void overwriteBucket(const Action &launch, int index);
  /// Parts of a launch fill its buffer, one part per member.
  void checkDivision(const Action &launch, const Buffer &buffer);
  /// What a rank had and what it has received is what it needs.
  void checkUnpacked(const Action &launch, const Buffer &buffer);
  /// True if `buffer` is a written variable that no update has reached yet.
  bool isOpenToModel(const Buffer &buffer) const;
  /// Returns true after checking a write of the model's own code.
  bool admitWrite(const Buffer &buffer, const Value &value);
  void checkReadsOfWritten(const Action &launch);
  void checkWrittenAtEnd();
  /// Only its update, and the fetch behind that, may write a parameter.
  void checkParameterWrite(const Buffer &buffer,
                           const std::vector<const ParameterUse *> *by);
  /// The buffer of a list that contains `bytes`, or -1.
  int around(const std::vector<int> &buffers, const Bytes &bytes) const;
  void checkUpdate(const Action &launch, const ParameterUse &use);
  void refusePair(std::int64_t valueAt, std::int64_t gradientAt,
                  const std::string &where);
  void checkGradient(const Action &launch, const ParameterUse &use, int bucket,
                     const std::string &where);
  static std::string callsText(const std::vector<int> &calls);
  void visitCall(const Action &call);
  bool isLeftInGap(const Buffer &bucket, const Value &value) const;
  /// What a call does with the value in `bytes` of its buffer before anything
  /// else: tells the others what it is, or asks them.
  void meet(const Action &call, const Bytes &bytes, Value &value);
  void reduced(const Action &call, Value &value);
  void divided(const Action &call, Value &value) const;
  /// Why a call cannot reduce a value, if it cannot.
  std::optional<Finding> reductionProblem(const Action &call,
                                          const Value &value) const;
  void visitFetch(const Action &call);
  void visitBroadcast(const Action &call);
  /// A server has got the gradient of what it sends.
  void checkPushed(const Action &call, const ParameterUse &use,
                   std::int64_t valueAt, const std::string &where);
  void visitMove(const Action &call);
  void visitTransfer(const Action &transfer);
  void checkEnd();

  /// Sharded parameters and states before the first step.
  void fillShards();
  /// The bytes of a `gathered` buffer hold its parameter, from all its shards.
  void checkGathered(int index, const std::vector<Values::Piece> &found);
  void visitCopyOfShard(const Action &launch);
  void visitSumToShard(const Action &launch);
  void moveGradient(const Action &launch, const ShardedTensor &gradient,
                    const Bytes &source);
  /// The update and the norm read what lies between gradients too.
  void checkPadding(const Buffer &bucket, const Bytes &gap);
  bool isOfGradient(const Value &value) const;
  void checkShardWrite(const Shard &shard,
                       const std::vector<const ParameterUse *> *by);
  void checkStates(const Action &launch, const ParameterUse &use,
                   std::int64_t valueAt);

  void findCopies();
  void startCopies();
  /// The parameters whose 16-bit copies overlap `bytes`.
  std::vector<const ParameterUse *> copiesIn(const Bytes &bytes) const;
  /// Notes that the parameter has got the values of the next step.
  void outdateCopy(const ParameterUse &use);
  /// Notes that the copies in `to` are made from a bucket among `sources`.
  void renewCopies(const std::vector<int> &sources, const Buffer &to);
  void visitDowncast(const Action &launch);
  void checkCopyRead(const Buffer &buffer);
  /// Only the update of the parameters `by` may write their copies.
  void checkCopyWrite(const Buffer &buffer,
                      const std::vector<const ParameterUse *> *by);
  void checkCopiesAtEnd();

  void visitCopyToMix(const Action &launch);
  void visitMix(const Action &call);
  void visitScaleMixed(const Action &launch);
  /// The parameters whose copy fills a buffer; null after a contradiction.
  const Buffer *sourceOfMix(int index);
  /// A launch works on the bucket and the part that the update writes.
  void checkLikeUpdate(const Action &launch, const Buffer &bucket,
                       const ParameterUse &use);
  /// Takes a parameter to `stage` from the one before it.
  void advance(const ParameterUse &use, MixStage stage);
  /// What is read is no copy to be mixed, and no parameter after its mix.
  void checkUnmixed(const Buffer &buffer);
  /// An update makes up for the other replicas' share of the weights.
  void checkReplicaFactor(const Action &launch);

  const Certificate &certificate;
  const RankClass &in;
  const Phase &phase;
  SentValues &sent;
  Report *report;
  bool isGood = true;
  int step = 0;
  /// Calls so far in this step, by communicator.
  std::map<Communicator, int> numCalls;
  SentValues::Meeting meeting;
  /// The action being looked at.
  int at = -1;
  Values values;
  /// The axes over which the terms of each accumulator are partial, by offset.
  std::map<std::int64_t, AxisSet> terms;
  /// Launches and the parameters they update.
  std::map<int, std::vector<const ParameterUse *>> updatedBy;
  /// Parameters with elements, by the end of their value.
  std::map<std::int64_t, const ParameterUse *> byValue;
  std::map<const ParameterUse *, std::size_t> fetched;
  /// Parameters with a 16-bit copy, by its end; those of them that have changed
  /// in this step, and those whose copy has not followed yet.
  std::map<std::int64_t, const ParameterUse *> byCopy;
  std::set<const ParameterUse *> changed, stale;
  /// The shard and the bytes of sharded values, by name.
  std::map<std::string, std::pair<int, Bytes>> shardedValues;
  /// In this step.
  std::set<int> updatedShards;
  std::set<std::string> writtenByModel;
  struct Mixing {
    MixStage stage = MixStage::none;
    std::int64_t phase = 0;
  };
  std::map<const ParameterUse *, Mixing> mixing;
  /// Per rank whether it is in the class; tables and sizes of unpacked values
  /// that have been compared.
  std::vector<bool> isMember;
  std::set<std::pair<int, std::int64_t>> unpacked;
  std::vector<std::pair<Bytes, Value>> pendingWrites;
  /// What is wrong with spoiled values.
  std::vector<Finding> spoils;
};

} // namespace partita::check

#endif // PARTITA_TOOLS_CHECK_VALUECHECK_H
