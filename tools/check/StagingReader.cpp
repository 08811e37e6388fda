//===- StagingReader.cpp - Reads what offloading adds ---------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "tools/check/StagingReader.h"

namespace partita::check {

void readHostArena(Members &members, RankClass &to) {
  if (!members.optional("host"))
    return;
  to.arena = members.number("arena", 0, kHostArena - 1);
  to.host = members.number("host", 0, kHostArena);
  to.hostPersistent = members.number("host_persistent", 0, to.host);
}

void readStreamAndStaging(Members &members, const RankClass &of,
                          const Phase &phase, Action &action) {
  const char *const working[] = {kStreamNames[0], kStreamNames[1]};
  const char *const copying[] = {kStreamNames[kUpload],
                                 kStreamNames[kDownload]};
  if (action.kind == ActionKind::copy) {
    action.stream = kUpload + members.choice("stream", copying);
    action.name = kStreamNames[action.stream];
    action.copied =
        readIndex(members.take("copy"), "buffer", phase.buffers.size());
    action.layer = phase.buffers[action.copied].name;
    action.staged = readTuple(members.take("staged"), 1, 1, "\"staged\"");
    return;
  }
  bool isEvent =
      action.kind == ActionKind::record || action.kind == ActionKind::wait;
  action.stream = isEvent && of.host > 0
                      ? members.choice("stream", kStreamNames)
                      : members.choice("stream", working);
  if (const Json *staged = of.host > 0 ? members.optional("staged") : nullptr) {
    std::size_t operands = action.operands().size();
    action.staged = readTuple(*staged, operands, operands, "\"staged\"", -1);
  }
}

} // namespace partita::check
