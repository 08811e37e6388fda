//===- PlanSettings.cpp - Decisions about a whole step --------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "dialects/Dist/Interfaces/PlanSettings.h"
#include "dialects/Dist/IR/Offload.h"
#include "dialects/Dist/IR/Pipeline.h"
#include "dialects/Dist/Interfaces/SyncSchemes.h"
#include "dialects/Dist/Machine/RankDevices.h"
#include "llvm/ADT/StringExtras.h"
#include <set>

using namespace mlir;

namespace partita::dist {

StringRef OuterChoice::firstFlag() const {
  return lr         ? "--outer-lr"
         : momentum ? "--outer-momentum"
         : delay    ? "--mix-delay"
         : bits     ? "--mix-bits"
                    : "";
}

void OuterChoice::overrideWith(const OuterChoice &other) {
  lr = other.lr ? other.lr : lr;
  momentum = other.momentum ? other.momentum : momentum;
  delay = other.delay ? other.delay : delay;
  bits = other.bits ? other.bits : bits;
}

std::string PlanSettings::setOffload(StringRef text) {
  std::string lower = text.lower();
  text = lower;
  offload.clear();
  if (text == "auto" || text == "off") {
    offload = {text.str()};
    return "";
  }
  for (StringRef kind : llvm::split(text, ',')) {
    if (!parseOffloadKind(kind.trim()))
      return "auto, off, or some of " +
             llvm::join(std::begin(kOffloadKindNames),
                        std::end(kOffloadKindNames), ", ");
    if (!llvm::is_contained(offload, kind.trim()))
      offload.push_back(kind.trim().str());
  }
  return "";
}

std::string PlanSettings::setRowSlice(StringRef text) {
  rowSlice = text == "off" ? kWholeRows : 0;
  bool isValid = text == "auto" || text == "off" ||
                 (!text.getAsInteger(10, rowSlice) && rowSlice > 0);
  return isValid ? "" : "auto, off, or a positive number of tokens";
}

void PlanSettings::overrideWith(const PlanSettings &other) {
  int64_t pipeRanks = pipeline.numPipeRanks();
  pipeline.overrideWith(other.pipeline);
  if (pipeline.numPipeRanks() != pipeRanks)
    devices.clear();
  for (auto field : {&PlanSettings::servers, &PlanSettings::bucketBytes,
                     &PlanSettings::zeroGroup, &PlanSettings::mixEvery,
                     &PlanSettings::rowSlice})
    if (other.*field != 0)
      this->*field = other.*field;
  for (auto field : {&PlanSettings::microBatch, &PlanSettings::stateShares,
                     &PlanSettings::devices, &PlanSettings::deviceBudgets})
    if (!(other.*field).empty())
      this->*field = other.*field;
  for (auto field : {&PlanSettings::recompute, &PlanSettings::offload})
    if (!(other.*field).empty())
      this->*field = other.*field;
  if (other.zero)
    zero = other.zero;
  if (other.gossip)
    gossip = other.gossip;
  if (other.gossip && other.mixing().mixesInStep)
    outer = {};
  outer.overrideWith(other.outer);
}

PlanSettings PlanSettings::of(ModuleOp module) {
  PlanSettings settings;
  for (const SyncScheme *scheme : syncSchemes())
    scheme->read(module, settings);
  if (auto bytes = module->getAttrOfType<IntegerAttr>(kBucketBytesAttr))
    settings.bucketBytes = bytes.getInt();
  if (auto sizes = module->getAttrOfType<DenseI64ArrayAttr>(kMicroBatchAttr))
    settings.microBatch = sizes.asArrayRef();
  if (auto devices = module->getAttrOfType<DenseI64ArrayAttr>(kDevicesAttr))
    settings.devices = devices.asArrayRef();
  if (auto bytes = module->getAttrOfType<DenseI64ArrayAttr>(kDeviceBudgetsAttr))
    settings.deviceBudgets = bytes.asArrayRef();
  if (auto patterns = module->getAttrOfType<ArrayAttr>(kRecomputeAttr))
    for (StringRef pattern : patterns.getAsValueRange<StringAttr>())
      settings.recompute.push_back(pattern.str());
  if (auto kinds = module->getAttrOfType<ArrayAttr>(kOffloadAttr))
    for (StringRef kind : kinds.getAsValueRange<StringAttr>())
      settings.offload.push_back(kind.str());
  if (auto tokens = module->getAttrOfType<IntegerAttr>(kRowSliceAttr))
    settings.rowSlice = tokens.getInt();
  settings.pipeline = PipelineChoice::of(module);
  return settings;
}

LogicalResult PlanSettings::verify(MLIRContext *context) const {
  if (offloads() && servers > 0)
    return optionError(context)
           << "--offload cannot be combined with --servers, which hold the "
              "optimizer state themselves; leave out one of the two";
  return success(llvm::all_of(syncSchemes(), [&](const SyncScheme *scheme) {
    return succeeded(scheme->verify(*this, context));
  }));
}

llvm::Error needEqualWidths(const PlanSettings &settings, StringRef what) {
  ArrayRef<int64_t> widths = settings.pipeline.widths;
  if (widths.empty())
    return llvm::Error::success();
  return llvm::createStringError(
      what + " needs pipeline ranks of equal width, but the widths are " +
      llvm::join(llvm::map_range(widths, llvm::itostr), ",") +
      "; make --ranks a multiple of " + Twine(widths.size()) +
      ", without unequal --pipeline-widths");
}

llvm::Error PlanSettings::checkPipeline() const {
  if (!pipeline.hasStages())
    return llvm::Error::success();
  for (const SyncScheme *scheme : syncSchemes())
    if (llvm::Error error = scheme->checkPipeline(*this))
      return error;
  if (microBatch.size() > 1)
    return needEqualWidths(*this, "--micro-batch with several sizes");
  return llvm::Error::success();
}

static LogicalResult writeDeviceBudgets(const PlanSettings &settings,
                                        ModuleOp module) {
  MLIRContext *context = module.getContext();
  if (module->hasAttr(kMachineAttr)) {
    cost::updateDeviceBudgets(module);
    return success();
  }
  ArrayRef<int64_t> budgets = settings.deviceBudgets;
  int64_t ranks = fullGridOf(module).getNumRanks();
  if (budgets.size() > 1 && int64_t(budgets.size()) != ranks)
    return optionError(context)
           << "\"device_budgets\" of the plan: found " << budgets.size()
           << " numbers, expected one, or one for each of the " << ranks
           << " ranks; with --machine they follow from its devices";
  if (!budgets.empty())
    module->setAttr(kDeviceBudgetsAttr,
                    DenseI64ArrayAttr::get(context, budgets));
  else if (settings.offloadsAsNeeded())
    emitWarning(UnknownLoc::get(context))
        << "the plan offloads what does not fit, but has no "
           "\"device_budgets\", "
           "so nothing is offloaded; give its --machine";
  return success();
}

LogicalResult PlanSettings::writeTo(ModuleOp module) const {
  Builder builder(module);
  if (llvm::Error error = checkPipeline())
    return optionError(module.getContext()) << toString(std::move(error));
  if (failed(verify(module.getContext())))
    return failure();
  // The pipeline comes first, since it decides how many ranks there are.
  if (pipeline.hasStages()) {
    PipelineAttr stages = pipeline.toAttr(module.getContext());
    if (!stages)
      return failure();
    module->setAttr(PipelineAttr::kKey, stages);
  }
  if (!devices.empty()) {
    int64_t ranks = fullGridOf(module).getNumRanks() + extraRanks();
    if (int64_t(devices.size()) != ranks ||
        std::set(devices.begin(), devices.end()).size() != devices.size())
      return optionError(module.getContext())
             << "\"devices\" of the plan: expected a device for each of the "
             << ranks
             << " ranks, and none twice; without the key, ranks take the first "
                "devices";
    module->setAttr(kDevicesAttr, builder.getDenseI64ArrayAttr(devices));
  }
  if (bucketBytes > 0)
    module->setAttr(kBucketBytesAttr, builder.getI64IntegerAttr(bucketBytes));
  if (offloads())
    module->setAttr(kOffloadAttr, builder.getStrArrayAttr(
                                      llvm::to_vector_of<StringRef>(offload)));
  if (rowSlice > 0)
    module->setAttr(kRowSliceAttr, builder.getI64IntegerAttr(rowSlice));
  // The step has been prepared for the micro-batches that the module names.
  if (!microBatch.empty() && !module->hasAttr(kMicroBatchAttr))
    module->setAttr(kMicroBatchAttr, builder.getDenseI64ArrayAttr(microBatch));
  for (const SyncScheme *scheme : syncSchemes())
    if (failed(scheme->write(*this, module)))
      return failure();
  return offloads() ? writeDeviceBudgets(*this, module) : success();
}

std::optional<SyncMethod> PlanSettings::defaultMethod(ModuleOp module) const {
  for (const SyncScheme *scheme : syncSchemes())
    if (std::optional<SyncMethod> method = scheme->defaultMethod(*this, module))
      return method;
  return std::nullopt;
}

void SyncScheme::warnOfSingleRanks(ModuleOp module, StringRef flag) {
  if (PipelineAttr::of(module) && gridOf(module).getNumRanks() == 1)
    emitWarning(UnknownLoc::get(module.getContext()))
        << flag
        << " changes nothing, because each stage has one rank; give more "
           "--ranks than stages";
}

LogicalResult PlanSettings::verifyEffect(ModuleOp module) const {
  return success(llvm::all_of(syncSchemes(), [&](const SyncScheme *scheme) {
    return succeeded(scheme->verifyEffect(*this, module));
  }));
}

std::string PlanSettings::describeSavings() const {
  std::string text = zero > 0 ? "ZeRO stage " + std::to_string(*zero) : "";
  for (auto [name, isUsed] : {std::pair("recomputation", !recompute.empty()),
                              std::pair("offloading", offloads()),
                              std::pair("row slices", rowSlice > 0)})
    if (isUsed)
      text.append(text.empty() ? "" : ", ").append(name);
  return text;
}

} // namespace partita::dist
