//===- ModelFlags.cpp - The options about a model -------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "tools/frontend/ModelFlags.h"
#include "passes/Analysis/Calibration/MachineFile.h"
#include "passes/Analysis/Calibration/MachineShortForm.h"
#include "passes/Phases/PhaseFlags.h"
#include "passes/Plan/Request/OptionBinder.h"
#include "passes/Plan/Request/PlanFlags.h"
#include "tools/frontend/ThisHost.h"
#include "tools/frontend/Workload.h"
#include "llvm/Support/MemoryBuffer.h"

#include <cmath>

using llvm::StringRef;

namespace partita::frontend {

namespace {

/// Parses NAME=N,... of --dim.
std::string addDim(StringRef given, nn::ImportOptions &options,
                   DimLists &lists) {
  auto [name, text] = given.rsplit('=');
  llvm::SmallVector<StringRef> words;
  text.split(words, ',');
  std::vector<int64_t> sizes;
  for (StringRef size : words)
    if (name.empty() || size.getAsInteger(10, sizes.emplace_back()) ||
        sizes.back() < 0)
      return "NAME=N with a size N, for example batch=64";
  options.dims[name.str()] = sizes.front();
  lists.erase(name.str());
  if (sizes.size() > 1)
    lists[name.str()] = sizes;
  return "";
}

/// Parses INPUT=Nx3x224x224 of --shape.
std::string addShape(StringRef given, nn::ImportOptions &options) {
  auto [name, sizes] = given.rsplit('=');
  std::vector<int64_t> shape;
  bool isValid = !name.empty() && sizes.count('N') <= 1;
  for (StringRef size : llvm::split(sizes, sizes.contains(',') ? ',' : 'x')) {
    int64_t &parsed = shape.emplace_back(-1);
    isValid &= size == "N" || (!size.getAsInteger(10, parsed) && parsed >= 0);
  }
  options.shapes[name.str()] = shape;
  return isValid ? ""
                 : "INPUT=SIZES with N for the batch, for example x=Nx3x48x192";
}

/// Parses INPUT=VALUE,... of --set-input.
std::string addFixedInput(StringRef given, nn::ImportOptions &options) {
  auto [name, text] = given.rsplit('=');
  std::vector<double> numbers;
  bool isValid = !name.empty();
  for (StringRef each : llvm::split(text, ',')) {
    double &parsed = numbers.emplace_back(each.equals_insensitive("true"));
    isValid &= parsed == 1 || each.equals_insensitive("false") ||
               (!each.getAsDouble(parsed) && std::isfinite(parsed));
  }
  options.fixedInputs[name.str()] = numbers;
  return isValid
             ? ""
             : "INPUT=VALUE with numbers, true or false, for example sr=16000";
}

/// Parses PATTERN=ROLE of --role.
std::string addRole(StringRef given, nn::ImportOptions &options) {
  auto [pattern, name] = given.rsplit('=');
  const StringRef *role = llvm::find(nn::kTensorRoleNames, name);
  if (pattern.empty() || role == std::end(nn::kTensorRoleNames) ||
      name == (pattern == nn::kDoubtfulTensors ? "tied" : "guessed"))
    return "PATTERN=weight, PATTERN=constant or PATTERN=tied, or @doubtful= "
           "with guessed, weight or constant";
  options.roles.emplace_back(pattern,
                             nn::TensorRole(role - nn::kTensorRoleNames));
  return "";
}

/// Parses RULE or PATTERN=RULE of --init.
std::string addInit(StringRef given, nn::ImportOptions &options) {
  StringRef pattern, rule = given;
  if (given.contains('='))
    std::tie(pattern, rule) = given.rsplit('=');
  if (!nn::isInitRule(rule))
    return "RULE or PATTERN=RULE, where RULE is he_normal, he_uniform, "
           "xavier_normal, xavier_uniform, lecun_normal, normal:STD, "
           "uniform:A, zeros or ones";
  if (pattern.empty())
    options.init = rule.str();
  else
    options.initPatterns.push_back({pattern.str(), rule.str()});
  return "";
}

std::string addMachines(StringRef path, std::vector<cost::Machine> &all) {
  std::vector<cost::Machine> machines;
  if (llvm::Error error = cost::loadMachines(path).moveInto(machines))
    return (cost::isShortForm(path.str()) ? "an existing file or a short form; "
                                          : "a machine file; ") +
           toString(std::move(error));
  warnOfCalibrations(machines);
  llvm::append_range(all, machines);
  return "";
}

std::string setSpeeds(StringRef path, ModelOptions &options) {
  auto file = llvm::MemoryBuffer::getFile(path, /*IsText=*/true);
  std::string error =
      file
          ? toString(
                cost::readSpeeds((*file)->getBuffer()).moveInto(options.speeds))
          : file.getError().message();
  return error.empty() ? "" : "the --metrics file of a run; " + error;
}

void bindImportOptions(CommandLine &line, ModelOptions &options,
                       DimLists &lists) {
  nn::ImportOptions &import = options.import;
  line.heading("Model", {"model", /*identifiesRun=*/true});
  line.integer("--batch", "N",
               "global batch size, summed over ranks (default: the ONNX "
               "file's; required if it is dynamic)",
               import.batch, 1)
      .common("global batch size, summed over ranks");
  line.option(
          "--dim", "NAME=N",
          "size of a dynamic dimension, by its name or as INPUT[AXIS]; a list "
          "such as length=64,128 compiles for each size; may be repeated",
          [&](StringRef given) { return addDim(given, import, lists); })
      .repeatable();
  line.option("--shape", "INPUT=SIZES",
              "shape of an input with N for the batch, as in x=Nx3x48x192; "
              "overrides the declared sizes, and an extra leading N adds a "
              "batch dimension; may be repeated",
              [&](StringRef given) { return addShape(given, import); })
      .repeatable();
  line.option("--set-input", "INPUT=VALUE",
              "give an input a constant value, such as a sampling rate; may be "
              "repeated",
              [&](StringRef given) { return addFixedInput(given, import); })
      .repeatable();
  line.option("--role", "PATTERN=ROLE",
              "override the role that partita lint lists for matching tensors: "
              "weight (trained), constant, or tied (a weight that stays shared "
              "between layers); @doubtful=guessed accepts all guesses; may be "
              "repeated",
              [&](StringRef given) { return addRole(given, import); })
      .repeatable();
  bindChoice(
      line, "--find-weights", "by-use|by-storage",
      "which tensors to train if the ONNX file does not say: those that layers "
      "use as weights (default), or all initializers, as up to version 0.2.0",
      [&](StringRef given) {
        import.findsWeightsByStorage = given == "by-storage";
      });
  line.toggle("--strict",
              "also refuse a model that may train otherwise than its source, "
              "as after its export has folded a batch norm (default: a note)",
              import.strict)
      .identifiesRun(false);
  line.toggle("--no-strict",
              "train the file as it is, even if its export has removed "
              "something that training needs, or a layer runs along the batch",
              options.acceptsFile)
      .identifiesRun(false);
  line.toggle("--train-constants",
              "train all floating-point Constant and ConstantOfShape nodes, "
              "and scalar initializers",
              import.trainConstants);
  line.integer("--num-labels", "N",
               "give a classifier a new last layer for N classes, unless it "
               "already has N",
               import.numLabels, 1, nn::kMostLabels);
  line.option("--init", "[PATTERN=]RULE",
              "reinitialize parameters: he_normal, he_uniform, xavier_normal, "
              "xavier_uniform, lecun_normal, normal:STD, uniform:A, zeros, "
              "ones; may be repeated",
              [&](StringRef given) { return addInit(given, import); })
      .repeatable();
  bindChoice(line, "--batch-norm", "global|local|frozen|file",
             "batch norm statistics: across ranks (as SyncBatchNorm), per "
             "rank, or frozen running statistics; default: global for nodes in "
             "training mode, frozen for the others",
             [&](StringRef given) {
               import.batchNorm = nn::symbolizeBatchNormMode(given);
             });
}

/// Lets the importer see the options of the train phase that concern it too.
void shareWithImporter(CommandLine &line, ModelOptions &options) {
  CommandLine::Option &loss = *line.find("--loss");
  loss.set = [&options, set = loss.set](const std::string &given) {
    options.hasLoss = true;
    return set(given);
  };
  CommandLine::Option &precision = *line.find("--precision");
  precision.set = [&options, set = precision.set](const std::string &given) {
    options.hasPrecision = true;
    return set(given);
  };
  CommandLine::Option &seed = *line.find("--seed");
  seed.set = [&options, set = seed.set](const std::string &given) {
    std::string expected = set(given);
    options.import.seed = options.pipeline.seed;
    return expected;
  };
  CommandLine::Option &dropout = *line.find("--dropout");
  dropout.set = [&options, set = dropout.set](const std::string &given) {
    nn::DropoutMode &mode = options.import.dropout;
    if (given == "file" || given == "training" || given == "off") {
      mode = given == "training" ? nn::DropoutMode::training
             : given == "off"    ? nn::DropoutMode::off
                                 : nn::DropoutMode::asFile;
      options.pipeline.dropout.clear();
      return std::string();
    }
    // A rate without a pattern is that of all Dropout nodes.
    if (StringRef(given).rfind('=') == 0 || !StringRef(given).contains('='))
      mode = nn::DropoutMode::training;
    std::string expected = set(given);
    return expected.empty() ? expected : "file|training|off, or " + expected;
  };
}

} // namespace

void bindModelOptions(CommandLine &line, ModelOptions &options,
                      std::vector<cost::Machine> &machines, DimLists &lists) {
  PipelineOptions &pipeline = options.pipeline;
  bindImportOptions(line, options, lists);
  bindTrainOptions(line, pipeline);
  bindFunctionOptions(line, pipeline);
  shareWithImporter(line, options);
  plan::bindPlanOptions(line, pipeline);

  line.heading("Search", {"search", /*identifiesRun=*/false});
  bindMachineOption(line, pipeline);
  // Commands need the machines before any pass runs, and some compare several.
  line.find("--machine")->repeatable().set = [&](StringRef given) {
    return addMachines(given, machines);
  };
  line.option("--speeds", "FILE",
              "plan for the ranks' speeds in the --metrics file of an earlier "
              "run of this model",
              [&](StringRef given) { return setSpeeds(given, options); })
      .naming(CommandLine::Path::input);
  bindSearchOptions(line, pipeline);

  bindScheduleOptions(line, pipeline);
  pipeline.inspection = std::make_shared<Inspection>();
  bindInspectionOptions(line, *pipeline.inspection);
}

} // namespace partita::frontend
