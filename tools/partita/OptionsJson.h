//===- OptionsJson.h - The options of partita train as JSON -----*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A program that starts partita train asks what its words and config files come
// to, so that it needs no reader of its own. docs/reference/commands.md has the
// format.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_PARTITA_OPTIONSJSON_H
#define PARTITA_TOOLS_PARTITA_OPTIONSJSON_H

#include "Command.h"

namespace partita::driver {

/// Reads `words` and their config files into `line`, and prints the result.
/// `findConflict` says why options that are each valid do not fit together, or
/// returns "". Returns the exit code.
int printOptions(Command &line, const Words &words,
                 llvm::function_ref<std::string()> findConflict);

} // namespace partita::driver

#endif // PARTITA_TOOLS_PARTITA_OPTIONSJSON_H
