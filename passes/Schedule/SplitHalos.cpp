//===- SplitHalos.cpp - The shard first, then its borders -----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A convolution or pool runs on the rank's own elements as if they were alone,
// and thin strips then mend its borders. One dimension, windows of three rows,
// the rank's own rows 1 to 4:
//
//     with halo   0 | 1 2 3 4 | 5          rows of x
//     results       | a b c d |            b and c need own rows only
//
// becomes  y = op(1 2 3 4),  y[a] = op(0 1 2),  y[d] = op(3 4 5).  The gradient
// by the input is mended in the same way. That by the filter is a sum over the
// rows of x, and gets one more term for each part of the halo.
//
// The shard with its halo is thus never assembled, and the exchange runs during
// the first launch. Borders are computed twice, so where they are a large share
// of a shard, it is cheaper to assemble that.
//
//===----------------------------------------------------------------------===//

#include "dialects/Dist/Interfaces/Layouts.h"
#include "dialects/NN/IR/Recomputed.h"
#include "mlir/Dialect/Arith/IR/Arith.h"
#include "passes/Schedule/Borders.h"
#include "passes/Schedule/Overlap.h"
#include "passes/Schedule/Passes.h"

using namespace mlir;
using namespace partita;

namespace partita {
#define GEN_PASS_DEF_SPLITHALOS
#include "passes/Schedule/Passes.h.inc"
} // namespace partita

namespace {

using dist::Box;

/// The image or the windows of an operation.
struct WindowedTensor {
  /// The operand or result, with the halo.
  Value value;
  /// The rank's own elements, and their place in `value`.
  Value own;
  Box box;
};

/// The slices of each halo exchange that have been made, in their order.
using Strips = llvm::MapVector<Operation *, SmallVector<Operation *>>;

/// True if ranks that get the same result from `reshard` begin with different
/// shards. They would cut the same sum at different places, and round it apart.
bool mergesShards(spmd::ReshardOp reshard) {
  auto isKept = [&](Attribute axis) {
    return llvm::any_of(reshard.getTo().getDims(), [&](ArrayAttr axes) {
      return llvm::is_contained(axes, axis);
    });
  };
  return !llvm::all_of(reshard.getFrom().getDims(), [&](ArrayAttr axes) {
    return llvm::all_of(axes, isKept);
  });
}

class HaloSplitter {
public:
  HaloSplitter(Operation *op, spmd::ClassOp classOp, const Speeds &speeds,
               Strips &strips)
      : op(op), classOp(classOp), speeds(speeds), strips(strips), builder(op),
        firstSpatial(op->hasAttr("channels_last") ? 1 : 2) {}

  /// Returns false if the operation stays as it is.
  bool run() {
    findTensors();
    findWindows();
    lookThroughReshards();
    if (image.own == image.value && windows.own == windows.value)
      return false;
    if (mendBorders())
      return true;
    // With all its windows, the gradient needs no rows of neighbours.
    windows = whole(windows.value);
    if (isa<nn::ConvInputGradOp>(op) && image.own != image.value &&
        mendBorders())
      return true;
    // The padding of an assembled shard is verified too.
    image = whole(image.value);
    op->setAttr(spmd::kWindowsAttr, describe());
    return false;
  }

private:
  //===--------------------------------------------------------------------===//
  // Reading the operation
  //===--------------------------------------------------------------------===//

  template <typename T> ArrayRef<T> spatial(ArrayRef<T> all) const {
    return all.slice(firstSpatial, all.size() - 2);
  }

  WindowedTensor whole(Value value) const {
    Box box;
    for (int64_t size : spatial(nn::shapeOf(value)))
      box.push_back({0, size});
    return {value, value, box};
  }

  void findTensors() {
    Value first = op->getOperand(0), result = op->getResult(0);
    shard.isPool =
        !isa<nn::ConvOp, nn::ConvInputGradOp, nn::ConvFilterGradOp>(op);
    if (isa<nn::ConvFilterGradOp, nn::MaxPoolGradOp>(op)) {
      shard.pass =
          shard.isPool ? WindowPass::inputGrad : WindowPass::filterGrad;
      image = whole(first);
      windows = whole(op->getOperand(1));
    } else if (isa<nn::ConvInputGradOp, nn::AvgPoolGradOp>(op)) {
      shard.pass = WindowPass::inputGrad;
      image = whole(result);
      windows = whole(first);
    } else {
      image = whole(first);
      windows = whole(result);
    }
  }

  ArrayRef<int64_t> filterShape() const {
    return nn::shapeOf(shard.pass == WindowPass::filterGrad
                           ? Value(op->getResult(0))
                           : op->getOperand(1));
  }

  ArrayRef<int64_t> list(StringRef name) const {
    return op->getAttrOfType<DenseI64ArrayAttr>(name).asArrayRef();
  }

  void findWindows() {
    ArrayRef<int64_t> kernel =
        shard.isPool ? list("kernel") : filterShape().drop_front(2);
    for (size_t d = 0; d < kernel.size(); ++d)
      shard.dims.push_back({kernel[d], list("strides")[d], list("dilations")[d],
                            list("pads")[d], list("pads")[kernel.size() + d],
                            image.box[d].end, windows.box[d].end});
  }

  /// Returns the place of a shard in layout `own` within that in layout
  /// `other`, if only spatial dimensions differ, and alike on all ranks.
  std::optional<Box> placeOf(dist::LayoutAttr own, dist::LayoutAttr other,
                             RankedTensorType global) {
    dist::GridAttr grid = dist::gridOf(op);
    std::optional<Box> place;
    for (int64_t rank : classOp.getRanks()) {
      Box inner = dist::boxOf(grid, own, global, rank);
      Box outer = dist::boxOf(grid, other, global, rank);
      Box found;
      for (auto [d, a, b] : llvm::enumerate(inner, outer)) {
        if (d >= firstSpatial && found.size() < shard.dims.size())
          found.push_back({a.begin - b.begin, a.end - b.begin});
        else if (a != b)
          return std::nullopt;
      }
      if (place && found != *place)
        return std::nullopt;
      place = found;
    }
    return place;
  }

  void lookThroughOperand(WindowedTensor &tensor) {
    auto reshard = tensor.value.getDefiningOp<spmd::ReshardOp>();
    if (!isa_and_nonnull<spmd::HaloExchangeOp, spmd::ExchangeOp, spmd::SliceOp>(
            reshard.getOperation()) ||
        mergesShards(reshard))
      return;
    if (std::optional<Box> box = placeOf(reshard.getFrom(), reshard.getTo(),
                                         reshard.getGlobalType()))
      tensor = {tensor.value, reshard.getX(), *box};
  }

  /// A gradient is computed for all rows of its windows, and a slice then drops
  /// those of the neighbours.
  void lookThroughReshards() {
    result = whole(op->getResult(0));
    if (shard.pass != WindowPass::inputGrad)
      return lookThroughOperand(image);
    lookThroughOperand(windows);
    if (result.value.hasOneUse())
      if (auto slice = dyn_cast<spmd::SliceOp>(*result.value.user_begin()))
        if (std::optional<Box> box =
                placeOf(slice.getTo(), slice.getFrom(),
                        cast<RankedTensorType>(slice.getGlobal())))
          result = {result.value, slice.getY(), *box};
    if (isa<nn::MaxPoolGradOp>(op))
      lookThroughOperand(image);
    else
      image = result;
  }

  //===--------------------------------------------------------------------===//
  // Cost
  //===--------------------------------------------------------------------===//

  /// Returns the shape of a part of `tensor`.
  SmallVector<int64_t> shapeOf(Value tensor, const Box &box) const {
    SmallVector<int64_t> shape(nn::shapeOf(tensor));
    for (auto [d, range] : llvm::enumerate(box))
      shape[firstSpatial + d] = range.size();
    return shape;
  }

  cost::TensorShape costShape(ArrayRef<int64_t> dims) const {
    return {llvm::to_vector<4>(dims),
            cost::tensorShapeOf(op->getOperand(0)).elementBytes};
  }

  double copySeconds(Value tensor, const Box &box) const {
    cost::TensorShape shape = costShape(shapeOf(tensor, box));
    return cost::launchSeconds(
        cost::launchShape("copy", shape, shape, DictionaryAttr()),
        speeds.device);
  }

  double forwardSeconds(const WindowPiece &piece) const {
    SmallVector<cost::TensorShape, 2> inputs = {
        costShape(shapeOf(image.value, piece.image))};
    if (!shard.isPool)
      inputs.push_back(costShape(filterShape()));
    NamedAttrList params(op->getAttrDictionary());
    params.erase("wide");
    return cost::launchSeconds(
        cost::launchShape(shard.isPool ? "nn.max_pool" : "nn.conv", inputs,
                          costShape(shapeOf(windows.value, piece.windows)),
                          params.getDictionary(op->getContext())),
        speeds.device);
  }

  /// True if the borders take less time than assembling the shard and waiting
  /// for its halo. A filter's gradient is priced as the forward pass, so that
  /// the two agree, whichever of them an exchange was made for.
  bool paysToMend(const WindowPiece &own) const {
    ShardWindows priced = shard;
    if (shard.pass == WindowPass::filterGrad)
      priced.pass = WindowPass::forward;
    std::optional<std::vector<WindowPiece>> borders = priced.borders(own);
    if (!borders)
      return false;
    double mending = 0;
    for (const WindowPiece &border : *borders)
      mending += forwardSeconds(border) +
                 copySeconds(image.value, border.image) +
                 copySeconds(windows.value, border.windows);
    const WindowedTensor &exchanged =
        shard.pass == WindowPass::inputGrad ? windows : image;
    Box all = whole(exchanged.value).box;
    double haloBytes = 0;
    for (const Box &halo : dist::subtract(all, exchanged.box))
      haloBytes += costShape(shapeOf(exchanged.value, halo)).bytes();
    return mending <=
           copySeconds(exchanged.value, all) +
               std::min(speeds.link.message(haloBytes), forwardSeconds(own));
  }

  //===--------------------------------------------------------------------===//
  // Rewriting
  //===--------------------------------------------------------------------===//

  /// Returns where `box` begins in a tensor that holds `held`.
  SmallVector<int64_t> startsOf(const Box &box, const Box &held) const {
    SmallVector<int64_t> starts(box.size() + 2, 0);
    for (size_t d = 0; d < box.size(); ++d)
      starts[firstSpatial + d] = box[d].begin - held[d].begin;
    return starts;
  }

  Value slice(Value tensor, const Box &held, const Box &box) {
    if (box == held)
      return tensor;
    SmallVector<int64_t> starts = startsOf(box, held), steps(starts.size(), 1);
    auto made = builder.create<nn::SliceOp>(op->getLoc(), tensor, starts,
                                            shapeOf(tensor, box), steps);
    nn::inheritRecomputed(op, made);
    return made;
  }

  /// Returns a box of an operand. All strips of an exchange stand together,
  /// since they are unpacked when it arrives.
  Value take(const WindowedTensor &tensor, const Box &box) {
    if (dist::intersect(box, tensor.box) == box)
      return slice(tensor.own, tensor.box, box);
    Value strip = slice(tensor.value, whole(tensor.value).box, box);
    if (strip == tensor.value)
      return strip;
    Operation *made = strip.getDefiningOp();
    SmallVector<Operation *> &earlier = strips[tensor.value.getDefiningOp()];
    if (!earlier.empty()) {
      made->moveAfter(earlier.back());
      made->setDiscardableAttrs(earlier.back()->getDiscardableAttrDictionary());
    }
    earlier.push_back(made);
    return strip;
  }

  Value compute(const WindowPiece &piece) {
    SmallVector<Value> operands(op->getOperands());
    if (isa<BlockArgument>(image.value) || image.value.getDefiningOp() != op)
      operands[0] = take(image, piece.image);
    if (shard.pass != WindowPass::forward)
      operands[isa<nn::ConvFilterGradOp, nn::MaxPoolGradOp>(op) ? 1 : 0] =
          take(windows, piece.windows);
    Operation *made = builder.clone(*op);
    made->setOperands(operands);
    made->setAttr("pads", builder.getDenseI64ArrayAttr(piece.pads));
    Value value = made->getResult(0);
    if (shard.pass != WindowPass::filterGrad)
      value.setType(
          nn::tensorType(value).clone(shapeOf(value, resultBoxOf(piece))));
    return value;
  }

  const Box &resultBoxOf(const WindowPiece &piece) const {
    return shard.pass == WindowPass::forward ? piece.windows : piece.image;
  }

  /// Point-wise operations have been fused already, so this builds the loop.
  Value sum(ArrayRef<Value> terms) {
    Location loc = op->getLoc();
    auto loop = builder.create<nn::FusedOp>(
        loc, TypeRange(terms.front().getType()), ValueRange(terms));
    Block &body = loop.getBody().emplaceBlock();
    auto inner = OpBuilder::atBlockEnd(&body);
    Value total;
    for (Value term : terms) {
      Value element =
          body.addArgument(nn::tensorType(term).getElementType(), loc);
      total = total
                  ? inner.create<arith::AddFOp>(loc, total, element).getResult()
                  : element;
    }
    inner.create<nn::YieldOp>(loc, total);
    return loop.getResult(0);
  }

  /// Returns what partita-verify-schedule compares the pieces with.
  DictionaryAttr describe() {
    NamedAttrList fields;
    fields.append("pads", op->getAttr("pads"));
    auto add = [&](StringRef name, const WindowedTensor &tensor) {
      SmallVector<int64_t> bounds(2 * tensor.box.size());
      for (auto [d, range] : llvm::enumerate(tensor.box)) {
        bounds[d] = range.begin;
        bounds[tensor.box.size() + d] = range.end;
      }
      fields.append(name, builder.getDenseI64ArrayAttr(
                              spatial(nn::shapeOf(tensor.value))));
      fields.append("own_" + name.str(), builder.getDenseI64ArrayAttr(bounds));
    };
    add("image", image);
    add("windows", windows);
    return fields.getDictionary(op->getContext());
  }

  bool mendBorders() {
    std::optional<WindowPiece> own = shard.piece(image.box, windows.box);
    if (!own ||
        (shard.pass == WindowPass::inputGrad && result.box != image.box))
      return false;
    std::optional<std::vector<WindowPiece>> borders = shard.borders(*own);
    if (!borders || (!borders->empty() && !paysToMend(*own)))
      return false;
    Value value = compute(*own);
    value.getDefiningOp()->setAttr(spmd::kWindowsAttr, describe());
    SmallVector<Value> terms = {value};
    for (const WindowPiece &border : *borders) {
      Value part = compute(border);
      if (shard.pass == WindowPass::filterGrad) {
        terms.push_back(part);
        continue;
      }
      part = slice(part, resultBoxOf(border), border.kept);
      value = builder.create<nn::InsertSliceOp>(
          op->getLoc(), value.getType(), value, part,
          builder.getDenseI64ArrayAttr(
              startsOf(border.kept, resultBoxOf(*own))));
      nn::inheritRecomputed(op, value.getDefiningOp());
    }
    replaceBy(terms.size() > 1 ? sum(terms) : value);
    return true;
  }

  void replaceBy(Value value) {
    SmallVector<Operation *, 2> reshards;
    for (const WindowedTensor *tensor : {&image, &windows})
      if (tensor->own != tensor->value && tensor->value != result.value)
        reshards.push_back(tensor->value.getDefiningOp());
    result.own.replaceAllUsesWith(value);
    if (result.own != result.value)
      result.own.getDefiningOp()->erase();
    op->erase();
    for (Operation *reshard : reshards)
      if (spmd::isCollective(reshard))
        strips.insert({reshard, {}});
      else if (reshard->use_empty())
        reshard->erase();
  }

  Operation *op;
  spmd::ClassOp classOp;
  const Speeds &speeds;
  Strips &strips;
  nn::PassBuilder builder;
  size_t firstSpatial;
  ShardWindows shard;
  WindowedTensor image, windows, result;
};

bool slidesWindows(Operation *op) {
  auto isEmpty = [](Type type) {
    return cast<ShapedType>(type).getNumElements() == 0;
  };
  return isa<nn::ConvOp, nn::ConvInputGradOp, nn::ConvFilterGradOp,
             nn::MaxPoolOp, nn::MaxPoolGradOp, nn::AvgPoolOp,
             nn::AvgPoolGradOp>(op) &&
         llvm::none_of(op->getOperandTypes(), isEmpty) &&
         llvm::none_of(op->getResultTypes(), isEmpty);
}

struct SplitHalosPass : partita::impl::SplitHalosBase<SplitHalosPass> {
  void runOnOperation() override {
    ModuleOp module = getOperation();
    for (auto function : module.getOps<func::FuncOp>())
      if (spmd::ClassOp classOp = spmd::classOf(function);
          classOp && !classOp.getRanks().empty() && dist::gridOf(classOp) &&
          function.getBody().hasOneBlock())
        split(function, classOp);
  }

private:
  void split(func::FuncOp function, spmd::ClassOp classOp) {
    auto ops = llvm::to_vector(llvm::make_filter_range(
        llvm::make_pointer_range(function.front()), slidesWindows));
    if (ops.empty())
      return;
    Speeds own = speedsOnMachine(getOperation(), classOp.getRanks().front());
    // Ranks that repeat an operation must decide alike, whatever their devices.
    Speeds common = speedsOnMachine(getOperation(), 0);
    Strips strips;
    for (Operation *op : ops) {
      bool isRepeated = dist::isRepeatedByRanks(
          dist::gridOf(op),
          op->getAttrOfType<dist::SplitAttr>(spmd::kSplitAttr));
      if (HaloSplitter(op, classOp, isRepeated ? common : own, strips).run())
        ++numSplit;
    }
    for (auto &[exchange, slices] : strips)
      if (size_t(std::distance(exchange->use_begin(), exchange->use_end())) ==
          slices.size())
        exchange->setAttr(spmd::kStripsAttr, UnitAttr::get(&getContext()));
  }
};

} // namespace
