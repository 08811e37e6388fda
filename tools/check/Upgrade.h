//===- Upgrade.h - Older forms of a certificate -----------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The proofs know one form only. The reader brings everything else into it.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_CHECK_UPGRADE_H
#define PARTITA_TOOLS_CHECK_UPGRADE_H

#include "Certificate.h"

namespace partita::check {

/// In version 1 this phase runs `trips` times before each step.
constexpr const char *kAccumulatePhase = "accumulate";

/// Gives a phase the schedule that runs it `trips` times from top to bottom.
void scheduleWhole(Phase &phase, std::vector<InputShare> inputs,
                   std::int64_t trips);

/// Makes the phase "accumulate" of a class a loop at the start of its step.
/// Throws `Refusal` with `offset` if no step follows it.
void foldAccumulatePhase(RankClass &in, std::size_t offset);

/// Takes the subject of a collective without a purpose from its label.
void inferSubject(Action &call);

} // namespace partita::check

#endif // PARTITA_TOOLS_CHECK_UPGRADE_H
