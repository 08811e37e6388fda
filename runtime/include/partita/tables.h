//===- tables.h - Rows of a program's tables --------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// How emitted programs fill the tables of partita/program.h: a call for each
// row.
//
//   addParameter(p, "fc.weight", DType::f32, {10, 84}, {64});
//   addVariable(p, Role::state, 0.0, tensor(p, "mean", DType::f32, {84}, {0}));
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TABLES_H
#define PARTITA_TABLES_H

#include "partita/program.h"

#include <initializer_list>

namespace partita {

/// A tensor; one offset stands for all rank classes.
Tensor tensor(const Program &p, const char *name, DType type,
              std::initializer_list<std::int64_t> dims,
              std::initializer_list<std::int64_t> offsets,
              std::vector<Split> splits = {});

void addInput(Program &p, Tensor t, bool isLabel, std::int64_t limit,
              std::optional<std::int64_t> ignoreIndex = std::nullopt);

/// A parameter whose start value is in the weights file.
void addParameter(Program &p, const char *name, DType type,
                  std::initializer_list<std::int64_t> dims,
                  std::initializer_list<std::int64_t> offsets,
                  std::vector<Split> splits = {});

void addGradient(Program &p, const char *name, DType type,
                 std::initializer_list<std::int64_t> dims,
                 std::initializer_list<std::int64_t> offsets,
                 std::vector<Split> splits = {});

/// Without `fill` the start value is in the weights file.
void addVariable(Program &p, Role role, std::optional<double> fill, Tensor t);

/// Appends to Program::shardedBuckets; one size stands for all rank classes.
void addShardedBucket(Program &p, std::initializer_list<int> axes,
                      std::initializer_list<std::int64_t> elements,
                      std::initializer_list<std::int64_t> weights = {});

/// Puts a tensor into one of them; one offset stands for all rank classes.
void setBucket(Tensor &t, int bucket,
               std::initializer_list<std::int64_t> offsets);

/// Sets Variable::savedDims of the variable `name`.
void setSavedShape(Program &p, const char *name,
                   std::initializer_list<std::int64_t> dims);

/// Sets Variable::onnxName of the variable `name`.
void setOnnxName(Program &p, const char *name, const char *onnxName,
                 bool transposed);

/// Makes the variable `name` the codes of an 8-bit moment.
void setScales(Program &p, const char *name, const char *scales, bool isSigned);

/// Appends to Program::hostVariables.
void addHostVariable(Program &p, const char *name, DType type,
                     std::initializer_list<std::int64_t> dims,
                     std::optional<double> fill);

/// The variable or host variable `name`, which must exist.
Variable &variableNamed(Program &p, const char *name);

} // namespace partita

#endif // PARTITA_TABLES_H
