//===- Refusal.h - Errors that the user asked for ---------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The search lowers plans on trial. An error there is a compiler bug, unless it
// is a refusal: the plan conflicts with an option of the user.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DIALECTS_DIST_INTERFACES_REFUSAL_H
#define PARTITA_DIALECTS_DIST_INTERFACES_REFUSAL_H

#include "mlir/IR/Diagnostics.h"

namespace partita::dist {

/// The tag of a refusal's location, which prints as the location that it wraps.
struct Refusal {};

inline mlir::InFlightDiagnostic emitRefusal(mlir::Location loc) {
  return mlir::emitError(mlir::OpaqueLoc::get<Refusal *>(nullptr, loc));
}

inline bool isRefusal(const mlir::Diagnostic &diagnostic) {
  auto tagged = mlir::dyn_cast<mlir::OpaqueLoc>(diagnostic.getLocation());
  return tagged &&
         tagged.getUnderlyingTypeID() == mlir::TypeID::get<Refusal *>();
}

} // namespace partita::dist

#endif // PARTITA_DIALECTS_DIST_INTERFACES_REFUSAL_H
