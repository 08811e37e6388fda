//===- SetupCalls.cpp - Calls of describe() that repeat -------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "codegen/Program/SetupCalls.h"
#include "codegen/Emit/RowTable.h"
#include "llvm/Support/raw_ostream.h"

using namespace llvm;

namespace partita::codegen {

void SetupCalls::printAlone(Statement statement) {
  std::vector<std::string> code;
  for (const Operand &operand : statement.operands)
    code.push_back(operand.texts.front());
  statement.hangingIndent = 6;
  statement.print(os, code, 2);
}

void SetupCalls::add(StringRef title, Statement statement) {
  if (!usesTables)
    return printAlone(std::move(statement));
  auto [entry, isNew] = formIndex.try_emplace(statement.form(), forms.size());
  if (isNew)
    forms.push_back({title.str(), {}});
  forms[entry->second].statements.push_back(std::move(statement));
}

void SetupCalls::flush() {
  constexpr size_t kLeastRows = 4;
  for (const auto &[title, statements] : forms) {
    if (statements.size() < kLeastRows) {
      for (const Statement &statement : statements)
        printAlone(statement);
      continue;
    }
    size_t count = ++tablesByTitle[title];
    std::string number = count == 1 ? "" : std::to_string(count);
    RowTable table(title + "Row" + number, "k" + title + "Rows" + number,
                   statements.size());
    printLoopOverRows(os, 2, statements, table);
    table.printType(tables, 0);
    table.printRows(tables);
  }
  forms.clear();
  formIndex.clear();
}

} // namespace partita::codegen
