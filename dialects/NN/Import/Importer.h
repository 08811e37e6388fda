//===- Importer.h - The import of one model --------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The state of an import: the module under construction, the values known so
// far, the variables.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DIALECTS_NN_IMPORT_IMPORTER_H
#define PARTITA_DIALECTS_NN_IMPORT_IMPORTER_H

#include "dialects/NN/Import/Operators/NodeContext.h"
#include "dialects/NN/Import/Roles/TensorRoles.h"
#include "mlir/Dialect/Func/IR/FuncOps.h"
#include <set>

namespace partita::nn::importer {

/// A data input with its sizes fixed.
struct DataInput {
  const ::onnx::ValueInfoProto *proto;
  mlir::RankedTensorType type;
  std::optional<int64_t> batchAxis;
  /// Set for an input that needs no data: it is empty, or a flag has fixed it.
  std::optional<Constant> value;
  /// True if the input is one sample, and --shape puts the batch before it.
  bool addsBatch = false;
  /// --shape has replaced the declared sizes of these axes.
  llvm::SmallVector<int64_t> overruledAxes = {};
};

/// The data inputs of the model and their batch.
struct DataInputs {
  std::vector<DataInput> inputs;
  /// The batch at which the nodes are imported, or 0 when no input has one.
  int64_t batch = 0;
  /// The fixed batch of the file, when the user asked for another one; else 0.
  int64_t tracedBatch = 0;
  /// These flags would give the dimensions that lack a size an example of one.
  std::vector<std::string> exampleSizes;

  /// True if the file has no batch at all, so that --shape has added one.
  bool lacksBatch() const {
    return tracedBatch == 1 && llvm::none_of(inputs, [](const DataInput &each) {
             return each.batchAxis.has_value();
           });
  }
  /// Returns the first input of which --shape replaces a declared size, or
  /// null.
  const DataInput *findOverruled() const {
    auto found = llvm::find_if(inputs, [](const DataInput &each) {
      return !each.overruledAxes.empty();
    });
    return found == inputs.end() ? nullptr : &*found;
  }
};

/// Fix all sizes of the data inputs; faults, all of them, go to the reporter. A
/// fixed batch is kept, unless `replacesBatch` is set.
DataInputs resolveInputs(const Graph &graph, const ImportOptions &options,
                         Reporter &reporter, bool replacesBatch);

/// Makes a function of one sample compute each of `batch` samples. The caller
/// erases the dead operations and updates the function's type.
void mapOverSamples(mlir::func::FuncOp function, const DataInputs &data,
                    int64_t batch);

/// A graph may be imported repeatedly, and this keeps what each attempt found.
struct Lessons {
  TensorRoles roles;
  /// For a fixed batch above 1: the shapes of Reshape nodes at the user's
  /// batch.
  std::optional<llvm::StringMap<llvm::SmallVector<int64_t>>> targets = {};
  /// True if the import has stopped because it has learned something.
  bool mustRepeat = false;
};

/// Identifies operators, connections and scalars, but not weights or metadata.
std::string digestOfGraph(const ModelFile &file);

/// Makes these tensors or nodes the only outputs beside the written tensors,
/// unless all are outputs.
void cutModelAt(ModelFile &file, llvm::ArrayRef<std::string> names);

/// Is called with a graph that is well-formed, but cannot be imported, or
/// `isImported` and has no output that training could change.
using OnFailure = llvm::function_ref<void(const Graph &, bool isImported)>;

/// Imports an open file.
mlir::OwningOpRef<mlir::ModuleOp>
importFile(ModelFile &file, const ImportOptions &options, Reporter &reporter,
           ImportReport &report, OnFailure onFailure = nullptr);

/// Reports operators that cannot be imported, each once, and malformed nodes.
bool checkSupport(const Graph &graph, Reporter &reporter);

/// Replace the initial values of variables by the rules of `options`.
void applyInitRules(llvm::MutableArrayRef<Variable> variables,
                    const ImportOptions &options, Reporter &reporter);

/// Say of each integer input that tables are looked up at how large its values
/// may be: the attribute `nn.limit` of the argument, the size of the table.
void limitInputs(mlir::func::FuncOp function);

using ImportGraph = llvm::function_ref<mlir::OwningOpRef<mlir::ModuleOp>(
    const Graph &, Reporter &, ImportReport &)>;

/// Calls `import` for the trained output (ImportOptions::trainedOutput), the
/// written tensors, and those others that do not stand in the way of training.
mlir::OwningOpRef<mlir::ModuleOp>
importNeededOutputs(const Graph &graph, const Restoration &restored,
                    const ImportOptions &options, Reporter &reporter,
                    ImportReport &report, ImportGraph import);

/// Apply the file's Restoration to a new variable, and to a node's result.
void restoreVariable(VariableOp variable, const OnnxValue &value,
                     const ModelFile &file);
void restoreGradientStops(NodeContext &c);

/// The stem of a model's file name.
llvm::StringRef modelNameOf(llvm::StringRef path);

class Importer {
public:
  Importer(const ModelFile &file, const Graph &graph,
           const ImportOptions &options, Reporter &reporter,
           ImportReport &report, Lessons &lessons);

  /// Import; null after errors.
  mlir::OwningOpRef<mlir::ModuleOp> run(llvm::StringRef name);

  //===--- For NodeContext ------------------------------------------------===//

  std::shared_ptr<OnnxValue> lookup(llvm::StringRef name);
  void define(llvm::StringRef name, std::shared_ptr<OnnxValue> value);
  /// The value in the IR; null after an error.
  mlir::Value materialize(OnnxValue &value, Purpose purpose,
                          mlir::Location loc);
  /// A variable that holds the elements of `value`; null after an error.
  mlir::Value readVariable(const OnnxValue &value, llvm::StringRef symbol,
                           Role role, Purpose purpose);
  /// Reads the variable `symbol`, which is made if it is new.
  mlir::Value readVariable(llvm::StringRef symbol, mlir::RankedTensorType type,
                           mlir::Attribute initial, Role role, Purpose purpose);
  VariableOp variableOf(llvm::StringRef symbol) const {
    return variables[variableIndex.at(symbol)].op;
  }

  /// The elements of a value, read from the file when need be; null when they
  /// are not known, after an error when they cannot be read.
  const Constant *evaluate(OnnxValue &value);

  /// Returns "; ..." if --set-input would make `value` known, and else "".
  std::string adviseOnInputs(mlir::Value value) const;

  /// See NodeContext::inlineGraph.
  std::optional<OnnxValues> inlineGraph(NodeContext &c,
                                        const ::onnx::AttributeProto &body,
                                        const OnnxValues &arguments,
                                        size_t results);
  bool isInSubgraph() const { return !scopes.empty(); }
  const Graph &currentGraph() const {
    return scopes.empty() ? graph : *scopes.back().graph;
  }
  /// A name of the current graph, made distinct from those of other graphs.
  std::string qualify(const std::string &name) const {
    return scopes.empty() ? name : scopes.back().prefix + name;
  }

  const ModelFile &file;
  const Graph &graph;
  const ImportOptions &options;
  Reporter &reporter;
  Lessons &lessons;
  mlir::OpBuilder builder;
  DataInputs data;
  /// Numbers the streams of Dropout nodes and of other random numbers.
  int64_t dropoutNodes = 0;
  /// Nodes other than Dropout that draw random numbers.
  std::set<std::string> randomNodes;
  /// See ImportReport::rewrittenLayers.
  std::map<std::string, std::string> rewrittenLayers;
  /// These batch norms train, but never change their running statistics.
  std::vector<std::string> normsWithoutUpdate;
  /// Nodes exported for inference, by operator, for one finding each.
  std::map<std::string, std::vector<std::string>> inferenceNodes;
  /// The results of Reshape nodes at a traced batch, by the nodes' names.
  llvm::StringMap<mlir::Value> reshapes;
  /// Results that are updates of running statistics; they are not computed by
  /// the forward function.
  llvm::StringSet<> statisticResults;
  /// This is set once a NonZero node has been met.
  bool hasSelections = false;

private:
  /// A subgraph and the values that it defines.
  struct Scope {
    std::shared_ptr<const Graph> graph;
    std::string prefix;
    llvm::StringMap<std::shared_ptr<OnnxValue>> values;
  };

  /// The scope with which each import of a subgraph begins.
  const Scope &prepareScope(NodeContext &c, const ::onnx::AttributeProto &body);
  void createFunction();
  void importNode(const GraphNode &node);
  void finishFunction();
  /// Gives each tensor that the model writes its next value.
  void assignWrittenTensors();
  void putSamplesFirst(llvm::ArrayRef<const ::onnx::ValueInfoProto *> outputs);
  /// Checks the outputs under overruled sizes, and records which sizes the
  /// trained file has to leave open.
  void recordOpenAxes(llvm::ArrayRef<const ::onnx::ValueInfoProto *> outputs,
                      mlir::ValueRange results);
  /// Says which change of the declared shapes may be why nodes were refused.
  void blameShapes();
  /// Follows a traced batch to the Reshape nodes, whose targets repeat it.
  void learnTargets();
  /// Objects if a layer runs along the batch as if it were time; see
  /// MixedSamples.cpp.
  void checkBatchHoldsSamples();
  /// Objects if a loss that was traced for one sample is no mean over samples;
  /// see SummedLoss.cpp.
  void checkLossesAreMeans();
  /// Reports what the export has changed or left out.
  void reportExportLosses();
  void listFloat32Nodes();
  void demoteUntrained();
  /// Gives every tensor of the state dict a variable; see ModuleState.cpp.
  void completeState();
  /// Records what a resumed run compares with its checkpoint.
  void recordSettings();
  void writeFindings();

  ImportReport &report;
  mlir::OwningOpRef<mlir::ModuleOp> module;
  mlir::func::FuncOp function;
  /// The last nn.read; reads stand together at the function's begin.
  mlir::Operation *lastRead = nullptr;
  llvm::StringMap<std::shared_ptr<OnnxValue>> values;
  /// The subgraphs under import, outermost first.
  std::vector<Scope> scopes;
  std::map<const ::onnx::AttributeProto *, Scope> preparedScopes;
  size_t inlinedNodes = 0;
  llvm::StringMap<mlir::Value> reads;
  std::vector<Variable> variables;
  llvm::StringMap<size_t> variableIndex;
};

} // namespace partita::nn::importer

#endif // PARTITA_DIALECTS_NN_IMPORT_IMPORTER_H
