//===- Certificate.cpp - What a scheduled program will do -----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Prints the certificate. Grid, parameters and tables stand once for all
// classes; the actions of a phase stand one a line.
//
//===----------------------------------------------------------------------===//

#include "codegen/Certificate/Certificate.h"
#include "codegen/Certificate/PhaseText.h"
#include "dialects/Dist/IR/Gossip.h"
#include "dialects/Dist/IR/Pipeline.h"
#include "dialects/Dist/Interfaces/Layouts.h"
#include "dialects/Dist/Interfaces/Replicas.h"
#include "dialects/Dist/Interfaces/SyncMethods.h"
#include "dialects/NN/IR/Function.h"
#include "llvm/ADT/StringExtras.h"
#include "llvm/ADT/StringSet.h"
#include "llvm/Support/Format.h"
#include "llvm/Support/xxhash.h"

using namespace mlir;

namespace partita {

using namespace certificate;

namespace {

class CertificateText {
public:
  explicit CertificateText(ModuleOp module)
      : module(module), symbols(module),
        grid(module->getAttrOfType<dist::GridAttr>(dist::kGridAttr)),
        pipeline(dist::PipelineAttr::of(module)), tables(grid),
        version(pipeline ? 2 : 1), os(text) {}

  FailureOr<std::string> print() {
    if (!grid) {
      module.emitError("a certificate needs a scheduled module, which has a "
                       "dist.grid");
      return failure();
    }
    for (auto classOp : module.getOps<spmd::ClassOp>()) {
      if (!classOp.getArenaBytes() || classOp.getRanks().empty()) {
        classOp.emitError("a certificate needs classes with ranks and an "
                          "arena; run the schedule phase first");
        return failure();
      }
      classes.push_back(classOp);
    }
    collectParameters();
    // The tables stand before the classes that use them.
    std::string classText;
    llvm::raw_string_ostream classStream(classText);
    for (auto [i, classOp] : llvm::enumerate(classes)) {
      classStream << (i ? ",\n" : "\n");
      printClass(classOp, classStream);
    }
    printHeader();
    if (auto gossip = dist::GossipAttr::of(module))
      printGossip(gossip);
    printParameters();
    printWritten();
    if (nn::compilesToFunction(module))
      printFunction();
    os << "\"tables\": [";
    for (auto [i, table] : llvm::enumerate(tables.getTexts()))
      os << (i ? ",\n" : "\n") << table;
    os << "],\n\"classes\": [" << classText << "]\n}\n";
    return std::move(text);
  }

private:
  void printHeader() {
    auto nameOf = [&](StringRef attribute) {
      auto value = module->getAttrOfType<StringAttr>(attribute);
      return jsonString(value ? value.getValue() : "");
    };

    size_t servers = 0;
    for (spmd::ClassOp classOp : classes)
      servers += classOp.getServers() ? classOp.getRanks().size() : 0;
    os << "{\n\"format\": \"partita-certificate\",\n\"version\": " << version
       << ",\n\"program\": " << jsonString(module.getName().value_or("model"))
       << ",\n\"model\": " << nameOf(nn::kModelAttr)
       << ",\n\"loss\": " << nameOf(kLossAttr)
       << ",\n\"optimizer\": " << nameOf(kOptimizerAttr)
       << ",\n\"semantics\": " << nameOf(kSemanticsAttr)
       << ",\n\"batch\": " << nn::globalBatchOf(module).value_or(0);
    if (auto steps = dist::MicroStepsAttr::of(module))
      os << ",\n\"micro_batch\": " << steps.getSamples(/*ofStep=*/false);
    if (auto limit = module->getAttrOfType<FloatAttr>(kClipNormAttr))
      os << ",\n\"clip_norm\": "
         << llvm::format("%.17g", limit.getValueAsDouble());
    if (pipeline)
      os << ",\n\"pipeline\": {\"placement\":"
         << numbersText(pipeline.getPlacement()) << "}";
    os << ",\n\"grid\": [";
    for (auto [i, axis] : llvm::enumerate(grid.getAxes())) {
      os << (i ? ", [" : "[") << jsonString(axis.getValue()) << ", "
         << grid.getSizes()[i];
      if (grid.isRagged() && !grid.getOn()[i].empty())
        os << ", " << numbersText(grid.getOn()[i]);
      os << "]";
    }
    os << "],\n\"servers\": " << servers << ",\n";
  }

  void printGossip(dist::GossipAttr gossip) {
    os << "\"gossip\": {\"axes\":" << axesText(gossip.getAxes())
       << ",\"every\":" << gossip.getEvery() << ",\"rounds\":[";
    for (auto [i, round] : llvm::enumerate(dist::mixingRounds(gossip))) {
      os << (i ? ",\n [" : "\n [");
      llvm::interleave(round, os, ",");
      os << "]";
    }
    os << "]";
    if (gossip.getOuter())
      printOuterStep(gossip);
    os << "},\n";
  }

  void printOuterStep(dist::GossipAttr gossip) {
    llvm::StringMap<size_t> numbers;
    for (auto [i, parameter] : llvm::enumerate(parameters))
      numbers[parameter.getSymName()] = i;
    os << ",\n\"outer\":{\"samples\":"
       << numbersText(gossip.getOuter().getSamples().asArrayRef())
       << ",\"fragments\":[";
    for (auto [i, fragment] : llvm::enumerate(dist::fragmentsOf(module))) {
      os << (i ? ",\n [" : "\n [");
      llvm::ListSeparator comma(",");
      for (const dist::FragmentPart &part : fragment)
        os << comma << "{\"parameter\":" << numbers.lookup(part.parameter)
           << ",\"begin\":" << part.begin << ",\"end\":" << part.end << "}";
      os << "]";
    }
    os << "],\"period\":[";
    for (auto [i, action] : llvm::enumerate(dist::mixPeriodOf(gossip)))
      os << (i ? ",\n" : "\n") << " {\"after\":" << action.after << ",\""
         << action.name() << "\":" << action.fragment << "}";
    os << "]}";
  }

  /// Trainable parameters: those that some class has a gradient of.
  void collectParameters() {
    llvm::StringSet<> withGradient;
    for (spmd::ClassOp classOp : classes)
      for (func::FuncOp function : classOp.getFunctions())
        for (auto buffer : function.getOps<spmd::BufferOp>())
          if (buffer.getPurpose() == spmd::Purpose::gradient ||
              buffer.getPurpose() == spmd::Purpose::unreduced)
            withGradient.insert(buffer.getName());
    for (auto variable : module.getOps<nn::VariableOp>())
      if (variable.getRole() == nn::Role::parameter &&
          withGradient.contains(variable.getSymName())) {
        parameters.push_back(variable);
        trained.insert(variable.getSymName());
      }
    // A state is called PARAMETER.SUFFIX.
    for (auto state : module.getOps<nn::VariableOp>()) {
      if (state.getRole() != nn::Role::optimizer ||
          state->hasAttr(kDirectionStateAttr))
        continue;
      auto scales = state->getAttrOfType<FlatSymbolRefAttr>(nn::kScalesAttr);
      if (scales)
        trained.insert(scales.getValue());
      for (StringRef name = state.getSymName(); name.contains('.');) {
        name = name.rsplit('.').first;
        auto parameter = symbols.lookup<nn::VariableOp>(name);
        if (parameter && trained.contains(name) &&
            (scales || parameter.getType() == state.getType())) {
          states[name].push_back(state.getSymName());
          trained.insert(state.getSymName());
          break;
        }
      }
    }
  }

  void printParameters() {
    os << "\"parameters\": [";
    for (auto [i, parameter] : llvm::enumerate(parameters)) {
      RankedTensorType type = parameter.getTensorType();
      os << (i ? ",\n" : "\n");
      printTensor(parameter.getSymName(), type);
      os << ",\"partial\":";
      printPartial(parameter);
      printCut(parameter->getAttrOfType<dist::LayoutAttr>(dist::kLayoutAttr),
               type);
      if (pipeline)
        os << ",\"held_by\":" << numbersText(dist::holdersOf(parameter));
      os << "}";
    }
    os << "],\n";
  }

  /// Opens the object of a parameter or a result.
  void printTensor(StringRef name, RankedTensorType type) {
    os << " {\"name\":" << jsonString(name)
       << ",\"type\":" << typeText(type.getElementType())
       << ",\"shape\":" << numbersText(type.getShape());
  }

  /// All classes have the same results, so the first stands for them.
  void printFunction() {
    os << "\"function\": {\"results\":[";
    llvm::StringSet<> stated;
    for (func::FuncOp step : classes.front().getFunctions())
      for (auto buffer : step.getOps<spmd::BufferOp>()) {
        if (buffer.getPurpose() != spmd::Purpose::result ||
            !buffer.getGlobal() || !stated.insert(buffer.getName()).second)
          continue;
        os << (stated.size() > 1 ? ",\n" : "\n");
        printTensor(buffer.getName(), *buffer.getGlobal());
        printCut(buffer.getLayoutAttr(), *buffer.getGlobal());
        os << "}";
      }
    os << "]},\n";
  }

  void printWritten() {
    if (auto form = nn::FunctionForm::of(module); form && form->evaluates)
      return;
    SmallVector<std::string> entries;
    for (auto variable : module.getOps<nn::VariableOp>())
      if (variable->hasAttr(nn::kWrittenAttr))
        entries.push_back("{\"name\":" + jsonString(variable.getSymName()) +
                          "}");
    if (!entries.empty())
      os << "\"written\": [" << llvm::join(entries, ",") << "],\n";
  }

  /// The axes that the plan says, and those over which parts of the gradient
  /// are partial before they are added, as those of tied weights are.
  void printPartial(nn::VariableOp parameter) {
    auto sync = parameter->getAttrOfType<dist::SyncAttr>(dist::kSyncAttr);
    // What is made of gathered factors is no sum of parts.
    bool isSum = sync && dist::definitionOf(sync.getMethod()).reducesGradient();
    // Nor is what a replica makes of a reduced sum by scaling it.
    if (dist::GossipAttr::of(module) &&
        !reduced.contains(parameter.getSymName()))
      isSum = false;
    SmallVector<StringAttr> axes;
    for (StringAttr axis : grid.getAxes())
      if ((isSum && llvm::is_contained(sync.getAxes(), axis)) ||
          llvm::is_contained(partial[parameter.getSymName()], axis))
        axes.push_back(axis);
    os << axesText(axes);
  }

  void printCut(dist::LayoutAttr attr, RankedTensorType type) {
    os << ",\"cut\":[";
    dist::Grid sizes = dist::toGrid(grid);
    dist::Layout layout = attr ? dist::toLayout(grid, attr)
                               : dist::Layout::replicated(type.getRank());
    for (auto [d, cut] : llvm::enumerate(layout.dims)) {
      os << (d ? ",{" : "{");
      if (!cut.axes.empty()) {
        os << "\"axes\":" << axesText(grid, cut.axes) << ",\"ranges\":[";
        llvm::interleave(
            dist::rangesOf(sizes, cut, type.getDimSize(d)), os,
            [&](dist::Range range) {
              os << "[" << range.begin << ","
                 << std::max(range.begin, range.end) << "]";
            },
            ",");
        os << "]";
      }
      os << "}";
    }
    os << "]";
  }

  void printClass(spmd::ClassOp classOp, llvm::raw_ostream &to) {
    to << "{\"name\":" << jsonString(classOp.getSymName())
       << ",\"ranks\":" << ranksText(classOp.getRanks());
    if (classOp.getServers())
      to << ",\"servers\":true";
    to << ",\"arena\":" << *classOp.getArenaBytes()
       << ",\"persistent\":" << classOp.getPersistentBytes().value_or(0);
    if (nn::compilesToFunction(module))
      to << ",\"saved\":" << spmd::numberOf(classOp, kSavedBytesAttr);
    if (classOp.getHostBytes() > 0) {
      to << ",\"host\":" << classOp.getHostBytes()
         << ",\"host_persistent\":" << classOp.getHostPersistentBytes();
      version = 2;
    }
    ShardTable shards(classOp, grid);
    shards.print(trained, to);
    to << ",\n\"phases\":[";
    std::optional<PhaseText> step;
    llvm::ListSeparator phaseComma(","), useComma(",");
    for (func::FuncOp function : classOp.getFunctions()) {
      PhaseText phase(symbols, grid, function, shards, tables);
      to << phaseComma << "\n";
      phase.print(to);
      if (phase.needsSchedule())
        version = 2;
      if (spmd::phaseOf(function) == spmd::Phase::step)
        step.emplace(std::move(phase));
    }
    to << "],\n\"parameters\":[";
    for (auto [i, parameter] : llvm::enumerate(parameters)) {
      if (!llvm::is_contained(dist::holdersOf(parameter),
                              classOp.getPipeRank()))
        continue;
      StringRef name = parameter.getSymName();
      int64_t groups = step ? step->numGroupsOf(name) : 1;
      for (int64_t group = 0; group < groups; ++group) {
        ParameterFacts facts;
        if (step)
          facts = step->factsOf(name, states[name], group);
        llvm::append_range(partial[name], facts.partial);
        if (!facts.calls.empty())
          reduced.insert(name);
        to << useComma << "\n";
        printUse(i, group, facts, to);
      }
    }
    to << "]}";
  }

  static void printUse(size_t parameter, int64_t group,
                       const ParameterFacts &facts, llvm::raw_ostream &to) {
    to << " {\"parameter\":" << parameter;
    if (group > 0)
      to << ",\"group\":" << group;
    to << ",\"value\":" << bytesText(facts.value)
       << ",\"gradient\":" << bytesText(facts.gradient);
    auto list = [&](StringRef name, ArrayRef<int64_t> numbers) {
      if (!numbers.empty())
        to << ",\"" << name << "\":" << numbersText(numbers);
    };
    auto places = [&](StringRef name, ArrayRef<ByteRange> all) {
      if (all.empty())
        return;
      to << ",\"" << name << "\":[";
      llvm::interleave(
          all, to, [&](ByteRange each) { to << bytesText(each); }, ",");
      to << "]";
    };
    places("states", facts.states);
    places("scales", facts.scales);
    list("calls", facts.calls);
    list("fetches", facts.fetches);
    if (facts.update >= 0)
      to << ",\"update\":" << facts.update;
    if (facts.copy.end > facts.copy.begin)
      to << ",\"copy\":{\"name\":" << jsonString(facts.copyName)
         << ",\"value\":" << bytesText(facts.copy) << "}";
    to << "}";
  }

  ModuleOp module;
  SymbolTable symbols;
  dist::GridAttr grid;
  dist::PipelineAttr pipeline;
  MoveTables tables;
  /// Older checkers can read a certificate that has no schedule.
  int version;
  std::string text;
  llvm::raw_string_ostream os;
  std::vector<spmd::ClassOp> classes;
  std::vector<nn::VariableOp> parameters;
  llvm::StringMap<std::vector<StringRef>> states;
  /// The names of `parameters` and their states.
  llvm::StringSet<> trained;
  /// Per parameter what the classes' steps say of its gradient.
  llvm::StringMap<std::vector<StringAttr>> partial;
  /// Parameters whose gradient comes straight from a collective.
  llvm::StringSet<> reduced;
};

} // namespace

FailureOr<std::string> makeCertificate(ModuleOp module) {
  return CertificateText(module).print();
}

std::string hashOf(StringRef certificate) {
  std::string text;
  llvm::raw_string_ostream(text) << llvm::format_hex_no_prefix(
      llvm::xxh3_64bits(llvm::arrayRefFromStringRef(certificate)), 16);
  return text;
}

} // namespace partita
