//===- TemporaryFolder.cpp - A folder for one account alone ---------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "codegen/Program/TemporaryFolder.h"
#include "llvm/ADT/SmallString.h"
#include "llvm/Support/FileSystem.h"

std::error_code
partita::makeTemporaryFolder(const std::string &prefix,
                             llvm::SmallVectorImpl<char> &path) {
  namespace fs = llvm::sys::fs;
  llvm::SmallString<128> folder;
  fs::createUniquePath(prefix + "-%%%%%%%%", folder, /*MakeAbsolute=*/true);
  std::error_code error = fs::make_absolute(folder);
  if (!error)
    error =
        fs::create_directory(folder, /*IgnoreExisting=*/false, fs::owner_all);
  if (!error)
    path.assign(folder.begin(), folder.end());
  return error;
}
