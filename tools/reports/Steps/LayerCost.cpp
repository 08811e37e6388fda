//===- LayerCost.cpp - one layer in a simulated step ----------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "tools/reports/Steps/LayerCost.h"
#include "dialects/SPMD/IR/LayerNames.h"
#include "tools/reports/Steps/RankProgram.h"
#include "llvm/ADT/StringExtras.h"

using namespace mlir;

namespace partita::sweep {

namespace {

bool computesLayer(const cost::SimSpan &span, Operation *op, StringRef layer) {
  return span.lane == cost::SimSpan::Lane::compute &&
         isa_and_nonnull<spmd::LaunchOp>(op) &&
         llvm::is_contained(spmd::nodeNames(op->getLoc()), layer);
}

/// Returns the buckets that hold some of `parameters`, and whether each holds
/// others too.
std::map<int64_t, bool> bucketsHolding(const RankProgram &program,
                                       const llvm::StringSet<> &parameters) {
  auto isOwn = [&](const BucketMember &member) {
    return parameters.contains(member.parameter);
  };
  std::map<int64_t, bool> found;
  for (const auto &[number, members] : program.membersOfBuckets())
    if (llvm::any_of(members, isOwn))
      found[number] = !llvm::all_of(members, isOwn);
  return found;
}

std::string nameOfLink(const cost::SimAction &action,
                       const cost::Machine &machine) {
  // A mix changes its peers from step to step; its slowest link is named.
  cost::SimLink link = action.link;
  for (const cost::SimAction &round : action.rounds)
    link = std::max(link, round.link);
  if (link == cost::SimLink::none)
    return "shared memory";
  bool isBetween = link == cost::SimLink::between;
  const std::string &name = (isBetween ? machine.between : machine.inside).name;
  bool isAmbiguous = machine.inside.name == machine.between.name ||
                     (isBetween && !machine.pairs.empty());
  if (!isAmbiguous && cost::findLinkKind(name))
    return name;
  return isBetween ? "between nodes" : "inside a node";
}

const char *nameOfPayload(cost::SimTraffic traffic) {
  switch (traffic) {
  case cost::SimTraffic::activations:
  case cost::SimTraffic::stages:
    return "activations";
  case cost::SimTraffic::gradients:
    return "gradients";
  case cost::SimTraffic::parameters:
  case cost::SimTraffic::gossip:
    return "parameters";
  case cost::SimTraffic::other:
    break;
  }
  return "results";
}

LayerCollective collectiveOf(spmd::CommunicateOp call,
                             const cost::SimAction &action,
                             const cost::SimSpan &span,
                             const cost::Machine &machine) {
  LayerCollective made;
  made.kind = llvm::join(llvm::split(action.collective, '_'), "-");
  made.payload = nameOfPayload(action.traffic);
  made.pass = span.section;
  made.axes =
      call.getServers() > 0
          ? "servers"
          : llvm::join(
                llvm::to_vector(call.getAxes().getAsValueRange<StringAttr>()),
                "+");
  made.link = nameOfLink(action, machine);
  made.count = span.times;
  made.bytes = double(span.times) * span.bytes;
  made.seconds = span.total();
  made.exposed = double(span.times) * span.exposed;
  return made;
}

void addLaunch(LayerCost &sum, spmd::LaunchOp launch, double seconds,
               StringRef layer) {
  if (llvm::is_contained({"spmd.pack", "spmd.unpack"}, launch.getKernel()))
    sum.packing += seconds;
  else if (launch.getSection() == spmd::Section::forward)
    sum.forward += seconds;
  else if (launch.getSection() == spmd::Section::loss)
    sum.loss += seconds;
  else
    sum.backward += seconds;
  for (StringRef name : spmd::nodeNames(launch.getLoc()))
    if (name != layer && !llvm::is_contained(sum.fusedWith, name))
      sum.fusedWith.push_back(name.str());
}

} // namespace

bool LayerCollective::isAlike(const LayerCollective &other) const {
  auto keyOf = [](const LayerCollective &each) {
    return std::tie(each.layer, each.kind, each.payload, each.pass, each.axes,
                    each.link, each.isShared);
  };
  return keyOf(*this) == keyOf(other);
}

void addCollective(std::vector<LayerCollective> &list,
                   const LayerCollective &collective) {
  auto known = llvm::find_if(list, [&](const LayerCollective &each) {
    return each.isAlike(collective);
  });
  if (known == list.end())
    return list.push_back(collective);
  known->count += collective.count;
  known->bytes += collective.bytes;
  known->seconds += collective.seconds;
  known->exposed += collective.exposed;
}

double LayerCost::collectiveSeconds() const {
  double sum = 0;
  for (const LayerCollective &each : collectives)
    sum += each.seconds;
  return sum;
}

double LayerCost::exposedSeconds() const {
  double sum = 0;
  for (const LayerCollective &each : collectives)
    sum += each.exposed;
  return sum;
}

int64_t busiestRankFor(const SimulatedProgram &program, StringRef layer) {
  std::vector<RankProgram> ranks;
  ranks.reserve(program.classes.size());
  for (const cost::SimClass &simulated : program.classes)
    ranks.emplace_back(*program.module, simulated);
  std::vector<double> seconds(ranks.size());
  for (const cost::SimSpan &span : program.simulation.spans)
    if (computesLayer(span, ranks[span.inClass].operationOf(span), layer))
      seconds[span.inClass] += span.total();
  // Sums of equal launches may differ in their last bits.
  double most = *llvm::max_element(seconds) * (1 - 1e-6);
  auto busiest = llvm::find_if(seconds, [&](double s) { return s >= most; });
  return program.classes[size_t(busiest - seconds.begin())].members.front();
}

LayerCost layerCostOf(const SimulatedProgram &program,
                      const cost::Machine &machine, int64_t rank,
                      StringRef layer, const llvm::StringSet<> &parameters) {
  auto hasRank = [&](const cost::SimClass &each) {
    return llvm::is_contained(each.members, rank);
  };
  auto inClass =
      size_t(llvm::find_if(program.classes, hasRank) - program.classes.begin());
  RankProgram own(*program.module, program.classes[inClass]);
  LayerCost sum;
  sum.memory = cost::memoryUseOf(*program.module, own.inModule);
  if (!own.step)
    return sum;
  std::map<int64_t, bool> buckets = bucketsHolding(own, parameters);
  auto addCall = [&](spmd::CommunicateOp call, const cost::SimSpan &span) {
    const cost::SimAction &action = own.simulated.step[span.action];
    LayerCollective made = collectiveOf(call, action, span, machine);
    if (spmd::BucketAttr carried = spmd::bucketOf(call)) {
      auto bucket = buckets.find(carried.getNumber());
      if (bucket == buckets.end())
        return;
      made.isShared = bucket->second;
      addCollective(sum.collectives, made);
    } else if (llvm::any_of(spmd::nodeNames(call.getLoc()),
                            [&](StringRef name) {
                              return name == layer || parameters.contains(name);
                            })) {
      addCollective(sum.collectives, made);
    } else if (action.traffic == cost::SimTraffic::activations) {
      made.layer = spmd::locationName(call.getLoc());
      addCollective(sum.elsewhere, made);
    }
  };

  std::vector<const cost::SimSpan *> spans;
  for (const cost::SimSpan &span : program.simulation.spans)
    if (span.inClass == inClass && own.operationOf(span))
      spans.push_back(&span);
  llvm::sort(spans, [](const cost::SimSpan *a, const cost::SimSpan *b) {
    return a->action < b->action;
  });
  // A wait for copies counts for the launch that follows it.
  double copies = 0;
  for (const cost::SimSpan *span : spans) {
    Operation *op = own.operationOf(*span);
    if (auto call = dyn_cast<spmd::CommunicateOp>(op)) {
      addCall(call, *span);
    } else if (computesLayer(*span, op, layer)) {
      addLaunch(sum, cast<spmd::LaunchOp>(op), span->total(), layer);
      sum.copies += std::exchange(copies, 0);
    } else if (span->lane == cost::SimSpan::Lane::compute) {
      copies = 0;
    } else if (const cost::SimAction &wait = own.simulated.step[span->action];
               wait.awaitsCopy && wait.stream == cost::SimStream::compute) {
      copies += span->total();
    }
  }
  return sum;
}

} // namespace partita::sweep
