//===- MergeAdapters.cpp - LoRA adapters into their weights ---------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/Export/MergeAdapters.h"
#include "dialects/NN/IR/Adapters.h"
#include "dialects/NN/IR/TensorBytes.h"
#include <cstring>

using namespace llvm;

namespace partita::nn::importer {
namespace {

/// A tensor with all dimensions but the first as its columns.
struct Matrix {
  /// Has no elements unless `stored` holds floating-point numbers.
  Matrix(mlir::MLIRContext *context, const StoredTensor *stored,
         bool transposed = false) {
    if (!stored || stored->bytes.empty())
      return;
    mlir::Type element = typeOf(context, *stored).getElementType();
    if (!isa<mlir::FloatType>(element))
      return;
    std::string bytes =
        convertFloats(stored->bytes, element, mlir::Float32Type::get(context));
    values.resize(bytes.size() / sizeof(float));
    rows = stored->shape.empty() ? 1 : stored->shape.front();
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

void mergeAdapter(SafetensorsFile &weights, const std::string &name,
                  StringRef scaleSuffix, Reporter &reporter) {
  bool isTransposed = scaleSuffix == kAdapterScaleTransposed;
  auto take = [&](StringRef suffix) {
    Matrix matrix(reporter.getContext(), weights.find(name + suffix.str()),
                  isTransposed);
    weights.tensors.erase(name + suffix.str());
    return matrix;
  };
  Matrix weight(reporter.getContext(), weights.find(name));
  Matrix left = take(kAdapterB), right = take(kAdapterA),
         scale = take(scaleSuffix);
  if (isTransposed)
    std::swap(left, right);
  if (weight.values.empty() || scale.values.size() != 1 ||
      left.rows != weight.rows || left.columns != right.rows ||
      right.columns != weight.columns)
    return reporter.error(
        "the LoRA adapter of " + quote(name) +
        " cannot be merged: the weight or a factor is missing or of another "
        "shape; expected the file as --save wrote it");
  weight.addProduct(scale.values.front(), left, right);
  const auto &merged = weights.merged.emplace_back(std::move(weight.values));
  StoredTensor &stored = weights.tensors.at(name);
  stored.type = "F32";
  stored.bytes = {reinterpret_cast<const char *>(merged.data()),
                  merged.size() * sizeof(float)};
}

} // namespace

void mergeAdapters(SafetensorsFile &weights, const ModelFile &model,
                   Reporter &reporter) {
  // A model may bring adapters of its own, which are weights like any other.
  StringSet<> initializers;
  for (const onnx::TensorProto &tensor : model.getModel().graph().initializer())
    initializers.insert(tensor.name());
  for (StringRef name :
       to_vector_of<std::string>(make_first_range(weights.tensors)))
    for (StringRef suffix : {kAdapterScale, kAdapterScaleTransposed})
      if (name.ends_with(suffix) && !initializers.contains(name))
        mergeAdapter(weights, name.drop_back(suffix.size()).str(), suffix,
                     reporter);
  if (!weights.merged.empty())
    reporter.finding("merged " + Twine(weights.merged.size()) +
                     " LoRA adapter(s) into their weights");
}

} // namespace partita::nn::importer
