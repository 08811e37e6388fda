//===- MachineReader.cpp - Reading machine files --------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// On LLVM's YAML parser; every message says where, what was found and what was
// expected.
//
//===----------------------------------------------------------------------===//

#include "passes/Analysis/Calibration/MachineReader.h"
#include "dialects/Dist/Machine/HostMemory.h"
#include "dialects/Dist/Machine/Machine.h"
#include "passes/Analysis/Calibration/Curves.h"
#include "passes/Analysis/Calibration/Ethernet.h"
#include "passes/Analysis/Calibration/SharedHosts.h"
#include "runtime/text/Quantity.h"
#include "runtime/text/Spelling.h"
#include "llvm/ADT/STLExtras.h"
#include "llvm/ADT/SmallString.h"
#include "llvm/ADT/StringExtras.h"
#include "llvm/ADT/StringSet.h"
#include "llvm/Support/Path.h"
#include "llvm/Support/Regex.h"
#include "llvm/Support/SourceMgr.h"
#include "llvm/Support/YAMLParser.h"
#include <cstring>
#include <set>

namespace partita::cost {

namespace {

using llvm::StringRef;
using llvm::Twine;
using llvm::yaml::Node;

constexpr size_t kLargestDocument = 1 << 20;
constexpr int64_t kMostNodes = 1 << 20;

class Reader {
public:
  Reader(StringRef document, StringRef name, size_t firstLine,
         CalibrationLoader load)
      : text(document.str() + "\n"), name(name), firstLine(firstLine),
        load(load), stream(text, sources) {
    // The parser's own messages, for text that is no YAML.
    sources.setDiagHandler(
        [](const llvm::SMDiagnostic &diagnostic, void *reader) {
          static_cast<Reader *>(reader)->failAt(diagnostic.getLoc(),
                                                "this is no YAML: " +
                                                    diagnostic.getMessage());
        },
        this);
  }

  llvm::Expected<Machine> read() {
    auto document = stream.begin();
    Node *root = document == stream.end() ? nullptr : document->getRoot();
    Machine machine;
    readMapping(
        root, "'groups' and 'links'",
        {{"name", [&](Node *n) { machine.name = textOf(n); }},
         {"groups", [&](Node *n) { readGroups(n, machine); }},
         {"links", [&](Node *n) { readLinks(n, machine); }},
         {"calibration", [&](Node *n) { calibrationOfAll = calibration(n); }}});
    if (machine.groups.empty())
      fail(root, "has no 'groups', expected at least one group of nodes");
    if (error.empty())
      completeGroups(machine);
    if (error.empty())
      completeLinks(machine);
    if (error.empty())
      checkLinks(machine);
    checkPairs(machine);
    for (const auto &[path, file] : calibrations)
      machine.calibrations.push_back(file);
    if (stream.failed())
      fail(root, "cannot be read as YAML");
    if (machine.nodes() > 1 && machine.between.name.empty())
      fail(root,
           Twine("has several nodes and no link 'between' them; add for "
                 "example 'links: {between: 10GbE}'") +
               (machine.nodes() <= int64_t(machine.groups.size())
                    ? ", or give the groups of one computer the same 'host'"
                    : ""));
    if (machine.devices() > machine.nodes() && machine.inside.name.empty())
      fail(root, "has nodes with several devices and no link 'inside' them; "
                 "add for example 'links: {inside: pcie-4}'");
    if (!error.empty())
      return llvm::createStringError(error);
    return machine;
  }

private:
  /// The first thing that is wrong.
  void failAt(llvm::SMLoc place, const Twine &what) {
    if (!error.empty())
      return;
    StringRef before = StringRef(text).take_front(
        place.isValid() ? place.getPointer() - text.data() : 0);
    size_t line = firstLine + before.count('\n');
    size_t column = before.size() - before.rfind('\n');
    error =
        (name + ":" + Twine(line) + ":" + Twine(column) + ": " + what).str();
  }
  void fail(Node *node, const Twine &what) {
    failAt(node ? node->getSourceRange().Start : llvm::SMLoc(), what);
  }

  std::string textOf(Node *node) {
    llvm::SmallString<32> storage;
    if (auto *scalar = llvm::dyn_cast_or_null<llvm::yaml::ScalarNode>(node))
      return scalar->getValue(storage).str();
    if (auto *block = llvm::dyn_cast_or_null<llvm::yaml::BlockScalarNode>(node))
      return block->getValue().trim().str();
    if (!llvm::isa_and_nonnull<llvm::yaml::NullNode>(node))
      fail(node, "found something with parts, expected one value");
    return "";
  }

  /// Between braces YAML ends "19,5" at the comma; this is all of it.
  std::string numberTextOf(Node *node) {
    std::string given = textOf(node);
    if (given.empty() || !llvm::isDigit(given.back()))
      return given;
    const char *next = node->getSourceRange().End.getPointer();
    if (next[0] == ',' && llvm::isDigit(next[1]))
      given.append(next, std::strspn(next, ",.0123456789"));
    return given;
  }

  /// A key, and what reads its value.
  using Key = std::pair<StringRef, std::function<void(Node *)>>;

  void readMapping(Node *node, StringRef expected,
                   std::initializer_list<Key> keys) {
    auto *mapping = llvm::dyn_cast_or_null<llvm::yaml::MappingNode>(node);
    if (!mapping)
      return fail(node,
                  "found no mapping, expected " + expected + colonHint(node));
    llvm::StringSet<> seen;
    for (llvm::yaml::KeyValueNode &member : *mapping) {
      Node *at = member.getKey();
      std::string key = textOf(at);
      const Key *known = llvm::find_if(
          keys, [&](const Key &k) { return isKeyword(key, k.first); });
      if (known == keys.end())
        fail(at, "found '" + key + "', expected one of " +
                     llvm::join(llvm::make_first_range(keys), ", ") +
                     colonHint(at));
      else if (!seen.insert(known->first).second)
        fail(at, "'" + key + "' stands here twice");
      else if (llvm::isa_and_nonnull<llvm::yaml::NullNode>(member.getValue()) &&
               known->first != "name")
        fail(at, "'" + key + "' is empty; give it a value or leave it out");
      else if (llvm::isa_and_nonnull<llvm::yaml::AliasNode>(member.getValue()))
        fail(at, "'" + key + "' is a YAML alias; write out its value");
      else
        known->second(member.getValue());
      // Going on would skip what is unread, by a recursion without limit.
      if (!error.empty())
        return;
    }
  }

  static StringRef colonHint(Node *node) {
    auto *scalar = llvm::dyn_cast_or_null<llvm::yaml::ScalarNode>(node);
    return scalar &&
                   scalar->getRawValue().find_first_of(":=") != StringRef::npos
               ? "; a key ends with a colon and a space"
               : "";
  }

  /// A reader that stores a positive number with a unit in `field`.
  std::function<void(Node *)> into(double &field, Unit unit,
                                   StringRef example) {
    return [=, this, &field](Node *node) {
      std::string given = numberTextOf(node), hint;
      field = parseQuantity(given, unit, hint).value_or(0);
      if (field == 0)
        fail(node,
             "found '" + given +
                 "', expected a positive number with a unit, for example " +
                 example + hint);
    };
  }

  int64_t count(Node *node) {
    std::string given = numberTextOf(node), hint;
    int64_t value = parseWholeNumber(given, hint).value_or(0);
    if (value >= 1 && value <= kMostNodes)
      return value;
    fail(node, "found '" + given + "', expected a number from 1 to " +
                   Twine(kMostNodes) + hint);
    return 1;
  }

  void readGroups(Node *node, Machine &machine) {
    auto *list = llvm::dyn_cast_or_null<llvm::yaml::SequenceNode>(node);
    if (!list)
      return fail(
          node, "found no list, expected the groups of nodes, each with '- '");
    for (Node &entry : *list) {
      machine.groups.push_back(readGroup(&entry));
      if (!error.empty())
        return;
    }
    if (machine.groups.empty())
      fail(node, "the list is empty, expected at least one group of nodes");
  }

  /// A group with the figures that stand in it; what is missing comes from a
  /// preset or a calibration, which may stand further down.
  DeviceGroup readGroup(Node *mapping) {
    DeviceGroup group;
    DeviceKind &own = group.kind;
    std::shared_ptr<const Calibration> measured;
    readMapping(
        mapping, "'nodes', 'devices', 'kind'",
        {{"nodes", [&](Node *n) { group.nodes = count(n); }},
         {"devices", [&](Node *n) { group.devices = count(n); }},
         {"kind", [&](Node *n) { own.name = kindOf(n); }},
         {"host", [&](Node *n) { group.host = textOf(n); }},
         {"memory", into(own.memory, Unit::bytes, "80 GB")},
         {"flops", into(own.flops, Unit::flopsPerSecond, "19.5 T")},
         {"bandwidth", into(own.bandwidth, Unit::bytesPerSecond, "2039 GB/s")},
         // Rates for now; completeGroup divides them by `flops`.
         {"tf32_flops",
          into(own.tensorCores.tf32, Unit::flopsPerSecond, "156 T")},
         {"half_flops",
          into(own.tensorCores.half, Unit::flopsPerSecond, "312 T")},
         {"price", [&](Node *n) { group.price = price(n); }},
         {"node_price", [&](Node *n) { group.nodePrice = price(n); }},
         {"cores", [&](Node *n) { group.cores = count(n); }},
         {"threads", [&](Node *n) { group.threads = count(n); }},
         {"containers", [&](Node *n) { group.containers = count(n); }},
         {"site", [&](Node *n) { group.site = textOf(n); }},
         {"calibration", [&](Node *n) { measured = calibration(n); }},
         {"profile", [&](Node *n) { readProfile(n, group.profile); }},
         {"host_memory", into(group.hostMemory, Unit::bytes, "64 GB")},
         {"host_link", [&](Node *n) { readHostLink(n, group); }},
         {"host_bandwidth",
          into(group.hostBandwidth, Unit::bytesPerSecond, "80 GB/s")}});
    groupNodes.push_back({mapping, measured});
    return group;
  }

  std::string kindOf(Node *node) {
    if (llvm::isa<llvm::yaml::SequenceNode>(node))
      fail(node, "found a list, expected one kind; for a host with several, "
                 "write a group for each "
                 "kind and give them the same 'host', such as {kind: rtx-4090, "
                 "host: pc}");
    return textOf(node);
  }

  void readHostLink(Node *node, DeviceGroup &group) {
    group.hostLink = parsePcieSlot(textOf(node)).value_or(0);
    if (group.hostLink == 0)
      into(group.hostLink, Unit::bytesPerSecond,
           "24 GB/s, or a slot such as pcie-4 x8")(node);
  }

  void readProfile(Node *node, StepProfile &profile) {
    readMapping(node, "'model' and 'times'",
                {{"model", [&](Node *n) { profile.model = textOf(n); }},
                 {"times", [&](Node *n) { profile.points = readTimes(n); }}});
    if (profile.points.empty())
      fail(node, "a profile has no 'times', expected micro-batch sizes with "
                 "their times, for example {1: 12 ms, 8: 70 ms}");
  }

  std::vector<StepProfile::Point> readTimes(Node *node) {
    auto *mapping = llvm::dyn_cast_or_null<llvm::yaml::MappingNode>(node);
    if (!mapping) {
      fail(node, "found no mapping, expected micro-batch sizes with their "
                 "times, for example {1: 12 ms, 8: 70 ms}" +
                     colonHint(node));
      return {};
    }
    std::map<int64_t, double> times;
    for (llvm::yaml::KeyValueNode &member : *mapping) {
      Node *at = member.getKey();
      auto [time, isNew] = times.try_emplace(count(at));
      if (!isNew)
        fail(at, "the size " + Twine(time->first) + " stands here twice");
      if (error.empty())
        into(time->second, Unit::seconds, "12 ms")(member.getValue());
      if (!error.empty())
        return {};
    }
    std::vector<StepProfile::Point> points;
    for (auto [samples, seconds] : times)
      points.push_back({samples, seconds});
    return points;
  }

  void completeGroups(Machine &machine) {
    for (size_t i = 0; i < machine.groups.size(); ++i) {
      const auto &[node, own] = groupNodes[i];
      const Calibration *measured = own ? own.get() : calibrationOfAll.get();
      if (machine.groups[i].cores > 0)
        machine.groups[i].kind.type = DeviceType::cpu;
      completeGroup(machine.groups[i].kind, node, measured);
      completeCores(machine.groups[i], node, measured);
    }
    if (std::optional<GroupFault> fault = completeHosts(machine))
      fail(groupNodes[fault->group].first, fault->text);
  }

  /// Times that were measured on cores are of cores, which ranks share.
  void completeCores(DeviceGroup &group, Node *node,
                     const Calibration *measured) {
    if (group.cores == 0 && measured && !measured->launches.empty() &&
        measured->fingerprint.device == DeviceType::cpu)
      group.cores = measured->fingerprint.cores;
    if (group.cores == 0 && (group.threads > 0 || group.containers > 1))
      fail(node, "a group has 'threads' or 'containers' and no 'cores'; "
                 "expected how many cores a machine has");
    if (group.nodes % group.containers != 0)
      fail(node, "found " + Twine(group.nodes) + " nodes, " +
                     Twine(group.containers) +
                     " of them on each machine; expected whole machines");
  }

  void completeGroup(DeviceKind &kind, Node *node,
                     const Calibration *measured) {
    DeviceKind own = kind;
    // A device that needs no preset may have a name that resembles one.
    bool isComplete = (measured && !measured->launches.empty()) ||
                      (own.memory > 0 && own.flops > 0 && own.bandwidth > 0);
    const DeviceKind *preset = findDeviceKind(own.name);
    if (preset && (preset->name == own.name || !isComplete))
      kind = *preset;
    else if (own.name.empty() && !measured)
      fail(node, "a group has no 'kind'; expected a preset, as partita "
                 "machines lists them, or a name of its own");
    if (own.type)
      kind.type = own.type;
    else if (computeCapabilityOf(kind) > 0)
      kind.type = DeviceType::cuda;
    if (measured && !measured->launches.empty()) {
      checkType(kind.type, node, *measured);
      kind.type = measured->fingerprint.device;
      auto curves = std::make_shared<DeviceCurves>(*measured);
      kind.curves = curves;
      kind.flops = curves->flops();
      kind.bandwidth = curves->bandwidth();
      // Ranks share what a CPU has.
      kind.memory = measured->fingerprint.memory;
      if (kind.type == DeviceType::cpu)
        kind.memory /= double(measured->fingerprint.cores);
      kind.source = measured->name;
      if (own.name.empty())
        kind.name = measured->fingerprint.processor;
    }
    bool isChanged = false;
    auto take = [&](double DeviceKind::*figure, const char *what) {
      if (own.*figure > 0) {
        kind.*figure = own.*figure;
        isChanged = true;
      } else if (kind.*figure <= 0) {
        fail(node, "'" + own.name + "' is no preset and has no '" + what +
                       (measured ? "', and its calibration has no kernels; "
                                   "run partita profile --devices"
                                 : "' and no calibration; partita machines "
                                   "lists the presets"));
      }
    };
    take(&DeviceKind::memory, "memory");
    take(&DeviceKind::flops, "flops");
    take(&DeviceKind::bandwidth, "bandwidth");
    for (double TensorCores::*rate : {&TensorCores::tf32, &TensorCores::half})
      if (own.tensorCores.*rate > 0) {
        kind.tensorCores.*rate = own.tensorCores.*rate / kind.flops;
        isChanged = true;
      }
    if (isChanged && !kind.curves)
      kind.source = name.str();
  }

  /// Refuses times of other devices than the group has.
  void checkType(std::optional<DeviceType> type, Node *node,
                 const Calibration &measured) {
    DeviceType device = measured.fingerprint.device;
    if (!type || *type == device)
      return;
    auto nameOf = [](DeviceType type) {
      return type == DeviceType::cuda ? "GPU" : "CPU";
    };
    fail(node, "'" + measured.name + "' was measured on a " + nameOf(device) +
                   " (" + measured.fingerprint.processor +
                   "), expected times of a " + nameOf(*type) +
                   ", which the group has; measure one with partita profile "
                   "--target " +
                   cost::nameOf(*type).str());
  }

  /// Links whose times were measured between devices that no group has.
  void checkLinks(const Machine &machine) {
    for (const auto &[node, measured] : linkNodes) {
      DeviceType device = measured->fingerprint.device;
      bool isKnown =
          llvm::any_of(machine.groups, [&](const DeviceGroup &group) {
            return group.kind.type.value_or(device) == device;
          });
      if (!isKnown)
        checkType(machine.groups.front().kind.type, node, *measured);
    }
  }

  /// Links that are not given are those that were measured.
  void completeLinks(Machine &machine) {
    if (!calibrationOfAll)
      return;
    auto complete = [&](LinkKind &link, LinkLevel level) {
      if (!link.name.empty() || !calibrationOfAll->hasLevel(level))
        return;
      link = measuredLink(*calibrationOfAll, level);
      linkNodes.push_back({groupNodes.front().first, calibrationOfAll});
    };
    complete(machine.inside, LinkLevel::processes);
    complete(machine.inside, LinkLevel::threads);
    complete(machine.between, LinkLevel::hosts);
  }

  static LinkKind measuredLink(const Calibration &measured, LinkLevel level) {
    LinkKind link;
    auto curves = std::make_shared<LinkCurves>(measured, level);
    link.curves = curves;
    link.cost = curves->link();
    link.name = nameOf(level).str();
    link.source = measured.name;
    link.sharing = level == LinkLevel::hosts ? Sharing::node : Sharing::device;
    return link;
  }

  /// The file that a node names, relative to the machine file; each is read
  /// once.
  std::shared_ptr<const Calibration> calibration(Node *node) {
    std::string given = textOf(node);
    if (!error.empty())
      return nullptr;
    if (given.empty()) {
      fail(node, "found no name, expected that of a calibration file");
      return nullptr;
    }
    llvm::SmallString<128> path(given);
    if (llvm::sys::path::is_relative(path)) {
      path = llvm::sys::path::parent_path(name);
      llvm::sys::path::append(path, given);
    }
    std::shared_ptr<const Calibration> &known = calibrations[path.str().str()];
    if (known)
      return known;
    if (llvm::Expected<Calibration> read = load(path.str().str()))
      known = std::make_shared<const Calibration>(std::move(*read));
    else
      fail(node, toString(read.takeError()));
    return known;
  }

  /// "3.20", "$3.20/h", "3.20 EUR per hour".
  double price(Node *node) {
    std::string given = numberTextOf(node), hint;
    StringRef symbol =
        StringRef(given).take_front(given.find_first_of("0123456789.+-"));
    std::optional<NumberText> number =
        splitNumber(given.substr(symbol.size()), hint);
    static const llvm::Regex kUnit(
        "^(\\$|\u20ac|\u00a3|\u00a5|[a-z]{3})?((/|per)(h|hr|hour))?$");
    std::string unit = number ? foldKeyword(symbol.str() + number->suffix) : "";
    llvm::SmallVector<StringRef> parts;
    if (!number || number->value < 0 || number->value >= 1e9 ||
        !kUnit.match(unit, &parts)) {
      fail(node, "found '" + given + "', expected a price for an hour" + hint);
      return 0;
    }
    if (currency.empty())
      currency = parts[1];
    else if (!parts[1].empty() && parts[1] != currency)
      fail(node, "found '" + given +
                     "', expected the currency of the prices before it");
    return number->value;
  }

  void readLinks(Node *node, Machine &machine) {
    auto inside = [&](Node *n) {
      machine.inside = readLink(n, LinkLevel::processes, Sharing::device);
    };
    auto between = [&](Node *n) {
      machine.between = readLink(n, LinkLevel::hosts, Sharing::node);
    };
    readMapping(node, "'inside' and 'between'",
                {{"inside", inside},
                 {"between", between},
                 {"pairs", [&](Node *n) { readPairs(n, machine); }}});
  }

  void readPairs(Node *node, Machine &machine) {
    auto *list = llvm::dyn_cast_or_null<llvm::yaml::SequenceNode>(node);
    if (!list)
      return fail(node, "found no list, expected for example [{from: home, to: "
                        "office, link: 1GbE}]");
    for (Node &entry : *list) {
      LinkKind link;
      std::string from, to;
      readMapping(&entry, "'from', 'to' and 'link'",
                  {{"from", [&](Node *n) { from = textOf(n); }},
                   {"to", [&](Node *n) { to = textOf(n); }},
                   {"link", [&](Node *n) {
                      link = readLink(n, LinkLevel::hosts, Sharing::node);
                    }}});
      if (from.empty() || to.empty() || link.name.empty())
        fail(&entry, "a pair needs 'from', 'to' and 'link'");
      if (link.curves)
        fail(&entry, "the link of a pair has a 'calibration'; give its "
                     "'bandwidth' and 'latency'");
      if (!error.empty())
        return;
      std::tie(link.from, link.to) = std::pair(from, to);
      machine.pairs.push_back(link);
      pairNodes.push_back(&entry);
    }
  }

  void checkPairs(const Machine &machine) {
    std::set<std::pair<StringRef, StringRef>> seen;
    for (size_t i = 0; i < machine.pairs.size(); ++i) {
      const LinkKind &link = machine.pairs[i];
      Node *node = pairNodes[i];
      for (StringRef site : {StringRef(link.from), StringRef(link.to)})
        if (llvm::none_of(machine.groups, [&](const DeviceGroup &group) {
              return group.site == site;
            }))
          fail(node, "no group has the 'site' '" + site +
                         "'; add it to the groups at that place");
      if (!seen.insert(std::minmax({StringRef(link.from), StringRef(link.to)}))
               .second)
        fail(node, "the sites '" + link.from + "' and '" + link.to +
                       "' have a link already; it holds in both directions");
    }
  }

  /// `sharing` is that of links without a preset.
  LinkKind readLink(Node *node, LinkLevel level, Sharing sharing) {
    auto *mapping = llvm::dyn_cast_or_null<llvm::yaml::MappingNode>(node);
    if (!mapping)
      return linkPreset(node);
    LinkKind link;
    double alpha = 0, rate = 0, oversubscription = 1, burst = 0;
    std::optional<Sharing> given;
    std::shared_ptr<const Calibration> measured;
    std::optional<LinkKind> ethernet;
    auto bandwidth = [&](Node *n) {
      into(rate, Unit::bytesPerSecond, "25 Gbit/s")(n);
      ethernet = ethernetLink(textOf(n));
    };
    readMapping(
        mapping, "a link",
        {{"kind", [&](Node *n) { link = linkPreset(n); }},
         {"bandwidth", bandwidth},
         {"latency", into(alpha, Unit::seconds, "20 us")},
         {"sharing", [&](Node *n) { given = sharingOf(n); }},
         {"oversubscription", [&](Node *n) { oversubscription = ratio(n); }},
         {"burst", into(burst, Unit::bytes, "60 KB")},
         {"calibration", [&](Node *n) { measured = calibration(n); }},
         {"level", [&](Node *n) { level = linkLevel(n); }}});
    if (measured && error.empty() && measured->hasLevel(level)) {
      linkNodes.push_back({node, measured});
      link = measuredLink(*measured, level);
      link.burst = burst;
      return link;
    }
    if (measured)
      fail(node, "'" + measured->name + "' has no calls of the level " +
                     nameOf(level) +
                     "; measure them with partita profile --links" +
                     (level == LinkLevel::hosts
                          ? " under mpirun with ranks on several hosts"
                          : ""));
    bool isPreset = !link.name.empty();
    if (!isPreset) {
      link.name = name.str();
      link.sharing = sharing;
      link.cost.alpha = ethernet ? ethernet->cost.alpha : 0;
    }
    if (alpha > 0)
      link.cost.alpha = alpha;
    if (rate > 0)
      link.cost.beta = ethernet ? ethernet->cost.beta : 1 / rate;
    if (alpha > 0 || rate > 0)
      link.source = name.str();
    link.sharing = given.value_or(link.sharing);
    link.oversubscription = oversubscription;
    link.burst = burst;
    if (link.cost.alpha <= 0 || link.cost.beta <= 0)
      fail(node, "a link needs both 'bandwidth' and 'latency', or a 'kind'");
    return link;
  }

  Sharing sharingOf(Node *node) {
    std::string given = textOf(node);
    bool isNode = isKeyword(given, "node");
    if (!isNode && !isKeyword(given, "device"))
      fail(node, "found '" + given +
                     "', expected node, where all devices of a node share a "
                     "port, or device, where each has its own");
    return isNode ? Sharing::node : Sharing::device;
  }

  /// "3", "3:1" or "3x".
  double ratio(Node *node) {
    std::string given = numberTextOf(node), hint;
    NumberText number = splitNumber(given, hint).value_or(NumberText());
    if (!llvm::is_contained({"", ":1", "x"}, number.suffix) ||
        number.value < 1 || number.value > 1e6)
      fail(node,
           "found '" + given + "', expected a ratio of at least 1" + hint);
    return number.value;
  }

  LinkKind linkPreset(Node *node) {
    std::string given = numberTextOf(node);
    if (const LinkKind *preset = findLinkKind(given))
      return *preset;
    if (std::optional<LinkKind> ethernet = ethernetLink(given))
      return *ethernet;
    std::vector<StringRef> names;
    for (const LinkKind &kind : linkKinds())
      names.push_back(kind.name);
    fail(node, "found '" + given +
                   "', expected 'bandwidth' and 'latency', Ethernet "
                   "such as 10GbE, or one of " +
                   llvm::join(names, ", "));
    return {};
  }

  LinkLevel linkLevel(Node *node) {
    std::string given = textOf(node);
    if (std::optional<LinkLevel> level = parseLinkLevel(given))
      return *level;
    fail(node,
         "found '" + given + "', expected threads, processes, hosts or shared");
    return LinkLevel::processes;
  }

  /// A copy, as the parser relies on a final zero byte.
  std::string text;
  StringRef name;
  std::string error;
  size_t firstLine;
  CalibrationLoader load;
  /// That of the prices so far, if they name one.
  std::string currency;
  /// By path.
  std::map<std::string, std::shared_ptr<const Calibration>> calibrations;
  std::shared_ptr<const Calibration> calibrationOfAll;
  /// Where each group stands, and what it names itself.
  std::vector<std::pair<Node *, std::shared_ptr<const Calibration>>> groupNodes;
  /// The same of links.
  std::vector<std::pair<Node *, std::shared_ptr<const Calibration>>> linkNodes;
  std::vector<Node *> pairNodes;
  llvm::SourceMgr sources;
  llvm::yaml::Stream stream;
};

/// "LINE:COLUMN" of the first tab that indents something, or "".
std::string findIndentingTab(StringRef text, size_t line) {
  for (StringRef each : llvm::split(text, "\n")) {
    size_t tab = each.find('\t'), content = each.find_first_not_of(" \t");
    if (tab < content && content != StringRef::npos && each[content] != '#')
      return (Twine(line) + ":" + Twine(tab + 1)).str();
    ++line;
  }
  return "";
}

} // namespace

llvm::Expected<Machine> readMachine(StringRef text, StringRef name,
                                    size_t firstLine, CalibrationLoader load) {
  if (text.size() > kLargestDocument)
    return llvm::createStringError(
        name + ": has " + Twine(text.size()) +
        " bytes, expected a machine of at most 1 MiB");
  std::string error;
  // First as it is typed, since names and paths may have any character.
  for (const std::string &form : {text.str(), withoutTypography(text)}) {
    llvm::Expected<Machine> machine =
        Reader(form, name, firstLine, load).read();
    if (machine)
      return machine;
    error = toString(machine.takeError());
  }
  // The parser takes a tab for one space, and then reports something else.
  if (std::string tab = findIndentingTab(text, firstLine);
      !tab.empty() && !text.ltrim().starts_with("{"))
    error = name.str() + ":" + tab +
            ": found a tab, whose width is ambiguous; indent YAML with spaces";
  return llvm::createStringError(error);
}

} // namespace partita::cost
