//===- Restoration.cpp - Undoing what an exporter did ---------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Tells PyTorch's two exporters apart, and reads the metadata that Partita's
// Python package adds.
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/Import/Restoration/Restoration.h"
#include "dialects/NN/Import/Reporter.h"
#include "dialects/NN/Import/Restoration/GraphEditor.h"
#include "dialects/NN/Import/Restoration/RestorePasses.h"
#include "runtime/io/Json.h"
#include <nlohmann/json.hpp>

using namespace llvm;
using namespace onnx;

namespace partita::nn::importer {

/// The JSON list under `key`; empty where there is none.
static Json listOf(const ModelProto &model, StringRef key) {
  Json list;
  bool isList = !parseJson(metadataOf(model, key), list) && list.is_array();
  return isList ? list : Json::array();
}

static std::vector<std::string> stringsOf(const Json &list) {
  std::vector<std::string> strings;
  for (const Json &entry : list)
    if (entry.is_string())
      strings.push_back(entry.get<std::string>());
  return strings;
}

/// Reads the metadata that a file of any producer may have.
static void readStepMetadata(const ModelProto &model, Restoration &result) {
  for (const std::string &name : stringsOf(listOf(model, "partita.frozen")))
    result.untrained.insert(name);
  result.omissions = stringsOf(listOf(model, "partita.omissions"));
  StringRef text = metadataOf(model, "partita.writes");
  Json writes;
  if (!parseJson(text, writes) && writes.is_object())
    for (const auto &[output, name] : writes.items())
      result.writes[output] = stringOrEmpty(name);
  else
    result.hasMalformedWrites = !text.empty();
}

static void readPackageMetadata(const ModelProto &model, Restoration &result) {
  for (const std::string &name : stringsOf(listOf(model, "partita.complex")))
    if (auto found = result.tensors.find(name); found != result.tensors.end())
      found->second.isComplex = true;
  for (const Json &group : listOf(model, "partita.tied")) {
    if (!group.is_array())
      continue;
    std::vector<std::string> names = stringsOf(group);
    for (const std::string &name : names)
      if (auto found = result.tensors.find(name); found != result.tensors.end())
        found->second.ties = names;
  }
}

void restoreModule(ModelFile &file) {
  Restoration &result = file.restoration;
  const ModelProto &model = file.getModel();
  Signature signature(model.graph());
  result.isFromPyTorch =
      !signature.empty() || model.producer_name() == "pytorch" ||
      any_of(model.graph().initializer(), [](const TensorProto &tensor) {
        return StringRef(tensor.name()).starts_with("onnx::");
      });
  result.isOfPackage = !metadataOf(model, "partita.frozen").empty();
  result.recordsRoles = !signature.empty() || result.isOfPackage;
  readStepMetadata(model, result);
  GraphEditor editor(file, result);
  if (!result.isFromPyTorch)
    return findConverterLosses(file, editor);

  if (signature.empty()) {
    restoreTorchScriptParameters(editor);
  } else {
    restoreParameters(editor, signature);
    restoreTrainingMode(editor, signature);
  }
  readPackageMetadata(model, result);
  // The exporter calls a tied parameter by its last name, PyTorch by its first.
  for (const auto &[name, tensor] : std::map(result.tensors))
    if (!tensor.ties.empty() && !tensor.isNew && editor.find(name) &&
        !editor.find(tensor.ties.front()))
      editor.rename(name, tensor.ties.front());
  editor.finish();
}

std::string Restoration::describe(const Changes &changes) const {
  if (changes.empty())
    return "";
  SmallVector<std::string> parts;
  for (const auto &[what, names] : changes)
    parts.push_back(what + " (" + quoteSome(names) + ")");
  if (!isFromPyTorch)
    return "the converter " + join(parts, ", and ") +
           "; what the file has is trained, so losses will differ from those "
           "of the model's framework";
  return "the export " + join(parts, ", and ") +
         ", so training will differ from PyTorch's; export with "
         "partita_torch.export(model, ...) or torch.onnx.export(model.train(), "
         "..., "
         "dynamo=True, optimize=False)";
}

} // namespace partita::nn::importer
