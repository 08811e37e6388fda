//===- LibraryCalls.cpp - Which library kernels a rank has made -----------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "LibraryCalls.h"

#include "base/Routes.h"

#include <algorithm>

using namespace partita;
using namespace partita::kernels;

std::vector<LibraryCall> &kernels::libraryCalls() {
  thread_local std::vector<LibraryCall> calls;
  return calls;
}

static std::string when(bool holds, const std::string &text) {
  return holds ? text : "";
}

static std::string typesOf(DType factors, DType result, bool tf32) {
  return std::string(" in ") + (tf32 ? "tf32" : nameOf(factors)) +
         when(result != factors, std::string(" to ") + nameOf(result));
}

static std::string textOf(const MatmulCall &call) {
  const MatmulSizes &s = call.sizes;
  auto factor = [&](std::int64_t stride, Dims shape, bool isTransposed) {
    if (isTransposed)
      std::swap(shape[0], shape[1]);
    if (stride != 0)
      shape.insert(shape.begin(), s.batch);
    return toString(shape) + when(isTransposed, "^T");
  };
  return "the matmul of " + factor(s.strideA, {s.m, s.k}, s.transA) + " and " +
         factor(s.strideB, {s.k, s.n}, s.transB) +
         typesOf(call.factors, call.result, s.tf32) +
         when(call.epilogue != Epilogue::none, ", with a bias") +
         when(call.epilogue == Epilogue::biasRelu, " and ReLU") +
         when(s.accumulate, ", accumulated");
}

static std::string textOf(const ConvCall &call) {
  const ConvSizes &s = call.sizes;
  auto list = [](const std::string &name, const Dims &values,
                 std::int64_t usual) {
    auto isUsual = [&](std::int64_t value) { return value == usual; };
    return when(!std::all_of(values.begin(), values.end(), isUsual),
                ", " + name + " " + toString(values));
  };
  auto joined = [](Dims first, const Dims &rest) {
    first.insert(first.end(), rest.begin(), rest.end());
    return first;
  };
  return when(call.pass == ConvPass::inputGrad, "the input gradient of ") +
         when(call.pass == ConvPass::filterGrad, "the filter gradient of ") +
         "the convolution of " +
         toString(joined({s.batch, s.inChannels}, s.in)) + " with " +
         toString(joined({s.outChannels, s.inChannels / s.groups}, s.kernel)) +
         typesOf(call.factors, call.result, s.tf32) +
         list("strides", s.strides, 1) + list("dilations", s.dilations, 1) +
         list("pads", joined(s.padLow, s.padHigh), 0) +
         when(s.channelsLast, ", channels last") +
         when(call.hasBias, ", with a bias");
}

static std::string textOf(const AttentionCall &call) {
  const AttentionSizes &s = call.sizes;
  return when(call.isGradient, "the gradient of ") + when(s.causal, "causal ") +
         "attention of " + toString({s.batch, s.heads, s.queries, s.depth}) +
         " to " + toString({s.batch, s.keyHeads, s.keys, s.valueDepth}) +
         typesOf(s.type, s.type, /*tf32=*/false) +
         when(!s.mask.empty(), ", with a mask of " + toString(s.mask)) +
         when(!s.bias.empty(), ", with a bias of " + toString(s.bias)) +
         when(s.windowed, ", in a window") +
         when(s.softcap > 0, ", soft-capped") +
         when(call.plan.ratio > 0, ", with dropout");
}

static std::string textOf(const RoutedCall &call) {
  const RoutedSizes &s = call.sizes;
  return when(call.isGradient, "the gradient of ") + "the grouped matmul of " +
         toString({s.tokens, s.choices, s.k}) + " and " +
         toString({s.experts, s.k, s.n}) +
         typesOf(s.factors, s.result, /*tf32=*/false) +
         when(s.transW, ", stored transposed") +
         when(!s.yPerChoice, ", summed over the choices");
}

int kernels::engineChoiceOf(const LibraryCall &call) {
  auto found = engineChoices().find(describe(call));
  return found == engineChoices().end() ? 0 : found->second;
}

std::string kernels::describe(const LibraryCall &call) {
  return std::visit([](const auto &each) { return textOf(each); }, call);
}
