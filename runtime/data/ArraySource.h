//===- ArraySource.h - The samples of one input, from arrays ----*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_DATA_ARRAYSOURCE_H
#define PARTITA_RUNTIME_DATA_ARRAYSOURCE_H

#include "data/InputReader.h"

namespace partita {

/// Samples that are consecutive windows of flat arrays.
struct WindowRange {
  /// Elements left out before the first window, and at least after the last.
  std::int64_t before = 0, after = 0;
};

/// The rows of the shards, or their `windows`, as samples of `input`. Checks
/// shapes and the first values, and throws `Error` if they do not fit.
std::unique_ptr<SampleSource>
makeArraySource(const DataRequest &request, const Input &input,
                const ArrayShards &shards, DataSet &data,
                std::optional<WindowRange> windows = std::nullopt);

} // namespace partita

#endif // PARTITA_RUNTIME_DATA_ARRAYSOURCE_H
