//===- SourcePrinter.cpp - The source file of an emitted program ----------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The order of the text: what the program is, what differs between ranks, the
// generated kernels, the steps in order of execution, the tables.
//
//===----------------------------------------------------------------------===//

#include "codegen/Program/SourcePrinter.h"
#include "codegen/Program/RankPrinter.h"
#include "codegen/Program/TablePrinter.h"
#include "dialects/SPMD/IR/Entries.h"
#include "dialects/SPMD/IR/HostResults.h"
#include "llvm/ADT/STLExtras.h"
#include "llvm/ADT/StringExtras.h"
#include "llvm/Support/raw_ostream.h"

using namespace mlir;

namespace partita::codegen {

void printRuntimeIncludes(std::set<StringRef> headers,
                          llvm::function_ref<bool(StringRef)> launches,
                          raw_ostream &os) {
  // A gradient's kernel is declared beside that of its forward operation.
  static constexpr std::pair<StringLiteral, StringLiteral> kHeaderOfKernel[] = {
      {"nn.attention", "attention"},
      {"nn.causal_conv", "linear_attention"},
      {"nn.ctc_alpha", "alignment"},
      {"nn.dequantize", "nf4"},
      {"nn.dft", "fourier"},
      {"nn.group_mean", "fused"},
      {"nn.layer_norm", "fused"},
      {"nn.linear_assignment", "alignment"},
      {"nn.linear_attention", "linear_attention"},
      {"nn.linear_cross_entropy", "fused"},
      {"nn.note_violation", "assumptions"},
      {"nn.recurrent", "fused"},
      {"nn.remap", "remap"},
      {"nn.rotary", "fused"},
      {"nn.routed_matmul", "experts"},
      {"nn.sort_choices", "experts"}};
  headers.insert("kernels");
  for (auto [kernel, header] : kHeaderOfKernel)
    if (launches(kernel))
      headers.insert(header);
  for (StringRef header : headers)
    os << "#include \"partita/" << header << ".h\"\n";
  os << '\n';
}

std::string stemOfEntry(size_t number) {
  return number == 0 ? "train" : "entry-" + std::to_string(number);
}

std::string sourceOfEntry(size_t number, const TargetPrinter &target) {
  return stemOfEntry(number) + "." + target.fileName().rsplit('.').second.str();
}

static void printHead(const Schedule &schedule, StringRef name, StringRef file,
                      raw_ostream &os) {
  ModuleOp module = schedule.module;
  auto text = [&](StringRef attribute) -> std::string {
    auto value = module->getAttrOfType<StringAttr>(attribute);
    return value ? commentText(value.getValue()) : "";
  };
  printComment(
      os,
      file.str() +
          (nn::compilesToFunction(module) ? " - computes " : " - trains ") +
          commentText(name) + ", printed by partita",
      0);
  os << "//\n// One text for all ranks: a rank finds its own sizes by its "
        "class.\n//\n";
  std::string grid;
  for (auto [axis, size] :
       llvm::zip_equal(schedule.grid.getAxes(), schedule.grid.getSizes()))
    grid += (grid.empty() ? "" : ", ") + commentText(axis.getValue()) + " = " +
            std::to_string(size);
  if (schedule.grid.isRagged())
    grid += ", not all axes in all pipeline ranks";
  os << "//   grid        " << grid << "\n";
  if (std::optional<int64_t> batch = nn::globalBatchOf(module))
    os << "//   batch       " << *batch << " samples per step\n";
  if (std::string loss = text(kLossAttr); !loss.empty())
    os << "//   loss        " << loss << "\n";
  if (std::string optimizer = text(kOptimizerAttr); !optimizer.empty())
    os << "//   optimizer   " << optimizer << "\n";
  if (std::string semantics = text(kSemanticsAttr); !semantics.empty())
    os << "//   semantics   " << semantics << "\n";
  for (auto [c, op] : llvm::enumerate(schedule.classes)) {
    spmd::ClassOp each = op;
    std::string stages = describeStages(each);
    os << "//   class " << c << "     " << describeRanks(each.getRanks())
       << (each.getServers() ? ", servers" : "")
       << (stages.empty() ? "" : ", " + stages) << ": an arena of "
       << *each.getArenaBytes() << " bytes\n";
    if (each.getHostBytes() > 0)
      os << "//               and " << each.getHostBytes()
         << " bytes on the host\n";
  }
  os << '\n';
}

static void printRule(raw_ostream &os, StringRef title) {
  std::string line = ("// ==== " + title + " ").str();
  os << line << std::string(80 - line.size(), '=') << "\n\n";
}

static void printKernelComment(raw_ostream &os, const GeneratedKernel &kernel) {
  std::string text;
  if (!kernel.purpose.empty()) {
    text = kernel.purpose;
  } else if (kernel.rows) {
    text = "one loop over rows for several operations";
  } else {
    // The formula of one element.
    std::vector<std::string> names;
    for (const KernelOperand &operand : kernel.operands)
      if (operand.isRead)
        names.push_back(operand.name);
    ScalarCode code = kernel.code(names);
    if (code.statements.empty() && code.results.size() == 1)
      text = "y = " + code.results.front();
    else
      text = "one loop for several operations";
  }
  if (!kernel.usedBy.empty() && kernel.purpose.empty()) {
    text += "; for";
    for (auto [i, node] : llvm::enumerate(kernel.usedBy)) {
      if (i == 4) {
        text += " and " + std::to_string(kernel.usedBy.size() - i) + " more";
        break;
      }
      text += (i ? ", " : " ") + commentText(node, 60);
    }
  }
  printComment(os, text, 0, "/// ");
}

void printGeneratedKernels(const GeneratedKernels &kernels,
                           const TargetPrinter &target, raw_ostream &os) {
  target.printShared(os, kernels);
  for (ScalarHelper helper : kernels.used().helpers)
    os << textOf(helper, target.helperQualifier()) << '\n';
  for (const auto &kernel : kernels.all()) {
    printKernelComment(os, *kernel);
    target.printKernel(os, *kernel);
    os << '\n';
  }
}

/// Prints the statement that says which class each rank runs.
static void printMake(const Schedule &schedule, StringRef className,
                      StringRef rankClass, raw_ostream &os) {
  os << "  p.make = [](Rank &rank) -> std::unique_ptr<RankProgram> {\n";
  if (schedule.groups.size() == 1) {
    os << "    return std::make_unique<" << className << ">(rank);\n  };\n";
    return;
  }
  os << "    switch (" << rankClass << ") {\n";
  for (auto [g, group] : llvm::enumerate(schedule.groups)) {
    for (unsigned c : group.classes)
      os << "    case " << c << ":\n";
    os << "      return std::make_unique<" << className << g << ">(rank);\n";
  }
  os << "    }\n    return nullptr;\n  };\n";
}

/// Prints what the linker sees: `describeEntries`, or an entry's function for
/// it, or both, or else `describeFunction`.
static void printInterface(const Schedule &schedule, StringRef className,
                           EntryPlace place, raw_ostream &os) {
  if (nn::compilesToFunction(schedule.module)) {
    os << "Function partita::describeFunction() {\n  Function f;\n  Program &p "
          "= f.program;\n  describe(f);\n";
    printMake(schedule, className, "rank.rankClass", os);
    os << "  return f;\n}\n";
    return;
  }
  constexpr StringLiteral kDescribe =
      "std::vector<Entry> partita::describeEntries() {\n";
  if (place.count == 1) {
    os << kDescribe
       << "  std::vector<Entry> entries(1);\n  Program &p = "
          "entries[0].program;\n  describe(p);\n";
    printMake(schedule, className, "rank.rankClass", os);
    os << "  return entries;\n}\n";
    return;
  }
  ModuleOp module = schedule.module;
  os << "Entry entry" << place.number << "() {\n  Entry entry;\n  entry.name = "
     << stringLiteral(module->getAttrOfType<StringAttr>(spmd::kEntryAttr))
     << ";\n";
  if (module->hasAttr(spmd::kEvaluatesOnlyAttr))
    os << "  entry.trains = false;\n";
  os << "  Program &p = entry.program;\n  describe(p);\n";
  printMake(schedule, className,
            place.number == 0 ? "rank.rankClass" : "kClassOfRank[rank.index]",
            os);
  os << "  return entry;\n}\n";
  if (place.number > 0)
    return;
  os << "\n// Each further shape has a source of its own.\n";
  std::vector<std::string> calls;
  for (size_t number = 0; number < place.count; ++number) {
    calls.push_back("entry" + std::to_string(number) + "()");
    if (number > 0)
      os << "Entry " << calls.back() << ";\n";
  }
  os << '\n' << kDescribe;
  printList(os, "  return {", calls, "};", 6);
  os << "}\n";
}

LogicalResult printSource(const Schedule &schedule, StringRef name,
                          const TargetPrinter &target, raw_ostream &os,
                          EntryPlace place) {
  SharedText shared(schedule.grid, target.hasHalves());
  // Types begin with a capital letter, everything else with a small one. The
  // suffix keeps the model's name apart from the runtime's types.
  bool isFunction = nn::compilesToFunction(schedule.module);
  std::string className =
      typeCase(name, "Model") + (isFunction ? "Passes" : "Training");
  bool many = schedule.groups.size() > 1;
  std::vector<std::unique_ptr<RankPrinter>> printers;
  for (auto [g, group] : llvm::enumerate(schedule.groups)) {
    std::string number = many ? std::to_string(g) : "";
    printers.push_back(std::make_unique<RankPrinter>(schedule, group, shared,
                                                     className, number));
    if (failed(printers.back()->chooseGenerated()))
      return failure();
  }
  for (auto &printer : printers)
    if (failed(printer->prepare()))
      return failure();
  std::string ranks, tables;
  llvm::raw_string_ostream rankStream(ranks), tableStream(tables);
  for (auto &printer : printers) {
    printer->print(rankStream);
    rankStream << '\n';
  }
  TablePrinter table(schedule, name, target.target(), shared.splits);
  bool hasBlocks = llvm::any_of(
      printers, [](const auto &each) { return each->hasBlocks(); });
  if (failed(table.print(tableStream, /*usesTables=*/hasBlocks)))
    return failure();

  printHead(schedule, name, sourceOfEntry(place.number, target), os);
  llvm::StringSet<> kernels;
  bool hasHalves = false, sendsSmallTypes = false;
  schedule.module->walk([&](Operation *op) {
    if (auto launch = dyn_cast<spmd::LaunchOp>(op))
      kernels.insert(launch.getKernel());
    if (auto buffer = dyn_cast<spmd::BufferOp>(op))
      hasHalves |= cast<ShapedType>(buffer.getType()).getElementType().isF16();
    if (auto call = dyn_cast<spmd::CommunicateOp>(op))
      sendsSmallTypes |= cast<ShapedType>(call.getBuffer().getType())
                             .getElementTypeBitWidth() < 32;
  });
  std::set<StringRef> headers = {isFunction ? "function" : "emitted", "tables"};
  if (kernels.contains(spmd::kCopyToHost))
    headers.insert("host_copy");
  if (dist::PipelineAttr::of(schedule.module))
    headers.insert("pipe");
  if (llvm::any_of(printers, [](const auto &each) { return each->hasMoves(); }))
    headers.insert("redistribution");
  if (hasHalves)
    headers.insert("float16");
  if (sendsSmallTypes)
    headers.insert("small_types");
  printRuntimeIncludes(
      std::move(headers),
      [&](StringRef kernel) { return kernels.contains(kernel); }, os);
  target.printIncludes(os, shared.generated);
  os << "#include <cstdint>\n#include <memory>\n#include <vector>\n\n";
  target.printGlobals(os, shared.generated);
  bool hidesHostCode =
      target.hasDevicePass() && llvm::any_of(schedule.groups, isLong);
  if (hidesHostCode)
    os << "// The device's pass does not see who calls the kernels.\n"
          "#ifdef __CUDA_ARCH__\n#pragma nv_diag_suppress 177\n#endif\n\n";
  os << "using namespace partita;\n\nnamespace {\n\n";

  std::string differences;
  llvm::raw_string_ostream differenceStream(differences);
  if (place.number > 0) {
    differenceStream << "/// The class that each rank has in this entry.\n"
                        "[[maybe_unused]] ";
    printList(differenceStream, "constexpr int kClassOfRank[] = {",
              llvm::map_to_vector(schedule.classOfRank, llvm::itostr), "};", 4);
    differenceStream << '\n';
  }
  for (auto &printer : printers)
    printer->printNumbers(differenceStream);
  if (many) {
    std::vector<std::string> places(schedule.classes.size());
    for (const Group &group : schedule.groups)
      for (auto [place, c] : llvm::enumerate(group.classes))
        places[c] = std::to_string(place);
    differenceStream << "/// The row of each rank class in the table of its "
                        "kind.\n[[maybe_unused]] ";
    printList(differenceStream, "constexpr int kPlaceInGroup[] = {", places,
              "};", 4);
    differenceStream << '\n';
  }
  if (!shared.splits.empty()) {
    shared.splits.print(differenceStream);
    differenceStream << '\n';
  }
  if (!differences.empty()) {
    printRule(os, "What differs between ranks");
    os << differences;
  }

  if (!shared.generated.all().empty()) {
    printRule(os, "Generated kernels");
    printGeneratedKernels(shared.generated, target, os);
  }

  if (hidesHostCode)
    os << "} // namespace\n\n// Parsing the rest for the device could take "
          "minutes and gigabytes.\n"
          "#ifndef __CUDA_ARCH__\nnamespace {\n\n";
  constexpr StringLiteral kIfGcc =
      "#if defined(__GNUC__) && !defined(__clang__) && !defined(__NVCC__)\n";
  os << "// What follows only calls kernels, and is slow to optimise.\n"
     << kIfGcc
     << "#pragma GCC push_options\n#pragma GCC optimize(\"O0\")\n#endif\n\n";
  printRule(os, "The program of a rank");
  os << ranks;
  printRule(os, "Tables for the runtime");
  os << tables << "\n} // namespace\n\n";
  printInterface(schedule, className, place, os);
  os << '\n' << kIfGcc << "#pragma GCC pop_options\n#endif\n";
  if (hidesHostCode)
    os << "#endif\n";
  return success();
}

} // namespace partita::codegen
