//===- AdapterWeights.cpp - A PEFT adapter for partita export -------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "io/AdapterWeights.h"

#include "io/PeftReader.h"

using namespace partita;

bool partita::isAdapterFolder(const std::string &path) {
  return fileExists(joinPath(path, kAdapterConfigFile));
}

std::string partita::addAdapter(const std::string &folder,
                                const std::vector<PretrainedTensor> &model,
                                std::string_view keys,
                                safetensors::Contents &weights,
                                std::list<std::string> &owned) noexcept try {
  Program pretrained;
  std::map<std::string, std::string> firstNames;
  for (const PretrainedTensor &tensor : model) {
    Variable &variable = pretrained.variables.emplace_back();
    variable.tensor.name = tensor.name;
    variable.tensor.dims = tensor.shape;
    for (const std::string &tied : tensor.tiedNames)
      if (tied != tensor.name)
        firstNames[variable.tiedNames.emplace_back(tied)] = tensor.name;
  }
  PeftTensors adapter =
      readPeftAdapterAsSaved(pretrained, folder, CheckpointKeys::parse(keys));
  for (const auto &[key, array] : adapter.arrays) {
    if (!isFloating(array.type))
      continue;
    std::int64_t count = elementsOf(array.dims);
    std::string &bytes = owned.emplace_back(count * sizeof(float), '\0');
    array.read(0, count, DType::f32,
               reinterpret_cast<std::byte *>(bytes.data()));
    const std::string &name = firstNames.count(key) > 0 ? firstNames[key] : key;
    weights.tensors[name] = {name, "F32", array.dims, bytes};
  }
  weights.metadata = adapter.file->metadata();
  return "";
} catch (const std::exception &error) {
  return error.what();
}
