//===- MachineFile.cpp - Machines with their calibrations -----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Analysis/Calibration/MachineFile.h"
#include "mlir/IR/AsmState.h"
#include "mlir/IR/DialectResourceBlobManager.h"
#include "passes/Analysis/Calibration/Curves.h"
#include "llvm/Support/Path.h"

using namespace mlir;

namespace partita::cost {

namespace {

/// The documents of a file, each behind as many empty lines as stand before it:
/// so messages name the lines of the file.
std::vector<std::string> documentsOf(llvm::StringRef text) {
  std::vector<std::string> documents;
  std::string current;
  size_t lines = 0;
  bool hasContent = false;
  auto finish = [&] {
    if (hasContent)
      documents.push_back(std::move(current));
    current = std::string(lines, '\n');
    hasContent = false;
  };
  while (!text.empty()) {
    auto [line, rest] = text.split('\n');
    text = rest;
    ++lines;
    if (line.rtrim() == "---") {
      finish();
      continue;
    }
    llvm::StringRef content = line.ltrim();
    hasContent |= !content.rtrim().empty() && !content.starts_with("#");
    current += line.str() + "\n";
  }
  finish();
  return documents;
}

} // namespace

std::vector<Machine> readMachines(llvm::StringRef text, llvm::StringRef name,
                                  std::string &error) {
  error.clear();
  std::vector<std::string> documents = documentsOf(text);
  // The reader says what is wrong with a file that has nothing in it.
  if (documents.empty())
    documents.push_back(text.str());
  std::vector<Machine> machines;
  for (const std::string &document : documents) {
    std::optional<Machine> machine = readMachine(document, name, error);
    if (!machine)
      return {};
    if (machine->name.empty()) {
      machine->name = llvm::sys::path::stem(name).str();
      if (documents.size() > 1)
        machine->name += " " + std::to_string(machines.size() + 1);
    }
    machines.push_back(std::move(*machine));
  }
  return machines;
}

void setMachine(ModuleOp module, const Machine &machine) {
  MLIRContext *context = module.getContext();
  dist::MachineAttr attribute = machineAttr(context, machine);
  if (module->getAttr(dist::kMachineAttr) == attribute)
    return;
  module->setAttr(dist::kMachineAttr, attribute);
  NamedAttrList texts;
  for (const auto &calibration : machine.calibrations) {
    ArrayRef<char> text(calibration->text.data(), calibration->text.size());
    auto type = RankedTensorType::get({int64_t(text.size())},
                                      IntegerType::get(context, 8));
    texts.append(calibration->name,
                 DenseI8ResourceElementsAttr::get(
                     type, "calibration",
                     HeapAsmResourceBlob::allocateAndCopyInferAlign(text)));
  }
  if (texts.empty())
    module->removeAttr(dist::kCalibrationsAttr);
  else
    module->setAttr(dist::kCalibrationsAttr, texts.getDictionary(context));
}

std::optional<Machine> machineOf(ModuleOp module, std::string &error) {
  error.clear();
  std::optional<Machine> machine = figuresOf(module);
  auto texts = module->getAttrOfType<DictionaryAttr>(dist::kCalibrationsAttr);
  if (!machine || !texts)
    return machine;
  auto attribute = module->getAttrOfType<dist::MachineAttr>(dist::kMachineAttr);
  for (NamedAttribute text : texts) {
    StringAttr name = text.getName();
    AsmResourceBlob *blob = cast<DenseI8ResourceElementsAttr>(text.getValue())
                                .getRawHandle()
                                .getBlob();
    if (!blob) {
      error = name.str() + ": its text is missing from the resources";
      return std::nullopt;
    }
    std::optional<Calibration> read = readCalibration(
        {blob->getData().data(), blob->getData().size()}, name, error);
    if (!read)
      return std::nullopt;
    const Calibration &measured = *machine->calibrations.emplace_back(
        std::make_shared<const Calibration>(std::move(*read)));
    for (auto [group, given] :
         llvm::zip(machine->groups, attribute.getGroups()))
      if (given.getCalibration() == name)
        group.kind.curves = std::make_shared<DeviceCurves>(measured);
    for (auto [link, given] :
         {std::pair(&machine->inside, attribute.getInside()),
          std::pair(&machine->between, attribute.getBetween())}) {
      if (!given || given.getCalibration() != name)
        continue;
      std::optional<LinkLevel> level = parseLinkLevel(link->name);
      if (!level || !measured.hasLevel(*level)) {
        error = name.str() + ": has no calls of the level '" + link->name +
                "' that the machine's link names";
        return std::nullopt;
      }
      link->curves = std::make_shared<LinkCurves>(measured, *level);
    }
  }
  return machine;
}

} // namespace partita::cost
