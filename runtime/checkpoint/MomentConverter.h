//===- MomentConverter.h - To and from 8-bit moments ------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_CHECKPOINT_MOMENTCONVERTER_H
#define PARTITA_RUNTIME_CHECKPOINT_MOMENTCONVERTER_H

#include "base/Tile.h"
#include "io/Safetensors.h"

#include <map>
#include <memory>
#include <string>
#include <vector>

namespace partita {

/// Notes in a file of `tensors` how its 8-bit moments are decoded.
void noteQuantized(const Program &program,
                   const std::vector<const Tensor *> &tensors,
                   SafetensorsWriter &writer);

/// Reads the moments that have 8 bits in a checkpoint or in the program, unless
/// both have the same blocks. Several threads may read at once.
class MomentConverter {
public:
  /// Throws `Error` if the file's notes do not fit its tensors.
  MomentConverter(const Program &program, const std::string &path);

  bool converts(const Tensor &tensor) const {
    return moments.count(tensor.name) > 0;
  }
  /// Writes a range of a tile of a moment, or of its scales.
  void readTile(const Tensor &tensor, const Tile &tile, Range range,
                std::byte *out) const;

private:
  struct Moment;

  Safetensors file;
  /// By the names of the moment and of its scales.
  std::map<std::string, std::shared_ptr<Moment>> moments;
};

} // namespace partita

#endif // PARTITA_RUNTIME_CHECKPOINT_MOMENTCONVERTER_H
