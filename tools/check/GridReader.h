//===- GridReader.h - The ranks of a certificate ----------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_CHECK_GRIDREADER_H
#define PARTITA_TOOLS_CHECK_GRIDREADER_H

#include "Certificate.h"
#include "Members.h"

namespace partita::check {

/// Reads the member "pipeline", which must come before the grid.
void readPlacement(const Json &value, Certificate &certificate);

/// Reads the members "grid" and "servers", and numbers the ranks.
void readGrid(Members &members, Certificate &certificate);

std::vector<int> readPipeRanks(const Json &list, const std::string &what,
                               const Certificate &certificate);

} // namespace partita::check

#endif // PARTITA_TOOLS_CHECK_GRIDREADER_H
