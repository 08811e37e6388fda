//===- NextCommand.h - The command with which lint ends ---------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_PARTITA_NEXTCOMMAND_H
#define PARTITA_TOOLS_PARTITA_NEXTCOMMAND_H

#include "ModelCommand.h"

namespace partita::driver {

/// Prints a `partita train` for the `words` of `lint`, and the data that it
/// needs. Each flag that this adds has been tried. Prints nothing if lint has
/// not accepted the words, and no flag helps.
void printNextCommand(llvm::raw_ostream &os, const ModelCommand &lint,
                      Words words, bool isAccepted);

} // namespace partita::driver

#endif // PARTITA_TOOLS_PARTITA_NEXTCOMMAND_H
