//===- SharedWriter.cpp - Ranks write their shards into one file ----------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "checkpoint/SharedWriter.h"

#include <cstdio>
#include <cstring>

using namespace partita;

std::string SharedWriter::encode(const Order &order) {
  const std::int64_t head[] = {order.bytes, order.syncs,
                               std::int64_t(order.places.size())};
  std::string text(reinterpret_cast<const char *>(head), sizeof(head));
  for (const Place &place : order.places)
    text.append(reinterpret_cast<const char *>(&place), sizeof(place));
  return text + order.path;
}

SharedWriter::Order SharedWriter::decode(const std::string &text) {
  std::int64_t head[3];
  std::size_t at = sizeof(head);
  std::memcpy(head, text.data(), at);
  Order order{"", head[0], head[1] != 0, std::vector<Place>(head[2])};
  for (Place &place : order.places) {
    std::memcpy(&place, &text[at], sizeof(place));
    at += sizeof(place);
  }
  order.path = text.substr(at);
  return order;
}

/// Calls visit(offset in the tensor, offset in the part, size), all in bytes.
static void forByteRuns(
    const Tensor &tensor, const Snapshot::Part &part,
    const std::function<void(std::int64_t, std::int64_t, std::size_t)> &visit) {
  auto width = std::int64_t(sizeOf(tensor.type));
  forRuns(
      tensor.dims, part.tile,
      [&](std::int64_t global, std::int64_t local, std::int64_t count) {
        visit(global * width, (local - part.range.begin) * width,
              std::size_t(count * width));
      },
      part.range.begin, part.range.end);
}

SharedWriter::Hashes SharedWriter::writeParts(
    RangeFile &file, const Order &order, const std::set<int> &ranks,
    const Snapshot::Fetch &fetch, const Meanwhile &meanwhile) const {
  // One flush at the end would keep this rank silent for too long.
  constexpr std::int64_t kBytesPerSync = 64 << 20;
  std::int64_t unsynced = 0;
  Sums sums;
  for (const Place &place : order.places) {
    const Tensor &tensor = program.variables[place.variable].tensor;
    for (Range chunk : chunksOf(tensor))
      for (const Snapshot::Part &part :
           snapshot.partsOf(int(place.replica), tensor, chunk)) {
        if (ranks.count(part.rank) == 0)
          continue;
        const std::byte *bytes = part.rank == rank
                                     ? snapshot.find(part.extent)
                                     : fetch(part.rank, part.extent);
        sums[part.rank].add(bytes, part.extent.bytes);
        forByteRuns(tensor, part,
                    [&](std::int64_t to, std::int64_t from, std::size_t size) {
                      file.writeAt(place.offset + to, bytes + from, size);
                    });
        unsynced += part.extent.bytes;
        if (order.syncs && unsynced >= kBytesPerSync) {
          file.sync();
          unsynced = 0;
        }
        meanwhile();
      }
  }
  if (order.syncs && rank != 0 && unsynced > 0)
    file.sync();
  Hashes hashes;
  for (int each : ranks)
    hashes[each] = sums[each].result().hash;
  return hashes;
}

std::string SharedWriter::obey(const std::string &text,
                               const Meanwhile &meanwhile) {
  try {
    Order order = decode(text);
    RangeFile file = RangeFile::join(order.path, order.bytes);
    Hashes hashes = writeParts(file, order, {rank}, {}, meanwhile);
    file.close();
    return hashes[rank];
  } catch (const std::exception &) {
    // Rank 0 writes these parts instead, and reports it if it cannot either.
    return "";
  }
}

std::optional<FileChecksum>
SharedWriter::readBack(const Order &order, const Hashes &hashes,
                       const std::string &rest,
                       const Meanwhile &meanwhile) const {
  MappedFile file(order.path);
  if (std::int64_t(file.size()) != order.bytes)
    return std::nullopt;
  Checksummer whole, between;
  Sums sums;
  std::int64_t at = 0;
  auto readUpTo = [&](std::int64_t end, bool isBetween) {
    while (at < end) {
      auto size = std::size_t(std::min(kChunkBytes, end - at));
      whole.add(file.data() + at, size);
      if (isBetween)
        between.add(file.data() + at, size);
      at += std::int64_t(size);
      file.evict();
      meanwhile();
    }
  };
  for (const Place &place : order.places) {
    const Tensor &tensor = program.variables[place.variable].tensor;
    readUpTo(place.offset, /*isBetween=*/true);
    for (Range chunk : chunksOf(tensor)) {
      for (const Snapshot::Part &part :
           snapshot.partsOf(int(place.replica), tensor, chunk)) {
        Checksummer &sum = sums[part.rank];
        forByteRuns(tensor, part,
                    [&](std::int64_t offset, std::int64_t, std::size_t size) {
                      sum.add(file.data() + place.offset + offset, size);
                    });
      }
      readUpTo(place.offset + chunk.end * std::int64_t(sizeOf(tensor.type)),
               /*isBetween=*/false);
    }
  }
  readUpTo(order.bytes, /*isBetween=*/true);
  bool isIntact = between.result().hash == rest;
  for (const auto &[writer, hash] : hashes)
    isIntact &= sums[writer].result().hash == hash;
  return isIntact ? std::optional(whole.result()) : std::nullopt;
}

std::optional<FileChecksum> SharedWriter::write(const File &file,
                                                SnapshotLink &link,
                                                const Meanwhile &meanwhile) {
  lastWriters = 1;
  std::map<const Tensor *, std::int64_t> variables;
  for (const Variable &variable : program.variables)
    variables[&variable.tensor] = &variable - program.variables.data();
  Order order{
      "", std::int64_t(file.header.size()), areProcesses && !file.isUrgent, {}};
  std::vector<std::pair<const Tensor *, std::int64_t>> ofHost;
  for (auto [tensor, replica] : file.entries) {
    if (file.host.has(*tensor))
      ofHost.emplace_back(tensor, order.bytes);
    else
      order.places.push_back({variables.at(tensor), replica, order.bytes});
    order.bytes +=
        elementsOf(tensor->dims) * std::int64_t(sizeOf(tensor->type));
  }
  RangeFile draft = RangeFile::create(file.path, order.bytes);
  order.path = draft.draftPath();
  std::string text = encode(order);
  if (std::int64_t(text.size()) > kChunkBytes)
    return std::nullopt;
  link.give(std::move(text));

  Checksummer rest;
  std::int64_t at = 0;
  auto append = [&](const std::byte *data, std::size_t bytes) {
    draft.writeAt(at, data, bytes);
    rest.add(data, bytes);
    at += std::int64_t(bytes);
    meanwhile();
  };
  append(reinterpret_cast<const std::byte *>(file.header.data()),
         file.header.size());
  for (auto [tensor, offset] : ofHost) {
    at = offset;
    file.host.write(*tensor, file.step, append);
  }
  Hashes hashes = writeParts(draft, order, {0}, {}, meanwhile);

  std::set<int> unable;
  for (const auto &[writer, hash] : link.collect(meanwhile))
    if (hash.empty())
      unable.insert(writer);
    else
      hashes[writer] = hash;
  int writers = int(hashes.size());
  hashes.merge(writeParts(
      draft, order, unable,
      [&](int from, const Snapshot::Extent &extent) {
        return link.fetch(from, extent);
      },
      meanwhile));
  draft.close();

  std::optional<FileChecksum> checksum =
      readBack(order, hashes, rest.result().hash, meanwhile);
  if (!checksum) {
    std::fprintf(stderr,
                 "warning: the file system of '%s' has lost bytes that several "
                 "ranks wrote, so rank 0 writes alone from now on\n",
                 file.path.c_str());
    return std::nullopt;
  }
  draft.commit(file.syncs);
  lastWriters = writers;
  return checksum;
}
