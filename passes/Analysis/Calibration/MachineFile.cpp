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
#include "passes/Analysis/Calibration/MachineShortForm.h"
#include "runtime/text/Spelling.h"
#include "runtime/text/TextFile.h"
#include "llvm/ADT/StringExtras.h"
#include "llvm/Support/Path.h"

using namespace mlir;

namespace partita::cost {

namespace {

constexpr size_t kLargestMachineFile = 16 << 20;

struct Document {
  StringRef text;
  size_t firstLine;
};

/// The YAML documents of a file that have more than comments.
std::vector<Document> documentsOf(StringRef text) {
  std::vector<Document> documents;
  Document rest{text, 1};
  size_t lines = 0;
  bool hasContent = false;
  for (StringRef line : llvm::split(text, "\n")) {
    ++lines;
    std::string plain = withoutTypography(line.split('#').first);
    StringRef content = StringRef(plain).rtrim();
    bool isInline = content.starts_with("--- ");
    if (content != "---" && !isInline) {
      hasContent |= !content.empty() && !content.starts_with("%");
      continue;
    }
    if (std::exchange(hasContent, isInline))
      documents.push_back(
          {rest.text.take_front(line.begin() - rest.text.begin()),
           rest.firstLine});
    rest = {text.substr((isInline ? line.begin() : line.end()) - text.begin()),
            lines};
  }
  // The reader says what is wrong with a file that has nothing in it.
  if (hasContent || documents.empty())
    documents.push_back(rest);
  return documents;
}

} // namespace

llvm::Expected<std::vector<Machine>>
readMachines(StringRef bytes, StringRef name, CalibrationLoader load) {
  std::string fault;
  std::optional<std::string> text =
      decodeText(bytes, kLargestMachineFile, fault);
  if (!text)
    return llvm::createStringError(name + ": " + fault);
  std::vector<Document> documents = documentsOf(*text);
  std::vector<Machine> machines;
  for (const Document &document : documents) {
    llvm::Expected<Machine> machine =
        readMachine(document.text, name, document.firstLine, load);
    if (!machine)
      return machine.takeError();
    if (machine->name.empty()) {
      machine->name = llvm::sys::path::stem(name).str();
      if (documents.size() > 1)
        machine->name += " " + std::to_string(machines.size() + 1);
    }
    machines.push_back(std::move(*machine));
  }
  return machines;
}

llvm::Expected<std::vector<Machine>> loadMachines(StringRef path) {
  // Every --machine comes here, so all commands take a short form.
  if (isShortForm(path.str())) {
    llvm::Expected<ExpandedShortForm> expanded = expandShortForm(path);
    if (!expanded)
      return expanded.takeError();
    return readMachines(expanded->file, path);
  }
  std::string bytes;
  if (std::error_code failure =
          readUpTo(path.str(), kLargestMachineFile, bytes))
    return llvm::createStringError(
        "cannot read the machine file '" + path + "': " + failure.message() +
        (failure == std::errc::no_such_file_or_directory ? suggestMachine(path)
                                                         : ""));
  return readMachines(bytes, path);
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

llvm::Expected<std::optional<Machine>> machineOf(ModuleOp module) {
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
    if (!blob)
      return llvm::createStringError(
          name.str() + ": its text is missing from the resources");
    llvm::Expected<Calibration> read =
        readCalibration({blob->getData().data(), blob->getData().size()}, name);
    if (!read)
      return read.takeError();
    const Calibration &measured = *machine->calibrations.emplace_back(
        std::make_shared<const Calibration>(std::move(*read)));
    for (auto [group, given] :
         llvm::zip(machine->groups, attribute.getGroups()))
      if (given.getCalibration() == name) {
        group.kind.curves = std::make_shared<DeviceCurves>(measured);
        group.kind.type = measured.fingerprint.device;
      }
    for (auto [link, given] :
         {std::pair(&machine->inside, attribute.getInside()),
          std::pair(&machine->between, attribute.getBetween())}) {
      if (!given || given.getCalibration() != name)
        continue;
      std::optional<LinkLevel> level = parseLinkLevel(link->name);
      if (!level || !measured.hasLevel(*level))
        return llvm::createStringError(
            name.str() + ": has no calls of the level '" + link->name +
            "' that the machine's link names");
      link->curves = std::make_shared<LinkCurves>(measured, *level);
    }
  }
  return machine;
}

} // namespace partita::cost
