//===- Verifiers.cpp - Rules of the scheduled program ---------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Verifiers in the order of the labels in the operation descriptions.
//
//===----------------------------------------------------------------------===//

#include "dialects/SPMD/IR/Offload.h"
#include "mlir/IR/BuiltinOps.h"
#include "llvm/ADT/StringExtras.h"
#include "llvm/ADT/StringSet.h"

using namespace mlir;
using namespace partita;
using namespace partita::spmd;

namespace {

/// The axes of a collective: at least one, each of the module's grid, none
/// twice. A module without a grid is a test of the operation alone.
LogicalResult verifyAxes(Operation *op, ArrayAttr axes) {
  if (axes.empty())
    return op->emitOpError("needs at least one axis");
  dist::GridAttr grid = dist::gridOf(op);
  llvm::StringSet<> seen;
  for (auto axis : axes.getAsRange<StringAttr>()) {
    if (!seen.insert(axis.getValue()).second)
      return op->emitOpError()
             << "names axis '" << axis.getValue() << "' twice";
    if (grid && grid.findAxis(axis.getValue()) < 0)
      return op->emitOpError() << "axis '" << axis.getValue()
                               << "' is not one of the grid " << grid;
  }
  return success();
}

/// The number of servers beside `parts`; none is no attribute. A broadcast and
/// the all-reduce of a scalar have no parts.
template <typename OpT> LogicalResult verifyServers(OpT op, bool needsParts) {
  if (!op.getServersAttr() && !op.getGroupAttr())
    return success();
  if (op.getServers() < 1 || op.getGroup() < 0 ||
      (needsParts && !op.getParts()))
    return op->emitOpError() << "'servers' must be a positive number beside "
                                "'parts', and 'group' one beside both";
  return success();
}

/// Shares of flat buffers: one for each rank of the communicator over `axes`,
/// and for each of its servers, which together are each of `buffers`.
LogicalResult verifyParts(CommunicatorOp op, ValueRange buffers) {
  DenseI64ArrayAttr parts = op.getPartsAttr();
  int64_t total = 0, ranks = 1;
  for (int64_t part : parts.asArrayRef()) {
    if (part < 0)
      return op->emitOpError() << "part of " << part << " elements";
    total += part;
  }
  for (Value buffer : buffers) {
    int64_t elements = cast<MemRefType>(buffer.getType()).getNumElements();
    if (ShardAttr shard = shardOf(buffer); shard && isa<LaunchOp>(op))
      elements = shard.getElements() * shard.getBlock();
    if (elements != total)
      return op->emitOpError()
             << "parts have " << total << " elements in all, the buffer has "
             << elements;
  }
  dist::GridAttr grid = dist::gridOf(op);
  if (!grid)
    return success();
  ranks *= grid.getSizeAlong(op.getAxesAttr());
  int64_t servers = op.getServers();
  for (int64_t worker = 0; servers > 0 && worker < ranks; ++worker)
    if (worker < parts.size() && parts[worker] != 0)
      return op->emitOpError()
             << "gives rank " << worker << " of its communicator a part of "
             << parts[worker] << " elements, expected 0 beside servers"; // C6
  ranks += servers;
  if (ranks != static_cast<int64_t>(parts.size()))
    return op->emitOpError()
           << "has " << parts.size() << " parts for " << ranks << " ranks";
  return success();
}

} // namespace

LogicalResult SPMDDialect::verifyOperationAttribute(Operation *op,
                                                    NamedAttribute attribute) {
  auto function = dyn_cast<func::FuncOp>(op);
  // A function that is none of the phases goes by its original name.
  if (attribute.getName() == kPhaseAttr &&
      !(function && llvm::isa<PhaseAttr, StringAttr>(attribute.getValue())))
    return op->emitError() << "'" << kPhaseAttr
                           << "' must be a #spmd.phase on a function; found "
                           << attribute.getValue();
  return verifyKind(op, attribute);
}

LogicalResult ReshardAttr::verify(function_ref<InFlightDiagnostic()> emitError,
                                  dist::LayoutAttr from, dist::LayoutAttr to,
                                  RankedTensorType global,
                                  std::optional<Collective>, ArrayAttr axes) {
  // C1
  size_t rank = global.getRank();
  if (from.getDims().size() != rank || to.getDims().size() != rank)
    return emitError() << "layouts " << from << " and " << to
                       << " do not belong to " << global;
  // C2
  if (axes && !llvm::all_of(axes, llvm::IsaPred<StringAttr>))
    return emitError() << "axes are strings, found " << axes;
  return success();
}

LogicalResult ShardAttr::verify(function_ref<InFlightDiagnostic()> emitError,
                                ArrayAttr axes, int64_t elements, int64_t at,
                                int64_t block, int64_t multiple) {
  // C1
  if (!llvm::all_of(axes, llvm::IsaPred<StringAttr>))
    return emitError() << "axes are strings, found " << axes;
  // C2
  if (at < 0 || at > elements)
    return emitError() << "element " << at << " is not in a bucket of "
                       << elements;
  // C3
  if (block < 1 || block > 4096)
    return emitError() << "a block has 1 to 4096 elements, found " << block;
  // C4
  if (multiple < 0)
    return emitError() << "a multiple is not negative, found " << multiple;
  return success();
}

LogicalResult BucketAttr::verify(function_ref<InFlightDiagnostic()> emitError,
                                 int64_t number, BucketContent holds,
                                 StringAttr state, StringAttr) {
  // C1
  if (number < 0)
    return emitError() << "a bucket's number is not negative, found " << number;
  // C2
  if (bool(state) != (holds == BucketContent::state))
    return emitError() << "a bucket has 'state' exactly if it holds state";
  return success();
}

LogicalResult ClassOp::verify() {
  // C1
  int64_t last = -1;
  for (int64_t rank : getRanks()) {
    if (rank <= last)
      return emitOpError("ranks must not be negative and must increase");
    last = rank;
  }
  // C2
  int64_t arena = getArenaBytes().value_or(0);
  int64_t persistent = getPersistentBytes().value_or(0);
  if (arena < 0 || persistent < 0 || persistent > arena)
    return emitOpError() << "persistent part of " << persistent
                         << " bytes does not lie inside the arena of " << arena
                         << " bytes";
  if (getHostPersistentBytes() < 0 || getHostPersistentBytes() > getHostBytes())
    return emitOpError("host_persistent_bytes must lie in [0, host_bytes]");
  // C3
  dist::GridAttr grid = dist::gridOf(*this);
  if (grid && getServers())
    for (int64_t rank : getRanks())
      if (rank < grid.getNumRanks())
        return emitOpError()
               << "rank " << rank << " is no server, but one of "
               << "the " << grid.getNumRanks() << " ranks of the grid";
  return success();
}

LogicalResult AllReduceOp::verify() {
  return verifyAxes(*this, getAxes()); // C1, C2
}

namespace {

/// C1 of the moves: layouts and types fit the whole tensor.
LogicalResult verifyMoveTypes(Operation *op, Type x, Type y, Type global,
                              dist::LayoutAttr from, dist::LayoutAttr to) {
  auto whole = dyn_cast<RankedTensorType>(global);
  if (!whole)
    return op->emitOpError()
           << "`of` names " << global << ", expected a ranked tensor";
  for (auto [layout, type] : {std::pair(from, cast<RankedTensorType>(x)),
                              std::pair(to, cast<RankedTensorType>(y))}) {
    if (static_cast<int64_t>(layout.getDims().size()) != whole.getRank() ||
        type.getRank() != whole.getRank() ||
        type.getElementType() != whole.getElementType())
      return op->emitOpError() << "layout " << layout << " and part " << type
                               << " do not belong to " << whole;
    for (int64_t i = 0; i < whole.getRank(); ++i)
      if (type.getDimSize(i) > whole.getDimSize(i))
        return op->emitOpError()
               << "part " << type << " is larger than " << whole;
  }
  return success();
}

/// The dimensions whose cut differs between the layouts.
SmallVector<unsigned> changedDims(dist::LayoutAttr from, dist::LayoutAttr to) {
  SmallVector<unsigned> dims;
  for (unsigned i = 0, e = from.getDims().size(); i < e; ++i)
    if (from.getDims()[i] != to.getDims()[i] ||
        from.getBlocks()[i] != to.getBlocks()[i] ||
        from.getRanges()[i] != to.getRanges()[i])
      dims.push_back(i);
  return dims;
}

/// Whether the last ones of `list` are those of `end`, in any order: a cut has
/// an order of axes, a group of ranks has not.
bool endsWith(ArrayRef<Attribute> list, ArrayRef<Attribute> end) {
  return list.size() >= end.size() &&
         llvm::all_of(list.take_back(end.size()), [&](Attribute axis) {
           return llvm::is_contained(end, axis);
         });
}

template <typename OpT> LogicalResult verifyMove(OpT op) {
  if (failed(verifyMoveTypes(op, op.getX().getType(), op.getY().getType(),
                             op.getGlobal(), op.getFrom(), op.getTo())))
    return failure(); // C1
  if (isa<SliceOp>(op.getOperation()))
    return success();
  return verifyAxes(op, op.getAxes()); // C2
}

/// The last axes of the one dimension that `layout` cuts more than `other`.
LogicalResult verifyOneCut(Operation *op, dist::LayoutAttr layout,
                           dist::LayoutAttr other, ArrayAttr axes) {
  SmallVector<unsigned> changed = changedDims(layout, other);
  if (changed.size() == 1 &&
      endsWith(layout.getAxesOf(changed[0]), axes.getValue()))
    return success();
  return op->emitOpError() << "axes " << axes
                           << " are not the last ones of the one dimension "
                              "whose cut differs between "
                           << layout << " and " << other;
}

} // namespace

LogicalResult SliceOp::verify() {
  if (failed(verifyMove(*this)))
    return failure();
  // C2
  if (!getAxes().empty())
    return emitOpError("sends nothing and has no axes");
  // C3
  if (cast<RankedTensorType>(getY().getType()).getNumElements() == 0)
    return success();
  for (auto [x, y] :
       llvm::zip(cast<RankedTensorType>(getX().getType()).getShape(),
                 cast<RankedTensorType>(getY().getType()).getShape()))
    if (y > x)
      return emitOpError() << "the new part " << getY().getType()
                           << " does not lie in the old one "
                           << getX().getType();
  return success();
}

LogicalResult AllGatherOp::verify() {
  if (failed(verifyMove(*this)))
    return failure();
  return verifyOneCut(*this, getFrom(), getTo(), getAxes()); // C3
}

LogicalResult ReduceScatterOp::verify() {
  if (failed(verifyMove(*this)))
    return failure();
  // C3
  for (auto axis : getAxes().getAsRange<StringAttr>())
    if (!llvm::is_contained(getFrom().getPartial(), axis))
      return emitOpError() << "the value is not partial over axis '"
                           << axis.getValue() << "'";
  return verifyOneCut(*this, getTo(), getFrom(), getAxes());
}

LogicalResult AllToAllOp::verify() {
  if (failed(verifyMove(*this)))
    return failure();
  // C3
  SmallVector<unsigned> changed = changedDims(getFrom(), getTo());
  if (changed.size() == 2)
    for (auto [loses, gains] :
         {std::pair(changed[0], changed[1]), std::pair(changed[1], changed[0])})
      if (endsWith(getFrom().getAxesOf(loses), getAxes().getValue()) &&
          endsWith(getTo().getAxesOf(gains), getAxes().getValue()))
        return success();
  return emitOpError() << "axes " << getAxes()
                       << " do not move from one dimension of " << getFrom()
                       << " to another of " << getTo();
}

LogicalResult HaloExchangeOp::verify() {
  if (failed(verifyMove(*this)))
    return failure();
  // C3
  for (auto [from, to] : llvm::zip(getFrom().getDims(), getTo().getDims()))
    if (from != to)
      return emitOpError() << "dimensions keep their axes, found " << getFrom()
                           << " and " << getTo();
  return success();
}

LogicalResult ExchangeOp::verify() {
  if (failed(verifyMove(*this)))
    return failure();
  // C3
  if (getFrom().getPartial() != getTo().getPartial())
    return emitOpError() << "cannot combine values; found " << getFrom()
                         << " and " << getTo();
  return success();
}

template <typename OpT> static LogicalResult verifyMessageEnd(OpT op) {
  if (int64_t(op.getChannel()) < 0) // C1
    return op.emitOpError("channel must not be negative");
  if (op.getReshard().has_value() == op.getPeers().has_value()) // C2
    return op.emitOpError("needs either 'reshard' or 'peers'");
  return success();
}

LogicalResult SendOp::verify() { return verifyMessageEnd(*this); }

LogicalResult ReceiveOp::verify() { return verifyMessageEnd(*this); }

LogicalResult TransferOp::verify() {
  if (getMessages().empty()) // C1
    return emitOpError("needs a message");
  llvm::SmallDenseSet<int64_t> channels;
  for (auto message : getMessages().getAsRange<MessageAttr>()) {
    if (message.getChannel() < 0 || message.getChannel() > INT32_MAX ||
        message.getBatch() < 0 || message.getBatch() > INT32_MAX) // C2
      return emitOpError("channels and micro-batches must lie in [0, 2^31)");
    if (!channels.insert(message.getChannel()).second) // C1
      return emitOpError() << "has two messages on channel "
                           << message.getChannel();
  }
  return success();
}

LogicalResult BufferOp::verify() {
  int64_t offset = getOffset();
  // C1
  if (offset < 0 || offset % kAlignment != 0)
    return emitOpError() << "offset " << offset << " is not a multiple of "
                         << kAlignment;
  if (getStride() < 0 || getStride() % kAlignment != 0)
    return emitOpError() << "stride " << getStride() << " is not a multiple of "
                         << kAlignment;
  // C2
  auto type = dyn_cast<MemRefType>(getBuffer().getType());
  if (!type || !type.hasStaticShape() || !type.getLayout().isIdentity())
    return emitOpError() << "needs a static memref with identity layout, found "
                         << getBuffer().getType();
  // C3
  Purpose purpose = getPurpose();
  bool isPart = purpose == Purpose::input || purpose == Purpose::variable ||
                purpose == Purpose::result;
  if (isPart && (!getGlobal() || !getLayout()))
    return emitOpError() << "purpose " << stringifyPurpose(purpose)
                         << " needs `of` the whole tensor and a layout";
  // C5
  if (getDepth() < 0 || getDepth() > dist::PipelineAttr::kMostMicroBatches)
    return emitOpError() << "depth must lie in [0, "
                         << dist::PipelineAttr::kMostMicroBatches << "]";
  // C6
  bool isMailbox = purpose == Purpose::mailbox;
  if (getChannel().has_value() != isMailbox ||
      getPeers().has_value() != isMailbox)
    return emitOpError("has 'channel' and 'peers' exactly if it is a mailbox");
  // C7
  if (getBucket() && purpose != Purpose::bucket)
    return emitOpError("has 'bucket', but is no bucket");
  // C4
  if (!getShard())
    return success();
  bool isMember = purpose == Purpose::variable ||
                  purpose == Purpose::gradient || purpose == Purpose::downcast;
  if (isMember ? type.getNumElements() != 0
               : purpose != Purpose::bucket || type.getRank() != 1)
    return emitOpError("with a shard must be a flat bucket, or a variable or "
                       "gradient without elements");
  return verifyAxes(*this, getShardAttr().getAxes());
}

LogicalResult LaunchOp::verify() {
  if (failed(verifyStaging(*this, getStream())))
    return failure();
  // C1
  if (getKernel().empty())
    return emitOpError("needs a kernel name");
  // C2
  if (getOutputs().empty())
    return emitOpError("needs at least one output");
  // C3
  if (failed(verifyServers(*this, /*needsParts=*/true)))
    return failure();
  Attribute parts = getPartsAttr();
  ArrayAttr axes = getAxesAttr();
  if (!parts && !axes)
    return success();
  if (!parts || !axes)
    return emitOpError("has either both of 'parts' and 'axes' or none");
  if (failed(verifyAxes(*this, axes)))
    return failure();
  // Scalars are the same for all elements, and nobody's part.
  SmallVector<Value> buffers = llvm::to_vector(
      llvm::make_filter_range(getOperands(), [&](Value operand) {
        return cast<MemRefType>(operand.getType()).getRank() > 0 &&
               operand != getDenseShard();
      }));
  return verifyParts(*this, buffers);
}

LogicalResult CommunicateOp::verify() {
  if (failed(verifyStaging(*this, getStream())))
    return failure();
  Collective kind = getKind();
  // C7
  if (auto gossip = dist::GossipAttr::of(*this);
      kind == Collective::mix &&
      (!gossip || gossip.getAxes() != getAxes() || getMixPhase() < 0 ||
       getMixPhase() >= gossip.getEvery()))
    return emitOpError("a mix needs the axes and a phase of dist.gossip");
  bool isWhole = kind == Collective::mix || kind == Collective::all_reduce ||
                 kind == Collective::broadcast;
  bool isScalar = cast<MemRefType>(getBuffer().getType()).getRank() == 0;
  bool needsParts = !isWhole || (kind == Collective::all_reduce && !isScalar);
  if (failed(verifyAxes(*this, getAxes())) ||   // C2
      failed(verifyServers(*this, needsParts))) // C6
    return failure();
  // C4
  if (getAlgorithm() && kind != Collective::all_reduce)
    return emitOpError() << "only an all_reduce has an algorithm; found "
                         << getAlgorithmAttr() << " of kind '"
                         << stringifyEnum(kind) << "'";
  // Without the attribute the communication backend decides.
  if (getAlgorithm() == dist::Algorithm::automatic)
    return emitOpError(
               "algorithm must be direct, ring, tree or hierarchical; found ")
           << getAlgorithmAttr();
  // C5
  if (getParts()) {
    if (getReshard() ||
        (kind != Collective::reduce_scatter && kind != Collective::all_gather))
      return emitOpError("only a reduce_scatter or an all_gather of a flat "
                         "buffer has 'parts'");
    return verifyParts(*this, getBuffer());
  }
  // C3
  if (!isWhole && !getReshard())
    return emitOpError() << "kind '" << stringifyEnum(kind)
                         << "' needs a reshard";
  return success();
}
