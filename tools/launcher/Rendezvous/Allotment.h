//===- Allotment.h - What a scheduler has given to a copy -------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// With a copy for each GPU, each may be bound to its own cores and see only its
// own GPU. The first copy of a host starts all ranks there, so it takes them
// all.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_LAUNCHER_RENDEZVOUS_ALLOTMENT_H
#define PARTITA_TOOLS_LAUNCHER_RENDEZVOUS_ALLOTMENT_H

#include "tools/launcher/Sockets/Peer.h"

namespace partita::copies {

using net::decode;
using net::encode;
using net::Gate;
using net::Message;
using net::Peer;

struct Allotment {
  /// These are the numbers of the processors that the copy is bound to.
  std::vector<std::string> processors;
  /// This is 0 unless the scheduler has reserved a number of cores.
  int64_t cores = 0;
  /// These are the entries of CUDA_VISIBLE_DEVICES, if that hides any GPU.
  std::vector<std::string> visibleGpus;
  int64_t gpus = 0, copies = 1;

  static Allotment ofThisCopy();
  static Allotment parse(const std::string &text);
  std::string str() const;

  /// Adds that of another copy on the same host.
  void add(const Allotment &other);
  /// Gives all of it to this process, and so to the ranks that it starts.
  void adopt() const;
};

} // namespace partita::copies

#endif // PARTITA_TOOLS_LAUNCHER_RENDEZVOUS_ALLOTMENT_H
