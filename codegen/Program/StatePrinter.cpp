//===- StatePrinter.cpp - The tables for weights and checkpoints ----------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "codegen/Program/StatePrinter.h"
#include "codegen/Emit/ScalarCode.h"
#include "codegen/Program/RankPrinter.h"
#include "codegen/Program/SyncTables.h"
#include "dialects/NN/IR/Encodings.h"
#include "dialects/NN/Optimizers/UpdateFormula.h"
#include "llvm/ADT/StringExtras.h"

using namespace mlir;

namespace partita::codegen {

/// Assigns the strings of the attribute `name` to `member`, if `op` has it.
static void printNames(raw_ostream &os, const Twine &member, Operation *op,
                       StringRef name) {
  auto names = op->getAttrOfType<ArrayAttr>(name);
  if (!names)
    return;
  std::vector<std::string> literals;
  for (Attribute each : names)
    if (auto text = dyn_cast<StringAttr>(each))
      literals.push_back(stringLiteral(text.getValue()));
  printList(os, ("  " + member + " = {").str(), literals, "};", 6);
}

/// Returns the parameter of which `state` is the moving average, or "".
static StringRef averagedParameterOf(nn::VariableOp state) {
  // Underscores are appended where the model uses the name already.
  auto [parameter, kind] = state.getSymName().rtrim('_').rsplit('.');
  return state.getRole() == nn::Role::optimizer && kind == nn::kAverage
             ? parameter
             : "";
}

static void printStoredForms(raw_ostream &os, const ProgramVariable &row) {
  nn::VariableOp op = row.op;
  std::string name =
      stringLiteral(row.isInArena ? op.getSymName() : row.name());
  if (auto shape = op->getAttrOfType<DenseI64ArrayAttr>(nn::kSavedShapeAttr))
    printList(os, "  setSavedShape(", {"p", name, braces(shape.asArrayRef())},
              ");", 6);
  if (op->hasAttr(nn::kOnnxNamesAttr)) {
    SmallVector<StringRef> names = nn::namesOf(op);
    printList(os, "  setOnnxName(",
              {"p", name, stringLiteral(names.size() > 1 ? names[1] : ""),
               op->hasAttr(nn::kOnnxTransposedAttr) ? "/*transposed=*/true"
                                                    : "/*transposed=*/false"},
              ");", 6);
  }
  std::string variable = "variableNamed(p, " + name + ")";
  printNames(os, variable + ".tiedNames", op, nn::kTiedNamesAttr);
  if (auto encoding = op->getAttrOfType<StringAttr>(nn::kEncodingAttr))
    os << "  " << variable << ".source =\n      "
       << stringLiteral(nn::sourceOf(op)) << ";\n  " << variable
       << ".encoding =\n      Variable::Encoding::"
       << (encoding == nn::kNf4Codes ? "nf4Codes" : "nf4Scales") << ";\n";
  if (op->hasAttr(nn::kEncodesTransposeAttr))
    os << "  " << variable << ".encodesTranspose = true;\n";
  if (auto scales = op->getAttrOfType<FlatSymbolRefAttr>(nn::kScalesAttr))
    printList(os, "  setScales(",
              {"p", name, stringLiteral(scales.getValue()),
               op->hasAttr(nn::kSignedCodesAttr) ? "/*isSigned=*/true"
                                                 : "/*isSigned=*/false"},
              ");", 6);
  if (auto input = op->getAttrOfType<StringAttr>(nn::kBatchOfAttr))
    os << "  " << variable << ".batchOf = " << stringLiteral(input) << ";\n";
  if (StringRef parameter = averagedParameterOf(op); !parameter.empty())
    os << "  " << variable << ".averageOf =\n      " << stringLiteral(parameter)
       << ";\n";
  if (op->hasAttr(nn::kFoldedAttr))
    os << "  " << variable << ".isFolded = true;\n";
  if (auto increment = op->getAttrOfType<IntegerAttr>(nn::kPerStepAttr))
    os << "  " << variable << ".perStep = " << increment.getInt() << ";\n";
}

void printStateDict(raw_ostream &os, ModuleOp module,
                    ArrayRef<ProgramVariable> variables) {
  for (ProgramVariable variable : variables) {
    RankedTensorType type = variable.op.getTensorType();
    if (!variable.isInArena)
      printList(os, "  addHostVariable(",
                {"p", stringLiteral(variable.name()),
                 "DType::" + dtypeName(type.getElementType()).str(),
                 braces(type.getShape()),
                 variable.fill ? doubleLiteral(*variable.fill) : "{}"},
                ");", 6);
    printStoredForms(os, variable);
  }
  printNames(os, "p.lostBuffers", module, nn::kLostBuffersAttr);
  printNames(os, "p.assumptions", module, nn::kAssumptionsAttr);
}

void printUpdateFacts(raw_ostream &os, ModuleOp module) {
  std::set<std::string> columns;
  bool needsExactCount = false;
  module.walk([&](spmd::LaunchOp launch) {
    needsExactCount |= launch.getKernel() == spmd::StepScalarOp::kCount;
    DictionaryAttr params = launch.getParamsAttr();
    if (const nn::Optimizer *optimizer =
            nn::optimizerOfKernel(launch.getKernel(), params)) {
      nn::UpdateFormula formula(*optimizer, optimizer->fromAttributes(params));
      for (const std::string &column : formula.columns)
        columns.insert(stringLiteral(column));
    }
  });
  if (module->hasAttr(kUnscaleAttr) && !needsExactCount)
    os << "  p.followsSkippedSteps = true;\n";
  if (!columns.empty())
    printList(os, "  p.scheduleColumns = {", llvm::to_vector(columns), "};", 6);
  printNames(os, "p.directed", module, kDirectedAttr);
}

void printSettings(raw_ostream &os, const Schedule &schedule) {
  ModuleOp module = schedule.module;
  auto recorded = module->getAttrOfType<DictionaryAttr>(kSettingsAttr);
  // IR that an earlier Partita has taken through the train phase tells nothing.
  if (!recorded || !recorded.contains("--loss"))
    return;
  std::map<std::string, std::string> settings;
  for (NamedAttribute each : recorded)
    if (auto value = dyn_cast<StringAttr>(each.getValue()))
      settings[each.getName().str()] = value.str();
  addSyncSettings(module, settings);
  // Batch norm depends on which samples share their statistics.
  bool hasStatistics =
      llvm::any_of(module.getOps<nn::VariableOp>(), [](nn::VariableOp each) {
        return each.getRole() == nn::Role::state &&
               !each->hasAttr(nn::kWrittenAttr);
      });
  if (auto steps = dist::MicroStepsAttr::of(module); steps && hasStatistics)
    settings["the micro-batch of batch norm"] =
        std::to_string(steps.getSamples(/*ofStep=*/false));
  if (auto mode = recorded.getAs<StringAttr>("--batch-norm");
      mode && mode == "local" && hasStatistics)
    settings["--batch-norm"] +=
        " on " + std::to_string(schedule.grid.getNumRanks()) + " rank(s)";

  os << "  // A resumed run says which of these differ from its "
        "checkpoint's.\n";
  for (const auto &[name, value] : settings)
    printList(os, "  p.settings.emplace_back(",
              {stringLiteral(name), stringLiteral(value)}, ");", 6);
}

} // namespace partita::codegen
