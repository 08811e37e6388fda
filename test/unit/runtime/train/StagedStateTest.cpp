//===- StagedStateTest.cpp - State that lies on some stages ---------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A hand-written pipeline on a ragged grid, whose stages exchange nothing. Its
// files must be those of one rank.
//
//===----------------------------------------------------------------------===//

#include "checkpoint/SharedWriter.h"
#include "checkpoint/TensorFiles.h"
#include "io/Json.h"

#include "../RankThreads.h"
#include "../TestFolder.h"

#include <cstring>
#include <nlohmann/json.hpp>

using namespace partita;

namespace {

constexpr std::int64_t kRows = 700, kColumns = 1001, kStagedBatch = 4;

/// Ranks 0 and 1 are the first pipeline rank, 2 is the second, and 3 and 4 the
/// third. Each is a class. Without `hasStages`, one rank has everything.
Program stagedProgram(bool hasStages) {
  Program p;
  p.name = "staged";
  p.grid = {{"data", 1}};
  p.classOfRank = {0};
  if (hasStages) {
    p.grid = {{"pipe", 3}, {"data", 2, /*on=*/{0, 2}}};
    p.placement = {0, 1, 2};
    p.classOfRank = {0, 1, 2, 3, 4};
  }
  p.globalBatch = kStagedBatch;
  p.arenaBytes.assign(p.ranks(), 0);
  auto place = [&](const char *name, const Dims &dims,
                   const std::set<int> &stages,
                   const std::vector<Split> &splits = {}) {
    Tensor tensor{name, DType::f32, dims};
    if (hasStages)
      tensor.splits = splits;
    for (int rank = 0; rank < p.ranks(); ++rank) {
      bool holds = !hasStages || stages.count(pipeRankOf(p, rank)) > 0;
      tensor.offsets.push_back(holds ? p.arenaBytes[rank] : -1);
      p.arenaBytes[rank] += holds ? (elementsOf(dims) + 15) / 16 * 64 : 0;
    }
    return tensor;
  };
  std::vector<Split> bySample = {Split(1, {0, 3, kStagedBatch})};
  p.inputs = {{place("x", {kStagedBatch, 2}, {0}, bySample)},
              {place("z", {kStagedBatch, 2}, {2}, bySample)}};
  p.predictions = {place("z", {kStagedBatch, 2}, {2}, bySample)};
  p.evalLoss = p.predictions[0];
  p.loss = place("loss", {}, {0, 1, 2});
  p.variables = {{place("tied", {400}, {0, 2}), Role::parameter, 1.0},
                 {place("first", {1000}, {0}), Role::parameter, 2.0},
                 {place("second", {30}, {1}), Role::parameter, 3.0},
                 {place("columns", {kRows, kColumns}, {2},
                        {Split(), Split(1, {0, 1, kColumns})}),
                  Role::parameter, 4.0},
                 {place("first.m", {1000}, {0}), Role::optimizer, 0.0}};
  return p;
}

/// Adds to each element of a rank's variables a number that tells its place.
void addPlaces(const Program &program, Rank &rank) {
  for (const Variable &variable : program.variables) {
    const Tensor &tensor = variable.tensor;
    if (!hasTile(program, tensor, rank.index))
      continue;
    auto *values =
        reinterpret_cast<float *>(rank.arena + tensor.offsets[rank.rankClass]);
    forRuns(tensor.dims, tileOf(program, tensor, rank.index),
            [&](std::int64_t global, std::int64_t local, std::int64_t count) {
              for (std::int64_t i = 0; i < count; ++i)
                values[local + i] += float(global + i);
            });
  }
}

class StagedRank final : public RankProgram {
public:
  StagedRank(Rank &rank, const Program &program)
      : RankProgram(rank), program(program) {}

  void step() override {
    addPlaces(program, rank);
    *at<float>(program.loss.offsets[rank.rankClass]) = 0.5f;
    if (program.name == "broken" && rank.index >= 3)
      *at<float>(program.variables[0].tensor.offsets[rank.rankClass]) = -1;
  }
  void eval() override { predict(); }
  void predict() override {
    LocalShard from = shardOf(program, program.inputs[1].tensor, rank.index);
    std::memcpy(
        at<char>(shardOf(program, *program.evalLoss, rank.index).offset),
        at<char>(from.offset), from.range.size() * sizeof(float));
  }

private:
  const Program &program;
};

class StagedState : public TestFolder {
protected:
  /// Returns what the program wrote to stderr, and expects an exit code.
  std::string run(Program program, std::vector<std::string> words,
                  int expected = 0) {
    program.make = [&](Rank &rank) {
      return std::make_unique<StagedRank>(rank, program);
    };
    words.insert(words.begin(),
                 {"program", "--quiet", "--synthetic", "--metrics",
                  path("metrics"), "--threads", "1"});
    std::vector<char *> argv;
    argv.reserve(words.size());
    for (std::string &word : words)
      argv.push_back(word.data());
    testing::internal::CaptureStderr();
    int code =
        runProgramOn(int(argv.size()), argv.data(), program, threadBackend());
    std::string errors = testing::internal::GetCapturedStderr();
    EXPECT_EQ(code, expected) << errors;
    return errors;
  }

  /// The last line of the metrics that has `key`.
  Json metric(const char *key) const {
    std::ifstream file(path("metrics"));
    Json found;
    for (std::string line; std::getline(file, line);)
      if (Json row = Json::parse(line); row.contains(key))
        found = row[key];
    return found;
  }

  std::vector<std::int64_t> ofRanks(const char *key) const {
    std::vector<std::int64_t> values;
    for (const Json &rank : metric("ranks"))
      values.push_back(rank.at(key).get<std::int64_t>());
    return values;
  }

  std::string hashOf(const std::string &name) const {
    return checksumOfFile(path(name)).hash;
  }

  void expectSameState(const std::string &a, const std::string &b) const {
    for (const char *name : kTensorFiles)
      EXPECT_EQ(hashOf(joinPath(a, name)), hashOf(joinPath(b, name))) << a;
  }
};

using Bytes = std::vector<std::int64_t>;

/// The tied tensor is in four parts, "first" and its moment in two.
const Bytes kShares = {400 + 4000, 400 + 4000, 120, 400 + 4 * kRows,
                       400 + 4 * kRows *(kColumns - 1)};

TEST(RaggedGrid, HasGroupsOfSeveralSizes) {
  std::vector<GridAxis> grid = {
      {"pipe", 3}, {"data", 3, {1}}, {"data_2", 2, {0}}, {"model", 2}};
  EXPECT_EQ(countRanks(grid), 4 + 6 + 2);
  EXPECT_EQ(coordinatesOf(grid, 3), std::vector<int>({0, 0, 1, 1}));
  EXPECT_EQ(coordinatesOf(grid, 8), std::vector<int>({1, 2, 0, 0}));
  EXPECT_EQ(coordinatesOf(grid, 11), std::vector<int>({2, 0, 0, 1}));
  EXPECT_EQ(groupOf(grid, 7, {"data"}), std::vector<int>({5, 7, 9}));
  EXPECT_EQ(groupOf(grid, 1, {"data"}), std::vector<int>({1}));
  EXPECT_EQ(groupOf(grid, 10, {"pipe", "data", "data_2"}),
            std::vector<int>({0, 2, 4, 6, 8, 10}));
}

TEST_F(StagedState, RanksKeepTheirSharesAndWriteTheFilesOfOneRank) {
  run(stagedProgram(false), {"--steps", "2", "--checkpoint", path("one")});
  run(stagedProgram(true), {"--steps", "2", "--checkpoint", path("all"),
                            "--save", path("saved"), "--check-replicas"});
  EXPECT_EQ(ofRanks("snapshot_bytes"), kShares);
  expectSameState("all/step-000000002", "one/step-000000002");
  EXPECT_EQ(hashOf("saved/parameters.safetensors"),
            hashOf("one/step-000000002/parameters.safetensors"));

  run(stagedProgram(true), {"--steps", "2", "--checkpoint", path("first"),
                            "--snapshots", "first", "--shared-files", "off"});
  EXPECT_EQ(ofRanks("snapshot_bytes"),
            Bytes({9600, 0, 120, 4 * kRows, 4 * kRows * (kColumns - 1)}));
  expectSameState("first/step-000000002", "one/step-000000002");
}

TEST_F(StagedState, RanksResumeTheirOwnShards) {
  run(stagedProgram(false), {"--steps", "3", "--checkpoint", path("whole")});
  run(stagedProgram(false), {"--steps", "1", "--checkpoint", path("start")});
  auto resume = [&](const char *to, const char *sharing) {
    run(stagedProgram(true),
        {"--steps", "3", "--resume", path("start"), "--checkpoint", path(to),
         "--shared-files", sharing});
    expectSameState(joinPath(to, "step-000000003"), "whole/step-000000003");
    return ofRanks("resumed_bytes");
  };
  EXPECT_EQ(resume("shared", "auto"),
            Bytes({9600, 9600, 120, 1600 + 4 * kRows,
                   1600 + 4 * kRows * (kColumns - 1)}));
  EXPECT_EQ(resume("sent", "off"),
            Bytes({9720 + 4 * kRows * kColumns, 0, 0, 0, 0}));
}

TEST_F(StagedState, ResultsComeFromTheLastStage) {
  Json losses = Json::array();
  for (bool hasStages : {false, true}) {
    std::string name = hasStages ? "staged" : "one";
    run(stagedProgram(hasStages),
        {"--steps", "1", "--eval", "--predict", path(name + ".npy"),
         "--keep-best", path(name)});
    losses.push_back(metric("eval_loss"));
  }
  EXPECT_NEAR(losses[0].get<double>(), losses[1].get<double>(), 1e-9);
  EXPECT_EQ(hashOf("staged.npy"), hashOf("one.npy"));
  EXPECT_EQ(hashOf("staged/parameters.safetensors"),
            hashOf("one/parameters.safetensors"));
}

TEST_F(StagedState, TiedCopiesAreCompared) {
  Program program = stagedProgram(true);
  program.name = "broken";
  EXPECT_TRUE(says(run(program, {"--steps", "1", "--check-replicas"}, 1),
                   "'tied' differs between ranks"));
}

TEST_F(StagedState, ATensorIsOnWholePipelineRanks) {
  Program program = stagedProgram(true);
  program.variables[1].tensor.offsets[1] = -1;
  EXPECT_TRUE(says(run(program, {"--steps", "1"}, 1),
                   "'first' lies outside the arena of rank 1"));
  program = stagedProgram(true);
  program.loss.offsets[2] = -1;
  EXPECT_TRUE(says(run(program, {"--steps", "1"}, 1),
                   "'loss' lies outside the arena of rank 2"));
}

/// Counts the bytes of messages that are too large for a mere answer.
class CountingBeacon final : public Beacon {
public:
  explicit CountingBeacon(Beacon &inner) : inner(inner) {}
  void send(int rank, const void *data, std::size_t bytes) override {
    constexpr std::size_t kLargestAnswer = 100;
    shardBytes += bytes > kLargestAnswer ? std::int64_t(bytes) : 0;
    inner.send(rank, data, bytes);
  }
  int receive(void *data, std::size_t bytes) override {
    return inner.receive(data, bytes);
  }
  std::int64_t shardBytes = 0;

private:
  Beacon &inner;
};

/// Writes the parameters with a rank 4 that misbehaves.
class SharedFiles : public StagedState {
protected:
  enum class Fault { none, seesNoFile, losesBytes, dies };

  /// Returns the error, "lost" or "".
  std::string writeWith(Fault fault) {
    const Program program = stagedProgram(true);
    const Backend backend = threadBackend();
    Failure failure;
    auto worlds = makeThreadWorlds(program.ranks(), failure);
    auto beacons = makeThreadBeacons(program.ranks());
    std::atomic<bool> isDone{false};
    std::string outcome;
    auto runRank = [&](World &world) {
      auto device = makeCpuDevice(world.rank, {world.rank}, failure);
      auto compute = device->makeCompute();
      std::vector<std::byte> arena(program.arenaBytes[world.rank]);
      Rank::Parts parts{program,  backend,  world,        *device,
                        *compute, *compute, arena.data(), failure};
      Rank rank(parts);
      addPlaces(program, rank);
      Snapshot snapshot(program, rank, {}, Keeping::shared, world);
      snapshot.allocate();
      snapshot.take();
      SharedWriter writer(program, snapshot, world.rank,
                          /*areProcesses=*/false);
      CountingBeacon beacon(*beacons[world.rank]);
      Fault own = world.rank == 4 ? fault : Fault::none;
      SnapshotLink link(
          snapshot, beacon,
          [&](const std::string &order, const SharedWriter::Meanwhile &tell) {
            // An order ends with the path of the file.
            std::string answer = writer.obey(
                own == Fault::seesNoFile ? order + "-elsewhere" : order, tell);
            if (own == Fault::losesBytes)
              damageDraft();
            return answer;
          });
      if (world.rank == 0) {
        // A failure of the job shortens the wait for a silent rank.
        if (fault == Fault::dies)
          link.advance(SnapshotLink::Rescue::running);
        outcome = writeOnRankZero(program, writer, link);
        writers = writer.writers();
        isDone = true;
      }
      while (!isDone)
        if (own == Fault::dies || !link.poll())
          std::this_thread::sleep_for(std::chrono::milliseconds(1));
      sent[world.rank] = beacon.shardBytes;
    };
    std::vector<std::thread> threads;
    threads.reserve(worlds.size());
    for (auto &world : worlds)
      threads.emplace_back(runRank, std::ref(*world));
    for (std::thread &thread : threads)
      thread.join();
    return outcome;
  }

  std::string writeOnRankZero(const Program &program, SharedWriter &writer,
                              SnapshotLink &link) {
    const HostState host;
    std::vector<const Tensor *> tensors = modelVariables(program, host);
    SharedWriter::File file{
        path("file"),
        announceTensors(program, tensors, "", host).header(),
        {},
        host,
        /*step=*/0,
        /*isUrgent=*/false,
        /*syncs=*/false};
    for (const Tensor *tensor : tensors)
      file.entries.push_back({tensor, 0});
    std::optional<FileChecksum> checksum;
    std::string error =
        messageOf([&] { checksum = writer.write(file, link, [] {}); });
    if (!checksum)
      return error.empty() ? "lost" : error;
    EXPECT_EQ(checksum->hash, hashOf("file"));
    return "";
  }

  /// Zeroes the last element, which rank 4 has written.
  void damageDraft() const {
    for (const auto &entry : std::filesystem::directory_iterator(folder))
      if (entry.path().filename() != "file") {
        std::fstream draft(entry.path(), std::ios::in | std::ios::out);
        draft.seekp(-4, std::ios::end);
        draft.write("\0\0\0", 4);
      }
  }

  void expectOnlyTheOldFile() const {
    EXPECT_EQ(MappedFile(path("file")).text(), "old");
    EXPECT_EQ(std::distance(std::filesystem::directory_iterator(folder), {}),
              1);
  }

  int writers = 0;
  Bytes sent = Bytes(5);
};

TEST_F(SharedFiles, OnlyRanksWithoutTheFileSendTheirShards) {
  ASSERT_EQ(writeWith(Fault::none), "");
  EXPECT_EQ(writers, 5);
  EXPECT_EQ(Bytes(sent.begin() + 1, sent.end()), Bytes(4, 0));
  std::string expected = hashOf("file");

  ASSERT_EQ(writeWith(Fault::seesNoFile), "");
  EXPECT_EQ(writers, 4);
  EXPECT_EQ(hashOf("file"), expected);
  EXPECT_EQ(Bytes(sent.begin() + 1, sent.end() - 1), Bytes(3, 0));
  EXPECT_GE(sent[4], kShares[4]);
}

TEST_F(SharedFiles, LostBytesAreNoticed) {
  write("file", "old");
  testing::internal::CaptureStderr();
  EXPECT_EQ(writeWith(Fault::losesBytes), "lost");
  EXPECT_TRUE(says(testing::internal::GetCapturedStderr(), "has lost bytes"));
  expectOnlyTheOldFile();
}

TEST_F(SharedFiles, ADeadRankLeavesTheOldFile) {
  write("file", "old");
  EXPECT_EQ(writeWith(Fault::dies), "rank 4 holds a shard and does not answer");
  expectOnlyTheOldFile();
}

TEST(Pieces, LargeReplicatedStateIsShared) {
  Program program;
  program.grid = {{"data", 3}};
  auto keptOf = [&](std::int64_t elements) {
    program.variables = {{{"a", DType::f32, {elements}}},
                         {{"b", DType::i64, {5}}}};
    std::vector<Piece> held;
    for (int rank = 0; rank < 3; ++rank)
      held.insert(held.end(), {{0, 0, rank, rank, {0, elements}},
                               {1, 1, rank, rank, {0, 5}}});
    Bytes kept(3);
    for (const Piece &piece : dividePieces(program, held, Keeping::automatic))
      kept[piece.rank] += piece.range.size() * (piece.variable == 0 ? 4 : 8);
    return kept;
  };
  EXPECT_EQ(keptOf(1000), Bytes({4040, 0, 0}));
  EXPECT_EQ(keptOf(30'000'000), Bytes({40'000'016, 40'000'012, 40'000'012}));
}

} // namespace
