//===- AddAdapters.cpp - Low-rank adaptation ------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Hu et al., "LoRA" (ICLR 2022), with PEFT's shapes and initial values. B A is
// never formed: each reader of the weight gets two thin layers beside it.
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/IR/Adapters.h"
#include "dialects/NN/IR/Pretrained.h"
#include "passes/Train/LinearLayers.h"
#include "passes/Train/Passes.h"
#include "passes/Train/RuleText.h"
#include "runtime/io/CheckpointKeys.h"
#include "llvm/ADT/TypeSwitch.h"
#include <numeric>

using namespace mlir;
using namespace partita;
using namespace partita::nn;

namespace partita {
#define GEN_PASS_DEF_ADDADAPTERS
#include "passes/Train/Passes.h.inc"
} // namespace partita

namespace {

/// One factor of the low-rank update of a matrix.
struct ThinMatrix {
  Value value;
  /// The dimension that it shares with the matrix; the other is the rank.
  int dim;
};
/// Those of the rows and of the columns.
using LowRank = std::array<ThinMatrix, 2>;

/// The readers of a weight that one adapter serves. The last two are those of a
/// table that is tied to an output head with an adapter of its own.
enum class Scope { all, lookUps, head };

bool isInScope(Operation *reader, Scope scope) {
  return scope == Scope::all ||
         isa<GatherOp>(reader) == (scope == Scope::lookUps);
}

/// Finds out whether a weight can be adapted, and how it is stored.
struct Readers {
  explicit Readers(ArrayRef<ReadOp> reads, Scope scope = Scope::all) {
    for (ReadOp read : reads)
      add(read, /*isTransposed=*/false, scope);
  }

  /// One that takes no adapter.
  Operation *obstacle = nullptr;
  /// Whether a matmul or convolution takes the weight as [out, in].
  bool hasOutputsFirst = false;
  bool areLookUps = true, hasLookUps = false;
  /// Whether the weight is a stack of the matrices of experts.
  bool areRouted = false;

private:
  void add(Value view, bool isTransposed, Scope scope = Scope::all) {
    for (OpOperand &use : view.getUses())
      if (isInScope(use.getOwner(), scope) && !add(use, isTransposed))
        obstacle = use.getOwner();
  }

  bool add(OpOperand &use, bool isTransposed) {
    Operation *op = use.getOwner();
    unsigned index = use.getOperandNumber();
    if (auto conv = dyn_cast<ConvOp>(op))
      return addLayer(conv, true) && index == 1 && conv.getGroups() == 1;
    if (auto routed = dyn_cast<RoutedMatmulOp>(op))
      return addLayer(op, routed.getTransposeW()) && index == 1;
    if (shapeOf(use.get()).size() != 2)
      return false;
    if (auto matmul = dyn_cast<MatmulOp>(op)) {
      bool outputsFirst = contractedDim(use) == 1;
      return addLayer(op, outputsFirst != isTransposed) && !matmul.getRelu() &&
             !feedsRecurrence(op);
    }
    hasLookUps |= isa<GatherOp>(op);
    if (auto gather = dyn_cast<GatherOp>(op))
      return gather.getAxis() == 0 && gather.getBatchDims().value_or(0) == 0 &&
             !shapeOf(gather.getIndices()).empty();
    if (auto transpose = dyn_cast<TransposeOp>(op))
      isTransposed ^= transpose.getPermutation().front() == 1;
    else if (!isa<SliceOp>(op))
      return false;
    add(op->getResult(0), isTransposed);
    return true;
  }

  /// False for a layer that multiplies the weight with itself.
  bool addLayer(Operation *op, bool outputsFirst) {
    areLookUps = false;
    areRouted |= isa<RoutedMatmulOp>(op);
    hasOutputsFirst |= outputsFirst;
    return layers.insert(op).second;
  }

  DenseSet<Operation *> layers;
};

/// The dropout on the inputs of all adapters. Each gets a stream of its own.
struct InputDropout {
  double rate = 0;
  uint64_t nextStream = 0;
};

/// Adds the update to everything that reads one weight.
class AdapterBuilder {
public:
  AdapterBuilder(Value scale, InputDropout &dropout)
      : builder(scale.getContext()), scale(scale), dropout(dropout) {}

  void adapt(Value view, const LowRank &factors, Scope scope = Scope::all) {
    // Dropout streams are numbered in program order.
    auto users = llvm::to_vector(view.getUsers());
    llvm::sort(users, std::mem_fn(&Operation::isBeforeInBlock));
    for (Operation *op : users) {
      if (!isInScope(op, scope))
        continue;
      builder.setInsertionPointAfter(op);
      TypeSwitch<Operation *>(op)
          .Case([&](TransposeOp each) {
            ArrayRef<int64_t> order = each.getPermutation();
            adapt(each, {factors[order[0]], factors[order[1]]});
          })
          .Case([&](SliceOp each) {
            adapt(each,
                  {sliced(each, 0, factors[0]), sliced(each, 1, factors[1])});
          })
          .Case([&](MatmulOp each) {
            addTo(each, each.getB() == view ? rightOf(each, factors)
                                            : leftOf(each, factors));
          })
          .Case<GatherOp, ConvOp, RoutedMatmulOp>(
              [&](auto each) { addTo(each, beside(each, factors)); });
    }
  }

private:
  static Location down(Operation *op) {
    return sublayerOf(op, kDownProjection);
  }
  static Location up(Operation *op) { return sublayerOf(op, kUpProjection); }

  /// As in PEFT, the frozen layer still reads all of `input`.
  Value dropped(Operation *op, Value input) {
    if (dropout.rate == 0)
      return input;
    OpBuilder::InsertionGuard guard(builder);
    builder.setInsertionPointAfterValue(input);
    return builder.create<DropoutOp>(down(op), input, APFloat(dropout.rate),
                                     dropout.nextStream++);
  }

  /// Between the two layers, where there are fewest elements.
  Value scaled(Value hidden) {
    return builder.create<MulOp>(hidden.getLoc(), hidden, scale);
  }

  void addTo(Value result, Value update) {
    auto sum = builder.create<AddOp>(update.getLoc(), result, update);
    result.replaceAllUsesExcept(sum, sum);
  }

  ThinMatrix sliced(SliceOp op, int dim, ThinMatrix factor) {
    SmallVector<int64_t> starts(2, 0), sizes(shapeOf(factor.value)),
        steps(2, 1);
    starts[factor.dim] = op.getStarts()[dim];
    sizes[factor.dim] = op.getSizes()[dim];
    steps[factor.dim] = op.getSteps()[dim];
    if (!shapeOf(factor.value).equals(sizes) || steps[factor.dim] != 1)
      factor.value =
          builder.create<SliceOp>(down(op), factor.value, starts, sizes, steps);
    return factor;
  }

  /// Puts a down-projection before the other readers of its input. Its gradient
  /// is then added last, and under tensor parallelism their partial sums still
  /// share one all-reduce.
  static void hoist(Operation *op) {
    Operation *last = nullptr;
    for (Value operand : op->getOperands())
      if (Operation *source = operand.getDefiningOp();
          source && (!last || last->isBeforeInBlock(source)))
        last = source;
    op->moveAfter(last);
  }

  /// x W
  Value rightOf(MatmulOp op, const LowRank &factors) {
    ThinMatrix in = factors[op.getTransposeB()],
               out = factors[!op.getTransposeB()];
    Value hidden = builder.create<MatmulOp>(down(op), dropped(op, op.getA()),
                                            in.value, op.getTransposeA(),
                                            in.dim == 1, op.getAlpha());
    hoist(hidden.getDefiningOp());
    return projectUp(op, hidden, out);
  }

  /// W x
  Value leftOf(MatmulOp op, const LowRank &factors) {
    ThinMatrix in = factors[!op.getTransposeA()],
               out = factors[op.getTransposeA()];
    Value hidden = builder.create<MatmulOp>(down(op), in.value,
                                            dropped(op, op.getB()), in.dim == 0,
                                            op.getTransposeB(), op.getAlpha());
    return builder.create<MatmulOp>(up(op), out.value, scaled(hidden),
                                    out.dim == 1, false, APFloat(1.0));
  }

  Value projectUp(Operation *op, Value hidden, ThinMatrix out) {
    return builder.create<MatmulOp>(up(op), scaled(hidden), out.value, false,
                                    out.dim == 0, APFloat(1.0));
  }

  Value beside(GatherOp op, const LowRank &factors) {
    Value table = factors[0].value;
    if (factors[0].dim == 1)
      table =
          builder.create<TransposeOp>(down(op), table, ArrayRef<int64_t>{1, 0});
    Value hidden =
        builder.create<GatherOp>(down(op), table, op.getIndices(), int64_t(0));
    return projectUp(op, hidden, factors[1]);
  }

  Value beside(ConvOp op, const LowRank &factors) {
    Value hidden = builder.create<ConvOp>(
        down(op), dropped(op, op.getX()), factors[1].value, Value(),
        op.getStrides(), op.getDilations(), op.getPads());
    SmallVector<int64_t> ones(op.getStrides().size(), 1),
        pads(2 * ones.size(), 0);
    return builder.create<ConvOp>(up(op), scaled(hidden), factors[0].value,
                                  Value(), ones, ones, pads);
  }

  /// Each expert has factors of its own.
  Value beside(RoutedMatmulOp op, const LowRank &factors) {
    bool isAFirst = factors[0].dim == 1;
    Value hidden = builder.create<RoutedMatmulOp>(
        down(op), dropped(op, op.getX()), factors[!isAFirst].value,
        op.getExperts(), /*transposeW=*/true, /*combines=*/false);
    return builder.create<RoutedMatmulOp>(
        up(op), scaled(hidden), factors[isAFirst].value, op.getExperts(),
        /*transposeW=*/true, op.combines());
  }

  OpBuilder builder;
  Value scale;
  InputDropout &dropout;
};

/// Returns the state dict name of the output head that a table is tied to, or
/// "". PyTorch lists the modules of a tied tensor as they were registered, and
/// heads come last.
StringRef tiedHeadOf(VariableOp weight, ArrayRef<ReadOp> reads) {
  SmallVector<StringRef> names = tiedNamesOf(weight);
  Readers readers(reads);
  if (names.empty() || !readers.hasLookUps || readers.areLookUps)
    return "";
  bool isHeadFirst =
      names.back().contains("emb") && !weight.getSymName().contains("emb");
  return isHeadFirst ? "" : names.back();
}

/// The ranks of a weight's own adapter and of its tied head's; 0 for none.
struct Ranks {
  int64_t own = 0, head = 0;
  /// For stacked experts, the ranks that rules give to the projections which
  /// the checkpoint stores apart, such as gate_proj and up_proj.
  SmallVector<int64_t, 2> parts;

  bool hasAllParts() const {
    return !parts.empty() && !llvm::is_contained(parts, 0);
  }
};

/// True if `pattern` names a projection of all experts. `part` is its key, with
/// "*" for the expert.
bool namesProjection(StringRef pattern, StringRef part) {
  auto [experts, projection] = part.split(".*.");
  return matchesNameOrModule(pattern, part) ||
         matchesNameOrModule(pattern, (experts + "." + projection).str());
}

struct AddAdaptersPass : partita::impl::AddAdaptersBase<AddAdaptersPass> {
  using AddAdaptersBase::AddAdaptersBase;

  void runOnOperation() override {
    ModuleOp module = getOperation();
    if (failed(verifyFunctions(module)))
      return signalPassFailure();
    Parameters parameters(module);
    if (!(dropout >= 0 && dropout < 1)) {
      module.emitError("--lora-dropout: expected a rate from 0 to below 1");
      return signalPassFailure();
    }
    if (auto json = module->getAttrOfType<StringAttr>(kCheckpointKeysAttr))
      keys = CheckpointKeys::parse(json.getValue());
    DenseMap<VariableOp, Ranks> chosen;
    symbols.emplace(module);
    if (failed(applyRules(
            &getContext(), "--lora", lastOfEqualRules(*rules),
            [&](StringRef text) { return choose(text, parameters, chosen); })))
      signalPassFailure();
    if (failed(checkFusedProjections(parameters, chosen)))
      return signalPassFailure();
    inputDropout = {dropout, firstFreeStream(module)};
    for (VariableOp weight : llvm::to_vector(module.getOps<VariableOp>())) {
      Ranks ranks = chosen.lookup(weight);
      SmallVector<ReadOp> reads = parameters.readsOf(weight);
      if (ranks.head)
        adapt(weight, tiedHeadOf(weight, reads), reads, ranks.head,
              Scope::head);
      // As in PEFT, fused projections add up their ranks and their alphas.
      if (ranks.hasAllParts())
        adapt(
            weight, weight.getSymName(), reads,
            std::accumulate(ranks.parts.begin(), ranks.parts.end(), int64_t(0)),
            Scope::all, ranks.parts.size());
      else if (ranks.own)
        adapt(weight, weight.getSymName(), reads, ranks.own,
              ranks.head ? Scope::lookUps : Scope::all);
    }
  }

private:
  /// Empty after an error.
  SmallVector<VariableOp> select(StringRef pattern,
                                 const Parameters &parameters) {
    if (pattern != AdapterRule::kAllLinear) {
      SmallVector<VariableOp> weights = parameters.select("--lora", pattern);
      // Stacked experts have no ".weight", so a pattern such as *down_proj
      // matches them by name and the dense layers only by module.
      auto isStack = [&](VariableOp each) {
        return Readers(parameters.readsOf(each)).areRouted;
      };
      if (llvm::any_of(weights, isStack))
        for (VariableOp each : parameters.all())
          if (matchesNameOrModule(pattern, each.getSymName()) &&
              !llvm::is_contained(weights, each))
            weights.push_back(each);
      return weights;
    }
    auto weights =
        llvm::map_to_vector(hiddenLinearWeights(getOperation(), parameters),
                            [](LinearWeight each) { return each.variable; });
    auto settings =
        getOperation()->getAttrOfType<DictionaryAttr>(kSettingsAttr);
    if (auto type = settings ? settings.getAs<StringAttr>(kModelTypeSetting)
                             : StringAttr())
      llvm::erase_if(weights, [&](VariableOp weight) {
        return isBeyondPeft(type, weight.getSymName());
      });
    if (weights.empty())
      emitRuleError(&getContext(), "--lora", pattern)
          << "the model has no linear layer but its output heads; name the "
             "weights to adapt (partita lint --tensors lists all)";
    return weights;
  }

  /// Only a rule that matches nothing else asks for the tower.
  void spareVisionTower(SmallVectorImpl<VariableOp> &weights) {
    auto settings =
        getOperation()->getAttrOfType<DictionaryAttr>(kSettingsAttr);
    auto tower = settings ? settings.getAs<StringAttr>(kVisionTowerSetting)
                          : StringAttr();
    auto isOfTower = [&](VariableOp weight) {
      return weight.getSymName().starts_with(tower.str() + ".");
    };
    if (tower && !llvm::all_of(weights, isOfTower))
      llvm::erase_if(weights, isOfTower);
  }

  /// True if `pattern` names a table by the output head that is tied to it.
  static bool namesHead(StringRef pattern, VariableOp weight,
                        ArrayRef<ReadOp> reads) {
    StringRef head = tiedHeadOf(weight, reads);
    return !head.empty() && matchesNameOrModule(pattern, head) &&
           !matchesNameOrModule(pattern, weight.getSymName());
  }

  /// Why a weight takes no adapter, or "".
  std::string obstacleOf(VariableOp weight, ArrayRef<ReadOp> reads) {
    if (weight.getTensorType().getNumElements() == 0)
      return "is empty";
    for (StringRef suffix :
         {kAdapterA, kAdapterB, kAdapterScale, kAdapterScaleTransposed})
      if (symbols->lookup((weight.getSymName() + suffix).str()))
        return "has an adapter already";
    Operation *op = Readers(reads).obstacle;
    return op ? "is read by " + op->getName().getStringRef().str() +
                    " in a way that takes no adapter"
              : "";
  }

  /// Gives the rule's rank to the projections of stacked experts that it names
  /// as their checkpoint does. Returns false if there are none.
  bool chooseProjections(const AdapterRule &rule, const Parameters &parameters,
                         DenseMap<VariableOp, Ranks> &ranks) {
    if (keys.stacked.empty())
      return false;
    bool isFound = false;
    for (VariableOp weight : parameters.all()) {
      auto parts = keys.stacked.find(weight.getSymName().str());
      if (parts == keys.stacked.end() || weight.getRole() == Role::parameter ||
          matchesNameOrModule(rule.pattern, weight.getSymName()) ||
          !obstacleOf(weight, parameters.readsOf(weight)).empty())
        continue;
      for (auto [i, part] : llvm::enumerate(parts->second))
        if (namesProjection(rule.pattern, part)) {
          ranks[weight].parts.resize(parts->second.size());
          ranks[weight].parts[i] = rule.rank;
          isFound = true;
        }
    }
    return isFound;
  }

  /// Reports experts of whose fused projections the rules name only some. That
  /// is an error if nothing is adapted at all.
  LogicalResult
  checkFusedProjections(const Parameters &parameters,
                        const DenseMap<VariableOp, Ranks> &chosen) {
    for (VariableOp weight : parameters.all()) {
      Ranks ranks = chosen.lookup(weight);
      if (ranks.parts.empty() || ranks.hasAllParts())
        continue;
      StringRef part =
          keys.stacked[weight.getSymName().str()]
                      [llvm::find(ranks.parts, 0) - ranks.parts.begin()];
      bool isUseless = llvm::none_of(chosen, [](const auto &each) {
        return each.second.own || each.second.head || each.second.hasAllParts();
      });
      Location unknown = UnknownLoc::get(&getContext());
      InFlightDiagnostic report =
          isUseless ? emitError(unknown) : emitRemark(unknown);
      report << "--lora names only some of the projections that are fused in '"
             << weight.getSymName()
             << "', so that rule does not reach the experts";
      report.attachNote() << "add --lora "
                          << part.split(".*.").second.split('.').first
                          << "=RANK";
      return failure(isUseless);
    }
    return success();
  }

  LogicalResult choose(StringRef text, const Parameters &parameters,
                       DenseMap<VariableOp, Ranks> &ranks) {
    auto refuse = [&] { return emitRuleError(&getContext(), "--lora", text); };
    AdapterRule rule;
    if (std::string expected = rule.parse(text); !expected.empty())
      return refuse() << "expected " << expected;
    if (chooseProjections(rule, parameters, ranks) &&
        llvm::none_of(parameters.all(), [&](VariableOp each) {
          return matchesNameOrModule(rule.pattern, each.getSymName());
        }))
      return success();
    SmallVector<VariableOp> weights = select(rule.pattern, parameters);
    if (weights.empty())
      return failure();
    spareVisionTower(weights);
    if (llvm::all_of(weights, [](VariableOp each) {
          return each.getRole() == Role::parameter && belongsToHead(each);
        })) {
      (emitRemark(UnknownLoc::get(&getContext()))
       << "--lora '" << text
       << "' matches only the head, which is trained in full")
              .attachNote()
          << "to adapt it instead, add --freeze '" << rule.pattern << "'";
      return success();
    }
    llvm::erase_if(weights, [](VariableOp each) {
      return each.getRole() == Role::parameter ||
             each.getTensorType().getRank() < 2;
    });
    if (weights.empty())
      return refuse() << "matches only vectors, such as biases, and what "
                         "--unfreeze trains in full";
    SmallVector<std::string> obstacles;
    for (VariableOp weight : weights)
      if (std::string why = obstacleOf(weight, parameters.readsOf(weight));
          !why.empty())
        obstacles.push_back("'" + weight.getSymName().str() + "' " + why);
      else if (namesHead(rule.pattern, weight, parameters.readsOf(weight)))
        ranks[weight].head = rule.rank;
      else
        ranks[weight] = {rule.rank, ranks[weight].head, {}};
    if (obstacles.empty())
      return success();
    bool isUseless = obstacles.size() == weights.size();
    InFlightDiagnostic report =
        isUseless
            ? refuse()
            : emitRemark(UnknownLoc::get(&getContext()),
                         "--lora '" + text + "' leaves " +
                             Twine(obstacles.size()) + " weight(s) frozen: ");
    report << obstacles.front();
    report.attachNote()
        << "linear layers, embeddings and convolutions without groups take "
           "adapters; --unfreeze trains other weights in full";
    return failure(isUseless);
  }

  /// The adapter's variables are named after `owner`. The weight holds so many
  /// fused `projections`.
  void adapt(VariableOp weight, StringRef owner, ArrayRef<ReadOp> reads,
             int64_t rank, Scope scope, size_t projections = 1) {
    Readers readers(reads, scope);
    RankedTensorType type = weight.getTensorType();
    bool isTransposed = !readers.hasOutputsFirst;
    ArrayRef<int64_t> matrix = type.getShape().drop_front(readers.areRouted);
    SmallVector<int64_t> shapeA(matrix), shapeB(matrix.size(), 1);
    shapeA[0] = shapeB[1] = rank;
    shapeA[1] = matrix[!isTransposed];
    shapeB[0] = matrix[isTransposed];
    auto fanIn = static_cast<double>(
        ShapedType::getNumElements(ArrayRef(shapeA).drop_front()));
    if (readers.areRouted)
      for (auto *shape : {&shapeA, &shapeB})
        shape->insert(shape->begin(), type.getDimSize(0));

    OpBuilder builder(&getContext());
    builder.setInsertionPointAfter(weight);
    auto add = [&](StringRef suffix, Role role, ArrayRef<int64_t> shape,
                   double value) {
      StringAttr name = builder.getStringAttr(owner + suffix);
      auto variable = builder.create<VariableOp>(
          NameLoc::get(name), name.getValue(), role, type.clone(shape),
          DenseElementsAttr::get(
              type.clone(shape),
              builder.getFloatAttr(type.getElementType(), value)));
      // It stands for no initializer, so that weights files may lack it.
      variable->setAttr(kOnnxNamesAttr, builder.getArrayAttr({}));
      return variable;
    };
    VariableOp a = add(kAdapterA, Role::parameter, shapeA, 0);
    VariableOp b = add(kAdapterB, Role::parameter, shapeB, 0);
    VariableOp scale = add(
        isTransposed ? kAdapterScaleTransposed : kAdapterScale, Role::frozen,
        {},
        alpha * static_cast<double>(projections) / static_cast<double>(rank));
    // One factor stays 0, so that training starts from the model as it is.
    if (readers.areLookUps)
      b.setInitialAttr(
          randomValues(&getContext(), "normal", 1, seed, b.getSymName()));
    else
      a.setInitialAttr(randomValues(&getContext(), "uniform",
                                    1 / std::sqrt(fanIn), seed,
                                    a.getSymName()));
    // A constant would not be saved, and an export needs it for the merge.
    weight.setRole(Role::frozen);

    for (ReadOp base : reads) {
      builder.setInsertionPointAfter(base);
      auto read = [&](VariableOp each) -> Value {
        return builder.create<ReadOp>(each.getLoc(), each.getType(),
                                      each.getSymName());
      };
      ThinMatrix in{read(a), 1}, out{read(b), 0};
      AdapterBuilder(read(scale), inputDropout)
          .adapt(base, isTransposed ? LowRank{in, out} : LowRank{out, in},
                 scope);
    }
  }

  InputDropout inputDropout;
  CheckpointKeys keys;
  /// The symbols of the module before any adapter is added.
  std::optional<SymbolTable> symbols;
};

} // namespace
