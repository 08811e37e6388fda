//===- UntieHead.h - A weight of its own for a tied head --------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DIALECTS_NN_EXPORT_UNTIEHEAD_H
#define PARTITA_DIALECTS_NN_EXPORT_UNTIEHEAD_H

#include "dialects/NN/Import/Graph.h"

namespace partita::nn::importer {

/// Lets all readers of `table` but its look-ups read `head`, as an adapter of
/// the head has served them in training. The caller adds that initializer.
void untieHead(onnx::ModelProto &model, const std::string &table,
               const std::string &head);

} // namespace partita::nn::importer

#endif // PARTITA_DIALECTS_NN_EXPORT_UNTIEHEAD_H
