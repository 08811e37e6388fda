//===- Bucket.cpp - Parameters that are synced together -------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Schedule/Bucket.h"
#include "dialects/NN/IR/NNOps.h"

using namespace mlir;
using namespace partita;

void Bucket::append(StringRef parameter, int64_t size) {
  parameters.push_back(parameter);
  offsets.push_back(int64_t(llvm::alignTo(bytes, alignment)));
  sizes.push_back(size);
  bytes = offsets.back() + size;
}

std::vector<int64_t> Bucket::shares() const {
  if (!hasServers())
    return owners.parts(bytes / elementBytes());
  std::vector<int64_t> weights(ranks, 0);
  weights.resize(ranks + servers, 1);
  return dist::divideByWeights(bytes / elementBytes(), weights);
}

spmd::ShardAttr Bucket::shardAttr(int64_t offset) const {
  return spmd::ShardAttr::get(axes.getContext(), axes, bytes / elementBytes(),
                              offset / elementBytes());
}

std::string Bucket::label(size_t number) const {
  constexpr size_t kMost = 8;
  std::string label = "bucket " + std::to_string(number) + ":";
  for (auto [i, name] : llvm::enumerate(parameters)) {
    if (i == kMost && parameters.size() > kMost + 1)
      return label + " and " + std::to_string(parameters.size() - i) + " more";
    label += (i ? ", " : " ") + name.str();
  }
  return label;
}

UpdateOperands::UpdateOperands(
    const Bucket &bucket, const std::string &suffix,
    llvm::function_ref<Value(StringRef, int64_t, bool)> view) {
  parameters = view("parameters" + suffix, bucket.parameterBegin,
                    bucket.placements.shardsValue());
  gradients = view("gradients" + suffix, bucket.reducedBegin(),
                   bucket.hasGradientShard());
  inputs = {parameters, gradients};
  outputs = {parameters};
  for (auto [what, begin] : llvm::zip_equal(
           nn::updateStateNames(bucket.updates.front()), bucket.stateBegins)) {
    Value state =
        view((what + suffix).str(), begin, bucket.placements.shardsState());
    inputs.push_back(state);
    outputs.push_back(state);
  }
}
