//===- Muon.cpp - The direction of Muon -----------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// This follows torch.optim's form of Jordan et al., 2024. The momentum lies
// where ranks update. The Newton-Schulz steps need whole matrices, so equal
// ones are stacked and the stack is split. Partitioning makes an all-to-all of
// that where matrices are sharded, and a slice where they are replicated.
//
//===----------------------------------------------------------------------===//

#include "dialects/Dist/IR/Pipeline.h"
#include "dialects/Dist/IR/Shards.h"
#include "dialects/Dist/Machine/MachineAttribute.h"
#include "dialects/Dist/Machine/RankDevices.h"
#include "passes/Directions/DirectionBuilder.h"
#include "passes/Schedule/Overlap.h"
#include <cmath>

using namespace mlir;

namespace partita {
namespace {

/// Builds the directions of parameters that `mayShareStack`.
class MuonStacks {
public:
  MuonStacks(DirectionBuilder &b, const Directed &first);

  /// Makes stacks of about so many `elements`, with a matrix for each rank.
  void build(ArrayRef<Directed> all, int64_t elements);

private:
  bool hasUnequalDevices() const;
  bool isRepeatingFaster(int64_t matrices) const;
  dist::DimCut cutOfStack(int64_t matrices) const;
  Value advanceMomentum(const Directed &directed);
  Value product(Value x, Value y, bool transposesX = false,
                bool transposesY = false);
  Value orthogonalize(Value stack);
  void buildStack(ArrayRef<Directed> members);

  DirectionBuilder &b;
  const Directed &first;
  nn::VariableOp parameter = first.parameter;
  ModuleOp module = parameter->getParentOfType<ModuleOp>();
  /// A parameter consists of `count` matrices of this size.
  int64_t count = 1, rows = 1, columns = 1;
  StringRef precision;
  /// Matmuls read the first type. The momentum travels in the second, since it
  /// may be too small for fp16.
  Type factorType, momentumType;
};

} // namespace

MuonStacks::MuonStacks(DirectionBuilder &b, const Directed &first)
    : b(b), first(first) {
  ArrayRef<int64_t> shape = nn::savedShapeOf(parameter);
  count = std::max<int64_t>(1, spmd::numberOf(parameter, kHiddenMatricesAttr));
  rows = shape[count > 1 ? 1 : 0];
  columns = ShapedType::getNumElements(shape) / count / rows;
  if (auto given = module->getAttrOfType<StringAttr>(kPrecisionAttr))
    precision = given;
  Builder types(module);
  momentumType = precision == "bf16" ? types.getBF16Type() : types.getF32Type();
  factorType = precision == "fp16" ? types.getF16Type() : momentumType;
}

/// Such devices round differently, so that their replicas would drift apart if
/// each computed a direction for itself.
bool MuonStacks::hasUnequalDevices() const {
  std::optional<cost::Machine> machine = cost::figuresOf(module);
  return machine &&
         llvm::any_of(machine->groups, [&](const cost::DeviceGroup &each) {
           return each.kind.name != machine->groups.front().kind.name;
         });
}

/// Compares the arithmetic of matrices with the time in which they arrive.
bool MuonStacks::isRepeatingFaster(int64_t matrices) const {
  Speeds speeds = speedsOnMachine(module, /*rank=*/0);
  auto [small, large] = std::minmax(rows, columns);
  auto type = RankedTensorType::get({matrices, small, large}, factorType);
  Block scratch;
  Value x = scratch.addArgument(type, module->getLoc());
  OpBuilder builder(module->getContext());
  builder.setInsertionPointToEnd(&scratch);
  auto gram =
      builder.create<nn::MatmulOp>(x.getLoc(), x, x, /*transposeA=*/false,
                                   /*transposeB=*/true, APFloat(1.0));
  gram.setTf32(precision == "tf32");
  double products = first["ns_steps"] * (2 + double(small) / double(large));
  return products * speeds.computeSeconds(gram) <
         speeds.link.message(double(nn::byteSize(type)));
}

dist::DimCut MuonStacks::cutOfStack(int64_t matrices) const {
  dist::DimCut cut;
  // The stages of a tied weight must round alike, whatever their widths.
  if (dist::holdersOf(parameter).size() > 1)
    return cut;
  for (const dist::DimCut &dim : dist::toLayout(b.grid, first.layout).dims)
    llvm::append_range(cut.axes, dim.axes);
  if (hasUnequalDevices() || !isRepeatingFaster(matrices))
    for (StringAttr name : dist::replicatingAxes(parameter))
      if (int axis = b.grid.findAxis(name); !llvm::is_contained(cut.axes, axis))
        cut.axes.push_back(axis);
  return cut;
}

Value MuonStacks::advanceMomentum(const Directed &directed) {
  Value beta = directed[nn::kSchedule.name] == 0
                   ? b.number(directed["momentum"])
                   : b.scalarOf(directed, spmd::StepScalarOp::kMomentum,
                                directed["momentum"]);
  Value gradient = b.gradientOf(directed);
  Value old = b.readState(directed, "momentum_buffer", gradient,
                          nn::savedShapeOf(parameter));
  Value next = b.lerp(gradient, old, beta);
  Value update = b.convert(
      directed["no_nesterov"] != 0 ? next : b.lerp(gradient, next, beta),
      momentumType);
  b.writeState(old, next);
  return update;
}

/// The result is f32, so that it is rounded only with what is added to it.
Value MuonStacks::product(Value x, Value y, bool transposesX,
                          bool transposesY) {
  return b.make<nn::MatmulOp>(x, y, /*bias=*/Value(), transposesX, transposesY,
                              /*relu=*/false, APFloat(1.0),
                              /*wide=*/!factorType.isF32(), /*sum_batch=*/false,
                              /*tf32=*/precision == "tf32");
}

Value MuonStacks::orthogonalize(Value stack) {
  auto narrow = [&](Value x) { return b.convert(x, factorType); };
  Value x = b.widen(stack);
  Value squares = b.mul(b.mean(b.mul(x, x), 1, 3), double(rows * columns));
  x = narrow(b.div(x, b.atLeast(b.sqrt(squares), first["ns_eps"])));
  // The Gram matrix is that of the shorter side.
  bool isTall = rows > columns;
  for (int step = 0; step < int(first["ns_steps"]); ++step) {
    Value gram = narrow(product(x, x, isTall, !isTall));
    Value square = b.mul(product(gram, gram), first["ns_c"]);
    Value factor = narrow(b.add(square, b.mul(b.widen(gram), first["ns_b"])));
    Value change = isTall ? product(x, factor) : product(factor, x);
    x = narrow(b.add(change, b.mul(b.widen(x), first["ns_a"])));
  }
  return x;
}

void MuonStacks::buildStack(ArrayRef<Directed> members) {
  auto size = int64_t(members.size());
  std::string name =
      "muon of " + nn::VariableOp(members[0].parameter).getSymName().str();
  b.setLayer(size > 1 ? name + " and " + std::to_string(size - 1) + " more"
                      : name);
  ArrayRef<int64_t> stored = parameter.getTensorType().getShape();
  SmallVector<int64_t> shape(stored);
  if (count == 1)
    shape.insert(shape.begin(), 1);
  SmallVector<Value> updates;
  for (const Directed &each : members)
    updates.push_back(b.reshape(advanceMomentum(each), shape));
  Value stack =
      size == 1 ? updates[0] : b.make<nn::ConcatOp>(updates, /*axis=*/0);

  // To wait for the one rank that has a single matrix would gain nothing.
  int64_t matrices = size * count;
  dist::DimCut whole, cut = cutOfStack(matrices);
  Value x = orthogonalize(
      b.reshape(stack, {matrices, rows, columns},
                dist::Cuts{matrices > 1 ? cut : whole, whole, whole}));
  if (matrices == 1 && hasUnequalDevices())
    x = b.reshape(x, nn::shapeOf(x), dist::Cuts{whole, cut, whole});
  x = b.reshape(x, nn::shapeOf(stack));
  x = b.reshape(x, nn::shapeOf(stack), b.cutsOf(stack));

  SmallVector<int64_t> starts(shape.size(), 0), steps(shape.size(), 1);
  for (const Directed &each : members) {
    Value own = size == 1 ? x : b.make<nn::SliceOp>(x, starts, shape, steps);
    starts[0] += count;
    // An orthogonal matrix has an RMS of 1 over the root of its longer side.
    double scale =
        each["update_rms"] > 0
            ? each["update_rms"] * std::sqrt(double(std::max(rows, columns)))
            : std::sqrt(std::max(1.0, double(rows) / double(columns)));
    b.storeDirection(each, b.mul(b.widen(b.reshape(own, stored)), scale));
  }
}

void MuonStacks::build(ArrayRef<Directed> all, int64_t elements) {
  auto ranks =
      dist::toGrid(b.grid).partsOf(cutOfStack(int64_t(all.size())).axes);
  auto size =
      size_t(std::max<int64_t>(1, elements / (rows * columns * ranks)) * ranks);
  // Experts are a stack already.
  if (count > 1)
    size = 1;
  for (size_t begin = 0; begin < all.size(); begin += size)
    buildStack(all.drop_front(begin).take_front(size));
}

static bool mayShareStack(const Directed &a, const Directed &b) {
  auto factsOf = [](const Directed &each) {
    nn::VariableOp parameter = each.parameter;
    return std::tuple(parameter.getType(), nn::savedShapeOf(parameter),
                      each.layout,
                      spmd::numberOf(parameter, kHiddenMatricesAttr) > 1,
                      parameter->getAttr(dist::kHeldByAttr), each["ns_steps"],
                      each["ns_a"], each["ns_b"], each["ns_c"], each["ns_eps"]);
  };
  return factsOf(a) == factsOf(b);
}

void buildMuon(DirectionBuilder &b, ArrayRef<Directed> matrices) {
  // Larger stacks take fewer launches, and more memory.
  constexpr int64_t kStacks = 16, kLeastElements = 1 << 20;
  std::vector<std::vector<Directed>> kinds;
  int64_t elements = 0;
  for (const Directed &each : matrices) {
    auto kind = llvm::find_if(kinds, [&](ArrayRef<Directed> known) {
      return mayShareStack(known[0], each);
    });
    (kind == kinds.end() ? kinds.emplace_back() : *kind).push_back(each);
    elements += ShapedType::getNumElements(nn::savedShapeOf(each.parameter));
  }
  for (ArrayRef<Directed> kind : kinds)
    MuonStacks(b, kind[0])
        .build(kind, std::max(kLeastElements, elements / kStacks));
}

} // namespace partita
