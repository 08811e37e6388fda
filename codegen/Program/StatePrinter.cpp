//===- StatePrinter.cpp - The tables for weights and checkpoints ----------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "codegen/Program/StatePrinter.h"
#include "codegen/Emit/ScalarCode.h"
#include "codegen/Program/RankPrinter.h"
#include "codegen/Program/SetupCalls.h"
#include "codegen/Program/SyncTables.h"
#include "dialects/NN/IR/Encodings.h"
#include "dialects/NN/Optimizers/UpdateFormula.h"
#include "llvm/ADT/StringExtras.h"

using namespace mlir;

namespace partita::codegen {

/// Returns the placeholder of a string in a row.
static std::string stringOperand(Statement &row, StringRef role,
                                 StringRef text) {
  return row.literal("const char *", role, stringLiteral(text));
}

/// Assigns the strings of the attribute `name` to `member`, if `op` has it.
static void printNames(SetupCalls &calls, const std::string &member,
                       Operation *op, StringRef name) {
  auto names = op->getAttrOfType<ArrayAttr>(name);
  if (!names)
    return;
  std::vector<std::string> literals;
  for (Attribute each : names)
    if (auto text = dyn_cast<StringAttr>(each))
      literals.push_back(stringLiteral(text.getValue()));
  if (!calls.usesTables)
    return printList(calls.os, "  " + member + " = {", literals, "};", 6);
  for (const std::string &literal : literals) {
    Statement row;
    row.call(member + ".emplace_back",
             {row.literal("const char *", "name", literal)});
    calls.add("Name", std::move(row));
  }
}

/// Returns the parameter of which `state` is the moving average, or "".
static StringRef averagedParameterOf(nn::VariableOp state) {
  // Underscores are appended where the model uses the name already.
  auto [parameter, kind] = state.getSymName().rtrim('_').rsplit('.');
  return state.getRole() == nn::Role::optimizer && kind == nn::kAverage
             ? parameter
             : "";
}

static void printStoredForms(SetupCalls &calls,
                             const ProgramVariable &variable) {
  nn::VariableOp op = variable.op;
  StringRef symbol = variable.isInArena ? op.getSymName() : variable.name();
  Statement row;
  std::string name;
  auto begin = [&] {
    row = {};
    name = stringOperand(row, "name", symbol);
  };
  auto call = [&](StringRef title, const std::string &first,
                  const std::string &second = "") {
    row.call(("set" + title).str(), {"p", name, first});
    if (!second.empty())
      row.args.push_back(second);
    calls.add(title, row);
    begin();
  };
  auto assign = [&](StringRef member, const std::string &value) {
    row.head = "variableNamed(p, " + name + ")." + member.str() + " =" + value;
    row.tail = ";";
    calls.add(typeCase(member), row);
    begin();
  };
  auto flag = [&](StringRef role, StringRef attribute) {
    return ("/*" + role + "=*/").str() +
           row.literal("bool", role, op->hasAttr(attribute) ? "true" : "false");
  };
  const std::string below = "\n      ";
  begin();
  if (auto shape = op->getAttrOfType<DenseI64ArrayAttr>(nn::kSavedShapeAttr))
    call("SavedShape",
         row.literal(kNumberList, "dims", braces(shape.asArrayRef())));
  if (op->hasAttr(nn::kOnnxNamesAttr)) {
    SmallVector<StringRef> names = nn::namesOf(op);
    std::string onnxName =
        stringOperand(row, "onnxName", names.size() > 1 ? names[1] : "");
    call("OnnxName", onnxName, flag("transposed", nn::kOnnxTransposedAttr));
  }
  printNames(calls, "variableNamed(p, " + stringLiteral(symbol) + ").tiedNames",
             op, nn::kTiedNamesAttr);
  if (auto encoding = op->getAttrOfType<StringAttr>(nn::kEncodingAttr)) {
    assign("source", below + stringOperand(row, "source", nn::sourceOf(op)));
    assign("encoding",
           below + "Variable::Encoding::" +
               (encoding == nn::kNf4Codes ? "nf4Codes" : "nf4Scales"));
  }
  if (op->hasAttr(nn::kEncodesTransposeAttr))
    assign("encodesTranspose", " true");
  if (auto scales = op->getAttrOfType<FlatSymbolRefAttr>(nn::kScalesAttr)) {
    std::string scalesName = stringOperand(row, "scales", scales.getValue());
    call("Scales", scalesName, flag("isSigned", nn::kSignedCodesAttr));
  }
  if (auto input = op->getAttrOfType<StringAttr>(nn::kBatchOfAttr))
    assign("batchOf", " " + stringOperand(row, "input", input));
  if (StringRef parameter = averagedParameterOf(op); !parameter.empty())
    assign("averageOf", below + stringOperand(row, "parameter", parameter));
  if (op->hasAttr(nn::kFoldedAttr))
    assign("isFolded", " true");
  if (auto increment = op->getAttrOfType<IntegerAttr>(nn::kPerStepAttr))
    assign("perStep", " " + row.literal("std::int64_t", "increment",
                                        std::to_string(increment.getInt())));
}

static void printHostVariable(SetupCalls &calls, ProgramVariable variable) {
  RankedTensorType type = variable.op.getTensorType();
  Statement row;
  row.call("addHostVariable",
           {"p", stringOperand(row, "name", variable.name()),
            row.literal("DType", "type",
                        "DType::" + dtypeName(type.getElementType()).str()),
            row.literal(kNumberList, "dims", braces(type.getShape())),
            row.literal("std::optional<double>", "fill",
                        variable.fill ? doubleLiteral(*variable.fill) : "{}")});
  calls.add("HostVariable", std::move(row));
}

void printStateDict(SetupCalls &calls, ModuleOp module,
                    ArrayRef<ProgramVariable> variables) {
  // Loops change the order of the statements, so all variables must exist
  // first.
  if (calls.usesTables)
    for (const ProgramVariable &variable : variables)
      if (!variable.isInArena)
        printHostVariable(calls, variable);
  for (const ProgramVariable &variable : variables) {
    if (!variable.isInArena && !calls.usesTables)
      printHostVariable(calls, variable);
    printStoredForms(calls, variable);
  }
  printNames(calls, "p.lostBuffers", module, nn::kLostBuffersAttr);
  printNames(calls, "p.assumptions", module, nn::kAssumptionsAttr);
  calls.flush();
}

void printUpdateFacts(SetupCalls &calls, ModuleOp module) {
  raw_ostream &os = calls.os;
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
  printNames(calls, "p.directed", module, kDirectedAttr);
  calls.flush();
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
