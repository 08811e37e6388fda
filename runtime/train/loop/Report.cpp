//===- Report.cpp - What a run tells the user -------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Implements Report.h. Losses are written with nine digits, which gives every
// float back exactly.
//
//===----------------------------------------------------------------------===//

#include "train/loop/Report.h"
#include "base/Fallbacks.h"
#include "io/OutputFile.h"

#include <nlohmann/json.hpp>

#include <algorithm>
#include <cinttypes>
#include <cmath>
#include <cstdlib>
#include <cstring>
#include <fcntl.h>
#include <filesystem>
#include <fstream>
#include <sstream>
#include <unistd.h>

using namespace partita;

//===----------------------------------------------------------------------===//
// Metrics
//===----------------------------------------------------------------------===//

Metrics::Metrics(const Options &options, std::int64_t done) : options(options) {
  if (!options.metrics.empty()) {
    restoreFolderOf(options.metrics);
    file.emplace(options.metrics, done > 0 ? O_APPEND : O_TRUNC);
  }
  if (options.trains())
    rewind(done);
  if (!options.tensorBoard.empty())
    board = std::make_unique<TensorBoardWriter>(options.tensorBoard, done + 1);
}

void Metrics::rewind(std::int64_t done) {
  std::error_code ignored;
  if (!std::filesystem::is_regular_file(options.metrics, ignored))
    return;
  constexpr std::string_view kStep = "{\"step\":";
  auto isLater = [&](const std::string &text) {
    return text.starts_with(kStep) &&
           std::strtoll(&text[kStep.size()], nullptr, 10) > done;
  };
  std::deque<std::string> &waiting = file->waiting;
  waiting.erase(std::find_if(waiting.begin(), waiting.end(), isLater),
                waiting.end());
  std::ifstream lines(options.metrics);
  std::uintmax_t kept = 0;
  // A last line without its end is that of a process that was killed.
  for (std::string text; std::getline(lines, text) && !lines.eof();
       kept += text.size() + 1) {
    if (isLater(text)) {
      waiting.clear();
      break;
    }
    if (text.starts_with(kStep))
      ending.clear();
    else
      ending.push_back(text);
  }
  std::filesystem::resize_file(options.metrics, kept, ignored);
}

void Metrics::plot(const std::string &tag, std::int64_t step, double value) {
  if (board)
    points.push_back({tag, step, value});
}

void Metrics::add(Json &figures, const std::string &key, const std::string &tag,
                  std::int64_t step, std::optional<double> value) {
  if (!value)
    return;
  figures[key] = *value;
  plot(tag, step, *value);
}

/// Another plan or thread count rounds differently.
static bool agreeUpToRounding(const Json &a, const Json &b) {
  if (a.is_number() && b.is_number_float())
    return std::abs(a.get<double>() - b.get<double>()) <=
           1e-5 * std::abs(a.get<double>());
  if (!a.is_structured() || a.type() != b.type())
    return dumpJson(a) == dumpJson(b);
  return std::equal(a.begin(), a.end(), b.begin(), b.end(), agreeUpToRounding);
}

bool Metrics::isRepetition(const Json &figures) const {
  // The first key says what kind of line it is.
  const std::string kind = figures.begin().key();
  for (auto text = ending.rbegin(); text != ending.rend(); ++text)
    if (Json earlier; !parseJson(*text, earlier) && earlier.contains(kind))
      return kind == "training_seconds" || agreeUpToRounding(earlier, figures);
  return false;
}

void Metrics::line(Json figures) {
  const std::vector<Point> plotted = std::exchange(points, {});
  if (isRepetition(figures))
    return;
  if (board) {
    for (const Point &point : plotted)
      board->scalar(point.tag, point.step, point.value);
    board->flush();
  }
  if (!file)
    return;
  for (Json &figure : figures)
    if (figure.is_number_float())
      figure = roundedJson(figure, 9);
  file->append(dumpJson(figures) + '\n');
}

/// True for the keys of a step's line, and for those by which readers of the
/// file recognise other lines.
static bool isReservedKey(std::string_view key) {
  for (std::string_view own :
       {"step", "epoch", "loss", "lr", "seconds", "samples_per_second",
        "grad_norm", "loss_scale", "training_seconds", "terms_after_step",
        "consensus_after_step", "expert_load_after_step"})
    if (key == own)
      return true;
  return key.starts_with("eval_");
}

void Metrics::step(const Step &step) {
  ending.clear();
  if (!file && !board)
    return;
  Json figures = {{"step", step.step}, {"epoch", step.epoch}};
  add(figures, "loss", "train/loss", step.step, step.loss);
  add(figures, "lr", "train/lr", step.step, step.lr);
  figures["seconds"] = step.seconds;
  add(figures, "samples_per_second", "train/samples_per_second", step.step,
      step.samplesPerSecond);
  add(figures, "grad_norm", "train/grad_norm", step.step, step.gradientNorm);
  add(figures, "loss_scale", "train/loss_scale", step.step, step.lossScale);
  for (const auto &[given, value] : step.scalars) {
    std::string key = isReservedKey(given) ? "output_" + given : given;
    add(figures, key, "train/" + key, step.step, value);
  }
  line(std::move(figures));
}

void Metrics::addByClass(Json &figures, const std::string &name,
                         std::int64_t step, const std::vector<double> &scores) {
  if (scores.empty())
    return;
  if (!figures.contains("eval_" + name))
    add(figures, "eval_" + name, "eval/" + name, step, Scores::meanOf(scores));
  if (scores.size() > 1)
    add(figures, "eval_foreground_" + name, "eval/foreground_" + name, step,
        Scores::meanOf(scores, /*first=*/1));
  Json byClass = Json::array();
  for (std::size_t c = 0; c < scores.size(); ++c) {
    byClass.push_back(roundedJson(scores[c], 9));
    if (!std::isnan(scores[c]))
      plot("eval_" + name + "/class_" + std::to_string(c), step, scores[c]);
  }
  figures["eval_" + name + "_by_class"] = byClass;
}

void Metrics::evaluation(const EvaluationResult &evaluation) {
  std::int64_t step = evaluation.step;
  Json figures = {{"eval_after_step", step}};
  add(figures, "eval_loss", "eval/loss", step, evaluation.loss);
  add(figures, "eval_accuracy", "eval/accuracy", step, evaluation.accuracy);
  figures["eval_samples"] = evaluation.samples;
  add(figures, "eval_perplexity", "eval/perplexity", step,
      evaluation.perplexity);
  if (evaluation.topKAccuracy)
    figures["eval_top_k"] = options.topK;
  add(figures, "eval_top_k_accuracy", "eval/top_k_accuracy", step,
      evaluation.topKAccuracy);
  for (const auto &[given, value] : evaluation.scores.own) {
    // Keys that scripts read keep their meaning.
    std::string name =
        figures.contains("eval_" + given) ? "output_" + given : given;
    add(figures, "eval_" + name, "eval/" + name, step, value);
  }
  addByClass(figures, "dice", step, evaluation.scores.dice);
  addByClass(figures, "iou", step, evaluation.scores.iou);
  line(std::move(figures));
}

void Metrics::consensus(std::int64_t step, double distance) {
  Json figures = {{"consensus_after_step", step}};
  add(figures, "consensus_distance", "train/consensus_distance", step,
      distance);
  line(std::move(figures));
}

void Metrics::lossTerms(
    std::int64_t step,
    const std::vector<std::pair<std::string, double>> &terms) {
  Json figures = {{"terms_after_step", step}};
  for (const auto &[given, value] : terms) {
    // The key loss_scale keeps its meaning.
    std::string key = given == "scale" ? "loss_output_scale" : "loss_" + given;
    add(figures, key, "train/" + key, step, value);
  }
  line(std::move(figures));
}

void Metrics::expertLoad(std::int64_t step, const std::vector<Load> &layers) {
  Json figures = {{"expert_load_after_step", step}};
  double imbalance = 0;
  for (const auto &[layer, tokens] : layers) {
    double all = 0, most = 0;
    for (float count : tokens) {
      figures["expert_load"][layer].push_back(std::llround(count));
      all += count;
      most = std::max<double>(most, count);
    }
    if (all > 0)
      imbalance = std::max(imbalance, most * double(tokens.size()) / all);
  }
  add(figures, "expert_imbalance", "train/expert_imbalance", step, imbalance);
  line(std::move(figures));
}

void Metrics::closing(const Closing &figures) {
  Json ranks = Json::array();
  for (const RankLoad &load : figures.loads)
    ranks.push_back({{"device", load.device},
                     {"host", load.host},
                     {"samples", roundedJson(load.samples, 9)},
                     {"micro_steps", load.microSteps},
                     {"compute_seconds", roundedJson(load.computeSeconds, 9)},
                     {"snapshot_bytes", load.snapshotBytes},
                     {"resumed_bytes", load.resumedBytes}});
  Json all = {{"training_seconds", figures.seconds},
              {"steps", figures.steps},
              {"samples", figures.samples},
              {"device_utilisation", figures.utilisation},
              {"lowest_device_utilisation", figures.lowestUtilisation},
              {"network_peak_bytes_per_second", figures.peakRate},
              {"network_bytes_sent", figures.bytesSent},
              {"planned_arena_bytes", figures.plannedBytes},
              {"arena_bytes", figures.arenaBytes},
              {"host_arena_bytes", figures.hostArenaBytes},
              {"resident_bytes", figures.residentBytes},
              {"snapshots", figures.snapshots},
              {"snapshot_seconds", figures.snapshotSeconds},
              {"data_wait_seconds", figures.dataSeconds},
              {"ranks", ranks}};
  for (const RouteInfo &each : kRoutes)
    if (figures.routes[std::size_t(each.route)])
      all["routes"].push_back(each.name);
  if (figures.outside)
    all["outside_arena_bytes"] = {{"context", figures.outside->context},
                                  {"first_step", figures.outside->firstStep},
                                  {"end", figures.outside->end}};
  const char *fallbacks = std::getenv(kFallbacksVariable);
  std::istringstream lines(fallbacks ? fallbacks : "");
  for (std::string each; std::getline(lines, each);)
    all["fallbacks"].push_back(each);
  line(std::move(all));
}

//===----------------------------------------------------------------------===//
// The progress line
//===----------------------------------------------------------------------===//

static std::string durationOf(double seconds) {
  char text[40];
  auto whole = static_cast<std::int64_t>(seconds + 0.5);
  if (whole >= 3600)
    std::snprintf(text, sizeof(text), "%" PRId64 ":%02d:%02d", whole / 3600,
                  static_cast<int>(whole / 60 % 60),
                  static_cast<int>(whole % 60));
  else
    std::snprintf(text, sizeof(text), "%d:%02d", static_cast<int>(whole / 60),
                  static_cast<int>(whole % 60));
  return text;
}

ProgressLine::ProgressLine(bool quiet, bool rewrites, const StepPlan &plan)
    : quiet(quiet), terminal(rewrites && isatty(STDOUT_FILENO)), plan(plan),
      last(std::chrono::steady_clock::now()) {}

void ProgressLine::step(std::int64_t done, double loss, double seconds) {
  if (quiet)
    return;
  DataPosition position = plan.positionAfter(done - 1);
  std::int64_t epoch = position.epoch + 1,
               inEpoch = position.sample / plan.batch + 1;
  epochLoss += loss;
  ++epochCount;
  bool epochEnds = plan.positionAfter(done).epoch == epoch || done == plan.last;
  auto now = std::chrono::steady_clock::now();
  double silent = std::chrono::duration<double>(now - last).count();
  if (!epochEnds && silent < (terminal ? 0.2 : 5.0))
    return;
  last = now;
  double rate = seconds > 0 ? double(samples) / seconds : 0;
  double left = double(plan.last - done) * seconds / double(done - plan.first);
  std::string tokenRate =
      tokens > 0 ? "  " +
                       std::to_string(std::llround(rate * double(tokens) /
                                                   double(samples))) +
                       " tokens/s"
                 : "";
  char text[240];
  int length =
      std::snprintf(text, sizeof(text),
                    "epoch %" PRId64 "/%" PRId64 "  step %" PRId64 "/%" PRId64
                    "  loss %.6g  %.4g samples/s%s  %s left",
                    epoch, plan.positionAfter(plan.last - 1).epoch + 1, inEpoch,
                    plan.isEndless ? plan.last : plan.perEpoch, loss, rate,
                    tokenRate.c_str(), durationOf(left).c_str());
  if (epochEnds)
    std::snprintf(text + length, sizeof(text) - length, "  (mean loss %.6g)",
                  epochLoss / double(epochCount));
  if (terminal)
    std::printf("\r\033[K%s%s", text, epochEnds ? "\n" : "");
  else
    std::printf("%s\n", text);
  std::fflush(stdout);
  open = terminal && !epochEnds;
  if (epochEnds) {
    epochLoss = 0;
    epochCount = 0;
  }
}

void ProgressLine::finish() {
  if (open)
    std::printf("\n");
  open = false;
}

//===----------------------------------------------------------------------===//
// The closing figures
//===----------------------------------------------------------------------===//

static std::string bytesOf(double bytes, const char *suffix) {
  const char *units[] = {"B", "kB", "MB", "GB", "TB"};
  int unit = 0;
  while (bytes >= 1000 && unit < 4) {
    bytes /= 1000;
    ++unit;
  }
  char text[40];
  std::snprintf(text, sizeof(text), "%.4g %s%s", bytes, units[unit], suffix);
  return text;
}

void partita::printClosing(const Metrics::Closing &figures, bool sharedMemory) {
  std::printf("training time       %.3f s measured, %" PRId64
              " steps, %.4g samples/s\n",
              figures.seconds, figures.steps,
              figures.seconds > 0 ? double(figures.samples) / figures.seconds
                                  : 0);
  std::printf("device utilisation  %.1f %% measured, mean of the ranks; lowest "
              "%.1f %% on rank %d\n",
              100 * figures.utilisation, 100 * figures.lowestUtilisation,
              figures.lowestRank);
  if (figures.bytesSent > 0)
    std::printf("network peak        %s measured, sent by one rank; %s by all "
                "ranks in total%s\n",
                bytesOf(figures.peakRate, "/s").c_str(),
                bytesOf(figures.bytesSent, "").c_str(),
                sharedMemory ? " (through shared memory)" : "");
  std::printf(
      "memory peak         %s in the arena of a rank measured, %s; %s "
      "resident on the host%s\n",
      bytesOf(double(figures.arenaBytes), "").c_str(),
      figures.arenaBytes == figures.plannedBytes
          ? "as planned"
          : ("planned " + bytesOf(double(figures.plannedBytes), "")).c_str(),
      bytesOf(double(figures.residentBytes), "").c_str(),
      sharedMemory ? " (all ranks)" : "");
  if (figures.hostArenaBytes > 0)
    std::printf("offloaded           %s in the host arena of a rank\n",
                bytesOf(double(figures.hostArenaBytes), "").c_str());
  if (figures.consensusDistance)
    std::printf("consensus distance  %.4g from a replica's parameters to the "
                "average, root mean square\n",
                *figures.consensusDistance);
  // The first batch always takes a moment.
  constexpr double kLeastSeconds = 0.25, kLeastShare = 0.05;
  if (figures.dataSeconds >
      std::max(kLeastSeconds, kLeastShare * figures.seconds))
    std::printf(
        "waited for data     %.3f s measured, %.0f %% of the training time%s\n",
        figures.dataSeconds, 100 * figures.dataSeconds / figures.seconds,
        figures.dataAdvice);
  std::fflush(stdout);
}
