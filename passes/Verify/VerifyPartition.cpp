//===- VerifyPartition.cpp - Contract of the partition phase -------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Read-only check of rank classes, parts and collectives.
//
//===----------------------------------------------------------------------===//

#include "dialects/Dist/Interfaces/CompilerBug.h"
#include "dialects/Dist/Interfaces/Stages.h"
#include "dialects/SPMD/IR/PhaseName.h"
#include "passes/Verify/Passes.h"
#include "passes/Verify/Placement.h"
#include "llvm/ADT/SetVector.h"
#include "llvm/Support/FormatVariadic.h"
#include <map>
#include <memory>
#include <set>

using namespace mlir;
using namespace partita;
using namespace partita::verify;

namespace partita {
#define GEN_PASS_DEF_VERIFYPARTITION
#include "passes/Verify/Passes.h.inc"
} // namespace partita

namespace {

struct VerifyPartitionPass
    : partita::impl::VerifyPartitionBase<VerifyPartitionPass> {
  void runOnOperation() override {
    module = getOperation();
    grid = module->getAttrOfType<dist::GridAttr>(dist::kGridAttr);
    if (!grid) {
      dist::emitContractError(module, "partition")
          << "there must be a dist.grid";
      return signalPassFailure();
    }
    if (failed(nn::verifyFunctions(module)))
      return signalPassFailure();
    failedAny = false;
    verifyClasses();
    verifyVariables();
    std::map<std::string, std::vector<Checked>> phases;
    for (auto function : module.getOps<func::FuncOp>()) {
      ArrayRef<int64_t> ranks = verifySignature(function);
      if (ranks.empty())
        continue;
      auto check =
          std::make_unique<PlacementCheck>(module, grid, function, ranks);
      bool isGood = check->run();
      failedAny |= !isGood;
      phases[spmd::phaseNameOf(function).str()].push_back(
          {function, ranks, std::move(check), isGood});
    }
    for (auto [i, stage] : llvm::enumerate(dist::stagesOf(module)))
      for (spmd::ClassOp classOp : stage)
        stageOf[classOp] = i;
    for (auto &[name, functions] : phases) {
      verifyAgreement(name, functions);
      verifyChannels(functions);
    }
    if (failedAny)
      signalPassFailure();
    markAllAnalysesPreserved();
  }

private:
  void refuse(Operation *op, const Twine &rule) {
    dist::emitContractError(op, "partition") << rule;
    failedAny = true;
  }

  void verifyClasses() {
    std::set<int64_t> seen;
    for (auto classOp : module.getOps<spmd::ClassOp>()) {
      for (int64_t rank : classOp.getRanks())
        if (!seen.insert(rank).second || rank >= grid.getNumRanks())
          refuse(classOp, "rank " + Twine(rank) +
                              " is in two classes or not in the grid");
      ranksOf[classOp.getSymName()] = SmallVector<int64_t>(classOp.getRanks());
    }
    if (static_cast<int64_t>(seen.size()) != grid.getNumRanks())
      refuse(module, "the classes name " + Twine(seen.size()) + " of " +
                         Twine(grid.getNumRanks()) + " ranks");
  }

  /// Variables lie in parts that tile.
  void verifyVariables() {
    for (auto variable : module.getOps<nn::VariableOp>()) {
      auto layout =
          variable->getAttrOfType<dist::LayoutAttr>(dist::kLayoutAttr);
      if (layout)
        verifyTiling(variable, layout, variable.getTensorType(),
                     "variable '" + variable.getSymName() + "'");
    }
  }

  /// Whether the parts of a layout cover every element exactly once.
  bool verifyTiling(Operation *op, dist::LayoutAttr layout,
                    RankedTensorType type, const Twine &what) {
    std::string wrong = faultOf(grid, layout, type);
    if (wrong.empty() &&
        !dist::isTiling(dist::toGrid(grid), dist::toLayout(grid, layout),
                        dist::sizesOf(type)))
      llvm::raw_string_ostream(wrong)
          << "parts of " << layout << " overlap or leave gaps in " << type;
    if (wrong.empty())
      return true;
    refuse(op, what + ": " + wrong);
    return false;
  }

  /// The local type is the layout's part for every rank of the class; since
  /// parts of one layout tile the dimension, all ranks together tile the
  /// tensor.
  bool verifyPart(func::FuncOp function, ArrayRef<int64_t> ranks, Type local,
                  Attribute globalAttr, Attribute layoutAttr,
                  const Twine &what) {
    auto global = dyn_cast_or_null<TypeAttr>(globalAttr);
    auto layout = dyn_cast_or_null<dist::LayoutAttr>(layoutAttr);
    auto whole = global ? dyn_cast<RankedTensorType>(global.getValue())
                        : RankedTensorType();
    if (!whole || !whole.hasStaticShape() || !layout) {
      refuse(function, what + " has no spmd.global or dist.layout");
      return false;
    }
    if (!verifyTiling(function, layout, whole, what))
      return false;
    auto other = dist::findOtherPart(grid, layout, whole, ranks, local);
    if (!other)
      return true;
    std::string text;
    llvm::raw_string_ostream(text)
        << " has type " << local << ", but rank " << *other << " holds "
        << dist::localType(grid, layout, whole, *other) << " of " << whole;
    refuse(function, what + text);
    return false;
  }

  /// The ranks that run `function`; none when its signature does not fit.
  ArrayRef<int64_t> verifySignature(func::FuncOp function) {
    auto symbol = function->getAttrOfType<FlatSymbolRefAttr>(spmd::kClassAttr);
    if (!symbol || !ranksOf.count(symbol.getValue())) {
      refuse(function, "it belongs to no class");
      return {};
    }
    ArrayRef<int64_t> ranks = ranksOf[symbol.getValue()];
    bool isGood = true;
    for (unsigned i = 0; i < function.getNumArguments(); ++i)
      isGood &= verifyPart(function, ranks, function.getArgumentTypes()[i],
                           function.getArgAttr(i, spmd::kGlobalAttr),
                           function.getArgAttr(i, dist::kLayoutAttr),
                           "argument " + Twine(i));
    for (unsigned i = 0; i < function.getNumResults(); ++i)
      isGood &= verifyPart(function, ranks, function.getResultTypes()[i],
                           function.getResultAttr(i, spmd::kGlobalAttr),
                           function.getResultAttr(i, dist::kLayoutAttr),
                           "result " + Twine(i));
    return isGood ? ranks : ArrayRef<int64_t>();
  }

  /// What one class's function does.
  struct Checked {
    func::FuncOp function;
    ArrayRef<int64_t> ranks;
    std::unique_ptr<PlacementCheck> check;
    bool isGood;
  };

  /// Attributes of arguments and results that all classes share.
  static std::string signatureOf(func::FuncOp function) {
    std::string text;
    llvm::raw_string_ostream out(text);
    out << function.getArgAttrsAttr() << function.getResAttrsAttr();
    return text;
  }

  /// The members of a communicator issue the same collectives in the same
  /// order. The classes of a stage run shards of the same operations, so their
  /// order is the same across communicators, too.
  void verifyAgreement(StringRef phase, MutableArrayRef<Checked> functions) {
    // A pipeline rank has directions only if one of its optimizers needs them.
    auto takesPart = [&](const auto &entry) {
      return llvm::any_of(functions, [&](const Checked &each) {
        return spmd::phaseOf(each.function) != spmd::Phase::directions ||
               stageOf.lookup(spmd::classOf(each.function)) == entry.second;
      });
    };
    if (size_t classes = llvm::count_if(stageOf, takesPart);
        functions.size() != classes)
      refuse(functions.front().function,
             "phase '" + phase + "' has " + Twine(functions.size()) +
                 " functions for " + Twine(classes) +
                 " classes; expected one for each");
    // What follows after a fault is not known.
    bool areGood = llvm::all_of(functions, std::mem_fn(&Checked::isGood));
    bool doMatch = areGood && verifyCollectives(functions);
    llvm::DenseMap<size_t, Checked *> firstOfStage;
    for (Checked &other : functions) {
      size_t stage = stageOf.lookup(spmd::classOf(other.function));
      Checked &first = *firstOfStage.try_emplace(stage, &other).first->second;
      if (&first == &other)
        continue;
      if (signatureOf(first.function) != signatureOf(other.function))
        refuse(other.function, "arguments and results are parts of others than "
                               "those of @" +
                                   first.function.getName());
      if (doMatch) {
        verifyCollectives(first, other, /*axes=*/nullptr);
        verifySteps(first, other);
      }
    }
  }

  /// Both ends of a channel name each other, and the same values in the same
  /// order. One class stands for its pipeline rank, as the others agree with
  /// it.
  void verifyChannels(MutableArrayRef<Checked> functions) {
    using Message = std::tuple<int64_t, int64_t, Attribute, bool>;
    struct Ends {
      Operation *op = nullptr;
      SmallVector<Message> sent, received;
    };
    std::map<uint64_t, Ends> channels;
    std::set<int64_t> seen;
    for (Checked &each : functions) {
      int64_t own = spmd::classOf(each.function).getPipeRank();
      if (!seen.insert(own).second)
        continue;
      for (auto send : each.function.getOps<spmd::SendOp>()) {
        channels[send.getChannel()].op = send;
        channels[send.getChannel()].sent.emplace_back(
            own, send.getPipeRank(), send.getReshardAttr(), send.getDowncast());
      }
      for (auto receive : each.function.getOps<spmd::ReceiveOp>()) {
        channels[receive.getChannel()].op = receive;
        channels[receive.getChannel()].received.emplace_back(
            receive.getPipeRank(), own, receive.getReshardAttr(),
            receive.getDowncast());
      }
    }
    for (const auto &[channel, ends] : channels)
      if (ends.sent != ends.received)
        refuse(ends.op, "the " + Twine(ends.sent.size()) + " sends and " +
                            Twine(ends.received.size()) +
                            " receives of channel " + Twine(channel) +
                            " do not match");
  }

  /// Compares each class with the first one that it meets in a communicator.
  bool verifyCollectives(MutableArrayRef<Checked> functions) {
    llvm::SetVector<Attribute> allAxes;
    for (Checked &each : functions)
      for (const auto &[op, text] : each.check->getCollectives())
        allAxes.insert(op->getAttr("axes"));
    dist::Grid sizes = dist::toGrid(grid);
    llvm::DenseSet<Checked *> refused;
    for (Attribute axes : allAxes) {
      std::vector<int> others;
      for (auto [i, axis] : llvm::enumerate(grid.getAxes()))
        if (!llvm::is_contained(cast<ArrayAttr>(axes), axis))
          others.push_back(int(i));
      llvm::DenseMap<int64_t, Checked *> firstOfGroup;
      for (Checked &other : functions) {
        llvm::SmallSetVector<Checked *, 2> met;
        for (int64_t rank : other.ranks)
          met.insert(
              firstOfGroup.try_emplace(sizes.partOf(rank, others), &other)
                  .first->second);
        for (Checked *first : met)
          if (first != &other && !refused.contains(&other) &&
              !verifyCollectives(*first, other, axes))
            refused.insert(&other);
      }
    }
    return refused.empty();
  }

  /// Compares the collectives over `axes`, or all of them if that is null.
  bool verifyCollectives(Checked &first, Checked &other, Attribute axes) {
    auto over = [&](Checked &each) {
      return llvm::to_vector(llvm::make_filter_range(
          each.check->getCollectives(), [&](const auto &collective) {
            return !axes || collective.first->getAttr("axes") == axes;
          }));
    };
    auto left = over(first), right = over(other);
    StringRef name = first.function.getName();
    for (auto [expected, found] : llvm::zip(left, right))
      if (expected.second != found.second) {
        refuse(found.first, "the class issues " + found.second + ", but @" +
                                name + " issues " + expected.second);
        return false;
      }
    if (left.size() != right.size())
      refuse(other.function,
             "the class issues " + Twine(right.size()) + " collectives" +
                 (axes ? llvm::formatv(" over {0}", axes).str() : "") +
                 ", but @" + name + " issues " + Twine(left.size()));
    return left.size() == right.size();
  }

  void verifySteps(Checked &first, Checked &other) {
    auto left = first.check->getSteps(), right = other.check->getSteps();
    StringRef name = first.function.getName();
    for (auto [expected, found] : llvm::zip(left, right)) {
      if (expected.made != found.made)
        return refuse(found.op, "makes " + found.made + ", but @" + name +
                                    " makes " + expected.made);
      if (!expected.standsIn && !found.standsIn && expected.how != found.how)
        return refuse(found.op, "is a part of " + found.made + " by " +
                                    found.how + ", but in @" + name + " by " +
                                    expected.how);
      if (!verifyEmpty(expected, found, first.ranks) ||
          !verifyEmpty(found, expected, other.ranks))
        return;
    }
    if (left.size() != right.size())
      refuse(other.function, "the class runs " + Twine(right.size()) +
                                 " operations, but @" + name + " runs " +
                                 Twine(left.size()));
  }

  /// Only an empty part may be left out. `step` may stand for one of `ranks`,
  /// `real` says what it would be.
  bool verifyEmpty(const Step &step, const Step &real,
                   ArrayRef<int64_t> ranks) {
    if (!step.standsIn || !real.isEmpty)
      return true;
    for (int64_t rank : ranks)
      if (!real.isEmpty(rank)) {
        refuse(step.op, "rank " + Twine(rank) +
                            " leaves out its part of an operation, which is "
                            "not empty");
        return false;
      }
    return true;
  }
  ModuleOp module;
  dist::GridAttr grid;
  llvm::StringMap<SmallVector<int64_t>> ranksOf;
  llvm::DenseMap<Operation *, size_t> stageOf;
  bool failedAny = false;
};

} // namespace
