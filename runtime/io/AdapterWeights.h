//===- AdapterWeights.h - A PEFT adapter for partita export -----*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The compiler includes this header, so it has no exceptions and no Program.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_IO_ADAPTERWEIGHTS_H
#define PARTITA_RUNTIME_IO_ADAPTERWEIGHTS_H

#include "SafetensorsFormat.h"

#include <list>

namespace partita {

struct PretrainedTensor {
  std::string name;
  std::vector<std::int64_t> shape;
  std::vector<std::string> tiedNames;
};

bool isAdapterFolder(const std::string &path);

/// Adds the adapter in `folder` to `weights`, in the form of --save. The
/// tensors point into `owned`. `keys` is the JSON of CheckpointKeys. Returns
/// what is wrong, or "".
std::string addAdapter(const std::string &folder,
                       const std::vector<PretrainedTensor> &model,
                       std::string_view keys, safetensors::Contents &weights,
                       std::list<std::string> &owned) noexcept;

} // namespace partita

#endif // PARTITA_RUNTIME_IO_ADAPTERWEIGHTS_H
