//===- Moves.cpp - Tensors that change their layout -----------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Objects are told apart by the attribute that the actions of a move share.
//
//===----------------------------------------------------------------------===//

#include "codegen/Emit/Moves.h"
#include "codegen/Emit/ScalarCode.h"
#include "llvm/ADT/STLExtras.h"
#include "llvm/ADT/StringExtras.h"
#include "llvm/Support/raw_ostream.h"

using namespace mlir;

namespace partita::codegen {

namespace {

/// What is known of a kind of move.
struct KindText {
  StringRef enumerator; ///< Of the runtime's MoveKind.
  StringRef suffix;     ///< Of the object's name.
  StringRef meaning;    ///< For the object's comment.
};

KindText textOf(spmd::ReshardAttr reshard) {
  if (!reshard.getKind())
    return {"slice", "Part", "each rank keeps a part of what it has"};
  switch (*reshard.getKind()) {
  case spmd::Collective::all_gather:
    return {"allGather", "Gather", "all ranks get what they have together"};
  case spmd::Collective::reduce_scatter:
    return {"reduceScatter", "ReduceScatter",
            "values are combined, each rank gets its part"};
  case spmd::Collective::all_to_all:
    return {"allToAll", "AllToAll", "another dimension is cut"};
  case spmd::Collective::halo_exchange:
    return {"haloExchange", "Halo",
            "each rank gets its neighbours' elements that its windows reach"};
  case spmd::Collective::exchange:
    return {"exchange", "Exchange", "each rank gets the elements it lacks"};
  default:
    return {};
  }
}

std::string dimsText(RankedTensorType type) {
  std::string text;
  for (int64_t size : type.getShape())
    text += (text.empty() ? "" : ", ") + std::to_string(size);
  return "{" + text + "}";
}

} // namespace

bool isPartOfMove(Operation *op) {
  if (auto launch = dyn_cast<spmd::LaunchOp>(op))
    return launch.isSlice() || launch.isPack() || launch.isUnpack();
  auto communicate = dyn_cast<spmd::CommunicateOp>(op);
  return communicate && communicate.getReshardAttr();
}

LogicalResult MoveObjects::check(spmd::CommunicatorOp op) const {
  auto launch = dyn_cast<spmd::LaunchOp>(*op);
  if (launch && (launch.getInputs().size() != (launch.isUnpack() ? 2 : 1) ||
                 launch.getOutputs().size() != 1))
    return op->emitError() << "kernel '" << launch.getKernel()
                           << "' does not take " << launch.getInputs().size()
                           << " inputs and " << launch.getOutputs().size()
                           << " outputs";
  if (launch && launch.getParams()) {
    auto starts = launch.getParamsAttr().getAs<DenseI64ArrayAttr>("starts");
    if (!launch.isUnpack() || !starts ||
        starts.size() !=
            cast<ShapedType>(launch.getOutputs()[0].getType()).getRank())
      return op->emitError() << "only the unpack of a strip has parameters: "
                                "'starts', with one for each dimension";
  }
  spmd::ReshardAttr reshard = op.getReshardAttr();
  bool sends = !launch || !launch.isSlice();
  if (!reshard || textOf(reshard).enumerator.empty() ||
      sends != bool(reshard.getKind()) || sends != bool(reshard.getAxes()))
    return op->emitError() << "a move needs from, to, global"
                           << (sends ? ", kind and axes" : "") << "; found "
                           << reshard;
  Type element = reshard.getGlobal().getElementType();
  if (cType(element, halves).empty())
    return op->emitError() << "a move cannot hold elements of " << element
                           << ": expected " << cTypeNames(/*halves=*/true);
  return success();
}

FailureOr<int> MoveObjects::add(const Phase &phase, const Action &action,
                                Names &names) {
  Operation *op = action.op();
  auto step = cast<spmd::CommunicatorOp>(op);
  if (failed(check(step)))
    return failure();
  spmd::ReshardAttr reshard = step.getReshardAttr();
  auto [it, isNew] = index.insert({reshard, int(objects.size())});
  if (isNew) {
    SmallVector<StringRef> nodes = nodeNames(op->getLoc());
    auto launch = dyn_cast<spmd::LaunchOp>(op);
    std::string hint = camelCase(nodes.empty() ? "move" : nodes[0]) +
                       textOf(reshard).suffix.str();
    objects.emplace_back().reshard = reshard;
    objects.back().name =
        launch && launch.getSection() == spmd::Section::backward
            ? names.make(hint, "Grad", "move")
            : names.make(hint, "move");
  }
  Object &object = objects[it->second];
  if (auto communicate = dyn_cast<spmd::CommunicateOp>(op)) {
    if (object.label.empty())
      object.label = communicate.getLabel().str();
    object.staging = phase.buffer(communicate.getBuffer()).elements();
  }
  auto launch = dyn_cast<spmd::LaunchOp>(op);
  return launch && launch.getParams()
             ? addStrip(it->second, phase, action, names)
             : it->second;
}

int MoveObjects::addStrip(int exchange, const Phase &phase,
                          const Action &action, Names &names) {
  Launch launch(phase, action);
  Object strip;
  strip.exchange = exchange;
  strip.sizes.assign(launch.output(0).shape.begin(),
                     launch.output(0).shape.end());
  strip.starts.resize(strip.sizes.size());
  for (size_t c = 0; c < launch.numClasses(); ++c) {
    auto starts =
        launch.op(c).getParamsAttr().getAs<DenseI64ArrayAttr>("starts");
    for (auto [number, start] : llvm::zip(strip.starts, starts.asArrayRef()))
      number.push_back(start);
  }
  auto *known = llvm::find_if(ArrayRef(objects), [&](const Object &each) {
    return each.exchange == exchange && each.starts == strip.starts &&
           each.sizes == strip.sizes;
  });
  int place = int(known - objects.data());
  if (size_t(place) == objects.size()) {
    strip.name = names.make(objects[exchange].name + "Strip", "strip");
    objects.push_back(std::move(strip));
  }
  return place;
}

void MoveObjects::printStrip(raw_ostream &os, const Object &strip,
                             NumberTable &numbers) const {
  SmallVector<std::string> starts, sizes;
  for (auto [start, size] : llvm::zip_equal(strip.starts, strip.sizes)) {
    starts.push_back(numbers.count(start, strip.name + "Start"));
    sizes.push_back(numbers.size(size));
  }
  printList(os, "  HaloStrip " + strip.name + "{",
            {objects[strip.exchange].name, "{" + llvm::join(starts, ", ") + "}",
             "{" + llvm::join(sizes, ", ") + "}"},
            "};", 6);
}

/// "[7 over row (4 + 3), 10]"
std::string MoveObjects::describe(const Object &object,
                                  dist::LayoutAttr layout) const {
  constexpr size_t kMost = 4;
  std::string text;
  for (auto [d, cut] : llvm::enumerate(
           cutsOf(grid, layout, object.reshard.getGlobal().getShape()))) {
    text += (d ? ", " : "") + std::to_string(cut.size);
    if (cut.axes.empty())
      continue;
    std::string parts;
    for (auto [i, range] : llvm::enumerate(cut.ranges)) {
      if (i < kMost)
        parts += (i ? " + " : "") + std::to_string(range.size());
      else if (i == kMost)
        parts += " + ...";
    }
    text += " over " + splits.describe(cut) + " (" + parts + ")";
  }
  return "[" + text + "]";
}

std::string MoveObjects::comment(const Object &object,
                                 NumberTable &numbers) const {
  std::string text =
      object.label.empty() ? "" : commentText(object.label, 600) + ": ";
  if (object.reshard.getAxes()) {
    text += "over ";
    for (auto axis : object.reshard.getAxes().getAsRange<StringAttr>())
      text += commentText(axis.getValue()) + ", ";
  }
  text += textOf(object.reshard).meaning;
  text += "; from " + describe(object, object.reshard.getFrom()) + " to " +
          describe(object, object.reshard.getTo());
  if (object.staging.empty())
    return text;
  unsigned bits = object.reshard.getGlobal().getElementTypeBitWidth();
  int64_t width = (bits + 7) / 8;
  if (isSame(ArrayRef<int64_t>(object.staging)))
    return text + "; " + std::to_string(object.staging.front() * width) +
           " bytes of staging";
  return text + "; " + numbers.describe(object.staging, object.name) +
         " elements of " + std::to_string(width) + " bytes of staging";
}

std::string MoveObjects::splitList(const Object &object,
                                   dist::LayoutAttr layout) const {
  return "{" +
         splits.list(
             cutsOf(grid, layout, object.reshard.getGlobal().getShape())) +
         "}";
}

void MoveObjects::printMembers(
    raw_ostream &os, NumberTable &numbers,
    llvm::function_ref<std::string(ArrayAttr)> communicator) const {
  for (const Object &object : objects) {
    if (object.exchange >= 0) {
      printStrip(os, object, numbers);
      continue;
    }
    printComment(os, comment(object, numbers), 2);
    std::string axes;
    if (object.reshard.getAxes())
      for (auto axis : object.reshard.getAxes().getAsRange<StringAttr>())
        axes += (axes.empty() ? "" : ", ") + stringLiteral(axis.getValue());
    std::vector<std::string> args = {
        "rank",
        ("MoveKind::" + textOf(object.reshard).enumerator).str(),
        object.reshard.getAxes() ? "&" + communicator(object.reshard.getAxes())
                                 : "nullptr",
        "{" + axes + "}",
        dimsText(object.reshard.getGlobal()),
        splitList(object, object.reshard.getFrom()),
        splitList(object, object.reshard.getTo()),
        ("DType::" + dtypeName(object.reshard.getGlobal().getElementType()))
            .str()};
    if (object.reshard.getKind() == spmd::Collective::reduce_scatter)
      args.push_back(
          "Reduction::" +
          std::string(dist::nameOf(object.reshard.getFrom().getPartialKind())));
    std::string head = "  Redistribution " + object.name + "{";
    printList(os, head, args, "};", head.size() < 40 ? head.size() : 6);
  }
}

bool MoveObjects::hasChecks() const {
  return llvm::any_of(
      objects, [](const Object &object) { return !object.staging.empty(); });
}

void MoveObjects::printChecks(raw_ostream &os, NumberTable &numbers) const {
  for (const Object &object : objects)
    if (!object.staging.empty())
      printList(os, "    " + object.name + ".checkStaging(",
                {numbers.count(object.staging, object.name)}, ");", 8);
}

} // namespace partita::codegen
