//===- SampleServer.h - The Python processes that run a Dataset -*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A host has one server, whose workers write samples into slots of shared
// memory. The first process of a job on a host starts it, and the others find
// its socket. Neither the socket nor the memory has a name in a file system, so
// nothing is left when a job is killed. tools/python/partita_torch/workers is
// the other end.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_DATA_SAMPLESERVER_H
#define PARTITA_RUNTIME_DATA_SAMPLESERVER_H

#include "base/Descriptor.h"
#include "base/Entries.h"
#include "data/DataOptions.h"
#include "io/Json.h"

#include <sys/types.h>
#include <utility>

namespace partita {

/// One rank's lines of JSON to and from the server.
class ServerLink {
public:
  explicit ServerLink(Descriptor socket) : socket(std::move(socket)) {}

  /// A server that has ended is noticed by the next `receive`.
  void send(const Json &message);
  /// Returns null if the server has ended. `memory` gets a descriptor that
  /// comes with the message.
  Json receive(Descriptor *memory = nullptr);
  /// Ends a `receive` of another thread.
  void interrupt();

private:
  Descriptor socket;
};

class SampleServer {
public:
  /// Returns a name that no other job has. All processes of a job use one.
  static std::string newName();

  /// Starts the server of this host, unless another process has. If the job
  /// `hasOtherHosts`, it describes more samples, for comparison with theirs.
  /// `evaluates` says whether the run does.
  SampleServer(const Entries &entries, const DataOptions &options,
               std::uint64_t seed, std::string name, bool hasOtherHosts,
               bool evaluates);
  SampleServer(const SampleServer &) = delete;
  SampleServer &operator=(const SampleServer &) = delete;
  /// Ends the server if this process has started it.
  ~SampleServer();

  /// The link is dead from the start if the server has ended.
  ServerLink connect() const;

  /// Returns the type in which workers store the samples of an input.
  static DType storedType(const Input &input) {
    return input.tensor.type == DType::bf16 ? DType::f32 : input.tensor.type;
  }
  /// The sample of each array begins here in a slot, whatever its entry.
  std::map<std::string, std::int64_t> offsets;
  std::int64_t slotBytes = 0;
  const int workers;
  /// If set, the training data is served a second time, as data set 1, for the
  /// entries that evaluate.
  const bool servesTwice;

private:
  void start(const Descriptor &listener, const Json &request);

  const std::string name;
  /// The server ends when this pipe is closed.
  Descriptor lifeline;
  pid_t child = 0;
};

/// Returns the Python program that serves or tries Datasets.
std::string serverScript();

/// Returns what tells that program to try the Datasets of `options`.
Json describeDatasets(const DataOptions &options, std::uint64_t seed);

/// This shell command runs the program from its input, with the request as $1.
inline constexpr const char *kRunPython =
    "p=${PARTITA_PYTHON:-python3}; command -v \"$p\" >/dev/null || p=python3; "
    "OMP_NUM_THREADS=1 PYTHONHASHSEED=${PYTHONHASHSEED:-0} exec \"$p\" -u - "
    "\"$1\"";

/// What to try if that command fails.
inline constexpr const char *kPythonAdvice =
    "a Dataset needs python3 with NumPy on the PATH, or a Python that "
    "PARTITA_PYTHON names";

} // namespace partita

#endif // PARTITA_RUNTIME_DATA_SAMPLESERVER_H
