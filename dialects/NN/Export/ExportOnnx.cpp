//===- ExportOnnx.cpp - Trained weights back into an ONNX file -*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Changes the model's message: values, nodes of training, weights that were
// nodes; then streams it out.
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/Export/ExportOnnx.h"

#include "dialects/NN/Export/MergeAdapters.h"
#include "dialects/NN/Export/ModelWriter.h"
#include "dialects/NN/Export/OpenAxes.h"
#include "dialects/NN/Export/StateDict.h"
#include "dialects/NN/Export/TrainedImages.h"
#include "dialects/NN/Export/TrainedModel.h"
#include "dialects/NN/Export/UntieHead.h"
#include "dialects/NN/Export/WidenGraph.h"
#include "dialects/NN/IR/NNOps.h"
#include "dialects/NN/IR/TensorBytes.h"
#include "dialects/NN/Import/Files/AbsentTensors.h"
#include "dialects/NN/Import/Files/ClassMetadata.h"
#include "dialects/NN/Import/Files/HubSource.h"
#include "dialects/NN/Import/Files/StoredTensors.h"
#include "dialects/NN/Import/Graph.h"
#include "runtime/io/TrainingNotes.h"
#include "llvm/ADT/STLExtras.h"
#include "llvm/ADT/StringSet.h"

using namespace llvm;
using namespace onnx;

namespace partita::nn {
namespace importer {
namespace {

void clearData(TensorProto &tensor) {
  tensor.clear_raw_data();
  tensor.clear_float_data();
  tensor.clear_double_data();
  tensor.clear_int32_data();
  tensor.clear_int64_data();
  tensor.clear_uint64_data();
  tensor.clear_segment();
  tensor.clear_external_data();
  tensor.clear_data_location();
}

class Exporter {
public:
  Exporter(const ModelFile &file, const TrainedModel &source, TrainedType type,
           Reporter &reporter, ExportReport &report)
      : file(file), weights(*source.weights), adapters(source.adapters),
        type(type), reporter(reporter), report(report), model(file.getModel()),
        graph(*model.mutable_graph()) {
    recordImageOptions(model, source);
  }

  void run(StringRef outPath);

private:
  void separateStatistics();
  void separateHeads();
  void replaceInitializers();
  void replaceConstantNodes();
  void replaceCoefficients();
  void reportUnknown();
  void inferNodes(google::protobuf::RepeatedPtrField<NodeProto> &nodes,
                  int64_t opset);
  void dropLostOutputs();
  void dropUnusedInitializers();
  void freeInitializers();
  void collectPayloads();
  void embedTensors(google::protobuf::RepeatedPtrField<NodeProto> &nodes);
  void embed(TensorProto &tensor);
  TensorProto *addInitializer(StringRef name, const StoredTensor &stored,
                              int dataType);
  /// Gives `tensor` trained values, in the floating-point type that `type` asks
  /// for. False if the types do not convert.
  bool setTrained(const std::string &name, TensorProto &tensor,
                  const StoredTensor &stored);

  const ModelFile &file;
  const SafetensorsFile &weights;
  const std::map<std::string, Adapter> &adapters;
  const TrainedType type;
  Reporter &reporter;
  ExportReport &report;
  ModelProto model;
  GraphProto &graph;
  /// Names of weights that found their tensor.
  StringSet<> used;
  StringMap<Payload> trained;
  std::vector<Payload> payloads;
  /// Payloads that are in no file as they are needed.
  std::deque<std::string> converted;
  /// Results that nodes of training had and those of inference lack.
  StringSet<> lost;
  /// Inputs of nodes that are gone.
  StringSet<> released;
  /// True if the graph's 16 bits would round trained values.
  bool widens = false;
};

/// Returns the elements of `entry` as they are written, in f32.
std::vector<float> floatsWritten(const StateEntry &entry) {
  std::string bytes;
  raw_string_ostream stream(bytes);
  entry.write(stream);
  bytes = convertFloats(bytes, entry.writtenType().getElementType(),
                        mlir::Float32Type::get(entry.type.getContext()));
  std::vector<float> values(bytes.size() / sizeof(float));
  std::copy(bytes.begin(), bytes.end(),
            reinterpret_cast<char *>(values.data()));
  return values;
}

/// True if a node casts the value `name` to 16 bits, as under autocast.
bool isCastToHalf(const GraphProto &graph, const std::string &name) {
  return any_of(graph.node(), [&](const NodeProto &node) {
    return node.op_type() == "Cast" && is_contained(node.input(), name) &&
           any_of(node.attribute(), [](const AttributeProto &attribute) {
             return attribute.name() == "to" && isHalfType(attribute.i());
           });
  });
}

bool Exporter::setTrained(const std::string &name, TensorProto &tensor,
                          const StoredTensor &stored) {
  mlir::Type to = storedTypeOf(file.getContext(), tensor.data_type());
  StateEntry entry{typeOf(file.getContext(), stored), stored.bytes,
                   /*adapter=*/nullptr, to, stored.fourBit};
  if (auto found = adapters.find(name); found != adapters.end()) {
    entry.adapter = &found->second;
    entry.type = entry.type.clone(mlir::Float32Type::get(file.getContext()));
  }
  mlir::Type from = entry.type.getElementType();
  if (from != to &&
      (!isa<mlir::FloatType>(from) || !isa_and_present<mlir::FloatType>(to)))
    return false;
  if (type == TrainedType::exact && isHalfType(tensor.data_type()) &&
      !entry.fits(to)) {
    tensor.set_data_type(TensorProto::FLOAT);
    entry.writtenAs = mlir::Float32Type::get(file.getContext());
    widens = true;
  }
  widens = widens || (type == TrainedType::exact && from.isF32() &&
                      !isHalfType(tensor.data_type()) &&
                      isCastToHalf(graph, tensor.name()));
  trained[name] = {uint64_t(byteSize(entry.writtenType())),
                   [entry](raw_ostream &os) { entry.write(os); }};
  return true;
}

TensorProto *Exporter::addInitializer(StringRef name,
                                      const StoredTensor &stored,
                                      int dataType) {
  TensorProto *tensor = graph.add_initializer();
  tensor->set_name(name.str());
  tensor->set_data_type(dataType);
  for (int64_t size : stored.shape)
    tensor->add_dims(size);
  if (!setTrained(tensor->name(), *tensor, stored))
    reporter.error("weight " + quote(name) + " is " + stored.type +
                   ", expected " + dataTypeName(dataType) + " as in the model");
  used.insert(name);
  ++report.replaced;
  return tensor;
}

void Exporter::separateStatistics() {
  // A statistic that shared its initial tensor with other readers was trained
  // under a name of its own (see NodeContext::statistic).
  Graph original(file.getModel(), reporter);
  for (const GraphNode &node : original.getNodes()) {
    if (node.proto->op_type() != "BatchNormalization")
      continue;
    for (int input : {3, 4}) {
      if (node.proto->input_size() <= input)
        continue;
      std::string name = node.proto->input(input) + "@" + node.name;
      auto stored = weights.tensors.find(name);
      if (stored == weights.tensors.end())
        continue;
      for (int i = 0; i < graph.node_size(); ++i)
        if (&file.getModel().graph().node(i) == node.proto) {
          const TensorProto *shared =
              original.getInitializer(node.proto->input(input));
          if (!used.contains(name))
            addInitializer(name, stored->second,
                           shared ? shared->data_type() : TensorProto::FLOAT);
          graph.mutable_node(i)->set_input(input, name);
        }
    }
  }
}

void Exporter::separateHeads() {
  for (const auto &[head, adapter] : adapters) {
    const std::string &name = adapter.weight.name;
    auto table = find_if(graph.initializer(), [&](const TensorProto &tensor) {
      return tensor.name() == name;
    });
    // Without the table, `reportUnknown` fails the export.
    if (head == name || table == graph.initializer().end())
      continue;
    addInitializer(head, adapter.weight, table->data_type());
    untieHead(model, name, head);
    reporter.finding(quote(head) + " is no longer tied to " + quote(name) +
                     ", since it has an adapter of its own");
  }
}

void Exporter::replaceInitializers() {
  auto replace = [&](const std::string &name, TensorProto &tensor,
                     Storage storage) {
    const StoredTensor *stored = weights.find(name);
    if (!stored || storage == Storage::node || !used.insert(name).second)
      return;
    ArrayRef<int64_t> shape(tensor.dims().data(), tensor.dims_size());
    if (ArrayRef<int64_t>(stored->shape) != shape ||
        !setTrained(name, tensor, *stored))
      return reporter.error(
          "weight " + quote(name) + " is " + stored->type + " of shape " +
          shapeText(stored->shape) + ", expected " +
          dataTypeName(tensor.data_type()) + " of shape " + shapeText(shape) +
          " as in the model; were the weights trained from it?");
    clearData(tensor);
    ++report.replaced;
    // Only the initializers of the main graph are streamed into the file.
    if (storage == Storage::nested) {
      raw_string_ostream stream(*tensor.mutable_raw_data());
      trained[name].write(stream);
    }
  };
  forEachStoredTensor(model, replace);
}

void Exporter::replaceConstantNodes() {
  google::protobuf::RepeatedPtrField<NodeProto> kept;
  for (NodeProto &node : *graph.mutable_node()) {
    bool isConstant =
        canonicalDomain(node.domain()).empty() &&
        (node.op_type() == "Constant" || node.op_type() == "ConstantOfShape");
    auto stored = isConstant && node.output_size() == 1
                      ? weights.tensors.find(node.output(0))
                      : weights.tensors.end();
    if (stored == weights.tensors.end() || used.contains(node.output(0))) {
      kept.Add()->Swap(&node);
      continue;
    }
    for (const std::string &input : node.input())
      released.insert(input);
    bool hasValue = node.attribute_size() == 1 && node.attribute(0).has_t();
    addInitializer(node.output(0), stored->second,
                   hasValue ? node.attribute(0).t().data_type()
                            : TensorProto::FLOAT);
  }
  graph.mutable_node()->Swap(&kept);
}

/// The linear models of ai.onnx.ml have their weights in attributes.
void Exporter::replaceCoefficients() {
  for (NodeProto &node : *graph.mutable_node())
    for (AttributeProto &attribute : *node.mutable_attribute()) {
      std::string name = weightNameOf(node, attribute.name());
      const StoredTensor *stored = weights.find(name);
      if (!stored || attribute.floats().empty() ||
          !StringRef(stored->type).contains('F'))
        continue;
      StateEntry entry{typeOf(file.getContext(), *stored), stored->bytes};
      if (auto found = adapters.find(name); found != adapters.end())
        entry.adapter = &found->second;
      std::vector<float> values = floatsWritten(entry);
      auto &all = *attribute.mutable_floats();
      // Of two classes, the first may be the negative of the second.
      if (size_t(all.size()) == 2 * values.size())
        transform(values, all.begin(), std::negate<>());
      else if (size_t(all.size()) != values.size())
        continue;
      std::copy_backward(values.begin(), values.end(), all.end());
      used.insert(name);
      ++report.replaced;
    }
}

void Exporter::reportUnknown() {
  std::vector<std::string> unknown;
  for (const auto &entry : weights.tensors)
    if (!used.contains(entry.first))
      unknown.push_back(quote(entry.first));
  if (unknown.empty())
    return;
  constexpr size_t kShown = 8;
  std::string names;
  raw_string_ostream stream(names);
  llvm::interleaveComma(ArrayRef(unknown).take_front(kShown), stream);
  if (unknown.size() > kShown)
    stream << ", ...";
  reporter.error(Twine(unknown.size()) +
                 " tensors of the weights file belong to no initializer or "
                 "constant of the model: " +
                 names + "; were the weights trained from this model?");
}

void Exporter::inferNodes(google::protobuf::RepeatedPtrField<NodeProto> &nodes,
                          int64_t opset) {
  for (NodeProto &node : nodes) {
    for (AttributeProto &attribute : *node.mutable_attribute()) {
      if (attribute.has_g())
        inferNodes(*attribute.mutable_g()->mutable_node(), opset);
      for (GraphProto &inner : *attribute.mutable_graphs())
        inferNodes(*inner.mutable_node(), opset);
    }
    if (!canonicalDomain(node.domain()).empty())
      continue;
    if (node.op_type() == "BatchNormalization") {
      bool trains = node.output_size() > 1;
      for (int i = 0; i < node.attribute_size(); ++i)
        if (node.attribute(i).name() == "training_mode") {
          trains |= node.attribute(i).i() != 0;
          node.mutable_attribute()->DeleteSubrange(i--, 1);
        }
      for (int i = 1; i < node.output_size(); ++i)
        if (!node.output(i).empty())
          lost.insert(node.output(i));
      while (node.output_size() > 1)
        node.mutable_output()->RemoveLast();
      report.nodes += trains;
    } else if (node.op_type() == "Dropout" && opset >= 12 &&
               node.input_size() > 2) {
      released.insert(node.input(2));
      node.mutable_input()->RemoveLast();
      ++report.nodes;
    }
  }
}

void Exporter::dropLostOutputs() {
  auto drop = [&](auto &values, bool isOutput) {
    for (int i = 0; i < values.size(); ++i) {
      if (!lost.contains(values[i].name()))
        continue;
      if (isOutput)
        reporter.finding("output " + quote(values[i].name()) +
                         " was an updated running statistic; the trained "
                         "model does not have it");
      values.DeleteSubrange(i--, 1);
    }
  };
  drop(*graph.mutable_output(), /*isOutput=*/true);
  drop(*graph.mutable_value_info(), /*isOutput=*/false);
}

void Exporter::dropUnusedInitializers() {
  // Shapes of ConstantOfShape nodes that became initializers, and the like.
  for (const NodeProto &node : graph.node())
    for (const std::string &input : node.input())
      released.erase(input);
  for (const ValueInfoProto &output : graph.output())
    released.erase(output.name());
  auto drop = [&](auto &values) {
    for (int i = 0; i < values.size(); ++i)
      if (released.contains(values[i].name()))
        values.DeleteSubrange(i--, 1);
  };
  for (int i = 0; i < graph.node_size(); ++i)
    if (graph.node(i).op_type() == "Constant" &&
        graph.node(i).output_size() == 1 &&
        released.contains(graph.node(i).output(0)))
      graph.mutable_node()->DeleteSubrange(i--, 1);
  StringSet<> removed;
  for (const TensorProto &tensor : graph.initializer())
    if (released.contains(tensor.name()))
      removed.insert(tensor.name());
  drop(*graph.mutable_initializer());
  // A data input that only a removed node read stays an input.
  released = std::move(removed);
  drop(*graph.mutable_input());
}

void Exporter::freeInitializers() {
  // Up to IR version 3 every initializer had to be an input as well, which new
  // ones are not, and runtimes take those that are for changeable.
  constexpr int64_t kFreeInitializers = 4;
  if (model.ir_version() >= kFreeInitializers)
    return;
  model.set_ir_version(kFreeInitializers);
  StringSet<> names;
  for (const TensorProto &tensor : graph.initializer())
    names.insert(tensor.name());
  auto &inputs = *graph.mutable_input();
  for (int i = 0; i < inputs.size(); ++i)
    if (names.contains(inputs[i].name()))
      inputs.DeleteSubrange(i--, 1);
}

void Exporter::embed(TensorProto &tensor) {
  if (!tensor.has_segment() && tensor.data_location() != TensorProto::EXTERNAL)
    return;
  Expected<StringRef> bytes = file.mapBytes(tensor);
  if (!bytes) {
    reporter.error("tensor " + quote(tensor.name()) + ": " +
                   toString(bytes.takeError()));
    return;
  }
  clearData(tensor);
  tensor.set_raw_data(bytes->str());
}

void Exporter::embedTensors(
    google::protobuf::RepeatedPtrField<NodeProto> &nodes) {
  auto embedGraph = [&](GraphProto &inner) {
    embedTensors(*inner.mutable_node());
    for (TensorProto &tensor : *inner.mutable_initializer())
      embed(tensor);
  };
  auto embedSparse = [&](SparseTensorProto &sparse) {
    embed(*sparse.mutable_values());
    embed(*sparse.mutable_indices());
  };
  for (NodeProto &node : nodes)
    for (AttributeProto &attribute : *node.mutable_attribute()) {
      if (attribute.has_t())
        embed(*attribute.mutable_t());
      for (TensorProto &tensor : *attribute.mutable_tensors())
        embed(tensor);
      if (attribute.has_sparse_tensor())
        embedSparse(*attribute.mutable_sparse_tensor());
      for (SparseTensorProto &sparse : *attribute.mutable_sparse_tensors())
        embedSparse(sparse);
      if (attribute.has_g())
        embedGraph(*attribute.mutable_g());
      for (GraphProto &inner : *attribute.mutable_graphs())
        embedGraph(inner);
    }
}

void Exporter::collectPayloads() {
  for (TensorProto &tensor : *graph.mutable_initializer()) {
    if (auto entry = trained.find(tensor.name()); entry != trained.end()) {
      payloads.push_back(entry->second);
      continue;
    }
    if (file.isTransposed(tensor)) {
      if (Error error =
              file.getBytes(tensor).moveInto(converted.emplace_back()))
        reporter.error("tensor " + quote(tensor.name()) + ": " +
                       toString(std::move(error)));
      clearData(tensor);
      payloads.push_back(Payload::of(converted.back()));
      continue;
    }
    if (!tensor.has_segment() &&
        tensor.data_location() != TensorProto::EXTERNAL) {
      payloads.emplace_back();
      continue;
    }
    Expected<StringRef> bytes = file.mapBytes(tensor);
    if (!bytes) {
      reporter.error("tensor " + quote(tensor.name()) + ": " +
                     toString(bytes.takeError()));
      payloads.emplace_back();
      continue;
    }
    clearData(tensor);
    payloads.push_back(Payload::of(*bytes));
  }
}

void Exporter::run(StringRef outPath) {
  static constexpr char kStepKey[] = "partita.step";
  // The graph computes in f32, whatever type the Hub's files have.
  for (TensorProto &tensor : *graph.mutable_initializer())
    if (file.getHubExtent(tensor)) {
      tensor.set_data_type(TensorProto::FLOAT);
      tensor.clear_metadata_props();
    }
  erase_if(*model.mutable_metadata_props(), [](const auto &entry) {
    return entry.key() == kHubWeightsKey || entry.key() == kAbsentKey ||
           entry.key() == kStepKey;
  });
  if (auto step = weights.metadata.find(kStepNote);
      step != weights.metadata.end()) {
    onnx::StringStringEntryProto *entry = model.add_metadata_props();
    entry->set_key(kStepKey);
    entry->set_value(step->second);
  }
  if (auto classes = weights.metadata.find(kClassesNote);
      classes != weights.metadata.end())
    adoptClassNames(model, classes->second);
  separateStatistics();
  separateHeads();
  replaceInitializers();
  replaceConstantNodes();
  replaceCoefficients();
  reportUnknown();
  if (report.replaced == 0 && !reporter.failed())
    reporter.error("the weights file has no tensor of the model");
  if (reporter.failed())
    return;
  int64_t opset = 1;
  for (const OperatorSetIdProto &import : model.opset_import())
    if (canonicalDomain(import.domain()).empty())
      opset = import.version();
  inferNodes(*graph.mutable_node(), opset);
  for (FunctionProto &function : *model.mutable_functions())
    inferNodes(*function.mutable_node(), opset);
  dropLostOutputs();
  dropUnusedInitializers();
  if (auto note = weights.metadata.find(kOpenAxesNote);
      note != weights.metadata.end())
    openAxes(graph, note->second);
  // Training information describes a training that is over.
  model.clear_training_info();
  freeInitializers();
  embedTensors(*graph.mutable_node());
  for (FunctionProto &function : *model.mutable_functions())
    embedTensors(*function.mutable_node());
  for (SparseTensorProto &sparse : *graph.mutable_sparse_initializer()) {
    embed(*sparse.mutable_values());
    embed(*sparse.mutable_indices());
  }
  collectPayloads();
  if (widens && !reporter.failed())
    if (Error error = widenGraph(model, file))
      return reporter.error(toString(std::move(error)));
  Graph check(model, reporter);
  if (reporter.failed())
    return;
  Expected<std::string> sideFile = writeModel(model, payloads, outPath);
  if (!sideFile) {
    reporter.error(toString(sideFile.takeError()));
    return;
  }
  report.sideFile = *sideFile;
  if (widens)
    reporter.finding(
        "the file holds its trained weights in float32 and computes in that "
        "type, with its inputs and outputs as they were; partita export "
        "--trained-type original rounds them to 16 bits, which take less "
        "memory");
  if (!file.quantization.empty())
    reporter.finding(file.quantization);
}

Error writeOnnx(TrainedModel &model, StringRef modelPath, StringRef outPath,
                TrainedType type, Reporter &reporter, ExportReport &report) {
  for (const onnx::TensorProto &tensor :
       model.file->getModel().graph().initializer())
    if (model.file->getHubExtent(tensor) && !model.weights->find(tensor.name()))
      if (std::optional<StoredTensor> value =
              model.initialValue(tensor, reporter))
        model.weights->tensors[tensor.name()] = *value;
  noteMerge(model, reporter);
  // Weights go back into the graph that they were trained in.
  std::unique_ptr<ModelFile> original;
  if (!model.hasModuleWeights() && model.untiedHead().empty())
    if (Error error = ModelFile::open(modelPath, reporter.getContext())
                          .moveInto(original))
      return error;
  Exporter(original ? *original : *model.file, model, type, reporter, report)
      .run(outPath);
  return Error::success();
}

} // namespace
} // namespace importer

LogicalResult exportTrained(mlir::MLIRContext &context, StringRef modelPath,
                            StringRef weightsPath, StringRef outPath,
                            ExportReport &report, TrainedType type) {
  report = ExportReport();
  return importer::withTrainedModel(
      context, modelPath, weightsPath, report.findings,
      [&](auto &model, auto &reporter) {
        return importer::writeOnnx(model, modelPath, outPath, type, reporter,
                                   report);
      });
}

} // namespace partita::nn
