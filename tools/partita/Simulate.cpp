//===- Simulate.cpp - partita simulate ------------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "FurtherShapes.h"
#include "SweepCommand.h"
#include "tools/reports/Steps/KernelPrices.h"
#include "tools/reports/Steps/StepReport.h"
#include "tools/reports/Steps/WaitingAdvice.h"
#include "llvm/Support/FileSystem.h"
#include "llvm/Support/FormatVariadic.h"

namespace partita::driver {

namespace {

struct SimulateCommand : SweepCommand {
  SimulateCommand();

  /// Makes the points of `queries`; returns a usage error, or "".
  std::string enumerate();
  int runOne(sweep::StepSimulator &simulator);

  bool compares = false, timings = false;
  std::string trace, kernels, csv, html;
  report::Printer out{llvm::outs()};
};

SimulateCommand::SimulateCommand()
    : SweepCommand(
          "simulate", "MODEL.onnx --machine FILE [options]",
          "Simulates a training step on a cluster: step time, memory, and how "
          "much communication is hidden. MODEL may also be textual IR (.mlir), "
          "which knows its machine if it was compiled with one. Without "
          "--ranks, --grid or --plan every device trains that speeds up the "
          "step; one size of --grid may be *, which fills the machine. Several "
          "machines (--machine "
          "repeated, or '---' in one file) or --sweep give a ranked table. "
          "Without a calibration, kernel times come from data sheets: good for "
          "comparing plans, not machines.") {
  comparesMachines = true;
  addModelOptions();
  addTargetOptions();
  heading("Simulation");
  option("--sweep", "KEY=VALUE,...",
         "simulate with each of these values (see below); if repeated, with "
         "all combinations",
         [this](llvm::StringRef given) {
           return parseSweep(given, queries.dimensions);
         })
      .repeatable()
      .common("simulate with each value, such as nodes=1,2,4");
  toggle("--sweep-each",
         "vary one --sweep at a time, instead of all combinations",
         queries.eachAlone);
  integer("--samples", "N",
          "samples per epoch, to estimate an epoch's time and price",
          queries.samples, 1);
  toggle("--compare",
         "also simulate plain data, tensor and spatial parallelism, and their "
         "two-dimensional grids",
         compares);
  toggle("--timings", "print how long the phases and the simulation took",
         timings);
  text("--trace", "FILE", "write the step as a Chrome trace", trace,
       Path::outputFile);
  text("--kernels", "FILE",
       "write each kernel launch of rank 0 with its bytes and time, as JSON "
       "lines",
       kernels, Path::outputFile);
  text("--csv", "FILE", "write the results as CSV, in seconds and bytes", csv,
       Path::outputFile);
  text("--html", "FILE",
       "write an HTML report: graph, layers, timeline, memory over time, and "
       "charts of sweeps",
       html, Path::outputFile)
      .common("write an HTML report");
  std::string keys = "sweeps (--sweep):\n";
  for (const sweep::SweepKey &key : sweep::sweepKeys())
    keys += llvm::formatv("  {0,-11}{1}\n", key.name, key.help);
  epilogue(keys);
}

std::string SimulateCommand::enumerate() {
  if (machines.empty())
    return "expected --machine FILE, or IR that was compiled with one; partita "
           "machines explains such files";
  if (isSweep() && !trace.empty())
    return "--trace shows one step; leave out --sweep, or use --html";
  if (isSweep() && !kernels.empty())
    return "--kernels lists one step; leave out --sweep";
  if (isSweep() && compares)
    return "--compare compares plans on one machine; a sweep does so with "
           "--sweep grid=...";
  if (!isSweep() && queries.eachAlone)
    return "--sweep-each needs --sweep";
  for (const sweep::SweepDimension &dimension : queries.dimensions)
    if (dimension.key->name == "batch" && frontend::isIrFile(operands[0]))
      return "--sweep batch needs the ONNX file: the IR in '" + operands[0] +
             "' has a fixed batch";
  return enumeratePoints();
}

int SimulateCommand::runOne(sweep::StepSimulator &simulator) {
  sweep::SweepPoint &point = queries.points.front();
  sweep::Step step = simulator.simulate(point.options);
  if (!step.fits()) {
    llvm::errs() << step.errors;
    if (isReserved)
      llvm::errs() << "partita: note: " << cost::kReserveNote << '\n';
    return kFailure;
  }
  llvm::errs() << step.warnings;
  point.result = step;
  printStep(out, step, queries.samples);
  if (!printEntries(llvm::outs(), "", entries, operands[0],
                    simulator.withSearchedPlan(point.options)) ||
      !writeOutput("kernels", kernels, [&](auto &os) {
        sweep::printKernelPrices(os, simulator.schedule(point.options),
                                 step.machine);
      }))
    return kFailure;
  std::vector<sweep::Variant> plans;
  if (compares) {
    plans = simulateBaselines(simulator, point);
    plans.insert(plans.begin(), step.as("this plan"));
    out.line("this plan and baselines, simulated");
    printVariants(out, step, plans);
  }
  sweep::warnOfWaiting(llvm::errs(), step.warning);
  auto writeTrace = [&](auto &os) {
    os << traceOf(step.classes, step.simulation);
  };
  auto writePage = [&](auto &os) {
    os << writeHtml(stepReport(modelName(), step, queries.samples, plans));
  };
  return exitCode(
      writeOutput("trace", trace, writeTrace) &&
      writeOutput("table", csv, [&](auto &os) { printCsv(os, queries); }) &&
      writeOutput("report", html, writePage));
}

} // namespace

int runSimulate(const Words &words) {
  SimulateCommand line;
  line.leadWith({"--machine", "--batch", "--layout", "--sweep", "--html"});
  if (std::optional<int> code = line.parseWithModel(words))
    return *code;
  line.noteAttention();
  const std::string &path = line.operands.front();
  frontend::Context context;
  // Stored IR has brought its own machine.
  if (line.machines.empty() && line.options.pipeline.machine)
    line.machines = {*line.options.pipeline.machine};
  if (!line.matchProfiles(context))
    return kFailure;
  if (std::string error = line.enumerate(); !error.empty())
    return line.usageError(error);
  if (!llvm::sys::fs::exists(path))
    return fail(path + ": there is no such file");

  sweep::StepSimulator simulator(context, path);
  int code = line.isSweep()
                 ? line.runSweep(simulator, line.out, line.csv, line.html)
                 : line.runOne(simulator);
  if (!line.timings)
    return code;
  line.out.line("spent on simulating, measured");
  for (auto [name, spent] : simulator.getTimings())
    line.out.line(llvm::formatv(
        "  {0,-10}{1,9:F3} s{2,6} times{3,10:F1} ms each", name, spent.seconds,
        spent.count, 1e3 * spent.seconds / spent.count));
  return code;
}

} // namespace partita::driver
