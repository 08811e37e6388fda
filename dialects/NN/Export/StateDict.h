//===- StateDict.h - Trained weights under PyTorch's names ------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DIALECTS_NN_EXPORT_STATEDICT_H
#define PARTITA_DIALECTS_NN_EXPORT_STATEDICT_H

#include "dialects/NN/Export/ExportOnnx.h"
#include "dialects/NN/Export/TrainedModel.h"

namespace partita::nn::importer {

/// A tensor that is converted only when it is written, so that one at a time is
/// in memory.
struct StateEntry {
  mlir::RankedTensorType type;
  llvm::StringRef bytes;
  /// If it is set, the elements are those of its merged weight instead.
  const Adapter *adapter = nullptr;
  /// The floating-point type to write, if it is not that of `type`.
  mlir::Type writtenAs = {};
  /// If it is set, `bytes` has its codes.
  std::shared_ptr<const FourBitWeight> fourBit = nullptr;
  /// True if it is written as complex numbers, which its last dimension holds.
  bool isComplex = false;

  /// Writes the elements as `writtenType`.
  void write(llvm::raw_ostream &os) const;

  /// True if the floating-point type `narrow` loses nothing that was learnt.
  /// The values of a 4-bit weight are those of its checkpoint, so they always
  /// fit.
  bool fits(mlir::Type narrow) const;

  mlir::RankedTensorType writtenType() const {
    return writtenAs ? mlir::RankedTensorType::get(type.getShape(), writtenAs)
                     : type;
  }
};

using StateEntries = std::map<std::string, StateEntry>;

/// Returns each parameter and buffer under all its names. `base`, which may be
/// null, supplies what the exporter left out. Errors go to the reporter.
StateEntries collectStateDict(TrainedModel &model, const SafetensorsFile *base,
                              Reporter &reporter, ExportReport &report);

/// Writes a safetensors file, completely or not at all. It says after which
/// step the weights of `model` were saved.
llvm::Error writeStateDict(const StateEntries &entries,
                           const TrainedModel &model, llvm::StringRef path);

} // namespace partita::nn::importer

#endif // PARTITA_DIALECTS_NN_EXPORT_STATEDICT_H
