//===- Datasets.cpp - What partita train does for a Dataset in Python -----===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "tools/launcher/Run/Datasets.h"
#include "runtime/data/SampleServer.h"
#include "runtime/io/File.h"
#include "llvm/ADT/StringExtras.h"
#include "llvm/Support/Program.h"
#include <filesystem>
#include <nlohmann/json.hpp>
#include <random>

namespace partita::launch {

void prepareDatasets(const Flags &flags) {
  for (const Flag &flag : flags) {
    if (!flag.isDataset())
      continue;
    if (std::string file = flag.file(); !fileExists(file))
      throw Error(flag.name + ": '" + file + "' does not exist" +
                  (llvm::StringRef(file).ends_with("/datasets.pkl")
                       ? "; partita_torch.train removes it when it ends, so "
                         "resume such a run with its script"
                       : ""));
    // A login shell of another host has not activated a virtual environment.
    if (auto python = llvm::sys::findProgramByName("python3"))
      setenv("PARTITA_PYTHON", std::filesystem::absolute(*python).c_str(),
             /*replace=*/0);
    setenv("PARTITA_LAUNCH_DIR", std::filesystem::current_path().c_str(),
           /*replace=*/1);
  }
}

void removeDatasets(Connection &host) { host.run("rm -rf datasets"); }

void tryDatasets(Connection &host, const Flags &flags) {
  if (llvm::none_of(flags, std::mem_fn(&Flag::isDataset)))
    return;
  // A host that returns gets its copies before its old connection ends, which
  // must then leave them.
  const std::string mark =
      "datasets/.of-" + std::to_string(std::random_device()());
  removeDatasets(host);
  host.farewell = "[ ! -e " + mark + " ] || rm -rf datasets";
  host.run("mkdir -p datasets && touch " + mark);
  DataOptions options;
  for (const Flag &flag : flags) {
    if (!flag.isDataset())
      continue;
    (flag.name == "--data" ? options.path : options.evalPath) =
        absolutePath(flag.value);
    // The server prefers this copy to what the host may have under that path.
    std::filesystem::path file = absolutePath(flag.file()),
                          copy = "datasets" / file.relative_path();
    host.askLines("mkdir -p " + shellQuote(copy.parent_path()) + " && cat > " +
                      shellQuote(copy),
                  "cat " + shellQuote(file));
  }
  std::string script;
  for (const char *name : {"PARTITA_PYTHON", "PARTITA_LAUNCH_DIR",
                           "PARTITA_APPENDED_PATH", "PYTHONPATH"})
    if (const char *value = std::getenv(name))
      script += "export " + std::string(name) + "=" + shellQuote(value) + "; ";
  Words lines = host.askLines(
      script + "sh -c " + shellQuote(kRunPython) + " sh " +
          shellQuote(dumpJson(describeDatasets(options, /*seed=*/0))) +
          " 2>&1 >/dev/null; echo $?",
      "printf %s " + shellQuote(serverScript()));
  if (!lines.empty() && lines.back() == "0")
    return;
  bool lacksPython =
      !lines.empty() && (lines.back() == "126" || lines.back() == "127");
  lines.resize(lines.size() - !lines.empty());
  throw Error("host " + host.name + " cannot run the Dataset: " +
              (lacksPython
                   ? kPythonAdvice
                   : llvm::join(lines, "\n") +
                         "\neach host needs the Dataset's packages, and its "
                         "files under the same paths"));
}

} // namespace partita::launch
