//===- NumberList.h - Numbers in a flag or a file ---------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The compiler calls this too, so it does not throw.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_IO_NUMBERLIST_H
#define PARTITA_RUNTIME_IO_NUMBERLIST_H

#include <string>
#include <vector>

namespace partita {

/// Reads numbers that are separated by commas or white space, perhaps in
/// brackets. `given` is such a list, or names a text file with one or a .npy
/// file. Returns what is wrong, or "".
std::string readNumberList(const std::string &given,
                           std::vector<double> &numbers);

} // namespace partita

#endif // PARTITA_RUNTIME_IO_NUMBERLIST_H
