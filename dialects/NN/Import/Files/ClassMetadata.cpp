//===- ClassMetadata.cpp - The names of a file's classes ------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/Import/Files/ClassMetadata.h"

#include "dialects/NN/IR/NNOps.h"
#include "dialects/NN/Import/Files/HubSource.h"
#include "runtime/io/Json.h"
#include "runtime/io/TrainingNotes.h"
#include "llvm/ADT/StringExtras.h"
#include <nlohmann/json.hpp>

using namespace llvm;

namespace partita::nn::importer {
namespace {

/// Respells Python's strings and integer keys as JSON has them.
std::string jsonOfPython(StringRef text) {
  std::string json;
  char open = 0;
  while (!text.empty()) {
    size_t digits = open ? 0 : text.take_while(isDigit).size();
    StringRef token =
        text.take_front(std::max<size_t>(digits, text[0] == '\\' ? 2 : 1));
    text = text.drop_front(token.size());
    if (digits > 0 && text.ltrim().starts_with(":")) {
      json += '"' + token.str() + '"';
    } else if (open ? token[0] == open : token == "'" || token == "\"") {
      open = open ? '\0' : token[0];
      json += '"';
    } else {
      json += token == "\""    ? "\\\""
              : token == "\\'" ? "'"
              : token == "\\x" ? "\\u00"
                               : token;
    }
  }
  return json;
}

/// The names of the classes, and the form in which a text has them.
struct ClassList {
  enum class Form { list, byNumber, byPythonNumber, byName, lines, commas };

  /// The result has no names if the text is no such list.
  static ClassList parse(StringRef text);
  static ClassList of(const Json &json);
  std::string str() const;

  std::vector<std::string> names;
  Form form = Form::list;
};

ClassList ClassList::of(const Json &json) {
  if (!json.is_structured())
    return {};
  ClassList list{std::vector<std::string>(json.size())};
  std::vector<bool> isNamed(json.size());
  for (const auto &[key, value] : json.items()) {
    std::string number = key, name = value.is_string() ? stringOrEmpty(value)
                                                       : dumpJson(value);
    if (json.is_object())
      list.form = value.is_string() ? Form::byNumber : Form::byName;
    if (list.form == Form::byName)
      std::swap(number, name);
    size_t index = 0;
    if (value.is_structured() || !to_integer(number, index, 10) ||
        index >= json.size() || isNamed[index])
      return {};
    isNamed[index] = true;
    list.names[index] = name;
  }
  return list;
}

ClassList ClassList::parse(StringRef text) {
  text = text.trim();
  ClassList list;
  if (text.starts_with("[") || text.starts_with("{")) {
    if (Json json; !parseJson(text, json))
      return of(json);
    if (Json json; !parseJson(jsonOfPython(text), json))
      list = of(json);
    if (list.form == Form::byNumber)
      list.form = Form::byPythonNumber;
  } else if (text.find_first_of(",\n") != StringRef::npos) {
    list.form = text.contains('\n') ? Form::lines : Form::commas;
    for (StringRef name : split(text, list.form == Form::lines ? "\n" : ","))
      list.names.push_back(name.trim().str());
  }
  return list;
}

std::string ClassList::str() const {
  if (form == Form::lines || form == Form::commas) {
    StringRef separator = form == Form::lines ? "\n" : ",";
    bool isPlain = none_of(names, [&](StringRef name) {
      return name.contains(separator) || !isUtf8(name);
    });
    return isPlain ? join(names, separator) : dumpJson(names);
  }
  if (form == Form::list)
    return dumpJson(names);
  std::vector<std::string> entries;
  for (auto [i, name] : enumerate(names)) {
    std::string number =
        form == Form::byNumber ? dumpJson(utostr(i)) : utostr(i);
    entries.push_back(form == Form::byName ? dumpJson(name) + ": " + number
                                           : number + ": " + dumpJson(name));
  }
  return "{" + join(entries, ", ") + "}";
}

ClassList classesIn(const onnx::StringStringEntryProto &entry) {
  static constexpr StringRef kKeys[] = {
      "names",        "id2label",     "label2id",    "labels",
      "label_names",  "classes",      "class_names", "class_labels",
      "class_to_idx", "idx_to_class", "categories",  "label_list",
      "label_map",    "character"};
  return is_contained(kKeys, StringRef(entry.key()).lower())
             ? ClassList::parse(entry.value())
             : ClassList();
}

/// True if the names only repeat the numbers, as "0" and "LABEL_0" do.
bool onlyCount(ArrayRef<std::string> names) {
  return all_of(enumerate(names), [](const auto &each) {
    return each.value() == utostr(each.index()) ||
           each.value() == "LABEL_" + utostr(each.index());
  });
}

std::vector<std::string> classNamesOf(const ModelFile &file) {
  for (const auto &entry : file.getModel().metadata_props())
    if (ClassList list = classesIn(entry); !list.names.empty())
      return list.names;
  std::optional<HubSource> source = HubSource::of(file);
  if (Json config;
      source && source->fresh.empty() && !parseJson(source->config, config))
    return ClassList::of(memberOf(config, config.contains("id2label")
                                              ? "id2label"
                                              : "label_names"))
        .names;
  return {};
}

} // namespace

void recordClassNames(const ModelFile &file, mlir::ModuleOp module) {
  if (std::vector<std::string> names = classNamesOf(file); !onlyCount(names))
    addSetting(module, kClassNamesSetting, dumpJson(names));
}

bool setClassNames(onnx::ModelProto &model, ArrayRef<std::string> names) {
  bool hasList = false;
  for (auto &entry : *model.mutable_metadata_props()) {
    ClassList list = classesIn(entry);
    if (!list.names.empty() || entry.key() == "id2label") {
      hasList = true;
      if (!equal(list.names, names))
        entry.set_value(ClassList{names.vec(), list.form}.str());
    }
  }
  if (hasList || onlyCount(names))
    return hasList;
  onnx::StringStringEntryProto &entry = *model.add_metadata_props();
  entry.set_key("id2label");
  entry.set_value(ClassList{names.vec(), ClassList::Form::byNumber}.str());
  return false;
}

void adoptClassNames(onnx::ModelProto &model, StringRef note) {
  if (ClassList list = ClassList::parse(note); !onlyCount(list.names))
    setClassNames(model, list.names);
}

} // namespace partita::nn::importer
