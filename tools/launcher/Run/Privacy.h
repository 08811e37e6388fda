//===- Privacy.h - Folders for one account alone ----------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Caches and temporary folders hold weights, and programs that will be run. So
// only their owner may enter them, and a place that the user has not named is
// used only if it is that user's.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_LAUNCHER_RUN_PRIVACY_H
#define PARTITA_TOOLS_LAUNCHER_RUN_PRIVACY_H

#include "codegen/Program/TemporaryFolder.h"
#include <string>

namespace partita::launch {

/// True if `path` exists, and it or the target of its link belongs to another
/// account. Where a file system gives this user's new files another owner, as
/// NFS does for root, that owner counts as this user.
bool isForeign(const std::string &path);

/// Throws an `Error` that ends with `advice` if `path` is foreign.
void refuseForeign(const std::string &path, const std::string &advice);

/// Takes all rights from the group and from others, unless `path` is foreign or
/// its file system has no modes.
void closeToOthers(const std::string &path);

/// Makes a folder that is closed to others, or closes one that exists. Throws
/// `Error` if it cannot be made.
void makePrivateFolder(const std::string &path);

/// Returns the private folder partita/NAME in the user's cache directory, or ""
/// if that cannot be written. Throws as `refuseForeign` does.
std::string openUserCache(const std::string &name, const std::string &advice);

} // namespace partita::launch

#endif // PARTITA_TOOLS_LAUNCHER_RUN_PRIVACY_H
