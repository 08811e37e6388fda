//===- AttentionRules.cpp - Which graphs of attention are valid -----------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The forms are those of docs/operations/Attention.md in cudnn-frontend 1.35.
// The refusals are those of its headers sdpa_support_surface.h and
// scaled_dot_product_flash_attention.h, and of the engines of cuDNN 9.19.
// test/cudnn compares them with the real library.
//
//===----------------------------------------------------------------------===//

#include "AttentionRules.h"

#include "Fault.h"
#include "Settings.h"

using namespace emulation;
using namespace emulation::attention;
using cudnn_frontend::DataType_t;

using Sizes = std::vector<std::int64_t>;

Element attention::elementOf(const Graph &graph, const SharedTensor &tensor) {
  DataType_t type =
      tensor->type == DataType_t::NOT_SET ? graph.io : tensor->type;
  return type == DataType_t::BFLOAT16 ? Element::bf16
         : type == DataType_t::HALF   ? Element::f16
                                      : Element::f32;
}

static void expectOf(const char *tensor, bool holds, const char *what) {
  if (!holds)
    fault("Graph::build", std::string("found a tensor ") + tensor +
                              " that differs, expected " + what);
}

static void checkDense(const char *name, const SharedTensor &tensor) {
  expectOf(name, tensor->dim.size() == 4 && tensor->stride.size() == 4,
           "4 sizes and strides");
  std::int64_t stride = 1;
  for (std::size_t i = 4; i-- > 0; stride *= tensor->dim[i])
    expectOf(name, tensor->stride[i] == stride, "dense strides");
}

static void checkList(const char *name, const SharedTensor &tensor,
                      std::int64_t count, DataType_t type) {
  if (!tensor)
    return;
  checkDense(name, tensor);
  expectOf(name, tensor->dim == Sizes{count, 1, 1, 1} && tensor->type == type,
           "the documented number and type of integers");
}

static void checkHeads(const Graph &graph) {
  for (std::size_t role = 0; role < graph.tensors.size(); ++role)
    expectOf(kNames[role],
             graph.tensors[role]->dim.size() == 4 &&
                 graph.tensors[role]->stride.size() == 4,
             "4 sizes and strides");
  const Sizes &q = graph.tensors[kQ]->dim, &v = graph.tensors[kV]->dim;
  const Sizes k = {q[0], v[1], v[2], q[3]}, o = {q[0], q[1], q[2], v[3]};
  const Sizes shapes[] = {q, k, v, o, {q[0], q[1], q[2], 1}, o, q, k, v};
  expectOf("V", v[0] == q[0] && v[1] > 0 && q[1] % v[1] == 0,
           "the batch of Q and a divisor of its heads");
  for (std::size_t role = 0; role < graph.tensors.size(); ++role) {
    const SharedTensor &tensor = graph.tensors[role];
    const char *name = kNames[role];
    expectOf(name, tensor->dim == shapes[role], "sizes that fit Q and V");
    expectOf(name, tensor->isOutput == (role >= (isBackward(graph) ? kDq : kO)),
             "set_output for results only");
    expectOf(name,
             (elementOf(graph, tensor) == Element::f32) == (role == kStats),
             "floats in Stats and 16 bits in all others");
    // Compute capabilities 8 and 12 take no ragged statistics.
    expectOf(name, bool(tensor->offsets) == (isRagged(graph) && role != kStats),
             "offsets for all tensors but Stats, or for none");
    checkList(name, tensor->offsets, q[0] + 1, DataType_t::INT32);
    if (role == kStats) {
      checkDense(name, tensor);
      continue;
    }
    const Sizes &dim = tensor->dim, &stride = tensor->stride;
    expectOf(name, stride[3] == 1 && dim[3] % 8 == 0 && dim[3] <= 256,
             "contiguous features, a multiple of 8 up to 256");
    for (std::size_t i = 0; i < 3; ++i)
      expectOf(name, stride[i] > 0 && stride[i] % 8 == 0,
               "strides that are positive multiples of 8");
    expectOf(name, !tensor->offsets || stride[2] >= dim[1] * stride[1],
             "the heads of a token side by side where it is ragged");
  }
}

void attention::checkDocumented(const Graph &graph) {
  if (graph.tensors.empty() || graph.intermediate != DataType_t::FLOAT ||
      graph.compute != DataType_t::FLOAT)
    fault("Graph::build", "found another graph, expected one attention that "
                          "computes in FLOAT");
  checkHeads(graph);
  const auto &options = graph.options;
  const Sizes &q = graph.tensors[kQ]->dim;
  const std::int64_t keys = graph.tensors[kK]->dim[2];
  if (const SharedTensor &bias = options.bias) {
    checkDense("Bias", bias);
    const Sizes &dim = bias->dim;
    expectOf("Bias",
             (dim[0] == 1 || dim[0] == q[0]) &&
                 (dim[1] == 1 || dim[1] == q[1]) && dim[2] == q[2] &&
                 dim[3] == keys,
             "[1 or B, 1 or H, queries, keys]");
  }
  if (options.dbias) {
    checkDense("dBias", options.dbias);
    expectOf("dBias", options.bias && options.dbias->dim == options.bias->dim,
             "the sizes of Bias");
  }
  checkList("seq_len_q", options.queryLengths, q[0], DataType_t::INT32);
  checkList("seq_len_kv", options.keyLengths, q[0], DataType_t::INT32);
  checkList("Seed", options.seed, 1, DataType_t::INT64);
  checkList("Offset", options.counter, 1, DataType_t::INT64);

  // On Hopper these give NaN for very low scores.
  bool isCausal = options.rightBound && !options.bias && !options.keyLengths;
  if (isBackward(graph) && settings().architecture / 10 == 9 &&
      (q[2] == 1 || (keys % 128 == 64 && !isCausal)))
    fault("Graph::build",
          "found a backward pass of one query, or of an odd multiple of 64 "
          "keys, expected one that cuDNN computes without NaN");
}

static std::string refusalOfBackward(const Graph &graph) {
  const auto &options = graph.options;
  const int generation = settings().architecture / 10;
  const std::int64_t d = graph.tensors[kQ]->dim[3];
  const std::int64_t e = graph.tensors[kV]->dim[3];
  if (graph.tensors[kQ]->dim[2] == 1 && graph.tensors[kK]->dim[2] == 1)
    return "one query and one key";
  if (generation != 9 && std::max(d, e) > 128 &&
      !(generation == 10 && d == 192 && e == 128))
    return "heads of more than 128 features";
  if ((options.mostQueries || options.mostKeys) && !isRagged(graph))
    return "a number of tokens without ragged tensors";
  if (generation == 10 && options.dbias && isRagged(graph))
    return "dBias of ragged tensors";
  if (options.dbias && elementOf(graph, options.dbias) == Element::f32)
    return "dBias in floats";
  if ((generation == 8 || generation == 12) && options.modifierGradient)
    return "the gradient of an activation";
  if (generation == 10 && options.dbias && options.seed)
    return "dBias beside dropout";
  if (!options.isDeterministic)
    return "";
  if (generation == 10 && options.bias && (options.modifier || d > 128))
    return "no deterministic kernel that compiles";
  if (generation == 10 && (options.dbias || options.seed))
    return "no deterministic dBias or dropout";
  if ((generation == 8 || generation == 12) && isRagged(graph))
    return "no deterministic ragged tensors";
  return settings().hasDeterministicConvolution ? ""
                                                : "no deterministic engine";
}

std::string attention::refusalOf(const Graph &graph) {
  const auto &options = graph.options;
  const bool isPadded = options.hasPaddingMask;
  if (settings().architecture < 80)
    return "a GPU before Ampere";
  if (isPadded != bool(options.queryLengths) ||
      isPadded != bool(options.keyLengths))
    return "a padding mask and lengths go together";
  if (isRagged(graph) && !isPadded)
    return "ragged tensors without a padding mask";
  if (options.modifier && (isPadded || options.leftBound || options.rightBound))
    return "a modifier of scores beside a mask";
  if (options.leftBound.value_or(1) < 1 || options.rightBound.value_or(0) < 0)
    return "a bound that hides the diagonal";
  if (options.leftBound && !isPadded &&
      graph.tensors[kQ]->dim[2] > graph.tensors[kK]->dim[2])
    return "a window with more queries than keys";
  if (options.dropout == 1.0f)
    return "dropout of everything";
  return isBackward(graph) ? refusalOfBackward(graph) : "";
}
