//===- SlowPaths.h - Unfused layers that cost much --------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_REPORTS_ADVICE_SLOWPATHS_H
#define PARTITA_TOOLS_REPORTS_ADVICE_SLOWPATHS_H

#include "passes/Phases/Pipelines.h"
#include "llvm/ADT/StringMap.h"

#include <string>
#include <vector>

namespace partita::advice {

/// Follows unfused layers through a compilation by the names of their nodes.
class SlowPaths {
public:
  /// Notes why a rewrite has left a node as it is. See `LayerObserver`.
  void noteObstacle(llvm::StringRef kind, llvm::StringRef node,
                    llvm::StringRef obstacle);

  /// Finds the layers, in a module between the phases train and spmd.
  void find(mlir::ModuleOp module, const PipelineOptions &options);

  /// Returns a sentence for each kind of them that takes over a tenth of some
  /// rank's simulated kernels or of its arena, in the scheduled module. Those
  /// that have met a limit of size get one whatever they take.
  std::vector<std::string> describe(mlir::ModuleOp module,
                                    const cost::DeviceKind &device) const;

  /// Does the same without a schedule, for those that would keep over a tenth
  /// of the device's memory for the backward pass.
  std::vector<std::string> describeSaved(const cost::DeviceKind &device) const;

private:
  /// The layers of one kind that are unfused for one reason.
  struct Path {
    std::string kind, node, advice;
    int64_t layers = 0, savedBytes = 0;
    /// The classes of a loss head, or 0.
    int64_t classes = 0;

    std::string sentence(llvm::StringRef cost) const;
  };

  std::vector<std::string> describeLimited() const;

  llvm::StringMap<std::string> obstacles;
  std::vector<Path> paths;
  /// These have lost a rewrite to a limit of size, which is their advice.
  std::vector<Path> limited;
  llvm::StringMap<size_t> pathOfNode;
};

/// Returns a sentence on the largest convolution of a scheduled module if a GPU
/// has to cut it into tiles, or "".
std::string describeHugeConvolution(mlir::ModuleOp module);

} // namespace partita::advice

#endif // PARTITA_TOOLS_REPORTS_ADVICE_SLOWPATHS_H
