//===- Diagnostics.cpp - diagnostics for users ----------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Names the ONNX node or the file position in place of IR locations.
//
//===----------------------------------------------------------------------===//

#include "tools/frontend/Diagnostics.h"
#include "dialects/Dist/Interfaces/CompilerBug.h"
#include "runtime/text/ErrorReport.h"
#include "tools/frontend/Version.h"
#include "llvm/ADT/StringExtras.h"

using namespace mlir;

namespace partita::frontend {

namespace {

/// Where a diagnostic points: a file position, or a layer.
std::string describe(Location loc) {
  if (auto file = dyn_cast<FileLineColLoc>(loc)) {
    std::string text = file.getFilename().str();
    if (file.getLine())
      text += ":" + std::to_string(file.getLine()) + ":" +
              std::to_string(file.getColumn());
    return text + ": ";
  }
  if (auto name = dyn_cast<NameLoc>(loc)) {
    // A nested name is that of the layer's ONNX node.
    Location child = name.getChildLoc();
    std::string inner = isa<NameLoc>(child) ? "" : describe(child);
    return inner + "'" + name.getName().str() + "': ";
  }
  if (auto tagged = dyn_cast<OpaqueLoc>(loc))
    return describe(tagged.getFallbackLocation());
  if (auto fused = dyn_cast<FusedLoc>(loc))
    for (Location part : fused.getLocations())
      if (std::string text = describe(part); !text.empty())
        return text;
  return "";
}

StringRef severityName(DiagnosticSeverity severity) {
  switch (severity) {
  case DiagnosticSeverity::Note:
    return "note";
  case DiagnosticSeverity::Warning:
    return "warning";
  case DiagnosticSeverity::Error:
    return "error";
  case DiagnosticSeverity::Remark:
    return "remark";
  }
  llvm_unreachable("unknown severity");
}

void print(llvm::raw_ostream &os, const Diagnostic &diagnostic) {
  os << "partita: " << severityName(diagnostic.getSeverity()) << ": "
     << describe(diagnostic.getLocation()) << diagnostic << '\n';
}

void reportWithNotes(const Diagnostic &error) {
  std::string text = describe(error.getLocation()) + error.str();
  for (const Diagnostic &note : error.getNotes())
    text += "\nnote: " + describe(note.getLocation()) + note.str();
  reportToCaller(text);
}

} // namespace

DiagnosticPrinter::DiagnosticPrinter(MLIRContext *context, bool showRemarks,
                                     llvm::raw_ostream &os)
    : ScopedDiagnosticHandler(context) {
  setHandler(
      [showRemarks, &os, hasBug = false](Diagnostic &diagnostic) mutable {
        // A remark with a note advises the user, and is always shown.
        if (diagnostic.getSeverity() == DiagnosticSeverity::Remark &&
            !showRemarks && diagnostic.getNotes().empty())
          return success();
        if (diagnostic.getSeverity() == DiagnosticSeverity::Error) {
          // An error that is captured for a table ends no command.
          if (&os == &llvm::errs())
            reportWithNotes(diagnostic);
        }
        print(os, diagnostic);
        for (Diagnostic &note : diagnostic.getNotes())
          print(os, note);
        if (dist::isCompilerBug(diagnostic) && !std::exchange(hasBug, true))
          os << "partita: note: this is " << describeVersion() << '\n';
        return success();
      });
}

std::string CapturedDiagnostics::reason() const {
  SmallVector<StringRef> lines;
  StringRef(printed).split(lines, '\n', /*MaxSplit=*/-1, /*KeepEmpty=*/false);
  for (StringRef &line : lines)
    for (StringRef prefix : {"partita: ", "error: ", "--machine: "})
      line.consume_front(prefix);
  return lines.empty() ? "failed without a message" : llvm::join(lines, "; ");
}

} // namespace partita::frontend
