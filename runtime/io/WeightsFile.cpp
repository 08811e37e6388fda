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

std::vector<const Variable *> partita::allVariables(const Program &program) {
  std::vector<const Variable *> all;
  for (const auto *list : {&program.variables, &program.hostVariables})
    for (const Variable &variable : *list)
      all.push_back(&variable);
  return all;
}

std::shared_ptr<const WeightsFile>
WeightsFile::open(const Program &program, const std::string &path,
                  const VariableFilter &needs) {
  auto file = std::make_shared<WeightsFile>();
  file->name = path;
  if (std::filesystem::path(path).extension() == ".json")
    file->readIndex();
  else
    file->readFile();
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
  auto entry = [&](const char *key) {
    auto found = file.metadata().find(key);
    return parseObject(found == file.metadata().end() ? "{}" : found->second,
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
  const ArrayView *array =
      files.try_emplace(path, path).first->second.find(key);
  if (!array)
    throw Error("'" + path + "' has no tensor '" + key + "', which '" + name +
                "' expects there; has the file changed?");
  arrays[as] = *array;
}

const ArrayView *WeightsFile::take(const std::string &key) {
  taken.insert(key);
  follow(key);
  auto found = arrays.find(key);
  return found == arrays.end() ? nullptr : &found->second;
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
       each != arrays.end() && each->first.rfind(prefix, 0) == 0; ++each) {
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
