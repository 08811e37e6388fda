//===- PythonDataset.h - A data set whose samples workers make --*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A loader orders its samples ahead through a queue, and reads them from the
// sources of the data set while it holds them. Whoever reads any other sample
// waits until it is made.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_DATA_PYTHONDATASET_H
#define PARTITA_RUNTIME_DATA_PYTHONDATASET_H

#include "data/DataRequest.h"
#include "data/SampleServer.h"

#include <deque>
#include <unordered_map>

namespace partita {

/// The ranks of a process share this. Functions throw `Error`.
class PythonDataset {
public:
  /// Fills `data` from the Dataset that the request names.
  static void open(const DataRequest &request,
                   std::shared_ptr<const SampleServer> server, DataSet &data);

  /// Opens a DataLoader for the entries that its batches need. For a Dataset,
  /// this returns data without sources or `batchRows`.
  static DataSet
  openForEntries(const Entries &entries, const DataRequest &request,
                 const std::shared_ptr<const SampleServer> &server);

  /// Where batches choose their entry, an id has the row in so many low bits,
  /// and above them the number of the DataLoader's batch. The workers' module
  /// loader_steps.py says the same.
  static constexpr int kRowBits = 20;
  /// Returns the place in its epoch of the sample with an id, for messages.
  std::int64_t placeOf(std::int64_t id) const;

  /// Returns a line that tells other processes what this host has found.
  const std::string &introduction() const { return description; }
  /// Takes those lines of all ranks, in order. Refuses hosts with other
  /// samples. If there are `peers`, only their samples count.
  void compareHosts(const Program &program, const std::string &lines,
                    DataSet &data, const std::vector<int> &peers);

  /// Reads samples for a few seconds at most. Returns an object with the
  /// digests of their blocks for each array, as the workers' blocks.py has it.
  Json digestBlocks() const;

  /// Returns when a stream has been read up to a sample.
  void skipTo(std::int64_t id) const;

  std::shared_ptr<const SampleServer> server;
  /// A worker makes so many samples at once.
  std::int64_t jointRows = 1;
  /// If batches choose their entry, a step takes so many places of BatchOrder,
  /// and an evaluation has so many rows.
  std::int64_t stepRows = 0, allRows = 0;
  bool choosesEntries() const { return stepRows > 0; }
  /// The ranks that get their samples from this host's server.
  std::vector<int> localRanks;
  /// Identifies the samples for checkpoints.
  std::string digest;

private:
  friend class SampleQueue;

  /// Makes `data.dataset`, and returns what the server says of it.
  static Json ask(const DataRequest &request,
                  std::shared_ptr<const SampleServer> server, DataSet &data);

  std::string name, description;
  /// Its place among the server's data sets.
  std::int64_t number = 0, samples = 0, batchRows = 0;
  Descriptor memory;
};

/// Batches that one thread orders, receives and releases, all in the same
/// order. Functions throw `Error`.
class SampleQueue {
public:
  explicit SampleQueue(const PythonDataset &dataset)
      : dataset(dataset), link(dataset.server->connect()) {}

  /// `readers` says for each sample how many ranks of this host order it. The
  /// server keeps it for them all.
  void order(Dims ids, const std::vector<int> &readers = {});
  /// Waits for the next batch, and holds it.
  void receive();
  void release();
  /// Returns the slot of a sample that is held.
  const std::byte *slotOf(std::int64_t id) const {
    return mapping.get() + held.at(id).slot * dataset.server->slotBytes;
  }
  /// Ends a `receive`; any thread may call this.
  void interrupt() { link.interrupt(); }

  /// Makes sources look in this queue for the samples that the calling thread
  /// reads, for the rest of its life.
  void serveThisThread() const;

  using Visit = std::function<void(std::int64_t id, const std::byte *slot)>;
  /// Visits samples in the calling thread's queue, or else in one of their own.
  static void visit(const PythonDataset &dataset, const Dims &ids,
                    const Visit &visit);

private:
  struct Held {
    std::int64_t slot = 0, times = 0;
  };

  const PythonDataset &dataset;
  ServerLink link;
  std::deque<Dims> ordered, received;
  std::unordered_map<std::int64_t, Held> held;
  /// A larger mapping replaces this one as the server adds slots.
  std::shared_ptr<const std::byte> mapping;
  std::int64_t mappedSlots = 0;
};

} // namespace partita

#endif // PARTITA_RUNTIME_DATA_PYTHONDATASET_H
