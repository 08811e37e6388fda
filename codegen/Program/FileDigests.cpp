//===- FileDigests.cpp - Ties IR to its weights files ---------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "codegen/Program/FileDigests.h"
#include "dialects/NN/IR/NNOps.h"
#include "runtime/io/Digest.h"
#include "llvm/ADT/MapVector.h"
#include "llvm/Support/FileSystem.h"
#include "llvm/Support/MemoryBuffer.h"

using namespace mlir;

namespace partita::codegen {

constexpr auto kFileDigestsAttr =
    nn::NNDialect::FileDigestsAttrHelper::getNameStr();

/// Returns "N:HASH" for at most `limit` bytes, or "" for an unreadable file.
static std::string digestOfStart(StringRef path, uint64_t limit) {
  uint64_t size = 0;
  if (!llvm::sys::fs::is_regular_file(path) ||
      llvm::sys::fs::file_size(path, size))
    return "";
  Digest digest;
  digest.add(std::to_string(size));
  // One block is mapped at a time, so that memory does not grow with the model.
  constexpr uint64_t kBlockBytes = 4 << 20;
  uint64_t end = std::min(limit, size);
  for (uint64_t offset = 0; offset < end; offset += kBlockBytes) {
    auto block = llvm::MemoryBuffer::getFileSlice(
        path, std::min(kBlockBytes, end - offset), offset);
    if (!block)
      return "";
    digest.add((*block)->getBuffer());
  }
  return std::to_string(end) + ":" + digest.str();
}

static NamedAttrList fileDigestsOf(ModuleOp module) {
  return module->getAttrOfType<DictionaryAttr>(kFileDigestsAttr);
}

void recordFileDigests(ModuleOp module, LinkedBytes linked) {
  llvm::MapVector<StringRef, uint64_t> limits;
  for (auto variable : module.getOps<nn::VariableOp>())
    if (auto file = dyn_cast<nn::FileAttr>(variable.getInitial())) {
      const bool isLinked = file.getPath().ends_with(".safetensors");
      if (isLinked && linked == LinkedBytes::none)
        continue;
      uint64_t &limit =
          limits.insert({file.getPath(), UINT64_MAX}).first->second;
      if (isLinked && linked == LinkedBytes::header)
        limit = std::min<uint64_t>(limit, file.getOffset());
    }
  MLIRContext *context = module.getContext();
  NamedAttrList digests = fileDigestsOf(module);
  for (auto [path, limit] : limits)
    if (!digests.get(path))
      if (std::string digest = digestOfStart(path, limit); !digest.empty())
        digests.set(path, StringAttr::get(context, digest));
  if (!digests.empty())
    module->setAttr(kFileDigestsAttr, digests.getDictionary(context));
}

llvm::StringMap<std::string> takeFileDigests(ModuleOp module) {
  llvm::StringMap<std::string> digests;
  for (NamedAttribute entry : fileDigestsOf(module))
    if (auto digest = dyn_cast<StringAttr>(entry.getValue()))
      digests[entry.getName().getValue()] = digest.str();
  module->removeAttr(kFileDigestsAttr);
  return digests;
}

LogicalResult verifyFileDigests(ModuleOp module) {
  Location nowhere = UnknownLoc::get(module.getContext());
  for (NamedAttribute entry : fileDigestsOf(module)) {
    auto recorded = dyn_cast<StringAttr>(entry.getValue());
    StringRef path = entry.getName();
    uint64_t limit = 0;
    if (!recorded ||
        recorded.getValue().split(':').first.getAsInteger(10, limit))
      return emitError(nowhere) << "'nn.file_digests' has " << entry.getValue()
                                << " for '" << path << "', expected \"N:HASH\"";
    if (std::string found = digestOfStart(path, limit);
        !found.empty() && found != recorded)
      return emitError(nowhere)
             << "'" << path
             << "' has changed since this IR was made from it, so its weights "
                "cannot be read; restore the file, or compile the model again";
  }
  return success();
}

} // namespace partita::codegen
