//===- SmallUpdates.cpp - Updates of state in fewer bits ------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "codegen/Emit/SmallUpdates.h"
#include "codegen/Emit/Text.h"
#include "dialects/NN/IR/SmallState.h"
#include "llvm/ADT/StringExtras.h"

using namespace mlir;

namespace partita::codegen {

/// The parameter and the gradient precede the states.
constexpr unsigned kFirstState = 2;
constexpr StringLiteral kScalesOperand = "Scales";

bool updatesSmallState(const Launch &launch) {
  DictionaryAttr params = launch.op().getParamsAttr();
  return params && params.contains(nn::kMembersAttr);
}

unsigned numScales(const Launch &launch) {
  unsigned codes = 0;
  for (unsigned i = kFirstState; i < launch.numInputs(); ++i)
    codes += launch.input(i).elementType.isInteger(8);
  return codes;
}

static bool hasMemberTable(spmd::LaunchOp op) {
  DictionaryAttr params = op.getParamsAttr();
  auto names = params.getAs<ArrayAttr>(nn::kMembersAttr);
  auto offsets = params.getAs<DenseI64ArrayAttr>(nn::kMemberOffsetsAttr);
  return names && offsets && int64_t(names.size()) == offsets.size() &&
         llvm::all_of(names, llvm::IsaPred<StringAttr>) &&
         llvm::all_of(offsets.asArrayRef(), [](int64_t offset) {
           return offset >= 0 && offset % nn::kStateBlock == 0;
         });
}

LogicalResult useSmallState(GeneratedKernel &kernel, const Launch &launch,
                            bool halves) {
  std::vector<KernelOperand> &operands = kernel.operands;
  unsigned scales = numScales(launch);
  unsigned tensors =
      1 + llvm::count_if(operands, [](const KernelOperand &each) {
        return each.isRead && each.isWritten;
      });
  Type stored = launch.input(0).elementType;
  bool fits = hasMemberTable(launch.op()) &&
              (stored.isF32() || (stored.isBF16() && operands.back().isRead));
  for (unsigned i = 0; i < launch.numInputs(); ++i) {
    Type type = launch.input(i).elementType;
    if (i >= tensors) {
      fits &= type.isF32();
      continue;
    }
    bool holdsCodes = i >= kFirstState && i < kFirstState + scales;
    fits &= holdsCodes ? type.isInteger(8) : type == stored;
    operands[i].type = cType(type, halves);
  }
  if (!fits)
    return launch.op().emitError()
           << "kernel '" << launch.kernel()
           << "' needs members at whole blocks, parameters and gradients of "
              "f32 or bf16, and states of that type or of i8 with scales of "
              "f32";

  for (unsigned i = 0; i < scales; ++i)
    operands.insert(operands.begin() + tensors + i,
                    {operands[kFirstState + i].name + kScalesOperand.str(),
                     "float",
                     true,
                     true,
                     {true}});
  kernel.code = [inner = kernel.code, tensors,
                 scales](ArrayRef<std::string> names) {
    std::vector<std::string> values = names.take_front(tensors).vec();
    llvm::append_range(values, names.drop_front(tensors + scales));
    return inner(values);
  };
  kernel.scalars.push_back({"part", "BucketPart"});
  kernel.hasSmallState = true;
  return success();
}

/// Returns an operand in its format of partita/small_update.h.
static std::string inItsFormat(const GeneratedKernel &kernel, size_t i) {
  const KernelOperand &operand = kernel.operands[i],
                      &last = kernel.operands.back();
  if (i == 0 && !last.isRead)
    return "update::Copied<" + last.type + ">{{" + operand.name + "}, " +
           last.name + "}";
  if (operand.type != kernel.operands[0].type)
    return std::string("update::Quantized</*kIsSigned=*/") +
           (nn::hasSignedCodes(i - kFirstState) ? "true" : "false") + ">{" +
           operand.name + ", " + operand.name + kScalesOperand.str() + "}";
  return std::string(operand.type == "float" ? "update::Plain<"
                                             : "update::Rounded<") +
         (operand.isWritten ? "" : "const ") + operand.type + ">{" +
         operand.name + "}";
}

void printSmallUpdate(raw_ostream &os, const GeneratedKernel &kernel,
                      StringRef qualifier) {
  std::vector<std::string> read, scalars;
  SmallVector<size_t> updated;
  std::string factor;
  for (auto [i, operand] : llvm::enumerate(kernel.operands)) {
    if (!operand.isRead)
      continue;
    read.push_back(operand.name);
    if (!operand.movesInnermost())
      factor = operand.name;
    else if (operand.isWritten &&
             !StringRef(operand.name).ends_with(kScalesOperand))
      updated.push_back(i);
  }

  std::string formula = typeCase(kernel.name) + "Formula";
  os << "struct " << formula << " {\n";
  printList(os, ("  " + qualifier + "bool operator()(").str(),
            {"update::Lanes<float> *lanes", "int i", "float " + read[1],
             factor.empty() ? "float" : "float " + factor},
            ") const {", 6);
  for (auto [tensor, i] : llvm::enumerate(updated))
    os << "    const float " << read[i] << " = lanes[" << tensor
       << "].at[i];\n";
  ScalarCode code = kernel.code(read);
  for (const std::string &statement : code.statements)
    printList(os, "    ", {statement}, "", 8);
  for (size_t tensor = 0; tensor < updated.size(); ++tensor)
    os << "    lanes[" << tensor << "].at[i] = " << code.results[tensor]
       << ";\n";
  os << "    return isBad;\n  }\n\n";
  for (const KernelScalar &scalar : llvm::drop_end(kernel.scalars)) {
    os << "  " << scalar.type << ' ' << scalar.name << ";\n";
    scalars.push_back(scalar.name);
  }
  os << "};\n\n";

  std::vector<std::string> args = {
      "stream",
      stringLiteral(kernel.name),
      kernel.size(0),
      kernel.scalars.back().name,
      formula + "{" + llvm::join(scalars, ", ") + "}",
      factor.empty() ? "update::kNoFactor" : factor,
      "guard",
      inItsFormat(kernel, 1)};
  for (size_t i : updated)
    args.push_back(inItsFormat(kernel, i));
  kernel.printHead(os);
  printList(os, "  update::run(", args, ");", 14);
  os << "}\n";
}

} // namespace partita::codegen
