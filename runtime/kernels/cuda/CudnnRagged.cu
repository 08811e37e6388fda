//===- CudnnRagged.cu - cuDNN on packed samples ---------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// cuDNN takes packed samples as ragged tensors: [tokens, heads, features], with
// an offset and a length for each sequence. The number of sequences and their
// greatest length are part of the graph, but data here. So there is a graph for
// each class of lengths, with as many sequences as the rows could hold of that
// class. A kernel finds the samples of a class in the margins, and their heads
// are copied side by side.
//
// The blocked path computes what remains: the shortest samples, and queries
// whose margins do not span their sample, as under a sliding window.
//
//===----------------------------------------------------------------------===//

#include "CudnnPass.h"

#include "KernelState.h"
#include "Lanes.h"

using namespace partita;
using namespace partita::kernels;

namespace {

/// The blocked path computes a sample of up to this length in one or two tiles,
/// so that no further call is made for such samples.
constexpr std::int64_t kShortSample = 64;
/// cuDNN multiplies whole tiles, so this many rows behind the last sequence
/// must be finite.
constexpr std::int64_t kTailRows = 256;

/// The samples of more than `above` and up to `longest` tokens.
struct LengthClass {
  std::int64_t above, longest;
};

/// The sequences of a call. Those that no sample fills have one token of zeros,
/// since cuDNN has lengths of 0 only from version 9.25 on.
struct Sequences {
  /// The first row of the batch that the call takes.
  std::int64_t firstRow;
  std::int32_t count;
  /// Where each begins among the tokens of the call's rows, or -1.
  std::int32_t *origins;
  std::int32_t *lengths;
  /// Where each begins in the copies, in tokens; one more says where they end.
  std::int32_t *starts;
  /// The same in elements of q, k, v and y, and the elements of a token.
  std::int32_t *offsets[4];
  std::int32_t widths[4];

  __device__ void set(int i, int origin, int length, int start) const {
    origins[i] = origin;
    lengths[i] = length;
    starts[i] = start;
#pragma unroll
    for (int n = 0; n < 4; ++n)
      offsets[n][i] = start * widths[n];
  }

  /// Returns the sequence that holds a token of the copies.
  __device__ int holding(std::int64_t token) const {
    int low = 0, high = count;
    while (high - low > 1) {
      int middle = (low + high) / 2;
      if (starts[middle] <= token)
        low = middle;
      else
        high = middle;
    }
    return low;
  }
};

/// Whether a sample begins at a token: it does not see the token before it.
__device__ bool beginsSample(const AttentionPlan &plan, const float *margins,
                             std::int64_t firstRow, int token) {
  const int length = static_cast<int>(plan.queries), query = token % length;
  const KeySpan span =
      plan.keysInMargins(margins, firstRow + token / length, query);
  return span.begin >= query || span.end < query;
}

/// One block lists the samples of a class among `tokens` tokens. Each thread
/// takes a range of tokens, and the samples that begin in it.
__global__ void findSequencesKernel(AttentionPlan plan, const float *margins,
                                    int tokens, LengthClass lengths,
                                    Sequences sequences) {
  constexpr int kThreads = cuda::kThreads;
  __shared__ int firsts[kThreads];
  __shared__ int samplesOf[kThreads];
  __shared__ int tokensOf[kThreads];
  const int own = static_cast<int>(threadIdx.x);
  const int range = (tokens + kThreads - 1) / kThreads, begin = own * range;
  const int end = begin + range < tokens ? begin + range : tokens;
  auto begins = [&](int token) {
    return beginsSample(plan, margins, sequences.firstRow, token);
  };

  int first = begin;
  while (first < end && !begins(first))
    ++first;
  firsts[own] = first < end ? first : tokens;
  __syncthreads();
  int next = tokens;
  for (int other = own + 1; other < kThreads && next == tokens; ++other)
    next = firsts[other];
  auto forEachSample = [&](auto visit) {
    for (int token = end - 1, behind = next; token >= first; --token) {
      if (!begins(token))
        continue;
      if (behind - token > lengths.above && behind - token <= lengths.longest)
        visit(token, behind - token);
      behind = token;
    }
  };

  int sample = 0, start = 0;
  forEachSample([&](int, int length) {
    ++sample;
    start += length;
  });
  samplesOf[own] = sample;
  tokensOf[own] = start;
  __syncthreads();
  int allSamples = 0, allTokens = 0;
  for (int other = 0; other < kThreads; ++other) {
    if (other == own) {
      sample = allSamples;
      start = allTokens;
    }
    allSamples += samplesOf[other];
    allTokens += tokensOf[other];
  }
  forEachSample([&](int origin, int length) {
    sequences.set(sample++, origin, length, start);
    start += length;
  });
  for (int i = allSamples + own; i <= sequences.count; i += kThreads)
    sequences.set(i, -1, 1, allTokens + i - allSamples);
}

/// The heads of a call in a tensor, and their copy [tokens, heads, features].
struct HeadCopy {
  FeatureVector *tensor = nullptr, *copy = nullptr;
  /// From `tensor`, which is the first of the call's rows and heads.
  HeadStrides strides;
  /// In vectors: of a head, and of all heads of a token.
  int depth = 1, width = 0;
};

struct HeadCopies {
  static constexpr int kMost = 5;
  HeadCopy each[kMost];
};

/// A warp moves a token into the copies, or out of them.
template <bool kIsInward>
__global__ void copySequencesKernel(Sequences sequences, int rowLength,
                                    HeadCopies copies) {
  const std::int64_t filled = sequences.starts[sequences.count];
  for (std::int64_t token = firstPosition<kWarp>();
       token < filled + (kIsInward ? kTailRows : 0);
       token += positionStride<kWarp>()) {
    const int i = sequences.holding(token);
    const bool isReal = token < filled && sequences.origins[i] >= 0;
    const int origin =
        sequences.origins[i] + static_cast<int>(token) - sequences.starts[i];
#pragma unroll
    for (int n = 0; n < HeadCopies::kMost; ++n) {
      const HeadCopy &heads = copies.each[n];
      for (int j = laneIndex<kWarp>(); j < heads.width; j += kWarp) {
        const std::int64_t at = rowAt(heads.strides, origin / rowLength,
                                      j / heads.depth, origin % rowLength) /
                                    FeatureVector::kFeatures +
                                j % heads.depth;
        FeatureVector &copy = heads.copy[token * heads.width + j];
        if (kIsInward && isReal)
          copy = heads.tensor[at];
        else if (kIsInward)
          copy = {};
        else if (isReal)
          heads.tensor[at] = copy;
      }
    }
  }
}

/// cuDNN's statistics of a call, [sequences, heads, length].
struct PaddedLogSums {
  float *data;
  std::int64_t firstHead, heads, length;
};

/// Returns the position of the query that an element of them belongs to. It is
/// -1 if there is none, or if its margins say something else than its sequence.
__device__ std::int64_t queryOf(const AttentionPlan &plan, const float *margins,
                                const Sequences &sequences,
                                const PaddedLogSums &padded, std::int64_t at) {
  const std::int64_t i = at / padded.length / padded.heads;
  const std::int64_t origin = sequences.origins[i];
  if (origin < 0 || at % padded.length >= sequences.lengths[i])
    return -1;
  const std::int64_t b = sequences.firstRow + origin / plan.queries;
  const std::int64_t first = origin % plan.queries;
  const std::int64_t query = first + at % padded.length;
  const KeySpan band = plan.bandOf(query);
  auto inBand = [&](KeySpan span) {
    return KeySpan{span.begin > band.begin ? span.begin : band.begin,
                   span.end < band.end ? span.end : band.end};
  };
  const KeySpan wanted = inBand(plan.keysInMargins(margins, b, query));
  const KeySpan given = inBand({first, first + sequences.lengths[i]});
  if (wanted.begin != given.begin || wanted.end != given.end)
    return -1;
  return plan.positionOf(
      b, padded.firstHead + at / padded.length % padded.heads, query);
}

__global__ void silenceKernel(std::int64_t count, float *logSums) {
  for (std::int64_t i = cuda::firstIndex(); i < count; i += cuda::indexStride())
    logSums[i] = kSilentLogSum;
}

__global__ void unpadLogSumsKernel(AttentionPlan plan, const float *margins,
                                   Sequences sequences, PaddedLogSums padded,
                                   std::int64_t count, float *statistics,
                                   float *logSums) {
  for (std::int64_t i = cuda::firstIndex(); i < count;
       i += cuda::indexStride()) {
    std::int64_t query = queryOf(plan, margins, sequences, padded, i);
    if (query >= 0)
      keepLogSum(padded.data[i], query, statistics, logSums);
  }
}

__global__ void padLogSumsKernel(AttentionPlan plan, const float *margins,
                                 Sequences sequences, PaddedLogSums padded,
                                 std::int64_t count, const float *statistics,
                                 float *logSums) {
  for (std::int64_t i = cuda::firstIndex(); i < count;
       i += cuda::indexStride()) {
    std::int64_t query = queryOf(plan, margins, sequences, padded, i);
    if (query >= 0 && !isFar(logSumOf(statistics, query)))
      padded.data[i] = logSums[query] = logSumOf(statistics, query);
    else
      padded.data[i] = kSilentLogSum;
  }
}

class RaggedPass final : public CudnnPass {
public:
  RaggedPass(const AttentionPlan &plan, AttentionPass pass,
             const CudnnChoice &choice)
      : CudnnPass(plan, pass, choice), heads(choice.keyHeads * plan.group) {}

  void forward(Stream &stream, const AttentionInputs &in, void *y,
               float *statistics, float *logSums,
               char *workspace) const override {
    const void *tensors[] = {in.q, in.k, in.v, y};
    silence(stream, logSums);
    forEachCall(stream, in, workspace, [&](const Call &call) {
      copy</*kIsInward=*/true>(stream, call, tensors, {0, 1, 2});
      call.tier.graph->run(stream, call.operands, workspace + libraryAt);
      copy</*kIsInward=*/false>(stream, call, tensors, {3});
      cuda::launch(unpadLogSumsKernel, cuda::blocksFor(call.tier.logSums),
                   cuda::kThreads, 0, stream, plan, in.mask, call.sequences,
                   call.padded, call.tier.logSums, statistics, logSums);
    });
  }

  void backward(Stream &stream, const AttentionInputs &in,
                const AttentionGradients &given, float *logSums,
                char *workspace) const override {
    const void *tensors[] = {in.q,     in.k,     in.v,     given.y,
                             given.dq, given.dk, given.dv, given.dy};
    silence(stream, logSums);
    clearKeyGradients(stream, given);
    forEachCall(stream, in, workspace, [&](const Call &call) {
      copy</*kIsInward=*/true>(stream, call, tensors, {0, 1, 2, 3, 7});
      cuda::launch(padLogSumsKernel, cuda::blocksFor(call.tier.logSums),
                   cuda::kThreads, 0, stream, plan, in.mask, call.sequences,
                   call.padded, call.tier.logSums, given.statistics, logSums);
      call.tier.graph->run(stream, call.operands, workspace + libraryAt);
      copy</*kIsInward=*/false>(stream, call, tensors, {4, 5, 6});
    });
  }

private:
  /// The graph for a class of lengths.
  struct Tier {
    LengthClass lengths;
    /// How many sequences it has, their declared length, and the number of its
    /// statistics.
    std::int64_t sequences, length, logSums;
    std::unique_ptr<CudnnAttention> graph;
  };

  struct Call {
    const Tier &tier;
    Sequences sequences;
    std::int64_t firstKeyHead;
    PaddedLogSums padded;
    CudnnOperands operands;
    char *workspace;
  };

  /// Tensors are numbered as q, k, v, y, dq, dk, dv, dy.
  static bool isOfKeys(int tensor) {
    return tensor % 4 == 1 || tensor % 4 == 2;
  }
  std::int64_t depthOf(int tensor) const {
    return tensor % 4 < 2 ? plan.depth : plan.valueDepth;
  }
  std::int64_t widthOf(int tensor) const {
    return (isOfKeys(tensor) ? choice.keyHeads : heads) * depthOf(tensor);
  }

  CudnnCall callOf(const Tier &tier) const {
    CudnnCall call = plainCall();
    call.batch = tier.sequences;
    call.queries = call.keys = tier.length;
    call.hasLengths = true;
    call.tokens = tokens;
    auto stridesOf = [&](int tensor) {
      return HeadStrides{0, tier.length * widthOf(tensor), depthOf(tensor),
                         widthOf(tensor)};
    };
    call.strides = call.gradients = {stridesOf(0), stridesOf(1), stridesOf(2),
                                     stridesOf(3)};
    return call;
  }

  std::string build(const CudnnGpu &gpu) override {
    auto wholeTiles = [](std::int64_t rows) {
      return (rows + 127) / 128 * 128;
    };
    std::int64_t mostSequences = 0, mostLogSums = 0;
    std::int64_t longest = plan.queries;
    do {
      const std::int64_t above = longest / kLengthRatio;
      const std::int64_t count = choice.batch * (plan.queries / (above + 1));
      const std::int64_t length = wholeTiles(longest);
      tiers.push_back(
          {{above, longest}, count, length, count * heads * length, nullptr});
      mostSequences = std::max(mostSequences, count);
      mostLogSums = std::max(mostLogSums, tiers.back().logSums);
      longest = above;
    } while (longest > kShortSample);
    tokens =
        wholeTiles(choice.batch * plan.queries + mostSequences + kTailRows);
    if (tokens * std::max(widthOf(0), widthOf(3)) >
        std::numeric_limits<std::int32_t>::max())
      return "found packed rows of " + std::to_string(plan.queries) +
             " tokens, expected fewer than 2^31 elements for a key head";

    std::size_t libraryBytes = 0;
    for (Tier &tier : tiers) {
      std::string obstacle;
      tier.graph = CudnnAttention::make(gpu, callOf(tier), obstacle);
      if (!tier.graph)
        return obstacle;
      libraryBytes = std::max(libraryBytes, tier.graph->workspaceBytes());
    }
    for (int n = 0; n < (pass == AttentionPass::forward ? 4 : 8); ++n)
      copiesAt[n] = reserve(tokens * widthOf(n) * sizeOf(plan.type));
    for (std::size_t &at : listsAt)
      at = reserve((mostSequences + 1) * sizeof(std::int32_t));
    logSumsAt = reserve(mostLogSums * sizeof(float));
    seedAt = reserve(kSeedBytes);
    libraryAt = reserve(libraryBytes);
    return "";
  }

  void silence(Stream &stream, float *logSums) const {
    const std::int64_t count = plan.batch * plan.heads * plan.queries;
    cuda::launch(silenceKernel, cuda::blocksFor(count), cuda::kThreads, 0,
                 stream, count, logSums);
  }

  Sequences findSequences(Stream &stream, const float *margins,
                          std::int64_t firstRow, const Tier &tier,
                          char *workspace) const {
    auto list = [&](int i) {
      return reinterpret_cast<std::int32_t *>(workspace + listsAt[i]);
    };
    Sequences sequences = {firstRow, static_cast<std::int32_t>(tier.sequences),
                           list(0),  list(1),
                           list(2),  {},
                           {}};
    for (int n = 0; n < 4; ++n) {
      sequences.offsets[n] = list(3 + n);
      sequences.widths[n] = static_cast<std::int32_t>(widthOf(n));
    }
    cuda::launch(findSequencesKernel, 1, cuda::kThreads, 0, stream, plan,
                 margins, static_cast<int>(choice.batch * plan.queries),
                 tier.lengths, sequences);
    return sequences;
  }

  CudnnOperands operandsOf(const Sequences &sequences, char *workspace) const {
    auto at = [&](int tensor) { return workspace + copiesAt[tensor]; };
    CudnnOperands operands;
    operands.q = at(0);
    operands.k = at(1);
    operands.v = at(2);
    operands.y = at(3);
    operands.dq = at(4);
    operands.dk = at(5);
    operands.dv = at(6);
    operands.dy = at(7);
    operands.logSums = reinterpret_cast<float *>(workspace + logSumsAt);
    operands.queryLengths = operands.keyLengths = sequences.lengths;
    std::copy_n(sequences.offsets, 4, operands.offsets);
    return operands;
  }

  template <typename Run>
  void forEachCall(Stream &stream, const AttentionInputs &in, char *workspace,
                   const Run &run) const {
    auto *logSums = reinterpret_cast<float *>(workspace + logSumsAt);
    for (std::int64_t b = 0; b < plan.batch; b += choice.batch)
      for (const Tier &tier : tiers) {
        const Sequences sequences =
            findSequences(stream, in.mask, b, tier, workspace);
        for (std::int64_t g = 0; g < plan.keyHeads; g += choice.keyHeads) {
          Call call = {tier,
                       sequences,
                       g,
                       {logSums, g * plan.group, heads, tier.length},
                       operandsOf(sequences, workspace),
                       workspace};
          seedDropout(stream, in.draw, b, g * plan.group, &tier - tiers.data(),
                      workspace + seedAt, call.operands);
          run(call);
        }
      }
  }

  template <bool kIsInward>
  void copy(Stream &stream, const Call &call, const void *const *tensors,
            std::initializer_list<int> which) const {
    constexpr int kFeatures = FeatureVector::kFeatures;
    const AttentionStrides &s = plan.strides, &g = plan.gradients;
    const HeadStrides strides[] = {s.q, s.k, s.v, s.y, g.q, g.k, g.v, g.y};
    HeadCopies copies;
    HeadCopy *each = copies.each;
    for (int n : which) {
      *each++ = {
          static_cast<FeatureVector *>(
              headOf(tensors[n], strides[n], call.sequences.firstRow,
                     call.firstKeyHead * (isOfKeys(n) ? 1 : plan.group))),
          reinterpret_cast<FeatureVector *>(call.workspace + copiesAt[n]),
          {0, strides[n].batch, strides[n].head, strides[n].row},
          static_cast<int>(depthOf(n) / kFeatures),
          static_cast<int>(widthOf(n) / kFeatures)};
    }
    cuda::launch(copySequencesKernel<kIsInward>,
                 cuda::blocksFor(tokens * kWarp), cuda::kThreads, 0, stream,
                 call.sequences, static_cast<int>(plan.queries), copies);
  }

  /// The query heads of a call, and the tokens that a copy has room for.
  std::int64_t heads, tokens = 0;
  std::vector<Tier> tiers;
  /// Offsets in the workspace.
  std::size_t copiesAt[8] = {}, listsAt[7] = {};
  std::size_t logSumsAt = 0, seedAt = 0, libraryAt = 0;
};

} // namespace

std::unique_ptr<CudnnPass> kernels::raggedPass(const AttentionPlan &plan,
                                               AttentionPass pass,
                                               const CudnnChoice &choice) {
  return std::make_unique<RaggedPass>(plan, pass, choice);
}
