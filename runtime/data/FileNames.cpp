//===- FileNames.cpp - What the names of data files say -------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "data/FileNames.h"

#include "partita/types.h"

#include <algorithm>
#include <filesystem>

using namespace partita;

/// The preferred first.
static const auto kTrainingSubsets = {"train", "training"};
static const auto kHeldOutSubsets = {"val",  "valid", "validation", "dev",
                                     "eval", "test",  "testing"};

FolderListing::FolderListing(const std::string &path) {
  std::error_code error, ignored;
  for (std::filesystem::directory_iterator entry(path, error), end;
       !error && entry != end; entry.increment(error)) {
    std::string name = entry->path().filename();
    if (name[0] != '.' && !isOneOf(name, kUnlistedNames))
      (entry->is_directory(ignored) ? folders : files).push_back(name);
  }
  if (error)
    throw Error("cannot list '" + path + "': " + error.message());
  std::sort(files.begin(), files.end());
  std::sort(folders.begin(), folders.end());
}

std::string partita::lowerCase(std::string text) {
  for (char &c : text)
    c = char(std::tolower(static_cast<unsigned char>(c)));
  return text;
}

std::string partita::suffixOf(const std::string &path) {
  return lowerCase(std::filesystem::path(path).extension());
}

bool partita::isImageName(const std::string &file) {
  return isOneOf(suffixOf(file), kImageSuffixes);
}

bool partita::isOtherPictureName(const std::string &file) {
  return isOneOf(suffixOf(file), kOtherPictureSuffixes);
}

void partita::refuseOtherPictures(const std::string &folder,
                                  const NameList &files) {
  if (std::none_of(files.begin(), files.end(), isOtherPictureName))
    return;
  auto stemOf = [](const std::string &file) {
    return file.substr(0, file.rfind('.'));
  };
  std::set<std::string> converted;
  for (const std::string &file : files)
    if (isImageName(file))
      converted.insert(stemOf(file));
  for (const std::string &file : files)
    if (isOtherPictureName(file) && converted.count(stemOf(file)) == 0)
      throw Error("cannot decode '" +
                  (std::filesystem::path(folder) / file).string() +
                  "', which is neither JPEG nor PNG; convert such pictures, as "
                  "ImageMagick's mogrify -format png does, read them in a "
                  "Dataset, with "
                  "--data FILE.py:NAME, or move them away");
}

NameList partita::wordsOfName(const std::string &name) {
  enum Kind { separator, digit, letter } before = separator;
  NameList words;
  for (unsigned char c : lowerCase(name)) {
    Kind kind = std::isdigit(c)              ? digit
                : std::isalpha(c) || c > 127 ? letter
                                             : separator;
    if (kind != separator) {
      if (kind != before)
        words.emplace_back();
      if (words.back() == "0")
        words.back().clear();
      words.back() += char(c);
    }
    before = kind;
  }
  return words;
}

bool partita::isNumeral(const std::string &word) {
  return word[0] >= '0' && word[0] <= '9';
}

bool partita::isOneOf(const std::string &word,
                      std::initializer_list<const char *> words) {
  return std::find(words.begin(), words.end(), word) != words.end();
}

bool partita::precedesNaturally(const NameList &a, const NameList &b) {
  return std::lexicographical_compare(
      a.begin(), a.end(), b.begin(), b.end(),
      [](const std::string &x, const std::string &y) {
        if (isNumeral(x) && isNumeral(y) && x.size() != y.size())
          return x.size() < y.size();
        return x < y;
      });
}

bool partita::isSubsetName(const std::string &word) {
  return isOneOf(word, kTrainingSubsets) || isOneOf(word, kHeldOutSubsets);
}

std::string partita::chooseSubset(const std::set<std::string> &subsets,
                                  bool isHeldOut, const std::string &path) {
  for (const char *name : isHeldOut ? kHeldOutSubsets : kTrainingSubsets)
    if (subsets.count(name))
      return name;
  if (subsets.empty() || subsets.count(""))
    return "";
  if (subsets.size() == 1)
    return *subsets.begin();
  throw Error("'" + path + "' has the subsets " +
              quoteNames({subsets.begin(), subsets.end()}) +
              "; name a file or directory that has only one");
}

std::string partita::quoteNames(const NameList &names) {
  constexpr std::size_t kShown = 8;
  std::string text;
  for (std::size_t i = 0; i < std::min(names.size(), kShown); ++i)
    text += (i ? ", '" : "'") + names[i] + "'";
  if (names.size() > kShown)
    text += " and " + std::to_string(names.size() - kShown) + " more";
  return text;
}
