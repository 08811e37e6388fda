//===- FurtherShapes.cpp - A program's further shapes ---------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "FurtherShapes.h"
#include "Command.h"
#include "codegen/Certificate/Certificate.h"
#include "dialects/Partita/HiddenDiagnostics.h"
#include "dialects/Partita/PartitaDialect.h"
#include "dialects/SPMD/IR/Entries.h"
#include "mlir/Dialect/Func/IR/FuncOps.h"
#include "passes/Analysis/Simulator/ProgramCost.h"
#include "runtime/io/ShortBatches.h"
#include "runtime/text/Quantity.h"
#include "tools/check/Check.h"
#include "llvm/ADT/StringExtras.h"
#include "llvm/Support/FormatVariadic.h"

using namespace mlir;

namespace partita::driver {

/// Returns the error for a short last batch that cannot be compiled.
static std::string describeRest(const EntryRequest &rest,
                                const std::string &reason) {
  return llvm::formatv(
      "the last batch of {0} has {1} sample(s), and cannot be compiled: {2}. "
      "{3}",
      rest.trains ? "an epoch" : "the evaluation", rest.batch, reason,
      rest.trains ? "--drop-last leaves it out; or give another --batch"
                  : "Filling it up would change the results, so evaluate a "
                    "multiple of the batch");
}

/// Adds to the reason against a shape what the user can do about it.
static std::string withAdvice(const FurtherShape &shape,
                              const std::string &reason) {
  if (reason.empty() || shape.request.isRest)
    return reason;
  return reason +
         ". All shapes share one plan and one copy of the weights, so the "
         "model must use the same parameters and buffers in each. If it does, "
         "try a simpler plan, such as --ranks N --search off, or avoid this "
         "shape: drop a short last batch (drop_last=True), or pad or resize "
         "the samples to one size";
}

static std::string describeInputs(ModuleOp imported) {
  constexpr size_t kMostNamed = 3;
  SmallVector<std::string> parts;
  for (BlockArgument input :
       imported.lookupSymbol<func::FuncOp>("forward").getArguments())
    if (parts.size() < kMostNamed && !input.use_empty())
      parts.push_back(llvm::formatv(
          "{0} [{1:$[, ]}]", nn::nameOfInput(input),
          llvm::make_range(nn::tensorType(input).getShape().begin(),
                           nn::tensorType(input).getShape().end())));
  return llvm::join(parts, ", ");
}

static double bytesOfSample(ModuleOp imported) {
  auto forward = imported.lookupSymbol<func::FuncOp>("forward");
  return activationBytes(imported) / double(nn::batchOf(forward).value_or(1));
}

/// Returns the errors of `work` on one line, or "". Its warnings would only
/// repeat those of the leader.
static std::string reasonAgainst(MLIRContext *context,
                                 function_ref<LogicalResult()> work) {
  frontend::CapturedDiagnostics errors(context);
  const HideWarnings hidden(context);
  return succeeded(work()) ? "" : errors.reason();
}

bool FurtherShapes::forEach(function_ref<std::string(FurtherShape &)> work) {
  for (FurtherShape &each : shapes) {
    const std::string reason = work(each);
    if (reason.empty())
      continue;
    const std::string shape =
        "the shape " +
        (each.inputs.empty() ? "'" + each.name + "'" : each.inputs);
    const EntryRequest &request = each.request;
    if (!request.isOptional) {
      emitError(UnknownLoc::get(context),
                request.isRest ? describeRest(request, reason)
                               : shape + " cannot be compiled beside " +
                                     inputs + ": " + reason);
      return false;
    }
    // A program that misses the entry for a short batch says so itself.
    if (!request.isRest)
      llvm::errs() << "partita: warning: " << shape
                   << " is left out: " << reason << '\n';
    each.module = nullptr;
  }
  llvm::erase_if(shapes, [](const FurtherShape &each) { return !each.module; });
  return true;
}

bool FurtherShapes::read(const EntryFlags &flags, StringRef path,
                         const frontend::ModelOptions &options,
                         ModuleOp leader) {
  if (flags.requests.empty())
    return true;
  context = leader.getContext();
  if (options.pipeline.function.isWanted) {
    emitError(UnknownLoc::get(context))
        << "--function compiles one shape, but --entry, --eval-entry or a "
           "list in --dim asks for several; functions share no state, so "
           "compile one for each";
    return false;
  }
  inputs = describeInputs(leader);
  leader->setAttr(
      spmd::kEntryAttr,
      StringAttr::get(context, flags.nameOf({options.import.dims, 0, ""})));
  for (const EntryRequest &request : flags.requests) {
    FurtherShape &shape = shapes.emplace_back();
    shape.name = flags.nameOf(request);
    shape.trains = request.trains;
    shape.evaluates = request.evaluates;
    shape.loss = request.loss;
    shape.request = request;
  }
  return forEach([&](FurtherShape &each) -> std::string {
    const bool isShorter = each.trains && each.request.file.empty() &&
                           each.request.dims == options.import.dims &&
                           each.request.batch < options.import.batch;
    if (options.pipeline.loss == "dpo" && !isShorter)
      return "--loss dpo measures its reference at one shape";
    auto source = sourceOf(each.request, path, options);
    std::string reason = reasonAgainst(context, [&] {
      each.module = readModel(*context, source.first, source.second).module;
      each.options = source.second.pipeline;
      return success(bool(each.module));
    });
    if (!reason.empty())
      return reason;
    ModuleOp module = *each.module;
    each.inputs = describeInputs(module);
    each.samplesPerLeaderSample =
        bytesOfSample(leader) / std::max(bytesOfSample(module), 1.0);
    module->setAttr(spmd::kEntryAttr, StringAttr::get(context, each.name));
    if (each.request.isRest) {
      nn::addSetting(module, kRestEntrySetting, "yes");
      // Rounding must not make its micro-batches smaller than the leader's.
      if (each.name == flags.nameOf({options.import.dims, 0, ""}))
        each.samplesPerLeaderSample = 1;
    }
    if (!each.trains)
      module->setAttr(spmd::kEvaluatesOnlyAttr, UnitAttr::get(context));
    return "";
  });
}

bool FurtherShapes::follow(Phase phase, ModuleOp leader,
                           const PipelineOptions &options,
                           const Observer &observer) {
  size_t number = 0;
  return forEach([&](FurtherShape &each) -> std::string {
    ModuleOp module = *each.module;
    ++number;
    auto observe = [&](Phase done) {
      return !observer || observer(number, done, module);
    };
    return withAdvice(each, reasonAgainst(module.getContext(), [&] {
                        return runPhase(each, phase, leader, options, observe);
                      }));
  });
}

bool FurtherShapes::prove(const std::string &ofLeader, bool isStrict) {
  return forEach([&](FurtherShape &each) -> std::string {
    ModuleOp module = *each.module;
    std::string reason = reasonAgainst(module.getContext(), [&] {
      FailureOr<std::string> text = makeCertificate(module);
      if (failed(text))
        return failure();
      each.certificate = std::move(*text);
      if (each.trains)
        return success();
      spmd::dropStep(module);
      return verifyFits(module);
    });
    if (!reason.empty())
      return reason;
    auto errorOf = [](const check::Result &result) {
      return StringRef(result.errors.front()).split("error: ").second.str();
    };
    check::Result result =
        check::checkEntries(ofLeader, each.certificate, "certificate");
    if (!result.isProven)
      return withAdvice(each, errorOf(result));
    if (isStrict)
      result = check::check(each.certificate, "certificate");
    module->setAttr(
        kScheduleHashAttr,
        StringAttr::get(module.getContext(), hashOf(each.certificate)));
    return result.isProven ? "" : errorOf(result);
  });
}

bool printEntries(raw_ostream &os, StringRef prefix, const EntryFlags &flags,
                  StringRef path, frontend::ModelOptions options) {
  if (flags.requests.empty())
    return true;
  frontend::Context context;
  // The command has given the leader's warnings already.
  const HideWarnings hidden(&context);
  OwningOpRef<ModuleOp> leader = readModel(context, path, options).module;
  FurtherShapes shapes;
  if (!leader || !shapes.read(flags, path, options, *leader))
    return false;
  const PipelineOptions &pipeline = options.pipeline;
  for (Phase phase :
       {Phase::import, Phase::train, Phase::plan, Phase::spmd, Phase::schedule})
    if (failed(runPhase(*leader, phase, pipeline)) ||
        !shapes.follow(phase, *leader, pipeline))
      return false;
  FailureOr<std::string> certificate = makeCertificate(*leader);
  if (failed(certificate) || !shapes.prove(*certificate, /*isStrict=*/true))
    return false;
  os << '\n' << prefix << "entries, simulated; the first is planned above\n";
  size_t number = 0;
  auto print = [&](ModuleOp module, StringRef inputs) {
    uint64_t bytes = 0;
    for (auto rankClass : module.getOps<spmd::ClassOp>())
      bytes = std::max(bytes, rankClass.getArenaBytes().value_or(0));
    std::string step = "evaluates";
    if (!module->hasAttr(spmd::kEvaluatesOnlyAttr) && pipeline.machine)
      step = formatSeconds(
          cost::simulate(
              cost::simulationOf(module, *pipeline.machine, pipeline.jitter))
              .stepSeconds);
    os << llvm::formatv("{0}{1,3}{2,12}{3,12}  {4}\n", prefix, number++, step,
                        formatBytes(double(bytes)), inputs);
  };
  print(*leader, shapes.inputs);
  for (const FurtherShape &each : shapes.all())
    print(*each.module, each.inputs);
  return true;
}

} // namespace partita::driver
