//===- Report.cpp - partita report ----------------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "ModelCommand.h"
#include "codegen/Certificate/Certificate.h"
#include "passes/Analysis/Simulator/ProgramCost.h"
#include "tools/frontend/Version.h"
#include "tools/reports/Compare/Comparison.h"
#include "tools/reports/Writers/TrainingReport.h"
#include "llvm/Support/FileSystem.h"
#include "llvm/Support/FormatVariadic.h"
#include "llvm/Support/MemoryBuffer.h"

using namespace mlir;

namespace partita::driver {

/// The scheduled program that wrote a trace; null after an error.
static OwningOpRef<ModuleOp> programOf(const compare::Trace &trace,
                                       ModelCommand &line,
                                       MLIRContext &context) {
  std::string program = line.operands[1], file = program;
  if (llvm::sys::fs::is_directory(program)) {
    file += "/schedule.mlir";
    if (!llvm::sys::fs::exists(file)) {
      fail("the directory '" + program +
           "' has no schedule.mlir, expected the source of a program "
           "(NAME.src)");
      return nullptr;
    }
  }
  OwningOpRef<ModuleOp> module = line.lower(context, file, Phase::schedule);
  if (!module)
    return nullptr;
  // The certificate of an earlier release differs from the one made now.
  if (auto stored = module.get()->getAttrOfType<StringAttr>(kScheduleHashAttr);
      stored && stored == trace.schedule)
    return module;
  FailureOr<std::string> certificate = makeCertificate(*module);
  if (failed(certificate))
    return nullptr;
  if (hashOf(*certificate) == trace.schedule)
    return module;
  // It may have been compiled without this machine, and so without its search.
  if (!frontend::isIrFile(file) &&
      planner::wantsSearch(line.options.pipeline)) {
    line.options.pipeline.search = planner::SearchMode::off;
    line.options.pipeline.ranks =
        std::max<int64_t>(line.options.pipeline.fixedRanks(), 1);
    return programOf(trace, line, context);
  }
  fail(llvm::formatv(
      "{0}: follows the schedule '{1}' of program '{2}', and '{3}' has '{4}'; "
      "give the directory of the program that ran (NAME.src), or the model "
      "with the options it was compiled with",
      trace.name, trace.schedule, trace.program, program,
      hashOf(*certificate)));
  return nullptr;
}

bool writeTrainingReport(const std::string &name, const std::string &metrics,
                         const std::string &html) {
  llvm::Expected<report::Report> page = report::trainingReport(name, metrics);
  if (!page) {
    fail(llvm::toString(page.takeError()));
    return false;
  }
  return writeFile(html, [&](auto &os) { os << writeHtml(*page); });
}

int runReport(const Words &words) {
  ModelCommand line(
      "report",
      "TRACE.json PROGRAM --machine FILE [options]\n"
      "       partita report --metrics FILE --html FILE",
      "Compares the trace of a run (its --trace) with the simulator's "
      "prediction: each layer, each collective, the step and the memory. "
      "PROGRAM is the program's source directory (NAME.src), scheduled IR, or "
      "the model with the options it was compiled with. With --metrics, draws "
      "the curves of a run instead.");
  using Path = CommandLine::Path;
  line.operandsBeforeModel = 1;
  std::string csv, json, merged, metrics, html;
  line.heading("Curves");
  line.text("--metrics", "FILE",
            "the --metrics file of a finished or running program", metrics,
            Path::input)
      .common("draw the curves of this --metrics file");
  line.text("--html", "FILE",
            "the page to write: loss, learning rate and throughput", html,
            Path::outputFile)
      .common("the page with the curves");
  line.heading("Output");
  line.text("--csv", "FILE", "also write the rows as CSV", csv,
            Path::outputFile);
  line.text("--json", "FILE", "also write all figures as JSON", json,
            Path::outputFile);
  line.text("--trace-out", "FILE",
            "also write a Chrome trace with simulated and measured timelines "
            "side by side",
            merged, Path::outputFile);
  line.addModelOptions();
  line.leadWith({"--metrics", "--html"});
  if (std::optional<int> code = line.parse(words))
    return *code;
  if (!metrics.empty() || !html.empty()) {
    if (metrics.empty() || html.empty() || !line.operands.empty() ||
        !(csv + json + merged).empty())
      return line.usageError("for the curves of a run, expected only --metrics "
                             "FILE and --html FILE");
    return exitCode(writeTrainingReport(metrics, metrics, html));
  }
  if (line.operands.size() != 2)
    return line.usageError("expected a trace and a program, found " +
                           std::to_string(line.operands.size()) + " names");
  if (line.machines.empty())
    return line.usageError(
        "expected --machine FILE; partita machines explains such files");
  std::string error = line.check();
  if (!error.empty())
    return line.usageError(error);

  const std::string &file = line.operands[0];
  auto buffer = llvm::MemoryBuffer::getFile(file, /*IsText=*/true);
  if (!buffer)
    return fail("cannot read the trace '" + file +
                "': " + buffer.getError().message() +
                "; a program writes one with --trace");
  llvm::Expected<compare::Trace> trace =
      compare::readTrace((*buffer)->getBuffer(), file);
  if (!trace)
    return fail(toString(trace.takeError()));
  line.planForLinkedCudnn();
  frontend::Context context;
  OwningOpRef<ModuleOp> module = programOf(*trace, line, context);
  if (!module)
    return kFailure;

  // The run's own thread count wins over the machine file.
  cost::Machine &machine = line.machines.front();
  for (cost::DeviceGroup &group : machine.groups)
    if (group.isHost())
      group.threads = trace->threads;
  std::vector<cost::SimClass> classes =
      cost::simulationOf(*module, machine, line.options.pipeline.jitter);
  cost::Simulation simulation = cost::simulate(classes);
  if (!simulation.error.empty())
    return fail(simulation.error);
  auto result = compare::compare(*module, classes, simulation, *trace);
  if (!result)
    return fail(toString(result.takeError()));
  printText(*result, *trace, llvm::outs());
  if (!writeOutput("table", csv, [&](auto &os) { printCsv(*result, os); }) ||
      !writeOutput("figures", json,
                   [&](auto &os) { printJson(*result, *trace, os); }) ||
      !writeOutput("trace", merged, [&](auto &os) {
        printCombinedTrace(*module, classes, simulation, *trace, os);
      }))
    return kFailure;
  if (!result->memoryFault.empty())
    return fail(result->memoryFault +
                "; this is a compiler bug, please report it for " +
                frontend::describeVersion());
  return kSuccess;
}

} // namespace partita::driver
