//===- Command.cpp - what all subcommands share ---------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "Command.h"
#include "Config.h"
#include "dialects/NN/Export/OutputStream.h"
#include "runtime/text/ErrorReport.h"
#include "tools/launcher/Jobs/Process.h"
#include "llvm/ADT/StringExtras.h"
#include "llvm/Support/FileSystem.h"

namespace partita::driver {

void Command::addConfigOption() {
  heading("Config file", {"config file", /*identifiesRun=*/false});
  option("--config", "FILE",
         "read options from a YAML or JSON file. Its keys are model and the "
         "option names without leading dashes; paths are relative to the file. "
         "The command line overrides it; may be repeated, later files win",
         [this](const std::string &file) {
           configFiles.push_back(file);
           return file.empty() ? "a value that is not empty" : "";
         })
      .repeatable()
      .common("read options from a YAML file; flags override it");
}

CommandLine::Outcome Command::read(const Words &words) {
  Outcome outcome = parseSilently(words);
  givenOptions = outcome.given;
  if (outcome.output.empty() && outcome.error.empty())
    outcome.error = llvm::toString(applyConfigFiles(*this));
  return outcome;
}

std::optional<int> Command::parse(const Words &words) {
  return report(read(words));
}

std::string commandOf(Words words) {
  for (std::string &word : words)
    if (word.empty() || !llvm::all_of(word, [](char c) {
          return llvm::isAlnum(c) || llvm::StringRef("-_./").contains(c);
        }))
      word = launch::shellQuote(word);
  return llvm::join(words, " ");
}

int fail(const llvm::Twine &message) {
  // One write keeps the line whole among those of other processes.
  llvm::errs() << ("partita: error: " + message + "\n").str();
  reportToCaller(message.str());
  return kFailure;
}

bool writeFile(const std::string &path, Writer write) {
  // What was printed so far must come first on /dev/stdout.
  llvm::outs().flush();
  if (llvm::Error error =
          nn::writeComplete(path == "-" ? "/dev/stdout" : path, write)) {
    fail(toString(std::move(error)));
    return false;
  }
  return true;
}

bool writeOutput(const llvm::Twine &what, const std::string &path,
                 Writer write) {
  if (path.empty())
    return true;
  if (!writeFile(path, write))
    return false;
  llvm::outs() << what << " written to " << path << '\n';
  return true;
}

bool makeDirectory(const std::string &path) {
  std::error_code error = llvm::sys::fs::create_directories(path);
  if (error)
    fail("cannot create directory " + path + ": " + error.message());
  return !error;
}

} // namespace partita::driver
