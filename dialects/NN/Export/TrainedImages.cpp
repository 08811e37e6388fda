//===- TrainedImages.cpp - The preprocessing of a result ------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/Export/TrainedImages.h"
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

/// Returns the run's options, and the model's where the run gave none.
ImageFlags flagsInEffect(const TrainedModel &model) {
  ImageFlags flags = flagsOfRun(model);
  flags.merge(
      parseImageFlags(metadataOf(model.file->getModel(), kImageOptionsKey)));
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
        isBicubic(flags["--interpolation"] == "bicubic") {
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

  int64_t height, width;
  bool isBicubic;
  /// The shorter side, or the height and the width, before the centre crop.
  std::vector<int64_t> resize;
  std::vector<double> mean, deviation;
};

} // namespace

void recordImageOptions(onnx::ModelProto &exported, const TrainedModel &model) {
  if (flagsOfRun(model).empty())
    return;
  std::vector<std::string> words;
  for (const auto &[name, value] : flagsInEffect(model))
    if (!value.empty())
      words.insert(words.end(), {name, value});
  for (onnx::StringStringEntryProto &entry : *exported.mutable_metadata_props())
    if (entry.key() == kImageOptionsKey)
      entry.set_value(join(words, " "));
}

bool adaptImageProcessor(Json &settings, const TrainedModel &model) {
  std::optional<Preprocessing> steps = Preprocessing::of(model);
  if (!steps)
    return false;
  // Most classes of processors cannot resize to one size and crop to another.
  // BiT's has just the steps of a run.
  if (!settings.is_object() || flagsOfRun(model).count("--resize") > 0) {
    settings = {{"image_processor_type", "BitImageProcessor"},
                {"do_convert_rgb", steps->mean.size() == 3},
                {"do_resize", true},
                {"do_center_crop", true}};
    settings["crop_size"] = {{"height", steps->height},
                             {"width", steps->width}};
    if (steps->resize.size() == 1)
      settings["size"]["shortest_edge"] = steps->resize[0];
    else
      settings["size"] = {{"height", steps->resize[0]},
                          {"width", steps->resize[1]}};
  }
  constexpr int kPillowBilinear = 2, kPillowBicubic = 3;
  settings["resample"] = steps->isBicubic ? kPillowBicubic : kPillowBilinear;
  settings["do_rescale"] = true;
  settings["rescale_factor"] = 1.0 / 255;
  settings["do_normalize"] = true;
  settings["image_mean"] = steps->mean;
  settings["image_std"] = steps->deviation;
  // The mean and the deviation have the first two in them.
  for (const char *key :
       {"include_top", "rescale_offset", "do_flip_channel_order"})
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
  if (flagsOfRun(model).count("--bgr") > 0)
    reporter.finding("the run had --bgr, so reverse the colours of what the "
                     "result's preprocessor gives");
}

} // namespace partita::nn::importer
