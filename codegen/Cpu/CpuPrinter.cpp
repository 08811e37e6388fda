//===- CpuPrinter.cpp - Generated kernels as loops for cpus ---------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The innermost loop is a vector loop; the loops around it, when there is
// enough work, are shared by the threads of the rank. An operand that stands
// still in the innermost loop is read before it.
//
//===----------------------------------------------------------------------===//

#include "codegen/Cpu/CpuPrinter.h"
#include "codegen/Emit/SmallUpdates.h"
#include "llvm/ADT/STLExtras.h"
#include "llvm/Support/raw_ostream.h"

using namespace llvm;

namespace partita::codegen {

namespace {

/// Whether a loop reads or writes bools. GCC makes no vector loop of conditions
/// that it knows to be bools, and takes eight times as long; bytes are fine.
bool isFlags(const KernelOperand &operand) {
  return operand.type == "bool" && operand.movesInnermost();
}

std::string arrayOf(const KernelOperand &operand) {
  return isFlags(operand) ? operand.name + "Bytes" : operand.name;
}

/// The functions of <cmath> that partita/vector_math.h replaces.
constexpr std::pair<StringLiteral, StringLiteral> kOwnFunctions[] = {
    {"std::exp(", "fastExp("},
    {"std::erf(", "fastErf("},
    {"std::tanh(", "fastTanh("}};

/// The body of a kernel as a CPU computes it.
ScalarCode codeOf(const GeneratedKernel &kernel, ArrayRef<std::string> values) {
  ScalarCode code = kernel.code(values);
  for (std::string &text : concat<std::string>(code.statements, code.results))
    for (auto [theirs, ours] : kOwnFunctions)
      for (size_t at; (at = text.find(theirs)) != std::string::npos;)
        text.replace(at, theirs.size(), ours);
  for (size_t i : code.copiesOfBf16)
    code.results[i] = "copyBits(" + code.results[i] + ")";
  return code;
}

bool mentions(const ScalarCode &code, StringRef word) {
  return any_of(concat<const std::string>(code.statements, code.results),
                [&](StringRef text) { return text.contains(word); });
}

bool hasOwnFunctions(const std::unique_ptr<GeneratedKernel> &kernel) {
  ScalarCode code = kernel->anyCode();
  return any_of(kOwnFunctions, [&](const auto &function) {
    return mentions(code, function.first);
  });
}

/// The threads share the rows, and each row is a vector loop.
void printRows(raw_ostream &os, const GeneratedKernel &kernel) {
  constexpr StringLiteral kFlags = "std::uint8_t";
  const RowKernel &loop = *kernel.rows;
  printRowElement(os, kernel, codeOf(kernel, elementInputsOf(kernel)),
                  "[[gnu::always_inline]] inline", kFlags);
  kernel.printHead(os);
  os << "  stream.run(\"" << kernel.name << "\", [=] {\n"
     << "#pragma omp parallel for if (rows * n >= kWorthThreads) "
        "firstprivate(n)\n"
     << "    for (std::int64_t row = 0; row < rows; ++row) {\n";
  printRowBegin(os, kernel, kFlags, 6);
  os << "#pragma omp simd" << (loop.findSum() ? " reduction(+: sum)" : "")
     << "\n      for (std::int64_t i = 0; i < n; ++i) {\n";
  printRowElementCall(os, kernel, 8, [&](const RowKernel::Access &access) {
    return loop.runs[access.run].name + "[" + loop.indexOf(access, "i") + "]";
  });
  os << "      }\n";
  if (const RowKernel::Run *sum = loop.findSum())
    os << "      " << kernel.operands[sum->operand].name << "[row] = sum;\n";
  os << "    }\n  });\n}\n";
}

} // namespace

void CpuPrinter::printIncludes(raw_ostream &os,
                               const GeneratedKernels &kernels) const {
  if (any_of(kernels.all(), hasOwnFunctions))
    os << "#include \"partita/vector_math.h\"\n";
  os << "#include \"partita/cpu_check.h\"\n"
     << (kernels.hasGuards() ? "#include \"partita/guard.h\"\n" : "")
     << (kernels.hasOperandsOf("Bf16") ? "#include \"partita/half.h\"\n" : "")
     << (kernels.hasSmallState() ? "#include \"partita/small_update.h\"\n" : "")
     << "#include <cmath>\n";
  if (any_of(kernels.all(), [](const auto &k) { return k->hasFewRows; }))
    os << "#include <algorithm>\n";
}

void CpuPrinter::printGlobals(raw_ostream &os,
                              const GeneratedKernels &kernels) const {
  if (kernels.hasOperandsOf("Bf16"))
    os << "using Bf16 = partita::bfloat16;\n\n";
  // What libmvec has vector forms of, by the C library's version.
  constexpr StringLiteral old[] = {"cos", "log", "pow", "sin"};
  constexpr StringLiteral recent[] = {
      "acos", "acosh", "asin",  "asinh", "atan",  "atan2", "atanh", "cbrt",
      "cosh", "exp2",  "expm1", "log10", "log1p", "log2",  "sinh",  "tan"};
  std::set<std::string> functions = kernels.used().floatFunctions;
  auto declare = [&](ArrayRef<StringLiteral> names, StringRef version) {
    std::string text;
    for (StringRef name : names)
      if (functions.count(name.str())) {
        bool isBinary = name == "pow" || name == "atan2";
        text += ("#pragma omp declare simd notinbranch\nfloat " + name +
                 (isBinary ? "f(float, float) noexcept;\n"
                           : "f(float) noexcept;\n"))
                    .str();
      }
    if (text.empty())
      return;
    os << "// The C library can compute these for a whole vector, to four "
          "units "
          "in the\n// last place.\n"
       << "#if defined(__x86_64__) && defined(__GLIBC__) && "
          "!defined(__clang__)\n"
       << "#if __GLIBC_PREREQ(" << version << ")\nextern \"C\" {\n"
       << text << "}\n#endif\n#endif\n\n";
  };
  declare(old, "2, 22");
  declare(recent, "2, 35");
}

void CpuPrinter::printShared(raw_ostream &os,
                             const GeneratedKernels &kernels) const {
  if (kernels.all().empty())
    return;
  os << "/// Loops over fewer elements are not worth waking other threads.\n"
        "constexpr std::int64_t kWorthThreads = 32768;\n\n";
  if (any_of(kernels.all(), [](const auto &kernel) {
        return !kernel->anyCode().copiesOfBf16.empty();
      }))
    os << "/// GCC makes no vector loop around the copy of a whole object.\n"
          "inline Bf16 copyBits(const Bf16 &from) {\n"
          "  Bf16 to;\n"
          "  to.bits = from.bits;\n"
          "  return to;\n"
          "}\n\n";
}

void CpuPrinter::printKernel(raw_ostream &os,
                             const GeneratedKernel &kernel) const {
  if (kernel.hasSmallState)
    return printSmallUpdate(os, kernel, "");
  if (kernel.rows)
    return printRows(os, kernel);
  unsigned inner = kernel.loops - 1;
  kernel.printHead(os);
  os << "  stream.run(\"" << kernel.name << "\", [=] {\n";

  // Values that stand still in the innermost loop, or that are read more than
  // once or before another operand is written, get names.
  std::vector<std::string> values;
  std::vector<unsigned> reads = kernel.anyCode().reads;
  std::vector<std::string> before, inside;
  auto place = [&](const KernelOperand &operand) {
    return operand.movesInAll() && inner > 0 ? "row + " + kernel.counter(inner)
                                             : kernel.index(operand.moves);
  };
  for (const KernelOperand &operand : kernel.operands) {
    if (!operand.isRead)
      continue;
    std::string element = arrayOf(operand) + "[" + place(operand) + "]";
    bool still = !operand.movesInnermost();
    if (!still && kernel.numWrites() == 1 && reads[values.size()] <= 1) {
      values.push_back(element);
      continue;
    }
    std::string name = operand.name + "0";
    (still ? before : inside)
        .push_back("const " + operand.type + " " + name + " = " + element +
                   ";");
    values.push_back(name);
  }
  ScalarCode code = codeOf(kernel, values);

  // The loops. GCC reads what the lambda has captured again in each round, and
  // then makes no vector loop, unless the threads have copies. A condition that
  // names no directive would be that of simd, too, and short loops scalar.
  std::string condition =
      "if (parallel: " + kernel.elements(kernel.loops) + " >= kWorthThreads)";
  std::string copied;
  for (const KernelScalar &scalar : kernel.scalars)
    copied += (copied.empty() ? "" : ", ") + scalar.name;
  for (const KernelOperand &operand : kernel.operands)
    copied += (copied.empty() ? "" : ", ") + arrayOf(operand);
  // A byte that is written could also be one of a captured size.
  if (any_of(kernel.operands, [](const KernelOperand &operand) {
        return isFlags(operand) && operand.isWritten;
      }))
    for (unsigned l = 1; l < kernel.loops; ++l)
      copied += ", " + kernel.size(l);
  std::vector<std::string> clauses = {condition,
                                      "firstprivate(" + copied + ")"};
  if (kernel.isGuarded) {
    os << "    std::uint32_t bad = UpdateGuard::kNoLine;\n";
    clauses.push_back("reduction(min: bad)");
  }
  auto pragma = [&](const std::string &directive) {
    std::string line = "#pragma omp " + directive;
    for (const std::string &clause : clauses) {
      // A line that goes on ends in a space and a backslash.
      if (line.size() + 1 + clause.size() > 78) {
        os << line << " \\\n";
        line = "   ";
      }
      line += " " + clause;
    }
    os << line << '\n';
  };
  unsigned depth = 4;
  auto line = [&](const std::string &text) {
    os.indent(depth) << text << '\n';
  };
  std::string begin = "0", end = kernel.size(inner);
  auto loop = [&](unsigned l) {
    line("for (std::int64_t " + kernel.counter(l) + " = " + begin + "; " +
         kernel.counter(l) + " < " + (l == inner ? end : kernel.size(l)) +
         "; ++" + kernel.counter(l) + ") {");
    depth += 2;
  };
  for (const KernelOperand &operand : kernel.operands)
    if (const std::string qualifier = operand.isWritten ? "" : "const ";
        isFlags(operand))
      line(qualifier + "auto *" + arrayOf(operand) + " = reinterpret_cast<" +
           qualifier + "std::uint8_t *>(" + operand.name + ");");
  if (inner == 0) {
    for (const std::string &statement : before)
      line(statement);
    pragma("parallel for simd");
  } else {
    unsigned shared = inner + kernel.hasFewRows;
    pragma(shared > 1 ? "parallel for collapse(" + std::to_string(shared) + ")"
                      : "parallel for");
    for (unsigned l = 0; l < inner; ++l)
      loop(l);
    if (kernel.hasFewRows) {
      std::string piece = std::to_string(GeneratedKernel::kPiece);
      line("for (std::int64_t begin = 0; begin < " + end +
           "; begin += " + piece + ") {");
      depth += 2;
      line("const std::int64_t end = std::min(" + end + ", begin + " + piece +
           ");");
      begin = "begin";
      end = "end";
    }
    std::string row = kernel.index(SmallVector<bool>(inner, true));
    line("const std::int64_t row = " + (inner > 1 ? "(" + row + ")" : row) +
         " * " + kernel.size(inner) + ";");
    for (const std::string &statement : before)
      line(statement);
    os << "#pragma omp simd\n";
  }
  loop(inner);
  // GCC keeps the objects of a simd loop's own body in arrays, and then makes
  // no vector loop. Those of a function that it inlines stay in registers.
  bool hasObjects = mentions(code, "Bf16") ||
                    any_of(kernel.operands, [](const auto &operand) {
                      return operand.type == "Bf16";
                    });
  if (hasObjects) {
    line((kernel.isGuarded ? "const bool isSkipped = " : "") +
         std::string("[&]() __attribute__((always_inline)) {"));
    depth += 2;
  }
  for (const std::string &statement : inside)
    line(statement);
  for (const std::string &statement : code.statements)
    printList(os, std::string(depth, ' '), {statement}, "", depth + 4);
  size_t result = 0;
  for (const KernelOperand &operand : kernel.operands)
    if (operand.isWritten) {
      std::string target = arrayOf(operand) + "[" + place(operand) + "] =";
      std::string value = code.results[result++] + ";";
      if (depth + target.size() + 1 + value.size() > 80) {
        line(target);
        os.indent(4);
        line(value);
      } else {
        line(target + " " + value);
      }
    }
  if (hasObjects) {
    if (kernel.isGuarded)
      line("return isBad;");
    depth -= 2;
    line("}();");
  }
  if (kernel.isGuarded)
    line(std::string("bad = firstBadLine(bad, i, ") +
         (hasObjects ? "isSkipped" : "isBad") + ");");
  while (depth > 4) {
    depth -= 2;
    line("}");
  }
  if (kernel.isGuarded)
    line("noteBadLine(guard, " + kernel.operands[0].name + ", bad);");
  os << "  });\n}\n";
}

} // namespace partita::codegen
