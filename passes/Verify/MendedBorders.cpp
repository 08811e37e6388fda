//===- MendedBorders.cpp - Borders read and write the right rows ----------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A launch with `spmd.windows` computes a shard as if it had no halo, and other
// launches then mend its borders. This check follows which box of which buffer
// each unpack and slice holds. From that it derives which elements every such
// launch gets right, and demands that these cover the shard before it is read.
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/IR/NNOps.h"
#include "passes/Verify/PartCheck.h"
#include "passes/Verify/ScheduleChecks.h"
#include "llvm/ADT/StringExtras.h"

using namespace mlir;
using namespace partita;

namespace {

using dist::Box;
using dist::Range;

ArrayRef<int64_t> dimsOf(Value buffer) {
  return cast<ShapedType>(buffer.getType()).getShape();
}

ArrayRef<int64_t> listIn(DictionaryAttr fields, StringRef name) {
  auto list = fields ? fields.getAs<DenseI64ArrayAttr>(name) : nullptr;
  return list ? list.asArrayRef() : ArrayRef<int64_t>();
}

std::string boxText(const Box &box) {
  return llvm::join(llvm::map_range(box, verify::rangeText), " x ");
}

/// Where a buffer begins in each of the buffers that it is a box of. A strip
/// may begin outside of the shard that its halo surrounds.
using Origins = SmallVector<std::pair<Value, SmallVector<int64_t>>, 2>;

/// Records which buffers a buffer is a box of, and which launch computed it.
struct Contents {
  Origins origins;
  /// The convolution or pool that has computed them, and the origins of its
  /// first two operands at that time.
  spmd::LaunchOp producer;
  std::array<Origins, 2> operands;
};

/// The result of a launch with `spmd.windows`, while its borders are mended.
class MendedShard {
public:
  explicit MendedShard(spmd::LaunchOp launch)
      : launch(launch), params(launch.getParamsAttr()),
        record(launch->getAttrOfType<DictionaryAttr>(spmd::kWindowsAttr)) {
    StringRef kernel = launch.getKernel();
    isFilterGrad = kernel == "nn.conv_filter_grad";
    isGrad = kernel.ends_with("_grad");
    isPool = kernel.contains("pool");
    bool readsBoth = isFilterGrad || kernel == "nn.max_pool_grad";
    imageOperand = !isGrad || readsBoth ? 0 : kResult;
    windowsOperand = !isGrad ? kResult : readsBoth ? 1 : 0;
    firstSpatial = params && params.contains("channels_last") ? 1 : 2;
  }

  /// Finds the elements that the launch itself does not get right.
  LogicalResult begin() {
    if (failed(readWindows()))
      return fail(launch) << "'" << spmd::kWindowsAttr
                          << "' does not fit the launch";
    if (failed(checkAlignment(launch, ownImage, ownWindows)))
      return failure();
    Box all = isGrad ? ownImage : ownWindows, exact = all;
    for (size_t d = 0; d < maps.size(); ++d) {
      if (isFilterGrad) {
        all[d] = reads(d, {0, maps[d].count});
        continue;
      }
      Range &rows = exact[d];
      auto isRight = [&](int64_t row) {
        return isExact(d, {row, row + 1}, ownImage, ownWindows);
      };
      while (!rows.empty() && !isRight(rows.begin))
        ++rows.begin;
      while (!rows.empty() && !isRight(rows.end - 1))
        --rows.end;
    }
    missing = dist::subtract(all, exact);
    return success();
  }

  /// Takes in the border that `at` writes to `starts`, or adds as a term.
  LogicalResult mend(spmd::LaunchOp at, Value border, const Contents &contents,
                     ArrayRef<int64_t> starts) {
    spmd::LaunchOp piece = contents.producer;
    if (!piece || !isAlike(piece))
      return fail(at) << "a border is not computed as its shard is";
    Value computed = piece.getOutputs()[0];
    Box kept, whole;
    if (!isFilterGrad) {
      std::optional<SmallVector<int64_t>> crop =
          beginIn(computed, border, contents.origins);
      const Box &own = isGrad ? ownImage : ownWindows;
      if (!crop || !place(border, starts, own, kept))
        return fail(at) << "a border does not span samples and channels";
      whole = kept;
      for (auto [d, rows] : llvm::enumerate(whole)) {
        rows.begin -= (*crop)[firstSpatial + d];
        rows.end = rows.begin + dimsOf(computed)[firstSpatial + d];
      }
    }
    Box image = whole, windows = whole;
    if (!findOperand(piece, contents, imageOperand, ownImage, image) ||
        !findOperand(piece, contents, windowsOperand, ownWindows, windows))
      return fail(piece) << "a border reads no strip of its shard's operand";
    if (failed(checkAlignment(piece, image, windows)))
      return failure();
    if (isFilterGrad)
      kept = image;
    else if (isGrad && image != whole)
      return fail(at) << "a gradient of the elements " << boxText(image)
                      << " is taken for that of " << boxText(whole);
    for (size_t d = 0; d < maps.size(); ++d)
      if (!isExact(d, kept[d], image, windows))
        return fail(piece) << "the border " << boxText(kept)
                           << " needs more than the elements " << boxText(image)
                           << " and the windows " << boxText(windows);
    int64_t before = countMissing();
    for (const Box &box : std::exchange(missing, {}))
      llvm::append_range(missing, dist::subtract(box, kept));
    if (isFilterGrad && before - countMissing() != dist::elementsOf(kept))
      return fail(at) << "the elements " << boxText(kept)
                      << " count twice in a filter's gradient";
    return success();
  }

  /// Reports what is missing when `at` needs all of the result.
  LogicalResult checkComplete(Operation *at) const {
    if (missing.empty())
      return success();
    return fail(at) << "nothing mends the border " << boxText(missing.front());
  }

  bool isComplete() const { return missing.empty(); }
  bool takesTerms() const { return isFilterGrad; }
  spmd::LaunchOp getLaunch() const { return launch; }

private:
  static constexpr int kResult = -1;

  InFlightDiagnostic fail(Operation *at) const {
    spmd::LaunchOp own = launch;
    InFlightDiagnostic error = emitScheduleError(at);
    error << "halo of '" << own.getKernel() << "': ";
    return error;
  }

  static Value operandOf(spmd::LaunchOp op, int index) {
    return index == kResult ? op.getOutputs()[0] : op.getInputs()[index];
  }

  LogicalResult readWindows() {
    size_t count = listIn(params, "strides").size();
    if (launch.getOutputs().size() != 1 ||
        launch.getInputs().size() < (isPool && windowsOperand < 1 ? 1U : 2U))
      return failure();
    ArrayRef<int64_t> kernel = listIn(params, "kernel");
    if (!isPool) {
      kernel = dimsOf(operandOf(launch, isFilterGrad ? kResult : 1));
      kernel = kernel.take_back(count);
    }
    auto has = [&](DictionaryAttr fields, StringRef name, size_t each) {
      return listIn(fields, name).size() == each * count;
    };
    if (kernel.size() != count || !has(params, "dilations", 1) ||
        !has(record, "pads", 2) || !has(record, "image", 1) ||
        !has(record, "windows", 1) || !has(record, "own_image", 2) ||
        !has(record, "own_windows", 2))
      return failure();
    for (size_t d = 0; d < count; ++d) {
      auto own = [&](StringRef name) {
        return Range{listIn(record, name)[d], listIn(record, name)[count + d]};
      };
      ownImage.push_back(own("own_image"));
      ownWindows.push_back(own("own_windows"));
      maps.push_back(
          nn::windowed(0, nn::DimMap::window, listIn(params, "strides")[d],
                       listIn(record, "pads")[d],
                       (kernel[d] - 1) * listIn(params, "dilations")[d] + 1,
                       listIn(record, "windows")[d]));
      if (maps.back().stride < 1)
        return failure();
    }
    SmallVector<int64_t> zeros(count + 2, 0);
    Box image, windows;
    return success(
        place(operandOf(launch, imageOperand), zeros, ownImage, image) &&
        place(operandOf(launch, windowsOperand), zeros, ownWindows, windows) &&
        image == ownImage && windows == ownWindows);
  }

  Range reads(size_t d, Range windows) const {
    return maps[d].rangeOf(windows, listIn(record, "image")[d]);
  }

  /// True if an operation on `image` and `windows` has all that `rows` of its
  /// result need. The rows of a filter's gradient are those of its image.
  bool isExact(size_t d, Range rows, const Box &image,
               const Box &windows) const {
    if (!isGrad)
      return image[d].contains(reads(d, rows));
    const nn::DimMap &map = maps[d];
    int64_t first = llvm::divideCeilSigned(
        rows.begin + map.pad - map.extent + 1, map.stride);
    int64_t last = llvm::divideFloorSigned(rows.end - 1 + map.pad, map.stride);
    Range touching = dist::intersect({0, map.count}, {first, last + 1});
    return windows[d].contains(touching) &&
           (!isPool || image[d].contains(reads(d, touching)));
  }

  /// The padding of a piece must put its first window where the shard has it.
  LogicalResult checkAlignment(spmd::LaunchOp piece, const Box &image,
                               const Box &windows) const {
    ArrayRef<int64_t> pads = listIn(piece.getParamsAttr(), "pads");
    if (pads.size() != 2 * maps.size())
      return fail(piece) << "expected two pads for each spatial dimension";
    for (auto [d, map] : llvm::enumerate(maps))
      if (int64_t found = image[d].begin - pads[d],
          expected = windows[d].begin * map.stride - map.pad;
          found != expected)
        return fail(piece) << "window " << windows[d].begin << " of dimension "
                           << firstSpatial + d << " begins at element " << found
                           << ", expected " << expected;
    return success();
  }

  bool isAlike(spmd::LaunchOp piece) {
    auto withoutPads = [](spmd::LaunchOp op) {
      NamedAttrList all(op.getParamsAttr());
      all.erase("pads");
      return all.getDictionary(op.getContext());
    };
    return piece.getKernel() == launch.getKernel() &&
           piece.getInputs().size() == launch.getInputs().size() &&
           dimsOf(piece.getOutputs()[0]).size() == maps.size() + 2 &&
           withoutPads(piece) == withoutPads(launch);
  }

  /// Sets `box` to that of `buffer`, if it lies at `starts` of one with `own`.
  bool place(Value buffer, ArrayRef<int64_t> starts, const Box &own,
             Box &box) const {
    ArrayRef<int64_t> dims = dimsOf(buffer);
    if (dims.size() != own.size() + 2 || starts.size() != dims.size() ||
        starts.front() != 0 || (firstSpatial == 1 ? starts.back() : starts[1]))
      return false;
    box.clear();
    for (auto [d, rows] : llvm::enumerate(own)) {
      int64_t begin = rows.begin + starts[firstSpatial + d];
      box.push_back({begin, begin + dims[firstSpatial + d]});
    }
    return true;
  }

  /// Returns where `part` begins in `whole`, if it is a box of it.
  static std::optional<SmallVector<int64_t>> beginIn(Value whole, Value part,
                                                     const Origins &origins) {
    for (const auto &[origin, starts] : origins)
      if (origin == whole)
        return starts;
    if (part == whole)
      return SmallVector<int64_t>(dimsOf(part).size(), 0);
    return std::nullopt;
  }

  /// Sets `box` to that of an operand of `piece`; a result's is left as it is.
  bool findOperand(spmd::LaunchOp piece, const Contents &contents, int index,
                   const Box &own, Box &box) const {
    if (index == kResult)
      return true;
    Value part = operandOf(piece, index);
    const Origins &origins = contents.operands[index];
    std::optional<SmallVector<int64_t>> starts =
        beginIn(operandOf(launch, index), part, origins);
    // A later fragment reads a copy of an input whose strips it has saved.
    if (!starts && isFilterGrad)
      for (const auto &[whole, begins] : origins) {
        auto origin = whole.getDefiningOp<spmd::BufferOp>();
        if (origin && origin.getPurpose() != spmd::Purpose::temporary &&
            whole.getType() == operandOf(launch, index).getType())
          return place(part, begins, own, box);
      }
    return starts && place(part, *starts, own, box);
  }

  int64_t countMissing() const {
    int64_t count = 0;
    for (const Box &box : missing)
      count += dist::elementsOf(box);
    return count;
  }

  spmd::LaunchOp launch;
  DictionaryAttr params, record;
  bool isGrad, isFilterGrad, isPool;
  int imageOperand, windowsOperand;
  size_t firstSpatial;
  SmallVector<nn::DimMap> maps;
  Box ownImage, ownWindows;
  std::vector<Box> missing;
};

class BorderCheck {
public:
  explicit BorderCheck(func::FuncOp function) : function(function) {}

  LogicalResult run() {
    for (Operation *op : spmd::actionsOf(function))
      if (failed(visit(op)))
        return failure();
    for (const MendedShard &shard : open)
      if (failed(shard.checkComplete(shard.getLaunch())))
        return failure();
    return success();
  }

private:
  /// True if two buffers are one tensor, possibly under two shapes.
  static bool isSameTensor(Value a, Value b) {
    auto first = a.getDefiningOp<spmd::BufferOp>();
    auto second = b.getDefiningOp<spmd::BufferOp>();
    return first && second && first.getOffset() == second.getOffset() &&
           first.getName() == second.getName();
  }

  LogicalResult visit(Operation *op) {
    // A copy between host and device leaves the contents as they are.
    if (isa<spmd::CopyOp>(op))
      return success();
    auto launch = dyn_cast<spmd::LaunchOp>(op);
    for (MendedShard &shard : open) {
      Value result = shard.getLaunch().getOutputs()[0];
      if (llvm::none_of(op->getOperands(),
                        [&](Value each) { return isSameTensor(each, result); }))
        continue;
      if (failed(launch ? mend(shard, launch) : shard.checkComplete(op)))
        return failure();
    }
    llvm::erase_if(open, std::mem_fn(&MendedShard::isComplete));
    if (!launch)
      return success();
    FailureOr<Contents> made = contentsOf(launch);
    if (failed(made))
      return failure();
    for (Value output : launch.getOutputs())
      contents.erase(output);
    if (made->producer || !made->origins.empty())
      contents[launch.getOutputs()[0]] = std::move(*made);
    if (!launch->hasAttr(spmd::kWindowsAttr))
      return success();
    if (failed(open.emplace_back(launch).begin()))
      return failure();
    if (open.back().isComplete())
      open.pop_back();
    return success();
  }

  /// `launch` touches the result of `shard`, so it must be one that mends it.
  LogicalResult mend(MendedShard &shard, spmd::LaunchOp launch) {
    Value result = shard.getLaunch().getOutputs()[0];
    ValueRange inputs = launch.getInputs();
    if (shard.takesTerms() && launch.getKernel() == "nn.fused") {
      for (Value term : inputs)
        if (term != result &&
            failed(shard.mend(launch, term, contents.lookup(term), {})))
          return failure();
    } else if (!shard.takesTerms() && launch.getKernel() == "nn.insert_slice" &&
               inputs.size() == 2 && inputs[0] == result &&
               launch.getOutputs()[0] == result) {
      return shard.mend(launch, inputs[1], contents.lookup(inputs[1]),
                        listIn(launch.getParamsAttr(), "starts"));
    }
    return shard.checkComplete(launch);
  }

  FailureOr<Contents> contentsOf(spmd::LaunchOp launch) {
    Contents made;
    ValueRange inputs = launch.getInputs();
    if (inputs.empty())
      return made;
    StringRef kernel = launch.getKernel();
    ArrayRef<int64_t> starts = listIn(launch.getParamsAttr(), "starts");
    if (kernel.starts_with("nn.conv") || kernel.contains("_pool")) {
      made.producer = launch;
      for (auto [origins, input] : llvm::zip(made.operands, inputs))
        origins = contents.lookup(input).origins;
    } else if (kernel == "nn.slice" &&
               starts.size() == dimsOf(inputs[0]).size() &&
               llvm::all_of(listIn(launch.getParamsAttr(), "steps"),
                            [](int64_t step) { return step == 1; })) {
      made = contents.lookup(inputs[0]);
      for (auto &origin : made.origins)
        for (auto [begin, start] : llvm::zip(origin.second, starts))
          begin += start;
      made.origins.emplace_back(inputs[0], SmallVector<int64_t>(starts));
    } else if (spmd::ReshardAttr reshard = launch.getReshardAttr();
               launch.isUnpack() && reshard &&
               (reshard.getKind() == spmd::Collective::halo_exchange ||
                reshard.getKind() == spmd::Collective::exchange)) {
      return unpacked(launch, reshard, starts);
    }
    return made;
  }

  /// Without `starts`, the unpack gives the whole shard with its halo.
  FailureOr<Contents> unpacked(spmd::LaunchOp launch, spmd::ReshardAttr reshard,
                               ArrayRef<int64_t> starts) {
    Contents made;
    dist::GridAttr grid = dist::gridOf(launch);
    RankedTensorType global = reshard.getGlobal();
    ArrayRef<int64_t> sizes = dimsOf(launch.getOutputs()[0]);
    if (!grid || !verify::faultOf(grid, reshard.getFrom(), global).empty() ||
        !verify::faultOf(grid, reshard.getTo(), global).empty())
      return made;
    for (int64_t rank : spmd::classOf(function).getRanks()) {
      if (rank >= grid.getNumRanks())
        return made;
      Box own = dist::boxOf(grid, reshard.getFrom(), global, rank);
      Box all = dist::boxOf(grid, reshard.getTo(), global, rank);
      SmallVector<int64_t> begins;
      bool fits = sizes.size() == all.size() &&
                  (starts.empty() || starts.size() == all.size());
      for (size_t d = 0; fits && d < all.size(); ++d) {
        int64_t start = starts.empty() ? 0 : starts[d];
        fits = start >= 0 && start <= all[d].size() - sizes[d];
        begins.push_back(all[d].begin + start - own[d].begin);
      }
      if (!fits && !starts.empty())
        return emitScheduleError(launch)
               << "a strip does not lie inside " << boxText(all)
               << ", the shard of rank " << rank << " with its halo";
      // The place is known only if it is the same on all ranks.
      if (!fits || (!made.origins.empty() && made.origins[0].second != begins))
        return Contents();
      made.origins = {{launch.getInputs()[0], begins}};
    }
    return made;
  }

  func::FuncOp function;
  llvm::DenseMap<Value, Contents> contents;
  std::vector<MendedShard> open;
};

} // namespace

LogicalResult partita::verifyMendedBorders(func::FuncOp function) {
  if (!spmd::classOf(function) || !function.getBody().hasOneBlock())
    return success();
  return BorderCheck(function).run();
}
