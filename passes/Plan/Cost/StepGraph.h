//===- StepGraph.h - A training step as the planner sees it -----*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The search's own copy of @step, as it is after the train phase. The search
// looks at each operation thousands of times, so the step is read once into
// plain arrays, in program order. Tensors and operations refer to each other by
// their index in these arrays, and -1 means none.
//
// An operation's *iteration space* is its loop nest, such as m, n and k for a
// matmul. A *loop*, as in `modelLoop`, is one dimension of that space.
//
// The graph also reduces what the search has to decide and to price:
//
//   signature  What operations of the same kind, attributes and types have in
//              common, such as their iteration space. It is stored once.
//   anchor     A forward operation whose split the search chooses: mainly
//              convolutions, matmuls, attention, embedding look-ups, and
//              point-wise operations that join the results of several anchors.
//              Any other operation *follows* its operands or its forward
//              operation, as in PropagateSplits.cpp.
//   decision   A set of anchors that get the same split. Anchors are *tied*
//              into one decision if they have the same signature, and the
//              anchors within three steps of them match too.
//
// For example, in a residual block whose input %x comes from an earlier anchor:
//
//   %h = nn.matmul %x, %w1    anchor
//   %a = nn.relu %h           follows %h
//   %y = nn.matmul %a, %w2    anchor
//   %s = nn.add %x, %y        anchor, since it joins two anchors
//
// An embedding, 12 such blocks and an output layer have 38 anchors, and with
// 100 blocks they have 302. Both have only 19 decisions, because the blocks
// that are far from both ends look alike. So depth adds no variables for the
// solver.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_PLAN_COST_STEPGRAPH_H
#define PARTITA_PASSES_PLAN_COST_STEPGRAPH_H

#include "dialects/Dist/IR/DistDialect.h"
#include "dialects/NN/IR/Factors.h"
#include "dialects/NN/IR/Function.h"
#include "dialects/NN/IR/IterationSpace.h"
#include "mlir/IR/BuiltinOps.h"
#include "passes/Analysis/Cost/OpCost.h"
#include "passes/Plan/Request/SplitText.h"
#include <memory>
#include <string>
#include <vector>

namespace partita::plan {
class Shorthand;
} // namespace partita::plan

namespace partita::planner {

/// A value of the step.
struct Tensor {
  cost::TensorShape shape;
  /// The share of its bytes that collectives send: 0.5 if it is sent in bf16.
  double wireShare = 1;
  /// Whether a reduce-scatter sends its partial sums in 16 bits although the
  /// tensor is f32. That holds for the results of linear layers with 16-bit
  /// operands.
  bool isScatteredInHalves = false;
  /// Tensors have the same number if they agree in the three fields above and
  /// in `batchDim`.
  int shapeNumber = 0;
  /// The operation that computes it, or -1 if that is not in `operations`, as
  /// for arguments and variables.
  int producer = -1;
  /// If it is read from a variable (a parameter, a statistic or optimizer
  /// state), the number of that variable, and else -1.
  int variable = -1;
  /// The dimension that has the samples; -1 for none.
  int batchDim = -1;
  /// Whether it is computed from constants alone, so that each user can compute
  /// it in the layout that it needs.
  bool isGenerated = false;
  /// Whether the forward pass makes it and the backward pass reads it.
  bool isSaved = false;
  int numUsers = 0;
  /// The only user, where there is one.
  int user = -1;
  /// The role of each dimension (batch, model or domain), inherited from the
  /// operations that it comes from.
  llvm::SmallVector<nn::DimRole, 4> roles;

  double bytes() const { return shape.bytes(); }
};

/// Links a gradient operation to the forward operation whose split it takes.
/// Dimensions are matched by name for convolutions and the like, and by
/// operands for matmuls.
struct ForwardLink {
  /// The forward operation, or -1 if this operation follows its operands.
  int forward = -1;
  /// For each iteration dimension, the corresponding one of the forward
  /// operation, or -1.
  llvm::SmallVector<int, 6> dims;
};

/// An operation that can be split. Reads and updates of variables are left out.
struct Operation {
  /// Operations of one kind, with equal attributes and types, have one
  /// signature.
  int signature = 0;
  std::string layer;
  llvm::SmallVector<int, 4> operands;
  llvm::SmallVector<int, 2> results;
  bool isForward = true;
  /// Its number among the anchors, or -1.
  int anchor = -1;
  ForwardLink forwardLink;
  /// For sequence parallelism. Tensor parallelism leaves some operands as
  /// partial sums. For an operation with such an operand, this is the index in
  /// `anchors` of the nearest residual add, and otherwise -1. If that add is
  /// sharded along the sequence, this operation is too, so its operand is
  /// reduce-scattered instead of all-reduced.
  int guide = -1;
  /// A bit mask of the tensors that stay in registers, because consecutive
  /// point-wise operations become one kernel. Bit i stands for operand i, and
  /// the bit after the operands for the first result.
  unsigned fused = 0;
  /// For an operation inside the experts of a mixture, such as the activation
  /// between two of their matmuls, this is the index of the nn.routed_matmul
  /// before it. Otherwise it is -1. If the experts are sharded, a rank is
  /// priced only for the tokens that are routed to its own experts.
  int rowsOf = -1;
};

/// What operations of one signature have in common.
struct Signature {
  /// The name of the operation, such as "nn.conv".
  std::string kernel;
  std::shared_ptr<const nn::IterationSpace> space;
  llvm::SmallVector<cost::TensorShape, 4> operands;
  llvm::SmallVector<cost::TensorShape, 2> results;
  mlir::DictionaryAttr attributes;
  bool isPointwise = false;
  /// Whether partita-fuse-rows can fuse it with its neighbours into one kernel
  /// that works row by row, as it can a slice or a concat. "Loops" in this name
  /// are such kernels.
  bool joinsLoops = false;
  /// Whether it reads the sum over each token's experts in a mixture of
  /// experts. It is then sharded by token, so that sum is reduce-scattered.
  bool readsExpertSum = false;
  /// Whether its kind of operation normally takes the split of its operands or
  /// users, as a point-wise operation, a reshape or a slice does.
  bool follows = false;
  /// Whether it costs no time: a reshape, a constant, a broadcast, or the cast
  /// of a trained weight to 16 bits. A later pass removes such a cast, and lets
  /// the weight's update write a 16-bit copy instead.
  bool isSilent = false;
  /// Whether it converts a frozen weight from its stored form, such as a
  /// quantized one, for one layer. That happens in each micro-step.
  bool decodes = false;
  /// Whether it is linear, so that partial sums can pass through it unreduced.
  bool isLinear = false;
  /// For each operand, whether the operation reads it through sliding windows
  /// that reach beyond a rank's own shard.
  llvm::SmallVector<bool, 4> hasHalo;
  /// The iteration dimension that runs over the samples, or -1. It may merge
  /// them with heads or positions. `hasSamplesFirst` says whether the samples
  /// are then outermost, so that a shard can consist of whole samples.
  int sampleLoop = -1;
  bool hasSamplesFirst = false;
};

/// The bytes for one element of 8-bit optimizer state: one of its own, and its
/// share of the 4-byte scale of a block of 256.
constexpr double kQuantizedStateBytes = 1 + 4.0 / 256;

/// A parameter that is trained.
struct Parameter {
  std::string name;
  /// The tensors of its first read and of its gradient. A frozen parameter has
  /// the gradient -1. A parameter that the step does not read is not listed.
  int value = -1, gradient = -1;
  /// The bytes of optimizer state for each byte of the parameter.
  double stateFactor = 0;
  /// The forward anchor that reads it first, or -1.
  int anchor = -1;
  /// The operation of its gradient if that is a single matmul, and else -1. The
  /// sync method factor_broadcast can then all-gather the matmul's operands
  /// instead of reducing its result.
  int product = -1;
  /// Whether its update also writes a 16-bit copy.
  bool hasCopy = false;
};

/// A forward operation whose split the search chooses.
struct Anchor {
  int operation = -1;
  std::string layer;
  /// Anchors with the same number are one decision: operations of the same
  /// kind, sizes and neighbourhood, as in repeated blocks.
  int decision = 0;
  /// The iteration dimension that Megatron's tensor parallelism shards, or -1.
  /// For a residual add it is that of the positions.
  int modelLoop = -1;
  /// The iteration dimension that runs over the rows of an image, or -1.
  int domainLoop = -1;
  /// The iteration dimension that runs over the samples. If it merges them with
  /// heads or positions, this also says which factor of it they are.
  std::optional<nn::Factor> batch = {};
};

struct StepGraph {
  std::vector<Tensor> tensors;
  std::vector<Operation> operations;
  /// The IR of each operation. It is valid only during the search.
  std::vector<mlir::Operation *> sources;
  std::vector<Signature> signatures;
  std::vector<Anchor> anchors;
  /// The cross-entropy and log-softmax operations that tensor parallelism
  /// shards along the vocabulary. The search makes no decision for them: unless
  /// a layout or a pin gives their split, they take that of their logits.
  std::vector<Anchor> losses;
  /// Turns flags that name no layer, such as `--layout fsdp=4,tp=2`, into the
  /// split of each operation. It is valid as long as `sources` is.
  std::shared_ptr<const plan::Shorthand> shorthand;
  std::vector<Parameter> parameters;
  /// The frozen parameters that the step reads. Only `name` and `value` are
  /// set.
  std::vector<Parameter> frozen;
  int numDecisions = 0;
  /// The number of operations in @step, including reads and updates.
  int numOperations = 0;
  int64_t batch = 0;
  /// The FLOPs of one sample in the matmuls and convolutions of the unsharded
  /// step.
  double sampleFlops = 0;
  /// The samples in a micro-batch: either one size that all shards of the batch
  /// use, or a size for each shard. It is empty without gradient accumulation.
  llvm::SmallVector<int64_t> microBatch;
  /// Whether updates wait for the norm of all gradients, as with clipping.
  bool needsGradientNorm = false;
  /// Whether the step offloads to host memory, so that equal devices on
  /// different hosts may differ.
  bool offloads = false;
  /// How the caller of a function has the weights and gets their gradients.
  std::optional<nn::CallerLayout> callerLayout;
  /// The tokens in one sample, which is one row of a batch of text.
  int64_t rowTokens = 0;

  /// To save memory, a recomputed block can process each sequence in slices of
  /// `rowSlice` tokens. Returns the fraction of the block's working memory that
  /// it then still needs. A quarter is assumed not to shrink, since attention
  /// needs whole sequences.
  double shareInSlices(int64_t rowSlice) const {
    constexpr double kWholeRows = 0.25;
    if (rowSlice <= 0 || rowSlice >= rowTokens)
      return 1;
    return kWholeRows + (1 - kWholeRows) * double(rowSlice) / double(rowTokens);
  }
  /// The share of the gradients' bytes that is sent: 0.5 if f32 gradients are
  /// sent in 16 bits.
  double wireShare = 1;
  /// The methods that the search may choose, the default first.
  std::vector<dist::SyncMethod> syncMethods;
  /// The passes that have rewritten the model's graph. The plan file lists
  /// them, since a plan fits only that form of the graph.
  std::string rewrites;

  const nn::IterationSpace *spaceOf(const Operation &operation) const {
    return signatures[operation.signature].space.get();
  }
};

/// True if `map` indexes a source of an nn.remap that fewer than half of the
/// result's rows read, such as the border of a periodic padding. An nn.remap
/// computes each row as a weighted sum of source rows.
bool isBorder(const nn::DimMap &map);

/// Returns the width of the halo: how many rows beyond its own shard a rank
/// reads of a sharded dimension that `map` indexes.
int64_t haloRows(const nn::DimMap &map);

/// Builds the graph of @step, for a module that has been through the train
/// phase. With `ties`, the anchors of repeated blocks share decisions, unless
/// the user's pins in `pinned` make them differ.
StepGraph readStep(mlir::ModuleOp module, bool ties = true,
                   const llvm::StringMap<plan::SplitItems> &pinned = {});

/// Returns the tokens in one sample, as inferred from the linear layers: the
/// forward matmuls of @step whose second operand is a matrix. A result of shape
/// [batch, tokens, features] gives `tokens`, and the largest such number wins.
int64_t tokensOfSample(mlir::ModuleOp module);

} // namespace partita::planner

#endif // PARTITA_PASSES_PLAN_COST_STEPGRAPH_H
