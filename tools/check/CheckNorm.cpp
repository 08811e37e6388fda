//===- CheckNorm.cpp - The global norm counts each gradient once ----------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Follows sums of squares through the step of each class. A term stands for one
// gradient: the axes along which other ranks have the rest of it, and how often
// it counts. An all-reduce completes a term along those axes and multiplies it
// along all others. Classes issue the same calls, so what holds for each of
// them holds for the total. Servers come first: workers receive their terms.
// In a pipeline the shares of all holders of a parameter must add up to one.
//
//===----------------------------------------------------------------------===//

#include "Checks.h"

#include <algorithm>
#include <cmath>
#include <optional>
#include <sstream>

namespace partita::check {
namespace {

struct NormTerm {
  const ParameterUse *use = nullptr;
  AxisSet missing = 0;
  double times = 0;
};

/// What a buffer holds: a sum of squares, or a function of the global one.
struct NormValue {
  std::vector<NormTerm> terms;
  /// The axes of the all-reduce among workers that has made it.
  AxisSet reduced = 0;
  bool isFinal = false;
  /// False for a mere 0, which the model may compute with, too.
  bool hasSquares = false;
};

/// What all servers give their workers of one gradient, in which of the
/// all-reduces over `axes`.
struct ServedTerm {
  AxisSet axes = 0;
  int call = 0;
  double times = 0;
};

/// How often the norm counts a parameter through each pipeline rank.
using HeldShares = std::map<int, double>;

class NormCheck {
public:
  NormCheck(const Certificate &certificate, const RankClass &in,
            const Phase &step, std::map<int, ServedTerm> &served,
            std::map<int, HeldShares> &shares, Report &report)
      : certificate(certificate), in(in), step(step), served(served),
        shares(shares), report(report) {}

  void run() {
    for (const ParameterUse &use : in.parameters)
      updatedBy[use.update].push_back(&use);
    for (at = 0; at < static_cast<int>(step.actions.size()) && report.isEmpty();
         ++at) {
      const Action &action = step.actions[at];
      if (action.kind == ActionKind::call)
        visitCall(action);
      else if (action.name == kSquaresKernel)
        visitSquares(action);
      else if (action.name == kStoreDirectionKernel)
        visitStoreDirection();
      else if (action.kind == ActionKind::launch)
        visitLaunch(action);
      else if (action.kind == ActionKind::transfer)
        for (int buffer : action.writes)
          write(buffer, std::nullopt);
    }
  }

private:
  /// Only the first contradiction is told: the others follow from it.
  void refuse(const std::string &what, const std::string &found,
              const std::string &expected, const ParameterUse *use = nullptr) {
    if (report.isEmpty())
      report.add({what,
                  placeOf(in, &step, at) +
                      (use ? ", parameter " +
                                 certificate.parameters[use->parameter].name
                           : ""),
                  found, expected, "compile again"});
  }

  void expectOnce(double times, const ParameterUse &use,
                  const std::string &how = "") {
    if (std::abs(times - 1) < 1e-9)
      return;
    std::ostringstream found;
    found << times << " times" << how;
    refuse("the norm does not count a gradient once", found.str(), "once",
           &use);
  }

  /// Notes the share of this pipeline rank, and checks the sum of all shares
  /// once it is known.
  void expectShare(double times, const ParameterUse &use) {
    const Parameter &parameter = certificate.parameters[use.parameter];
    if (!parameter.isShared())
      return expectOnce(times, use);
    HeldShares &known = shares[use.parameter];
    HeldShares own = known;
    own[in.pipeRank] = times;
    double other = known.emplace(in.pipeRank, times).first->second;
    if (own.size() < parameter.holders.size())
      return expectOnce(1 + times - other, use, ", unlike in another class");
    std::ostringstream how;
    how << " after micro-batch " << step.microBatches - 1;
    double total = 0;
    for (auto [holder, share] : own) {
      how << (holder == own.begin()->first ? ": " : ", ") << share << " in "
          << describeStages(certificate.pipeRanks[holder].stages);
      total += share;
    }
    expectOnce(total, use, how.str());
  }

  AxisSet shardAxes(const ParameterUse &use) const {
    return certificate.significant(
        certificate.parameters[use.parameter].cutAxes());
  }

  std::optional<NormValue> sumIn(int buffer) const {
    auto it = values.find(buffer);
    if (it == values.end() || it->second.isFinal)
      return std::nullopt;
    return it->second;
  }

  bool isFinal(int buffer) const {
    auto it = values.find(buffer);
    return it != values.end() && it->second.isFinal;
  }

  /// What is summed stays as it is, so it is the gradient that its update
  /// reads, which checkValues has proven to be reduced.
  void write(int buffer, const std::optional<NormValue> &value) {
    const Bytes &bytes = step.buffers[buffer].bytes;
    if (bytes.size() == 0)
      return;
    for (const ParameterUse *use : summed)
      if (use->gradient.overlaps(bytes))
        refuse("a gradient changes after it was added to the norm",
               "a write to '" + step.buffers[buffer].name + "'",
               "the sum of squares after the reduction", use);
    for (auto it = values.begin(); it != values.end();)
      it = step.buffers[it->first].bytes.overlaps(bytes) ? values.erase(it)
                                                         : std::next(it);
    if (value)
      values[buffer] = *value;
  }

  void visitSquares(const Action &launch) {
    std::optional<NormValue> sum = sumIn(launch.reads[1]);
    if (!sum)
      return refuse("a sum of squares does not start at 0",
                    "'" + step.buffers[launch.reads[1]].name + "'",
                    "a launch that sets it to 0 in each step");
    const Buffer &bucket = step.buffers[launch.reads[0]];
    std::size_t before = summed.size();
    for (const ParameterUse &use : in.parameters) {
      if (use.gradient.size() == 0 || !bucket.bytes.contains(use.gradient))
        continue;
      if (use.update < 0 || !hasSameShard(launch, step.actions[use.update]))
        return refuse("the norm reads another shard than the update",
                      "parts " + describe(launch.parts) + " of '" +
                          bucket.name + "'",
                      "the bucket and the parts of the update", &use);
      AxisSet owners =
          launch.parts.empty() ? 0 : certificate.significant(launch.axes);
      sum->terms.push_back({&use,
                            shardAxes(use) | owners | certificate.pipeAxis(),
                            1 / static_cast<double>(launch.copies)});
      summed.push_back(&use);
    }
    if (summed.size() == before && bucket.bytes.size() > 0)
      return refuse("the norm counts what is no gradient",
                    "'" + bucket.name + "'", "a bucket of gradients");
    sum->reduced = 0;
    sum->hasSquares = true;
    write(launch.writes[0], sum);
  }

  void visitStoreDirection() {
    if (std::none_of(values.begin(), values.end(),
                     [](const auto &each) { return each.second.isFinal; }))
      refuse("a direction replaces a gradient before the norm is known",
             "no factor from this step's norm", "that factor first");
  }

  static bool hasSameShard(const Action &squares, const Action &update) {
    return squares.parts == update.parts && squares.axes == update.axes &&
           squares.servers == update.servers && squares.group == update.group &&
           std::count(update.reads.begin(), update.reads.end(),
                      squares.reads[0]) > 0;
  }

  void visitLaunch(const Action &launch) {
    for (const ParameterUse *use : updatedBy[at]) {
      if (launch.reads.empty() || !isFinal(launch.reads.back()))
        refuse("a parameter is updated before the norm is known",
               "no factor from this step's norm",
               "that factor as the last operand", use);
      if (in.isServers)
        expectOnce(static_cast<double>(sent.count(use)), *use);
    }
    std::optional<NormValue> result = resultOf(launch);
    for (int buffer : launch.writes)
      write(buffer, result);
  }

  std::optional<NormValue> resultOf(const Action &launch) {
    NormValue result;
    if (launch.neutral == Reduction::sum)
      return result;
    if (launch.isLinear) {
      for (int buffer : launch.reads) {
        std::optional<NormValue> sum = sumIn(buffer);
        // More terms than gradients make no norm, and could grow without limit.
        if (!sum || sum->terms.size() > in.parameters.size())
          return std::nullopt;
        result.hasSquares |= sum->hasSquares;
        result.terms.insert(result.terms.end(), sum->terms.begin(),
                            sum->terms.end());
      }
      return result;
    }
    for (int buffer : launch.reads)
      if (std::optional<NormValue> sum = sumIn(buffer);
          sum && sum->hasSquares) {
        checkTotal(*sum);
        result.isFinal = true;
        return result;
      }
    return std::nullopt;
  }

  void checkTotal(const NormValue &sum) {
    std::map<const ParameterUse *, double> times;
    for (const NormTerm &term : sum.terms) {
      expectComplete(term.missing, *term.use);
      times[term.use] += term.times;
    }
    for (const ParameterUse &use : in.parameters) {
      // Where this class has an empty shard, others have the gradient.
      expectComplete(shardAxes(use) & ~sum.reduced, use);
      if (use.gradient.size() > 0)
        expectShare(times[&use], use);
    }
    if (certificate.pipeAxis() & ~sum.reduced)
      refuse("the norm leaves out the other stages",
             "no sum over " + certificate.describe(certificate.pipeAxis()),
             "an all_reduce before the norm is used");
  }

  void expectComplete(AxisSet missing, const ParameterUse &use) {
    if (missing)
      refuse("the norm leaves out the shards of other ranks",
             "no sum over " + certificate.describe(missing),
             "an all_reduce before the norm is used", &use);
  }

  void visitCall(const Action &call) {
    if (call.name == "broadcast" && call.servers > 0) {
      if (!in.isServers && !isFinal(call.buffer))
        refuse("servers are told to update before the norm is known",
               "'" + step.buffers[call.buffer].name + "'",
               "a factor from this step's norm");
      return write(call.buffer, NormValue{{}, 0, true});
    }
    std::optional<NormValue> sum;
    if (call.name == "all_reduce" && call.reduction == Reduction::sum)
      sum = sumIn(call.buffer);
    if (!sum) {
      if (call.name == "all_reduce" && call.servers > 0)
        refuse("servers and workers add up what is no sum of squares",
               "'" + step.buffers[call.buffer].name + "'",
               "a sum that starts at 0");
      if (call.axes & certificate.pipeAxis())
        refuse("stages add up what is no sum of squares",
               "'" + step.buffers[call.buffer].name + "'",
               "a sum that starts at 0");
      return write(call.buffer, std::nullopt);
    }
    AxisSet own = certificate.pipeRanks[in.pipeRank].axes;
    AxisSet axes = certificate.significant(call.axes);
    for (NormTerm &term : sum->terms) {
      term.times *= static_cast<double>(
          certificate.groupSize(axes & own & ~term.missing));
      term.missing &= ~axes;
    }
    sum->hasSquares |= call.servers > 0 || (axes & certificate.pipeAxis());
    if (call.servers == 0) {
      sum->reduced |= axes;
    } else if (int number = servedCalls[{axes, call.group}]++; in.isServers) {
      for (const NormTerm &term : sum->terms)
        send(term, call, {axes, number, term.times});
    } else {
      for (const ParameterUse &use : in.parameters)
        if (auto it = served.find(use.parameter); it != served.end() &&
                                                  it->second.axes == axes &&
                                                  it->second.call == number)
          sum->terms.push_back({&use, shardAxes(use), it->second.times});
    }
    write(call.buffer, sum);
  }

  void send(const NormTerm &term, const Action &call, const ServedTerm &own) {
    const ParameterUse &use = *term.use;
    const ServedTerm &other = served.emplace(use.parameter, own).first->second;
    if (use.group != call.group || term.missing != shardAxes(use) ||
        own.axes != other.axes || own.call != other.call ||
        own.times != other.times)
      refuse("servers add a gradient to the norm in different ways",
             "another group, call or weight",
             "the group that pushed it, and one weight on all servers", &use);
    sent.insert(&use);
  }

  const Certificate &certificate;
  const RankClass &in;
  const Phase &step;
  /// By parameter.
  std::map<int, ServedTerm> &served;
  std::map<int, HeldShares> &shares;
  Report &report;
  int at = 0;
  /// By action.
  std::map<int, std::vector<const ParameterUse *>> updatedBy;
  /// By buffer.
  std::map<int, NormValue> values;
  std::vector<const ParameterUse *> summed;
  std::multiset<const ParameterUse *> sent;
  /// All-reduces with servers so far, by axes and group.
  std::map<std::pair<AxisSet, std::int64_t>, int> servedCalls;
};

} // namespace

void checkNorm(const Certificate &certificate, Report &report) {
  std::map<int, ServedTerm> served;
  std::map<int, HeldShares> shares;
  for (bool servers : {true, false})
    for (const RankClass &each : certificate.classes)
      if (const Phase *step = each.findPhase("step");
          step && each.isServers == servers)
        NormCheck(certificate, each, *step, served, shares, report).run();
}

} // namespace partita::check
