//===- MachineShortForm.h - Machines in one word ----------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A short form such as 4x8xh100 stands for the text of a machine file, which
// the reader of such files then takes. Its grammar needs no quotes in a shell:
//
//   machine = item {"," item}
//   item    = [HOSTS "x" COUNT "x" | COUNT "x"] card {"+" [COUNT "x"] card}
//           | LINK {":" ("node" | "device" | LATENCY)}
//   card    = PRESET [":" MEMORY] ["@" PRICE]
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_ANALYSIS_CALIBRATION_MACHINESHORTFORM_H
#define PARTITA_PASSES_ANALYSIS_CALIBRATION_MACHINESHORTFORM_H

#include "llvm/Support/Error.h"
#include <string>

namespace partita::cost {

struct ExpandedShortForm {
  /// The text of the machine file, whose name is the short form.
  std::string file;
  /// A sentence with the hosts and with all that was assumed about them.
  std::string meaning;
};

/// Returns true if `text` begins as a short form does, with a count, a card or
/// a link, and lacks a path's directory and extension. It may still be wrong.
bool looksLikeShortForm(llvm::StringRef text);

/// Returns true if `text` looks like a short form, and no file has that name.
bool isShortForm(const std::string &text);

llvm::Expected<ExpandedShortForm> expandShortForm(llvm::StringRef text);

/// Returns "; did you mean 'NAME'?" with the file or the short form that a path
/// without a file is nearest to, or "" if none is near.
std::string suggestMachine(llvm::StringRef path);

} // namespace partita::cost

#endif // PARTITA_PASSES_ANALYSIS_CALIBRATION_MACHINESHORTFORM_H
