//===- Encoding.h - Variables from the arrays of files ----------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_IO_ENCODING_H
#define PARTITA_RUNTIME_IO_ENCODING_H

#include "io/ArrayView.h"

namespace partita {

/// Writes a range of a shard of `variable` to `out`, given the array that a
/// weights file has for it, or for its source. Converts or quantises a few
/// blocks at a time. Throws `Error` for a value that cannot be stored.
void readVariable(const ArrayView &stored, const Variable &variable,
                  const Tile &tile, Range range, std::byte *out);

} // namespace partita

#endif // PARTITA_RUNTIME_IO_ENCODING_H
