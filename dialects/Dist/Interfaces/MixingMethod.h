//===- MixingMethod.h - How replicas come to agree --------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Replicas are formed, planned and partitioned in one way (Replicas.h). This
// interface has what differs between gossip and DiLoCo. Its counterpart in the
// runtime is ReplicaSync.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DIALECTS_DIST_INTERFACES_MIXINGMETHOD_H
#define PARTITA_DIALECTS_DIST_INTERFACES_MIXINGMETHOD_H

#include "dialects/Dist/IR/DistDialect.h"
#include "mlir/IR/BuiltinOps.h"
#include <map>
#include <string>

namespace partita::dist {

struct GossipChoice;
struct PlanSettings;

/// This begins the name of each variable of a GradientFactor.
constexpr llvm::StringLiteral kReplicasVariable = "gossip.replicas";

/// Updates multiply a replica's part of the global gradient by this factor,
/// which a constant variable holds. It undoes the replica's weight in the mix.
struct GradientFactor {
  std::string variable;
  double value = 1;
};

struct MixingTraits {
  /// --sync takes the name, and sentences have the title.
  llvm::StringRef name, title;
  int64_t defaultPeriod = 1;
  /// If set, `@step` averages weights and moments in place. Otherwise the hosts
  /// mix with an outer step, beside the steps that follow.
  bool mixesInStep = true;
  /// If set, each replica is a site with consecutive devices, a batch share
  /// that suits its speed, and a job of its own.
  bool spansSites = false;
};

class MixingMethod : public MixingTraits {
public:
  using Flags = std::map<std::string, std::string>;

  explicit MixingMethod(MixingTraits traits) : MixingTraits(traits) {}
  virtual ~MixingMethod() = default;

  static const MixingMethod &gossip();
  static const MixingMethod &diloco();
  static const MixingMethod &of(GossipAttr replicas) {
    return replicas.getOuter() ? diloco() : gossip();
  }

  std::string flag() const { return "--sync " + name.str(); }
  virtual std::string printForFlag(const GossipChoice &choice) const = 0;
  virtual std::string printForPlan(const GossipChoice &choice) const = 0;

  /// Returns why parameters of this element type cannot be mixed, or "".
  virtual llvm::StringRef whyCannotMix(mlir::Type) const { return ""; }
  /// Returns the attribute of replicas that lie along `axes`.
  virtual GossipAttr makeAttr(const PlanSettings &settings,
                              mlir::ArrayAttr axes,
                              mlir::DenseI64ArrayAttr nodes) const = 0;
  /// Adds the method's own options to the settings.
  virtual void read(GossipAttr, PlanSettings &) const {}
  /// Returns --sync and these options as a checkpoint records them.
  virtual Flags flagsOf(GossipAttr replicas) const = 0;

  /// Records how many samples each replica has in a step, if the mix needs it.
  virtual GossipAttr withSamples(GossipAttr replicas,
                                 llvm::ArrayRef<int64_t>) const {
    return replicas;
  }
  virtual GradientFactor gradientFactor(GossipAttr replicas,
                                        int64_t replica) const = 0;
  /// Returns whether partita-localize-replicas has run on the module.
  virtual bool isLocalized(mlir::ModuleOp module) const = 0;
};

/// Returns whether there are replicas, and their mix is a part of `@step`.
inline bool mixesInStep(GossipAttr replicas) {
  return replicas && MixingMethod::of(replicas).mixesInStep;
}

} // namespace partita::dist

#endif // PARTITA_DIALECTS_DIST_INTERFACES_MIXINGMETHOD_H
