//===- FolderTexts.h - The small files of the emitted folder ----*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_CODEGEN_PROGRAM_FOLDERTEXTS_H
#define PARTITA_CODEGEN_PROGRAM_FOLDERTEXTS_H

#include "codegen/Emit/Schedule.h"

namespace partita::codegen {

/// This version script hides all of a library but its C interface.
inline constexpr char kExportsFile[] = "library.map";

/// Returns the name and the text of the header, of the version script and,
/// unless the schedule is a function's, of main.cpp.
std::vector<std::pair<std::string, std::string>>
folderTexts(const Schedule &schedule, llvm::StringRef name);

} // namespace partita::codegen

#endif // PARTITA_CODEGEN_PROGRAM_FOLDERTEXTS_H
