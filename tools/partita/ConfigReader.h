//===- ConfigReader.h - The syntax of config files --------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Reads keys and values without knowing any option; Config.h gives them
// meaning.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_PARTITA_CONFIGREADER_H
#define PARTITA_TOOLS_PARTITA_CONFIGREADER_H

#include "llvm/Support/Error.h"
#include <string>
#include <vector>

namespace partita::driver {

struct ConfigValue {
  std::string text;
  /// False if it is quoted. Only a plain value can be a boolean or null.
  bool isPlain = true;
  /// The key of the value, if it stands in a mapping.
  std::string key;
  /// "FILE:LINE:COLUMN"
  std::string place;
};

struct ConfigEntry {
  enum class Shape { scalar, list, mapping };

  std::string key, place;
  Shape shape = Shape::scalar;
  std::vector<ConfigValue> values;
};

/// Reads a YAML or JSON mapping from a file or a pipe.
llvm::Expected<std::vector<ConfigEntry>> readConfig(const std::string &path);

} // namespace partita::driver

#endif // PARTITA_TOOLS_PARTITA_CONFIGREADER_H
