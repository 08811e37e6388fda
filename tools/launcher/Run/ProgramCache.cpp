//===- ProgramCache.cpp - Compiled programs by their inputs ---------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "tools/launcher/Run/ProgramCache.h"
#include "codegen/Program/FileDigests.h"
#include "codegen/Program/LinkedLibraries.h"
#include "dialects/NN/IR/AbsentValues.h"
#include "dialects/NN/IR/NNDialect.h"
#include "passes/Analysis/Calibration/Calibration.h"
#include "passes/Analysis/Calibration/MachineWriter.h"
#include "passes/Plan/Search/DilocoSearch.h"
#include "runtime/io/File.h"
#include "tools/launcher/Run/Privacy.h"
#include "llvm/ADT/ScopeExit.h"
#include "llvm/ADT/StringExtras.h"
#include "llvm/Support/FileSystem.h"
#include "llvm/Support/FormatVariadic.h"
#include "llvm/Support/Regex.h"
#include "llvm/Support/xxhash.h"
#include "llvm/TargetParser/Host.h"
#include <fstream>
#include <unistd.h>

namespace partita::launch {

namespace fs = std::filesystem;

static std::string digestOf(llvm::StringRef bytes) {
  llvm::XXH128_hash_t hash =
      llvm::xxh3_128bits(llvm::arrayRefFromStringRef(bytes));
  return llvm::formatv("{0:x-16}{1:x-16}", hash.high64, hash.low64);
}

static std::string digestOfFile(const std::string &path) {
  return digestOf(MappedFile(path).text());
}

std::string openProgramCache(const std::string &named) {
  if (named.empty())
    return openUserCache("programs", kCacheAdvice);
  // A folder that exists may serve other purposes, and keeps its mode.
  std::string folder = absolutePath(named);
  if (!fileExists(folder))
    makePrivateFolder(folder);
  return folder;
}

void CacheKey::add(mlir::ModuleOp model) {
  mlir::OwningOpRef<mlir::ModuleOp> copy = model.clone();
  // The record names paths, which must not count.
  for (const auto &recorded : codegen::takeFileDigests(*copy))
    digests[recorded.getKey()] = recorded.getValue();
  mlir::AttrTypeReplacer replacer;
  replacer.addReplacement([&](nn::FileAttr file) {
    if (file.getPath() == nn::kAbsentPath)
      return file;
    std::string &digest = digests[file.getPath()];
    // A program links to pretrained weights, so only their place counts.
    if (digest.empty())
      digest = file.getPath().ends_with(".safetensors")
                   ? fs::canonical(file.getPath().str()).string()
                   : digestOfFile(file.getPath().str());
    return nn::FileAttr::get(file.getContext(), digest, file.getOffset(),
                             file.getLength(), file.getElement(),
                             file.getTransposed());
  });
  replacer.recursivelyReplaceElementsIn(*copy);
  std::string printed;
  llvm::raw_string_ostream os(printed);
  copy->print(os);
  // Patterns match the names of nodes, which are locations.
  copy->walk([&](mlir::Operation *op) {
    mlir::Attribute(op->getLoc()).walk([&](mlir::NameLoc loc) {
      os << loc.getName();
    });
  });
  addText(digestOf(printed));
}

void CacheKey::add(const Flags &flags) {
  // Only the order among the values of one option matters.
  std::vector<Flag> sorted = flags;
  llvm::stable_sort(
      sorted, [](const Flag &a, const Flag &b) { return a.name < b.name; });
  for (const Flag &flag : sorted) {
    // A path counts by what it holds, however it is spelled.
    addText(flag.name + "=" +
            (flag.path == CommandLine::Path::none ? flag.value : ""));
    if (!flag.isInput())
      continue;
    if (llvm::sys::fs::is_regular_file(flag.value))
      addText(digestOfFile(flag.value));
    // A pipe, as in --machine <(...), cannot be read again and never matches.
    else
      addText(llvm::Twine(
          fs::file_time_type::clock::now().time_since_epoch().count()));
  }
}

void CacheKey::add(const Placement &placement) {
  const PipelineOptions &options = placement.options;
  addText(llvm::formatv("{0} {1}", options.ranks, placement.dropped.size()));
  for (const auto &[key, value] : plan::describeSettings(options))
    addText(value);
  // The launcher may have chosen these; see OpenChoices.h.
  addText(spellingOf(options.attention));
  addText(options.foldsLoraScale.value_or(false) ? "folded" : "");
  if (options.expectedSteps > 0)
    addText(llvm::Twine(planner::periodForSteps(options.expectedSteps)));
  // Other uses of the seed show in the imported model.
  if (!options.lora.empty())
    addText(llvm::Twine(options.seed));
  if (!options.machine)
    return;
  // A detected or corrected machine is in no file that a flag names.
  llvm::raw_string_ostream os(text);
  cost::printMachine(*options.machine, os);
  for (const HostSlots &host : placement.hosts)
    addText(llvm::formatv("{0}:{1}", host.node, host.slots));
  for (const auto &calibration : options.machine->calibrations)
    addText(digestOf(calibration->text));
}

void CacheKey::add(const codegen::BuildOptions &build) {
  addText(digestOfFile("/proc/self/exe"));
  llvm::Expected<std::vector<std::string>> files = codegen::buildInputs(build);
  if (!files)
    throw Error(llvm::toString(files.takeError()));
  for (const std::string &file : *files)
    addText(digestOfFile(file));
  codegen::LinkedLibraries libraries(build);
  addText(libraries.identity());
  addText(llvm::Twine(libraries.cudnnVersion()));
  addText(build.cpuArch);
  addText(llvm::join(build.archs, ","));
  if (build.cpuArch == "native")
    for (const auto &[feature, isPresent] : llvm::sys::getHostCPUFeatures())
      addText(isPresent ? feature : "");
}

void CacheKey::addUser() { addText(llvm::Twine(geteuid())); }

std::string CacheKey::str() const { return digestOf(text); }

bool ProgramCache::has(const CacheKey &key) const {
  fs::path entry = directory / key.str();
  std::error_code ignored;
  fs::last_write_time(entry, fs::file_time_type::clock::now(), ignored);
  return fileExists(entry / "train") &&
         fileExists(entry / "train.src/weights.safetensors");
}

void ProgramCache::add(const CacheKey &key, Build build) const {
  std::string entry = directory / key.str();
  llvm::SmallString<8> suffix;
  llvm::sys::fs::createUniquePath(".%%%%%%", suffix, /*MakeAbsolute=*/false);
  std::string draft = entry + suffix.c_str();
  makePrivateFolder(draft);
  std::error_code error;
  auto cleanup = llvm::make_scope_exit([&] { fs::remove_all(draft, error); });
  build(draft + "/train");
  if (fileExists(entry) && !has(key))
    fs::remove_all(entry);
  // This fails harmlessly if another run has built the same program meanwhile.
  fs::rename(draft, entry, error);
  if (!has(key))
    throw Error("cannot write '" + entry + "': " + error.message());
  evict();
}

bool ProgramCache::provide(const CacheKey &key, Build build) const {
  // Without the lock, the processes only repeat the work.
  const std::string lockPath = directory / (key.str() + ".lock");
  int lock = -1;
  if (!llvm::sys::fs::openFileForWrite(lockPath, lock))
    std::ignore = llvm::sys::fs::lockFile(lock);
  auto unlock = llvm::make_scope_exit([&] {
    unlink(lockPath.c_str());
    close(lock);
  });
  if (has(key))
    return false;
  add(key, build);
  return true;
}

void ProgramCache::install(const CacheKey &key,
                           const std::string &program) const {
  makeFolder(fs::path(program).parent_path());
  fs::path entry = directory / key.str();
  fs::remove(program);
  fs::remove_all(program + ".src");
  fs::copy(entry / "train", program);
  fs::copy(entry / "train.src", program + ".src",
           fs::copy_options::recursive | fs::copy_options::copy_symlinks);
}

bool ProgramCache::isChecked(const CacheKey &key,
                             const std::string &gpuKinds) const {
  return fileExists(directory / key.str() / ("checked-" + digestOf(gpuKinds)));
}

void ProgramCache::markChecked(const CacheKey &key,
                               const std::string &gpuKinds) const {
  // Without the mark, the next run only checks again.
  std::ofstream(directory / key.str() / ("checked-" + digestOf(gpuKinds)))
      << gpuKinds;
}

/// Also true for the draft of an entry.
static bool isEntry(const fs::path &path) {
  return llvm::Regex("^[0-9a-f]{32}(\\.[0-9a-f]{6})?$")
             .match(path.filename().string()) &&
         isFolder(path / "train.src");
}

void ProgramCache::closeEntries() const {
  std::error_code ignored;
  for (const fs::path &path : fs::directory_iterator(directory, ignored))
    if (isEntry(path) && !fs::is_symlink(path, ignored))
      closeToOthers(path);
}

void ProgramCache::evict() const {
  constexpr size_t kKept = 8;
  // Younger entries may be in use by another run.
  auto old = fs::file_time_type::clock::now() - std::chrono::hours(24);
  std::error_code ignored;
  std::vector<std::pair<fs::file_time_type, fs::path>> entries;
  for (const fs::directory_entry &entry : fs::directory_iterator(directory))
    if (isEntry(entry.path()))
      entries.emplace_back(entry.last_write_time(ignored), entry.path());
  llvm::sort(entries, std::greater<>());
  for (size_t i = kKept; i < entries.size(); ++i)
    if (entries[i].first < old)
      fs::remove_all(entries[i].second, ignored);
}

} // namespace partita::launch
