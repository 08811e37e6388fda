//===- Calibration.cpp - Reading calibration files ------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// On LLVM's JSON parser. That one calls itself for each level of nesting, so
// the depth is looked at first.
//
//===----------------------------------------------------------------------===//

#include "passes/Analysis/Cost/Calibration.h"
#include "passes/Analysis/Cost/JsonDepth.h"
#include "llvm/ADT/STLExtras.h"
#include "llvm/ADT/StringExtras.h"
#include "llvm/Support/FormatVariadic.h"
#include "llvm/Support/JSON.h"
#include "llvm/Support/MemoryBuffer.h"
#include <cmath>

namespace partita::cost {

namespace {

using llvm::StringRef;
using llvm::Twine;
namespace json = llvm::json;

constexpr size_t kLargestFile = 32 << 20;
constexpr size_t kMostPoints = 200000;
constexpr int kDeepest = 16;
constexpr size_t kMostTensors = 4096;
constexpr double kLongest = 1e6;
constexpr double kMostBytes = 1e15;
constexpr int64_t kMostRanks = 1 << 20;

class Reader {
public:
  Reader(StringRef name, std::string &error) : name(name), error(error) {}

  std::optional<Calibration> read(const json::Value &root) {
    Calibration made;
    made.name = name.str();
    const json::Object *file = root.getAsObject();
    if (!file) {
      fail("the file", "found no object, expected the members 'calibration', "
                       "'fingerprint', 'date', 'launches' and 'calls'");
      return std::nullopt;
    }
    checkVersion(*file);
    if (error.empty())
      readFingerprint(file->getObject("fingerprint"), made.fingerprint);
    if (error.empty())
      readDate(file->getString("date"), made.date);
    if (error.empty())
      readCosts(*file, made.costs);
    forPoints(*file, "launches", [&](const json::Object &point, StringRef at) {
      made.launches.push_back(readLaunch(point, at));
    });
    forPoints(*file, "calls", [&](const json::Object &point, StringRef at) {
      made.calls.push_back(readCall(point, at));
    });
    if (!error.empty())
      return std::nullopt;
    return made;
  }

private:
  /// The first thing that is wrong.
  void fail(const Twine &where, const Twine &what) {
    if (error.empty())
      error = (name + ": " + where + ": " + what).str();
  }

  static std::string shown(const json::Value *value) {
    if (!value)
      return "nothing";
    constexpr size_t kWidest = 60;
    std::string text = llvm::formatv("{0}", *value).str();
    if (text.size() > kWidest)
      text = text.substr(0, kWidest) + "...";
    return text;
  }

  void checkVersion(const json::Object &file) {
    if (file.getInteger("calibration") != int64_t(1))
      fail("calibration", "found " + shown(file.get("calibration")) +
                              ", expected 1; measure again with partita "
                              "profile of this version");
  }

  double number(const json::Object &in, StringRef key, double low, double high,
                const Twine &where) {
    std::optional<double> value = in.getNumber(key);
    // Not a number is not within any range.
    if (value && *value >= low && *value <= high)
      return *value;
    fail(where + "." + key, "found " + shown(in.get(key)) +
                                llvm::formatv(", expected a number from {0:e} "
                                              "to {1:e}",
                                              low, high)
                                    .str());
    return low;
  }

  int64_t integer(const json::Object &in, StringRef key, int64_t low,
                  int64_t high, const Twine &where) {
    std::optional<int64_t> value = in.getInteger(key);
    if (value && *value >= low && *value <= high)
      return *value;
    fail(where + "." + key, "found " + shown(in.get(key)) +
                                ", expected an integer from " + Twine(low) +
                                " to " + Twine(high));
    return low;
  }

  std::string text(const json::Object &in, StringRef key, const Twine &where) {
    if (std::optional<StringRef> value = in.getString(key))
      return value->str();
    fail(where + "." + key,
         "found " + shown(in.get(key)) + ", expected a text in quotes");
    return "";
  }

  void readFingerprint(const json::Object *in, Fingerprint &made) {
    if (!in)
      return fail("fingerprint", "is missing, expected 'processor', 'cores', "
                                 "'memory_bytes', 'libraries' and 'runtime'");
    if (in->get("device")) {
      std::string device = text(*in, "device", "fingerprint");
      if (device == nameOf(DeviceType::cuda))
        made.device = DeviceType::cuda;
      else if (device != nameOf(DeviceType::cpu))
        fail("fingerprint.device",
             "found '" + device + "', expected cpu or cuda");
    }
    made.processor = text(*in, "processor", "fingerprint");
    made.cores = integer(*in, "cores", 1, 1 << 20, "fingerprint");
    made.memory = number(*in, "memory_bytes", 1, 1e18, "fingerprint");
    made.libraries = text(*in, "libraries", "fingerprint");
    made.runtime = text(*in, "runtime", "fingerprint");
  }

  void readDate(std::optional<StringRef> given, std::string &made) {
    constexpr StringRef kForm = "0000-00-00T00:00:00Z";
    bool fits = given && given->size() == kForm.size();
    for (size_t i = 0; fits && i < kForm.size(); ++i)
      fits = kForm[i] == '0' ? llvm::isDigit((*given)[i])
                             : (*given)[i] == kForm[i];
    if (!fits)
      return fail("date", "found '" + given.value_or("") +
                              "', expected a time as 2026-01-31T12:00:00Z");
    made = given->str();
  }

  Measurement readTime(const json::Object &in, const Twine &where) {
    // Times of 0 have no logarithm.
    return {number(in, "seconds", 1e-12, kLongest, where),
            number(in, "spread", 0, 1e6, where),
            integer(in, "times", 1, int64_t(1) << 40, where)};
  }

  void readCosts(const json::Object &file,
                 std::map<std::string, Measurement> &made) {
    const json::Value *value = file.get("costs");
    if (!value)
      return;
    const json::Object *costs = value->getAsObject();
    if (!costs || costs->size() > 100)
      return fail("costs", "expected an object of at most 100 costs");
    for (const auto &[key, cost] : *costs) {
      std::string where = "costs." + StringRef(key).str();
      if (const json::Object *in = cost.getAsObject())
        made[StringRef(key).str()] = readTime(*in, where);
      else
        fail(where, "found " + shown(&cost) +
                        ", expected 'seconds', 'spread' and 'times'");
    }
  }

  void
  forPoints(const json::Object &file, StringRef key,
            llvm::function_ref<void(const json::Object &, StringRef)> visit) {
    if (!error.empty())
      return;
    const json::Array *points = file.getArray(key);
    if (!points)
      return fail(key, "found " + shown(file.get(key)) + ", expected a list");
    if (points->size() > kMostPoints)
      return fail(key, "has " + Twine(points->size()) +
                           " points, expected at most " + Twine(kMostPoints));
    for (auto [i, point] : llvm::enumerate(*points)) {
      std::string where = (key + "[" + Twine(i) + "]").str();
      if (const json::Object *in = point.getAsObject())
        visit(*in, where);
      else
        fail(where, "found " + shown(&point) + ", expected an object");
      if (!error.empty())
        return;
    }
  }

  llvm::SmallVector<TensorShape, 4> tensors(const json::Object &in,
                                            StringRef key, StringRef where) {
    llvm::SmallVector<TensorShape, 4> made;
    const json::Array *list = in.getArray(key);
    if (!list || list->size() > kMostTensors) {
      fail(where + "." + key,
           "expected a list of at most " + Twine(kMostTensors) + " shapes");
      return made;
    }
    for (auto [i, value] : llvm::enumerate(*list)) {
      std::optional<StringRef> given = value.getAsString();
      std::optional<TensorShape> shape =
          given ? parseTensorShape(*given) : std::nullopt;
      if (!shape || shape->bytes() > kMostBytes) {
        fail(where + "." + key + "[" + Twine(i) + "]",
             "found " + shown(&value) +
                 ", expected sizes as \"64x3x28x28\", with \":8\" behind them "
                 "for elements of 8 bytes");
        return made;
      }
      made.push_back(std::move(*shape));
    }
    return made;
  }

  std::vector<LaunchParam> params(const json::Object &in, StringRef where) {
    std::vector<LaunchParam> made;
    const json::Value *value = in.get("params");
    if (!value)
      return made;
    const json::Object *list = value->getAsObject();
    if (!list || list->size() > 64) {
      fail(where + ".params", "found " + shown(value) +
                                  ", expected an object of at most 64 lists");
      return made;
    }
    for (const auto &[key, entry] : *list) {
      LaunchParam param{StringRef(key).str(), {}};
      const json::Array *numbers = entry.getAsArray();
      bool fits = numbers && !numbers->empty() && numbers->size() <= 64;
      for (size_t i = 0; fits && i < numbers->size(); ++i) {
        std::optional<int64_t> number = (*numbers)[i].getAsInteger();
        fits = number.has_value();
        param.values.push_back(number.value_or(0));
      }
      if (!fits) {
        fail(where + ".params." + param.name,
             "found " + shown(&entry) +
                 ", expected a list of 1 to 64 integers");
        return made;
      }
      made.push_back(std::move(param));
    }
    llvm::sort(made, [](const LaunchParam &a, const LaunchParam &b) {
      return a.name < b.name;
    });
    return made;
  }

  LaunchPoint readLaunch(const json::Object &in, StringRef where) {
    LaunchPoint made;
    std::string kernel = text(in, "kernel", where);
    auto inputs = tensors(in, "inputs", where);
    auto outputs = tensors(in, "outputs", where);
    made.shape = launchShape(kernel, inputs, outputs, params(in, where));
    made.load.threads = integer(in, "threads", 1, 1 << 16, where);
    made.load.busyRanks = integer(in, "busy", 1, 1 << 16, where);
    made.time = readTime(in, where);
    return made;
  }

  CallPoint readCall(const json::Object &in, StringRef where) {
    CallPoint made;
    std::string level = text(in, "level", where);
    if (std::optional<LinkLevel> known = parseLinkLevel(level))
      made.level = *known;
    else
      fail(where + ".level",
           "found '" + level +
               "', expected threads, processes, hosts or shared");
    std::string kind = text(in, "call", where);
    if (std::optional<CallKind> known = parseCallKind(kind))
      made.call.kind = *known;
    else
      fail(where + ".call", "found '" + kind +
                                "', expected all_reduce, reduce_scatter, "
                                "all_gather or exchange");
    if (in.get("algorithm"))
      made.call.algorithm = text(in, "algorithm", where);
    made.call.place.ranks = integer(in, "ranks", 2, kMostRanks, where);
    made.call.place.perNode =
        integer(in, "per_node", 1, made.call.place.ranks, where);
    made.call.bytes = number(in, "bytes", 1, kMostBytes, where);
    made.time = readTime(in, where);
    made.cpuSeconds = number(in, "cpu_seconds", 0, kLongest, where);
    return made;
  }

  StringRef name;
  std::string &error;
};

/// Days from 1970-01-01 to a date of the Gregorian calendar, by counting from
/// the first of March so that the leap day is the last of a year.
int64_t daysOf(int64_t year, int64_t month, int64_t day) {
  if (month <= 2) {
    --year;
    month += 12;
  }
  int64_t leaps = year / 4 - year / 100 + year / 400;
  return 365 * year + leaps + (153 * (month - 3) + 2) / 5 + day - 1 - 719468;
}

} // namespace

std::string describeDevice(const Fingerprint &fingerprint) {
  if (fingerprint.device == DeviceType::cuda)
    return "a GPU, " + fingerprint.processor;
  return std::to_string(fingerprint.cores) + " cores of " +
         fingerprint.processor;
}

llvm::StringRef nameOf(LinkLevel level) {
  switch (level) {
  case LinkLevel::threads:
    return "threads";
  case LinkLevel::processes:
    return "processes";
  case LinkLevel::hosts:
    return "hosts";
  case LinkLevel::shared:
    return "shared";
  }
  return "";
}

std::optional<LinkLevel> parseLinkLevel(llvm::StringRef name) {
  for (LinkLevel level : {LinkLevel::threads, LinkLevel::processes,
                          LinkLevel::hosts, LinkLevel::shared})
    if (name == nameOf(level))
      return level;
  return std::nullopt;
}

bool Calibration::hasLevel(LinkLevel level) const {
  return llvm::any_of(
      calls, [&](const CallPoint &point) { return point.level == level; });
}

std::optional<Calibration> readCalibration(llvm::StringRef text,
                                           llvm::StringRef name,
                                           std::string &error) {
  error.clear();
  if (text.size() > kLargestFile)
    error = (name + ": has " + Twine(text.size()) +
             " bytes, expected a calibration file of at most 32 MiB")
                .str();
  else if (nestsDeeperThan(text, kDeepest))
    error = (name + ": lists lie in each other more than " + Twine(kDeepest) +
             " deep, expected a calibration file as partita profile writes it")
                .str();
  if (!error.empty())
    return std::nullopt;
  llvm::Expected<json::Value> root = json::parse(text);
  if (!root) {
    error =
        (name + ": this is no JSON: " + llvm::toString(root.takeError())).str();
    return std::nullopt;
  }
  std::optional<Calibration> calibration = Reader(name, error).read(*root);
  if (calibration)
    calibration->text = text.str();
  return calibration;
}

std::optional<Calibration> loadCalibration(const std::string &path,
                                           std::string &error) {
  auto buffer = llvm::MemoryBuffer::getFile(path, /*IsText=*/true);
  if (!buffer) {
    error = "cannot read the calibration '" + path +
            "': " + buffer.getError().message() +
            "; partita profile -o FILE measures one";
    return std::nullopt;
  }
  return readCalibration((*buffer)->getBuffer(), path, error);
}

std::string describeLaunch(const LaunchShape &shape) {
  json::Array inputs, outputs;
  for (const TensorShape &tensor : shape.inputs)
    inputs.push_back(textOf(tensor));
  for (const TensorShape &tensor : shape.outputs)
    outputs.push_back(textOf(tensor));
  json::Object params;
  for (const LaunchParam &param : shape.params)
    params[param.name] = json::Array(param.values);
  json::Object launch{{"kernel", shape.kernel},
                      {"inputs", std::move(inputs)},
                      {"outputs", std::move(outputs)}};
  if (!params.empty())
    launch["params"] = std::move(params);
  return llvm::formatv("{0}", json::Value(std::move(launch))).str();
}

int64_t ageInDays(const Calibration &calibration, int64_t now) {
  auto part = [&](size_t from, size_t count) {
    int64_t value = 0;
    (void)StringRef(calibration.date)
        .substr(from, count)
        .getAsInteger(10, value);
    return value;
  };
  constexpr int64_t kDay = 86400;
  int64_t measured = daysOf(part(0, 4), part(5, 2), part(8, 2)) * kDay +
                     part(11, 2) * 3600 + part(14, 2) * 60 + part(17, 2);
  return now < measured ? 0 : (now - measured) / kDay;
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
