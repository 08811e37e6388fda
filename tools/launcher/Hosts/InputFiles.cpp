//===- InputFiles.cpp - The files of an input that are read ---------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "tools/launcher/Hosts/InputFiles.h"
#include "runtime/checkpoint/Rescue.h"
#include "runtime/checkpoint/Store.h"
#include "runtime/data/FileNames.h"
#include "runtime/io/File.h"
#include "runtime/io/Json.h"
#include "runtime/io/PeftReader.h"
#include "tools/launcher/Hosts/Connection.h"
#include "llvm/ADT/StringExtras.h"
#include <fnmatch.h>
#include <nlohmann/json.hpp>

namespace partita::launch {

namespace fs = std::filesystem;

/// Returns a pattern for just this text. It has no backslash outside brackets,
/// which rsync would take literally in a pattern without wildcards.
static std::string literally(llvm::StringRef text) {
  std::string pattern;
  for (const char c : text)
    pattern += llvm::StringRef("*?[\\").contains(c)
                   ? std::string{'[', '\\', c, ']'}
                   : std::string{c};
  return pattern;
}

static std::string inAnyCase(llvm::StringRef text) {
  std::string pattern;
  for (const char c : text)
    pattern += llvm::isAlpha(c) ? std::string{'[', c, llvm::toUpper(c), ']'}
                                : std::string{c};
  return pattern;
}

InputFiles::InputFiles(const Flag &flag, const std::string &run,
                       const std::optional<DataPlaces> &places)
    : root(flag.value) {
  if (!isFolder(root))
    return;
  // The run directory may lie in the data, as with --data . by default.
  if (const fs::path inner = fs::path(run).lexically_relative(root);
      inner != "." && *inner.begin() != "..")
    rules.push_back({false, "/" + literally(inner.native())});
  if (flag.name == "--weights")
    addWeights();
  else if (flag.name == "--resume")
    addCheckpoints();
  else
    addSamples(places);
}

void InputFiles::addSamples(const std::optional<DataPlaces> &places) {
  rules.push_back({false, ".*"});
  for (const char *name : kUnlistedNames)
    rules.push_back({false, name});
  // Even an empty folder counts, as a class or a subset.
  rules.push_back({true, "*", /*isForFolders=*/true});
  for (const char *name : kDescriptionFiles)
    rules.push_back({true, name});
  if (!places) {
    for (const auto &suffixes :
         {kArraySuffixes, kImageSuffixes, kOtherPictureSuffixes})
      for (const char *suffix : suffixes)
        rules.push_back({true, "*" + inAnyCase(suffix)});
    return;
  }
  auto add = [&](const auto &found, const char *anyName) {
    for (const auto &[folder, suffixes] : found) {
      const fs::path inner = fs::path(folder).lexically_relative(root);
      if (inner.empty() || *inner.begin() == "..")
        continue;
      const std::string start =
          inner == "." ? "/" : "/" + literally(inner.native()) + "/";
      for (const std::string &suffix : suffixes)
        rules.push_back({true, start + anyName + inAnyCase(suffix)});
    }
  };
  add(places->folders, "*");
  add(places->trees, "**");
  for (const std::string &file : places->files)
    if (const fs::path inner = fs::path(file).lexically_relative(root);
        !inner.empty() && *inner.begin() != "..")
      rules.push_back({true, "/" + literally(inner.native())});
}

void InputFiles::addWeights() {
  constexpr char kShardIndex[] = "model.safetensors.index.json";
  std::set<std::string> files = {kParametersFile, "model.safetensors",
                                 kShardIndex, kAdapterConfigFile,
                                 kAdapterWeightsFile};
  if (Json index; fileExists(root / kShardIndex) &&
                  !parseJson(MappedFile(root / kShardIndex).text(), index))
    for (const Json &shard : memberOf(index, "weight_map"))
      for (fs::path path = fs::path(stringOrEmpty(shard)).lexically_normal();
           path.has_relative_path(); path = path.parent_path())
        files.insert(path);
  for (const std::string &file : files)
    rules.push_back({true, "/" + literally(file)});
}

void InputFiles::addCheckpoints() {
  // The folder is one checkpoint, or has several.
  for (const char *name : {kIndexFile, "*.safetensors", kRescueFile})
    rules.push_back({true, std::string("/") + name});
  for (std::string folder : {"step-*[0-9]", kRemoteSites})
    for (const char *below : {"", "/*", "/*/*"})
      rules.push_back({true, "/" + folder + below});
}

CommandLine::Words InputFiles::filters() const {
  if (rules.empty())
    return {};
  // The paths that rsync matches begin with the name of the folder.
  CommandLine::Words words = {"--include=/*"};
  for (const Rule &rule : rules)
    words.push_back((rule.takes ? "--include=" : "--exclude=") +
                    std::string(rule.pattern[0] == '/' ? "/*" : "") +
                    rule.pattern + (rule.isForFolders ? "/" : ""));
  words.emplace_back("--exclude=*");
  return words;
}

bool InputFiles::takes(const fs::directory_entry &entry) const {
  const std::string path = entry.path().native().substr(root.native().size()),
                    name = entry.path().filename();
  std::error_code ignored;
  for (const Rule &rule : rules)
    if ((!rule.isForFolders || entry.is_directory(ignored)) &&
        fnmatch(rule.pattern.c_str(),
                (rule.pattern[0] == '/' ? path : name).c_str(),
                llvm::StringRef(rule.pattern).contains("**")
                    ? 0
                    : FNM_PATHNAME) == 0)
      return rule.takes;
  return false;
}

double InputFiles::bytes() const {
  if (rules.empty())
    return fs::is_regular_file(root) ? double(fs::file_size(root)) : 0;
  std::error_code ignored;
  double sum = 0;
  for (fs::recursive_directory_iterator
           each(root, fs::directory_options::skip_permission_denied),
       end;
       each != end; ++each)
    if (!takes(*each))
      each.disable_recursion_pending();
    else if (each->is_regular_file(ignored))
      sum += double(each->file_size(ignored));
  return sum;
}

std::optional<DataPlaces> findDataPlaces(const std::string &program,
                                         const Flags &flags) {
  Words command = {program, "--list-data"};
  llvm::append_range(command, flags.words());
  Process process(command, {/*captures=*/true});
  Json found;
  if (process.wait(throwIfInterrupted) != kSuccess ||
      parseJson(llvm::StringRef(process.output).trim(), found))
    return std::nullopt;
  DataPlaces places;
  found.at("files").get_to(places.files);
  found.at("folders").get_to(places.folders);
  found.at("trees").get_to(places.trees);
  return places;
}

} // namespace partita::launch
