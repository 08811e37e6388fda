//===- Mixing.cpp - The schedule of gossip --------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Schedule/Mixing.h"
#include "dialects/Dist/IR/Gossip.h"

using namespace mlir;
using namespace partita;

Mixing::Mixing(ScheduleBuilder &out, const ClassMemory &memory)
    : out(out), memory(memory),
      gossip(dist::GossipAttr::of(out.getFunction())) {}

LogicalResult Mixing::verify(ModuleOp module) {
  if (isUsedBy(module) && !module.lookupSymbol(dist::kReplicasVariable))
    return module.emitError(
        "has dist.gossip; run partita-localize-replicas first");
  return success();
}

bool Mixing::isUsedBy(ModuleOp module) {
  return static_cast<bool>(dist::GossipAttr::of(module));
}

SmallVector<StringAttr> Mixing::getReplicaAxes() const {
  return dist::insideReplica(gossip, dist::gridOf(out.getFunction()).getAxes());
}

std::optional<int64_t> Mixing::getGradientFactor() const {
  return gossip ? std::optional(gossip.getNumReplicas()) : std::nullopt;
}

Value Mixing::declareGradientFactor() {
  return gossip ? out.declareScalar(memory.variable(dist::kReplicasVariable))
                : Value();
}

Value Mixing::viewParameters(size_t number) {
  const Bucket &bucket = memory.getBuckets()[number];
  return lower(number).view("parameters", bucket.parameterBegin,
                            bucket.placements.shardsValue());
}

Value Mixing::viewSum(size_t number) {
  const Bucket &bucket = memory.getBuckets()[number];
  return lower(number).view("mixed parameters", bucket.mixedBegin,
                            bucket.placements.shardsState());
}

void Mixing::start(bool overlap) {
  if (!gossip)
    return;
  out.release();
  for (auto [number, bucket] : llvm::enumerate(memory.getBuckets())) {
    Value parameters = viewParameters(number), sum = viewSum(number);
    lower(number).launchOnOwn("copy", parameters, sum);
    auto mix = lower(number).communicate(spmd::Collective::mix,
                                         spmd::Payload::parameters, sum,
                                         gossip.getAxes(), "mix");
    if (bucket.mixPhase > 0)
      mix.setMixPhase(bucket.mixPhase);
    summed.push_back(out.recordDone());
    if (!overlap)
      out.wait(summed.back());
  }
}

void Mixing::finish(size_t number, spmd::Stream stream) {
  if (!gossip)
    return;
  if (stream == spmd::Stream::compute)
    out.wait(summed[number]);
  Builder builder(out.getContext());
  NamedAttribute phase = builder.getNamedAttr(
      "mix_phase",
      builder.getI64IntegerAttr(memory.getBuckets()[number].mixPhase));
  Value parameters = viewParameters(number);
  lower(number).launchOnOwn("scale_mixed", viewSum(number), parameters, stream,
                            builder.getDictionaryAttr(phase));
}
