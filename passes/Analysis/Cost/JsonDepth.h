//===- JsonDepth.h - How deep JSON nests ------------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// LLVM's parser calls itself for each level of nesting, so that the depth of a
// file from outside is looked at before it is parsed.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_ANALYSIS_COST_JSONDEPTH_H
#define PARTITA_PASSES_ANALYSIS_COST_JSONDEPTH_H

#include "llvm/ADT/StringRef.h"

namespace partita::cost {

/// Whether lists and objects lie in each other more than `levels` deep. The
/// text need not be JSON.
bool nestsDeeperThan(llvm::StringRef text, int levels);

} // namespace partita::cost

#endif // PARTITA_PASSES_ANALYSIS_COST_JSONDEPTH_H
