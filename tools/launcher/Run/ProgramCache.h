//===- ProgramCache.h - Compiled programs by their inputs -------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_LAUNCHER_RUN_PROGRAMCACHE_H
#define PARTITA_TOOLS_LAUNCHER_RUN_PROGRAMCACHE_H

#include "codegen/Program/BuildProgram.h"
#include "tools/launcher/Hosts/Placement.h"
#include "tools/launcher/Run/Flags.h"
#include <filesystem>

namespace partita::launch {

inline constexpr char kCacheAdvice[] =
    "give a --cache-dir of your own, or name that cache with it if you trust "
    "the account";

/// Makes and returns the folder that --cache-dir has `named`, or else the
/// user's own. Returns "" if the user has none that can be written.
std::string openProgramCache(const std::string &named);

/// A hash of all that a program depends on. Files count by their content.
class CacheKey {
public:
  /// An imported model, and the files that hold its weights. A file is read
  /// only if neither this model nor an earlier one has recorded its digest.
  void add(mlir::ModuleOp model);
  /// Options of the compiler, and the files that they name.
  void add(const Flags &flags);
  void add(const Placement &placement);
  /// This compiler, the C++ compiler, the runtime and the processor.
  void add(const codegen::BuildOptions &build);
  /// Users who share a --cache-dir cannot read each other's entries.
  void addUser();

  std::string str() const;

private:
  void addText(const llvm::Twine &part) { text += part.str() + '\0'; }

  std::string text;
  /// This has what stands for each file of weights, by its path.
  llvm::StringMap<std::string> digests;
};

/// A directory of programs that concurrent runs may share.
class ProgramCache {
public:
  explicit ProgramCache(std::filesystem::path directory)
      : directory(std::move(directory)) {}

  /// Writes PROGRAM and PROGRAM.src, or throws.
  using Build = llvm::function_ref<void(const std::string &program)>;

  bool has(const CacheKey &key) const;
  /// Builds the program even if the cache has it, and evicts old programs.
  void add(const CacheKey &key, Build build) const;
  /// Adds a missing program, and returns true if this process has built it. Of
  /// several that ask at once, one builds and the others wait.
  bool provide(const CacheKey &key, Build build) const;
  /// Replaces `program` and its source with those of `key`.
  void install(const CacheKey &key, const std::string &program) const;

  /// Whether the kernels of a program have been found right on such GPUs.
  bool isChecked(const CacheKey &key, const std::string &gpuKinds) const;
  void markChecked(const CacheKey &key, const std::string &gpuKinds) const;

  /// Releases up to 0.5.0 left the entries, which have weights, open to others.
  void closeEntries() const;

private:
  void evict() const;

  std::filesystem::path directory;
};

} // namespace partita::launch

#endif // PARTITA_TOOLS_LAUNCHER_RUN_PROGRAMCACHE_H
