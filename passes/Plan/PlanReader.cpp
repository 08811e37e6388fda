//===- PlanReader.cpp - Reading plan files --------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Every finding is reported at the position of its key.
//
//===----------------------------------------------------------------------===//

#include "passes/Plan/PlanReader.h"
#include "runtime/io/Json.h"
#include "llvm/ADT/DenseMap.h"
#include "llvm/ADT/StringExtras.h"
#include "llvm/Support/MemoryBuffer.h"
#include <nlohmann/json.hpp>

using namespace llvm;
using namespace partita;
using namespace partita::plan;

namespace {

constexpr uint64_t kMostBytes = uint64_t(64) << 20;
constexpr unsigned kDeepest = 16;

/// The positions of the keys in valid JSON text, which the library does not
/// keep: those of the strings before a colon.
std::vector<PlanPosition> keyPositions(StringRef text) {
  std::vector<PlanPosition> keys;
  PlanPosition string;
  for (unsigned i = 0, line = 1, lineBegin = 0; i < text.size(); ++i) {
    if (text[i] == '\n') {
      ++line;
      lineBegin = i + 1;
    } else if (text[i] == ':') {
      keys.push_back(string);
    } else if (text[i] == '"') {
      string = {line, i - lineBegin + 1};
      while (text[++i] != '"')
        i += text[i] == '\\';
    }
  }
  return keys;
}

std::string kindName(const Json &value) {
  if (value.is_structured())
    return value.is_array() ? "a list" : "an object";
  return (value.is_null() ? "" : "a ") + std::string(value.type_name());
}

/// A member of an object, or an element of a member's list.
struct Entry {
  const Json &value;
  StringRef key;
  /// The keys above it: " of 'layers' / 'conv1'".
  std::string path;
  PlanPosition position;
};

/// Turns values into a plan, and reports all that is wrong in the file's order.
class Reader {
public:
  explicit Reader(PlanReport report) : report(report) {}

  std::optional<PlanText> read(const Json &root, ArrayRef<PlanPosition> keys) {
    locate(root, keys);
    Entry top{root, "", "", {}};
    if (!expect(top, root.is_object(), "a plan: an object with a \"version\""))
      return std::nullopt;
    if (!root.contains("version"))
      fail(top, "key 'version' is missing; expected \"version\": 1");
    readKeys(
        top,
        {{"version", [&](auto &e) { readVersion(e); }},
         {"grid", [&](auto &e) { readGrid(e); }},
         {"servers", [&](auto &e) { readServers(e); }},
         {"bucket_bytes",
          [&](auto &e) { plan.bucketBytes = positive(e, "bytes"); }},
         {"micro_batch", [&](auto &e) { readMicroBatch(e); }},
         {"semantics", [&](auto &e) { string(e); }},
         {"layers", [&](auto &e) { readEach(e, &Reader::readLayer); }},
         {"parameters", [&](auto &e) { readEach(e, &Reader::readParameter); }},
         {"rewrites",
          [&](auto &e) { plan.rewrites = string(e).value_or(""); }}});
    return findings ? std::nullopt : std::optional(std::move(plan));
  }

private:
  using Key = std::pair<StringRef, function_ref<void(const Entry &)>>;

  void locate(const Json &value, ArrayRef<PlanPosition> &keys) {
    if (!value.is_structured())
      return;
    for (const Json &child : value) {
      if (value.is_object()) {
        positions[&child] = keys.front();
        keys = keys.drop_front();
      }
      locate(child, keys);
    }
  }

  /// The members of an object or the elements of a list.
  std::vector<Entry> children(const Entry &parent) {
    std::string path = parent.path;
    if (parent.position.line)
      path += (path.empty() ? " of " : " / ") + quoted(parent.key);
    std::vector<Entry> entries;
    for (auto it = parent.value.begin(); it != parent.value.end(); ++it)
      entries.push_back(
          parent.value.is_object()
              ? Entry{*it, it.key(), path, positions[&*it]}
              : Entry{*it, parent.key, parent.path, parent.position});
    return entries;
  }

  void fail(const Entry &entry, const Twine &text) {
    ++findings;
    if (!entry.position.line)
      return report({1, 1}, text.str());
    report(entry.position,
           "key " + quoted(entry.key) + entry.path + ": " + text.str());
  }

  bool expect(const Entry &entry, bool holds, const Twine &expected) {
    if (!holds)
      fail(entry, "found " + kindName(entry.value) + ", expected " + expected);
    return holds;
  }

  std::optional<std::string> string(const Entry &entry) {
    if (!expect(entry, entry.value.is_string(), "a string"))
      return std::nullopt;
    return entry.value.get<std::string>();
  }

  /// Also one that is written as 2.0 or 1e6.
  std::optional<int64_t> integer(const Entry &entry, const Twine &expected) {
    std::optional<int64_t> number = integerOf(entry.value);
    if (const auto *real = entry.value.get_ptr<const double *>();
        real && *real == std::trunc(*real) && std::abs(*real) < 0x1p63)
      number = int64_t(*real);
    expect(entry, number.has_value(), expected);
    return number;
  }

  int64_t positive(const Entry &entry, StringRef unit) {
    int64_t number = integer(entry, "a number of " + unit).value_or(1);
    if (number < 1)
      fail(entry, "found " + Twine(number) +
                      ", expected a positive number of " + unit);
    return number;
  }

  /// A string in the syntax of a command-line option.
  template <typename T>
  std::optional<T> parsed(const Entry &entry,
                          std::optional<T> (*parse)(StringRef, std::string &)) {
    std::string error;
    std::optional<std::string> text = string(entry);
    std::optional<T> result = text ? parse(*text, error) : std::nullopt;
    if (text && !result)
      fail(entry, error);
    return result;
  }

  void readKeys(const Entry &object, ArrayRef<Key> keys) {
    for (const Entry &entry : children(object)) {
      const Key *key = find_if(
          keys, [&](const Key &each) { return each.first == entry.key; });
      if (key != keys.end())
        key->second(entry);
      else
        fail(entry, "there is no such key; the keys here are '" +
                        join(make_first_range(keys), "', '") + "'");
    }
  }

  void readEach(const Entry &object, void (Reader::*readOne)(const Entry &)) {
    if (expect(object, object.value.is_object(), "an object"))
      for (const Entry &entry : children(object))
        if (expect(entry, entry.value.is_object(), "an object"))
          (this->*readOne)(entry);
  }

  void readVersion(const Entry &entry) {
    if (int64_t version = integer(entry, "1").value_or(1); version != 1)
      fail(entry, "found " + Twine(version) +
                      ", expected 1; this compiler reads no other version");
  }

  void readServers(const Entry &entry) {
    plan.servers = integer(entry, "a number of ranks").value_or(0);
    plan.serversPosition = entry.position;
    if (plan.servers < 0 || plan.servers > kMaxRanks)
      fail(entry, "found " + Twine(plan.servers) +
                      ", expected a number of ranks from 0 to " +
                      Twine(kMaxRanks));
  }

  void readMicroBatch(const Entry &entry) {
    if (!entry.value.is_array())
      return plan.microBatch.push_back(positive(entry, "samples"));
    if (entry.value.empty())
      fail(entry, "found no size, expected one, or one for each batch shard");
    for (const Entry &size : children(entry))
      plan.microBatch.push_back(positive(size, "samples"));
  }

  void readGrid(const Entry &entry) {
    if (!expect(entry, entry.value.is_object(),
                "an object such as {\"pr\": 2, \"pc\": 2}"))
      return;
    plan.gridPosition = entry.position;
    unsigned before = findings;
    for (const Entry &axis : children(entry))
      plan.grid.axes.emplace_back(
          axis.key.str(), integer(axis, "the size of an axis").value_or(1));
    std::string error = checkGrid(plan.grid, /*ranks=*/0);
    if (plan.grid.axes.empty())
      error = "found no axis, expected one such as {\"data\": 4}";
    if (!error.empty() && findings == before)
      fail(entry, error);
  }

  void readLayer(const Entry &entry) {
    if (!entry.value.contains("split"))
      fail(entry, "key 'split' is missing; expected a split such as "
                  "\"batch:pc\", or \"whole\"");
    std::optional<SplitItems> items;
    readKeys(entry,
             {{"op", [&](auto &e) { string(e); }},
              {"split", [&](auto &e) { items = parsed(e, parseSplit); }}});
    if (items)
      plan.layers.push_back({entry.key.str(), *items, entry.position});
  }

  void readParameter(const Entry &entry) {
    PlanParameter parameter{entry.key.str(), {}, {}, entry.position};
    auto readSync = [&](const Entry &e) {
      parameter.sync = parsed(e, parseSync);
    };
    auto readAxes = [&](const Entry &axes) {
      if (expect(axes, axes.value.is_array(), "a list of axes"))
        for (const Entry &axis : children(axes))
          parameter.axes.push_back(string(axis).value_or(""));
    };
    readKeys(entry, {{"sync", readSync}, {"axes", readAxes}});
    plan.parameters.push_back(parameter);
  }

  PlanReport report;
  PlanText plan;
  DenseMap<const Json *, PlanPosition> positions;
  unsigned findings = 0;
};

} // namespace

std::optional<PlanText> partita::plan::parsePlan(StringRef text,
                                                 PlanReport report) {
  Json root;
  if (auto error = parseJson(text, root, {kDeepest, kMostBytes})) {
    report({unsigned(error->line), unsigned(error->column)},
           "no JSON: " + error->message);
    return std::nullopt;
  }
  return Reader(report).read(root, keyPositions(text));
}

std::optional<PlanText> partita::plan::readPlanFile(StringRef path,
                                                    PlanReport report) {
  ErrorOr<std::unique_ptr<MemoryBuffer>> buffer = MemoryBuffer::getFile(path);
  if (!buffer) {
    report({}, "cannot read the plan: " + buffer.getError().message());
    return std::nullopt;
  }
  if ((*buffer)->getBufferSize() > kMostBytes) {
    report({}, "a plan of " + std::to_string((*buffer)->getBufferSize()) +
                   " bytes; expected at most " + std::to_string(kMostBytes));
    return std::nullopt;
  }
  return parsePlan((*buffer)->getBuffer(), report);
}
