//===- Attention.cpp - Attention that stores no scores --------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A block of queries walks its keys one tile of scores at a time (Dao,
// "FlashAttention-2", 2023). The forward pass rescales its sums whenever a
// query's maximum grows; the backward pass computes the scores again.
//
// Threads take tasks as they become free. Every sum lies within one task and
// has the same order however the tasks are cut. The gradient of a bias is such
// a sum for each run of samples, and the runs are added in their order.
//
//===----------------------------------------------------------------------===//

#include "AttentionScores.h"
#include "KernelState.h"

using namespace partita;
using namespace partita::kernels;

namespace {

std::int64_t blocksOf(std::int64_t count, std::int64_t block) {
  return (count + block - 1) / block;
}

/// Hands out the tiles of a thread's workspace; without one it only counts.
class TileSpace {
public:
  explicit TileSpace(float *memory) : memory(memory) {}

  Tile take(std::int64_t rows, std::int64_t columns) {
    Tile tile = {memory ? memory + used : nullptr, wholeVectors(columns)};
    used += wholeVectors(rows) * tile.stride;
    return tile;
  }
  std::size_t bytes() const { return used * sizeof(float); }

private:
  float *memory;
  std::int64_t used = 0;
};

/// Work on one key head and the query heads that share it.
struct Task {
  /// In [0, batch * keyHeads).
  std::int64_t keyHead;
  /// It takes every `parts`-th block of queries from `part` on, which gives
  /// all parts a like share of a causal head.
  std::int64_t part, parts;
  std::int64_t firstKey, endKey;
};

/// The parts of the gradient of a bias: for each run of samples and each head a
/// tile that is laid out as all scores.
struct BiasSums {
  explicit BiasSums(const AttentionPlan &plan) : runs(plan.batch) {
    // Enough tasks for many threads. Their number must not change the sums.
    constexpr std::int64_t kTasks = 64;
    if (!plan.trainsBias)
      return;
    std::int64_t tasksPerRun = plan.keyHeads * blocksOf(plan.keys, kKeyBlock);
    if (plan.biasBatch == 1 && tasksPerRun > 0)
      runs = std::min(runs, blocksOf(kTasks, tasksPerRun));
    stride = wholeVectors(plan.queries);
    perHead = plan.keys * stride;
    perRun = plan.heads * perHead;
  }

  Tile of(std::int64_t run, std::int64_t head) const {
    return {data + run * perRun + head * perHead, stride};
  }
  std::size_t bytes() const { return runs * perRun * sizeof(float); }

  /// Without such a gradient each sample is a run.
  std::int64_t runs;
  std::int64_t stride = 0, perHead = 0, perRun = 0;
  float *data = nullptr;
};

/// The tiles and steps that both passes have.
class Pass {
public:
  Pass(const AttentionPlan &plan, const AttentionInputs &inputs, float *memory)
      : plan(plan), inputs(inputs), space(memory) {}

  std::size_t bytes() const { return space.bytes(); }

protected:
  TensorRows keyRows(const Task &task, const HeadStrides &strides,
                     std::int64_t columns) const {
    return {plan.type,
            rowAt(strides, task.keyHead / plan.keyHeads,
                  task.keyHead % plan.keyHeads, task.firstKey),
            strides.row, task.endKey - task.firstKey, columns};
  }

  /// Reads the task's keys and values, then calls `visit(block)` for its blocks
  /// of queries, with `q` and `qColumns` filled.
  template <typename Visit>
  void forEachBlock(const Task &task, const Visit &visit) {
    readRows(inputs.k, keyRows(task, plan.strides.k, plan.depth), 1.0f,
             k.from(task.firstKey, 0));
    readRows(inputs.v, keyRows(task, plan.strides.v, plan.valueDepth), 1.0f,
             v.from(task.firstKey, 0));
    std::int64_t blocks = blocksOf(plan.queries, kQueryBlock);
    for (std::int64_t i = task.part; i < plan.group * blocks; i += task.parts) {
      QueryBlock block(plan, inputs, task.keyHead / plan.keyHeads,
                       task.keyHead % plan.keyHeads * plan.group + i / blocks,
                       i % blocks * kQueryBlock);
      // A task with all keys also writes the rows of queries that see none.
      bool hasAllKeys = task.endKey - task.firstKey == plan.keys;
      if (!hasAllKeys &&
          (task.firstKey >= block.seen.end || task.endKey <= block.seen.begin))
        continue;
      readColumns(inputs.q, block.rowsIn(plan.strides.q, plan.depth),
                  products.queryScale, q, qColumns);
      visit(block);
    }
  }

  /// Reads rows and transposes them; the padding becomes columns of zeros.
  static void readColumns(const void *tensor, const TensorRows &rows,
                          float factor, Tile asRows, Tile asColumns) {
    readRows(tensor, rows, factor, asRows);
    clear(asRows.from(rows.rows, 0), wholeVectors(rows.rows) - rows.rows);
    transpose(asRows, asColumns, rows.rows, rows.columns);
  }

  const AttentionPlan &plan;
  const TileProducts products{plan};
  const AttentionInputs &inputs;
  TileSpace space;
  /// Columns of the tiles that have one for each query.
  const std::int64_t width = std::min(kQueryBlock, plan.queries);
  const Tile k = space.take(plan.keys, plan.depth);
  const Tile v = space.take(plan.keys, plan.valueDepth);
  /// These two have the `queryScale`.
  const Tile q = space.take(width, plan.depth);
  const Tile qColumns = space.take(plan.depth, width);
  const Tile scores = space.take(kKeyBlock, width);
  const Tile factors = space.take(QueryBlock::kDrawnRows, width);
};

class Forward : public Pass {
public:
  using Pass::Pass;

  void run(const Task &task, void *y, float *statistics) {
    forEachBlock(task, [&](const QueryBlock &block) {
      // A sink is the first score of each softmax.
      const float sink = inputs.sinks ? inputs.sinks[block.head] : -INFINITY;
      std::fill_n(maxima, kQueryBlock, sink);
      std::fill_n(sums, kQueryBlock, sink == -INFINITY ? 0.0f : 1.0f);
      clear(yColumns, wholeVectors(plan.valueDepth));
      block.forEachRange(0, plan.keys,
                         [&](const KeyRange &range) { add(block, range); });
      finish(block, y, statistics);
    });
  }

private:
  void scaleResults(std::int64_t column, Vector factor) const {
    const Tile results = yColumns.from(0, column);
    for (std::int64_t f = 0, end = plan.valueDepth; f < end; ++f)
      store(results[f], load(results[f]) * factor);
  }

  void add(const QueryBlock &block, const KeyRange range) {
    block.score(range, k.from(range.first, 0), qColumns, scores);
    const bool drops = plan.ratio > 0.0f;
    if (drops)
      block.draw(range, factors);
    for (std::int64_t i = range.firstColumn; i < block.count; i += kLanes) {
      const Tile column = scores.from(0, i), kept = factors.from(0, i);
      Vector before = load(maxima + i), maximum = before;
      for (std::int64_t j = 0; j < range.count; ++j) {
        Vector score = load(column[j]);
        maximum = score > maximum ? score : maximum;
      }
      store(maxima + i, maximum);
      maximum = maximum == -INFINITY ? Vector{} : maximum;
      Vector sum = {};
      for (std::int64_t j = 0; j < range.count; ++j) {
        Vector p = probabilityOf(load(column[j]) - maximum);
        sum += p;
        store(column[j], drops ? p * load(kept[j]) : p);
      }
      Vector fading = probabilityOf(before - maximum);
      store(sums + i, load(sums + i) * fading + sum);
      if (range.first > 0)
        scaleResults(i, fading);
    }
    std::int64_t column = range.firstColumn;
    products.multiply(transposed(v.from(range.first, 0)),
                      scores.from(0, column), yColumns.from(0, column),
                      plan.valueDepth, block.count - column, range.count,
                      /*adds=*/true);
  }

  void finish(const QueryBlock &block, void *y, float *statistics) const {
    for (std::int64_t i = 0; i < block.count; i += kLanes) {
      Vector sum = load(sums + i);
      scaleResults(i, sum == 0.0f ? Vector{} : 1.0f / sum);
    }
    transpose(yColumns, yRows, plan.valueDepth, block.count);
    writeRows(yRows, 1.0f, y, block.rowsIn(plan.strides.y, plan.valueDepth));
    statistics += 2 * plan.positionOf(block.batch, block.head, block.first);
    for (std::int64_t i = 0; i < block.count; ++i) {
      bool isEmpty = sums[i] == 0.0f;
      statistics[2 * i] = isEmpty ? 0.0f : maxima[i];
      statistics[2 * i + 1] = isEmpty ? 0.0f : std::log(sums[i]);
    }
  }

  const Tile yColumns = space.take(plan.valueDepth, width);
  const Tile yRows = space.take(width, plan.valueDepth);
  float maxima[kQueryBlock] = {}, sums[kQueryBlock] = {};
};

class Backward : public Pass {
public:
  using Pass::Pass;

  /// Runs `task` for each sample of a run; its `keyHead` counts the key heads
  /// of runs. dq needs a task with all keys, the other gradients one with all
  /// queries.
  void run(Task task, const AttentionGradients &call, const BiasSums &sums,
           bool givesDq, bool givesDkAndDv) {
    const std::int64_t run = task.keyHead / plan.keyHeads;
    const std::int64_t keyHead = task.keyHead % plan.keyHeads;
    Tile dbias = {};
    if (plan.trainsBias && givesDkAndDv) {
      dbias = sums.of(run, 0);
      for (std::int64_t i = 0; i < plan.group; ++i)
        clear(sums.of(run, keyHead * plan.group + i).from(task.firstKey, 0),
              task.endKey - task.firstKey);
    }
    for (std::int64_t b = plan.batch * run / sums.runs;
         b < plan.batch * (run + 1) / sums.runs; ++b) {
      task.keyHead = b * plan.keyHeads + keyHead;
      runSample(task, call, dbias, givesDq, givesDkAndDv);
    }
  }

private:
  void runSample(const Task &task, const AttentionGradients &call, Tile dbias,
                 bool givesDq, bool givesDkAndDv) {
    const Tile dkOfTask = dk.from(task.firstKey, 0);
    const Tile dvOfTask = dv.from(task.firstKey, 0);
    if (givesDkAndDv) {
      clear(dkOfTask, task.endKey - task.firstKey);
      clear(dvOfTask, task.endKey - task.firstKey);
    }
    forEachBlock(task, [&](const QueryBlock &block) {
      prepare(block, call);
      block.forEachRange(task.firstKey, task.endKey,
                         [&](const KeyRange &range) {
                           differentiate(block, range);
                           if (dbias.data)
                             addToDbias(block, range, dbias);
                           if (plan.softcap > 0.0f)
                             undoCap(block, range);
                           if (givesDq)
                             addToDq(block, range);
                           if (givesDkAndDv)
                             addToDkAndDv(block, range);
                         });
      if (!givesDq)
        return;
      transpose(dqColumns, q, plan.depth, block.count);
      writeRows(q, plan.scale, call.dq,
                block.rowsIn(plan.gradients.q, plan.depth));
    });
    if (!givesDkAndDv)
      return;
    writeRows(dkOfTask, products.scoreScale, call.dk,
              keyRows(task, plan.gradients.k, plan.depth));
    writeRows(dvOfTask, 1.0f, call.dv,
              keyRows(task, plan.gradients.v, plan.valueDepth));
  }

  void prepare(const QueryBlock &block, const AttentionGradients &call) {
    // y passes through the tiles of dy and dq, which are still free.
    readColumns(call.y, block.rowsIn(plan.strides.y, plan.valueDepth), 1.0f, dy,
                dqColumns);
    readColumns(call.dy, block.rowsIn(plan.gradients.y, plan.valueDepth), 1.0f,
                dy, dyColumns);
    for (std::int64_t i = 0; i < block.count; i += kLanes) {
      Vector sum = {};
      for (std::int64_t f = 0; f < plan.valueDepth; ++f)
        sum += load(dqColumns[f] + i) * load(dyColumns[f] + i);
      store(means + i, sum);
    }
    clear(dqColumns, wholeVectors(plan.depth));
    const float *statistics =
        call.statistics +
        2 * plan.positionOf(block.batch, block.head, block.first);
    for (std::int64_t i = 0; i < block.count; ++i) {
      maxima[i] = statistics[2 * i];
      logarithms[i] = statistics[2 * i + 1];
    }
  }

  /// Leaves the probabilities after dropout in `scores`, and the gradient by
  /// the scores in `dScores`.
  void differentiate(const QueryBlock &block, const KeyRange range) const {
    std::int64_t column = range.firstColumn;
    block.score(range, k.from(range.first, 0), qColumns, scores, slopes);
    products.multiply(plain(v.from(range.first, 0)), dyColumns.from(0, column),
                      dScores.from(0, column), range.count,
                      block.count - column, plan.valueDepth, /*adds=*/false);
    const bool drops = plan.ratio > 0.0f;
    if (drops)
      block.draw(range, factors);
    for (std::int64_t i = column; i < block.count; i += kLanes) {
      const Tile s = scores.from(0, i), ds = dScores.from(0, i);
      const Tile kept = factors.from(0, i);
      Vector maximum = load(maxima + i), logarithm = load(logarithms + i);
      Vector mean = load(means + i);
      for (std::int64_t j = 0; j < range.count; ++j) {
        Vector p = probabilityOf(load(s[j]) - maximum - logarithm);
        Vector dp = load(ds[j]);
        store(s[j], drops ? p * load(kept[j]) : p);
        store(ds[j], p * ((drops ? dp * load(kept[j]) : dp) - mean));
      }
    }
  }

  /// `dbias` has the rows of all heads, one head below the other.
  void addToDbias(const QueryBlock &block, const KeyRange &range,
                  Tile dbias) const {
    for (std::int64_t i = range.firstColumn; i < block.count; i += kLanes) {
      const Tile ds = dScores.from(0, i);
      const Tile to =
          dbias.from(block.head * plan.keys + range.first, block.first + i);
      const Mask isReplaced =
          plan.maskReplacesBias ? load(maxima + i) <= kMaskShows : Mask{};
      for (std::int64_t j = 0; j < range.count; ++j)
        store(to[j], load(to[j]) + (isReplaced ? Vector{} : load(ds[j])));
    }
  }

  /// Turns `dScores` into the gradient by the scores before they were capped.
  void undoCap(const QueryBlock &block, const KeyRange &range) const {
    for (std::int64_t j = 0; j < range.count; ++j)
      for (std::int64_t i = range.firstColumn; i < block.count; i += kLanes)
        store(dScores[j] + i, load(dScores[j] + i) * load(slopes[j] + i));
  }

  void addToDq(const QueryBlock &block, const KeyRange &range) const {
    std::int64_t column = range.firstColumn;
    products.multiply(transposed(k.from(range.first, 0)),
                      dScores.from(0, column), dqColumns.from(0, column),
                      plan.depth, block.count - column, range.count,
                      /*adds=*/true);
  }

  void addToDkAndDv(const QueryBlock &block, const KeyRange &range) const {
    std::int64_t column = range.firstColumn;
    products.multiply(plain(dScores.from(0, column)), q.from(column, 0),
                      dk.from(range.first, 0), range.count, plan.depth,
                      block.count - column, /*adds=*/true);
    products.multiply(plain(scores.from(0, column)), dy.from(column, 0),
                      dv.from(range.first, 0), range.count, plan.valueDepth,
                      block.count - column, /*adds=*/true);
  }

  const Tile dk = space.take(plan.keys, plan.depth);
  const Tile dv = space.take(plan.keys, plan.valueDepth);
  const Tile dy = space.take(width, plan.valueDepth);
  const Tile dyColumns = space.take(plan.valueDepth, width);
  const Tile dqColumns =
      space.take(std::max(plan.depth, plan.valueDepth), width);
  const Tile dScores = space.take(kKeyBlock, width);
  const Tile slopes = space.take(plan.softcap > 0.0f ? kKeyBlock : 0, width);
  float maxima[kQueryBlock] = {}, logarithms[kQueryBlock] = {};
  /// <dy, y>: the mean of the gradient by a query's probabilities.
  float means[kQueryBlock] = {};
};

template <typename PassType> struct AttentionState final : Kernel::State {
  explicit AttentionState(const AttentionPlan &plan)
      : plan(plan), bytesPerThread(PassType(plan, {}, nullptr).bytes()) {
    workspace = ThreadSpace::total(bytesPerThread) + BiasSums(plan).bytes();
  }

  /// They lie behind the tiles of all threads.
  BiasSums biasSums() const {
    BiasSums sums(plan);
    std::size_t tiles = ThreadSpace::total(bytesPerThread);
    auto *space =
        static_cast<std::byte *>(kernels::workspace(tiles + sums.bytes()));
    sums.data = reinterpret_cast<float *>(space + tiles);
    return sums;
  }

  /// Calls `body(pass, task)` for each task in [0, count).
  template <typename Body>
  void forEachTask(const AttentionInputs &inputs, std::int64_t count,
                   const Body &body) const {
    ThreadSpace space(bytesPerThread);
    std::int64_t work = plan.batch * plan.heads * plan.queries * plan.keys *
                        (plan.depth + plan.valueDepth) / kLanes;
    parallelTasks(count, work, [&](std::int64_t task, int thread) {
      PassType pass(plan, inputs, space.of(thread));
      body(pass, task);
    });
  }

  AttentionPlan plan;
  std::size_t bytesPerThread;
};

/// Into how many parts each of `heads` is cut, so that all threads end at
/// about the same time.
std::int64_t partsFor(std::int64_t heads, std::int64_t most) {
  std::int64_t threads = maxThreads();
  if (threads == 1 || heads == 0)
    return 1;
  return std::max<std::int64_t>(1,
                                std::min(most, blocksOf(8 * threads, heads)));
}

std::int64_t queryBlocksOf(const AttentionPlan &plan) {
  return plan.group * blocksOf(plan.queries, kQueryBlock);
}

void runForward(const AttentionState<Forward> &state,
                const AttentionInputs &inputs, void *y, float *statistics) {
  const AttentionPlan &plan = state.plan;
  std::int64_t heads = plan.batch * plan.keyHeads;
  std::int64_t parts = partsFor(heads, queryBlocksOf(plan));
  state.forEachTask(inputs, heads * parts, [&](Forward &pass, std::int64_t i) {
    pass.run({i / parts, i % parts, parts, 0, plan.keys}, y, statistics);
  });
}

/// Adds the sums of the runs and heads that share a part of the bias.
void gatherBiasSums(const AttentionPlan &plan, const BiasSums &sums,
                    float *dbias) {
  const std::int64_t runs = plan.biasBatch == 1 ? sums.runs : 1;
  const std::int64_t heads = plan.biasHeads == 1 ? plan.heads : 1;
  const std::int64_t strips = blocksOf(plan.keys, kLanes);
  auto gatherStrip = [&](std::int64_t task, int /*thread*/) {
    const std::int64_t b = task / strips / plan.biasHeads;
    const std::int64_t head = task / strips % plan.biasHeads;
    const std::int64_t key = task % strips * kLanes;
    const std::int64_t keys = std::min(kLanes, plan.keys - key);
    for (std::int64_t i = 0; i < plan.queries; i += kLanes) {
      Vector square[kLanes] = {};
      for (std::int64_t n = 0; n < runs * heads; ++n) {
        const Tile part = sums.of(b + n / heads, head + n % heads).from(key, i);
        for (std::int64_t l = 0; l < keys; ++l)
          square[l] += load(part[l]);
      }
      transpose(square);
      for (std::int64_t l = 0; l < std::min(kLanes, plan.queries - i); ++l)
        store(dbias + rowAt(plan.bias, b, head, i + l) + key, square[l], keys);
    }
  };
  parallelTasks(plan.biasBatch * plan.biasHeads * strips,
                sums.runs * sums.perRun, gatherStrip);
}

/// One task for a whole key head takes five products. Threads share a head by
/// separate tasks for dq and for dk and dv, which takes seven; this pays for
/// the last heads if they would leave many threads idle.
void runBackward(const AttentionState<Backward> &state,
                 const AttentionInputs &inputs,
                 const AttentionGradients &call) {
  const AttentionPlan &plan = state.plan;
  const BiasSums sums = state.biasSums();
  std::int64_t heads = sums.runs * plan.keyHeads, threads = maxThreads();
  std::int64_t shared = heads % threads;
  if (7 * shared >= 5 * threads)
    shared = 0;
  std::int64_t whole = heads - shared;
  std::int64_t keyBlocks = blocksOf(plan.keys, kKeyBlock);
  std::int64_t keyParts = partsFor(shared, keyBlocks);
  std::int64_t queryParts = partsFor(shared, queryBlocksOf(plan));
  std::int64_t parts = keyParts + queryParts;
  auto keyAt = [&](std::int64_t part) {
    return std::min(plan.keys, keyBlocks * part / keyParts * kKeyBlock);
  };
  state.forEachTask(
      inputs, whole + shared * parts, [&](Backward &pass, std::int64_t i) {
        if (i < whole)
          return pass.run({i, 0, 1, 0, plan.keys}, call, sums, /*givesDq=*/true,
                          /*givesDkAndDv=*/true);
        std::int64_t head = whole + (i - whole) / parts;
        std::int64_t part = (i - whole) % parts;
        if (part < keyParts)
          return pass.run({head, 0, 1, keyAt(part), keyAt(part + 1)}, call,
                          sums,
                          /*givesDq=*/false, /*givesDkAndDv=*/true);
        pass.run({head, part - keyParts, queryParts, 0, plan.keys}, call, sums,
                 /*givesDq=*/true, /*givesDkAndDv=*/false);
      });
  if (plan.trainsBias)
    gatherBiasSums(plan, sums, call.dbias);
}

} // namespace

Attention::Attention(Device &, const AttentionSizes &sizes,
                     const AttentionStrides &strides,
                     const AttentionDropout &dropout)
    : Kernel(reserved(std::make_unique<AttentionState<Forward>>(
          planAttention(sizes, strides, dropout)))) {}

void Attention::operator()(Stream &stream, const void *q, const void *k,
                           const void *v, const float *mask, void *y,
                           float *statistics, DropoutDraw draw,
                           const float *bias, const float *sinks) const {
  const auto &attention = as<AttentionState<Forward>>(state);
  AttentionInputs inputs = {q, k, v, mask, draw, bias, sinks};
  stream.run("attention", [&attention, inputs, y, statistics] {
    runForward(attention, inputs, y, statistics);
  });
}

AttentionGrad::AttentionGrad(Device &, const AttentionSizes &sizes,
                             const AttentionStrides &strides,
                             const AttentionStrides &gradients,
                             const AttentionDropout &dropout)
    : Kernel(reserved(std::make_unique<AttentionState<Backward>>(
          planAttentionGrad(sizes, strides, gradients, dropout)))) {}

void AttentionGrad::operator()(Stream &stream, const void *dy, const void *y,
                               const float *statistics, const void *q,
                               const void *k, const void *v, const float *mask,
                               void *dq, void *dk, void *dv, DropoutDraw draw,
                               const float *bias, float *dbias) const {
  const auto &attention = as<AttentionState<Backward>>(state);
  AttentionInputs inputs = {q, k, v, mask, draw, bias};
  AttentionGradients call = {dy, y, statistics, dq, dk, dv, dbias};
  stream.run("attention_grad", [&attention, inputs, call] {
    runBackward(attention, inputs, call);
  });
}
