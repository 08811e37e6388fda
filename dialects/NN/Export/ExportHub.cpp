//===- ExportHub.cpp - Trained weights for transformers and PEFT ----------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/Export/ExportHub.h"
#include "dialects/NN/Export/MergeAdapters.h"
#include "dialects/NN/Export/OutputStream.h"
#include "dialects/NN/Export/PeftAdapter.h"
#include "dialects/NN/Export/TrainedImages.h"
#include "dialects/NN/Export/TrainedSettings.h"
#include "dialects/NN/IR/NNOps.h"
#include "dialects/NN/Import/Files/FourBitTensors.h"
#include "runtime/io/Json.h"
#include "runtime/io/SafetensorsFormat.h"
#include "runtime/io/TrainingNotes.h"
#include "llvm/Support/FormatVariadic.h"
#include "llvm/Support/MemoryBuffer.h"
#include "llvm/Support/Regex.h"
#include <filesystem>
#include <nlohmann/json.hpp>

using namespace llvm;

namespace partita::nn {
namespace importer {
namespace {

namespace files = std::filesystem;

/// What is copied from the source. A model can name any folder as its source,
/// so the list is fixed.
constexpr const char *kCompanions[] = {"added_tokens.json",
                                       "additional_chat_templates",
                                       "bpe.codes",
                                       "chat_template.jinja",
                                       "chat_template.json",
                                       "generation_config.json",
                                       "merges.txt",
                                       "normalizer.json",
                                       "preprocessor_config.json",
                                       "processor_config.json",
                                       "sentencepiece.bpe.model",
                                       "source.spm",
                                       "special_tokens_map.json",
                                       "spiece.model",
                                       "spm.model",
                                       "target.spm",
                                       "tekken.json",
                                       "tokenizer.json",
                                       "tokenizer.model",
                                       "tokenizer_config.json",
                                       "video_preprocessor_config.json",
                                       "vocab.json",
                                       "vocab.txt"};

/// Returns true if a file of weights has a note that only Partita writes.
/// Exports up to version 0.4.0 have just that of their step.
bool isOwnExport(const files::path &file) {
  auto buffer = MemoryBuffer::getFile(file.string(), /*IsText=*/false,
                                      /*RequiresNullTerminator=*/false);
  safetensors::Contents contents;
  return buffer &&
         safetensors::read((*buffer)->getBuffer(), contents).empty() &&
         (contents.metadata["producer"] == "partita" ||
          contents.metadata.count(kStepNote) > 0);
}

/// Collects files beside a folder's own, and replaces these when all are
/// written.
class StagedFolder {
public:
  explicit StagedFolder(const std::string &path) : folder(path) {}
  StagedFolder(const StagedFolder &) = delete;
  StagedFolder &operator=(const StagedFolder &) = delete;
  ~StagedFolder() {
    std::error_code ignored;
    files::remove_all(scratch(), ignored);
  }

  Error create() {
    for (const files::path &file : listWeights())
      if (file.extension() == ".safetensors" && !isOwnExport(file))
        return createStringError(
            "the result would replace " + quote(file.string()) +
            ", which Partita has not marked as its export; move that away, or "
            "name another folder with partita export -o");
    std::error_code error;
    files::remove_all(scratch(), error);
    files::create_directories(scratch(), error);
    return check(error);
  }

  std::string pathOf(StringRef name) const { return scratch() / name.str(); }

  Error writeText(StringRef name, StringRef text) const {
    return writeComplete(pathOf(name), [&](raw_ostream &os) { os << text; });
  }

  /// Copies the tokenizer and its like, as far as the source has them, and
  /// writes the settings that the model was trained with over them.
  Error addCompanions(const TrainedModel &model,
                      const HubSource &source) const {
    std::error_code error;
    for (const char *name : kCompanions)
      if (files::path path = files::path(source.folder) / name;
          files::exists(path, error)) {
        files::copy(path, pathOf(name), error);
        if (error)
          return check(error);
      }
    std::map<std::string, std::string> settings =
        settingsFilesOf(model, source);
    // The source's other templates were not trained.
    if (settings.count("chat_template.jinja") > 0)
      files::remove_all(pathOf("additional_chat_templates"), error);
    for (const auto &[name, text] : settings) {
      files::create_directories(files::path(pathOf(name)).parent_path(), error);
      if (Error fault = writeText(name, text))
        return fault;
    }
    return Error::success();
  }

  Error commit() {
    // The weights of an earlier export would be loaded in place of the new
    // ones.
    std::vector<files::path> stale = listWeights();
    std::error_code error;
    for (const auto &entry : std::vector<files::directory_entry>(
             files::directory_iterator(scratch(), error), {})) {
      files::path target = folder / entry.path().filename();
      if (entry.is_directory(error))
        files::remove_all(target, error);
      files::rename(entry.path(), target, error);
      if (error)
        return check(error);
      erase(stale, target);
    }
    for (const files::path &path : stale)
      files::remove(path, error);
    return check(error);
  }

private:
  std::vector<files::path> listWeights() const {
    Regex isWeights(
        "^((adapter_)?model(-[0-9]+-of-[0-9]+)?\\.safetensors(\\.index\\.json)?"
        "|adapter_config\\.json)$");
    std::vector<files::path> found;
    std::error_code missing;
    for (const auto &entry : files::directory_iterator(folder, missing))
      if (isWeights.match(entry.path().filename().string()))
        found.push_back(entry.path());
    return found;
  }

  files::path scratch() const { return folder / ".incomplete"; }
  Error check(std::error_code error) const {
    if (!error)
      return Error::success();
    return createStringError(error, "cannot write " + quote(folder.string()) +
                                        ": " + error.message());
  }

  files::path folder;
};

/// True if a tensor is read in the type that its checkpoint has. partita-torch
/// decodes MXFP4 and FP8 weights into a folder beside the model.
bool hasCheckpointType(const onnx::TensorProto &tensor,
                       const TrainedModel &model) {
  const Extent *extent = model.file->getHubExtent(tensor);
  return extent && !fourBitTypeOf(model.file->getContext(), tensor) &&
         files::path(extent->path).parent_path().extension() != ".decoded";
}

/// Gives the parameters the type of the source, as far as `type` allows, and
/// keeps one name of those that are tied, as `save_pretrained` does. Returns
/// true if loading the result in the source's type would round trained values.
bool prepareWeights(StateEntries &state, const TrainedModel &model,
                    const HubSource &source, TrainedType type) {
  mlir::Builder builder(model.file->getContext());
  mlir::Type common = source.type == "BF16"  ? builder.getBF16Type()
                      : source.type == "F16" ? builder.getF16Type()
                                             : builder.getF32Type();
  bool needsFloat32 = false;
  auto writeAs = [&](StateEntry &entry, mlir::Type own) {
    if (type == TrainedType::original) {
      entry.writtenAs = own;
      return;
    }
    bool fits = entry.fits(own);
    entry.writtenAs = fits ? own : builder.getF32Type();
    needsFloat32 |= !fits || (own != common && !entry.fits(common));
  };
  std::string head = model.untiedHead();
  for (const onnx::TensorProto &tensor :
       model.file->getModel().graph().initializer()) {
    const ModuleTensor *origin = model.file->restoration.find(tensor.name());
    if (!origin)
      continue;
    std::vector<std::string> names = origin->ties;
    if (names.empty())
      names.push_back(tensor.name());
    bool isUntied = is_contained(names, head);
    for (const std::string &name : names) {
      auto entry = state.find(name);
      if (entry == state.end())
        continue;
      if (name != names.front() && !isUntied)
        state.erase(entry);
      else if (hasCheckpointType(tensor, model))
        writeAs(entry->second,
                storedTypeOf(builder.getContext(), tensor.data_type()));
      else if (origin->isParameter &&
               isa<mlir::FloatType>(entry->second.type.getElementType()))
        writeAs(entry->second, common);
    }
  }
  return needsFloat32;
}

Error writeShards(const StateEntries &state, const TrainedModel &model,
                  int64_t shardBytes, const StagedFolder &folder) {
  std::vector<StateEntries> shards(1);
  int64_t total = 0, filled = 0;
  for (const auto &[name, entry] : state) {
    int64_t bytes = byteSize(entry.writtenType());
    if (filled > 0 && filled + bytes > shardBytes) {
      shards.emplace_back();
      filled = 0;
    }
    shards.back().emplace(name, entry);
    filled += bytes;
    total += bytes;
  }
  if (shards.size() == 1)
    return writeStateDict(state, model, folder.pathOf("model.safetensors"));
  Json index = {{"metadata", {{"total_size", total}}}};
  for (auto [number, shard] : enumerate(shards)) {
    std::string file = formatv("model-{0,0+5}-of-{1,0+5}.safetensors",
                               number + 1, shards.size());
    if (Error error = writeStateDict(shard, model, folder.pathOf(file)))
      return error;
    for (const auto &entry : shard)
      index["weight_map"][entry.first] = file;
  }
  return folder.writeText("model.safetensors.index.json",
                          dumpJson(index, 2) + "\n");
}

Error writeWholeModel(StateEntries state, const TrainedModel &model,
                      const HubSource &source, const HubTargets &targets,
                      const StagedFolder &folder) {
  int64_t shardBytes = targets.shardBytes;
  // from_pretrained converts all tensors to the type of the configuration.
  bool needsFloat32 = prepareWeights(state, model, source, targets.type);
  Json config;
  (void)parseJson(source.config, config);
  // timm reads one file, and has no type in its configuration.
  if (config.contains("architecture"))
    shardBytes = INT64_MAX;
  else
    config["dtype"] = needsFloat32            ? "float32"
                      : source.type == "BF16" ? "bfloat16"
                      : source.type == "F16"  ? "float16"
                                              : "float32";
  if (!model.untiedHead().empty()) {
    config["tie_word_embeddings"] = false;
    if (memberOf(config, "text_config").is_object())
      config["text_config"]["tie_word_embeddings"] = false;
  }
  completeConfig(config, model);
  if (Error error = writeShards(state, model, shardBytes, folder))
    return error;
  return folder.writeText("config.json", dumpJson(config, 2) + "\n");
}

Error writeAdapter(const PeftAdapter &adapter, const TrainedModel &model,
                   const StagedFolder &folder) {
  if (Error error = writeStateDict(adapter.tensors, model,
                                   folder.pathOf("adapter_model.safetensors")))
    return error;
  return folder.writeText("adapter_config.json", adapter.config);
}

Error writeForHub(TrainedModel &model, const HubTargets &targets,
                  Reporter &reporter, HubReport &report) {
  auto refuse = [](const Twine &why) {
    return createStringError(inconvertibleErrorCode(), why);
  };
  std::optional<HubSource> source = HubSource::of(*model.file);
  if (!source && targets.adapter.empty())
    return refuse(
        "does not say which pretrained model it is; export it with "
        "partita-torch export, or use --format torch and the module's "
        "save_pretrained");
  if (!source && !targets.model.empty())
    return Error::success();
  StateEntries state = collectStateDict(model, nullptr, reporter, report);
  if (reporter.failed())
    return Error::success();

  std::optional<PeftAdapter> adapter;
  if (!targets.adapter.empty()) {
    std::string obstacle =
        toString(toPeft(model, state, source, reporter).moveInto(adapter));
    if (!adapter && targets.model.empty())
      return refuse("cannot be written for PEFT: " + obstacle +
                    "; use --format hf");
    if (!adapter && !model.adapters.empty())
      reporter.finding("writing the whole model, as PEFT cannot hold what was "
                       "trained: " +
                       obstacle);
  }
  const std::string &path = adapter ? targets.adapter : targets.model;
  std::error_code ignored;
  if (source && files::equivalent(path, source->folder, ignored))
    return refuse("was exported from " + quote(path) +
                  ", which the result must not replace; choose another folder");
  if (source && !files::is_directory(source->folder, ignored))
    mlir::emitWarning(reporter.getFileLoc())
        << quote(source->folder)
        << " is gone, so the result has no tokenizer; copy that of "
        << quote(source->name) << " into it"
        << (adapter && source->name == source->folder
                ? ", and name the model's new place in adapter_config.json"
                : "");

  if (reporter.failed())
    return Error::success();

  StagedFolder folder(path);
  if (Error error = folder.create())
    return error;
  if (source)
    if (Error error = folder.addCompanions(model, *source))
      return error;
  if (source)
    noteColourOrder(model, reporter);
  if (adapter) {
    report.replaced = static_cast<int64_t>(adapter->tensors.size());
    if (Error error = writeAdapter(*adapter, model, folder))
      return error;
  } else if (source) {
    noteMerge(model, reporter);
    if (Error error =
            writeWholeModel(std::move(state), model, *source, targets, folder))
      return error;
  }
  report.written = path;
  return folder.commit();
}

} // namespace
} // namespace importer

LogicalResult exportForHub(mlir::MLIRContext &context, StringRef modelPath,
                           StringRef weightsPath, const HubTargets &targets,
                           HubReport &report) {
  using namespace importer;
  report = HubReport();
  return withTrainedModel(context, modelPath, weightsPath, report.findings,
                          [&](TrainedModel &model, Reporter &reporter) {
                            return writeForHub(model, targets, reporter,
                                               report);
                          });
}

} // namespace partita::nn
