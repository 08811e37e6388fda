//===- Entries.cpp - The shapes of a program ------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "base/Entries.h"

#include "base/TableCheck.h"
#include "base/Tile.h"

#include <algorithm>

using namespace partita;

std::vector<std::size_t> Entries::select(bool forTraining) const {
  std::vector<std::size_t> chosen;
  for (std::size_t entry = 0; entry < size(); ++entry)
    if (const Program &program = (*this)[entry];
        forTraining
            ? trains(entry)
            : entry == 0 || program.evalLoss || !program.predictions.empty())
      chosen.push_back(entry);
  std::stable_partition(chosen.begin(), chosen.end(),
                        [this](std::size_t entry) { return !trains(entry); });
  return chosen;
}

std::int64_t Entries::bytesOf(std::vector<std::int64_t> Program::*arena,
                              int rank) const {
  std::int64_t most = 0;
  for (std::size_t entry = 0; entry < size(); ++entry)
    if (const Program &program = (*this)[entry]; !(program.*arena).empty())
      most = std::max(most, (program.*arena)[program.classOfRank[rank]]);
  return most;
}

static std::map<std::string, const Variable *> byName(const Program &program) {
  std::map<std::string, const Variable *> variables;
  for (const Variable &variable : program.variables)
    variables[variable.tensor.name] = &variable;
  return variables;
}

/// A buffer that one shape folds into constants may be read by another.
static bool isOwn(const Variable &variable,
                  const std::map<std::string, const Variable *> &ofFirst) {
  auto twin = ofFirst.find(variable.tensor.name);
  return variable.role == Role::constant || !variable.batchOf.empty() ||
         ((variable.role == Role::buffer || variable.role == Role::metric) &&
          (twin == ofFirst.end() ||
           twin->second->tensor.dims != variable.tensor.dims));
}

std::vector<Variable> Entries::ownVariables(std::size_t entry) const {
  const auto ofFirst = byName(first);
  std::vector<Variable> own;
  for (const Variable &variable : (*this)[entry].variables)
    if (entry > 0 && isOwn(variable, ofFirst))
      own.push_back(variable);
  return own;
}

static bool liesAlike(const Program &a, const Tensor &inA, const Program &b,
                      const Tensor &inB) {
  if (inA.dims != inB.dims || inA.type != inB.type)
    return false;
  for (int rank = 0; rank < a.workers(); ++rank) {
    if (!hasTile(b, inB, rank))
      continue;
    const LocalShard x = shardOf(a, inA, rank), y = shardOf(b, inB, rank);
    if (x.range.size() != y.range.size() ||
        (x.range.size() > 0 &&
         (x.offset != y.offset || x.range.begin != y.range.begin ||
          tileOf(a, inA, rank).start != tileOf(b, inB, rank).start)))
      return false;
  }
  return true;
}

/// The runtime connects the replicas as the first entry says.
static bool mixesLike(const Program &a, const Program &b) {
  if (!a.gossip || !b.gossip)
    return !a.gossip && !b.gossip;
  return a.gossip->axes == b.gossip->axes &&
         a.gossip->rounds == b.gossip->rounds &&
         a.gossip->every == b.gossip->every &&
         a.gossip->outer.has_value() == b.gossip->outer.has_value();
}

void Entries::check() const {
  checkTables(first);
  const auto ofFirst = byName(first);
  for (std::size_t entry = 1; entry < size(); ++entry) {
    const Program &program = (*this)[entry];
    const std::string which =
        "entry " + std::to_string(entry) + " of program '" + first.name + "'";
    checkTables(program, trains(entry));
    if (program.ranks() != first.ranks() || !mixesLike(program, first))
      throw Error(which + " has other ranks or replicas than the first");
    for (const Variable &variable : program.variables) {
      auto twin = ofFirst.find(variable.tensor.name);
      if (!isOwn(variable, ofFirst) &&
          (twin == ofFirst.end() ||
           !liesAlike(first, twin->second->tensor, program, variable.tensor)))
        throw Error(which + " does not have '" + variable.tensor.name +
                    "' where the first has it");
    }
  }
}
