//===- ClassMemory.cpp - The lasting part of a class's arena --------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Buckets of parameters, and the offsets of variables, gradients, inputs and
// results, which all functions of a rank class share.
//
//===----------------------------------------------------------------------===//

#include "dialects/Dist/IR/Gossip.h"
#include "dialects/Dist/IR/Pipeline.h"
#include "dialects/Dist/IR/Servers.h"
#include "dialects/Dist/Interfaces/Layouts.h"
#include "dialects/Dist/Interfaces/RowShards.h"
#include "dialects/Dist/Interfaces/ValueLayouts.h"
#include "dialects/NN/IR/Function.h"
#include "dialects/NN/IR/SmallState.h"
#include "dialects/NN/IR/Updates.h"
#include "dialects/SPMD/IR/HostResults.h"
#include "passes/Schedule/BufferAssignment.h"
#include "passes/Schedule/GradientNorm.h"
#include "passes/Schedule/Mixing.h"
#include "passes/Schedule/ShardedReads.h"
#include "llvm/ADT/StringMap.h"
#include "llvm/ADT/StringSet.h"

using namespace mlir;
using namespace partita;

namespace {

using spmd::alignUp;

Value gradientOf(Operation *update) { return update->getOperand(0); }

spmd::AllReduceOp bucketedReduce(Operation *update) {
  auto reduce = gradientOf(update).getDefiningOp<spmd::AllReduceOp>();
  return reduce && isBucketed(reduce) ? reduce : spmd::AllReduceOp();
}

/// What two updates must have in common to be one launch and one collective.
struct BucketKind {
  StringAttr update;
  DictionaryAttr parameters;
  Type element;
  ArrayAttr axes;
  Attribute reduction;
  dist::SyncAttr sync;
  /// The norm weighs a bucket as a whole.
  int64_t layoutShards = 1;
  Bucket::Reduction left = Bucket::Reduction::none;
  int64_t mixPhase = 0;
  /// The element type of the 16-bit copies, or null.
  Type copyElement;
  bool shardsValue = false, isQuantized = false;
  /// A bucket lies within one stage, and has the same holders throughout.
  size_t fragment = 0;
  Attribute holders;

  bool operator==(const BucketKind &other) const {
    return update == other.update && parameters == other.parameters &&
           element == other.element && axes == other.axes &&
           reduction == other.reduction && sync == other.sync &&
           layoutShards == other.layoutShards && left == other.left &&
           mixPhase == other.mixPhase && copyElement == other.copyElement &&
           shardsValue == other.shardsValue && fragment == other.fragment &&
           holders == other.holders && isQuantized == other.isQuantized;
  }
};

ArrayAttr listOf(MLIRContext *context, ArrayRef<StringAttr> axes) {
  return ArrayAttr::get(context, SmallVector<Attribute>(axes));
}

BucketKind kindOf(Operation *update, const GradientFacts &facts) {
  BucketKind kind;
  kind.isQuantized = !facts.scales.empty();
  kind.fragment = facts.fragment;
  kind.holders = facts.variable->getAttr(dist::kHeldByAttr);
  kind.mixPhase = spmd::numberOf(facts.variable, dist::kMixPhaseAttr);
  if (nn::VariableOp copy = facts.copy) {
    kind.copyElement = copy.getTensorType().getElementType();
    kind.shardsValue = hasShardedValue(facts.variable);
  }
  kind.update = nn::updateKernel(update);
  kind.parameters = nn::updateParameters(update);
  kind.element = nn::tensorType(gradientOf(update)).getElementType();
  if (spmd::AllReduceOp reduce = bucketedReduce(update)) {
    kind.axes = reduce.getAxesAttr();
    kind.reduction = reduce.getReductionAttr();
    kind.sync = reduce->getAttrOfType<dist::SyncAttr>(dist::kSyncAttr);
    bool isEach = dist::placementsOf(kind.sync, false).shardsGradient() &&
                  (!dist::MicroStepsAttr::of(update) || facts.accumulator);
    kind.left =
        isEach ? Bucket::Reduction::perMicroStep : Bucket::Reduction::perStep;
  } else if (auto sync =
                 facts.variable->getAttrOfType<dist::SyncAttr>(dist::kSyncAttr);
             sync && dist::zeroStageOf(sync.getMethod()) > 0) {
    // The gradient is complete already, and the rest is sharded all the same.
    kind.axes = listOf(update->getContext(), dist::ownerAxes(facts.variable));
    kind.sync = sync;
  }
  dist::GridAttr grid = dist::gridOf(update);
  if (grid && dist::needsGradientNorm(update->getParentOfType<ModuleOp>())) {
    dist::LayoutAttr layout = dist::layoutOf(facts.variable);
    for (const dist::DimCut &cut : dist::toLayout(grid, layout).dims)
      kind.layoutShards *= dist::toGrid(grid).partsOf(cut.axes);
  }
  return kind;
}

/// Returns the bytes at whose multiples the parameters of a bucket begin, so
/// that their copies, blocks and scales are aligned too.
int64_t alignmentOf(const Bucket &bucket, bool hasCopy) {
  if (!bucket.hasSmallState())
    return spmd::kAlignment * (hasCopy ? 2 : 1);
  int64_t blocks =
      bucket.isQuantized ? spmd::kAlignment / int64_t(sizeof(float)) : 1;
  return blocks * nn::kStateBlock * bucket.elementBytes();
}

} // namespace

bool partita::isBucketed(spmd::AllReduceOp reduce) {
  return !reduce->hasAttr(spmd::kImmediateAttr) && reduce.getY().hasOneUse() &&
         reduce.getX().hasOneUse() && nn::isUpdate(*reduce.getY().user_begin());
}

bool partita::isReturnedOnly(spmd::AllReduceOp reduce) {
  // In a pipeline some classes also send the loss, and all must treat it alike.
  // A function waits for all its collectives before each call returns.
  return !dist::PipelineAttr::of(reduce) && !nn::compilesToFunction(reduce) &&
         reduce.getX().hasOneUse() && !reduce.getY().use_empty() &&
         llvm::all_of(reduce.getY().getUsers(), [](Operation *user) {
           return isa<func::ReturnOp>(user);
         });
}

Value partita::localGradient(Operation *update) {
  if (spmd::AllReduceOp reduce = bucketedReduce(update))
    return reduce.getX();
  return gradientOf(update);
}

ClassMemory::ClassMemory(ModuleOp module, func::FuncOp step,
                         ArrayRef<func::FuncOp> functions, ClassFacts facts,
                         const BucketSizes &bucketSizes)
    : facts(std::move(facts)) {
  if (step)
    formBuckets(step, bucketSizes);
  numTrained = buckets.size();
  formFrozenBuckets();
  for (Bucket &bucket : buckets)
    if (bucket.axes && this->facts.grid)
      findOwners(bucket, module);
  for (size_t number = 0; number < numTrained; ++number)
    formCopyBucket(number);
  for (auto [i, bucket] : llvm::enumerate(buckets)) {
    for (StringRef name : bucket.parameters)
      bucketOfVariable[name.str()] = i;
    for (Operation *update : bucket.updates)
      for (StringRef name : nn::updatedStates(update))
        bucketOfVariable[name.str()] = i;
  }
  placeBuckets();
  if (Mixing::isUsedBy(module))
    for (Bucket &bucket : MutableArrayRef(buckets).take_front(numTrained))
      bucket.mixedBegin = take(
          bucket.placements.shardsState() ? bucket.shardBytes : bucket.bytes);
  placeVariables(module);
  stateBytes = persistentBytes;
  if (step)
    placeAccumulators(step);
  placeInputs(functions);
  auto placeAllResults = [&](bool ofPredictions) {
    for (func::FuncOp function : functions)
      if ((spmd::phaseOf(function) == spmd::Phase::predict) == ofPredictions)
        placeResults(function);
  };
  placeAllResults(/*ofPredictions=*/false);
  bool updates = numTrained > 0 || (step && dist::isCutIntoStages(module));
  if (updates && dist::needsGradientNorm(module))
    normBegin = take(GradientNorm::kBytes);
  // Predictions are read at once, so training may use their bytes.
  int64_t lasting = persistentBytes;
  placeAllResults(/*ofPredictions=*/true);
  predictionsEnd = std::exchange(persistentBytes, lasting);
}

int64_t ClassMemory::take(int64_t bytes) {
  int64_t offset = persistentBytes;
  persistentBytes += alignUp(bytes);
  return offset;
}

void ClassMemory::formBuckets(func::FuncOp step,
                              const BucketSizes &bucketSizes) {
  /// Below this a call of its own costs more than it saves.
  constexpr int64_t kWorthACall = 16 << 10;
  Arrivals arrivals(step, /*overlap=*/true);
  std::map<std::string, VariableUse> uses = variableUses(step, arrivals);
  SmallVector<std::pair<int64_t, Operation *>> updates;
  for (Operation &op : step.front())
    if (nn::isUpdate(&op)) {
      Operation *producer = localGradient(&op).getDefiningOp();
      updates.push_back({arrivals.readyAt(producer), &op});
    }
  // Ranks send the same buckets in the same order, whatever their class leaves
  // out.
  auto shared = [&](Operation *update) {
    return facts.gradients.lookup(nn::updatedVariable(update));
  };
  llvm::stable_sort(updates, [&](const auto &a, const auto &b) {
    return shared(a.second).order < shared(b.second).order;
  });
  // What the last gradient of a kind has to wait for is exposed: the next step
  // begins with its parameter. Small ones before it go with it.
  struct Last {
    BucketKind kind;
    Operation *first;
    int64_t bytes;
    bool isOpen;
  };
  SmallVector<Last> last;
  if (bucketSizes.separatesLast)
    for (auto [ready, update] : llvm::reverse(updates)) {
      BucketKind kind = kindOf(update, shared(update));
      int64_t bytes = shared(update).bytes;
      auto found = llvm::find_if(
          last, [&](const Last &entry) { return entry.kind == kind; });
      if (found == last.end()) {
        last.push_back({kind, update, bytes, true});
      } else if (found->isOpen) {
        found->bytes += bytes;
        found->isOpen = found->bytes <= kWorthACall;
        if (found->isOpen)
          found->first = update;
      }
    }
  // One bucket of each kind is open at a time.
  struct Open {
    BucketKind kind;
    size_t bucket;
    /// Bytes in the largest class.
    int64_t bytes;
  };
  SmallVector<Open> open;
  for (auto [ready, update] : updates) {
    BucketKind kind = kindOf(update, shared(update));
    auto found = llvm::find_if(
        open, [&](const Open &entry) { return entry.kind == kind; });
    bool isLast = llvm::any_of(
        last, [op = update](const Last &entry) { return entry.first == op; });
    if (isLast && found != open.end() && found->bytes >= kWorthACall) {
      open.erase(found);
      found = open.end();
    }
    if (found == open.end()) {
      buckets.emplace_back();
      buckets.back().communicates = static_cast<bool>(kind.axes);
      buckets.back().sync = kind.sync;
      buckets.back().axes = kind.axes;
      buckets.back().layoutShards = kind.layoutShards;
      buckets.back().holders =
          int64_t(dist::holdersOf(shared(update).variable).size());
      buckets.back().elementType = kind.element;
      buckets.back().reduction = kind.left;
      buckets.back().mixPhase = kind.mixPhase;
      buckets.back().isQuantized = kind.isQuantized;
      buckets.back().alignment =
          alignmentOf(buckets.back(), bool(kind.copyElement));
      open.push_back({kind, buckets.size() - 1, 0});
      found = open.end() - 1;
    }
    Bucket &bucket = buckets[found->bucket];
    bucket.updates.push_back(update);
    bucket.states.push_back(nn::updatedStates(update));
    bucket.states.back().append(shared(update).scales);
    bucket.ready = std::max(bucket.ready, ready);
    bucket.last = std::max(bucket.last, shared(update).order);
    SmallVector<StringRef> written = variablesOf(update);
    written.push_back(spmd::copyNameOf(shared(update).variable));
    for (StringRef name : written)
      if (auto use = uses.find(name.str()); use != uses.end()) {
        bucket.need = std::min(bucket.need, use->second.first);
        bucket.lastRead = std::max(bucket.lastRead, use->second.last);
      }
    bucket.append(nn::updatedVariable(update),
                  nn::byteSize(nn::tensorType(gradientOf(update))));
    found->bytes = alignUp(found->bytes) + shared(update).bytes;
    bool shardsRows = nn::followsDirection(update) &&
                      dist::placementsOf(kind.sync).shardsState();
    if (shardsRows)
      bucket.multiple = dist::RowShards(shared(update).variable)
                            .multipleOf(nn::tensorType(gradientOf(update)));
    if (shardsRows || found->bytes >= bucketSizes.bytes)
      open.erase(found);
  }
  for (Bucket &bucket : buckets)
    if (bucket.hasSmallState())
      bucket.bytes = int64_t(
          llvm::alignTo(bucket.bytes, nn::kStateBlock * bucket.elementBytes()));
  // In the order in which they are sent.
  std::stable_sort(
      buckets.begin(), buckets.end(),
      [](const Bucket &a, const Bucket &b) { return a.last < b.last; });
}

void ClassMemory::formFrozenBuckets() {
  // Sizes are those of the whole tensors, which all classes know.
  int64_t all = 0;
  for (nn::VariableOp variable : facts.frozen)
    all += nn::byteSize(variable.getTensorType());
  // The open bucket of each set of axes and element type, and its bytes.
  llvm::DenseMap<std::pair<Attribute, Type>, std::pair<size_t, int64_t>> open;
  for (nn::VariableOp variable : facts.frozen) {
    ArrayAttr axes = listOf(variable.getContext(), dist::ownerAxes(variable));
    RankedTensorType type = variable.getTensorType();
    auto [entry, isNew] =
        open.try_emplace({axes, type.getElementType()}, buckets.size(), 0);
    auto &[number, bytes] = entry->second;
    if (isNew) {
      Bucket &bucket = buckets.emplace_back();
      bucket.elementType = type.getElementType();
      bucket.sync = variable->getAttrOfType<dist::SyncAttr>(dist::kSyncAttr);
      bucket.axes = axes;
    }
    buckets[number].append(
        variable.getSymName(),
        nn::byteSize(localType(dist::layoutOf(variable), type)));
    bytes += nn::byteSize(type);
    if (bytes >= dist::usualBucketBytes(all))
      open.erase(entry);
  }
}

void ClassMemory::formCopyBucket(size_t number) {
  Bucket &master = buckets[number];
  GradientFacts first = facts.gradients.lookup(master.parameters.front());
  if (!first.copy)
    return;
  Bucket copy = master;
  copy.master = number;
  copy.updates.clear();
  copy.elementType = first.copy.getTensorType().getElementType();
  for (StringRef &name : copy.parameters)
    name = spmd::copyNameOf(facts.gradients.lookup(name).variable);
  for (int64_t &bytes : llvm::concat<int64_t>(copy.offsets, copy.sizes))
    bytes /= 2;
  copy.bytes /= 2;
  copy.shardBytes /= 2;
  master.copy = buckets.size();
  if (master.placements.shardsState() && hasShardedValue(first.variable)) {
    master.placements.value = dist::Holders::sharded;
    master.gathersCopy = copy.placements.gathersValue();
  }
  buckets.push_back(std::move(copy));
}

void ClassMemory::findOwners(Bucket &bucket, ModuleOp module) const {
  SmallVector<StringAttr> axes(bucket.axes.getAsRange<StringAttr>());
  dist::ServerGroups groups(facts.grid, axes, facts.servers);
  bucket.ranks = groups.numWorkers();
  // Classes have been formed by the owners along the parameter's own axes.
  bool isWhole = bucket.sync && axes.size() == bucket.sync.getAxes().size() &&
                 llvm::all_of(bucket.sync.getAxes(), [&](StringAttr axis) {
                   return llvm::is_contained(axes, axis);
                 });
  bucket.placements =
      dist::placementsOf(bucket.sync, facts.servers > 0 && isWhole);
  if (bucket.hasServers())
    bucket.servers = groups.numServers(groups.groupOf(facts.rank));
  if (!bucket.placements.shardsState())
    return;
  dist::ShardAxes divided(module, axes);
  bucket.owners =
      dist::ShardOwners(module, divided.shards).withMultiple(bucket.multiple);
  if (bucket.owners.size() == 1) {
    bucket.placements = {};
    bucket.communicates &= bucket.reduction != Bucket::Reduction::none;
    return;
  }
  if (bucket.reduction != Bucket::Reduction::perMicroStep)
    bucket.placements.gradient = dist::Holders::replicated;
  bucket.axes = listOf(module.getContext(), divided.shards);
  if (bucket.reduction != Bucket::Reduction::none && !divided.replicas.empty())
    bucket.replicas = listOf(module.getContext(), divided.replicas);
  bucket.ranks = bucket.owners.size();
  int64_t width = bucket.elementBytes();
  // Padding by whole rows would multiply a tensor that has few of them.
  if (bucket.multiple == 0)
    bucket.bytes = width * bucket.owners.padded(bucket.bytes / width);
  bucket.shardBytes =
      width * (isWhole || bucket.reduction == Bucket::Reduction::none
                   ? bucket.owners.capacity(bucket.bytes / width, facts.rank)
                   : *llvm::max_element(bucket.shares()));
}

void ClassMemory::placeBuckets() {
  // Takes room for a bucket or its shard; `nameOf` names the i-th member.
  auto place = [&](const Bucket &bucket, bool isShard,
                   std::map<std::string, Storage> &into, spmd::Purpose purpose,
                   function_ref<StringRef(size_t)> nameOf,
                   BucketFormat format = {}) {
    int64_t begin = take(
        bucket.bytesIn(format, isShard ? bucket.shardBytes : bucket.bytes));
    for (auto [i, offset] : llvm::enumerate(bucket.offsets)) {
      Storage &storage = into[nameOf(i).str()];
      storage.purpose = purpose;
      storage.name = nameOf(i).str();
      storage.bytes = bucket.bytesIn(format, bucket.sizes[i]);
      storage.offset = isShard ? begin : begin + bucket.bytesIn(format, offset);
      if (isShard)
        storage.shard = bucket.shardAttr(offset, format.block);
    }
    return begin;
  };
  for (Bucket &bucket : buckets)
    bucket.parameterBegin =
        place(bucket, bucket.placements.shardsValue(), variables,
              bucket.master ? spmd::Purpose::downcast : spmd::Purpose::variable,
              [&](size_t i) { return bucket.parameters[i]; });
  MutableArrayRef<Bucket> trained(buckets.data(), numTrained);
  for (Bucket &bucket : trained) {
    auto nameOf = [&](size_t i) { return bucket.parameters[i]; };
    if (!bucket.placements.shardsGradient())
      bucket.gradientBegin = place(bucket, /*isShard=*/false, gradients,
                                   bucket.replicas ? spmd::Purpose::unreduced
                                                   : spmd::Purpose::gradient,
                                   nameOf);
    if (bucket.hasGradientShard())
      bucket.gradientShardBegin =
          place(bucket, /*isShard=*/true, gradientShards,
                spmd::Purpose::gradient, nameOf);
  }
  for (Bucket &bucket : trained) {
    // Servers keep the state of what they own.
    if (bucket.hasServers())
      continue;
    for (size_t s = 0; s < bucket.states.front().size(); ++s)
      bucket.stateBegins.push_back(place(
          bucket, bucket.placements.shardsState(), variables,
          spmd::Purpose::variable,
          [&](size_t i) { return bucket.states[i][s]; },
          bucket.formatOfState(s)));
  }
}

void ClassMemory::placeVariables(ModuleOp module) {
  // Optimizer state lies as its parameter does.
  llvm::StringMap<dist::LayoutAttr> layoutOfState;
  llvm::StringSet<> elsewhere;
  for (const Bucket &bucket : buckets)
    for (Operation *update : bucket.updates) {
      if (bucket.hasServers()) {
        for (StringRef state : nn::updatedStates(update))
          elsewhere.insert(state);
        continue;
      }
      nn::VariableOp owner =
          facts.gradients.lookup(nn::updatedVariable(update)).variable;
      for (StringRef state : nn::updatedStates(update))
        layoutOfState[state] = dist::layoutOf(owner);
    }
  auto ordered = llvm::to_vector(module.getOps<nn::VariableOp>());
  if (module->hasAttr(spmd::kEntryAttr))
    std::stable_partition(ordered.begin(), ordered.end(),
                          std::not_fn(spmd::dependsOnShape));
  if (facts.leader)
    persistentBytes = std::max(persistentBytes, facts.leader->bytes);
  auto place = [&](nn::VariableOp variable, int64_t bytes) {
    if (facts.leader && !spmd::dependsOnShape(variable))
      if (auto found = facts.leader->places.find(variable.getSymName());
          found != facts.leader->places.end() && found->second.bytes == bytes)
        return found->second.offset;
    return take(bytes);
  };
  for (nn::VariableOp variable : ordered) {
    RankedTensorType type = variable.getTensorType();
    StringRef name = variable.getSymName();
    if (elsewhere.contains(name) || variable->hasAttr(nn::kUnreadAttr) ||
        !llvm::is_contained(dist::holdersOf(variable), facts.pipeRank))
      continue;
    dist::LayoutAttr layout = dist::layoutOf(variable);
    if (auto state = layoutOfState.find(name); state != layoutOfState.end())
      layout = state->second;
    auto [it, isNew] = variables.try_emplace(name.str());
    Storage &storage = it->second;
    if (isNew) {
      storage.purpose = spmd::Purpose::variable;
      storage.name = name.str();
      storage.bytes = nn::byteSize(localType(layout, type));
      storage.offset = place(variable, storage.bytes);
    }
    storage.global = type;
    storage.layout = layout;
    // A gradient without a layout of its own is whole on every rank.
    for (auto *each : {&gradients, &gradientShards})
      if (auto gradient = each->find(name.str());
          gradient != each->end() && !layout.isReplicated()) {
        gradient->second.global = type;
        gradient->second.layout = layout;
      }
  }
}

spmd::StateLayout ClassMemory::describeState() const {
  spmd::StateLayout layout;
  layout.bytes = stateBytes;
  for (const auto &[name, gradient] : facts.gradients)
    layout.gradientOrder[name] = gradient.order;
  for (nn::VariableOp variable : facts.frozen)
    layout.frozen.push_back(variable.getSymName().str());
  for (const auto &[name, storage] : variables)
    if (!bucketOf(name))
      layout.places[name] = {storage.offset, storage.bytes};
  return layout;
}

/// A sum that is a gradient is accumulated in its bucket.
void ClassMemory::placeAccumulators(func::FuncOp step) {
  for (const Bucket &bucket : buckets)
    for (Operation *update : bucket.updates)
      if (auto sum = localGradient(update).getDefiningOp<nn::AccumulateOp>())
        accumulators.try_emplace(sum.getId(),
                                 gradient(nn::updatedVariable(update)));
  for (auto sum : step.getOps<nn::AccumulateOp>()) {
    auto [entry, isNew] = accumulators.try_emplace(sum.getId());
    if (!isNew)
      continue;
    Storage &storage = entry->second;
    storage.purpose = spmd::Purpose::accumulator;
    storage.name =
        locationName(sum.getLoc()) + " sum " + std::to_string(sum.getId());
    storage.bytes = nn::byteSize(nn::tensorType(sum));
    storage.offset = take(storage.bytes);
  }
}

void ClassMemory::placeInputs(ArrayRef<func::FuncOp> functions) {
  // The last micro-batch of a step may be smaller than the others.
  std::map<std::string, int64_t> largest, offsets;
  for (func::FuncOp function : functions)
    for (BlockArgument input : function.getArguments()) {
      std::string name = nn::nameOfInput(input);
      int64_t &bytes = largest[name];
      if (!dist::isCutIntoStages(function) || !input.use_empty() ||
          facts.lasting->contains(name))
        bytes = std::max(bytes, nn::byteSize(nn::tensorType(input)));
    }
  for (func::FuncOp function : functions)
    for (BlockArgument input : function.getArguments()) {
      std::string name = nn::nameOfInput(input);
      Storage &storage = inputs[(function.getName() + "/" + name).str()];
      storage.purpose = spmd::Purpose::input;
      storage.name = name;
      storage.bytes = nn::byteSize(nn::tensorType(input));
      if (!offsets.count(name))
        offsets[name] = take(largest[name]);
      storage.offset = offsets[name];
      NamedAttrList attributes;
      for (StringRef key :
           {nn::kLabelAttr, nn::kLimitAttr, nn::kIgnoreIndexAttr})
        if (auto value = nn::attrOf<Attribute>(input, key))
          attributes.append(key.split('.').second, value);
      if (StringAttr subject = nn::gradientSubjectOf(input))
        attributes.append(kGradientOfAttr, subject);
      storage.description = attributes.getDictionary(input.getContext());
      if (auto global = nn::attrOf<TypeAttr>(input, spmd::kGlobalAttr))
        storage.global = global.getValue();
      storage.layout = nn::attrOf<dist::LayoutAttr>(input, dist::kLayoutAttr);
    }
}

int64_t ClassMemory::temporariesBegin(func::FuncOp function) const {
  return spmd::phaseOf(function) == spmd::Phase::predict ? predictionsEnd
                                                         : persistentBytes;
}

void ClassMemory::placeResults(func::FuncOp function) {
  for (unsigned i = 0; i < function.getNumResults(); ++i) {
    auto name = function.getResultAttrOfType<StringAttr>(i, nn::kNameAttr);
    Storage storage;
    auto type = cast<RankedTensorType>(function.getResultTypes()[i]);
    storage.purpose = spmd::Purpose::result;
    storage.name = name ? name.str() : "result" + std::to_string(i);
    Value result = rootOf(function.front().getTerminator()->getOperand(i));
    if (!spmd::isHostResult(result.getDefiningOp()))
      storage.bytes = nn::byteSize(type);
    storage.offset = take(storage.bytes);
    if (auto global =
            function.getResultAttrOfType<TypeAttr>(i, spmd::kGlobalAttr))
      storage.global = global.getValue();
    storage.layout =
        function.getResultAttrOfType<dist::LayoutAttr>(i, dist::kLayoutAttr);
    if (Attribute subject = function.getResultAttr(i, kGradientOfAttr))
      storage.description = DictionaryAttr::get(
          function.getContext(),
          Builder(function).getNamedAttr(kGradientOfAttr, subject));
    results[(function.getName() + "/" + storage.name).str()] = storage;
  }
}

namespace {

Storage lookup(const std::map<std::string, Storage> &map, StringRef name) {
  auto it = map.find(name.str());
  return it == map.end() ? Storage() : it->second;
}

} // namespace

RankedTensorType ClassMemory::localType(dist::LayoutAttr layout,
                                        RankedTensorType type) const {
  return facts.grid && layout
             ? dist::localType(facts.grid, layout, type, facts.rank)
             : type;
}

const Bucket *ClassMemory::bucketOf(StringRef variable) const {
  auto it = bucketOfVariable.find(variable.str());
  return it == bucketOfVariable.end() ? nullptr : &buckets[it->second];
}

Storage ClassMemory::variable(StringRef name) const {
  return lookup(variables, name);
}
Storage ClassMemory::gradient(StringRef name) const {
  return lookup(gradients, name);
}
Storage ClassMemory::reducedGradient(StringRef name) const {
  return lookup(bucketOf(name)->hasGradientShard() ? gradientShards : gradients,
                name);
}
Storage ClassMemory::accumulator(int64_t id) const {
  return accumulators.lookup(id);
}
Storage ClassMemory::input(func::FuncOp function, unsigned i) const {
  return lookup(inputs, (function.getName() + "/" +
                         nn::nameOfInput(function.getArgument(i)))
                            .str());
}
Storage ClassMemory::result(StringRef function, StringRef name) const {
  return lookup(results, (function + "/" + name).str());
}

llvm::StringMap<Value>
ClassMemory::temporaryGradients(func::FuncOp function) const {
  llvm::DenseMap<int64_t, Value> sums;
  for (auto sum : function.getOps<nn::AccumulateOp>())
    sums[sum.getId()] = sum;
  bool isStep = spmd::phaseOf(function) == spmd::Phase::step;
  llvm::StringMap<Value> values;
  for (const Bucket &bucket : getBuckets()) {
    if (!bucket.placements.shardsGradient())
      continue;
    for (auto [name, update] : llvm::zip(bucket.parameters, bucket.updates))
      if (isStep)
        values[name] = localGradient(update);
      else if (auto id = facts.gradients.lookup(name).accumulator;
               id && sums.contains(*id))
        values[name] = sums[*id];
  }
  return values;
}
