//===- Nccl.cpp - The calls of NCCL -----------------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Implements nccl.h. With a seed, calls on communicators that do not block are
// often still in progress when they return, and reach their stream later.
//
//===----------------------------------------------------------------------===//

#include "Fault.h"
#include "Handles.h"
#include "Meeting.h"
#include "Memory.h"
#include "Mishaps.h"
#include "Runtime.h"
#include "Sanitizers.h"
#include "Threads.h"
#include "Transfers.h"

#include "nccl.h"

#include <atomic>
#include <condition_variable>
#include <map>
#include <memory>
#include <set>
#include <thread>

using namespace emulation;

namespace {

class Comm {
public:
  Comm(const std::string &name, int ranks, int rank, int device, bool blocks)
      : meeting(name, ranks, rank), device(device), blocks(blocks),
        random(settings().seed, static_cast<std::uint64_t>(rank) + 77) {}

  ncclResult_t state() {
    Unseen unseen;
    std::lock_guard<std::mutex> lock(mutex);
    return current;
  }
  std::string error() {
    Unseen unseen;
    std::lock_guard<std::mutex> lock(mutex);
    return text;
  }
  void set(ncclResult_t next, const std::string &why = "") {
    Unseen unseen;
    std::lock_guard<std::mutex> lock(mutex);
    current = next;
    text = why;
    changed.notify_all();
  }

  /// Counts what uses the communicator in the background.
  void begin() {
    Unseen unseen;
    std::lock_guard<std::mutex> lock(mutex);
    ++uses;
  }
  void end() {
    Unseen unseen;
    std::lock_guard<std::mutex> lock(mutex);
    --uses;
    changed.notify_all();
  }
  int inUse() {
    Unseen unseen;
    std::lock_guard<std::mutex> lock(mutex);
    return uses;
  }
  /// Returns when at most `most` uses are left.
  void awaitUses(int most) {
    Unseen unseen;
    std::unique_lock<std::mutex> lock(mutex);
    changed.wait(lock, [&] { return uses <= most; });
  }
  /// Returns when nothing is in progress any more.
  ncclResult_t settle() {
    Unseen unseen;
    std::unique_lock<std::mutex> lock(mutex);
    // NCCL polls its sockets, so a stalled call uses the processor.
    while (current == ncclInProgress &&
           settings().stall != Settings::Stall::none) {
      lock.unlock();
      std::this_thread::yield();
      lock.lock();
    }
    changed.wait(lock, [&] { return current != ncclInProgress; });
    return current;
  }

  /// Does something in the background; the communicator is in progress
  /// meanwhile. A call that blocks returns with the result.
  template <typename Work> ncclResult_t inBackground(Work work) {
    set(ncclInProgress);
    begin();
    startDetached([this, work] {
      {
        Unseen unseen;
        work();
      }
      end();
    });
    return blocks ? settle() : ncclInProgress;
  }

  /// Stays in progress until the communicator is aborted.
  ncclResult_t stall() {
    return inBackground([this] { meeting.wait([] { return false; }); });
  }

  /// Takes the buffers of the connections that are new with these calls, and
  /// returns false if there is no room for them.
  bool takeBuffers(const std::vector<Call> &calls) {
    constexpr int kRing = -1;
    for (const Call &call : calls)
      if (connections
              .insert(call.text.kind < CallKind::send ? kRing : call.text.peer)
              .second &&
          !buffers.take(settings().connectionBytes))
        return false;
    return true;
  }

  /// How many calls graphs hold.
  std::atomic<int> inGraphs{0};
  Meeting meeting;
  const int device;
  const bool blocks;
  /// Used by the rank's own thread.
  Random random;
  bool isFinal = false;
  /// NCCL connects the ranks in their first call.
  bool isConnected = false;
  /// How many calls have been captured so far; messages by kind and peer.
  std::uint64_t capturedCollectives = 0;
  std::map<std::pair<CallKind, int>, std::uint64_t> capturedMessages;

private:
  LibraryMemory buffers{device};
  std::set<int> connections;
  std::mutex mutex;
  std::condition_variable changed;
  ncclResult_t current = ncclSuccess;
  std::string text;
  int uses = 0;
};

HandleTable<Comm> &comms() {
  static auto *only = new HandleTable<Comm>("the communicator");
  return *only;
}

/// What the calling thread has issued since ncclGroupStart.
struct Group {
  int depth = 0;
  Comm *comm = nullptr;
  cudaStream_t stream = nullptr;
  std::vector<Call> calls;
  std::vector<ncclComm_t> aborted;
};
thread_local Group groupOfThread;

} // namespace

//===----------------------------------------------------------------------===//
// Communicators
//===----------------------------------------------------------------------===//

const char *ncclGetErrorString(ncclResult_t result) {
  switch (result) {
  case ncclSuccess:
    return "no error";
  case ncclUnhandledCudaError:
    return "unhandled cuda error";
  case ncclSystemError:
    return "unhandled system error";
  case ncclInvalidUsage:
    return "invalid usage";
  case ncclInProgress:
    return "NCCL operation in progress";
  default:
    return "unknown result code";
  }
}

const char *ncclGetLastError(ncclComm_t comm) {
  thread_local std::string text;
  text = comm ? comms().at("ncclGetLastError", comm).error() : "";
  return text.c_str();
}

ncclResult_t ncclGetUniqueId(ncclUniqueId *id) {
  std::string name = Meeting::newName();
  *id = {};
  std::memcpy(id->internal, name.data(), name.size());
  return ncclSuccess;
}

/// The first two ranks on one GPU, in words; empty when each has its own.
static std::string sharedGpu(Meeting &meeting) {
  for (int i = 0; i < meeting.ranks; ++i)
    for (int j = 0; j < i; ++j)
      if (std::memcmp(meeting.gpu(i), meeting.gpu(j), sizeof(cudaUUID_t)) == 0)
        return "Duplicate GPU detected : rank " + std::to_string(j) +
               " and rank " + std::to_string(i);
  return "";
}

ncclResult_t ncclCommInitRankConfig(ncclComm_t *handle, int ranks,
                                    ncclUniqueId id, int rank,
                                    ncclConfig_t *config) {
  const char *call = "ncclCommInitRankConfig";
  ncclConfig_t expected = NCCL_CONFIG_INITIALIZER;
  if (!config || config->magic != expected.magic ||
      (config->blocking != 0 && config->blocking != 1))
    fault(call, "found a configuration that NCCL_CONFIG_INITIALIZER has not "
                "begun, or one that neither blocks nor does not");
  if (ranks < 1 || rank < 0 || rank >= ranks)
    fault(call, "found rank " + std::to_string(rank) + " of " +
                    std::to_string(ranks) + ", expected one of them");
  if (std::memchr(id.internal, 0, sizeof(id.internal)) == nullptr ||
      !std::string(id.internal).starts_with("/partita-emulation-"))
    fault(call, "found an id that ncclGetUniqueId has not given");
  cudaDeviceProp properties;
  cudaGetDeviceProperties(&properties, currentDevice());
  *handle = comms().make<ncclComm_t>(std::string(id.internal), ranks, rank,
                                     currentDevice(), config->blocking == 1);
  Comm &comm = comms().at(call, *handle);
  {
    Unseen unseen;
    std::memcpy(comm.meeting.gpu(rank), &properties.uuid,
                sizeof(properties.uuid));
  }
  if (fails(call) || settings().infinibandFails)
    return ncclSystemError;
  if (settings().nvlsFails)
    return ncclUnhandledCudaError;
  if (settings().stall == Settings::Stall::init)
    return comm.stall();
  return comm.inBackground([&comm] {
    std::this_thread::sleep_for(settings().slowStart);
    Waiting waiting(
        [&comm] { return "ncclCommInitRankConfig " + comm.meeting.explain(); });
    if (!comm.meeting.awaitAll())
      return;
    std::string shared = sharedGpu(comm.meeting);
    comm.set(shared.empty() ? ncclSuccess : ncclInvalidUsage, shared);
  });
}

/// The communicator of a handle, which has nothing in progress.
static Comm &settled(const char *call, ncclComm_t handle) {
  Comm &comm = comms().at(call, handle);
  if (comm.state() == ncclInProgress)
    fault(call, "found a communicator whose last call is still in progress; "
                "expected ncclCommGetAsyncError to have given something else");
  return comm;
}

ncclResult_t ncclCommFinalize(ncclComm_t handle) {
  Comm &comm = settled("ncclCommFinalize", handle);
  if (comm.isFinal)
    fault("ncclCommFinalize", "found a communicator a second time");
  if (comm.inGraphs > 0)
    fault("ncclCommFinalize", "found a communicator whose calls a graph holds, "
                              "expected the graph to be destroyed before");
  comm.isFinal = true;
  return comm.inBackground([&comm] {
    // The background itself is a use.
    comm.awaitUses(1);
    Waiting waiting(
        [&comm] { return "ncclCommFinalize " + comm.meeting.explain(); });
    if (comm.meeting.awaitEnd())
      comm.set(ncclSuccess);
  });
}

ncclResult_t ncclCommDestroy(ncclComm_t handle) {
  const char *call = "ncclCommDestroy";
  Comm &comm = settled(call, handle);
  if (!comm.isFinal)
    fault(call, "found a communicator that ncclCommFinalize has not ended");
  comm.awaitUses(0);
  comms().drop(call, handle);
  return ncclSuccess;
}

/// The second half of an abort, as commDestroySync of NCCL's init.cc: waits for
/// the communicator's calls, even those queued behind another's, and until no
/// graph holds one.
static void reclaim(ncclComm_t handle) {
  Comm &comm = comms().at("ncclCommAbort", handle);
  {
    Waiting waiting([&comm] {
      return std::string("ncclCommAbort waits for ") +
             (comm.inGraphs > 0 ? "a graph to be destroyed" : "queued calls");
    });
    Patience patience;
    while (comm.inGraphs > 0 || comm.inUse() > 0) {
      if (patience.isOver())
        reportStall();
      std::this_thread::sleep_for(std::chrono::microseconds(200));
    }
  }
  comms().drop("ncclCommAbort", handle);
}

ncclResult_t ncclCommAbort(ncclComm_t handle) {
  Comm &comm = comms().at("ncclCommAbort", handle);
  {
    Unseen unseen;
    comm.meeting.abort();
  }
  if (groupOfThread.depth > 0)
    groupOfThread.aborted.push_back(handle);
  else
    reclaim(handle);
  return ncclSuccess;
}

ncclResult_t ncclCommGetAsyncError(ncclComm_t handle, ncclResult_t *error) {
  *error = comms().at("ncclCommGetAsyncError", handle).state();
  if (fails("ncclCommGetAsyncError"))
    *error = ncclSystemError;
  return ncclSuccess;
}

//===----------------------------------------------------------------------===//
// Calls
//===----------------------------------------------------------------------===//

/// What ThreadSanitizer is told of a group before it is carried out.
static void seeBuffers(const std::vector<Call> &calls, int ranks, int rank) {
  for (const Call &call : calls) {
    seeRead(call.send, sendBytes(call, ranks, rank));
    seeWrite(call.receive, receiveBytes(call, ranks, rank));
  }
}

/// Lives as long as a graph that holds a call, which may be on its way when the
/// communicator is aborted.
static std::shared_ptr<void> heldByGraph(Comm &comm) {
  Unseen unseen;
  ++comm.inGraphs;
  return {nullptr, [shared = comms().share("a graph", &comm)](void *) {
            --shared->inGraphs;
          }};
}

/// Queues the calls on the stream. A graph makes them each time.
static void issue(Comm &comm, const std::shared_ptr<Stream> &stream,
                  const std::vector<Call> &calls) {
  std::shared_ptr<void> held;
  bool isCaptured = stream->capturing().capture != nullptr;
  if (isCaptured) {
    held = heldByGraph(comm);
    comm.end();
  }
  stream->push(
      describe(calls),
      [&comm, calls, isCaptured, held] {
        if (isCaptured)
          comm.begin();
        seeBuffers(calls, comm.meeting.ranks, comm.meeting.rank);
        {
          Unseen unseen;
          dawdle(currentStream()->random);
          if (isCaptured && settings().graphCallsHang)
            comm.meeting.wait([] { return false; });
          else
            transfer(comm.meeting, calls);
        }
        if (settings().peersCorrupt && comm.device == 1)
          for (const Call &call : calls)
            if (std::size_t bytes =
                    receiveBytes(call, comm.meeting.ranks, comm.meeting.rank))
              std::memset(call.receive, 0, bytes);
        comm.end();
      },
      nullptr, [&comm, held] { return comm.meeting.explain(); });
}

/// Ends a group, or a call that stands alone.
static ncclResult_t submit(Group group) {
  for (ncclComm_t handle : group.aborted)
    reclaim(handle);
  if (group.calls.empty())
    return ncclSuccess;
  if (group.calls.size() > 1 && fails("ncclGroupEnd"))
    return ncclSystemError;
  Comm &comm = *group.comm;
  if (!std::exchange(comm.isConnected, true) &&
      settings().stall == Settings::Stall::connect)
    return comm.stall();
  if (!comm.takeBuffers(group.calls))
    return ncclUnhandledCudaError;
  const char *call = nameOf(group.calls.front().text.kind);
  std::shared_ptr<Stream> stream = usableStream(call, group.stream);
  std::uint32_t size = 0, place = 0;
  for (Call &each : group.calls)
    size += each.text.kind < CallKind::send;
  for (Call &each : group.calls)
    if (each.text.kind < CallKind::send) {
      each.text.place = place++;
      each.text.size = size;
    }
  // NCCL's guide: a call is captured on all its ranks or on none, and these
  // launch the graphs of that one capture.
  if (stream->capturing().capture)
    for (Call &each : group.calls)
      each.text.captured =
          ++(each.text.kind < CallKind::send
                 ? comm.capturedCollectives
                 : comm.capturedMessages[{each.text.kind, each.text.peer}]);
  comm.begin();
  // NCCL connects a pair of ranks at its first message in each direction, and
  // queues nothing until the peer has come with the other end. That is done by
  // a thread of its own (ncclP2PPreconnectFunc in group.cc), also during a
  // capture.
  bool isConnected = false;
  {
    Unseen unseen;
    isConnected = askToConnect(comm.meeting, group.calls);
    if (!isConnected && comm.blocks)
      isConnected = awaitConnections(comm.meeting, group.calls);
  }
  // As NCCL does when it has to set something up first.
  bool isLate =
      !comm.blocks && settings().seed != 0 && comm.random.below(2) == 0;
  if (isConnected && !isLate) {
    issue(comm, stream, group.calls);
    return ncclSuccess;
  }
  std::uint64_t delay = comm.random.below(500);
  return comm.inBackground([&comm, stream, calls = group.calls, delay] {
    std::this_thread::sleep_for(std::chrono::microseconds(delay));
    if (!awaitConnections(comm.meeting, calls))
      return comm.end();
    {
      Seen seen;
      issue(comm, stream, calls);
    }
    comm.set(ncclSuccess);
  });
}

ncclResult_t ncclGroupStart() {
  ++groupOfThread.depth;
  return ncclSuccess;
}

ncclResult_t ncclGroupEnd() {
  if (groupOfThread.depth == 0)
    fault("ncclGroupEnd", "found no group, expected ncclGroupStart before");
  if (--groupOfThread.depth > 0)
    return ncclSuccess;
  return submit(std::exchange(groupOfThread, Group()));
}

/// Faults where the two buffers overlap in another way than NCCL allows.
static void checkOverlap(const char *call, const Call &checked, int ranks,
                         int rank) {
  std::size_t sent = sendBytes(checked, ranks, rank);
  std::size_t received = receiveBytes(checked, ranks, rank);
  auto *send = static_cast<const std::byte *>(checked.send);
  auto *receive = static_cast<const std::byte *>(checked.receive);
  if (sent == 0 || received == 0 || send + sent <= receive ||
      receive + received <= send)
    return;
  auto part = static_cast<std::ptrdiff_t>(static_cast<std::size_t>(rank) *
                                          checked.text.count *
                                          bytesOf(checked.text.type));
  bool isInPlace =
      checked.text.kind == CallKind::allGather       ? send == receive + part
      : checked.text.kind == CallKind::reduceScatter ? receive == send + part
                                                     : send == receive;
  if (!isInPlace)
    fault(call, "found buffers at " + hexadecimal(send) + " and " +
                    hexadecimal(receive) +
                    " that overlap, expected them apart or the one in its "
                    "place in the other");
}

/// Checks a call and adds it to the group of the thread.
static ncclResult_t add(ncclComm_t handle, cudaStream_t streamHandle,
                        const Call &call) {
  const char *name = nameOf(call.text.kind);
  if (fails(name))
    return ncclSystemError;
  Comm &comm = settled(name, handle);
  if (comm.isFinal)
    fault(name, "found a communicator that ncclCommFinalize has ended");
  std::shared_ptr<Stream> stream = usableStream(name, streamHandle);
  int ranks = comm.meeting.ranks, rank = comm.meeting.rank;
  if (stream->device != comm.device)
    fault(name, "found " + stream->name() + " and a communicator of device " +
                    std::to_string(comm.device) +
                    ", expected both of one device");
  if (bytesOf(call.text.type) == 0 || call.text.operation < ncclSum ||
      call.text.operation > ncclMin)
    fault(name, "found " + describe(call.text) +
                    ", expected a type and an operation that are emulated");
  if (call.text.peer < 0 || call.text.peer >= ranks)
    fault(name, "found rank " + std::to_string(call.text.peer) +
                    ", expected one of the " + std::to_string(ranks) +
                    " ranks of the communicator");
  checkDeviceRange({name, "send", call.send, sendBytes(call, ranks, rank)},
                   comm.device);
  checkDeviceRange(
      {name, "receive", call.receive, receiveBytes(call, ranks, rank)},
      comm.device);
  checkOverlap(name, call, ranks, rank);
  Group &group = groupOfThread;
  if (!group.calls.empty() &&
      (group.comm != &comm || group.stream != streamHandle))
    fault(name, "found a second communicator or stream in a group, which is "
                "not emulated");
  group.comm = &comm;
  group.stream = streamHandle;
  group.calls.push_back(call);
  return group.depth > 0 ? ncclSuccess
                         : submit(std::exchange(groupOfThread, Group()));
}

ncclResult_t ncclAllReduce(const void *send, void *receive, std::size_t count,
                           ncclDataType_t type, ncclRedOp_t operation,
                           ncclComm_t comm, cudaStream_t stream) {
  return add(
      comm, stream,
      {{CallKind::allReduce, count, type, operation, 0, 0, 0}, send, receive});
}

ncclResult_t ncclReduce(const void *send, void *receive, std::size_t count,
                        ncclDataType_t type, ncclRedOp_t operation, int root,
                        ncclComm_t comm, cudaStream_t stream) {
  return add(
      comm, stream,
      {{CallKind::reduce, count, type, operation, root, 0, 0}, send, receive});
}

ncclResult_t ncclBroadcast(const void *send, void *receive, std::size_t count,
                           ncclDataType_t type, int root, ncclComm_t comm,
                           cudaStream_t stream) {
  return add(
      comm, stream,
      {{CallKind::broadcast, count, type, ncclSum, root, 0, 0}, send, receive});
}

ncclResult_t ncclAllGather(const void *send, void *receive, std::size_t count,
                           ncclDataType_t type, ncclComm_t comm,
                           cudaStream_t stream) {
  return add(
      comm, stream,
      {{CallKind::allGather, count, type, ncclSum, 0, 0, 0}, send, receive});
}

ncclResult_t ncclReduceScatter(const void *send, void *receive,
                               std::size_t count, ncclDataType_t type,
                               ncclRedOp_t operation, ncclComm_t comm,
                               cudaStream_t stream) {
  return add(comm, stream,
             {{CallKind::reduceScatter, count, type, operation, 0, 0, 0},
              send,
              receive});
}

ncclResult_t ncclSend(const void *send, std::size_t count, ncclDataType_t type,
                      int peer, ncclComm_t comm, cudaStream_t stream) {
  return add(
      comm, stream,
      {{CallKind::send, count, type, ncclSum, peer, 0, 0}, send, nullptr});
}

ncclResult_t ncclRecv(void *receive, std::size_t count, ncclDataType_t type,
                      int peer, ncclComm_t comm, cudaStream_t stream) {
  return add(comm, stream,
             {{CallKind::receive, count, type, ncclSum, peer, 0, 0},
              nullptr,
              receive});
}
