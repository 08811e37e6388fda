//===- HostFacts.cpp - What a host is made of -----------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "tools/lib/Launch/HostFacts.h"
#include "runtime/text/Quantity.h"
#include "llvm/ADT/StringExtras.h"
#include "llvm/ADT/StringMap.h"
#include "llvm/Support/FormatVariadic.h"

namespace partita::launch {

using llvm::StringRef;

namespace {

constexpr char kDescribeHost[] = R"sh(
exec 2>/dev/null
echo cpu $(uname -m) $(grep -m1 -E '^(flags|Features)' /proc/cpuinfo)
echo cores $(env -u OMP_NUM_THREADS -u OMP_THREAD_LIMIT nproc)
echo kilohertz $(cat /sys/devices/system/cpu/cpu0/cpufreq/cpuinfo_max_freq)
echo megahertz $(grep -m1 '^cpu MHz' /proc/cpuinfo | cut -d: -f2)
echo kibibytes $(grep '^MemTotal' /proc/meminfo | tr -cd 0-9)
limits() {
  group=$(sed -n "s/^$1://p" /proc/self/cgroup)/
  while [ -n "$group" ]; do
    group=${group%/*}; echo limit $(cat "/sys/fs/cgroup$2$group/$3")
  done
}
limits 0: '' memory.max; limits '[0-9]*:memory' /memory memory.limit_in_bytes
set -- $(df -Pk . | tail -n 1); echo disk $4
set -- $SSH_CONNECTION; echo login $3
getconf GNU_LIBC_VERSION
grep -qE '^ *(btl|oob)_tcp_if_(in|ex)clude' ~/.openmpi/mca-params.conf \
  /etc/openmpi/openmpi-mca-params.conf && echo mpi-interface yes
grep -q '^NCCL_SOCKET_IFNAME' ~/.nccl.conf /etc/nccl.conf && echo nccl-interface yes
)sh";

/// Older drivers refuse a query with a field that they do not know. Under WSL,
/// nvidia-smi is not on the path of a login.
constexpr char kDescribeGpus[] = R"sh(
PATH=$PATH:/usr/lib/wsl/lib
ask() {
  key=$1; shift
  found=$(timeout 30 nvidia-smi "$@") && printf '%s\n' "$found" | sed "s/^/$key /"
}
fields=name,memory.total,memory.free
for more in ,compute_cap,uuid,driver_version,pcie.link.gen.max,pcie.link.width.current \
    ,compute_cap ''; do
  ask gpu --query-gpu=$fields$more --format=csv,noheader,nounits && break
done
if [ $(printf '%s\n' "$found" | wc -l) -gt 1 ]; then
  ask peers topo -p2p r
  ask topology topo -m
fi
[ -z "${CUDA_VISIBLE_DEVICES+set}" ] || echo visible ",$CUDA_VISIBLE_DEVICES"
echo order $CUDA_DEVICE_ORDER
)sh";

double numberOf(StringRef text) {
  double number = 0;
  return text.trim().getAsDouble(number) ? 0 : number;
}

void addGpu(StringRef line, HostFacts &host) {
  constexpr double kMebibyte = 1 << 20;
  llvm::SmallVector<StringRef> fields;
  line.split(fields, ',');
  if (fields.size() < 3)
    return;
  fields.resize(8);
  StringRef uuid = fields[4].trim();
  Gpu gpu{fields[0].trim().str(),
          uuid.starts_with("GPU-") ? uuid.str()
                                   : std::to_string(host.gpus.size()),
          kMebibyte * numberOf(fields[1]),
          kMebibyte * numberOf(fields[2]),
          int(std::lround(10 * numberOf(fields[3]))),
          int(numberOf(fields[6])),
          int(numberOf(fields[7]))};
  // A GPU that shares the host's memory reports none of its own.
  gpu.sharesHostMemory = gpu.totalBytes == 0;
  if (gpu.sharesHostMemory)
    gpu.totalBytes = gpu.freeBytes = host.memoryBytes;
  if (gpu.capability == 0 && gpu.hasPreset())
    gpu.capability = cost::computeCapabilityOf(gpu.nearestPreset());
  host.gpus.push_back(gpu);
  if (numberOf(fields[5].split('.').first) > 0)
    host.driver = fields[5].trim();
}

/// Returns the cells of a table of nvidia-smi topo that are about two GPUs.
std::vector<StringRef> cellsOf(llvm::ArrayRef<StringRef> lines, size_t gpus) {
  std::vector<StringRef> cells;
  for (StringRef line : lines) {
    llvm::SmallVector<StringRef> words;
    llvm::SplitString(line, words);
    if (words.size() > gpus && words[0].starts_with("GPU") &&
        llvm::is_contained(words, "X"))
      llvm::append_range(cells, llvm::ArrayRef(words).slice(1, gpus));
  }
  llvm::erase(cells, "X");
  return cells;
}

/// Applies CUDA_VISIBLE_DEVICES, which ends at its first unknown entry.
std::vector<Gpu> visibleGpus(llvm::ArrayRef<Gpu> all, StringRef list) {
  std::vector<Gpu> visible;
  for (StringRef entry : llvm::split(list, ',')) {
    size_t index = all.size();
    if (entry.trim().getAsInteger(10, index) && !entry.empty())
      index =
          llvm::find_if(all,
                        [&](const Gpu &gpu) {
                          return StringRef(gpu.id).starts_with(entry.trim());
                        }) -
          all.begin();
    if (index >= all.size())
      break;
    visible.push_back(all[index]);
  }
  return visible;
}

} // namespace

const cost::DeviceKind &Gpu::nearestPreset() const {
  if (const cost::DeviceKind *own = cost::findProduct(name, totalBytes))
    return *own;
  // Within a generation, the memory tells best what class a card is in.
  auto distance = [&](const cost::DeviceKind &kind) {
    return std::tuple(kind.type != cost::DeviceType::cuda,
                      std::abs(cost::computeCapabilityOf(kind) - capability),
                      std::abs(std::log(kind.memory / totalBytes)), kind.flops);
  };
  return *llvm::min_element(
      cost::deviceKinds(),
      [&](const auto &a, const auto &b) { return distance(a) < distance(b); });
}

std::string HostFacts::script(bool asksGpus) {
  return std::string(kDescribeHost) + (asksGpus ? kDescribeGpus : "") + "true";
}

HostFacts HostFacts::parse(const Words &lines) {
  llvm::StringMap<std::vector<StringRef>> values;
  for (StringRef line : lines)
    values[line.split(' ').first].push_back(line.split(' ').second.trim());
  auto valueOf = [&](StringRef key) {
    return values[key].empty() ? StringRef() : values[key].front();
  };
  // Some processors do not tell their clock.
  constexpr double kUsualGigahertz = 3;
  HostFacts host;
  host.cpu = valueOf("cpu");
  host.cores = std::max<int64_t>(std::llround(numberOf(valueOf("cores"))), 1);
  for (double gigahertz :
       {kUsualGigahertz, numberOf(valueOf("megahertz")) / 1e3,
        numberOf(valueOf("kilohertz")) / 1e6})
    if (gigahertz > 0)
      host.gigahertz = gigahertz;
  host.memoryBytes = 1024 * numberOf(valueOf("kibibytes"));
  for (StringRef line : values["limit"])
    if (double limit = numberOf(line); limit > 0)
      host.memoryBytes = std::min(host.memoryBytes, limit);
  host.freeDiskBytes = 1024 * numberOf(valueOf("disk"));
  host.loginAddress = valueOf("login");
  if (host.glibc.tryParse(valueOf("glibc")))
    host.glibc = {};
  host.configuresMpi = !valueOf("mpi-interface").empty();
  host.configuresNccl = !valueOf("nccl-interface").empty();

  for (StringRef line : values["gpu"])
    addGpu(line, host);
  if (auto cells = cellsOf(values["peers"], host.gpus.size()); !cells.empty())
    host.hasPeerAccess = llvm::all_equal(cells) && cells.front() == "OK";
  if (auto cells = cellsOf(values["topology"], host.gpus.size());
      !cells.empty() && llvm::all_equal(cells) &&
      cells.front().starts_with("NV"))
    host.nvlinks = int(numberOf(cells.front().drop_front(2)));
  // By default CUDA numbers the fastest GPU first.
  if (valueOf("order") != "PCI_BUS_ID")
    llvm::stable_sort(host.gpus, [](const Gpu &a, const Gpu &b) {
      return a.nearestPreset().flops > b.nearestPreset().flops;
    });
  if (StringRef list = valueOf("visible"); list.consume_front(","))
    host.gpus = visibleGpus(host.gpus, list);
  return host;
}

HostFacts HostFacts::ofThisHost(bool asksGpus) {
  Process shell(Words{"sh", "-c", script(asksGpus)}, {/*captures=*/true});
  shell.wait(throwIfInterrupted);
  auto lines = llvm::split(shell.output, '\n');
  return parse(Words(lines.begin(), lines.end()));
}

Words HostFacts::describe() const {
  Words lines = {llvm::formatv("{0} cores, {1} of memory, {2} of free disk",
                               cores, formatBytes(memoryBytes),
                               formatBytes(freeDiskBytes))};

  if (!driver.empty())
    lines.front() += ", driver " + driver;
  if (hasPeerAccess)
    lines.front() += *hasPeerAccess ? ", peer access" : ", no peer access";
  for (const Gpu &gpu : gpus) {
    lines.push_back(llvm::formatv("{0}, sm_{1}, {2} of {3} free", gpu.name,
                                  gpu.capability, formatBytes(gpu.freeBytes),
                                  formatBytes(gpu.totalBytes)));
    if (gpu.pcieLanes > 0)
      lines.back() +=
          llvm::formatv(", PCIe {0} x{1}", gpu.pcieGeneration, gpu.pcieLanes)
              .str();
  }
  return lines;
}

} // namespace partita::launch
