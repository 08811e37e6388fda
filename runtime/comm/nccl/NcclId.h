//===- NcclId.h - A group that meets by an identifier -----------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_COMM_NCCL_NCCLID_H
#define PARTITA_RUNTIME_COMM_NCCL_NCCLID_H

#include "partita/backend.h"

#include <array>

namespace partita {

using NcclId = std::array<char, 128>;

NcclId makeNcclId();

/// Returns when all `size` ranks have called it with the same identifier.
std::unique_ptr<Communicator> joinByNcclId(const NcclId &id, int rank, int size,
                                           Device &device);

} // namespace partita

#endif // PARTITA_RUNTIME_COMM_NCCL_NCCLID_H
