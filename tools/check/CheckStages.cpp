//===- CheckStages.cpp - Micro-batches pass each stage once ---------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The schedules of a pipeline, and what its stages may have in common.
//
//===----------------------------------------------------------------------===//

#include "Checks.h"

#include <algorithm>

namespace partita::check {

namespace {

/// Limits on whole schedules: the calls of one class, the operands that all
/// classes issue, and the collectives and mailboxes that all ranks issue.
constexpr std::int64_t kMaxIssuedCalls = std::int64_t(1) << 22;
constexpr double kMaxIssuedOperands = 0x1p29, kMaxIssuedMeetings = 0x1p25;

class PassCheck {
public:
  PassCheck(const RankClass &in, Phase &step, Report &report)
      : in(in), step(step), report(report) {}

  bool run() {
    if (!expand() || !checkEnds())
      return false;
    for (const FragmentCall &call : step.issued)
      if (step.fragments[call.fragment].takesMicroBatch() && !add(call))
        return false;
    return checkComplete();
  }

private:
  using Pass = std::pair<FragmentKind, int>;

  bool expand() {
    std::int64_t calls = 0;
    for (const CallGroup &group : step.schedule)
      calls += group.trips * static_cast<std::int64_t>(group.calls.size());
    if (calls > kMaxIssuedCalls)
      return refuseSize(std::to_string(calls) + " calls and transfers", "2^22");
    step.microBatches = 0;
    for (const CallGroup &group : step.schedule)
      for (std::int64_t trip = 0; trip < group.trips; ++trip)
        for (FragmentCall call : group.calls) {
          call.batch += trip * group.stride;
          step.issued.push_back(call);
          if (step.fragments[call.fragment].takesMicroBatch())
            step.microBatches = std::max(step.microBatches, call.batch + 1);
        }
    return step.microBatches <= kMaxSlots ||
           refuseSize(std::to_string(step.microBatches) + " micro-batches",
                      std::to_string(kMaxSlots));
  }

  bool refuseSize(const std::string &found, const std::string &limit) {
    report.add({"the certificate is too large to check", placeOf(in, &step),
                found, "at most " + limit, "use fewer micro-batches"});
    return false;
  }

  /// Only transfers come before the prologue, and nothing after the update.
  bool checkEnds() {
    bool isFirst = true;
    for (const FragmentCall &call : step.issued) {
      FragmentKind kind = step.fragments[call.fragment].kind;
      if (kind == FragmentKind::prologue && !isFirst)
        return refuse("the prologue among the micro-batches",
                      "it before all of them");
      if ((kind == FragmentKind::update) != (&call == &step.issued.back()))
        return refuse("an update that is missing or not at the end",
                      "it after all micro-batches and transfers");
      isFirst &= kind == FragmentKind::transfer;
    }
    return true;
  }

  bool add(const FragmentCall &call) {
    const Fragment &fragment = step.fragments[call.fragment];
    std::int64_t &count = counts[{fragment.kind, fragment.stage}];
    if (call.batch != count)
      return refuse(step.describe(call),
                    "micro-batch " + std::to_string(count));
    ++count;
    if (fragment.isLast && count != step.microBatches)
      return refuse(step.describe(call),
                    "micro-batch " + std::to_string(step.microBatches - 1) +
                        ", the last one");
    Pass before = predecessorOf(fragment);
    return counts[before] > call.batch ||
           refuse(step.describe(call), textOf(before) + " first");
  }

  /// Returns the pass of this class that a micro-batch takes before a fragment.
  /// For the first one that is the fragment's own.
  Pass predecessorOf(const Fragment &fragment) const {
    auto at =
        std::lower_bound(in.stages.begin(), in.stages.end(), fragment.stage);
    if (fragment.kind == FragmentKind::weights)
      return {FragmentKind::backward, *at};
    if (fragment.kind == FragmentKind::forward)
      return {FragmentKind::forward, at == in.stages.begin() ? *at : at[-1]};
    if (at + 1 == in.stages.end())
      return {FragmentKind::forward, *at};
    return {FragmentKind::backward, at[1]};
  }

  bool checkComplete() {
    for (int stage : in.stages)
      for (FragmentKind kind : {FragmentKind::forward, FragmentKind::backward})
        counts.try_emplace({kind, stage});
    for (const Fragment &fragment : step.fragments)
      if (fragment.takesMicroBatch())
        counts.try_emplace({fragment.kind, fragment.stage});
    for (const auto &[pass, count] : counts)
      if (count < std::max<std::int64_t>(step.microBatches, 1))
        return refuse("no " + textOf(pass) + ", micro-batch " +
                          std::to_string(count),
                      "one call for every micro-batch");
    return true;
  }

  static std::string textOf(const Pass &pass) {
    return (pass.first == FragmentKind::forward    ? "forward of "
            : pass.first == FragmentKind::backward ? "backward of "
                                                   : "weights of ") +
           describeStages({pass.second});
  }

  bool refuse(const std::string &found, const std::string &expected) {
    report.add({"the schedule does not run each micro-batch once",
                placeOf(in, &step), found, expected,
                "the calls of each kind and stage take the micro-batches 0, 1, "
                "2, ... in this order"});
    return false;
  }

  const RankClass &in;
  Phase &step;
  Report &report;
  /// The calls so far of each kind and stage.
  std::map<Pass, std::int64_t> counts;
};

class StageCheck {
public:
  StageCheck(const Certificate &certificate, Report &report)
      : certificate(certificate), report(report) {
    for (const Parameter &parameter : certificate.parameters)
      parameters[parameter.name] = &parameter;
    for (const PipeRank &each : certificate.pipeRanks)
      ragged |= certificate.significant(each.axes ^
                                        certificate.pipeRanks.front().axes);
  }

  void run() {
    for (const RankClass &in : certificate.classes) {
      checkCount(in);
      for (const Phase &phase : in.phases) {
        checkCollectives(in, phase);
        checkVariables(in, phase);
        addWork(in, phase);
      }
    }
    if (operands > kMaxIssuedOperands || meetings > kMaxIssuedMeetings)
      report.add({"the certificate is too large to check", "the schedules",
                  "more than 2^29 operands in all classes, or more than 2^25 "
                  "collectives and messages on all ranks",
                  "fewer in a step", "use fewer micro-batches"});
  }

private:
  void checkCount(const RankClass &in) {
    const RankClass &first = certificate.classes.front();
    auto countIn = [](const RankClass &each) {
      const Phase *step = each.findPhase("step");
      return step ? step->microBatches : 0;
    };
    std::int64_t own = countIn(in), expected = countIn(first);
    if (own == expected)
      return;
    const RankClass &fewer = own < expected ? in : first;
    report.add({"the schedule does not run each micro-batch once",
                placeOf(fewer, fewer.findPhase("step")),
                "no micro-batch " + std::to_string(std::min(own, expected)),
                std::to_string(std::max(own, expected)) +
                    " micro-batches, as in " +
                    placeOf(own < expected ? first : in, nullptr),
                "each micro-batch passes all stages"});
  }

  void checkCollectives(const RankClass &in, const Phase &phase) {
    int across = 0;
    for (int at : phase.calls) {
      const Action &call = phase.actions[at];
      if (!(call.axes & certificate.pipeAxis()))
        continue;
      if (++across > 1 || call.name != "all_reduce" ||
          call.payload != Payload::norm || !certificate.needsNorm ||
          !phase.isStep() || (ragged & ~call.axes))
        return report.add(
            {"a collective joins different stages", placeOf(in, &phase, at),
             call.name + " over " + certificate.describe(call.axes),
             "only the step's one all_reduce of the norm, over whole pipelines",
             "values pass between stages by transfers"});
    }
  }

  void checkVariables(const RankClass &in, const Phase &phase) {
    for (const Buffer &buffer : phase.buffers) {
      if (buffer.purpose != Purpose::variable || buffer.count == 0)
        continue;
      auto found = parameters.find(buffer.name);
      if (found != parameters.end() && !found->second->isHeldBy(in.pipeRank))
        return report.add({"a stage has a parameter that it never updates",
                           placeOf(in, &phase), "'" + buffer.name + "'",
                           "the pipeline rank " + std::to_string(in.pipeRank) +
                               " among its holders",
                           "compile again"});
    }
  }

  void addWork(const RankClass &in, const Phase &phase) {
    std::vector<double> calls(phase.fragments.size(), 0);
    for (const FragmentCall &call : phase.issued)
      ++calls[call.fragment];
    auto ranks = static_cast<double>(countOf(in.ranks));
    auto add = [&](const Action &action, const FragmentCall &call) {
      std::size_t ends = action.kind == ActionKind::call, awaited = 0;
      for (const Message &message : action.messages)
        ends += phase.mailboxesOf(message).size();
      if (auto it = phase.channels.find(action.channel);
          it != phase.channels.end())
        awaited = it->second.mailboxes.size();
      meetings += calls[call.fragment] * ranks * static_cast<double>(ends);
      operands += calls[call.fragment] *
                  static_cast<double>(1 + ends + awaited + action.reads.size() +
                                      action.writes.size());
    };
    for (int fragment = 0; fragment < static_cast<int>(calls.size());
         ++fragment)
      phase.forEachIssued({fragment}, add);
  }

  const Certificate &certificate;
  Report &report;
  std::map<std::string, const Parameter *> parameters;
  /// The axes that only some pipeline ranks have.
  AxisSet ragged = 0;
  double operands = 0, meetings = 0;
};

} // namespace

bool expandPipeline(const RankClass &in, Phase &step, Report &report) {
  return PassCheck(in, step, report).run();
}

bool checkStages(const Certificate &certificate, Report &report) {
  Report found;
  StageCheck(certificate, found).run();
  report.add(found);
  return found.isEmpty();
}

} // namespace partita::check
