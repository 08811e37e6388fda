//===- Offload.h - What a plan keeps in host memory -------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DIALECTS_DIST_IR_OFFLOAD_H
#define PARTITA_DIALECTS_DIST_IR_OFFLOAD_H

#include "dialects/Dist/IR/DistDialect.h"
#include "mlir/IR/BuiltinOps.h"

namespace partita::dist {

/// The kinds of tensors that can live on the host, in the order in which they
/// leave the device. The first two are copied once in a step, and the others
/// in every micro-batch.
enum class OffloadKind : uint8_t {
  optimizer,
  master,
  activations,
  frozen,
  gradients,
  weights
};

inline constexpr llvm::StringLiteral kOffloadKindNames[] = {
    "optimizer", "master", "activations", "frozen", "gradients", "weights"};

inline llvm::StringRef stringifyOffloadKind(OffloadKind kind) {
  return kOffloadKindNames[size_t(kind)];
}

inline std::optional<OffloadKind> parseOffloadKind(llvm::StringRef name) {
  const auto *found = llvm::find(kOffloadKindNames, name);
  if (found == std::end(kOffloadKindNames))
    return std::nullopt;
  return OffloadKind(found - kOffloadKindNames);
}

/// The attribute `dist.offload` of a module.
class Offload {
public:
  explicit Offload(mlir::ModuleOp module)
      : names(module->getAttrOfType<mlir::ArrayAttr>(kOffloadAttr)) {}

  explicit operator bool() const { return names && !names.empty(); }
  /// True if each rank offloads as little as lets its arena fit.
  bool isAuto() const { return has("auto"); }
  /// True if all tensors of `kind` live on the host.
  bool moves(OffloadKind kind) const { return has(stringifyOffloadKind(kind)); }

private:
  bool has(llvm::StringRef name) const {
    return names && llvm::is_contained(
                        names, mlir::StringAttr::get(names.getContext(), name));
  }

  mlir::ArrayAttr names;
};

} // namespace partita::dist

#endif // PARTITA_DIALECTS_DIST_IR_OFFLOAD_H
