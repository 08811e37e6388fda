//===- StepGraph.cpp - A training step as the planner sees it -------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// StepGraph.h has the terms and an example. StepReader::read lists the steps:
// copy the operations, match gradients with their forward operations, find the
// anchors and parameters, and tie repeated anchors into decisions.
//
//===----------------------------------------------------------------------===//

#include "passes/Plan/Cost/StepGraph.h"
#include "dialects/Dist/Interfaces/Downcasts.h"
#include "dialects/Dist/Interfaces/PartialSums.h"
#include "dialects/Dist/Interfaces/SyncMethods.h"
#include "dialects/NN/IR/Experts.h"
#include "dialects/NN/IR/Recomputed.h"
#include "dialects/NN/IR/Updates.h"
#include "mlir/Dialect/Func/IR/FuncOps.h"
#include "passes/Fuse/RowLoop.h"
#include "passes/Plan/Apply/ExpertSums.h"
#include "passes/Plan/Apply/NormGroups.h"
#include "passes/Plan/Apply/SequenceParallel.h"
#include "passes/Plan/Apply/Shorthand.h"
#include "passes/Plan/Request/LayerSplits.h"
#include "passes/Simplify/Rewrites.h"
#include "llvm/ADT/DenseMap.h"
#include "llvm/ADT/Hashing.h"
#include "llvm/ADT/MapVector.h"
#include "llvm/ADT/SetVector.h"
#include "llvm/ADT/StringSet.h"
#include <map>

using namespace mlir;

namespace partita::planner {

namespace {

/// The rounds of colour refinement. Two anchors become one decision if all
/// anchors within this many steps of them match.
constexpr int kTieDistance = 3;

/// True if `op` is an anchor by its kind. findAnchors adds the *joins*:
/// point-wise operations that combine the results of several anchors.
bool isAnchorByKind(mlir::Operation *op) {
  // A remap that enlarges its input this much needs a split of its own, since
  // the input may be too small to be sharded.
  constexpr int64_t kLargeScale = 8;
  if (auto remap = dyn_cast<nn::RemapOp>(op))
    return remap.getType().getNumElements() >=
               kLargeScale *
                   nn::tensorType(op->getOperand(0)).getNumElements() &&
           llvm::none_of(op->getUsers(), llvm::IsaPred<nn::RemapOp>);
  // A look-up in a short vector, as of class weights, follows its indices.
  if (auto gather = dyn_cast<nn::GatherOp>(op);
      gather && nn::shapeOf(gather.getTable()).size() == 1)
    return nn::shapeOf(gather.getTable())[0] >=
           gather.getType().getNumElements();
  // `restoresSignal` is true of an inverse Fourier transform from a truncated
  // spectrum. In the forward pass, nn.conv_input_grad is a transposed
  // convolution. A local batch norm must not follow its operand, since its
  // split decides its result.
  return plan::restoresSignal(op) || plan::isLocalNorm(op) ||
         isa<nn::ConvOp, nn::ConvInputGradOp, nn::MatmulOp, nn::AttentionOp,
             nn::LinearAttentionOp, nn::GatherOp, nn::RoutedMatmulOp>(op);
}

class StepReader {
public:
  explicit StepReader(func::FuncOp step)
      : step(step), batches(step), sentInBf16(dist::valuesSentInBf16(step)),
        readersOfExperts(plan::findReadersOfExpertSums(step)) {
    for (mlir::Operation &op : step.front())
      if (nn::isUpdate(&op))
        trained.insert(nn::updatedVariable(&op));
  }

  StepGraph read(bool ties, const llvm::StringMap<plan::SplitItems> &pinned) {
    graph.batch = nn::batchOf(step).value_or(0);
    for (BlockArgument argument : step.getArguments())
      add(argument);
    for (mlir::Operation &op : step.front().without_terminator())
      visit(&op);
    linkGradients();
    findFusion();
    findAnchors();
    findRoles();
    findParameters();
    findFrozen();
    tie(ties, pinned);
    findLoopsOfRoles();
    findGuides();
    graph.sources = std::move(sources);
    return std::move(graph);
  }

private:
  /// Adds a tensor for `value`, and returns its index. `batchDim` is used only
  /// if nn::BatchFactors does not know where the samples are.
  int add(Value value, int batchDim = -1) {
    Tensor tensor;
    tensor.batchDim = batchDim;
    tensor.shape = cost::tensorShapeOf(value);
    if (std::optional<nn::Factor> samples = batches.of(value))
      tensor.batchDim = samples->dim;
    bool isHalved = sentInBf16.contains(value);
    tensor.wireShare = isHalved ? 0.5 : 1;
    tensor.isScatteredInHalves = !isHalved && dist::isScatteredInHalves(value);
    tensor.shapeNumber =
        shapes
            .try_emplace({value.getType(), tensor.batchDim, isHalved,
                          tensor.isScatteredInHalves},
                         int(shapes.size()))
            .first->second;
    numbers[value] = int(graph.tensors.size());
    graph.tensors.push_back(std::move(tensor));
    return int(graph.tensors.size()) - 1;
  }

  int variableOf(StringRef name) {
    return variables.try_emplace(name.str(), int(variables.size()))
        .first->second;
  }

  void visit(mlir::Operation *op) {
    ++graph.numOperations;
    if (nn::isUpdate(op)) {
      updates.push_back(op);
      use(numbers.lookup(op->getOperand(0)), -1);
      return;
    }
    if (auto read = dyn_cast<nn::ReadOp>(op)) {
      graph.tensors[add(read.getValue())].variable =
          variableOf(read.getVariable());
      return;
    }
    auto partitionable = dyn_cast<nn::PartitionableOp>(op);
    if (!partitionable) {
      for (Value operand : op->getOperands())
        use(numbers.lookup(operand), -1);
      for (Value result : op->getResults())
        add(result);
      return;
    }
    Operation made;
    int index = int(graph.operations.size());
    made.isForward = nn::isForward(op);
    made.layer = plan::layerName(op->getLoc());
    made.signature = signatureOf(op, partitionable);
    if (auto source = sourcesOfRows.find(op); source != sourcesOfRows.end())
      made.rowsOf = source->second;
    bool isGenerated = true;
    for (Value operand : op->getOperands()) {
      int tensor = numbers.lookup(operand);
      made.operands.push_back(tensor);
      isGenerated &= graph.tensors[tensor].isGenerated;
      use(tensor, index);
      if (!made.isForward && isMadeForward(tensor))
        graph.tensors[tensor].isSaved = true;
    }
    const Signature &signature = graph.signatures[made.signature];
    for (auto [result, map] :
         llvm::zip(op->getResults(), signature.space->results)) {
      // nn::BatchFactors follows only the first result of an operation. Others,
      // such as attention's gradients of keys and values, get their batch
      // dimension from the iteration space.
      int batchDim = -1;
      for (auto [dim, index] : llvm::enumerate(map))
        if (!made.isForward && !isGenerated && index.dim >= 0 &&
            index.dim == signature.sampleLoop)
          batchDim = int(dim);
      int tensor = add(result, batchDim);
      graph.tensors[tensor].producer = index;
      graph.tensors[tensor].isGenerated =
          isGenerated && op->getNumResults() == 1;
      made.results.push_back(tensor);
    }
    sources.push_back(op);
    graph.operations.push_back(std::move(made));
  }

  /// True for an input of the step, and for a result of the forward pass that
  /// is not computed from constants alone.
  bool isMadeForward(int tensor) const {
    int producer = graph.tensors[tensor].producer;
    return producer >= 0 ? graph.operations[producer].isForward &&
                               !graph.tensors[tensor].isGenerated
                         : graph.tensors[tensor].variable < 0;
  }

  void use(int tensor, int user) {
    Tensor &used = graph.tensors[tensor];
    used.user = used.numUsers++ == 0 ? user : -1;
  }

  /// Returns the index of the signature of `op`, and adds the signature if it
  /// is new.
  int signatureOf(mlir::Operation *op, nn::PartitionableOp partitionable) {
    SmallVector<const void *, 8> key = {op->getName().getAsOpaquePointer()};
    // An operation costs the same in the forward and in the backward pass.
    for (NamedAttribute each : op->getAttrDictionary())
      if (each.getName() != nn::kPassAttr)
        key.append({each.getName().getAsOpaquePointer(),
                    each.getValue().getAsOpaquePointer()});
    for (Type type : op->getOperandTypes())
      key.push_back(type.getAsOpaquePointer());
    key.push_back(nullptr);
    for (Type type : op->getResultTypes())
      key.push_back(type.getAsOpaquePointer());
    // The cast of a trained weight to 16 bits is *hoisted*: the weight's update
    // will write a 16-bit copy, and the cast then costs nothing.
    nn::ReadOp weight = dist::weightCastBy(op);
    bool isHoisted = weight && trained.contains(weight.getVariable());
    if (isHoisted)
      copied.insert(weight.getVariable());
    // If experts are sharded, a routed matmul gives a partial sum. But if only
    // row-wise operations and routed matmuls read it, each rank can keep its
    // own experts' rows, and partita-keep-expert-rows drops the reduction.
    SmallVector<mlir::Operation *> readers;
    auto routed = dyn_cast<nn::RoutedMatmulOp>(op);
    bool keepsRows = routed && nn::collectReadersOfRows(routed, readers);
    if (keepsRows)
      for (mlir::Operation *reader : readers)
        if (!nn::isRouted(reader))
          sourcesOfRows.try_emplace(reader, int(graph.operations.size()));
    // The flags are encoded as a binary number, and that many nulls end the
    // key. `isHoisted` and `keepsRows` never apply to the same kind of
    // operation, so they share the lowest bit.
    if (isHoisted || keepsRows)
      key.push_back(nullptr);
    const bool readsExpertSum = readersOfExperts.contains(op);
    const std::optional<RowLoop> loop = RowLoop::of(op);
    const bool joinsLoops = loop && loop->hasUsualWidth();
    key.append(2 * int(readsExpertSum) + 4 * int(joinsLoops), nullptr);
    auto [it, isNew] = signatures.try_emplace(
        std::vector<const void *>(key.begin(), key.end()),
        int(graph.signatures.size()));
    if (!isNew)
      return it->second;
    Signature made;
    made.kernel = op->getName().getStringRef().str();
    nn::IterationSpace space = partitionable.getIterationSpace();
    if (keepsRows)
      space.dims[space.find(nn::kExpertDim)].kind = nn::DimKind::parallel;
    plan::assignBatchRole(space, batches.inLoopsOf(op));
    made.space = std::make_shared<const nn::IterationSpace>(std::move(space));
    findSampleLoop(op, made);
    for (Value operand : op->getOperands())
      made.operands.push_back(cost::tensorShapeOf(operand));
    for (const nn::TensorMap &map : made.space->operands)
      made.hasHalo.push_back(llvm::any_of(map, [](const nn::DimMap &dim) {
        return dim.dim >= 0 && haloRows(dim) > 0;
      }));
    for (Value result : op->getResults())
      made.results.push_back(cost::tensorShapeOf(result));
    made.attributes = op->getAttrDictionary();
    made.isPointwise = isa<nn::PointwiseOpInterface>(op);
    made.joinsLoops = joinsLoops;
    made.readsExpertSum = readsExpertSum;
    made.follows = plan::followsOperands(op);
    made.isSilent =
        isHoisted || isa<nn::ReshapeOp, nn::ConstantOp, nn::BroadcastOp>(op);
    made.decodes = nn::isDecoded(op);
    made.isLinear = dist::isLinear(op);
    graph.signatures.push_back(std::move(made));
    return it->second;
  }

  /// Finds the iteration dimension that runs over the samples. The gradient of
  /// a weight sums over them, so there only the operands show it.
  void findSampleLoop(mlir::Operation *op, Signature &made) const {
    std::optional<nn::Factor> samples = batches.inLoopsOf(op);
    if (!samples)
      samples = batches.inSummedLoopsOf(op);
    if (samples) {
      made.sampleLoop = samples->dim;
      made.hasSamplesFirst = samples->outer == 1;
      return;
    }
    for (auto [operand, map] :
         llvm::zip(op->getOperands(), made.space->operands))
      if (int dim = graph.tensors[numbers.lookup(operand)].batchDim;
          dim >= 0 && made.sampleLoop < 0)
        made.sampleLoop = map[dim].dim;
  }

  //===--------------------------------------------------------------------===//
  // Gradients
  //===--------------------------------------------------------------------===//

  /// Links each gradient operation to its forward operation.
  void linkGradients() {
    plan::GradientForwards forwards;
    llvm::DenseMap<mlir::Operation *, int> indices;
    for (auto [i, op] : llvm::enumerate(sources))
      indices[op] = int(i);
    for (auto [i, op] : llvm::enumerate(sources)) {
      std::optional<plan::GradientForwards::Match> match = forwards.find(op);
      forwards.note(op);
      if (!match)
        continue;
      ForwardLink &link = graph.operations[i].forwardLink;
      link.forward = indices.lookup(match->forward);
      link.dims.assign(match->dims.begin(), match->dims.end());
    }
  }

  void findFusion() {
    auto isPointwise = [&](int operation) {
      return operation >= 0 &&
             graph.signatures[graph.operations[operation].signature]
                 .isPointwise;
    };
    for (auto [i, operation] : llvm::enumerate(graph.operations)) {
      if (!isPointwise(int(i)))
        continue;
      for (auto [k, operand] : llvm::enumerate(operation.operands)) {
        const Tensor &tensor = graph.tensors[operand];
        if (isPointwise(tensor.producer) && tensor.user == int(i))
          operation.fused |= 1u << k;
      }
      if (isPointwise(graph.tensors[operation.results[0]].user))
        operation.fused |= 1u << operation.operands.size();
    }
  }

  //===--------------------------------------------------------------------===//
  // Anchors
  //===--------------------------------------------------------------------===//

  /// Finds the anchors. To recognize joins, it tracks for each forward tensor
  /// the nearest anchors that it is computed from.
  void findAnchors() {
    std::vector<SmallVector<int, 2>> origins(graph.tensors.size());
    auto sizeOf = [&](const Operation &operation) {
      return graph.tensors[operation.results[0]].shape.elements();
    };
    llvm::StringMap<double> largest;
    for (const Operation &operation : graph.operations)
      if (operation.isForward)
        for (int tensor :
             llvm::concat<const int>(operation.operands, operation.results))
          largest[operation.layer] = std::max(
              largest[operation.layer], graph.tensors[tensor].shape.elements());
    for (auto [i, operation] : llvm::enumerate(graph.operations)) {
      if (!operation.isForward)
        continue;
      SmallVector<int, 2> from;
      for (int operand : operation.operands)
        for (int origin : origins[operand])
          if (!llvm::is_contained(from, origin))
            from.push_back(origin);
      // A plan gives a whole layer the split of its anchor. So a join must be
      // as large as any tensor of its layer, which excludes a norm's statistics
      // and the terms of a loss.
      bool isJoin = from.size() > 1 && hasTwoLargeOperands(operation) &&
                    graph.signatures[operation.signature].isPointwise &&
                    sizeOf(operation) >= largest.lookup(operation.layer);
      // A plan refers to anchors by their layers' names. So an anchor cannot be
      // computed from constants alone, or be an unnamed operation that the
      // compiler has added, such as the count of the whole batch's labels.
      bool isGenerated = graph.tensors[operation.results[0]].isGenerated;
      bool isUnnamed = isa<UnknownLoc>(sources[i]->getLoc());
      if (operation.forwardLink.forward >= 0) {
        from = {graph.operations[operation.forwardLink.forward].anchor};
      } else if (!isUnnamed &&
                 ((isAnchorByKind(sources[i]) && !isGenerated) || isJoin)) {
        operation.anchor = int(graph.anchors.size());
        Anchor anchor;
        anchor.operation = int(i);
        anchor.layer = operation.layer;
        graph.anchors.push_back(std::move(anchor));
        before.emplace_back(from.begin(), from.end());
        from = {operation.anchor};
      }
      for (int result : operation.results)
        origins[result] = from;
    }
  }

  /// Fills `graph.losses`. Then notes, for each anchor and loss, the iteration
  /// dimensions that data, tensor and domain parallelism shard.
  void findLoopsOfRoles() {
    graph.shorthand = std::make_shared<const plan::Shorthand>(step);
    const plan::ModelLoops &loops = graph.shorthand->modelLoops;
    const plan::DomainLoops &rows = graph.shorthand->domainLoops;
    for (auto [i, operation] : llvm::enumerate(graph.operations))
      if (operation.anchor < 0 && loops.contains(sources[i]) &&
          isa<nn::CrossEntropyOp, nn::LogSoftmaxOp>(sources[i]) &&
          !operation.layer.empty())
        graph.losses.push_back({int(i), operation.layer});
    for (Anchor &anchor : llvm::concat<Anchor>(graph.anchors, graph.losses)) {
      mlir::Operation *op = sources[anchor.operation];
      anchor.batch = batches.inLoopsOf(op);
      if (auto loop = loops.find(op); loop != loops.end())
        anchor.modelLoop = loop->second.dim;
      if (auto loop = rows.find(op); loop != rows.end())
        anchor.domainLoop = loop->second;
    }
  }

  /// Sets Operation::guide, and the loop over positions of each residual sum.
  void findGuides() {
    plan::ResidualStream residual(step);
    llvm::DenseMap<mlir::Operation *, int> anchors;
    for (auto [i, anchor] : llvm::enumerate(graph.anchors))
      anchors[sources[anchor.operation]] = int(i);
    for (const plan::ResidualSum &sum : residual.sums)
      if (auto it = anchors.find(sum.op); it != anchors.end())
        graph.anchors[it->second].modelLoop = sum.positions;
    for (auto [op, operation] : llvm::zip(sources, graph.operations))
      if (auto it = anchors.find(residual.guides.lookup(op));
          it != anchors.end() && operation.anchor < 0 &&
          operation.forwardLink.forward < 0)
        operation.guide = it->second;
  }

  /// Propagates the roles of dimensions through the forward pass. A loop
  /// without a role of its own takes that of an operand.
  void findRoles() {
    for (Tensor &tensor : graph.tensors) {
      tensor.roles.assign(tensor.shape.dims.size(), nn::DimRole::none);
      if (tensor.batchDim >= 0 && tensor.producer < 0)
        tensor.roles[tensor.batchDim] = nn::DimRole::batch;
    }
    for (const Operation &operation : graph.operations) {
      if (!operation.isForward)
        continue;
      const nn::IterationSpace &space = *graph.spaceOf(operation);
      SmallVector<nn::DimRole> roles;
      for (const nn::IterationDim &dim : space.dims)
        roles.push_back(dim.role);
      for (auto [operand, map] : llvm::zip(operation.operands, space.operands))
        for (auto [role, dim] : llvm::zip(graph.tensors[operand].roles, map))
          if (dim.dim >= 0 && roles[dim.dim] == nn::DimRole::none)
            roles[dim.dim] = role;
      for (auto [result, map] : llvm::zip(operation.results, space.results))
        for (auto [role, dim] : llvm::zip(graph.tensors[result].roles, map))
          if (dim.dim >= 0)
            role = roles[dim.dim];
    }
  }

  /// True if at least two operands, other than generated ones, are as large as
  /// the result. Adding a bias or subtracting a mean is thus no join.
  bool hasTwoLargeOperands(const Operation &operation) const {
    double result = graph.tensors[operation.results[0]].shape.elements();
    return llvm::count_if(operation.operands, [&](int operand) {
             return graph.tensors[operand].shape.elements() == result &&
                    !graph.tensors[operand].isGenerated;
           }) > 1;
  }

  void findParameters() {
    SymbolTable symbols(step->getParentOp());
    auto widthOf = [&](StringRef name) {
      auto variable = symbols.lookup<nn::VariableOp>(name);
      return variable ? variable.getTensorType().getElementTypeBitWidth() / 8.0
                      : sizeof(float);
    };
    std::vector<int> values = firstReadsOfVariables();
    for (mlir::Operation *update : updates) {
      Parameter made;
      made.name = nn::updatedVariable(update).str();
      made.gradient = numbers.lookup(update->getOperand(0));
      for (StringRef state : nn::updatedStates(update))
        made.stateFactor +=
            (widthOf(state) == 1 ? kQuantizedStateBytes : widthOf(state)) /
            widthOf(made.name);
      // Muon's momentum becomes a variable only after planning.
      if (nn::optimizerOf(update).direction == nn::Direction::muon)
        made.stateFactor += sizeof(float) / widthOf(made.name);
      made.hasCopy = copied.contains(made.name);
      auto variable = variables.find(made.name);
      if (variable == variables.end())
        continue;
      made.value = values[variable->second];
      if (mlir::Operation *matmul = dist::gradientMatmulOf(update))
        made.product =
            graph.tensors[numbers.lookup(matmul->getResult(0))].producer;
      graph.parameters.push_back(std::move(made));
    }
    llvm::DenseMap<int, int> firstAnchors;
    for (const Operation &operation : graph.operations)
      if (operation.anchor >= 0)
        for (int operand : operation.operands)
          firstAnchors.try_emplace(operand, operation.anchor);
    for (Parameter &parameter : graph.parameters)
      if (auto it = firstAnchors.find(parameter.value);
          it != firstAnchors.end())
        parameter.anchor = it->second;
  }

  /// Returns, for each variable, the tensor of its first read.
  std::vector<int> firstReadsOfVariables() const {
    std::vector<int> values(variables.size(), -1);
    for (auto [i, tensor] : llvm::enumerate(graph.tensors))
      if (tensor.variable >= 0 && values[tensor.variable] < 0)
        values[tensor.variable] = int(i);
    return values;
  }

  void findFrozen() {
    std::vector<int> values = firstReadsOfVariables();
    for (auto variable :
         step->getParentOfType<ModuleOp>().getOps<nn::VariableOp>())
      if (auto it = variables.find(variable.getSymName().str());
          it != variables.end() && variable.getRole() == nn::Role::frozen)
        graph.frozen.push_back({it->first, values[it->second]});
  }

  //===--------------------------------------------------------------------===//
  // Repeated blocks
  //===--------------------------------------------------------------------===//

  /// Groups the anchors into decisions, by colour refinement (Weisfeiler and
  /// Lehman, 1968). An anchor's first colour is its signature. In each round,
  /// anchors keep a common colour only if their predecessors and successors
  /// have the same colours too. Each final colour is one decision.
  void tie(bool ties, const llvm::StringMap<plan::SplitItems> &pinned) {
    size_t count = graph.anchors.size();
    std::vector<uint64_t> colours(count);
    // A user's pin is part of the colour. The neighbours of a pinned layer thus
    // get decisions of their own too, and can adapt to it.
    std::map<std::pair<int, std::string>, uint64_t> kinds;
    for (auto [i, anchor] : llvm::enumerate(graph.anchors)) {
      auto pin = pinned.find(anchor.layer);
      std::pair kind(ties ? graph.operations[anchor.operation].signature
                          : int(i),
                     pin == pinned.end() ? "" : plan::printSplit(pin->second));
      colours[i] = kinds.try_emplace(kind, kinds.size() + 1).first->second;
    }
    std::vector<SmallVector<int>> after(count);
    for (auto [i, list] : llvm::enumerate(before))
      for (int other : list)
        after[other].push_back(int(i));
    for (int round = 0; round < kTieDistance; ++round) {
      std::map<std::vector<uint64_t>, uint64_t> numbered;
      std::vector<uint64_t> next(count);
      for (size_t i = 0; i < count; ++i) {
        std::vector<uint64_t> key = {colours[i]};
        for (const auto *lists : {&before, &after}) {
          std::vector<uint64_t> around;
          for (int other : (*lists)[i])
            around.push_back(colours[other]);
          llvm::sort(around);
          key.push_back(around.size());
          key.insert(key.end(), around.begin(), around.end());
        }
        next[i] = numbered.try_emplace(std::move(key), numbered.size() + 1)
                      .first->second;
      }
      colours = std::move(next);
    }
    std::map<uint64_t, int> decisions;
    for (auto [i, anchor] : llvm::enumerate(graph.anchors))
      anchor.decision = decisions.try_emplace(colours[i], int(decisions.size()))
                            .first->second;
    graph.numDecisions = int(decisions.size());
  }

  func::FuncOp step;
  nn::BatchFactors batches;
  llvm::DenseSet<Value> sentInBf16;
  llvm::DenseMap<mlir::Operation *, Value> readersOfExperts;
  /// Maps an operation between two projections of experts to the index of the
  /// routed matmul that computes its rows.
  llvm::DenseMap<mlir::Operation *, int> sourcesOfRows;
  /// The names of parameters, and of those that have a 16-bit copy.
  llvm::StringSet<> trained, copied;
  StepGraph graph;
  llvm::DenseMap<Value, int> numbers;
  llvm::DenseMap<std::tuple<Type, int, int, int>, int> shapes;
  std::map<std::string, int> variables;
  std::map<std::vector<const void *>, int> signatures;
  std::vector<mlir::Operation *> sources, updates;
  /// The anchors that each anchor reads, directly or through other operations.
  std::vector<SmallVector<int>> before;
};

} // namespace

// A banded map says which source rows each result row of an nn.remap reads.
// `bands` has four numbers for each band, `begin, end, low, high`, in the order
// of the rows. A result row o in [begin, end) may read the source rows i with
//
//     low <= i * extent - o * stride <= high.
//
// For example, with extent = stride = 1, the band [3, 1024, -3, -3] says that
// each of the rows 3 to 1023 reads the source row o - 3.

bool isBorder(const nn::DimMap &map) {
  // The rows from the first band's `begin` to the last band's `end` are
  // compared with `count`, the number of all result rows.
  return map.kind == nn::DimMap::banded &&
         2 * (map.bands.end()[-3] - map.bands.front()) < map.count;
}

int64_t haloRows(const nn::DimMap &map) {
  switch (map.kind) {
  case nn::DimMap::direct:
    return 0;
  case nn::DimMap::window:
    return std::max<int64_t>(map.extent - std::abs(map.stride), 0);
  case nn::DimMap::covering:
  case nn::DimMap::covered:
    return map.stride == 0
               ? 0
               : std::max<int64_t>(map.extent - 1, 0) / std::abs(map.stride);
  case nn::DimMap::banded: {
    int64_t widest = 0;
    for (size_t i = 0; i < map.bands.size(); i += 4) {
      // A short band, such as a periodic border, comes whole from a peer.
      int64_t rows = map.bands[i + 1] - map.bands[i];
      int64_t width = map.bands[i + 3] - map.bands[i + 2] +
                      (isBorder(map) ? rows * map.stride : 0);
      widest = std::max(widest, llvm::divideCeilSigned(width, map.extent));
    }
    return widest;
  }
  }
  return 0;
}

int64_t tokensOfSample(ModuleOp module) {
  auto step = module.lookupSymbol<func::FuncOp>("step");
  int64_t rows = 0;
  for (auto matmul : step.getOps<nn::MatmulOp>())
    if (RankedTensorType result = nn::tensorType(matmul->getResult(0));
        nn::isForward(matmul) &&
        nn::tensorType(matmul->getOperand(1)).getRank() == 2)
      rows = std::max(
          rows, ShapedType::getNumElements(result.getShape().drop_back()));
  return rows / std::max<int64_t>(nn::batchOf(step).value_or(1), 1);
}

StepGraph readStep(ModuleOp module, bool ties,
                   const llvm::StringMap<plan::SplitItems> &pinned) {
  auto step = module.lookupSymbol<func::FuncOp>("step");
  StepGraph graph = step ? StepReader(step).read(ties, pinned) : StepGraph();
  graph.sampleFlops = step ? cost::sampleFlopsOf(step) : 0;
  graph.rewrites = simplify::rewritesOf(module);
  graph.needsGradientNorm = dist::needsGradientNorm(module);
  // Gradients travel in the type of their parameters, so those of 16 bits are
  // not halved again.
  bool areHalved = llvm::any_of(graph.parameters, [&](const Parameter &each) {
    return each.value >= 0 && graph.tensors[each.value].shape.elementBytes == 2;
  });
  graph.wireShare = areHalved ? 1 : dist::wireShareOf(module);
  graph.rowTokens = tokensOfSample(module);
  if (const auto form = nn::FunctionForm::of(module))
    graph.callerLayout = form->weights;
  graph.offloads = module->hasAttr(dist::kOffloadAttr);
  if (auto sizes =
          module->getAttrOfType<DenseI64ArrayAttr>(dist::kMicroBatchAttr))
    llvm::append_range(graph.microBatch, sizes.asArrayRef());
  for (const dist::SyncDefinition *each : dist::syncDefinitions())
    if (each->isSearched(module))
      graph.syncMethods.push_back(each->method);
  return graph;
}

} // namespace partita::planner
