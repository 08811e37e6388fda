//===- Lint.cpp - partita lint --------------------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// lint is a compilation that writes nothing. It prints its verdict and the
// command to run, then the diagnostics, and then a description of the model.
// Where it advises other flags, the warnings and the description are those of
// the advised command, and only the errors are those of the given one.
//
//===----------------------------------------------------------------------===//

#include "FrozenReport.h"
#include "LintCommand.h"
#include "LintTrial.h"
#include "ModelReport.h"
#include "NextCommand.h"
#include "dialects/Dist/Interfaces/CompilerBug.h"

using namespace mlir;

namespace partita::driver {
namespace {

/// Compiles a command, and holds back all that there is to say about it.
class Review {
public:
  explicit Review(LintCommand &line);

  /// Prints the errors with their advice, or else the warnings.
  void printDiagnostics(bool ofErrors);
  size_t countErrors() const;

  bool isAccepted = false;
  std::string description;

private:
  LogicalResult hold(Diagnostic &diagnostic);

  frontend::Context context;
  std::vector<Diagnostic> diagnostics;
};

} // namespace

Review::Review(LintCommand &line) {
  const ScopedDiagnosticHandler held(
      &context, [this](Diagnostic &each) { return hold(each); });
  FoundLayers layers;
  line.options.pipeline.onLayerFound = [&](auto... found) {
    layers.add(found...);
  };
  const frontend::Model model =
      readModel(context, line.operands[0], line.options);
  if (!model.module)
    return;
  llvm::raw_string_ostream os(description);
  describeModel(os, model, line.listsTensors);
  describeScores(os, *model.module, line.options.pipeline);
  isAccepted = line.run(model) == kSuccess;
  if (isAccepted)
    printFrozenWeights(os, *model.module, line.listsTensors);
  layers.print(os);
  for (const std::string &remark : line.slowRemarks)
    os << "slow        " << remark << '\n';
}

LogicalResult Review::hold(Diagnostic &diagnostic) {
  if (dist::isCompilerBug(diagnostic))
    return failure();
  // The text is copied, because its arguments may refer to the IR.
  Diagnostic &kept = diagnostics.emplace_back(diagnostic.getLocation(),
                                              diagnostic.getSeverity());
  kept << diagnostic.str();
  for (const Diagnostic &note : diagnostic.getNotes())
    kept.attachNote(note.getLocation()) << note.str();
  return success();
}

void Review::printDiagnostics(bool ofErrors) {
  // A remark of a refused command says how to avoid its errors.
  for (Diagnostic &each : diagnostics)
    if (ofErrors ==
        (!isAccepted && each.getSeverity() != DiagnosticSeverity::Warning))
      context.getDiagEngine().emit(std::move(each));
}

size_t Review::countErrors() const {
  return llvm::count_if(diagnostics, [](const Diagnostic &each) {
    return each.getSeverity() == DiagnosticSeverity::Error;
  });
}

static std::string verdictOf(const Review &given,
                             const std::optional<Advice> &advice,
                             const launch::DataTrial &trial) {
  if (!given.isAccepted && !advice)
    return "cannot be trained: " +
           std::to_string(std::max<size_t>(given.countErrors(), 1)) +
           " problem(s), listed below";
  return "can be trained" +
         (given.isAccepted ? "" : " with " + commandOf(advice->addedFlags)) +
         (trial.hasFailed ? ", but not on this data" : "");
}

int runLint(const Words &words) {
  LintCommand line;
  if (std::optional<int> code = line.parseWithModel(words))
    return *code;
  line.settle();
  Review given(line);
  std::optional<Advice> advice;
  if (!frontend::isIrFile(line.operands[0]))
    advice = findAdvice(line, words, given.isAccepted);
  LintCommand advisedLine;
  std::optional<Review> advised;
  if (advice && !advice->addedFlags.empty() &&
      !(advisedLine.readQuietly(advice->words) &&
        advised.emplace(advisedLine).isAccepted)) {
    advice.reset();
    advised.reset();
  }
  launch::DataTrial trial;
  if (advice && line.dataFlags.find("--data"))
    trial = tryOnData(advice->words);

  // In one pipe with the diagnostics, a buffer would cut lines in two.
  llvm::outs().SetUnbuffered();
  llvm::outs() << verdictOf(given, advice, trial) << '\n';
  if (advice)
    llvm::outs() << (given.isAccepted ? "next        " : "instead     ")
                 << advice->command << '\n'
                 << advice->explanation;
  if (!trial.summary.empty())
    llvm::outs() << "tried       " << trial.summary << '\n';
  // A config file may name data that is yet to be made, or lies on other hosts.
  const bool refusesData =
      trial.hasFailed && !llvm::is_contained(line.optionsForTraining, "--data");
  if (refusesData)
    fail(trial.messages);
  else if (trial.hasFailed)
    llvm::errs() << "partita: note: " << trial.messages << '\n';
  else
    llvm::errs() << trial.messages;
  given.printDiagnostics(/*ofErrors=*/true);
  Review &shown = advised ? *advised : given;
  shown.printDiagnostics(/*ofErrors=*/false);
  llvm::outs() << shown.description;
  return exitCode(given.isAccepted && !refusesData);
}

} // namespace partita::driver
