//===- OpenMpi.cpp - The Open MPI of this host ----------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "tools/lib/Launch/OpenMpi.h"
#include "codegen/Program/LinkFile.h"
#include "partita/types.h"
#include "runtime/io/File.h"

namespace partita::launch {

std::string requireTool(const std::string &name, const std::string &package) {
  std::string path = codegen::findClusterTool(name);
  if (path.empty())
    throw Error("--hosts needs " + name +
                " on this host; install it (Debian: " + package + ")");
  return path;
}

OpenMpi::OpenMpi() : mpirun(requireTool("mpirun", "openmpi-bin")) {
  Process info(Words{"sh", "-c",
                     "\"$0\" --version && \"$0\" --parsable --path all",
                     requireTool("ompi_info", "openmpi-bin")},
               {/*captures=*/true});
  int code = info.wait(throwIfInterrupted);
  auto after = [&](llvm::StringRef key) {
    return llvm::StringRef(info.output).split(key).second.split('\n').first;
  };
  int major = 0;
  if (code != 0 || after("Open MPI v").consumeInteger(10, major))
    throw Error("--hosts needs Open MPI, but its ompi_info says: " +
                info.output);
  hasPrrte = major >= 5;
  daemon = requireTool(hasPrrte ? "prted" : "orted", "openmpi-bin");
  plugins = after("path:pkglibdir:");
  messages = after("path:pkgdatadir:");
  settings = after("path:sysconfdir:");
}

Words mpirunOnThisHost(int64_t processes) {
  std::string mpirun = codegen::findClusterTool("mpirun");
  if (mpirun.empty())
    return {};
  const std::string count = std::to_string(processes);
  // Open MPI takes its prefix from its own path, and refuses that of /bin.
  if (llvm::StringRef(mpirun).starts_with("/bin/") &&
      fileExists("/usr" + mpirun))
    mpirun.insert(0, "/usr");
  // It insists on a login command, although it uses none here, and it would
  // put its own folders first on the paths of the ranks.
  return {"env",
          "OMPI_MCA_plm_rsh_agent=false",
          "PRTE_MCA_plm_ssh_agent=false",
          "OMPI_MCA_orte_execute_quiet=1",
          mpirun,
          "--noprefix",
          "--allow-run-as-root",
          "--oversubscribe",
          "--bind-to",
          "none",
          "--host",
          "localhost:" + count,
          "-np",
          count};
}

Words OpenMpi::option(Parameter parameter, const std::string &value) const {
  constexpr const char *kNames[][2] = {
      {"plm_rsh_agent", "plm_ssh_agent"},
      {"orte_launch_agent", "prte_launch_agent"},
      {"plm_rsh_no_tree_spawn", "plm_ssh_no_tree_spawn"},
      {"orte_keep_fqdn_hostnames", "prte_keep_fqdn_hostnames"},
      {"oob_tcp_if_include", "prte_if_include"}};
  return {hasPrrte ? "--prtemca" : "--mca", kNames[parameter][hasPrrte], value};
}

} // namespace partita::launch
