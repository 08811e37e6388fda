//===- MeasuringProgram.cpp - A program that times launches ---------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "codegen/Program/MeasuringProgram.h"
#include "codegen/Emit/LibraryKernels.h"
#include "codegen/Emit/Moves.h"
#include "codegen/Program/SourcePrinter.h"
#include "dialects/NN/IR/NNOps.h"
#include "llvm/ADT/StringExtras.h"
#include "llvm/ADT/StringMap.h"
#include "llvm/Support/FormatVariadic.h"
#include "llvm/Support/raw_ostream.h"

using namespace mlir;

namespace partita::codegen {

namespace {

/// Learning rates and what follows from them are arguments of a call; a small
/// one keeps the parameters where they are.
constexpr float kRate = 1e-6f;

std::string bufferArgument(StringRef type, size_t index) {
  return llvm::formatv("static_cast<{0} *>(buffers[{1}])", type, index);
}

/// The distinct launches of a measuring program.
class LaunchTable {
public:
  explicit LaunchTable(bool halves) : kernels(halves, /*hasSteps=*/false) {}

  LogicalResult add(const Launch &launch, const MeasuringOptions &options) {
    for (size_t c = 0; c < launch.numClasses(); ++c) {
      spmd::LaunchOp op = launch.op(c);
      auto tier = op->getAttrOfType<IntegerAttr>(kTierAttr);
      ListedLaunch listed{siteOf(op), options.describe(op),
                          tier ? tier.getInt() : 0};
      if (failed(GeneratedKernels::generates(op.getKernel())
                     ? addGenerated(listed, launch, c)
                     : addLibrary(listed, op.getLoc())))
        return failure();
    }
    return success();
  }

  /// The row of a launch of one class. Unlike for `add`, a generated kernel is
  /// told apart by its code, and gets its sizes at run time.
  FailureOr<size_t> rowOf(const Launch &launch,
                          const MeasuringOptions &options) {
    ListedLaunch listed{siteOf(launch.op()), options.describe(launch.op())};
    if (!GeneratedKernels::generates(launch.kernel())) {
      if (failed(addLibrary(listed, launch.loc())))
        return failure();
      return seen.lookup(listed.description);
    }
    FailureOr<GeneratedCall> call = kernels.add(launch, names);
    if (failed(call))
      return failure();
    auto [row, isNewRow] =
        seen.try_emplace(call->kernel->name + listed.description, seen.size());
    if (!isNewRow)
      return row->second;
    size_t first = numbers.size();
    std::vector<std::string> sizes;
    for (const Number &size : call->sizes) {
      sizes.push_back(llvm::formatv("n[{0}]", sizes.size()));
      numbers.push_back(std::to_string(size.front()));
    }
    std::string &name =
        functions["  return " + lambdaOf(*call, sizes, "=") + ";\n"];
    if (name.empty())
      name = names.make("prepareFused");
    addRow(listed,
           llvm::formatv("nullptr, 0, {0}, kNumbers + {1}", name, first));
    return row->second;
  }

  /// Launches that differ only in numbers share one function, so that thousands
  /// of them compile quickly.
  LogicalResult addLibrary(const ListedLaunch &listed, Location loc) {
    if (!isNew(listed))
      return success();
    FailureOr<nn::KernelCall> call = nn::buildCall(listed.site, loc);
    if (failed(call))
      return failure();
    size_t first = numbers.size();
    auto leaf = [&](ArrayRef<const nn::Arg *> forms) -> std::string {
      const nn::Arg &arg = *forms.front();
      if (arg.isPositionInTable)
        return "0";
      switch (arg.kind) {
      case nn::Arg::Kind::operand:
        return bufferArgument(
            cType(listed.site.operands[arg.number].getElementType(),
                  kernels.halves),
            arg.number);
      case nn::Arg::Kind::real:
        return floatLiteral(static_cast<float>(arg.real));
      case nn::Arg::Kind::runTime:
        return std::to_string(arg.number);
      case nn::Arg::Kind::shardBegin:
        // The shard begins at 0, which leaves the offset of a diagonal.
        if (arg.number == 0)
          return "0";
        [[fallthrough]];
      default:
        numbers.push_back(std::to_string(arg.number));
        return llvm::formatv("n[{0}]", numbers.size() - 1 - first);
      }
    };
    std::string body;
    llvm::raw_string_ostream os(body);
    os << "  auto kernel = std::make_shared<" << call->className << ">(\n";
    std::vector<std::string> sizes = printArguments({call->constructor}, leaf);
    sizes.insert(sizes.begin(), "device");
    printList(os, "      " + call->className + "(", sizes, "));", 10);
    os << "  return [=](Stream &stream, void *const *buffers) {\n";
    printList(os, "    (*kernel)(stream, ",
              printArguments({call->arguments}, leaf), ");\n  };", 8);
    std::string &name = functions[body];
    if (name.empty())
      name = names.make("prepare" + call->className);
    addRow(listed, llvm::formatv("nullptr, {0}, {1}, kNumbers + {2}, {3}, {4}",
                                 listed.tier, name, first, call->indexLimit,
                                 listed.isInStep));
    return success();
  }

  void print(raw_ostream &os) const {
    for (const auto &[body, name] : functions)
      os << "LaunchCall " << name
         << "(Device &device, const std::int64_t *n) {\n"
         << body << "}\n\n";
    if (!numbers.empty())
      printList(os, "constexpr std::int64_t kNumbers[] = {", numbers, "};\n",
                4);
    os << "const std::initializer_list<LaunchToMeasure> kLaunches = {\n"
       << rows << "};\n\n";
  }

  size_t size() const { return seen.size(); }

  GeneratedKernels kernels;

private:
  LogicalResult addGenerated(const ListedLaunch &listed, const Launch &launch,
                             size_t classIndex) {
    if (!isNew(listed))
      return success();
    FailureOr<GeneratedCall> call = kernels.add(launch, names);
    if (failed(call))
      return failure();
    std::vector<std::string> sizes;
    for (const Number &size : call->sizes)
      sizes.push_back(std::to_string(size[classIndex]));
    addRow(listed,
           lambdaOf(*call, sizes, "") + ", " + std::to_string(listed.tier));
    return success();
  }

  static std::string lambdaOf(const GeneratedCall &call,
                              std::vector<std::string> args,
                              const std::string &capture) {
    args.insert(args.begin(), "stream");
    args.insert(args.end(), call.scalars.size(), floatLiteral(kRate));
    if (call.kernel->hasSmallState ||
        (call.kernel->rows && call.kernel->rows->hasChoices))
      args.back() = call.scalars.back();
    // The operands are the inputs, followed by what is only written.
    for (auto [i, operand] : llvm::enumerate(call.kernel->operands))
      args.push_back(bufferArgument(operand.type, i));
    if (call.kernel->isGuarded)
      args.push_back("UpdateGuard()");
    std::string code =
        "[" + capture + "](Stream &stream, void *const *buffers) {\n";
    llvm::raw_string_ostream os(code);
    printList(os, "       " + call.kernel->name + "(", args, ");", 11);
    return code + "     }";
  }

  bool isNew(const ListedLaunch &listed) {
    return !listed.description.empty() &&
           seen.try_emplace(listed.description, seen.size()).second;
  }

  void addRow(const ListedLaunch &listed, const std::string &code) {
    rows += "    {R\"json(" + listed.description + ")json\",\n     " + code +
            "},\n";
  }

  Names names;
  /// The rows, by what tells them apart.
  llvm::StringMap<size_t> seen;
  /// Names of the functions that construct library kernels, by their bodies.
  std::map<std::string, std::string> functions;
  std::vector<std::string> numbers;
  std::string rows;
};

/// All of a program before `main`, whose namespace stays open.
void printLaunches(const LaunchTable &table, const MeasuringOptions &options,
                   const TargetPrinter &target, raw_ostream &os) {
  printComment(os,
               std::string(options.target == Target::cuda ? "measure.cu"
                                                          : "measure.cpp") +
                   " - times the launches of " + commentText(options.name) +
                   ", printed by partita",
               0);
  os << '\n';
  printRuntimeIncludes({"measure"}, [](StringRef) { return true; }, os);
  target.printIncludes(os, table.kernels);
  os << "#include <cstdint>\n\n";
  target.printGlobals(os, table.kernels);
  os << "using namespace partita;\n\nnamespace {\n\n";
  printGeneratedKernels(table.kernels, target, os);
  table.print(os);
}

/// As `PassToMeasure` has it. Integers may be indices, and vectors of weights
/// may be variances: neither can take what happens to lie in the arena.
int64_t offsetInPass(const Buffer &buffer) {
  bool isPicky =
      !isa<FloatType>(buffer.elementType) ||
      (buffer.purpose() == spmd::Purpose::variable && buffer.shape.size() < 2);
  return isPicky ? -1 : buffer.offset.front();
}

} // namespace

LogicalResult printMeasuringProgram(ModuleOp module,
                                    const MeasuringOptions &options,
                                    raw_ostream &os, size_t &count) {
  FailureOr<Schedule> schedule = Schedule::read(module);
  if (failed(schedule))
    return failure();
  std::unique_ptr<TargetPrinter> printer = makePrinter(options.target);
  const TargetPrinter &target = *printer;
  LaunchTable table(target.hasHalves());
  for (const Group &group : schedule->groups)
    for (const Phase &phase : group.phases) {
      if (phase.kind != spmd::Phase::step)
        continue;
      for (const Action &action : phase.actions)
        if (isa<spmd::LaunchOp>(action.op()) && !isPartOfMove(action.op()) &&
            failed(table.add(Launch(phase, action), options)))
          return failure();
    }
  for (const ListedLaunch &listed : options.library)
    if (failed(table.addLibrary(listed, module.getLoc())))
      return failure();
  count = table.size();
  printLaunches(table, options, target, os);
  os << "} // namespace\n\nint main(int argc, char **argv) {\n  return "
        "runMeasurement(argc, argv, kLaunches"
     << (options.library.empty() ? "" : ", /*isWhole=*/true") << ");\n}\n";
  return success();
}

bool isInPass(spmd::LaunchOp launch) {
  return !isPartOfMove(launch) && launch.getSection() != spmd::Section::update;
}

LogicalResult printProfilingProgram(ArrayRef<ModuleOp> modules,
                                    const MeasuringOptions &options,
                                    raw_ostream &os) {
  std::unique_ptr<TargetPrinter> target = makePrinter(options.target);
  LaunchTable table(target->hasHalves());
  std::string tables, passes;
  llvm::raw_string_ostream tableText(tables);
  for (ModuleOp module : modules) {
    FailureOr<Schedule> schedule = Schedule::read(module);
    if (failed(schedule))
      return failure();
    const Phase &step = *schedule->groups.front().find(spmd::Phase::step);
    std::vector<std::string> numbers;
    for (const Action &action : step.actions) {
      auto op = dyn_cast<spmd::LaunchOp>(action.op());
      if (!op || !isInPass(op))
        continue;
      FailureOr<size_t> row = table.rowOf(Launch(step, action), options);
      if (failed(row))
        return failure();
      numbers.push_back(std::to_string(*row));
      for (ValueRange operands :
           {ValueRange(op.getInputs()), ValueRange(op.getOutputs())})
        for (Value operand : operands)
          numbers.push_back(std::to_string(offsetInPass(step.buffer(operand))));
    }
    int64_t samples = nn::globalBatchOf(module).value_or(0);
    std::string name = "kPass" + std::to_string(samples);
    printList(tableText, "constexpr std::int64_t " + name + "[] = {", numbers,
              "};\n", 4);
    spmd::ClassOp rank = schedule->classes.front();
    passes += llvm::formatv("    {{{0}, {1}, {2}, {3}, {3} + {4}},\n", samples,
                            rank.getArenaBytes().value_or(0),
                            rank.getPersistentBytes().value_or(0), name,
                            numbers.size());
  }
  printLaunches(table, options, *target, os);
  os << tables << "const std::initializer_list<PassToMeasure> kPasses = {\n"
     << passes << "};\n\n} // namespace\n\nint main(int argc, char **argv) {\n"
     << "  return runProfile(argc, argv, kLaunches, kPasses);\n}\n";
  return success();
}

} // namespace partita::codegen
