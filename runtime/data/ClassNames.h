//===- ClassNames.h - Two spellings of one class ----------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_DATA_CLASSNAMES_H
#define PARTITA_RUNTIME_DATA_CLASSNAMES_H

#include "data/FileNames.h"

namespace partita {

/// Returns a name in lower case and with composed accents, without typography
/// and a final full stop.
std::string plainClassName(const std::string &name);

/// Returns two of the names that differ only in case, width, a final full stop
/// or the Unicode form of their accents, or none.
NameList findTwoSpellings(const NameList &names);

} // namespace partita

#endif // PARTITA_RUNTIME_DATA_CLASSNAMES_H
