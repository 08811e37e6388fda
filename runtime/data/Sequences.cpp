//===- Sequences.cpp - Rows of tokens as numbers --------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "data/Sequences.h"

#include "io/ArrayView.h"

using namespace partita;

std::vector<double> Sequences::read(std::int64_t id, std::int64_t begin,
                                    std::int64_t count) const {
  std::vector<std::byte> bytes(source ? count * sizeOf(type) : 0);
  if (!bytes.empty())
    source->read({id}, Tile{{0, begin}, {1, count}}, bytes.data());
  std::vector<double> values(source ? count : 0);
  ArrayView{type, {count}, bytes.data()}.read(
      0, values.size(), DType::f64,
      reinterpret_cast<std::byte *>(values.data()));
  return values;
}

Sequences partita::sequencesOf(const Program &program, const DataSet &data,
                               const std::string &name) {
  for (std::size_t i = 0; i < program.inputs.size(); ++i)
    if (program.inputs[i].tensor.name == name)
      return {data.sources[i].get(), program.inputs[i].tensor.type};
  return {};
}
