//===- SyncTables.cpp - The tables of sync methods ------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "codegen/Program/SyncTables.h"
#include "codegen/Program/SetupCalls.h"
#include "dialects/Dist/IR/Gossip.h"
#include "dialects/Dist/Interfaces/Replicas.h"
#include "dialects/Dist/Interfaces/SyncMethods.h"
#include "llvm/ADT/StringExtras.h"

using namespace mlir;

namespace partita::codegen {

std::map<std::string, ServedVariable>
servedVariables(const Schedule &schedule) {
  std::map<std::string, ServedVariable> found;
  for (const Group &group : schedule.groups)
    for (const Phase &phase : group.phases)
      for (const Buffer &buffer : phase.buffers) {
        if (!schedule.isServers(group) || !buffer.op().getAxes())
          continue;
        ServedVariable &served = found[buffer.name().str()];
        served.op = buffer.op();
        served.offsets.resize(schedule.classes.size());
        for (auto [c, offset] : llvm::zip_equal(group.classes, buffer.offset))
          served.offsets[c].push_back(offset);
      }
  return found;
}

bool hasTensorRow(const Schedule &schedule, const Group &group,
                  const Buffer &buffer) {
  return !schedule.isServers(group) ||
         (buffer.purpose() == spmd::Purpose::variable &&
          !buffer.op().getAxes());
}

static void printFragments(SetupCalls &calls, ModuleOp module) {
  size_t index = 0;
  for (const dist::Fragment &fragment : dist::fragmentsOf(module)) {
    if (!calls.usesTables) {
      printList(calls.os, "  outer.fragments.push_back({",
                llvm::map_to_vector(fragment,
                                    [](const dist::FragmentPart &part) {
                                      return "{" +
                                             stringLiteral(part.parameter) +
                                             ", " + llvm::itostr(part.begin) +
                                             ", " + llvm::itostr(part.end) +
                                             "}";
                                    }),
                "});", 6);
      continue;
    }
    for (const dist::FragmentPart &part : fragment) {
      Statement row;
      row.head = "outer.fragments[" +
                 row.literal("int", "fragment", std::to_string(index)) +
                 "].push_back({";
      row.args = {
          row.literal("const char *", "parameter",
                      stringLiteral(part.parameter)),
          row.literal("std::int64_t", "begin", llvm::itostr(part.begin)),
          row.literal("std::int64_t", "end", llvm::itostr(part.end))};
      row.tail = "});";
      calls.add("Fragment", std::move(row));
    }
    ++index;
  }
  if (calls.usesTables)
    calls.os << "  outer.fragments.resize(" << index << ");\n";
  calls.flush();
}

static void printOuterStep(SetupCalls &calls, ModuleOp module) {
  raw_ostream &os = calls.os;
  auto gossip = dist::GossipAttr::of(module);
  dist::OuterStepAttr outer = gossip.getOuter();
  os << "  OuterStep &outer = p.gossip->outer.emplace();\n  outer.lr = "
     << doubleLiteral(outer.getLr().getValueAsDouble())
     << ";\n  outer.momentum = "
     << doubleLiteral(
            outer.getMomentum() ? outer.getMomentum().getValueAsDouble() : 0)
     << ";\n  outer.bits = " << outer.getBits() << ";\n";
  printList(os, "  outer.samples = {",
            llvm::map_to_vector(outer.getSamples().asArrayRef(), llvm::itostr),
            "};", 6);
  printFragments(calls, module);
  os << "  // After which step of a period each fragment is sent and "
        "applied.\n";
  printList(os, "  outer.period = {",
            llvm::map_to_vector(dist::mixPeriodOf(gossip),
                                [](const dist::MixAction &action) {
                                  return "{" + llvm::itostr(action.after) +
                                         ", OuterStep::" + action.name().str() +
                                         ", " + llvm::itostr(action.fragment) +
                                         "}";
                                }),
            "};", 6);
}

static void printGossip(SetupCalls &calls, const Schedule &schedule) {
  raw_ostream &os = calls.os;
  auto gossip = dist::GossipAttr::of(schedule.module);
  if (!gossip)
    return;
  std::vector<int64_t> axes;
  for (auto [i, axis] : llvm::enumerate(schedule.grid.getAxes()))
    if (gossip.hasAxis(axis))
      axes.push_back(int64_t(i));
  if (gossip.getOuter())
    os << "\n  // Replicas mix with an outer step, which the runtime does.";
  else
    os << "\n  // Replicas average in the topology "
       << stringifyEnum(gossip.getTopology())
       << ": for each round, the group of each.";
  os << "\n  p.gossip = Gossip{" << braces(axes) << ", {}, "
     << gossip.getEvery() << "};\n";
  if (gossip.getOuter())
    return printOuterStep(calls, schedule.module);
  for (const dist::MixingRound &round : dist::mixingRounds(gossip))
    printList(os, "  p.gossip->rounds.push_back({",
              llvm::map_to_vector(
                  round, [](int64_t first) { return std::to_string(first); }),
              "});", 6);
}

static void printServers(SetupCalls &calls, const Schedule &schedule) {
  raw_ostream &os = calls.os;
  if (schedule.servers == 0)
    return;
  os << "\n  p.servers = " << schedule.servers << ";\n";
  os << "  // What servers own: variable, axes of their groups, and where it "
        "lies for\n  // each group that they serve, per rank class.\n";
  ModuleOp module = schedule.module;
  std::map<std::string, ServedVariable> served = servedVariables(schedule);
  for (auto op : module.getOps<nn::VariableOp>()) {
    auto it = served.find(op.getSymName().str());
    if (it == served.end())
      continue;
    std::vector<int64_t> axes;
    spmd::BufferOp buffer = it->second.op;
    if (auto list = buffer.getAxesAttr())
      for (auto axis : list.getAsRange<StringAttr>())
        axes.push_back(schedule.grid.findAxis(axis.getValue()));
    Statement row;
    row.head = "p.served.push_back({";
    row.args = {
        row.literal("const char *", "name", stringLiteral(op.getSymName())),
        row.literal("std::initializer_list<int>", "axes", braces(axes))};
    SmallVector<std::string> offsets;
    for (const std::vector<int64_t> &each : it->second.offsets)
      offsets.push_back(row.literal(kNumberList, "offsets", braces(each)));
    row.args.push_back("{" + llvm::join(offsets, ", ") + "}");
    row.tail = "});";
    calls.add("Served", std::move(row));
  }
  calls.flush();
}

void printSyncTables(SetupCalls &calls, const Schedule &schedule) {
  printGossip(calls, schedule);
  printServers(calls, schedule);
}

void addSyncSettings(ModuleOp module,
                     std::map<std::string, std::string> &settings) {
  if (module->hasAttr(dist::kDowncastAttr))
    settings["--comm-precision"] = "bf16";
  auto gossip = dist::GossipAttr::of(module);
  if (!gossip)
    return;
  settings.merge(dist::MixingMethod::of(gossip).flagsOf(gossip));
  settings["--sync"] +=
      " between " + std::to_string(gossip.getNumReplicas()) + " replicas";
  if (gossip.getEvery() != 1)
    settings["--mix-every"] = std::to_string(gossip.getEvery());
}

} // namespace partita::codegen
