//===- FileNames.h - What the names of data files say -----------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_DATA_FILENAMES_H
#define PARTITA_RUNTIME_DATA_FILENAMES_H

#include <set>
#include <string>
#include <vector>

namespace partita {

using NameList = std::vector<std::string>;

/// These tables have all that the readers look at in a folder of data. The
/// launcher compares nothing else with a host's data, so a new format belongs
/// here.
inline constexpr std::initializer_list<const char *>
    kArraySuffixes = {".npy", ".npz", ".safetensors", ".bin"},
    kImageSuffixes = {".jpg", ".jpeg", ".jpe", ".jfif", ".png"},
    kOtherPictureSuffixes = {".avif", ".bmp", ".gif",  ".heic", ".heif",
                             ".jp2",  ".jxl", ".pbm",  ".pgm",  ".pnm",
                             ".ppm",  ".tif", ".tiff", ".webp"};
inline constexpr char kTokenizedFile[] = "tokenized.json",
                      kClassesFile[] = "classes.json",
                      kChatFile[] = "chat.json",
                      kMaskingFile[] = "masking.json";
inline constexpr std::initializer_list<const char *> kDescriptionFiles = {
    kTokenizedFile, kClassesFile, kChatFile, kMaskingFile};

/// Archivers and file systems make entries of these names.
inline constexpr std::initializer_list<const char *> kUnlistedNames = {
    "__MACOSX", "__pycache__", "lost+found", "@eaDir"};

/// The entries of a directory in byte order, without hidden ones and those of
/// archivers and file systems. Links are followed.
struct FolderListing {
  explicit FolderListing(const std::string &path);

  NameList files, folders;
};

std::string lowerCase(std::string text);

/// In lower case, with its dot.
std::string suffixOf(const std::string &path);

/// Whether a file's name is that of a JPEG or PNG file.
bool isImageName(const std::string &file);

/// Whether a file's name is that of a picture in another format.
bool isOtherPictureName(const std::string &file);

/// Throws `Error` if one of the `files` of `folder` is a picture in another
/// format, unless a JPEG or PNG file of the same stem stands for it.
void refuseOtherPictures(const std::string &folder, const NameList &files);

/// The runs of letters, in lower case, and of digits, without leading zeros.
NameList wordsOfName(const std::string &name);

bool isNumeral(const std::string &word);
bool isOneOf(const std::string &word,
             std::initializer_list<const char *> words);

/// Compares words with numerals by value, so that 9 precedes 10.
bool precedesNaturally(const NameList &a, const NameList &b);

/// Whether a word names a subset of a data set: "train", "val", "test"...
bool isSubsetName(const std::string &word);

/// The subset of `path` to read, for --eval-data if `isHeldOut`. "" stands for
/// files that name none. Throws `Error` if none suits.
std::string chooseSubset(const std::set<std::string> &subsets, bool isHeldOut,
                         const std::string &path);

/// "'a', 'b', 'c'", shortened if there are many.
std::string quoteNames(const NameList &names);

} // namespace partita

#endif // PARTITA_RUNTIME_DATA_FILENAMES_H
