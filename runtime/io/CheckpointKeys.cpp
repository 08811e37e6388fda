//===- CheckpointKeys.cpp - Names in the Hub's checkpoints ----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "io/CheckpointKeys.h"

#include "io/Json.h"

#include <nlohmann/json.hpp>

using namespace partita;

static std::map<std::string, std::vector<std::string>>
listsOf(const Json &object) {
  std::map<std::string, std::vector<std::string>> lists;
  for (const auto &entry : object.items())
    for (const Json &key : entry.value())
      lists[entry.key()].push_back(stringOrEmpty(key));
  return lists;
}

CheckpointKeys CheckpointKeys::parse(std::string_view json) {
  Json keys;
  if (parseJson(json, keys))
    return {};
  std::set<std::string> transposed;
  for (const Json &name : memberOf(keys, "transposed_for_peft"))
    transposed.insert(stringOrEmpty(name));
  return {stringOrEmpty(memberOf(keys, "backbone_prefix")),
          listsOf(memberOf(keys, "renamed")),
          listsOf(memberOf(keys, "stacked")), transposed};
}

std::vector<std::string>
CheckpointKeys::spellingsOf(const std::string &name) const {
  std::vector<std::string> keys = {name};
  if (auto others = renamed.find(name); others != renamed.end())
    keys.insert(keys.end(), others->second.begin(), others->second.end());
  for (std::size_t i = 0, count = keys.size(); i < count; ++i)
    if (!backbonePrefix.empty() && keys[i].starts_with(backbonePrefix))
      keys.push_back(keys[i].substr(backbonePrefix.size()));
  return keys;
}

std::string CheckpointKeys::keyOfExpert(std::string part, std::int64_t expert) {
  if (std::size_t star = part.find('*'); star != std::string::npos)
    part.replace(star, 1, std::to_string(expert));
  return part;
}
