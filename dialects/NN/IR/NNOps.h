//===- NNOps.h - The operations of the layer graph dialect -----*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The operations of the dialect `nn` and the shape rules their builders and
// verifiers share.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DIALECTS_NN_IR_NNOPS_H
#define PARTITA_DIALECTS_NN_IR_NNOPS_H

#include "dialects/NN/IR/NNDialect.h"
#include "mlir/Bytecode/BytecodeOpInterface.h"
#include "mlir/IR/BuiltinOps.h"
#include "mlir/IR/OpImplementation.h"
#include "mlir/IR/SymbolTable.h"
#include "mlir/Interfaces/FunctionInterfaces.h"
#include "mlir/Interfaces/InferTypeOpInterface.h"
#include "mlir/Interfaces/SideEffectInterfaces.h"
#include <optional>

namespace partita::nn {

template <typename OpT> using PropertiesOf = typename OpT::Properties;

/// Infers result types for `OpT` from its properties and its attributes: the
/// parser has put an attribute into the one or the other, depending on where it
/// stands in the text. Fails after a diagnostic when an operand has no ranked
/// tensor type, because no operand has been verified yet.
template <typename OpT>
llvm::LogicalResult inferWithProperties(
    mlir::MLIRContext *context, std::optional<mlir::Location> location,
    mlir::ValueRange operands, mlir::DictionaryAttr attributes,
    mlir::OpaqueProperties properties, mlir::RegionRange regions,
    llvm::SmallVectorImpl<mlir::Type> &types) {
  auto report = [&] {
    return mlir::emitError(location.value_or(mlir::UnknownLoc::get(context)));
  };
  for (mlir::Type type : operands.getTypes())
    if (!llvm::isa<mlir::RankedTensorType>(type))
      return report() << "'" << OpT::getOperationName()
                      << "' needs tensors of known shape, found " << type;
  if constexpr (!llvm::is_detected<PropertiesOf, OpT>::value) {
    typename OpT::Adaptor adaptor(operands, attributes, {}, regions);
    return OpT::inferReturnTypes(context, location, adaptor, types);
  } else {
    typename OpT::Properties converted;
    if (properties)
      converted = *properties.as<typename OpT::Properties *>();
    if (attributes &&
        mlir::failed(OpT::setPropertiesFromAttr(converted, attributes, report)))
      return mlir::failure();
    OpT::populateDefaultProperties(
        mlir::OperationName(OpT::getOperationName(), context), converted);
    typename OpT::Adaptor adaptor(operands, attributes, converted, regions);
    return OpT::inferReturnTypes(context, location, adaptor, types);
  }
}

} // namespace partita::nn

namespace partita::nn {
/// The notes that a step leaves for the host. No operation reads them.
struct Faults : mlir::SideEffects::Resource::Base<Faults> {
  llvm::StringRef getName() final { return "Faults"; }
};
} // namespace partita::nn

#define GET_OP_CLASSES
#include "dialects/NN/IR/NNOps.h.inc"

namespace partita::nn {

/// The static tensor type of `value`; every nn value has one.
inline mlir::RankedTensorType tensorType(mlir::Value value) {
  return llvm::cast<mlir::RankedTensorType>(value.getType());
}

/// Shape of `value`.
inline llvm::ArrayRef<int64_t> shapeOf(mlir::Value value) {
  return tensorType(value).getShape();
}

/// Numpy broadcast of two shapes, or nullopt when they do not fit.
std::optional<llvm::SmallVector<int64_t>>
broadcastShapes(llvm::ArrayRef<int64_t> a, llvm::ArrayRef<int64_t> b);

/// Output size of a window over `size` elements (ONNX operator Conv):
/// floor((size + padBegin + padEnd - dilation * (kernel - 1) - 1) / stride)
/// + 1, or ceil in place of floor; not positive when the kernel does not fit.
/// In ceil mode a last window that would begin in the end padding is dropped.
int64_t windowOutputSize(int64_t size, int64_t kernel, int64_t stride,
                         int64_t dilation, int64_t padBegin, int64_t padEnd,
                         bool ceilMode);

/// What decides the shape of a convolution's result: shapes of the input and
/// the filter, and the attributes of nn.conv.
struct ConvShapes {
  llvm::ArrayRef<int64_t> x, w, strides, dilations, pads;
  int64_t groups = 1;
};

/// The shape of a convolution's result. Fails after a diagnostic where the rest
/// does not fit together.
llvm::LogicalResult inferConvShape(std::optional<mlir::Location> loc,
                                   const ConvShapes &conv,
                                   llvm::SmallVectorImpl<int64_t> &y);

/// The [n, c, spatial...] that an image of `shape` stands for.
llvm::SmallVector<int64_t> channelsFirst(llvm::ArrayRef<int64_t> shape,
                                         bool isChannelsLast);

/// The same for an operand or result of `op`, by its `channels_last`.
mlir::RankedTensorType imageType(mlir::Operation *op, mlir::Value image);

/// Whether `op` has a form that only the passes of the schedule phase make and
/// understand: it has no gradient and cannot be sharded.
bool isScheduledForm(mlir::Operation *op);

/// Bytes of a tensor's data; a boolean takes one byte.
int64_t byteSize(mlir::RankedTensorType type);

/// The shape of `shape` without the dimensions `axes`.
llvm::SmallVector<int64_t> withoutAxes(llvm::ArrayRef<int64_t> shape,
                                       llvm::ArrayRef<int64_t> axes);

/// A rank-0 constant of `elementType` with the given value, for use as a
/// broadcast operand.
mlir::Value scalarConstant(mlir::OpBuilder &builder, mlir::Location loc,
                           mlir::Type elementType, double value);

/// Sum `grad` down to `shape`: the adjoint of broadcasting `shape` to the
/// shape of `grad`.
mlir::Value sumToShape(mlir::OpBuilder &builder, mlir::Location loc,
                       mlir::Value grad, llvm::ArrayRef<int64_t> shape);

/// Checks that every function of `module` is one straight line of operations on
/// tensors of known shape, which passes then rely on. Reports the first
/// function or operation that is not.
llvm::LogicalResult verifyFunctions(mlir::ModuleOp module);

/// Returns an attribute of a function's argument, or null.
template <typename AttrT>
AttrT attrOf(mlir::BlockArgument argument, llvm::StringRef name) {
  return llvm::cast<mlir::FunctionOpInterface>(
             argument.getOwner()->getParentOp())
      .getArgAttrOfType<AttrT>(argument.getArgNumber(), name);
}

/// Returns the name of a function's argument, by default one with its number.
std::string nameOfInput(mlir::BlockArgument input);

/// Returns the dimension of a function's argument that has the samples.
std::optional<int> batchDimOf(mlir::BlockArgument input);

/// The size of the arguments' batch dimension, if one of them has it.
std::optional<int64_t> batchOf(mlir::FunctionOpInterface function);

/// Erases the operations inside `root` that nothing needs.
void eraseDeadOperations(mlir::Operation *root);

/// Random initial values that depend on the seed and a variable's name alone.
RandomAttr randomValues(mlir::MLIRContext *context, llvm::StringRef rule,
                        double scale, int64_t seed, llvm::StringRef name);

/// Whether `op` is an optimizer update, of which there is one per parameter.
bool isUpdate(mlir::Operation *op);

/// Builds the update of `variable`, in a short form if the optimizer has one.
/// `unscale` may be null.
mlir::Operation *buildUpdate(mlir::OpBuilder &builder, mlir::Location loc,
                             llvm::StringRef optimizer,
                             mlir::DictionaryAttr hyperparameters,
                             mlir::FlatSymbolRefAttr variable,
                             llvm::ArrayRef<mlir::Attribute> states,
                             mlir::Value grad, mlir::FlatSymbolRefAttr unscale);

/// The kernel that an update launches, such as "nn.sgd".
mlir::StringAttr updateKernel(mlir::Operation *update);

/// What the optimizer calls the states of an update, such as "exp_avg".
llvm::SmallVector<llvm::StringRef> updateStateNames(mlir::Operation *update);

/// The parameter that an update changes.
llvm::StringRef updatedVariable(mlir::Operation *update);

/// The state variables of an update, in the order of its attributes.
llvm::SmallVector<llvm::StringRef> updatedStates(mlir::Operation *update);

/// True if a variable of this role is neither trained nor ever written.
inline bool isConstant(Role role) {
  return role == Role::constant || role == Role::buffer;
}

/// Returns the samples of a step, on all ranks together.
inline std::optional<int64_t> globalBatchOf(mlir::Operation *module) {
  auto batch = module->getAttrOfType<mlir::IntegerAttr>(kBatchAttr);
  return batch ? std::optional(batch.getInt()) : std::nullopt;
}

/// Records a choice that changes what is trained, under the name of its flag.
void addSetting(mlir::ModuleOp module, llvm::StringRef name,
                llvm::StringRef value);

/// The rewrites that are only a part of the importer or of a pass. A plan that
/// does not list them fits the graph without them.
inline constexpr llvm::StringLiteral kRecurrentRewrite = "recurrent-layers";
inline constexpr llvm::StringLiteral kGroupNormRewrite = "group-norms";
/// The importer's resizes belong to the pass of this name.
inline constexpr llvm::StringLiteral kRemapRewrite = "partita-remap-indices";

/// A plan that lists this also gets the rewrites that are on by default, so
/// that it fits an export that needs others.
inline constexpr llvm::StringLiteral kDefaultRewrites = "defaults";

/// Names the results of `op` for the printer, after its layer and its pass.
/// `groups` has the results with the names that the operation gives them.
void nameResults(
    mlir::Operation *op, mlir::OpAsmSetValueNameFn setName,
    llvm::ArrayRef<std::pair<mlir::ValueRange, llvm::StringRef>> groups);

/// Adds `name` to the rewrites of `module`, unless they have it.
void noteRewrite(mlir::ModuleOp module, llvm::StringRef name);

/// The symbol of `variable`, followed by its `nn.onnx_names`.
llvm::SmallVector<llvm::StringRef> namesOf(VariableOp variable);

/// The number that all elements of a floating-point nn.constant are, if
/// `value` is one.
std::optional<double> splatValue(mlir::Value value);

/// The variable by which an update multiplies gradients of a scaled loss; empty
/// where the loss is not scaled.
llvm::StringRef unscaleOf(mlir::Operation *update);

/// The attributes of an update apart from the variables it names: updates of
/// one kind that agree in them do the same arithmetic.
mlir::DictionaryAttr updateParameters(mlir::Operation *update);

/// Build the scalar constant `value` of a float or integer type with `arith`.
mlir::Value scalarLiteral(mlir::OpBuilder &builder, mlir::Location loc,
                          mlir::Type type, double value);

} // namespace partita::nn

#endif // PARTITA_DIALECTS_NN_IR_NNOPS_H
