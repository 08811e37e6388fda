//===- SharedWriter.h - Ranks write their shards into one file --*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Rank 0 creates the file under a random name, and each rank that finds this
// name writes its parts of the snapshot there. Rank 0 fetches and writes those
// of the others. It then reads the file for its checksum, and names it only if
// every rank's bytes have arrived. So no file system is trusted, and the file
// is the one that rank 0 would have written alone.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_CHECKPOINT_SHAREDWRITER_H
#define PARTITA_RUNTIME_CHECKPOINT_SHAREDWRITER_H

#include "checkpoint/HostState.h"
#include "checkpoint/ReplicaFile.h"
#include "checkpoint/SnapshotLink.h"
#include "io/RangeFile.h"

namespace partita {

/// What follows the header of a tensor file, in order.
struct FileEntry {
  /// A variable, or a tensor of the HostState.
  const Tensor *tensor;
  int replica;
};

/// One rank's end; for one thread at a time.
class SharedWriter {
public:
  using Meanwhile = std::function<void()>;

  /// With `areProcesses`, ranks bring their own bytes to the disk, since they
  /// may be on other hosts than rank 0.
  SharedWriter(const Program &program, const Snapshot &snapshot, int rank,
               bool areProcesses)
      : program(program), snapshot(snapshot), rank(rank),
        areProcesses(areProcesses) {}

  struct File {
    std::string path, header;
    std::vector<FileEntry> entries;
    const HostState &host;
    std::int64_t step;
    /// True if the process may not live to see the bytes on the disk.
    bool isUrgent;
    /// See NewFile::commit.
    bool syncs;
    /// If set, nobody reads the file's directory before that is complete.
    bool isInDraft = false;
  };

  /// Writes a file on rank 0, together with the other ranks, and returns its
  /// checksum. If it returns nothing, there is no file, and rank 0 has to write
  /// this and all later ones alone. Throws `Error` if it cannot be written.
  std::optional<FileChecksum> write(const File &file, SnapshotLink &link,
                                    const Meanwhile &meanwhile);

  /// A SnapshotLink::Obey.
  std::string obey(const std::string &order, const Meanwhile &meanwhile);

  /// How many ranks have written to the last file themselves.
  int writers() const { return lastWriters; }

private:
  /// Where a replica's variable begins in the file.
  struct Place {
    std::int64_t variable, replica, offset;
  };
  struct Order {
    std::string path;
    std::int64_t bytes = 0;
    bool syncs = false;
    std::vector<Place> places;
  };
  static std::string encode(const Order &order);
  static Order decode(const std::string &text);

  /// What ranks have written, in the order of `Order::places`.
  using Sums = std::map<int, Checksummer>;
  using Hashes = std::map<int, std::string>;

  /// Writes the parts of `ranks`, and returns their hashes. Those of other
  /// ranks than this one are fetched.
  Hashes writeParts(RangeFile &file, const Order &order,
                    const std::set<int> &ranks, const Snapshot::Fetch &fetch,
                    const Meanwhile &meanwhile) const;

  /// Returns the checksum of the file if it has what the ranks say that they
  /// wrote, and `rest` in all other places.
  std::optional<FileChecksum> readBack(const Order &order, const Hashes &hashes,
                                       const std::string &rest,
                                       const Meanwhile &meanwhile) const;

  const Program &program;
  const Snapshot &snapshot;
  const int rank;
  const bool areProcesses;
  int lastWriters = 1;
};

} // namespace partita

#endif // PARTITA_RUNTIME_CHECKPOINT_SHAREDWRITER_H
