//===- DataOptions.cpp - The data options of a program --------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "data/DataOptions.h"

#include "data/FileNames.h"
#include "io/File.h"
#include "text/CommandLine.h"

#include <algorithm>
#include <cmath>
#include <iterator>
#include <sstream>

using namespace partita;

namespace {

constexpr std::int64_t kLongestSide = 16384;

/// An option whose words stand for values.
template <typename T>
CommandLine::Option &
addChoice(CommandLine &line, const char *name, const char *help, T &target,
          std::vector<std::pair<const char *, T>> choices) {
  std::string words;
  for (const auto &choice : choices)
    words += (words.empty() ? "" : "|") + std::string(choice.first);
  return line.custom(
      {name, words, help, [=, &target](const std::string &given) {
         for (const auto &[word, value] : choices)
           if (given == word) {
             target = value;
             return std::string();
           }
         return words;
       }});
}

/// Empty if the text is not such a list.
template <typename T>
std::vector<T> parseNumbers(const std::string &text, char separator) {
  std::istringstream stream(text);
  std::vector<T> numbers;
  for (char next = separator;
       next == separator && stream >> numbers.emplace_back();)
    if (!(stream >> next))
      return numbers;
  return {};
}

std::string setResize(ImageOptions &images, const std::string &given) {
  const Dims &sides = images.resize = parseNumbers<std::int64_t>(given, 'x');
  auto isSide = [](std::int64_t side) {
    return side > 0 && side <= kLongestSide;
  };
  if (!sides.empty() && sides.size() <= 2 && isSide(sides.front()) &&
      isSide(sides.back()))
    return "";
  return "N or HEIGHTxWIDTH, from 1 to " + std::to_string(kLongestSide);
}

std::string setFlipAxes(ImageOptions &images, const std::string &given) {
  images.flip = true;
  const Dims &axes = images.flipAxes = parseNumbers<std::int64_t>(given, ',');
  return !axes.empty() && *std::min_element(axes.begin(), axes.end()) >= 0
             ? ""
             : "spatial dimensions from 0, such as 0,1,2";
}

std::string setNormalization(ImageOptions &images, const std::string &given) {
  return parseNormalization(given, images.pixels)
             ? ""
             : "imagenet, caffe, a range such as 0..255, or one or three means "
               "and positive standard deviations, such as 0.5/0.25 or "
               "0.5,0.5,0.4/0.2,0.2,0.3";
}

std::string setArrayName(DataOptions &options, const std::string &given) {
  std::size_t equals = given.find('=');
  if (equals == 0 || equals == std::string::npos || equals + 1 == given.size())
    return "INPUT=NAME, such as labels=y";
  std::string name = given.substr(equals + 1);
  if (suffixOf(name) == ".npy")
    name.resize(name.rfind('.'));
  options.arrayNames[fileNameOf(given.substr(0, equals))] = name;
  return "";
}

} // namespace

bool partita::parseNormalization(const std::string &text, PixelFormat &pixels) {
  if (lowerCase(text) == "imagenet")
    return parseNormalization("0.485,0.456,0.406/0.229,0.224,0.225", pixels);
  if (lowerCase(text) == "caffe") {
    pixels.mean = {123.68f / 255, 116.779f / 255, 103.939f / 255};
    pixels.deviation = {1.0f / 255};
    return true;
  }
  if (const std::size_t dots = text.find(".."); dots != std::string::npos) {
    const auto black = parseNumbers<float>(text.substr(0, dots), ','),
               white = parseNumbers<float>(text.substr(dots + 2), ',');
    if (black.size() != 1 || white.size() != 1 || !(black[0] < white[0]))
      return false;
    pixels.deviation = {1 / (white[0] - black[0])};
    pixels.mean = {-black[0] * pixels.deviation[0]};
    return std::isnormal(pixels.deviation[0]);
  }
  std::size_t slash = text.find('/');
  pixels.mean = parseNumbers<float>(text.substr(0, slash), ',');
  pixels.deviation = parseNumbers<float>(text.substr(slash + 1), ',');
  auto fits = [](const auto &list) {
    return list.size() == 1 || list.size() == 3;
  };
  return slash != std::string::npos && fits(pixels.mean) &&
         fits(pixels.deviation) &&
         *std::min_element(pixels.deviation.begin(), pixels.deviation.end()) >
             0;
}

std::optional<DatasetName> DatasetName::parse(const std::string &path) {
  std::size_t colon = path.rfind(':');
  if (colon == std::string::npos ||
      path.find('/', colon) != std::string::npos ||
      !isOneOf(suffixOf(path.substr(0, colon)), {".py", ".pkl"}))
    return std::nullopt;
  return DatasetName{path.substr(0, colon), path.substr(colon + 1)};
}

NameList DataOptions::datasets() const {
  NameList names;
  if (DatasetName::parse(path))
    names.push_back(path);
  if (DatasetName::parse(evalPath) && evalPath != path)
    names.push_back(evalPath);
  return names;
}

void partita::addDataOptions(CommandLine &line, DataOptions &options) {
  line.heading("Data", {"data", /*identifiesRun=*/true});
  line.text("--data", "DIR",
            "directory of arrays or images, a .npz, .safetensors or token "
            "file, or FILE.py:NAME for a Dataset",
            options.path, CommandLine::Path::input)
      .common("the training data: arrays, images, tokens or a Dataset");
  line.text("--eval-data", "DIR",
            "evaluate and predict on this data instead of --data",
            options.evalPath, CommandLine::Path::input)
      .common("the data to evaluate on");
  line.number(
      "--validation-split", "X",
      "hold out this fraction of --data, such as 0.1, and evaluate on it",
      options.validationSplit, 0, 1);
  line.toggle("--synthetic",
              "use random samples, which depend only on the seed",
              options.synthetic);
  line.toggle("--no-shuffle", "train on the samples in file order",
              options.shuffle, false);
  line.custom({"--array", "INPUT=NAME",
               "read an input, or the labels, from the array NAME (repeatable)",
               [&options](const std::string &given) {
                 return setArrayName(options, given);
               }})
      .repeatable();
  addChoice(line, "--token-type",
            "type of a raw .bin file (default: uint16 if the vocabulary fits, "
            "else uint32)",
            options.tokenType,
            {{"uint8", DType::u8},
             {"uint16", DType::u16},
             {"uint32", DType::u32},
             {"int32", DType::i32},
             {"int64", DType::i64}});
  addChoice(
      line, "--check-data",
      "how much data to check before the first step (default quick: 64 MiB per "
      "input)",
      options.checkedBytes,
      {{"quick", DataOptions::kQuickCheck}, {"all", INT64_MAX}, {"off", 0}})
      .identifiesRun(false);
  line.toggle("--allow-non-finite", "accept NaN and infinity in the data",
              options.allowsNonFinite)
      .identifiesRun(false);
  line.integer("--workers", "N",
               "worker processes per host that load a Dataset (default: cores "
               "/ 4, on GPUs cores / 2, from 1 to 8)",
               options.workers, 0, 256)
      .identifiesRun(false);

  using Crop = ImageOptions::Crop;
  ImageOptions &images = options.images;
  line.heading("Images and volumes",
               {"images and volumes", /*identifiesRun=*/true});
  addChoice(line, "--class-order",
            "how class directories get their labels; auto (default): by the "
            "model's class names or by numeric directory names, if those fit; "
            "sorted: in name order, as in ImageFolder",
            options.sortsClasses, {{"auto", false}, {"sorted", true}});
  line.custom({"--resize", "SIZE",
               "resize the shorter side to N pixels, or the image to HxW "
               "(default: just large enough to cover the model's input)",
               [&images](const std::string &given) {
                 return setResize(images, given);
               }});
  addChoice(line, "--interpolation",
            "the filter for resizing (default bilinear)", images.interpolation,
            {{"bilinear", ImageOptions::Interpolation::bilinear},
             {"bicubic", ImageOptions::Interpolation::bicubic}});
  addChoice(
      line, "--crop",
      "crop in training; evaluation takes the center (default for image files: "
      "center)",
      images.crop,
      {{"center", Crop::center},
       {"random", Crop::random},
       {"random-resized", Crop::randomResized}});
  line.integer("--pad", "N",
               "add a black border of N pixels before --crop random",
               images.pad, 0, kLongestSide);
  line.toggle("--flip", "mirror half of the samples in training", images.flip);
  line.custom({"--flip-axes", "N[,N...]",
               "mirror along each of these spatial dimensions, counted from 0 "
               "(default of --flip: the last)",
               [&images](const std::string &given) {
                 return setFlipAxes(images, given);
               }})
      .commaSeparated();
  line.custom({"--normalize", "MEAN/STD",
               "normalise pixel values in [0, 1]: imagenet, caffe, 0.5/0.25 or "
               "R,G,B/R,G,B; or rescale them to a range, such as 0..255",
               [&images](const std::string &given) {
                 return setNormalization(images, given);
               }});
  line.toggle("--bgr",
              "give the model the colours in the order blue, green, red, "
              "as OpenCV does",
              images.pixels.isBgr);
  line.integer("--data-threads", "N",
               "decoding threads per rank (default: cores / 4, from 1 to 8)",
               options.threads, 1, 256)
      .identifiesRun(false);
}

ImageOptions partita::withModelDefaults(const Program &program,
                                        ImageOptions given, NameList &notes) {
  DataOptions options;
  const ImageOptions &own = options.images;
  CommandLine line(program.name, "", "");
  addDataOptions(line, options);
  std::istringstream words(program.imageOptions);
  CommandLine::Outcome outcome =
      line.parseSilently({std::istream_iterator<std::string>(words), {}});
  if (!outcome.error.empty())
    throw Error("cannot read the model's image options '" +
                program.imageOptions +
                "'; correct partita.image_options in the metadata of its ONNX "
                "file");
  std::string taken;
  for (const auto &[name, value] : outcome.given) {
    if (name == "--resize" && given.resize.empty()) {
      given.resize = own.resize;
    } else if (name == "--interpolation" && !given.interpolation) {
      given.interpolation = own.interpolation;
    } else if (name == "--normalize" && given.pixels.mean.empty()) {
      given.pixels.mean = own.pixels.mean;
      given.pixels.deviation = own.pixels.deviation;
    } else if (name == "--bgr" && !given.pixels.isBgr) {
      given.pixels.isBgr = true;
      taken.append(" ").append(name);
      continue;
    } else {
      continue;
    }
    taken.append(" ").append(name).append(" ").append(value);
  }
  if (!taken.empty())
    notes.push_back("images get the model's own preprocessing:" + taken);
  return given;
}
