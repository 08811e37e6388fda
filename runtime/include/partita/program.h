//===- program.h - What an emitted program is made of -----------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// An emitted program consists of a `RankProgram`, whose `step()` is one
// training step of one rank, and of a `Program`: plain tables that tell the
// runtime which tensors there are, how they are split and where they lie in a
// rank's arena. `runProgram` does the rest: options, data, ranks, the training
// loop, metrics and files.
//
//   int main(int argc, char **argv) {
//     Program p;
//     p.name = "mlp";
//     p.grid = {{"data", 2}};
//     ...
//     p.make = [](Rank &rank) { return std::make_unique<Mlp>(rank); };
//     return runProgram(argc, argv, p);
//   }
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PROGRAM_H
#define PARTITA_PROGRAM_H

#include "partita/communicator.h"
#include "partita/device.h"
#include "partita/shares.h"
#include "partita/types.h"

#include <cstring>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

namespace partita {

/// Offsets from this one on lie in a rank's host arena, which holds what is
/// offloaded. Kernels and collectives work on staged copies of that.
inline constexpr std::int64_t kHostArena = std::int64_t(1) << 48;

/// One axis of the process grid. Ranks are numbered row-major: the last axis
/// varies fastest.
struct GridAxis {
  std::string name;
  int size = 1;
  /// Where pipeline ranks differ in size, an axis exists only at these indices
  /// of the first axis, and other ranks have index 0 on it. Empty: everywhere.
  std::vector<int> on = {};
};

/// How one dimension of a tensor is cut over the grid. Not cut: no axes. Cut
/// over one axis: part i covers [bounds[i], bounds[i+1]), where i is the rank's
/// index on that axis. Cut over several axes: i counts row-major over them, the
/// first axis being the slowest. Parts may be uneven and empty.
///
/// Parts that overlap, as where each has a halo of its neighbours' elements, or
/// that do not cover the dimension are given by `ranges` in place of `bounds`:
/// part i covers [ranges[2 * i], ranges[2 * i + 1]). Only what lives inside a
/// step may be cut so: see partita/redistribution.h.
struct Split {
  Split() = default;
  Split(int axis, std::vector<std::int64_t> bounds)
      : axes(axis < 0 ? std::vector<int>{} : std::vector<int>{axis}),
        bounds(std::move(bounds)) {}
  Split(std::vector<int> axes, std::vector<std::int64_t> bounds)
      : axes(std::move(axes)), bounds(std::move(bounds)) {}

  /// A split by `ranges`, a begin and an end for each part.
  static Split overlapping(std::vector<int> axes,
                           std::vector<std::int64_t> ranges) {
    Split split(std::move(axes), {});
    split.ranges = std::move(ranges);
    return split;
  }

  /// Where a part begins and ends; only for dimensions that are cut.
  std::pair<std::int64_t, std::int64_t> range(int part) const {
    auto i = static_cast<std::size_t>(part);
    if (ranges.empty())
      return {bounds[i], bounds[i + 1]};
    return {ranges[2 * i], ranges[2 * i + 1]};
  }

  std::vector<int> axes;
  /// One more than there are parts, or empty where `ranges` is given.
  std::vector<std::int64_t> bounds;
  /// Twice as many as there are parts, or empty.
  std::vector<std::int64_t> ranges;
};

/// A tensor in the arena: what it is as a whole, and where a rank's tile lies.
struct Tensor {
  /// The ONNX name, as people know it.
  std::string name = {};
  DType type = DType::f32;
  /// The sizes of the whole tensor, over all ranks.
  Dims dims = {};
  /// One entry per dimension; may be shorter, the rest is not cut.
  std::vector<Split> splits = {};
  /// Byte offset of the tile in the arena, one entry per rank class; the tile
  /// is dense and row-major. It is -1 in a class that has nothing of the
  /// tensor, as where that belongs to other stages.
  std::vector<std::int64_t> offsets = {};
  /// Set where the tile lies in one of Program::shardedBuckets, of which a rank
  /// has its own shard only. `offsets` are then those of the shard.
  int bucket = -1;
  /// The element of that bucket at which the tile begins, per rank class.
  std::vector<std::int64_t> bucketOffsets = {};
  /// Set for a prediction that takes no room in the arena: `predict()` copies
  /// the tile to this entry of Rank::hostBuffers. `offsets` then only tell
  /// which classes have a tile.
  int hostBuffer = -1;
};

/// A flat buffer that the ranks along some axes shard, as in partita/shares.h.
struct ShardedBucket {
  std::vector<int> axes = {};
  /// Elements of all shards together, per rank class.
  std::vector<std::int64_t> elements = {};
  /// One for each rank along the axes; empty for equal shards.
  std::vector<std::int64_t> weights = {};
  /// Shards begin at multiples of so many elements.
  std::int64_t multiple = Shares::kLine;
  /// This has that number per rank class, where it differs between them.
  std::vector<std::int64_t> multiples = {};
};

/// A model input or label. The first dimension counts samples.
struct Input {
  Tensor tensor;
  /// Labels are what the loss compares with; they are read from labels.npy, or
  /// from NAME.npy when there are several.
  bool isLabel = false;
  /// For integers: labels lie in [0, limit), other values index something of
  /// this size and lie in [-limit, limit); 0 means that any value goes.
  /// Floating-point labels with limit 2 are probabilities of two classes.
  std::int64_t limit = 0;
  /// Set for class numbers of which some may be ignored: they lie in
  /// [0, limit) or are this value. In labels, kernels see -1 in its place.
  std::optional<std::int64_t> ignoreIndex = std::nullopt;
  /// Only outputs beside the trained one read it: training needs no file.
  bool onlyPredicts = false;
};

/// What a variable is for.
enum class Role {
  parameter, ///< trained
  state,     ///< changed by the step without gradient, as running statistics
  optimizer, ///< moments and the like
  constant,  ///< never changed
  frozen,    ///< a parameter that is saved but not trained
  buffer,    ///< never changed, but saved; weights files may lack it
  metric     ///< written by each step for the log, and never saved
};

/// A tensor that lives from step to step.
struct Variable {
  Tensor tensor;
  Role role = Role::parameter;
  /// The start value of every element; without it the weights file is read.
  std::optional<double> fill = std::nullopt;
  /// The shape in weights files, where it is not that of `tensor`.
  std::optional<Dims> savedDims = std::nullopt;
  /// Weights files may instead hold the ONNX initializer of this name, which
  /// the exporter made of the variable. Empty: the exporter dropped it, and
  /// files may lack it.
  std::optional<std::string> onnxName = std::nullopt;
  /// Whether that initializer is the transpose.
  bool onnxTransposed = false;
  /// The further names of a tied tensor, under which files may hold it, too.
  std::vector<std::string> tiedNames = {};
  /// True if the code relies on the start value, so that no other is accepted.
  bool isFolded = false;
  /// What each step adds to a host variable that counts, which is one i64.
  std::int64_t perStep = 0;

  /// How the elements follow from the array in a weights file.
  enum class Encoding {
    plain,    ///< they are its elements, converted to the tensor's type
    nf4Codes, ///< two 4-bit codes per byte; see partita/nf4.h
    nf4Scales ///< the largest magnitude of each block of 64 elements
  };
  /// For an encoded variable, the state dict name of the weight that it is
  /// computed from, whose shape is `savedDims`. Files hold only that weight.
  std::string source = {};
  Encoding encoding = Encoding::plain;
  /// True if the blocks run through the transpose of that weight.
  bool encodesTranspose = false;
  /// For the 8-bit codes of a moment, the variable that has the scales of their
  /// blocks, and whether they have signs; see partita/quantized.h.
  std::string scales = {};
  bool hasSignedCodes = false;
  /// If set, the name of an input. Before each step the variable gets that
  /// input's samples of the whole batch, which no micro-batch has.
  std::string batchOf = {};
  /// If set, the name of the parameter of which this is the moving average.
  /// Evaluation and the saved model take it in place of that parameter.
  std::string averageOf = {};
};

/// A variable that servers own.
struct ServedVariable {
  std::string name;
  /// The axes of the grid whose ranks share it, and have servers together.
  std::vector<int> axes;
  /// Byte offsets in the arena, per rank class: one for each group that a
  /// server of the class serves; none for classes of the grid.
  std::vector<std::vector<std::int64_t>> offsets;
};

/// Numbers the user may change per run; emitted code sets the defaults.
struct HyperParameters {
  std::string optimizer = "sgd";
  double lr = 0.01;
};

/// How a step's batch is divided into micro-batches: some of equal size, then a
/// last one with the remaining samples. Inputs, evaluation and predictions have
/// the size of the former.
struct Accumulation {
  /// The samples over all ranks in an ordinary micro-batch and in the last.
  std::int64_t microBatch = 0, lastBatch = 0;
  /// The number of micro-batches before the last, per rank class.
  std::vector<std::int64_t> trips = {};
  /// How the samples of the last micro-batch are sharded, per input.
  std::vector<Split> lastSplits = {};
  /// The most kernels and collectives that the `step()` of a rank issues.
  std::int64_t launches = 0;
};

/// DiLoCo. Replicas keep shared parameters in host memory, and the runtime
/// mixes their differences from these beside the steps, one fragment at a time.
struct OuterStep {
  /// The outer optimizer is SGD with Nesterov momentum.
  float lr = 1, momentum = 0;
  /// An element of a difference travels in so many bits.
  int bits = 32;
  /// Each replica's samples in a step are the weight of its differences.
  std::vector<std::int64_t> samples = {};

  /// The elements [begin, end) of a whole parameter, in row-major order.
  struct Part {
    std::string parameter;
    std::int64_t begin = 0, end = 0;
  };
  std::vector<std::vector<Part>> fragments = {};

  /// `send` starts the exchange of a fragment, `await` waits for its end, and
  /// `apply` moves the replica's own parameters by the result.
  enum Kind { send, await, apply };
  struct Action {
    /// It follows this step of each period, from 1 to Gossip::every.
    int after = 1;
    Kind kind = send;
    int fragment = 0;
  };
  /// The first period leaves out the actions on what has not been sent yet.
  std::vector<Action> period = {};
};

/// Decentralized training. The ranks with the same coordinates on `axes` are a
/// replica, numbered row-major over them. Variables, gradients and the loss
/// differ between replicas; the loss of the global batch is the sum of theirs.
struct Gossip {
  /// Ascending.
  std::vector<int> axes = {};
  /// For each round of a period and each replica, the number of its group.
  std::vector<std::vector<int>> rounds = {};
  /// A parameter mixes in one of so many steps, its phase.
  int every = 1;
  /// If this is set, there are no rounds, and `step()` mixes nothing.
  std::optional<OuterStep> outer = std::nullopt;
};

/// A flat buffer of optimizer state of which a rank updates one shard.
struct OwnedShard {
  /// `shares` are those of partita/shares.h by which the buffer is updated.
  template <typename T>
  OwnedShard(const T *buffer, const Shares &shares)
      : buffer(buffer), bufferEnd(buffer + shares.counts.total()),
        begin(buffer + shares.begin),
        end(buffer + shares.begin + shares.count) {}

  const void *buffer, *bufferEnd, *begin, *end;
};

class Rank;
class RankProgram;
class StepRunner;

/// Everything the runtime knows about an emitted program.
struct Program {
  std::string name;
  /// "cpu" or "cuda".
  std::string target = "cpu";
  /// Has a worker for each combination of indices; see GridAxis::on.
  std::vector<GridAxis> grid;
  /// Ranks that own parameters and do nothing else, behind the workers. Those
  /// that differ along some axes only are a group; groups over the same axes
  /// are numbered row-major over the other axes. Server s serves group s mod
  /// groups; where servers are fewer than groups, group g is served by server
  /// g mod servers.
  int servers = 0;
  /// Samples per step, over all ranks.
  std::int64_t globalBatch = 0;
  /// The rank class of every rank: ranks with equal local shapes share one.
  std::vector<int> classOfRank;
  /// Bytes of the arena, per rank class.
  std::vector<std::int64_t> arenaBytes;
  /// The leading part of the arena that keeps its content between steps, per
  /// rank class; informative.
  std::vector<std::int64_t> persistentBytes;
  /// Identifies the model; informative.
  std::string modelHash;
  /// Identifies what the ranks do in which order; informative.
  std::string scheduleHash;
  /// "exact", "exact up to reduction order", "exact up to rounding of the
  /// state" or "changes the algorithm".
  std::string semantics;
  HyperParameters hyper;

  std::vector<Input> inputs;
  std::vector<Variable> variables;
  std::vector<ServedVariable> served;
  /// Gradients, named as their parameters; kept until the next step.
  std::vector<Tensor> gradients;

  /// One f32, the mean loss over the global batch, equal on all ranks after
  /// `step()`.
  Tensor loss;
  /// Where gradients are those of a scaled loss, each one f32: the scale of the
  /// next step, and what undoes the scale of the last step's gradients, which
  /// is 0 where they were not finite and the step was skipped. On servers it
  /// only tells that.
  std::optional<Tensor> lossScale, unscale;
  /// The losses of `eval()`: f32 [batch, positions...], one per sample and
  /// position. Absent: the program cannot evaluate.
  std::optional<Tensor> evalLoss;
  /// 1.0 where the prediction was right, shaped as evalLoss. Absent: the task
  /// has no accuracy.
  std::optional<Tensor> evalCorrect;
  /// The results of `predict()`; the first dimension counts samples.
  std::vector<Tensor> predictions;

  /// Whether communication of a step may still be going on while the next step
  /// computes, which then waits for it itself. The loss is complete when the
  /// compute stream is. Not set: the runtime waits for both streams.
  bool overlapsSteps = false;

  /// Makes the program of one rank; called once on each rank's own thread.
  std::function<std::unique_ptr<RankProgram>(Rank &)> make;

  /// For a causal language model, the input whose next tokens are the labels;
  /// empty where labels are read from a file.
  std::string tokenInput;
  /// Shaped as evalLoss: the sum of the losses is divided by the sum of these.
  /// Absent: by the number of positions whose label is not ignored.
  std::optional<Tensor> evalWeights;

  /// Absent: `step()` takes the whole batch at once.
  std::optional<Accumulation> accumulation;

  /// The weight of each class in the loss; empty where all count alike. A label
  /// counts for its weight in Rank::labelWeight.
  std::vector<float> classWeights;
  /// Shaped as evalLoss, for top-k accuracy: the place of the label among the
  /// classes by score, from 1; 0 where it is ignored.
  std::optional<Tensor> evalLabelRank;
  /// Shaped as evalLoss, for perplexity: the cross-entropy without smoothing
  /// and class weights; 0 where the label is ignored. May be evalLoss itself.
  std::optional<Tensor> evalCrossEntropy;

  /// Nothing reads this, but the sources of version 0.5.0 set it.
  bool isResumable = false;

  /// One f32 on workers, where the step computes it: the global norm of the
  /// last step's gradients, unscaled and before clipping.
  std::optional<Tensor> gradientNorm;

  std::vector<ShardedBucket> shardedBuckets;

  /// Absent: all ranks train one model.
  std::optional<Gossip> gossip;

  /// For each rank, its device in the machine that was planned for; empty: rank
  /// i has device i. Processes are started in the ascending order of their
  /// devices, and take their ranks from this list.
  std::vector<int> devices;

  /// Tensors of the model's state dict that no step reads. They have no place
  /// in the arena, and pass from the files that are read to those written.
  std::vector<Variable> hostVariables;
  /// The names of buffers that the model's exporter has folded into constants.
  std::vector<std::string> lostBuffers;
  /// The compiler's options that change what is trained, by flag, without those
  /// that have their default. Empty if the program does not tell them.
  std::vector<std::pair<std::string, std::string>> settings;

  /// The preprocessing that the model was pretrained with, as image options of
  /// the command line, such as "--resize 256 --normalize imagenet". They are
  /// the defaults for image files.
  std::string imageOptions;

  /// Whether updates follow Rank::openUnscale, so that a step with loss scaling
  /// can be issued before the last one is done.
  bool followsSkippedSteps = false;
  /// For each stage of a pipeline, its pipeline rank: the index on the grid's
  /// first axis of the ranks that run it. Empty without stages.
  std::vector<int> placement;
  /// With stages, the arithmetic of a step per rank class, in any unit.
  std::vector<double> work;
  /// Bytes of the host arena, per rank class; empty without offloading.
  std::vector<std::int64_t> hostArenaBytes;
  /// Further results of `eval()`, whose rows are summed over the samples: the
  /// model's own metrics, and the counts of a segmentation by class.
  std::vector<Tensor> evalSums;
  /// Each text completes the sentence "the model assumes ..." in an error.
  std::vector<std::string> assumptions;
  /// The updates read these columns of --schedule-table, such as "lr.1".
  std::vector<std::string> scheduleColumns;
  /// A step replaces the gradients of these parameters by the directions of
  /// their updates, as those of Muon.
  std::vector<std::string> directed;

  /// Samples that the inputs hold, over all ranks.
  std::int64_t inputBatch() const {
    return accumulation ? accumulation->microBatch : globalBatch;
  }
  int workers() const;
  int ranks() const { return workers() + servers; }
  /// "rank 3", of a server "rank 5 (server 1)".
  std::string nameOf(int rank) const;
};

/// One of the processes or threads that train together: its place in the grid,
/// its device, and what the emitted code needs in a step.
class Rank {
public:
  /// What a rank is made of; the runtime's launcher fills it in.
  struct Parts;

  explicit Rank(Parts &parts);

  /// The number of this rank, from 0.
  const int index;
  /// Selects the local shapes.
  const int rankClass;
  Device &device;
  Stream &compute;
  Stream &comm;
  /// The start of this rank's arena.
  std::byte *const arena;

  /// The learning rate of this step.
  float lr = 0;
  /// The labels of this step's global batch, divided by those that are not
  /// ignored; 1 where all are.
  float labelWeight = 1;
  /// The number of the selected micro-batch within this step, from 0.
  std::int64_t microStep = 0;
  /// Row i of the inputs is sample firstSample + i of this step's global batch.
  std::int64_t firstSample = 0;
  /// 1 in the first training step; counts on over epochs.
  std::int64_t stepIndex = 0;
  /// The same without steps that were skipped, as those do not move Adam's
  /// moments either; see Program::unscale.
  std::int64_t updateIndex = 0;
  /// The seed of all random numbers, equal on all ranks.
  std::uint64_t seed = 0;

  /// Who is told what this rank does; null for nobody.
  Observer *const observer;
  /// Device memory in which updates note bad gradients, or null; see
  /// partita/guard.h.
  unsigned long long *badGradientNote = nullptr;
  /// The same for broken assumptions; see partita/assumptions.h.
  unsigned long long *violationNote = nullptr;
  /// Where the host does not know yet whether the last step was skipped, a copy
  /// of that step's Program::unscale in device memory; else null. `updateIndex`
  /// counts that step.
  const float *openUnscale = nullptr;
  /// The large results of `predict()`, by Tensor::hostBuffer. The runtime takes
  /// them out after each batch, so they hold no memory during training.
  std::map<int, std::vector<std::byte>> hostBuffers;
  /// This step's row of --schedule-table has these values.
  std::map<std::string, double> scheduleRow;

  /// Returns this step's value of a column, if the table has that column.
  double scheduled(const char *column, double otherwise) const {
    auto found = scheduleRow.find(column);
    return found == scheduleRow.end() ? otherwise : found->second;
  }

  /// Selects a micro-batch of this step and copies its samples into the input
  /// buffers, in the order of the compute stream. A `step()` with several
  /// micro-batches loads each of them once, in ascending order.
  void loadBatch(std::int64_t batch);
  /// Sets `microStep` and `firstSample` for the kernels that are issued next.
  void selectBatch(std::int64_t batch);

  /// The memory at a byte offset, in the arena or in the host arena.
  std::byte *addressOf(std::int64_t offset) const {
    return offset < kHostArena ? arena + offset
                               : hostArena + (offset - kHostArena);
  }
  /// The inverse of `addressOf`.
  std::int64_t offsetOf(const void *address) const;
  /// These copy from and to an offset of either arena, as Device::copyOut and
  /// Device::copyIn do: the caller has synchronised the streams.
  void read(void *to, std::int64_t offset, std::size_t bytes) const {
    if (offset < kHostArena)
      device.copyOut(to, addressOf(offset), bytes);
    else if (bytes > 0)
      std::memcpy(to, addressOf(offset), bytes);
  }
  void write(std::int64_t offset, const void *from, std::size_t bytes) const {
    if (offset < kHostArena)
      device.copyIn(addressOf(offset), from, bytes);
    else if (bytes > 0)
      std::memcpy(addressOf(offset), from, bytes);
  }

  /// The streams that copy from and to the host arena; on CPUs both are
  /// `compute`. Each function of a program makes them wait for `compute` before
  /// it uses them, and makes `compute` wait for them before it ends.
  Stream &uploads();
  Stream &downloads();
  /// These issue a copy on `uploads()` and on `downloads()`.
  void copyToDevice(void *onDevice, const void *host, std::size_t bytes);
  void copyToHost(void *host, const void *onDevice, std::size_t bytes);

  /// The process grid.
  const std::vector<GridAxis> &grid() const;
  /// This rank's index on a grid axis.
  int coordinate(int axis) const;

  /// The group of ranks that differ from this one on the given axes only, in
  /// rank order. All ranks must ask for the same groups in the same order, in
  /// the constructor of their program. The group lives as long as the rank.
  /// A server is in a group of its own.
  Communicator &communicator(std::initializer_list<const char *> axes);

  /// The same ranks and, behind them, their servers. Of a server that serves
  /// several such groups `place` selects one.
  Communicator &withServers(std::initializer_list<const char *> axes,
                            int place = 0);

  /// The ranks with which this one averages the parameters of a phase in the
  /// step `stepIndex`: those at its place in the replicas of its group. It is
  /// alone in the steps of other phases.
  Communicator &peers(int phase) const;

private:
  friend class BucketMembers;
  friend class Pipe;
  friend class StepRunner;

  /// Makes the groups of all rounds of Program::gossip.
  void connectPeers();
  Communicator &alone();
  /// Makes a group; `members` is this rank alone where it is in none.
  Communicator &make(const std::vector<int> &members);

  Parts &parts;
  StepRunner *runner = nullptr;
  std::byte *const hostArena;
};

/// The base of an emitted program: one object per rank. The constructor makes
/// kernels and communicators; the three functions issue one batch of work. When
/// they return the work may still be running: the runtime synchronises. What
/// they leave in the arena for each other (variables, gradients) is read after
/// both streams are done.
class RankProgram {
public:
  explicit RankProgram(Rank &rank)
      : rank(rank), device(rank.device), compute(rank.compute),
        comm(rank.comm) {}
  virtual ~RankProgram();

  /// Issues one training step. A batch that is not divided already lies in the
  /// input buffers; otherwise the step calls Rank::loadBatch.
  virtual void step() = 0;
  /// Fills the buffers `evalLoss` and `evalCorrect` without changing variables.
  virtual void eval() {}
  /// Fills the buffers `predictions`; labels are not looked at.
  virtual void predict() {}
  /// Brings gradients and optimizer state that only their owners have (see
  /// partita/shares.h) to all ranks, which is needed where somebody looks at
  /// them between steps.
  virtual void gather() {}
  /// Outside these shards, the rank's copy of their buffers is out of date.
  virtual std::vector<OwnedShard> ownedShards() { return {}; }
  /// Makes the 16-bit copies of the parameters, which steps then keep up to
  /// date. All ranks call this after the host has written parameters.
  virtual void refresh() {}

protected:
  /// The memory at a byte offset of either arena.
  template <typename T> T *at(std::int64_t offset) const {
    return reinterpret_cast<T *>(rank.addressOf(offset));
  }

  /// Returns the copy that the device has of a host buffer at `offset`.
  template <typename T> T *staged(T * /*home*/, std::int64_t offset) const {
    return at<T>(offset);
  }

  /// Runs `collective` between two steps, with a host buffer staged at
  /// `offset`.
  template <typename Collective>
  void throughDevice(void *home, std::size_t bytes, std::int64_t offset,
                     const Collective &collective) {
    device.copyIn(at<std::byte>(offset), home, bytes);
    collective();
    comm.sync();
    device.copyOut(home, at<std::byte>(offset), bytes);
  }

  std::vector<Event> makeEvents(std::size_t count) const {
    std::vector<Event> events;
    while (events.size() < count)
      events.emplace_back(device);
    return events;
  }

  /// Says that the work issued from now on is for this layer, for traces and
  /// messages; two string literals. `section` is "forward", "loss", "backward"
  /// or "update".
  void layer(const char *name, const char *section = "forward") {
    if (rank.observer)
      rank.observer->layer(name, section);
  }

  Rank &rank;
  Device &device;
  Stream &compute;
  Stream &comm;
};

/// Runs an emitted program as its command line says; see --help. Returns the
/// exit code: 0 done, 1 failed, 2 wrong usage, 128 + n stopped by signal n.
int runProgram(int argc, char **argv, const Program &program);

} // namespace partita

#endif // PARTITA_PROGRAM_H
