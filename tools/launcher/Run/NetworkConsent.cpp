//===- NetworkConsent.cpp - Whether a run may connect its hosts -----------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "tools/launcher/Run/NetworkConsent.h"
#include "tools/launcher/Hosts/Survey.h"
#include "tools/launcher/Run/ReplicaSettings.h"

namespace partita::launch {

llvm::Expected<std::string> foreseeNetwork(const Training &training) {
  if (training.remote.trustsNetwork || training.hosts.size() < 2)
    return "";
  const bool needsAll = reachOf(training) == Reach::direct;
  if (!needsAll && !splitsReplicas(training))
    return "";
  return objectionToNetwork(training.hosts, training.remote, needsAll);
}

} // namespace partita::launch
