//===- CompressWeights.cpp - Frozen weights in 16 or 4 bits ---------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A frozen weight is stored small, and each of its users gets a copy of its
// own. One copy for all would live from the forward pass to the backward pass,
// and the copies of all layers together would be the whole model again.
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/IR/Encodings.h"
#include "dialects/NN/IR/Recomputed.h"
#include "mlir/Dialect/Func/IR/FuncOps.h"
#include "passes/Train/Parameters.h"
#include "passes/Train/Passes.h"
#include <numeric>

using namespace mlir;
using namespace partita;
using namespace partita::nn;

namespace partita {
#define GEN_PASS_DEF_COMPRESSWEIGHTS
#include "passes/Train/Passes.h.inc"
} // namespace partita

namespace {

Type elementOf(Value value) { return tensorType(value).getElementType(); }

/// An operand that is a weight, perhaps downcast.
struct Use {
  OpOperand *operand;
  /// The reshapes, transposes and slices between the read and the operand.
  SmallVector<Operation *, 2> views;
};

void collectUses(Value value, ArrayRef<Operation *> views,
                 SmallVectorImpl<Use> &uses) {
  for (OpOperand &operand : value.getUses()) {
    Operation *op = operand.getOwner();
    SmallVector<Operation *, 2> longer(views);
    bool isDowncast =
        isa<CastOp>(op) && elementOf(value).isF32() &&
        isa<BFloat16Type, Float16Type>(elementOf(op->getResult(0)));
    if (isa<ReshapeOp, TransposeOp, SliceOp>(op)) {
      longer.push_back(op);
    } else if (!isDowncast) {
      uses.push_back({&operand, longer});
      continue;
    }
    collectUses(op->getResult(0), longer, uses);
  }
}

/// In program order.
SmallVector<Use> usesOf(ReadOp read) {
  SmallVector<Use> uses;
  collectUses(read, {}, uses);
  llvm::stable_sort(uses, [](const Use &a, const Use &b) {
    return a.operand->getOwner()->isBeforeInBlock(b.operand->getOwner());
  });
  return uses;
}

/// Builds the copy of a weight that one user reads, right before it.
class Copy {
public:
  Copy(Operation *user, int64_t number)
      : builder(user), loc(user->getLoc()), number(number) {}

  template <typename OpT, typename... Args> Value add(Args &&...args) {
    return mark(builder.create<OpT>(loc, std::forward<Args>(args)...));
  }

  /// Applies views of the f32 weight to `value`, whatever its element type.
  Value through(ArrayRef<Operation *> views, Value value) {
    for (Operation *view : views) {
      Operation *clone = builder.clone(*view);
      clone->setLoc(loc);
      clone->setOperand(0, value);
      Value result = clone->getResult(0);
      result.setType(tensorType(result).clone(elementOf(value)));
      value = mark(clone);
    }
    return value;
  }

private:
  Value mark(Operation *op) {
    op->setAttr(kDecodedAttr, builder.getI64IntegerAttr(number));
    return op->getResult(0);
  }

  PassBuilder builder;
  Location loc;
  int64_t number;
};

//===----------------------------------------------------------------------===//
// 16 bits
//===----------------------------------------------------------------------===//

Attribute initialValueIn(VariableOp weight, FloatType storage) {
  if (auto file = dyn_cast<FileAttr>(weight.getInitial())) {
    Type element = file.getElement() ? file.getElement()
                                     : weight.getTensorType().getElementType();
    return FileAttr::get(
        weight.getContext(), file.getPath(), file.getOffset(), file.getLength(),
        element == storage ? Type() : element, file.getTransposed());
  }
  auto dense = dyn_cast<DenseFPElementsAttr>(weight.getInitial());
  // Files hold the original. A program fills in a splat itself.
  if (!dense || !dense.isSplat())
    return weight.getInitial();
  return dense.mapValues(storage, [&](APFloat value) {
    bool isInexact = false;
    value.convert(storage.getFloatSemantics(), APFloat::rmNearestTiesToEven,
                  &isInexact);
    return value.bitcastToAPInt();
  });
}

/// Upcasts the rows that a look-up returns, rather than its whole table.
void lookUpIn(GatherOp gather, Value table) {
  gather.getTableMutable().assign(table);
  RankedTensorType wanted = gather.getType();
  gather.getY().setType(wanted.clone(elementOf(table)));
  PassBuilder builder(gather->getNextNode(), passOf(gather.getY()));
  auto rows = builder.create<CastOp>(gather.getLoc(), wanted, gather);
  gather.getY().replaceAllUsesExcept(rows, rows);
}

void storeInHalves(VariableOp weight, ArrayRef<ReadOp> reads,
                   FloatType storage) {
  weight.setInitialAttr(initialValueIn(weight, storage));
  weight.setType(weight.getTensorType().clone(storage));
  for (ReadOp read : reads) {
    Value stored = PassBuilder(read).create<ReadOp>(
        read.getLoc(), weight.getType(), weight.getSymName());
    for (auto [i, use] : llvm::enumerate(usesOf(read))) {
      Operation *user = use.operand->getOwner();
      Copy copy(user, static_cast<int64_t>(i));
      Value value = copy.through(use.views, stored);
      Type wanted = use.operand->get().getType();
      if (value.getType() == wanted)
        use.operand->set(value);
      else if (auto gather = dyn_cast<GatherOp>(user))
        lookUpIn(gather, value);
      else
        use.operand->set(copy.add<CastOp>(wanted, value));
    }
  }
}

//===----------------------------------------------------------------------===//
// NF4
//===----------------------------------------------------------------------===//

/// A weight as its codes and scales.
class QuantizedWeight {
public:
  QuantizedWeight(VariableOp weight, bool isTransposed, Type scaleType)
      : isTransposed(isTransposed), shape(weight.getTensorType().getShape()) {
    // A rewrite may have split the dimension of the output features.
    if (isTransposed)
      std::rotate(shape.begin(), shape.begin() + 1, shape.end());
    blocked = inWholeBlocks(shape);
    codes = addVariable(weight, kNf4Codes, 2,
                        IntegerType::get(weight.getContext(), 8));
    scales = addVariable(weight, kNf4Scales, kNf4Block, scaleType);
  }

  void replace(ReadOp read) {
    PassBuilder builder(read);
    auto readOf = [&](VariableOp each) -> Value {
      return builder.create<ReadOp>(read.getLoc(), each.getType(),
                                    each.getSymName());
    };
    Value codeValues = readOf(codes), scaleValues = readOf(scales);
    for (auto [i, use] : llvm::enumerate(usesOf(read))) {
      Copy copy(use.operand->getOwner(), static_cast<int64_t>(i));
      Value value = copy.add<DequantizeOp>(
          RankedTensorType::get(blocked, elementOf(use.operand->get())),
          codeValues, scaleValues);
      value = inOwnShape(copy, value);
      if (isTransposed && !foldTranspose(use)) {
        auto order = llvm::to_vector(llvm::seq<int64_t>(shape.size()));
        std::rotate(order.begin(), order.end() - 1, order.end());
        value = copy.add<TransposeOp>(value, order);
      }
      use.operand->set(copy.through(use.views, value));
    }
  }

private:
  /// Returns a shape of the same elements whose rows are whole blocks. Blocks
  /// run on across the rows of a weight, so several of those may be one row.
  static SmallVector<int64_t> inWholeBlocks(ArrayRef<int64_t> shape) {
    SmallVector<int64_t> merged(shape);
    int64_t rows = kNf4Block / std::gcd(shape.back(), kNf4Block);
    if (merged.end()[-2] % rows != 0)
      return {
          llvm::divideCeilSigned(ShapedType::getNumElements(shape), kNf4Block) *
          kNf4Block};
    merged.end()[-2] /= rows;
    merged.back() *= rows;
    return merged;
  }

  Value inOwnShape(Copy &copy, Value value) const {
    int64_t count = ShapedType::getNumElements(shape);
    if (ShapedType::getNumElements(blocked) != count)
      value = copy.add<SliceOp>(value, ArrayRef<int64_t>{0}, ArrayRef(count),
                                ArrayRef<int64_t>{1});
    return blocked == shape
               ? value
               : copy.add<ReshapeOp>(tensorType(value).clone(shape), value);
  }

  /// Lets a matmul that reads the weight itself take its transpose instead.
  static bool foldTranspose(const Use &use) {
    auto matmul = dyn_cast<MatmulOp>(use.operand->getOwner());
    if (!matmul || !use.views.empty())
      return false;
    if (use.operand->getOperandNumber() == 0)
      matmul.setTransposeA(!matmul.getTransposeA());
    else
      matmul.setTransposeB(!matmul.getTransposeB());
    return true;
  }

  /// Each element of the new variable stands for `span` of the weight.
  VariableOp addVariable(VariableOp weight, StringRef encoding, int64_t span,
                         Type element) const {
    OpBuilder builder(weight);
    auto variable = cast<VariableOp>(builder.clone(*weight));
    SmallVector<int64_t> dims(blocked);
    dims.back() /= span;
    variable.setSymName((weight.getSymName() + "." + encoding).str());
    variable.setType(RankedTensorType::get(dims, element));
    variable->setAttr(kSourceAttr, weight.getSymNameAttr());
    variable->setAttr(kEncodingAttr, builder.getStringAttr(encoding));
    if (isTransposed)
      variable->setAttr(kEncodesTransposeAttr, builder.getUnitAttr());
    if (!variable->hasAttr(kSavedShapeAttr))
      variable->setAttr(
          kSavedShapeAttr,
          builder.getDenseI64ArrayAttr(weight.getTensorType().getShape()));
    if (auto dense = dyn_cast<DenseElementsAttr>(weight.getInitial()))
      variable.setInitialAttr(dense.reshape(initialTypeOf(variable)));
    return variable;
  }

  bool isTransposed;
  /// The weight's shape with its input features last, and that of the decoding.
  SmallVector<int64_t> shape, blocked;
  VariableOp codes, scales;
};

//===----------------------------------------------------------------------===//
// 4-bit integers
//===----------------------------------------------------------------------===//

/// A matrix [rows, columns] as ONNX files store it: two codes in each byte of
/// [rows, blocks, block / 2], and a scale and a zero point for each block.
/// Point-wise operations decode it, and fuse into one loop.
class PackedWeight {
public:
  PackedWeight(VariableOp weight, const SymbolTable &symbols)
      : type(weight.getTensorType()) {
    for (Attribute each : weight->getAttrOfType<ArrayAttr>(kPackedAsAttr)) {
      auto name = dyn_cast<FlatSymbolRefAttr>(each);
      parts.push_back(name ? symbols.lookup<VariableOp>(name.getValue())
                           : VariableOp());
    }
  }

  bool isWellFormed() {
    if (parts.size() < 2 || llvm::is_contained(parts, VariableOp()))
      return false;
    RankedTensorType codes = parts[0].getTensorType();
    if (codes.getRank() != 3 || !codes.getElementType().isInteger(8))
      return false;
    rows = codes.getDimSize(0);
    blocks = codes.getDimSize(1);
    Type byBlock = type.clone({rows, blocks});
    return rows > 0 && type.getNumElements() <= 2 * codes.getNumElements() &&
           parts[1].getType() == byBlock &&
           (parts.size() == 2 || parts[2].getType() == byBlock ||
            parts[2].getType() == codes.clone({rows, (blocks + 1) / 2}));
  }

  void replace(ReadOp read) {
    PassBuilder builder(read);
    Location loc = read.getLoc();
    auto stored = llvm::map_to_vector(parts, [&](VariableOp each) -> Value {
      return builder.create<ReadOp>(loc, each.getType(), each.getSymName());
    });
    Type byte = builder.getI8Type();
    shifts = builder.create<ConstantOp>(
        loc, DenseElementsAttr::get(RankedTensorType::get(2, byte),
                                    ArrayRef<int8_t>{0, 4}));
    lowBits = scalarConstant(builder, loc, byte, 15);
    Value middle = scalarConstant(builder, loc, type.getElementType(), 8);
    for (auto [i, use] : llvm::enumerate(usesOf(read))) {
      Copy copy(use.operand->getOwner(), static_cast<int64_t>(i));
      SmallVector<int64_t> byBlock = {rows, blocks, 1, 1};
      Value zero = stored.size() == 2
                       ? middle
                       : trimmed(copy, unpacked(copy, stored[2]), byBlock);
      Value scale = trimmed(copy, stored[1], byBlock);
      Value value = copy.add<SubOp>(unpacked(copy, stored[0]), zero);
      value = copy.add<MulOp>(value, scale);
      if (Type wanted = elementOf(use.operand->get());
          wanted != elementOf(value))
        value = copy.add<CastOp>(tensorType(value).clone(wanted), value);
      use.operand->set(
          copy.through(use.views, trimmed(copy, value, type.getShape())));
    }
  }

private:
  /// Returns the two codes of each byte as floats, in a further dimension.
  Value unpacked(Copy &copy, Value bytes) const {
    if (!elementOf(bytes).isInteger(8))
      return bytes;
    SmallVector<int64_t> shape(shapeOf(bytes));
    shape.push_back(1);
    Value codes = copy.add<ReshapeOp>(tensorType(bytes).clone(shape), bytes);
    codes = copy.add<AndOp>(copy.add<ShiftRightOp>(codes, shifts), lowBits);
    return copy.add<CastOp>(type.clone(shapeOf(codes)), codes);
  }

  /// Reshapes `value` without the padding at the end of its rows.
  Value trimmed(Copy &copy, Value value, ArrayRef<int64_t> shape) const {
    RankedTensorType own = tensorType(value);
    int64_t padded = own.getNumElements() / rows;
    if (int64_t width = ShapedType::getNumElements(shape) / rows;
        width < padded)
      value = copy.add<SliceOp>(
          copy.add<ReshapeOp>(own.clone({rows, padded}), value),
          ArrayRef<int64_t>{0, 0}, ArrayRef<int64_t>{rows, width},
          ArrayRef<int64_t>{1, 1});
    return copy.add<ReshapeOp>(own.clone(shape), value);
  }

  RankedTensorType type;
  SmallVector<VariableOp> parts;
  int64_t rows = 0, blocks = 0;
  Value shifts, lowBits;
};

//===----------------------------------------------------------------------===//
// The pass
//===----------------------------------------------------------------------===//

bool isFactor(const Use &use) {
  return isa<MatmulOp, RoutedMatmulOp>(use.operand->getOwner()) &&
         use.operand->getOperandNumber() < 2;
}

/// If training multiplies a weight in 16 bits, lets the other functions do so.
void multiplyAsInTraining(ArrayRef<ReadOp> reads) {
  Type half;
  SmallVector<Operation *> others;
  for (ReadOp read : reads)
    for (const Use &use : usesOf(read)) {
      if (!isFactor(use))
        continue;
      if (Type element = elementOf(use.operand->get()); !element.isF32())
        half = element;
      else if (read->getParentOfType<func::FuncOp>().getName() != "step")
        others.push_back(use.operand->getOwner());
    }
  for (Operation *matmul : others) {
    if (!half || !elementOf(matmul->getOperand(0)).isF32())
      continue;
    OpBuilder builder(matmul);
    for (OpOperand &factor : matmul->getOpOperands().take_front(2))
      factor.set(builder.create<CastOp>(matmul->getLoc(),
                                        tensorType(factor.get()).clone(half),
                                        factor.get()));
    if (auto plain = dyn_cast<MatmulOp>(matmul))
      plain.setWide(true);
  }
}

bool mayBeStored(VariableOp weight, Type storage, bool isNf4) {
  return weight.getRole() == Role::frozen ||
         (weight.getRole() == Role::parameter && storage.isBF16() && !isNf4);
}

/// Gives the f32 states of bf16 parameters that type too.
void halveStates(ModuleOp module) {
  SymbolTable symbols(module);
  auto typeOf = [&](StringRef name) {
    return symbols.lookup<VariableOp>(name).getTensorType().getElementType();
  };
  module.walk([&](Operation *op) {
    if (!isUpdate(op) || !typeOf(updatedVariable(op)).isBF16())
      return;
    for (StringRef state : updatedStates(op))
      if (typeOf(state).isF32())
        storeInHalves(symbols.lookup<VariableOp>(state), /*reads=*/{},
                      FloatType::getBF16(op->getContext()));
  });
}

struct CompressWeightsPass
    : partita::impl::CompressWeightsBase<CompressWeightsPass> {
  using CompressWeightsBase::CompressWeightsBase;

  void runOnOperation() override {
    ModuleOp module = getOperation();
    auto marked = llvm::to_vector(llvm::make_filter_range(
        module.getOps<VariableOp>(), [](VariableOp each) {
          return each->hasAttr(kStorageAttr) || each->hasAttr(kPackedAsAttr);
        }));
    if (marked.empty())
      return markAllAnalysesPreserved();
    if (failed(verifyFunctions(module)))
      return signalPassFailure();
    Parameters parameters(module);
    SmallVector<VariableOp> replaced;
    SymbolTable symbols(module);
    for (VariableOp weight : marked) {
      if (weight->hasAttr(kPackedAsAttr)) {
        PackedWeight packed(weight, symbols);
        if (weight.getRole() != Role::frozen || !packed.isWellFormed()) {
          weight.emitError() << kPackedAsAttr
                             << " must name the codes, scales and any zero "
                                "points of a frozen matrix";
          return signalPassFailure();
        }
        for (ReadOp read : parameters.readsOf(weight))
          packed.replace(read);
        replaced.push_back(weight);
        continue;
      }
      auto storage = dyn_cast<TypeAttr>(weight->removeAttr(kStorageAttr));
      auto axis =
          dyn_cast_or_null<IntegerAttr>(weight->removeAttr(kNf4AxisAttr));
      RankedTensorType type = weight.getTensorType();
      if (!storage ||
          !isa<Float32Type, BFloat16Type, Float16Type>(storage.getValue()) ||
          !mayBeStored(weight, storage.getValue(), bool(axis)) ||
          !type.getElementType().isF32() || (axis && type.getRank() < 2)) {
        weight.emitError() << kStorageAttr << " must be f32, bf16 or f16, on a "
                           << "frozen f32 weight, or bf16 on a trained one; "
                              "NF4 needs a matrix";
        return signalPassFailure();
      }
      SmallVector<ReadOp> reads = parameters.readsOf(weight);
      if (byteSize(type) > maxCopyBytes)
        multiplyAsInTraining(reads);
      if (!axis) {
        storeInHalves(weight, reads, cast<FloatType>(storage.getValue()));
        continue;
      }
      QuantizedWeight quantized(weight, axis.getInt() == 0, storage.getValue());
      for (ReadOp read : reads)
        quantized.replace(read);
      replaced.push_back(weight);
    }
    for (auto function : module.getOps<func::FuncOp>())
      eraseDeadOperations(function);
    for (VariableOp weight : replaced)
      weight.erase();
    halveStates(module);
  }
};

} // namespace
