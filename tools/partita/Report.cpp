//===- Report.cpp - partita report ----------------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "ModelCommand.h"
#include "codegen/Certificate/Certificate.h"
#include "tools/frontend/Version.h"
#include "tools/reports/Steps/RunReport.h"
#include "tools/reports/Writers/TrainingReport.h"
#include "llvm/Support/FileSystem.h"
#include "llvm/Support/FormatVariadic.h"
#include "llvm/Support/MemoryBuffer.h"

using namespace mlir;

namespace partita::driver {

static llvm::Expected<compare::Trace> loadTrace(const std::string &file) {
  auto buffer = llvm::MemoryBuffer::getFile(file, /*IsText=*/true);
  if (!buffer)
    return llvm::createStringError("cannot read the trace '" + file +
                                   "': " + buffer.getError().message() +
                                   "; a program writes one with --trace");
  return compare::readTrace((*buffer)->getBuffer(), file);
}

/// Returns the hash by which traces name the schedule of a program.
static FailureOr<std::string> scheduleHashOf(ModuleOp module,
                                             const compare::Trace &trace) {
  // The certificate of an earlier release differs from the one made now.
  if (auto stored = module->getAttrOfType<StringAttr>(kScheduleHashAttr);
      stored && stored == trace.schedule)
    return trace.schedule;
  FailureOr<std::string> certificate = makeCertificate(module);
  if (failed(certificate))
    return failure();
  return hashOf(*certificate);
}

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
  FailureOr<std::string> hash = scheduleHashOf(*module, trace);
  if (failed(hash))
    return nullptr;
  if (*hash == trace.schedule)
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
      trace.name, trace.schedule, trace.program, program, *hash));
  return nullptr;
}

/// Appends the timelines of a run whose program has the source directory
/// `source`.
static llvm::Error addTimelines(report::Report &page, const std::string &file,
                                const std::string &source) {
  // Reading a pipe or a terminal might never end.
  if (!llvm::sys::fs::is_regular_file(file))
    return llvm::createStringError("'" + file + "' is no regular file");
  llvm::Expected<compare::Trace> trace = loadTrace(file);
  if (!trace)
    return trace.takeError();
  frontend::Context context;
  frontend::CapturedDiagnostics errors(&context);
  frontend::ModelOptions options;
  OwningOpRef<ModuleOp> module =
      frontend::readModel(context, source + "/schedule.mlir", options).module;
  if (!module)
    return llvm::createStringError(errors.reason());
  if (scheduleHashOf(*module, *trace) != trace->schedule)
    return llvm::createStringError("'" + file + "' is from another program");
  const PipelineOptions &pipeline = options.pipeline;
  cost::Machine machine = pipeline.machine.value_or(cost::nominalMachine(
      trace->ranks, trace->device == "cuda" ? cost::DeviceType::cuda
                                            : cost::DeviceType::cpu));
  auto run = sweep::TracedRun::of(std::move(*trace), *module, machine,
                                  pipeline.jitter);
  if (!run)
    return run.takeError();
  run->addTo(page);
  return llvm::Error::success();
}

bool writeTrainingReport(const std::string &name, const std::string &metrics,
                         const std::string &trace, const std::string &source,
                         const std::string &html) {
  llvm::Expected<report::Report> page = report::trainingReport(name, metrics);
  if (!page) {
    fail(llvm::toString(page.takeError()));
    return false;
  }
  // A run that was stopped may have no trace, and still gets its curves.
  if (trace.empty())
    page->sections.push_back(
        {"Timeline",
         "With --trace FILE, this page shows a measured step beside "
         "the simulated one."});
  else if (llvm::Error error = addTimelines(*page, trace, source))
    page->sections.push_back({"Timeline", "The trace cannot be shown: " +
                                              toString(std::move(error))});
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
      "the curves of a run.");
  using Path = CommandLine::Path;
  line.operandsBeforeModel = 1;
  std::string csv, json, merged, metrics, html;
  line.heading("Page");
  line.text("--metrics", "FILE",
            "the --metrics file of a finished or running program", metrics,
            Path::input)
      .common("draw the curves of this --metrics file");
  line.text("--html", "FILE",
            "the page to write: the measured timeline beside the simulated "
            "one, and with --metrics loss, learning rate and throughput",
            html, Path::outputFile)
      .common("the page with the timelines or the curves");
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
  report::Report page;
  if (!metrics.empty()) {
    if (html.empty() ||
        (line.operands.empty() && !(csv + json + merged).empty()))
      return line.usageError("for the curves of a run, expected only --metrics "
                             "FILE and --html FILE");
    if (llvm::Error error =
            report::trainingReport(metrics, metrics).moveInto(page))
      return fail(toString(std::move(error)));
    if (line.operands.empty())
      return exitCode(
          writeFile(html, [&](auto &os) { os << writeHtml(page); }));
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

  llvm::Expected<compare::Trace> trace = loadTrace(line.operands[0]);
  if (!trace)
    return fail(toString(trace.takeError()));
  line.planForLinkedCudnn();
  frontend::Context context;
  OwningOpRef<ModuleOp> module = programOf(*trace, line, context);
  if (!module)
    return kFailure;

  auto run =
      sweep::TracedRun::of(std::move(*trace), *module, line.machines.front(),
                           line.options.pipeline.jitter);
  if (!run)
    return fail(toString(run.takeError()));
  const compare::Comparison &result = run->comparison;
  printText(result, run->trace, llvm::outs());
  auto writeTrace = [&](auto &os) {
    printCombinedTrace(*module, run->classes, run->simulation, run->trace, os);
  };
  auto writePage = [&](auto &os) {
    if (page.title.empty())
      page.title = "A measured step of " + run->trace.program;
    run->addTo(page);
    os << writeHtml(page);
  };
  if (!writeOutput("table", csv, [&](auto &os) { printCsv(result, os); }) ||
      !writeOutput("figures", json,
                   [&](auto &os) { printJson(result, run->trace, os); }) ||
      !writeOutput("trace", merged, writeTrace) ||
      !writeOutput("report", html, writePage))
    return kFailure;
  if (!result.memoryFault.empty())
    return fail(result.memoryFault +
                "; this is a compiler bug, please report it for " +
                frontend::describeVersion());
  return kSuccess;
}

} // namespace partita::driver
