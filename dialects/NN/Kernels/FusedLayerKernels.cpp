//===- FusedLayerKernels.cpp - Library kernels of fused layers ------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/IR/AttentionSizes.h"
#include "dialects/NN/IR/ScoreBand.h"
#include "dialects/NN/Kernels/KernelCall.h"

using namespace mlir;

namespace partita::nn {

//===----------------------------------------------------------------------===//
// Attention
//===----------------------------------------------------------------------===//

namespace {

/// The two passes, whose inputs end with q, k, v and perhaps a mask, a bias and
/// sinks.
struct AttentionPass {
  bool isGrad;

  int firstHeadInput() const { return isGrad ? 3 : 0; }

  AttentionSizes sizesOf(const LaunchShape &shape) const {
    int q = firstHeadInput();
    if (!shape.param("sizes").empty())
      return AttentionSizes::fromList(shape.param("sizes"));
    return AttentionSizes::of(shape.operand(q).dims, shape.operand(q + 1).dims,
                              shape.operand(q + 2).dims);
  }

  /// Returns the scores that the kernel does not skip. The diagonals of `shape`
  /// count from the first query of the shard, as those of the runtime do.
  double scores(const LaunchShape &shape) const {
    AttentionSizes s = sizesOf(shape);
    auto diagonal = [&](StringRef name) {
      return shape.param(name).empty() ? std::nullopt
                                       : std::optional(shape.number(name));
    };
    ScoreBand band{s.keys, diagonal("causal"), diagonal("window_start")};
    return volumeOf({s.batch, s.heads}) * band.scoresOf(0, s.queries);
  }

  double flops(const LaunchShape &shape) const {
    AttentionSizes s = sizesOf(shape);
    auto depth = double(s.depth), valueDepth = double(s.valueDepth);
    return 2 * scores(shape) *
           (isGrad ? 3 * depth + 2 * valueDepth : depth + valueDepth);
  }

  /// Of the views, not of the tensors that they lie in.
  double bytes(const LaunchShape &shape) const {
    AttentionSizes s = sizesOf(shape);
    double elements = 0;
    for (size_t i = 0; i < (isGrad ? 8 : 4); ++i)
      elements += volumeOf(s.shape(i));
    double terms = shape.operand(firstHeadInput() + 3).bytes() +
                   shape.operand(firstHeadInput() + 4).bytes();
    if (shape.number("trains_bias"))
      terms += shape.outputs.back().bytes();
    return elements * double(shape.operand(0).elementBytes) +
           shape.operand(isGrad ? 2 : kResult - 1).bytes() + terms;
  }

  LaunchFeatures features(const LaunchShape &shape) const {
    AttentionSizes s = sizesOf(shape);
    return {{1, shape.operations, scores(shape), shape.bytes,
             volumeOf({s.batch, s.heads})},
            {0.5 * log2Of(volumeOf({s.batch, s.heads})),
             log2Of(double(s.queries)), log2Of(double(s.keys)),
             log2Of(double(s.depth)),
             shape.param("causal").empty() ? 0.0 : 1.0}};
  }

  void call(CallBuilder &c) const;
};

} // namespace

/// Those of q, k, v and y, or from tensor 4 on of their gradients.
static Arg headStrides(CallBuilder &c, const AttentionSizes &sizes,
                       size_t first) {
  Arg all = Arg::group("AttentionStrides{", {});
  for (size_t i = first; i < first + 4; ++i) {
    auto [batch, heads, rows, depth] = sizes.shape(i);
    SmallVector<int64_t> view = {0, heads * rows * depth, rows * depth, depth};
    if (c.has("views") && c.integers("views").size() < 4 * i + 4)
      c.fail("attention needs a view of each tensor");
    else if (c.has("views"))
      view = llvm::to_vector(c.integers("views").slice(4 * i, 4));
    all.items.push_back(Arg::list(view));
  }
  return all;
}

static int biasInputOf(CallBuilder &c) {
  return int(c.numInputs()) - (c.has("has_sinks") ? 2 : 1);
}

/// Appends the fields of the runtime's AttentionSizes from `causal` on; those
/// at the end that have their defaults are not printed.
static void describeOptions(CallBuilder &c, std::vector<Arg> &fields) {
  auto flag = [&](StringRef name) { return c.flag(name).unless("false"); };
  auto real = [&](StringRef name, const char *fallback) {
    return c.has(name) ? c.real(name) : Arg(fallback).unless(fallback);
  };
  const Arg zero = Arg("0").unless("0");
  for (StringRef side : {"causal", "window_start"}) {
    fields.push_back(flag(side));
    fields.push_back(c.has(side) ? Arg::shardBegin(c.integers("global_shape"),
                                                   2, c.integer(side))
                                 : zero);
  }
  llvm::append_range(
      fields,
      std::vector<Arg>{
          real("outside", "-std::numeric_limits<float>::infinity()"),
          real("softcap", "0.0f"),
          c.has("biased") ? c.dims(biasInputOf(c)) : Arg("{}").unless("{}"),
          flag("trains_bias"), flag("mask_replaces_bias"), flag("mask_repeats"),
          c.has("mask_repeats") ? shardStarts(c).items[0] : zero,
          flag("fast")});
}

/// Passes the results in the order dq, dk, dv, where one may stand for several.
static void passTargets(CallBuilder &c) {
  std::vector<Arg> outputs(c.arguments.begin() + c.numInputs(),
                           c.arguments.end());
  c.arguments.erase(c.arguments.begin() + c.numInputs(), c.arguments.end());
  for (int64_t target : c.integers("targets")) {
    if (size_t(target) >= outputs.size())
      return c.fail("a gradient of attention has no result");
    c.arguments.push_back(outputs[target]);
  }
}

static void passDropout(CallBuilder &c) {
  c.constructor.push_back(Arg::group(
      "AttentionDropout{",
      {c.real("ratio"), Arg::group("std::uint32_t(", {c.integer("stream")}),
       c.list("global_shape"), shardStarts(c)}));
  std::vector<Arg> draw = dropoutDraw(c);
  draw[1] = Arg::group("std::uint64_t(", {draw[1]});
  c.arguments.push_back(Arg::group("DropoutDraw{", draw));
}

void AttentionPass::call(CallBuilder &c) const {
  int q = firstHeadInput(), mask = q + 3;
  bool isBiased = c.has("biased"), hasSinks = c.has("has_sinks");
  int masks = biasInputOf(c) - mask + (isBiased ? 0 : 1);
  if (masks < 0 || masks > 1 || (c.has("trains_bias") && !isBiased) ||
      (isGrad && hasSinks))
    return c.fail(
        "attention takes one mask at most, and a bias if it is biased");
  for (StringRef name : {"global_shape", "micro_shape"})
    if (c.has(name) && c.integers(name).size() != 4)
      return c.fail("attention needs scores of four dimensions");
  if (c.has("mask_repeats") && !c.has("global_shape"))
    return c.fail("a repeating mask needs the shape of all scores");
  AttentionSizes sizes =
      c.has("sizes")
          ? AttentionSizes::fromList(c.integers("sizes"))
          : AttentionSizes::of(c.shape(q), c.shape(q + 1), c.shape(q + 2));
  Arg described = Arg::group("AttentionSizes{", Arg::list(sizes.list()).items);
  llvm::append_range(described.items,
                     std::vector<Arg>{c.real("scale"), c.dtype(q),
                                      masks ? c.dims(mask) : Arg::list({})});
  if (c.has("global_shape"))
    describeOptions(c, described.items);
  c.construct(isGrad ? "AttentionGrad" : "Attention", isGrad ? "Grad" : "",
              {described, headStrides(c, sizes, 0)});
  if (isGrad)
    c.constructor.push_back(headStrides(c, sizes, 4));
  else
    c.outputNames[1] = "softmax statistics";
  if (masks)
    c.inputNames[mask] = "attention mask";

  for (int i = 0; isGrad && i < int(c.numOutputs()); ++i) {
    bool isOfBias = c.has("trains_bias") && i + 1 == int(c.numOutputs());
    if (c.type(kResult - i).getElementType() !=
        c.type(isOfBias ? int(c.numInputs()) - 1 : q).getElementType())
      return c.fail("a gradient of attention has another type than its tensor");
  }

  // The kernel takes the bias last, and then the sinks or the bias's gradient.
  std::vector<Arg> last(c.arguments.begin() + mask + masks,
                        c.arguments.begin() + c.numInputs());
  if (hasSinks && !isBiased)
    last.insert(last.begin(), "nullptr");
  if (c.has("trains_bias"))
    last.push_back(c.arguments.back());
  if (c.has("targets"))
    passTargets(c);
  else if (c.has("trains_bias"))
    c.arguments.pop_back();
  c.arguments.erase(c.arguments.begin() + mask + masks,
                    c.arguments.begin() + c.numInputs());
  if (masks == 0)
    c.arguments.insert(c.arguments.begin() + mask, "nullptr");
  if (c.has("ratio"))
    passDropout(c);
  else if (!last.empty())
    c.arguments.emplace_back("DropoutDraw{}");
  llvm::append_range(c.arguments, last);
}

template <bool kIsGrad> static KernelDefinition attention(StringRef name) {
  static constexpr AttentionPass kPass{kIsGrad};
  using E = Elements;
  KernelOperands forward{
      {E::factor, E::factor, E::factor, E::f32}, {E::factor, E::f32}, 3, 6};
  KernelOperands backward{
      {E::factor, E::factor, E::f32, E::factor, E::factor, E::factor, E::f32},
      {E::factor, E::product, E::product, E::f32},
      6,
      8};
  backward.minOutputs = 1;
  return {name,
          kIsGrad ? backward : forward,
          {[](const LaunchShape &s) { return kPass.flops(s); },
           [](const LaunchShape &s) { return kPass.features(s); },
           [](const LaunchShape &s) { return kPass.bytes(s); }},
          [](CallBuilder &c) { kPass.call(c); },
          {"stream", "global_shape", "micro_shape", "sample_stride", "views",
           "targets"}};
}

//===----------------------------------------------------------------------===//
// Layers that work row by row
//===----------------------------------------------------------------------===//

static void rotary(CallBuilder &c) {
  c.construct(
      "Rotary", c.has("transposed") ? "Grad" : "",
      {Arg::group("RotarySizes{", {c.dims(0), c.dims(1), c.flag("interleaved"),
                                   c.flag("transposed"), c.dtype(0),
                                   Arg(c.integer("offset", 0)).unless("0")})});
  c.title = "rotary " + c.suffix;
  c.inputNames = {{1, "rotary cos"}, {2, "rotary sin"}};
  c.outputNames[0] = "rotated";
  c.hasMisleadingLayer = true;
}

/// Both passes of a layer norm have this many inputs, some of them optional.
/// The last is the mask of a dropout.
static constexpr size_t kNormInputs = 5;

/// `typed` numbers the operands whose types LayerNormSizes lists, in its order.
static auto layerNorm(StringRef pass, size_t outputs,
                      const std::vector<std::optional<size_t>> &typed) {
  return [=](CallBuilder &c) {
    SmallVector<std::optional<int>> operands =
        c.passNulls(kNormInputs, outputs);
    ArrayRef<int64_t> x = c.shape(0);
    if (x.empty())
      return c.fail("layer normalization needs rows");
    Arg sizes = Arg::group("LayerNormSizes{",
                           {countOf(x.drop_back()), x.back(), c.real("eps"),
                            c.flag("rms").unless("false")});
    for (std::optional<size_t> i : typed) {
      std::optional<int> operand = i ? operands[*i] : std::nullopt;
      sizes.items.push_back((operand ? c.dtype(*operand) : Arg("DType::f32"))
                                .unless("DType::f32"));
    }
    const bool drops = operands[kNormInputs - 1].has_value();
    if (drops)
      sizes = Arg::group("withDropout(", {sizes, c.real("ratio")});
    c.construct("LayerNorm" + pass.str(), pass, {sizes});
    // A norm that takes in a residual connection also writes the sum. Its
    // gradient then takes that of the sum, and writes that of the residual.
    bool addsResidual = operands[pass.empty() ? 1 : 3].has_value();
    c.title = (Twine(drops ? "dropout " : "") + (addsResidual ? "add " : "") +
               (c.has("rms") ? "rms norm " : "layer norm ") + pass)
                  .str();
    if (addsResidual)
      c.outputNames[pass.empty() ? 1 : 0] = "residual";
    // The call ends with what most norms lack: the rounded copy or the stores
    // of the gradients of gamma, beta and the bias, and then the mask.
    Arg kept = std::move(c.arguments[kNormInputs - 1]);
    c.arguments.erase(c.arguments.begin() + kNormInputs - 1);
    if (pass.empty())
      c.arguments.back() = std::move(c.arguments.back()).unless("nullptr");
    else
      for (std::optional<int> sum : ArrayRef(operands).take_back(3))
        c.arguments.push_back(c.store(sum));
    c.arguments.push_back(std::move(kept).unless("nullptr"));
  };
}

static double classesOf(const LaunchShape &shape) {
  return shape.operand(1).dim(shape.number("transpose_b") ? 0 : 1);
}

static double logitsOf(const LaunchShape &shape) {
  return shape.operand(kResult).elements() * classesOf(shape);
}

static double linearCrossEntropyFlops(const LaunchShape &shape) {
  bool hasWeightGrad = shape.operand(kResult - 2).dims.size() == 2;
  return (hasWeightGrad ? 6 : 4) * logitsOf(shape) * shape.operand(0).dim(-1);
}

/// Chunks of the logits are written and read in f32, and their gradient is
/// written once and read twice.
static double linearCrossEntropyBytes(const LaunchShape &shape) {
  return operandBytes(shape) +
         logitsOf(shape) * double(8 + 3 * shape.operand(0).elementBytes);
}

static LaunchFeatures linearCrossEntropyFeatures(const LaunchShape &shape) {
  return {{1, shape.operations, logitsOf(shape), shape.operand(1).bytes()},
          {log2Of(shape.operand(kResult).elements()),
           log2Of(shape.operand(0).dim(-1)), log2Of(classesOf(shape))}};
}

static void linearCrossEntropy(CallBuilder &c) {
  SmallVector<std::optional<int>> operands = c.passNulls(5, 4);
  ArrayRef<int64_t> x = c.shape(0), w = c.shape(1);
  if (x.empty() || w.size() != 2)
    return c.fail("a linear layer needs rows and a matrix");
  Arg sizes =
      Arg::group("LinearCrossEntropySizes{",
                 {countOf(x.drop_back()), x.back(),
                  w[c.has("transpose_b") ? 0 : 1], c.flag("transpose_b"),
                  c.real("scale"), c.dtype(0), c.dtype(kResult - 1)});
  if (c.has("logit_scale") || c.has("softcap"))
    llvm::append_range(
        sizes.items,
        std::vector<Arg>{/*chunk=*/"0", c.flag("tf32"), /*budget=*/"0",
                         c.real("logit_scale", 1), c.real("softcap", 0)});
  if (c.elementBytes(0) == 2)
    sizes = Arg::group("roundingLogits(", {sizes});
  if (std::optional<int> factor = operands[4];
      factor && !c.shape(*factor).empty())
    sizes = Arg::group("withRowFactors(", {sizes});
  c.construct("LinearCrossEntropy", "", {c.inTf32(sizes)});
  c.arguments.push_back(c.has("reweighted") ? Arg::runTime("rank.labelWeight")
                                            : Arg("1.0f").unless("1.0f"));
  // The last outputs are the gradients of the weight and the bias.
  for (std::optional<int> sum : ArrayRef(operands).take_back(2))
    c.arguments.push_back(c.store(sum));
}

std::vector<KernelDefinition> fusedLayerKernels() {
  using E = Elements;
  KernelCost memory = memoryBound();
  auto reals = [](size_t minInputs, size_t outputs) {
    return KernelOperands{{E::real, E::real, E::realOrFlags},
                          std::vector(outputs, E::real),
                          minInputs,
                          kNormInputs,
                          /*inPlace=*/false,
                          /*minOutputs=*/1};
  };
  return {
      attention</*kIsGrad=*/false>("nn.attention"),
      attention</*kIsGrad=*/true>("nn.attention_grad"),
      {"nn.rotary", {{E::factor, E::f32, E::f32}, {E::factor}}, memory, rotary},
      {"nn.layer_norm", reals(1, 3), memory,
       layerNorm("", /*outputs=*/3, /*typed=*/{5, 1, 0, std::nullopt, 7})},
      {"nn.layer_norm_grad", reals(2, 5), memory,
       layerNorm("Grad", /*outputs=*/5, /*typed=*/{0, 6, 1, 5})},
      {"nn.linear_cross_entropy",
       {{E::factor, E::factor, E::any},
        {E::f32, E::product, E::f32, E::f32},
        /*minInputs=*/3,
        /*maxInputs=*/5,
        /*inPlace=*/false,
        /*minOutputs=*/2},
       {linearCrossEntropyFlops, linearCrossEntropyFeatures,
        linearCrossEntropyBytes},
       linearCrossEntropy,
       {"reweighted"}},
  };
}

} // namespace partita::nn
