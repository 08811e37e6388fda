//===- CachedBuild.h - partita compile --cached ---------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_LAUNCHER_RUN_CACHEDBUILD_H
#define PARTITA_TOOLS_LAUNCHER_RUN_CACHEDBUILD_H

#include "tools/launcher/Run/ProgramCache.h"

namespace partita::launch {

/// One program or library, which is built in the cache and copied from there.
struct CachedBuild {
  /// This is the folder of --cache-dir, or "" for the user's own.
  std::string directory;
  mlir::ModuleOp model;
  Flags flags;
  Placement placement;
  codegen::BuildOptions target;

  /// Writes `output`. If the cache lacks it, `build` writes the file that it is
  /// given, or reports why it cannot. Returns false in that case.
  llvm::Expected<bool>
  provide(const std::string &output,
          llvm::function_ref<bool(const std::string &)> build) const;
};

} // namespace partita::launch

#endif // PARTITA_TOOLS_LAUNCHER_RUN_CACHEDBUILD_H
