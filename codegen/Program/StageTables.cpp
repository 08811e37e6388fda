//===- StageTables.cpp - What programs know of their stages ---------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "codegen/Program/StageTables.h"

#include "codegen/Emit/ScalarCode.h"
#include "dialects/Dist/IR/Pipeline.h"
#include "runtime/io/Json.h"

#include <nlohmann/json.hpp>
#include <set>

using namespace mlir;

namespace partita::codegen {

void printStageTables(raw_ostream &os, const Schedule &schedule) {
  auto pipeline = dist::PipelineAttr::of(schedule.module);
  if (!pipeline)
    return;
  os << "  // The pipeline rank of each stage.\n";
  printList(
      os, "  p.placement = {",
      llvm::map_to_vector(pipeline.getPlacement().asArrayRef(),
                          [](int64_t place) { return std::to_string(place); }),
      "};", 6);
  std::vector<std::string> work;
  for (spmd::ClassOp op : schedule.classes)
    if (auto flops = op->getAttrOfType<FloatAttr>(kFlopsAttr))
      work.push_back(doubleLiteral(flops.getValueAsDouble()));
  if (work.size() == schedule.classes.size())
    printList(os, "  p.work = {", work, "};", 6);
}

std::string describeReaders(const Schedule &schedule,
                            const WeightLinks &links) {
  if (links.empty() || !dist::PipelineAttr::of(schedule.module))
    return "";
  Json readers = Json::object();
  for (const auto &[name, link] : links) {
    std::set<int64_t> holders;
    for (nn::VariableOp variable : link.variables)
      for (int64_t holder : dist::holdersOf(variable))
        holders.insert(holder);
    Json &ranks = readers[name] = Json::array();
    for (int64_t rank = 0; rank < schedule.grid.getNumRanks(); ++rank)
      if (holders.count(dist::pipeRankOf(schedule.module, rank)) > 0)
        ranks.push_back(rank);
  }
  return dumpJson(readers) + '\n';
}

} // namespace partita::codegen
