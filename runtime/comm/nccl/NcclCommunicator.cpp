//===- NcclCommunicator.cpp - Collectives between GPUs by NCCL --*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// One NCCL communicator per group of ranks, whether these are threads or
// processes. All collectives of a rank run on its comm stream in the order of
// issue: collectives of several communicators that run at the same time can
// block each other for ever.
//
// A communicator that does not block starts a thread for each call. Only ranks
// that are threads need that, to notice failures while they wait; processes are
// ended by their launcher.
//
//===----------------------------------------------------------------------===//

#include "comm/group/Transfer.h"
#include "comm/nccl/Casts.h"
#include "comm/nccl/NcclId.h"
#include "device/cuda/GpuFailure.h"
#include "device/cuda/Scratch.h"

#include <algorithm>
#include <bit>
#include <cstring>
#include <exception>
#include <nccl.h>
#include <random>
#include <thread>

using namespace partita;

//===----------------------------------------------------------------------===//
// Statuses
//===----------------------------------------------------------------------===//

static const char *adviceFor(ncclResult_t status) {
  switch (status) {
  case ncclSystemError:
    return "check shared memory (/dev/shm), file limits and network interfaces";
  case ncclRemoteError:
    return "another rank has ended or cannot be reached; see its messages";
  case ncclUnhandledCudaError:
    return "nvidia-smi shows whether GPUs and driver are in order";
  default:
    return "run again with NCCL_DEBUG=INFO, which tells more";
  }
}

/// Throws `Error` unless the status is a success or says that work goes on.
/// `comm` may be null.
static void check(ncclResult_t status, const char *call, ncclComm_t comm) {
  if (status == ncclSuccess || status == ncclInProgress)
    return;
  const char *detail = ncclGetLastError(comm);
  cuda::fail(std::string(call) + " failed: " + ncclGetErrorString(status) +
                 (detail && *detail ? std::string(" (") + detail + ")" : "") +
                 "; " + adviceFor(status),
             Cause::link);
}

static ncclDataType_t typeOf(DType type) {
  switch (type) {
  case DType::f32:
    return ncclFloat32;
  case DType::f64:
    return ncclFloat64;
  case DType::f16:
    return ncclFloat16;
  case DType::bf16:
    return ncclBfloat16;
  case DType::i32:
    return ncclInt32;
  case DType::i64:
    return ncclInt64;
  default:
    throw Error(std::string("a reduction over ranks was given elements of "
                            "type ") +
                nameOf(type) + ", expected f32, f64, i32 or i64");
  }
}

static ncclRedOp_t operationOf(Reduction reduction) {
  switch (reduction) {
  case Reduction::sum:
    return ncclSum;
  case Reduction::max:
    return ncclMax;
  case Reduction::min:
    return ncclMin;
  case Reduction::prod:
    return ncclProd;
  }
  throw Error("a reduction over ranks of an unknown kind");
}

//===----------------------------------------------------------------------===//
// The communicator
//===----------------------------------------------------------------------===//

namespace {

class NcclCommunicator final : public TransferCommunicator,
                               CudaDevice::Watched {
public:
  /// Returns when all ranks of the group have joined.
  NcclCommunicator(CudaDevice &device, const ncclUniqueId &id, int rank,
                   int size, bool blocks);
  ~NcclCommunicator() override;

  bool fitsGraphs() const override { return true; }

private:
  std::int64_t perform(const Transfer &t) override;
  std::int64_t performInBf16(const Transfer &t) override;
  void doTransfer(const PeerMessages &messages) override;
  /// Reduces up to `length` elements of each shard, from element `first` on.
  std::int64_t reduceShardsInBf16(const Transfer &t, std::int64_t first,
                                  std::int64_t length);
  std::int64_t issue(const Transfer &t);
  void reduceShards(const Transfer &t);
  void gatherShards(const Transfer &t);
  /// Inside `grouped`. An empty message is none.
  ncclResult_t sendAndReceive(int peer, Transfer::Bytes out,
                              Transfer::Bytes in);

  void poll() override;
  void beginAbandoning() noexcept override;
  void abandon() noexcept override;

  /// Returns when the communicator has done what `call` began, which gave
  /// `status`: queued a collective, joined or left.
  void settle(ncclResult_t status, const char *call);

  /// Makes one call of NCCL and settles it, unless a graph will make it.
  template <typename Call> void single(const char *name, const Call &call) {
    if (!device.captured().isRepeating())
      settle(call(), name);
  }

  /// Calls part(i) for every i below `parts` as one group of NCCL.
  template <typename Part>
  void grouped(const char *call, int parts, const Part &part);
  /// Calls part(r) for every rank r of the group as one collective.
  template <typename Part> void grouped(const char *call, const Part &part) {
    grouped(call, size(), part);
  }
  /// Makes calls of NCCL. The first of each kind connects the ranks, and spins
  /// while it waits for them: the watchdog must not take that for work.
  template <typename Calls> void asWait(const Calls &calls) {
    Observer *told = device.commFor("a collective").toldOf();
    if (told)
      told->hostWaitBegan();
    calls();
    if (told)
      told->hostWaitEnded();
  }

  /// Where all collectives run.
  cudaStream_t channel() const {
    return cuda::nativeStream(device.commFor("a collective"));
  }

  CudaDevice &device;
  /// Null once it has been abandoned.
  ncclComm_t comm = nullptr;
};

} // namespace

NcclCommunicator::NcclCommunicator(CudaDevice &device, const ncclUniqueId &id,
                                   int rank, int size, bool blocks)
    : TransferCommunicator(rank, size), device(device) {
  ncclConfig_t config = NCCL_CONFIG_INITIALIZER;
  config.blocking = blocks;
  try {
    settle(ncclCommInitRankConfig(&comm, size, id, rank, &config),
           "ncclCommInitRankConfig");
  } catch (...) {
    if (comm)
      ncclCommAbort(comm);
    throw;
  }
  device.watch(*this);
}

NcclCommunicator::~NcclCommunicator() {
  // Leaving in good order needs the other ranks, which may never come after a
  // failure; one is on its way when this is the end of an exception's stack.
  bool failed = device.failure.raised() || std::uncaught_exceptions() > 0;
  if (comm && !failed) {
    try {
      settle(ncclCommFinalize(comm), "ncclCommFinalize");
      ncclCommDestroy(std::exchange(comm, nullptr));
    } catch (const std::exception &) {
      // Nothing is lost: the job's work is done or its failure is known.
    }
  }
  if (comm)
    device.abandon();
  device.unwatch(*this);
}

// Inside a group, an abort only tells the kernels to end; the end of the
// outermost group waits for them.
void NcclCommunicator::beginAbandoning() noexcept {
  if (!comm)
    return;
  ncclGroupStart();
  ncclCommAbort(comm);
}

void NcclCommunicator::abandon() noexcept {
  if (std::exchange(comm, nullptr))
    ncclGroupEnd();
}

void NcclCommunicator::poll() {
  if (!comm)
    return;
  ncclResult_t status = ncclSuccess;
  check(ncclCommGetAsyncError(comm, &status), "ncclCommGetAsyncError", comm);
  check(status, "a collective", comm);
}

void NcclCommunicator::settle(ncclResult_t status, const char *call) {
  constexpr auto kNap = std::chrono::microseconds(20);
  check(status, call, comm);
  while (status == ncclInProgress) {
    std::this_thread::sleep_for(kNap);
    device.failure.check();
    check(ncclCommGetAsyncError(comm, &status), call, comm);
    check(status, call, comm);
  }
}

template <typename Part>
void NcclCommunicator::grouped(const char *call, int parts, const Part &part) {
  if (device.captured().isRepeating())
    return;
  check(ncclGroupStart(), "ncclGroupStart", comm);
  ncclResult_t status = ncclSuccess;
  for (int i = 0; i < parts; ++i)
    if (status == ncclSuccess || status == ncclInProgress)
      status = part(i);
  ncclResult_t end = ncclGroupEnd();
  check(status, call, comm);
  settle(end, call);
}

/// Whether all ranks have the same number of elements.
static bool areEven(const Counts &counts) {
  for (int rank = 1; rank < counts.size(); ++rank)
    if (counts[rank] != counts[0])
      return false;
  return true;
}

ncclResult_t NcclCommunicator::sendAndReceive(int peer, Transfer::Bytes out,
                                              Transfer::Bytes in) {
  ncclResult_t status = ncclSuccess;
  if (out.size > 0)
    status = ncclSend(out.data, out.size, ncclUint8, peer, comm, channel());
  if (in.size > 0 && (status == ncclSuccess || status == ncclInProgress))
    status = ncclRecv(in.data, in.size, ncclUint8, peer, comm, channel());
  return status;
}

void NcclCommunicator::reduceShards(const Transfer &t) {
  ncclDataType_t type = typeOf(t.call.type);
  ncclRedOp_t operation = operationOf(t.call.reduction);
  if (areEven(t.shards))
    return single("ncclReduceScatter", [&] {
      return ncclReduceScatter(t.data, t.own(rank()).data, t.shards[rank()],
                               type, operation, comm, channel());
    });
  // NCCL reduces over all ranks of a group only. Servers take part with zeros,
  // which leaves the sums of the workers as they are.
  if (t.hasServers() && operation != ncclSum)
    throw Error(std::string("a push over NCCL was given the reduction ") +
                nameOf(t.call.reduction) + ", expected sum");
  if (!t.isWorker(rank()) && !device.captured().isRepeating())
    cuda::check(cudaMemsetAsync(t.data, 0, t.all().size, channel()),
                "cudaMemsetAsync");
  grouped("ncclReduce", [&](int owner) {
    auto [data, bytes] = t.shard(owner);
    return bytes == 0
               ? ncclSuccess
               : ncclReduce(data, owner == rank() ? t.own(owner).data : data,
                            t.shards[owner], type, operation, owner, comm,
                            channel());
  });
}

void NcclCommunicator::gatherShards(const Transfer &t) {
  Transfer::Bytes mine = t.own(rank()), none{};
  if (t.hasServers())
    return grouped("ncclSend and ncclRecv", [&](int peer) {
      return sendAndReceive(peer, t.isWorker(peer) ? mine : none,
                            t.isWorker(rank()) ? t.shard(peer) : none);
    });
  if (areEven(t.shards))
    return single("ncclAllGather", [&] {
      return ncclAllGather(mine.data, t.data, mine.size, ncclUint8, comm,
                           channel());
    });
  grouped("ncclBroadcast", [&](int owner) {
    auto [data, bytes] = t.shard(owner);
    return bytes == 0 ? ncclSuccess
                      : ncclBroadcast(owner == rank() ? mine.data : data, data,
                                      bytes, ncclUint8, owner, comm, channel());
  });
}

/// The most elements that travel as bf16 in one call. Their copies lie outside
/// the arena, in the memory that plans leave free; 64 MiB fill any link.
static constexpr std::int64_t kMostCopied = 32 << 20;

/// Room for `count` elements of bf16. The communicators of a device share it,
/// since their calls follow each other on one stream.
static void *copiesOf(CudaDevice &device, std::int64_t count) {
  struct Copies final : CudaDevice::Extension {
    Scratch memory;
  };
  if (!device.commExtension)
    device.commExtension = std::make_unique<Copies>();
  // Smaller pieces are never freed, so sizes grow in large steps.
  std::int64_t room = kMostCopied;
  while (room / 8 >= std::max<std::int64_t>(count, 1024))
    room /= 8;
  return static_cast<Copies &>(*device.commExtension)
      .memory.get(device, std::size_t(room) * sizeof(bfloat16));
}

std::int64_t NcclCommunicator::performInBf16(const Transfer &t) {
  std::int64_t sent = 0;
  if (t.kind == Transfer::reduceScatter) {
    std::int64_t longest = 0, owners = 0;
    for (int owner = 0; owner < size(); ++owner) {
      longest = std::max(longest, t.shards[owner]);
      owners += t.shards[owner] > 0;
    }
    std::int64_t length =
        t.call.count <= kMostCopied ? longest : kMostCopied / owners / 64 * 64;
    for (std::int64_t first = 0; first < longest; first += length)
      sent += reduceShardsInBf16(t, first, length);
    return sent;
  }
  Stream &stream = device.commFor("a collective");
  for (std::int64_t first = 0; first < t.call.count; first += kMostCopied) {
    std::int64_t count = std::min(kMostCopied, t.call.count - first);
    Transfer narrow = t.downcastTo(copiesOf(device, count));
    narrow.call.count = count;
    castToBf16(stream, t.data + t.bytes(first), narrow.data, count);
    sent += perform(narrow);
    castFromBf16(stream, narrow.data, t.data + t.bytes(first), count);
  }
  return sent;
}

std::int64_t NcclCommunicator::reduceShardsInBf16(const Transfer &t,
                                                  std::int64_t first,
                                                  std::int64_t length) {
  Stream &stream = device.commFor("a collective");
  std::vector<std::int64_t> counts(size());
  for (int owner = 0; owner < size(); ++owner)
    counts[owner] =
        std::clamp<std::int64_t>(t.shards[owner] - first, 0, length);
  Counts shards(counts);
  Transfer narrow = t.downcastTo(copiesOf(device, shards.total()));
  narrow.shards = shards;
  narrow.call.count = shards.total();
  auto floatsOf = [&](int owner) {
    return t.shard(owner).data + t.bytes(first);
  };
  if (narrow.call.count == t.call.count)
    castToBf16(stream, t.data, narrow.data, t.call.count);
  else if (areEven(t.shards))
    castToBf16(stream, floatsOf(0), narrow.data, counts[0], size(),
               t.shards[0]);
  else
    for (int owner = 0; owner < size(); ++owner)
      if (counts[owner] > 0)
        castToBf16(stream, floatsOf(owner), narrow.shard(owner).data,
                   counts[owner]);
  std::int64_t sent = perform(narrow);
  if (counts[rank()] > 0)
    castFromBf16(stream, narrow.shard(rank()).data,
                 t.own(rank()).data + t.bytes(first), counts[rank()]);
  return sent;
}

std::int64_t NcclCommunicator::perform(const Transfer &t) {
  device.captured().noteCollective({comm, t.data, t.received, t.call.count});
  std::int64_t sent = 0;
  asWait([&] { sent = issue(t); });
  return sent;
}

void NcclCommunicator::doTransfer(const PeerMessages &messages) {
  for (const PeerMessage &each : messages)
    device.captured().noteCollective({comm, each.isSend ? each.data : nullptr,
                                      each.isSend ? nullptr : each.data,
                                      each.bytes()});
  asWait([&] {
    grouped("ncclSend and ncclRecv", int(messages.size()), [&](int i) {
      const PeerMessage &each = messages[i];
      Transfer::Bytes bytes{static_cast<char *>(each.data), each.bytes()};
      return each.isSend ? sendAndReceive(each.peer, bytes, {})
                         : sendAndReceive(each.peer, {}, bytes);
    });
  });
}

std::int64_t NcclCommunicator::issue(const Transfer &t) {
  std::int64_t bytes = t.all().size;
  switch (t.kind) {
  case Transfer::allReduce:
    // NCCL measures its links when a communicator is made and chooses by that;
    // it cannot be given an algorithm for one call.
    single("ncclAllReduce", [&] {
      return ncclAllReduce(t.data, t.data, t.call.count, typeOf(t.call.type),
                           operationOf(t.call.reduction), comm, channel());
    });
    return 2 * bytes * (size() - 1) / size();
  case Transfer::reduceScatter:
    reduceShards(t);
    return bytes - t.shard(rank()).size;
  case Transfer::allGather:
    gatherShards(t);
    return t.gatheredFrom(rank());
  case Transfer::broadcast:
    single("ncclBroadcast", [&] {
      return ncclBroadcast(t.data, t.data, bytes, ncclUint8, t.call.root, comm,
                           channel());
    });
    return rank() == t.call.root ? bytes * (size() - 1) : 0;
  case Transfer::exchange:
    grouped("ncclSend and ncclRecv", [&](int peer) {
      return sendAndReceive(peer, t.shard(peer), t.from(peer));
    });
  }
  return bytes;
}

//===----------------------------------------------------------------------===//
// Meeting
//===----------------------------------------------------------------------===//

namespace {
/// What a rank shows to all others before a communicator is made.
struct Card {
  /// Made by the first rank of each group.
  ncclUniqueId id;
  cudaUUID_t gpu;
  /// Random, and equal for the threads of a process.
  std::uint64_t process;
  int version;
};
} // namespace

/// Returns the version of the loaded library, which need not be the header's.
static int loadedVersion() {
  int version = 0;
  check(ncclGetVersion(&version), "ncclGetVersion", nullptr);
  return version;
}

static std::string describeVersion(int version) {
  return "NCCL " + std::to_string(version / 10000) + "." +
         std::to_string(version / 100 % 100) + "." +
         std::to_string(version % 100);
}

/// The cards of all ranks of the world.
static std::vector<Card> exchangeCards(World &world, const Card &mine) {
  std::vector<Card> cards(world.size);
  std::vector<std::vector<std::byte>> all = world.gather(&mine, sizeof(mine));
  for (std::size_t rank = 0; rank < all.size(); ++rank)
    std::memcpy(&cards[rank], all[rank].data(), sizeof(Card));
  world.broadcast(cards.data(), cards.size() * sizeof(Card), /*root=*/0);
  return cards;
}

std::unique_ptr<Communicator>
partita::makeNcclCommunicator(World &world, const std::vector<int> &members,
                              Device &device, Failure & /*failure*/) {
  auto &gpu = static_cast<CudaDevice &>(device);
  Card mine{};
  mine.gpu = gpu.uuid();
  static const std::uint64_t process = [] {
    std::random_device source;
    return std::uint64_t(source()) << 32 | source();
  }();
  mine.process = process;
  mine.version = loadedVersion();
  if (world.rank == members.front())
    check(ncclGetUniqueId(&mine.id), "ncclGetUniqueId", nullptr);
  std::vector<Card> cards = exchangeCards(world, mine);
  if (cards.front().version != mine.version)
    throw Error("found " + describeVersion(mine.version) + ", expected " +
                describeVersion(cards.front().version) +
                " as on rank 0; install the same version on all hosts");
  for (std::size_t i = 0; i < members.size(); ++i)
    for (std::size_t j = 0; j < i; ++j)
      if (std::memcmp(&cards[members[i]].gpu, &cards[members[j]].gpu,
                      sizeof(cudaUUID_t)) == 0)
        throw Error("ranks " + std::to_string(members[j]) + " and " +
                    std::to_string(members[i]) + " share one GPU (" +
                    gpu.name() +
                    "), expected a GPU for each rank, which NCCL needs; pass "
                    "--channel threads (under mpirun: --channel mpi), which "
                    "is slower, or run on more GPUs");
  bool isAlone =
      std::count_if(cards.begin(), cards.end(), [](const Card &card) {
        return card.process == process;
      }) == 1;
  auto place = std::find(members.begin(), members.end(), world.rank);
  return std::make_unique<NcclCommunicator>(
      gpu, cards[members.front()].id, static_cast<int>(place - members.begin()),
      static_cast<int>(members.size()), /*blocks=*/isAlone);
}

std::string partita::ncclLibrary() { return describeVersion(loadedVersion()); }

NcclId partita::makeNcclId() {
  ncclUniqueId id{};
  check(ncclGetUniqueId(&id), "ncclGetUniqueId", nullptr);
  return std::bit_cast<NcclId>(id);
}

std::unique_ptr<Communicator> partita::joinByNcclId(const NcclId &id, int rank,
                                                    int size, Device &device) {
  return std::make_unique<NcclCommunicator>(static_cast<CudaDevice &>(device),
                                            std::bit_cast<ncclUniqueId>(id),
                                            rank, size, /*blocks=*/false);
}
