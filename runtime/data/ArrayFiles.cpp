//===- ArrayFiles.cpp - Which files hold which array ----------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "data/ArrayFiles.h"

#include "decode/NpzFile.h"
#include "io/Safetensors.h"

#include <algorithm>
#include <filesystem>

using namespace partita;

namespace {

/// Each takes one of the 65,530 mappings that Linux allows a process.
constexpr std::size_t kMostArrayFiles = 20000;
constexpr std::size_t kDeepestArrayFolder = 2;

bool isArraySuffix(const std::string &suffix) {
  return isOneOf(suffix, kArraySuffixes);
}

bool isShardWord(const std::string &word) {
  return isNumeral(word) || isSubsetName(word) ||
         isOneOf(word,
                 {"batch", "chunk", "of", "part", "rank", "shard", "split"});
}

/// The words of `text` around `name`, if they only tell a shard or a subset.
std::optional<NameList> wordsAround(const std::string &name,
                                    const std::string &text) {
  if (text == name || fileNameOf(text) == name)
    return NameList();
  NameList words = wordsOfName(text), own = wordsOfName(name);
  auto found = std::search(words.begin(), words.end(), own.begin(), own.end());
  if (own.empty() || found == words.end())
    return std::nullopt;
  words.erase(found, found + own.size());
  if (!std::all_of(words.begin(), words.end(), isShardWord))
    return std::nullopt;
  return words;
}

/// The name that fits `text` best, or "": "x2_0" is a shard of "x2", not of
/// "x".
std::string bestName(const NameList &names, const std::string &text) {
  std::string best;
  auto fit = [&](const std::string &name) {
    return std::tuple(fileNameOf(text) == name, name.size(),
                      fileNameOf(text).find(name) != std::string::npos);
  };
  for (const std::string &name : names)
    if (wordsAround(name, text) && fit(name) > fit(best))
      best = name;
  return best;
}

template <typename List, typename Test>
List keepIf(const List &list, Test test) {
  List kept;
  std::copy_if(list.begin(), list.end(), std::back_inserter(kept), test);
  return kept;
}

} // namespace

std::string ArrayFiles::FoundArray::subset() const {
  auto found = std::find_if(words.begin(), words.end(), isSubsetName);
  return found == words.end() ? "" : *found;
}

ArrayFiles::ArrayFiles(const DataRequest &request, NameList names,
                       const NameList &required, NameList &notes)
    : request(request), names(std::move(names)), notes(notes) {
  const std::string &path = request.path();
  for (const std::string &name : required)
    isPlain &= fileExists(joinPath(path, name + ".npy"));
  isPlain = isPlain && !hasOptionalArrayElsewhere();
  if (isFolder(path))
    addFolder({});
  else if (!fileExists(path))
    throw Error("'" + path +
                "' is not a folder or a file; see --help for the data that "
                "this program reads");
  else if (isArraySuffix(suffixOf(path)))
    addFile(path, {}, "");
  else
    throw Error("'" + path +
                "' has an unknown format, expected a directory or a .npy, "
                ".npz, .safetensors or .bin file");
  FoundArrays named;
  for (const FoundArray &entry : entries)
    if (!entry.name.empty() && !isPlain)
      named.push_back(&entry);
  subset = subsetOf(named);
  // An array with a known name may count by being there, as that of pairs does.
  for (const FoundArray &entry : entries)
    if (!entry.name.empty() && entry.subset() == subset)
      request.noteFile(entry.file);
}

/// True if an array that the program can do without is named by a directory or
/// by a file of another format, where it must not be overlooked.
bool ArrayFiles::hasOptionalArrayElsewhere() const {
  const std::string &path = request.path();
  if (!isFolder(path))
    return false;
  FolderListing listing(path);
  NameList stems = listing.folders;
  for (const std::string &file : listing.files)
    if (isArraySuffix(suffixOf(file)) && suffixOf(file) != ".npy")
      stems.push_back(std::filesystem::path(file).stem());
  return std::any_of(stems.begin(), stems.end(), [&](const std::string &stem) {
    std::string name = bestName(names, stem);
    return !name.empty() && !fileExists(joinPath(path, name + ".npy"));
  });
}

void ArrayFiles::addFolder(const NameList &folders) {
  std::string path = request.path();
  for (const std::string &folder : folders)
    path = joinPath(path, folder);
  FolderListing listing(path);
  for (const std::string &file : listing.files)
    if (isPlain ? suffixOf(file) == ".npy" : isArraySuffix(suffixOf(file)))
      addFile(joinPath(path, file), folders,
              std::filesystem::path(file).stem());
  if (isPlain || folders.size() == kDeepestArrayFolder)
    return;
  for (const std::string &folder : listing.folders) {
    NameList words = wordsOfName(folder), inner = folders;
    inner.push_back(folder);
    if (std::any_of(words.begin(), words.end(), isShardWord) ||
        isOneOf(folder, {"data", "shards"}) || !bestName(names, folder).empty())
      addFolder(inner);
  }
}

void ArrayFiles::addFile(const std::string &path, const NameList &folders,
                         const std::string &stem) {
  if (++fileCount > kMostArrayFiles && !isPlain)
    throw Error("'" + request.path() + "' has more than " +
                std::to_string(kMostArrayFiles) +
                " array files; join them into larger shards");
  auto addArray = [&](const std::string &member, std::size_t members,
                      std::function<ArrayShard(std::int64_t)> open) {
    NameList parts = folders;
    parts.insert(parts.end(), {stem, member});
    add({member.empty() ? path : path + ":" + member, path, std::move(open),
         int(folders.size())},
        parts, /*onlyLastNames=*/members > 1);
  };
  std::string suffix = suffixOf(path);
  if (suffix == ".npz") {
    auto file = std::make_shared<NpzFile>(path);
    NameList members = file->names();
    for (const std::string &member : members)
      addArray(member, members.size(), [=](std::int64_t checked) {
        return ArrayShard{{}, file->array(member, checked), file};
      });
  } else if (suffix == ".safetensors") {
    auto file = std::make_shared<Safetensors>(path);
    for (const auto &member : file->all())
      addArray(member.first, file->all().size(), [=](std::int64_t) {
        return ArrayShard{{}, member.second, file};
      });
  } else {
    addArray("", 1, [path, isRaw = suffix == ".bin"](std::int64_t) {
      if (isRaw)
        return openRawFile(path);
      auto file = std::make_shared<NpyFile>(path);
      return ArrayShard{{}, file->view(), file};
    });
  }
}

/// The last of `parts` that fits a name decides.
void ArrayFiles::add(FoundArray entry, const NameList &parts,
                     bool onlyLastNames) {
  for (auto part = parts.rbegin(); part != parts.rend(); ++part) {
    NameList words = wordsOfName(*part);
    if (entry.name.empty() && !part->empty() &&
        (!onlyLastNames || part == parts.rbegin())) {
      entry.name = bestName(names, *part);
      if (!entry.name.empty())
        words = *wordsAround(entry.name, *part);
    }
    entry.words.insert(entry.words.begin(), words.begin(), words.end());
  }
  entries.push_back(std::move(entry));
}

std::string ArrayFiles::subsetOf(const FoundArrays &among) const {
  std::set<std::string> subsets;
  for (const FoundArray *entry : among)
    subsets.insert(entry->subset());
  return chooseSubset(subsets, request.isHeldOut(), request.path());
}

bool ArrayFiles::has(const std::string &name) const {
  return std::any_of(
      entries.begin(), entries.end(),
      [&](const FoundArray &entry) { return entry.name == name; });
}

NameList ArrayFiles::unnamed() const {
  NameList locations;
  for (const FoundArray &entry : entries)
    if (entry.name.empty())
      locations.push_back(entry.location);
  return locations;
}

ArrayShard ArrayFiles::peek(const std::string &location) const {
  return std::find_if(entries.begin(), entries.end(),
                      [&](const FoundArray &entry) {
                        return entry.location == location;
                      })
      ->open(0);
}

/// Refuses to leave out numbered files with samples of the same shape, unless
/// several of them have as many as the files that are read, which then join
/// them.
void ArrayFiles::refuseHiddenShards(const FoundArrays &read,
                                    const FoundArrays &hidden) {
  FoundArrays numbered = keepIf(hidden, [](const FoundArray *entry) {
    return std::any_of(entry->words.begin(), entry->words.end(), isNumeral);
  });
  if (numbered.empty())
    return;
  const Dims dims = read[0]->open(0).view.dims;
  auto rowsOf = [&](const FoundArray *entry) -> std::int64_t {
    Dims own = entry->open(0).view.dims;
    return !own.empty() && own.size() == dims.size() &&
                   sampleDims(own) == sampleDims(dims)
               ? own[0]
               : 0;
  };
  FoundArrays shards = keepIf(numbered, rowsOf);
  std::int64_t surplus = 0;
  for (const FoundArray *entry : shards)
    surplus += rowsOf(entry);
  for (const FoundArray *entry : read)
    surplus -= rowsOf(entry);
  if (!shards.empty() && (shards.size() == 1 || surplus != 0))
    throw Error("'" + shards[0]->location + "' would not be read beside '" +
                read[0]->location +
                "'; if both are shards, give them names that differ only in a "
                "number, and else move one away");
}

ArrayShards ArrayFiles::open(const std::string &name) {
  std::string plainPath = joinPath(request.path(), name + ".npy");
  FoundArrays plain, others;
  for (const FoundArray &entry : entries)
    if (entry.name == name && entry.subset() == subset)
      (entry.location == plainPath ? plain : others).push_back(&entry);
  if (plain.empty())
    return openShards(others, subset);
  refuseHiddenShards(plain, others);
  return openShards(plain, subset);
}

ArrayShards
ArrayFiles::openUnnamed(const std::function<bool(const ArrayShard &)> &suits) {
  FoundArrays found;
  for (const FoundArray &entry : entries)
    if (entry.name.empty() && suits(entry.open(0)))
      found.push_back(&entry);
  return openShards(found, subsetOf(found));
}

/// Refuses files that are not all the shards of one array.
void ArrayFiles::checkNumbering(const FoundArrays &shards) {
  auto numbers = [](const FoundArray *entry) {
    return keepIf(entry->words, isNumeral);
  };
  auto pattern = [](const FoundArray *entry) {
    return keepIf(entry->words, std::not_fn(isNumeral));
  };
  for (std::size_t i = 1; i < shards.size(); ++i)
    if (const FoundArray *a = shards[i - 1], *b = shards[i];
        pattern(a) != pattern(b) || a->words.size() != b->words.size() ||
        a->words == b->words)
      throw Error("both '" + a->location + "' and '" + b->location +
                  "' could be meant; name one file, move one away or, if they "
                  "are shards, give them names that differ only in a number");
  const NameList &words = shards[0]->words;
  for (std::size_t i = 2; i < words.size(); ++i)
    if (std::string count = std::to_string(shards.size());
        isNumeral(words[i - 2]) && words[i - 1] == "of" &&
        isNumeral(words[i]) && precedesNaturally({count}, {words[i]}))
      throw Error("'" + shards[0]->location + "' is one of " + words[i] +
                  " shards, found only " + count);
  if (shards.size() > 1 && shards.size() == previous.size())
    for (std::size_t i = 0; i < shards.size(); ++i)
      if (numbers(shards[i]) != numbers(previous[i]))
        throw Error(
            "'" + shards[i]->location + "' would be paired with '" +
            previous[i]->location +
            "', expected shards with the same numbers; is one missing?");
  previous = shards;
}

ArrayShards ArrayFiles::openShards(FoundArrays shards,
                                   const std::string &chosenSubset) {
  shards = keepIf(shards, [&](const FoundArray *entry) {
    return entry->subset() == chosenSubset;
  });
  if (shards.empty())
    return {};
  // A directory's own files are listed before those below it, and hide them.
  auto isRead = [depth = shards[0]->depth](const FoundArray *entry) {
    return depth > 0 || entry->depth == 0;
  };
  FoundArrays hidden = keepIf(shards, std::not_fn(isRead));
  shards = keepIf(shards, isRead);
  refuseHiddenShards(shards, hidden);
  std::stable_sort(shards.begin(), shards.end(),
                   [](const FoundArray *a, const FoundArray *b) {
                     return precedesNaturally(a->words, b->words);
                   });
  checkNumbering(shards);
  if (shards.size() > 1)
    notes.push_back("reading " + std::to_string(shards.size()) + " shards, '" +
                    shards[0]->location + "' to '" + shards.back()->location +
                    "'");
  ArrayShards opened;
  std::int64_t unchecked = request.options.checkedBytes;
  for (const FoundArray *entry : shards) {
    request.noteFile(entry->file);
    opened.push_back(entry->open(unchecked));
    opened.back().name = entry->location;
    unchecked -= std::int64_t(opened.back().view.bytes);
  }
  return opened;
}
