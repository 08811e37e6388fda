//===- ChunkedScan.h - Linear attention in chunks ---------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The algorithm is stated once, as steps that both targets run and that the
// cost model prices. Within a chunk, let D[i, j] be the decay from token j to
// token i, `a` that from the start through a token, and `e` that after a token
// to the end. With the state S before the chunk:
//
//   U  = (I + beta strictly_lower(K K^T * D))^-1 beta (V - a K S)
//   Y  = a Q S + (Q K^T * D) U
//   S' = a[last] S + K^T (e U)
//
// Without the delta rule, U = V. Values and states are stored transposed. The
// heads that share queries and keys then form one dense matrix, so these are
// never repeated, and the matmuls sum their gradients over the heads.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_KERNELS_CHUNKEDSCAN_H
#define PARTITA_RUNTIME_KERNELS_CHUNKEDSCAN_H

#include "ChunkSteps.h"

#include <algorithm>

namespace partita::kernels::chunked {

/// These are LinearAttentionSizes, whose header the compiler does not include.
struct Sizes {
  std::int64_t batch, length, keyHeads, heads, depth, valueDepth;
  bool delta;
  Precision type;

  std::int64_t segments() const { return (length + kSegment - 1) / kSegment; }
};

/// The tensors of a call. `y` is its gradient in the backward pass.
struct Tensors {
  const void *q = nullptr, *k = nullptr, *v = nullptr, *decay = nullptr,
             *beta = nullptr, *y = nullptr, *states = nullptr;
  const void *dq = nullptr, *dk = nullptr, *dv = nullptr, *ddecay = nullptr,
             *dbeta = nullptr;
};

/// What the workspace holds at a time: one segment of some groups of heads,
/// which are counted across the samples.
struct Slab {
  int firstGroup, groups;
  std::int64_t segment;
};

/// Calls `run` with each step of one pass over a slab.
template <typename Run> class SlabPass {
public:
  SlabPass(const Sizes &sizes, Precision factors, const Tensors &tensors,
           Slab slab, const Run &run)
      : sizes(sizes), factors(factors), tensors(tensors), slab(slab), run(run) {
  }

  void forward() {
    if (slab.segment == 0)
      clear(carry);
    store(savedState());
    computeStates();
    Matrices y = values();
    multiply(y, states, transposed(q));
    run(Combine{y, fromStart, y});
    multiply(y, u, transposed(scores), /*adds=*/true);
    store(ofValues(tensors.y, y));
  }

  void backward() {
    if (slab.segment == sizes.segments() - 1)
      clear(dcarry);
    run(savedState());
    computeStates();
    Gradients d = {values(),
                   values(),
                   values(),
                   values(),
                   like(states),
                   gate(),
                   perGroup(depth, Precision::f32),
                   perGroup(depth, Precision::f32),
                   like(beta),
                   like(beta)};
    run(ofValues(tensors.y, d.y));
    throughOutput(d);
    if (sizes.delta) {
      throughDeltaRule(d);
    } else {
      run(Scan{dcarry, d.states, fromStart, chunks, /*adds=*/true,
               /*reverse=*/true});
      multiply(d.written, d.states, transposed(k));
      run(Combine{d.u, toEnd, d.written, {}, d.u});
    }
    multiply(d.k, transposed(written), d.states, /*adds=*/true);
    Matrices ofWrites = gate(), ofState = gate(), ddecay = gate();
    run(ColumnDots{ofWrites, d.written, written});
    run(ColumnDots{ofState, d.states, states});
    run(GatesGrad{ddecay, d.sum, ofWrites, ofState, fromStart, d.beta, d.erase,
                  erase});
    store(ofKeys(tensors.dq, d.q));
    store(ofKeys(tensors.dk, d.k));
    store(ofValues(tensors.dv, d.u));
    store(ofGates(tensors.ddecay, ddecay));
    if (sizes.delta)
      store(ofGates(tensors.dbeta, d.beta));
  }

  std::int64_t workspaceBytes() const { return used; }

private:
  /// `read` belongs to what queries or keys read from the state, `states` to
  /// the state after each chunk, and `sum` to the running sum of the decays.
  struct Gradients {
    Matrices y, read, u, written, states, sum, q, k, beta, erase;
  };

  /// Computes the state before each chunk, U and the masked scores.
  void computeStates() {
    Matrices decay = gate();
    run(ofKeys(tensors.q, q));
    run(ofKeys(tensors.k, k));
    run(ofValues(tensors.v, v));
    run(ofGates(tensors.decay, decay));
    if (sizes.delta)
      run(ofGates(tensors.beta, beta));
    run(Gates{decay, beta, rate, fromStart, toEnd, erase});
    multiply(qk, q, transposed(k));
    run(DecayMask{scores, qk, rate, /*keepsDiagonal=*/true});
    if (sizes.delta)
      return applyDeltaRule();
    run(Combine{written, toEnd, v});
    multiply(states, written, k);
    run(Scan{carry, states, fromStart, chunks, /*adds=*/true,
             /*reverse=*/false});
  }

  /// Under the delta rule U depends on the state, so the chunks take turns.
  void applyDeltaRule() {
    Matrices masked = perHead(kChunk, kChunk, Precision::f32);
    kk = like(qk);
    inverse = like(scores);
    retrieved = values();
    u = values();
    multiply(kk, k, transposed(k));
    run(DecayMask{masked, kk, rate, /*keepsDiagonal=*/false});
    run(Invert{inverse, masked, beta});
    Matrices error = allocate(heads, valueDepth, kChunk, factors);
    for (int chunk = 0; chunk < chunks; ++chunk) {
      auto at = chunkOf(chunk);
      run(Scan{carry, at(states), at(fromStart), 1, /*adds=*/false,
               /*reverse=*/false});
      multiply(at(retrieved), at(states), transposed(at(k)));
      run(Combine{error, at(beta), at(v), at(erase), at(retrieved)});
      multiply(at(u), error, transposed(at(inverse)));
      run(Combine{at(written), at(toEnd), at(u)});
      multiply(carry, at(written), at(k), /*adds=*/true);
    }
  }

  /// Takes the gradient through the line for Y. It leaves each chunk's term of
  /// the state's gradient in `d.states`, and is the last to need the scores.
  void throughOutput(const Gradients &d) {
    Matrices read = d.written, dscores = scores;
    Matrices dqk = perGroup(kChunk, factors);
    run(Combine{d.read, fromStart, d.y});
    multiply(read, states, transposed(q));
    run(ColumnDots{d.sum, d.read, read});
    multiply(d.states, d.read, q);
    multiply(d.u, d.y, scores);
    multiply(dscores, transposed(d.y), u);
    run(DecayMask{dscores, dscores, rate, /*keepsDiagonal=*/true});
    run(DecayMaskGrad{d.sum, dscores, qk});
    run(SumHeads{dqk, dscores});
    multiply(d.q, transposed(d.read), states);
    multiply(d.q, dqk, k, /*adds=*/true);
    multiply(d.k, transposed(dqk), q);
  }

  /// Takes the gradient through the line for U, and leaves that of V in `d.u`.
  void throughDeltaRule(const Gradients &d) {
    Matrices derror = d.y, dmasked = scores, dkk = perGroup(kChunk, factors);
    for (int chunk = chunks; chunk-- > 0;) {
      auto at = chunkOf(chunk);
      run(Scan{dcarry, at(d.states), at(fromStart), 1, /*adds=*/true,
               /*reverse=*/true});
      multiply(at(d.written), at(d.states), transposed(at(k)));
      run(Combine{at(d.u), at(toEnd), at(d.written), {}, at(d.u)});
      multiply(at(derror), at(d.u), at(inverse));
      run(Combine{at(d.read), at(erase), at(derror)});
      multiply(dcarry, at(d.read), at(k), /*adds=*/true);
    }
    run(Combine{d.u, beta, derror});
    run(ColumnDots{d.beta, derror, v});
    run(ColumnDots{d.erase, derror, retrieved});
    multiply(dmasked, transposed(derror), u, /*adds=*/false, -1.0f);
    run(DecayMask{dmasked, dmasked, rate, /*keepsDiagonal=*/false});
    run(DecayMaskGrad{d.sum, dmasked, kk, beta, d.beta});
    run(SumHeads{dkk, dmasked, beta});
    multiply(d.k, transposed(d.read), states, /*adds=*/true);
    multiply(d.k, dkk, k, /*adds=*/true);
    multiply(d.k, transposed(dkk), k, /*adds=*/true);
  }

  //===--- Matmuls --------------------------------------------------------===//

  struct Operand : Matrices {
    // NOLINTNEXTLINE(google-explicit-constructor)
    Operand(const Matrices &matrices, bool isTransposed = false)
        : Matrices(matrices), isTransposed(isTransposed) {}
    bool isTransposed;
  };
  static Operand transposed(const Matrices &x) { return {x, true}; }

  /// Beside a matrix that a group shares, its heads are one tall matrix.
  void multiply(Matrices y, Operand a, Operand b, bool adds = false,
                float alpha = 1.0f) {
    // A shard without heads still writes the gradients of shared keys.
    int batch = heads == 0 ? y.count : std::min({y.count, a.count, b.count});
    if (batch == 0)
      return;
    for (Matrices *each : std::initializer_list<Matrices *>{&y, &a, &b}) {
      each->rows *= each->count / batch;
      each->count = batch;
    }
    run(Multiply{y, a, b, a.isTransposed, b.isTransposed, adds, alpha});
  }

  //===--- Tensors --------------------------------------------------------===//

  Transfer ofTokens(const void *tensor, Precision type, std::int64_t allHeads,
                    std::int64_t columns, const Matrices &matrices) const {
    auto inGroup = static_cast<int>(allHeads / sizes.keyHeads);
    return {tensor,
            type,
            sizes.length,
            static_cast<int>(allHeads),
            static_cast<int>(columns),
            slab.firstGroup * inGroup,
            slab.groups * inGroup,
            firstToken,
            kChunk,
            matrices};
  }
  Transfer ofKeys(const void *tensor, const Matrices &matrices) const {
    return ofTokens(tensor, sizes.type, sizes.keyHeads, sizes.depth, matrices);
  }
  Transfer ofGates(const void *tensor, const Matrices &matrices) const {
    return ofTokens(tensor, Precision::f32, sizes.heads, 1, matrices);
  }
  Transfer ofValues(const void *tensor, const Matrices &matrices) const {
    Transfer transfer =
        ofTokens(tensor, sizes.type, sizes.heads, sizes.valueDepth, matrices);
    transfer.transposes = true;
    return transfer;
  }
  Transfer savedState() const {
    Transfer transfer = ofTokens(tensors.states, Precision::f32, sizes.heads,
                                 sizes.depth, carry);
    // Each head counts as a sample whose rows are those of all its states.
    transfer.heads = 1;
    transfer.rows = static_cast<int>(sizes.valueDepth);
    transfer.length = sizes.segments() * transfer.rows;
    transfer.firstRow = slab.segment * transfer.rows;
    return transfer;
  }
  void store(Transfer transfer) {
    transfer.stores = true;
    run(transfer);
  }
  void clear(const Matrices &state) {
    Transfer nothing = savedState();
    nothing.rows = 0;
    nothing.matrices = state;
    run(nothing);
  }

  //===--- The workspace --------------------------------------------------===//

  /// Tensor cores and vectors want rows of a multiple of 16 elements.
  static int padded(std::int64_t size) {
    return static_cast<int>(std::max<std::int64_t>(size + 15, 16) / 16 * 16);
  }
  Matrices allocate(int count, int rows, int columns, Precision type) {
    Matrices made{used, count, rows, columns, type};
    used += made.bytes();
    return made;
  }
  Matrices like(const Matrices &x) {
    return allocate(x.count, x.rows, x.columns, x.type);
  }
  Matrices perHead(int rows, int columns, Precision type) {
    return allocate(chunks * heads, rows, columns, type);
  }
  Matrices perGroup(int columns, Precision type) {
    return allocate(chunks * slab.groups, kChunk, columns, type);
  }
  Matrices values() { return perHead(valueDepth, kChunk, factors); }
  Matrices gate() { return perHead(kChunk, 1, Precision::f32); }
  auto chunkOf(int chunk) const {
    return [chunk, all = chunks](Matrices x) {
      x.count /= all;
      x.offset += chunk * x.bytes();
      return x;
    };
  }

  const Sizes &sizes;
  Precision factors;
  const Tensors &tensors;
  Slab slab;
  const Run &run;

  std::int64_t firstToken = slab.segment * kSegment;
  int chunks = static_cast<int>(
      (std::min(kSegment, sizes.length - firstToken) + kChunk - 1) / kChunk);
  int heads = slab.groups * static_cast<int>(sizes.heads / sizes.keyHeads);
  int depth = padded(sizes.depth), valueDepth = padded(sizes.valueDepth);
  std::int64_t used = 0;

  /// These two come first, so that they stay in place from segment to segment.
  Matrices carry = allocate(heads, valueDepth, depth, Precision::f32);
  Matrices dcarry = like(carry);
  Matrices q = perGroup(depth, factors), k = like(q), v = values(), u = v;
  Matrices rate = gate(), fromStart = gate(), toEnd = gate();
  Matrices beta = sizes.delta ? gate() : Matrices(), erase = like(beta);
  Matrices qk = perGroup(kChunk, Precision::f32);
  Matrices scores = perHead(kChunk, kChunk, factors);
  /// `written` is e U, and `retrieved` is K S.
  Matrices states = perHead(valueDepth, depth, factors), written = values();
  Matrices kk, inverse, retrieved;
};

/// Divides a pass into slabs that fit a workspace of `budget` bytes, as far as
/// one group does. The results do not depend on that division.
class Plan {
public:
  Plan(const Sizes &sizes, bool isGrad, Precision factors, std::int64_t budget)
      : sizes(sizes), isGrad(isGrad), factors(factors),
        groups(sizes.length > 0 ? static_cast<int>(sizes.batch * sizes.keyHeads)
                                : 0) {
    if (groups == 0)
      return;
    groupBytes = runSlab({}, {0, 1, 0}, [](const auto &) {});
    std::int64_t most = std::max<std::int64_t>(budget / groupBytes, 1);
    std::int64_t slabs = (groups + most - 1) / most;
    perSlab = static_cast<int>((groups + slabs - 1) / slabs);
  }

  static Plan onGpu(const Sizes &sizes, bool isGrad) {
    return {sizes, isGrad, sizes.type, std::int64_t(256) << 20};
  }

  std::size_t workspaceBytes() const {
    return static_cast<std::size_t>(perSlab * groupBytes);
  }

  /// Calls run(step) for all steps, in order.
  template <typename Run>
  void forEachStep(const Tensors &tensors, const Run &run) const {
    for (int first = 0; first < groups; first += perSlab)
      for (std::int64_t i = 0; i < sizes.segments(); ++i)
        runSlab(tensors,
                {first, std::min(perSlab, groups - first),
                 isGrad ? sizes.segments() - 1 - i : i},
                run);
  }

  /// Calls visit(step, how often it runs) for the steps of each size of slab.
  template <typename Visit> void forEachDistinctStep(const Visit &visit) const {
    auto visitSlab = [&](int count, std::int64_t segment, std::int64_t times) {
      if (count > 0 && times > 0)
        runSlab({}, {0, count, segment},
                [&](const auto &step) { visit(step, times); });
    };
    auto visitRow = [&](int count, std::int64_t times) {
      const std::int64_t last = sizes.segments() - 1;
      visitSlab(count, 0, times);
      visitSlab(count, 1, times * (last - 1));
      visitSlab(count, last, last > 0 ? times : 0);
    };
    visitRow(perSlab, groups / perSlab);
    visitRow(groups % perSlab, 1);
  }

private:
  template <typename Run>
  std::int64_t runSlab(const Tensors &tensors, Slab slab,
                       const Run &run) const {
    SlabPass<Run> pass(sizes, factors, tensors, slab, run);
    isGrad ? pass.backward() : pass.forward();
    return pass.workspaceBytes();
  }

  Sizes sizes;
  bool isGrad;
  Precision factors;
  int groups, perSlab = 1;
  std::int64_t groupBytes = 0;
};

} // namespace partita::kernels::chunked

#endif // PARTITA_RUNTIME_KERNELS_CHUNKEDSCAN_H
