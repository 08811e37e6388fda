//===- RankFunction.h - A function of a rank's class ------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_CODEGEN_PROGRAM_RANKFUNCTION_H
#define PARTITA_CODEGEN_PROGRAM_RANKFUNCTION_H

#include "codegen/Emit/Repeats.h"
#include "codegen/Emit/Schedule.h"
#include "codegen/Emit/Statement.h"

namespace partita::codegen {

/// A statement of a function, with what surrounds it.
struct BodyStatement : Statement {
  /// A condition for the statement is named after this, such as "allReduce".
  std::string title;
  /// The empty lines and comments above it, as they are printed.
  std::string above;
  /// The text of the last of those comments, and the rule of a new section.
  std::string comment, rule;
  /// These lines define scalars that it reads, once in a function.
  std::vector<std::string> preparation;
  /// The function's parameter that its text mentions, if any.
  llvm::StringRef parameter;

  spmd::LaunchOp launch;
  std::optional<spmd::Section> section;
  /// Statements are repetitions of each other if they agree in their form and
  /// in this.
  std::string identity;
  /// See RepeatItem.
  bool isAnchor = false, isLead = false;
};

/// A repeat that is printed as a function and a table.
struct Block {
  Repeat repeat;
  std::string function, type, table;
  /// The modules of the instances, such as "layers.*", and that of each. They
  /// are empty where the names do not tell.
  std::string modules;
  std::vector<std::string> moduleOf;
  /// False for repeated work on buckets or tensors.
  bool hasLayers = false;
};

struct RankFunction {
  /// Returns the statement that each instance has at a place of a block's body,
  /// or null.
  std::vector<const BodyStatement *> statementsAt(const Block &block,
                                                  size_t place) const {
    std::vector<const BodyStatement *> found;
    for (const Repeat::Instance &instance : block.repeat.instances) {
      std::optional<size_t> item = instance.items[place];
      found.push_back(item ? &statements[*item] : nullptr);
    }
    return found;
  }

  /// Null for gather() and ownedShards().
  const Phase *phase = nullptr;
  std::string name;
  /// The text before and after the statements.
  std::string head, foot = "  }\n";
  /// True if it has the parameter `batch`.
  bool hasBatch = false;
  /// True if it names its locals anew, instead of going on from the function
  /// before it.
  bool forgetsLocals = false;
  std::vector<BodyStatement> statements;
  std::vector<Block> blocks;
};

} // namespace partita::codegen

#endif // PARTITA_CODEGEN_PROGRAM_RANKFUNCTION_H
