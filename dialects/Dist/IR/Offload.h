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

/// The attributes `dist.offload` and `dist.device_budgets` of a module.
class Offload {
public:
  explicit Offload(mlir::ModuleOp module)
      : names(module->getAttrOfType<mlir::ArrayAttr>(kOffloadAttr)),
        budgets(module->getAttrOfType<mlir::DenseI64ArrayAttr>(
            kDeviceBudgetsAttr)) {}

  explicit operator bool() const { return names && !names.empty(); }
  /// True if each rank offloads as little as lets its arena fit.
  bool isAuto() const { return has("auto"); }
  /// True if all tensors of `kind` live on the host.
  bool moves(OffloadKind kind) const { return has(stringifyOffloadKind(kind)); }
  /// Returns the largest arena that all of these ranks may have on their
  /// device.
  int64_t budgetOf(llvm::ArrayRef<int64_t> ranks) const {
    int64_t least = INT64_MAX;
    if (budgets)
      for (int64_t rank : ranks)
        least = std::min(least, budgets[rank % budgets.size()]);
    return least;
  }

private:
  bool has(llvm::StringRef name) const {
    return names && llvm::is_contained(
                        names, mlir::StringAttr::get(names.getContext(), name));
  }

  mlir::ArrayAttr names;
  mlir::DenseI64ArrayAttr budgets;
};

} // namespace partita::dist

#endif // PARTITA_DIALECTS_DIST_IR_OFFLOAD_H
