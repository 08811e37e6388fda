//===- Profile.cpp - partita profile --------------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Programs that link the runtime do the measuring: partita-measure, or one that
// is generated for a model. This starts them.
//
//===----------------------------------------------------------------------===//

#include "GpuTarget.h"
#include "HostOptions.h"
#include "ModelCommand.h"
#include "codegen/Program/LinkFile.h"
#include "codegen/Program/MeasuringProgram.h"
#include "passes/Analysis/Calibration/Curves.h"
#include "passes/Analysis/Calibration/MachineWriter.h"
#include "passes/Analysis/Cost/QueryShards.h"
#include "runtime/base/HostShare.h"
#include "runtime/base/Launch.h"
#include "runtime/io/OutputFile.h"
#include "runtime/text/Quantity.h"
#include "tools/launcher/Hosts/Survey.h"
#include "tools/launcher/Jobs/OpenMpi.h"
#include "tools/launcher/Run/Privacy.h"
#include "tools/profile/ModelPasses.h"
#include "tools/profile/SharedBuild.h"
#include "tools/reports/Writers/Printer.h"
#include "llvm/Support/Errno.h"
#include "llvm/Support/FileSystem.h"
#include "llvm/Support/FormatVariadic.h"
#include "llvm/Support/MemoryBuffer.h"
#include "llvm/Support/Program.h"
#include <numeric>
#include <unistd.h>

using namespace mlir;

namespace partita::driver {

static int checkCalibration(const std::string &path) {
  using namespace report;
  llvm::Expected<cost::Calibration> calibration = cost::loadCalibration(path);
  if (!calibration)
    return fail(toString(calibration.takeError()));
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

namespace {

/// Holds the source of a measuring program: --save-temps, or a temporary one.
class WorkDirectory {
public:
  explicit WorkDirectory(std::string given) : path(std::move(given)) {}
  WorkDirectory(const WorkDirectory &) = delete;
  ~WorkDirectory() {
    if (!temporary.empty())
      llvm::sys::fs::remove_directories(temporary);
  }

  /// Creates it with the source; false after printing an error.
  bool create(const std::string &source, bool isCuda) {
    if (path.empty()) {
      if (auto code = makeTemporaryFolder("partita-profile", temporary)) {
        fail("cannot create a temporary directory: " + code.message());
        return false;
      }
      path = temporary.str();
    }
    return makeDirectory(path) &&
           writeFile(path + (isCuda ? "/measure.cu" : "/measure.cpp"),
                     [&](auto &os) { os << source; });
  }

  std::string path;

private:
  SmallString<128> temporary;
};

struct ProfileCommand : ModelCommand {
  ProfileCommand();

  int calibrateModel();
  int calibrateMachine();
  int profileRanks();
  /// Returns the path of the program, or "" after printing an error.
  std::string buildOnce(const WorkDirectory &work, const std::string &source);
  /// Returns the program that measures a machine, like `buildOnce`.
  std::string findMeasuringProgram(WorkDirectory &work);
  int measureOnHosts(std::function<std::string(const std::string &)> program,
                     const Words &flags, const std::string &file);

  std::string output, checked, saveTemps;
  double minutes = 5;
  bool overwrites = false;
  /// What only one kind of measuring program takes.
  Words calibrationFlags, profileFlags;
  launch::HostList hosts;
  launch::RemoteOptions remote;
};

} // namespace

/// A measuring program takes every shard to begin at 0.
static std::string describeOp(spmd::LaunchOp launch) {
  return cost::describeLaunch(cost::firstShardOf(launch));
}

static int runMeasuring(const std::string &program, const Words &arguments) {
  SmallVector<StringRef> argv = {program};
  llvm::append_range(argv, arguments);
  std::string error;
  int code =
      llvm::sys::ExecuteAndWait(program, argv, std::nullopt, {},
                                /*SecondsToWait=*/0, /*MemoryLimit=*/0, &error);
  return code < 0 ? fail("the measuring program ended: " + error) : code;
}

/// Gives an attention the diagonals of the shard that decides its time, since a
/// measuring program has no ranks.
static void measureBusiestShard(spmd::LaunchOp launch) {
  if (cost::firstQueriesOf(launch, launch.getParamsAttr()).empty())
    return;
  cost::LaunchShape busiest = cost::launchShapeOf(launch);
  NamedAttrList params(launch.getParamsAttr());
  Builder builder(launch);
  for (StringRef name : {"causal", "window_start"})
    if (params.get(name))
      params.set(name, builder.getI64IntegerAttr(busiest.number(name)));
  launch.setParamsAttr(params.getDictionary(launch.getContext()));
}

int ProfileCommand::calibrateModel() {
  const std::string &input = operands.front();
  frontend::Context context;
  OwningOpRef<ModuleOp> module = lower(context, input, Phase::schedule);
  if (!module)
    return kFailure;
  module->walk(measureBusiestShard);
  std::string source;
  llvm::raw_string_ostream text(source);
  size_t count = 0;
  WorkDirectory work(saveTemps);
  if (failed(codegen::printMeasuringProgram(
          *module, {input, describeOp, build.target}, text, count)) ||
      !work.create(source, options.pipeline.forGpus))
    return kFailure;
  llvm::errs() << "profile: " << count << " distinct launches of " << input
               << '\n';
  std::string program = work.path + "/measure";
  if (llvm::Error error = codegen::buildProgram(work.path, program, build))
    return fail(llvm::toString(std::move(error)));
  llvm::append_values(calibrationFlags, "-o", output);
  return runMeasuring(program, calibrationFlags);
}

std::string ProfileCommand::buildOnce(const WorkDirectory &work,
                                      const std::string &source) {
  llvm::Expected<std::string> program =
      profile::buildShared(work.path, source, build);
  if (program)
    return *program;
  fail(llvm::toString(program.takeError()));
  return "";
}

std::string ProfileCommand::findMeasuringProgram(WorkDirectory &work) {
  static int anchor;
  std::string self = llvm::sys::fs::getMainExecutable(nullptr, &anchor);
  std::string prefix =
      llvm::sys::path::parent_path(llvm::sys::path::parent_path(self)).str();
  bool isCuda = options.pipeline.forGpus;
  // Links do not depend on the kernels, so other hosts get those that all run.
  std::string program =
      prefix + (isCuda          ? "/bin/partita-measure-cuda"
                : hosts.empty() ? "/bin/partita-measure"
                                : "/libexec/partita/partita-measure-baseline");
  if (llvm::sys::fs::can_execute(program))
    return program;
  // The wheel has the source instead, as it cannot know where CUDA will be.
  if (auto file =
          llvm::MemoryBuffer::getFile(prefix + "/share/partita/measure.cu");
      file && isCuda) {
    std::string source = (*file)->getBuffer().str();
    return work.create(source, isCuda) ? buildOnce(work, source) : "";
  }
  fail("the program that measures is missing: no '" + program +
       "'; 'tools/quickstart --all' builds it" +
       (isCuda ? " where CUDA is installed" : ""));
  return "";
}

int ProfileCommand::measureOnHosts(
    std::function<std::string(const std::string &)> program, const Words &flags,
    const std::string &file) {
  llvm::Expected<int> code = launch::measureHosts(
      hosts, remote,
      {std::move(program), flags, file, options.pipeline.forGpus});
  return code ? *code : fail(llvm::toString(code.takeError()));
}

/// Without --hosts this process becomes the measuring program, which then has
/// its place under mpirun and gets its signals.
int ProfileCommand::calibrateMachine() {
  WorkDirectory work(saveTemps);
  if (!hosts.empty())
    return measureOnHosts(
        [&](const std::string &) { return findMeasuringProgram(work); },
        calibrationFlags, output);
  std::string program = findMeasuringProgram(work);
  if (program.empty())
    return kFailure;
  // The program starts itself again to measure the links between processes.
  for (const std::string &word : launch::localMpirun())
    calibrationFlags.push_back("--mpirun=" + word);
  llvm::append_values(calibrationFlags, "-o", output);
  std::vector<char *> argv = {program.data()};
  for (std::string &word : calibrationFlags)
    argv.push_back(word.data());
  argv.push_back(nullptr);
  execv(program.c_str(), argv.data());
  return fail("cannot start '" + program + "': " + llvm::sys::StrError(errno));
}

/// Begins the machine files that may be replaced unasked.
constexpr char kMeasuredMark[] = "# Measured by partita profile.\n";

/// Why the machine file should not be written there, or "".
static std::string objectionTo(const std::string &path, bool overwrites) {
  if (isDevice(path))
    return "";
  StringRef directory = llvm::sys::path::parent_path(path);
  if (llvm::sys::fs::is_directory(path) ||
      access(directory.empty() ? "." : directory.str().c_str(), W_OK) != 0)
    return "cannot write '" + path + "'; name another file with -o";
  if (overwrites || !llvm::sys::fs::is_regular_file(path))
    return "";
  auto file = llvm::MemoryBuffer::getFile(path);
  if (file && (*file)->getBuffer().starts_with(kMeasuredMark))
    return "";
  return "'" + path +
         "' was not written by partita profile; name another file with -o, or "
         "give --overwrite";
}

/// A line for each group.
static Words describeGroups(const cost::Machine &machine,
                            const profile::ModelPasses &passes) {
  Words lines;
  int64_t first = 0;
  for (const cost::DeviceGroup &group : machine.groups) {
    auto best = *llvm::min_element(group.profile.points, [](auto a, auto b) {
      return a.seconds / a.samples < b.seconds / b.samples;
    });
    std::string ranks =
        group.size() == 1
            ? llvm::formatv("rank {0}", first).str()
            : llvm::formatv("ranks {0}-{1}", first, first + group.size() - 1)
                  .str();
    first += group.size();
    std::string &line = lines.emplace_back(llvm::formatv(
        "{0}: {1}, {2} samples/s each at micro-batch {3}; {4} hold a "
        "micro-batch of {5}",
        ranks, group.kind.name, formatValue(best.samples / best.seconds),
        best.samples, formatBytes(group.kind.memory),
        passes.largestBatch(group.kind.memory, 1)));
    if (machine.devices() > 1)
      line += llvm::formatv(
          ", or about {0} with --zero 3",
          passes.largestBatch(group.kind.memory, machine.devices()));
  }
  return lines;
}

int ProfileCommand::profileRanks() {
  const std::string &input = operands.front();
  Launch started = detectLaunch().value_or(Launch());
  bool isFirst = started.rank <= 0;
  if (!started.isJoinable)
    return isFirst ? fail(started.obstacle()) : kFailure;
  if (std::string objection = isFirst ? objectionTo(output, overwrites) : "";
      !objection.empty())
    return fail(objection);
  if (!llvm::sys::fs::exists(input))
    return fail(input + ": there is no such file on " + hostName() +
                "; every host reads the model");
  frontend::Context context;
  auto passes = profile::ModelPasses::lower(context, input, options);
  if (!passes)
    return kFailure;
  std::string source;
  llvm::raw_string_ostream text(source);
  WorkDirectory work(isFirst ? saveTemps : "");
  if (failed(codegen::printProfilingProgram(
          passes->modules(), {modelName(), describeOp, build.target}, text)) ||
      !work.create(source, options.pipeline.forGpus))
    return kFailure;
  if (isFirst)
    llvm::errs() << "profile: " << passes->modules().size()
                 << " micro-batch sizes of " << passes->workload << '\n';
  auto program = [&](const std::string &commonArch) {
    if (build.cpuArch == "native")
      build.cpuArch = commonArch;
    return buildOnce(work, source);
  };
  std::string times = work.path + "/profile.json";
  llvm::append_values(profileFlags, "--minutes", std::to_string(minutes));
  int code = kFailure;
  if (!hosts.empty()) {
    code = measureOnHosts(program, profileFlags, times);
  } else if (std::string own = program("native"); !own.empty()) {
    llvm::append_values(profileFlags, "-o", times);
    code = runMeasuring(own, profileFlags);
  }
  if (code || !isFirst)
    return code;

  auto json = llvm::MemoryBuffer::getFile(times);
  std::optional<cost::Machine> machine = cost::profiledMachine(
      json ? (*json)->getBuffer() : "",
      options.pipeline.forGpus ? cost::DeviceType::cuda : cost::DeviceType::cpu,
      passes->workload, [&](const cost::DeviceKind &device, int64_t samples) {
        return passes->estimate(device, samples);
      });
  if (!machine)
    return fail("the measuring program left no times in '" + times + "'");
  machine->name = llvm::sys::path::stem(output).str();
  Words groups = describeGroups(*machine, *passes);
  for (const std::string &line : groups)
    llvm::errs() << line << '\n';
  return exitCode(writeOutput("machine", output, [&](auto &os) {
    os << kMeasuredMark;
    for (const std::string &line : groups)
      os << "# " << line << '\n';
    cost::printMachine(*machine, os);
  }));
}

ProfileCommand::ProfileCommand()
    : ModelCommand(
          "profile",
          "[MODEL.onnx] [--hosts HOST,...] [options]\n       mpirun -np N "
          "partita profile "
          "MODEL.onnx [options]",
          "With a model and --hosts or mpirun, or if -o ends in .yaml: "
          "measures the model's time against the micro-batch size on every "
          "rank, and the memory and links, and writes a machine "
          "file.\n\nOtherwise: measures kernels and collectives on this "
          "machine and writes a calibration for machine files: one for its "
          "CPUs, another for its GPUs. With --hosts or under mpirun it "
          "measures the links between the processes. With a model it measures "
          "exactly the kernels of its training program. Results are added to "
          "the file, so the command can be stopped and restarted at any "
          "time.") {
  auto passOn = [this](const char *name, const char *help) {
    option(name, "", help, [this, name](StringRef) {
      calibrationFlags.emplace_back(name);
      return "";
    });
  };
  heading("Measurement");
  text(
      "-o", "FILE",
      "the machine file to write (default machine.yaml), or the calibration to "
      "create or extend (default calibration.json)",
      output, Path::outputFile)
      .common("the machine file or calibration to write");
  number("--minutes", "N",
         "time limit in minutes (default 5); the most important measurements "
         "come first",
         minutes, /*low=*/0.001, /*high=*/24 * 60)
      .common("time limit (default 5)");
  toggle("--overwrite",
         "replace a calibration of another machine, or a machine file that was "
         "not measured",
         overwrites);
  text("--save-temps", "DIR", "keep the compiled measuring program in DIR",
       saveTemps, Path::outputDirectory);
  heading("Machine file");
  option(
      "--threads", "N", "threads per rank (default: as training chooses them)",
      [this](StringRef given) {
        profileFlags.insert(profileFlags.end(), {"--threads", given.str()});
        int threads = 0;
        return given.getAsInteger(10, threads) || threads < 1 || threads > 4096
                   ? "a number from 1 to 4096"
                   : "";
      });
  option("--memory", "BYTES",
         "the most memory that a rank may use, for example 12GB (default: 95 % "
         "of what is free)",
         [this](StringRef given) {
           std::string hint;
           int64_t bytes = parseBufferSize(given, hint).value_or(0);
           profileFlags.insert(profileFlags.end(),
                               {"--memory", std::to_string(bytes)});
           return bytes ? "" : "a positive size, for example 12GB" + hint;
         });
  heading("Calibration");
  passOn("--devices", "measure kernels only");
  passOn("--links", "measure communication only");
  text("--check", "FILE",
       "measure nothing; predict each point of a calibration from the others "
       "and print the errors",
       checked, Path::input);
  addHostOptions(*this,
                 "measure these hosts, with N ranks each (default: one for "
                 "each GPU, or one); they need no Partita and no compiler",
                 hosts, remote);
  addTargetOptions();
  addModelOptions();
  build.program = "measure";
}

int runProfile(const Words &words) {
  ProfileCommand line;
  line.leadWith({"-o", "--hosts", "--minutes", "--target"});
  if (std::optional<int> code = line.parse(words))
    return *code;
  size_t models = line.operands.size();
  if (models > 1)
    return line.usageError("expected one model at most, found " +
                           std::to_string(models));
  if (!line.checked.empty())
    return models
               ? line.usageError("--check measures nothing, and needs no model")
               : checkCalibration(line.checked);
  if (models && llvm::is_contained(line.calibrationFlags, "--links"))
    return line.usageError(
        "--links: a model has kernels only; measure links without one");
  if (!models && line.build.cpuArch != "native")
    return line.usageError(
        "--cpu-arch applies to the kernels of a model; give one");
  if (std::string error = models ? line.check() : ""; !error.empty())
    return line.usageError(error);

  if (std::string error = checkCpuPrecision(line.options.pipeline.precision);
      !line.options.pipeline.forGpus && !error.empty())
    return line.usageError(error);

  bool hasHosts = !line.hosts.empty();
  if (hasHosts && detectLaunch())
    return line.usageError("--hosts starts the ranks itself; leave out mpirun");
  if (hasHosts && llvm::is_contained(line.calibrationFlags, "--devices"))
    return line.usageError("--hosts measures a model's ranks or the links; for "
                           "--devices, leave it out");

  StringRef extension = llvm::sys::path::extension(line.output);
  if (extension == ".yaml" || extension == ".yml" ||
      (models && (hasHosts || detectLaunch()))) {
    if (!models || frontend::isIrFile(line.operands[0]))
      return line.usageError("a machine file is measured with an ONNX model; "
                             "give one, or -o FILE.json for a calibration");
    if (extension == ".json" || !line.calibrationFlags.empty())
      return line.usageError(
          "a calibration of a model is that of one rank, so start it without "
          "mpirun or --hosts; for a machine file, give -o FILE.yaml and no "
          "--devices");
    if (line.output.empty())
      line.output = "machine.yaml";
    return line.profileRanks();
  }
  if (!line.profileFlags.empty())
    return line.usageError(line.profileFlags.front() +
                           " is for a machine file; give a model and -o "
                           "FILE.yaml");
  Words &flags = line.calibrationFlags;
  if (line.output.empty())
    line.output = "calibration.json";
  llvm::append_values(flags, "--minutes", std::to_string(line.minutes));
  if (line.overwrites)
    flags.emplace_back("--overwrite");
  return models ? line.calibrateModel() : line.calibrateMachine();
}

} // namespace partita::driver
