//===- SetupCalls.h - Calls of describe() that repeat -----------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_CODEGEN_PROGRAM_SETUPCALLS_H
#define PARTITA_CODEGEN_PROGRAM_SETUPCALLS_H

#include "codegen/Emit/Statement.h"

#include <map>

namespace partita::codegen {

/// The type of a table's field for dimensions or offsets.
inline constexpr char kNumberList[] = "std::initializer_list<std::int64_t>";

/// Prints the statements that the program's describe() has for each tensor. In
/// a large program, those that differ only in their operands become one loop
/// over a table.
class SetupCalls {
public:
  /// `os` gets the statements, and `tables` the definitions that they need.
  SetupCalls(llvm::raw_ostream &os, llvm::raw_ostream &tables, bool usesTables)
      : os(os), usesTables(usesTables), tables(tables) {}

  /// Prints a statement, or keeps it for `flush`. Its operands are literals.
  /// `title` is what a row describes, such as "Variable".
  void add(llvm::StringRef title, Statement statement);
  /// Prints what was kept, form by form in the order of their first statements.
  void flush();

  llvm::raw_ostream &os;
  const bool usesTables;

private:
  struct Form {
    std::string title;
    std::vector<Statement> statements;
  };
  void printAlone(Statement statement);

  llvm::raw_ostream &tables;
  std::vector<Form> forms;
  std::map<std::string, size_t> formIndex, tablesByTitle;
};

} // namespace partita::codegen

#endif // PARTITA_CODEGEN_PROGRAM_SETUPCALLS_H
