//===- Channels.h - The channels of a pipeline rank -------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Each channel is an object of partita/pipe.h, named after the function that
// uses it:
//
//     SendChannel forward0Out{pipe, 0, /*stage=*/0, "fc1", {
//         {rank.index + 2, DType::f32, 256, 4096, 2, 1024}}};
//     ...
//     pipe.transfer({forward0Out.send(3), backward0In.receive(1)});
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_CODEGEN_EMIT_CHANNELS_H
#define PARTITA_CODEGEN_EMIT_CHANNELS_H

#include "codegen/Emit/Schedule.h"

#include <map>

namespace partita::codegen {

/// Returns the name of a fragment's member function, such as "lastForward". In
/// a pipeline it ends with the stage.
std::string functionName(spmd::FragmentOp fragment);

/// The channels of one program text. Without stages it prints nothing.
class ChannelObjects {
public:
  ChannelObjects(const Schedule &schedule, const Group &group,
                 NumberTable &numbers)
      : schedule(schedule), group(group), numbers(numbers) {}

  /// Finds and names the channels. Errors are diagnostics.
  mlir::LogicalResult collect(Names &names);

  /// The name of the runtime's `Pipe`; empty without stages.
  const std::string &pipe() const { return pipeName; }

  /// Prints a statement, unless these classes have no mailbox on its channels.
  /// `batchOf` gives the code for the micro-batch of the nth message.
  void printTransfer(llvm::raw_ostream &os, unsigned indent, const Phase &phase,
                     spmd::TransferOp op,
                     llvm::function_ref<std::string(size_t)> batchOf) const;
  void printAwait(llvm::raw_ostream &os, const Phase &phase, spmd::AwaitOp op,
                  llvm::StringRef batch) const;

  void printMembers(llvm::raw_ostream &os);

private:
  struct Channel {
    bool sends = false;
    /// The stage at this end; -1 for the update.
    int64_t stage = -1;
    std::string name;
    llvm::SmallVector<const Buffer *, 1> mailboxes;
  };

  mlir::LogicalResult collect(const Phase &phase, Names &names);
  const Channel *find(const Phase &phase, int64_t number) const;
  /// Returns the code for a rank's peer. It may add to `peerTables`.
  std::string peerOf(const Buffer &mailbox);
  std::string initializerOf(const Buffer &mailbox);

  const Schedule &schedule;
  const Group &group;
  NumberTable &numbers;
  std::string pipeName;
  std::map<std::pair<spmd::Phase, int64_t>, Channel> channels;
  /// The peers of consecutive ranks, where they follow no simple rule.
  std::vector<std::vector<int64_t>> peerTables;
};

} // namespace partita::codegen

#endif // PARTITA_CODEGEN_EMIT_CHANNELS_H
