//===- IrFile.cpp - Reading stored IR -------------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "tools/frontend/IrFile.h"
#include "dialects/NN/IR/NNOps.h"
#include "dialects/NN/IR/Pass.h"
#include "dialects/Partita/LayerName.h"
#include "dialects/SPMD/IR/SPMDDialect.h"
#include "mlir/Parser/Parser.h"
#include "passes/Phases/Pipelines.h"
#include "llvm/ADT/StringSet.h"
#include "llvm/Support/FileSystem.h"
#include "llvm/Support/MemoryBuffer.h"
#include "llvm/Support/Regex.h"

using namespace mlir;

namespace partita::frontend {

/// Checks what the phases rely on, and the verifiers of single operations leave
/// open.
static LogicalResult verifyOrderOfStep(ModuleOp module) {
  const WalkResult walked = module.walk([](Operation *op) -> WalkResult {
    if (nn::isUpdate(op) && nn::passOf(op) != nn::Pass::update)
      return op->emitError("an update needs the attribute "
                           "nn.pass = #nn.pass<update>");
    // Only a scheduled step of one micro-batch can do without a schedule.
    if (auto rankClass = dyn_cast<spmd::ClassOp>(op);
        rankClass && rankClass.getFunction(spmd::Phase::step) &&
        !rankClass.getSchedule() &&
        (!rankClass.getArenaBytes() ||
         rankClass.getFunction(spmd::Phase::accumulate)))
      return op->emitError("this class needs an spmd.schedule");
    return WalkResult::advance();
  });
  return failure(walked.wasInterrupted());
}

/// Plans know a layer by the name in its location. An operation without one, as
/// a user may add it, is called "relu_0" or the like.
static void nameLayers(func::FuncOp function) {
  llvm::StringSet<> taken;
  for (Operation &op : function.getOps())
    taken.insert(LayerName::of(op.getLoc()).name);
  llvm::StringMap<int64_t> counts;
  for (Operation &op : function.getOps()) {
    if (isa<nn::ReadOp, nn::ConstantOp, func::ReturnOp>(op) ||
        !LayerName::of(op.getLoc()).name.empty())
      continue;
    const StringRef kind = op.getName().stripDialect();
    std::string name;
    do
      name = (kind + "_" + Twine(counts[kind]++)).str();
    while (taken.contains(name));
    op.setLoc(
        NameLoc::get(StringAttr::get(op.getContext(), name), op.getLoc()));
  }
}

/// Says if another version may be why the file was refused. The version is
/// taken from the text, since the module may not parse.
static void reportVersion(StringRef path, Location file) {
  auto text = llvm::MemoryBuffer::getFile(path);
  if (!text)
    return;
  const llvm::Regex attribute((kVersionAttr + " *= *\"([^\"]*)\"").str());
  SmallVector<StringRef, 2> found;
  if (!attribute.match((*text)->getBuffer(), &found))
    emitError(file) << "this IR records no version; if a version before "
                       "this one has written it, compile the ONNX file again";
  else if (found[1] != PARTITA_VERSION)
    emitError(file) << "this IR is of version " << found[1].str()
                    << ", and this is Partita " PARTITA_VERSION
                       "; compile the ONNX file again";
}

OwningOpRef<ModuleOp> readIrFile(MLIRContext &context, StringRef path) {
  const Location file = FileLineColLoc::get(&context, path, 0, 0);
  if (!llvm::sys::fs::exists(path)) {
    emitError(file) << "there is no such file";
    return nullptr;
  }
  OwningOpRef<ModuleOp> module =
      parseSourceFile<ModuleOp>(path, ParserConfig(&context));
  if (!module || failed(verifyOrderOfStep(*module))) {
    reportVersion(path, file);
    return nullptr;
  }
  if (phaseOf(*module) < Phase::plan)
    for (auto function : module->getOps<func::FuncOp>())
      nameLayers(function);
  return module;
}

void recordVersion(ModuleOp module) {
  module->setAttr(kVersionAttr,
                  StringAttr::get(module.getContext(), PARTITA_VERSION));
}

} // namespace partita::frontend
