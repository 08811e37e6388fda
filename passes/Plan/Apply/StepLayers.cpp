//===- StepLayers.cpp - The finest layers of a step -----------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Plan/Apply/StepLayers.h"
#include "dialects/NN/IR/Recomputed.h"
#include "dialects/Partita/LayerName.h"
#include "dialects/SPMD/IR/LayerNames.h"
#include "llvm/ADT/SetVector.h"
#include "llvm/ADT/StringMap.h"

using namespace mlir;

namespace partita::stages {

bool isUpcast(Operation *op) {
  return isa<nn::CastOp>(op) &&
         nn::byteSize(nn::tensorType(op->getResult(0))) >
             nn::byteSize(nn::tensorType(op->getOperand(0)));
}

bool passesTermsOn(Operation *op) {
  return isa<nn::AddOp, nn::DivOp, nn::ReshapeOp, nn::TransposeOp, nn::ConcatOp,
             nn::PadOp, nn::CastOp>(op);
}

static bool isCastOrReshape(Operation *op) {
  return isa<nn::CastOp, nn::ReshapeOp>(op);
}

/// Whether the result of a cast or reshape is what had better cross a cut: it
/// is no larger than its operand, which nobody else needs.
static bool replacesOperand(Operation *op) {
  return !isUpcast(op) &&
         llvm::all_of(op->getOperand(0).getUsers(), [&](Operation *user) {
           return user == op || nn::passOf(user) != nn::passOf(op);
         });
}

static bool isBatchStatistic(Operation *op) {
  return isa<nn::VarianceOp>(op) ||
         (isa<nn::ReduceOp>(op) &&
          llvm::any_of(op->getUsers(), [&](Operation *user) {
            auto variance = dyn_cast<nn::VarianceOp>(user);
            return variance && variance.getMean() == op->getResult(0);
          }));
}

/// Returns those of the increasing `layers` from `floor` to `ceiling`.
static ArrayRef<int> layersBetween(ArrayRef<int> layers, int floor,
                                   int ceiling) {
  const int *first = llvm::lower_bound(layers, floor);
  return {first, std::max(first, llvm::upper_bound(layers, ceiling))};
}

static void insertSorted(SmallVectorImpl<int> &layers, int layer) {
  int *place = llvm::lower_bound(layers, layer);
  if (place == layers.end() || *place != layer)
    layers.insert(place, layer);
}

StepLayers::StepLayers(func::FuncOp step)
    : step(step), symbols(step->getParentOp()), sources(step, symbols) {
  for (Operation &op : step.front())
    if (sources.needsStage(&op))
      (nn::isForward(&op) ? forward : backward).push_back(&op);
  findHeads();
  placeAll();
}

void StepLayers::findHeads() {
  // What only updates running statistics stays with its assignment.
  DenseSet<Operation *> reachesLoss = {step.front().getTerminator()};
  for (Operation *op : llvm::reverse(forward))
    if (llvm::any_of(op->getUsers(), [&](Operation *user) {
          return reachesLoss.contains(user);
        }))
      reachesLoss.insert(op);
  llvm::StringMap<int> counts;
  for (Operation *op : forward) {
    Part part = Part::head;
    if (!reachesLoss.contains(op) || isBatchStatistic(op)) {
      part = Part::withUser;
    } else if (isCastOrReshape(op)) {
      Operation *producer = op->getOperand(0).getDefiningOp();
      bool isSavedResult = llvm::any_of(op->getUsers(), [&](Operation *user) {
        return !nn::isForward(user) && user->getLoc() == producer->getLoc();
      });
      part = parts.lookup(producer) != Part::withUser && !isUpcast(op) &&
                     (replacesOperand(op) || isSavedResult)
                 ? Part::withProducer
                 : Part::withUser;
    }
    parts[op] = part;
    if (part != Part::head)
      continue;
    std::string node = spmd::locationName(op->getLoc());
    if (node.empty())
      node = op->getName().getStringRef();
    std::string name = node;
    while (!counts.try_emplace(name, 1).second)
      name = node + "#" + std::to_string(++counts[node]);
    heads.push_back(op);
    names.push_back(name);
  }
}

int StepLayers::find(StringRef name) const {
  for (int layer = 0; layer < size(); ++layer) {
    LayerName own = LayerName::of(heads[layer]->getLoc());
    StringRef number = StringRef(names[layer]).drop_front(own.name.size());
    if (name == names[layer] || name == (own.node + number).str())
      return layer;
  }
  return -1;
}

void StepLayers::reorder(ArrayRef<int> order) {
  std::vector<Operation *> oldHeads = heads;
  std::vector<std::string> oldNames = names;
  for (auto [layer, old] : llvm::enumerate(order)) {
    heads[layer] = oldHeads[old];
    names[layer] = oldNames[old];
  }
  placeAll();
}

void StepLayers::placeAll() {
  layers.clear();
  byLocation.clear();
  users.clear();
  if (heads.empty())
    return;
  placeForward();
  for (Operation *op : forward) {
    insertSorted(byLocation[op->getLoc()], layerOf(op));
    for (nn::VariableOp variable : sources.variablesOf(op))
      addUser(variable, layerOf(op));
  }
  findStates();
  placeBackward();
}

ArrayRef<int> StepLayers::usersOf(nn::VariableOp variable) const {
  auto found = users.find(variable);
  return found == users.end() ? ArrayRef<int>() : ArrayRef(found->second);
}

ArrayRef<int> StepLayers::layersAt(Location loc) const {
  auto found = byLocation.find(loc);
  return found == byLocation.end() ? ArrayRef<int>() : ArrayRef(found->second);
}

void StepLayers::addUser(nn::VariableOp variable, int layer) {
  insertSorted(users[variable], layer);
}

//===----------------------------------------------------------------------===//
// The forward pass
//===----------------------------------------------------------------------===//

void StepLayers::placeForward() {
  for (int layer = 0; layer < size(); ++layer) {
    layers[heads[layer]] = layer;
    for (nn::VariableOp variable : sources.variablesOf(heads[layer]))
      addUser(variable, layer);
  }
  auto lastOperandOf = [&](Operation *op) {
    int last = 0;
    for (Value operand : op->getOperands())
      last = std::max(last, layerOf(operand.getDefiningOp()));
    return last;
  };
  // Everything else is as early as it can be, until its users are known.
  DenseMap<Operation *, int> previousHead;
  int previous = 0;
  for (Operation *op : forward) {
    if (parts.lookup(op) == Part::head)
      previous = layerOf(op);
    else
      layers[op] = lastOperandOf(op);
    if (isa<nn::AssignOp>(op))
      previousHead[op] = previous;
  }
  int next = size() - 1;
  for (Operation *op : llvm::reverse(forward)) {
    Part part = parts.lookup(op);
    if (part == Part::head)
      next = layerOf(op);
    if (part != Part::withUser)
      continue;
    if (auto assign = dyn_cast<nn::AssignOp>(op)) {
      placeAssignment(assign, layerOf(op), previousHead.lookup(op), next);
      continue;
    }
    // A statistic stands before the operation that normalizes by it.
    int first = isBatchStatistic(op) ? std::max(next, layerOf(op)) : size();
    for (Operation *user : op->getUsers())
      if (nn::isForward(user) && layerOf(user) >= 0)
        first = std::min(first, layerOf(user));
    if (first < size())
      layers[op] = first;
  }
}

/// `previous` and `next` are the layers that stand around the assignment.
void StepLayers::placeAssignment(nn::AssignOp assign, int floor, int previous,
                                 int next) {
  ArrayRef<int> readers =
      usersOf(symbols.lookup<nn::VariableOp>(assign.getVariable()));
  // Batch norm updates its statistics right after it has normalized. Without
  // weights and on an input it is no layer, and the next one computes it.
  bool followsLayer = sources.needsStage(assign.getValue().getDefiningOp()) ||
                      heads[previous]->getLoc() == assign.getLoc();
  layers[assign] = std::max(floor, !readers.empty() ? readers.front()
                                   : followsLayer   ? previous
                                                    : next);
}

void StepLayers::findStates() {
  states.assign(size(), nullptr);
  for (Operation *op : forward) {
    auto assign = dyn_cast<nn::AssignOp>(op);
    auto variable =
        assign ? symbols.lookup<nn::VariableOp>(assign.getVariable()) : nullptr;
    if (!variable)
      continue;
    // A module that is called twice assigns once, from the statistics of both.
    addUser(variable, layerOf(op));
    llvm::SetVector<Operation *> cone;
    cone.insert(op);
    for (size_t i = 0; i < cone.size(); ++i) {
      if (isBatchStatistic(cone[i]) && layerOf(cone[i]) >= 0) {
        addUser(variable, layerOf(cone[i]));
        continue;
      }
      for (Value operand : cone[i]->getOperands())
        if (parts.lookup(operand.getDefiningOp()) == Part::withUser)
          cone.insert(operand.getDefiningOp());
    }
    ArrayRef<int> range = usersOf(variable);
    for (int cut = range.front() + 1; cut <= range.back(); ++cut)
      states[cut] = variable;
  }
}

//===----------------------------------------------------------------------===//
// The backward pass
//===----------------------------------------------------------------------===//

void StepLayers::placeBackward() {
  // By operation, the last layer of the forward values and weights that it or
  // its users read, and the parameter whose gradient it is a term of.
  DenseMap<Operation *, int> floors;
  DenseMap<Operation *, nn::VariableOp> targets;
  for (Operation *op : backward) {
    int floor = 0;
    bool readsGradient = false;
    for (Value operand : op->getOperands()) {
      Operation *producer = operand.getDefiningOp();
      if (!sources.needsStage(producer))
        continue;
      if (nn::isForward(producer))
        floor = std::max(floor, layerOf(producer));
      else if (isCopy(producer))
        floor = std::max(floor, floors.lookup(producer));
      else
        readsGradient = true;
    }
    floors[op] = floor;
    if (!readsGradient &&
        (op->hasAttr(nn::kRematerializedAttr) || nn::isRecomputed(op)) &&
        llvm::none_of(op->getUsers(), nn::isUpdate))
      copies.insert(op);
  }
  for (Operation *op : llvm::reverse(backward)) {
    if (isCopy(op))
      continue;
    int floor = floors.lookup(op);
    SmallVector<nn::VariableOp> reached;
    for (Operation *user : op->getUsers()) {
      floor = std::max(floor, floors.lookup(user));
      reached.push_back(nn::isUpdate(user)    ? symbols.lookup<nn::VariableOp>(
                                                    nn::updatedVariable(user))
                        : passesTermsOn(user) ? targets.lookup(user)
                                              : nullptr);
    }
    auto raiseToReader = [&](nn::VariableOp variable) {
      ArrayRef<int> readers = layersBetween(usersOf(variable), floor, size());
      floor = readers.empty() ? floor : readers.front();
    };
    for (nn::VariableOp variable : sources.variablesOf(op))
      if (isParameter(variable))
        raiseToReader(variable);
    if (!reached.empty() && llvm::all_equal(reached) && reached.front())
      raiseToReader(targets[op] = reached.front());
    floors[op] = floor;
  }

  auto producerOf = [&](Value operand) -> Operation * {
    Operation *producer = operand.getDefiningOp();
    return sources.needsStage(producer) && !nn::isForward(producer) &&
                   !isCopy(producer)
               ? producer
               : nullptr;
  };
  DenseSet<Operation *> withUsers;
  for (Operation *op : backward) {
    if (isCopy(op))
      continue;
    int ceiling = size() - 1;
    for (Value operand : op->getOperands())
      if (Operation *producer = producerOf(operand))
        ceiling = std::min(ceiling, layerOf(producer));
    Operation *viewed =
        isCastOrReshape(op) ? producerOf(op->getOperand(0)) : nullptr;
    layers[op] = viewed ? ceiling
                        : placeGradient(op, floors.lookup(op), ceiling,
                                        targets.lookup(op));
    if (viewed && (!replacesOperand(op) || withUsers.contains(viewed)))
      withUsers.insert(op);
  }
  for (Operation *op : llvm::reverse(backward)) {
    if (!isCopy(op) && !withUsers.contains(op))
      continue;
    int last = floors.lookup(op);
    for (Operation *user : op->getUsers())
      last = std::max(last, layerOf(user));
    if (llvm::none_of(op->getUsers(), nn::isUpdate))
      layers[op] = last;
  }
}

/// Chooses among the layers from `floor` to `ceiling`, all of which are valid.
/// Of several uses of a weight, gradients reach the last one first. Of several
/// layers of a node, the first is where the values that `op` reads are saved.
int StepLayers::placeGradient(Operation *op, int floor, int ceiling,
                              nn::VariableOp target) const {
  ArrayRef<int> ofNode = layersBetween(layersAt(op->getLoc()), floor, ceiling);
  auto readersOf = [&](nn::VariableOp variable) {
    return layersBetween(usersOf(variable), floor, ceiling);
  };
  const auto *read = llvm::find_if(sources.variablesOf(op), isParameter);
  bool readsWeight = read != sources.variablesOf(op).end();
  ArrayRef<int> readers = readersOf(readsWeight ? *read : target);
  for (int layer : llvm::reverse(readers))
    if (std::binary_search(ofNode.begin(), ofNode.end(), layer))
      return layer;
  if (!readers.empty() && (readsWeight || ofNode.empty()))
    return readers.back();
  if (!ofNode.empty())
    return ofNode.front();
  bool readsForward = llvm::any_of(op->getOperands(), [&](Value operand) {
    Operation *producer = operand.getDefiningOp();
    return layerOf(producer) >= 0 && nn::isForward(producer);
  });
  return readsForward ? floor : ceiling;
}

//===----------------------------------------------------------------------===//
// Other functions
//===----------------------------------------------------------------------===//

DenseMap<Operation *, int> StepLayers::match(func::FuncOp function) const {
  Sources own(function, symbols);
  DenseMap<Operation *, int> matched;
  for (Operation &op : function.front()) {
    if (!own.needsStage(&op))
      continue;
    int floor = 0;
    for (Value operand : op.getOperands())
      floor = std::max(floor, matched.lookup(operand.getDefiningOp()));
    ArrayRef<int> ofNode = layersBetween(layersAt(op.getLoc()), floor, size());
    int layer = ofNode.empty() ? floor : ofNode.front();
    // Weights and statistics are where the step has them.
    int byVariables = -1;
    for (nn::VariableOp variable : own.variablesOf(&op)) {
      ArrayRef<int> readers = layersBetween(usersOf(variable), floor, size());
      if (readers.empty() ||
          !(isParameter(variable) || variable.getRole() == nn::Role::state))
        continue;
      const int *both = llvm::find_if(readers, [&](int reader) {
        return std::binary_search(ofNode.begin(), ofNode.end(), reader);
      });
      byVariables = std::max(byVariables,
                             both == readers.end() ? readers.front() : *both);
    }
    matched[&op] = byVariables < 0 ? layer : byVariables;
  }
  return matched;
}

} // namespace partita::stages
