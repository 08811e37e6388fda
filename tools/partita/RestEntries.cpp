//===- RestEntries.cpp - Entries for a short last batch -------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "RestEntries.h"
#include "dialects/NN/IR/NNOps.h"
#include "dialects/Partita/Losses.h"
#include "tools/launcher/Run/SampleCount.h"
#include "llvm/ADT/StringExtras.h"

namespace partita::driver {

/// Returns the request for a short batch of the shape `name`.
static EntryRequest restOf(const Compilation &compiler, llvm::StringRef name,
                           int64_t rows, bool trains) {
  EntryRequest rest{compiler.options.import.dims, rows, ""};
  // A shape that only evaluates takes the place of one that trains.
  for (const bool ofTraining : {true, trains})
    for (const EntryRequest &each : compiler.entries.requests)
      if (!each.isRest && each.trains == ofTraining &&
          compiler.entries.nameOf(each) == name)
        rest = each;
  rest.batch = rows;
  rest.trains = trains;
  rest.evaluates = !trains;
  rest.isOptional = false;
  rest.isRest = true;
  return rest;
}

/// Adds the request for a line such as "train 5 length=64". Returns false if it
/// has been compiled already.
static bool requestRest(Compilation &compiler, llvm::StringRef line) {
  const auto [use, sizes] = line.split(' ');
  const auto [digits, name] = sizes.split(' ');
  int64_t rows = 0;
  if (digits.getAsInteger(10, rows))
    return false;
  const EntryRequest rest = restOf(compiler, name, rows, use == "train");
  auto isAlike = [&](const EntryRequest &other) {
    return other.isRest &&
           std::tie(rest.dims, rest.batch, rest.file, rest.trains) ==
               std::tie(other.dims, other.batch, other.file, other.trains);
  };
  std::vector<EntryRequest> &requests = compiler.entries.requests;
  llvm::erase_if(requests, [&](const EntryRequest &other) {
    return other.isOptional && isAlike(other);
  });
  if (llvm::any_of(requests, isAlike))
    return false;
  requests.push_back(rest);
  return true;
}

/// Guesses what the compiler will prove; see passes/Phases/SampleMixing.h. A
/// wrong guess only costs time.
static bool mayIgnoreRows(mlir::ModuleOp imported,
                          const PipelineOptions &options) {
  bool hasStatistics = false;
  imported.walk([&](nn::BatchNormOp norm) {
    hasStatistics |= norm.getMode() != nn::BatchNormMode::frozen;
  });
  return isCrossEntropy(options.loss) && options.lossTerms.empty() &&
         !hasStatistics;
}

void addRestEntries(launch::Training &training, Compilation &compiler,
                    FurtherShapes &shapes, mlir::ModuleOp leader) {
  if (compiler.entries.requests.empty() &&
      !mayIgnoreRows(leader, compiler.options.pipeline))
    if (const int64_t rows =
            launch::foreseeShortBatch(leader, training.programFlags)) {
      EntryRequest rest = restOf(compiler, /*name=*/"", rows, /*trains=*/true);
      rest.isOptional = true;
      compiler.entries.requests.push_back(rest);
    }
  training.addEntries = [&, leader](llvm::StringRef wanted) {
    for (const llvm::StringRef line : llvm::split(wanted.rtrim(), '\n'))
      if (!requestRest(compiler, line)) {
        training.error("the plan divides a short last batch further, so no "
                       "entry takes it whole; give a --batch that divides the "
                       "number of samples");
        return false;
      }
    shapes = FurtherShapes();
    return shapes.read(compiler.entries, compiler.operands[0], compiler.options,
                       leader);
  };
}

} // namespace partita::driver
