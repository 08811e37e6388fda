//===- Grid.h - Ranks and groups in the process grid ------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_BASE_GRID_H
#define PARTITA_RUNTIME_BASE_GRID_H

#include "partita/program.h"

namespace partita {

/// The number of ranks in a grid.
int countRanks(const std::vector<GridAxis> &grid);

/// The index of a rank on each axis of the grid.
std::vector<int> coordinatesOf(const std::vector<GridAxis> &grid, int rank);

/// The pipeline rank of a worker; 0 without stages.
int pipeRankOf(const Program &program, int rank);

/// For each process of a job, in the order of their devices, its rank.
std::vector<int> ranksByDevice(const Program &program);

/// The places of the named axes in the grid, ascending. Throws `Error` for an
/// axis that it does not have.
std::vector<int> axisIndices(const std::vector<GridAxis> &grid,
                             std::initializer_list<const char *> axes);

/// The ranks, this one among them, that differ from `rank` on the named axes
/// only, ascending. Throws `Error` for an axis that the grid does not have.
std::vector<int> groupOf(const std::vector<GridAxis> &grid, int rank,
                         std::initializer_list<const char *> axes);
/// The same for the ascending places of axes. The groups of a ragged grid may
/// differ in size.
std::vector<int> groupAlong(const std::vector<GridAxis> &grid, int rank,
                            const std::vector<int> &axes);

/// "rank 1" or "ranks 0-2, 5"; at most `most` runs.
std::string rankList(const std::vector<int> &ranks, std::size_t most = 6);

} // namespace partita

#endif // PARTITA_RUNTIME_BASE_GRID_H
