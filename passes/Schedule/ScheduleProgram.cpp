//===- ScheduleProgram.cpp - Launches, streams, events and buckets --------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Replaces every class function by its scheduled form. What the classes of a
// stage must agree on is decided here, memory by ClassMemory and
// FunctionMemory, and order and streams by FunctionSchedule.
//
//===----------------------------------------------------------------------===//

#include "dialects/Dist/IR/Offload.h"
#include "dialects/Dist/IR/Pipeline.h"
#include "dialects/Dist/IR/Servers.h"
#include "dialects/Dist/Interfaces/EqualOps.h"
#include "dialects/Dist/Interfaces/Stages.h"
#include "dialects/Dist/Machine/RankDevices.h"
#include "dialects/NN/IR/Function.h"
#include "dialects/NN/IR/Updates.h"
#include "dialects/SPMD/IR/PhaseName.h"
#include "dialects/SPMD/IR/StepOrder.h"
#include "mlir/Dialect/Arith/IR/Arith.h"
#include "mlir/Dialect/Math/IR/Math.h"
#include "passes/Analysis/Cost/LaunchShape.h"
#include "passes/Schedule/ChooseAlgorithms.h"
#include "passes/Schedule/Fragments.h"
#include "passes/Schedule/FunctionSchedule.h"
#include "passes/Schedule/LoopOverlap.h"
#include "passes/Schedule/Mixing.h"
#include "passes/Schedule/Passes.h"
#include "passes/Schedule/ServerSchedule.h"
#include "passes/Schedule/ShardedReads.h"
#include "llvm/ADT/MapVector.h"
#include "llvm/ADT/SetVector.h"

using namespace mlir;
using namespace partita;

namespace partita {
#define GEN_PASS_DEF_SCHEDULEPROGRAM
#include "passes/Schedule/Passes.h.inc"
} // namespace partita

namespace {

struct ScheduleProgramPass
    : partita::impl::ScheduleProgramBase<ScheduleProgramPass> {
  using ScheduleProgramBase::ScheduleProgramBase;

  void runOnOperation() override {
    ModuleOp module = getOperation();
    if (failed(nn::verifyFunctions(module)) ||
        failed(cost::verifyCosts(module)) || failed(verifyClipNorm(module)) ||
        failed(Mixing::verify(module)))
      return signalPassFailure();

    promoteTables(module);
    llvm::StringSet<> sharded;
    for (auto variable : module.getOps<nn::VariableOp>())
      if (hasShardedValue(variable))
        sharded.insert(variable.getSymName());
    std::vector<std::vector<Scheduled>> stages;
    StagingTables tables;
    for (const dist::Stage &stage : dist::stagesOf(module)) {
      stages.emplace_back();
      for (spmd::ClassOp classOp : stage)
        if (failed(prepare(classOp, sharded, tables,
                           stages.back().emplace_back())))
          return signalPassFailure();
    }
    if (stages.size() > 1 && dist::serversOf(module) > 0) {
      module.emitError("has servers, which need classes that all update the "
                       "same parameters");
      return signalPassFailure();
    }
    SmallVector<Scheduled *> all;
    for (std::vector<Scheduled> &stage : stages)
      llvm::append_range(all, llvm::make_pointer_range(stage));
    markEverywhere(all, spmd::kImmediateAttr,
                   [](Scheduled &, func::FuncOp function) {
                     return reductionsOf(function, needsOwnCall);
                   });
    // The runtime looks for a tensor on all ranks of a pipeline rank.
    std::map<int64_t, llvm::StringSet<>> lasting;
    std::vector<CommunicationOrder> orders;
    for (std::vector<Scheduled> &stage : stages) {
      shareFacts(stage, lasting[stage.front().facts.pipeRank]);
      for (Scheduled &entry : stage) {
        entry.memory.emplace(module, entry.step, entry.functions, entry.facts,
                             bucketSizesOf(entry));
        if (module->hasAttr(spmd::kEntryAttr) && !entry.facts.leader)
          entry.memory->describeState().recordOn(entry.classOp);
      }
      // Offloaded state is staged in the memory of the activations, so its
      // updates cannot run beside the next step.
      orders.push_back({overlap, overlapSteps && !dist::Offload(module),
                        tasksOf(slowestOf(stage))});
      placeAllTasks(stage, orders.back());
    }
    if (all.size() > 1)
      separateCollectives(all);
    for (auto [stage, order] : llvm::zip_equal(stages, orders))
      scheduleStage(stage, order);
    if (failed(verifyArenas(module)) || failed(chooseAlgorithms(module)))
      return signalPassFailure();
    if (all.empty())
      return;
    if (dist::PipelineAttr::of(module))
      for (Scheduled *entry : all)
        noteFlops(entry->classOp);
    numBuckets = all.front()->memory->getBuckets().size();
    arenaBytes = *all.front()->classOp.getArenaBytes();
  }

private:
  /// Records the arithmetic of a class's step. By it a run tells a slow device
  /// from a large stage.
  static void noteFlops(spmd::ClassOp classOp) {
    DenseMap<Operation *, double> ofLaunch;
    func::FuncOp step = classOp.getFunction(spmd::Phase::step);
    dist::EqualOps equalOps;
    for (auto launch : spmd::actionsOf<spmd::LaunchOp>(step)) {
      if (Operation *first = equalOps.firstLike(launch); first != launch)
        ofLaunch.try_emplace(launch, ofLaunch.lookup(first));
      else if (cost::hasCost(launch.getKernel()))
        ofLaunch[launch] = cost::launchShapeOf(launch).operations;
    }
    double flops = 0;
    for (const spmd::FragmentRun &run : spmd::unroll(step, /*mostTrips=*/1))
      for (Operation *action : run.actions)
        flops += double(run.times) * ofLaunch.lookup(action);
    classOp->setAttr(kFlopsAttr, Builder(classOp).getF64FloatAttr(flops));
  }

  static LogicalResult verifyClipNorm(ModuleOp module) {
    Attribute given = module->getAttr(kClipNormAttr);
    auto limit = dyn_cast_or_null<FloatAttr>(given);
    if (!given ||
        (limit && limit.getValue().isFinite() && limit.getValueAsDouble() > 0))
      return success();
    return module.emitError() << kClipNormAttr << " is " << given
                              << ", expected a positive, finite float";
  }

  /// Those of a rank on the module's machine, unless options say otherwise.
  Speeds speedsOf(ModuleOp module, int64_t rank) const {
    Speeds made = speedsOnMachine(module, rank);
    if (slowness > 0) {
      made.device = Speeds().device;
      made.device.flops /= slowness;
      made.device.bandwidth /= slowness;
    }
    if (linkBytesPerSecond > 0)
      made.link.beta = 1 / linkBytesPerSecond;
    if (linkLatency >= 0)
      made.link.alpha = linkLatency;
    return made;
  }

  /// All moves but those of factors, whose product comes last, are waited for
  /// where they stand.
  static void completeAtOnce(func::FuncOp function) {
    for (Operation &op : function.front())
      if (isa<spmd::ReshardOp>(op) &&
          !llvm::all_of(op.getUsers(), [](Operation *user) {
            return user->hasAttr(dist::kFactorsAttr);
          }))
        op.setAttr(spmd::kAtOnceAttr, UnitAttr::get(function.getContext()));
  }

  /// Literal tables become variables, so that they have a place in the arena.
  static void promoteTables(ModuleOp module) {
    llvm::MapVector<Attribute, FlatSymbolRefAttr> tables;
    std::map<StringRef, std::set<int64_t>> holders;
    module.walk([&](nn::ConstantOp constant) {
      FlatSymbolRefAttr &symbol = tables[constant.getValueAttr()];
      OpBuilder builder(module.getBodyRegion());
      if (!symbol) {
        std::string name = "constant." + std::to_string(tables.size() - 1);
        while (module.lookupSymbol(name))
          name += "_";
        builder.create<nn::VariableOp>(
            constant.getLoc(), name, nn::Role::constant,
            constant.getY().getType(), constant.getValueAttr());
        symbol = FlatSymbolRefAttr::get(builder.getContext(), name);
      }
      builder.setInsertionPoint(constant);
      Value read = builder.create<nn::ReadOp>(
          constant.getLoc(), constant.getY().getType(), symbol);
      constant.getY().replaceAllUsesWith(read);
      if (dist::isCutIntoStages(module))
        if (auto owner =
                spmd::classOf(constant->getParentOfType<func::FuncOp>()))
          holders[symbol.getValue()].insert(owner.getPipeRank());
      constant.erase();
    });
    for (const auto &[symbol, pipeRanks] : holders)
      module.lookupSymbol(symbol)->setAttr(
          dist::kHeldByAttr,
          DenseI64ArrayAttr::get(module.getContext(),
                                 llvm::to_vector(pipeRanks)));
  }

  /// A class while it is being scheduled.
  struct Scheduled {
    spmd::ClassOp classOp;
    SmallVector<func::FuncOp> functions;
    /// The functions of the repeated and of the last calls; null if there are
    /// none.
    func::FuncOp loop, step;
    /// This one becomes a part of the update, if there is one.
    func::FuncOp directions;
    /// Whether other micro-batches run between the fragments of these two.
    bool isSeparated = false;
    Rings rings;
    Speeds speeds;
    ClassFacts facts;
    std::optional<ClassMemory> memory;
    std::map<Operation *, Timeline> timelines;
    std::map<Operation *, FunctionMemory> placed;
  };

  /// A schedule must run the micro-batches that the class has functions for.
  static LogicalResult verifySchedule(spmd::ScheduleOp schedule,
                                      const Scheduled &entry) {
    int64_t found = schedule.getNumMicroBatches(), expected = 1;
    if (entry.loop) {
      auto steps = dist::MicroStepsAttr::of(schedule);
      expected = steps
                     ? steps.getTripsOf(entry.facts.grid, entry.facts.rank) + 1
                     : found;
    }
    if (found != expected)
      return schedule.emitOpError()
             << "runs " << found << " micro-batches, but the class has "
             << expected;
    bool hasLast = llvm::any_of(schedule.getOps<spmd::CallOp>(),
                                std::mem_fn(&spmd::CallOp::getLast));
    if (hasLast != static_cast<bool>(entry.loop))
      return schedule.emitOpError(
          "must have 'last' calls exactly if the class has a function of phase "
          "'accumulate'");
    return success();
  }

  /// Without its direction, an update would silently be that of plain SGD.
  static LogicalResult verifyDirections(Scheduled &entry) {
    std::set<StringRef> needed, used;
    for (Operation &op : entry.step.front())
      if (nn::followsDirection(&op))
        needed.insert(nn::updatedVariable(&op));
    if (entry.directions)
      for (Operation &op : entry.directions.front())
        if (isa<spmd::LoadShardOp, spmd::StoreDirectionOp>(op))
          used.insert(
              op.getAttrOfType<FlatSymbolRefAttr>("variable").getValue());
    if (needed == used && (!entry.directions ||
                           dist::needsGradientNorm(entry.step->getParentOp())))
      return success();
    return entry.step.emitError(
        "has updates that do not fit the directions of its class; run "
        "partita-build-directions before partitioning");
  }

  /// A bucket is sharded along the axes of its reduction. Directions expect
  /// those of the parameter's sync method.
  static bool needsOwnCall(spmd::AllReduceOp reduce) {
    if (!isBucketed(reduce))
      return true;
    Operation *update = *reduce->user_begin();
    if (!nn::followsDirection(update) ||
        !dist::placementsOf(
             reduce->getAttrOfType<dist::SyncAttr>(dist::kSyncAttr))
             .shardsState())
      return false;
    SmallVector<StringAttr> owners =
        dist::ownerAxes(reduce->getParentOfType<ModuleOp>().lookupSymbol(
            nn::updatedVariable(update)));
    ArrayAttr axes = reduce.getAxes();
    return !std::is_permutation(owners.begin(), owners.end(), axes.begin(),
                                axes.end());
  }

  static LogicalResult verifyMessagesAreLowered(func::FuncOp function) {
    for (Operation &op : function.front())
      if (isa<spmd::SendOp, spmd::ReceiveOp>(op) &&
          (!op.hasAttr("peers") ||
           !isa<spmd::BeginOp>(function.front().front())))
        return op.emitOpError(
            "needs peers and a fragment; run "
            "partita-lower-transfers on a module with stages");
    return success();
  }

  /// Collects the functions of a class, and orders their operations.
  LogicalResult prepare(spmd::ClassOp classOp, const llvm::StringSet<> &sharded,
                        StagingTables &tables, Scheduled &entry) {
    ModuleOp module = getOperation();
    entry.classOp = classOp;
    entry.facts.grid = dist::gridOf(module);
    entry.facts.servers = dist::serversOf(module);
    if (!classOp.getRanks().empty())
      entry.facts.rank = classOp.getRanks().front();
    entry.facts.pipeRank = classOp.getPipeRank();
    entry.functions = classOp.getFunctions();
    entry.step = classOp.getFunction(spmd::Phase::step);
    if (entry.step) {
      if (!classOp.getSchedule())
        return classOp.emitOpError("has an arena, so it is scheduled already");
      entry.loop = classOp.getFunction(spmd::Phase::accumulate);
      entry.directions = classOp.getFunction(spmd::Phase::directions);
      if (failed(verifyDirections(entry)))
        return failure();
      entry.isSeparated = dist::PipelineAttr::of(module) ||
                          nn::compilesToFunction(module) ||
                          classOp.getSchedule().getNumSlots() > 1;
      if (failed(verifySchedule(classOp.getSchedule(), entry)))
        return failure();
    }
    FailureOr<StagingSizes> staging =
        checkParts(classOp, entry.functions, tables);
    if (failed(staging))
      return failure();
    entry.facts.staging = std::move(*staging);
    entry.speeds = speedsOf(module, entry.facts.rank);
    for (func::FuncOp function : entry.functions) {
      propagatePasses(function);
      if (overlap && !overlapHalos)
        completeAtOnce(function);
      if (overlap)
        orderForOverlap(function, entry.speeds);
      if (failed(verifyMessagesAreLowered(function)))
        return failure();
      bool isSeparated = entry.isSeparated &&
                         (function == entry.loop || function == entry.step);
      if (isSeparated)
        separateFragments(function);
      if (!sharded.empty())
        separateShardedReads(function, sharded);
      // What is computed again from sharded weights may read a written tensor.
      if (isSeparated && !sharded.empty())
        separateFragments(function);
      isolateWrites(function);
    }
    return success();
  }

  /// Tells the classes of a stage what they must agree on, and adds the names
  /// of the inputs and variables that they use to `lasting`.
  void shareFacts(std::vector<Scheduled> &classes, llvm::StringSet<> &lasting) {
    SymbolTable symbols(getOperation());
    llvm::SetVector<nn::VariableOp> frozen;
    llvm::StringMap<GradientFacts> gradients;
    for (Scheduled &entry : classes)
      for (func::FuncOp function : entry.functions) {
        if (function == entry.step)
          noteGradients(function, symbols, gradients);
        for (auto read : function.getOps<nn::ReadOp>()) {
          if (read->use_empty())
            continue;
          lasting.insert(read.getVariable());
          auto variable = symbols.lookup<nn::VariableOp>(read.getVariable());
          if (variable.getRole() == nn::Role::frozen &&
              hasShardedValue(variable))
            frozen.insert(variable);
        }
        for (BlockArgument input : function.getArguments())
          if (!input.use_empty())
            lasting.insert(nn::nameOfInput(input));
      }
    for (Scheduled &entry : classes) {
      entry.facts.gradients = gradients;
      entry.facts.lasting = &lasting;
      entry.facts.frozen.assign(frozen.begin(), frozen.end());
      entry.facts.leader = spmd::StateLayout::ofLeader(entry.classOp);
      if (entry.facts.leader)
        followBuckets(entry.facts, symbols);
    }
  }

  /// Makes a class form the buckets that the leading entry has.
  static void followBuckets(ClassFacts &facts, const SymbolTable &symbols) {
    for (auto &gradient : facts.gradients)
      gradient.second.order =
          facts.leader->gradientOrder.lookup(gradient.first());
    facts.frozen.clear();
    for (const std::string &name : facts.leader->frozen)
      if (auto variable = symbols.lookup<nn::VariableOp>(name))
        facts.frozen.push_back(variable);
  }

  /// Merges what the step of one class says into `gradients`.
  static void noteGradients(func::FuncOp step, const SymbolTable &symbols,
                            llvm::StringMap<GradientFacts> &gradients) {
    Arrivals arrivals(step, /*overlap=*/true);
    FragmentMap fragments(step);
    SmallVector<std::pair<int64_t, Operation *>> updates;
    for (Operation &op : step.front())
      if (nn::isUpdate(&op))
        updates.push_back(
            {arrivals.readyAt(localGradient(&op).getDefiningOp()), &op});
    llvm::stable_sort(updates, llvm::less_first());
    for (auto [place, update] :
         llvm::enumerate(llvm::make_second_range(updates))) {
      GradientFacts &facts = gradients[nn::updatedVariable(update)];
      facts.variable =
          symbols.lookup<nn::VariableOp>(nn::updatedVariable(update));
      facts.copy =
          symbols.lookup<nn::VariableOp>(spmd::copyNameOf(facts.variable));
      facts.scales.clear();
      for (StringRef state : nn::updatedStates(update))
        if (auto scales =
                symbols.lookup(state)->getAttrOfType<FlatSymbolRefAttr>(
                    nn::kScalesAttr))
          facts.scales.push_back(scales.getValue());
      facts.order = std::max(facts.order, int64_t(place));
      if (fragments.isMarked())
        facts.fragment =
            std::max(facts.fragment, fragments.at(updates[place].first));
      facts.bytes = std::max(
          facts.bytes, nn::byteSize(nn::tensorType(update->getOperand(0))));
      if (auto sum = localGradient(update).getDefiningOp<nn::AccumulateOp>())
        facts.accumulator = sum.getId();
    }
  }

  static void placeAllTasks(std::vector<Scheduled> &classes,
                            const CommunicationOrder &order) {
    std::map<StringRef, SmallVector<ClassFunction>> functions;
    std::map<StringRef, SmallVector<Timeline *>> timelines;
    for (Scheduled &entry : classes)
      for (func::FuncOp function : entry.functions) {
        StringRef phase = spmd::phaseNameOf(function);
        functions[phase].push_back({function, &*entry.memory});
        timelines[phase].push_back(&entry.timelines[function]);
      }
    for (const auto &[phase, ofPhase] : functions)
      for (auto [to, timeline] :
           llvm::zip_equal(timelines[phase], placeTasks(ofPhase, order)))
        *to = std::move(timeline);
  }

  /// The class whose step computes longest. The others wait for its gradients.
  static const Scheduled &slowestOf(const std::vector<Scheduled> &classes) {
    if (classes.size() == 1)
      return classes.front();
    std::vector<double> seconds(classes.size());
    for (auto [entry, sum] : llvm::zip_equal(classes, seconds))
      if (func::FuncOp step = entry.step)
        for (Operation &op : step.front())
          sum += entry.speeds.computeSeconds(&op);
    return classes[llvm::max_element(seconds) - seconds.begin()];
  }

  /// The order of the buckets' tasks that suits a class.
  std::vector<BucketTask> tasksOf(const Scheduled &entry) {
    if (!entry.step)
      return {};
    std::vector<TaskFacts> facts;
    for (const Bucket &bucket : entry.memory->getBuckets()) {
      TaskFacts fact;
      fact.ready = bucket.ready;
      fact.lastRead = bucket.lastRead;
      fact.need = bucket.need;
      // Each rank sends all but its own part; an all_reduce sends twice that.
      int64_t share = bucket.hasServers()
                          ? bucket.bytes
                          : bucket.bytes / bucket.ranks * (bucket.ranks - 1);
      if (bucket.reduction == Bucket::Reduction::none)
        fact.gradientBytes = bucket.communicates;
      else
        fact.gradientBytes = std::max<int64_t>(
            1, bucket.placements.reduction() == spmd::Collective::all_reduce
                   ? 2 * share
                   : share);
      if (bucket.gathersAfterUpdate())
        fact.parameterBytes = bucket.gathersCopy ? share / 2 : share;
      fact.isUrgent = bucket.placements.shardsGradient();
      facts.push_back(fact);
    }
    // No bucket is urgent where all updates wait for the last one.
    return orderTasks(entry.step, facts, entry.speeds,
                      priorities && !entry.memory->getNormBegin());
  }

  using Reductions = llvm::DenseSet<Operation *>;

  static Reductions
  reductionsOf(func::FuncOp function,
               function_ref<bool(spmd::AllReduceOp)> isWanted) {
    Reductions found;
    for (auto reduce : function.getOps<spmd::AllReduceOp>())
      if (isWanted(reduce))
        found.insert(reduce);
    return found;
  }

  /// Sets `name` on the all-reduces that `select` returns for some class, and
  /// on their counterparts in all others, so that a communicator's members
  /// treat them alike. Counterparts have the same place among those over their
  /// axes.
  static void
  markEverywhere(ArrayRef<Scheduled *> classes, StringRef name,
                 function_ref<Reductions(Scheduled &, func::FuncOp)> select) {
    struct Counterparts {
      SmallVector<Operation *> ops;
      bool isSelected = false;
    };
    llvm::DenseMap<std::tuple<StringRef, int64_t, Attribute, int64_t>,
                   Counterparts>
        all;
    for (Scheduled *entry : classes)
      for (func::FuncOp function : entry->functions) {
        Reductions selected = select(*entry, function);
        llvm::DenseMap<Attribute, int64_t> issued;
        for (auto reduce : function.getOps<spmd::AllReduceOp>()) {
          Counterparts &same =
              all[{spmd::phaseNameOf(function), entry->facts.pipeRank,
                   reduce.getAxes(), issued[reduce.getAxes()]++}];
          same.ops.push_back(reduce);
          same.isSelected |= selected.contains(reduce);
        }
      }
    for (const Counterparts &same : llvm::make_second_range(all))
      if (same.isSelected)
        for (Operation *op : same.ops)
          op->setAttr(name, UnitAttr::get(op->getContext()));
  }

  /// Collectives that one class cannot issue in one call are issued one by one
  /// in all.
  void separateCollectives(ArrayRef<Scheduled *> classes) {
    markEverywhere(
        classes, spmd::kAloneAttr,
        [&](Scheduled &entry, func::FuncOp function) {
          auto mayJoin = [](spmd::AllReduceOp reduce) {
            return !isBucketed(reduce) &&
                   isa<spmd::AllReduceOp>(reduce->getNextNode());
          };
          Reductions follows;
          if (!reductionsOf(function, mayJoin).empty()) {
            FunctionMemory layout(function, *entry.memory,
                                  entry.timelines[function], overlap);
            for (const auto &[first, members] : layout.getJoint())
              follows.insert(members.begin() + 1, members.end());
          }
          return reductionsOf(function, [&](spmd::AllReduceOp reduce) {
            return !follows.contains(reduce);
          });
        });
  }

  /// The size from which a bucket is closed: as it was given, else as it was
  /// planned, else by all gradients.
  BucketSizes bucketSizesOf(const Scheduled &entry) {
    if (bucketBytes > 0)
      return {bucketBytes, false};
    if (auto bytes =
            getOperation()->getAttrOfType<IntegerAttr>(dist::kBucketBytesAttr))
      return {bytes.getInt(), overlap};
    int64_t all = 0;
    for (const auto &gradient : entry.facts.gradients)
      all += gradient.second.bytes;
    return {dist::usualBucketBytes(all), overlap};
  }

  /// Gives the rings and the temporaries of a class their offsets, and returns
  /// where the temporaries of training begin.
  int64_t placeTemporaries(Scheduled &entry) {
    auto trains = [&](func::FuncOp function) {
      return function == entry.loop || function == entry.step;
    };
    if (entry.isSeparated)
      entry.rings = Rings(entry.classOp.getSchedule(),
                          FragmentMap(entry.step).getMarks());
    for (func::FuncOp function : entry.functions) {
      auto made = entry.placed.try_emplace(function, function, *entry.memory,
                                           std::move(entry.timelines[function]),
                                           overlap);
      if (trains(function))
        made.first->second.reserve(entry.rings);
    }
    int64_t begin = entry.memory->getPersistentBytes();
    int64_t ringsEnd = entry.rings.place(begin), end = begin;
    for (func::FuncOp function : entry.functions)
      end = std::max(end, entry.placed.at(function).place(
                              trains(function) || function == entry.directions
                                  ? ringsEnd
                                  : entry.memory->temporariesBegin(function)));
    entry.classOp.setPersistentBytes(begin);
    entry.classOp.setArenaBytes(end);
    if (nn::compilesToFunction(entry.classOp))
      entry.classOp->setAttr(
          kSavedBytesAttr,
          Builder(&getContext()).getI64IntegerAttr(ringsEnd - begin));
    return ringsEnd;
  }

  void scheduleStage(std::vector<Scheduled> &classes,
                     const CommunicationOrder &order) {
    std::vector<Workers> workers;
    std::vector<LoopMemory> loops;
    for (Scheduled &entry : classes) {
      workers.push_back({entry.classOp, &*entry.memory});
      int64_t begin = placeTemporaries(entry);
      if (entry.loop && !entry.isSeparated)
        loops.push_back({&entry.placed.at(entry.loop),
                         &entry.placed.at(entry.step), begin,
                         int64_t(*entry.classOp.getArenaBytes())});
    }
    if (overlap && loops.size() == classes.size())
      overlapCalls(loops);
    if (dist::serversOf(getOperation()) > 0)
      scheduleServers(getOperation(), workers, order);
    for (Scheduled &entry : classes) {
      ClassContext context{*entry.memory, order, *entry.facts.lasting};
      for (func::FuncOp function : entry.functions)
        if (function == entry.step)
          scheduleStep(
              context, entry.loop ? &entry.placed.at(entry.loop) : nullptr,
              entry.placed.at(function),
              entry.directions ? &entry.placed.at(entry.directions) : nullptr,
              entry.rings);
        else if (function != entry.loop && function != entry.directions)
          scheduleFunction(context, entry.placed.at(function));
      scheduleRefresh(context, entry.classOp, entry.functions);
      for (func::FuncOp function : entry.functions)
        function.erase();
    }
  }
};

} // namespace
