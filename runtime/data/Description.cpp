//===- Description.cpp - What a data folder says about its samples --------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "data/Description.h"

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

void partita::readDescription(const DataRequest &request,
                              const std::string &arrayFile, DataSet &data) {
  // A file of the same name may be the user's raw data, of any size.
  JsonLimits limits;
  limits.bytes = 4 << 20;
  auto read = [&](const char *key, const char *file, bool fits(const Json &)) {
    std::string path = std::filesystem::path(arrayFile).replace_filename(file);
    if (!fileExists(path))
      path = joinPath(request.path(), file);
    if (!fileExists(path))
      return;
    Json json;
    if (parseJson(MappedFile(path).text(), json, limits) || !fits(json))
      data.notes.push_back("'" + path +
                           "' is not read, since it is not in the form that "
                           "partita-torch tokenize writes");
    else if (!json.empty())
      data.description[key] = dumpJson(json);
  };
  read(kClassesNote, "classes.json", isListOfNames);
  read(kChatNote, "chat.json", describesChats);
}
