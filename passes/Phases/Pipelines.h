//===- Pipelines.h - The phases of the compiler ----------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The phases between the ONNX file and the emitted text, as pass pipelines.
// Each ends with the read-only check of its contract.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_PHASES_PIPELINES_H
#define PARTITA_PASSES_PHASES_PIPELINES_H

#include "dialects/NN/IR/Function.h"
#include "dialects/NN/Optimizers/Optimizer.h"
#include "mlir/IR/DialectRegistry.h"
#include "passes/Phases/Inspection.h"
#include "passes/Plan/Search/Search.h"
#include <optional>
#include <string>
#include <vector>

namespace partita {

/// The phases, in order. All but `source` are pipelines.
enum class Phase { import, train, plan, spmd, schedule, source };

/// Name as in --emit=NAME, and what the phase does in one line.
llvm::StringRef phaseName(Phase phase);
llvm::StringRef phaseDescription(Phase phase);
std::optional<Phase> parsePhase(llvm::StringRef name);

/// The type of the factors of matmuls and convolutions in training.
enum class Precision { fp32, tf32, bf16, fp16 };
constexpr llvm::StringLiteral choicesOf(Precision) {
  return "fp32|tf32|bf16|fp16";
}

/// Whether a GPU's attention may draw other dropout masks than Partita's, and
/// sum gradients in an order that changes from run to run. The driver replaces
/// `automatic` by one of the others; the phases take it for `reproducible`.
enum class AttentionMode { reproducible, fast, automatic };
constexpr llvm::StringLiteral choicesOf(AttentionMode) {
  return "reproducible|fast|auto";
}

/// The type in which gradients are reduced.
enum class CommPrecision { fp32, bf16 };
constexpr llvm::StringLiteral choicesOf(CommPrecision) { return "fp32|bf16"; }

/// The type in which frozen weights are stored. `automatic` keeps the 16-bit
/// type that their file has, if any.
enum class FrozenType { automatic, fp32, bf16, nf4 };
constexpr llvm::StringLiteral choicesOf(FrozenType) {
  return "auto|fp32|bf16|nf4";
}

/// The type in which trained weights, their gradients and moments are stored.
enum class StateType { fp32, bf16 };
constexpr llvm::StringLiteral choicesOf(StateType) { return "fp32|bf16"; }

/// Says whether a cross-entropy gets logits or probabilities from the model.
enum class OutputKind { automatic, logits, probabilities };
constexpr llvm::StringLiteral choicesOf(OutputKind) {
  return "auto|logits|probabilities";
}

/// Which mode a function's dropout and batch norm are in. `automatic` trains if
/// the weights get gradients.
enum class FunctionMode { automatic, training, evaluation };
constexpr llvm::StringLiteral choicesOf(FunctionMode) {
  return "auto|training|evaluation";
}

/// The values of --function and of the options that need it.
struct FunctionOptions {
  bool isWanted = false;
  /// These say whose gradients the backward call returns.
  bool differentiatesWeights = true;
  std::vector<std::string> differentiatedInputs;
  FunctionMode mode = FunctionMode::automatic;
  nn::FunctionForm form;
  /// The last flag that was given and needs --function, and the last that a
  /// function has no use for.
  std::string ownFlag, trainingFlag;
};

/// What the phases need to know.
struct PipelineOptions : planner::SearchOptions {
  FunctionOptions function;
  /// cross_entropy, causal_lm, dpo, bce, mse, l1, huber or output:NAME.
  std::string loss = "cross_entropy";
  /// Texts of TermRule. If there are any, `loss` is kSumOfTerms.
  std::vector<std::string> lossTerms;
  /// Refuse a loss that is always 0, with which a program can only predict.
  bool mustLearn = false;
  /// True if the model's exporter may have dropped a detach or the rule of a
  /// gradient.
  bool mayLackGradients = false;
  /// The model result the loss is taken of; empty: the first.
  std::string output;
  OutputKind outputKind = OutputKind::automatic;
  /// Class dimension of cross_entropy and causal_lm; none: 1 and the last.
  std::optional<int64_t> classAxis;
  /// The label that these two ignore; none: -100.
  std::optional<int64_t> ignoreIndex;
  /// As the arguments of PyTorch's cross_entropy; no weights: all are 1.
  double labelSmoothing = 0;
  std::vector<double> classWeights;
  /// The factor of the loss that balances the load of experts.
  double balancingLoss = 0;
  /// Where the Huber loss turns linear; none: 1.
  std::optional<double> huberDelta;
  /// The factor of DPO's rewards; none: 0.1.
  std::optional<double> dpoBeta;
  /// The rules of --freeze, --unfreeze, --lora, --group and --dropout.
  std::vector<std::string> freeze, unfreeze, lora, groups, dropout;
  /// Adapters are scaled by alpha / rank; none: 8, as in PEFT.
  std::optional<double> loraAlpha;
  /// Whether these scales are compiled into the matmuls; none: they are not,
  /// unless a resumed run began so.
  std::optional<bool> foldsLoraScale;
  /// The rate at which the inputs of adapters are dropped.
  double loraDropout = 0;
  FrozenType frozenType = FrozenType::automatic;
  /// Of the adapters' initial values.
  int64_t seed = 0;
  /// The largest global norm of the gradients; none: they are not clipped.
  std::optional<double> clipNorm;
  /// The name of one of `nn::optimizers()`.
  std::string optimizer = "sgd";
  /// Unset, it is kDefaultLr, or the rate of a checkpoint that is resumed.
  std::optional<double> lr;
  static constexpr double kDefaultLr = 0.01;
  /// Those that the user gave; the optimizer has defaults for the rest.
  nn::Hyperparameters hyperparameters;
  StateType stateType = StateType::fp32;
  Precision precision = Precision::fp32;
  /// Of evaluation and prediction: fp32, or the same as `precision`.
  Precision evalPrecision = Precision::fp32;
  AttentionMode attention = AttentionMode::reproducible;
  CommPrecision commPrecision = CommPrecision::fp32;
  /// Recognise attention, layer norms and rotary embeddings.
  bool fuseLayers = true;
  /// Is told the kind and node of each, and why it is not fused, or "".
  std::function<void(llvm::StringRef, llvm::StringRef, llvm::StringRef)>
      onLayerFound;
  /// With fp16: what the loss is multiplied by at first.
  double lossScale = 65536;
  /// A machine file to read in place of `machine`.
  std::string machineFile;

  /// Communicate while the backward pass computes.
  bool overlap = true;
  /// Send first what the next step needs first, not what is ready first.
  bool priorities = true;
  /// Let communication go on while the next step's forward pass runs.
  bool overlapSteps = true;
  /// Compute what needs no neighbour's elements while these arrive.
  bool overlapHalos = true;
  /// What the link of a rank carries, and seconds before the first byte
  /// arrives. Decides the order of collectives. 0: as the machine says, and 1
  /// Gbit/s Ethernet without one.
  double linkBytesPerSecond = 0;
  double linkLatency = 0;

  /// Check the contracts of plan, partition and schedule.
  bool checks = true;
  /// Prints IR and times passes where the user has asked for it; may be null.
  std::shared_ptr<Inspection> inspection;
};

/// Appends the passes of one phase, its contract check last.
void addPhase(mlir::OpPassManager &manager, Phase phase,
              const PipelineOptions &options);

/// The last phase that a module has been through.
Phase phaseOf(mlir::ModuleOp module);

/// Puts the machine of the options on the module and runs one phase. Errors are
/// diagnostics.
mlir::LogicalResult runPhase(mlir::ModuleOp module, Phase phase,
                             const PipelineOptions &options);

/// Runs the phases up to `last` that the module has not been through.
mlir::LogicalResult runPhases(mlir::ModuleOp module, Phase last,
                              const PipelineOptions &options);

/// Resolves the plan as the plan phase does, but leaves the module as it is.
/// Fails after diagnostics.
mlir::FailureOr<planner::Resolution>
resolvePlan(mlir::ModuleOp trained, const PipelineOptions &options);

/// Returns the figures of the search within some options. It is empty after
/// diagnostics.
std::optional<planner::FoundPlan> searchPlan(mlir::ModuleOp trained,
                                             PipelineOptions options);

/// Reports ranks and arenas that do not fit on the module's machine.
mlir::LogicalResult verifyFits(mlir::ModuleOp module);

/// All dialects that occur in any phase.
void registerAllPartitaDialects(mlir::DialectRegistry &registry);

/// All passes, and a pipeline `partita-<phase>-pipeline` for every phase.
void registerAllPartitaPasses();

/// Returns whether a rewrite is made. A plan file may decide that, since its
/// layers and dimensions are those of one form of the graph.
bool makesRewrite(const PipelineOptions &options, llvm::StringRef rewrite,
                  bool byDefault = true);

} // namespace partita

#endif // PARTITA_PASSES_PHASES_PIPELINES_H
