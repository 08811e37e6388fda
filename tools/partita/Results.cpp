//===- Results.cpp - The exported results of a run ------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "Results.h"
#include "Command.h"
#include "dialects/NN/Export/ExportHub.h"
#include "tools/launcher/Jobs/Process.h"
#include "llvm/ADT/StringExtras.h"
#include "llvm/Support/FileSystem.h"
#include "llvm/Support/FormatVariadic.h"

namespace partita::driver {

namespace files = launch::run_files;
using llvm::sys::fs::exists;

void RunResults::say(llvm::StringRef verb, const std::string &text) const {
  output << llvm::formatv("{0,-9} {1}\n", verb, text).str();
}

std::vector<std::string> RunResults::exportCommand() const {
  bool looksLikeFlag = llvm::StringRef(runDirectory).starts_with("-");
  return {"partita", "export", (looksLikeFlag ? "./" : "") + runDirectory};
}

bool RunResults::write(mlir::MLIRContext &context,
                       const launch::SavedWeights &weights) const {
  auto tell = [&](const nn::ExportReport &report, const std::string &path) {
    for (const std::string &finding : report.findings)
      output << "partita: note: " << finding << '\n';
    if (!path.empty())
      say("exported", path);
  };
  auto callOld = [&](const std::string &path) {
    if (exists(path))
      say("old", path + " is not the result of this step");
  };
  if (weights.step)
    say("result", weights.describe() + ", from " + weights.path);
  nn::HubReport forHub;
  nn::HubTargets targets{pathOf(files::kAdapter), pathOf(files::kModel)};
  if (failed(nn::exportForHub(context, model, weights.path, targets, forHub)))
    return false;
  tell(forHub, forHub.written);
  if (forHub.written == targets.model) {
    callOld(targets.adapter);
  } else if (!forHub.written.empty() && launch::stepOfWeights(targets.model)) {
    nn::HubReport merged;
    if (failed(nn::exportForHub(context, model, weights.path,
                                {"", targets.model}, merged)))
      return false;
    tell(merged, merged.written);
  } else if (!forHub.written.empty()) {
    callOld(targets.model);
    std::vector<std::string> command = exportCommand();
    command.insert(command.end(), {"--format", "hf", "-o", targets.model});
    say("merge", "with " + commandOf(command));
  }
  if (isOnnxOptional && !forHub.written.empty() && isLarge &&
      !exists(onnxFile)) {
    callOld(onnxFile);
    return true;
  }
  nn::ExportReport exported;
  if (failed(
          nn::exportTrained(context, model, weights.path, onnxFile, exported)))
    return false;
  tell(exported, onnxFile);
  return true;
}

void RunResults::offer(const launch::SavedWeights &weights) const {
  say("result", (weights.step ? weights.describe() + ": " : "") +
                    commandOf(exportCommand()) + " writes it");
  for (const std::string &path :
       {pathOf(files::kAdapter), pathOf(files::kModel), onnxFile})
    if (std::optional<int64_t> step = launch::stepOfWeights(path);
        exists(path) && (!step || step != weights.step))
      say("old",
          path + " is from " +
              (step ? "step " + std::to_string(*step) : "an earlier start"));
}

} // namespace partita::driver
