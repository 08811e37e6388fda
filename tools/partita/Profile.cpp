//===- Profile.cpp - partita profile --------------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Measuring is done by programs that link the runtime: partita-measure, or one
// that is written for the launches of a model. This one starts them, and checks
// what they have measured.
//
//===----------------------------------------------------------------------===//

#include "Diagnostics.h"
#include "Frontend.h"
#include "Subcommands.h"
#include "codegen/Program/BuildProgram.h"
#include "codegen/Program/MeasuringProgram.h"
#include "passes/Analysis/Cost/Curves.h"
#include "llvm/Support/Errno.h"
#include "llvm/Support/FileSystem.h"
#include "llvm/Support/FormatVariadic.h"
#include "llvm/Support/Path.h"
#include "llvm/Support/Program.h"
#include <unistd.h>

using namespace mlir;
using namespace partita;
using namespace partita::cost;
using namespace partita::driver;

namespace {

struct ProfileOptions {
  ModelOptions model;
  std::string output = "calibration.json", check, saveTemps;
  std::string target = "cpu", archs;
  double minutes = 5;
  bool devices = false, links = false, overwrite = false;
};

Arguments makeArguments(ProfileOptions &options) {
  Arguments arguments(
      "profile [MODEL.onnx] [options]",
      "Measures how long kernels and communication take on this machine and "
      "writes a calibration, which machine files name: one for its CPUs, "
      "another for its GPUs. Under mpirun it measures the links between the "
      "processes and adds them. With a model it adds "
      "exactly the launches that the ranks of its program make; takes the "
      "options of partita compile about model, training and plan then. What "
      "the file has is kept, and measured again only where others slowed the "
      "host down, or to confirm it, so that it can be stopped and started at "
      "any time.");
  arguments.heading("Calibration");
  arguments.text("-o", "FILE",
                 "the calibration (default calibration.json); what it has "
                 "already is kept",
                 options.output);
  arguments.choice("--target", {"cpu", "cuda"},
                   "measure CPUs (default) or NVIDIA GPUs", options.target);
  arguments.text("--arch", "LIST",
                 "GPU architectures to compile the launches of a model for "
                 "(default sm_80,sm_90)",
                 options.archs);
  constexpr double kDay = 1440;
  arguments.number("--minutes", "N",
                   "time for all of it (default 5); the most important comes "
                   "first, what is left is told",
                   options.minutes, /*low=*/0.001, kDay);
  arguments.toggle("--devices", "measure kernels only", options.devices);
  arguments.toggle("--links", "measure communication only", options.links);
  arguments.toggle("--overwrite",
                   "replace a file that was measured on another machine",
                   options.overwrite);
  arguments.text("--check", "FILE",
                 "measure nothing; predict each point of a calibration from "
                 "the others and tell by how much that is off",
                 options.check);
  arguments.text("--save-temps", "DIR",
                 "keep the program that measures a model", options.saveTemps);
  addModelOptions(arguments, options.model);
  return arguments;
}

//===----------------------------------------------------------------------===//
// --check
//===----------------------------------------------------------------------===//

struct Errors {
  double median = 0, mean = 0;
};

Errors errorsOf(std::vector<double> all) {
  Errors errors;
  llvm::sort(all);
  for (double each : all)
    errors.mean += each / double(all.size());
  if (!all.empty())
    errors.median = all[all.size() / 2];
  return errors;
}

int checkFile(const std::string &path) {
  std::string error;
  std::optional<Calibration> calibration = loadCalibration(path, error);
  if (!calibration) {
    llvm::errs() << "partita: error: " << error << '\n';
    return kFailure;
  }
  llvm::raw_ostream &os = llvm::outs();
  os << llvm::formatv("measured on {0}, {1}\n",
                      describeDevice(calibration->fingerprint),
                      calibration->date);
  os << "each measured launch predicted from the others; errors in % of what "
        "was measured\n";
  os << llvm::formatv("  {0,-24}{1,8}{2,6}{3,8}{4,9}{5,7}{6,8}  {7}\n",
                      "kernel", "threads", "busy", "points", "median", "mean",
                      "worst", "at");
  std::vector<double> all, heavy;
  for (const CrossValidation &each :
       DeviceCurves(*calibration).crossValidate()) {
    Errors errors = errorsOf(each.errors);
    llvm::append_range(all, each.errors);
    StringRef kernel = each.kernel;
    if (kernel.starts_with("nn.conv") || kernel == "nn.matmul")
      llvm::append_range(heavy, each.errors);
    os << llvm::formatv(
        "  {0,-24}{1,8}{2,6}{3,8}{4,9:F1}{5,7:F1}{6,8:F1}  {7}\n", kernel,
        each.load.threads, each.load.busyRanks, each.errors.size(),
        100 * errors.median, 100 * errors.mean, 100 * each.worst,
        each.worstPoint);
  }
  auto total = [&](const char *name, const std::vector<double> &values) {
    Errors errors = errorsOf(values);
    os << llvm::formatv("  {0,-24}{1,22}{2,9:F1}{3,7:F1}\n", name,
                        values.size(), 100 * errors.median, 100 * errors.mean);
  };
  total("conv and matmul", heavy);
  total("all", all);
  return kSuccess;
}

//===----------------------------------------------------------------------===//
// Measuring
//===----------------------------------------------------------------------===//

/// What a measuring program is called with.
std::vector<std::string> argumentsOf(const std::string &program,
                                     const ProfileOptions &options) {
  std::vector<std::string> words = {program, "-o", options.output, "--minutes",
                                    std::to_string(options.minutes)};
  if (options.devices)
    words.push_back("--devices");
  if (options.links)
    words.push_back("--links");
  if (options.overwrite)
    words.push_back("--overwrite");
  return words;
}

/// Becomes the measuring program, which then has this process's place under
/// mpirun and gets its signals.
int become(const std::string &program, const ProfileOptions &options) {
  std::vector<std::string> words = argumentsOf(program, options);
  std::vector<char *> pointers;
  for (std::string &word : words)
    pointers.push_back(word.data());
  pointers.push_back(nullptr);
  execv(program.c_str(), pointers.data());
  llvm::errs() << "partita: error: cannot start '" << program
               << "': " << llvm::sys::StrError(errno) << '\n';
  return kFailure;
}

std::string besidePartita(StringRef name) {
  static int anchor;
  SmallString<128> path(llvm::sys::path::parent_path(
      llvm::sys::fs::getMainExecutable(nullptr, &anchor)));
  llvm::sys::path::append(path, name);
  return path.str().str();
}

int measureMachine(const ProfileOptions &options) {
  bool isCuda = options.target == "cuda";
  std::string program =
      besidePartita(isCuda ? "partita-measure-cuda" : "partita-measure");
  if (llvm::sys::fs::can_execute(program))
    return become(program, options);
  llvm::errs() << "partita: error: the program that measures is missing: no '"
               << program << "'; "
               << (isCuda ? "build Partita where CUDA is installed\n"
                          : "build the target partita-measure\n");
  return kFailure;
}

/// A folder that is removed with what is in it.
class TemporaryFolder {
public:
  ~TemporaryFolder() {
    if (!path.empty())
      llvm::sys::fs::remove_directories(path);
  }
  SmallString<128> path;
};

int measureModel(StringRef input, const ProfileOptions &options) {
  std::unique_ptr<MLIRContext> context = makeContext();
  DiagnosticPrinter diagnostics(context.get());
  ModelOptions modelOptions = options.model;
  Model model = readModel(*context, input, modelOptions);
  if (!model.module)
    return kFailure;
  ModuleOp module = *model.module;
  if (failed(scheduleModel(options.model, model)))
    return kFailure;
  TemporaryFolder temporary;
  SmallString<128> folder(options.saveTemps);
  std::error_code code;
  if (folder.empty()) {
    code = llvm::sys::fs::createUniqueDirectory("partita-profile", folder);
    temporary.path = folder;
  } else {
    code = llvm::sys::fs::create_directories(folder);
  }
  if (code) {
    llvm::errs() << "partita: error: cannot make folder " << folder << ": "
                 << code.message() << '\n';
    return kFailure;
  }
  SmallString<128> source(folder), program(folder);
  codegen::BuildOptions build;
  build.program = "measure";
  if (options.target == "cuda")
    build.target = codegen::Target::cuda;
  if (!options.archs.empty())
    build.archs = splitList(options.archs);
  llvm::sys::path::append(source, options.target == "cuda" ? "measure.cu"
                                                           : "measure.cpp");
  llvm::sys::path::append(program, "measure");
  size_t count = 0;
  LogicalResult printed = success();
  auto describe = [](spmd::LaunchOp launch) {
    return describeLaunch(launchShapeOf(launch));
  };
  codegen::MeasuringOptions emit{input.str(), describe, build.target};
  if (!writeFile(source.str().str(), [&](llvm::raw_ostream &os) {
        printed = codegen::printMeasuringProgram(module, emit, os, count);
      }))
    return kFailure;
  if (failed(printed))
    return kFailure;
  llvm::errs() << "profile: " << count << " distinct launches of " << input
               << '\n';
  if (llvm::Error error =
          codegen::buildProgram(folder, program.str().str(), build)) {
    llvm::errs() << "partita: error: " << llvm::toString(std::move(error))
                 << '\n';
    return kFailure;
  }
  std::vector<std::string> words = argumentsOf(program.str().str(), options);
  SmallVector<StringRef> arguments(words.begin(), words.end());
  std::string error;
  int exitCode = llvm::sys::ExecuteAndWait(program, arguments, std::nullopt, {},
                                           /*SecondsToWait=*/0,
                                           /*MemoryLimit=*/0, &error);
  if (exitCode < 0)
    llvm::errs() << "partita: error: the measuring program ended: " << error
                 << '\n';
  return exitCode < 0 ? kFailure : exitCode;
}

} // namespace

int partita::driver::runProfile(ArrayRef<const char *> given) {
  ProfileOptions options;
  Arguments arguments = makeArguments(options);
  int exitCode = kSuccess;
  if (!arguments.parse(given, exitCode))
    return exitCode;
  const std::vector<std::string> &models = arguments.getPositional();
  if (models.size() > 1)
    return arguments.usageError("expected one model at most, found " +
                                std::to_string(models.size()));
  if (!options.check.empty()) {
    if (!models.empty())
      return arguments.usageError("--check measures nothing, and needs no "
                                  "model");
    return checkFile(options.check);
  }
  if (models.empty())
    return measureMachine(options);
  if (options.links)
    return arguments.usageError("--links: a model has launches only; measure "
                                "links without one");
  options.model.forGpus = options.target == "cuda";
  std::string error = finishModelOptions(options.model);
  if (!error.empty())
    return arguments.usageError(error);
  return measureModel(models.front(), options);
}
