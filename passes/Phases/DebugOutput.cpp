//===- DebugOutput.cpp - Switches for LLVM_DEBUG --------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Phases/DebugOutput.h"
#include "mlir/Pass/PassRegistry.h"
#include "llvm/Support/CommandLine.h"
#include "llvm/Support/Debug.h"

std::string
partita::enableDebugOutput([[maybe_unused]] const std::string &type) {
#ifdef NDEBUG
  return "a compiler with assertions, which has debug output; build one with "
         "-DPARTITA_ASSERTIONS=ON";
#else
  // Partita's debug types are the names of its passes.
  if (!mlir::PassInfo::lookup(type))
    return "a pass that partita-opt --help lists, such as partita-auto-plan";
  static std::vector<std::string> types;
  types.push_back(type);
  std::vector<const char *> names;
  for (const std::string &each : types)
    names.push_back(each.c_str());
  llvm::setCurrentDebugTypes(names.data(), unsigned(names.size()));
  llvm::DebugFlag = true;
  return "";
#endif
}

void partita::registerDebugOnlyOption() {
  namespace cl = llvm::cl;
  if (cl::getRegisteredOptions().contains("debug-only"))
    return;
  struct Parser : cl::parser<std::string> {
    using parser::parser;
    bool parse(cl::Option &option, llvm::StringRef, llvm::StringRef given,
               std::string &type) {
      type = given.str();
      std::string expected = enableDebugOutput(type);
      return !expected.empty() &&
             option.error("found '" + type + "', expected " + expected);
    }
  };
  static cl::list<std::string, bool, Parser> option(
      "debug-only", cl::CommaSeparated, cl::value_desc("pass"),
      cl::desc("Print the decisions of these passes to stderr"));
}
