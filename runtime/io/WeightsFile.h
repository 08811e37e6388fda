//===- WeightsFile.h - A model's variables in a file ------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_IO_WEIGHTSFILE_H
#define PARTITA_RUNTIME_IO_WEIGHTSFILE_H

#include "io/FourBitWeight.h"
#include "io/PeftReader.h"
#include "io/StoredVariables.h"

#include <deque>
#include <set>

namespace partita {

class WeightsFile;

/// The value of a variable as a file has it.
struct StoredValue {
  ArrayView array;
  /// Keeps the array mapped. It is null for a variable's fill value.
  std::shared_ptr<const WeightsFile> file;

  /// Reads the array as `type` and hands it to `take` piece by piece, so that
  /// little of it is in memory at a time.
  void
  stream(DType type,
         const std::function<void(const std::byte *, std::size_t)> &take) const;
  /// Identifies the elements, as f32 if `isFloat` and else as i64.
  std::string digest(bool isFloat) const;
};

/// Says which variables a process needs. An empty function stands for all.
using VariableFilter = std::function<bool(const Variable &)>;

/// What a checkpoint of the Hub needs besides its files.
struct HubLayout {
  CheckpointKeys keys;
  /// The folder of a PEFT adapter whose tensors are added, or "".
  std::string adapter;
};

/// Safetensors files as the values of a program's variables. It knows the other
/// names and forms under which a file may hold a variable.
class WeightsFile : public std::enable_shared_from_this<WeightsFile> {
public:
  /// `path` is a safetensors file, or the JSON index of a model in shards.
  /// Throws `Error` if it cannot be read, or if it has different values for the
  /// names of a tied tensor. Shards without a variable that it `needs` are not
  /// opened, and need not exist. With an adapter, `path` may be empty.
  static std::shared_ptr<const WeightsFile>
  open(const Program &program, const std::string &path,
       const VariableFilter &needs = {}, const HubLayout &layout = {});

  std::optional<StoredValue> find(const Variable &variable) const;
  bool has(const std::string &name) const {
    return arrays.count(name) + links.count(name) > 0;
  }
  /// Returns the digest of a variable that the file leaves out because the
  /// model has it, or null.
  const std::string *omitted(const Variable &variable) const;
  /// Returns the names of the tensors that stand for no variable.
  std::vector<std::string> surplus() const;

  /// Returns an entry of the file's metadata, or "".
  std::string metadata(const std::string &key) const;
  /// Returns what the user should know about how the tensors are used.
  const std::vector<std::string> &notes() const { return adapter.notes; }

  const std::string &path() const { return name; }
  /// Lets go of the pages that have been read.
  void evict() const;

private:
  void readFile();
  void readIndex();
  /// Moves a tensor from `links` to `arrays`, if it is there.
  void follow(const std::string &as);
  /// Lets `array`, the tensor `key` of `file`, decode itself if it has 4 bits.
  void decodeIfQuantized(ArrayView &array, const Safetensors &file,
                         const std::string &key);
  std::optional<ArrayView> locate(const Program &program,
                                  const Variable &variable);
  std::optional<ArrayView> stackExperts(const Program &program,
                                        const Variable &variable);
  std::optional<ArrayView> mergeStatistics(const Variable &variable);
  /// Returns the tensor of a state dict name in any of its spellings, or null.
  const ArrayView *take(const std::string &wanted);

  std::string name;
  std::map<std::string, Safetensors> files;
  std::map<std::string, ArrayView> arrays, byVariable;
  /// The file and the key of each tensor that lies in a file not yet opened.
  std::map<std::string, std::pair<std::string, std::string>> links;
  std::map<std::string, std::string> digests;
  std::set<std::string> taken;
  CheckpointKeys keys;
  /// The arrays that no file has in this form point into these.
  PeftTensors adapter;
  std::deque<FourBitWeight> quantized;
  std::deque<std::vector<std::byte>> stacks;
  std::deque<std::vector<float>> merged;
};

} // namespace partita

#endif // PARTITA_RUNTIME_IO_WEIGHTSFILE_H
