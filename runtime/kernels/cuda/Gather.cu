//===- Gather.cu - Rows of a table by index, and their gradient -*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Gathering gives each element of y a thread. The gradient first sorts the
// places by index, so that sums need no atomics and have a fixed order. The
// sort is a merge sort in which every element finds its new place by itself,
// from the number of smaller elements in the run that its own is merged with.
//
// An index such as the padding token may fill most of a batch. The sorted
// places are therefore cut into segments, and those with only one index are
// summed in parallel first. A row then adds up these sums and the places around
// them.
//
//===----------------------------------------------------------------------===//

#include "../Elements.h"
#include "CompensatedSum.h"
#include "Divisor.h"
#include "Fill.h"
#include "KernelState.h"
#include "Packs.h"
#include "device/cuda/CudaDevice.h"

#include <limits>

using namespace partita;
using namespace partita::kernels;

namespace {

/// What the word of a watch holds as long as all indices are legal.
constexpr std::int64_t kNone = std::numeric_limits<std::int64_t>::min();

/// A word of host memory where kernels leave an index that no table has. The
/// host looks at it when it waits for the GPU.
class IndexWatch final : public CudaDevice::Watched {
public:
  IndexWatch(CudaDevice &device, const char *kernel, const GatherSizes &sizes)
      : device(device), kernel(kernel), sizes(sizes) {
    void *memory = nullptr;
    PARTITA_CHECK(
        cudaHostAlloc(&memory, sizeof(std::int64_t), cudaHostAllocDefault));
    found = static_cast<std::int64_t *>(memory);
    *found = kNone;
    device.watch(*this);
  }
  IndexWatch(const IndexWatch &) = delete;
  IndexWatch &operator=(const IndexWatch &) = delete;
  ~IndexWatch() {
    device.unwatch(*this);
    cudaFreeHost(found);
  }

  void poll() override {
    std::int64_t index = *static_cast<volatile std::int64_t *>(found);
    if (index != kNone)
      refuse(kernel, "found the index " + std::to_string(index) + ", " +
                         indexComplaint(sizes));
  }
  void abandon() noexcept override {}

  /// Pinned memory has the same address on the GPU.
  std::int64_t *word() const { return found; }

private:
  CudaDevice &device;
  const char *kernel;
  GatherSizes sizes;
  std::int64_t *found = nullptr;
};

struct GatherState final : Kernel::State {
  GatherSizes sizes;
  std::size_t elementBytes = 4;
  std::unique_ptr<IndexWatch> watch;
};

struct ScatterState final : Kernel::State {
  const char *name = nullptr;
  GatherSizes sizes;
  ReduceKind kind = ReduceKind::sum;
  /// Null where a gather has checked the indices.
  std::unique_ptr<IndexWatch> watch;
};

/// GatherSizes as kernels take them.
struct TableSizes {
  explicit TableSizes(const GatherSizes &sizes)
      : batch(sizes.batch), start(sizes.start), limit(sizes.limit),
        outer(sizes.outer), rows(sizes.rows), count(sizes.count),
        inner(sizes.inner) {}

  std::int64_t batch, start, limit;
  Divisor outer, rows, count, inner;
};

/// The row of the table that an index means; outside [0, rows) when the table
/// does not hold it.
__device__ std::int64_t rowOf(const TableSizes &sizes, std::int64_t index) {
  return (index < 0 ? index + sizes.limit : index) - sizes.start;
}

__device__ bool isLegal(const TableSizes &sizes, std::int64_t index) {
  return index >= -sizes.limit && index < sizes.limit;
}

template <typename Word, typename Index>
__global__ void gatherKernel(TableSizes sizes, std::int64_t elements,
                             const Word *table, const Index *indices, Word *y,
                             std::int64_t *found) {
#pragma unroll 1
  for (std::int64_t i = cuda::firstIndex(); i < elements;
       i += cuda::indexStride()) {
    std::int64_t at = i / sizes.inner, within = i - at * sizes.inner;
    std::int64_t outer = at / sizes.count;
    std::int64_t index =
        indices[outer / sizes.outer * sizes.count + at - outer * sizes.count];
    std::int64_t row = rowOf(sizes, index);
    bool legal = isLegal(sizes, index);
    if (!legal)
      *found = index;
    y[i] = legal && row >= 0 && row < sizes.rows
               ? table[(outer * sizes.rows + row) * sizes.inner + within]
               : Word(0);
  }
}

//===----------------------------------------------------------------------===//
// Places by row
//===----------------------------------------------------------------------===//

/// Elements that a block sorts by counting.
constexpr int kTile = cuda::kThreads;

/// The row of each place, counted through the whole batch; places whose row the
/// table does not hold come last.
struct Sorted {
  int *rows;
  int *places;
};

/// Sorts each tile of kTile places by their row, equal ones by place.
template <typename Index>
__global__ void sortTilesKernel(TableSizes sizes, const Index *indices,
                                Sorted to, std::int64_t *found) {
  __shared__ int rows[kTile];
  std::int64_t begin = static_cast<std::int64_t>(blockIdx.x) * kTile;
  std::int64_t left = sizes.batch * sizes.count - begin;
  int size = left < kTile ? static_cast<int>(left) : kTile;
  int own = static_cast<int>(threadIdx.x);
  if (own < size) {
    std::int64_t index = indices[begin + own];
    std::int64_t row = rowOf(sizes, index);
    bool held = isLegal(sizes, index) && row >= 0 && row < sizes.rows;
    if (found && !isLegal(sizes, index))
      *found = index;
    rows[own] =
        static_cast<int>(held ? (begin + own) / sizes.count * sizes.rows + row
                              : sizes.batch * sizes.rows);
  }
  __syncthreads();
  if (own >= size)
    return;
  int rank = 0;
  for (int i = 0; i < size; ++i)
    rank += rows[i] < rows[own] || (rows[i] == rows[own] && i < own) ? 1 : 0;
  to.rows[begin + rank] = rows[own];
  to.places[begin + rank] = static_cast<int>(begin + own);
}

/// How many of the sorted rows are less than `row`, or not greater.
__device__ std::int64_t countBefore(const int *rows, std::int64_t size, int row,
                                    bool equalToo) {
  std::int64_t low = 0, high = size;
  while (low < high) {
    std::int64_t middle = low + (high - low) / 2;
    if (rows[middle] < row || (equalToo && rows[middle] == row))
      low = middle + 1;
    else
      high = middle;
  }
  return low;
}

/// Merges neighbouring sorted runs of `width` places.
__global__ void mergeKernel(Sorted from, Sorted to, std::int64_t count,
                            Divisor width) {
  for (std::int64_t i = cuda::firstIndex(); i < count;
       i += cuda::indexStride()) {
    std::int64_t run = i / width;
    bool isSecond = run % 2 != 0;
    std::int64_t other = (isSecond ? run - 1 : run + 1) * width;
    std::int64_t size =
        count - other < width ? count - other : std::int64_t(width);
    int row = from.rows[i];
    std::int64_t place = i;
    if (size > 0) {
      std::int64_t before =
          countBefore(from.rows + other, size, row, /*equalToo=*/isSecond);
      place = isSecond ? i - width + before : i + before;
    }
    to.rows[place] = row;
    to.places[place] = from.places[i];
  }
}

//===----------------------------------------------------------------------===//
// Sums of rows
//===----------------------------------------------------------------------===//

/// Places of a segment. With about the root of their number, a thread adds as
/// many segments as single places in the worst case.
std::int64_t segmentOf(const GatherSizes &sizes) {
  std::int64_t length = 32;
  while (2 * length * length < sizes.batch * sizes.count)
    length *= 2;
  return length;
}

/// What both kernels work on. A thread has kCount neighbours of a row.
struct RowSums {
  TableSizes sizes;
  ReduceKind kind;
  Sorted sorted;
  Divisor segment;
  const float *dy;
  /// [segments, outer, inner]; set for the segments that `isUniform`.
  CompensatedSum *partials;

  /// Where a thread works: which of the places or segments, and where in a row.
  struct Position {
    std::int64_t index, outer, within;
  };

  template <int kCount> __device__ Position positionOf(std::int64_t i) const {
    std::int64_t at = i * kCount / sizes.inner;
    return {at / sizes.outer, at % sizes.outer, i * kCount - at * sizes.inner};
  }
  __device__ std::int64_t places() const { return sizes.batch * sizes.count; }
  __device__ bool isHeld(std::int64_t k) const {
    return sorted.rows[k] < sizes.batch * sizes.rows;
  }
  /// Whether a segment of one index begins at the sorted place `k`.
  __device__ bool isUniform(std::int64_t k) const {
    return (k & (segment - 1)) == 0 && k + segment <= places() &&
           sorted.rows[k + segment - 1] == sorted.rows[k];
  }
  /// The offset in a tensor of [batch, outer, size, inner], where `index`
  /// counts through the batch.
  __device__ std::int64_t offsetOf(std::int64_t index, const Divisor &size,
                                   const Position &at) const {
    std::int64_t entry = sizes.batch == 1 ? 0 : index / size;
    return ((entry * (sizes.outer - 1) + at.outer) * size + index) *
               sizes.inner +
           at.within;
  }
  __device__ CompensatedSum *partialOf(std::int64_t k,
                                       const Position &at) const {
    return partials + (k / segment * sizes.outer + at.outer) * sizes.inner +
           at.within;
  }
  __device__ CompensatedSum combine(CompensatedSum a, CompensatedSum b) const {
    return kind == ReduceKind::sum ? a + b
                                   : reducePair(kind, a.rounded, b.rounded);
  }
  template <int kCount>
  __device__ void addPlace(std::int64_t k, const Position &at,
                           CompensatedSum (&sums)[kCount]) const {
    auto term = *reinterpret_cast<const Pack<kCount> *>(
        dy + offsetOf(sorted.places[k], sizes.count, at));
#pragma unroll
    for (int j = 0; j < kCount; ++j)
      sums[j] = combine(sums[j], term.at[j]);
  }
};

template <int kCount>
__global__ void sumSegmentsKernel(RowSums all, std::int64_t threads) {
  for (std::int64_t i = cuda::firstIndex(); i < threads;
       i += cuda::indexStride()) {
    RowSums::Position at = all.positionOf<kCount>(i);
    std::int64_t first = at.index * all.segment;
    if (!all.isHeld(first) || !all.isUniform(first))
      continue;
    CompensatedSum sums[kCount];
#pragma unroll
    for (int j = 0; j < kCount; ++j)
      sums[j] = neutralOf(all.kind);
    for (std::int64_t k = first; k < first + all.segment; ++k)
      all.addPlace(k, at, sums);
#pragma unroll
    for (int j = 0; j < kCount; ++j)
      all.partialOf(first, at)[j] = sums[j];
  }
}

/// The threads of each row's first place combine all its places with `dtable`.
template <int kCount>
__global__ void sumRowsKernel(RowSums all, std::int64_t threads,
                              float *dtable) {
  for (std::int64_t i = cuda::firstIndex(); i < threads;
       i += cuda::indexStride()) {
    RowSums::Position at = all.positionOf<kCount>(i);
    std::int64_t k = at.index;
    const int row = all.sorted.rows[k];
    if (!all.isHeld(k) || (k > 0 && all.sorted.rows[k - 1] == row))
      continue;
    auto *to = reinterpret_cast<Pack<kCount> *>(
        dtable + all.offsetOf(row, all.sizes.rows, at));
    Pack<kCount> pack = *to;
    CompensatedSum sums[kCount];
#pragma unroll
    for (int j = 0; j < kCount; ++j)
      sums[j] = pack.at[j];
    while (k < all.places() && all.sorted.rows[k] == row) {
      if (!all.isUniform(k)) {
        all.addPlace(k++, at, sums);
        continue;
      }
#pragma unroll
      for (int j = 0; j < kCount; ++j)
        sums[j] = all.combine(sums[j], all.partialOf(k, at)[j]);
      k += all.segment;
    }
#pragma unroll
    for (int j = 0; j < kCount; ++j)
      pack.at[j] = sums[j].total();
    *to = pack;
  }
}

template <int kCount>
void sumRows(Stream &stream, const RowSums &all, float *dtable) {
  const TableSizes &sizes = all.sizes;
  std::int64_t places = sizes.batch * sizes.count;
  std::int64_t each = sizes.outer * sizes.inner / kCount;
  std::int64_t threads = places / all.segment * each;
  cuda::launch(sumSegmentsKernel<kCount>, cuda::blocksFor(threads),
               cuda::kThreads, 0, stream, all, threads);
  cuda::launch(sumRowsKernel<kCount>, cuda::blocksFor(places * each),
               cuda::kThreads, 0, stream, all, places * each, dtable);
}

/// The parts of the workspace.
struct Space {
  Sorted now, next;
  CompensatedSum *partials;

  static std::size_t bytes(const GatherSizes &sizes) {
    std::int64_t places = sizes.batch * sizes.count;
    return 4 * aligned(places * sizeof(int)) + places / segmentOf(sizes) *
                                                   sizes.outer * sizes.inner *
                                                   sizeof(CompensatedSum);
  }

  Space(const GatherSizes &sizes, void *memory) {
    auto *at = static_cast<std::byte *>(memory);
    auto take = [&at](std::int64_t count) {
      int *part = reinterpret_cast<int *>(at);
      at += aligned(count * sizeof(int));
      return part;
    };
    now.rows = take(sizes.batch * sizes.count);
    now.places = take(sizes.batch * sizes.count);
    next.rows = take(sizes.batch * sizes.count);
    next.places = take(sizes.batch * sizes.count);
    partials = reinterpret_cast<CompensatedSum *>(at);
  }
};

} // namespace

//===----------------------------------------------------------------------===//
// Gather
//===----------------------------------------------------------------------===//

static std::unique_ptr<Kernel::State> prepareGather(Device &device,
                                                    const GatherSizes &sizes,
                                                    std::size_t elementBytes) {
  checkGather("gather", sizes, elementBytes);
  auto state = std::make_unique<GatherState>();
  state->sizes = sizes;
  state->elementBytes = elementBytes;
  state->watch = std::make_unique<IndexWatch>(static_cast<CudaDevice &>(device),
                                              "gather", sizes);
  return state;
}

template <typename Word, typename Index>
static void launchGather(const GatherState &gather, Stream &stream,
                         const void *table, const Index *indices, void *y) {
  const GatherSizes &sizes = gather.sizes;
  std::int64_t elements = sizes.batch * sizes.outer * sizes.count * sizes.inner;
  cuda::launch(gatherKernel<Word, Index>, cuda::blocksFor(elements),
               cuda::kThreads, 0, stream, TableSizes(sizes), elements,
               static_cast<const Word *>(table), indices,
               static_cast<Word *>(y), gather.watch->word());
}

template <typename Index>
static void runGather(const GatherState &gather, Stream &stream,
                      const void *table, const Index *indices, void *y) {
  stream.run("gather", [&] {
    switch (gather.elementBytes) {
    case 1:
      return launchGather<std::uint8_t>(gather, stream, table, indices, y);
    case 2:
      return launchGather<std::uint16_t>(gather, stream, table, indices, y);
    case 4:
      return launchGather<std::uint32_t>(gather, stream, table, indices, y);
    default:
      return launchGather<std::uint64_t>(gather, stream, table, indices, y);
    }
  });
}

Gather::Gather(Device &device, const GatherSizes &sizes,
               std::size_t elementBytes)
    : Kernel(prepareGather(device, sizes, elementBytes)) {}

void Gather::operator()(Stream &stream, const void *table,
                        const std::int64_t *indices, void *y) const {
  runGather(as<GatherState>(state), stream, table, indices, y);
}

void Gather::operator()(Stream &stream, const void *table,
                        const std::int32_t *indices, void *y) const {
  runGather(as<GatherState>(state), stream, table, indices, y);
}

//===----------------------------------------------------------------------===//
// Scatter-add
//===----------------------------------------------------------------------===//

static std::unique_ptr<ScatterState> prepareScatter(const char *kernel,
                                                    const GatherSizes &sizes) {
  checkGather(kernel, sizes);
  constexpr std::int64_t kMost = std::numeric_limits<int>::max();
  std::int64_t count = sizes.batch * sizes.count,
               rows = sizes.batch * sizes.rows;
  if (count > kMost || rows >= kMost)
    refuse(kernel, "found " + std::to_string(count) + " indices and " +
                       std::to_string(rows) +
                       " rows, expected less than 2^31 of both");
  auto state = std::make_unique<ScatterState>();
  state->name = kernel;
  state->sizes = sizes;
  state->workspace = Space::bytes(sizes);
  return state;
}

template <typename Index>
static void runScatter(const ScatterState &scatter, Stream &stream,
                       const float *dy, const Index *indices, float *dtable,
                       Store store = Store::overwrite) {
  stream.run(scatter.name, [&] {
    const GatherSizes &sizes = scatter.sizes;
    std::int64_t count = sizes.batch * sizes.count;
    Space space(sizes, workspace(stream, scatter.workspace));
    auto tiles = static_cast<unsigned>((count + kTile - 1) / kTile);
    cuda::launch(sortTilesKernel<Index>, tiles, kTile, 0, stream,
                 TableSizes(sizes), indices, space.now,
                 scatter.watch ? scatter.watch->word() : nullptr);
    for (std::int64_t width = kTile; width < count; width *= 2) {
      cuda::launch(mergeKernel, cuda::blocksFor(count), cuda::kThreads, 0,
                   stream, space.now, space.next, count, Divisor(width));
      std::swap(space.now, space.next);
    }
    if (store == Store::overwrite)
      fill(stream, neutralOf(scatter.kind), dtable,
           sizes.batch * sizes.outer * sizes.rows * sizes.inner);
    RowSums all{TableSizes(sizes), scatter.kind, space.now,
                segmentOf(sizes),  dy,           space.partials};
    if (areFours(sizes.inner, {dy, dtable}))
      sumRows<4>(stream, all, dtable);
    else
      sumRows<1>(stream, all, dtable);
  });
}

ScatterAdd::ScatterAdd(Device &device, const GatherSizes &sizes)
    : Kernel(reserved(device, prepareScatter("scatter_add", sizes))) {}

void ScatterAdd::operator()(Stream &stream, const float *dy,
                            const std::int64_t *indices, float *dtable,
                            Store store) const {
  runScatter(as<ScatterState>(state), stream, dy, indices, dtable, store);
}

void ScatterAdd::operator()(Stream &stream, const float *dy,
                            const std::int32_t *indices, float *dtable,
                            Store store) const {
  runScatter(as<ScatterState>(state), stream, dy, indices, dtable, store);
}

static std::unique_ptr<Kernel::State>
prepareChecked(Device &device, const GatherSizes &sizes, ReduceKind kind) {
  auto state = prepareScatter("scatter_reduce", sizes);
  state->kind = kind;
  state->watch = std::make_unique<IndexWatch>(static_cast<CudaDevice &>(device),
                                              state->name, sizes);
  return reserved(device, std::move(state));
}

ScatterReduce::ScatterReduce(Device &device, const GatherSizes &sizes,
                             ReduceKind kind)
    : Kernel(prepareChecked(device, sizes, kind)) {}

void ScatterReduce::operator()(Stream &stream, const float *updates,
                               const std::int64_t *indices, float *y) const {
  runScatter(as<ScatterState>(state), stream, updates, indices, y);
}

void ScatterReduce::operator()(Stream &stream, const float *updates,
                               const std::int32_t *indices, float *y) const {
  runScatter(as<ScatterState>(state), stream, updates, indices, y);
}
