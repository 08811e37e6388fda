//===- EntryFlags.h - The shapes that a command asks for --------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_PARTITA_ENTRYFLAGS_H
#define PARTITA_TOOLS_PARTITA_ENTRYFLAGS_H

#include "tools/frontend/ModelFlags.h"

namespace partita::driver {

/// One further shape of the model.
struct EntryRequest {
  /// These replace the sizes of --dim and, unless it is 0, that of --batch.
  std::map<std::string, int64_t> dims;
  int64_t batch = 0;
  /// If set, this is another export of the model, relative to the model's
  /// folder.
  std::string file;
  /// If set, this replaces --loss in an entry that only evaluates.
  std::string loss = {};
  bool trains = true, evaluates = true;
  /// If the plan cannot run such a shape, it is left out with a warning.
  bool isOptional = false;
  /// Such an entry takes only the short last batch of another's samples.
  bool isRest = false;
};

class EntryFlags {
public:
  /// Each shape takes time to compile, and pinned memory for its inputs.
  static constexpr size_t kMostEntries = 32;

  /// Adds --entry and --eval-entry.
  void bind(CommandLine &line);
  /// Makes requests of `dimLists`, and gives each request all its sizes.
  /// Returns a usage error, or "".
  std::string complete(llvm::StringRef path,
                       const frontend::ModelOptions &options);
  /// Makes `options` those of the shape that needs the most memory, which then
  /// leads. Its former shape becomes a request.
  void chooseLeader(llvm::StringRef path, frontend::ModelOptions &options);

  /// Returns the sizes by which a shape differs from others, as in "h=8,w=12".
  std::string nameOf(const EntryRequest &request) const;

  frontend::DimLists dimLists;
  std::vector<EntryRequest> requests;

private:
  /// These dimensions have several sizes.
  std::set<std::string> varying;
};

/// Returns the file and the options with which a request is imported.
std::pair<std::string, frontend::ModelOptions>
sourceOf(const EntryRequest &request, llvm::StringRef path,
         frontend::ModelOptions options);

/// Returns the bytes that the forward pass of an imported model computes.
double activationBytes(mlir::ModuleOp imported);

} // namespace partita::driver

#endif // PARTITA_TOOLS_PARTITA_ENTRYFLAGS_H
