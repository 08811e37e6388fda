//===- Mailboxes.h - Messages of a scheduled function -----------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_SCHEDULE_MAILBOXES_H
#define PARTITA_PASSES_SCHEDULE_MAILBOXES_H

#include "passes/Schedule/ScheduleBuilder.h"

namespace partita {

/// Declares the mailboxes of a function, and emits the waits for them. Without
/// a schedule that issues the transfers, it emits these too.
class MailboxSchedule {
public:
  MailboxSchedule(ScheduleBuilder &out, const FunctionMemory &memory);

  /// Emits what must precede the operations of a fragment.
  void beginFragment(size_t fragment);
  /// Emits what ends a function or step, so that no message outlasts it.
  void finish();

private:
  struct Channel {
    spmd::Direction direction = spmd::Direction::send;
    size_t fragment = 0;
  };

  template <typename OpT> void declare(OpT end, mlir::Value value);
  /// Issues all transfers that a fragment need not precede.
  void issueBefore(size_t fragment);

  ScheduleBuilder &out;
  const FunctionMemory &memory;
  std::map<int64_t, Channel> channels;
  /// The first channel whose transfer is still to be emitted.
  std::map<int64_t, Channel>::iterator next;
};

} // namespace partita

#endif // PARTITA_PASSES_SCHEDULE_MAILBOXES_H
