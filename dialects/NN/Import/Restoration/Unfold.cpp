//===- Unfold.cpp - Inverting constant folding ----------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The exporter names the values that a folded initializer came from, but not
// their attributes. Where only data movement was folded, the elements tell the
// rest: equal rows were one row of the parameter.
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/IR/TensorBytes.h"
#include "dialects/NN/Import/Files/AbsentTensors.h"
#include "dialects/NN/Import/Restoration/RestorePasses.h"
#include "llvm/Support/Endian.h"

using namespace llvm;
using namespace onnx;

namespace partita::nn::importer {
namespace {

constexpr StringLiteral kCopies[] = {"clone",      "alias",   "_to_copy",
                                     "contiguous", "type_as", "to"};
constexpr StringLiteral kReshapes[] = {"view",    "_unsafe_view", "reshape",
                                       "squeeze", "unsqueeze",    "flatten"};
constexpr StringLiteral kTransposes[] = {"t", "transpose", "permute",
                                         "numpy_t"};
constexpr StringLiteral kRepeats[] = {"expand", "repeat", "tile"};
constexpr StringLiteral kSlices[] = {"slice",  "select",           "narrow",
                                     "split",  "split_with_sizes", "chunk",
                                     "unbind", "getitem"};
constexpr StringLiteral kLookups[] = {"embedding", "index", "index_select"};

using Kinds = std::initializer_list<ArrayRef<StringLiteral>>;

bool isOneOf(StringRef op, Kinds kinds) {
  return is_contained(kCopies, op) ||
         any_of(kinds, [&](auto kind) { return is_contained(kind, op); });
}

bool usesOnly(const Folded &folded, Kinds kinds) {
  return all_of(folded.operators.keys(),
                [&](StringRef op) { return isOneOf(op, kinds); });
}

bool uses(const Folded &folded, ArrayRef<StringLiteral> kind) {
  return any_of(kind,
                [&](StringRef op) { return folded.operators.contains(op); });
}

int64_t product(ArrayRef<int64_t> sizes) {
  return mlir::ShapedType::getNumElements(sizes);
}

/// A matrix as a look-up in its distinct rows.
struct Table {
  Table(StringRef matrix, size_t rowBytes) {
    StringMap<int64_t> numbers;
    for (size_t at = 0; at < matrix.size(); at += rowBytes) {
      auto [entry, isNew] =
          numbers.try_emplace(matrix.substr(at, rowBytes), numbers.size());
      if (isNew)
        bytes += entry->first();
      indices.push_back(entry->second);
    }
    rows = numbers.size();
  }

  std::string bytes;
  int64_t rows = 0;
  SmallVector<int64_t> indices;
};

/// A class token or a set of queries, once for each sample.
std::string unfoldRepeat(GraphEditor &editor, const Folded &folded) {
  SmallVector<int64_t> shape(dimsOf(folded.tensor));
  std::string bytes = editor.bytesOf(folded.tensor);
  int64_t copies = std::exchange(shape.front(), 1);
  Table table(bytes, bytes.size() / copies);
  if (table.rows != 1)
    return "";
  if (const TensorProto *known = editor.find(folded.parameter)) {
    if (editor.bytesOf(*known) != table.bytes)
      return "";
  } else {
    editor.define(
        folded.parameter, folded.tensor,
        ArrayRef(shape).drop_front(folded.operators.contains("unsqueeze")),
        table.bytes);
  }
  // Asking the input for the batch lets --batch replace it.
  std::string count;
  for (const ValueInfoProto &input : editor.graph.input()) {
    const TensorShapeProto &dims = input.type().tensor_type().shape();
    if (count.empty() && dims.dim_size() > 0 &&
        dims.dim(0).dim_value() == copies)
      count = editor
                  .addNode("Gather",
                           {editor.addNode("Shape", {input.name()}).output(0),
                            editor.ints(0)})
                  .output(0);
  }
  NodeProto &target =
      editor.addNode("Concat", {count.empty() ? editor.ints(copies) : count,
                                editor.ints(ArrayRef(shape).drop_front())});
  setIntAttribute(target, "axis", 0);
  return editor.addNode("Expand", {folded.parameter, target.output(0)})
      .output(0);
}

/// Position embeddings and relative position biases.
std::string unfoldLookup(GraphEditor &editor, const Folded &folded) {
  std::string reordered = folded.parameter + "[rows]";
  if (editor.find(folded.parameter) || editor.find(reordered) ||
      editor.isSplat(folded.tensor))
    return "";
  ArrayRef<int64_t> dims = dimsOf(folded.tensor);
  int64_t width = editor.widthOf(folded.tensor), columns = dims.back();
  std::string bytes = editor.bytesOf(folded.tensor);
  Table table(bytes, columns * width);
  // Biases have their features, the heads, moved to the front.
  bool featuresFirst = false;
  if (uses(folded, kTransposes)) {
    int64_t heads = dims.size() > 2 ? dims.end()[-3] : dims.front();
    Table other(transposeBytes(bytes, heads, width), heads * width);
    featuresFirst = other.bytes.size() <= table.bytes.size();
    if (featuresFirst) {
      table = std::move(other);
      columns = heads;
    }
  }
  // Rows in another order must not be mistaken for the table in weights files.
  bool isView = !featuresFirst && table.bytes.size() == bytes.size();
  std::string value = isView ? folded.parameter : reordered;
  ModuleTensor &rows =
      editor.define(value, folded.tensor, {table.rows, columns}, table.bytes);
  rows.rowsOf = folded.parameter;
  rows.isView = isView;
  if (table.bytes.size() != bytes.size())
    value =
        editor.addNode("Gather", {value, editor.ints(table.indices)}).output(0);
  if (featuresFirst)
    value = editor.addNode("Transpose", {value}).output(0);
  return editor.reshape(value, dims);
}

/// Zero-centred normalisations, as in Gemma, scale by 1 + weight.
std::string unfoldUnitOffset(GraphEditor &editor, const Folded &folded) {
  if (folded.tensor.data_type() != TensorProto::FLOAT ||
      editor.find(folded.parameter))
    return "";
  std::string bytes = editor.bytesOf(folded.tensor);
  for (size_t at = 0; at < bytes.size(); at += sizeof(float)) {
    auto scale = bit_cast<float>(support::endian::read32le(&bytes[at]));
    support::endian::write32le(&bytes[at], bit_cast<uint32_t>(scale - 1));
  }
  editor.define(folded.parameter, folded.tensor, dimsOf(folded.tensor), bytes);
  return editor.addNode("Add", {folded.parameter, editor.scalar(1)}).output(0);
}

/// Slices train as they are, provided that no element is in two of them.
std::string unfoldSlice(GraphEditor &editor, const Folded &folded) {
  if (editor.find(folded.parameter))
    return "";
  std::string name, others;
  for (int i = 0;; ++i) {
    name = folded.parameter + "[" + std::to_string(i) + "]";
    const TensorProto *other = editor.find(name);
    if (!other)
      break;
    others += editor.bytesOf(*other);
  }
  std::string value =
      folded.transposed
          ? editor.restoreTransposed(name, folded.tensor)
          : editor.restore(name, folded.tensor, dimsOf(folded.tensor));
  if (value.empty())
    return "";
  editor.result.tensors[name].rowsOf = folded.parameter;
  const TensorProto &slice = *editor.find(name);
  std::string bytes = editor.bytesOf(slice);
  size_t row = dimsOf(slice).back() * editor.widthOf(slice);
  if (StringRef(others).contains(StringRef(bytes).take_front(row)) ||
      StringRef(others).contains(StringRef(bytes).take_back(row)))
    if (folded.operators.contains("slice"))
      editor.noteReshaped("copied overlapping slices of parameters",
                          folded.parameter);
  return value;
}

} // namespace

bool isSlice(const Folded &folded) {
  return usesOnly(folded, {kReshapes, kSlices, kTransposes}) &&
         uses(folded, kSlices);
}

std::string unfold(GraphEditor &editor, const Folded &folded) {
  const TensorProto &tensor = folded.tensor;
  SmallVector<int64_t> shape(dimsOf(tensor));
  bool isTransposed = uses(folded, kTransposes);
  if (usesOnly(folded, {kTransposes}) && (!isTransposed || shape.size() == 2))
    return isTransposed != folded.transposed
               ? editor.restoreTransposed(folded.parameter, tensor)
               : editor.restore(folded.parameter, tensor, shape);
  if (usesOnly(folded, {kReshapes}) && !folded.transposed) {
    // Parameters are reshaped to be broadcast.
    erase(shape, 1);
    if (shape.empty())
      shape.push_back(1);
    return editor.restore(folded.parameter, tensor, shape);
  }
  if (shape.empty() || isAbsent(tensor))
    return "";
  if (isSlice(folded) || usesOnly(folded, {kReshapes, kTransposes}))
    return unfoldSlice(editor, folded);
  if (folded.transposed)
    return "";
  if (usesOnly(folded, {kReshapes, kRepeats}))
    return unfoldRepeat(editor, folded);
  if (folded.scalesNorm && usesOnly(folded, {StringLiteral("add")}))
    return unfoldUnitOffset(editor, folded);
  // Other operators may have computed the indices.
  if (uses(folded, kLookups) &&
      isOneOf(folded.last,
              {kLookups, kReshapes, kTransposes, kRepeats, kSlices}))
    return unfoldLookup(editor, folded);
  return "";
}

std::string unfoldGates(GraphEditor &editor, const NodeProto &node,
                        const TensorProto &tensor,
                        ArrayRef<std::string> parameters) {
  // PyTorch's number of each of ONNX's gates.
  SmallVector<int64_t> order = {0};
  if (node.op_type() == "LSTM")
    order = {0, 3, 1, 2};
  else if (node.op_type() == "GRU")
    order = {1, 0, 2};
  ArrayRef<int64_t> dims = dimsOf(tensor);
  auto count = static_cast<int64_t>(parameters.size());
  auto gates = static_cast<int64_t>(order.size());
  if (dims.size() < 2 || count == 0 || isAbsent(tensor) ||
      product(dims.take_front(2)) % (count * gates) != 0)
    return "";
  SmallVector<int64_t> shape(dims.drop_front());
  shape.front() = product(dims.take_front(2)) / count;
  std::string bytes = editor.bytesOf(tensor);
  size_t gateBytes = bytes.size() / (count * gates);
  SmallVector<std::string> packed;
  for (auto [index, name] : enumerate(parameters)) {
    std::string own(gates * gateBytes, 0);
    for (auto [from, to] : enumerate(order))
      own.replace(to * gateBytes, gateBytes, bytes,
                  (index * gates + from) * gateBytes, gateBytes);
    if (!editor.find(name))
      editor.define(name, tensor, shape, own);
    packed.push_back(
        editor
            .addNode("Gather",
                     {editor.reshape(name, {gates, product(shape) / gates}),
                      editor.ints(order)})
            .output(0));
  }
  NodeProto &all = editor.addNode("Concat", packed);
  setIntAttribute(all, "axis", 0);
  return editor.reshape(all.output(0), dims);
}

} // namespace partita::nn::importer
