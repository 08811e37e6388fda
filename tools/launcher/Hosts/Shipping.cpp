//===- Shipping.cpp - Gives a host what programs need ---------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "tools/launcher/Hosts/Shipping.h"
#include "runtime/text/Quantity.h"
#include "llvm/ADT/StringExtras.h"
#include "llvm/Support/FormatVariadic.h"
#include <filesystem>
#include <set>

namespace partita::launch {

namespace fs = std::filesystem;
using llvm::StringRef;

namespace {

/// Users who share a --remote-dir must not load each other's libraries.
const std::string kFindCache = R"sh(
cache=${PWD%/*}/libraries
[ ! -e "$cache" ] || [ -O "$cache" ] || cache=$cache-$(id -u)
)sh";

/// Reads lines "SUM NAME PATH", and links each NAME to a file with that
/// checksum. For a file that is missing it prints the name, and how many bytes
/// an interrupted copy has left. Files that no run has used for a month go.
constexpr char kLinkFiles[] = R"sh(
(umask 077; mkdir -p "$cache" shipped) && cd shipped &&
  mkdir -p bin etc glibc lib openmpi pmix prte share || exit
chmod go= "$cache" 2>/dev/null
is_sound() { [ -f "$1" ] && [ "$(sha256sum < "$1")" = "$sum  -" ]; }
while read -r sum name path; do
  if is_sound "$cache/$sum"; then
    touch "$cache/$sum"; ln -sf "$cache/$sum" "$name"
  elif is_sound "$path"; then
    ln -sf "$path" "$name"
  else
    ln -sf "$cache/$sum" "$name"; rm -f "$cache/$sum"
    echo "$name" $(stat -c %s "$cache/$sum.part" 2>/dev/null)
  fi
done
sum=$(printf '[0-9a-f]%.0s' $(seq 64))
find "$cache" -maxdepth 1 -type f \( -name "$sum" -o -name "$sum.part" \) \
  -mtime +30 -delete 2>/dev/null
echo linked
)sh";

/// Reads a line "SUM BYTES" and that many bytes, for one file after the other.
/// It prints the checksums of the files that have arrived whole.
constexpr char kReceiveFiles[] = R"sh(
cd "$cache" || exit
while read -r sum bytes; do
  before=$(stat -c %s $sum.part 2>/dev/null || echo 0)
  head -c $bytes >> $sum.part || exit
  [ $(stat -c %s $sum.part) -ge $((before + bytes)) ] || exit
  if [ "$(sha256sum < $sum.part)" = "$sum  -" ]; then
    chmod +x $sum.part && mv $sum.part $sum && echo $sum
  else
    rm -f $sum.part
  fi
done
)sh";

/// The variables that tell Open MPI where its parts are.
constexpr std::pair<const char *, const char *> kPlaces[] = {
    {"OPAL_PKGLIBDIR", "openmpi"},
    {"OPAL_PKGDATADIR", "share"},
    {"OPAL_SYSCONFDIR", "etc"},
    {"PMIX_PKGLIBDIR", "pmix"},
    {"PRTE_PKGDATADIR", "prte"},
    // The plugins of the host's own hwloc may not suit the shipped one.
    {"HWLOC_PLUGINS_PATH", "none"}};

class Shipment {
public:
  Shipment(const Dependencies &dependencies, Connection &host, bool needsGlibc,
           const RemoteOptions &options)
      : files(dependencies.files()), loader(dependencies.loader()), host(host),
        needsGlibc(needsGlibc), options(options) {
    for (auto each = files.begin(); each != files.end();)
      if (!needsGlibc && StringRef(each->first).starts_with("glibc/"))
        each = files.erase(each);
      else
        ++each;
  }

  void run() {
    bool isInPlace = hasAllInPlace();
    if (!isInPlace) {
      if (StringRef(host.directory).find_first_of(":;") != StringRef::npos)
        throw Error("host " + host.name + " cannot load libraries from " +
                    host.directory +
                    "; give a --remote-dir without ':' and ';'");
      // A second try replaces the damaged rest of an earlier copy.
      if (!sendMissing() && !sendMissing())
        throw Error("libraries did not arrive whole on host " + host.name +
                    "; check its disk, and start again to continue the copy");
    }
    host.run("printf %s " +
             shellQuote(isInPlace ? plainRunner() : loaderRunner()) + " > " +
             kRunner);
  }

private:
  static std::string printing(const std::string &text) {
    return "printf %s " + shellQuote(text) + "\n";
  }

  bool hasAllInPlace() {
    std::string list;
    for (const auto &[name, file] : files)
      list += file.sha256 + "  " + file.path + "\n";
    return llvm::is_contained(
        host.askLines("sha256sum -c >/dev/null 2>&1 && echo same",
                      printing(list)),
        "same");
  }

  /// Returns whether the host has all files afterwards.
  bool sendMissing() {
    std::string list;
    for (const auto &[name, file] : files)
      list += llvm::formatv("{0} {1} {2}\n", file.sha256, name, file.path);
    Words missing = host.askLines(kFindCache + kLinkFiles, printing(list));
    if (missing.empty() || missing.back() != "linked")
      throw Error("host " + host.name + " cannot keep libraries beside " +
                  host.directory + "; give another --remote-dir");
    missing.pop_back();
    std::set<std::string> sums;
    std::string sender;
    double bytes = 0, present = 0;
    for (StringRef line : missing) {
      auto [name, size] = line.split(' ');
      const Dependencies::File &file = files.at(name.str());
      uint64_t offset = std::min<uint64_t>(
          std::strtoull(size.str().c_str(), nullptr, 10), file.bytes);
      if (!sums.insert(file.sha256).second)
        continue;
      sender +=
          llvm::formatv("echo {0} {1}; tail -c +{2} {3}\n", file.sha256,
                        file.bytes - offset, offset + 1, shellQuote(file.path));
      bytes += double(file.bytes - offset);
      present += double(offset);
    }
    if (sums.empty())
      return true;
    host.requireRoom(bytes, "Open MPI and the program's libraries");
    options.say("shipping",
                formatBytes(bytes) + " of libraries to " + host.name +
                    (present > 0 ? ", which has " + formatBytes(present) +
                                       " from an interrupted copy"
                                 : ""));
    return host.askLines(kFindCache + kReceiveFiles, sender).size() ==
           sums.size();
  }

  /// Returns the start of a runner, which finds the programs that it knows.
  std::string choosingProgram(bool isInPlace) const {
    // Open MPI 5 crashes without a HOME.
    std::string script = "export HOME=\"${HOME:-/}\"\nprogram=$1; shift\n";
    for (const auto &[name, file] : files)
      if (StringRef tool = name; tool.consume_front("bin/"))
        script +=
            llvm::formatv("[ \"$program\" != {0} ] || program={1}\n", tool,
                          shellQuote(isInPlace ? file.path : shipped(name)));
    return script;
  }

  std::string shipped(const std::string &name) const {
    return fs::path(host.directory) / kShipped / name;
  }

  std::string plainRunner() const {
    std::string script = choosingProgram(/*isInPlace=*/true);
    // An Open MPI that was moved, as the wheel's, does not know its own place.
    for (auto [variable, place] : kPlaces) {
      std::string folder = std::string(place) + "/";
      if (auto first = files.lower_bound(folder);
          first != files.end() && StringRef(first->first).starts_with(folder))
        script += llvm::formatv(
            "export {0}={1}\n", variable,
            shellQuote(fs::path(first->second.path).parent_path().string()));
    }
    // An Open MPI from an environment module finds its libraries in this way.
    if (const char *path = std::getenv("LD_LIBRARY_PATH"))
      script += "export LD_LIBRARY_PATH=" + shellQuote(path) + "\n";
    return script + "exec \"$program\" \"$@\"\n";
  }

  std::string loaderRunner() const {
    std::string script = choosingProgram(/*isInPlace=*/false);
    for (auto [variable, place] : kPlaces)
      script += llvm::formatv("export {0}={1}\n", variable,
                              shellQuote(shipped(place)));
    std::string libraries = shipped("lib"), start = loader;
    if (needsGlibc) {
      libraries += ":" + shipped("glibc");
      start = shipped(fs::path("glibc") / fs::path(loader).filename());
    }
    // The paths in the program are those of this host. The GPU driver may be on
    // the LD_LIBRARY_PATH of a container.
    return script + "exec " + shellQuote(start) +
           " --inhibit-rpath '' --library-path " + shellQuote(libraries) +
           "\"${LD_LIBRARY_PATH:+:$LD_LIBRARY_PATH}\" \"$program\" \"$@\"\n";
  }

  std::map<std::string, Dependencies::File> files;
  std::string loader;
  Connection &host;
  bool needsGlibc;
  const RemoteOptions &options;
};

} // namespace

void ship(const Dependencies &dependencies, Connection &host, bool needsGlibc,
          const RemoteOptions &options) {
  // What must be sent depends on how far the last copy has come.
  host.resuming(
      [&] { Shipment(dependencies, host, needsGlibc, options).run(); });
}

} // namespace partita::launch
