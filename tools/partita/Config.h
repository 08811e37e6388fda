//===- Config.h - Options in a config file ----------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The keys of --config are the names of the declared options, so a new option
// needs nothing here. docs/reference/commands.md has the format.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_PARTITA_CONFIG_H
#define PARTITA_TOOLS_PARTITA_CONFIG_H

#include "Command.h"
#include "llvm/Support/Error.h"

namespace partita::driver {

/// These say what a plain value of a config file spells, if it is such a word.
bool isNull(llvm::StringRef text);
std::optional<bool> booleanOf(llvm::StringRef text);
/// Returns the text between quotes, if it has them. YAML leaves curly ones.
std::optional<std::string> unquoted(llvm::StringRef text);

bool takesInteger(const CommandLine::Option &option);
bool mayLackValue(const CommandLine::Option &option);
/// True if `value` adds to the earlier ones of its option, which is then
/// written as a list.
bool addsUp(const CommandLine::Option &option, llvm::StringRef value);

/// Sets the options and the model that the command's config files have and its
/// words have not.
llvm::Error applyConfigFiles(Command &command);

/// Writes config.yaml into a run directory, with the model and the options that
/// `train` was given. Those of `shared` mean the same in every command. A file
/// that the user wrote is left alone.
llvm::Error writeRunConfig(Command &train, CommandLine &shared,
                           const std::string &runDirectory);

} // namespace partita::driver

#endif // PARTITA_TOOLS_PARTITA_CONFIG_H
