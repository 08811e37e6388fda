//===- Plan.cpp - partita plan and partita explain ------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Prints plans: a table of layers with reasons, the plans it was preferred to,
// what another machine would change, and how two plan files differ.
//
//===----------------------------------------------------------------------===//

#include "Diagnostics.h"
#include "OtherMachines.h"
#include "PlanReport.h"
#include "PlanSearch.h"
#include "Subcommands.h"
#include "passes/Plan/LayerSplits.h"
#include "passes/Plan/PlanReader.h"
#include "llvm/ADT/StringExtras.h"
#include "llvm/Support/FormatVariadic.h"
#include "llvm/Support/Path.h"
#include <map>

using namespace mlir;
using namespace partita;
using namespace partita::driver;
using planner::Candidate;
using planner::LayerEstimate;

namespace {

std::string milliseconds(double seconds) {
  return llvm::formatv("{0:F3}", 1e3 * seconds).str();
}

std::string megabytes(double bytes) {
  return llvm::formatv("{0:F2}", bytes / 1e6).str();
}

/// Columns as wide as their widest cell, or comma-separated values.
class Table {
public:
  explicit Table(std::vector<std::string> head, size_t leftColumns, bool csv)
      : leftColumns(leftColumns), csv(csv) {
    rows.push_back(std::move(head));
  }
  void row(std::vector<std::string> cells) { rows.push_back(std::move(cells)); }

  void print(llvm::raw_ostream &os) const {
    std::vector<size_t> widths;
    for (const std::vector<std::string> &row : rows)
      for (auto [i, cell] : llvm::enumerate(row)) {
        if (widths.size() <= i)
          widths.resize(i + 1, 0);
        widths[i] = std::max(widths[i], cell.size());
      }
    for (const std::vector<std::string> &row : rows) {
      std::string line;
      for (auto [i, cell] : llvm::enumerate(row)) {
        if (csv) {
          line += (i ? "," : "") + quote(cell);
          continue;
        }
        std::string pad(widths[i] - cell.size(), ' ');
        bool isLast = i + 1 == row.size();
        line += i ? "  " : "";
        line +=
            i < leftColumns || isLast ? cell + (isLast ? "" : pad) : pad + cell;
      }
      os << line << '\n';
    }
  }

private:
  static std::string quote(const std::string &cell) {
    if (cell.find_first_of(",\"\n") == std::string::npos)
      return cell;
    std::string text = "\"";
    for (char c : cell)
      text += c == '"' ? "\"\"" : std::string(1, c);
    return text + "\"";
  }

  std::vector<std::vector<std::string>> rows;
  size_t leftColumns;
  bool csv;
};

void printLayers(const planner::Estimate &estimate, bool csv) {
  Table table({"layer", "split", "sync", "compute ms", "activations ms",
               "gradients ms", "exposed ms", "memory MB", "why"},
              3, csv);
  auto row = [&](const std::string &name, const LayerEstimate &layer,
                 const std::string &why) {
    table.row({name, layer.split, layer.sync, milliseconds(layer.compute),
               milliseconds(layer.activations), milliseconds(layer.gradients),
               milliseconds(layer.exposed), megabytes(layer.memory), why});
  };
  if (csv)
    for (const LayerEstimate &layer : estimate.layers)
      row(layer.layer.empty() ? "(training)" : layer.layer, layer,
          reasonOf(layer, estimate.seconds));
  else
    for (const LayerRow &each : layerRows(estimate))
      row(each.name, each.estimate, each.why);
  table.print(llvm::outs());
}

void printTotals(const FoundPlan &found, bool csv) {
  const planner::PlanResult &result = found.result;
  Table table({"plan", "grid", "step ms", "samples/s", "estimate ms",
               "compute ms", "activations ms", "gradients ms", "exposed ms",
               "memory MB", "times"},
              2, csv);
  double chosen = result.chosen.seconds();
  auto row = [&](const Candidate &candidate, const std::string &name) {
    const planner::Estimate &estimate = candidate.estimate;
    table.row(
        {name, candidate.grid->shape().text(),
         candidate.fits ? milliseconds(candidate.seconds()) : "",
         candidate.fits ? llvm::formatv("{0:F1}", double(found.graph->batch) /
                                                      candidate.seconds())
                              .str()
                        : "",
         milliseconds(estimate.seconds), milliseconds(estimate.compute),
         milliseconds(estimate.activations), milliseconds(estimate.gradients),
         milliseconds(estimate.exposed), megabytes(estimate.memory),
         candidate.fits
             ? llvm::formatv("{0:F2}", candidate.seconds() / chosen).str()
             : "does not fit"});
  };
  row(result.chosen, "chosen (" + result.chosen.name + ")");
  for (const Candidate &baseline : result.baselines)
    row(baseline, baseline.name);
  table.print(llvm::outs());
}

void printPlan(const FoundPlan &found, bool csv) {
  const planner::PlanResult &result = found.result;
  llvm::raw_ostream &os = llvm::outs();
  const char *mark = csv ? "# " : "";
  os << mark << "layers, simulated seconds of a rank and step on "
     << (found.machine->name.empty() ? "the machine" : found.machine->name)
     << '\n';
  printLayers(result.chosen.estimate, csv);
  os << (csv ? "" : "\n") << mark << "plans, simulated"
     << (found.played ? ": steps by their schedules, the rest as the search "
                        "estimates it\n"
                      : " as the search estimates them\n");
  printTotals(found, csv);
  double gap = result.chosen.seconds() > 0
                   ? 1 - result.lowerBound / result.chosen.seconds()
                   : 0;
  os << (csv ? "" : "\n") << mark
     << llvm::formatv("search: {0} grids, {1} anchors in {2} decisions, {3} "
                      "operations, {4:F3} s\n",
                      result.grids, found.graph->anchors.size(),
                      found.graph->numDecisions, found.graph->numOperations,
                      result.searchSeconds);
  if (found.played)
    os << mark
       << llvm::formatv("schedules: {0} plans played, {1:F3} s\n", found.played,
                        found.playedSeconds);
  if (int64_t bytes = result.chosen.bucketBytes)
    os << mark << "buckets: closed from " << formatBytes(bytes) << " on\n";
  if (!result.how.empty())
    os << mark << "solver: " << result.how << '\n';
  os << mark
     << llvm::formatv(
            "optimality gap: {0:F1} % (no plan of these grids computes and "
            "communicates on its busier stream for less than {1} ms)\n",
            100 * std::max(0.0, gap), milliseconds(result.lowerBound));
  os << mark << "what binds: " << bottleneckOf(found) << '\n';
  std::string idle = describeIdleRanks(found);
  if (!idle.empty())
    os << mark << "note: " << idle << '\n';
}

//===----------------------------------------------------------------------===//
// Other plans
//===----------------------------------------------------------------------===//

std::optional<plan::PlanText> readPlan(const std::string &path) {
  return plan::readPlanFile(
      path, [&](plan::PlanPosition at, const std::string &text) {
        llvm::errs() << path;
        if (at.line)
          llvm::errs() << ':' << at.line << ':' << at.column;
        llvm::errs() << ": error: " << text << '\n';
      });
}

int printDifference(const std::string &first, const std::string &second) {
  std::optional<plan::PlanText> a = readPlan(first), b = readPlan(second);
  if (!a || !b)
    return kFailure;
  llvm::raw_ostream &os = llvm::outs();
  int count = 0;
  auto differ = [&](const std::string &what, const std::string &was,
                    const std::string &is) {
    if (was == is)
      return;
    ++count;
    os << what << ": " << was << " -> " << is << '\n';
  };
  differ("grid", plan::describeAxes(a->grid), plan::describeAxes(b->grid));
  differ("servers", std::to_string(a->servers), std::to_string(b->servers));
  constexpr const char *kNothing = "not said";
  auto bucketText = [&](const plan::PlanText &text) {
    return text.bucketBytes ? std::to_string(text.bucketBytes) : kNothing;
  };
  differ("bucket_bytes", bucketText(*a), bucketText(*b));
  // In the order of the first file, then what only the second one names.
  auto compare = [&](const char *what, auto textsOf) {
    std::map<std::string, std::string> left = textsOf(*a), right = textsOf(*b);
    for (const auto &[name, text] : left) {
      auto it = right.find(name);
      differ(std::string(what) + " " + name, text,
             it == right.end() ? kNothing : it->second);
    }
    for (const auto &[name, text] : right)
      if (!left.count(name))
        differ(std::string(what) + " " + name, kNothing, text);
  };
  compare("layer", [](const plan::PlanText &text) {
    std::map<std::string, std::string> result;
    for (const plan::PlanLayer &layer : text.layers)
      result[layer.name] =
          layer.items.empty() ? "whole" : plan::printSplit(layer.items);
    return result;
  });
  compare("parameter", [](const plan::PlanText &text) {
    std::map<std::string, std::string> result;
    for (const plan::PlanParameter &parameter : text.parameters)
      result[parameter.name] = !parameter.sync ? "not said"
                               : parameter.sync->poseidon
                                   ? "poseidon"
                                   : plan::syncText(parameter.sync->method,
                                                    parameter.sync->algorithm);
    return result;
  });
  os << (count == 0 ? "the plans say the same\n" : "");
  return kSuccess;
}

//===----------------------------------------------------------------------===//
// Commands
//===----------------------------------------------------------------------===//

/// Reads a model and takes it to where plans are made.
std::optional<Model> readForPlanning(MLIRContext &context,
                                     const std::string &path,
                                     ModelOptions &options) {
  Model model = readModel(context, path, options);
  if (!model.module)
    return std::nullopt;
  if (model.phase > Phase::train) {
    llvm::errs() << "partita: error: " << path << " has been through phase "
                 << phaseName(model.phase)
                 << ", expected a model or what --emit=import or --emit=train "
                    "writes\n";
    return std::nullopt;
  }
  for (Phase phase : {Phase::import, Phase::train}) {
    if (phase < model.phase || (phase == model.phase && phase != Phase::import))
      continue;
    if (failed(runPhase(options, *model.module, phase)))
      return std::nullopt;
  }
  return model;
}

std::string checkOptions(ModelOptions &options) {
  if (options.search == "auto")
    options.search = "on";
  if (options.search == "off")
    return "--search off leaves nothing to do; partita compile --emit "
           "plan-file writes the plan of given options";
  return finishModelOptions(options);
}

/// Searches a plan for a model that was read; IR may have brought its machine.
std::optional<FoundPlan> findPlan(const ModelOptions &options,
                                  ModuleOp module) {
  if (ranksAskedFor(options) > 1)
    return searchPlan(options, module);
  llvm::errs() << "partita: error: one rank has nothing to split; expected "
                  "--ranks N, --grid, or a --machine with several devices\n";
  return std::nullopt;
}

/// The layers that a name of --layer means: those that match the pattern, else
/// those of which it is a part between slashes, as PyTorch's 'fc6' is of
/// '/fc6/Gemm'.
std::vector<std::string> layersNamed(StringRef wanted,
                                     llvm::ArrayRef<std::string> names) {
  std::vector<std::string> exact, parts;
  for (const std::string &name : names) {
    if (plan::matchesPattern(wanted, name))
      exact.push_back(name);
    else if (llvm::any_of(llvm::split(name, '/'), [&](StringRef part) {
               return plan::matchesPattern(wanted, part);
             }))
      parts.push_back(name);
  }
  return exact.empty() ? parts : exact;
}

void printAlternatives(const FoundPlan &found, const std::string &layer,
                       bool csv) {
  const Candidate &chosen = found.result.chosen;
  llvm::outs() << (csv ? "# " : "")
               << llvm::formatv(
                      "{0} on {1}, {2} ms a step simulated; with another "
                      "split, all other decisions made anew\n",
                      layer, chosen.grid->shape().text(),
                      milliseconds(chosen.estimate.seconds));
  Table table({"split", "sync", "step ms", "longer ms", "memory MB", ""}, 2,
              csv);
  for (const planner::Alternative &each :
       alternativesOf(*found.graph, found.result, layer))
    table.row({each.split, each.sync, milliseconds(each.seconds),
               milliseconds(each.seconds - chosen.estimate.seconds),
               megabytes(each.memory),
               each.isChosen ? "chosen"
               : each.fits   ? ""
                             : "does not fit"});
  table.print(llvm::outs());
}

} // namespace

int partita::driver::runPlan(ArrayRef<const char *> given) {
  ModelOptions options;
  std::string output, html;
  bool csv = false, isDifference = false;
  std::vector<MachineChange> changes;
  Arguments arguments(
      "plan MODEL.onnx [--machine FILE] [--ranks N] [options]\n"
      "       partita plan --diff A.json B.json",
      "Searches the plan with the shortest simulated step for a cluster: the "
      "grid, the split of every layer, and how every gradient is combined. "
      "Prints a table of the layers with reasons, and the plan beside those "
      "that people make by hand. Takes the options of partita compile about "
      "model, training and plan; what they say is honoured.");
  addModelOptions(arguments, options);
  arguments.heading("plan");
  arguments.text("-o", "FILE", "write the plan file, for --plan", output);
  arguments.text("--html", "FILE",
                 "write a report with pictures: why the plan is so, the "
                 "timeline of its step, memory over time, and the answers to "
                 "--what-if as curves",
                 html);
  arguments.toggle("--csv", "comma-separated values, remarks as # comments",
                   csv);
  arguments.custom(
      {"--what-if", "KEY=xFACTOR",
       "also plan for a machine with so many times the bandwidth, "
       "latency, flops, memory, memory-bandwidth or ranks, and "
       "say what changes; may be repeated",
       [&changes](StringRef text) { return parseChange(text, changes); }});
  arguments.toggle("--diff", "say how two plan files differ", isDifference);
  int exitCode = kSuccess;
  if (!arguments.parse(given, exitCode))
    return exitCode;
  const std::vector<std::string> &names = arguments.getPositional();
  if (isDifference)
    return names.size() == 2 ? printDifference(names[0], names[1])
                             : arguments.usageError("expected two plan files");
  if (names.size() != 1)
    return arguments.usageError("expected one model");
  std::string error = checkOptions(options);
  if (!error.empty())
    return arguments.usageError(error);
  std::unique_ptr<MLIRContext> context = makeContext();
  DiagnosticPrinter diagnostics(context.get());
  std::optional<Model> model = readForPlanning(*context, names[0], options);
  if (!model)
    return kFailure;
  std::optional<FoundPlan> found = findPlan(options, *model->module);
  if (!found)
    return kFailure;
  Candidate &chosen = found->result.chosen;
  chosen.grid->findNextBest(chosen.choice, chosen.estimate, chosen.bucketBytes);
  printPlan(*found, csv);
  if (!output.empty()) {
    if (!writeFile(output,
                   [&](llvm::raw_ostream &os) { os << chosen.planText(); }))
      return kFailure;
    llvm::outs() << (csv ? "# " : "") << "plan written to " << output << '\n';
  }
  StepSimulator simulator(*context, names[0]);
  std::vector<ChangedStep> others =
      askOthers(options, *model->module, simulator, *found, changes);
  printOthers(llvm::outs(), *found, others, csv ? "# " : "");
  if (html.empty())
    return kSuccess;
  report::Report page = planReport(llvm::sys::path::stem(names[0]).str(),
                                   options, simulator, *found);
  if (!others.empty())
    page.sections.push_back(otherMachinesSection(*found, others));
  std::string text = report::writeHtml(page);
  if (!writeFile(html, [&](llvm::raw_ostream &os) { os << text; }))
    return kFailure;
  llvm::outs() << (csv              ? "# "
                   : others.empty() ? ""
                                    : "\n")
               << "report written to " << html << '\n';
  return kSuccess;
}

int partita::driver::runExplain(ArrayRef<const char *> given) {
  ModelOptions options;
  std::string layer;
  bool csv = false;
  Arguments arguments(
      "explain MODEL.onnx --layer NODE [--machine FILE] [options]",
      "Lists the splits that a layer can have on the grid of the best plan, "
      "and the step that each leads to when everything else is decided anew. "
      "Takes the options of partita plan.");
  addModelOptions(arguments, options);
  arguments.heading("explanation");
  arguments.text("--layer", "NODE",
                 "the ONNX node, or several (with * and ?); a part of its name "
                 "between slashes will do",
                 layer);
  arguments.toggle("--csv", "comma-separated values, remarks as # comments",
                   csv);
  int exitCode = kSuccess;
  if (!arguments.parse(given, exitCode))
    return exitCode;
  if (arguments.getPositional().size() != 1)
    return arguments.usageError("expected one model");
  if (layer.empty())
    return arguments.usageError("expected --layer NODE");
  std::string error = checkOptions(options);
  if (!error.empty())
    return arguments.usageError(error);
  std::unique_ptr<MLIRContext> context = makeContext();
  DiagnosticPrinter diagnostics(context.get());
  std::optional<Model> model =
      readForPlanning(*context, arguments.getPositional()[0], options);
  if (!model)
    return kFailure;
  std::optional<FoundPlan> found = findPlan(options, *model->module);
  if (!found)
    return kFailure;
  std::vector<std::string> names;
  for (const planner::Anchor &anchor : found->graph->anchors)
    if (!llvm::is_contained(names, anchor.layer))
      names.push_back(anchor.layer);
  std::vector<std::string> wanted = layersNamed(layer, names);
  if (wanted.empty())
    for (const std::string &name :
         plan::layersMatching(plan::layersOf(*model->module), layer))
      if (llvm::is_contained(names, name))
        wanted.push_back(name);
  if (wanted.empty()) {
    llvm::errs() << "partita: error: --layer " << plan::quoted(layer)
                 << ": no layer that decides about its split has this name; "
                 << plan::nearNames("layers", layer, names) << '\n';
    return kFailure;
  }
  for (auto [i, name] : llvm::enumerate(wanted)) {
    llvm::outs() << (i > 0 && !csv ? "\n" : "");
    printAlternatives(*found, name, csv);
  }
  return kSuccess;
}
