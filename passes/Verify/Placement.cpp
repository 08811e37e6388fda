//===- Placement.cpp - Where the values of a program live -----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Dataflow over the values of one function.
//
//===----------------------------------------------------------------------===//

#include "passes/Verify/Placement.h"
#include "dialects/Dist/Interfaces/CompilerBug.h"
#include "dialects/Dist/Interfaces/RowShards.h"
#include "dialects/Dist/Interfaces/ValueLayouts.h"
#include "dialects/Partita/Losses.h"
#include <cmath>

using namespace mlir;
using namespace partita;
using namespace partita::dist;
using namespace partita::verify;

void PlacementCheck::refuse(Operation *op, const Twine &rule) {
  dist::emitContractError(op, "partition") << rule;
  failed = true;
}

Layout PlacementCheck::read(LayoutAttr attr) const {
  Layout layout = toLayout(gridAttr, attr);
  // Axes of one rank say nothing.
  auto isTrivial = [&](int axis) { return grid.sizes[axis] == 1; };
  llvm::erase_if(layout.partial, isTrivial);
  llvm::erase_if(layout.varying, isTrivial);
  if (layout.partial.empty())
    layout.combine = Combine::none;
  return layout;
}

bool PlacementCheck::isSame(const Layout &a, const Layout &b,
                            RankedTensorType type) const {
  return a.partial == b.partial && a.combine == b.combine &&
         a.varying == b.varying && sameBoxes(grid, a, b, sizesOf(type));
}

const Placement *PlacementCheck::intern(const Placement &placement) {
  SmallVector<const Placement *> &known = byWholeType[placement.whole];
  for (const Placement *each : known)
    if (each->held == placement.held && each->good == placement.good)
      return each;
  return known.emplace_back(&interned.emplace_back(placement));
}

void PlacementCheck::place(Operation *op, Value value,
                           const Placement &placement) {
  auto local = cast<RankedTensorType>(value.getType());
  const Placement *unique = intern(placement);
  if (rightTypes.contains({local, unique})) {
    placements[value] = unique;
    return;
  }
  Sizes sizes = sizesOf(placement.whole);
  for (int64_t rank : ranks) {
    SmallVector<int64_t> shape;
    for (Range range : dist::boxOf(grid, placement.held, sizes, rank))
      shape.push_back(range.size());
    Type element = placement.whole.getElementType();
    if (local.getShape().equals(shape) && local.getElementType() == element &&
        !local.getEncoding())
      continue;
    auto expected = RankedTensorType::get(shape, element);
    std::string message;
    llvm::raw_string_ostream(message)
        << "a value has type " << local << ", but rank " << rank << " holds "
        << expected << " of " << placement.whole << " as "
        << text(placement.held);
    return refuse(op, message);
  }
  rightTypes.insert({local, unique});
  placements[value] = unique;
}

const Placement *PlacementCheck::placementOf(Operation *op, unsigned i) {
  auto it = placements.find(op->getOperand(i));
  // What has no placement was refused where it is made.
  failed |= it == placements.end();
  return it == placements.end() ? nullptr : it->second;
}

bool PlacementCheck::run() {
  for (auto [i, argument] : llvm::enumerate(function.getArguments())) {
    auto whole = function.getArgAttrOfType<TypeAttr>(i, spmd::kGlobalAttr);
    auto layout = function.getArgAttrOfType<LayoutAttr>(i, kLayoutAttr);
    auto type = whole ? dyn_cast<RankedTensorType>(whole.getValue())
                      : RankedTensorType();
    if (!type || !type.hasStaticShape() || !layout ||
        !faultOf(gridAttr, layout, type).empty())
      continue; // Refused with the signature.
    Layout lies = read(layout);
    placements[argument] = intern({type, lies, lies});
  }
  for (Operation &op : function.front())
    visit(&op);
  return !failed;
}

void PlacementCheck::visit(Operation *op) {
  if (auto read = dyn_cast<nn::ReadOp>(op))
    return visitRead(op, read.getVariable());
  if (nn::isUpdate(op))
    return visitUpdate(op, nn::updatedVariable(op));
  if (auto assign = dyn_cast<nn::AssignOp>(op))
    return visitUpdate(op, assign.getVariable());
  if (auto load = dyn_cast<spmd::LoadShardOp>(op))
    return visitRead(op, load.getVariable());
  if (auto store = dyn_cast<spmd::StoreDirectionOp>(op))
    return visitUpdate(op, store.getVariable());
  if (auto scalar = dyn_cast<spmd::StepScalarOp>(op))
    return place(op, scalar, {nn::tensorType(scalar), Layout(), Layout()});
  if (auto reduce = dyn_cast<spmd::AllReduceOp>(op))
    return visitAllReduce(reduce);
  if (isa<spmd::ReshardOp>(op))
    return visitOnce(op, &PlacementCheck::visitMove);
  if (isa<spmd::SendOp, spmd::ReceiveOp>(op))
    return visitMessage(op);
  if (isa<spmd::BeginOp>(op)) {
    llvm::raw_string_ostream(steps.emplace_back(Step{op}).made)
        << op->getName() << op->getAttrDictionary();
    return;
  }
  if (isa<func::ReturnOp>(op))
    return visitReturn(op);
  if (op->hasAttr(spmd::kStandsForAttr))
    return visitStandIn(op);
  if (!isa<nn::PartitionableOp>(op))
    return refuse(op, "'" + op->getName().getStringRef() +
                          "' is no operation of a partitioned program");
  visitOnce(op, &PlacementCheck::visitPart);
}

void PlacementCheck::visitOnce(Operation *op,
                               void (PlacementCheck::*check)(Operation *)) {
  SmallVector<const void *> operands;
  for (unsigned i = 0; i < op->getNumOperands(); ++i)
    if (!operands.emplace_back(placementOf(op, i)))
      return;
  Operation *first = equalOps.firstLike(op, operands);
  if (auto known = passed.find(first); known != passed.end()) {
    for (auto [from, to] : llvm::zip(first->getResults(), op->getResults()))
      placements.try_emplace(to, placements.lookup(from));
    if (std::optional<size_t> step = known->second.step)
      steps.emplace_back(Step(steps[*step])).op = op;
    if (std::optional<size_t> call = known->second.collective)
      collectives.emplace_back(op, std::string(collectives[*call].second));
    return;
  }
  size_t step = steps.size(), call = collectives.size();
  bool failedBefore = std::exchange(failed, false);
  (this->*check)(op);
  // A fault is not remembered, so that each operation reports its own.
  if (!failed) {
    Passed &added = passed[op];
    if (steps.size() > step)
      added.step = step;
    if (collectives.size() > call)
      added.collective = call;
  }
  failed |= failedBefore;
}

void PlacementCheck::visitPart(Operation *op) {
  SmallVector<Placement> operands;
  for (unsigned i = 0; i < op->getNumOperands(); ++i)
    operands.push_back(*placementOf(op, i));
  PartFinding found = checkPart(op, gridAttr, ranks, operands);
  if (!found.fault.empty())
    return refuse(op, found.fault);
  for (auto [result, placement] : llvm::zip(op->getResults(), found.results))
    place(op, result, placement);
  auto grad = dyn_cast<nn::CrossEntropyGradOp>(op);
  if (grad && isMeanLossStep() &&
      isCrossEntropy(module->getAttrOfType<StringAttr>(kLossAttr)))
    checkLossScale(op, grad.getScale().convertToDouble(),
                   operands[1].whole.getNumElements());
  steps.push_back(std::move(found.step));
}

//===----------------------------------------------------------------------===//
// Variables and results
//===----------------------------------------------------------------------===//

/// Returns the layout in which `op` reads or writes a variable.
static LayoutAttr layoutAt(Operation *op, nn::VariableOp variable) {
  return isa<spmd::LoadShardOp, spmd::StoreDirectionOp>(op)
             ? RowShards(variable).getLayout()
             : layoutOf(variable);
}

void PlacementCheck::visitRead(Operation *op, StringRef name) {
  auto variable = symbols.lookup<nn::VariableOp>(name);
  if (!variable)
    return refuse(op, "'" + name + "' is no variable");
  RankedTensorType type = variable.getTensorType();
  LayoutAttr layout = layoutAt(op, variable);
  if (!faultOf(gridAttr, layout, type).empty()) {
    failed = true; // Refused at the variable.
    return;
  }
  Layout lies = read(layout);
  place(op, op->getResult(0), {type, lies, lies});
}

void PlacementCheck::visitUpdate(Operation *op, StringRef name) {
  auto variable = symbols.lookup<nn::VariableOp>(name);
  if (!variable)
    return refuse(op, "'" + name + "' is no variable");
  RankedTensorType type = variable.getTensorType();
  LayoutAttr attr = layoutAt(op, variable);
  const Placement *value = placementOf(op, 0);
  if (!value || !faultOf(gridAttr, attr, type).empty()) {
    failed = true;
    return;
  }
  Layout want = read(attr);
  std::string found = text(value->held);
  steps.push_back(
      {op, false, (op->getName().getStringRef() + " " + name).str(), "", {}});
  llvm::raw_string_ostream(steps.back().how) << op->getAttrDictionary();
  // The gradient of a bf16 parameter is rounded in the schedule phase.
  if (nn::isUpdate(op) && type.getElementType().isBF16())
    type = type.clone(nn::tensorType(op->getOperand(0)).getElementType());
  if (value->whole != type) {
    std::string message;
    llvm::raw_string_ostream(message)
        << "the value is a part of " << value->whole << ", expected one of "
        << type << " for variable '" << name << "'";
    return refuse(op, message);
  }
  if (value->held.isPartial())
    return refuse(op, "the value for variable '" + name +
                          "' is partial, found " + found +
                          "; combine it over these axes first");
  if (!value->held.varying.empty())
    return refuse(op, "the value for variable '" + name +
                          "' is each rank's own, found " + found +
                          ", so that ranks would give the variable different "
                          "values");
  if (!isSame(value->held, want, type) || !isSame(value->good, want, type))
    return refuse(op, "the value for variable '" + name + "' lies as " + found +
                          ", expected the variable's layout " + text(want));
  if (!nn::isUpdate(op))
    return;
  for (StringRef state : nn::updatedStates(op)) {
    auto stateOp = symbols.lookup<nn::VariableOp>(state);
    LayoutAttr stateAttr = layoutOf(stateOp);
    if (!faultOf(gridAttr, stateAttr, type).empty())
      continue; // Refused at the variable.
    if (!isSame(read(stateAttr), want, type))
      refuse(op, "state '" + state + "' lies as " + text(read(stateAttr)) +
                     ", expected the layout of its parameter '" + name + "', " +
                     text(want));
  }
}

void PlacementCheck::visitReturn(Operation *op) {
  for (unsigned i = 0; i < op->getNumOperands(); ++i) {
    auto whole = function.getResultAttrOfType<TypeAttr>(i, spmd::kGlobalAttr);
    auto attr = function.getResultAttrOfType<LayoutAttr>(i, kLayoutAttr);
    const Placement *value = placementOf(op, i);
    auto type = whole ? dyn_cast<RankedTensorType>(whole.getValue())
                      : RankedTensorType();
    if (!value || !type || !attr || !faultOf(gridAttr, attr, type).empty()) {
      failed = true; // Refused elsewhere.
      continue;
    }
    Layout stated = read(attr);
    std::string name = "result " + std::to_string(i);
    if (stated.isPartial())
      refuse(function, name + " is stated to be partial, found " +
                           text(stated) + "; combine it first");
    else if (value->whole != type || !isSame(value->held, stated, type) ||
             !isSame(value->good, stated, type)) {
      std::string message;
      llvm::raw_string_ostream(message)
          << name << " is a part of " << value->whole << " and lies as "
          << text(value->held) << ", but is stated to be one of " << type
          << " as " << text(stated);
      refuse(function, message);
    }
    auto label = function.getResultAttrOfType<StringAttr>(i, nn::kNameAttr);
    if (label && label.getValue() == "loss" && isMeanLossStep())
      checkLoss(op->getOperand(i));
  }
}

/// Whether this is the training step of a loss that partita-append-loss made: a
/// mean over all samples.
bool PlacementCheck::isMeanLossStep() {
  auto loss = module->getAttrOfType<StringAttr>(kLossAttr);
  return loss && isMeanOfAllTerms(loss.getValue()) &&
         (spmd::phaseOf(function) == spmd::Phase::step ||
          spmd::phaseOf(function) == spmd::Phase::accumulate);
}

/// A mean is the sum over all samples divided by their number, on every rank,
/// however many of them the rank has.
void PlacementCheck::checkLossScale(Operation *op, double scale,
                                    int64_t terms) {
  // The scale is a product of numbers of the operation's type.
  Type element = nn::tensorType(op->getResult(0)).getElementType();
  double rounding =
      std::ldexp(4, -cast<FloatType>(element).getFPMantissaWidth());
  terms = inWholeBatch(op, terms);
  double samples = static_cast<double>(terms);
  if (std::abs(scale * samples - 1) > rounding)
    refuse(op, "has scale " + std::to_string(scale) + ", expected 1 / " +
                   Twine(terms) + ", the terms of the mean loss on all ranks");
}

void PlacementCheck::checkLoss(Value loss) {
  Operation *op = loss.getDefiningOp();
  while (op && (isa<spmd::AllReduceOp, nn::AccumulateOp>(op) ||
                isa<spmd::ReshardOp>(op)))
    op = op->getOperand(0).getDefiningOp();
  auto reduce = dyn_cast_or_null<nn::ReduceOp>(op);
  const Placement *terms = reduce ? placementOf(reduce, 0) : nullptr;
  if (!terms || reduce.getKind() != nn::ReduceKind::sum)
    return;
  int64_t count = 1;
  for (int64_t axis : reduce.getAxes())
    count *= terms->whole.getDimSize(axis);
  checkLossScale(reduce, reduce.getScale().convertToDouble(), count);
}

//===----------------------------------------------------------------------===//
// Moves
//===----------------------------------------------------------------------===//

void PlacementCheck::visitAllReduce(spmd::AllReduceOp op) {
  const Placement *value = placementOf(op, 0);
  if (!value)
    return;
  Placement combined = *value;
  std::string call;
  llvm::raw_string_ostream(call)
      << op->getName() << ' ' << stringifyReduction(op.getReduction()) << ' '
      << op.getAxes() << " of " << value->whole << ' '
      << text(simplify(grid, value->held, sizesOf(value->whole)));
  collectives.push_back({op, call});

  if (!isSame(value->held, value->good, value->whole))
    return refuse(op, "the value holds rows that lack what other ranks add to "
                      "them, found " +
                          text(value->held) + "; cut them off first");
  for (auto name : op.getAxes().getAsRange<StringAttr>()) {
    int axis = gridAttr.findAxis(name.getValue());
    if (grid.sizes[axis] == 1)
      continue;
    if (!llvm::is_contained(combined.held.partial, axis))
      return refuse(op, "the value is combined over axis '" + name.getValue() +
                            "', over which it is not partial, found " +
                            text(value->held) +
                            "; it would be counted once per rank");
    if (combineNamed(stringifyReduction(op.getReduction())) !=
        value->held.combine)
      return refuse(op, "the value is combined by " +
                            stringifyReduction(op.getReduction()) +
                            ", but its parts are not, found " +
                            text(value->held));
    llvm::erase(combined.held.partial, axis);
  }
  if (combined.held.partial.empty())
    combined.held.combine = Combine::none;
  combined.good = combined.held;
  place(op, op.getY(), combined);
}

void PlacementCheck::visitMessage(Operation *op) {
  auto reshard = op->getAttrOfType<spmd::ReshardAttr>("reshard");
  if (!reshard)
    return refuse(op, "a message needs the layouts of both its ends");
  RankedTensorType type = reshard.getGlobal();
  for (LayoutAttr attr : {reshard.getFrom(), reshard.getTo()}) {
    if (std::string wrong = faultOf(gridAttr, attr, type); !wrong.empty())
      return refuse(op, wrong);
    if (attr.isPartial() || !isTiling(grid, read(attr), sizesOf(type)))
      return refuse(op, "a message needs complete values in shards that cover "
                        "them once, found " +
                            text(read(attr)));
  }
  llvm::raw_string_ostream(steps.emplace_back(Step{op}).made)
      << op->getName() << op->getAttrDictionary();
  if (auto receive = dyn_cast<spmd::ReceiveOp>(op)) {
    Layout to = read(reshard.getTo());
    return place(op, receive, {type, to, to});
  }
  const Placement *value = placementOf(op, 0);
  Layout from = read(reshard.getFrom());
  if (value && (value->whole != type || !isSame(value->held, from, type) ||
                !isSame(value->good, from, type)))
    refuse(op, "sends a value from " + text(from) + ", but it lies as " +
                   text(value->held));
}

bool PlacementCheck::checkSources(Operation *op, const Placement &from,
                                  const Layout &to, ArrayRef<int> axes) {
  for (size_t d = 0; d < to.dims.size(); ++d) {
    const DimCut &cut = from.held.dims[d];
    // With all parts of the dimension in the group, all elements are.
    if (llvm::all_of(cut.axes, [&](int axis) {
          return llvm::is_contained(axes, axis) || grid.sizes[axis] == 1;
        }))
      continue;
    int64_t size = from.whole.getDimSize(d);
    std::vector<Range> have = rangesOf(grid, cut, size);
    std::vector<Range> want = rangesOf(grid, to.dims[d], size);
    // Ranks communicate if they agree on the other axes, so these number the
    // groups.
    std::vector<int> others = cut.axes;
    llvm::erase_if(others,
                   [&](int axis) { return llvm::is_contained(axes, axis); });
    std::vector<std::vector<Range>> heldByGroup(grid.partsOf(others));
    for (auto [part, range] : llvm::enumerate(have)) {
      int64_t rest = static_cast<int64_t>(part), group = 0, stride = 1;
      for (int axis : llvm::reverse(cut.axes)) {
        if (llvm::is_contained(others, axis)) {
          group += rest % grid.sizes[axis] * stride;
          stride *= grid.sizes[axis];
        }
        rest /= grid.sizes[axis];
      }
      heldByGroup[group].push_back(range);
    }
    Sizes sizes = sizesOf(from.whole);
    for (int64_t rank : ranks) {
      if (isEmpty(dist::boxOf(grid, to, sizes, rank)))
        continue;
      Range target = want[grid.partOf(rank, to.dims[d].axes)];
      int64_t reached = 0;
      for (Range range : heldByGroup[grid.partOf(rank, others)])
        reached += intersect(range, target).size();
      if (reached == target.size())
        continue;
      refuse(op, "rank " + Twine(rank) + " needs " + rangeText(target) +
                     " of dimension " + Twine(d) +
                     ", but the ranks it communicates with hold " +
                     Twine(reached) + " of these " + Twine(target.size()) +
                     ", found " + text(from.held));
      return false;
    }
  }
  return true;
}

void PlacementCheck::visitMove(Operation *op) {
  const Placement *value = placementOf(op, 0);
  auto move = cast<spmd::ReshardOp>(op);
  LayoutAttr fromAttr = move.getFrom(), toAttr = move.getTo();
  RankedTensorType whole = move.getGlobalType();
  if (!isa<spmd::SliceOp>(op)) {
    std::string call;
    llvm::raw_string_ostream(call)
        << op->getName() << ' ' << op->getAttrDictionary();
    collectives.push_back({op, call});
  }
  RankedTensorType type = value->whole;
  if (whole != type) {
    std::string message;
    llvm::raw_string_ostream(message)
        << "moves a part of " << whole << ", but the value is one of " << type;
    return refuse(op, message);
  }
  for (LayoutAttr attr : {fromAttr, toAttr})
    if (std::string wrong = faultOf(gridAttr, attr, type); !wrong.empty())
      return refuse(op, wrong);
  Layout from = read(fromAttr), to = read(toAttr);
  if (!isSame(value->held, from, type))
    return refuse(op, "moves a value from " + text(from) + ", but it lies as " +
                          text(value->held));
  bool isSlice = isa<spmd::SliceOp>(op);
  if (!isSlice && !isSame(value->held, value->good, type))
    return refuse(op, "the value holds rows that lack what other ranks add to "
                      "them, found " +
                          text(value->held) + "; cut them off first");
  std::vector<int> axes = gridAttr.findAxes(move.getAxes());
  // What the numbers mean.
  Layout means = from;
  if (isa<spmd::ReduceScatterOp>(op)) {
    for (int axis : axes)
      llvm::erase(means.partial, axis);
    if (means.partial.empty())
      means.combine = Combine::none;
  }
  if (to.partial != means.partial || to.combine != means.combine ||
      to.varying != means.varying)
    return refuse(op, "makes " + text(to) + " of " + text(from) +
                          "; a move leaves values partial or each rank's own "
                          "as they were, but for what it combines");
  // Where they are: everything comes from somewhere.
  Sizes sizes = sizesOf(type);
  if (isSlice || isa<spmd::ReduceScatterOp>(op))
    for (int64_t rank : ranks) {
      Box have = dist::boxOf(grid, value->good, sizes, rank);
      Box want = dist::boxOf(grid, to, sizes, rank);
      for (size_t d = 0; d < sizes.size() && !isEmpty(want); ++d)
        if (!have[d].contains(want[d]))
          return refuse(op, "rank " + Twine(rank) + " is to keep " +
                                rangeText(want[d]) + " of dimension " +
                                Twine(d) + ", but has " + rangeText(have[d]) +
                                " of it");
    }
  if (!isSlice && !isTiling(grid, from, sizes))
    return refuse(op, "begins with parts that overlap or leave gaps, found " +
                          text(from));
  bool makesTiles =
      isa<spmd::AllGatherOp, spmd::ReduceScatterOp, spmd::AllToAllOp>(op);
  if (makesTiles && !isTiling(grid, to, sizes))
    return refuse(op,
                  "makes parts that overlap or leave gaps, found " + text(to));
  if (!isSlice && !isa<spmd::ReduceScatterOp>(op) &&
      !checkSources(op, *value, to, axes))
    return;
  place(op, op->getResult(0), {type, to, to});
}

//===----------------------------------------------------------------------===//
// Empty parts
//===----------------------------------------------------------------------===//

void PlacementCheck::visitStandIn(Operation *op) {
  auto says = op->getAttrOfType<DictionaryAttr>(spmd::kStandsForAttr);
  auto name = says ? says.getAs<StringAttr>("op") : StringAttr();
  if (!name)
    return refuse(op, "spmd.stands_for names no operation");
  auto of = says.getAs<TypeAttr>("of");
  auto attr = says.getAs<LayoutAttr>("layout");
  auto number = says.getAs<IntegerAttr>("result");
  // It only prepares what stands in: nobody else may use it.
  if (!of && !attr && !number) {
    for (Operation *user : op->getUsers())
      if (!user->hasAttr(spmd::kStandsForAttr))
        refuse(op, "stands for nothing that others can use");
    return;
  }
  auto type =
      of ? dyn_cast<RankedTensorType>(of.getValue()) : RankedTensorType();
  if (!type || !type.hasStaticShape() || !attr || !number ||
      number.getInt() < 0)
    return refuse(op, "spmd.stands_for needs a whole type, a layout and the "
                      "number of the result");
  if (std::string wrong = faultOf(gridAttr, attr, type); !wrong.empty())
    return refuse(op, wrong);
  Layout lies = read(attr);
  // A value with elements is one that changes nothing, or the bias that a
  // convolution adds to windows of padding.
  if (nn::tensorType(op->getResult(0)).getNumElements() > 0) {
    auto constant = dyn_cast<nn::ConstantOp>(op);
    auto value = constant ? dyn_cast<DenseElementsAttr>(constant.getValue())
                          : DenseElementsAttr();
    bool isBias = isa<nn::BroadcastOp>(op) &&
                  name.getValue() == nn::ConvOp::getOperationName();
    bool isNeutral = value && value.isSplat();
    if (isNeutral) {
      auto real = dyn_cast<FloatAttr>(value.getSplatValue<Attribute>());
      double x = real ? real.getValueAsDouble() : 0;
      switch (lies.combine) {
      case Combine::none:
      case Combine::sum:
        isNeutral = real ? x == 0 : value.getSplatValue<APInt>().isZero();
        break;
      case Combine::prod:
        isNeutral = real ? x == 1 : value.getSplatValue<APInt>().isOne();
        break;
      case Combine::max:
        isNeutral = real ? std::isinf(x) && x < 0
                         : value.getSplatValue<APInt>().isMinSignedValue();
        break;
      case Combine::min:
        isNeutral = real ? std::isinf(x) && x > 0
                         : value.getSplatValue<APInt>().isMaxSignedValue();
        break;
      }
    }
    if (!isBias && !isNeutral)
      return refuse(op, "stands for the empty part of " + name.getValue() +
                            ", but would change what others add to it, found " +
                            text(lies));
  }
  place(op, op->getResult(0), {type, lies, lies});
  std::string made;
  llvm::raw_string_ostream(made)
      << ' ' << type << ' ' << text(simplify(grid, lies, sizesOf(type)));
  if (number.getInt() == 0)
    steps.push_back({op, true, name.getValue().str(), "", {}});
  if (steps.empty() || !steps.back().standsIn)
    return refuse(op, "stands for a result without the ones before it");
  steps.back().made += made;
}
