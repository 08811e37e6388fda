//===- ScheduleBuilder.cpp - Builds a scheduled function ------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Implements ScheduleBuilder.h.
//
//===----------------------------------------------------------------------===//

#include "passes/Schedule/ScheduleBuilder.h"
#include "dialects/SPMD/IR/HostResults.h"
#include "mlir/Dialect/Arith/IR/Arith.h"

using namespace mlir;
using namespace partita;
using spmd::Stream;

ScheduleBuilder::ScheduleBuilder(OpBuilder outer, Location loc, StringRef name,
                                 const Rings *rings)
    : function(
          outer.create<func::FuncOp>(loc, name, outer.getFunctionType({}, {}))),
      builder(OpBuilder::atBlockEnd(function.addEntryBlock())), rings(rings) {
  builder.setInsertionPoint(builder.create<func::ReturnOp>(loc));
}

spmd::FragmentOp ScheduleBuilder::beginFragment(spmd::FragmentKind kind,
                                                bool isLast, int64_t stage) {
  builder.setInsertionPoint(function.front().getTerminator());
  auto fragment = builder.create<spmd::FragmentOp>(
      function.getLoc(), builder.getAttr<spmd::FragmentKindAttr>(kind),
      isLast ? builder.getUnitAttr() : nullptr,
      stage ? builder.getI64IntegerAttr(stage) : nullptr);
  builder.createBlock(&fragment.getActions());
  return fragment;
}

void ScheduleBuilder::forgetBuffers(int64_t temporariesBegin) {
  for (auto it = buffers.begin(); it != buffers.end();) {
    spmd::BufferOp buffer = it->second;
    bool lasts = buffer.getPurpose() != spmd::Purpose::input &&
                 int64_t(buffer.getOffset()) < temporariesBegin;
    it = lasts ? std::next(it) : buffers.erase(it);
  }
}

spmd::BufferOp ScheduleBuilder::declare(const Storage &storage, ShapedType type,
                                        int64_t group) {
  Type &memref = memrefs[{type, storage.shard != nullptr}];
  if (!memref)
    memref = storage.shard
                 ? MemRefType::get({0}, type.getElementType())
                 : MemRefType::get(type.getShape(), type.getElementType());
  spmd::BufferOp &buffer =
      buffers[{storage.purpose, storage.name, storage.offset,
               memref.getAsOpaquePointer(), group}];
  if (buffer)
    return buffer;
  auto front = OpBuilder::atBlockBegin(&function.front());
  if (lastBuffer)
    front.setInsertionPointAfter(lastBuffer);
  buffer = front.create<spmd::BufferOp>(
      function.getLoc(), memref, storage.purpose, storage.name, storage.offset);
  if (storage.global) {
    buffer.setGlobalAttr(TypeAttr::get(storage.global));
    buffer.setLayoutAttr(storage.layout);
  }
  if (storage.shard)
    buffer.setShardAttr(storage.shard);
  if (group > 0)
    buffer.setGroup(group);
  if (rings)
    rings->describe(buffer);
  for (NamedAttribute each : NamedAttrList(storage.description))
    buffer->setAttr(each.getName(), each.getValue());
  names.insert({storage.purpose, storage.name});
  return lastBuffer = buffer;
}

spmd::BufferOp ScheduleBuilder::declareFlat(spmd::Purpose purpose,
                                            const Twine &name, int64_t offset,
                                            int64_t bytes, Type element,
                                            int64_t group) {
  Storage storage;
  storage.purpose = purpose;
  storage.name = name.str();
  storage.offset = offset;
  int64_t width = (element.getIntOrFloatBitWidth() + 7) / 8;
  return declare(storage, MemRefType::get({bytes / width}, element), group);
}

spmd::LaunchOp ScheduleBuilder::launch(Location loc, StringRef kernel,
                                       ValueRange inputs, ValueRange outputs,
                                       DictionaryAttr params) {
  auto isEmpty = [](Value value) { return spmd::bufferBytes(value) == 0; };
  bool endsReshard = kernel == spmd::LaunchOp::kUnpack && !isEmpty(inputs[1]);
  bool leavesArena = kernel == spmd::kCopyToHost && !isEmpty(inputs[0]);
  if (llvm::all_of(outputs, isEmpty) && !endsReshard && !leavesArena)
    return {};
  auto op = builder.create<spmd::LaunchOp>(loc, kernel, Stream::compute, inputs,
                                           outputs);
  op.setSection(section);
  if (params && !params.empty())
    op.setParamsAttr(params);
  return op;
}

spmd::LaunchOp ScheduleBuilder::zero(Location loc, Value buffer) {
  spmd::LaunchOp op = launch(loc, "nn.fused", {}, buffer);
  auto body = OpBuilder::atBlockEnd(&op.getBody().emplaceBlock());
  Type element = cast<MemRefType>(buffer.getType()).getElementType();
  Value zero = body.create<arith::ConstantOp>(loc, body.getZeroAttr(element));
  body.create<spmd::YieldOp>(loc, zero);
  return op;
}

spmd::CommunicateOp ScheduleBuilder::communicate(
    Location loc, spmd::Collective kind, spmd::Payload purpose, Value buffer,
    ArrayAttr axes, const Twine &label, spmd::Reduction reduction) {
  auto op = builder.create<spmd::CommunicateOp>(loc, kind, reduction, buffer,
                                                Stream::comm, axes, label);
  if (purpose != spmd::Payload::values)
    op.setPurpose(purpose);
  return op;
}

void ScheduleBuilder::transfer(spmd::Direction direction, int64_t channel) {
  builder.create<spmd::TransferOp>(
      function.getLoc(),
      builder.getArrayAttr(
          builder.getAttr<spmd::MessageAttr>(direction, channel, /*batch=*/0)));
}

void ScheduleBuilder::await(std::optional<int64_t> channel) {
  builder.create<spmd::AwaitOp>(function.getLoc(),
                                channel ? builder.getI64IntegerAttr(*channel)
                                        : nullptr);
}

void ScheduleBuilder::release() {
  int64_t event = newEvent();
  builder.create<spmd::RecordOp>(function.getLoc(), event, Stream::compute);
  builder.create<spmd::WaitOp>(function.getLoc(), event, Stream::comm);
}

int64_t ScheduleBuilder::recordDone(std::optional<int64_t> event) {
  int64_t done = event ? *event : newEvent();
  builder.create<spmd::RecordOp>(function.getLoc(), done, Stream::comm);
  recorded.insert(done);
  return done;
}

void ScheduleBuilder::wait(int64_t event) {
  builder.create<spmd::WaitOp>(function.getLoc(), event, Stream::compute,
                               /*previous=*/!recorded.contains(event));
}

bool ScheduleBuilder::waitBeforeReuse(int64_t event, const Storage &storage,
                                      ArrayRef<spmd::FragmentOp> fragments,
                                      bool previous) {
  auto overlaps = [&](Value buffer) {
    auto begin = int64_t(buffer.getDefiningOp<spmd::BufferOp>().getOffset());
    return std::max(begin, storage.offset) <
           std::min(begin + spmd::bufferBytes(buffer),
                    storage.offset + storage.bytes);
  };
  for (spmd::FragmentOp fragment : fragments)
    for (Operation &op : *fragment.getBody()) {
      // Beyond its record, the event is that of this call.
      if (auto record = dyn_cast<spmd::RecordOp>(op);
          record && int64_t(record.getEvent()) == event)
        return false;
      auto launch = dyn_cast<spmd::LaunchOp>(op);
      if (!launch || launch.getStream() != Stream::compute ||
          llvm::none_of(launch.getOperands(), overlaps))
        continue;
      OpBuilder(launch).create<spmd::WaitOp>(function.getLoc(), event,
                                             Stream::compute, previous);
      return true;
    }
  return false;
}
