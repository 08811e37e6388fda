//===- GraphEditor.h - Rewriting the initializers of a graph ----*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Adds initializers and nodes to a model. A new initializer refers to the bytes
// of the one it is made of wherever it can, so that weights stay in their file.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DIALECTS_NN_IMPORT_RESTORATION_GRAPHEDITOR_H
#define PARTITA_DIALECTS_NN_IMPORT_RESTORATION_GRAPHEDITOR_H

#include "dialects/NN/Import/Files/TensorData.h"
#include "dialects/NN/Import/Restoration/Restoration.h"
#include "llvm/ADT/DenseMap.h"
#include <deque>

namespace partita::nn::importer {

inline llvm::ArrayRef<int64_t> dimsOf(const ::onnx::TensorProto &tensor) {
  return {tensor.dims().data(), static_cast<size_t>(tensor.dims_size())};
}

int64_t intAttributeOf(const ::onnx::NodeProto &node, llvm::StringRef name,
                       int64_t absent);
void setIntAttribute(::onnx::NodeProto &node, llvm::StringRef name,
                     int64_t value);

class GraphEditor {
public:
  GraphEditor(ModelFile &file, Restoration &result);

  /// The well-formed, non-empty floating-point initializer `name`, or null.
  const ::onnx::TensorProto *find(llvm::StringRef name) const {
    return weights.lookup(name);
  }
  std::string bytesOf(const ::onnx::TensorProto &tensor) const;
  /// Bytes per element.
  int64_t widthOf(const ::onnx::TensorProto &tensor) const;
  bool isSplat(const ::onnx::TensorProto &tensor) const;

  /// Makes `source`, or its transpose, the module's tensor `name` of `shape`
  /// unless that exists. Returns the value that replaces `source`; "" where the
  /// sizes do not fit.
  std::string restore(const std::string &name,
                      const ::onnx::TensorProto &source,
                      llvm::ArrayRef<int64_t> shape, bool transposed = false);
  /// The same for a linear layer's transposed weight.
  std::string restoreTransposed(const std::string &name,
                                const ::onnx::TensorProto &source);
  /// Adds the module's tensor `name` with elements taken from `source`.
  ModuleTensor &define(const std::string &name,
                       const ::onnx::TensorProto &source,
                       llvm::ArrayRef<int64_t> shape, const std::string &bytes);
  /// Renames one of the module's tensors; readers keep the old name.
  void rename(const std::string &from, const std::string &to);
  /// A copy of `source` that is not trained.
  std::string constantCopy(const ::onnx::TensorProto &source);

  /// Constants, and nodes that go before `user` or else before all others.
  std::string ints(llvm::ArrayRef<int64_t> values);
  std::string scalar(float value);
  std::string boolean(bool value);
  ::onnx::NodeProto &addNode(llvm::StringRef opType,
                             llvm::ArrayRef<std::string> inputs,
                             const ::onnx::NodeProto *user = nullptr);
  std::string reshape(const std::string &value, llvm::ArrayRef<int64_t> shape);

  /// These note what cannot be undone, in Restoration::lost and ::reshaped.
  void lose(llvm::StringRef what, llvm::StringRef name);
  void noteReshaped(llvm::StringRef what, llvm::StringRef name);

  /// Inserts the new nodes, and drops cleared nodes and replaced initializers.
  void finish();

  ::onnx::GraphProto &graph;
  Restoration &result;

private:
  std::string freshName(const llvm::Twine &stem);
  ::onnx::TensorProto &addInitializer(const std::string &name, int dataType,
                                      llvm::ArrayRef<int64_t> shape);

  ModelFile &file;
  llvm::StringMap<const ::onnx::TensorProto *> weights;
  /// All names of values, and how often each was the stem of a new one.
  llvm::StringMap<unsigned> taken;
  std::map<const ::onnx::NodeProto *, std::deque<::onnx::NodeProto>> added;
};

} // namespace partita::nn::importer

#endif // PARTITA_DIALECTS_NN_IMPORT_RESTORATION_GRAPHEDITOR_H
