//===- Tables.cpp - Rows of a program's tables ------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Implements partita/tables.h.
//
//===----------------------------------------------------------------------===//

#include "partita/tables.h"
#include "base/Grid.h"

using namespace partita;

int Program::workers() const { return countRanks(grid); }

Tensor partita::tensor(const Program &p, const char *name, DType type,
                       std::initializer_list<std::int64_t> dims,
                       std::initializer_list<std::int64_t> offsets,
                       std::vector<Split> splits) {
  Tensor t{name, type, dims, std::move(splits), offsets};
  t.offsets.resize(p.arenaBytes.size(), t.offsets.front());
  return t;
}

void partita::addInput(Program &p, Tensor t, bool isLabel, std::int64_t limit,
                       std::optional<std::int64_t> ignoreIndex) {
  p.inputs.push_back({std::move(t), isLabel, limit, ignoreIndex});
}

void partita::addVariable(Program &p, Role role, std::optional<double> fill,
                          Tensor t) {
  p.variables.push_back({std::move(t), role, fill});
}

void partita::addParameter(Program &p, const char *name, DType type,
                           std::initializer_list<std::int64_t> dims,
                           std::initializer_list<std::int64_t> offsets,
                           std::vector<Split> splits) {
  addVariable(p, Role::parameter, {},
              tensor(p, name, type, dims, offsets, std::move(splits)));
}

void partita::addShardedBucket(Program &p, std::initializer_list<int> axes,
                               std::initializer_list<std::int64_t> elements,
                               std::initializer_list<std::int64_t> weights) {
  p.shardedBuckets.push_back({axes, elements, weights});
  p.shardedBuckets.back().elements.resize(p.arenaBytes.size(),
                                          *elements.begin());
}

void partita::setBucket(Tensor &t, int bucket,
                        std::initializer_list<std::int64_t> offsets) {
  t.bucket = bucket;
  t.bucketOffsets = offsets;
  t.bucketOffsets.resize(t.offsets.size(), *offsets.begin());
}

void partita::setScales(Program &p, const char *name, const char *scales,
                        bool isSigned) {
  Variable &codes = variableNamed(p, name);
  codes.tensor.type = DType::u8;
  codes.scales = scales;
  codes.hasSignedCodes = isSigned;
}

void partita::addHostVariable(Program &p, const char *name, DType type,
                              std::initializer_list<std::int64_t> dims,
                              std::optional<double> fill) {
  p.hostVariables.push_back({{name, type, dims}, Role::buffer, fill});
}

Variable &partita::variableNamed(Program &p, const char *name) {
  for (std::vector<Variable> *list : {&p.variables, &p.hostVariables})
    for (Variable &variable : *list)
      if (variable.tensor.name == name)
        return variable;
  throw Error("the program has no variable '" + std::string(name) + "'");
}

void partita::setSavedShape(Program &p, const char *name,
                            std::initializer_list<std::int64_t> dims) {
  variableNamed(p, name).savedDims = dims;
}

void partita::setOnnxName(Program &p, const char *name, const char *onnxName,
                          bool transposed) {
  Variable &variable = variableNamed(p, name);
  variable.onnxName = onnxName;
  variable.onnxTransposed = transposed;
}

void partita::addGradient(Program &p, const char *name, DType type,
                          std::initializer_list<std::int64_t> dims,
                          std::initializer_list<std::int64_t> offsets,
                          std::vector<Split> splits) {
  p.gradients.push_back(
      tensor(p, name, type, dims, offsets, std::move(splits)));
}
