//===- ExportedFrozen.h - Weights that were exported frozen -----*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DIALECTS_NN_IR_EXPORTEDFROZEN_H
#define PARTITA_DIALECTS_NN_IR_EXPORTEDFROZEN_H

#include "dialects/NN/IR/NNOps.h"

namespace partita::nn {

/// Returns the role that a program's tables give a variable. A weight that was
/// exported frozen is a buffer there, since the files that earlier programs
/// have saved lack it.
inline Role roleInTables(VariableOp variable) {
  return variable.getRole() == Role::frozen &&
                 variable->hasAttr(kExportedFrozenAttr)
             ? Role::buffer
             : variable.getRole();
}

} // namespace partita::nn

#endif // PARTITA_DIALECTS_NN_IR_EXPORTEDFROZEN_H
