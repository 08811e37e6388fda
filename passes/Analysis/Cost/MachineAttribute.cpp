//===- MachineAttribute.cpp - Machines to and from the IR -----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Figure by figure, in both directions; calibrations as their text.
//
//===----------------------------------------------------------------------===//

#include "passes/Analysis/Cost/MachineAttribute.h"
#include "mlir/IR/AsmState.h"
#include "mlir/IR/DialectResourceBlobManager.h"
#include "passes/Analysis/Cost/Curves.h"
#include <cmath>
#include <map>

using namespace mlir;

namespace partita::cost {

/// A bandwidth whose reciprocal is beta, a whole number where there is one.
static double bandwidthOf(double beta) {
  double bandwidth = 1 / beta, rounded = std::round(bandwidth);
  return 1 / rounded == beta ? rounded : bandwidth;
}

static dist::LinkAttr linkAttr(MLIRContext *context, const LinkKind &link) {
  if (link.name.empty())
    return {};
  return dist::LinkAttr::get(
      context, StringAttr::get(context, link.name),
      APFloat(bandwidthOf(link.cost.beta)), APFloat(link.cost.alpha),
      link.sharing == Sharing::node ? dist::Sharing::node
                                    : dist::Sharing::device,
      APFloat(link.oversubscription), APFloat(link.burst),
      StringAttr::get(context, link.source),
      // Curves come from the source (MachineReader.cpp).
      StringAttr::get(context, link.curves ? link.source : ""));
}

dist::MachineAttr machineAttr(MLIRContext *context, const Machine &machine) {
  SmallVector<dist::DeviceGroupAttr> groups;
  for (const DeviceGroup &group : machine.groups)
    groups.push_back(dist::DeviceGroupAttr::get(
        context, StringAttr::get(context, group.kind.name), group.nodes,
        group.devices, APFloat(group.kind.memory), APFloat(group.kind.flops),
        APFloat(group.kind.bandwidth), APFloat(group.price),
        APFloat(group.nodePrice), group.cores, group.threads, group.containers,
        StringAttr::get(context, group.kind.source),
        StringAttr::get(context, group.kind.curves ? group.kind.source : "")));
  return dist::MachineAttr::get(context, StringAttr::get(context, machine.name),
                                groups, linkAttr(context, machine.inside),
                                linkAttr(context, machine.between));
}

namespace {

/// Reads the attribute of a module and the calibrations beside it.
class Reader {
public:
  Reader(ModuleOp module, std::string &error) : error(error) {
    auto texts = module->getAttrOfType<DictionaryAttr>(dist::kCalibrationsAttr);
    if (!texts)
      return;
    for (NamedAttribute text : texts)
      read(text.getName().getValue(),
           cast<DenseI8ResourceElementsAttr>(text.getValue()));
  }

  Machine machineOf(dist::MachineAttr attribute) {
    Machine machine;
    machine.name = attribute.getName().str();
    for (dist::DeviceGroupAttr group : attribute.getGroups())
      machine.groups.push_back(groupOf(group));
    machine.inside = linkOf(attribute.getInside());
    machine.between = linkOf(attribute.getBetween());
    for (const auto &[name, calibration] : calibrations)
      machine.calibrations.push_back(calibration);
    return machine;
  }

private:
  void read(StringRef name, DenseI8ResourceElementsAttr text) {
    AsmResourceBlob *blob = text.getRawHandle().getBlob();
    std::string reason;
    if (!blob)
      reason = (name + ": its text is missing from the resources").str();
    else if (auto calibration = readCalibration(
                 StringRef(blob->getData().data(), blob->getData().size()),
                 name, reason))
      calibrations[name.str()] =
          std::make_shared<const Calibration>(std::move(*calibration));
    if (error.empty())
      error = reason;
  }

  const Calibration *find(StringAttr name) const {
    auto it = calibrations.find(name.str());
    return it == calibrations.end() ? nullptr : it->second.get();
  }

  DeviceGroup groupOf(dist::DeviceGroupAttr given) const {
    DeviceGroup group;
    group.nodes = given.getNodes();
    group.devices = given.getDevices();
    group.kind.name = given.getKind().str();
    group.kind.memory = given.getMemory().convertToDouble();
    group.kind.flops = given.getFlops().convertToDouble();
    group.kind.bandwidth = given.getBandwidth().convertToDouble();
    group.kind.source = given.getSource().str();
    group.price = given.getPrice().convertToDouble();
    group.nodePrice = given.getNodePrice().convertToDouble();
    group.cores = given.getCores();
    group.threads = given.getThreads();
    group.containers = given.getContainers();
    if (const Calibration *calibration = find(given.getCalibration()))
      group.kind.curves = std::make_shared<DeviceCurves>(*calibration);
    return group;
  }

  LinkKind linkOf(dist::LinkAttr given) {
    LinkKind link;
    if (!given)
      return link;
    link.name = given.getName().str();
    link.cost = {given.getLatency().convertToDouble(),
                 1 / given.getBandwidth().convertToDouble()};
    link.source = given.getSource().str();
    link.sharing = given.getSharing() == dist::Sharing::node ? Sharing::node
                                                             : Sharing::device;
    link.oversubscription = given.getOversubscription().convertToDouble();
    link.burst = given.getBurst().convertToDouble();
    const Calibration *calibration = find(given.getCalibration());
    if (!calibration)
      return link;
    std::optional<LinkLevel> level = parseLinkLevel(link.name);
    if (level && calibration->hasLevel(*level))
      link.curves = std::make_shared<LinkCurves>(*calibration, *level);
    else if (error.empty())
      error = calibration->name + ": has no calls of the level '" + link.name +
              "' that the machine's link names";
    return link;
  }

  std::string &error;
  std::map<std::string, std::shared_ptr<const Calibration>> calibrations;
};

} // namespace

void setMachine(ModuleOp module, const Machine &machine) {
  MLIRContext *context = module.getContext();
  dist::MachineAttr attribute = machineAttr(context, machine);
  if (module->getAttr(dist::kMachineAttr) == attribute)
    return;
  module->setAttr(dist::kMachineAttr, attribute);
  NamedAttrList texts;
  for (const auto &calibration : machine.calibrations) {
    ArrayRef<char> text(calibration->text.data(), calibration->text.size());
    auto type = RankedTensorType::get({int64_t(text.size())},
                                      IntegerType::get(context, 8));
    texts.append(calibration->name,
                 DenseI8ResourceElementsAttr::get(
                     type, "calibration",
                     HeapAsmResourceBlob::allocateAndCopyInferAlign(text)));
  }
  if (texts.empty())
    module->removeAttr(dist::kCalibrationsAttr);
  else
    module->setAttr(dist::kCalibrationsAttr, texts.getDictionary(context));
}

std::optional<Machine> machineOf(ModuleOp module, std::string &error) {
  error.clear();
  auto attribute = module->getAttrOfType<dist::MachineAttr>(dist::kMachineAttr);
  if (!attribute)
    return std::nullopt;
  Machine machine = Reader(module, error).machineOf(attribute);
  if (!error.empty())
    return std::nullopt;
  return machine;
}

} // namespace partita::cost
