//===- SiteState.cpp - What a replica keeps of a checkpoint ---------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "train/replicas/SiteState.h"

#include "base/Replicas.h"
#include "checkpoint/Rescue.h"
#include "io/Digest.h"
#include "train/job/Job.h"
#include "train/job/Vote.h"

#include <cstring>
#include <filesystem>
#include <numeric>

using namespace partita;
namespace fs = std::filesystem;

static constexpr const char *kSitesFolder = "sites", *kErrors = "outer/errors",
                            *kBase = "outer/base";

SiteState::SiteState(const Job &job, const Rank &rank, World &world,
                     const FragmentShards &shards)
    : job(job), program(job.program), rank(rank), world(world), shards(shards),
      replica(replicaOf(program, rank.index)), place(shards.place()),
      folder(job.options.siteFolder.empty()
                 ? joinPath(job.options.checkpoint, kSitesFolder)
                 : job.options.siteFolder) {
  Digest digest;
  shards.identify(digest);
  for (const Tensor *tensor : changingVariables(program)) {
    Range range = shardOf(program, *tensor, rank.index).range;
    if (range.size() == 0)
      continue;
    Tile tile = tileOf(program, *tensor, rank.index);
    digest.add(tensor->name + partita::nameOf(tensor->type) +
               toString(tile.start) + toString(tile.size));
    digest.add(&range, sizeof(range));
  }
  layout = digest.str();
  for (const OuterStep::Action &action : program.gossip->outer->period)
    digest.add(std::to_string(action.after));
  period = digest.str();
}

std::vector<SiteState::Array> SiteState::arraysOf(OuterState &outer) const {
  std::vector<Array> arrays;
  auto add = [&](const char *name, std::vector<float> &values, bool isShared) {
    arrays.push_back({name, DType::f32, std::int64_t(values.size()),
                      values.data(), /*offset=*/0, isShared});
  };
  add("outer/shared", outer.shared, /*isShared=*/true);
  add("outer/momentum", outer.momentum, /*isShared=*/true);
  add(kErrors, outer.errors, /*isShared=*/false);
  add(kBase, outer.base, /*isShared=*/false);
  for (const Variable &variable : program.variables)
    if (const Tensor &tensor = variable.tensor; isChanging(variable)) {
      LocalShard shard = shardOf(program, tensor, rank.index);
      arrays.push_back({"own/" + tensor.name, tensor.type, shard.range.size(),
                        nullptr, shard.offset,
                        variable.role != Role::parameter});
    }
  arrays.erase(
      std::remove_if(arrays.begin(), arrays.end(),
                     [](const Array &each) { return each.count == 0; }),
      arrays.end());
  // With the widest elements first, every array is aligned in a file.
  std::stable_sort(arrays.begin(), arrays.end(),
                   [](const Array &a, const Array &b) {
                     return sizeOf(a.type) > sizeOf(b.type);
                   });
  return arrays;
}

void SiteState::forChunks(const Array &array, bool writes,
                          const Visit &visit) const {
  auto width = std::int64_t(sizeOf(array.type));
  std::vector<std::byte> bytes;
  for (Range chunk : chunksOf({array.name, array.type, {array.count}})) {
    if (array.data) {
      visit(array, chunk,
            reinterpret_cast<std::byte *>(array.data + chunk.begin));
      continue;
    }
    bytes.resize(chunk.size() * width);
    std::int64_t offset = array.offset + chunk.begin * width;
    if (!writes)
      rank.read(bytes.data(), offset, bytes.size());
    visit(array, chunk, bytes.data());
    if (writes)
      rank.write(offset, bytes.data(), bytes.size());
  }
}

static std::string folderOf(std::int64_t step, bool isRescue) {
  return isRescue ? kRescueFolder : nameOfStep(step);
}

std::string SiteState::nameOf(int of) const {
  return "replica-" + std::to_string(of) + "-" + std::to_string(place) +
         ".safetensors";
}

//===----------------------------------------------------------------------===//
// Saving
//===----------------------------------------------------------------------===//

std::string SiteState::listCheckpointsOfRun() const {
  std::string names;
  if (world.rank == 0)
    for (const fs::path path : listCheckpoints(job.options.checkpoint))
      names += path.filename().string() + '\n';
  return agreeOnText(world, names);
}

FileChecksum SiteState::write(OuterState &outer, const RunState &run,
                              bool isRescue) const {
  std::vector<Array> arrays = arraysOf(outer);
  SafetensorsWriter writer;
  for (const Array &array : arrays)
    writer.announce(array.name, array.type, {array.count});
  writer.note("producer", "partita");
  writer.note("layout", layout);
  writer.note("period", period);
  writer.note("under_way", std::to_string(outer.underWay));
  Range sent = outer.underWay < 0 ? Range() : shards.rangeOf(outer.underWay);
  writer.note("sent_begin", std::to_string(sent.begin));
  writer.note("sent_end", std::to_string(sent.end));
  writer.note("updates", std::to_string(run.updates));
  if (isRescue) {
    writer.note("is_exchanged", outer.isExchanged ? "1" : "0");
    writer.note("exchanges", std::to_string(outer.progress.exchanges));
    writer.note("latest_begin", std::to_string(outer.progress.latest.begin));
    writer.note("latest_end", std::to_string(outer.progress.latest.end));
  }
  std::string parent = joinPath(folder, folderOf(run.step, isRescue));
  makeFolder(parent);
  writer.begin(joinPath(parent, nameOf(replica)));
  Checksummer sum;
  std::string header = writer.header();
  sum.add(header.data(), header.size());
  for (const Array &array : arrays)
    forChunks(array, /*writes=*/false,
              [&](const Array &, Range chunk, std::byte *bytes) {
                writer.append(bytes, chunk.size() * sizeOf(array.type));
                sum.add(bytes, chunk.size() * sizeOf(array.type));
              });
  writer.commit();
  return sum.result();
}

void SiteState::writeTogether(World &group, const std::vector<int> &ranks,
                              OuterState &outer, RunState &run,
                              bool isRescue) const {
  FileChecksum own;
  try {
    own = write(outer, run, isRescue);
  } catch (const Error &error) {
    std::fprintf(stderr,
                 "warning: %s: %s; after a resume from step %lld, replica %d "
                 "starts from the shared parameters. --site-dir says where "
                 "each host keeps its state\n",
                 program.nameOf(rank.index).c_str(), error.what(),
                 static_cast<long long>(run.step), replica);
  }
  std::string text(reinterpret_cast<const char *>(&own.bytes),
                   sizeof(own.bytes));
  text += own.hash;
  auto all = group.gather(text.data(), text.size());
  run.siteFiles.assign(countReplicas(program), {});
  for (int each = 0; each < int(all.size()); ++each) {
    FileChecksum &file =
        run.siteFiles[replicaOf(program, ranks[each])].emplace_back();
    const auto *bytes = reinterpret_cast<const char *>(all[each].data());
    std::memcpy(&file.bytes, bytes, sizeof(file.bytes));
    file.hash.assign(bytes + sizeof(file.bytes), bytes + all[each].size());
  }
}

void SiteState::save(OuterState &outer, RunState &run) {
  if (job.options.checkpoint.empty() ||
      listCheckpointsOfRun().find(nameOfStep(run.step) + '\n') !=
          std::string::npos)
    return;
  std::vector<int> ranks(world.size);
  std::iota(ranks.begin(), ranks.end(), 0);
  writeTogether(world, ranks, outer, run, /*isRescue=*/false);
}

void SiteState::rescue(OuterState &outer, const RunState &run) {
  World &site = *job.sites->site;
  CheckpointIndex index = job.index;
  index.state = run;
  index.isRescue = true;
  writeTogether(site, job.sites->neighbours, outer, index.state,
                /*isRescue=*/true);
  // Hosts may share --site-dir, but not their working directories.
  if (site.rank == 0)
    writeFile(kRescueFile, dumpCheckpointIndex(index));
  site.barrier();
}

/// --site-dir may hold other things, so only the files of replicas go.
static void removeReplicas(const fs::path &saved) {
  // Other ranks of the host are removing the same files.
  std::error_code ignored;
  for (fs::directory_iterator each(saved, ignored), end; each != end;
       each.increment(ignored))
    if (each->path().filename().string().starts_with("replica-"))
      fs::remove(*each, ignored);
  fs::remove(saved, ignored);
}

void SiteState::prune(std::int64_t step) {
  if (job.options.checkpoint.empty())
    return;
  std::string kept = listCheckpointsOfRun();
  if (kept.find(nameOfStep(step)) != std::string::npos)
    removeReplicas(joinPath(folder, kRescueFolder));
  if (isFolder(folder))
    for (const fs::path path : listCheckpoints(folder))
      if (kept.find(path.filename().string() + '\n') == std::string::npos)
        removeReplicas(path);
}

//===----------------------------------------------------------------------===//
// Resuming
//===----------------------------------------------------------------------===//

std::string SiteState::find(const CheckpointIndex &index, int of) const {
  const auto &files = index.state.siteFiles;
  if (place >= int(files[of].size()))
    return "";
  // --resume may name the checkpoints of another run, or one of them.
  const std::string &resumed = job.options.resume;
  for (const std::string &each :
       {folder, joinPath(resumed, kSitesFolder),
        joinPath(joinPath(resumed, ".."), kSitesFolder)}) {
    std::string path = joinPath(
        joinPath(each, folderOf(index.state.step, index.isRescue)), nameOf(of));
    try {
      if (fileExists(path) &&
          Safetensors(path).metadata().at("layout") == layout &&
          checksumOfFile(path).hash == files[of][place].hash)
        return path;
    } catch (const std::exception &) {
      // A damaged file is as good as none.
      continue;
    }
  }
  return "";
}

std::vector<int> SiteState::agreeOnOrigins(int found) const {
  // These are the highest and the negated lowest choice of each replica's
  // ranks.
  auto count = std::size_t(countReplicas(program));
  std::vector<std::int64_t> choices(2 * count, INT64_MIN);
  choices[replica] = found;
  choices[count + replica] = -found;
  world.maximum(choices.data(), int(choices.size()));
  std::vector<int> origins(count, -1);
  // Where hosts share a disk, a replica that joins sees the files of the
  // others.
  for (bool keepsNumber : {true, false})
    for (std::size_t i = 0; i < count; ++i)
      if (auto choice = int(choices[i]);
          choice == -choices[count + i] && (choice == int(i)) == keepsNumber &&
          std::find(origins.begin(), origins.end(), choice) == origins.end())
        origins[i] = choice;
  return origins;
}

void SiteState::read(const std::string &path, bool keepsErrors,
                     OuterState &outer, RunState &run) const {
  Safetensors file(path);
  auto number = [&](const char *key) {
    return std::stoll(file.metadata().at(key));
  };
  // Survivors stop at different places of the period.
  bool isRescue = file.metadata().count("exchanges") > 0;
  bool keepsPeriod = !isRescue && file.metadata().at("period") == period;
  if (isRescue) {
    outer.isExchanged = number("is_exchanged") != 0;
    outer.progress = {number("exchanges"),
                      {number("latest_begin"), number("latest_end")}};
  }
  for (const Array &array : arraysOf(outer))
    if ((array.name != kErrors || (keepsErrors && keepsPeriod)) &&
        (array.name != kBase || keepsPeriod))
      forChunks(array, /*writes=*/true,
                [&](const Array &, Range chunk, std::byte *bytes) {
                  file.all()
                      .at(array.name)
                      .read(chunk.begin, chunk.size(), array.type, bytes);
                  file.evict();
                });
  run.updates = number("updates");
  outer.underWay = int(number("under_way"));
  if (keepsPeriod || std::exchange(outer.underWay, -1) < 0)
    return;
  Range sent{number("sent_begin"), number("sent_end")};
  outer.unapplied = {sent, std::vector<float>(sent.size())};
  if (sent.size() > 0)
    file.all().at(kBase).read(
        /*first=*/0, sent.size(), DType::f32,
        reinterpret_cast<std::byte *>(outer.unapplied->base.data()));
}

// An exchange ends nowhere before it has begun everywhere, so no survivor is
// more than one behind.
void SiteState::catchUp(const std::vector<int> &origins, OuterState &outer,
                        CodedMean &link) const {
  using Progress = OuterState::Progress;
  std::map<int, Progress> all = {{replica, std::exchange(outer.progress, {})}};
  PeerMessages messages;
  for (int other = 0; other < int(origins.size()); ++other)
    for (bool sends : {false, true})
      if (other != replica && origins[other] >= 0)
        messages.push_back({sends, other, &all[sends ? replica : other],
                            DType::u8, sizeof(Progress)});
  link.transfer(std::exchange(messages, {}));
  auto [giver, best] = *std::max_element(
      all.begin(), all.end(), [](const auto &a, const auto &b) {
        return a.second.exchanges < b.second.exchanges;
      });
  Range range = best.latest.within({0, shards.elements()});
  bool gives = replica == giver;
  for (const auto &[taker, progress] : all)
    if (progress.exchanges < best.exchanges && (gives || taker == replica))
      for (std::vector<float> *values : {&outer.shared, &outer.momentum})
        messages.push_back({gives, gives ? taker : giver,
                            values->data() + range.begin, DType::f32,
                            range.size()});
  link.transfer(messages);
  // A difference that has reached nobody is part of the next one. The ranks of
  // a replica apply together, also where there is nothing to apply.
  bool hasArrived = std::exchange(outer.isExchanged, true) ||
                    all[replica].exchanges < best.exchanges;
  if (!hasArrived || !outer.unapplied)
    outer.unapplied = OuterState::Unapplied();
}

void SiteState::handOn(const std::vector<int> &origins, OuterState &outer,
                       RunState &run, CodedMean &link) const {
  auto giver = int(std::find_if(origins.begin(), origins.end(),
                                [](int origin) { return origin >= 0; }) -
                   origins.begin());
  bool gives = replica == giver;
  if (!gives && origins[replica] >= 0)
    return;
  auto pass = [&](void *data, DType type, std::int64_t count) {
    PeerMessages messages;
    for (int taker = 0; taker < int(origins.size()); ++taker)
      if (origins[taker] < 0 && (gives || taker == replica))
        messages.push_back({gives, gives ? taker : giver, data, type, count});
    link.transfer(messages);
  };
  std::int64_t counters[] = {outer.underWay, run.updates};
  pass(counters, DType::i64, std::size(counters));
  outer.underWay = int(counters[0]);
  run.updates = counters[1];
  for (const Array &array : arraysOf(outer))
    if (array.isHandedOn)
      forChunks(array, /*writes=*/!gives,
                [&](const Array &, Range chunk, std::byte *bytes) {
                  pass(bytes, array.type, chunk.size());
                });
}

SiteState::Origin SiteState::load(const CheckpointIndex &index,
                                  OuterState &outer, RunState &run,
                                  CodedMean &link) {
  // Replicas get other numbers when one before them is lost.
  auto before = int(index.state.siteFiles.size());
  int found = -1;
  std::string path;
  for (int later = 0; later < before && path.empty(); ++later)
    path = find(index, found = (replica + later) % before);
  std::vector<int> origins = agreeOnOrigins(path.empty() ? -1 : found);
  std::vector<int> joining;
  for (int each = 0; each < int(origins.size()); ++each)
    if (origins[each] < 0)
      joining.push_back(each);
  if (joining.size() == origins.size())
    return Origin::none;

  // Which elements a replica sums depends on its number and on that of all.
  if (origins[replica] >= 0)
    read(path,
         /*keepsErrors=*/found == replica && before == int(origins.size()),
         outer, run);
  if (world.rank == 0)
    for (int each : joining)
      std::fprintf(
          stderr,
          "note: replica %d has no state of its own for this checkpoint, "
          "and starts from the shared parameters\n",
          each);
  acrossSites(world, [&] {
    if (index.isRescue && origins[replica] >= 0)
      catchUp(origins, outer, link);
    if (!joining.empty())
      handOn(origins, outer, run, link);
  });
  // The run counts the traffic of its steps.
  link.sentBytes = 0;
  return origins[replica] < 0 ? Origin::otherReplica : Origin::ownFile;
}
