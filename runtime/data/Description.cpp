//===- Description.cpp - What a data folder says about its samples --------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "data/Description.h"

#include "data/FileNames.h"
#include "io/File.h"
#include "io/Json.h"
#include "io/TrainingNotes.h"

#include <nlohmann/json.hpp>

#include <algorithm>
#include <filesystem>

using namespace partita;

static bool isListOfNames(const Json &json) {
  return json.is_array() &&
         std::all_of(json.begin(), json.end(),
                     [](const Json &name) { return name.is_string(); });
}

static bool describesChats(const Json &json) {
  return !memberOf(json, "chat_template").is_null();
}

/// Returns the path of `file` beside the arrays or else in the data's
/// directory, or "".
static std::string findBeside(const DataRequest &request,
                              const std::string &arrayFile, const char *file) {
  std::string path = std::filesystem::path(arrayFile).replace_filename(file);
  if (!fileExists(path))
    path = joinPath(request.path(), file);
  return fileExists(path) ? path : "";
}

static bool readSmallJson(const std::string &path, Json &json) {
  // A file of the same name may be the user's raw data, of any size.
  JsonLimits limits;
  limits.bytes = 4 << 20;
  return !parseJson(MappedFile(path).text(), json, limits);
}

void partita::checkTokenizer(const DataRequest &request,
                             const std::string &arrayFile) {
  std::string path = findBeside(request, arrayFile, kTokenizedFile);
  Json json;
  if (path.empty() || !readSmallJson(path, json))
    return;
  std::string found = stringOrEmpty(memberOf(json, "fingerprint"));
  for (const auto &[name, expected] : request.program.settings)
    if (name == "tokenizer" && !found.empty() && found != expected)
      throw Error("'" + request.path() + "' was made with the tokenizer of '" +
                  stringOrEmpty(memberOf(json, "model")) +
                  "', whose vocabulary is not this model's; run partita-torch "
                  "tokenize with the model that was exported, or remove '" +
                  path + "' to train on these tokens all the same");
}

void partita::readDescription(const DataRequest &request,
                              const std::string &arrayFile, DataSet &data) {
  auto read = [&](const char *key, const char *file, bool fits(const Json &)) {
    std::string path = findBeside(request, arrayFile, file);
    if (path.empty())
      return;
    Json json;
    if (readSmallJson(path, json) && fits(json)) {
      if (!json.empty())
        data.description[key] = dumpJson(json);
    } else if (std::filesystem::exists(
                   std::filesystem::path(path).replace_filename(
                       kTokenizedFile))) {
      // In any other folder, the file may be the user's own.
      throw Error("'" + path +
                  "' is damaged, and the trained model needs its settings; run "
                  "partita-torch tokenize again, or remove the file");
    }
  };
  read(kClassesNote, kClassesFile, isListOfNames);
  read(kChatNote, kChatFile, describesChats);
}
