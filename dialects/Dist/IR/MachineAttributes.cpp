//===- MachineAttributes.cpp - The cluster in the IR ----------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Verification of #dist.machine and its parts.
//
//===----------------------------------------------------------------------===//

#include "dialects/Dist/IR/DistDialect.h"
#include "dialects/Dist/IR/Offload.h"
#include "mlir/IR/BuiltinAttributes.h"
#include "mlir/IR/BuiltinOps.h"
#include "llvm/ADT/STLExtras.h"
#include <cmath>

using namespace mlir;
using namespace partita::dist;

namespace {

using Verifier = function_ref<InFlightDiagnostic()>;

/// Of nodes and of their devices, so that products stay integers.
constexpr int64_t kMost = 1 << 20;

bool isPositive(const APFloat &value) {
  return value.isFinite() && !value.isNegative() && !value.isZero();
}

LogicalResult verifyPositive(Verifier emitError, StringRef what, StringRef name,
                             const APFloat &value) {
  if (isPositive(value))
    return success();
  return emitError() << what << " has " << name << " "
                     << value.convertToDouble()
                     << ", expected a positive, finite number";
}

} // namespace

//===----------------------------------------------------------------------===//
// #dist.devices
//===----------------------------------------------------------------------===//

LogicalResult DeviceGroupAttr::verify(
    Verifier emitError, StringAttr kind, int64_t nodes, int64_t devices,
    APFloat memory, APFloat flops, APFloat tf32Flops, APFloat halfFlops,
    APFloat bandwidth, APFloat price, APFloat nodePrice, int64_t cores,
    int64_t threads, int64_t containers, StringAttr, StringAttr,
    DenseF64ArrayAttr profile, StringAttr, StringAttr, APFloat hostMemory,
    APFloat hostLink, APFloat hostBandwidth, StringAttr host) {
  constexpr StringLiteral kWhat = "a group of devices";
  // C1
  if (kind.getValue().empty())
    return emitError() << kWhat << " has no name for their kind";
  // C2
  for (auto [name, count] :
       {std::pair<StringRef, int64_t>("nodes", nodes), {"devices", devices}})
    if (count < 1 || count > kMost)
      return emitError() << kWhat << " has " << count << " " << name
                         << ", expected a number from 1 to " << kMost;
  // C3
  if (failed(verifyPositive(emitError, kWhat, "memory", memory)) ||
      failed(verifyPositive(emitError, kWhat, "flops", flops)) ||
      failed(verifyPositive(emitError, kWhat, "bandwidth", bandwidth)))
    return failure();
  for (const APFloat &each : {tf32Flops, halfFlops})
    if (!each.isZero() &&
        failed(verifyPositive(emitError, kWhat, "rate of tensor cores", each)))
      return failure();
  for (const APFloat &each : {hostMemory, hostLink, hostBandwidth})
    if (!each.isZero() &&
        failed(verifyPositive(emitError, kWhat, "the host figure", each)))
      return failure();
  // C4
  for (const APFloat &each : {price, nodePrice})
    if (!each.isZero() && !isPositive(each))
      return emitError() << kWhat << " has the price " << each.convertToDouble()
                         << ", expected a finite number that is not negative";
  // C5
  for (auto [name, count] :
       {std::pair<StringRef, int64_t>("cores", cores), {"threads", threads}})
    if (count < 0 || count > kMost)
      return emitError() << kWhat << " has " << count << " " << name
                         << ", expected a number from 0 to " << kMost;
  if (containers < 1 || nodes % containers != 0)
    return emitError() << kWhat << " has " << nodes << " nodes, " << containers
                       << " of them on each machine; expected whole machines";
  if (cores == 0 && (threads > 0 || containers > 1))
    return emitError() << kWhat
                       << " has threads or containers and no cores; expected "
                          "how many cores a machine has";
  // C6
  double samples = 0;
  for (ArrayRef<double> rest = profile; !rest.empty();
       rest = rest.drop_front(2)) {
    if (rest.size() < 2 || rest[0] <= samples || rest[0] > INT32_MAX ||
        rest[0] != std::trunc(rest[0]) || !isPositive(APFloat(rest[1])))
      return emitError() << kWhat << " has the profile " << profile
                         << ", expected pairs of samples and seconds, with "
                            "increasing samples";
    samples = rest[0];
  }
  // C7
  if (!host.empty() && nodes != 1)
    return emitError() << kWhat << " has the host " << host << " and " << nodes
                       << " nodes, expected one node";
  return success();
}

//===----------------------------------------------------------------------===//
// #dist.link
//===----------------------------------------------------------------------===//

LogicalResult LinkAttr::verify(Verifier emitError, StringAttr name,
                               APFloat bandwidth, APFloat latency, Sharing,
                               APFloat oversubscription, APFloat burst,
                               StringAttr, StringAttr, StringAttr, StringAttr) {
  // C1
  if (name.getValue().empty())
    return emitError() << "a link has no name";
  // C2
  if (bandwidth.isNaN() || bandwidth.isNegative() || bandwidth.isZero())
    return emitError() << "a link has bandwidth " << bandwidth.convertToDouble()
                       << ", expected a positive number";
  if (!latency.isFinite() || (latency.isNegative() && !latency.isZero()))
    return emitError() << "a link has latency " << latency.convertToDouble()
                       << ", expected a finite number that is not negative";
  // C3
  if (!oversubscription.isFinite() || oversubscription.convertToDouble() < 1)
    return emitError() << "a link has oversubscription "
                       << oversubscription.convertToDouble()
                       << ", expected a finite number of at least 1";
  // C4
  if (!burst.isFinite() || (burst.isNegative() && !burst.isZero()))
    return emitError() << "a link has burst " << burst.convertToDouble()
                       << ", expected a finite number that is not negative";
  return success();
}

//===----------------------------------------------------------------------===//
// #dist.machine
//===----------------------------------------------------------------------===//

/// True if a group is on the host of the one before it.
static bool continuesHost(ArrayRef<DeviceGroupAttr> groups, size_t index) {
  StringAttr host = groups[index].getHost();
  return index > 0 && !host.empty() && host == groups[index - 1].getHost();
}

static LogicalResult verifyHosts(Verifier emitError,
                                 ArrayRef<DeviceGroupAttr> groups) {
  auto figuresOfHost = [](DeviceGroupAttr group) {
    return std::tuple(group.getSite(), group.getNodePrice(),
                      group.getHostMemory(), group.getHostBandwidth());
  };
  llvm::DenseSet<StringAttr> seen;
  for (auto [index, group] : llvm::enumerate(groups)) {
    StringAttr host = group.getHost();
    if (!continuesHost(groups, index)) {
      if (!host.empty() && !seen.insert(host).second)
        return emitError()
               << "a machine has other groups between those of the host "
               << host << ", expected them to follow each other";
    } else if (figuresOfHost(group) != figuresOfHost(groups[index - 1])) {
      return emitError()
             << "the groups of the host " << host
             << " differ in site, node_price, host_memory or "
                "host_bandwidth, expected those of the whole host in each";
    }
  }
  return success();
}

LogicalResult MachineAttr::verify(Verifier emitError, StringAttr,
                                  ArrayRef<DeviceGroupAttr> groups,
                                  LinkAttr inside, LinkAttr between,
                                  ArrayRef<LinkAttr>) {
  // C1
  if (groups.empty())
    return emitError() << "a machine has no groups of devices, expected at "
                          "least one";
  int64_t nodes = 0, devices = 0;
  for (auto [index, group] : llvm::enumerate(groups)) {
    nodes += continuesHost(groups, index) ? 0 : group.getNodes();
    devices += group.getNodes() * group.getDevices();
  }
  // C2
  if (devices > nodes && !inside)
    return emitError() << "a machine has nodes with several devices and no "
                          "link 'inside' them";
  // C3
  if (nodes > 1 && !between)
    return emitError() << "a machine has " << nodes
                       << " nodes and no link 'between' them";
  // C4
  return verifyHosts(emitError, groups);
}

//===----------------------------------------------------------------------===//
// Where it may stand
//===----------------------------------------------------------------------===//

/// Measured times are texts, and the machine's are all there.
static LogicalResult verifyCalibrations(Operation *op, Attribute attribute) {
  auto texts = dyn_cast<DictionaryAttr>(attribute);
  if (!texts || llvm::any_of(texts, [](NamedAttribute text) {
        return !isa<DenseI8ResourceElementsAttr>(text.getValue());
      }))
    return op->emitError() << "'" << kCalibrationsAttr << "' is " << attribute
                           << ", expected a dictionary of resources of i8";
  return success();
}

static LogicalResult verifyMachine(Operation *op, Attribute attribute) {
  auto machine = dyn_cast<MachineAttr>(attribute);
  if (!machine)
    return op->emitError() << "'" << kMachineAttr << "' is " << attribute
                           << ", expected a #dist.machine";
  auto texts = op->getAttrOfType<DictionaryAttr>(kCalibrationsAttr);
  auto isThere = [&](StringAttr name) -> LogicalResult {
    if (name.getValue().empty() || (texts && texts.contains(name)))
      return success();
    return op->emitError() << "'" << kMachineAttr << "' names the calibration '"
                           << name.getValue() << "', which '"
                           << kCalibrationsAttr << "' does not have";
  };
  for (DeviceGroupAttr group : machine.getGroups())
    if (failed(isThere(group.getCalibration())))
      return failure();
  for (LinkAttr link : {machine.getInside(), machine.getBetween()})
    if (link && failed(isThere(link.getCalibration())))
      return failure();
  return success();
}

/// A plan has the grid of the widest pipeline rank.
static bool fitsGrid(Attribute attribute, GridAttr grid) {
  auto pipeline = dyn_cast<PipelineAttr>(attribute);
  if (!pipeline || !grid)
    return static_cast<bool>(pipeline);
  if (grid.findAxis(PipelineAttr::kAxis) >= 0)
    return grid.findAxis(PipelineAttr::kAxis) == 0 &&
           grid.getSizes().front() == pipeline.getNumPipeRanks();
  return !pipeline.getWidths() ||
         (!grid.getSizes().empty() &&
          *llvm::max_element(pipeline.getWidths().asArrayRef()) ==
              grid.getSizes().front());
}

/// Verifies an attribute that names stages or pipeline ranks.
static LogicalResult verifyPlaceInPipeline(Operation *op,
                                           NamedAttribute attribute) {
  auto pipeline = PipelineAttr::of(op);
  int64_t end = !pipeline ? 0
                : attribute.getName() == kStageAttr
                    ? pipeline.getNumStages()
                    : pipeline.getNumPipeRanks();
  SmallVector<int64_t> places;
  auto number = dyn_cast<IntegerAttr>(attribute.getValue());
  auto list = dyn_cast<DenseI64ArrayAttr>(attribute.getValue());
  if (attribute.getName() == kHeldByAttr) {
    if (list)
      places.assign(list.asArrayRef().begin(), list.asArrayRef().end());
  } else if (number && number.getType().isSignlessInteger(64)) {
    places.push_back(number.getInt());
  }
  if (!places.empty() && llvm::is_sorted(places) && places.front() >= 0 &&
      places.back() < end)
    return success();
  return op->emitError() << "'" << attribute.getName().getValue()
                         << "' must lie in the module's dist.pipeline; found "
                         << attribute.getValue();
}

LogicalResult DistDialect::verifyOperationAttribute(Operation *op,
                                                    NamedAttribute attribute) {
  auto expect = [&](bool holds, const Twine &what) -> LogicalResult {
    if (holds && isa<ModuleOp>(op))
      return success();
    return op->emitError() << "'" << attribute.getName().getValue()
                           << "' must be " << what << " on the module; found "
                           << attribute.getValue();
  };
  auto liesIn = [&](int64_t least, int64_t most) {
    auto list = dyn_cast<DenseI64ArrayAttr>(attribute.getValue());
    return list && !list.empty() &&
           *llvm::min_element(list.asArrayRef()) >= least &&
           *llvm::max_element(list.asArrayRef()) <= most;
  };
  if (attribute.getName() == kMicroBatchAttr ||
      attribute.getName() == kDeviceBudgetsAttr)
    return expect(liesIn(1, INT64_MAX), "an array of positive i64");
  if (attribute.getName() == kStateSharesAttr)
    return expect(liesIn(1, kMostStateShare),
                  "an array of i64 from 1 to " + Twine(kMostStateShare));
  if (attribute.getName() == kDevicesAttr)
    return expect(liesIn(0, INT64_MAX), "an array of device numbers");
  if (llvm::is_contained(
          {kZeroGroupAttr, kServersAttr, kBucketBytesAttr, kRowSliceAttr},
          attribute.getName().getValue())) {
    auto number = dyn_cast<IntegerAttr>(attribute.getValue());
    return expect(number && number.getType().isSignlessInteger(64) &&
                      number.getInt() > 0,
                  "a positive i64");
  }
  if (attribute.getName() == GossipAttr::kKey) {
    auto gossip = dyn_cast<GossipAttr>(attribute.getValue());
    GridAttr grid = gridOf(op);
    int64_t replicas = 1;
    if (gossip && grid)
      for (StringRef axis : gossip.getAxes().getAsValueRange<StringAttr>())
        replicas *= grid.findAxis(axis) < 0 ? 0 : grid.getAxisSize(axis);
    return expect(gossip && grid && replicas == gossip.getNumReplicas(),
                  "a #dist.gossip with the replicas of axes of the grid");
  }
  if (attribute.getName() == PipelineAttr::kKey)
    return expect(fitsGrid(attribute.getValue(), gridOf(op)),
                  "a #dist.pipeline that fits the grid");
  if (llvm::is_contained({kStageAttr, kPipeRankAttr, kHeldByAttr},
                         attribute.getName().getValue()))
    return verifyPlaceInPipeline(op, attribute);
  if (attribute.getName() == kRecomputeAttr) {
    auto rules = dyn_cast<ArrayAttr>(attribute.getValue());
    return expect(rules && llvm::all_of(rules, llvm::IsaPred<StringAttr>),
                  "an array of strings");
  }
  if (attribute.getName() == kOffloadAttr) {
    auto kinds = dyn_cast<ArrayAttr>(attribute.getValue());
    auto isKnown = [&](Attribute each) {
      auto name = dyn_cast<StringAttr>(each);
      return name && (name.getValue() == "auto"
                          ? kinds.size() == 1
                          : parseOffloadKind(name.getValue()).has_value());
    };
    return expect(kinds && !kinds.empty() && llvm::all_of(kinds, isKnown),
                  "an array of the kinds of --offload, or of \"auto\"");
  }
  bool isMachine = attribute.getName() == kMachineAttr;
  if (!isMachine && attribute.getName() != kCalibrationsAttr)
    return verifyKind(op, attribute);
  if (!isa<ModuleOp>(op))
    return op->emitError() << "'" << attribute.getName().getValue()
                           << "' stands on " << op->getName()
                           << ", expected it on the module";
  return isMachine ? verifyMachine(op, attribute.getValue())
                   : verifyCalibrations(op, attribute.getValue());
}
