//===- Preferences.cpp - The reference model's input of --loss dpo --------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "data/Preferences.h"

#include "text/PreferenceNames.h"

#include <cstring>

using namespace partita;

namespace {

class ReferenceSource final : public SampleSource {
public:
  ReferenceSource(std::shared_ptr<const std::vector<float>> table,
                  std::int64_t width)
      : table(std::move(table)), width(width) {}

  std::int64_t samples() const override {
    return std::int64_t(table->size()) / width;
  }
  void read(const std::vector<std::int64_t> &ids, const Tile &tile,
            std::byte *out) const override {
    std::size_t bytes = tile.size[1] * sizeof(float);
    for (std::int64_t id : ids) {
      std::memcpy(out, table->data() + id % samples() * width + tile.start[1],
                  bytes);
      out += bytes;
    }
  }

private:
  const std::shared_ptr<const std::vector<float>> table;
  const std::int64_t width;
};

} // namespace

const Input *partita::referenceInputOf(const Program &program) {
  for (const Input &input : program.inputs)
    if (input.isLabel && input.tensor.name == dpo::kReference)
      return &input;
  return nullptr;
}

void partita::addReference(const Program &program, DataSet &data,
                           std::shared_ptr<std::vector<float>> table) {
  const Input *input = referenceInputOf(program);
  if (!input)
    return;
  std::int64_t width = input->tensor.dims[1];
  data.reference =
      table ? std::move(table)
            : std::make_shared<std::vector<float>>(data.samples * width);
  data.sources[input - program.inputs.data()] =
      std::make_unique<ReferenceSource>(data.reference, width);
}
