add_subdirectory(Sockets)

partita_add_library(PartitaLaunch EXCEPTIONS
  Hosts/Cluster.cpp
  Hosts/Connection.cpp
  Hosts/Dependencies.cpp
  Hosts/DetectedMachine.cpp
  Hosts/GpuAdvice.cpp
  Hosts/Gpus.cpp
  Hosts/HostFacts.cpp
  Hosts/HostFolder.cpp
  Hosts/InputFiles.cpp
  Hosts/Libraries.cpp
  Hosts/Network.cpp
  Hosts/Placement.cpp
  Hosts/Routing.cpp
  Hosts/Shipping.cpp
  Hosts/SocketFolder.cpp
  Hosts/SshMaster.cpp
  Hosts/Staging.cpp
  Hosts/Survey.cpp
  Hosts/Uplinks.cpp
  Jobs/Confinement.cpp
  Jobs/DetachedProcess.cpp
  Jobs/EarlierJob.cpp
  Jobs/JobFault.cpp
  Jobs/KilledRanks.cpp
  Jobs/LocalLauncher.cpp
  Jobs/Mirror.cpp
  Jobs/MpiJob.cpp
  Jobs/MpiLauncher.cpp
  Jobs/OpenMpi.cpp
  Jobs/Process.cpp
  Jobs/Relay.cpp
  Jobs/SiteJobs.cpp
  Run/CachedBuild.cpp
  Run/DataTrial.cpp
  Run/Datasets.cpp
  Run/DirectoryIdentity.cpp
  Run/Fallbacks.cpp
  Run/Flags.cpp
  Run/NetworkConsent.cpp
  Run/OpenChoices.cpp
  Run/OutsideFolder.cpp
  Run/Privacy.cpp
  Run/ProgramCache.cpp
  Run/ReplicaSettings.cpp
  Run/RunControl.cpp
  Run/RunDirectory.cpp
  Run/RunGpus.cpp
  Run/RunMachine.cpp
  Run/RunResult.cpp
  Run/RunStart.cpp
  Run/SampleCount.cpp
  Run/Shortages.cpp
  Run/Training.cpp
  LINK PartitaPhases PartitaCodegenProgram PartitaRuntimeTrain PartitaPeers
    PartitaRoutes)

add_subdirectory(Rendezvous)

# Small programs that the launcher starts on hosts.
foreach(helper IN ITEMS bind gpus probe relay route rsh)
  add_subdirectory(partita-${helper})
endforeach()
