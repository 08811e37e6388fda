//===- FolderTexts.cpp - The small files of the emitted folder ------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "codegen/Program/FolderTexts.h"
#include "codegen/Emit/Text.h"
#include "dialects/NN/IR/Function.h"
#include "dialects/NN/IR/NNOps.h"

namespace partita::codegen {

static std::string headerText(const Schedule &schedule, llvm::StringRef name,
                              bool isFunction) {
  std::string text =
      "// train.h - declares " + commentText(name) + R"(, printed by partita
//
// A C or C++ program calls the shared object through partita/library.h.
)";
  if (!isFunction)
    text += "// A C++ program may instead link the step and the trainer, as "
            "main.cpp does.\n";
  text += R"(
#ifndef PARTITA_TRAIN_H
#define PARTITA_TRAIN_H

#include "partita/library.h"
)";
  if (!isFunction)
    text += "#ifdef __cplusplus\n#include \"partita/emitted.h\"\n#endif\n";
  text += "\n#define PARTITA_RANKS " +
          std::to_string(schedule.classOfRank.size()) + "\n";
  if (std::optional<int64_t> batch = nn::globalBatchOf(schedule.module))
    text += "#define PARTITA_BATCH " + std::to_string(*batch) + "\n";
  return text + "\n#endif\n";
}

std::vector<std::pair<std::string, std::string>>
folderTexts(const Schedule &schedule, llvm::StringRef name) {
  const bool isFunction = nn::compilesToFunction(schedule.module);
  std::vector<std::pair<std::string, std::string>> texts = {
      {"train.h", headerText(schedule, name, isFunction)},
      {kExportsFile, "{\n  global: partita_*;\n  local: *;\n};\n"}};
  if (!isFunction)
    texts.emplace_back("main.cpp", R"(#include "train.h"

int main(int argc, char **argv) {
  return partita::runProgram(argc, argv, partita::describeEntries());
}
)");
  return texts;
}

} // namespace partita::codegen
