//===- Compile.cpp - partita compile --------------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Runs the phases from where the input stands to where the user wants to stop.
//
//===----------------------------------------------------------------------===//

#include "Compile.h"
#include "AttentionAdvice.h"
#include "GpuTarget.h"
#include "StoredFlags.h"
#include "codegen/Certificate/Certificate.h"
#include "codegen/Program/EmitProgram.h"
#include "codegen/Program/FileDigests.h"
#include "codegen/Program/LinkedLibraries.h"
#include "codegen/Program/SourcePrinter.h"
#include "dialects/Dist/Machine/HostMemory.h"
#include "dialects/Dist/Machine/MachineAttribute.h"
#include "dialects/NN/IR/Function.h"
#include "dialects/NN/IR/NNOps.h"
#include "dialects/SPMD/IR/Entries.h"
#include "dialects/SPMD/IR/StepOrder.h"
#include "mlir/Dialect/Func/IR/FuncOps.h"
#include "passes/Analysis/Cost/PlannedCudnn.h"
#include "passes/Analysis/Simulator/ProgramCost.h"
#include "passes/Partition/MicroBatches.h"
#include "passes/Plan/Apply/Passes.h"
#include "passes/Plan/Request/PlanWriter.h"
#include "passes/Plan/Search/Progress.h"
#include "passes/Verify/ScheduleChecks.h"
#include "runtime/io/Json.h"
#include "runtime/io/OutputFile.h"
#include "runtime/text/Quantity.h"
#include "tools/check/Check.h"
#include "tools/frontend/Version.h"
#include "tools/launcher/Run/CachedBuild.h"
#include "tools/launcher/Run/OpenChoices.h"
#include "tools/launcher/Run/Privacy.h"
#include "tools/reports/Plans/PlanReport.h"
#include "tools/reports/Steps/WaitingAdvice.h"
#include "llvm/ADT/ScopeExit.h"
#include "llvm/ADT/StringExtras.h"
#include "llvm/Support/FileSystem.h"
#include "llvm/Support/FormatVariadic.h"
#include <nlohmann/json.hpp>

using namespace mlir;
using llvm::formatv;

namespace partita::driver {

namespace {

constexpr char kSplitHelp[] = R"(
splits (--split PATTERN=SPLIT, plan files):
  SPLIT       WHAT:AXES, several joined by ','; or 'whole' to replicate
  WHAT        batch         samples
              model         output channels, features, heads, vocabulary
              model.in      input channels and features (partial sums)
              expert        the experts of a mixture-of-experts layer
              domain        the first spatial or sequence dimension
              domain.h      the spatial dimension h
              n, co, d0 ... a dimension of the operation by name; the error
                            for a wrong name lists them
  AXES        axes of the grid joined by '+', the outermost first
  AXES@16     shard sizes are multiples of 16
  AXES=3/3/2  shards of these sizes
)";

/// Whether a newer cuDNN than the planned one would speed up a trained model.
bool missesGroupedMatmuls(ModuleOp module, Precision precision) {
  return !cost::plansGroupedMatmuls() &&
         (precision == Precision::bf16 || precision == Precision::fp16) &&
         module.walk([](nn::RoutedMatmulOp) { return WalkResult::interrupt(); })
             .wasInterrupted();
}

std::string textOf(ModuleOp module) {
  std::string text;
  llvm::raw_string_ostream os(text);
  // Locations are the trail back to the ONNX file.
  module.print(os, OpPrintingFlags().enableDebugInfo());
  return text + "\n";
}

} // namespace

bool hasWeights(ModuleOp module) {
  return llvm::any_of(module.getOps<nn::VariableOp>(), [](nn::VariableOp each) {
    return each.getRole() == nn::Role::parameter ||
           each.getRole() == nn::Role::frozen;
  });
}

/// Says what to do about a model without weights.
static std::string adviseOnWeights(const nn::ImportReport &report) {
  if (!report.remedy.empty())
    return "no output has a gradient, as after an ArgMax; train the scores "
           "before it with " +
           commandOf(report.remedy);
  return "no floating-point weight reaches an output; if its weights are "
         "Constant or ConstantOfShape nodes, pass --train-constants (and "
         "--init RULE to draw initial values); --role PATTERN=weight trains a "
         "tensor that was taken for a constant";
}

bool checkInputsHaveBatch(ModuleOp module) {
  bool isComplete = true;
  for (BlockArgument input :
       module.lookupSymbol<func::FuncOp>("forward").getArguments())
    if (!nn::batchDimOf(input) && !input.use_empty()) {
      std::string name = nn::nameOfInput(input);
      emitError(UnknownLoc::get(module.getContext()),
                "input '" + name +
                    "' has no batch dimension; fix its value with "
                    "--set-input '" +
                    name + "=VALUE', or mark its batch with N in --shape");
      isComplete = false;
    }
  return isComplete;
}

void Compilation::addBuildOptions() {
  choice("--unproven", {"refuse", "warn"},
         "what to do when the checker cannot prove a program's communication "
         "correct (default refuse)",
         unproven);
  text("--save-temps", "DIR", "also write the IR after every phase into DIR",
       saveTemps, Path::outputDirectory);
  toggle("--quiet", "print errors only", quiet);
  toggle("--verbose",
         "print the layers that a grid shorthand leaves replicated, the build "
         "commands, and, in partita train, the compiler's full output",
         build.verbose);
}

std::string Compilation::checkTarget() const {
  const PipelineOptions &pipeline = options.pipeline;
  if (!pipeline.forGpus && pipeline.attention == AttentionMode::fast)
    return "--attention fast is for GPUs; give --target cuda, or leave it out";
  return pipeline.forGpus ? "" : checkCpuPrecision(pipeline.precision);
}

std::string Compilation::fitToGpus(bool builds) {
  std::optional<cost::Machine> &machine = options.pipeline.machine;
  if (machine && !hasArchs)
    build.archs = architecturesOf(*machine, build.archs);
  if (isReserved)
    say() << "memory    " << cost::kReserveNote << '\n';
  std::string obstacle =
      checkPrecision(build.archs, options.pipeline.precision);
  if (!obstacle.empty() || !builds)
    return obstacle;
  for (const std::string &conflict :
       codegen::LinkedLibraries(build).findConflicts())
    llvm::errs() << "partita: warning: " << conflict << '\n';
  planForLinkedCudnn();
  return llvm::toString(codegen::checkGpuArchs(build));
}

int Compilation::refuse(const Twine &reason) {
  emitError(UnknownLoc::get(module.getContext()), reason);
  return kFailure;
}

int Compilation::run(const frontend::Model &model) {
  FurtherShapes further;
  return further.read(entries, operands.front(), options, *model.module)
             ? run(model, further)
             : kFailure;
}

int Compilation::run(const frontend::Model &model, FurtherShapes &further) {
  module = *model.module;
  furtherShapes = &further;
  if (quiet)
    planner::Progress::silence();
  const std::string &input = operands.front();
  Phase done = phaseOf(module);
  Phase last = emit == "plan-file" ? Phase::plan
               : emit == "certificate"
                   ? Phase::schedule
                   : parsePhase(emit).value_or(Phase::source);
  if (last < done)
    return fail(input + " has been through phase " + phaseName(done) +
                "; --emit=" + emit + " is behind it");
  if (last == Phase::source && frontend::isIrFile(input) &&
      failed(spmd::verifyIsWholeProgram(module)))
    return kFailure;
  // Passes read small weights, so those of stored IR are checked before them.
  if (frontend::isIrFile(input) && failed(codegen::verifyFileDigests(module)))
    return kFailure;
  if (!inheritedFlags.empty())
    say() << "stored    " << llvm::join(inheritedFlags, " ") << '\n';
  recordRequest(*this, module);
  for (const FurtherShape &each : further.all())
    recordRequest(*this, *each.module);
  bool writesIr =
      !saveTemps.empty() || (last != Phase::source && emit == phaseName(last));
  codegen::recordFileDigests(module, writesIr ? codegen::LinkedBytes::all
                                              : codegen::LinkedBytes::header);
  if (options.pipeline.forGpus) {
    bool builds = last == Phase::source && emit != "source" && !output.empty();
    if (std::string obstacle = fitToGpus(builds); !obstacle.empty())
      return refuse(obstacle);
  }
  if (!frontend::isIrFile(input)) {
    for (const std::string &finding : model.report.findings)
      say() << "partita: note: " << finding << '\n';
    auto [elements, count] = frontend::countParameters(module);
    detail() << formatv("imported  {0}: {1} nodes ({2} kept, {3} folded), {4} "
                        "parameters with {5} elements\n",
                        input, model.report.nodes, model.report.represented,
                        model.report.folded, count, elements);
    bool trains = !options.pipeline.function.isWanted;
    if (!advance(Phase::import) ||
        (trains && last == Phase::source && !checkInputsHaveBatch(module)))
      return kFailure;
    if (trains && last >= Phase::train && !hasWeights(module))
      return refuse(input +
                    " has nothing to train: " + adviseOnWeights(model.report));
  }
  if (!attentionChoice.empty())
    say() << "attention " << attentionChoice << '\n';
  auto saySavings = [this](const std::string &savings) {
    if (!savings.empty())
      say() << "memory    saved by " << savings << '\n';
  };
  options.pipeline.onResolved =
      [this, saySavings](const planner::Resolution &resolved) {
        if (!resolved.found)
          return saySavings(resolved.savings);
        const planner::FoundPlan &found = *resolved.found;
        say() << "planned   " << sweep::describePlan(found) << '\n';
        if (std::string idle = sweep::describeIdleRanks(found); !idle.empty())
          say() << "partita: note: " << idle << '\n';
        if (found.result.isShortOfMemory)
          saySavings(found.result.chosen.setup.describeSavings());
        if (std::string left = planner::describeLeftOut(found.result);
            !left.empty())
          say() << "partita: note: the plan " << left << '\n';
        if (std::string gain = sweep::describeDiloco(found); !gain.empty())
          say() << "partita: note: DiLoCo: " << gain << '\n';
      };
  if (!advanceTo(done, last))
    return kFailure;
  for (const std::string &line : describeAccumulation(module))
    say() << "batch     " << line << '\n';
  if (const PipelineOptions &pipeline = options.pipeline;
      last >= Phase::schedule && !quiet && !machines.empty() &&
      pipeline.machine)
    sweep::warnOfWaiting(
        say(),
        sweep::describeWaiting(module, *pipeline.machine, pipeline.jitter));
  if (last == Phase::source)
    return writeProgram();
  if (!furtherShapes->all().empty() && emit != "plan-file")
    say() << "partita: note: --emit=" << emit
          << " writes only the first shape; --save-temps DIR writes the IR of "
             "each\n";
  FailureOr<std::string> text = emit == "certificate" ? prove()
                                : emit == "plan-file" ? planAsJson(module)
                                                      : textOf(module);
  return exitCode(succeeded(text) && writeFile(output.empty() ? "-" : output,
                                               [&](auto &os) { os << *text; }));
}

std::string Compilation::planAsJson(ModuleOp planned) const {
  return plan::planAsJson(planned, options.pipeline.exactBucketBytes());
}

cost::DeviceKind Compilation::typicalDevice() const {
  const std::optional<cost::Machine> &machine = options.pipeline.machine;
  if (options.pipeline.forGpus)
    if (auto gpus = gpusFor(machine, build.archs); !gpus.empty())
      return gpus.front();
  return machine && !machine->groups.empty()
             ? machine->groups.front().kind
             : *cost::findDeviceKind("cpu-core");
}

bool Compilation::advanceTo(Phase done, Phase last) {
  PipelineOptions &pipeline = options.pipeline;
  pipeline.onLayerFound =
      [this, next = pipeline.onLayerFound](StringRef kind, StringRef node,
                                           StringRef obstacle) {
        slowPaths.noteObstacle(kind, node, obstacle);
        if (next)
          next(kind, node, obstacle);
      };
  auto passes = [&](Phase phase) {
    return phase <= done || phase > last || advance(phase);
  };
  // The checker proves a stored schedule too, but knows no index ranges.
  if (done == Phase::schedule)
    for (auto function : module.getOps<func::FuncOp>())
      if (failed(verifyMendedBorders(function)) ||
          failed(verifyRemapSources(function)))
        return false;
  if (!passes(Phase::train))
    return false;
  if (pipeline.forGpus && missesGroupedMatmuls(module, pipeline.precision))
    say() << "partita: note: the plan is for a cuDNN without grouped matmuls; "
             "from Ampere on, cuDNN 9.28 makes the experts faster\n";
  slowPaths.find(module, pipeline);
  bool hasPassed = passes(Phase::plan);
  // Device budgets are final only once the schedule shows the communicators.
  OwningOpRef<ModuleOp> offloading;
  if (hasPassed && !planJson.empty() &&
      module->hasAttr(dist::kDeviceBudgetsAttr))
    offloading = module.clone();
  hasPassed = hasPassed && passes(Phase::spmd) && passes(Phase::schedule);
  if (hasPassed && offloading) {
    (*offloading)
        ->setAttr(dist::kDeviceBudgetsAttr,
                  module->getAttr(dist::kDeviceBudgetsAttr));
    planJson = planAsJson(*offloading);
  }
  if (hasPassed && last >= Phase::schedule)
    slowRemarks = slowPaths.describe(module, typicalDevice());
  if (hasPassed && last >= Phase::schedule && pipeline.forGpus)
    if (std::string huge = advice::describeHugeConvolution(module);
        !huge.empty())
      say() << "partita: warning: " << huge << '\n';
  // An unfused layer may be why no plan fits.
  if (!hasPassed && pipeline.machine)
    slowRemarks = slowPaths.describeSaved(typicalDevice());
  for (const std::string &remark : slowRemarks)
    say() << "partita: remark: " << remark << '\n';
  return hasPassed;
}

bool Compilation::advance(Phase phase) {
  if (failed(runPhase(module, phase, options.pipeline))) {
    if (!onlyChecks)
      llvm::errs() << "partita: phase " << phaseName(phase)
                   << " failed; nothing was written\n";
    return false;
  }
  if (phase == Phase::plan) {
    recordRequest(*this, module);
    planJson = planAsJson(module);
    for (const std::string &line : describeStages(module))
      say() << "pipeline  " << line << '\n';
  }
  auto save = [this](size_t entry, Phase done, ModuleOp saved) {
    if (saveTemps.empty())
      return true;
    std::string folder =
        saveTemps + (entry > 0 ? "/" + codegen::stemOfEntry(entry) : "");
    codegen::recordFileDigests(saved, codegen::LinkedBytes::all);
    return makeDirectory(folder) &&
           writeFile(formatv("{0}/{1}-{2}.mlir", folder, int(done) + 1,
                             phaseName(done)),
                     [&](auto &os) { os << textOf(saved); });
  };
  return save(/*entry=*/0, phase, module) &&
         furtherShapes->follow(phase, module, options.pipeline, save);
}

void Compilation::describeMemory() {
  int64_t arena = 0, host = 0;
  double outer = 0;
  for (auto classOp : module.getOps<spmd::ClassOp>()) {
    arena = std::max<int64_t>(arena, classOp.getArenaBytes().value_or(0));
    host = std::max<int64_t>(host, classOp.getHostBytes());
    outer =
        std::max(outer, cost::outerStateBytesOf(module, classOp.getPipeRank()));
  }
  say() << "memory    up to " << formatBytes(double(arena)) << " for each rank";
  if (double beside = double(host) + outer; beside > 0)
    say() << ", and " << formatBytes(beside) << " more in its host's memory";
  say() << '\n';
}

void Compilation::describeProgram() {
  for (auto classOp : module.getOps<spmd::ClassOp>()) {
    ArrayRef<int64_t> ranks = classOp.getRanks();
    bool isRange = ranks.size() == size_t(ranks.back() - ranks.front() + 1);
    say() << "class " << classOp.getSymName() << "  ranks " << ranks.front();
    if (ranks.size() > 1)
      say() << (isRange ? "-" : ", ..., ") << ranks.back();
    say() << formatv(
        "{0}: arena {1} (peak, all buffers), of it {2} for {3}\n",
        classOp.getServers() ? ", servers" : "",
        formatBytes(double(classOp.getArenaBytes().value_or(0))),
        formatBytes(double(classOp.getPersistentBytes().value_or(0))),
        classOp->hasAttr(kSavedBytesAttr)
            ? "the caller's tensors and " +
                  formatBytes(
                      double(spmd::numberOf(classOp, kSavedBytesAttr))) +
                  " for the saved values of a call"
            : "parameters, gradients, optimizer state, inputs");
    if (auto host = double(classOp.getHostBytes()); host > 0)
      say() << "offloads  " << formatBytes(host)
            << " of each of these ranks to host memory\n";
    if (double outer = cost::outerStateBytesOf(module, classOp.getPipeRank()))
      say() << "diloco    keeps up to " << formatBytes(outer)
            << " in the host memory of each of these ranks\n";
  }
  int64_t collectives = 0, copies = 0;
  double bytes = 0, copied = 0;
  spmd::ClassOp first = *module.getOps<spmd::ClassOp>().begin();
  if (func::FuncOp step = first.getFunction(spmd::Phase::step)) {
    for (const spmd::FragmentRun &run : spmd::unroll(step, /*mostTrips=*/1))
      for (Operation *action : run.actions)
        if (auto op = dyn_cast<spmd::CommunicateOp>(action)) {
          collectives += run.times;
          bytes +=
              double(run.times) * double(spmd::bufferBytes(op.getBuffer()));
        } else if (auto copy = dyn_cast<spmd::CopyOp>(action)) {
          copies += run.times;
          copied +=
              double(run.times) * double(spmd::bufferBytes(copy.getBuffer()));
        }
  }
  if (copies)
    say() << formatv("per step  {0} copies of {1} from and to host memory\n",
                     copies, formatBytes(copied));
  if (collectives)
    say() << formatv("per step  {0} collectives on {1}\n", collectives,
                     formatBytes(bytes));
}

std::string Compilation::predict(const cost::Machine &machine) const {
  const double seconds =
      cost::simulate(
          cost::simulationOf(module, machine, options.pipeline.jitter))
          .stepSeconds;
  const cost::OutsideArena outside =
      cost::outsideArenasOf(module, machine).front();
  return formatv("{0:E}\n{1:E} {2:E} {3:E}\n", seconds, outside.context,
                 outside.total() - outside.graphs, outside.total());
}

/// The certificate, after the checker has proven it from its text alone.
FailureOr<std::string> Compilation::prove() {
  FailureOr<std::string> certificate = makeCertificate(module);
  if (failed(certificate))
    return failure();
  check::Result result = check::check(*certificate, "certificate.json");
  for (const std::string &error : result.errors)
    llvm::errs() << "partita: " << error << '\n';
  if (!result.isProven && unproven == "warn") {
    llvm::errs() << "partita: warning: the program's communication is not "
                    "proven to be right\n";
    return certificate;
  }
  if (!result.isProven) {
    llvm::errs() << "partita: the program's communication is not proven to "
                    "be right; nothing was written. This is a fault of the "
                    "compiler: please report it with the model and options "
                    "used; --unproven warn writes the program all the same\n"
                 << "partita: note: this is " << frontend::describeVersion()
                 << '\n';
    return failure();
  }
  detail() << result.summary << '\n';
  return certificate;
}

int Compilation::writeProgram() {
  build.isLibrary |= nn::compilesToFunction(module);
  if (build.isLibrary && dist::GossipAttr::of(module))
    return refuse(
        "--emit library serves exact plans, and the replicas of gossip and "
        "DiLoCo need the training program; choose another --sync");
  if (build.isLibrary && !furtherShapes->all().empty())
    return refuse("--emit library serves one shape; leave out --entry, "
                  "--eval-entry and lists in --dim");
  if (showsDetails())
    describeProgram();
  else
    describeMemory();
  if (options.pipeline.forGpus &&
      options.pipeline.attention == AttentionMode::reproducible)
    if (std::string advice = adviseOnAttention(
            module,
            {gpusFor(options.pipeline.machine, build.archs), sampleLength});
        !advice.empty())
      say() << "partita: remark: " << advice << '\n';
  FailureOr<std::string> certificate = prove();
  if (failed(certificate) ||
      !furtherShapes->prove(*certificate, /*isStrict=*/unproven != "warn"))
    return kFailure;
  module->setAttr(kScheduleHashAttr,
                  StringAttr::get(module.getContext(), hashOf(*certificate)));
  codegen::EmitOptions source;
  source.target = build.target;
  source.archs = build.archs;
  source.cpuArch = build.cpuArch;
  for (const FurtherShape &each : furtherShapes->all()) {
    source.furtherEntries.push_back(*each.module);
    std::string stem = codegen::stemOfEntry(source.furtherEntries.size());
    source.extraFiles.emplace_back(stem + ".certificate.json",
                                   each.certificate);
    detail() << formatv("{0,-9} {1} {2}, proved to share the state\n", stem,
                        each.trains ? "trains" : "evaluates", each.inputs);
  }
  if (output.empty())
    return exitCode(
        succeeded(codegen::printProgram(module, source, llvm::nulls())));
  if (!planJson.empty())
    source.extraFiles.push_back({"plan.json", planJson});
  source.extraFiles.push_back({"certificate.json", *certificate});
  // From which partita report and partita simulate predict.
  source.extraFiles.push_back({"schedule.mlir", textOf(module)});
  // For --self-check.
  if (const std::optional<cost::Machine> &machine = options.pipeline.machine) {
    Json links = Json::object();
    if (double beta = machine->inside.cost.beta; beta > 0)
      links["inside"] = 1 / beta;
    if (double beta = machine->between.cost.beta; beta > 0)
      links["between"] = 1 / beta;
    source.extraFiles.push_back({"links.json", dumpJson(links) + "\n"});
    if (!predictionFile.empty())
      source.extraFiles.push_back({predictionFile, predict(*machine)});
  }
  // A program looks for its folder beside the target of a link. Beside a device
  // there is no place for it.
  std::string directory =
      emit == "source" ? output : followLinks(output) + ".src";
  llvm::SmallString<128> scratch;
  if (isDevice(output)) {
    if (std::error_code error = makeTemporaryFolder("partita-source", scratch))
      return fail("cannot create a temporary directory: " + error.message());
    directory = (scratch + "/train.src").str();
  }
  auto removeScratch = llvm::make_scope_exit([&] {
    if (!scratch.empty())
      (void)llvm::sys::fs::remove_directories(scratch);
  });
  if (failed(codegen::emitProgram(module, source, directory)))
    return kFailure;
  if (!isIntermediate && scratch.empty())
    say() << "emitted   " << directory << '\n';
  if (emit == "source")
    return kSuccess;
  build.entries = 1 + source.furtherEntries.size();
  if (llvm::Error error = codegen::buildProgram(directory, output, build))
    return fail(llvm::toString(std::move(error)));
  if (!isIntermediate)
    say() << "built     " << output
          << (!scratch.empty() ? ", without its folder of source and weights\n"
              : build.isLibrary
                  ? "; call it through partita/library.h\n"
                  : "; run it with --help to see what it can do\n");
  return kSuccess;
}

static int buildThroughCache(Compilation &line, const frontend::Model &model,
                             const std::string &directory) {
  launch::Flags flags;
  // The options of a config file are listed one by one.
  for (const auto &[name, value] : line.givenOptions)
    if (name != "--config" && name != "--quiet")
      flags.push_back({name, value, line.find(name)->pathOf(value)});
  line.build.isLibrary |= line.options.pipeline.function.isWanted;
  line.isIntermediate = true;
  const launch::CachedBuild cached{
      directory, *model.module, flags, {line.options.pipeline}, line.build};
  const std::string output = line.output;
  llvm::Expected<bool> isBuilt =
      cached.provide(output, [&](const std::string &program) {
        line.output = program;
        return line.run(model) == kSuccess;
      });
  if (!isBuilt)
    return fail(toString(isBuilt.takeError()));
  if (*isBuilt)
    line.say() << (line.output == output ? "cached    " : "built     ")
               << output << '\n';
  return exitCode(*isBuilt);
}

int runCompile(const Words &words) {
  Compilation line(
      "compile", "MODEL.onnx [options] -o PROGRAM",
      "Compiles an ONNX model into a program that trains it on several ranks. "
      "Writes the program's source to PROGRAM.src and builds PROGRAM. MODEL "
      "may also be textual IR of any phase (a name that ends in .mlir).");
  line.addModelOptions();
  line.addTargetOptions();
  line.heading("Output");
  line.text("-o", "PROGRAM",
            "the program; with --emit=source its source directory, with "
            "another --emit the file to write",
            line.output, CommandLine::Path::outputFile)
      .common("the program to write");
  line.choice("--emit",
              {"import", "train", "plan", "plan-file", "spmd", "schedule",
               "certificate", "source", "library"},
              "stop after this phase and write its result (to stdout without "
              "-o); plan-file is the JSON for --plan, certificate the input of "
              "partita check, library a shared object with a C interface",
              line.emit);
  bool isCached = false;
  std::string cacheDirectory;
  line.toggle("--cached",
              "copy the program or library from the cache of partita train, "
              "and build it there unless an equal one is known",
              isCached);
  line.text("--cache-dir", "DIR",
            "with --cached: the cache (default: ~/.cache/partita/programs)",
            cacheDirectory, CommandLine::Path::outputDirectory);
  line.addBuildOptions();
  std::string phases = "phases (--emit):\n";
  for (int phase = 0; phase <= int(Phase::source); ++phase)
    phases += formatv("  {0,-10}{1}\n", phaseName(Phase(phase)),
                      phaseDescription(Phase(phase)));
  line.leadWith({"-o", "--batch", "--ranks", "--loss", "--optimizer", "--lr",
                 "--target"});
  line.epilogue(phases + kSplitHelp);
  if (std::optional<int> code = line.parseWithModel(words))
    return *code;
  line.build.isLibrary = line.emit == "library";
  bool writesProgram =
      line.emit.empty() || line.emit == "source" || line.build.isLibrary;
  if (writesProgram && line.output.empty())
    return line.usageError("where to? give the program's name with -o");
  if (llvm::sys::fs::equivalent(line.operands[0], line.output))
    return line.usageError("-o names the model itself; give another name");
  if (line.emit == "source" && isDevice(line.output) &&
      !llvm::sys::fs::equivalent(line.output, "/dev/null"))
    return line.usageError("--emit source writes several files; give -o the "
                           "name of a directory");
  if (std::string error = line.checkTarget(); writesProgram && !error.empty())
    return line.usageError(error);

  if (isCached &&
      (!writesProgram || line.emit == "source" || isDevice(line.output) ||
       !line.entries.requests.empty() || !line.saveTemps.empty()))
    return line.usageError(
        "--cached is for a program or a library of one "
        "shape in a file, without --save-temps; leave it out");

  frontend::Context context(/*showRemarks=*/line.build.verbose);
  frontend::Model model = readModel(context, line.operands[0], line.options);
  if (!model.module)
    return kFailure;
  const int code = isCached ? buildThroughCache(line, model, cacheDirectory)
                            : line.run(model);
  // Stored IR may have its optimizer already, with any learning rate.
  if (std::string note = launch::describeDefaultRate(line.options.pipeline);
      code == kSuccess && writesProgram && !note.empty() &&
      !line.options.pipeline.function.isWanted &&
      !frontend::isIrFile(line.operands[0]))
    line.say() << "partita: note: " << note << ", here or to the program\n";
  return code;
}

} // namespace partita::driver
