//===- StaticElements.cpp - The elements of constant tensors --------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Simplify/StaticElements.h"
#include "mlir/Dialect/Utils/IndexingUtils.h"
#include "llvm/ADT/TypeSwitch.h"
#include "llvm/Support/Endian.h"
#include "llvm/Support/FileSystem.h"
#include "llvm/Support/MemoryBuffer.h"
#include <cmath>

using namespace mlir;
using namespace partita::nn;

namespace partita::simplify {

static ElementReader readerOf(DenseElementsAttr dense) {
  if (isa<FloatType>(dense.getElementType()))
    return [dense](int64_t i) {
      return dense.getValues<APFloat>()[i].convertToDouble();
    };
  return [dense](int64_t i) {
    APInt x = dense.getValues<APInt>()[i];
    return x.getBitWidth() == 1 ? double(!x.isZero())
                                : double(x.getSExtValue());
  };
}

/// Null for a file that cannot be read, which the code generator reports.
static ElementReader readerOf(FileAttr file, Type type) {
  namespace endian = llvm::support::endian;
  uint64_t size = 0;
  if (file.getElement() || file.getTransposed() ||
      llvm::sys::fs::file_size(file.getPath(), size) ||
      uint64_t(file.getOffset()) + uint64_t(file.getLength()) > size)
    return nullptr;
  auto slice = llvm::MemoryBuffer::getFileSlice(
      file.getPath(), file.getLength(), file.getOffset());
  if (!slice || !(type.isF32() || type.isInteger(1) || type.isInteger(32) ||
                  type.isInteger(64)))
    return nullptr;
  std::shared_ptr<llvm::MemoryBuffer> bytes = std::move(*slice);
  return [bytes, width = type.getIntOrFloatBitWidth(),
          isFloat = type.isF32()](int64_t i) -> double {
    const char *data = bytes->getBufferStart();
    if (isFloat)
      return llvm::bit_cast<float>(endian::read32le(data + 4 * i));
    if (width == 32)
      return int32_t(endian::read32le(data + 4 * i));
    return width == 1 ? data[i] != 0
                      : double(int64_t(endian::read64le(data + 8 * i)));
  };
}

bool holds(Predicate predicate, double a, double b) {
  switch (predicate) {
  case Predicate::eq:
    return a == b;
  case Predicate::ne:
    return a != b;
  case Predicate::lt:
    return a < b;
  case Predicate::le:
    return a <= b;
  case Predicate::gt:
    return a > b;
  case Predicate::ge:
    return a >= b;
  }
  llvm_unreachable("unknown predicate");
}

std::optional<double> evaluate(Operation *op, ArrayRef<double> x) {
  Type type = tensorType(op->getResult(0)).getElementType();
  bool isBoolean = type.isInteger(1);
  auto when = [](bool known, double value) {
    return known ? std::optional(value) : std::nullopt;
  };
  return TypeSwitch<Operation *, std::optional<double>>(op)
      .Case([&](AddOp) { return x[0] + x[1]; })
      .Case([&](SubOp) { return x[0] - x[1]; })
      .Case([&](MulOp) { return x[0] * x[1]; })
      .Case([&](NegOp) { return -x[0]; })
      .Case([&](AbsOp) { return std::abs(x[0]); })
      .Case([&](NotOp) { return when(isBoolean, x[0] == 0); })
      .Case([&](SelectOp) { return x[0] != 0 ? x[1] : x[2]; })
      .Case([&](CompareOp compare) {
        return double(holds(compare.getPredicate(), x[0], x[1]));
      })
      .Case([&](CastOp) {
        double limit = type.getIntOrFloatBitWidth() < 32 ? 127 : 1 << 24;
        bool isSmallInteger =
            x[0] == std::trunc(x[0]) && std::abs(x[0]) <= limit;
        return isBoolean ? double(x[0] != 0)
                         : when(type.isF32() || isSmallInteger, x[0]);
      })
      .Default([](Operation *) { return std::nullopt; });
}

static ElementReader readerOf(Attribute data, Type type) {
  if (auto dense = dyn_cast<DenseElementsAttr>(data))
    return readerOf(dense);
  auto file = dyn_cast<FileAttr>(data);
  return file ? readerOf(file, type) : nullptr;
}

/// Element `at` of the result of `op`, which has the elements `made` so far.
static std::optional<double> computeElement(Operation *op,
                                            ArrayRef<ElementReader> operands,
                                            SmallVector<int64_t> at,
                                            ArrayRef<double> made) {
  // With numpy's broadcasting.
  auto read = [&](size_t i) {
    ArrayRef<int64_t> shape = shapeOf(op->getOperand(i));
    int64_t index = 0;
    for (auto [size, place] :
         llvm::zip(shape, ArrayRef(at).take_back(shape.size())))
      index = index * size + (size == 1 ? 0 : place);
    return operands[i](index);
  };
  return TypeSwitch<Operation *, std::optional<double>>(op)
      .Case([&](BroadcastOp) { return read(0); })
      .Case([&](SliceOp slice) {
        for (auto [place, start, step] :
             llvm::zip(at, slice.getStarts(), slice.getSteps()))
          place = start + place * step;
        return read(0);
      })
      .Case([&](ConcatOp concat) {
        size_t i = 0, axis = concat.getAxis();
        for (; at[axis] >= shapeOf(op->getOperand(i))[axis]; ++i)
          at[axis] -= shapeOf(op->getOperand(i))[axis];
        return read(i);
      })
      .Case([&](CumSumOp sum) -> std::optional<double> {
        if (sum.getReverse() || sum.getAxis() + 1 != at.size())
          return std::nullopt;
        return read(0) + (at.back() > 0 ? made.back() : 0);
      })
      .Default([&](Operation *) {
        return evaluate(op,
                        llvm::map_to_vector(llvm::seq(operands.size()), read));
      });
}

static ElementReader elementsOf(Value value, const SymbolTable &symbols,
                                int &budget) {
  /// Positions of a batch, not its scores.
  constexpr int64_t kMostComputed = 1 << 20;
  Operation *op = value.getDefiningOp();
  RankedTensorType type = tensorType(value);
  if (auto constant = dyn_cast_or_null<ConstantOp>(op))
    return readerOf(constant.getValue(), type.getElementType());
  if (auto read = dyn_cast_or_null<ReadOp>(op)) {
    auto variable = symbols.lookup<VariableOp>(read.getVariable());
    return variable && isConstant(variable.getRole())
               ? readerOf(variable.getInitial(), type.getElementType())
               : nullptr;
  }
  if (isa_and_nonnull<IotaOp>(op))
    return [](int64_t i) { return double(i); };
  if (!op || --budget < 0)
    return nullptr;
  bool widens = isa<CastOp>(op) && type.getElementType().isInteger(64) &&
                tensorType(op->getOperand(0)).getElementType().isInteger(32);
  if (isa<ReshapeOp>(op) || widens)
    return elementsOf(op->getOperand(0), symbols, budget);
  if (type.getNumElements() > kMostComputed)
    return nullptr;
  SmallVector<ElementReader> operands;
  for (Value operand : op->getOperands())
    if (!operands.emplace_back(elementsOf(operand, symbols, budget)))
      return nullptr;
  auto made = std::make_shared<std::vector<double>>();
  SmallVector<int64_t> strides = computeStrides(type.getShape());
  for (int64_t i = 0; i < type.getNumElements(); ++i) {
    std::optional<double> element =
        computeElement(op, operands, delinearize(i, strides), *made);
    if (!element)
      return nullptr;
    made->push_back(*element);
  }
  return [made](int64_t i) { return (*made)[i]; };
}

ElementReader elementsOf(Value value, const SymbolTable &symbols) {
  int operations = 64;
  return elementsOf(value, symbols, operations);
}

SmallVector<VariableOp> buffersOf(Value value, const SymbolTable &symbols) {
  SmallVector<VariableOp> buffers;
  llvm::SetVector<Value> values;
  values.insert(value);
  for (size_t i = 0; i < values.size(); ++i) {
    Operation *op = values[i].getDefiningOp();
    if (auto read = dyn_cast_or_null<ReadOp>(op)) {
      auto variable = symbols.lookup<VariableOp>(read.getVariable());
      if (variable && variable.getRole() == Role::buffer)
        buffers.push_back(variable);
    } else if (op) {
      values.insert(op->operand_begin(), op->operand_end());
    }
  }
  return buffers;
}

} // namespace partita::simplify
