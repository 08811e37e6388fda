//===- BufferAssignment.cpp - Where each value of a step lives ------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// BufferAssignment.h has the terms and an example. This file implements
// FunctionMemory, in the order of its constructor: values get storages, targets
// are bound to their places, and lifetimes are computed. `reserve` and `place`
// then choose the offsets. Targets.cpp has the binding, and ClassMemory.cpp the
// fixed storages.
//
//===----------------------------------------------------------------------===//

#include "passes/Schedule/BufferAssignment.h"
#include "dialects/Dist/IR/Offload.h"
#include "dialects/NN/IR/Experts.h"
#include "dialects/NN/IR/Function.h"
#include "dialects/NN/IR/Recomputed.h"
#include "dialects/NN/IR/RowAccesses.h"
#include "dialects/SPMD/IR/HostResults.h"
#include "dialects/SPMD/IR/Offload.h"
#include "passes/Schedule/ArenaPlanner.h"
#include "passes/Schedule/Fragments.h"
#include "runtime/text/Quantity.h"

using namespace mlir;
using namespace partita;

/// Returns the operand whose storage `value` takes over as a reshape or as an
/// all-reduce, or null.
static Value sharedOperandOf(Value value) {
  Operation *op = value.getDefiningOp();
  return isa_and_nonnull<nn::ReshapeOp, spmd::AllReduceOp>(op)
             ? op->getOperand(0)
             : Value();
}

FunctionMemory::FunctionMemory(func::FuncOp function, const ClassMemory &memory,
                               Timeline timeline, bool overlap)
    : function(function), memory(memory), timeline(std::move(timeline)),
      fragments(function),
      temporaryGradients(memory.temporaryGradients(function)),
      arrivals(function, overlap) {
  Operation *terminator = function.front().getTerminator();
  // Collect the targets first, so that `assignStorages` does not let a fused
  // loop or a matmul compute one in place. It would share the operand's
  // storage, and `bindTargets` might then be unable to give it its own place.
  for (Value value : terminator->getOperands())
    targets.insert(value);
  // A function's results are too large to be copied after an all-reduce.
  if (nn::compilesToFunction(function))
    for (Value value : terminator->getOperands())
      for (; value; value = sharedOperandOf(value))
        targets.insert(value);
  for (Operation &op : function.front()) {
    if (nn::isUpdate(&op))
      targets.insert(localGradient(&op));
    if (auto assign = dyn_cast<nn::AssignOp>(op))
      targets.insert(assign.getValue());
    if (auto send = dyn_cast<spmd::SendOp>(op))
      targets.insert(send.getX());
    if (auto reduce = dyn_cast<spmd::AllReduceOp>(op);
        reduce && targets.contains(reduce.getY()))
      targets.insert(reduce.getX());
  }
  for (const auto &gradient : temporaryGradients)
    if (auto sum = gradient.second.getDefiningOp<nn::AccumulateOp>()) {
      shardedSums.insert(sum);
      targets.insert(sum->getOperand(0));
    }
  for (auto sum : function.getOps<nn::AccumulateOp>())
    if (!isShardedSum(sum))
      inPlaceSums.add(sum);
  addTemporaryBuckets();
  assignStorages();
  joinCollectives();
  bindTargets();
  bindResults();
  bindMailboxes();
  computeLifetimes();
  if (fragments.isMarked())
    findUsers();
  for (auto [id, storage] : llvm::enumerate(storages))
    if (!storage.isFixed() && storage.group < 0)
      temporaries.push_back(int(id));
}

void FunctionMemory::addTemporaryBuckets() {
  // A class may take part in a gather without reading the result. Such gathers
  // run one after another on the comm stream, so they can all use one group.
  int unread = -1;
  for (TimedTask &task : timeline) {
    int &group = task.group;
    // `done` is the index of the operation after which the compute stream waits
    // for the task. It is set only if the task has a temporary bucket.
    if (!task.done)
      continue;
    bool isUnread = task.kind == TimedTask::gather && !task.isRead;
    group = isUnread && unread >= 0 ? unread : int(groups.size());
    groups.resize(std::max(groups.size(), size_t(group) + 1));
    if (isUnread)
      unread = group;
    const Bucket &bucket = memory.getAllBuckets()[task.bucket];
    groups[group].bytes = std::max(groups[group].bytes, bucket.bytes);
    groupOfBucket[{task.kind, &bucket, task.fragment}] = group;
  }
}

Storage FunctionMemory::member(TimedTask::Kind kind, StringRef parameter,
                               size_t fragment) const {
  const Bucket *bucket = memory.bucketOf(parameter);
  size_t i =
      llvm::find(bucket->parameters, parameter) - bucket->parameters.begin();
  Storage storage;
  storage.purpose = kind == TimedTask::gather ? spmd::Purpose::gathered
                                              : spmd::Purpose::unreduced;
  storage.name = parameter.str();
  storage.bytes = bucket->sizes[i];
  storage.group = groupOfBucket.at({kind, bucket, fragment});
  storage.groupOffset = bucket->offsets[i];
  return storage;
}

int FunctionMemory::addStorage(const Storage &storage) {
  if (storage.isFixed()) {
    // A fixed storage is added only once, however often the function reads it.
    std::string key =
        std::to_string(static_cast<int>(storage.purpose)) + "/" + storage.name;
    auto [it, isNew] = fixedStorages.try_emplace(key, storages.size());
    if (!isNew)
      return it->second;
  }
  storages.push_back(storage);
  return storages.size() - 1;
}

std::string FunctionMemory::nameOf(Operation *op) const {
  std::string name = locationName(op->getLoc());
  if (name.empty())
    name = op->getName().stripDialect().str();
  if (nn::isRecomputed(op))
    return name + ".recomputed";
  return nn::isForward(op) ? name : name + ".grad";
}

std::string FunctionMemory::sourceOf(spmd::ReshardOp move) const {
  Value value = move.getX();
  while (Operation *producer = value.getDefiningOp()) {
    if (!isa<nn::ReshapeOp, spmd::ReshardOp>(producer))
      break;
    value = producer->getOperand(0);
  }
  if (auto read = value.getDefiningOp<nn::ReadOp>())
    return read.getVariable().str();
  if (Operation *producer = value.getDefiningOp())
    return nameOf(producer);
  return storages[storageOf(value)].name;
}

int FunctionMemory::addTemporary(Value value, StringRef name) {
  Storage storage;
  storage.name = name.str();
  // Two kinds of result need no bytes in the arena. One is assembled on the
  // host. The other is a halo exchange that is read only through slices, its
  // *strips*. Each is copied straight from the operand and the staging buffer.
  if (!spmd::isHostResult(value.getDefiningOp()) &&
      !isUnpackedInStrips(value.getDefiningOp()))
    storage.bytes = nn::byteSize(nn::tensorType(value));
  return addStorage(storage);
}

/// Returns the operand of a reduce-scatter or the result of an all-gather if it
/// can double as the staging buffer, and otherwise null. The ranks' shards must
/// be contiguous in it, as when the positions of a single sample are sharded.
///
/// It must also be no target, which `bindTargets` would move to a fixed place.
/// So only two cases are accepted: an operand that a matmul or a fused loop
/// computes for this reduce-scatter alone, and a result that only matmuls read.
/// The routed matmuls of a mixture of experts count as matmuls.
static Value stagedInPlace(spmd::ReshardOp move) {
  Value whole;
  if (isa<spmd::AllGatherOp>(move) && !move->use_empty() &&
      llvm::all_of(move->getUsers(), [&](Operation *user) {
        auto matmul = dyn_cast<nn::MatmulOp>(user);
        return nn::isRouted(user) ||
               (matmul && matmul.getBias() != move.getY());
      }))
    whole = move.getY();
  if (isa<spmd::ReduceScatterOp>(move) && move.getX().hasOneUse() &&
      isa_and_nonnull<nn::MatmulOp, nn::RoutedMatmulOp, nn::FusedOp>(
          move.getX().getDefiningOp()))
    whole = move.getX();
  if (!whole || move.getAxes().size() != 1 || nn::shapeOf(whole).size() < 2 ||
      nn::tensorType(whole).getNumElements() == 0)
    return {};
  dist::LayoutAttr from = move.getFrom(), to = move.getTo();
  for (auto [dim, size] : llvm::enumerate(nn::shapeOf(whole))) {
    if (from.getDims()[dim] != to.getDims()[dim])
      return from.getRanges()[dim].empty() && to.getRanges()[dim].empty()
                 ? whole
                 : Value();
    if (size != 1)
      break;
  }
  return {};
}

/// Gives a reshard its result and its staging buffer. The result cannot
/// overwrite the operand, since the elements that stay on the rank are copied
/// while others arrive.
void FunctionMemory::assignMove(spmd::ReshardOp move) {
  std::string name = nameOf(move), source = sourceOf(move);
  put(move.getY(),
      addTemporary(move.getY(), source == name ? "part of " + name
                                               : source + " for " + name));
  if (isa<spmd::SliceOp>(move))
    return;
  // Use the operand or the result as the staging buffer if possible. Do not
  // with offloading, which may put that value in host memory, while a staging
  // buffer must stay on the device.
  if (Value whole = stagedInPlace(move);
      whole && storages[storageOf(whole)].isFree() &&
      !dist::Offload(function->getParentOfType<ModuleOp>())) {
    stagingOfMove[move] = storageOf(whole);
    return;
  }
  Storage staging;
  staging.name = "staging of " + name;
  int64_t elements = memory.stagingElements(move);
  staging.bytes = nn::byteSize(
      RankedTensorType::get({elements}, move.getGlobalType().getElementType()));
  stagingOfMove[move] = addStorage(staging);
}

void FunctionMemory::put(Value value, int storage) {
  storageOfValue[value] = storage;
  storages[storage].last = std::max(storages[storage].last, lastUseOf(value));
}

bool partita::hasOneReader(Value value) {
  auto view = value.getDefiningOp<nn::ReshapeOp>();
  return value.hasOneUse() && (!view || hasOneReader(view.getX()));
}

/// Gives each value a storage, in program order. A result takes the storage of
/// an operand where the operation can work in place.
void FunctionMemory::assignStorages() {
  for (auto [i, argument] : llvm::enumerate(function.getArguments()))
    put(argument, addStorage(memory.input(function, i)));
  for (Operation &op : function.front().without_terminator()) {
    int64_t i = indexOf(&op);
    if (auto read = dyn_cast<nn::ReadOp>(op)) {
      Storage storage = memory.variable(read.getVariable());
      if (storage.shard)
        storage = member(TimedTask::gather, read.getVariable(),
                         fragments.ofRead(read, i));
      put(read.getValue(), addStorage(storage));
      continue;
    }
    if (auto sum = dyn_cast<nn::AccumulateOp>(op)) {
      assignSum(sum);
      continue;
    }
    if (auto receive = dyn_cast<spmd::ReceiveOp>(op)) {
      int id = mailboxes[&op] = addTemporary(receive, nameOf(&op));
      storages[id].users.channel = int64_t(receive.getChannel());
      put(receive, id);
      continue;
    }
    if (auto reshape = dyn_cast<nn::ReshapeOp>(op)) {
      put(reshape.getY(), storageOf(reshape.getX()));
      continue;
    }
    if (auto reduce = dyn_cast<spmd::AllReduceOp>(op)) {
      int from = storageOf(reduce.getX());
      // An all_reduce works in place, so its operand is copied first if another
      // operation still needs it. A bucketed one runs later, on the whole
      // bucket.
      bool mayChange = storages[from].isFree() ||
                       storages[from].purpose == spmd::Purpose::accumulator;
      if (isBucketed(reduce) || (hasOneReader(reduce.getX()) && mayChange)) {
        put(reduce.getY(), from);
        continue;
      }
      int to = addTemporary(reduce.getY(), nameOf(&op));
      put(reduce.getY(), to);
      copies.push_back({i - 1, reduce.getX(), to});
      continue;
    }
    if (auto insert = dyn_cast<nn::InsertSliceOp>(op)) {
      assignInsert(insert);
      continue;
    }
    if (isa<nn::FusedOp, nn::FusedRowsOp>(op) && !inPlaceSums.isAbsorbed(&op)) {
      assignFused(&op, i);
      continue;
    }
    // A matmul can accumulate onto its addend, a bias of the result's shape.
    if (auto matmul = dyn_cast<nn::MatmulOp>(op))
      if (Value addend = matmul.getAddend();
          addend && hasOneReader(addend) &&
          storages[storageOf(addend)].isFree() && !targets.contains(matmul)) {
        put(matmul, storageOf(addend));
        continue;
      }
    if (auto move = dyn_cast<spmd::ReshardOp>(op)) {
      assignMove(move);
      continue;
    }
    for (Value result : op.getResults()) {
      std::optional<int64_t> sum = inPlaceSums.accumulatorOf(result);
      put(result, sum ? addStorage(memory.accumulator(*sum))
                      : addTemporary(result, nameOf(&op)));
    }
  }
}

/// A sum over micro-batches lives in its accumulator. If the accumulator is
/// sharded, the storage holds only this micro-batch's term, until it is sent.
void FunctionMemory::assignSum(nn::AccumulateOp sum) {
  if (!isShardedSum(sum))
    return put(sum, addStorage(memory.accumulator(sum.getId())));
  Value term = sum->getOperand(0);
  if (hasOneReader(term) && storages[storageOf(term)].isFree())
    return put(sum, storageOf(term));
  put(sum, addTemporary(sum, nameOf(sum)));
  copies.push_back({indexOf(sum) - 1, term, storageOf(sum)});
}

void FunctionMemory::assignInsert(nn::InsertSliceOp insert) {
  Value x = insert.getX();
  if (hasOneReader(x) && storages[storageOf(x)].isFree())
    return put(insert, storageOf(x));
  put(insert, addTemporary(insert, nameOf(insert)));
  copies.push_back({indexOf(insert) - 1, x, storageOf(insert)});
}

/// Whether a fused loop may write `output` over `input`: each iteration must
/// read only the elements that it then overwrites.
static bool readsWhatItWrites(OpOperand &input, OpResult output) {
  ArrayRef<int64_t> read = nn::shapeOf(input.get()),
                    written = nn::shapeOf(output);
  Operation *loop = input.getOwner();
  if (isa<nn::FusedOp>(loop))
    return read == written;
  return ShapedType::getNumElements(read) ==
             ShapedType::getNumElements(written) &&
         nn::widthOf(read) == nn::widthOf(written) &&
         nn::RowAccesses(loop->getAttrDictionary())
             .canOverwrite(input.getOperandNumber(),
                           loop->getNumOperands() + output.getResultNumber());
}

/// Lets each result of the fused loop `op`, which has the index `i`, overwrite
/// an operand of the same size that is dead afterwards, if there is one.
void FunctionMemory::assignFused(Operation *op, int64_t i) {
  llvm::SmallDenseSet<int> taken;
  for (OpResult output : op->getResults()) {
    auto canTake = [&](Value input) {
      const int candidate = storageOf(input);
      const Storage &storage = storages[candidate];
      // Every value in the storage must be dead after this operation.
      return storage.isFree() && storage.last <= i &&
             storage.bytes == nn::byteSize(nn::tensorType(output)) &&
             !taken.contains(candidate) &&
             llvm::all_of(op->getOpOperands(), [&](OpOperand &other) {
               return storageOf(other.get()) != candidate ||
                      readsWhatItWrites(other, output);
             });
    };
    auto input = llvm::find_if(op->getOperands(), canTake);
    const int chosen = input == op->operand_end() || targets.contains(output)
                           ? addTemporary(output, nameOf(op))
                           : storageOf(*input);
    taken.insert(chosen);
    put(output, chosen);
  }
}

/// Groups the operands of consecutive all-reduces with equal axes, reduction
/// and element type, so that one collective reduces them all and its latency is
/// paid once.
void FunctionMemory::joinCollectives() {
  SmallVector<spmd::AllReduceOp> run;
  auto close = [&] {
    if (run.size() > 1) {
      Storage group;
      int id = groups.size();
      for (spmd::AllReduceOp reduce : run) {
        Storage &member = storages[storageOf(reduce.getX())];
        member.group = id;
        member.groupOffset = spmd::alignUp(group.bytes);
        group.bytes = member.groupOffset + member.bytes;
        joint[run.front()].push_back(reduce);
      }
      groups.push_back(group);
    }
    run.clear();
  };
  auto canJoin = [&](spmd::AllReduceOp reduce) {
    int storage = storageOf(reduce.getX());
    // Only ordinary temporaries that are reduced in place can join. A target
    // should stay out, since it would have to be copied. The exception is the
    // sums of a batch norm, which are gradients too, and a function's small
    // gradients: copying them costs less than another collective.
    bool mayMove = !targets.contains(reduce.getY()) ||
                   (nn::compilesToFunction(function) &&
                    nn::isSmallGradient(reduce.getType())) ||
                   reduce.getX().getDefiningOp<nn::NormalizeSumsOp>();
    return storageOf(reduce.getY()) == storage && storages[storage].isFree() &&
           mayMove && !isBucketed(reduce) && !isReturnedOnly(reduce);
  };
  for (Operation &op : function.front()) {
    auto reduce = dyn_cast<spmd::AllReduceOp>(op);
    if (!reduce || !canJoin(reduce)) {
      close();
      continue;
    }
    bool matches =
        run.empty() ||
        (run.front().getAxes() == reduce.getAxes() &&
         run.front().getReduction() == reduce.getReduction() &&
         nn::tensorType(run.front().getX()).getElementType() ==
             nn::tensorType(reduce.getX()).getElementType() &&
         llvm::none_of(run, [&](spmd::AllReduceOp other) {
           return storageOf(other.getX()) == storageOf(reduce.getX());
         }));
    if (!matches || reduce->hasAttr(spmd::kAloneAttr))
      close();
    run.push_back(reduce);
  }
  close();
}

/// Sets `first` and `last` of each storage and group. Communication is
/// asynchronous, so its buffers stay live until the compute stream waits for
/// it.
void FunctionMemory::computeLifetimes() {
  for (Storage &storage : storages) {
    storage.first = INT64_MAX;
    storage.last = -1;
  }
  for (auto [value, id] : storageOfValue) {
    Storage &storage = storages[id];
    Operation *producer = value.getDefiningOp();
    int64_t defined = producer ? indexOf(producer) : 0;
    storage.first = std::min(storage.first, defined);
    storage.last = std::max(storage.last, std::max(defined, lastUseOf(value)));
  }
  for (auto [move, id] : stagingOfMove) {
    storages[id].first = std::min(storages[id].first, indexOf(move));
    storages[id].last = std::max(storages[id].last, arrivals.arrivalOf(move));
    // The result is unpacked even if it has no user.
    Storage &result = storages[storageOf(move->getResult(0))];
    result.last = std::max(result.last, arrivals.arrivalOf(move));
    // All strips are unpacked together, when the first one is needed, so each
    // is live from the reshard on.
    if (isUnpackedInStrips(move))
      for (Operation *strip : move->getUsers())
        storages[storageOf(strip->getResult(0))].first = indexOf(move);
  }
  for (const CopyStep &copy : copies) {
    Storage &from = storages[storageOf(copy.from)];
    Storage &to = storages[copy.to];
    from.last = std::max(from.last, copy.after + 1);
    to.first = std::min(to.first, std::max<int64_t>(copy.after, 0));
  }
  // The schedule sends and receives messages between the calls of fragments, so
  // a mailbox counts as live for the whole function.
  for (int id : llvm::make_second_range(mailboxes)) {
    storages[id].first = 0;
    storages[id].last = indexOf(function.front().getTerminator());
  }
  for (Storage &group : groups)
    group.first = INT64_MAX, group.last = -1;
  for (const Storage &storage : storages)
    if (storage.group >= 0) {
      Storage &group = groups[storage.group];
      group.first = std::min(group.first, storage.first);
      // The update reads the rank's shard of a gradient, and so does not use
      // the temporary bucket.
      if (storage.purpose != spmd::Purpose::unreduced)
        group.last = std::max(group.last, storage.last);
    }
  // A temporary bucket is live at least from the start of its task until the
  // compute stream waits for that task.
  for (const TimedTask &task : timeline)
    if (task.group >= 0) {
      Storage &group = bucketOf(task);
      group.first = std::min(group.first, std::max<int64_t>(task.start, 0));
      group.last = std::max(group.last, *task.done);
    }
}

/// Records which fragments use each temporary, which decides whether it needs a
/// ring. A collective ends within the fragment that begins it, so the later
/// wait for its result does not count as a use.
void FunctionMemory::findUsers() {
  auto note = [&](int id, int64_t index) {
    Storage &storage = storages[id];
    if (!storage.isFixed())
      (storage.group < 0 ? storage : groups[storage.group])
          .users.fragments.insert(fragments.at(index));
  };
  for (auto [value, id] : storageOfValue) {
    if (Operation *producer = value.getDefiningOp())
      note(id, indexOf(producer));
    // The update reads the rank's shard of a gradient, and so does not use the
    // temporary bucket.
    if (storages[id].purpose == spmd::Purpose::unreduced)
      continue;
    for (OpOperand &use : value.getUses())
      if (isa<func::ReturnOp>(use.getOwner()))
        note(id, fragments.markOf(fragments.ofResult(use)));
      else if (!nn::isUpdate(use.getOwner()))
        note(id, indexOf(use.getOwner()));
  }
  for (const CopyStep &copy : copies) {
    note(storageOf(copy.from), copy.after);
    note(copy.to, copy.after);
  }
  for (const TimedTask &task : timeline) {
    if (task.group < 0 || (task.kind == TimedTask::gather && !task.isRead))
      continue;
    Storage &group = bucketOf(task);
    group.users.fragments.insert(fragments.at(task.start));
    // The padding in a bucket is zeroed just before its first gradient is
    // computed, which may be in an earlier fragment.
    if (task.kind == TimedTask::send)
      group.users.fragments.insert(fragments.at(group.first - 1));
  }
}

std::vector<Storage *> FunctionMemory::getTemporaries() {
  std::vector<Storage *> all;
  all.reserve(temporaries.size() + groups.size());
  for (int id : temporaries)
    all.push_back(&storages[id]);
  llvm::append_range(all, llvm::make_pointer_range(groups));
  return all;
}

std::vector<const Storage *> FunctionMemory::findOffloadable(Rings &rings) {
  dist::Offload offload(function->getParentOfType<ModuleOp>());
  if (!offload.isAuto() && !offload.moves(dist::OffloadKind::activations))
    return {};
  // A value may be offloaded if it needs a ring, or if the forward pass
  // computes it and a recomputed operation reads it. Other values that the
  // backward pass reads, such as those of a last block that is not recomputed,
  // are left out: they are needed at once, and offloading would only delay it.
  // They are included (`takesAll`) only if nothing is recomputed and the user
  // has asked for `activations` rather than `auto`.
  bool takesAll = !offload.isAuto() &&
                  llvm::none_of(llvm::make_pointer_range(function.front()),
                                nn::isRecomputed);
  int64_t backward = fragments.getBackwardBegin();
  llvm::DenseSet<int> saved;
  for (Operation &op : function.front())
    if (indexOf(&op) >= backward && (takesAll || nn::isRecomputed(&op)))
      for (Value operand : op.getOperands())
        if (storages[storageOf(operand)].first < backward)
          saved.insert(storageOf(operand));
  std::vector<const Storage *> found;
  for (int id : temporaries)
    if (const Storage &storage = storages[id];
        storage.isFree() &&
        (saved.contains(id) || rings.findOrAdd(storage.users)))
      found.push_back(&storage);
  llvm::stable_sort(found, [](const Storage *a, const Storage *b) {
    return a->bytes > b->bytes;
  });
  return found;
}

void FunctionMemory::reserve(Rings &rings) {
  // Each value that may be offloaded gets a ring to itself, so that
  // partita-offload can move it alone. `numbers` counts these rings for each
  // set of fragments, so that the class's other functions reuse them. Other
  // temporaries that need a ring share one if they have the same users.
  llvm::DenseMap<const Storage *, Ring *> own;
  std::map<std::set<size_t>, size_t> numbers;
  for (const Storage *storage : findOffloadable(rings))
    own[storage] = rings.findOrAddSaved(storage->users,
                                        numbers[storage->users.fragments]++);
  llvm::DenseMap<const Ring *, int64_t> filled;
  for (const Storage *storage : getTemporaries())
    if (Ring *ring = own.contains(storage) ? own[storage]
                                           : rings.findOrAdd(storage->users)) {
      int64_t &bytes = filled[ring];
      inRings[storage] = {ring, bytes};
      bytes += spmd::alignUp(storage->bytes);
      ring->bytes = std::max(ring->bytes, bytes);
    }
}

int64_t FunctionMemory::place(int64_t begin) {
  std::vector<ArenaBuffer> buffers;
  std::vector<Storage *> placed;
  for (Storage *storage : getTemporaries())
    if (auto [ring, offset] = inRings.lookup(storage); ring) {
      storage->offset = ring->begin + offset;
    } else {
      buffers.push_back({storage->bytes, storage->first, storage->last});
      placed.push_back(storage);
    }
  int64_t end = begin + planArena(buffers, spmd::kAlignment);
  for (auto [storage, buffer] : llvm::zip(placed, buffers))
    storage->offset = begin + buffer.offset;
  return end;
}

void FunctionMemory::takePrefetched(size_t task, int64_t offset) {
  timeline[task].isPrefetched = true;
  bucketOf(timeline[task]).offset = offset;
}

void FunctionMemory::addPrefetch(size_t task, size_t after) {
  TimedTask prefetch{TimedTask::prefetch, timeline[task].bucket};
  prefetch.start = timeline[after].start;
  prefetch.group = int(groups.size());
  Storage bucket = bucketOf(timeline[task]);
  bucket.first = prefetch.start;
  bucket.last = TimedTask::kEnd;
  groups.push_back(bucket);
  timeline.insert(timeline.begin() + std::ptrdiff_t(after) + 1, prefetch);
}

int64_t FunctionMemory::offsetOf(int id) const {
  const Storage &storage = storages[id];
  if (storage.group >= 0)
    return groups[storage.group].offset + storage.groupOffset;
  return storage.offset;
}

LogicalResult partita::verifyArenas(ModuleOp module) {
  for (auto rankClass : module.getOps<spmd::ClassOp>()) {
    uint64_t arena = rankClass.getArenaBytes().value_or(0);
    if (arena < uint64_t(spmd::kHostArena))
      continue;
    spmd::BufferOp largest;
    module.walk([&](spmd::BufferOp buffer) {
      if (!largest || spmd::bufferBytes(buffer) > spmd::bufferBytes(largest))
        largest = buffer;
    });
    return emitError(UnknownLoc::get(module.getContext()))
           << "a rank would store " << formatBytes(double(arena))
           << ", expected less than 2^48 bytes; the largest tensor is '"
           << largest.getName() << "', " << largest.getBuffer().getType()
           << "; try more ranks, --micro-batch 1 or smaller inputs";
  }
  return success();
}
