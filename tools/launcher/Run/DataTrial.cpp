//===- DataTrial.cpp - Runs the trial of a program alone ------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "tools/launcher/Run/DataTrial.h"
#include "runtime/base/Signals.h"
#include "runtime/io/File.h"
#include "runtime/io/Json.h"
#include "tools/launcher/Jobs/Process.h"
#include "tools/launcher/Run/Datasets.h"
#include "llvm/ADT/STLExtras.h"
#include "llvm/ADT/StringRef.h"
#include <nlohmann/json.hpp>

namespace partita::launch {

static DataTrial runAndRead(const std::string &program, const Flags &flags) {
  prepareDatasets(flags);
  const std::string status = program + ".status";
  Words command = {program,   "--try-first=all", "--steps=0",
                   "--quiet", "--status",        status};
  llvm::append_range(command, flags.words());
  Process process(command, {/*captures=*/true});
  DataTrial trial;
  trial.hasFailed = process.wait(throwIfInterrupted) != kSuccess;
  Json ending;
  if (fileExists(status))
    trial.hasFailed |= parseJson(MappedFile(status).text(), ending).has_value();
  if (trial.hasFailed) {
    trial.messages = stringOrEmpty(memberOf(ending, "message"));
    if (trial.messages.empty())
      trial.messages = llvm::StringRef(process.output).rtrim();
    return trial;
  }
  trial.messages = process.output;
  trial.summary = stringOrEmpty(memberOf(ending, "tried"));
  if (trial.summary.empty())
    trial.summary = "the data can be read; there is nothing to compare for new "
                    "weights, or for a loss that is not built in";
  return trial;
}

DataTrial runDataTrial(const std::string &program, Flags flags) {
  llvm::erase_if(flags, [](const Flag &flag) {
    return flag.name == "--eval-data" || flag.name == "--validation-split";
  });
  const SignalWatch watch;
  try {
    return runAndRead(program, flags);
  } catch (const Interrupted &) {
    return {"", "the trial was interrupted", /*hasFailed=*/true};
  } catch (const std::exception &error) {
    return {"", error.what(), /*hasFailed=*/true};
  }
}

} // namespace partita::launch
