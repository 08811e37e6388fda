//===- Profile.cpp - partita profile --------------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Programs that link the runtime do the measuring: partita-measure, or one that
// is generated for the kernels of a model. This starts them.
//
//===----------------------------------------------------------------------===//

#include "ModelCommand.h"
#include "codegen/Program/MeasuringProgram.h"
#include "passes/Analysis/Calibration/Curves.h"
#include "tools/lib/Report/Printer.h"
#include "llvm/ADT/ScopeExit.h"
#include "llvm/Support/Errno.h"
#include "llvm/Support/FileSystem.h"
#include "llvm/Support/Program.h"
#include <numeric>
#include <unistd.h>

using namespace mlir;

namespace partita::driver {

static int checkCalibration(const std::string &path) {
  using namespace report;
  std::string error;
  std::optional<cost::Calibration> calibration =
      cost::loadCalibration(path, error);
  if (!calibration)
    return fail(error);
  Table table{"", "", {{"kernel"}}};
  for (const char *name :
       {"threads", "busy", "points", "median", "mean", "worst"})
    table.columns.push_back(numberColumn(name));
  table.columns.push_back({"at"});
  auto add = [&](std::vector<double> errors, Cell name, Cell threads = "",
                 Cell busy = "", Cell worstPoint = "") {
    if (errors.empty())
      return table.add({name, threads, busy, "0"});
    llvm::sort(errors);
    auto count = double(errors.size());
    double mean = std::accumulate(errors.begin(), errors.end(), 0.0) / count;
    table.add({name, threads, busy, numberCell(count),
               fixedCell(100 * errors[errors.size() / 2], 1),
               fixedCell(100 * mean, 1), fixedCell(100 * errors.back(), 1),
               worstPoint});
  };
  std::vector<double> all, heavy;
  for (const cost::CrossValidation &each :
       cost::DeviceCurves(*calibration).crossValidate()) {
    llvm::append_range(all, each.errors);
    if (StringRef(each.kernel).starts_with("nn.conv") ||
        each.kernel == "nn.matmul")
      llvm::append_range(heavy, each.errors);
    add(each.errors, each.kernel, std::to_string(each.load.threads),
        std::to_string(each.load.busyRanks), each.worstPoint);
  }
  add(heavy, "conv and matmul");
  add(all, "all");
  Printer out(llvm::outs());
  out.line("measured on " + describeDevice(calibration->fingerprint) + ", " +
           calibration->date);
  out.line("leave-one-out prediction errors, in % of the measured time");
  out.table(table);
  return kSuccess;
}

/// Becomes the measuring program, which then has this process's place under
/// mpirun and gets its signals.
static int measureMachine(bool isCuda, Words arguments) {
  static int anchor;
  std::string self = llvm::sys::fs::getMainExecutable(nullptr, &anchor);
  std::string program = llvm::sys::path::parent_path(self).str() +
                        (isCuda ? "/partita-measure-cuda" : "/partita-measure");
  if (!llvm::sys::fs::can_execute(program))
    return fail("the program that measures is missing: no '" + program + "'; " +
                (isCuda ? "build Partita where CUDA is installed"
                        : "build the target partita-measure"));
  std::vector<char *> argv = {program.data()};
  for (std::string &word : arguments)
    argv.push_back(word.data());
  argv.push_back(nullptr);
  execv(program.c_str(), argv.data());
  return fail("cannot start '" + program + "': " + llvm::sys::StrError(errno));
}

static int measureModel(ModelCommand &line, std::string directory,
                        const Words &arguments) {
  const std::string &input = line.operands.front();
  frontend::Context context;
  OwningOpRef<ModuleOp> module = line.lower(context, input, Phase::schedule);
  if (!module)
    return kFailure;
  SmallString<128> temporary;
  if (directory.empty()) {
    if (auto code =
            llvm::sys::fs::createUniqueDirectory("partita-profile", temporary))
      return fail("cannot create a temporary directory: " + code.message());
    directory = temporary.str();
  }
  auto cleanUp = llvm::make_scope_exit([&] {
    if (!temporary.empty())
      llvm::sys::fs::remove_directories(temporary);
  });

  line.build.program = "measure";
  std::string program = directory + "/measure", source;
  llvm::raw_string_ostream text(source);
  size_t count = 0;
  auto describe = [](spmd::LaunchOp launch) {
    return cost::describeLaunch(cost::launchShapeOf(launch));
  };
  if (failed(codegen::printMeasuringProgram(
          *module, {input, describe, line.build.target}, text, count)) ||
      !makeDirectory(directory) ||
      !writeFile(program + (line.options.pipeline.forGpus ? ".cu" : ".cpp"),
                 [&](auto &os) { os << source; }))
    return kFailure;
  llvm::errs() << "profile: " << count << " distinct launches of " << input
               << '\n';
  if (llvm::Error error = codegen::buildProgram(directory, program, line.build))
    return fail(llvm::toString(std::move(error)));

  SmallVector<StringRef> argv = {program};
  llvm::append_range(argv, arguments);
  std::string error;
  int code =
      llvm::sys::ExecuteAndWait(program, argv, std::nullopt, {},
                                /*SecondsToWait=*/0, /*MemoryLimit=*/0, &error);
  return code < 0 ? fail("the measuring program ended: " + error) : code;
}

int runProfile(const Words &words) {
  ModelCommand line(
      "profile", "[MODEL.onnx] [options]",
      "Measures kernels and collectives on this machine and writes a "
      "calibration for machine files: one for its CPUs, another for its GPUs. "
      "Under mpirun it measures the links between the processes. With a model "
      "it measures exactly the kernels of its training program. Results add to "
      "those in the file, so it can be stopped and restarted at any time.");
  std::string output = "calibration.json", check, saveTemps;
  double minutes = 5;
  Words arguments;
  auto passOn = [&](const char *name, const char *help) {
    line.option(name, "", help, [&arguments, name](StringRef) {
      arguments.emplace_back(name);
      return "";
    });
  };
  line.heading("Calibration");
  line.text("-o", "FILE",
            "the calibration to create or extend (default calibration.json)",
            output);
  line.number(
      "--minutes", "N",
      "time limit (default 5); the most important measurements come first",
      minutes, /*low=*/0.001, /*high=*/24 * 60);
  passOn("--devices", "measure kernels only");
  passOn("--links", "measure communication only");
  passOn("--overwrite", "replace a file that was measured on another machine");
  line.text("--check", "FILE",
            "measure nothing; predict each point of a calibration from the "
            "others and print the errors",
            check);
  line.text("--save-temps", "DIR", "keep the program that measures a model",
            saveTemps);
  line.addTargetOptions();
  line.addModelOptions();
  if (std::optional<int> code = line.parse(words))
    return *code;
  size_t models = line.operands.size();
  if (models > 1)
    return line.usageError("expected one model at most, found " +
                           std::to_string(models));
  if (!check.empty())
    return models
               ? line.usageError("--check measures nothing, and needs no model")
               : checkCalibration(check);
  if (models && llvm::is_contained(arguments, "--links"))
    return line.usageError(
        "--links: a model has kernels only; measure links without one");
  if (!models && line.build.cpuArch != "native")
    return line.usageError(
        "--cpu-arch applies to the kernels of a model; give one");
  arguments.insert(arguments.end(),
                   {"-o", output, "--minutes", std::to_string(minutes)});
  if (!models)
    return measureMachine(line.options.pipeline.forGpus, arguments);
  if (std::string error = line.check(); !error.empty())
    return line.usageError(error);
  return measureModel(line, saveTemps, arguments);
}

} // namespace partita::driver
