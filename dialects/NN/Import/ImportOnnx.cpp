//===- ImportOnnx.cpp - From a file to a module ---------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/IR/Signature.h"
#include "dialects/NN/Import/Files/ClassMetadata.h"
#include "dialects/NN/Import/Importer.h"
#include "dialects/NN/Import/LossFile.h"
#include "dialects/NN/Import/Remedies.h"
#include "dialects/NN/Import/Roles/NewHead.h"
#include "dialects/Partita/HiddenDiagnostics.h"

using namespace llvm;
using namespace mlir;

namespace partita::nn {

using namespace importer;

/// Imports `graph` until there is nothing more to learn about it. Only the last
/// import reports anything.
static OwningOpRef<ModuleOp>
importGraph(const ModelFile &file, const Graph &graph,
            const ImportOptions &options, const Reporter &reporter,
            ImportReport &report, Lessons lessons) {
  const ImportReport before = report;
  std::vector<Diagnostic> diagnostics;
  OwningOpRef<ModuleOp> module;
  do {
    report = before;
    diagnostics.clear();
    ScopedDiagnosticHandler keep(file.getContext(), [&](Diagnostic &each) {
      // The text is copied, because arguments may refer to the importer.
      Diagnostic &kept =
          diagnostics.emplace_back(each.getLocation(), each.getSeverity());
      kept << each.str();
      return success();
    });
    Reporter own = reporter;
    module = Importer(file, graph, options, own, report, lessons)
                 .run(modelNameOf(file.getPath()));
    own.reportRest();
  } while (std::exchange(lessons.mustRepeat, false));
  for (Diagnostic &each : diagnostics)
    file.getContext()->getDiagEngine().emit(std::move(each));
  return module;
}

OwningOpRef<ModuleOp> importer::importFile(ModelFile &file,
                                           const ImportOptions &options,
                                           Reporter &reporter,
                                           ImportReport &report,
                                           OnFailure onFailure) {
  TensorRoles roles(file, options);
  Graph graph(file.getModel(), reporter);
  if (reporter.failed() && graph.getNodes().empty()) {
    reporter.reportRest();
    return nullptr;
  }
  OwningOpRef<ModuleOp> module = importNeededOutputs(
      graph, file.restoration, options, reporter, report,
      [&](const Graph &part, Reporter &errors, ImportReport &counts) {
        return importGraph(file, part, options, errors, counts, {roles});
      });
  if (onFailure && !reporter.failed() &&
      (!module ||
       !firstResultWithWeights(module->lookupSymbol<func::FuncOp>("forward"))))
    onFailure(graph, /*isImported=*/bool(module));
  return module;
}

static OwningOpRef<ModuleOp> importOnce(MLIRContext &context, StringRef path,
                                        const ImportOptions &options,
                                        ImportReport &report,
                                        OnFailure onFailure = nullptr) {
  context.loadDialect<NNDialect, func::FuncDialect>();
  report = ImportReport();
  Reporter reporter(&context, path, report.findings);
  std::unique_ptr<ModelFile> file;
  if (Error error = ModelFile::open(path, &context).moveInto(file)) {
    reporter.error(toString(std::move(error)));
    return nullptr;
  }
  restoreModule(*file);
  if (RoleRules rules(options); !options.findsWeightsByStorage)
    restoreSharing(*file, [&](const std::string &from, const std::string &to) {
      return rules.roleOf(from) != TensorRole::tied &&
             rules.roleOf(to) != TensorRole::tied;
    });
  ImportOptions own = options;
  LossFiles losses(*file, options, report);
  if (failed(losses.open(own)))
    return nullptr;
  NewHead head{options.numLabels, options.seed, options.classScores};
  if (failed(head.attach(*file, reporter, own.lossTensors)))
    return nullptr;
  std::string digest = digestOfGraph(*file);
  if (own.lossTensors.empty()) {
    cutModelAt(*file, own.trainedOutput.value_or(""));
  } else {
    cutModelAt(*file, own.lossTensors);
    own.trainedOutput = own.lossTensors.front();
  }
  losses.exposeSources(own);
  OwningOpRef<ModuleOp> module =
      importFile(*file, own, reporter, report, onFailure);
  if (!module || failed(head.record(*module, reporter, report)) ||
      failed(losses.appendTo(*module)))
    return nullptr;
  addSetting(*module, "graph", digest);
  if (head.parameters.empty())
    recordClassNames(*file, *module);
  return module;
}

OwningOpRef<ModuleOp> importOnnx(MLIRContext &context, StringRef path,
                                 const ImportOptions &options,
                                 ImportReport &report) {
  std::optional<Remedy> remedy;
  auto search = [&](const Graph &graph, bool isImported) {
    const HideDiagnostics hidden(&context);
    auto again = [&](const ImportOptions &other, ImportReport &own) {
      return importOnce(context, path, other, own);
    };
    remedy = isImported ? findScores(graph, options, again)
                        : findRemedy(context, graph, options, report, again);
  };
  OwningOpRef<ModuleOp> module =
      importOnce(context, path, options, report, search);
  if (remedy)
    report.remedy = remedy->flags;
  // Whoever needs something to train reports the remedy of an imported file.
  if (remedy && !module)
    emitRemark(FileLineColLoc::get(&context, path, 0, 0),
               "further flags avoid this")
            .attachNote()
        << remedy->advice;
  return module;
}

} // namespace partita::nn
