//===- TemporaryFolder.h - A folder for one account alone -------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_CODEGEN_PROGRAM_TEMPORARYFOLDER_H
#define PARTITA_CODEGEN_PROGRAM_TEMPORARYFOLDER_H

#include "llvm/ADT/SmallVector.h"
#include <string>
#include <system_error>

namespace partita {

/// Makes a new folder in $TMPDIR that is closed to others, and gives its
/// absolute path.
std::error_code makeTemporaryFolder(const std::string &prefix,
                                    llvm::SmallVectorImpl<char> &path);

} // namespace partita

#endif // PARTITA_CODEGEN_PROGRAM_TEMPORARYFOLDER_H
