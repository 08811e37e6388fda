//===- WeightsFile.cpp - A model's variables in a file --------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "io/WeightsFile.h"

#include "io/Digest.h"
#include "io/Json.h"

#include <nlohmann/json.hpp>

#include <algorithm>
#include <filesystem>

using namespace partita;

void StoredValue::stream(
    DType type,
    const std::function<void(const std::byte *, std::size_t)> &take) const {
  constexpr int kPiecesPerEviction = 16;
  int pieces = 0;
  array.stream(type, [&](const std::byte *data, std::size_t bytes) {
    take(data, bytes);
    if (file && ++pieces % kPiecesPerEviction == 0)
      file->evict();
  });
  if (file)
    file->evict();
}

std::string StoredValue::digest(bool isFloat) const {
  Digest digest;
  stream(isFloat ? DType::f32 : DType::i64,
         [&](const std::byte *data, std::size_t bytes) {
           digest.add(data, bytes);
         });
  return digest.str();
}

std::shared_ptr<const WeightsFile>
WeightsFile::open(const Program &program, const std::string &path,
                  const VariableFilter &needs, const HubLayout &layout) {
  auto file = std::make_shared<WeightsFile>();
  file->name = path.empty() ? layout.adapter : path;
  file->keys = layout.keys;
  if (std::filesystem::path(path).extension() == ".json")
    file->readIndex();
  else if (!path.empty())
    file->readFile();
  if (!layout.adapter.empty())
    file->adapter = readPeftAdapter(program, layout.adapter, layout.keys);
  for (const auto &[key, array] : file->adapter.arrays) {
    file->links.erase(key);
    file->arrays[key] = array;
  }
  while (!needs && !file->links.empty())
    file->follow(std::string(file->links.begin()->first));
  for (const Variable *variable : allVariables(program))
    if ((!needs || needs(*variable)) &&
        file->byVariable.count(nameInFiles(*variable)) == 0)
      if (std::optional<ArrayView> array = file->locate(program, *variable))
        file->byVariable[nameInFiles(*variable)] = *array;
  return file;
}

/// Returns what `text` holds if it is a JSON object.
static Json parseObject(std::string_view text, const std::string &what) {
  Json object;
  if (auto error = parseJson(text, object))
    throw Error(what + ":" + error->str());
  if (!object.is_object())
    throw Error(what + ": expected a JSON object");
  return object;
}

void WeightsFile::readFile() {
  const Safetensors &file = files.try_emplace(name, name).first->second;
  arrays = file.all();
  for (auto &[key, array] : arrays)
    decodeIfQuantized(array, file, key);
  auto entry = [&](const char *key) {
    std::string text = metadata(key);
    return parseObject(text.empty() ? "{}" : text,
                       "'" + name + "', metadata " + key);
  };
  const Json omitted = entry(kOmittedKey), linked = entry(kLinkedKey);
  for (const auto &each : omitted.items())
    digests[each.key()] = stringOrEmpty(each.value());
  for (const auto &each : linked.items())
    if (const Json &place = each.value(); place.is_array() && place.size() == 2)
      links[each.key()] = {stringOrEmpty(place[0]), stringOrEmpty(place[1])};
}

void WeightsFile::readIndex() {
  const Json index = parseObject(MappedFile(name).text(), name);
  for (const auto &each : memberOf(index, "weight_map").items())
    links[each.key()] = {stringOrEmpty(each.value()), each.key()};
}

void WeightsFile::follow(const std::string &as) {
  auto link = links.extract(as);
  if (!link)
    return;
  const auto &[file, key] = link.mapped();
  namespace fs = std::filesystem;
  fs::path relative = fs::path(file).lexically_normal();
  if (relative.empty() || relative.is_absolute() || *relative.begin() == "..")
    throw Error("'" + name + "' names the file '" + file +
                "', expected one in its own directory");
  std::string path = fs::path(name).parent_path() / relative;
  if (std::error_code ignored;
      fs::is_symlink(path, ignored) && !fileExists(path))
    throw Error("the weights '" + fs::read_symlink(path, ignored).string() +
                "' are missing, which '" + path +
                "' links to; put them back, or copy the program with its links "
                "followed (cp -L, rsync --copy-links)");
  const Safetensors &shard = files.try_emplace(path, path).first->second;
  const ArrayView *array = shard.find(key);
  if (!array)
    throw Error("'" + path + "' has no tensor '" + key + "', which '" + name +
                "' expects there; has the file changed?");
  decodeIfQuantized(arrays[as] = *array, shard, key);
}

void WeightsFile::decodeIfQuantized(ArrayView &array, const Safetensors &file,
                                    const std::string &key) {
  auto bytesOf = [](const ArrayView &view) {
    return std::string_view(reinterpret_cast<const char *>(view.data),
                            view.bytes);
  };
  // The scales of a weight may lie in another shard than its codes.
  auto lookup =
      [&](const std::string &other) -> std::optional<std::string_view> {
    const ArrayView *found = file.find(other);
    if (!found && has(other))
      found = take(other);
    return found ? std::optional(bytesOf(*found)) : std::nullopt;
  };
  if (!FourBitWeight::isStoredAt(key, lookup))
    return;
  FourBitWeight &weight = quantized.emplace_back();
  if (std::string fault = weight.read(key, bytesOf(array), lookup);
      !fault.empty())
    throw Error("'" + file.path() + "' is damaged: " + fault);
  array.type = DType::f32;
  array.dims = weight.shape();
  array.fourBit = &weight;
}

const ArrayView *WeightsFile::take(const std::string &wanted) {
  for (const std::string &key : keys.spellingsOf(wanted)) {
    taken.insert(key);
    follow(key);
    if (auto found = arrays.find(key); found != arrays.end())
      return &found->second;
  }
  return nullptr;
}

std::optional<ArrayView> WeightsFile::stackExperts(const Program &program,
                                                   const Variable &variable) {
  auto parts = keys.stacked.find(nameInFiles(variable));
  const Dims &dims = savedDims(program, variable.tensor);
  if (parts == keys.stacked.end() || dims.size() != 3)
    return std::nullopt;
  const Dims expected = {dims[1] / std::int64_t(parts->second.size()), dims[2]};
  std::vector<const ArrayView *> matrices;
  for (std::int64_t expert = 0; expert < dims[0]; ++expert)
    for (const std::string &part : parts->second) {
      std::string key = CheckpointKeys::keyOfExpert(part, expert);
      const ArrayView *matrix = matrices.emplace_back(take(key));
      if (!matrices.front())
        return std::nullopt;
      if (!matrix || matrix->dims != expected ||
          matrix->type != matrices.front()->type)
        throw Error("'" + name + "' lacks the expert's matrix '" + key +
                    "' of shape " + toString(expected) + " and type " +
                    nameOf(matrices.front()->type));
    }
  if (matrices.empty())
    return std::nullopt;
  DType type = matrices.front()->type;
  std::vector<std::byte> &stack =
      stacks.emplace_back(elementsOf(dims) * sizeOf(type));
  std::int64_t size = elementsOf(expected);
  for (std::size_t i = 0; i < matrices.size(); ++i)
    matrices[i]->read(0, size, type, &stack[i * size * sizeOf(type)]);
  evict();
  return ArrayView{type, dims, stack.data(), stack.size()};
}

std::optional<ArrayView> WeightsFile::locate(const Program &program,
                                             const Variable &variable) {
  auto digestOf = [&](const ArrayView &array) {
    return StoredValue{array, shared_from_this()}.digest(holdsFloats(variable));
  };
  std::string key = nameInFiles(variable);
  const ArrayView *array = take(key);
  for (const std::string &tied : variable.tiedNames) {
    const ArrayView *other = take(tied);
    if (!array) {
      array = other;
      key = tied;
    } else if (other && digestOf(*array) != digestOf(*other)) {
      throw Error(("'" + path() + "' has different values for '")
                      .append(key)
                      .append("' and '")
                      .append(tied)
                      .append("', which the model ties; export a model that "
                              "keeps them apart (tie_word_embeddings=False), "
                              "or remove one of the two from the file"));
    }
  }
  if (array)
    return *array;
  if (std::optional<ArrayView> stack = stackExperts(program, variable))
    return stack;
  const ArrayView *onnx =
      variable.onnxName ? take(*variable.onnxName) : nullptr;
  if (!onnx)
    return mergeStatistics(variable);
  if (variable.onnxTransposed && onnx->dims.size() == 2)
    return onnx->transposed();
  ArrayView reshaped = *onnx;
  if (const Dims &dims = savedDims(program, variable.tensor);
      elementsOf(onnx->dims) == elementsOf(dims))
    reshaped.dims = dims;
  return reshaped;
}

/// Released programs kept the statistics of a batch norm once for each of its
/// calls, as NAME@NODE. Their mean is what one shared state tends to.
std::optional<ArrayView>
WeightsFile::mergeStatistics(const Variable &variable) {
  const Tensor &tensor = variable.tensor;
  if (variable.role != Role::state && variable.role != Role::buffer)
    return std::nullopt;
  std::string prefix = tensor.name + "@";
  std::vector<float> sums, values;
  int calls = 0;
  for (auto each = arrays.lower_bound(prefix);
       each != arrays.end() && each->first.starts_with(prefix); ++each) {
    if (each->second.dims != tensor.dims)
      continue;
    values.resize(elementsOf(tensor.dims));
    sums.resize(values.size());
    take(each->first)
        ->read(0, std::int64_t(values.size()), DType::f32,
               reinterpret_cast<std::byte *>(values.data()));
    std::transform(sums.begin(), sums.end(), values.begin(), sums.begin(),
                   std::plus<>());
    ++calls;
  }
  if (calls == 0)
    return std::nullopt;
  for (float &sum : sums)
    sum /= float(calls);
  return viewOf(merged.emplace_back(std::move(sums)));
}

std::optional<StoredValue> WeightsFile::find(const Variable &variable) const {
  auto found = byVariable.find(nameInFiles(variable));
  if (found == byVariable.end())
    return std::nullopt;
  return StoredValue{found->second, shared_from_this()};
}

const std::string *WeightsFile::omitted(const Variable &variable) const {
  auto found = digests.find(nameInFiles(variable));
  return found == digests.end() ? nullptr : &found->second;
}

std::string WeightsFile::metadata(const std::string &key) const {
  auto file = files.find(name);
  if (file == files.end())
    return "";
  auto found = file->second.metadata().find(key);
  return found == file->second.metadata().end() ? "" : found->second;
}

std::vector<std::string> WeightsFile::surplus() const {
  std::vector<std::string> names;
  for (const auto &each : arrays)
    if (taken.count(each.first) == 0)
      names.push_back(each.first);
  return names;
}

void WeightsFile::evict() const {
  for (const auto &each : files)
    each.second.evict();
}
