//===- PipelineChoice.h - The stages that a plan asks for -------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Flags, plan files and the search describe a pipeline in this one form. What
// they leave open is decided in two steps: `arrange` places stages on ranks,
// and partita-assign-stages gives them their layers.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DIALECTS_DIST_INTERFACES_PIPELINECHOICE_H
#define PARTITA_DIALECTS_DIST_INTERFACES_PIPELINECHOICE_H

#include "dialects/Dist/IR/DistDialect.h"
#include "llvm/Support/Error.h"
#include <optional>
#include <string>
#include <vector>

namespace partita::dist {

/// PATTERN=K of --stage.
struct StageRule {
  std::string pattern;
  int64_t stage = 0;

  std::string str() const { return pattern + "=" + std::to_string(stage); }
};

/// Placements with a name. On three pipeline ranks they are 0,1,2; 0,1,2,0,1,2;
/// 0,1,2,2,1,0; and 0,1,2,0.
enum class PlacementStyle { linear, interleaved, v, ends };
constexpr llvm::StringLiteral choicesOf(PlacementStyle) {
  return "linear|interleaved|v|ends";
}
constexpr llvm::StringLiteral choicesOf(PipelineOrder) {
  return "gpipe|1f1b|zero-bubble";
}

/// Returns the pipeline rank of each stage.
std::vector<int64_t> placeStages(PlacementStyle style, int64_t stages,
                                 int64_t pipeRanks);

/// Returns how many micro-batches a stage keeps activations for at most.
int64_t microBatchesInFlight(PipelineOrder order, int64_t warmup,
                             llvm::ArrayRef<int64_t> placement, int64_t stage,
                             int64_t microBatches);

/// A field that is 0, empty or unset has not been decided. PipelineAttr says
/// what placement, widths, order and warm-up mean.
struct PipelineChoice {
  /// 1 means that there is no pipeline.
  int64_t stages = 0;
  /// The first layer of each stage but the first
  /// (passes/Plan/Cost/LayerChain.h).
  std::vector<std::string> firstLayers;
  /// These win over `firstLayers`, and later ones over earlier ones.
  std::vector<StageRule> rules;
  /// Stands for a `placement` whose pipeline ranks are not counted yet.
  std::optional<PlacementStyle> style;
  std::vector<int64_t> placement, widths;
  std::optional<PipelineOrder> order;
  int64_t warmup = 0;

  /// These take the text of a flag, and return "" or what they expected.
  std::string setStages(llvm::StringRef text);
  std::string addRule(llvm::StringRef text);
  std::string setPlacement(llvm::StringRef text);

  /// Returns `stages`, else the number that the other fields imply, else 0.
  int64_t numStages() const;
  bool hasStages() const { return numStages() > 1; }
  /// Returns the pipeline ranks that the stages take if there are enough.
  int64_t numPipeRanks() const;

  /// Takes every field that `other` has decided.
  void overrideWith(const PipelineChoice &other);
  /// Returns the choice that a planned module has been made with.
  static PipelineChoice of(mlir::Operation *module);

  /// Decides `stages`, `placement` and `widths` of a choice that has stages.
  /// `ranks` counts all ranks and `grid` has the axis sizes of one pipeline
  /// rank; either may be unknown, that is 0 or empty. Widths that are equal are
  /// left out. Returns the ranks of the widest pipeline rank.
  llvm::Expected<int64_t> arrange(int64_t ranks, llvm::ArrayRef<int64_t> grid);
  /// Returns the attribute of a choice that has been arranged.
  PipelineAttr toAttr(mlir::MLIRContext *context) const;
};

} // namespace partita::dist

#endif // PARTITA_DIALECTS_DIST_INTERFACES_PIPELINECHOICE_H
