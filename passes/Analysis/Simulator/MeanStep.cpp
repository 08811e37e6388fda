//===- MeanStep.cpp - The mean of simulated steps -------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Analysis/Simulator/MeanStep.h"
#include "llvm/ADT/STLExtras.h"
#include <numeric>

namespace partita::cost {

/// After how many steps all is as it was.
static int periodOf(const std::vector<SimClass> &classes) {
  size_t period = 1;
  for (const SimClass &each : classes) {
    period = std::lcm(period, std::max<size_t>(each.pace.size(), 1));
    for (const SimAction &action : each.step)
      if (!action.rounds.empty())
        period = std::lcm(period, size_t(action.every) * action.rounds.size());
  }
  return int(period);
}

/// Returns how often each action runs in a step.
static std::vector<int64_t> timesOf(const SimClass &program) {
  std::vector<int64_t> times(program.step.size(), program.order.empty());
  for (const SimLoop &loop : program.loops)
    for (size_t i = loop.begin; i < loop.end; ++i)
      times[i] += loop.skipped;
  for (const SimPiece &piece : program.order)
    for (size_t i = piece.begin; i < piece.end; ++i)
      ++times[i];
  return times;
}

/// The most bytes per second that a rank sends in a tenth of a step.
static double peakOf(std::vector<MeanStep::Send> &sends, double step) {
  double window = step / 10, peak = 0;
  if (window <= 0)
    return 0;
  llvm::sort(sends, [](auto &a, auto &b) { return a.begin < b.begin; });
  // A peak begins where something begins. What began earlier may still go on,
  // but calls of a rank come one after the other. The sends [first, inside) end
  // within the window, and have `whole` bytes.
  size_t inside = 0;
  double whole = 0;
  for (size_t first = 0; first < sends.size(); ++first) {
    if (inside <= first) {
      inside = first;
      whole = 0;
    }
    double end = sends[first].begin + window;
    while (inside < sends.size() && sends[inside].end <= end)
      whole += sends[inside++].bytes;
    double bytes = whole;
    for (size_t i = inside; i < sends.size() && sends[i].begin < end; ++i) {
      const MeanStep::Send &send = sends[i];
      bytes += send.bytes * (std::min(send.end, end) - send.begin) /
               (send.end - send.begin);
    }
    peak = std::max(peak, bytes / window);
    whole -= sends[first].bytes;
  }
  return peak;
}

MeanStep::MeanStep(const std::vector<SimClass> &classes) : classes(classes) {
  bool hasCohorts = llvm::any_of(
      classes, [](const SimClass &each) { return !each.cohorts.empty(); });
  for (auto [c, each] : llvm::enumerate(classes)) {
    places.push_back(
        {std::vector<size_t>(each.step.size() + each.loops.size(), kNone),
         timesOf(each), result.fragments.size(), result.messages.size()});
    for (const SimFragment &fragment : each.fragments)
      result.fragments.emplace_back(fragment).inClass = c;
    for (const SimMessage &message : each.messages)
      result.messages.emplace_back(message).inClass = c;
    llvm::ArrayRef<SimClass> own = each.cohorts.empty()
                                       ? llvm::ArrayRef(each)
                                       : llvm::ArrayRef(each.cohorts);
    for (const SimClass &cohort : own) {
      players.push_back({c, double(cohort.ranks) / double(each.ranks),
                         &cohort == own.data()});
      if (hasCohorts)
        cohorts.push_back(cohort);
    }
  }
  result.period = periodOf(played());
}

void MeanStep::add(const SimEngine::Done &done) {
  Player &player = players[done.inClass];
  if (done.action && done.action->direction != SimDirection::both)
    return addMessage(player, done);
  size_t known = result.spans.size();
  SimSpan &span = spanOf(player.inClass, done.place);
  double weight = player.share / period();
  if (span.isMean)
    weight /= double(span.times);
  span.begin += weight * done.begin;
  span.met += weight * done.met;
  span.end += weight * done.end;
  span.exposed += weight * done.exposed;
  if (!done.action)
    return addSkippedSends(player, done);
  if (done.issue->count > 1 && known < result.spans.size())
    merged.emplace_back(known, done.issue->count);
  if (done.issue->fragment >= 0 && done.action->stream == SimStream::compute)
    extendFragment(player, done);
  if (done.action->bytes <= 0)
    return;
  span.bytes += weight * done.action->bytes;
  result.mixedBytes += weight * double(classes[player.inClass].ranks) *
                       done.action->networkBytes;
  if (done.end > done.met && !span.isTransfer && !span.isCopy())
    player.sends.push_back({done.met, done.end, done.action->bytes});
}

void MeanStep::addMessage(Player &player, const SimEngine::Done &done) {
  if (done.action->bytes > 0 && done.end > done.met)
    player.sends.push_back({done.met, done.end, done.action->bytes});
  if (!player.isFirst)
    return;
  SimMessage &message = result.messages[places[player.inClass].firstMessage +
                                        size_t(done.action->index)];
  message.begin += done.met / period();
  message.end += done.end / period();
}

void MeanStep::extendFragment(Player &player, const SimEngine::Done &done) {
  SimFragment &fragment =
      result.fragments[places[player.inClass].firstFragment +
                       size_t(done.issue->fragment)];
  double weight = player.share / period();
  if (std::pair current(done.step, done.issue->fragment);
      current != player.fragment) {
    player.fragment = current;
    player.fragmentEnd = done.begin;
    fragment.begin += weight * done.begin;
    fragment.end += weight * done.begin;
  }
  fragment.end += weight * (done.end - player.fragmentEnd);
  player.fragmentEnd = done.end;
}

/// What skipped trips send is spread evenly over them.
void MeanStep::addSkippedSends(Player &player,
                               const SimEngine::Done &done) const {
  const SimClass &program = classes[player.inClass];
  const SimLoop &loop = program.loops[done.place - program.step.size()];
  double bytes = 0;
  for (size_t i = loop.begin; i < loop.end; ++i)
    if (program.step[i].kind != SimAction::Kind::copy)
      bytes += double(loop.skipped) * program.step[i].bytes;
  if (bytes > 0 && done.end > done.begin)
    player.sends.push_back({done.begin, done.end, bytes});
}

SimSpan &MeanStep::spanOf(size_t c, size_t place) {
  size_t &known = places[c].spans[place];
  if (known != kNone)
    return result.spans[known];
  known = result.spans.size();
  const SimClass &program = classes[c];
  SimSpan &span = result.spans.emplace_back();
  span.inClass = c;
  span.action = place;
  if (place >= program.step.size()) {
    span.name =
        std::to_string(program.loops[place - program.step.size()].skipped) +
        " more micro-steps";
    span.layer = "(accumulation)";
    span.times = 0;
    return span;
  }
  const SimAction &action = program.step[place];
  using Lane = SimSpan::Lane;
  constexpr Lane kLanes[kSimStreams] = {Lane::compute, Lane::comm, Lane::upload,
                                        Lane::download};
  span.lane = action.kind == SimAction::Kind::wait
                  ? Lane::wait
                  : kLanes[size_t(action.stream)];
  span.name = action.name;
  span.layer = action.layer;
  span.section = action.section;
  span.times = places[c].times[place];
  span.isMean = span.times > 1 && !program.order.empty();
  span.isTransfer = action.kind == SimAction::Kind::transfer;
  return span;
}

/// Divides the time of merged launches in proportion to their seconds.
void MeanStep::splitMergedLaunches() {
  for (auto [index, count] : merged) {
    // The spans of the other launches move the list.
    size_t c = result.spans[index].inClass, first = result.spans[index].action;
    double begin = result.spans[index].begin, end = result.spans[index].end;
    auto launches = llvm::ArrayRef(classes[c].step).slice(first, count);
    double sum = 0;
    for (const SimAction &launch : launches)
      sum += launch.seconds;
    double factor = sum > 0 ? (end - begin) / sum : 0;
    for (auto [i, launch] : llvm::enumerate(launches)) {
      SimSpan &span = spanOf(c, first + i);
      span.begin = span.met = begin;
      span.end = begin += factor * launch.seconds;
    }
  }
}

void MeanStep::coverRepeatedFragments() {
  for (auto [c, program] : llvm::enumerate(classes)) {
    int64_t covered = -1;
    for (const SimPiece &piece : program.order) {
      if (piece.fragment <= covered || places[c].times[piece.begin] < 2)
        continue;
      covered = piece.fragment;
      const SimFragment &fragment =
          result.fragments[places[c].firstFragment + size_t(covered)];
      SimSpan &span = result.spans.emplace_back();
      span.inClass = c;
      span.action = program.step.size();
      span.begin = span.met = fragment.begin;
      span.end = fragment.end;
      span.name = fragment.kind.str() + " stage " +
                  std::to_string(fragment.stage) + ", micro-batch " +
                  std::to_string(fragment.microBatch);
      span.section = fragment.kind == "forward" ? "forward" : "backward";
      span.times = 0;
    }
  }
}

Simulation MeanStep::finish(const SimEngine &engine) {
  double begin = 0;
  for (auto [p, player] : llvm::enumerate(players)) {
    if (player.inClass == 0)
      begin += player.share * engine.beginOf(p);
    result.stepSeconds = std::max(result.stepSeconds, engine.stepSecondsOf(p));
  }
  for (Player &player : players)
    result.networkPeak =
        std::max(result.networkPeak, peakOf(player.sends, result.stepSeconds));
  splitMergedLaunches();
  coverRepeatedFragments();
  auto shift = [&](auto &list) {
    for (auto &each : list) {
      each.begin -= begin;
      each.end -= begin;
    }
  };
  auto takesNoTime = [](const auto &each) { return each.end <= each.begin; };
  llvm::erase_if(result.spans, takesNoTime);
  llvm::erase_if(result.fragments, takesNoTime);
  shift(result.spans);
  shift(result.fragments);
  shift(result.messages);
  for (SimSpan &span : result.spans)
    span.met -= begin;
  return std::move(result);
}

} // namespace partita::cost
