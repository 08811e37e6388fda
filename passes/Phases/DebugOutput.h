//===- DebugOutput.h - Switches for LLVM_DEBUG ------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// LLVM has the option --debug-only only if it was built with assertions, which
// distributions leave out. The variables behind the option are always there.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_PHASES_DEBUGOUTPUT_H
#define PARTITA_PASSES_PHASES_DEBUGOUTPUT_H

#include <string>

namespace partita {

/// Switches on the LLVM_DEBUG output of a registered pass, in addition to that
/// of earlier ones. Returns "", or else what was expected.
std::string enableDebugOutput(const std::string &type);

/// Gives a tool with LLVM's command line the option --debug-only, unless LLVM
/// has it already.
void registerDebugOnlyOption();

} // namespace partita

#endif // PARTITA_PASSES_PHASES_DEBUGOUTPUT_H
