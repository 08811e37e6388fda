//===- Staging.cpp - What hosts get a copy of -----------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "tools/launcher/Hosts/Staging.h"
#include "runtime/io/File.h"
#include "runtime/io/Json.h"
#include <filesystem>
#include <nlohmann/json.hpp>

namespace partita::launch {

namespace fs = std::filesystem;

static double bytesOf(const fs::path &file) {
  return fs::is_regular_file(file) ? double(fs::file_size(file)) : 0;
}

/// Whether the ranks of a host read a file of pretrained weights. Those of a
/// pipeline read their own stages', and rank 0 saves the frozen weights of all.
static bool readsWeights(const HostSlots &host, const fs::path &link) {
  std::string path = link.parent_path() / "readers.json";
  Json readers;
  if (host.ranks.empty() || llvm::is_contained(host.ranks, 0) ||
      !fileExists(path) || parseJson(MappedFile(path).text(), readers))
    return true;
  const Json &ranks = memberOf(readers, link.filename().string());
  return !ranks.is_array() || llvm::any_of(ranks, [&](const Json &rank) {
    return llvm::is_contained(host.ranks, integerOf(rank).value_or(0));
  });
}

bool Staging::staysAtSites(const Flag &flag) const {
  return flags.find("--own-data") && !flag.isDataset() &&
         (flag.name == "--data" || flag.name == "--eval-data");
}

/// Sites have other users and homes, so a path may also begin at their login
/// directories.
static std::string findOwnData(Connection &host, const Flag &flag) {
  fs::path path = flag.value;
  std::string near = path.lexically_proximate(fs::current_path()),
              places = shellQuote(path) + " " + shellQuote(near);
  if (const char *home = std::getenv("HOME"))
    places += " " + shellQuote(path.lexically_proximate(home));
  std::string found = host.ask("cd \"$OLDPWD\"; for each in " + places +
                               "; do if [ -e \"$each\" ]; then realpath -s -- "
                               "\"$each\"; break; fi; done");
  if (found.empty())
    throw Error(flag.name + ": host " + host.name + " has neither '" +
                flag.value + "' nor '" + near +
                "' in its login directory, and --own-data copies no samples");
  return found;
}

void Staging::checkInputs(Connection &host) const {
  if (!training.preparation.empty()) {
    training.say("preparing", host.name);
    host.run("cd \"$OLDPWD\" && sh -c " + shellQuote(training.preparation));
  }
  for (const Flag &flag : flags)
    if (staysAtSites(flag))
      findOwnData(host, flag);
    else if (flag.isInput() && !fileExists(flag.file()) &&
             !host.has(flag.value))
      throw Error(flag.name + ": '" + flag.value +
                  "' exists neither here nor on host " + host.name);
}

void Staging::copyProgram(Connection &host) const {
  std::string program = directory.program();
  if (host.isLocal)
    host.run("ln -sf " + shellQuote(program) + " train");
  else
    host.push({program, program + ".src"}, ".",
              {"--checksum", "--exclude=weights*.safetensors"});
}

void Staging::copyInputs(Connection &host, const Flags &current) {
  if (host.hasInputs)
    return;
  for (const Flag &flag : current)
    if (flag.isInput() && !flag.isDataset())
      copyInput(host, flag);
  host.hasInputs = true;
}

void Staging::copyInput(Connection &host, const Flag &flag) {
  fs::path path = flag.value;
  std::string parent = "inputs/" + flag.name.substr(2);
  std::string staged = parent / path.filename(), quoted = shellQuote(staged);
  if (staysAtSites(flag)) {
    path = findOwnData(host, flag);
    copied.set({flag.name, staged});
  }
  // The host's own folder must agree in all that its readers might take.
  if (staysAtSites(flag) || host.isLocal || !fileExists(path) ||
      host.hasSame(path, InputFiles(flag, directory.path()).filters())) {
    host.run("rm -rf " + parent + " && mkdir -p " + parent + " && ln -s " +
             shellQuote(path) + " " + quoted);
    return;
  }
  host.run("mkdir -p " + parent + " && if [ -L " + quoted + " ]; then rm " +
           quoted + "; fi");
  if (isFolder(path) && !std::exchange(hasAskedForPlaces, true))
    places = findDataPlaces(directory.program(), flags);
  const InputFiles files(flag, directory.path(), places);
  Words filters = files.filters();
  host.requireRoom(files.bytes(), "'" + flag.value + "'", {staged});
  training.say("copying", flag.value + " to " + host.name);
  // An earlier release may have copied the whole folder.
  llvm::append_values(filters, "--delete", "--delete-excluded", "--chmod=u+w",
                      kKeepPartial);
  host.push({path}, parent, filters);
  copied.set({flag.name, staged});
}

void Staging::copyWeights(Connection &host, const HostSlots &slots) const {
  if (host.isLocal)
    return;
  fs::path source = directory.program() + ".src",
           own = source / "weights.safetensors";
  std::vector<fs::path> missing;
  Words copies = {"train.src" / own.filename()};
  double bytes = bytesOf(own);
  // Pretrained weights are large, and the host may have them or an earlier
  // copy.
  for (const auto &link : fs::directory_iterator(source)) {
    if (!link.is_symlink() || !readsWeights(slots, link.path()))
      continue;
    std::string weights = fs::read_symlink(link),
                copy = "train.src" / link.path().filename();
    if (host.hasSame(weights, {})) {
      host.run("ln -sf " + shellQuote(weights) + " " + shellQuote(copy));
      continue;
    }
    host.run("if [ -L " + shellQuote(copy) + " ]; then rm " + shellQuote(copy) +
             "; fi");
    missing.push_back(link.path());
    copies.push_back(copy);
    bytes += bytesOf(link.path());
  }
  host.requireRoom(bytes, "the weights", copies);
  host.push({own}, "train.src", {"--checksum", "--chmod=u+w", kKeepPartial});
  for (const fs::path &link : missing) {
    training.say("copying",
                 fs::read_symlink(link).string() + " to " + host.name);
    host.push({link}, "train.src", {"--chmod=u+w", kKeepPartial});
  }
}

void Staging::linkSiteState(Connection &host, const Flags &current) const {
  if (current.find("--site-dir") != kRemoteSites)
    return;
  if (!host.isLocal) {
    if (!directory.identity().original.id.empty() && !training.beginsAnew)
      host.run(host.folder.inheritingSites());
    return;
  }
  std::string own =
      joinPath(current.find("--checkpoint").value_or(""), kRemoteSites);
  makeFolder(own);
  host.run("ln -sfn " + shellQuote(own) + " " + kRemoteSites);
}

void Staging::useCopies(Flags &given) const {
  for (Flag &flag : given)
    if (flag.isInput())
      flag.value = copied.find(flag.name).value_or(flag.value);
}

} // namespace partita::launch
