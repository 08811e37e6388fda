//===- LintTrial.cpp - Tries a model on data for lint ---------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "LintTrial.h"
#include "LintCommand.h"
#include "dialects/NN/IR/AbsentValues.h"
#include "tools/launcher/Run/Privacy.h"
#include "llvm/ADT/ScopeExit.h"
#include "llvm/Support/FileSystem.h"

namespace partita::driver {

/// Returns the options that decide the model and its loss, and no others.
static PipelineOptions forOneRank(const PipelineOptions &given) {
  PipelineOptions plain;
  plain.loss = given.loss;
  plain.lossTerms = given.lossTerms;
  plain.output = given.output;
  plain.outputKind = given.outputKind;
  plain.classAxis = given.classAxis;
  plain.ignoreIndex = given.ignoreIndex;
  plain.huberDelta = given.huberDelta;
  plain.freeze = given.freeze;
  plain.unfreeze = given.unfreeze;
  plain.lora = given.lora;
  plain.loraAlpha = given.loraAlpha;
  return plain;
}

/// Builds `program`. Returns why the model is not tried, or "".
static std::string build(LintCommand &line, const std::string &program) {
  // The program allocates the memory of a whole training step, which would be
  // huge at a batch size that is meant for GPUs.
  constexpr int64_t kLargestBatch = 16, kMostParameters = 500'000'000;
  line.options.pipeline = forOneRank(line.options.pipeline);
  line.options.speeds.reset();
  line.machines.clear();
  line.build = {};
  line.output = program;
  frontend::Context context;
  const frontend::CapturedDiagnostics hidden(&context);
  frontend::ModelOptions smaller = line.options;
  frontend::Model model;
  if (line.entries.requests.empty() && smaller.import.batch > kLargestBatch) {
    smaller.import.batch = kLargestBatch;
    model = readModel(context, line.operands[0], smaller);
  }
  if (model.module)
    line.options = smaller;
  else
    model = readModel(context, line.operands[0], line.options);
  if (!model.module)
    return hidden.reason();
  if (!nn::describeAbsentValues(*model.module).empty() &&
      !line.dataFlags.find("--weights"))
    return "the model has no values of its weights";
  if (frontend::countParameters(*model.module).first > kMostParameters)
    return "the model is too large for one CPU; partita train tries it on its "
           "own devices";
  return line.run(model) == kSuccess ? "" : hidden.reason();
}

launch::DataTrial tryOnData(const Words &words) {
  LintCommand line;
  llvm::SmallString<128> folder;
  if (!line.readQuietly(words))
    return {"no; the options do not fit together"};
  if (const std::error_code error = makeTemporaryFolder("partita-lint", folder))
    return {"no; cannot create a temporary directory: " + error.message()};
  const auto remove = llvm::make_scope_exit(
      [&] { (void)llvm::sys::fs::remove_directories(folder); });
  const std::string program = (folder + "/train").str();
  if (const std::string obstacle = build(line, program); !obstacle.empty())
    return {"no; " + obstacle};
  return launch::runDataTrial(program, line.dataFlags);
}

} // namespace partita::driver
