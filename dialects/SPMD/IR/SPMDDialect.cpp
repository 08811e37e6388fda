//===- SPMDDialect.cpp - One rank's program -------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Registration, custom syntax, builders and accessors.
//
//===----------------------------------------------------------------------===//

#include "dialects/SPMD/IR/SPMDDialect.h"
#include "dialects/Dist/IR/Pipeline.h"
#include "dialects/SPMD/IR/Offload.h"
#include "mlir/IR/BuiltinOps.h"
#include "mlir/IR/DialectImplementation.h"
#include "llvm/ADT/TypeSwitch.h"

using namespace mlir;
using namespace partita::spmd;

/// MLIR generates no parser for an optional enum parameter.
template <> struct mlir::FieldParser<std::optional<Collective>> {
  static FailureOr<std::optional<Collective>> parse(AsmParser &parser) {
    FailureOr<Collective> kind = FieldParser<Collective>::parse(parser);
    if (failed(kind))
      return failure();
    return std::optional(*kind);
  }
};

static ParseResult parseCollective(OpAsmParser &parser, CollectiveAttr &kind) {
  SMLoc where = parser.getCurrentLocation();
  std::string name, names;
  if (parser.parseKeywordOrString(&name))
    return failure();
  if (std::optional<Collective> value = symbolizeCollective(name)) {
    kind = CollectiveAttr::get(parser.getContext(), *value);
    return success();
  }
  for (uint32_t i = 0; i <= getMaxEnumValForCollective(); ++i)
    names += (i ? ", " : "") + stringifyEnum(Collective(i)).str();
  return parser.emitError(where)
         << "kind must be " << names << "; found '" << name << "'";
}

static void printCollective(OpAsmPrinter &printer, Operation *,
                            CollectiveAttr kind) {
  printer << stringifyEnum(kind.getValue());
}

/// message (`,` message)*, with message ::= direction channel `batch` number
static ParseResult parseMessages(OpAsmParser &parser, ArrayAttr &messages) {
  SmallVector<Attribute> list;
  ParseResult parsed = parser.parseCommaSeparatedList([&]() -> ParseResult {
    int64_t channel = 0, batch = 0;
    FailureOr<Direction> direction = FieldParser<Direction>::parse(parser);
    if (failed(direction) || parser.parseInteger(channel) ||
        parser.parseKeyword("batch") || parser.parseInteger(batch))
      return failure();
    list.push_back(
        MessageAttr::get(parser.getContext(), *direction, channel, batch));
    return success();
  });
  messages = parser.getBuilder().getArrayAttr(list);
  return parsed;
}

static void printMessages(OpAsmPrinter &printer, Operation *,
                          ArrayAttr messages) {
  llvm::interleaveComma(
      messages.getAsRange<MessageAttr>(), printer, [&](MessageAttr message) {
        printer << stringifyEnum(message.getDirection()) << ' '
                << message.getChannel() << " batch " << message.getBatch();
      });
}

/// `host`? offset
static ParseResult parseAddress(OpAsmParser &parser, IntegerAttr &address) {
  bool isHost = succeeded(parser.parseOptionalKeyword("host"));
  SMLoc where = parser.getCurrentLocation();
  int64_t offset = 0;
  if (parser.parseInteger(offset))
    return failure();
  if (isHost && (offset < 0 || offset >= kHostArena))
    return parser.emitError(where, "an offset must lie in [0, 2^48)");
  address = parser.getBuilder().getI64IntegerAttr(isHost ? kHostArena + offset
                                                         : offset);
  return success();
}

static void printAddress(OpAsmPrinter &printer, Operation *,
                         IntegerAttr address) {
  if (address.getInt() >= kHostArena)
    printer << "host " << address.getInt() - kHostArena;
  else
    printer << address.getInt();
}

/// An optional attribute would swallow the location that may follow.
static ParseResult parseOptionalChannel(OpAsmParser &parser,
                                        IntegerAttr &channel) {
  int64_t number = 0;
  OptionalParseResult parsed = parser.parseOptionalInteger(number);
  if (!parsed.has_value())
    return success();
  channel = parser.getBuilder().getI64IntegerAttr(number);
  return *parsed;
}

static void printOptionalChannel(OpAsmPrinter &printer, Operation *,
                                 IntegerAttr channel) {
  if (channel)
    printer << ' ' << channel.getInt();
}

/// The check that `attr-dict` makes.
template <typename OpT>
static ParseResult checkParsed(OpAsmParser &parser, NamedAttrList &attributes) {
  return OperationName(OpT::getOperationName(), parser.getContext())
      .verifyInherentAttrs(
          attributes, [&] { return parser.emitError(parser.getNameLoc()); });
}

static ParseResult parseCommunicateAttributes(OpAsmParser &parser,
                                              NamedAttrList &attributes) {
  return failure(parser.parseOptionalAttrDict(attributes) ||
                 checkParsed<CommunicateOp>(parser, attributes));
}

static void printCommunicateAttributes(OpAsmPrinter &printer, Operation *,
                                       DictionaryAttr attributes) {
  printer.printOptionalAttrDict(
      attributes.getValue(),
      {"kind", "reduction", "stream", "axes", "label", "purpose"});
}

/// params? (`attributes` attr-dict)?
static ParseResult parseLaunchAttributes(OpAsmParser &parser, StringAttr kernel,
                                         NamedAttrList &attributes) {
  Attribute params;
  OptionalParseResult parsed = parser.parseOptionalAttribute(params);
  if ((parsed.has_value() && failed(*parsed)) ||
      parser.parseOptionalAttrDictWithKeyword(attributes))
    return failure();
  attributes.set("kernel", kernel);
  if (params)
    attributes.set("params", params);
  return checkParsed<LaunchOp>(parser, attributes);
}

static void printLaunchAttributes(OpAsmPrinter &printer, LaunchOp op,
                                  StringAttr, DictionaryAttr attributes) {
  if (op.getParams())
    printer << ' ' << op.getParamsAttr();
  printer.printOptionalAttrDictWithKeyword(
      attributes.getValue(),
      {"kernel", "stream", "params", "operandSegmentSizes"});
}

#include "dialects/SPMD/IR/SPMDDialect.cpp.inc"
#include "dialects/SPMD/IR/SPMDEnums.cpp.inc"
#include "dialects/SPMD/IR/SPMDInterfaces.cpp.inc"

#define GET_ATTRDEF_CLASSES
#include "dialects/SPMD/IR/SPMDAttrs.cpp.inc"

#define GET_OP_CLASSES
#include "dialects/SPMD/IR/SPMDOps.cpp.inc"

void SPMDDialect::initialize() {
  addAttributes<
#define GET_ATTRDEF_LIST
#include "dialects/SPMD/IR/SPMDAttrs.cpp.inc"
      >();
  addOperations<
#define GET_OP_LIST
#include "dialects/SPMD/IR/SPMDOps.cpp.inc"
      >();
}

void BufferOp::build(OpBuilder &builder, OperationState &state, Type type,
                     Purpose purpose, StringRef name, int64_t offset) {
  state.addTypes(type);
  auto &properties = state.getOrAddProperties<Properties>();
  properties.purpose = builder.getAttr<PurposeAttr>(purpose);
  properties.name = builder.getStringAttr(name);
  properties.offset = builder.getI64IntegerAttr(offset);
}

void LaunchOp::build(OpBuilder &builder, OperationState &state,
                     StringRef kernel, Stream stream, ValueRange inputs,
                     ValueRange outputs) {
  state.addOperands(inputs);
  state.addOperands(outputs);
  state.addRegion();
  auto &properties = state.getOrAddProperties<Properties>();
  properties.operandSegmentSizes = {int32_t(inputs.size()),
                                    int32_t(outputs.size())};
  properties.kernel = builder.getStringAttr(kernel);
  properties.stream = builder.getAttr<StreamAttr>(stream);
}

void CommunicateOp::build(OpBuilder &builder, OperationState &state,
                          Collective kind, Reduction reduction, Value buffer,
                          Stream stream, ArrayAttr axes, const Twine &label) {
  state.addOperands(buffer);
  auto &properties = state.getOrAddProperties<Properties>();
  properties.kind = builder.getAttr<CollectiveAttr>(kind);
  properties.reduction = builder.getAttr<ReductionAttr>(reduction);
  properties.stream = builder.getAttr<StreamAttr>(stream);
  properties.axes = axes;
  properties.label = builder.getStringAttr(label);
}

SmallVector<func::FuncOp> ClassOp::getFunctions() {
  auto symbol = FlatSymbolRefAttr::get(getSymNameAttr());
  SmallVector<func::FuncOp> functions;
  for (auto function : (*this)->getBlock()->getOps<func::FuncOp>())
    if (function->getAttr(kClassAttr) == symbol)
      functions.push_back(function);
  return functions;
}

func::FuncOp ClassOp::getFunction(Phase phase) {
  for (func::FuncOp function : getFunctions())
    if (phaseOf(function) == phase)
      return function;
  return {};
}

ScheduleOp ClassOp::getSchedule() {
  for (auto schedule : (*this)->getBlock()->getOps<ScheduleOp>())
    if (schedule.getRankClass() == getSymName())
      return schedule;
  return {};
}

int64_t ClassOp::getPipeRank() {
  return getRanks().empty() ? 0 : dist::pipeRankOf(*this, getRanks().front());
}

ClassOp partita::spmd::classOf(func::FuncOp function) {
  auto symbol = function->getAttrOfType<FlatSymbolRefAttr>(kClassAttr);
  return symbol
             ? SymbolTable::lookupNearestSymbolFrom<ClassOp>(function, symbol)
             : ClassOp();
}

std::optional<Phase> partita::spmd::phaseOf(func::FuncOp function) {
  auto phase = function->getAttrOfType<PhaseAttr>(kPhaseAttr);
  return phase ? std::optional(phase.getValue()) : std::nullopt;
}

void partita::spmd::setPhase(func::FuncOp function, Phase phase) {
  function->setAttr(kPhaseAttr, PhaseAttr::get(function.getContext(), phase));
}

int64_t partita::spmd::bufferBytes(Value buffer) {
  auto type = cast<MemRefType>(buffer.getType());
  return type.getNumElements() * ((type.getElementTypeBitWidth() + 7) / 8);
}
