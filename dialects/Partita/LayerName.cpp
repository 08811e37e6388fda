//===- LayerName.cpp - The name of a layer --------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "dialects/Partita/LayerName.h"
#include "mlir/IR/BuiltinAttributes.h"
#include "llvm/ADT/StringExtras.h"

using namespace mlir;

namespace partita {

LayerName LayerName::of(Location loc) {
  if (auto layer = dyn_cast<NameLoc>(loc)) {
    auto node = dyn_cast<NameLoc>(layer.getChildLoc());
    return {layer.getName(), (node ? node : layer).getName()};
  }
  if (auto fused = dyn_cast<FusedLoc>(loc))
    for (Location part : llvm::reverse(fused.getLocations()))
      if (LayerName found = of(part); !found.name.empty())
        return found;
  if (auto call = dyn_cast<CallSiteLoc>(loc))
    return of(call.getCallee());
  return {};
}

Location LayerName::locate(MLIRContext *context, StringRef suffix) const {
  Location ofNode = NameLoc::get(StringAttr::get(context, node + suffix));
  if (name == node)
    return ofNode;
  return NameLoc::get(StringAttr::get(context, name + suffix), ofNode);
}

std::string asValueName(StringRef name) {
  std::string text = name.ltrim('/').str();
  // The printer would write all other characters as hexadecimal digits.
  for (char &c : text)
    if (!llvm::isAlnum(c) && c != '.')
      c = c == '/' ? '.' : '_';
  return text;
}

} // namespace partita
