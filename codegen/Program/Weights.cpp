//===- Weights.cpp - The initial values of an emitted program -------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The safetensors format: eight bytes with the length of a JSON header, the
// header, the data.
//
//===----------------------------------------------------------------------===//

#include "codegen/Program/Weights.h"
#include "dialects/NN/IR/AbsentValues.h"
#include "dialects/NN/IR/Pretrained.h"
#include "dialects/NN/IR/TensorBytes.h"
#include "partita/philox.h"
#include "runtime/io/CheckpointKeys.h"
#include "runtime/io/Digest.h"
#include "runtime/io/Json.h"
#include "llvm/ADT/SmallString.h"
#include "llvm/ADT/StringSet.h"
#include "llvm/Support/Endian.h"
#include "llvm/Support/FileSystem.h"
#include "llvm/Support/MemoryBuffer.h"
#include "llvm/Support/raw_ostream.h"

#include <cmath>
#include <nlohmann/json.hpp>

using namespace mlir;

namespace partita::codegen {

namespace {

constexpr size_t kBufferBytes = size_t(1) << 20;

LogicalResult copyFile(nn::VariableOp op, nn::FileAttr file,
                       llvm::raw_ostream &os) {
  namespace fs = llvm::sys::fs;
  auto refuse = [&](const Twine &why) {
    return op.emitError() << "initial value of '" << op.getSymName() << "' in '"
                          << file.getPath() << "': " << why;
  };
  llvm::Expected<fs::file_t> handle = fs::openNativeFileForRead(file.getPath());
  if (!handle)
    return refuse(llvm::toString(handle.takeError()));
  std::vector<char> buffer(
      std::min<size_t>(kBufferBytes, static_cast<size_t>(file.getLength())));
  LogicalResult result = success();
  int64_t done = 0;
  while (done < file.getLength()) {
    size_t want = std::min<size_t>(
        buffer.size(), static_cast<size_t>(file.getLength() - done));
    llvm::Expected<size_t> got = fs::readNativeFileSlice(
        *handle, MutableArrayRef<char>(buffer.data(), want),
        static_cast<uint64_t>(file.getOffset() + done));
    if (!got) {
      result = refuse(llvm::toString(got.takeError()));
      break;
    }
    if (*got == 0) {
      result = refuse("the file ends " + Twine(file.getLength() - done) +
                      " bytes too early; has it changed since it was read?");
      break;
    }
    os.write(buffer.data(), *got);
    done += static_cast<int64_t>(*got);
  }
  (void)fs::closeFile(*handle);
  return result;
}

/// Returns the type in which weights.safetensors holds a variable. Programs
/// convert as they load, so it is that of the original unless that is f64.
RankedTensorType storedType(nn::VariableOp op) {
  RankedTensorType type = nn::initialTypeOf(op);
  if (auto shape = op->getAttrOfType<DenseI64ArrayAttr>(nn::kSavedShapeAttr))
    type = type.clone(shape.asArrayRef());
  if (auto dense = dyn_cast<DenseElementsAttr>(op.getInitial()))
    return type.clone(dense.getElementType());
  // A model's initial weights are the same with any --state-type.
  if (isa<nn::RandomAttr>(op.getInitial()) && type.getElementType().isBF16() &&
      op.getRole() == nn::Role::parameter)
    return type.clone(Float32Type::get(op.getContext()));
  auto file = dyn_cast<nn::FileAttr>(op.getInitial());
  if (file && file.getElement() && !file.getElement().isF64() &&
      !nn::holdsFourBitCodes(file))
    return type.clone(file.getElement());
  return type;
}

/// Holds one tensor in memory where the file has it in another form.
LogicalResult writeFile(nn::VariableOp op, nn::FileAttr file,
                        llvm::raw_ostream &os) {
  if (nn::holdsFourBitCodes(file))
    return op.emitError() << "initial value of '" << op.getSymName()
                          << "' is no 4-bit weight of '" << file.getPath()
                          << "'; has that changed since it was read?";
  Type element = storedType(op).getElementType();
  bool converts = file.getElement() && file.getElement() != element;
  if (!converts && !file.getTransposed())
    return copyFile(op, file, os);
  std::string bytes;
  llvm::raw_string_ostream stream(bytes);
  if (failed(copyFile(op, file, stream)))
    return failure();
  if (converts)
    bytes = nn::convertFloats(bytes, file.getElement(), element);
  if (file.getTransposed())
    bytes = nn::transposeBytes(bytes, nn::initialTypeOf(op).getShape().back(),
                               (element.getIntOrFloatBitWidth() + 7) / 8);
  os << bytes;
  return success();
}

/// Finds the variables that are whole tensors of safetensors files.
class StoredWeights {
public:
  explicit StoredWeights(WeightLinks &links) : links(links) {}

  /// Returns the link to the variable's file and its key there, or null.
  Json placeOf(const ProgramVariable &variable) {
    nn::VariableOp op = variable.op;
    auto file = dyn_cast<nn::FileAttr>(op.getInitial());
    if (!file || file.getTransposed() ||
        !file.getPath().ends_with(".safetensors"))
      return nullptr;
    auto [entry, isNew] = headers.try_emplace(file.getPath());
    Header &header = entry->second;
    if (isNew)
      read(file.getPath(), header);
    auto found = header.byOffset.find(file.getOffset());
    RankedTensorType type = storedType(op);
    if (found == header.byOffset.end())
      return nullptr;
    // A program finds the shape of a 4-bit weight beside its codes.
    if (!nn::holdsFourBitCodes(file) &&
        (ArrayRef(found->second.shape) != type.getShape() ||
         found->second.type != nn::safetensorsType(type.getElementType())))
      return nullptr;
    links[header.link].path = header.path;
    if (variable.isInArena)
      links[header.link].variables.push_back(op);
    return Json::array({header.link, found->second.name});
  }

private:
  struct Header {
    std::string link, path;
    std::map<int64_t, safetensors::Tensor> byOffset;
  };

  /// Leaves the header empty after a fault, which the attempt to copy reports.
  void read(StringRef path, Header &header) {
    auto buffer = llvm::MemoryBuffer::getFile(path, /*IsText=*/false,
                                              /*RequiresNullTerminator=*/false);
    safetensors::Contents contents;
    SmallString<128> real;
    if (!buffer || llvm::sys::fs::real_path(path, real) ||
        !safetensors::read((*buffer)->getBuffer(), contents).empty())
      return;
    header.path = real.str();
    header.link = "weights-" + std::to_string(headers.size()) + ".safetensors";
    for (const auto &[name, tensor] : contents.tensors)
      if (!tensor.bytes.empty())
        header.byOffset[tensor.bytes.data() - (*buffer)->getBufferStart()] = {
            name, tensor.type, tensor.shape};
  }

  WeightLinks &links;
  llvm::StringMap<Header> headers;
};

/// Element `index` of a random variable, for scale 1.
class RandomElements {
public:
  RandomElements(nn::RandomAttr attr)
      : seed(static_cast<uint64_t>(attr.getSeed())),
        stream(static_cast<uint32_t>(attr.getStream())),
        isNormal(attr.getRule() == "normal") {}

  double operator()(uint64_t index) {
    if (index / 4 != block || !filled) {
      block = index / 4;
      filled = true;
      words = philox(static_cast<uint32_t>(block),
                     static_cast<uint32_t>(block >> 32), 0, 0,
                     static_cast<uint32_t>(seed),
                     static_cast<uint32_t>(seed >> 32) ^ stream);
    }
    unsigned k = index % 4;
    if (!isNormal)
      return 2.0 * uniformOf(words.word[k]) - 1.0;
    unsigned pair = k & ~1u;
    double radius =
        std::sqrt(-2.0 * std::log(1.0 - double(uniformOf(words.word[pair]))));
    constexpr double kTwoPi = 6.283185307179586;
    double angle = kTwoPi * double(uniformOf(words.word[pair + 1]));
    return radius * (k == pair ? std::cos(angle) : std::sin(angle));
  }

private:
  uint64_t seed;
  uint32_t stream;
  bool isNormal;
  uint64_t block = 0;
  bool filled = false;
  Random4 words = {};
};

LogicalResult writeRandom(nn::VariableOp op, nn::RandomAttr attr,
                          llvm::raw_ostream &os) {
  Type type = storedType(op).getElementType();
  double scale = attr.getScale().getValueAsDouble();
  RandomElements elements(attr);
  const llvm::fltSemantics &semantics =
      cast<FloatType>(type).getFloatSemantics();
  unsigned bytes = type.getIntOrFloatBitWidth() / 8;
  int64_t count = storedType(op).getNumElements();
  for (int64_t i = 0; i < count; ++i) {
    double value = scale * elements(static_cast<uint64_t>(i));
    char raw[8];
    if (type.isF32()) {
      llvm::support::endian::write32le(
          raw, llvm::bit_cast<uint32_t>(static_cast<float>(value)));
    } else {
      APFloat number(value);
      bool lost;
      number.convert(semantics, APFloat::rmNearestTiesToEven, &lost);
      llvm::support::endian::write64le(raw,
                                       number.bitcastToAPInt().getZExtValue());
    }
    os.write(raw, bytes);
  }
  return success();
}

LogicalResult writeDense(nn::VariableOp op, DenseElementsAttr dense,
                         llvm::raw_ostream &os) {
  Type type = storedType(op).getElementType();
  unsigned bytes = (type.getIntOrFloatBitWidth() + 7) / 8;
  auto write = [&](const APInt &bits) {
    char raw[8];
    llvm::support::endian::write64le(raw, bits.getZExtValue());
    os.write(raw, bytes);
  };
  if (isa<FloatType>(type))
    for (const APFloat &value : dense.getValues<APFloat>())
      write(value.bitcastToAPInt());
  else
    for (const APInt &value : dense.getValues<APInt>())
      write(value);
  return success();
}

} // namespace

LogicalResult writeWeights(ArrayRef<ProgramVariable> variables,
                           llvm::raw_ostream &os, WeightLinks &links) {
  StoredWeights stored(links);
  Json linked = Json::object();
  llvm::StringSet<> names;
  std::vector<nn::VariableOp> copied;
  std::vector<safetensors::Tensor> tensors;
  for (const ProgramVariable &variable : variables) {
    // The codes and the scales of a quantised weight share its name.
    if (!variable.needsFile() || nn::lacksValues(variable.op) ||
        !names.insert(variable.name()).second)
      continue;
    if (Json place = stored.placeOf(variable); !place.is_null()) {
      linked[variable.name().str()] = place;
      continue;
    }
    RankedTensorType type = storedType(variable.op);
    copied.push_back(variable.op);
    tensors.push_back({variable.name().str(),
                       nn::safetensorsType(type.getElementType()),
                       type.getShape()});
  }
  safetensors::Metadata metadata;
  if (!linked.empty())
    metadata[kLinkedKey] = dumpJson(linked);
  if (!variables.empty())
    if (auto keys =
            variables.front().op->getParentOp()->getAttrOfType<StringAttr>(
                nn::kCheckpointKeysAttr))
      metadata[kCheckpointKeysKey] = keys.str();
  os << safetensors::header(tensors, metadata);
  for (nn::VariableOp op : copied) {
    Attribute initial = op.getInitial();
    LogicalResult result = failure();
    if (auto file = dyn_cast<nn::FileAttr>(initial))
      result = writeFile(op, file, os);
    else if (auto random = dyn_cast<nn::RandomAttr>(initial))
      result = writeRandom(op, random, os);
    else if (auto dense = dyn_cast<DenseElementsAttr>(initial))
      result = writeDense(op, dense, os);
    else
      op.emitError("initial value must be #nn.file, #nn.random or dense");
    if (failed(result))
      return failure();
  }
  return success();
}

} // namespace partita::codegen
