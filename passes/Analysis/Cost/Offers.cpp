//===- Offers.cpp - Several machines to choose from -----------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Analysis/Cost/Offers.h"
#include "llvm/Support/Path.h"

namespace partita::cost {

namespace {

/// The documents of a file, each behind as many empty lines as stand before it:
/// so messages name the lines of the file.
std::vector<std::string> documentsOf(llvm::StringRef text) {
  std::vector<std::string> documents;
  std::string current;
  size_t lines = 0;
  bool hasContent = false;
  auto finish = [&] {
    if (hasContent)
      documents.push_back(std::move(current));
    current = std::string(lines, '\n');
    hasContent = false;
  };
  while (!text.empty()) {
    auto [line, rest] = text.split('\n');
    text = rest;
    ++lines;
    if (line.rtrim() == "---") {
      finish();
      continue;
    }
    llvm::StringRef content = line.ltrim();
    hasContent |= !content.rtrim().empty() && !content.starts_with("#");
    current += line.str() + "\n";
  }
  finish();
  return documents;
}

} // namespace

std::vector<Machine> readMachines(llvm::StringRef text, llvm::StringRef name,
                                  std::string &error) {
  error.clear();
  std::vector<std::string> documents = documentsOf(text);
  // The reader says what is wrong with a file that has nothing in it.
  if (documents.empty())
    documents.push_back(text.str());
  std::vector<Machine> machines;
  for (const std::string &document : documents) {
    std::optional<Machine> machine = readMachine(document, name, error);
    if (!machine)
      return {};
    if (machine->name.empty()) {
      machine->name = llvm::sys::path::stem(name).str();
      if (documents.size() > 1)
        machine->name += " " + std::to_string(machines.size() + 1);
    }
    machines.push_back(std::move(*machine));
  }
  return machines;
}

} // namespace partita::cost
