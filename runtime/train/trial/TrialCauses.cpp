//===- TrialCauses.cpp - The usual mistakes and their flags ---------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "train/trial/TrialCauses.h"

#include "data/Pixels.h"

#include <algorithm>
#include <cmath>
#include <sstream>

using namespace partita;

//===----------------------------------------------------------------------===//
// Pixels
//===----------------------------------------------------------------------===//

namespace {

/// The values that stand for black and white in the files of the data.
struct PixelRange {
  float black = 0, white = 1;
};

} // namespace

static PixelRange rangeOf(const Rows &pixels) {
  // The pixels have rounding errors from undoing --normalize.
  constexpr float kSlack = 0.01f;
  float least = 0, most = 0;
  for (const std::vector<float> &row : pixels)
    for (const float value : row) {
      least = std::min(least, value);
      most = std::max(most, value);
    }
  if (least < -kSlack)
    return {-1, 1};
  return {0, most > 1 + kSlack ? 255.0f : 1.0f};
}

/// Adapts the --normalize value `name`, which assumes pixels from 0 to 1, to
/// pixels in `range`. For pixels from 0 to 255, "0.5/0.5" becomes
/// "127.5/127.5".
static std::string normalizationFor(const char *name, PixelRange range) {
  if (range.black == 0 && range.white == 1)
    return name;
  PixelFormat format;
  parseNormalization(name, format);
  const float span = range.white - range.black;
  std::ostringstream text;
  for (std::size_t i = 0; i < format.mean.size(); ++i)
    text << (i > 0 ? "," : "") << range.black + span * format.mean[i];
  for (std::size_t i = 0; i < format.deviation.size(); ++i)
    text << (i > 0 ? "," : "/") << span * format.deviation[i];
  return text.str();
}

static bool haveSameRange(const PixelFormat &a, const PixelFormat &b) {
  constexpr float kTolerance = 1e-3f;
  for (std::size_t colour = 0; colour < 3; ++colour)
    if (std::max(std::abs(a.meanOf(colour) - b.meanOf(colour)),
                 std::abs(a.deviationOf(colour) - b.deviationOf(colour))) >
        kTolerance * a.deviationOf(colour))
      return false;
  return true;
}

std::vector<PixelRemedy>
partita::listPixelRemedies(RankContext &run, const TrialBatches &batches) {
  const Input *input = pixelInputOf(batches.program);
  if (!input || !batches.choosesSamples())
    return {};
  const PixelFormat &used = batches.data.pixels;
  const bool hasColours = coloursOf(input->tensor) == 3;
  // No flag undoes the order that the model states.
  const bool mayReorder = hasColours && !(batches.data.scalesPixels &&
                                          ownPixelsOf(batches.program).isBgr);
  const std::string otherOrder = used.isBgr ? "no --bgr" : "--bgr";
  std::vector<PixelRemedy> remedies;
  if (mayReorder)
    remedies.push_back(
        {otherOrder, {used.mean, used.deviation, !used.isBgr}, true});
  if (input->tensor.type != DType::f32 && input->tensor.type != DType::f64)
    return remedies;

  PixelRange range;
  if (run.isFirst())
    range = rangeOf(batches.readStoredPixels());
  const RankLog::Doing doing(run.log, Activity::ranks);
  run.world.broadcast(&range, sizeof(range), /*root=*/0);
  for (const auto &[name, isUsual] :
       {std::pair("0..1", true), std::pair("0..255", true),
        std::pair("0.5/0.5", true), std::pair("imagenet", true),
        std::pair("caffe", false)}) {
    const std::string value = normalizationFor(name, range);
    PixelFormat format = used;
    parseNormalization(value, format);
    if (haveSameRange(format, used) || (format.mean.size() > 1 && !hasColours))
      continue;
    std::string flags = "--normalize " + value;
    remedies.push_back({flags, format, isUsual});
    format.isBgr = !used.isBgr;
    if (mayReorder)
      remedies.push_back(
          {flags.append(" and ").append(otherOrder), format, false});
  }
  std::stable_partition(remedies.begin(), remedies.end(),
                        std::mem_fn(&PixelRemedy::isUsual));
  return remedies;
}

//===----------------------------------------------------------------------===//
// Losses
//===----------------------------------------------------------------------===//

static std::string lossFlag(const ScoredOutput &output, const char *kind) {
  return output.metric.empty() ? std::string("--loss ") + kind
                               : "--loss '" + output.name + "=" + kind + "'";
}

static bool areFractions(const Rows &labels) {
  return std::all_of(labels.begin(), labels.end(), [](const auto &row) {
    return std::all_of(row.begin(), row.end(),
                       [](float label) { return label >= 0 && label <= 1; });
  });
}

/// Returns the class of each sample if all have one 1 among zeros, and else
/// nothing.
static Rows classesOfOneHot(const Rows &labels) {
  Rows classes;
  for (const std::vector<float> &row : labels) {
    const auto hot = std::find(row.begin(), row.end(), 1.0f);
    if (hot == row.end() || row.size() < 2 ||
        std::size_t(std::count(row.begin(), row.end(), 0.0f)) + 1 != row.size())
      return {};
    classes.push_back({float(hot - row.begin())});
  }
  return classes;
}

static Dims withoutAxis(Dims dims, std::int64_t axis) {
  dims.erase(dims.begin() + axis);
  return dims;
}

std::vector<LossRemedy> partita::listLossRemedies(const ScoredOutput &output,
                                                  const Dims &dims,
                                                  const Rows &scores,
                                                  const Rows &labels,
                                                  const Rows &further) {
  std::vector<LossRemedy> remedies;
  auto constantFor = [](LossKind kind, const Rows &own, const Rows &more) {
    return lossesOfConstant(kind, /*huberDelta=*/1, own, more);
  };
  const bool areProbabilities = areFractions(scores);
  const std::int64_t used = output.classAxis - 1;
  if (output.classifies() && areProbabilities && !output.holdsProbabilities)
    remedies.push_back(
        {"--output-kind probabilities",
         output.kind == LossKind::bce
             ? binaryCrossEntropy(scores, areProbabilities, labels)
             : crossEntropy(scores, {dims, used}, areProbabilities, labels),
         constantFor(output.kind, labels, further)});
  if (output.kind == LossKind::crossEntropy) {
    for (std::int64_t axis = 0; axis < std::int64_t(dims.size()); ++axis)
      if (axis != used && withoutAxis(dims, axis) == withoutAxis(dims, used))
        remedies.push_back({"--class-axis " + std::to_string(axis + 1),
                            crossEntropy(scores, {dims, axis},
                                         output.holdsProbabilities, labels),
                            constantFor(output.kind, labels, further)});
    return remedies;
  }
  if (const Rows classes = classesOfOneHot(labels);
      dims.size() == 1 && !classes.empty())
    remedies.push_back(
        {lossFlag(output, "cross_entropy"),
         crossEntropy(scores, {dims, /*axis=*/0}, areProbabilities, classes),
         constantFor(LossKind::crossEntropy, classes,
                     classesOfOneHot(further))});
  if (output.kind != LossKind::bce && areFractions(labels) &&
      areFractions(further))
    remedies.push_back({lossFlag(output, "bce"),
                        binaryCrossEntropy(scores, areProbabilities, labels),
                        constantFor(LossKind::bce, labels, further)});
  return remedies;
}
