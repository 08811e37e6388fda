//===- StoredRequest.h - The flags that stored IR remembers -----*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The *request* of a module is the flags with which it was compiled, including
// those of the phases that are still to come:
//
//   partita.request = {batch = "64", ranks = "2", split = ["fc*=model:data"],
//                      plan = {file = "plan.json", digest =
//                      "9c1f03b2d47a65e8"}}
//
// Nothing here lists flags. A flag belongs to the phases that declare it in
// PhaseFlags.h.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_PHASES_STOREDREQUEST_H
#define PARTITA_PASSES_PHASES_STOREDREQUEST_H

#include "passes/Phases/Pipelines.h"
#include "runtime/text/CommandLine.h"
#include <map>

namespace partita {

struct StoredRequest {
  struct Value {
    /// As on the command line; empty for a switch.
    std::string text;
    /// Identifies the content of the file that `text` names, if it names one.
    std::string digest = {};
  };
  using Values = std::vector<Value>;

  /// Reads `partita.request`. A module without it has an empty request.
  static llvm::Expected<StoredRequest> of(mlir::ModuleOp module);
  void storeIn(mlir::ModuleOp module) const;

  /// Takes one occurrence of a flag on a command line.
  void add(const CommandLine::Option &option, const std::string &text);
  /// Each flag of `later` replaces all values that this request has for it.
  void overrideWith(const StoredRequest &later);
  /// True if both requests have `flag`, with values that mean the same.
  bool agreesOn(const std::string &flag, const StoredRequest &other) const;
  /// Returns `flag` with its values, as in "--split a=whole --split b=whole".
  std::string spell(const std::string &flag) const;
  /// Sets `option` to this request's values. Returns what is wrong, or "".
  std::string applyTo(const CommandLine::Option &option) const;

  /// The keys have their dashes.
  std::map<std::string, Values> flags;
};

/// Returns the last phase that declares `flag`, if any does.
std::optional<Phase> lastPhaseOf(const std::string &flag);

/// The pipelines of partita-opt that are built from now on take the options
/// that they lack from `request`, and add their own to it.
void shareWithPipelines(StoredRequest &request);

} // namespace partita

#endif // PARTITA_PASSES_PHASES_STOREDREQUEST_H
