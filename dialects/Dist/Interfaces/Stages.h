//===- Stages.h - Classes that train the same layers ------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DIALECTS_DIST_INTERFACES_STAGES_H
#define PARTITA_DIALECTS_DIST_INTERFACES_STAGES_H

#include "dialects/SPMD/IR/SPMDDialect.h"

namespace partita::dist {

/// Rank classes that run shards of the same operations, and so must agree on
/// their buckets. Classes of different stages only have to match their
/// collectives, per communicator.
using Stage = llvm::SmallVector<spmd::ClassOp>;

/// Groups the classes of a partitioned module by their pipeline ranks. Without
/// a pipeline, two classes that update the same parameter are in one group, and
/// classes that update nothing join the first.
std::vector<Stage> stagesOf(mlir::ModuleOp module);

} // namespace partita::dist

#endif // PARTITA_DIALECTS_DIST_INTERFACES_STAGES_H
