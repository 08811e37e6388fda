//===- ShardTable.cpp - The shard buffers of a rank class -----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The parts of a shard are those by which the runtime loads and saves it, so
// the checker compares them with the parts of launches and calls.
//
//===----------------------------------------------------------------------===//

#include "codegen/Certificate/ShardTable.h"
#include "codegen/Certificate/PhaseText.h"
#include "dialects/Dist/IR/Shards.h"
#include "dialects/Dist/Interfaces/Layouts.h"

using namespace mlir;

namespace partita::certificate {

std::string bytesText(ByteRange bytes) {
  return "[" + std::to_string(bytes.begin) + "," +
         std::to_string(bytes.end - bytes.begin) +
         (bytes.shard < 0 ? "" : "," + std::to_string(bytes.shard)) + "]";
}

static MemRefType typeOf(spmd::BufferOp buffer) {
  return cast<MemRefType>(buffer.getBuffer().getType());
}

/// Empty buckets begin at the same offset, and may differ in their types.
static std::tuple<int64_t, int64_t, const void *> keyOf(spmd::BufferOp buffer) {
  return {buffer.getOffset(), buffer.getShardAttr().getElements(),
          typeOf(buffer).getElementType().getAsOpaquePointer()};
}

ShardTable::ShardTable(spmd::ClassOp classOp, dist::GridAttr grid)
    : classOp(classOp), grid(grid) {
  for (func::FuncOp function : classOp.getFunctions())
    for (auto buffer : function.getOps<spmd::BufferOp>()) {
      if (!buffer.getShardAttr())
        continue;
      if (buffer.getPurpose() == spmd::Purpose::variable)
        variables.insert({buffer.getName(), buffer});
      if (buffer.getPurpose() == spmd::Purpose::bucket &&
          numbers.try_emplace(keyOf(buffer), shards.size()).second)
        shards.push_back(buffer);
    }
}

ByteRange ShardTable::bytesOf(spmd::BufferOp buffer) const {
  int64_t offset = buffer.getOffset();
  spmd::ShardAttr shard = buffer.getShardAttr();
  auto number = shard ? numbers.find(keyOf(buffer)) : numbers.end();
  if (number == numbers.end())
    return {offset, offset + spmd::bufferBytes(buffer.getBuffer())};
  int64_t width = (typeOf(buffer).getElementTypeBitWidth() + 7) / 8;
  int64_t elements = 0;
  if (buffer.getPurpose() == spmd::Purpose::bucket)
    elements = shard.getElements();
  else if (buffer.getGlobal() && buffer.getLayoutAttr())
    elements =
        dist::localType(grid, buffer.getLayoutAttr(), *buffer.getGlobal(),
                        spmd::ClassOp(classOp).getRanks().front())
            .getNumElements();
  return {shard.getAt() * width, (shard.getAt() + elements) * width,
          number->second};
}

void ShardTable::print(const llvm::StringSet<> &trained,
                       llvm::raw_ostream &os) const {
  if (shards.empty())
    return;
  std::vector<std::string> frozen(shards.size());
  for (auto [name, buffer] : variables) {
    ByteRange bytes = bytesOf(buffer);
    if (trained.contains(name) || bytes.shard < 0 || bytes.end == bytes.begin)
      continue;
    SmallVector<int> cut;
    for (const dist::DimCut &dim :
         dist::toLayout(grid, buffer.getLayoutAttr()).dims)
      llvm::append_range(cut, dim.axes);
    std::string &list = frozen[bytes.shard];
    list += (list.empty() ? "{\"name\":" : ",{\"name\":") + jsonString(name) +
            ",\"value\":" + bytesText({bytes.begin, bytes.end}) +
            ",\"cut\":" + axesText(grid, cut) + "}";
  }
  DenseMap<Attribute, dist::ShardOwners> owners;
  os << ",\n\"shards\":[";
  for (size_t i = 0; i < shards.size(); ++i) {
    spmd::BufferOp buffer = shards[i];
    ArrayAttr axes = buffer.getShardAttr().getAxes();
    int64_t elements = buffer.getShardAttr().getElements();
    int64_t block = buffer.getShardAttr().getBlock();
    auto group = owners.try_emplace(axes, buffer.getOperation(), axes).first;
    os << (i ? ",\n " : "\n ") << "{\"name\":" << jsonString(buffer.getName())
       << ",\"type\":" << typeText(typeOf(buffer).getElementType())
       << ",\"count\":" << typeOf(buffer).getNumElements()
       << ",\"at\":" << buffer.getOffset() << ",\"elements\":" << elements
       << ",\"axes\":" << axesText(axes) << ",\"parts\":"
       << partsText(
              group->second.withMultiple(buffer.getShardAttr().getMultiple())
                  .parts(elements * block));
    if (block > 1)
      os << ",\"block\":" << block;
    if (!frozen[i].empty())
      os << ",\"frozen\":[" << frozen[i] << "]";
    os << "}";
  }
  os << "]";
}

} // namespace partita::certificate
