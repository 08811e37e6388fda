//===- DilocoMixing.cpp - Replicas that mix with an outer step ------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "dialects/Dist/Interfaces/MixingMethod.h"
#include "dialects/Dist/Interfaces/PlanSettings.h"
#include "mlir/IR/Builders.h"
#include "runtime/text/Quantity.h"
#include <numeric>

using namespace mlir;

namespace partita::dist {

static OuterStepAttr outerStepOf(const PlanSettings &settings,
                                 MLIRContext *context) {
  const OuterChoice &outer = settings.outer;
  Builder builder(context);
  bool isAutomatic = outer.momentum == OuterChoice::kAutomatic;
  // A period of one step is taken to ask for no delay either.
  return OuterStepAttr::get(
      context,
      builder.getF64FloatAttr(
          outer.lr.value_or(isAutomatic ? 1 : OuterChoice::kLr)),
      isAutomatic ? FloatAttr()
                  : builder.getF64FloatAttr(
                        outer.momentum.value_or(OuterChoice::kMomentum)),
      outer.delay.value_or(
          std::min(OuterChoice::kDelay, settings.period() - 1)),
      outer.bits.value_or(OuterChoice::kBits), /*samples=*/{});
}

namespace {

struct DilocoMixing final : MixingMethod {
  DilocoMixing()
      : MixingMethod({"diloco", "DiLoCo", OuterChoice::kEvery,
                      /*mixesInStep=*/false, /*spansSites=*/true}) {}

  std::string printForFlag(const GossipChoice &choice) const override {
    return choice.isSolo ? "diloco:solo" : "diloco";
  }

  std::string printForPlan(const GossipChoice &choice) const override {
    return printForFlag(choice);
  }

  StringRef whyCannotMix(Type type) const override {
    return type.isF32() || type.isBF16()
               ? ""
               : "the outer step works in fp32; export the model in fp32";
  }

  GossipAttr makeAttr(const PlanSettings &settings, ArrayAttr axes,
                      DenseI64ArrayAttr nodes) const override {
    MLIRContext *context = axes.getContext();
    return GossipAttr::get(context, Topology::complete, axes, nodes,
                           settings.period(), outerStepOf(settings, context));
  }

  void read(GossipAttr replicas, PlanSettings &settings) const override {
    OuterStepAttr outer = replicas.getOuter();
    FloatAttr momentum = outer.getMomentum();
    settings.outer = {outer.getLr().getValueAsDouble(),
                      momentum ? momentum.getValueAsDouble()
                               : OuterChoice::kAutomatic,
                      outer.getDelay(), outer.getBits()};
  }

  Flags flagsOf(GossipAttr replicas) const override {
    OuterStepAttr outer = replicas.getOuter();
    FloatAttr momentum = outer.getMomentum();
    return {{"--sync", "diloco"},
            {"--outer-lr", formatShortest(outer.getLr().getValueAsDouble())},
            {"--outer-momentum",
             momentum ? formatShortest(momentum.getValueAsDouble()) : "auto"},
            {"--mix-delay", std::to_string(outer.getDelay())},
            {"--mix-bits", std::to_string(outer.getBits())}};
  }

  GossipAttr withSamples(GossipAttr replicas,
                         ArrayRef<int64_t> samples) const override {
    MLIRContext *context = replicas.getContext();
    OuterStepAttr old = replicas.getOuter();
    return GossipAttr::get(
        context, replicas.getTopology(), replicas.getAxes(),
        replicas.getNodes(), replicas.getEvery(),
        OuterStepAttr::get(context, old.getLr(), old.getMomentum(),
                           old.getDelay(), old.getBits(),
                           DenseI64ArrayAttr::get(context, samples)));
  }

  /// A replica's weight is its share of the samples.
  GradientFactor gradientFactor(GossipAttr replicas,
                                int64_t replica) const override {
    ArrayRef<int64_t> samples = replicas.getOuter().getSamples();
    int64_t own = samples[replica],
            all = std::accumulate(samples.begin(), samples.end(), int64_t(0));
    return {(kReplicasVariable + "." + Twine(own)).str(),
            double(all) / double(std::max<int64_t>(own, 1))};
  }

  bool isLocalized(ModuleOp module) const override {
    return bool(GossipAttr::of(module).getOuter().getSamples());
  }
};

} // namespace

const MixingMethod &MixingMethod::diloco() {
  static const DilocoMixing method;
  return method;
}

} // namespace partita::dist
