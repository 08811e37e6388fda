//===- ImportOnnx.h - From an ONNX file to nn ------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The phase `import`: reads an ONNX model and writes it as one function of nn
// operations on static shapes, with every weight an nn.variable that refers to
// bytes of the file.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DIALECTS_NN_IMPORT_IMPORTONNX_H
#define PARTITA_DIALECTS_NN_IMPORT_IMPORTONNX_H

#include "dialects/NN/IR/NNDialect.h"
#include "mlir/IR/BuiltinOps.h"
#include "mlir/IR/OwningOpRef.h"
#include <map>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

namespace partita::nn {

/// What BatchNormalization and Dropout nodes do in the training step.
enum class DropoutMode {
  /// What the file says: nodes exported for inference pass their input on.
  asFile,
  /// Every Dropout node drops, with the ratio of the file.
  training,
  /// No Dropout node drops.
  off
};

/// Says whether a stored tensor is trained. A `tied` weight stays one tensor,
/// although several layers share it and it looks merged by accident.
/// A `guessed` tensor keeps the role that it has, as if a flag had chosen it.
enum class TensorRole { weight, constant, tied, guessed };
inline constexpr llvm::StringRef kTensorRoleNames[] = {"weight", "constant",
                                                       "tied", "guessed"};

/// This pattern of --role stands for all tensors whose role is a guess.
inline constexpr llvm::StringLiteral kDoubtfulTensors = "@doubtful";

inline constexpr int64_t kMostLabels = 1 << 20;

/// Advice uses this in place of a length or a height that only the user knows.
inline constexpr int64_t kExampleSize = 128;

/// What the user chooses about an import.
struct ImportOptions {
  /// Sizes of symbolic dimensions, by name or as INPUT[AXIS].
  std::map<std::string, int64_t> dims;
  /// Whole shapes by the names of inputs. The size -1 marks the batch.
  std::map<std::string, std::vector<int64_t>> shapes;
  /// Inputs that are no data: one number for all elements, or one for each.
  std::map<std::string, std::vector<double>> fixedInputs;
  /// Global batch: the size of the data inputs' first dimension, where that is
  /// symbolic or differs. 0: what the file says.
  int64_t batch = 0;
  /// Train floating-point results of Constant and ConstantOfShape nodes of two
  /// and more elements, and rank-0 initializers.
  bool trainConstants = false;
  /// Train the initializers of the main graph whatever they are used for, as
  /// releases up to 0.2.0 did.
  bool findsWeightsByStorage = false;
  /// Roles of the tensors whose names match a pattern; the last match wins.
  std::vector<std::pair<std::string, TensorRole>> roles;
  /// Rule for the initial values of all variables; empty: those of the file.
  /// One of he_normal, he_uniform, xavier_normal, xavier_uniform,
  /// lecun_normal, normal:STD, uniform:A, zeros.
  std::string init;
  /// Rules for the variables whose names match a pattern (`*` and `?`); the
  /// last match wins and goes before `init`.
  std::vector<std::pair<std::string, std::string>> initPatterns;
  /// Seed of the random rules.
  int64_t seed = 0;
  /// Mode of every BatchNormalization node; unset: training nodes use the
  /// global batch, nodes exported for inference stay frozen.
  std::optional<BatchNormMode> batchNorm;
  DropoutMode dropout = DropoutMode::asFile;
  /// Refuse a model that may train otherwise than its source, as after the
  /// exporter has folded a batch norm.
  bool strict = false;
  /// The output that training needs, "" for the default one. Other outputs that
  /// cannot be imported are then left out. Unset: every output is needed.
  std::optional<std::string> trainedOutput;
  /// The tensors that the terms of a loss need, in place of that output.
  std::vector<std::string> lossTensors;
  /// Graphs whose losses become outputs with the names of these files.
  std::vector<std::string> lossFiles;
  /// The classes that a classifier is to have; 0 for those of the file.
  int64_t numLabels = 0;
  /// The tensors with their scores. Empty: the first output that has classes.
  std::vector<std::string> classScores;
  /// LSTM, GRU and RNN nodes become nn.recurrent where it can compute them.
  /// Otherwise they are unrolled.
  bool fuseRecurrent = true;
  /// Resizes and unfolds are imported for nn.remap, and one-hot scatters as
  /// selections. Otherwise they are matmuls, slices and scatters.
  bool remapIndices = true;
  /// A scatter that replaces every element is imported as its updates.
  bool foldOverwrites = true;
  /// A gather at evenly spaced indices is imported as a slice.
  bool foldStridedViews = true;
  /// These nodes get none of the last four rewrites.
  std::set<std::string> keptNodes;
};

/// Is listed among a module's rewrites if `foldOverwrites` has had an effect.
inline constexpr llvm::StringLiteral kOverwriteRewrite = "overwrites";
/// Likewise for `foldStridedViews`.
inline constexpr llvm::StringLiteral kStridedRewrite = "strided-views";

/// Tensors that have one role for one reason.
struct RoleGroup {
  /// "weight", "constant" or "separate".
  llvm::StringRef role;
  /// The other role, as --role spells it.
  llvm::StringRef alternative;
  llvm::StringRef reason;
  bool isDoubtful = false;
  std::vector<std::string> names = {};
  int64_t elements = 0;
};

/// What an import did.
struct ImportReport {
  /// Nodes of the graph, after local functions were inlined; each is
  /// represented by operations or was folded.
  int64_t nodes = 0;
  int64_t represented = 0;
  int64_t folded = 0;
  /// Names of the variables that will be trained, in order of first use.
  std::vector<std::string> parameters;
  /// Has the name of the layer for each node that `keptNodes` could change.
  std::map<std::string, std::string> rewrittenLayers;
  /// Empty if the export has recorded all roles.
  std::vector<RoleGroup> roles;
  /// What `partita-torch export` has exported the model for, as "causal-lm".
  std::string task;
  /// The first tensor that `numLabels` has applied to.
  std::string classScores;
  /// True if the weights stay in the files of the Hub.
  bool readsHubWeights = false;
  /// What the user should know, a sentence each.
  std::vector<std::string> findings;
  /// Why training the module would give a wrong result, each with its remedy.
  std::vector<std::string> objections;
  /// True if Partita's Python package has written the file, which then has the
  /// gradients of its module.
  bool isOfPackage = false;
  /// If the import has failed or left nothing to train, it has succeeded with
  /// these further flags.
  std::vector<std::string> remedy;
  /// These flags have kExampleSize for each size that the user has to give.
  std::vector<std::string> exampleSizes;
  /// Holds the results of the main graph's nodes that were refused.
  std::set<std::string> refusedResults;
};

/// Whether `rule` is one that ImportOptions::init takes.
bool isInitRule(llvm::StringRef rule);

/// Import the model at `path`. Returns null after diagnostics, each of which
/// names the file and, where there is one, the node.
mlir::OwningOpRef<mlir::ModuleOp> importOnnx(mlir::MLIRContext &context,
                                             llvm::StringRef path,
                                             const ImportOptions &options,
                                             ImportReport &report);

} // namespace partita::nn

#endif // PARTITA_DIALECTS_NN_IMPORT_IMPORTONNX_H
