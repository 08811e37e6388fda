//===- MachineShortForm.cpp - Machines in one word ------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Analysis/Calibration/MachineShortForm.h"
#include "dialects/Dist/Machine/HostMemory.h"
#include "passes/Analysis/Calibration/Ethernet.h"
#include "passes/Analysis/Calibration/MachineWriter.h"
#include "runtime/text/Quantity.h"
#include "runtime/text/Spelling.h"
#include "llvm/ADT/StringExtras.h"
#include "llvm/ADT/StringSwitch.h"
#include "llvm/Support/FileSystem.h"
#include "llvm/Support/FormatVariadic.h"
#include "llvm/Support/Path.h"
#include <algorithm>

using llvm::formatv;
using llvm::StringRef;

namespace partita::cost {

namespace {

/// Larger counts are more likely slips than clusters. A file may have more.
constexpr int64_t kMostDevicesInShortForm = 1 << 15, kMostCardsOfHost = 1024;
/// Each host with unequal cards needs its own groups in the file.
constexpr int64_t kMostMixedGroups = 1024;
constexpr size_t kLongestShortForm = 1000;
/// Servers have this many GPUs, so 64xh100 means eight of them.
constexpr int64_t kCardsOfServer = 8;

/// Equal cards in one host. The texts are empty unless they were given.
struct Cards {
  int64_t count = 1;
  const DeviceKind *preset = nullptr;
  std::string memory, price;
};

/// Equal hosts.
struct Hosts {
  int64_t count = 1;
  std::vector<Cards> cards;

  int64_t cardsOfOne() const {
    int64_t sum = 0;
    for (const Cards &each : cards)
      sum += each.count;
    return sum;
  }
};

/// The values of a link's keys in the file. They are empty until they are set.
struct LinkKeys {
  std::string kind, sharing, latency;

  std::string asYaml() const {
    if (sharing.empty() && latency.empty())
      return kind;
    return "{kind: " + kind + (sharing.empty() ? "" : ", sharing: " + sharing) +
           (latency.empty() ? "" : ", latency: " + latency) + "}";
  }
};

/// Finds the candidate with the fewest edits from a misspelt word.
class NearestName {
public:
  explicit NearestName(StringRef word)
      : word(foldKeyword(word)), fewest(2 + this->word.size() / 3) {}

  void consider(StringRef spelling, StringRef candidate) {
    const size_t edits = StringRef(word).edit_distance(
        foldKeyword(spelling), /*AllowReplacements=*/true, fewest);
    if (edits >= fewest)
      return;
    fewest = edits;
    nearest = candidate.str();
  }

  void considerCards() {
    for (const DeviceKind &kind : deviceKinds())
      consider(kind.name, kind.name);
    consider("a100", "a100");
    for (const DeviceKind &kind : deviceKinds())
      if (StringRef model = kind.name; model.consume_front("rtx-"))
        consider(model, kind.name);
  }

  std::string question() const {
    return nearest.empty() ? "" : "; did you mean '" + nearest + "'?";
  }

private:
  std::string word, nearest;
  size_t fewest;
};

/// Returns the preset of a name, which may lack the "rtx-" of "rtx-4090".
const DeviceKind *findCardPreset(const std::string &name) {
  const DeviceKind *preset = findDeviceKind(name);
  return preset ? preset : findDeviceKind("rtx-" + name);
}

/// The A100 alone has no preset without a size in its name.
bool isA100(StringRef name) { return isKeyword(name, "a100"); }

std::optional<LinkKind> findNamedLink(StringRef name) {
  const LinkKind *preset = findLinkKind(name);
  return preset ? *preset : ethernetLink(name);
}

/// Removes a count such as "8x" from the front, and returns its digits or "".
StringRef takeCount(StringRef &text) {
  const StringRef digits = text.take_while(llvm::isDigit);
  StringRef rest = text.drop_front(digits.size());
  if (digits.empty() || !rest.consume_front_insensitive("x"))
    return "";
  text = rest;
  return digits;
}

/// Returns the NVLink that joins all such cards of a server, or "". The bridges
/// of other cards join only two or four, which a machine cannot describe.
StringRef nvlinkOf(const DeviceKind &card) {
  return llvm::StringSwitch<StringRef>(card.name)
      .Case("p100", "nvlink-1")
      .Cases("v100", "v100-32", "nvlink-2")
      .Cases("a100-40", "a100-80", "nvlink-3")
      .Case("a800", "nvlink-a800")
      .Cases("h100", "h200", "nvlink-4")
      .Case("b200", "nvlink-5")
      .Default("");
}

/// Returns the preset with the rate of a card's slot. Eight lanes have the rate
/// of sixteen in the generation before.
StringRef slotOf(const DeviceKind &card) {
  if (card.type == DeviceType::cpu)
    return "memory";
  DeviceGroup group;
  group.kind = card;
  const double beta = hostLinkOf(Machine(), group).beta;
  return beta <= 1 / pcieRate(5, 16)   ? "pcie-5"
         : beta <= 1 / pcieRate(4, 16) ? "pcie-4"
                                       : "pcie-3";
}

/// Returns the InfiniBand of a card's generation if it has NVLink.
StringRef networkOf(const DeviceKind &card) {
  if (nvlinkOf(card).empty())
    return "ethernet-10";
  const int capability = computeCapabilityOf(card);
  return capability >= 90   ? "infiniband-400"
         : capability >= 80 ? "infiniband-200"
                            : "infiniband-100";
}

void keepSlower(std::string &link, StringRef other) {
  if (link.empty() ||
      findLinkKind(other)->cost.beta > findLinkKind(link)->cost.beta)
    link = other.str();
}

llvm::Error wrongShortForm(const llvm::Twine &why) {
  return llvm::createStringError(why);
}

class ShortFormReader {
public:
  llvm::Error read(StringRef text);
  /// Chooses the links that the hosts need and the text leaves open.
  void assumeLinks();
  std::string describe(StringRef name) const;
  std::string print(StringRef name) const;

private:
  llvm::Error readItem(StringRef item);
  llvm::Error readLink(StringRef item, const LinkKind &kind);
  llvm::Error readHosts(StringRef item);
  llvm::Error readCard(StringRef text, Cards &cards);
  llvm::Error fillServers(StringRef item, Hosts &hosts);
  llvm::Error checkSize() const;
  void assume(const std::string &what) {
    if (!llvm::is_contained(assumptions, what))
      assumptions.push_back(what);
  }

  std::vector<Hosts> allHosts;
  LinkKeys inside, between;
  std::vector<std::string> assumptions;
};

llvm::Error ShortFormReader::read(StringRef text) {
  if (text.size() > kLongestShortForm)
    return wrongShortForm(
        formatv("a short form has at most {0} characters", kLongestShortForm));
  // This also keeps YAML's own characters out of the file.
  if (!llvm::all_of(text, [](char c) {
        return llvm::isAlnum(c) || StringRef(" +,:@.-_").contains(c);
      }))
    return wrongShortForm("a short form has only letters, digits and + , : @ . "
                          "- _, as in 4x8xh100,100GbE");
  std::string word = text.str();
  std::erase(word, ' ');
  for (StringRef item : llvm::split(word, ','))
    if (llvm::Error error = readItem(item))
      return error;
  if (allHosts.empty())
    return wrongShortForm("a link needs cards, as in 4x8xh100,100GbE");
  return checkSize();
}

llvm::Error ShortFormReader::readItem(StringRef item) {
  StringRef name = item.split(':').first;
  if (std::optional<LinkKind> link = findNamedLink(name))
    return readLink(item, *link);
  return readHosts(item);
}

llvm::Error ShortFormReader::readLink(StringRef item, const LinkKind &kind) {
  const bool isBus = kind.sharing == Sharing::device;
  LinkKeys &link = isBus ? inside : between;
  const llvm::SmallVector<StringRef> parts(llvm::split(item, ':'));
  if (!link.kind.empty())
    return wrongShortForm(formatv(
        "'{0}' and '{1}' are both links {2}, and a machine has one", link.kind,
        parts.front(), isBus ? "inside a host" : "between hosts"));
  link.kind = findLinkKind(parts.front()) ? kind.name : parts.front().str();
  for (StringRef part : llvm::drop_begin(parts)) {
    std::string hint;
    if (link.sharing.empty() &&
        (part.equals_insensitive("node") || part.equals_insensitive("device")))
      link.sharing = part.lower();
    else if (link.latency.empty() && parseQuantity(part, Unit::seconds, hint))
      link.latency = part.str();
    else
      return wrongShortForm(
          formatv("a link takes one latency such as :20ms, and either :node or "
                  ":device for the owner of a port, but '{0}' has ':{1}'{2}",
                  item, part, hint));
  }
  return llvm::Error::success();
}

llvm::Error ShortFormReader::readHosts(StringRef item) {
  Hosts hosts;
  bool hasHostCount = false;
  for (StringRef term : llvm::split(item, '+')) {
    llvm::SmallVector<int64_t> counts;
    for (StringRef digits; !(digits = takeCount(term)).empty();)
      if (int64_t &count = counts.emplace_back(0);
          digits.getAsInteger(10, count) || count < 1 ||
          count > kMostDevicesInShortForm)
        return wrongShortForm(formatv("the count {0} is not from 1 to {1}",
                                      digits, kMostDevicesInShortForm));
    if (counts.size() > 2)
      return wrongShortForm("'" + item +
                            "' has more counts than the hosts and the cards of "
                            "each, as in 4x8xh100");
    if (counts.size() == 2 && !hosts.cards.empty())
      return wrongShortForm("'+' joins the cards of one host; a comma "
                            "separates hosts, as in 2x8xh100,2x8xa100");
    if (counts.size() == 2) {
      hasHostCount = true;
      hosts.count = counts.front();
    }
    Cards &cards = hosts.cards.emplace_back();
    cards.count = counts.empty() ? 1 : counts.back();
    if (llvm::Error error = readCard(term, cards))
      return error;
  }
  if (!hasHostCount)
    if (llvm::Error error = fillServers(item, hosts))
      return error;
  allHosts.push_back(hosts);
  return llvm::Error::success();
}

llvm::Error ShortFormReader::readCard(StringRef text, Cards &cards) {
  auto [sized, price] = text.split('@');
  auto [name, memory] = sized.split(':');
  if (name.empty())
    return wrongShortForm("a card or a link is missing, as in 4x8xh100,100GbE");
  if (findNamedLink(name))
    return wrongShortForm(
        formatv("the link '{0}' stands after a comma and without a count, as "
                "in 4x8xh100,{0}",
                name));
  cards.preset = findCardPreset(isA100(name) ? "a100-80" : name.str());
  if (!cards.preset) {
    NearestName nearest(name);
    nearest.considerCards();
    for (const LinkKind &link : linkKinds())
      nearest.consider(link.name, link.name);
    return wrongShortForm(
        formatv("'{0}' is no card or link that partita machines lists, nor "
                "Ethernet such as 10GbE{1}",
                name, nearest.question()));
  }
  if (std::string hint; sized.contains(':')) {
    const std::optional<double> bytes =
        parseQuantity(memory, Unit::bytes, hint);
    if (!bytes)
      return wrongShortForm(formatv(
          "'{0}' is no size of memory, as in {1}:40GB{2}", memory, name, hint));
    // A card that is sold with this size has a preset with its own bandwidth.
    const DeviceKind *sold = memory.ends_with_insensitive("gb")
                                 ? findCardPreset((name + memory).str())
                                 : nullptr;
    if (sold) {
      cards.preset = sold;
    } else if (cards.preset->type == DeviceType::cuda &&
               *bytes < kSmallestGpu) {
      cards.memory = formatBytes(memoryOfGpu(*bytes));
      assume("a small card leaves " +
             formatBytes(*bytes - memoryOfGpu(*bytes)) +
             " to CUDA and its libraries");
    } else {
      cards.memory = memory.str();
    }
  } else if (isA100(name)) {
    assume("the A100 with 80 GB");
  }
  if (double value = 0; text.contains('@')) {
    if (price.getAsDouble(value) || !(value >= 1e-6 && value <= 1e6))
      return wrongShortForm(
          formatv("'{0}' is no price of a card for an hour, as in {1}@2.50",
                  price, name));
    cards.price = formatDecimals(value, 6);
  }
  return llvm::Error::success();
}

/// Spreads GPUs over several hosts if they are too many for one server.
llvm::Error ShortFormReader::fillServers(StringRef item, Hosts &hosts) {
  const int64_t count = hosts.cardsOfOne();
  Cards &first = hosts.cards.front();
  if (count <= kCardsOfServer || first.preset->type == DeviceType::cpu)
    return llvm::Error::success();
  if (hosts.cards.size() > 1)
    return wrongShortForm(
        formatv("'+' puts all {0} cards of '{1}' into one host; separate hosts "
                "with a comma, or begin with 1x{2}x if it is one",
                count, item, first.count));
  if (count % kCardsOfServer != 0)
    return wrongShortForm(
        formatv("{0} cards do not fill hosts of {1}; give the hosts and the "
                "cards of each, as in 1x{0}x{2} or {0}x1x{2}",
                count, kCardsOfServer, first.preset->name));
  hosts.count = count / kCardsOfServer;
  first.count = kCardsOfServer;
  assume(formatv("{0} cards in a host", kCardsOfServer));
  return llvm::Error::success();
}

llvm::Error ShortFormReader::checkSize() const {
  int64_t devices = 0, mixedGroups = 0;
  for (const Hosts &hosts : allHosts) {
    if (hosts.cardsOfOne() > kMostCardsOfHost)
      return wrongShortForm(formatv("a host has at most {0} devices, not {1}",
                                    kMostCardsOfHost, hosts.cardsOfOne()));
    devices += hosts.count * hosts.cardsOfOne();
    if (hosts.cards.size() > 1)
      mixedGroups += hosts.count * int64_t(hosts.cards.size());
  }
  if (devices > kMostDevicesInShortForm)
    return wrongShortForm(
        formatv("a short form has at most {0} devices, not {1}",
                kMostDevicesInShortForm, devices));
  if (mixedGroups > kMostMixedGroups)
    return wrongShortForm(
        formatv("the hosts with '+' make {0} groups, one for each kind in each "
                "host, and a short form has at most {1}",
                mixedGroups, kMostMixedGroups));
  return llvm::Error::success();
}

void ShortFormReader::assumeLinks() {
  // A machine has one link of each level, so the slowest stands for all.
  std::string bus, network;
  int64_t hostCount = 0;
  bool areServers = true;
  for (const Hosts &hosts : allHosts) {
    hostCount += hosts.count;
    const bool areAlike = llvm::all_equal(llvm::map_range(
        hosts.cards, [](const Cards &each) { return nvlinkOf(*each.preset); }));
    for (const Cards &cards : hosts.cards) {
      const StringRef nvlink = nvlinkOf(*cards.preset);
      areServers &= !nvlink.empty();
      keepSlower(network, networkOf(*cards.preset));
      if (hosts.cardsOfOne() > 1)
        keepSlower(bus, areAlike && !nvlink.empty() ? nvlink
                                                    : slotOf(*cards.preset));
    }
  }
  if (inside.kind.empty() && !bus.empty()) {
    inside.kind = bus;
    assume(bus + " inside a host");
  }
  if (between.kind.empty() && hostCount > 1) {
    between.kind = network;
    assume(network + " between hosts");
  }
  if (between.kind.empty() || !between.sharing.empty() || bus.empty())
    return;
  // Servers with NVLink usually have a network card with RDMA for each GPU.
  const StringRef kind = between.kind;
  if (areServers &&
      (kind.starts_with("infiniband") || kind.starts_with("roce")))
    between.sharing = "device";
  assume(between.sharing.empty() ? "one network port for each host"
                                 : "a network port for each card");
}

std::string ShortFormReader::describe(StringRef name) const {
  std::vector<std::string> parts;
  for (const Hosts &hosts : allHosts) {
    std::vector<std::string> kinds;
    for (const Cards &cards : hosts.cards)
      kinds.push_back(
          formatv("{0} {1}{2}", cards.count, cards.preset->name,
                  cards.memory.empty() ? "" : " of " + cards.memory));
    parts.push_back(formatv("{0} {1} with {2}", hosts.count,
                            hosts.count == 1 ? "host" : "hosts",
                            llvm::join(kinds, " and ")));
  }
  return name.str() + " is " + llvm::join(parts, ", ") +
         (assumptions.empty() ? ""
                              : "; assumed: " + llvm::join(assumptions, ", "));
}

std::string ShortFormReader::print(StringRef name) const {
  std::string file = "name: \"" + name.str() + "\"\ngroups:\n";
  auto addGroup = [&](const std::string &place, const Cards &cards) {
    file += formatv("  - {{{0}, devices: {1}, kind: {2}{3}{4}}\n", place,
                    cards.count, cards.preset->name,
                    cards.memory.empty() ? "" : ", memory: " + cards.memory,
                    cards.price.empty() ? "" : ", price: " + cards.price);
  };
  int64_t mixedHosts = 0;
  for (const Hosts &hosts : allHosts) {
    if (hosts.cards.size() == 1) {
      addGroup("nodes: " + std::to_string(hosts.count), hosts.cards.front());
      continue;
    }
    for (int64_t host = 0; host < hosts.count; ++host) {
      const std::string place = "host: mixed-" + std::to_string(++mixedHosts);
      for (const Cards &cards : hosts.cards)
        addGroup(place, cards);
    }
  }
  if (!inside.kind.empty() || !between.kind.empty())
    file += "links:\n";
  if (!inside.kind.empty())
    file += "  inside: " + inside.asYaml() + "\n";
  if (!between.kind.empty())
    file += "  between: " + between.asYaml() + "\n";
  return file;
}

} // namespace

bool looksLikeShortForm(StringRef text) {
  if (text.contains('/') ||
      llvm::is_contained({".yaml", ".yml", ".json", ".txt"},
                         llvm::sys::path::extension(text).lower()))
    return false;
  std::string word = text.substr(0, text.find_first_of("+,:@")).str();
  std::erase(word, ' ');
  StringRef rest = word;
  return !takeCount(rest).empty() || isA100(word) || findCardPreset(word) ||
         findNamedLink(word) || text.find_first_of("+,") != StringRef::npos;
}

bool isShortForm(const std::string &text) {
  // A run's directory may well be named after its machine.
  return looksLikeShortForm(text) &&
         (!llvm::sys::fs::exists(text) || llvm::sys::fs::is_directory(text));
}

llvm::Expected<ExpandedShortForm> expandShortForm(StringRef text) {
  ShortFormReader reader;
  if (llvm::Error error = reader.read(text))
    return error;
  reader.assumeLinks();
  return ExpandedShortForm{reader.print(text), reader.describe(text)};
}

std::string suggestMachine(StringRef path) {
  namespace fs = llvm::sys::fs;
  const StringRef name = llvm::sys::path::filename(path);
  const StringRef directory = llvm::sys::path::parent_path(path);
  if (name.size() > kLongestShortForm || !path.ends_with(name))
    return "";
  NearestName nearest(llvm::sys::path::stem(name));
  // A directory of data may have millions of files.
  constexpr int kMostEntries = 10000;
  std::vector<std::string> files;
  std::error_code error;
  int entries = 0;
  for (fs::directory_iterator entry(directory.empty() ? "." : directory, error),
       end;
       !error && entry != end && entries++ < kMostEntries;
       entry.increment(error))
    if (llvm::is_contained({".yaml", ".yml", ".json"},
                           llvm::sys::path::extension(entry->path())))
      files.push_back(llvm::sys::path::filename(entry->path()).str());
  // The order of a directory's entries would otherwise decide ties.
  llvm::sort(files);
  for (const std::string &file : files)
    if (file != name)
      nearest.consider(llvm::sys::path::stem(file),
                       path.drop_back(name.size()).str() + file);
  if (const StringRef stem = llvm::sys::path::stem(name);
      stem != name && llvm::expectedToOptional(expandShortForm(stem)))
    nearest.consider(stem, stem);
  if (path == llvm::sys::path::stem(name))
    nearest.considerCards();
  return nearest.question();
}

} // namespace partita::cost
