//===- LowerTransfers.cpp - A dense message for each peer -----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "dialects/Dist/Interfaces/Messages.h"
#include "dialects/NN/IR/NNOps.h"
#include "dialects/NN/IR/Pass.h"
#include "dialects/SPMD/IR/SPMDDialect.h"
#include "passes/Schedule/Passes.h"

using namespace mlir;
using namespace partita;

namespace partita {
#define GEN_PASS_DEF_LOWERTRANSFERS
#include "passes/Schedule/Passes.h.inc"
} // namespace partita

namespace {

/// A box of a shard, and the peer that each rank of the class has for it.
struct MessagePiece {
  dist::Box box;
  SmallVector<int64_t> peers;

  SmallVector<int64_t> shape() const {
    return llvm::map_to_vector(box, std::mem_fn(&dist::Range::size));
  }
};

FailureOr<SmallVector<MessagePiece>> piecesOfClass(Operation *end,
                                                   ArrayRef<int64_t> ranks) {
  SmallVector<MessagePiece> all;
  for (int64_t rank : ranks) {
    std::vector<dist::Piece> own = dist::piecesOfMessage(end, rank);
    if (rank == ranks.front())
      for (const dist::Piece &piece : own)
        all.push_back({piece.box, {}});
    if (!llvm::equal(own, all, [](const auto &a, const auto &b) {
          return a.box == b.box;
        }))
      return end->emitOpError() << "has other pieces on rank " << rank
                                << " than on the first rank of its class";
    for (auto [piece, ofClass] : llvm::zip_equal(own, all))
      ofClass.peers.push_back(piece.from);
  }
  return all;
}

template <typename OpT>
OpT cloneForPeers(OpBuilder &builder, OpT end, const MessagePiece &piece) {
  auto copy = cast<OpT>(builder.clone(*end));
  copy.removeReshardAttr();
  copy.setPeers(ArrayRef(piece.peers));
  return copy;
}

/// All holders of a parameter must update it with the same gradient, so the one
/// that sends it in bf16 uses the rounded values too, also where it reshards
/// them before the update.
void roundForAllUsers(spmd::SendOp send) {
  Value x = send.getX();
  auto upcast = x.getDefiningOp<nn::CastOp>();
  if (!send.getDowncast() || send.getPurpose() != spmd::Payload::gradients ||
      llvm::all_of(x.getUsers(), llvm::IsaPred<spmd::SendOp>) ||
      (upcast && nn::tensorType(upcast.getX()).getElementType().isBF16()))
    return;
  nn::PassBuilder builder(send);
  builder.setInsertionPointAfterValue(x);
  auto rounded = builder.create<nn::CastOp>(
      x.getLoc(), nn::tensorType(x).clone(builder.getBF16Type()), x);
  x.replaceAllUsesExcept(
      builder.create<nn::CastOp>(x.getLoc(), x.getType(), rounded), rounded);
}

void lowerSend(spmd::SendOp send, ArrayRef<MessagePiece> pieces) {
  roundForAllUsers(send);
  nn::PassBuilder builder(send);
  for (const MessagePiece &piece : pieces) {
    Value x = send.getX();
    SmallVector<int64_t> shape = piece.shape();
    if (!nn::shapeOf(x).equals(shape))
      x = builder.create<nn::SliceOp>(
          send.getLoc(), nn::tensorType(x).clone(shape), x,
          llvm::map_to_vector(piece.box, std::mem_fn(&dist::Range::begin)),
          shape, SmallVector<int64_t>(shape.size(), 1));
    cloneForPeers(builder, send, piece).getXMutable().set(x);
  }
}

void lowerReceive(spmd::ReceiveOp receive, ArrayRef<MessagePiece> pieces) {
  nn::PassBuilder builder(receive);
  RankedTensorType type = nn::tensorType(receive);
  SmallVector<Value> values;
  for (const MessagePiece &piece : pieces) {
    values.push_back(cloneForPeers(builder, receive, piece));
    values.back().setType(type.clone(piece.shape()));
  }
  if (values.empty())
    values.push_back(builder.create<nn::ConstantOp>(
        receive.getLoc(), cast<ElementsAttr>(builder.getZeroAttr(type))));
  Value whole = values.front();
  // The two layouts differ in the shards of one dimension only.
  if (values.size() > 1) {
    const dist::Box &first = pieces[0].box;
    auto axis =
        std::mismatch(first.begin(), first.end(), pieces[1].box.begin()).first -
        first.begin();
    whole = builder.create<nn::ConcatOp>(receive.getLoc(), type, values,
                                         builder.getI64IntegerAttr(axis));
  }
  receive.replaceAllUsesWith(whole);
}

struct LowerTransfersPass
    : partita::impl::LowerTransfersBase<LowerTransfersPass> {
  void runOnOperation() override {
    if (!dist::PipelineAttr::of(getOperation()))
      return markAllAnalysesPreserved();
    if (failed(nn::verifyFunctions(getOperation())))
      return signalPassFailure();
    for (auto rankClass : getOperation().getOps<spmd::ClassOp>())
      for (func::FuncOp function : rankClass.getFunctions())
        if (failed(lower(function, rankClass.getRanks())))
          return signalPassFailure();
  }

private:
  static LogicalResult lower(func::FuncOp function, ArrayRef<int64_t> ranks) {
    for (Operation &op : llvm::make_early_inc_range(function.front())) {
      if (!isa<spmd::SendOp, spmd::ReceiveOp>(op) || !op.hasAttr("reshard"))
        continue;
      FailureOr<SmallVector<MessagePiece>> pieces = piecesOfClass(&op, ranks);
      if (failed(pieces))
        return failure();
      if (auto send = dyn_cast<spmd::SendOp>(op))
        lowerSend(send, *pieces);
      else
        lowerReceive(cast<spmd::ReceiveOp>(op), *pieces);
      op.erase();
    }
    return success();
  }
};

} // namespace
