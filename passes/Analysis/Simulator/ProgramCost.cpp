//===- ProgramCost.cpp - What scheduled programs cost on a machine --------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// From IR to the simulator's actions.
//
//===----------------------------------------------------------------------===//

#include "passes/Analysis/Simulator/ProgramCost.h"
#include "dialects/Dist/IR/Shards.h"
#include "dialects/Dist/Machine/MachineAttribute.h"
#include "dialects/Dist/Machine/RankDevices.h"
#include "dialects/SPMD/IR/LayerNames.h"
#include "passes/Analysis/Cost/MeasuredTimes.h"
#include "passes/Analysis/Cost/OpCost.h"
#include "passes/Analysis/Simulator/Cohorts.h"
#include "passes/Analysis/Simulator/CollectiveCost.h"
#include "llvm/ADT/StringMap.h"
#include <cmath>
#include <numeric>

using namespace mlir;

namespace partita::cost {

namespace {

double bytesOf(Value buffer) { return double(spmd::bufferBytes(buffer)); }

SimStream streamOf(spmd::Stream stream) {
  return stream == spmd::Stream::comm ? SimStream::comm : SimStream::compute;
}

/// The ranks of a class that are on equally fast devices.
struct ClassPart {
  spmd::ClassOp op;
  std::string name;
  const DeviceGroup *group = nullptr;
  SmallVector<int64_t> ranks = {};
  /// Of a cohort: which of the parts it is of.
  size_t whole = 0;
};

std::vector<ClassPart> partsOf(ModuleOp module, const Machine &machine) {
  std::vector<int64_t> devices =
      devicesOfRanks(ranksOf(module), devicesOf(module));
  std::vector<ClassPart> parts, further;
  for (auto classOp : module.getOps<spmd::ClassOp>()) {
    std::vector<ClassPart> own;
    for (int64_t rank : classOp.getRanks()) {
      const DeviceGroup &group =
          machine.groups[placeOf(machine, devices[size_t(rank)]).group];
      auto part = llvm::find_if(own, [&](const ClassPart &known) {
        return known.group == &group || areEquallyFast(*known.group, group);
      });
      if (part == own.end())
        part = own.insert(part, {classOp, classOp.getSymName().str(), &group});
      part->ranks.push_back(rank);
    }
    for (ClassPart &part : own) {
      if (own.size() > 1)
        part.name += " on " + part.group->kind.name;
      (&part == &own.front() ? parts : further).push_back(part);
    }
  }
  llvm::append_range(parts, further);
  return parts;
}

std::vector<ClassPart> divide(ArrayRef<ClassPart> parts,
                              ArrayRef<size_t> cohortOfRank) {
  std::vector<ClassPart> cohorts;
  for (auto [i, part] : llvm::enumerate(parts)) {
    std::map<size_t, SmallVector<int64_t>> members;
    for (int64_t rank : part.ranks)
      members[cohortOfRank[size_t(rank)]].push_back(rank);
    for (const SmallVector<int64_t> &ranks : llvm::make_second_range(members))
      cohorts.push_back({part.op, part.name, part.group, ranks, i});
  }
  return cohorts;
}

/// The operations of the matmuls and convolutions among `actions`.
double flopsOf(ArrayRef<Operation *> actions) {
  double flops = 0;
  for (Operation *op : actions)
    if (auto launch = dyn_cast<spmd::LaunchOp>(op);
        launch && isContraction(launch.getKernel()))
      flops += launchShapeOf(launch).operations;
  return flops;
}

/// Gives each record an event of its own, and each wait that of the latest
/// record before it, which may belong to the previous step.
void resolveEvents(MutableArrayRef<SimAction> actions) {
  llvm::DenseMap<int64_t, size_t> latest;
  for (auto [i, action] : llvm::enumerate(actions))
    if (action.kind == SimAction::Kind::record)
      latest[action.event] = i;
  for (auto [i, action] : llvm::enumerate(actions))
    if (action.kind == SimAction::Kind::record) {
      latest[std::exchange(action.event, int64_t(i))] = i;
    } else if (action.kind == SimAction::Kind::wait) {
      // An event that is never recorded gets a number that no record has.
      auto record = latest.find(action.event);
      action.event = int64_t(record == latest.end() ? i : record->second);
      action.isPrevious = action.event > int64_t(i);
    }
}

/// What the classes of a program have in common.
class ProgramCost {
public:
  ProgramCost(ModuleOp module, const Machine &all, ArrayRef<ClassPart> parts)
      : module(module), machine(selectDevices(all, devicesOf(module))),
        places(machine, membersOf(parts)), collectives(module, machine, places),
        overlapsSteps(
            llvm::any_of(module.getOps<func::FuncOp>(), spmd::overlapsSteps)) {
    for (size_t c = 0; c < parts.size(); ++c) {
      SimClass placed;
      places.place(c, placed);
      for (const SimHost &host : placed.hosts)
        threadsOn[host.machine] += host.ranks * double(placed.threads);
    }
  }

  /// Threads that take turns on a core, of the machine where there are most; 1
  /// where all have cores of their own.
  double turnsOf(const SimClass &made) const {
    double turns = 1;
    for (const SimHost &host : made.hosts)
      turns = std::max(turns, threadsOn.at(host.machine) / host.cores);
    return turns;
  }

  static std::vector<SmallVector<int64_t>>
  membersOf(ArrayRef<ClassPart> parts) {
    std::vector<SmallVector<int64_t>> classes;
    for (const ClassPart &part : parts)
      classes.push_back(part.ranks);
    return classes;
  }

  /// The samples of the unsharded model that are as much work as `actions`.
  double samplesOf(ArrayRef<Operation *> actions) {
    auto samples = module->getAttrOfType<IntegerAttr>("partita.batch");
    double batch = samples ? double(samples.getInt()) : 1;
    if (auto given = module->getAttrOfType<FloatAttr>(kSampleFlopsAttr))
      sampleFlops = given.getValueAsDouble();
    // A program that was planned without a profile: as if nothing were done
    // twice.
    if (!sampleFlops) {
      sampleFlops = 0;
      for (auto classOp : module.getOps<spmd::ClassOp>())
        if (func::FuncOp step = classOp.getFunction(spmd::Phase::step)) {
          double flops = 0;
          for (const spmd::FragmentRun &run : spmd::unroll(step, 1))
            flops += double(run.times) * flopsOf(run.actions);
          *sampleFlops += double(classOp.getRanks().size()) / batch * flops;
        }
    }
    return *sampleFlops > 0
               ? flopsOf(actions) / *sampleFlops
               : batch / double(dist::gridOf(module).getNumRanks());
  }

  ModuleOp module;
  /// The devices in use.
  Machine machine;
  RankPlaces places;
  CollectiveCost collectives;
  bool overlapsSteps;

private:
  /// By machine.
  std::map<int64_t, double> threadsOn;
  std::optional<double> sampleFlops;
};

class ClassCost {
public:
  ClassCost(ProgramCost &program, ClassPart &part, size_t index)
      : program(program), part(part), index(index), device(part.group->kind),
        alone(program.places.aloneOf(index)),
        crowded(program.places.crowdedOf(index)) {}

  void addTo(SimClass &made, func::FuncOp step) {
    program.places.place(index, made);
    isHost = !made.hosts.empty();
    turns = program.turnsOf(made);
    if (device.curves) {
      made.handoverSeconds = device.curves->cost("handover");
      made.wakeSeconds = device.curves->cost("event");
    }
    // Samples are gathered into a batch, which is then copied into the arena.
    if (isHost)
      made.loaderSeconds = made.borderSeconds =
          2 * inputBytesOf(step) / device.bandwidth;
    addRuns(made, step);
    resolveEvents(made.step);
    lastEvent = int64_t(made.step.size());
    nameWaits(made.step);
    addBorder(made.step);
  }

private:
  /// The most actions that addBorder appends.
  static constexpr size_t kBorderActions = 5;

  static SimAction mark(SimAction::Kind kind, SimStream stream, int64_t event) {
    SimAction action;
    action.kind = kind;
    action.stream = stream;
    action.event = event;
    action.name = "wait";
    return action;
  }

  /// Fragments may declare an input with different shapes; the largest counts.
  static double inputBytesOf(func::FuncOp step) {
    std::map<uint64_t, double> atOffset;
    for (auto buffer : step.getOps<spmd::BufferOp>())
      if (buffer.getPurpose() == spmd::Purpose::input) {
        double &bytes = atOffset[buffer.getOffset()];
        bytes = std::max(bytes, bytesOf(buffer.getBuffer()));
      }
    auto sizes = llvm::make_second_range(atOffset);
    return std::accumulate(sizes.begin(), sizes.end(), 0.0);
  }

  /// Seconds beyond those of a launch that was measured by itself.
  struct Misses {
    double calm = 0, busy = 0;
  };

  /// Looks for operands that have left the caches since they were used last, in
  /// this step or in the one before.
  void findMisses(func::FuncOp step) {
    const StreamCurve *calm = nullptr, *busy = nullptr;
    if (device.curves && isHost) {
      calm = device.curves->stream(alone);
      busy = device.curves->stream(crowded);
    }
    if (!calm || !busy)
      return;
    ReuseStack stack(std::max(calm->farthest(), busy->farthest()));
    // A step without its loops fills the caches. Of the next step, the last run
    // of each action counts.
    for (int64_t trips : {0, 2})
      for (const spmd::FragmentRun &run : spmd::unroll(step, trips))
        for (Operation *op : run.actions)
          if (isa<spmd::LaunchOp, spmd::CommunicateOp>(op))
            misses[op] = missesOf(*op, run, *calm, *busy, stack);
  }

  Misses missesOf(Operation &op, const spmd::FragmentRun &run,
                  const StreamCurve &calm, const StreamCurve &busy,
                  ReuseStack &stack) const {
    double own = 0;
    for (Value operand : op.getOperands())
      own += bytesOf(operand);
    Misses sum;
    for (Value operand : op.getOperands()) {
      auto buffer = operand.getDefiningOp<spmd::BufferOp>();
      if (!buffer)
        continue;
      int64_t begin = run.offsetOf(buffer);
      stack.touch(
          begin, begin + int64_t(bytesOf(operand)),
          [&](double bytes, double distance) {
            // A launch that is measured finds its own bytes, or those
            // of the curve's first point.
            sum.calm += bytes * std::max(0.0, calm.at(distance) - calm.at(own));
            // Ranks that take turns on a core use its caches in turns.
            sum.busy +=
                bytes * std::max(0.0, busy.at(turns * distance) - busy.at(own));
          });
    }
    return sum;
  }

  /// Costs each action once, and lists it once for each simulated run.
  void addRuns(SimClass &made, func::FuncOp step) {
    findMisses(step);
    // The final micro-batch has fragments of its own if there are several.
    bool hasLast =
        llvm::any_of(step.getOps<spmd::FragmentOp>(),
                     [](spmd::FragmentOp each) { return each.getLast(); });
    std::vector<Operation *> earlier, final;
    SmallVector<Operation *> ops = spmd::actionsOf(step);
    costs.reserve(ops.size());
    for (Operation *op : ops) {
      costs[op] = actionOf(op);
      auto fragment = dyn_cast<spmd::FragmentOp>(op->getParentOp());
      bool isEarlier = hasLast && !fragment.getLast() &&
                       fragment.getKind() != spmd::FragmentKind::update;
      (isEarlier ? earlier : final).push_back(op);
    }
    followProfile(earlier);
    followProfile(final);

    std::vector<spmd::FragmentRun> runs = simulatedRunsOf(step);
    size_t size = kBorderActions;
    for (const spmd::FragmentRun &run : runs)
      size += run.actions.size();
    made.step.reserve(size);
    Operation *repeat = nullptr;
    for (const spmd::FragmentRun &run : runs) {
      size_t begin = made.step.size();
      for (Operation *op : run.actions)
        made.step.push_back(costs[op]);
      // The inputs of the first micro-batch are loaded between the steps.
      if (run.kind == spmd::FragmentKind::forward && run.microBatch > 0 &&
          !run.actions.empty())
        made.step[begin].hostSeconds = made.borderSeconds;
      if (run.times == 1)
        continue;
      if (std::exchange(repeat, run.call->getParentOp()) !=
          run.call->getParentOp())
        made.loops.push_back({begin, begin, run.times - 1});
      made.loops.back().end = made.step.size();
    }
  }

  SimAction actionOf(Operation *op) {
    if (auto launch = dyn_cast<spmd::LaunchOp>(op))
      return actionOf(launch);
    if (auto call = dyn_cast<spmd::CommunicateOp>(op))
      return program.collectives.of(call, {index, &device, isHost, turns},
                                    calls++);
    if (auto record = dyn_cast<spmd::RecordOp>(op))
      return mark(SimAction::Kind::record, streamOf(record.getStream()),
                  int64_t(record.getEvent()));
    auto wait = cast<spmd::WaitOp>(op);
    return mark(SimAction::Kind::wait, streamOf(wait.getStream()),
                int64_t(wait.getEvent()));
  }

  /// Scales the launches of a micro-batch so that its forward and backward pass
  /// take the measured time.
  void followProfile(ArrayRef<Operation *> ops) {
    if (part.group->profile.points.empty() ||
        spmd::ClassOp(part.op).getServers())
      return;
    auto actions = llvm::map_range(
        ops, [&](Operation *op) -> SimAction & { return costs[op]; });
    auto isLaunch = [](const SimAction &action) {
      return action.kind == SimAction::Kind::launch;
    };
    double modelled = 0;
    for (const SimAction &action : llvm::make_filter_range(actions, isLaunch))
      if (action.stream == SimStream::compute && action.section != "update" &&
          action.name != "nn.accumulate")
        modelled += action.seconds;
    double samples = program.samplesOf(ops);
    if (!(modelled > 0 && samples > 0))
      return;
    // The profile was taken while all ranks computed, and took turns.
    double factor =
        measuredSeconds(part.group->profile, samples) / modelled / turns;
    for (SimAction &action : llvm::make_filter_range(actions, isLaunch)) {
      action.seconds *= factor;
      action.crowdedSeconds = 0;
      action.basis = Basis::interpolated;
    }
  }

  /// The compute stream waits until the comm stream is idle.
  void drain(std::vector<SimAction> &actions) {
    actions.push_back(
        mark(SimAction::Kind::record, SimStream::comm, ++lastEvent));
    actions.push_back(
        mark(SimAction::Kind::wait, SimStream::compute, lastEvent));
  }

  /// The compute stream waits for the layer that it computes next; calls serve
  /// the section in which they are issued.
  static void nameWaits(std::vector<SimAction> &actions) {
    std::string layer, section;
    for (SimAction &action : llvm::reverse(actions)) {
      if (action.stream != SimStream::compute)
        continue;
      if (action.kind == SimAction::Kind::launch) {
        layer = action.layer;
        section = action.section;
      } else if (action.kind == SimAction::Kind::wait) {
        action.layer = layer;
        action.section = section;
      }
    }
    section = "forward";
    for (SimAction &action : actions) {
      if (action.kind == SimAction::Kind::launch &&
          action.stream == SimStream::compute)
        section = action.section;
      if (action.kind == SimAction::Kind::call)
        action.section = section;
    }
  }

  /// What the runtime does between two steps: ranks tell each other signals
  /// and whether the loss is finite, behind the communication of the step, and
  /// look at the answer one step later. Without calls that may go on it waits
  /// for the comm stream.
  void addBorder(std::vector<SimAction> &actions) {
    if (ranksOf(program.module) < 2)
      return;
    if (!program.overlapsSteps)
      drain(actions);
    std::optional<SimAction> signals =
        program.collectives.signals({index, &device, isHost, turns});
    if (!signals)
      return;
    int64_t answered = ++lastEvent;
    actions.push_back(
        mark(SimAction::Kind::wait, SimStream::compute, answered));
    actions.back().isPrevious = true;
    actions.push_back(*signals);
    actions.back().isPostponed = true;
    actions.push_back(mark(SimAction::Kind::record, SimStream::comm, answered));
    actions.back().isPostponed = true;
    for (SimAction &action : llvm::reverse(actions)) {
      if (action.kind == SimAction::Kind::launch)
        break;
      if (action.layer.empty() && action.index < 0)
        action.layer = "(runtime)";
    }
  }

  SimAction actionOf(spmd::LaunchOp launch) {
    SimAction action;
    action.stream = streamOf(launch.getStream());
    action.name = launch.getKernel().str();
    action.layer = spmd::layerName(launch.getLoc());
    action.section = stringifyEnum(launch.getSection()).str();
    if (!hasCost(action.name)) {
      action.seconds = NAN;
      return action;
    }
    double share = shareOf(launch);
    const auto &[calm, busy] = estimate(wholeShapeOf(launch));
    Misses more = misses.lookup(launch);
    action.seconds = share * (calm.seconds + more.calm);
    action.crowdedSeconds = isHost ? share * (busy.seconds + more.busy) : 0;
    action.basis = calm.basis;
    return action;
  }

  /// Alone, and while all cores are busy.
  std::pair<Estimate, Estimate> estimate(const LaunchShape &shape) {
    // The roofline knows no load, and is quicker than a look-up.
    if (!device.curves) {
      Estimate nominal = estimateLaunch(shape, device);
      return {nominal, nominal};
    }
    auto [it, isNew] = known.try_emplace(signatureOf(shape));
    if (isNew)
      it->second = {estimateLaunch(shape, device, alone),
                    estimateLaunch(shape, device, crowded)};
    return it->second;
  }

  static int64_t sumOf(ArrayRef<int64_t> parts) {
    return std::accumulate(parts.begin(), parts.end(), int64_t(0));
  }

  /// A launch on parts as if it were on all of them.
  static LaunchShape wholeShapeOf(spmd::LaunchOp op) {
    LaunchShape shape = launchShapeOf(op);
    if (!op.getPartsAttr())
      return shape;
    auto widen = [&](ValueRange buffers, MutableArrayRef<TensorShape> shapes) {
      for (auto [buffer, each] : llvm::zip(buffers, shapes))
        if (spmd::shardOf(buffer))
          each.dims = {sumOf(op.getPartsAttr())};
    };
    widen(op.getInputs(), shape.inputs);
    widen(op.getOutputs(), shape.outputs);
    return launchShape(shape.kernel, shape.inputs, shape.outputs, shape.params);
  }

  /// Of that, the largest share that a rank of the class has.
  double shareOf(spmd::LaunchOp op) const {
    ArrayRef<int64_t> parts = op.getParts().value_or(ArrayRef<int64_t>());
    if (sumOf(parts) == 0)
      return 1;
    int64_t most = *llvm::max_element(parts);
    if (program.module->hasAttr(dist::kStateSharesAttr) && !op.getServers() &&
        op.getAxesAttr()) {
      dist::ShardOwners owners(op, op.getAxesAttr());
      most = 0;
      for (int64_t rank : part.ranks)
        most = std::max(most, parts[size_t(owners.placeOf(rank))]);
    }
    return double(most) / double(sumOf(parts));
  }

  ProgramCost &program;
  const ClassPart &part;
  size_t index;
  const DeviceKind &device;
  Load alone, crowded;
  bool isHost = false;
  double turns = 1;
  int64_t lastEvent = -1, calls = 0;
  llvm::DenseMap<Operation *, Misses> misses;
  llvm::DenseMap<Operation *, SimAction> costs;
  llvm::StringMap<std::pair<Estimate, Estimate>> known;
};

/// The micro-batches at which the loops of a schedule begin, with their trips
/// and calls. These say where shortening the loops leaves collectives out.
std::vector<std::array<int64_t, 3>> loopsOf(spmd::ScheduleOp schedule) {
  std::vector<std::array<int64_t, 3>> loops;
  for (const spmd::FragmentRun &run : spmd::unroll(schedule, 1))
    if (run.trip)
      loops.push_back({run.microBatch, run.times, int64_t(run.kind)});
  return loops;
}

} // namespace

std::vector<spmd::FragmentRun> simulatedRunsOf(func::FuncOp step) {
  // The first trip starts with empty streams, the second fills them, and the
  // third is timed.
  constexpr int64_t kFewTrips = 3, kMostTrips = 1024;
  auto schedules = step->getParentOfType<ModuleOp>().getOps<spmd::ScheduleOp>();
  if (llvm::all_equal(llvm::to_vector(llvm::map_range(schedules, loopsOf))))
    return spmd::unroll(step, kFewTrips);
  // Classes with different loops would leave different collectives out.
  bool communicates =
      llvm::any_of(spmd::unroll(step, 1), [](const spmd::FragmentRun &run) {
        return run.trip &&
               llvm::any_of(run.actions, llvm::IsaPred<spmd::CommunicateOp>);
      });
  return spmd::unroll(step, communicates ? kMostTrips : kFewTrips);
}

std::vector<SimClass> simulationOf(ModuleOp module, const Machine &machine,
                                   double jitter) {
  std::vector<ClassPart> parts = partsOf(module, machine);
  std::vector<ClassPart> cohorts =
      divide(parts, cohortsOf(module, selectDevices(machine, devicesOf(module)),
                              /*hasJitter=*/jitter > 0));
  ProgramCost program(module, machine, cohorts);
  std::vector<std::vector<SimClass>> played(parts.size());
  for (auto [i, cohort] : llvm::enumerate(cohorts)) {
    SimClass &made = played[cohort.whole].emplace_back();
    made.name = cohort.name;
    made.ranks = int64_t(cohort.ranks.size());
    made.members.assign(cohort.ranks.begin(), cohort.ranks.end());
    made.pace = paceOf(cohort.ranks, jitter, program.collectives.period());
    if (func::FuncOp step = cohort.op.getFunction(spmd::Phase::step))
      ClassCost(program, cohort, i).addTo(made, step);
  }
  std::vector<SimClass> classes;
  for (auto [part, own] : llvm::zip(parts, played)) {
    if (own.size() == 1) {
      classes.push_back(std::move(own.front()));
      continue;
    }
    SimClass &whole = classes.emplace_back(own.front());
    whole.ranks = int64_t(part.ranks.size());
    whole.members.assign(part.ranks.begin(), part.ranks.end());
    whole.cohorts = std::move(own);
  }
  return classes;
}

} // namespace partita::cost
