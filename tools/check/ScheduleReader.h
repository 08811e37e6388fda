//===- ScheduleReader.h - Fragments, schedules and transfers ----*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_CHECK_SCHEDULEREADER_H
#define PARTITA_TOOLS_CHECK_SCHEDULEREADER_H

#include "Certificate.h"
#include "Members.h"

#include <functional>

namespace partita::check {

constexpr std::int64_t kMaxTrips = std::int64_t(1) << 31;

using InputReader =
    std::function<std::vector<InputShare>(const std::vector<Json> &)>;

/// Reads the members "fragments" and "schedule" of a phase whose buffers and
/// actions have been read.
void readSchedule(Members &members, const RankClass &of,
                  const InputReader &readInputs, Phase &phase);

Action readTransfer(Members &members, const Phase &phase);
Action readAwait(Members &members);

} // namespace partita::check

#endif // PARTITA_TOOLS_CHECK_SCHEDULEREADER_H
