//===- PlanSettings.h - Decisions about a whole step ------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// What a plan decides beside the splits of layers and the sync methods of
// single parameters. Flags, plan files, the search and the IR all hold these
// settings in this one struct. Those of dedicated servers, ZeRO and gossip are
// checked and applied by their schemes (SyncSchemes.h).
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DIALECTS_DIST_INTERFACES_PLANSETTINGS_H
#define PARTITA_DIALECTS_DIST_INTERFACES_PLANSETTINGS_H

#include "dialects/Dist/IR/DistDialect.h"
#include "dialects/Dist/Interfaces/MixingMethod.h"
#include "dialects/Dist/Interfaces/PipelineChoice.h"
#include "mlir/IR/BuiltinOps.h"
#include "llvm/Support/Error.h"
#include <optional>
#include <string>
#include <vector>

namespace partita::dist {

/// The most ranks that a program may have.
constexpr int64_t kMaxRanks = int64_t(1) << 20;

/// What --sync gossip or --sync diloco asks for.
struct GossipChoice {
  /// Without a topology, the one that suits the machine is taken.
  std::optional<Topology> topology;
  const MixingMethod *method = &MixingMethod::gossip();
  /// With this, even a single replica has an outer step, and so keeps its
  /// state.
  bool isSolo = false;

  static GossipChoice diloco(bool isSolo = false) {
    return {std::nullopt, &MixingMethod::diloco(), isSolo};
  }
  /// Returns the choice as --sync takes it.
  std::string str() const { return method->printForFlag(*this); }
};

/// The options of DiLoCo; see OuterStepAttr.
struct OuterChoice {
  static constexpr int64_t kEvery = 30, kDelay = 1, kBits = 32;
  static constexpr double kLr = 0.7, kMomentum = 0.9;
  /// Published runs lose nothing with these bits (Douillard et al., 2025).
  static constexpr int64_t kAllowedBits = 4;
  /// This momentum leaves the choice to the program.
  static constexpr double kAutomatic = -1;

  std::optional<double> lr, momentum;
  std::optional<int64_t> delay, bits;

  /// Returns the flag of one that is set, or "".
  llvm::StringRef firstFlag() const;
  void overrideWith(const OuterChoice &other);
};

/// A field that is 0, empty or unset has not been decided. DistDialect.td says
/// what each means, at the attribute of the same name.
struct PlanSettings {
  int64_t servers = 0;
  int64_t bucketBytes = 0;
  std::vector<int64_t> microBatch;
  /// The ZeRO stage of the parameters that name no method, frozen ones too.
  std::optional<int> zero;
  int64_t zeroGroup = 0;
  std::vector<int64_t> stateShares;
  std::optional<GossipChoice> gossip;
  int64_t mixEvery = 0;
  OuterChoice outer;
  std::vector<std::string> recompute;
  std::vector<int64_t> devices;
  PipelineChoice pipeline;
  /// Has kinds, "auto" or "off". As a flag, "auto" only permits offloading.
  std::vector<std::string> offload;
  /// A module that has a machine takes these from its devices instead.
  std::vector<int64_t> deviceBudgets;
  /// Is `kWholeRows` if rows must not be sliced.
  int64_t rowSlice = 0;
  static constexpr int64_t kWholeRows = -1;

  /// These take the text of a flag, and return "" or what was expected.
  std::string setOffload(llvm::StringRef text);
  std::string setRowSlice(llvm::StringRef text);
  /// True if anything may live in host memory.
  bool offloads() const { return !offload.empty() && offload.front() != "off"; }
  /// True if the scheduler chooses what does.
  bool offloadsAsNeeded() const {
    return !offload.empty() && offload.front() == "auto";
  }

  /// Takes every setting that `other` has decided.
  void overrideWith(const PlanSettings &other);

  /// Returns the settings of a planned module.
  static PlanSettings of(mlir::ModuleOp module);

  /// Reports settings that conflict whatever the model and the grid are.
  mlir::LogicalResult verify(mlir::MLIRContext *context) const;
  /// Refuses settings that do not suit their pipeline, which has been arranged.
  llvm::Error checkPipeline() const;
  /// Checks the settings against a module whose splits are complete, and
  /// records them there. A pipeline must have been arranged. The ZeRO stage and
  /// the patterns are left to the passes that apply them to parameters and
  /// layers.
  mlir::LogicalResult writeTo(mlir::ModuleOp module) const;
  /// Returns the method of the parameters that name none, after `writeTo`.
  /// Nothing means that they stay as they are.
  std::optional<SyncMethod> defaultMethod(mlir::ModuleOp module) const;
  /// Reports what was asked for in vain, once all parameters have a method.
  mlir::LogicalResult verifyEffect(mlir::ModuleOp module) const;

  int zeroStage() const { return zero.value_or(0); }
  /// Returns the number of ranks that the program has beside its grid.
  int64_t extraRanks() const { return servers; }
  /// True if a step differs from that of one rank by more than rounding.
  bool changesAlgorithm() const { return gossip.has_value(); }
  /// Without replicas, these are the default traits.
  MixingTraits mixing() const {
    return gossip ? static_cast<const MixingTraits &>(*gossip->method)
                  : MixingTraits();
  }
  /// Only the code that chooses DiLoCo's own options should need this.
  bool isDiloco() const {
    return gossip && gossip->method == &MixingMethod::diloco();
  }
  int64_t period() const {
    return mixEvery > 0 ? mixEvery : mixing().defaultPeriod;
  }
  /// Returns how often the streams send a parameter or its gradient in a step.
  double sendsPerStep() const {
    return mixing().mixesInStep ? 1 / double(period()) : 0;
  }
  /// Returns whether replicas average weights and moments in place, which needs
  /// them in fp32.
  bool averagesState() const { return gossip && mixing().mixesInStep; }
  /// Takes the settings that change the algorithm from `other`.
  void mixAs(const PlanSettings &other) {
    gossip = other.gossip;
    mixEvery = other.mixEvery;
    outer = other.outer;
  }
  /// Removes them.
  void makeExact() { mixAs({}); }
  /// True if the settings make sense for several ranks only.
  bool needsSeveralRanks() const {
    return zero > 0 || zeroGroup > 0 || gossip || pipeline.hasStages();
  }
  /// True if they say which ranks shard state together, or in which proportion.
  /// That holds for one number of ranks only.
  bool placesShards() const { return zeroGroup > 0 || !stateShares.empty(); }

  /// Returns "ZeRO stage 2, recomputation, offloading", or "" for no savings.
  std::string describeSavings() const;
};

} // namespace partita::dist

#endif // PARTITA_DIALECTS_DIST_INTERFACES_PLANSETTINGS_H
