//===- TrainedImages.cpp - The preprocessing of a result ------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/Export/TrainedImages.h"
#include "dialects/NN/Import/Files/HubSource.h"
#include "dialects/NN/Import/Restoration/TorchMetadata.h"
#include "runtime/io/PixelNotes.h"
#include <cmath>
#include <nlohmann/json.hpp>

using namespace llvm;

namespace partita::nn::importer {
namespace {

constexpr char kImageOptionsKey[] = "partita.image_options";

/// The value of each option, by its name.
using ImageFlags = std::map<std::string, std::string>;

ImageFlags parseImageFlags(StringRef text) {
  ImageFlags flags;
  SmallVector<StringRef> words;
  SplitString(text, words);
  std::string name;
  for (StringRef word : words)
    if (word.starts_with("--")) {
      name = word.split('=').first.str();
      flags[name] = word.split('=').second.str();
    } else {
      flags[name] = word.str();
    }
  return flags;
}

ImageFlags flagsOfRun(const TrainedModel &model) {
  auto note = model.weights->metadata.find(kImageOptionsNote);
  return note == model.weights->metadata.end() ? ImageFlags()
                                               : parseImageFlags(note->second);
}

ImageFlags flagsOfModel(const TrainedModel &model) {
  return parseImageFlags(metadataOf(model.file->getModel(), kImageOptionsKey));
}

/// Returns the run's options, and the model's where the run gave none.
ImageFlags flagsInEffect(const TrainedModel &model) {
  ImageFlags flags = flagsOfRun(model);
  flags.merge(flagsOfModel(model));
  return flags;
}

std::vector<double> numbersIn(StringRef text, StringRef separator) {
  std::vector<double> numbers;
  for (StringRef part : split(text, separator))
    if (double number = 0; !part.getAsDouble(number))
      numbers.push_back(number);
  return numbers;
}

/// How the run has made the model's input of a picture.
struct Preprocessing {
  /// Returns nothing if the run had no options of its own, or if the model
  /// takes no pictures of one size.
  static std::optional<Preprocessing> of(const TrainedModel &model) {
    if (!flagsOfRun(model).empty())
      for (const auto &input : model.file->getModel().graph().input())
        if (const auto &dims = input.type().tensor_type().shape().dim();
            dims.size() == 4 && dims[1].dim_value() > 0 &&
            dims[1].dim_value() <= 3 && dims[2].dim_value() > 0 &&
            dims[3].dim_value() > 0)
          return Preprocessing(flagsInEffect(model), dims[1].dim_value(),
                               dims[2].dim_value(), dims[3].dim_value());
    return std::nullopt;
  }

  Preprocessing(ImageFlags flags, int64_t channels, int64_t height,
                int64_t width)
      : height(height), width(width),
        isBicubic(flags["--interpolation"] == "bicubic"),
        isBgr(flags.count("--bgr") > 0) {
    for (double side : numbersIn(flags["--resize"], "x"))
      resize.push_back(std::llround(side));
    if (resize.empty())
      resize = {std::max(height, width)};
    auto perChannel = [&](StringRef text, double neutral) {
      std::vector<double> numbers = numbersIn(text, ",");
      numbers.resize(channels, numbers.empty() ? neutral : numbers.front());
      return numbers;
    };
    auto [means, deviations] = StringRef(flags["--normalize"]).split('/');
    mean = perChannel(means, 0);
    deviation = perChannel(deviations, 1);
  }

  /// True if one factor does all that the normalisation does.
  bool onlyRescales() const {
    return all_equal(deviation) && all_equal(mean) && mean.front() == 0;
  }

  int64_t height, width;
  bool isBicubic, isBgr;
  /// The shorter side, or the height and the width, before the centre crop.
  std::vector<int64_t> resize;
  std::vector<double> mean, deviation;
};

/// MobileViT's processor can reverse the colours, but does not normalise.
bool isOfMobileVit(const Json &settings) {
  for (const char *key : {"image_processor_type", "feature_extractor_type"})
    if (StringRef(stringOrEmpty(memberOf(settings, key)))
            .starts_with("MobileViT"))
      return true;
  return false;
}

/// Returns the class and the sizes of a processor that has the steps of a run.
/// Most classes cannot resize to one size and crop to another.
Json processorFor(const Preprocessing &steps) {
  Json settings = {{"image_processor_type", "BitImageProcessor"},
                   {"do_convert_rgb", steps.mean.size() == 3},
                   {"do_resize", true},
                   {"do_center_crop", true}};
  settings["crop_size"] = {{"height", steps.height}, {"width", steps.width}};
  const bool keepsRatio = steps.resize.size() == 1;
  if (keepsRatio)
    settings["size"]["shortest_edge"] = steps.resize[0];
  else
    settings["size"] = {{"height", steps.resize[0]},
                        {"width", steps.resize[1]}};
  if (steps.isBgr && steps.onlyRescales()) {
    settings["image_processor_type"] = "MobileViTImageProcessor";
  } else if (steps.isBgr) {
    // This one normalises, and then always reverses the colours.
    settings["image_processor_type"] = "PPLCNetImageProcessor";
    settings["resize_short"] = keepsRatio ? Json(steps.resize[0]) : Json();
  }
  return settings;
}

} // namespace

void recordImageOptions(onnx::ModelProto &exported, const TrainedModel &model) {
  if (flagsOfRun(model).empty())
    return;
  std::vector<std::string> words;
  for (const auto &[name, value] : flagsInEffect(model))
    words.push_back(value.empty() ? name : (Twine(name) + " " + value).str());
  for (onnx::StringStringEntryProto &entry : *exported.mutable_metadata_props())
    if (entry.key() == kImageOptionsKey)
      return entry.set_value(join(words, " "));
  if (HubSource::of(*model.file) &&
      flagsOfRun(model).count("--normalize") > 0) {
    onnx::StringStringEntryProto *entry = exported.add_metadata_props();
    entry->set_key(kImageOptionsKey);
    entry->set_value(join(words, " "));
  }
}

bool adaptImageProcessor(Json &settings, const TrainedModel &model) {
  std::optional<Preprocessing> steps = Preprocessing::of(model);
  if (!steps)
    return false;
  const bool wasBgr = flagsOfModel(model).count("--bgr") > 0;
  if (!settings.is_object() || flagsOfRun(model).count("--resize") > 0 ||
      (isOfMobileVit(settings) ? !steps->onlyRescales()
                               : steps->isBgr != wasBgr))
    settings = processorFor(*steps);
  constexpr int kPillowBilinear = 2, kPillowBicubic = 3;
  settings["resample"] = steps->isBicubic ? kPillowBicubic : kPillowBilinear;
  settings["do_rescale"] = true;
  if (isOfMobileVit(settings)) {
    settings["rescale_factor"] = 1 / (255 * steps->deviation.front());
    settings["do_normalize"] = false;
    settings["do_flip_channel_order"] = steps->isBgr;
    return true;
  }
  settings["rescale_factor"] = 1.0 / 255;
  settings["do_normalize"] = true;
  settings["image_mean"] = steps->mean;
  settings["image_std"] = steps->deviation;
  // The mean and the deviation have these in them.
  for (const char *key : {"include_top", "rescale_offset"})
    if (settings.contains(key))
      settings[key] = false;
  return true;
}

void adaptTimmConfig(Json &config, const TrainedModel &model) {
  std::optional<Preprocessing> steps = Preprocessing::of(model);
  if (!steps)
    return;
  // Older files have no such section.
  Json &settings =
      config.contains("pretrained_cfg") ? config["pretrained_cfg"] : config;
  settings["interpolation"] = steps->isBicubic ? "bicubic" : "bilinear";
  settings["mean"] = steps->mean;
  settings["std"] = steps->deviation;
  if (flagsOfRun(model).count("--resize") == 0)
    return;
  bool squashes = steps->resize.size() == 2;
  auto side =
      double(squashes ? steps->height : std::max(steps->height, steps->width));
  auto resized = double(steps->resize[0]);
  double share = side / resized;
  // timm resizes to side / crop_pct, rounded down.
  settings["crop_pct"] =
      side / share < resized ? std::nextafter(share, 0.0) : share;
  settings["crop_mode"] = squashes ? "squash" : "center";
  settings.erase("test_crop_pct");
  settings.erase("test_input_size");
}

void noteColourOrder(const TrainedModel &model, Reporter &reporter) {
  const std::optional<HubSource> source = HubSource::of(*model.file);
  if (Json config; source && !parseJson(source->config, config) &&
                   config.contains("architecture") &&
                   flagsInEffect(model).count("--bgr") > 0)
    reporter.finding("the run had --bgr, so reverse the colours of what the "
                     "result's preprocessor gives");
}

} // namespace partita::nn::importer
