//===- FourBitEntries.h - Decoding 4-bit weights for an export --*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DIALECTS_NN_EXPORT_FOURBITENTRIES_H
#define PARTITA_DIALECTS_NN_EXPORT_FOURBITENTRIES_H

#include "dialects/NN/Export/StateDict.h"

namespace partita::nn::importer {

/// `collectStateDict` leaves the codes in the entries of 4-bit weights, since
/// an adapter needs none of their values. This decodes those of `entries`, and
/// must precede `writeStateDict`. Errors go to the reporter.
void decodeFourBitEntries(TrainedModel &model, StateEntries &entries,
                          Reporter &reporter);

} // namespace partita::nn::importer

#endif // PARTITA_DIALECTS_NN_EXPORT_FOURBITENTRIES_H
