//===- TensorBoard.h - Event files for TensorBoard --------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_TRAIN_METRICS_TENSORBOARD_H
#define PARTITA_RUNTIME_TRAIN_METRICS_TENSORBOARD_H

#include "io/LogFile.h"

#include <cstdint>
#include <string>
#include <string_view>

namespace partita {

/// Writes scalars to a new event file. All functions throw `Error`.
class TensorBoardWriter {
public:
  /// Creates `folder` if needed. TensorBoard drops what earlier files in it
  /// hold from `firstStep` on.
  TensorBoardWriter(const std::string &folder, std::int64_t firstStep);

  void scalar(std::string_view tag, std::int64_t step, double value);
  void flush();

private:
  void writeEvent(std::int64_t step, int field, std::string_view content);

  LogFile file;
  /// These events have yet to be flushed.
  std::string events;
};

} // namespace partita

#endif // PARTITA_RUNTIME_TRAIN_METRICS_TENSORBOARD_H
