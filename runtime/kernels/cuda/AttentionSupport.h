//===- AttentionSupport.h - Which attention cuDNN computes ------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The support matrix of cuDNN's fused attention, as far as it can be known
// without a GPU; cuDNN itself has the last word. The runtime chooses by it and
// the compiler prices by it, so it depends on neither of them.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_KERNELS_CUDA_ATTENTIONSUPPORT_H
#define PARTITA_KERNELS_CUDA_ATTENTIONSUPPORT_H

#include <algorithm>
#include <cstdint>
#include <limits>
#include <string>

namespace partita::kernels {

enum class AttentionPass { forward, backward };

struct CudnnPlatform {
  /// The compute capability, as 90 for 9.0.
  int architecture = 0;
  /// As cudnnGetVersion gives it; 0 in a build without cudnn-frontend.
  std::size_t version = 0;

  int generation() const { return architecture / 10; }
};

/// The compiler cannot know which cuDNN a program will find, and assumes this.
constexpr std::size_t kAssumedCudnnVersion = 91900;

/// Of addresses and strides, in bytes.
constexpr std::int64_t kCudnnAlignment = 16;

/// A pass is cut into calls whose scratch tensors each take at most this much.
constexpr std::int64_t kMostCallBytes = std::int64_t(512) << 20;

/// cuDNN reserves room for each packed sample as if it had the greatest length
/// that its call allows. So a call takes the samples whose lengths differ by at
/// most this factor.
constexpr std::int64_t kLengthRatio = 8;

/// From this length on, a packed row gains more by skipping its hidden scores
/// than the copies and sums around cuDNN's calls cost.
constexpr std::int64_t kShortestSkippingRow = 4096;

/// Calls take tiles with a side between these two.
constexpr std::int64_t kSmallestSide = 128, kLargestSide = 8192;

/// The check of kernels shortens rows to this length, which has two tiles.
constexpr std::int64_t kCheckedLength = 2 * kSmallestSide;

/// What the choice depends on. No size is 0.
struct AttentionProblem {
  enum class Mask {
    none,
    /// An added row of keys for each sample.
    padding,
    /// Margins that the queries of a sample share.
    span,
    /// Margins for each query.
    packing,
    /// Any other added mask.
    dense
  };

  std::int64_t batch = 1, heads = 1, keyHeads = 1, queries = 1, keys = 1;
  std::int64_t depth = 1, valueDepth = 1;
  bool isHalf = true;
  /// Query i sees the keys from i + windowStart to i + diagonal.
  std::int64_t windowStart = std::numeric_limits<std::int32_t>::min();
  std::int64_t diagonal = std::numeric_limits<std::int32_t>::max();
  Mask mask = Mask::none;
  bool biased = false, trainsBias = false;
  /// Whether samples, or heads, differ in their mask or their bias.
  bool variesBySample = false, variesByHead = false;
  bool drops = false, isCapped = false;
  /// Whether the program was compiled with --attention fast.
  bool fast = false;
  /// Whether a row counts as long as soon as it exceeds the smallest tile.
  bool hasSmallTiles = false;

  std::int64_t group() const { return heads / keyHeads; }
  bool isCausal() const { return diagonal < keys - 1; }
  bool hasWindow() const { return queries - 1 + windowStart > 0; }
};

/// How cuDNN learns which keys are hidden.
enum class MaskForm {
  none,
  /// The number of keys that each sample has before its padding.
  lengths,
  /// A matrix of queries by keys that is added to the scores.
  bias,
  /// Packed samples as sequences of their own, with offsets and lengths.
  ragged
};

struct CudnnChoice {
  /// Empty if cuDNN is to be used. Otherwise what was found and is expected.
  std::string obstacle;
  MaskForm form = MaskForm::none;
  /// Whether cuDNN knows the causal diagonal and the window, and so skips what
  /// they hide. Otherwise they are part of the bias.
  bool skipsHidden = true;
  /// Of an element of the bias: 2 if it only hides keys, and otherwise 4.
  std::int64_t biasBytes = 0;
  bool isDeterministic = false;
  /// Whether the backward pass writes the gradient by the scores to memory,
  /// which is how most engines make it deterministic.
  bool storesScores = false;
  /// What one call takes. They divide the sizes of the problem, and only a
  /// single sample is cut by heads.
  std::int64_t batch = 0, keyHeads = 0;
  /// Unless it is 0, a call takes at most this many queries and keys.
  std::int64_t tileSide = 0;
};

/// The tiles of one block of queries, where a row is too long for one call.
struct TileRow {
  TileRow(const AttentionProblem &problem, std::int64_t side,
          std::int64_t firstQuery)
      : queries(std::min(side, problem.queries - firstQuery)),
        plainKeys(firstQuery + problem.diagonal < problem.keys - 1
                      ? firstQuery + problem.diagonal
                      : problem.keys),
        diagonalKeys(std::min(queries, problem.keys - plainKeys)) {}

  std::int64_t queries;
  /// The diagonal hides none of the first keys, which are cut into tiles. The
  /// next ones, if there are any, are one causal tile.
  std::int64_t plainKeys, diagonalKeys;
};

namespace support {

using std::to_string;

inline std::string platformObstacle(const CudnnPlatform &platform) {
  if (platform.version == 0)
    return "Partita was built without cudnn-frontend; run tools/quickstart, "
           "which installs it";
  // Earlier ones are deterministic on Hopper only, and need workarounds.
  if (platform.version < 91801)
    return "found cuDNN " + to_string(platform.version / 10000) + "." +
           to_string(platform.version / 100 % 100) + "." +
           to_string(platform.version % 100) + ", expected 9.18.1 or newer";
  if (platform.architecture < 80)
    return "found a GPU of compute capability " +
           to_string(platform.architecture / 10) + "." +
           to_string(platform.architecture % 10) + ", expected 8.0 or newer";
  return "";
}

inline std::string optionObstacle(const AttentionProblem &problem) {
  if (!problem.isHalf)
    return "found elements of f32, expected bf16 or f16";
  if (problem.drops && !problem.fast)
    return "cuDNN would draw other dropout masks than Partita; allow that "
           "with --attention fast";
  if (problem.diagonal < 0)
    return "found the causal diagonal " + to_string(problem.diagonal) +
           ", expected none below 0";
  return problem.keys == 1 ? "found 1 key, expected more" : "";
}

/// Whether these are the heads for which Blackwell has only a deterministic
/// backward pass.
inline bool hasLargestHeads(const AttentionProblem &problem,
                            const CudnnPlatform &platform) {
  return platform.generation() == 10 && platform.version >= 92300 &&
         problem.depth == 256 && problem.valueDepth == 256;
}

inline std::string depthObstacle(const AttentionProblem &problem,
                                 AttentionPass pass,
                                 const CudnnPlatform &platform) {
  const std::int64_t d = problem.depth, e = problem.valueDepth;
  const int generation = platform.generation();
  const bool isForward = pass == AttentionPass::forward;
  std::int64_t most =
      generation == 9 || (isForward && problem.queries > 1) ? 256 : 128;
  // NVIDIA/cudnn-frontend, issue 2401: wider values give a wrong result.
  if (generation == 10 && d <= 128 && platform.version >= 92301 &&
      platform.version < 92900)
    most = 128;
  if (hasLargestHeads(problem, platform) ||
      (generation == 10 && d == 192 && e == 128) ||
      (d % 8 == 0 && e % 8 == 0 && std::max(d, e) <= most))
    return "";
  return "found heads of " + to_string(d) + " and " + to_string(e) +
         " features, expected multiples of 8 up to " + to_string(most);
}

/// Whether a row is packed and long, and no window bounds its work already.
inline bool isLongPackedRow(const AttentionProblem &problem) {
  return problem.mask == AttentionProblem::Mask::packing &&
         problem.keys >= (problem.hasSmallTiles ? kSmallestSide + 1
                                                : kShortestSkippingRow) &&
         !problem.hasWindow();
}

inline CudnnChoice chooseForm(const AttentionProblem &problem,
                              AttentionPass pass,
                              const CudnnPlatform &platform) {
  using Mask = AttentionProblem::Mask;
  const bool isDeterministic =
      !problem.fast || hasLargestHeads(problem, platform);
  CudnnChoice choice;
  choice.isDeterministic = isDeterministic;
  choice.storesScores = isDeterministic && platform.generation() != 10;
  // cuDNN takes no bounds beside a soft cap, and no window that begins behind
  // the query or lies outside the keys.
  if (problem.isCapped)
    choice.skipsHidden = !problem.isCausal() && !problem.hasWindow();
  else if (problem.hasWindow())
    choice.skipsHidden =
        problem.windowStart <= 0 && problem.queries <= problem.keys;

  const bool isPlain =
      choice.skipsHidden && !problem.biased && !problem.isCapped;
  // A deterministic backward pass of ragged tensors is refused on compute
  // capabilities 8 and 12. Elsewhere it stores the scores of a whole row for
  // each sample that the row might hold. A forward pass is always
  // deterministic.
  const bool mayBeRagged =
      (!isDeterministic ||
       (pass == AttentionPass::forward && isLongPackedRow(problem))) &&
      problem.queries == problem.keys &&
      (problem.diagonal == 0 || !problem.isCausal());
  if (problem.mask == Mask::none && choice.skipsHidden && !problem.biased)
    return choice;
  if (isPlain && (problem.mask == Mask::padding || problem.mask == Mask::span))
    choice.form = MaskForm::lengths;
  else if (isPlain && problem.mask == Mask::packing && mayBeRagged)
    choice.form = MaskForm::ragged;
  else
    choice.form = MaskForm::bias;
  // 16 bits would lose the differences between large terms, such as ALiBi's.
  const bool hasNumbers = problem.biased || problem.mask == Mask::padding ||
                          problem.mask == Mask::dense;
  if (choice.form != MaskForm::bias)
    return choice;
  choice.biasBytes = hasNumbers ? 4 : 2;
  // Beside a bias, a B200 may get Ampere's engine too.
  choice.storesScores = isDeterministic || problem.trainsBias;
  return choice;
}

inline std::string forwardObstacle(const CudnnChoice &choice,
                                   const CudnnPlatform &platform) {
  // From sdpa/fwd/backend_guard.py of cudnn-frontend 1.35.
  if (platform.generation() == 10 && platform.version >= 92800 &&
      choice.biasBytes == 4)
    return "cuDNN 9.28 and newer may fault on this GPU with a mask or a bias "
           "in fp32";
  return "";
}

inline std::string backwardObstacle(const AttentionProblem &problem,
                                    const CudnnChoice &choice,
                                    const CudnnPlatform &platform) {
  if (hasLargestHeads(problem, platform) &&
      (problem.drops || problem.trainsBias))
    return "cuDNN has neither dropout nor the gradient of a bias for heads of "
           "256 features on this GPU";
  if (problem.isCapped &&
      (platform.generation() == 8 || platform.generation() == 12))
    return "cuDNN has no gradient of a soft cap on this GPU";
  if (platform.generation() == 10 && problem.trainsBias && problem.drops)
    return "cuDNN has no gradient of a bias beside dropout on this GPU";
  // Blackwell's own kernel fails to compile, and Ampere's has neither option.
  if (platform.generation() == 10 && platform.version < 92900 &&
      choice.isDeterministic && choice.form == MaskForm::bias &&
      (problem.isCapped || problem.depth > 128))
    return "cuDNN has no deterministic backward pass on this GPU for a mask "
           "beside a soft cap or heads of more than 128 features";
  if (platform.generation() == 10 && problem.trainsBias && !problem.fast)
    return "cuDNN's gradient of a bias is not deterministic on this GPU; "
           "allow that with --attention fast";
  // cudnn-frontend excludes these sizes in its backend_guard.py.
  if (platform.generation() == 9 && platform.version < 92501 &&
      choice.form == MaskForm::ragged && problem.depth > 192 &&
      problem.valueDepth > 64 && problem.valueDepth <= 128)
    return "cuDNN before 9.25.1 gives wrong gradients on Hopper for packed "
           "rows with these sizes of heads";
  // NVIDIA/cudnn-frontend, pull request 628 and issue 1072. Ragged tensors are
  // declared with a multiple of 128 keys.
  const bool isSpared = choice.form == MaskForm::ragged ||
                        (choice.form == MaskForm::none && problem.isCausal());
  if (platform.generation() == 9 &&
      (problem.queries == 1 || (problem.keys % 128 == 64 && !isSpared)))
    return "cuDNN's backward pass may give NaN on Hopper for " +
           to_string(problem.queries) + " queries and " +
           to_string(problem.keys) +
           " keys; pad sequences to a multiple of 128";
  return "";
}

/// Returns the bytes for one key head of a sample that grow with its length,
/// and not with the square of it.
inline std::int64_t linearBytes(const AttentionProblem &problem,
                                const CudnnChoice &choice, bool isBackward,
                                const CudnnPlatform &platform) {
  const std::int64_t features = problem.depth + problem.valueDepth;
  const std::int64_t rows = std::max(problem.queries, problem.keys);
  // cuDNN sums dq, and dk and dv of each query head, in floats.
  std::int64_t bytes =
      isBackward ? 4 * rows * problem.group() *
                       (problem.depth + (problem.group() > 1 ? features : 0))
                 : 0;
  if (choice.form != MaskForm::ragged)
    return bytes;
  // These GPUs ignore the number of tokens, and assume the greatest lengths.
  if (platform.generation() == 8 || platform.generation() == 12)
    bytes *= kLengthRatio;
  return bytes + (isBackward ? 4 : 2) * rows * (problem.group() + 1) * features;
}

/// Returns the largest divisor of `count` up to `most`, and at least 1.
inline std::int64_t largestDivisor(std::int64_t count, std::int64_t most) {
  std::int64_t divisor = std::clamp<std::int64_t>(most, 1, count);
  while (count % divisor != 0)
    --divisor;
  return divisor;
}

/// Sets the sizes of a call, or else the obstacle.
inline void cutIntoCalls(const AttentionProblem &problem, bool isBackward,
                         const CudnnPlatform &platform, std::int64_t mostBytes,
                         CudnnChoice &choice) {
  auto padded = [](std::int64_t size) { return (size + 127) / 128 * 128; };
  auto fitting = [&](std::int64_t bytes) {
    return mostBytes / std::max<std::int64_t>(bytes, 1);
  };
  const std::int64_t scores =
      isBackward && choice.storesScores
          ? problem.group() * padded(problem.queries) * padded(problem.keys) * 2
          : 0;
  // The gradient of the bias has 16 bits.
  const std::int64_t bias =
      problem.queries * problem.keys *
      (choice.biasBytes + (isBackward && problem.trainsBias ? 2 : 0)) *
      (problem.variesByHead ? problem.group() : 1);
  auto tooLarge = [&](const char *start, std::int64_t bytes, const char *of,
                      bool fastHelps) {
    choice.obstacle =
        start + to_string(bytes >> 20) + " MiB" + of + ", expected at most " +
        to_string(mostBytes >> 20) +
        (fastHelps && !problem.fast ? "; --attention fast needs no such memory"
                                    : "");
  };
  if (bias > mostBytes)
    return tooLarge("cuDNN would need a mask of ", bias, " for one row",
                    problem.mask == AttentionProblem::Mask::packing &&
                        !problem.isCapped && problem.queries == problem.keys);
  if (scores > mostBytes)
    return tooLarge("the backward pass would store ", scores,
                    " of scores for one key head", !problem.trainsBias);

  std::int64_t heads = fitting(
      std::max(scores, linearBytes(problem, choice, isBackward, platform)));
  std::int64_t samples = heads / problem.keyHeads;
  if (problem.variesByHead)
    heads = std::min(heads, fitting(bias));
  if (problem.variesBySample)
    samples = std::min(
        samples, fitting(bias * (problem.variesByHead ? problem.keyHeads : 1)));
  choice.keyHeads = largestDivisor(problem.keyHeads, heads);
  choice.batch = largestDivisor(
      problem.batch, choice.keyHeads < problem.keyHeads ? 1 : samples);
}

/// Whether cuDNN computes every tile of at most `side` queries and keys.
inline bool takesTiles(const AttentionProblem &problem,
                       const CudnnChoice &choice, bool isBackward,
                       const CudnnPlatform &platform, std::int64_t side) {
  for (std::int64_t first = 0; first < problem.queries; first += side) {
    const TileRow row(problem, side, first);
    auto takes = [&](std::int64_t keys, std::int64_t diagonal) {
      AttentionProblem tile = problem;
      tile.queries = row.queries;
      tile.keys = keys;
      tile.diagonal = diagonal;
      return keys != 1 &&
             (!isBackward || backwardObstacle(tile, choice, platform).empty());
    };
    if (row.queries == 1 || !takes(row.plainKeys % side, side) ||
        !takes(row.diagonalKeys, 0))
      return false;
  }
  return true;
}

/// Returns the side of tiles that are small enough for packing to hide some.
/// Hidden tiles still cost their launches, so there are at most four in a row,
/// and a call has enough queries to occupy a GPU.
inline std::int64_t sideOfPackedTiles(const AttentionProblem &problem) {
  constexpr std::int64_t kMostTiles = 4, kFewestQueries = 8192;
  std::int64_t side = kShortestSkippingRow / kMostTiles;
  while (side * kMostTiles < problem.keys ||
         side * problem.batch * problem.heads < kFewestQueries)
    side *= 2;
  return side;
}

/// Makes calls take tiles of at most `side` queries and keys if they can, which
/// removes the obstacle of a row that is too long.
inline void cutIntoTiles(const AttentionProblem &problem, bool isBackward,
                         const CudnnPlatform &platform, std::int64_t mostBytes,
                         std::int64_t side, CudnnChoice &choice) {
  using Mask = AttentionProblem::Mask;
  if ((problem.mask != Mask::none && problem.mask != Mask::packing) ||
      problem.biased || problem.drops || problem.isCapped ||
      problem.hasWindow())
    return;
  // dk and dv of a call's heads are summed in floats. Many heads make for small
  // tiles, of which packing hides more.
  const std::int64_t sums =
      4 * problem.keys * (problem.depth + problem.valueDepth);
  const std::int64_t keyHeads =
      largestDivisor(problem.keyHeads, mostBytes / 2 / sums);
  auto scores = [&] { return 2 * keyHeads * problem.group() * side * side; };
  while (scores() > mostBytes)
    side /= 2;
  if (side < kSmallestSide ||
      !takesTiles(problem, choice, isBackward, platform, side))
    return;
  choice.obstacle.clear();
  const std::int64_t samples =
      mostBytes / std::max(scores(), 2 * keyHeads * sums);
  choice.batch =
      largestDivisor(problem.batch, keyHeads < problem.keyHeads ? 1 : samples);
  choice.keyHeads = keyHeads;
  choice.tileSide = side;
}

inline CudnnChoice choosePass(const AttentionProblem &problem,
                              AttentionPass pass, const CudnnPlatform &platform,
                              std::int64_t mostBytes) {
  const bool isBackward = pass == AttentionPass::backward;
  CudnnChoice choice = chooseForm(problem, pass, platform);
  for (const std::string &obstacle :
       {platformObstacle(platform), optionObstacle(problem),
        depthObstacle(problem, pass, platform),
        isBackward ? backwardObstacle(problem, choice, platform)
                   : forwardObstacle(choice, platform)})
    if (!obstacle.empty())
      return {obstacle};
  cutIntoCalls(problem, isBackward, platform, mostBytes, choice);
  const bool wantsTiles =
      (choice.form == MaskForm::bias && isLongPackedRow(problem)) ||
      (choice.form == MaskForm::none && problem.hasSmallTiles && isBackward);
  const std::int64_t side =
      !wantsTiles ? kLargestSide
      : problem.hasSmallTiles
          ? kSmallestSide
          : std::min(sideOfPackedTiles(problem), kLargestSide);
  if (!choice.obstacle.empty() || (wantsTiles && side < problem.keys))
    cutIntoTiles(problem, isBackward, platform, mostBytes, side, choice);
  return choice;
}

} // namespace support

inline CudnnChoice chooseCudnn(AttentionProblem problem, AttentionPass pass,
                               const CudnnPlatform &platform,
                               std::int64_t mostBytes = kMostCallBytes) {
  CudnnChoice choice;
  if (problem.drops) {
    // The masks of dropout depend on who draws them and in which calls, so both
    // passes choose alike. The forward pass does not know if a bias is trained.
    problem.trainsBias = problem.biased;
    choice = support::choosePass(problem, AttentionPass::forward, platform,
                                 mostBytes);
  }
  if (choice.obstacle.empty())
    choice = support::choosePass(problem,
                                 problem.drops ? AttentionPass::backward : pass,
                                 platform, mostBytes);
  choice.storesScores &= pass == AttentionPass::backward;
  return choice;
}

/// Returns the choice of a problem for its shortened copy: the same graphs in
/// several calls or tiles where the original has these. It has an obstacle if
/// the copy's lengths are among the few that cuDNN gets wrong.
inline CudnnChoice shortenChoice(CudnnChoice choice,
                                 const AttentionProblem &original,
                                 const AttentionProblem &copy,
                                 AttentionPass pass,
                                 const CudnnPlatform &platform) {
  const bool isBackward = pass == AttentionPass::backward;
  choice.batch =
      choice.batch < original.batch || choice.keyHeads < original.keyHeads
          ? 1
          : copy.batch;
  choice.keyHeads = choice.keyHeads < original.keyHeads ? 1 : copy.keyHeads;
  choice.tileSide = std::min(choice.tileSide, kSmallestSide);
  if (choice.tileSide > 0 &&
      !support::takesTiles(copy, choice, isBackward, platform, kSmallestSide))
    choice.obstacle = "cuDNN does not take the last tile of the shortened row";
  else if (isBackward)
    choice.obstacle = support::backwardObstacle(copy, choice, platform);
  return choice;
}

} // namespace partita::kernels

#endif // PARTITA_KERNELS_CUDA_ATTENTIONSUPPORT_H
