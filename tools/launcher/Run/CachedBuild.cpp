//===- CachedBuild.cpp - partita compile --cached -----------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "tools/launcher/Run/CachedBuild.h"

#include "codegen/Program/FileDigests.h"
#include "runtime/io/File.h"
#include "runtime/io/OutputFile.h"
#include "tools/launcher/Run/Privacy.h"
#include "tools/launcher/Run/RunDirectory.h"

namespace partita::launch {

namespace {
/// Ends a build whose diagnostics have been printed.
struct ReportedFailure : std::exception {};
} // namespace

llvm::Expected<bool> CachedBuild::provide(
    const std::string &output,
    llvm::function_ref<bool(const std::string &)> build) const {
  try {
    const std::string folder = openProgramCache(directory);
    if (folder.empty())
      return build(output);
    codegen::recordFileDigests(model, codegen::LinkedBytes::none);
    CacheKey key;
    key.addUser();
    key.add(model);
    key.add(flags);
    key.add(placement);
    key.add(target);
    // A library knows the name of its file, by which programs link to it.
    const std::string name = std::filesystem::path(output).filename();
    if (target.isLibrary)
      key.add(Flags{{{"name", name}}});
    const ProgramCache cache(folder);
    cache.provide(key, [&](const std::string &program) {
      const std::string named =
          std::filesystem::path(program).replace_filename(name);
      if (!build(named))
        throw ReportedFailure();
      std::filesystem::rename(named, program);
      std::filesystem::rename(named + ".src", program + ".src");
    });
    if (directory.empty())
      refuseForeign(joinPath(folder, key.str()), kCacheAdvice);
    cache.install(key, absolutePath(followLinks(output)));
    return true;
  } catch (const ReportedFailure &) {
    return false;
  } catch (const std::exception &error) {
    return llvm::createStringError(error.what());
  }
}

} // namespace partita::launch
