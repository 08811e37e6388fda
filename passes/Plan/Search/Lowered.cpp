//===- Lowered.cpp - A copy of the module, lowered on trial ---------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Plan/Search/Lowered.h"
#include "dialects/Dist/Interfaces/Refusal.h"
#include "mlir/IR/Verifier.h"

#include <thread>

using namespace mlir;

namespace partita::planner {

void Lowered::run(function_ref<void(OpPassManager &)> build, bool verifies) {
  if (!error.empty())
    return;
  std::thread::id thread = std::this_thread::get_id();
  ScopedDiagnosticHandler handler(
      module->getContext(), [&](Diagnostic &diagnostic) {
        if (std::this_thread::get_id() != thread)
          return failure();
        if (error.empty() &&
            diagnostic.getSeverity() == DiagnosticSeverity::Error) {
          error = diagnostic.str();
          location = diagnostic.getLocation();
          isRefused = dist::isRefusal(diagnostic);
          for (const Diagnostic &note : diagnostic.getNotes())
            notes.emplace_back(note.getLocation(), note.str());
        }
        return success();
      });
  PassManager manager(module->getContext());
  manager.enableVerifier(false);
  build(manager);
  bool isDone = (!verifies || succeeded(mlir::verify(*module))) &&
                succeeded(manager.run(*module));
  if (!isDone && error.empty())
    error = "a pass failed without a message";
}

} // namespace partita::planner
