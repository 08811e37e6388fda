//===- Registration.cpp - Dialects, passes and pipelines by name ----------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A pipeline has the options that PhaseFlags.h declares, without their dashes.
//
//===----------------------------------------------------------------------===//

#include "dialects/Dist/IR/DistDialect.h"
#include "dialects/NN/IR/NNDialect.h"
#include "dialects/SPMD/IR/SPMDDialect.h"
#include "mlir/Dialect/Arith/IR/Arith.h"
#include "mlir/Dialect/Func/IR/FuncOps.h"
#include "mlir/Dialect/Math/IR/Math.h"
#include "mlir/Pass/PassRegistry.h"
#include "mlir/Transforms/Passes.h"
#include "passes/Directions/Passes.h"
#include "passes/Fuse/Passes.h"
#include "passes/Offload/Passes.h"
#include "passes/Partition/Passes.h"
#include "passes/Phases/Passes.h"
#include "passes/Phases/PhaseFlags.h"
#include "passes/Phases/StoredRequest.h"
#include "passes/Plan/Apply/Passes.h"
#include "passes/Plan/Search/Passes.h"
#include "passes/Recompute/Passes.h"
#include "passes/Schedule/Order/Passes.h"
#include "passes/Schedule/Passes.h"
#include "passes/Simplify/Passes.h"
#include "passes/Train/Passes.h"
#include "passes/Verify/Passes.h"
#include "llvm/ADT/StringExtras.h"
#include <map>

using namespace mlir;
using namespace partita;

namespace {

/// Returns the state of an option that is spelled as a boolean of MLIR or as a
/// flag of the driver. The name alone means true.
std::optional<bool> parseBoolean(StringRef text) {
  if (text.empty() || text.equals_insensitive("true") || text == "1" ||
      text == "on")
    return true;
  if (text.equals_insensitive("false") || text == "0" || text == "off")
    return false;
  return std::nullopt;
}

/// True for the values by which a pipeline, unlike the driver, can say that an
/// option is not set.
bool meansUnset(StringRef name, StringRef text) {
  if (text.empty())
    return llvm::is_contained<StringRef>(
        {"machine", "output", "grid", "layout", "plan"}, name);
  double number = 1;
  return !text.getAsDouble(number) && number == 0 &&
         llvm::is_contained<StringRef>(
             {"ranks", "servers", "zero-group", "mix-every", "pipeline-warmup",
              "bucket-size", "clip-norm", "loss-scale"},
             name);
}

/// The request of partita-opt's input, or null if that has none.
StoredRequest *sharedRequest = nullptr;

/// Offers the declared options of a phase as those of a pass pipeline.
class PhaseFlags : public mlir::detail::PassOptions {
public:
  explicit PhaseFlags(Phase phase) {
    bindPhaseOptions(declared, phase, values);
    for (const CommandLine::Option &option : declared.allOptions()) {
      if (!option.set)
        continue;
      // Rules contain commas, so repeatable options are no list options.
      flags.push_back(std::make_unique<Option<std::string>>(
          *this, nameOf(option), llvm::cl::desc(option.help),
          llvm::cl::value_desc(option.value.empty() ? StringRef("on|off")
                                                    : StringRef(option.value)),
          llvm::cl::ValueOptional));
      flags.back()->setCallback([this, &option](const std::string &text) {
        if (std::string fault = set(option, text); !fault.empty())
          faults.push_back(nameOf(option).str() + ": " + fault);
      });
    }
  }

  /// Applies the switches, whose last occurrence decides, and what the shared
  /// request adds.
  void finish() {
    for (auto [option, isOn] : switches)
      if (isOn)
        apply(*option, "");
    if (sharedRequest)
      exchangeWith(*sharedRequest);
  }

  PipelineOptions values;
  /// What is wrong with the values of options.
  std::vector<std::string> faults;

private:
  static StringRef nameOf(const CommandLine::Option &option) {
    return StringRef(option.name).ltrim('-');
  }

  std::string apply(const CommandLine::Option &option,
                    const std::string &text) {
    // The driver, which reads the request later, does not have these.
    if (option.name == "--gpus")
      return set(*declared.find("--target"), text == "on" ? "cuda" : "cpu");
    if (lastPhaseOf(option.name) &&
        !llvm::is_contained<StringRef>({"finalists", "verify-all",
                                        "link-bytes-per-second",
                                        "link-latency"},
                                       nameOf(option)))
      given.add(option, text);
    return option.apply(text);
  }

  void exchangeWith(StoredRequest &request) {
    // An option that is turned off or unset leaves the request.
    for (const std::string &name : mentioned)
      request.flags.erase(name);
    for (const CommandLine::Option &option : declared.allOptions())
      if (request.flags.contains(option.name))
        if (std::string fault = request.applyTo(option); !fault.empty())
          faults.push_back(fault);
    request.overrideWith(given);
  }

  /// Converts MLIR's spellings of values to the driver's.
  std::string set(const CommandLine::Option &option, const std::string &text) {
    mentioned.push_back(option.name);
    if (option.value.empty() || option.value == "on|off") {
      std::optional<bool> isOn = parseBoolean(text);
      if (!isOn)
        return "found '" + text + "', expected on, off, true or false";
      if (!option.value.empty())
        return apply(option, *isOn ? "on" : "off");
      switches[&option] = *isOn;
      return "";
    }
    // The setters of these options store the value although they refuse it.
    if (meansUnset(nameOf(option), text)) {
      option.set(text);
      given.flags.erase(option.name);
      return "";
    }
    // MLIR's integers may have the prefix of another base, as in 0x100.
    int64_t number = 0;
    bool isInteger = option.value == "N" || option.value == "BYTES";
    return apply(option, isInteger && !StringRef(text).getAsInteger(0, number)
                             ? std::to_string(number)
                             : text);
  }

  CommandLine declared{"", "", ""};
  StoredRequest given;
  std::vector<std::string> mentioned;
  std::map<const CommandLine::Option *, bool> switches;
  std::vector<std::unique_ptr<Option<std::string>>> flags;
};

void registerPhase(Phase phase) {
  registerPassPipeline(
      ("partita-" + phaseName(phase) + "-pipeline").str(),
      phaseDescription(phase),
      [phase](OpPassManager &manager, StringRef text, auto onError) {
        PhaseFlags flags(phase);
        if (failed(flags.parseFromString(text)))
          return failure();
        flags.finish();
        if (!flags.faults.empty())
          return onError(llvm::join(flags.faults, "; "));
        if (std::string fault = checkFunctionOptions(flags.values);
            !fault.empty())
          return onError(fault);
        addPhase(manager, phase, flags.values);
        return success();
      },
      [phase](auto describe) { describe(PhaseFlags(phase)); });
}

} // namespace

void partita::shareWithPipelines(StoredRequest &request) {
  sharedRequest = &request;
}

void partita::registerAllPartitaDialects(DialectRegistry &registry) {
  registry.insert<func::FuncDialect, arith::ArithDialect, math::MathDialect,
                  nn::NNDialect, dist::DistDialect, spmd::SPMDDialect>();
}

void partita::registerAllPartitaPasses() {
  registerSimplifyPasses();
  registerTrainPasses();
  registerFusePasses();
  registerPlanApplyPasses();
  registerDirectionsPasses();
  registerOffloadPasses();
  registerRecomputePasses();
  registerPartitionPasses();
  registerPipelineSchedulePasses();
  registerSchedulePasses();
  registerVerifyPasses();
  registerCSEPass();
  registerCanonicalizerPass();
  registerPlanSearchPasses();
  registerPhasesPasses();
  for (Phase phase :
       {Phase::import, Phase::train, Phase::plan, Phase::spmd, Phase::schedule})
    registerPhase(phase);
}
