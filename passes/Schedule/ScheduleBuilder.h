//===- ScheduleBuilder.h - Builds a scheduled function ----------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Buffers, launches, collectives and events, for workers and servers alike.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_SCHEDULE_SCHEDULEBUILDER_H
#define PARTITA_PASSES_SCHEDULE_SCHEDULEBUILDER_H

#include "passes/Schedule/BufferAssignment.h"
#include <set>

namespace partita {

class ScheduleBuilder {
public:
  /// Creates a function without arguments at the insertion point of `outer`.
  ScheduleBuilder(mlir::OpBuilder outer, mlir::Location loc,
                  llvm::StringRef name, const Rings *rings = nullptr);

  /// Appends a fragment, which takes all further launches, collectives and
  /// events.
  spmd::FragmentOp beginFragment(spmd::FragmentKind kind, bool isLast = false,
                                 int64_t stage = 0);
  /// Declares inputs and temporaries anew from now on. Classes then have the
  /// same buffers whether or not their last micro-batch is a smaller one.
  void forgetBuffers(int64_t temporariesBegin);

  mlir::func::FuncOp getFunction() const { return function; }
  mlir::MLIRContext *getContext() const { return builder.getContext(); }

  /// The buffer of a placed storage, declared once before all other operations.
  /// `group`: which of its groups a server holds it for.
  spmd::BufferOp declare(const Storage &storage, mlir::ShapedType type,
                         int64_t group = 0);
  template <typename ElementT = mlir::Float32Type>
  mlir::Value declareScalar(const Storage &storage) {
    return declare(storage,
                   mlir::MemRefType::get({}, ElementT::get(getContext())));
  }
  /// A one-dimensional buffer over a range of the arena.
  spmd::BufferOp declareFlat(spmd::Purpose purpose, const llvm::Twine &name,
                             int64_t offset, int64_t bytes, mlir::Type element,
                             int64_t group = 0);
  bool isDeclared(const Storage &storage) const {
    return names.count({storage.purpose, storage.name}) != 0;
  }

  /// On the compute stream. Null if all outputs are empty; an unpack stays,
  /// because it also ends the use of its staging buffer.
  spmd::LaunchOp launch(mlir::Location loc, llvm::StringRef kernel,
                        mlir::ValueRange inputs, mlir::ValueRange outputs,
                        mlir::DictionaryAttr params = {});
  /// A launch that fills a buffer, which is not empty, with zeros.
  spmd::LaunchOp zero(mlir::Location loc, mlir::Value buffer);
  /// On the comm stream.
  spmd::CommunicateOp
  communicate(mlir::Location loc, spmd::Collective kind, spmd::Payload purpose,
              mlir::Value buffer, mlir::ArrayAttr axes,
              const llvm::Twine &label,
              spmd::Reduction reduction = spmd::Reduction::sum);

  /// Issues the one message of a channel, in a function without a schedule.
  void transfer(spmd::Direction direction, int64_t channel);
  /// Makes the compute stream wait for the transfer of a channel, or for all.
  void await(std::optional<int64_t> channel = {});

  int64_t newEvent() { return nextEvent++; }
  /// Makes the comm stream wait until the compute stream has come this far.
  void release();
  /// Records an event on the comm stream, by default a new one, and returns it.
  int64_t recordDone(std::optional<int64_t> event = {});
  /// Makes the compute stream wait for an event of the comm stream. One that is
  /// not recorded yet is that of an earlier call or step.
  void wait(int64_t event);
  /// Inserts such a wait before the first launch of the compute stream in
  /// `fragments` that touches the bytes of `storage`. Returns false if none
  /// does.
  bool waitBeforeReuse(int64_t event, const Storage &storage,
                       llvm::ArrayRef<spmd::FragmentOp> fragments,
                       bool previous);

  /// Of the launches that follow.
  spmd::Section section = spmd::Section::forward;

private:
  mlir::func::FuncOp function;
  mlir::OpBuilder builder;
  const Rings *rings;
  spmd::BufferOp lastBuffer;
  /// By purpose, name, offset, type and group.
  std::map<
      std::tuple<spmd::Purpose, std::string, int64_t, const void *, int64_t>,
      spmd::BufferOp>
      buffers;
  std::set<std::pair<spmd::Purpose, std::string>> names;
  /// Making a memref type is slow, so they are kept by the declared type and by
  /// whether that is sharded.
  llvm::DenseMap<std::pair<mlir::Type, unsigned>, mlir::Type> memrefs;
  int64_t nextEvent = 0;
  llvm::DenseSet<int64_t> recorded;
};

} // namespace partita

#endif // PARTITA_PASSES_SCHEDULE_SCHEDULEBUILDER_H
