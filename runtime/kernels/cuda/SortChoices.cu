//===- SortChoices.cu - Rows in the order of their experts ----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "KernelState.h"
#include "Lanes.h"
#include "SortChoices.h"
#include "partita/experts.h"

using namespace partita;
using namespace partita::kernels;

namespace {

/// A thread counts so many rows for one key, which needs no atomics.
constexpr int kSortSegment = 64;

struct ChoiceCounts : ChoiceSort {
  const std::int64_t *chosen;
  /// [segments + 1, keys]: the rows in a segment, and then those before it.
  int *counts;

  __device__ int keyOf(int row) const {
    std::int64_t expert = chosen[row] - first;
    return expert < 0 ? 0 : expert < keys - 2 ? int(expert) + 1 : keys - 1;
  }
  __device__ int countOf(int key, int begin, int end) const {
    int count = 0;
    // With a known count, the loads of several rows overlap.
    end = end < rows ? end : rows;
    for (int row = begin; row < end; ++row)
      count += keyOf(row) == key ? 1 : 0;
    return count;
  }
};

__global__ void countChoicesKernel(ChoiceCounts c) {
  for (auto i = int(cuda::firstIndex()); i < c.segments * c.keys;
       i += int(cuda::indexStride())) {
    int begin = i / c.keys * kSortSegment;
    c.counts[i] = c.countOf(i % c.keys, begin, begin + kSortSegment);
  }
}

/// A warp takes a key, and each of its threads a run of the segments.
__global__ void scanChoicesKernel(ChoiceCounts c) {
  const int key = int(firstPosition<kWarp>()), lane = laneIndex<kWarp>();
  if (key >= c.keys)
    return;
  const int run = (c.segments + kWarp - 1) / kWarp, begin = lane * run;
  const int end = begin + run < c.segments ? begin + run : c.segments;
  int own = 0;
  for (int segment = begin; segment < end; ++segment)
    own += c.counts[segment * c.keys + key];
  int through = own;
  for (int distance = 1; distance < kWarp; distance *= 2) {
    const int earlier = __shfl_up_sync(0xFFFFFFFFu, through, distance, kWarp);
    through += lane >= distance ? earlier : 0;
  }
  for (int segment = begin, before = through - own; segment < end; ++segment) {
    int &entry = c.counts[segment * c.keys + key];
    const int count = entry;
    entry = before;
    before += count;
  }
  if (lane == kWarp - 1)
    c.counts[c.segments * c.keys + key] = through;
}

__global__ void placeChoicesKernel(ChoiceCounts c, std::int64_t *order) {
  for (auto row = int(cuda::firstIndex()); row < c.rows;
       row += int(cuda::indexStride())) {
    int key = c.keyOf(row), segment = row / kSortSegment;
    int place = c.counts[segment * c.keys + key] +
                c.countOf(key, segment * kSortSegment, row);
    for (int earlier = 0; earlier < key; ++earlier)
      place += c.counts[c.segments * c.keys + earlier];
    order[place] = row;
    order[c.rows + row] = place;
  }
}

struct SortChoicesState final : Kernel::State {
  SortChoicesState(std::int64_t rows, std::int64_t limit)
      : sort("sort of choices", rows, /*first=*/0, limit) {
    workspace = sort.workspaceBytes();
  }
  ChoiceSort sort;
};

} // namespace

ChoiceSort::ChoiceSort(const char *kernel, std::int64_t rows,
                       std::int64_t first, std::int64_t experts)
    : first(first), rows(int(rows)), keys(int(experts + 2)),
      segments(int((rows + kSortSegment - 1) / kSortSegment)) {
  checkShape(kernel, {rows, experts});
  if (rows >= 1 << 29 || experts >= 1 << 18 ||
      std::int64_t(segments) * keys >= 1 << 30)
    refuse(kernel, "found " + std::to_string(rows) + " rows for " +
                       std::to_string(experts) +
                       " experts, which are too many to count in 32 bits; use "
                       "smaller micro-batches");
}

std::size_t ChoiceSort::workspaceBytes() const {
  return aligned(sizeof(int) * (segments + 1) * keys);
}

void ChoiceSort::operator()(Stream &stream, const std::int64_t *chosen,
                            std::int64_t *order, void *workspace) const {
  const ChoiceCounts counts{*this, chosen, static_cast<int *>(workspace)};
  auto launch = [&](auto kernel, int threads, auto... more) {
    cuda::launch(kernel, cuda::blocksFor(threads), cuda::kThreads, 0, stream,
                 counts, more...);
  };
  launch(countChoicesKernel, segments * keys);
  launch(scanChoicesKernel, keys * kWarp);
  launch(placeChoicesKernel, rows, order);
}

SortChoices::SortChoices(Device &device, std::int64_t rows, std::int64_t limit)
    : Kernel(
          reserved(device, std::make_unique<SortChoicesState>(rows, limit))) {}

void SortChoices::operator()(Stream &stream, const std::int64_t *chosen,
                             std::int64_t *order) const {
  stream.run("sort of choices", [&] {
    as<SortChoicesState>(state).sort(stream, chosen, order,
                                     workspace(stream, state->workspace));
  });
}
