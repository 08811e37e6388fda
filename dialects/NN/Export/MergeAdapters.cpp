//===- MergeAdapters.cpp - LoRA adapters into their weights ---------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/Export/MergeAdapters.h"
#include "dialects/NN/IR/Adapters.h"
#include "dialects/NN/IR/TensorBytes.h"
#include "runtime/io/FourBitWeight.h"
#include <cstring>

using namespace llvm;

namespace partita::nn::importer {
namespace {

/// A tensor with all dimensions but the first as its columns.
struct Matrix {
  Matrix(mlir::MLIRContext *context, const StoredTensor &stored,
         bool transposed = false) {
    mlir::Type element = typeOf(context, stored).getElementType();
    std::string bytes = stored.fourBit
                            ? stored.fourBit->decodeAll()
                            : convertFloats(stored.bytes, element,
                                            mlir::Float32Type::get(context));
    values.resize(bytes.size() / sizeof(float));
    rows = stored.shape.empty() ? 1 : stored.shape.front();
    columns = static_cast<int64_t>(values.size()) / rows;
    if (transposed) {
      bytes = transposeBytes(bytes, rows, sizeof(float));
      std::swap(rows, columns);
    }
    std::memcpy(values.data(), bytes.data(), bytes.size());
  }

  /// Each element is rounded at its own magnitude only once.
  void addProduct(float scale, const Matrix &left, const Matrix &right) {
    std::vector<float> sums;
    for (int64_t i = 0; i < rows; ++i) {
      sums.assign(columns, 0);
      for (int64_t k = 0; k < left.columns; ++k)
        for (int64_t j = 0; j < columns; ++j)
          sums[j] +=
              left.values[i * left.columns + k] * right.values[k * columns + j];
      for (int64_t j = 0; j < columns; ++j)
        values[i * columns + j] += scale * sums[j];
    }
  }

  int64_t rows = 0, columns = 0;
  std::vector<float> values;
};

/// Returns the rows and columns of a Matrix; 0 unless it holds floats.
std::pair<int64_t, int64_t> sizesOf(mlir::MLIRContext *context,
                                    const StoredTensor &stored) {
  if (stored.bytes.empty())
    return {0, 0};
  mlir::RankedTensorType type = typeOf(context, stored);
  if (!isa<mlir::FloatType>(type.getElementType()))
    return {0, 0};
  int64_t rows = stored.shape.empty() ? 1 : stored.shape.front();
  return {rows, type.getNumElements() / rows};
}

/// Returns the name of the weight that `owner` stands for, which is another one
/// for an output head that is tied to a table.
std::string weightOf(const TrainedModel &model, const std::string &owner) {
  for (const auto &[name, tensor] : model.file->restoration.tensors)
    if (is_contained(tensor.ties, owner) && model.weights->find(name))
      return name;
  return owner;
}

/// Returns the adapter of one expert of a stack.
Adapter adapterOfExpert(const Adapter &stack, int64_t expert) {
  Adapter one = stack;
  for (StoredTensor *tensor : {&one.weight, &one.a, &one.b}) {
    size_t bytes = tensor->bytes.size() / tensor->shape.front();
    tensor->bytes = tensor->bytes.substr(expert * bytes, bytes);
    tensor->shape.erase(tensor->shape.begin());
  }
  return one;
}

void takeAdapter(TrainedModel &model, const std::string &owner,
                 StringRef scaleSuffix, Reporter &reporter) {
  mlir::MLIRContext *context = reporter.getContext();
  auto take = [&](StringRef suffix) {
    auto node = model.weights->tensors.extract(owner + suffix.str());
    return node ? node.mapped() : StoredTensor();
  };
  const StoredTensor *weight = model.weights->find(weightOf(model, owner));
  Adapter adapter{weight ? *weight : StoredTensor(), take(kAdapterA),
                  take(kAdapterB), 0, scaleSuffix == kAdapterScaleTransposed};
  StoredTensor scale = take(scaleSuffix);
  Adapter one = adapter.experts() > 0 ? adapterOfExpert(adapter, 0) : adapter;
  auto [rank, in] = sizesOf(context, one.a);
  auto [out, rankOfB] = sizesOf(context, one.b);
  if (rank == 0 || rank != rankOfB ||
      sizesOf(context, scale) != std::pair<int64_t, int64_t>(1, 1) ||
      sizesOf(context, one.weight) !=
          (adapter.isTransposed ? std::pair(in, out) : std::pair(out, in)))
    return reporter.error(
        "the LoRA adapter of " + quote(owner) +
        " cannot be merged: the weight or a factor is missing or of another "
        "shape; expected the file as --save wrote it");
  adapter.scale = Matrix(context, scale).values.front();
  model.adapters[owner] = adapter;
}

} // namespace

void takeAdapters(TrainedModel &model, Reporter &reporter) {
  // A model may bring adapters of its own, which are weights like any other.
  StringSet<> initializers;
  for (const onnx::TensorProto &tensor :
       model.file->getModel().graph().initializer())
    initializers.insert(tensor.name());
  for (StringRef name :
       to_vector_of<std::string>(make_first_range(model.weights->tensors)))
    for (StringRef suffix : {kAdapterScale, kAdapterScaleTransposed})
      if (name.ends_with(suffix) && !initializers.contains(name))
        takeAdapter(model, name.drop_back(suffix.size()).str(), suffix,
                    reporter);
}

void noteMerge(const TrainedModel &model, Reporter &reporter) {
  if (!model.adapters.empty())
    reporter.finding("merged " + Twine(model.adapters.size()) +
                     " LoRA adapter(s) into their weights");
}

std::string mergeAdapter(mlir::MLIRContext *context, const Adapter &adapter) {
  if (adapter.experts() > 0) {
    std::string merged;
    for (int64_t expert = 0; expert < adapter.experts(); ++expert)
      merged += mergeAdapter(context, adapterOfExpert(adapter, expert));
    return merged;
  }
  Matrix weight(context, adapter.weight);
  Matrix left(context, adapter.b, adapter.isTransposed),
      right(context, adapter.a, adapter.isTransposed);
  if (adapter.isTransposed)
    std::swap(left, right);
  weight.addProduct(adapter.scale, left, right);
  return {reinterpret_cast<const char *>(weight.values.data()),
          weight.values.size() * sizeof(float)};
}

} // namespace partita::nn::importer
