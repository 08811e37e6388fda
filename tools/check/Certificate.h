//===- Certificate.h - What a compiled program will do ---------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A certificate as read from its JSON text; docs/internals/certificate.md
// describes every field. Ranks are numbered row-major over the grid, then come
// the servers. Times are never in it: only what is done, in which order, on
// which bytes.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_CHECK_CERTIFICATE_H
#define PARTITA_TOOLS_CHECK_CERTIFICATE_H

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

namespace partita::check {

/// A set of grid axes: bit i is axis i.
using AxisSet = std::uint32_t;

constexpr int kMaxAxes = 31;
constexpr std::int64_t kMaxRanks = std::int64_t(1) << 20;
/// The limit of slots, and of the micro-batches of a pipeline.
constexpr std::int64_t kMaxSlots = 4096;
/// The queues of work: 0 computes and 1 communicates. A class with a host arena
/// has two more, which copy from it and to it.
constexpr int kStreams = 4, kUpload = 2, kDownload = 3;
constexpr const char *kStreamNames[kStreams] = {"compute", "comm", "upload",
                                                "download"};

/// The offset at which the host arena begins.
constexpr std::int64_t kHostArena = std::int64_t(1) << 48;

/// Ranks first, first + step, ..., last.
struct RankRange {
  std::int64_t first = 0, last = 0, step = 1;
};
using RankSet = std::vector<RankRange>;

template <typename Visit> void forEachRank(const RankSet &ranks, Visit visit) {
  for (const RankRange &range : ranks)
    for (std::int64_t r = range.first; r <= range.last; r += range.step)
      visit(r);
}

/// "0-3, 8": for messages.
std::string describe(const RankSet &ranks);
std::int64_t countOf(const RankSet &ranks);
/// "stage 1", "stages 0, 3"
std::string describeStages(const std::vector<int> &stages);

/// Bytes [begin, end) of an arena, or of a sharded bucket (see `Shard`).
struct Bytes {
  std::int64_t begin = 0, end = 0;

  std::int64_t size() const { return end - begin; }
  Bytes movedBy(std::int64_t shift) const {
    return {begin + shift, end + shift};
  }
  bool overlaps(const Bytes &other) const {
    return begin < other.end && other.begin < end;
  }
  bool contains(const Bytes &other) const {
    return begin <= other.begin && other.end <= end;
  }
  bool operator==(const Bytes &other) const {
    return begin == other.begin && end == other.end;
  }
};

struct Axis {
  std::string name;
  std::int64_t size = 1;
};

/// The consecutive ranks that run some stages of a pipeline. A program without
/// stages has one pipeline rank, which has all axes.
struct PipeRank {
  std::int64_t first = 0;
  /// The axes along which its ranks differ. They are numbered row-major.
  AxisSet axes = ~AxisSet(0);
  /// In increasing order; empty without stages.
  std::vector<int> stages;
};

/// The cut of one dimension of a parameter: one range per part, the parts
/// numbered row-major over `axes`. Without axes every rank has all of it.
struct DimCut {
  std::vector<int> axes;
  std::vector<Bytes> ranges;
};

/// A trained weight, or a result of a function.
struct Parameter {
  /// Which of the two it is, for messages.
  std::string noun = "parameter";
  std::string name;
  std::string type;
  std::vector<std::int64_t> shape;
  /// Axes over which its gradient is a partial sum.
  AxisSet partial = 0;
  std::vector<DimCut> cut;
  /// The pipeline ranks that have it, in increasing order.
  std::vector<int> holders = {0};

  AxisSet cutAxes() const;
  bool isHeldBy(int pipeRank) const;
  bool isShared() const { return holders.size() > 1; }
};

/// `times` members of a communicator, one after the other, that have
/// `elements` elements each.
struct PartRun {
  std::int64_t elements = 0, times = 1;

  bool operator==(const PartRun &other) const {
    return elements == other.elements && times == other.times;
  }
};
using Parts = std::vector<PartRun>;

std::string describe(const Parts &parts);
/// Whether `parts` give all `elements` to so many `members`.
bool divides(const Parts &parts, std::int64_t elements, std::int64_t members);

/// Messages of `elements` elements to (or from) the ranks that are `delta`,
/// `delta + stride`, ... (`count` of them) away, by global number.
struct MessageRun {
  std::int64_t delta = 0, stride = 1, count = 1, elements = 0;
};

/// What ranks send and receive in one move; or how they divide a buffer.
struct TableEntry {
  RankSet ranks;
  /// Elements of the result that a rank has already.
  std::int64_t own = 0;
  std::vector<MessageRun> sends, receives;
  Parts parts;
};
struct Table {
  /// Whether it lists parts; else messages.
  bool isParts = false;
  std::vector<TableEntry> entries;
};

enum class Purpose {
  input,
  variable,
  gradient,
  bucket,
  result,
  temporary,
  accumulator,
  gathered,
  unreduced,
  downcast,
  mailbox
};
enum class Reduction { none, sum, max, min, prod };
const char *nameOf(Reduction reduction);

/// The purpose of a collective or of a message.
enum class Payload { values, result, gradients, parameters, norm, factor };
constexpr const char *kPayloadNames[] = {"values",     "result", "gradients",
                                         "parameters", "norm",   "factor"};

struct Buffer {
  std::string name;
  Purpose purpose = Purpose::temporary;
  std::string type;
  std::int64_t count = 0;
  Bytes bytes;
  /// The distance between its copies in two neighbouring slots.
  std::int64_t stride = 0;
  /// If positive, it is a ring in which micro-batch b has slot b mod depth.
  std::int64_t depth = 0;
  /// Of a constant: the combination that it does not change.
  Reduction neutral = Reduction::none;
  /// Of a constant scalar: its number, where that is stated; else 0.
  double number = 0;
  /// The shard that it is, or that it lies in; else -1. The `bytes` of a shard
  /// are those of its whole bucket, its `count` is what the rank allocates.
  int shard = -1;
  /// True for a gradient that a function takes or returns.
  bool isCallersGradient = false;

  std::int64_t elements() const;
  /// Returns its bytes for a micro-batch that was given `slot`.
  Bytes bytesFor(std::int64_t batch, std::int64_t slot) const {
    return stride == 0
               ? bytes
               : bytes.movedBy(stride * (depth > 0 ? batch % depth : slot));
  }
  /// Returns the bytes from the first slot of a ring to its last.
  Bytes extent() const {
    return {bytes.begin, bytes.end + (depth > 0 ? depth - 1 : 0) * stride};
  }
  /// Whether what it holds belongs to a single micro-batch.
  bool isOfOneMicroBatch() const {
    return purpose == Purpose::temporary || purpose == Purpose::input ||
           purpose == Purpose::unreduced || purpose == Purpose::mailbox;
  }
};

/// A buffer that is sent to, or received from, another pipeline rank.
struct Mailbox {
  int buffer = 0;
  /// The rank at the other end, for each rank of the class.
  std::vector<std::int64_t> peers;
  Payload carries = Payload::values;
};

struct Channel {
  std::vector<Mailbox> mailboxes;
  /// The stage that uses it, for error messages; -1 for the update.
  int stage = -1;
};

/// One end of what a channel carries for a micro-batch.
struct Message {
  bool isSend = false;
  std::int64_t channel = 0, batch = 0;
};

/// No arena reaches so far.
constexpr std::int64_t kShardSpace = std::int64_t(1) << 52;

/// What lies in a sharded bucket.
struct ShardedTensor {
  enum class Role { value, gradient, state, copy };
  Role role = Role::value;
  /// Of the parameter, and its number: -1 for a frozen one.
  std::string name;
  int parameter = -1;
  Bytes bytes;
  /// Axes along which ranks have different parts of the parameter.
  AxisSet cut = 0;
};

/// A flat bucket of which each rank allocates its own part only. The proofs see
/// it whole, at made-up bytes from `kShardSpace` on, with only that part right:
/// the same as a bucket after a reduce-scatter. `checkShards` justifies this.
struct Shard {
  std::string name;
  std::string type;
  /// Where the rank's part lies in the arena; the made-up bytes.
  Bytes place, whole;
  AxisSet axes = 0;
  Parts parts;
  /// So many elements of `parts` have one element of this shard as their scale.
  std::int64_t block = 1;
  /// Those with elements, in the order of their bytes.
  std::vector<ShardedTensor> tensors;
};

enum class ActionKind { launch, call, record, wait, transfer, await, copy };

/// How far a bucket of parameters has come in a step of gossip: it is copied,
/// summed among peers, divided by their number on its way back, and updated.
enum class MixStage { none, copied, summed, scaled, updated };

/// A write that is added to an accumulator. Each micro-batch adds `count`
/// terms, and only term 0 of micro-batch 0 overwrites.
struct Addition {
  /// Its place among the writes of the launch.
  std::size_t write = 0;
  std::int64_t term = 0, count = 1;
};

/// One entry of a stream's queue.
struct Action {
  ActionKind kind = ActionKind::launch;
  int stream = 0;
  /// Its place among the stated actions, or -1 for a load of the inputs.
  int number = -1;
  /// The run of the unrolled phase that issues it.
  int run = 0;
  /// Launch: the kernel. Call: all_reduce, halo_exchange, ...
  std::string name;
  std::string layer;
  // Launches. An unrolled transfer has the mailboxes of its message here.
  std::vector<int> reads, writes;
  /// In ascending order of their writes.
  std::vector<Addition> additions;
  /// Axes over which each of `writes` is partial; empty: none is.
  std::vector<AxisSet> partial;
  Reduction partialBy = Reduction::none;
  /// Of a routed matmul whose experts are sharded, an index into
  /// Certificate::expertShards; else -1.
  int expertShards = -1;
  /// Its result is right only in the rows of this rank's experts.
  bool keepsOwnRows = false;
  /// A fused kernel whose sum of results is the result of the sums.
  bool isLinear = false;
  /// Only whether the result is finite is of interest.
  bool isAskedFinite = false;
  /// What a sum of squares is divided by.
  std::int64_t copies = 1;
  /// Of a launch that fills its outputs with one number: the combination that
  /// this does not change.
  Reduction neutral = Reduction::none;
  /// Of pack and unpack: the call of their move, or -1. They share its `table`.
  int ofCall = -1;
  /// If an unpack writes only a strip, the elements of the shard with its halo.
  std::int64_t stripOf = 0;
  /// Terms of a mean that this launch weighs by `scale`; 0: none. `over`: the
  /// axes that divide the terms among ranks.
  std::int64_t terms = 0;
  double scale = 0;
  AxisSet over = 0;
  // Calls. `axes` and `parts` may be of launches too.
  int index = -1;
  /// The label is for messages only.
  std::string label;
  /// What tells a collective from others of the same kind and size.
  Payload payload = Payload::values;
  std::string subject;
  AxisSet axes = 0;
  /// Servers of the communicator; the place of the group among those that this
  /// server serves.
  std::int64_t servers = 0, group = 0;
  std::string algorithm;
  Reduction reduction = Reduction::none;
  std::string type;
  std::int64_t count = 0;
  int buffer = -1;
  int table = -1;
  Parts parts;
  /// The shard that a call works on, gathers or reduces for; the one that a
  /// launch copies or adds between it and a whole bucket. Else -1.
  int shard = -1;
  // Gossip: the stage to which it takes a bucket. Of a sum and a scaling: the
  // steps in which it has peers. Of a sum: the parameters that it is for.
  MixStage mixStage = MixStage::none;
  std::int64_t mixPhase = 0;
  Bytes mixedParameters;
  /// The buffer of a copy. It is no operand, since its value does not change.
  int copied = -1;
  /// Where the device has that buffer, or each of `operands()`; -1 for those
  /// that live there. It is empty if all do.
  std::vector<std::int64_t> staged;

  // Records and waits.
  std::int64_t event = -1;
  bool isPrevious = false;
  /// Of a transfer, those for which the class has mailboxes. Unrolling leaves
  /// each in a transfer of its own.
  std::vector<Message> messages;
  /// The channel of an await; -1 stands for all.
  std::int64_t channel = -1;

  bool isLoad() const { return kind == ActionKind::launch && number < 0; }
  /// Whether it is a kernel that moves values and does not compute.
  bool isMover() const;
  /// Whether it is a kernel that adds or subtracts its operands.
  bool isSum() const;
  /// Whether it adds to `writes[write]`.
  bool addsTo(std::size_t write) const;
  /// Returns the buffers that it reads or writes.
  std::vector<int> operands() const;
};

/// Samples of one input that a rank has; `axes` divide them among ranks.
struct InputShare {
  std::string name;
  std::int64_t samples = 0;
  AxisSet axes = 0;
};

/// Adds its operand to an accumulator, or overwrites that in micro-batch 0.
constexpr const char *kAccumulateKernel = "nn.accumulate";
/// Reads gradients and a sum, and writes the sum with their squares added.
constexpr const char *kSquaresKernel = "sum_of_squares";
/// Writes what it reads, divided by the size of the rank's group of peers.
constexpr const char *kScaleMixedKernel = "scale_mixed";
/// Rounds a bucket of parameters to their 16-bit copies.
constexpr const char *kDowncastKernel = "downcast";
/// These copy the part of a bucket that a rank updates to a dense tensor, and a
/// direction over that part of a gradient.
constexpr const char *kLoadShardKernel = "load_shard";
constexpr const char *kStoreDirectionKernel = "store_direction";
/// Runs whenever the host has written parameters, and makes their copies.
constexpr const char *kRefreshPhase = "refresh";

/// A transfer in a schedule is read as a nameless fragment of one action.
enum class FragmentKind {
  prologue,
  forward,
  backward,
  weights,
  update,
  transfer
};

/// The actions [begin, end) of a phase, which its schedule runs as a whole.
struct Fragment {
  std::string name;
  FragmentKind kind = FragmentKind::forward;
  int begin = 0, end = 0;
  /// The samples that a forward fragment loads.
  std::vector<InputShare> inputs;
  /// In a pipeline, the stage of a fragment that takes a micro-batch; else -1.
  int stage = -1;
  /// False if the rank has an earlier stage.
  bool isOfFirstStage = true;
  /// Whether it is for the last micro-batch.
  bool isLast = false;

  bool loadsInputs() const {
    return kind == FragmentKind::forward && isOfFirstStage;
  }
  bool takesMicroBatch() const {
    return kind == FragmentKind::forward || kind == FragmentKind::backward ||
           kind == FragmentKind::weights;
  }
};

/// The `batch` of a transfer is added to those of its messages.
struct FragmentCall {
  int fragment = 0;
  std::int64_t batch = 0, slot = 0;
};

/// Calls of fragments that are made `trips` times, each time on the next
/// micro-batches. A call outside a loop is a group of its own with one trip.
struct CallGroup {
  std::vector<FragmentCall> calls;
  std::int64_t trips = 1;
  bool isLoop = false;
  /// In a pipeline, what each trip adds to the micro-batches.
  std::int64_t stride = 0;
};

/// One run of a fragment in an unrolled phase.
struct Run {
  /// "backward of micro-batch 3", or empty in a phase without a schedule.
  std::string name;
  /// Its micro-batch, counted among the unrolled ones; -1 in the prologue.
  int microBatch = -1;
  /// The number of runs that it stands for.
  std::int64_t times = 1;
  bool isInLoop = false;
  bool isForward = false;
};

/// The reader gives a phase its actions as they are stated, with `fragments`
/// and a `schedule`. `unrollPhases` replaces them by the actions as they are
/// issued, with `runs`, and most proofs work on that flat list. Of a pipeline
/// it has three micro-batches only; `forEachIssued` walks all of them.
struct Phase {
  std::string name;
  std::vector<Buffer> buffers;
  std::vector<Action> actions;
  /// The actions that are calls, in order.
  std::vector<int> calls;
  /// The number of calls in the text, for the summary.
  std::size_t statedCalls = 0;
  std::vector<Fragment> fragments;
  std::vector<CallGroup> schedule;
  std::vector<Run> runs;
  /// The samples of all forward runs together; a name may occur several times.
  std::vector<InputShare> inputs;
  std::int64_t microBatches = 1;
  /// Whether it is the step of a pipeline.
  bool isPipelined = false;
  std::map<std::int64_t, Channel> channels;
  /// After unrolling, the stated actions followed by the load of the inputs,
  /// and the calls that issue them.
  std::vector<Action> stated;
  std::vector<FragmentCall> issued;

  bool isStep() const { return name == "step"; }
  const Run &runOf(int action) const { return runs[actions[action].run]; }
  const std::vector<Mailbox> &mailboxesOf(const Message &message) const {
    return channels.at(message.channel).mailboxes;
  }
  /// "backward of stage 1, micro-batch 3", or empty if the fragment has no
  /// name.
  std::string describe(const FragmentCall &call) const;
  /// "send of stage 1, micro-batch 3 on channel 2"
  std::string describe(const Message &message, std::int64_t shift) const;

  /// Calls visit(action, call) for the stated actions that `call` issues.
  template <typename Visit>
  void forEachIssued(const FragmentCall &call, Visit &&visit) const {
    const Fragment &fragment = fragments[call.fragment];
    if (fragment.loadsInputs())
      visit(stated.back(), call);
    for (int i = fragment.begin; i < fragment.end; ++i)
      visit(stated[i], call);
  }
  template <typename Visit> void forEachIssued(Visit &&visit) const {
    for (const FragmentCall &call : issued)
      forEachIssued(call, visit);
  }
};

/// Sets the members of actions that follow from their neighbours.
void linkActions(Phase &phase);

/// What a class does with one parameter in a step.
struct ParameterUse {
  int parameter = 0;
  /// Of a server: the place of the group among those that it serves.
  std::int64_t group = 0;
  Bytes value, gradient;
  std::vector<Bytes> states;
  /// The first states may have one byte per element. These are their scales: an
  /// f32 for each kScaleBlock elements.
  std::vector<Bytes> scales;
  static constexpr std::int64_t kScaleBlock = 256, kScaleBytes = 4;
  /// The 16-bit copy that layers read; it has no bytes if there is none.
  std::string copyName;
  Bytes copy;
  /// Calls of the step that carry the gradient, then those that fetch the
  /// value.
  std::vector<int> calls, fetches;
  /// The action that updates the value, or -1: a server does it.
  int update = -1;
};

/// Ranks that run one static program.
struct RankClass {
  std::string name;
  RankSet ranks;
  bool isServers = false;
  /// Its pipeline rank, and the stages of that.
  int pipeRank = 0;
  std::vector<int> stages;
  std::int64_t arena = 0, persistent = 0, host = 0, hostPersistent = 0;
  /// The bytes of a function's block, which follows the persistent part.
  std::int64_t saved = 0;
  std::vector<Shard> shards;
  std::vector<ParameterUse> parameters;
  std::vector<Phase> phases;

  int streams() const { return host > 0 ? kStreams : kUpload; }
  /// Returns the end of the arena in which `bytes` begin, and that of its
  /// persistent part.
  std::int64_t arenaEnd(const Bytes &bytes) const {
    return host > 0 && bytes.begin >= kHostArena ? kHostArena + host : arena;
  }
  std::int64_t persistentEnd(const Bytes &bytes) const {
    return host > 0 && bytes.begin >= kHostArena ? kHostArena + hostPersistent
                                                 : persistent;
  }
  /// Returns the bytes that a rank allocates for a buffer in a call.
  Bytes homeOf(const Buffer &buffer, const FragmentCall &call = {}) const {
    return buffer.shard >= 0 && buffer.purpose == Purpose::bucket
               ? shards[buffer.shard].place
               : buffer.bytesFor(call.batch, call.slot);
  }

  const Phase *findPhase(const std::string &name) const;
  /// "bytes 0 to 64", "bytes 0 to 64 of 'm of bucket 0'"
  std::string describe(const Bytes &bytes) const;
};

/// The mix of DiLoCo, which the hosts do between and beside the steps.
struct OuterStep {
  /// The samples of each replica in a step, which weigh its differences.
  std::vector<std::int64_t> samples;
  struct Part {
    int parameter = 0;
    /// These count elements.
    Bytes range;
  };
  std::vector<std::vector<Part>> fragments;
  enum Kind { send, await, apply };
  static constexpr const char *kKindNames[] = {"send", "await", "apply"};
  struct Action {
    /// It follows this step of each period, from 1.
    std::int64_t after = 1;
    Kind kind = send;
    int fragment = 0;
  };
  std::vector<Action> period;
};

/// Replicas that train apart and average their parameters in changing groups.
struct Gossip {
  /// A replica is a coordinate along them. None: there is no gossip.
  AxisSet axes = 0;
  /// Per round the group of each replica.
  std::vector<std::vector<std::int64_t>> rounds;
  /// A round takes so many steps, one for each mix phase.
  std::int64_t every = 1;
  std::optional<OuterStep> outer;

  bool mixesInStep() const { return axes != 0 && !outer; }
};

/// How many experts the ranks along some axes hold, in their order.
struct ExpertShards {
  std::vector<int> axes;
  std::vector<std::int64_t> sizes;

  bool operator==(const ExpertShards &other) const {
    return axes == other.axes && sizes == other.sizes;
  }
};

struct Certificate {
  std::string program;
  /// Samples of a step, and of one run of evaluation or prediction.
  std::int64_t batch = 0, evalBatch = 0;
  /// Whether gradients are clipped, or their squares are summed for loss
  /// scaling.
  bool needsNorm = false;
  std::vector<Axis> grid;
  /// With stages, the first axis of the grid counts them.
  std::vector<PipeRank> pipeRanks = {PipeRank()};
  int stages = 1;
  std::int64_t workers = 1;
  std::int64_t servers = 0;
  Gossip gossip;
  std::vector<Parameter> parameters;
  /// True if the caller runs the forward and the backward fragment as it likes.
  /// Such a program has no `parameters`.
  bool isFunction = false;
  std::vector<Parameter> results;
  /// The model's own code gives these variables a new value in each step.
  std::set<std::string> written;
  /// No two are equal.
  std::vector<ExpertShards> expertShards;
  std::vector<Table> tables;
  std::vector<RankClass> classes;

  /// Ranks of the grid; all ranks, servers included.
  std::int64_t gridRanks() const { return workers; }
  std::int64_t allRanks() const { return gridRanks() + servers; }
  bool hasStages() const { return stages > 1; }
  /// The axis that counts pipeline ranks; none without stages.
  AxisSet pipeAxis() const { return hasStages() ? 1 : 0; }
  int pipeRankOf(std::int64_t rank) const;
  std::int64_t coordinate(std::int64_t rank, int axis) const;
  /// "[pr, pc]"
  std::string describe(AxisSet axes) const;
  /// The axes of the set that have several ranks.
  AxisSet significant(AxisSet axes) const;
  /// Those of them that lie inside a replica.
  AxisSet inReplica(AxisSet axes) const {
    return significant(axes) & ~gossip.axes;
  }
  std::int64_t replicas() const { return groupSize(gossip.axes); }
  std::int64_t replicaOf(std::int64_t rank) const {
    return memberIndex(rank, gossip.axes);
  }
  /// Members of a group over `axes` of one pipeline rank, without servers.
  std::int64_t groupSize(AxisSet axes) const;
  /// Members of the communicator of an action, with its servers.
  std::int64_t membersOf(const Action &action) const {
    return groupSize(action.axes) + action.servers;
  }
  /// The member of the group of `rank` over `axes` with the lowest number.
  std::int64_t leaderOf(std::int64_t rank, AxisSet axes) const;
  /// The number of `rank` in its group, which is ordered by rank and lies in
  /// one pipeline rank.
  std::int64_t memberIndex(std::int64_t rank, AxisSet axes) const;
  /// Groups over `axes`, which are numbered row-major over the other axes, and
  /// their lowest ranks. These serve programs with servers, which have no
  /// stages.
  std::int64_t groupsOver(AxisSet axes) const;
  std::int64_t leaderOfGroup(std::int64_t group, AxisSet axes) const;
  /// Servers of a group; groups that a server serves.
  std::int64_t serversOf(std::int64_t group, AxisSet axes) const;
  std::int64_t servedBy(std::int64_t rank, AxisSet axes) const;
  /// The group of a rank: its own one, or that at a place among those that a
  /// server serves.
  std::int64_t groupOf(std::int64_t rank, AxisSet axes,
                       std::int64_t place) const;
};

/// Returns `count` times `times`, but at most a number far above any batch.
std::int64_t saturatedProduct(std::int64_t count, std::int64_t times);

/// Bytes of one element of a type, or 0 for an unknown type.
std::int64_t widthOf(const std::string &type);

/// Reads a certificate. Every index in the result is valid, names of axes are
/// resolved, numbers of bytes and elements are not negative. Throws `Refusal`.
Certificate readCertificate(const std::string &text);

} // namespace partita::check

#endif // PARTITA_TOOLS_CHECK_CERTIFICATE_H
