//===- Calibration.cpp - Reads calibration files --------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Analysis/Calibration/Calibration.h"
#include "runtime/io/Json.h"
#include "runtime/text/Spelling.h"
#include "runtime/text/TextFile.h"
#include "llvm/Support/FormatVariadic.h"
#include "llvm/Support/Regex.h"
#include <cmath>
#include <ctime>
#include <nlohmann/json.hpp>

namespace partita::cost {

namespace {

using llvm::StringRef;
using llvm::Twine;

constexpr size_t kLargestFile = 32 << 20;
constexpr size_t kMostPoints = 200000;
constexpr int kDeepest = 16;
constexpr size_t kMostTensors = 4096;
constexpr double kLongest = 1e6;
constexpr double kMostBytes = 1e15;
constexpr int64_t kMostRanks = 1 << 20;

constexpr StringRef kLevelNames[] = {"threads", "processes", "hosts", "shared"};

/// A value with its path in the file. A read that fails gives a harmless value,
/// and the first one sets `error`.
struct Field {
  const Json &value;
  std::string path;
  std::string &error;

  Field operator[](const std::string &key) const {
    return {memberOf(value, key), path.empty() ? key : path + "." + key, error};
  }
  bool exists() const { return !value.is_null(); }

  bool expect(bool holds, const Twine &what, bool isWord = false) const {
    constexpr size_t kWidest = 60;
    if (holds || !error.empty())
      return holds;
    std::string found = !exists() ? "nothing"
                        : isWord  ? "'" + value.get<std::string>() + "'"
                                  : dumpJson(value);
    if (found.size() > kWidest)
      found = found.substr(0, kWidest) + "...";
    error = (path + ": found " + found + ", expected " + what).str();
    return false;
  }

  bool isWithin(double low, double high) const {
    return value.is_number() && value >= low && value <= high;
  }
  double number(double low, double high) const {
    return expect(isWithin(low, high),
                  llvm::formatv("a number from {0:e} to {1:e}", low, high))
               ? value.get<double>()
               : low;
  }
  bool isInteger() const {
    return integerOf(value) || (isWithin(-kMostBytes, kMostBytes) &&
                                std::fmod(value.get<double>(), 1) == 0);
  }
  int64_t integer(int64_t low, int64_t high) const {
    return expect(isInteger() && isWithin(double(low), double(high)),
                  "an integer from " + Twine(low) + " to " + Twine(high))
               ? value.get<int64_t>()
               : low;
  }
  std::string text() const {
    return expect(value.is_string(), "a text in quotes")
               ? value.get<std::string>()
               : "";
  }
  template <typename T>
  T keyword(std::optional<T> (*parse)(StringRef), StringRef choices) const {
    std::optional<T> known = parse(text());
    expect(known.has_value(), choices, /*isWord=*/true);
    return known.value_or(T());
  }

  std::vector<Field> elements(size_t most) const {
    std::vector<Field> list;
    if (expect(value.is_array() && value.size() <= most,
               "a list of at most " + Twine(most) + " entries"))
      for (const Json &each : value)
        list.push_back(
            {each, path + "[" + std::to_string(list.size()) + "]", error});
    return list;
  }
  /// Sorted by name; none if the object is missing.
  std::map<std::string, Field> members(size_t most) const {
    std::map<std::string, Field> list;
    if (exists() && expect(value.is_object() && value.size() <= most,
                           "an object of at most " + Twine(most) + " members"))
      for (const auto &each : value.items())
        list.emplace(each.key(), (*this)[each.key()]);
    return list;
  }
};

Fingerprint readFingerprint(const Field &in) {
  Field device = in["device"];
  std::string type = device.exists() ? foldKeyword(device.text()) : "cpu";
  device.expect(type == "cpu" || type == "cuda", "cpu or cuda",
                /*isWord=*/true);
  return {in["processor"].text(),
          in["cores"].integer(1, 1 << 20),
          in["memory_bytes"].number(1, 1e18),
          in["libraries"].text(),
          in["runtime"].text(),
          type == "cuda" ? DeviceType::cuda : DeviceType::cpu};
}

Measurement readTime(const Field &in) {
  // Times of 0 have no logarithm.
  return {in["seconds"].number(1e-12, kLongest), in["spread"].number(0, 1e6),
          in["times"].integer(1, int64_t(1) << 40)};
}

std::vector<TensorShape> readTensors(const Field &in) {
  std::vector<TensorShape> shapes;
  for (const Field &each : in.elements(kMostTensors)) {
    std::optional<TensorShape> shape = parseTensorShape(each.text());
    each.expect(shape && shape->bytes() <= kMostBytes,
                "sizes as \"64x3x28x28\", with \":8\" behind them for elements "
                "of 8 bytes");
    shapes.push_back(shape.value_or(TensorShape()));
  }
  return shapes;
}

LaunchPoint readLaunch(const Field &in) {
  std::string kernel = in["kernel"].text();
  auto inputs = readTensors(in["inputs"]), outputs = readTensors(in["outputs"]);
  std::vector<LaunchParam> params;
  for (const auto &[name, list] : in["params"].members(64)) {
    params.push_back({name, {}});
    // A parameter may have a value for each input.
    std::vector<Field> numbers = list.elements(kMostTensors);
    if (list.expect(!numbers.empty() &&
                        llvm::all_of(numbers, std::mem_fn(&Field::isInteger)),
                    "a list of 1 to " + Twine(kMostTensors) + " integers"))
      for (const Field &each : numbers)
        params.back().values.push_back(each.value.get<int64_t>());
  }
  return {launchShape(kernel, inputs, outputs, std::move(params)),
          {in["threads"].integer(1, 1 << 16), in["busy"].integer(1, 1 << 16)},
          readTime(in)};
}

CallPoint readCall(const Field &in) {
  LinkLevel level = in["level"].keyword(parseLinkLevel,
                                        "threads, processes, hosts or shared");
  CallShape call;
  call.kind = in["call"].keyword(
      parseCallKind, "all_reduce, reduce_scatter, all_gather or exchange");
  if (in["algorithm"].exists())
    call.algorithm = in["algorithm"].text();
  call.place.ranks = in["ranks"].integer(2, kMostRanks);
  call.place.perNode = in["per_node"].integer(1, call.place.ranks);
  call.bytes = in["bytes"].number(1, kMostBytes);
  return {level, call, readTime(in), in["cpu_seconds"].number(0, kLongest)};
}

/// In UTC, from any time of RFC 3339: JSON tools rewrite dates in local time.
std::optional<std::string> parseDate(StringRef text) {
  static const llvm::Regex kForm(
      "^([-0-9]{10})[T ]([:0-9]{8})(\\.[0-9]+)?(Z|[-+][:0-9]+)$");
  llvm::SmallVector<StringRef> parts;
  if (!kForm.match(text, &parts))
    return std::nullopt;
  std::string plain = (parts[1] + " " + parts[2] + parts[4]).str();
  std::tm date = {};
  if (const char *rest = strptime(plain.c_str(), "%F %T%z", &date);
      !rest || *rest)
    return std::nullopt;
  date.tm_sec -= int(date.tm_gmtoff);
  timegm(&date);
  char utc[32];
  return std::string(utc, std::strftime(utc, sizeof(utc), "%FT%TZ", &date));
}

Calibration readFile(const Field &in) {
  Field version = in["calibration"];
  version.expect(!version.value.is_string(), "a number without quotes");
  version.expect(version.value == 1,
                 "1; measure again with partita profile of this version");
  Calibration made;
  made.fingerprint = readFingerprint(in["fingerprint"]);
  made.date = in["date"].keyword(parseDate, "a time as 2026-01-31T12:00:00Z");
  for (const auto &[name, cost] : in["costs"].members(100))
    made.costs[name] = readTime(cost);
  // Kernels that this version does not have are of no use to it.
  for (const Field &point : in["launches"].elements(kMostPoints))
    if (hasCost(point["kernel"].text()))
      made.launches.push_back(readLaunch(point));
  for (const Field &point : in["calls"].elements(kMostPoints))
    made.calls.push_back(readCall(point));
  return made;
}

} // namespace

std::string describeDevice(const Fingerprint &fingerprint) {
  if (fingerprint.device == DeviceType::cuda)
    return "a GPU, " + fingerprint.processor;
  return std::to_string(fingerprint.cores) + " cores of " +
         fingerprint.processor;
}

StringRef nameOf(LinkLevel level) { return kLevelNames[size_t(level)]; }

std::optional<LinkLevel> parseLinkLevel(StringRef name) {
  for (auto [i, known] : llvm::enumerate(kLevelNames))
    if (isKeyword(name, known))
      return LinkLevel(i);
  return std::nullopt;
}

bool Calibration::hasLevel(LinkLevel level) const {
  return llvm::any_of(
      calls, [&](const CallPoint &point) { return point.level == level; });
}

llvm::Expected<Calibration> readCalibration(llvm::StringRef text,
                                            llvm::StringRef name) {
  std::string error;
  Json root;
  std::string json =
      standardJson(decodeText(text, kLargestFile, error).value_or("{}"));
  if (auto wrong = parseJson(json, root, {kDeepest}))
    error = llvm::formatv("this is no JSON: [{0}:{1}]: {2}", wrong->line,
                          wrong->column, wrong->message);
  else if (!root.is_object())
    error = "the file: found no object, expected the members 'calibration', "
            "'fingerprint', 'date', 'launches' and 'calls'";
  Calibration made = readFile({root, "", error});
  if (!error.empty())
    return llvm::createStringError(name + ": " + error);
  made.name = name;
  made.text = text;
  return made;
}

llvm::Expected<Calibration> loadCalibration(const std::string &path) {
  std::string bytes;
  if (std::error_code failure = readUpTo(path, kLargestFile, bytes))
    return llvm::createStringError("cannot read the calibration '" + path +
                                   "': " + failure.message() +
                                   "; partita profile -o FILE measures one");
  return readCalibration(bytes, path);
}

std::string describeLaunch(const LaunchShape &shape) {
  Json launch = {{"inputs", Json::array()},
                 {"kernel", shape.kernel},
                 {"outputs", Json::array()}};
  for (const TensorShape &tensor : shape.inputs)
    launch["inputs"].push_back(textOf(tensor));
  for (const TensorShape &tensor : shape.outputs)
    launch["outputs"].push_back(textOf(tensor));
  for (const LaunchParam &param : shape.params)
    launch["params"][param.name] = param.values;
  return dumpJson(launch);
}

int64_t ageInDays(const Calibration &calibration, int64_t now) {
  constexpr int64_t kDay = 86400;
  std::tm date = {};
  strptime(calibration.date.c_str(), "%Y-%m-%dT%H:%M:%SZ", &date);
  return std::max<int64_t>(now - timegm(&date), 0) / kDay;
}

std::string foreignTo(const Calibration &calibration, const Fingerprint &host) {
  const Fingerprint &own = calibration.fingerprint;
  auto differs = [](const Twine &what, const Twine &theirs, const Twine &ours) {
    return ("was measured " + what + " " + theirs + ", here it is " + ours)
        .str();
  };
  if (own.processor != host.processor)
    return differs("on a processor", "'" + own.processor + "'",
                   "'" + host.processor + "'");
  if (own.cores != host.cores)
    return differs("on cores:", Twine(own.cores), Twine(host.cores));
  // The system keeps some of the memory for itself.
  if (std::abs(own.memory - host.memory) > 0.1 * host.memory)
    return differs(
        "with GB of memory:", llvm::formatv("{0:F1}", own.memory / 1e9).str(),
        llvm::formatv("{0:F1}", host.memory / 1e9).str());
  if (!host.runtime.empty() && own.runtime != host.runtime)
    return differs("with version", own.runtime, host.runtime);
  return "";
}

} // namespace partita::cost
