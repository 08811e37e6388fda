//===- Survey.cpp - Hosts and their network without a run -----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "tools/lib/Launch/Survey.h"
#include "runtime/base/Signals.h"
#include "tools/lib/Launch/Cluster.h"
#include "tools/lib/Launch/DetectedMachine.h"
#include "llvm/ADT/ScopeExit.h"
#include "llvm/Support/FileSystem.h"

namespace partita::launch {

static Survey describe(std::vector<DetectedHost> hosts, const Network &network,
                       std::optional<bool> forGpus) {
  bool hasGpus = forGpus.value_or(llvm::none_of(
      hosts, [](const DetectedHost &host) { return host.facts.gpus.empty(); }));
  int64_t devices = 0;
  for (DetectedHost &host : hosts) {
    if (host.ranks == 0)
      host.ranks =
          hasGpus ? std::max<int64_t>(int64_t(host.facts.gpus.size()), 1) : 1;
    devices += host.ranks;
  }
  DetectedMachine machine(hosts, network, hasGpus);
  return {machine.text, machine.notes, hasGpus, devices};
}

llvm::Expected<Survey> surveyHosts(const HostList &hosts, RemoteOptions remote,
                                   std::optional<bool> forGpus) {
  SignalWatch watch;
  remote.complete();
  try {
    if (hosts.empty())
      return describe(
          {{"this host", HostFacts::ofThisHost(/*asksGpus=*/true), 0}}, {},
          forGpus);
    llvm::SmallString<128> scratch;
    if (std::error_code error =
            llvm::sys::fs::createUniqueDirectory("partita-survey", scratch))
      throw Error("cannot create a temporary directory: " + error.message());
    auto remove = llvm::make_scope_exit([&] {
      llvm::consumeError(
          llvm::errorCodeToError(llvm::sys::fs::remove_directories(scratch)));
    });
    RunDirectory run(scratch.c_str());
    Cluster cluster(hosts, remote, run, /*asksGpus=*/true,
                    /*measuresLinks=*/true, throwIfInterrupted);
    std::vector<DetectedHost> all;
    for (const HostSlots &host : hosts)
      all.push_back({host.name, cluster.memberOf(host).facts, host.slots});
    Survey survey = describe(all, cluster.network(), forGpus);
    llvm::append_range(survey.notes, cluster.cleanUp());
    return survey;
  } catch (const Interrupted &) {
    return llvm::createStringError("interrupted");
  } catch (const std::exception &error) {
    return llvm::createStringError(llvm::Twine(error.what()));
  }
}

} // namespace partita::launch
