//===- Wrapping.h - text and tables in 100 columns --------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_REPORTS_WRITERS_WRAPPING_H
#define PARTITA_TOOLS_REPORTS_WRITERS_WRAPPING_H

#include "tools/reports/Writers/Printer.h"
#include "llvm/ADT/ArrayRef.h"

namespace partita::report {

/// The functions below print no longer line. They leave CSV as it is.
constexpr size_t kLineWidth = 100;

/// Returns `name` in at most `most` bytes. What is missing is taken from the
/// middle, since names of layers differ at both ends.
std::string shortened(llvm::StringRef name, size_t most);

/// Breaks the text at spaces. Later lines are indented more than the first.
void printWrapped(const Printer &out, const llvm::Twine &text);

/// Prints a table without its empty columns. As far as it is too wide, titles
/// take two lines, the columns with the titles in `movable` go below their rows
/// in that order, and the longest texts are shortened. The column `dispensable`
/// is left out if that keeps each row on one line.
void printFitted(const Printer &out, Table table, unsigned indent,
                 llvm::ArrayRef<llvm::StringRef> movable = {},
                 llvm::StringRef dispensable = "");

} // namespace partita::report

#endif // PARTITA_TOOLS_REPORTS_WRITERS_WRAPPING_H
