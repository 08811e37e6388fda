//===- TrainedSettings.cpp - What the data adds to a result ---------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/Export/TrainedSettings.h"
#include "dialects/NN/Export/TrainedImages.h"
#include "dialects/NN/Import/Restoration/TorchMetadata.h"
#include "runtime/io/TrainingNotes.h"
#include "llvm/ADT/StringExtras.h"
#include <nlohmann/json.hpp>

using namespace llvm;

namespace partita::nn::importer {
namespace {

using Files = std::map<std::string, std::string>;

/// Returns null for text that is missing or malformed.
Json jsonOrNull(StringRef text) {
  Json json;
  return parseJson(text, json) ? Json() : json;
}

Json noteOf(const TrainedModel &model, const char *key) {
  return jsonOrNull(model.weights->metadata[key]);
}

Json readJson(const HubSource &source, StringRef file) {
  auto buffer = MemoryBuffer::getFile(source.folder + "/" + file);
  return buffer ? jsonOrNull((*buffer)->getBuffer()) : Json();
}

std::string textOf(const Json &json) { return dumpJson(json, 2) + "\n"; }

/// `settings` may have one number or a list. llvm::is_contained would look for
/// a key.
bool stopsAt(const Json &settings, const Json &id) {
  return llvm::count(memberOf(settings, "eos_token_id"), id) > 0;
}

/// Adds the stop tokens that `settings` lacks in front of its own.
void addStopTokens(Json &settings, const Json &chat) {
  // Iterating over a single number yields that number.
  const Json &own = memberOf(settings, "eos_token_id");
  Json ids = Json::array();
  for (const Json &id : memberOf(chat, "stop_token_ids"))
    if (!stopsAt(settings, id))
      ids.push_back(id);
  if (ids.empty())
    return;
  for (const Json &id : own)
    ids.push_back(id);
  settings["eos_token_id"] = ids;
}

/// Returns the settings that `generate` would use with the source.
Json generationConfigOf(const HubSource &source) {
  Json settings = readJson(source, "generation_config.json");
  if (settings.is_object())
    return settings;
  settings = Json::object();
  Json config = jsonOrNull(source.config);
  for (const Json *part :
       {&memberOf(config, "text_config"), &std::as_const(config)})
    for (const char *key : {"bos_token_id", "eos_token_id", "pad_token_id",
                            "decoder_start_token_id"})
      if (const Json &id = memberOf(*part, key); !id.is_null())
        settings[key] = id;
  return settings;
}

void addTemplates(Files &files, const Json &templates) {
  if (templates.is_string())
    files["chat_template.jinja"] = stringOrEmpty(templates);
  if (!templates.is_object())
    return;
  for (const auto &each : templates.items())
    if (each.key() == "default")
      files["chat_template.jinja"] = stringOrEmpty(each.value());
    else if (!StringRef(each.key()).contains('/'))
      files["additional_chat_templates/" + each.key() + ".jinja"] =
          stringOrEmpty(each.value());
}

void addChatFiles(Files &files, const Json &chat, const HubSource &source) {
  const Json &templates = memberOf(chat, "chat_template");
  addTemplates(files, templates);
  // Processors of earlier releases read the template from this file.
  if (auto jinja = files.find("chat_template.jinja");
      jinja != files.end() && !readJson(source, "chat_template.json").is_null())
    files["chat_template.json"] = textOf({{"chat_template", jinja->second}});

  Json generation = generationConfigOf(source);
  const Json &ids = memberOf(chat, "stop_token_ids"),
             &tokens = memberOf(chat, "stop_tokens");
  // llama.cpp stops at the tokenizer's eos token, which therefore becomes the
  // end of a turn, unless the template would then render other text.
  bool replacesEos = !ids.empty() && !tokens.empty() &&
                     !stopsAt(generation, ids.front()) &&
                     !StringRef(dumpJson(templates)).contains("eos_token");
  addStopTokens(generation, chat);
  files["generation_config.json"] = textOf(generation);
  for (const char *name : {"tokenizer_config.json", "special_tokens_map.json"})
    if (Json settings = readJson(source, name); settings.is_object()) {
      // Older checkpoints have their template in here.
      settings.erase("chat_template");
      if (replacesEos)
        settings["eos_token"] = tokens.front();
      files[name] = textOf(settings);
    }
}

/// At the source's size, a model that was tuned at another one may be useless.
void addImageProcessor(Files &files, const TrainedModel &model,
                       const HubSource &source) {
  // timm has these settings in its config.json.
  if (jsonOrNull(source.config).contains("architecture"))
    return;
  constexpr char kName[] = "preprocessor_config.json";
  Json changes = jsonOrNull(source.imageProcessor),
       settings = readJson(source, kName);
  bool isResized =
      changes.is_object() && !changes.empty() && settings.is_object();
  if (isResized)
    settings.update(changes);
  if (adaptImageProcessor(settings, model) || isResized)
    files[kName] = textOf(settings);
}

void nameClasses(Json &config, const Json &classes) {
  if (config.contains("architecture")) {
    if (memberOf(config, "num_classes") == classes.size()) {
      config["label_names"] = classes;
      config.erase("label_descriptions");
    }
    return;
  }
  // transformers leaves out the names of two classes while they are its own.
  size_t count = memberOf(config, "id2label").size();
  if (count == 0)
    count = 2;
  if (classes.size() > count)
    return;
  Json names = Json::object(), numbers = Json::object();
  for (size_t i = 0; i < count; ++i) {
    std::string name =
        i < classes.size() ? stringOrEmpty(classes[i]) : "LABEL_" + utostr(i);
    names[utostr(i)] = name;
    numbers[name] = i;
  }
  config["id2label"] = names;
  config["label2id"] = numbers;
}

/// Returns null unless the model is a classifier whose data has named classes.
Json classesOf(const TrainedModel &model) {
  Json classes = noteOf(model, kClassesNote);
  StringRef task = metadataOf(model.file->getModel(), "partita.task");
  return classes.is_array() && task.ends_with("classification") ? classes
                                                                : Json();
}

} // namespace

void completeConfig(Json &config, const TrainedModel &model) {
  if (Json classes = classesOf(model); !classes.is_null())
    nameClasses(config, classes);
  if (config.contains("architecture"))
    adaptTimmConfig(config, model);
  addStopTokens(memberOf(config, "text_config").is_object() &&
                        !config.contains("eos_token_id")
                    ? config["text_config"]
                    : config,
                noteOf(model, kChatNote));
}

Files settingsFilesOf(const TrainedModel &model, const HubSource &source) {
  Files files;
  // An adapter has no config.json that could hold these.
  if (Json classes = classesOf(model); !classes.is_null())
    files["classes.json"] = textOf(classes);
  if (Json chat = noteOf(model, kChatNote); chat.is_object())
    addChatFiles(files, chat, source);
  addImageProcessor(files, model, source);
  return files;
}

} // namespace partita::nn::importer
