//===- Report.cpp - partita report ----------------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Simulates the program of a trace on a machine file and sets the two side by
// side.
//
//===----------------------------------------------------------------------===//

#include "Diagnostics.h"
#include "Frontend.h"
#include "Subcommands.h"
#include "codegen/Certificate/Certificate.h"
#include "passes/Analysis/Cost/ProgramCost.h"
#include "tools/lib/Compare/Comparison.h"
#include "llvm/Support/FormatVariadic.h"
#include "llvm/Support/MemoryBuffer.h"

using namespace mlir;
using namespace partita;
using namespace partita::cost;
using namespace partita::driver;

namespace {

int fail(const llvm::Twine &text) {
  llvm::errs() << "partita: error: " << text << '\n';
  return kFailure;
}

/// A run has as many threads as it was started with, whatever the machine file
/// says of others.
void useThreads(Machine &machine, int64_t threads) {
  for (DeviceGroup &group : machine.groups)
    if (group.isHost())
      group.threads = threads;
}

struct ReportOptions {
  ModelOptions model;
  std::string csv, json, combined;
};

/// Writes what was asked for beside the text; false after an error.
bool writeFiles(const ReportOptions &options, ModuleOp module,
                const std::vector<SimClass> &classes,
                const Simulation &simulation, const compare::Trace &trace,
                const compare::Comparison &comparison) {
  auto write = [](const std::string &path, llvm::StringRef what,
                  llvm::function_ref<void(llvm::raw_ostream &)> print) {
    if (path.empty())
      return true;
    if (!writeFile(path, print))
      return false;
    llvm::outs() << llvm::formatv("{0,-12}", what) << "written to '" << path
                 << "'\n";
    return true;
  };
  return write(options.csv, "table",
               [&](llvm::raw_ostream &os) {
                 compare::printCsv(comparison, os);
               }) &&
         write(options.json, "figures",
               [&](llvm::raw_ostream &os) {
                 compare::printJson(comparison, trace, os);
               }) &&
         write(options.combined, "trace", [&](llvm::raw_ostream &os) {
           compare::printCombinedTrace(module, classes, simulation, trace, os);
         });
}

int report(const ReportOptions &options, const std::string &file,
           const std::string &program) {
  auto buffer = llvm::MemoryBuffer::getFile(file, /*IsText=*/true);
  if (!buffer)
    return fail("cannot read the trace '" + file +
                "': " + buffer.getError().message() +
                "; a program writes one with --trace");
  std::string error;
  std::optional<compare::Trace> trace =
      compare::readTrace((*buffer)->getBuffer(), file, error);
  if (!trace)
    return fail(error);
  std::unique_ptr<MLIRContext> context = makeContext();
  DiagnosticPrinter diagnostics(context.get());
  Model model = readScheduled(*context, program, options.model);
  if (!model.module)
    return kFailure;
  FailureOr<std::string> certificate = makeCertificate(*model.module);
  if (failed(certificate))
    return kFailure;
  if (hashOf(*certificate) != trace->schedule)
    return fail(file + ": follows the schedule '" + trace->schedule +
                "' of program '" + trace->program + "', and '" + program +
                "' has '" + hashOf(*certificate) +
                "'; give the folder of the program that ran (NAME.src), or "
                "the model with the options it was compiled with");
  Machine machine = *options.model.machine;
  useThreads(machine, trace->threads);
  std::vector<SimClass> classes = simulationOf(*model.module, machine);
  Simulation simulation = simulate(classes);
  if (!simulation.error.empty())
    return fail(simulation.error);
  std::optional<compare::Comparison> comparison =
      compare::compare(*model.module, classes, simulation, *trace, error);
  if (!comparison)
    return fail(error);
  compare::printText(*comparison, *trace, llvm::outs());
  if (!writeFiles(options, *model.module, classes, simulation, *trace,
                  *comparison))
    return kFailure;
  if (!comparison->memoryFault.empty())
    return fail(comparison->memoryFault +
                "; this is a fault of the compiler, please report it");
  return kSuccess;
}

} // namespace

int partita::driver::runReport(ArrayRef<const char *> given) {
  ReportOptions options;
  Arguments arguments(
      "report TRACE.json PROGRAM --machine FILE [options]",
      "Sets what a run has taken (the file of its --trace) beside what the "
      "simulator predicts for it on the machine of a machine file: each layer, "
      "each collective, the step, and the memory. PROGRAM is the folder of the "
      "program's source (NAME.src), a scheduled module, or the model with the "
      "options it was compiled with.");
  arguments.heading("report");
  arguments.text("--csv", "FILE", "also write the rows as a table",
                 options.csv);
  arguments.text("--json", "FILE", "also write all figures for other programs",
                 options.json);
  arguments.text("--trace-out", "FILE",
                 "also write a Chrome trace with simulated and measured lanes "
                 "side by side",
                 options.combined);
  addModelOptions(arguments, options.model);
  int exitCode = kSuccess;
  if (!arguments.parse(given, exitCode))
    return exitCode;
  if (arguments.getPositional().size() != 2)
    return arguments.usageError(
        "expected a trace and a program, found " +
        std::to_string(arguments.getPositional().size()) + " names");
  if (!options.model.machine)
    return arguments.usageError("expected --machine FILE; partita machines "
                                "explains such files");
  std::string error = finishModelOptions(options.model);
  if (!error.empty())
    return arguments.usageError(error);
  return report(options, arguments.getPositional()[0],
                arguments.getPositional()[1]);
}
