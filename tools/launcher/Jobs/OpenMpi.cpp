//===- OpenMpi.cpp - The Open MPI of this host ----------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "tools/launcher/Jobs/OpenMpi.h"
#include "codegen/Program/LinkFile.h"
#include "partita/types.h"
#include "runtime/io/File.h"
#include "tools/launcher/Jobs/Confinement.h"

namespace partita::launch {

std::string requireTool(const std::string &name, const std::string &package) {
  std::string path = codegen::findClusterTool(name);
  if (path.empty())
    throw Error("--hosts needs " + name +
                " on this host; install it (Debian: " + package + ")");
  return path;
}

/// Open MPI takes its prefix from its own path, and refuses that of /bin.
static std::string outsideOfBin(const std::string &tool) {
  return llvm::StringRef(tool).starts_with("/bin/") && fileExists("/usr" + tool)
             ? "/usr" + tool
             : tool;
}

OpenMpi::OpenMpi()
    : mpirun(outsideOfBin(requireTool("mpirun", "openmpi-bin"))) {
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
  starter = outsideOfBin(
      requireTool(hasPrrte ? "prterun" : "orterun", "openmpi-bin"));
  plugins = after("path:pkglibdir:");
  messages = after("path:pkgdatadir:");
  settings = after("path:sysconfdir:");
}

Words localMpirun() {
  std::string mpirun = codegen::findClusterTool("mpirun");
  if (mpirun.empty())
    return {};
  // It insists on a login command, although it uses none here.
  Words command = {"env",
                   "-u",
                   "OMPI_MCA_orte_default_hostfile",
                   "-u",
                   "PRTE_MCA_prte_default_hostfile",
                   "OMPI_MCA_plm_rsh_agent=false",
                   "PRTE_MCA_plm_ssh_agent=false",
                   "OMPI_MCA_orte_execute_quiet=1"};
  llvm::append_range(command, confiningToLoopback(/*host=*/nullptr));
  command.push_back(outsideOfBin(mpirun));
  llvm::append_range(command, kUsualMpirunOptions);
  return command;
}

Words mpirunOnThisHost(int64_t processes) {
  const std::string count = std::to_string(processes);
  Words command = localMpirun();
  if (!command.empty())
    llvm::append_values(command, "--host", "localhost:" + count, "-np", count);
  return command;
}

Words OpenMpi::option(Parameter parameter, const std::string &value) const {
  constexpr const char *kNames[][2] = {
      {"plm_rsh_agent", "plm_ssh_agent"},
      {"orte_launch_agent", "prte_launch_agent"},
      {"plm_rsh_no_tree_spawn", "plm_ssh_no_tree_spawn"},
      {"orte_keep_fqdn_hostnames", "prte_keep_fqdn_hostnames"},
      {"oob_tcp_if_include", "prte_if_include"},
      {"ras", "ras"},
      {"plm", "plm"}};
  return {hasPrrte ? "--prtemca" : "--mca", kNames[parameter][hasPrrte], value};
}

} // namespace partita::launch
