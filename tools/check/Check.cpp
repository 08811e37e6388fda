//===- Check.cpp - All proofs in order ------------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Runs the proofs and words what they found.
//
//===----------------------------------------------------------------------===//

#include "Check.h"
#include "Checks.h"
#include "Json.h"

namespace partita::check {

constexpr std::size_t kMaxFindings = 20;
/// Ranks times calls that are looked at one by one.
constexpr std::int64_t kMaxWork = std::int64_t(1) << 27;

void Report::add(Finding finding) {
  if (findings.size() < kMaxFindings)
    findings.push_back(std::move(finding));
  else
    ++more;
}

void Report::add(const Report &other) {
  for (const Finding &finding : other.findings)
    add(finding);
  more += other.more;
}

std::string placeOf(const RankClass &in, const Phase *phase, int action) {
  std::string ranks = describe(in.ranks);
  bool isOne =
      in.ranks.size() == 1 && in.ranks.front().first == in.ranks.front().last;
  std::string text =
      "class " + in.name + " (" + (isOne ? "rank " : "ranks ") + ranks +
      (in.stages.empty() ? "" : ", " + describeStages(in.stages)) + ")";
  if (!phase)
    return text;
  text += ", phase " + phase->name;
  return action < 0 ? text : text + ", " + placeInPhase(*phase, action);
}

/// `shift` is added to the micro-batches of a transfer.
static std::string placeInRun(const Phase &phase, const Action &at,
                              const std::string &run, std::int64_t shift) {
  std::string text = run.empty() ? "" : run + ", ";
  if (at.isLoad())
    return text + at.name;
  if (at.kind == ActionKind::call)
    return text + "call " + std::to_string(at.index) + " '" + at.label + "'";
  if (at.kind == ActionKind::transfer) {
    std::string list;
    for (const Message &message : at.messages)
      list += (list.empty() ? "" : " and ") + phase.describe(message, shift);
    return text + list;
  }
  text += "action " + std::to_string(at.number) + ": ";
  if (at.kind == ActionKind::record || at.kind == ActionKind::wait)
    return text + (at.kind == ActionKind::record ? "record" : "wait");
  return text + at.name + (at.layer.empty() ? "" : " of " + at.layer);
}

std::string placeInPhase(const Phase &phase, int action) {
  return placeInRun(phase, phase.actions[action],
                    phase.runs.empty() ? "" : phase.runOf(action).name, 0);
}

std::string placeInPhase(const Phase &phase, const Action &action,
                         const FragmentCall &call) {
  return placeInRun(phase, action, phase.describe(call), call.batch);
}

namespace {

/// Proves everything about a certificate that could be read.
class Proof {
public:
  explicit Proof(Certificate &certificate) : certificate(certificate) {}

  void run() {
    for (const RankClass &each : certificate.classes)
      for (const Phase &phase : each.phases)
        checkEvents(each, phase, report);
    if (!report.isEmpty() || !unrollPhases(certificate, report) || !checkSize())
      return;
    ClassOfRank classOf = checkRanks(certificate, report);
    if (classOf.empty() || !checkGossip(certificate, report) ||
        !checkShards(certificate, report))
      return;
    if (certificate.hasStages() && !checkWholeSchedules())
      return;
    checkWeights(certificate, classOf, report);
    checkOuterStep(certificate, classOf, report);
    checkMicroBatches(certificate, meetings, report);
    checkCalls(certificate, classOf, report, counts);
    for (const std::string &name : phasesOf(certificate)) {
      std::vector<ClassPhase> classes;
      for (const RankClass &each : certificate.classes)
        for (const Phase &phase : each.phases)
          if (phase.name == name)
            classes.push_back({&each, &phase});
      std::size_t before = report.getFindings().size();
      for (auto [in, phase] : classes) {
        checkStaging(*in, *phase, report);
        checkStreams(*in, *phase, report);
        if (certificate.isFunction)
          checkFunction(*in, *phase, report);
      }
      if (report.getFindings().size() == before)
        checkValues(certificate, classes, report);
    }
    if (report.isEmpty() && certificate.needsNorm)
      checkNorm(certificate, report);
    // Orders are compared call by call, once it is known which calls meet.
    if (report.isEmpty())
      checkOrder(certificate, classOf, meetings, report);
    if (report.isEmpty())
      checkSharedGradients(certificate, meetings, report);
  }

  const Report &getReport() const { return report; }

  std::string summary() const {
    auto number = [](std::size_t count, const std::string &what) {
      return std::to_string(count) + " " + what + (count == 1 ? "" : "s");
    };
    std::int64_t ranks = certificate.allRanks();
    std::string text =
        "proved: " + number(counts.calls, "collective") + " in " +
        number(counts.communicators, "communicator") + " on " +
        number(static_cast<std::size_t>(ranks), "rank") + " (" +
        std::to_string(certificate.classes.size()) +
        (certificate.classes.size() == 1 ? " class" : " classes");
    text += ") match and end; " + number(counts.messages, "message") +
            " received as sent; ";
    if (certificate.isFunction)
      return text + number(certificate.results.size(), "result") +
             " covered once and not partial; no races; the calls share only "
             "the weights and the saved block";
    text += number(certificate.parameters.size(), "gradient") +
            " reduced and used once; no races; weights add up to batch " +
            std::to_string(certificate.batch);
    if (certificate.hasStages())
      text += "; each micro-batch passes each of " +
              std::to_string(certificate.stages) + " stages once";
    if (std::any_of(certificate.classes.begin(), certificate.classes.end(),
                    [](const RankClass &each) { return each.host > 0; }))
      text += "; copies keep host and device coherent";
    if (certificate.needsNorm)
      text += "; the norm counts each gradient once";
    if (const Gossip &gossip = certificate.gossip; gossip.outer)
      text += "; " + number(certificate.replicas(), "replica") +
              (certificate.replicas() == 1 ? " mixes " : " mix ") +
              number(gossip.outer->fragments.size(), "fragment") +
              ", each applied once after it has arrived";
    else if (gossip.axes)
      text += "; mixing is doubly stochastic and connects " +
              std::to_string(certificate.replicas()) + " replicas in " +
              number(gossip.rounds.size(), "round");
    for (const RankClass &each : certificate.classes)
      if (!each.shards.empty())
        return text + "; each shard has one owner in its group";
    return text;
  }

private:
  /// Proves that the flat lists of a pipeline stand for its whole schedules.
  bool checkWholeSchedules() {
    if (!checkStages(certificate, report) ||
        !checkTransfers(certificate, meetings, report, counts))
      return false;
    for (const RankClass &each : certificate.classes)
      for (const Phase &phase : each.phases)
        checkSources(each, phase, report);
    return report.isEmpty();
  }

  bool checkSize() {
    std::size_t most = 1;
    for (const RankClass &each : certificate.classes)
      for (const Phase &phase : each.phases)
        most =
            std::max(most, phase.calls.size() + certificate.parameters.size() +
                               each.shards.size() + certificate.classes.size());
    if (certificate.allRanks() <= kMaxWork / static_cast<std::int64_t>(most))
      return true;
    report.add({"the certificate is too large to check", "the certificate",
                std::to_string(certificate.allRanks()) + " ranks with " +
                    std::to_string(most) + " calls, parameters and classes",
                "at most 2^27 together", "check a smaller grid"});
    return false;
  }

  Certificate &certificate;
  Report report;
  Counts counts;
  Meetings meetings;
};

} // namespace

Result check(const std::string &text, const std::string &name) {
  Result result;
  Certificate certificate;
  try {
    certificate = readCertificate(text);
  } catch (const Refusal &refusal) {
    result.errors.push_back(name + ":" + placeOf(text, refusal.offset) +
                            ": error: " + refusal.message);
    return result;
  }
  Proof proof(certificate);
  proof.run();
  for (const Finding &finding : proof.getReport().getFindings())
    result.errors.push_back(
        name + ": error: " + finding.what + "\n  where:    " + finding.where +
        "\n  found:    " + finding.found + "\n  expected: " + finding.expected +
        "\n  try:      " + finding.advice);
  if (std::size_t more = proof.getReport().getMore())
    result.errors.push_back(name + ": error: " + std::to_string(more) +
                            " more contradictions");
  result.isProven = result.errors.empty();
  if (result.isProven)
    result.summary = proof.summary();
  return result;
}

} // namespace partita::check
