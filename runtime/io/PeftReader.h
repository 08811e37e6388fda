//===- PeftReader.h - A PEFT adapter as start values ------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_IO_PEFTREADER_H
#define PARTITA_RUNTIME_IO_PEFTREADER_H

#include "io/CheckpointKeys.h"
#include "io/Safetensors.h"
#include "partita/program.h"

#include <deque>

namespace partita {

inline constexpr char kAdapterConfigFile[] = "adapter_config.json";
inline constexpr char kAdapterWeightsFile[] = "adapter_model.safetensors";

/// The tensors of an adapter, with the names and shapes of a program's
/// variables.
struct PeftTensors {
  std::map<std::string, ArrayView> arrays;
  /// These sentences say how training will differ from PEFT's.
  std::vector<std::string> notes;
  /// The arrays point into these.
  std::unique_ptr<Safetensors> file;
  std::deque<std::vector<float>> converted;
};

/// Reads the LoRA adapter that PEFT has saved in `folder`. Throws `Error`
/// unless the program computes with it what PEFT would.
PeftTensors readPeftAdapter(const Program &program, const std::string &folder,
                            const CheckpointKeys &keys);

/// Reads the adapter as the tensors that --save would have written for it.
/// `model` has the pretrained tensors as its variables, and no adapters.
PeftTensors readPeftAdapterAsSaved(const Program &model,
                                   const std::string &folder,
                                   const CheckpointKeys &keys);

} // namespace partita

#endif // PARTITA_RUNTIME_IO_PEFTREADER_H
