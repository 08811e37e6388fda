//===- Importer.cpp - The import of one model ------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Drives the import: checks support of all operators at once, builds the nodes
// in order, makes variables of weights, and counts that no node was lost.
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/Import/Importer.h"

#include "dialects/NN/IR/AbsentValues.h"
#include "dialects/NN/IR/NNOps.h"
#include "dialects/NN/IR/UnusedNorms.h"
#include "dialects/NN/Import/Files/AbsentTensors.h"
#include "dialects/NN/Import/Fold.h"
#include "dialects/NN/Import/Operators/Builders.h"
#include "dialects/NN/Import/Operators/OperatorTable.h"
#include "dialects/NN/Import/Restoration/TorchMetadata.h"
#include "mlir/IR/Verifier.h"
#include "llvm/ADT/STLExtras.h"
#include "llvm/Support/Path.h"

using namespace llvm;
using namespace mlir;

namespace partita::nn::importer {

/// The first names of a list.
static std::string listNames(ArrayRef<std::string> names) {
  constexpr size_t kShown = 8;
  std::string shown;
  raw_string_ostream stream(shown);
  llvm::interleaveComma(names.take_front(kShown), stream);
  if (names.size() > kShown)
    stream << ", ...";
  return shown;
}

StringRef modelNameOf(StringRef path) { return sys::path::stem(path); }

Importer::Importer(const ModelFile &file, const Graph &graph,
                   const ImportOptions &options, Reporter &reporter,
                   ImportReport &report, Lessons &lessons)
    : file(file), graph(graph), options(options), reporter(reporter),
      lessons(lessons), builder(reporter.getContext()), report(report) {}

//===----------------------------------------------------------------------===//
// Values and variables
//===----------------------------------------------------------------------===//

std::shared_ptr<OnnxValue> Importer::lookup(StringRef name) {
  for (const Scope &scope : llvm::reverse(scopes))
    if (auto inner = scope.values.find(name); inner != scope.values.end())
      return inner->second;
  auto known = values.find(name);
  if (known != values.end())
    return known->second;
  const onnx::TensorProto *tensor = graph.getInitializer(name);
  if (!tensor)
    return nullptr;
  auto value = std::make_shared<OnnxValue>();
  value->name = name.str();
  value->origin = "an initializer";
  value->tensor = tensor;
  Expected<RankedTensorType> type = file.getType(*tensor);
  if (!type) {
    reporter.error("initializer " + quote(name) + ": " +
                   toString(type.takeError()));
    value = nullptr;
  } else {
    value->type = *type;
    // Rank-0 initializers are parts of formulas (an epsilon, a scale) that an
    // exporter happened to write as initializers.
    const ModuleTensor *known = file.restoration.find(name);
    value->trainable = isa<FloatType>(type->getElementType()) &&
                       (type->getRank() > 0 || options.trainConstants ||
                        (known && known->isParameter));
    // Such a buffer is not folded either, so that other values can be loaded.
    value->trainable |= known && known->isLoadable &&
                        !type->getElementType().isUnsignedInteger() &&
                        type->getNumElements() > 0;
    bool isWritten = file.restoration.isWritten(name);
    value->trainable |= isWritten;
    value->trainable &= type->getNumElements() > 0;
    if (!isWritten)
      lessons.roles.admit(*value);
  }
  values[name] = value;
  return value;
}

void Importer::define(StringRef name, std::shared_ptr<OnnxValue> value) {
  (scopes.empty() ? values : scopes.back().values)[name] = std::move(value);
}

const Constant *Importer::evaluate(OnnxValue &value) {
  if (!value.constant && !value.tensor && value.value)
    lessons.roles.noteNeeded(value.value);
  if (value.constant || !value.tensor || isAbsent(*value.tensor) ||
      file.restoration.isWritten(value.name))
    return value.constant.get();
  Expected<Constant> constant = file.getConstant(*value.tensor);
  if (!constant) {
    reporter.error("tensor " + quote(value.name) + ": " +
                   toString(constant.takeError()));
    return nullptr;
  }
  value.constant = std::make_shared<const Constant>(std::move(*constant));
  return value.constant.get();
}

Value Importer::readVariable(const OnnxValue &value, StringRef symbol,
                             Role role, Purpose purpose) {
  if (Value read = reads.lookup(symbol)) {
    if (role == Role::state)
      variables[variableIndex[symbol]].op.setRole(role);
    return read;
  }
  Attribute initial;
  if (value.tensor) {
    Expected<Attribute> data = file.getInitialValue(*value.tensor);
    if (!data) {
      reporter.error("tensor " + quote(value.name) + ": " +
                     toString(data.takeError()));
      return Value();
    }
    initial = *data;
  } else if (Error error =
                 checkedType(value.type.getShape(), value.type.getElementType())
                     .takeError()) {
    reporter.error("the weight " + quote(value.name) + " of shape " +
                   shapeText(value.type.getShape()) + " has " +
                   toString(std::move(error)));
    return Value();
  } else {
    initial = value.constant->toAttribute();
  }
  Value read = readVariable(symbol, value.type, initial, role, purpose);
  Location loc = NameLoc::get(builder.getStringAttr(value.name));
  read.setLoc(loc);
  variableOf(symbol)->setLoc(loc);
  restoreVariable(variableOf(symbol), value, file);
  return read;
}

Value Importer::readVariable(StringRef symbol, RankedTensorType type,
                             Attribute initial, Role role, Purpose purpose) {
  if (Value read = reads.lookup(symbol))
    return read;
  Location loc = NameLoc::get(builder.getStringAttr(symbol));
  OpBuilder::InsertionGuard guard(builder);
  builder.setInsertionPoint(function);
  auto variable = builder.create<VariableOp>(loc, symbol, role, type, initial);
  variableIndex[symbol] = variables.size();
  variables.push_back({variable, purpose});
  if (lastRead)
    builder.setInsertionPointAfter(lastRead);
  else
    builder.setInsertionPointToStart(&function.getBody().front());
  auto read = builder.create<ReadOp>(loc, type, symbol);
  lastRead = read;
  reads[symbol] = read;
  return read;
}

Value Importer::materialize(OnnxValue &value, Purpose purpose, Location loc) {
  if (value.kind == ValueKind::selection) {
    reporter.error("the shape of " + quote(value.name) + " from " +
                   value.origin +
                   " depends on the data, through NonZero; "
                   "choose an output before it with --output");
    return Value();
  }
  if (value.kind != ValueKind::tensor) {
    reporter.error(quote(value.name) + " from " + value.origin +
                   " is a sequence or an empty optional value, expected a "
                   "tensor");
    return Value();
  }
  if (value.type.getElementType().isUnsignedInteger()) {
    reporter.error("tensor " + quote(value.name) + " from " + value.origin +
                   " has unsigned elements where a value of the training "
                   "program is needed, expected signed ones; export the model "
                   "with a conversion before it");
    return Value();
  }
  if (value.value) {
    // The first reader that knows more than `other` decides.
    auto known = variableIndex.find(value.name);
    if (known != variableIndex.end() &&
        variables[known->second].purpose == Purpose::other)
      variables[known->second].purpose = purpose;
    return value.value;
  }
  if (!value.trainable && !(value.tensor && isAbsent(*value.tensor))) {
    if (value.constant && !value.constant->isSmall() &&
        (value.value = buildSequence(builder, loc, *value.constant)))
      return value.value;
    if (value.type.getNumElements() <= kConstantLimit ||
        (value.constant && value.constant->isSplat())) {
      const Constant *constant = evaluate(value);
      if (!constant)
        return Value();
      value.value = builder.create<ConstantOp>(loc, constant->toAttribute());
      return value.value;
    }
  }
  value.value =
      readVariable(value, value.name,
                   value.trainable ? Role::parameter : Role::constant, purpose);
  return value.value;
}

//===----------------------------------------------------------------------===//
// The phases of an import
//===----------------------------------------------------------------------===//

void Importer::importNode(const GraphNode &node) {
  NodeContext context(*this, node);
  for (StringRef input : node.reads) {
    // A node before this one failed and has said why.
    if (!lookup(input))
      return;
  }
  const Operator *op = findOperator(operatorName(*node.proto), node.opset);
  bool selects = worksOnSelection(context);
  if (!takesSequences(op->name) && !selects)
    for (unsigned i = 0, e = context.numInputs(); i < e; ++i)
      if (context.has(i) && failed(context.requireKind(i, ValueKind::tensor)))
        return;
  bool built = succeeded(selects ? buildOnSelection(context, op->build)
                                 : op->build(context)) &&
               !context.hasFailed();
  if (!built)
    return;
  if (!selects)
    restoreGradientStops(context);
  if (std::string name = context.unreadAttribute(); !name.empty()) {
    (void)context.error("unknown attribute " + quote(name));
    return;
  }
  for (unsigned i = 0, e = context.numOutputs(); i < e; ++i)
    if (context.wants(i) && !lookup(node.proto->output(i))) {
      (void)context.error("result " + quote(node.proto->output(i)) +
                          " is not available in a training program");
      return;
    }
  if (!isInSubgraph())
    ++(context.isRepresented() ? report.represented : report.folded);
}

void Importer::listFloat32Nodes() {
  SmallVector<StringRef> names;
  for (const GraphNode &node : graph.getNodes())
    if (metadataOf(*node.proto, "partita.autocast") == "off")
      names.push_back(node.name);
  if (!names.empty())
    (*module)->setAttr(kFloat32NodesAttr, builder.getStrArrayAttr(names));
}

void Importer::demoteUntrained() {
  // A parameter is trained only where floating-point values lead from it to an
  // output. One that leads to an unused norm is read by the step, so it stays
  // a parameter, which gets no gradient.
  SmallVector<Operation *> pending = {
      function.getBody().front().getTerminator()};
  for (BatchNormOp norm : function.getOps<BatchNormOp>())
    if (norm->hasAttr(kUnusedNormAttr))
      pending.push_back(norm);
  llvm::DenseSet<Operation *> reached;
  while (!pending.empty()) {
    Operation *op = pending.pop_back_val();
    for (Value operand : op->getOperands()) {
      Operation *definition = operand.getDefiningOp();
      if (definition && isa<FloatType>(tensorType(operand).getElementType()) &&
          reached.insert(definition).second)
        pending.push_back(definition);
    }
  }
  for (Variable &variable : variables) {
    if (variable.op.getRole() != Role::parameter)
      continue;
    StringRef name = variable.op.getSymName();
    if (reached.contains(reads.lookup(name).getDefiningOp()) ||
        lessons.roles.isOnTrial(name) || variable.op->hasAttr(kWrittenAttr))
      continue;
    variable.op.setRole(Role::buffer);
    reporter.finding("weight " + quote(name) +
                     " reaches no output by floating-point values and is not "
                     "trained");
  }
}

void Importer::reportExportLosses() {
  const Restoration &restored = file.restoration;
  report.isOfPackage = restored.isOfPackage;
  auto tell = [&](const std::string &text, std::vector<std::string> &list) {
    if (text.empty())
      return;
    if (options.strict)
      return reporter.error(text);
    list.push_back(text);
  };
  // The package writes a file with omissions only under strict=False.
  for (const std::string &omission : restored.omissions)
    tell(omission, report.findings);
  tell(restored.describe(restored.reshaped), report.findings);
  tell(restored.describe(restored.lost), report.objections);
  if (restored.hasMalformedWrites)
    tell("no tensor is written, because the metadata partita.writes is no JSON "
         "object of outputs and their initializers",
         report.objections);
}

void Importer::writeFindings() {
  for (const auto &[opType, nodes] : inferenceNodes) {
    std::string shown = listNames(nodes);
    if (opType == "BatchNormalization")
      reporter.finding(
          Twine(nodes.size()) +
          " BatchNormalization nodes were exported for inference: their "
          "running statistics stay frozen; --batch-norm=global trains with "
          "the statistics of the batch (" +
          shown + ")");
    else
      reporter.finding(Twine(nodes.size()) +
                       " Dropout nodes were exported for inference and drop "
                       "nothing; --dropout=training turns them on (" +
                       shown + ")");
  }
  // Early exporters wrote that momentum for every norm. In a file that records
  // roles, it is the module's own.
  if (!normsWithoutUpdate.empty() && !file.restoration.recordsRoles)
    report.objections.push_back(
        std::to_string(normsWithoutUpdate.size()) +
        " BatchNormalization nodes have a momentum of 1 (" +
        listNames(normsWithoutUpdate) +
        "), so the trained file would keep old running statistics, which "
        "training does not use; set that attribute to 0.9, or pass "
        "--batch-norm frozen");
  // Only the Python package knows what eval() changes.
  if (!randomNodes.empty() && !file.restoration.isOfPackage)
    reporter.finding(Twine(randomNodes.size()) +
                     " nodes draw random numbers in --eval and --predict, too; "
                     "partita_torch.export keeps draws such as stochastic "
                     "depth to training (" +
                     listNames(llvm::to_vector(randomNodes)) + ")");
  llvm::StringSet<> assumed;
  for (AssumeOp each : function.getOps<AssumeOp>())
    if (assumed.insert(each.getMessage()).second)
      reporter.finding("the model assumes " + each.getMessage() +
                       "; the program checks that for every batch");
  reportExportLosses();
  if (any_of(data.inputs, std::mem_fn(&DataInput::addsBatch)))
    reporter.finding(
        "the file computes one sample, and is mapped over a batch of " +
        Twine(options.batch));
  else if (data.tracedBatch != 0)
    reporter.finding("the file's fixed batch " + Twine(data.tracedBatch) +
                     " was replaced by " + Twine(options.batch));
  if (std::string absent = describeAbsentValues(*module); !absent.empty())
    reporter.finding(absent);
  if (!file.quantization.empty())
    reporter.finding(file.quantization);
  if (int64_t packed = count_if(variables, [](const Variable &each) {
        return each.op->hasAttr(kPackedAsAttr);
      }))
    reporter.finding(Twine(packed) +
                     " matrices stay in the 4 bits of the file and are frozen; "
                     "--lora all-linear=8 trains adapters for them");
  for (const auto &entry : values)
    if (entry.second)
      lessons.roles.noteFolded(*entry.second);
  lessons.roles.describe(report, reporter);
}

OwningOpRef<ModuleOp> Importer::run(StringRef name) {
  report.nodes = graph.getNodeCount();
  report.folded =
      graph.getNodeCount() - static_cast<int64_t>(graph.getNodes().size());
  bool supported = checkSupport(graph, reporter);
  data = resolveInputs(graph, options, reporter, lessons.targets.has_value());
  report.exampleSizes = data.exampleSizes;
  if (!supported || reporter.failed())
    return nullptr;

  module = ModuleOp::create(NameLoc::get(builder.getStringAttr(name)), name);
  const onnx::ModelProto &model = file.getModel();
  (*module)->setAttr(kModelAttr, builder.getStringAttr(name));
  for (const onnx::OperatorSetIdProto &import : model.opset_import())
    if (canonicalDomain(import.domain()).empty())
      (*module)->setAttr(kOpsetAttr,
                         builder.getI64IntegerAttr(import.version()));
  if (!model.producer_name().empty()) {
    std::string producer = model.producer_name();
    if (!model.producer_version().empty())
      producer += " " + model.producer_version();
    (*module)->setAttr(kProducerAttr, builder.getStringAttr(producer));
  }
  if (StringRef images = metadataOf(model, "partita.image_options");
      !images.empty())
    (*module)->setAttr(kImageOptionsAttr, builder.getStringAttr(images));
  createFunction();
  for (const GraphNode &node : graph.getNodes()) {
    int64_t errors = reporter.count();
    importNode(node);
    if (reporter.count() > errors)
      report.refusedResults.insert(node.proto->output().begin(),
                                   node.proto->output().end());
  }
  if (reporter.failed()) {
    blameShapes();
    lessons.mustRepeat = lessons.roles.foldNeeded();
    return nullptr;
  }
  if (data.tracedBatch > 1 && !lessons.targets) {
    learnTargets();
    return nullptr;
  }
  finishFunction();
  if (reporter.failed())
    return nullptr;
  report.rewrittenLayers = rewrittenLayers;
  checkBatchHoldsSamples();
  listFloat32Nodes();
  demoteUntrained();
  lessons.mustRepeat = lessons.roles.decide(function.front(), variables);
  if (lessons.mustRepeat)
    return nullptr;
  for (Variable &variable : variables)
    if (variable.op.getRole() == Role::parameter)
      report.parameters.push_back(variable.op.getSymName().str());
  applyInitRules(variables, options, reporter);
  completeState();
  recordSettings();
  writeFindings();
  if (reporter.failed())
    return nullptr;
  if (report.represented + report.folded != report.nodes) {
    reporter.error(Twine(report.nodes) + " nodes, but " +
                   Twine(report.represented) + " are represented and " +
                   Twine(report.folded) + " folded");
    return nullptr;
  }
  // What the builders let through, the verifiers of nn refuse with the node's
  // location.
  if (failed(verify(*module)))
    return nullptr;
  return std::move(module);
}

} // namespace partita::nn::importer
