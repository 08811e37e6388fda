//===- TimedSteps.cpp - Measured steps beside simulated ones --------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "tools/lib/Doctor/TimedSteps.h"
#include "runtime/io/Json.h"
#include "runtime/text/Quantity.h"
#include "tools/lib/Doctor/Models.h"
#include "tools/lib/Doctor/SlowKernels.h"
#include "tools/lib/Launch/Training.h"
#include "llvm/ADT/StringExtras.h"
#include "llvm/Support/FormatVariadic.h"
#include <fstream>
#include <nlohmann/json.hpp>

namespace partita::doctor {

constexpr int kSteps = 20;

/// Returns the median step of a run's second half, or 0.
static double settledStepOf(const std::string &metrics) {
  std::string text = contentOf(metrics);
  std::vector<double> ends, steps;
  for (llvm::StringRef line : llvm::split(text, '\n'))
    if (Json row; !parseJson(line, row) && row.contains("loss"))
      ends.push_back(row.value("seconds", 0.0));
  for (size_t i = ends.size() / 2 + 1; i < ends.size(); ++i)
    steps.push_back(ends[i] - ends[i - 1]);
  llvm::sort(steps);
  return steps.empty() ? 0 : steps[steps.size() / 2];
}

namespace {
struct TimedModel {
  std::string onnx, loss;
  /// These words describe the same model to partita_torch.timed_step.
  Words twin;
  bool listsKernels = false;
};
} // namespace

static TimedModel timed(const Decoder &sizes) {
  TimedModel model{decoder(sizes), "causal_lm", {}};
  for (int64_t size : {sizes.batch, sizes.tokens, sizes.words, sizes.blocks,
                       sizes.width, sizes.heads, sizes.headSize})
    model.twin.push_back(std::to_string(size));
  return model;
}

static TimedModel timed(const UNet &sizes) {
  TimedModel model{
      unet(sizes), "cross_entropy", {"unet"}, /*listsKernels=*/true};
  for (int64_t size : {sizes.batch, sizes.side, sizes.channels, sizes.levels})
    model.twin.push_back(std::to_string(size));
  return model;
}

/// Returns the clause with PyTorch's step, or with why there is none.
static std::string timePyTorch(const TimedModel &model,
                               const std::string &device,
                               const std::string &precision, Log &log) {
  Words words = {device, precision};
  llvm::append_range(words, model.twin);
  words.push_back(std::to_string(kSteps));
  Outcome outcome = executePython("partita_torch.timed_step", words);
  log.add(outcome);
  Json result;
  if (!outcome.fault.empty() ||
      parseJson(llvm::StringRef(outcome.output).rsplit("result: ").second,
                result))
    return llvm::StringRef(outcome.output).contains("OutOfMemoryError")
               ? "PyTorch runs out of memory"
               : "no PyTorch for this device";
  return formatSeconds(result.value("seconds", 0.0)) + " in PyTorch " +
         result.value("version", "") + " eager";
}

/// Returns the seconds of a step, or 0 after a failure.
static double timeModel(const std::string &name, const TimedModel &model,
                        const std::string &precision,
                        const TrialOptions &options,
                        const std::string &machineFile, Log &log) {
  bool hasGpus = !options.architectures.empty();
  std::string run = options.folder + "/" + name,
              target = hasGpus ? "cuda" : "cpu";
  std::ofstream(run + ".onnx", std::ios::binary) << model.onnx;
  const Words program = {run + ".onnx",
                         "--loss=" + model.loss,
                         "--optimizer=adamw",
                         "--target=" + target,
                         "--precision=" + precision,
                         "--ranks=1",
                         "--machine=" + machineFile};
  Words train = {"train",
                 "--synthetic",
                 "--lr=1e-4",
                 "--steps=" + std::to_string(kSteps),
                 "--max-restarts=0",
                 "--run-dir=" + run,
                 "--cache-dir=" + options.folder + "/cache"};
  llvm::append_range(train, program);
  std::string fault = log.add(executePartita(train));
  if (!fault.empty()) {
    log.conclude(name, fault);
    return 0;
  }
  double measured = settledStepOf(run + "/metrics.jsonl"), simulated = 0;
  std::ifstream(run + "/program/train.src/" + launch::kPredictionFile) >>
      simulated;
  log.conclude(name, "",
               llvm::formatv("{0} measured, {1} simulated, {2}",
                             formatSeconds(measured), formatSeconds(simulated),
                             timePyTorch(model, target, precision, log)));
  if (hasGpus && model.listsKernels)
    listSlowKernels(name, program, run, log);
  return measured;
}

void timeSteps(const TrialOptions &options, const std::string &machineFile,
               Log &log) {
  const bool hasGpus = !options.architectures.empty();
  const std::string usual = hasGpus ? options.halfType() : "fp32";
  auto time = [&](const std::string &name, const auto &sizes,
                  const std::string &precision) {
    return timeModel(name, timed(sizes), precision, options, machineFile, log);
  };
  // A GPU takes a small step in about the time of its launches. The large ones
  // would take any slower device too long.
  auto isFast = [&](double seconds) {
    constexpr double kLongestSmallStep = 5e-3;
    return hasGpus && seconds > 0 && seconds < kLongestSmallStep;
  };
  if (options.selects("step") && isFast(time("step", Decoder(), usual)))
    time("large-step",
         Decoder{Mask::causal, /*batch=*/4, /*tokens=*/1024,
                 /*words=*/8192, /*blocks=*/4, /*width=*/1024, /*heads=*/16},
         usual);
  if (options.selects("unet") && isFast(time("unet", UNet(), usual)))
    for (const std::string &precision : Words{usual, "fp32"})
      time("large-unet-" + precision,
           UNet{/*batch=*/2, /*side=*/128, /*channels=*/32, /*levels=*/4},
           precision);
}

} // namespace partita::doctor
