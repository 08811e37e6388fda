//===- Confinement.cpp - Keeps Open MPI and NCCL on one address -----------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "tools/launcher/Jobs/Confinement.h"
#include "runtime/io/File.h"
#include "tools/launcher/Hosts/Network.h"

namespace partita::launch {

/// Runs the command on $interface and $address; see partita-bind. LD_PRELOAD
/// cannot hold a path with spaces, so it names a descriptor.
static constexpr char kBind[] = R"sh(
export PARTITA_BIND_PROCESS=$$ PARTITA_BIND_INTERFACE="$interface"
export PARTITA_BIND_ADDRESS="$address"
export LD_PRELOAD="$LD_PRELOAD:/proc/$$/fd/9"
exec "$@" 9<"$0"
)sh";

/// The ranks share memory, and get LD_PRELOAD as it was.
static constexpr char kOnOneHost[] = R"sh(
interface=lo address=127.0.0.1
export OMPI_MCA_pml="${OMPI_MCA_pml-ob1}" OMPI_MCA_btl="${OMPI_MCA_btl-self,vader}"
export NCCL_SOCKET_IFNAME="${NCCL_SOCKET_IFNAME-=lo}"
export OMPI_MCA_mca_base_env_list="LD_PRELOAD=${LD_PRELOAD:-:}${OMPI_MCA_mca_base_env_list:+;$OMPI_MCA_mca_base_env_list}"
)sh";

/// InfiniBand and NVLink between hosts would bypass the tunnel. Without the
/// equals sign, NCCL takes a name as a prefix.
static constexpr char kInTunnel[] = R"sh(
export OMPI_MCA_pml=ob1 OMPI_MCA_btl=self,vader,tcp OMPI_MCA_coll=^hcoll,ucc
export OMPI_MCA_btl_tcp_if_include="$interface" NCCL_SOCKET_IFNAME="=$interface"
export NCCL_NET=Socket NCCL_SOCKET_FAMILY=AF_INET NCCL_MNNVL_ENABLE=0
)sh";

static constexpr char kUnlessNcclIsTold[] = R"sh(
export NCCL_SOCKET_IFNAME="${NCCL_SOCKET_IFNAME:-=$interface}"
)sh";

/// A rank can have one address only if the user has named one interface, and
/// not several, a subnet, or those to leave out.
static constexpr char kUnlessMpiIsTold[] = R"sh(
[ -z "$OMPI_MCA_btl_tcp_if_exclude" ] || exec "$@"
if [ "${OMPI_MCA_btl_tcp_if_include:-$interface}" != "$interface" ]; then
  interface=$OMPI_MCA_btl_tcp_if_include address=
  [ -d "/sys/class/net/$interface" ] || exec "$@"
fi
[ -n "$interface" ] || exec "$@"
export OMPI_MCA_btl_tcp_if_include="$interface"
)sh";

static Words binding(const Member *host, const std::string &preparation) {
  return {"sh", "-c", preparation + kBind,
          !host || host->connection->isLocal
              ? helperPath(kBindLibrary)
              : joinPath(host->connection->directory, kBindLibrary)};
}

static std::string naming(const Member &host) {
  return "interface=" + shellQuote(host.interface) +
         " address=" + shellQuote(host.address) + "\n" +
         (host.staysInTunnel ? "export PARTITA_BIND_DEVICE=1\n" : "");
}

Words confiningToLoopback(const Member *host) {
  return binding(host, kOnOneHost);
}

Words confiningDaemon(const Member &host) {
  return binding(&host, naming(host));
}

Words confiningRank(const Member &host) {
  std::string script =
      "[ -n \"$PARTITA_SPANS_HOSTS\" ] || exec \"$@\"\n" + naming(host);
  if (host.staysInTunnel) {
    script += kInTunnel;
  } else {
    if (!host.facts.configuresNccl && !host.interface.empty())
      script += kUnlessNcclIsTold;
    if (host.facts.configuresMpi)
      script += "interface=";
    script += kUnlessMpiIsTold;
  }
  // Open MPI would offer its peers the interface's IPv6 addresses too.
  return binding(&host, script + "export OMPI_MCA_btl_tcp_disable_family=6");
}

} // namespace partita::launch
