//===- OptionBinder.h - Kinds of compiler options ---------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// An option is declared once, by binding its field to a CommandLine. These are
// the kinds of values that the compiler has beside those of CommandLine itself.
// docs/internals/extending.md shows how to add an option.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_PLAN_REQUEST_OPTIONBINDER_H
#define PARTITA_PASSES_PLAN_REQUEST_OPTIONBINDER_H

#include "passes/Plan/Request/Choices.h"
#include "runtime/text/CommandLine.h"
#include "llvm/ADT/STLExtras.h"
#include "llvm/ADT/StringExtras.h"

namespace partita {

/// Binds an option that takes one of `choices`, which are separated by '|'.
inline CommandLine::Option &
bindChoice(CommandLine &line, const char *name, const char *choices,
           const char *help, const std::function<void(llvm::StringRef)> &set) {
  return line.option(name, choices, help, [=](llvm::StringRef given) {
    if (!llvm::is_contained(llvm::split(choices, '|'), given))
      return choices;
    set(given);
    return "";
  });
}

/// Binds an enum that has `choicesOf`.
template <typename Enum>
CommandLine::Option &bindChoice(CommandLine &line, const char *name,
                                const char *help, Enum &value) {
  return bindChoice(
      line, name, choicesOf(value).data(), help,
      [&value](llvm::StringRef given) { parseChoice(given, value); });
}

/// Binds a list of numbers from 1 to `most`.
inline CommandLine::Option &bindNumbers(CommandLine &line, const char *name,
                                        const char *value, const char *help,
                                        std::vector<int64_t> &numbers,
                                        int64_t most,
                                        const std::string &expected) {
  auto set = [=, &numbers](llvm::StringRef given) {
    numbers.clear();
    for (llvm::StringRef each : llvm::split(given, ','))
      if (each.getAsInteger(10, numbers.emplace_back()) || numbers.back() < 1 ||
          numbers.back() > most)
        return expected;
    return std::string();
  };
  return line.option(name, value, help, set).commaSeparated();
}

/// Binds a repeatable option whose values a pass checks.
inline CommandLine::Option &bindStrings(CommandLine &line, const char *name,
                                        const char *value, const char *help,
                                        std::vector<std::string> &list) {
  auto append = [&list](const std::string &given) {
    list.push_back(given);
    return "";
  };
  return line.option(name, value, help, append).repeatable();
}

/// Binds a number for kernels. They compute in f32, where it must be neither 0
/// nor infinite.
inline CommandLine::Option &bindPositive(CommandLine &line, const char *name,
                                         const char *help,
                                         std::optional<double> &value) {
  return line.option(name, "X", help, [&value](llvm::StringRef given) {
    bool isNumber = !given.getAsDouble(value.emplace());
    return isNumber && *value > 1e-37 && *value < 1e38 ? ""
                                                       : "a positive number";
  });
}

} // namespace partita

#endif // PARTITA_PASSES_PLAN_REQUEST_OPTIONBINDER_H
