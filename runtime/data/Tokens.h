//===- Tokens.h - Flat token files ------------------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_DATA_TOKENS_H
#define PARTITA_RUNTIME_DATA_TOKENS_H

#include "data/ArrayFiles.h"

namespace partita {

/// The [samples, sequence] input of a model that may be a language model, or
/// null.
const Input *tokenInputOf(const Program &program);

/// Gives raw shards their element type. Throws `Error` if it cannot be theirs.
void typeRawTokens(ArrayShards &shards, const Input &tokens,
                   const DataOptions &options);

/// An input that is the same for every window of unpadded text, such as the
/// attention mask. Null for others.
std::unique_ptr<SampleSource> makeWindowConstant(const Input &input,
                                                 std::int64_t samples);

} // namespace partita

#endif // PARTITA_RUNTIME_DATA_TOKENS_H
