//===- CalibrationFile.cpp - The file of measured times ---------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
//===----------------------------------------------------------------------===//

#include "measure/CalibrationFile.h"

#include "io/File.h"
#include "io/Json.h"
#include "partita/host.h"
#include "text/Spelling.h"
#include "text/TextFile.h"

#include <nlohmann/json.hpp>

#include <cmath>
#include <cstdio>
#include <ctime>

using namespace partita;
using namespace partita::measure;

namespace {

/// Enough digits to tell times apart, and few enough to read.
constexpr int kDigits = 6;

Json parse(std::string_view text) {
  Json value;
  if (auto error = parseJson(text, value))
    throw Error(error->str());
  return value;
}

Json objectOf(const Measured &time) {
  Json object = {{"seconds", roundedJson(time.seconds, kDigits)},
                 {"spread", roundedJson(time.spread, kDigits)},
                 {"times", time.times}};
  if (time.isDisturbed)
    object["disturbed"] = true;
  return object;
}

Json objectOf(const LaunchSpec &launch) {
  Json object = {{"kernel", launch.kernel},
                 {"inputs", Json::array()},
                 {"outputs", Json::array()}};
  for (const TensorSpec &tensor : launch.inputs)
    object["inputs"] += textOf(tensor);
  for (const TensorSpec &tensor : launch.outputs)
    object["outputs"] += textOf(tensor);
  if (!launch.params.empty())
    object["params"] = launch.params;
  return object;
}

std::string keyOf(const LaunchSpec &launch, NodeLoad load) {
  Json key = objectOf(launch);
  key.update({{"threads", load.threads}, {"busy", load.busy}});
  return dumpJson(key);
}

std::string keyOf(const CallSpec &call) {
  Json key = {{"level", call.level}, {"call", call.call}};
  if (!call.algorithm.empty())
    key["algorithm"] = call.algorithm;
  key.update({{"ranks", call.ranks},
              {"per_node", call.perNode},
              {"bytes", call.bytes}});
  return dumpJson(key);
}

std::string dateText() {
  std::time_t now = std::time(nullptr);
  std::tm parts;
  gmtime_r(&now, &parts);
  char text[32];
  std::strftime(text, sizeof(text), "%Y-%m-%dT%H:%M:%SZ", &parts);
  return text;
}

Measured readTime(const Json &object) {
  return {object.at("seconds"), object.at("spread"), object.at("times"),
          object.contains("disturbed")};
}

LaunchSpec readLaunch(const Json &object) {
  LaunchSpec launch;
  launch.kernel = object.at("kernel");
  for (const Json &tensor : object.at("inputs"))
    launch.inputs.push_back(parseTensor(tensor));
  for (const Json &tensor : object.at("outputs"))
    launch.outputs.push_back(parseTensor(tensor));
  for (const auto &[name, values] : memberOf(object, "params").items())
    for (const Json &value : values)
      launch.params[name].push_back(value);
  return launch;
}

} // namespace

std::string measure::jsonOf(const LaunchSpec &launch) {
  return dumpJson(objectOf(launch));
}

LaunchSpec measure::parseLaunch(const std::string &json) {
  return readLaunch(parse(json));
}

CalibrationFile::CalibrationFile(std::string path, Fingerprint measured,
                                 bool overwrites)
    : name(std::move(path)), device(std::move(measured)) {
  if (fileExists(name))
    read(overwrites);
}

void CalibrationFile::read(bool overwrites) {
  MappedFile file(name);
  constexpr std::size_t kLargest = 32 << 20;
  try {
    std::string fault;
    std::optional<std::string> text = decodeText(file.text(), kLargest, fault);
    if (!text)
      throw Error(fault);
    const Json root = parse(standardJson(*text));
    if (memberOf(root, "calibration") != 1)
      throw Error("it has no \"calibration\": 1");
    const Json &print = root.at("fingerprint");
    // Files from before GPUs were measured do not say so.
    Fingerprint other{print.value("device", "cpu"),
                      print.value("processor", ""), print.at("cores"),
                      /*memory=*/0, print.value("libraries", "")};
    // The system's part of the memory changes a little from boot to boot.
    double memory = print.at("memory_bytes");
    double here = static_cast<double>(device.memory);
    bool isSame =
        other.device == device.device && other.processor == device.processor &&
        other.cores == device.cores && std::abs(memory - here) < 0.1 * here &&
        other.libraries == device.libraries &&
        print.value("runtime", "") == runtimeVersion();
    if (!isSame) {
      isChanged = true;
      if (overwrites)
        return;
      throw Error("it was measured on " + std::to_string(other.cores) +
                  " cores of '" + other.processor + "' with " +
                  other.libraries + ", runtime " + print.value("runtime", "") +
                  ", and this is '" + device.processor + "' with " +
                  device.libraries +
                  "; name another file, or replace it with --overwrite");
    }
    for (const Json &point : memberOf(root, "launches"))
      add(readLaunch(point), NodeLoad{point.at("threads"), point.at("busy")},
          readTime(point));
    for (const Json &point : memberOf(root, "calls"))
      add(CallSpec{point.at("level"), point.at("call"),
                   point.value("algorithm", ""), point.at("ranks"),
                   point.at("per_node"), point.at("bytes")},
          readTime(point), point.at("cpu_seconds"));
    for (const auto &[key, cost] : memberOf(root, "costs").items())
      costs[key] = readTime(cost);
    isChanged = false;
  } catch (const std::exception &error) {
    throw Error("cannot go on with '" + name + "': " + error.what());
  }
}

Measured CalibrationFile::timeOf(const LaunchSpec &launch,
                                 NodeLoad load) const {
  auto it = launches.find(keyOf(launch, load));
  return it == launches.end() ? Measured{0, 0, 0} : it->second.time;
}

std::int64_t CalibrationFile::timesOf(const CallSpec &call) const {
  auto it = calls.find(keyOf(call));
  return it == calls.end() ? 0 : it->second.time.times;
}

double CalibrationFile::secondsOf(const CallSpec &call) const {
  return calls.at(keyOf(call)).time.seconds;
}

void CalibrationFile::add(const LaunchSpec &launch, NodeLoad load,
                          const Measured &time) {
  std::string key = keyOf(launch, load);
  auto [it, isNew] = launches.try_emplace(key);
  if (isNew)
    launchOrder.push_back(key);
  it->second.time = combine(it->second.time, time);
  isChanged = true;
}

void CalibrationFile::add(const CallSpec &call, const Measured &time,
                          double cpuSeconds) {
  std::string key = keyOf(call);
  auto [it, isNew] = calls.try_emplace(key);
  if (isNew)
    callOrder.push_back(key);
  Point &point = it->second;
  double times = static_cast<double>(point.time.times);
  point.cpuSeconds = (point.cpuSeconds * times + cpuSeconds) / (times + 1);
  point.time = combine(point.time, time);
  isChanged = true;
  if (call.level != "hosts")
    return;
  // Long calls are measured a few times only, and the least is not the truth: a
  // rank that begins late, as when it has waited for a core, finds what others
  // have sent, and seems to take less than the link needs.
  constexpr double kLong = 4e-3;
  point.all.insert(point.all.end(), static_cast<std::size_t>(time.times),
                   time.seconds);
  if (point.time.seconds < kLong)
    return;
  point.time = summarise(point.all);
  point.time.times = static_cast<std::int64_t>(point.all.size());
}

void CalibrationFile::addCosts(
    const std::map<std::string, Measured> &measured) {
  for (const auto &[name, time] : measured) {
    Measured &kept = costs.try_emplace(name, Measured{0, 0, 0}).first->second;
    kept = combine(kept, time);
  }
  isChanged = true;
}

void CalibrationFile::save() {
  if (!isChanged && fileExists(name))
    return;
  Json root = {{"calibration", 1},
               {"fingerprint",
                {{"device", device.device},
                 {"processor", device.processor},
                 {"cores", device.cores},
                 {"memory_bytes", device.memory},
                 {"libraries", device.libraries},
                 {"runtime", runtimeVersion()}}},
               {"date", dateText()},
               {"costs", Json::object()},
               {"launches", Json::array()},
               {"calls", Json::array()}};
  for (const auto &[key, cost] : costs)
    root["costs"][key] = objectOf(cost);
  for (const std::string &key : launchOrder)
    root["launches"]
        .emplace_back(parse(key))
        .update(objectOf(launches[key].time));
  for (const std::string &key : callOrder) {
    Json &point = root["calls"].emplace_back(parse(key));
    point.update(objectOf(calls[key].time));
    point["cpu_seconds"] = roundedJson(calls[key].cpuSeconds, kDigits);
  }
  writeFile(name, dumpJson(root, 1) + '\n', /*syncs=*/true, FileKind::output);
  isChanged = false;
  saved = std::chrono::steady_clock::now();
}

void CalibrationFile::saveNowAndThen() {
  constexpr std::chrono::seconds kPause{2};
  if (std::chrono::steady_clock::now() - saved > kPause)
    save();
}
