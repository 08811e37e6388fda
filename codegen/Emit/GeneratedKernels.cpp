//===- GeneratedKernels.cpp - Kernels printed into the program ------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Broadcasting as loops, and update formulas as C++.
//
//===----------------------------------------------------------------------===//

#include "codegen/Emit/GeneratedKernels.h"
#include "codegen/Emit/SmallUpdates.h"
#include "dialects/NN/IR/NNOps.h"
#include "dialects/NN/Optimizers/UpdateFormula.h"
#include "llvm/ADT/STLExtras.h"
#include "llvm/ADT/StringExtras.h"

using namespace mlir;

namespace partita::codegen {

namespace {

/// Names of the pointers a fused kernel reads.
std::string inputName(unsigned i) {
  constexpr llvm::StringLiteral letters = "abcdefgh";
  if (i < letters.size())
    return std::string(1, letters[i]);
  return "x" + std::to_string(i);
}

/// The loops of a fused launch: dimensions of the output, neighbours merged
/// where every input moves in both or stands still in both.
struct LoopNest {
  SmallVector<Number, 4> sizes;
  /// moves[input][loop]
  std::vector<SmallVector<bool, 4>> moves;
};

bool isOne(const Number &number) {
  return llvm::all_of(number, [](int64_t v) { return v == 1; });
}

FailureOr<LoopNest> loopNest(const Launch &launch) {
  ArrayRef<Number> shape = launch.output(0).shape;
  for (unsigned i = 1; i < launch.numOutputs(); ++i)
    if (ArrayRef<Number>(launch.output(i).shape) != shape)
      return launch.op().emitError("the outputs of a fused kernel must have "
                                   "one shape");
  LoopNest nest;
  nest.moves.resize(launch.numInputs());
  SmallVector<bool, 8> previous;
  for (size_t d = 0; d < shape.size(); ++d) {
    SmallVector<bool, 8> moves;
    for (unsigned i = 0; i < launch.numInputs(); ++i) {
      ArrayRef<Number> own = launch.input(i).shape;
      size_t missing = shape.size() - own.size();
      if (own.size() > shape.size())
        return launch.op().emitError()
               << "input " << i << " has more dimensions than the outputs";
      bool moving = d >= missing && own[d - missing] == shape[d];
      if (!moving && d >= missing && !isOne(own[d - missing]))
        return launch.op().emitError()
               << "input " << i << " does not broadcast to the outputs";
      moves.push_back(moving);
    }
    if (isOne(shape[d]))
      continue;
    if (!nest.sizes.empty() && moves == previous) {
      nest.sizes.back() =
          product({nest.sizes.back(), shape[d]}, launch.numClasses());
      continue;
    }
    nest.sizes.push_back(shape[d]);
    for (auto [list, moving] : llvm::zip_equal(nest.moves, moves))
      list.push_back(moving);
    previous = moves;
  }
  // A single element is a loop of one.
  if (nest.sizes.empty()) {
    nest.sizes.push_back(Number(launch.numClasses(), 1));
    for (auto &list : nest.moves)
      list.push_back(true);
  }
  return nest;
}

LogicalResult checkElements(const Launch &launch, const Buffer &buffer,
                            bool updates, bool halves) {
  if (updates ? buffer.elementType.isF32()
              : !cType(buffer.elementType, halves).empty() &&
                    (halves || !buffer.elementType.isF16()))
    return success();
  return launch.op().emitError()
         << "kernel '" << launch.kernel() << "' cannot hold elements of "
         << buffer.elementType << " (buffer '" << buffer.name()
         << "'): expected " << (updates ? "f32" : cTypeNames(halves));
}

bool holdsCopies(const Buffer &buffer) {
  return isa<BFloat16Type, Float16Type>(buffer.elementType);
}

/// Makes `kernel` also write its first result rounded to `type`. The copy thus
/// follows its parameter even where an update leaves that alone.
void addCopy(GeneratedKernel &kernel, const std::string &type) {
  kernel.operands.push_back({"copy", type, false, true, {true}});
  kernel.code = [type, inner = kernel.code](ArrayRef<std::string> names) {
    ScalarCode code = inner(names);
    code.statements.push_back("const float kept = " + code.results[0] + ";");
    code.results[0] = "kept";
    code.results.push_back("static_cast<" + type + ">(kept)");
    return code;
  };
}

/// The operands' part of a kernel's key.
std::string keyOf(const GeneratedKernel &kernel) {
  std::string key = std::to_string(kernel.loops);
  for (const KernelOperand &operand : kernel.operands) {
    key += "|" + operand.type + (operand.isRead ? "r" : "") +
           (operand.isWritten ? "w" : "");
    for (bool moves : operand.moves)
      key += moves ? '1' : '0';
  }
  return key;
}

/// Prints terms as C++ and counts the uses of variables.
struct TermPrinter {
  bool isDouble = false;
  llvm::StringMap<std::string> renamed;
  llvm::StringMap<unsigned> uses;

  /// `outer` is the precedence below which parentheses are needed.
  std::string print(const nn::Term &term, int outer = 0) {
    if (term.kind == nn::Term::constant)
      return isDouble ? doubleLiteral(term.value)
                      : floatLiteral(static_cast<float>(term.value));
    if (term.kind == nn::Term::variable) {
      ++uses[term.name];
      return renamed.try_emplace(term.name, term.name).first->second;
    }
    if (term.kind == nn::Term::column)
      return "rank.scheduled(\"" + nn::columnName(term.name, term.value) +
             "\", " + print(term.operands[0]) + ")";
    if (term.kind == nn::Term::call) {
      SmallVector<std::string> operands;
      for (const nn::Term &operand : term.operands)
        operands.push_back(print(operand));
      return "std::" + term.name.str() + "(" + llvm::join(operands, ", ") + ")";
    }
    // GCC vectorizes neither std::fmin nor std::fmax.
    if (term.kind == nn::Term::extremum) {
      std::string a = print(term.operands[0]), b = print(term.operands[1]);
      return "blend(" + a + " " + term.name.str() + " " + b + ", " + a + ", " +
             b + ")";
    }
    int precedence = term.name == "+" || term.name == "-" ? 1 : 2;
    std::string text = print(term.operands[0], precedence) + " " +
                       term.name.str() + " " +
                       print(term.operands[1], precedence + 1);
    return precedence < outer ? "(" + text + ")" : text;
  }

  ScalarCode print(const nn::UpdateFormula &formula) {
    ScalarCode code;
    for (const auto &[symbol, value] : formula.locals)
      code.statements.push_back("const float " + symbol.str() + " = " +
                                print(value) + ";");
    for (const auto &result : formula.results)
      code.results.push_back(print(result.value));
    return code;
  }
};

/// Makes an update keep the `old` parameter and states unless the gradient `g`
/// and all results are finite. `k` is the gradient factor, or empty.
void addGuard(ScalarCode &code, const nn::UpdateFormula &formula,
              ArrayRef<std::string> old, const std::string &g,
              const std::string &k) {
  std::vector<std::string> next;
  for (auto [tensor, value] : llvm::zip_equal(formula.results, code.results)) {
    bool isNamed = tensor.value.kind == nn::Term::variable;
    next.push_back(isNamed ? value : tensor.symbol.str() + "New");
    if (!isNamed)
      code.statements.push_back("const float " + next.back() + " = " + value +
                                ";");
  }
  auto define = [&](const std::string &name, const std::string &value) {
    code.statements.push_back("const bool " + name + " = " + value + ";");
  };
  // A parameter may stay infinite, as an additive mask does.
  define("fits",
         "areFinite(" + next[0] + ") | (" + next[0] + " == " + old[0] + ")");
  std::string isGood = "fits & areFinite(" + g;
  for (const std::string &state : llvm::drop_begin(next))
    isGood += ", " + state;
  if (k.empty()) {
    define("isGood", isGood + ")");
    define("isBad", "!isGood");
  } else {
    // A factor of 0 skips the step; NaN also asks which gradients are to blame.
    define("isGood", isGood + ") & (" + k + " > 0.0f)");
    define("isCause", "(" + k + " > 0.0f) | !areFinite(" + g + ")");
    define("isBad", "isCause & !isGood & (" + k + " != 0.0f)");
  }
  for (auto [result, yes, no] : llvm::zip_equal(code.results, next, old))
    result = "blend(isGood, " + yes + ", " + no + ")";
}

/// The kernel of an update, without its scalars. Operands are the parameter,
/// the gradient, the states and perhaps the factor `k` that the gradient is
/// multiplied by first (passes/Schedule/GradientNorm.h).
GeneratedKernel kernelOf(const nn::UpdateFormula &formula, bool hasFactor) {
  GeneratedKernel kernel;
  kernel.isGuarded = true;
  for (const auto &result : formula.results)
    kernel.operands.push_back(
        {result.symbol.str(), "float", true, true, {true}});
  kernel.operands.insert(kernel.operands.begin() + 1,
                         {formula.g.name.str(), "float", true, false, {true}});
  if (hasFactor)
    kernel.operands.push_back({"k", "float", true, false, {false}});
  kernel.code = [formula, hasFactor,
                 operands = kernel.operands](ArrayRef<std::string> names) {
    TermPrinter printer;
    std::vector<std::string> old;
    for (auto [operand, name] : llvm::zip_equal(operands, names)) {
      printer.renamed[operand.name] = name;
      if (operand.isWritten)
        old.push_back(name);
    }
    std::string g = names[1], k = hasFactor ? names.back() : "";
    bool rescales = hasFactor && !formula.hasDirection;
    if (rescales)
      printer.renamed[formula.g.name] = "rescaled";
    ScalarCode code = printer.print(formula);
    if (rescales)
      code.statements.insert(code.statements.begin(),
                             "const float rescaled = " + g + " * " + k + ";");
    addGuard(code, formula, old, g, k);
    // By the formula and by the guard.
    code.reads.assign(names.size(), 2);
    return code;
  };
  return kernel;
}

std::string keyOf(const ScalarCode &code) {
  return llvm::join(code.statements, "") + "|" + llvm::join(code.results, ";");
}

} // namespace

unsigned GeneratedKernel::numReads() const {
  if (rows)
    return rows->reads.size();
  return llvm::count_if(operands,
                        [](const KernelOperand &o) { return o.isRead; });
}

unsigned GeneratedKernel::numWrites() const {
  return llvm::count_if(operands,
                        [](const KernelOperand &o) { return o.isWritten; });
}

std::string GeneratedKernel::elements(unsigned count) const {
  return count == 1 ? size(0) : elements(count - 1) + " * " + size(count - 1);
}

std::string GeneratedKernel::index(ArrayRef<bool> moves,
                                   StringRef innerSize) const {
  std::string text;
  for (unsigned loop = 0; loop < moves.size(); ++loop) {
    if (!moves[loop])
      continue;
    bool isReplaced = loop + 1 == loops && !innerSize.empty();
    if (!text.empty())
      text = (StringRef(text).contains('+') ? "(" + text + ")" : text) + " * " +
             (isReplaced ? innerSize.str() : size(loop)) + " + ";
    text += counter(loop);
  }
  return text.empty() ? "0" : text;
}

std::vector<std::string> GeneratedKernel::parameters(StringRef sizeType) const {
  std::vector<std::string> list;
  for (unsigned i = 0; i < (rows ? rows->sizes.size() : loops); ++i)
    list.push_back(sizeType.str() + " " + (rows ? rows->sizes[i] : size(i)));
  for (const KernelScalar &scalar : scalars)
    list.push_back(scalar.type + " " + scalar.name);
  for (const KernelOperand &operand : operands)
    list.push_back((operand.isWritten ? "" : "const ") + operand.type + " *" +
                   operand.name);
  if (isGuarded)
    list.push_back("UpdateGuard guard");
  return list;
}

void GeneratedKernel::printHead(raw_ostream &os) const {
  std::vector<std::string> list = parameters("std::int64_t");
  list.insert(list.begin(), "Stream &stream");
  std::string head = "void " + name + "(";
  printList(os, head, list, ") {", head.size());
}

ScalarCode GeneratedKernels::used() const {
  ScalarCode all;
  for (const auto &kernel : kernels) {
    ScalarCode code = kernel->anyCode();
    all.helpers.insert(code.helpers.begin(), code.helpers.end());
    all.floatFunctions.insert(code.floatFunctions.begin(),
                              code.floatFunctions.end());
  }
  return all;
}

bool GeneratedKernels::generates(StringRef kernel) {
  return kernel == "nn.fused" || kernel == "nn.fused_rows" ||
         kernel == spmd::kDowncastKernel || nn::optimizerOfKernel(kernel);
}

FailureOr<GeneratedCall> GeneratedKernels::add(const Launch &launch,
                                               Names &names) {
  if (nn::optimizerOfKernel(launch.kernel()) && updatesSmallState(launch))
    return addUpdate(launch, names);
  bool updates = !launch.kernel().starts_with("nn.fused");
  for (unsigned i = 0; i < launch.numInputs(); ++i)
    if (failed(checkElements(launch, launch.input(i), updates,
                             /*halves=*/true)))
      return failure();
  for (unsigned i = 0; i < launch.numOutputs(); ++i)
    if (failed(checkElements(launch, launch.output(i),
                             updates && !(i + 1 == launch.numOutputs() &&
                                          holdsCopies(launch.output(i))),
                             halves)))
      return failure();
  if (launch.kernel() == spmd::kDowncastKernel)
    return addDowncast(launch, names);
  if (launch.kernel() == "nn.fused_rows")
    return addRows(launch, names);
  return updates ? addUpdate(launch, names) : addFused(launch, names);
}

GeneratedKernel &GeneratedKernels::find(GeneratedKernel kernel, StringRef key,
                                        StringRef title, const Launch &launch,
                                        ArrayRef<Number> sizes, Names &names) {
  // A kernel for tensors of 2^31 elements counts in 64 bits, and one whose
  // rows come in fours moves 16 bytes at a time: other kernels.
  for (size_t c = 0; c < launch.numClasses(); ++c) {
    int64_t total = 1;
    for (const Number &size : sizes)
      total *= size[c];
    kernel.isNarrow &= total < (int64_t(1) << 31);
    kernel.isInFours &= sizes.back()[c] % 4 == 0;
    kernel.hasFewRows |= kernel.loops > 1 &&
                         sizes.back()[c] >= 2 * GeneratedKernel::kPiece &&
                         total / sizes.back()[c] < 128;
  }
  // A flat kernel handles the last few elements itself.
  kernel.isInFours |= kernel.loops == 1;
  std::string fullKey = key.str() + "|" + keyOf(kernel) +
                        (kernel.isNarrow ? "n" : "w") +
                        (kernel.isInFours ? "4" : "1");
  bool hasFewRows = kernel.hasFewRows;
  auto &[known, nodes] = byKey[fullKey];
  if (!known) {
    kernel.name = names.make(title);
    kernels.push_back(std::make_unique<GeneratedKernel>(std::move(kernel)));
    known = kernels.back().get();
  }
  GeneratedKernel &found = *known;
  found.hasFewRows |= hasFewRows;
  for (StringRef node : nodeNames(launch.loc()))
    if (nodes.insert(node).second)
      found.usedBy.push_back(node.str());
  return found;
}

/// Gives `kernel` and `call` an operand for each buffer of a loop, and the
/// body.
static void addOperands(const Launch &launch, bool halves,
                        GeneratedKernel &kernel, GeneratedCall &call) {
  auto add = [&](const std::string &name, const Buffer &buffer, bool isRead) {
    kernel.operands.push_back({name, cType(buffer.elementType, halves), isRead,
                               /*isWritten=*/!isRead,
                               SmallVector<bool, 4>(kernel.loops, true)});
    call.buffers.push_back(&buffer);
  };
  for (unsigned i = 0; i < launch.numInputs(); ++i)
    add(inputName(i), launch.input(i), /*isRead=*/true);
  for (unsigned i = 0; i < launch.numOutputs(); ++i)
    add(launch.numOutputs() == 1 ? "y" : "y" + std::to_string(i),
        launch.output(i), /*isRead=*/false);
  kernel.code = [op = launch.op()](ArrayRef<std::string> names) {
    return *printScalarCode(op, names);
  };
}

FailureOr<GeneratedCall> GeneratedKernels::addFused(const Launch &launch,
                                                    Names &names) {
  FailureOr<LoopNest> nest = loopNest(launch);
  if (failed(nest))
    return failure();
  GeneratedKernel kernel;
  kernel.loops = nest->sizes.size();
  GeneratedCall call;
  call.sizes = nest->sizes;
  addOperands(launch, halves, kernel, call);
  std::vector<std::string> values;
  for (auto [operand, moves] : llvm::zip(kernel.operands, nest->moves)) {
    operand.moves = moves;
    values.push_back(operand.name);
  }
  FailureOr<ScalarCode> code = printScalarCode(launch.op(), values);
  if (failed(code))
    return failure();
  call.kernel =
      &find(std::move(kernel), keyOf(*code), "fused" + typeCase(code->title),
            launch, call.sizes, names);
  return call;
}

FailureOr<GeneratedCall> GeneratedKernels::addRows(const Launch &launch,
                                                   Names &names) {
  GeneratedKernel kernel;
  GeneratedCall call;
  addOperands(launch, halves, kernel, call);
  DictionaryAttr params = launch.op().getParamsAttr();
  if (auto limit = params.getAs<IntegerAttr>("limit")) {
    kernel.operands[launch.numInputs() - 1].name = "chosen";
    kernel.scalars.push_back({"first", "std::int64_t"});
    call.scalars.emplace_back("0");
    call.experts =
        cutsOf(dist::gridOf(launch.op()),
               params.getAs<dist::LayoutAttr>("layout"), {limit.getInt(), 1, 1})
            .front();
  }
  kernel.rows = std::make_shared<RowKernel>(launch, kernel, call.sizes);
  FailureOr<ScalarCode> code =
      printScalarCode(launch.op(), elementInputsOf(kernel));
  if (failed(code))
    return failure();
  const std::string key = keyOf(*code) + kernel.rows->key();
  // All its indices have 64 bits, so its sizes decide nothing more.
  call.kernel = &find(std::move(kernel), key, "rows" + typeCase(code->title),
                      launch, {Number(launch.numClasses(), 0)}, names);
  return call;
}

FailureOr<GeneratedCall> GeneratedKernels::addDowncast(const Launch &launch,
                                                       Names &names) {
  if (launch.numInputs() != 1 || launch.numOutputs() != 1 ||
      !holdsCopies(launch.output(0)))
    return launch.op().emitError() << "kernel '" << launch.kernel()
                                   << "' takes one input and one 16-bit output";
  std::string type = cType(launch.output(0).elementType, halves);
  GeneratedKernel kernel;
  kernel.purpose = "the 16-bit copies of parameters";
  kernel.operands = {{"p", "float", true, false, {true}},
                     {"copy", type, false, true, {true}}};
  kernel.code = [type](ArrayRef<std::string> values) {
    ScalarCode code;
    code.results = {"static_cast<" + type + ">(" + values[0] + ")"};
    code.reads = {1};
    return code;
  };
  GeneratedCall call;
  call.sizes = {launch.input(0).elements()};
  call.buffers = {&launch.input(0), &launch.output(0)};
  call.kernel = &find(std::move(kernel), launch.kernel(), "downcastParameters",
                      launch, call.sizes, names);
  return call;
}

FailureOr<GeneratedCall> GeneratedKernels::addUpdate(const Launch &launch,
                                                     Names &names) {
  DictionaryAttr params = launch.op().getParamsAttr();
  const nn::Optimizer &optimizer =
      *nn::optimizerOfKernel(launch.kernel(), params);
  nn::Hyperparameters values = optimizer.fromAttributes(params);
  if (std::string problem = optimizer.check(values); !problem.empty())
    return launch.op().emitError(problem);
  for (size_t c = 1; c < launch.numClasses(); ++c)
    if (optimizer.fromAttributes(launch.op(c).getParamsAttr()) != values)
      return launch.op().emitError(
          "hyperparameters differ between rank classes");
  nn::UpdateFormula formula(optimizer, values, updatesSmallState(launch));
  size_t tensors = formula.results.size() + 1 + numScales(launch);
  bool hasFactor = launch.numInputs() == tensors + 1;
  const Buffer &last = launch.output(launch.numOutputs() - 1);
  bool hasCopy = holdsCopies(last) &&
                 !(updatesSmallState(launch) && launch.numOutputs() < tensors);
  if (launch.numInputs() != tensors + hasFactor ||
      launch.numOutputs() != tensors - 1 + hasCopy)
    return launch.op().emitError()
           << "kernel '" << launch.kernel()
           << "' with these hyperparameters takes " << tensors << " inputs and "
           << tensors - 1 + hasCopy << " outputs, found " << launch.numInputs()
           << " and " << launch.numOutputs();
  GeneratedKernel kernel = kernelOf(formula, hasFactor);
  kernel.purpose = "the update of " + optimizer.name.str() +
                   (formula.hasDirection ? ", in the direction g"
                    : hasFactor          ? ", with gradients times k"
                                         : "");
  GeneratedCall call;
  call.sizes = {launch.input(0).elements()};
  for (unsigned i = 0; i < launch.numInputs(); ++i)
    call.buffers.push_back(&launch.input(i));
  if (hasCopy) {
    addCopy(kernel, cType(last.elementType, halves));
    kernel.purpose += ", and the 16-bit copy of its result";
    call.buffers.push_back(&last);
  }
  // All buckets with the same per-step scalars share their variables.
  // A GPU may get a step before the host knows whether loss scaling has skipped
  // the last one, and so how many updates there have been.
  bool isCountOpen =
      halves && hasSteps &&
      launch.op()->getParentOfType<ModuleOp>()->hasAttr(kUnscaleAttr);
  TermPrinter host{/*isDouble=*/true,
                   {{formula.lr.name, "rank.lr"},
                    {formula.t.name, isCountOpen ? "t" : "rank.updateIndex"}},
                   {}};
  SmallVector<std::string> scalars;
  SmallVector<bool> isCounted;
  for (const auto &scalar : formula.scalars) {
    host.uses.clear();
    scalars.push_back(host.print(scalar.value));
    isCounted.push_back(isCountOpen && host.uses.contains(formula.t.name));
  }
  std::vector<std::string> &variables = scalarNames[llvm::join(scalars, ";")];
  for (auto [i, scalar] : llvm::enumerate(formula.scalars)) {
    if (i == variables.size())
      variables.push_back(names.make(scalar.symbol));
    kernel.scalars.push_back(
        {scalar.symbol.str(), isCounted[i] ? "CountedScalar" : "float"});
    call.preparation.push_back("const auto " + variables[i] + " =");
    call.preparation.push_back(
        isCounted[i] ? "    CountedScalar(rank, [&](std::int64_t t) { return " +
                           scalars[i] + "; });"
                     : "    static_cast<float>(" + scalars[i] + ");");
  }
  call.scalars = variables;
  TermPrinter body;
  std::string key = keyOf(body.print(formula));
  if (body.uses.contains(formula.lr.name)) {
    kernel.scalars.push_back({formula.lr.name.str(), "float"});
    call.scalars.push_back(host.print(formula.lr));
  }
  if (updatesSmallState(launch)) {
    if (failed(useSmallState(kernel, launch, halves)))
      return failure();
    call.scalars.emplace_back("BucketPart()");
  }
  std::string title =
      llvm::convertToCamelFromSnakeCase(launch.kernel().split('.').second);
  call.kernel = &find(std::move(kernel), key, title + "Update", launch,
                      call.sizes, names);
  return call;
}

} // namespace partita::codegen
