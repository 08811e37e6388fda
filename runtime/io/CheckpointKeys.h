//===- CheckpointKeys.h - Names in the Hub's checkpoints --------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// transformers renames and stacks some tensors as it loads a checkpoint, and
// `partita-torch export` records how. Nothing here throws, so that the compiler
// can use it too.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_IO_CHECKPOINTKEYS_H
#define PARTITA_RUNTIME_IO_CHECKPOINTKEYS_H

#include <cstdint>
#include <map>
#include <set>
#include <string>
#include <string_view>
#include <vector>

namespace partita {

/// The entry in the metadata of a program's own weights that has the JSON.
inline constexpr char kCheckpointKeysKey[] = "checkpoint_keys";

struct CheckpointKeys {
  /// Text that is empty or malformed renames nothing.
  static CheckpointKeys parse(std::string_view json);

  /// Returns `name` and the other keys under which a checkpoint may hold it.
  std::vector<std::string> spellingsOf(const std::string &name) const;
  /// Returns the key that an entry of `stacked` has for one expert.
  static std::string keyOfExpert(std::string part, std::int64_t expert);

  /// The keys of a checkpoint without a head lack this, such as "transformer.".
  std::string backbonePrefix;
  /// The other keys of a parameter, by its name.
  std::map<std::string, std::vector<std::string>> renamed;
  /// For a stack of experts, the matrices whose rows form one expert. Their
  /// keys have "*" in place of the expert's number.
  std::map<std::string, std::vector<std::string>> stacked;
  /// PEFT takes the [in, out] matrices of these stacks for [out, in], so its A
  /// is the transpose of B, and its B that of A.
  std::set<std::string> transposedForPeft;
};

} // namespace partita

#endif // PARTITA_RUNTIME_IO_CHECKPOINTKEYS_H
