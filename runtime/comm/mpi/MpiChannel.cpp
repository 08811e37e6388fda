//===- MpiChannel.cpp - A channel over MPI --------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "comm/mpi/MpiChannel.h"

#include "device/stream/Turn.h"

#include <algorithm>
#include <cstring>
#include <sys/prctl.h>

using namespace partita;

/// Bytes of one message of MPI.
static constexpr std::int64_t kMessageBytes = std::int64_t(1) << 28;

void partita::checkMpi(int code, const char *call) {
  if (code == MPI_SUCCESS)
    return;
  char text[MPI_MAX_ERROR_STRING];
  int length = 0;
  MPI_Error_string(code, text, &length);
  throw Error(std::string(call) + " failed: " +
              std::string(text, static_cast<std::size_t>(length)));
}

/// Calls function(data, bytes) for pieces that MPI can count.
template <typename Function>
static void forPieces(const Message &message, const Function &function) {
  char *data = static_cast<char *>(message.data);
  for (std::int64_t done = 0; done < message.bytes; done += kMessageBytes)
    function(data + done,
             static_cast<int>(std::min(kMessageBytes, message.bytes - done)));
}

/// Returns the place for MPI to write a new request to.
static MPI_Request *addTo(Channel::Requests &requests, std::int64_t bytes) {
  static_assert(sizeof(MPI_Request) <= sizeof(std::uint64_t));
  requests.largestBytes = std::max(requests.largestBytes, bytes);
  return reinterpret_cast<MPI_Request *>(&requests.handles.emplace_back());
}

MpiChannel::MpiChannel(MPI_Comm comm, const Failure &failure)
    : comm(comm), failure(failure) {
  MPI_Comm_set_errhandler(comm, MPI_ERRORS_RETURN);
}

MpiChannel::~MpiChannel() {
  int finalized = 0;
  MPI_Finalized(&finalized);
  // Freeing is collective; after a failure the others may never come.
  if (!finalized && !failure.raised())
    MPI_Comm_free(&comm);
}

void MpiChannel::receive(Requests &requests, const Message &message,
                         MessageKind kind) {
  forPieces(message, [&](char *data, int bytes) {
    checkMpi(MPI_Irecv(data, bytes, MPI_BYTE, message.peer,
                       static_cast<int>(kind), comm, addTo(requests, bytes)),
             "MPI_Irecv");
  });
}

void MpiChannel::send(Requests &requests, const Message &message,
                      MessageKind kind) {
  forPieces(message, [&](char *data, int bytes) {
    checkMpi(MPI_Isend(data, bytes, MPI_BYTE, message.peer,
                       static_cast<int>(kind), comm, addTo(requests, bytes)),
             "MPI_Isend");
  });
  sentBytes += message.bytes;
}

/// Leaves the core to others for `time`, or for a moment if that is zero.
static void rest(Microseconds time) {
  if (time == Microseconds::zero())
    return Turn::yield();
  // Linux adds 50 microseconds to a nap unless the thread asks for less.
  [[maybe_unused]] static thread_local int slack =
      prctl(PR_SET_TIMERSLACK, /*nanoseconds=*/1000UL, 0, 0, 0);
  Turn::nap(std::chrono::duration_cast<std::chrono::microseconds>(time));
}

/// A look at MPI reads one piece from a socket, and only the next look tells
/// what that has completed.
static constexpr int kLooksAfterNap = 4;

void MpiChannel::await(Requests &requests) {
  std::vector<MPI_Request> handles(requests.handles.size());
  for (std::size_t i = 0; i < handles.size(); ++i)
    std::memcpy(static_cast<void *>(&handles[i]), &requests.handles[i],
                sizeof(MPI_Request));
  std::vector<int> finished(handles.size());
  Microseconds message = speed.timeOf(requests.largestBytes);
  Turn::Clock::time_point lastNews = Turn::Clock::now();
  int looks = kLooksAfterNap;
  for (std::size_t pending = handles.size(); pending > 0;) {
    int count = 0;
    checkMpi(MPI_Testsome(static_cast<int>(handles.size()), handles.data(),
                          &count, finished.data(), MPI_STATUSES_IGNORE),
             "MPI_Testsome");
    failure.check();
    if (count == MPI_UNDEFINED)
      break;
    pending -= static_cast<std::size_t>(count);
    if (count > 0) {
      lastNews = Turn::Clock::now();
      looks = kLooksAfterNap;
    } else if (--looks == 0) {
      Microseconds nap =
          napAfter(Turn::Clock::now() - lastNews, message, Turn::isAlone());
      rest(nap);
      looks = nap > Microseconds::zero() ? kLooksAfterNap : 1;
    }
  }
  requests.handles.clear();
  requests.largestBytes = 0;
}

// One large message each way would not use both directions of a TCP link: the
// receiver's answer that lets the second begin queues behind the first.
// Segments need no answer.
void MpiChannel::stream(std::vector<Lane> lanes,
                        const std::function<void()> &moved) {
  constexpr std::size_t kWindow = 16;
  std::vector<MPI_Request> handles(lanes.size() * kWindow, MPI_REQUEST_NULL);
  auto postNext = [&](std::size_t place) {
    Lane &lane = lanes[place / kWindow];
    if (lane.messages.empty())
      return;
    Message &left = lane.messages.front();
    auto bytes = static_cast<int>(std::min(lane.segment, left.bytes));
    auto tag = static_cast<int>(MessageKind::stream);
    if (lane.sends)
      checkMpi(MPI_Isend(left.data, bytes, MPI_BYTE, left.peer, tag, comm,
                         &handles[place]),
               "MPI_Isend");
    else
      checkMpi(MPI_Irecv(left.data, bytes, MPI_BYTE, left.peer, tag, comm,
                         &handles[place]),
               "MPI_Irecv");
    left.data = static_cast<char *>(left.data) + bytes;
    left.bytes -= bytes;
    if (left.bytes == 0)
      lane.messages.pop_front();
  };
  for (std::size_t place = 0; place < handles.size(); ++place)
    postNext(place);

  std::vector<int> finished(handles.size());
  Turn::Clock::time_point lastNews = Turn::Clock::now();
  SegmentPace pace;
  for (int looks = kLooksAfterNap;;) {
    int count = 0;
    checkMpi(MPI_Testsome(static_cast<int>(handles.size()), handles.data(),
                          &count, finished.data(), MPI_STATUSES_IGNORE),
             "MPI_Testsome");
    failure.check();
    if (count == MPI_UNDEFINED)
      return;
    Turn::Clock::time_point now = Turn::Clock::now();
    if (count > 0) {
      for (int i = 0; i < count; ++i)
        postNext(static_cast<std::size_t>(finished[i]));
      moved();
      pace.note(now - std::exchange(lastNews, now));
      looks = kLooksAfterNap;
    } else if (--looks == 0) {
      Microseconds nap = pace.napAfter(now - lastNews, Turn::isAlone());
      rest(nap);
      looks = nap > Microseconds::zero() ? kLooksAfterNap : 1;
    }
  }
}

void MpiChannel::allGather(const void *mine, void *all, std::int64_t bytes) {
  Requests requests;
  checkMpi(MPI_Iallgather(mine, static_cast<int>(bytes), MPI_BYTE, all,
                          static_cast<int>(bytes), MPI_BYTE, comm,
                          addTo(requests, bytes)),
           "MPI_Iallgather");
  await(requests);
}

void MpiChannel::broadcast(void *data, std::int64_t bytes, int root) {
  forPieces({root, data, bytes}, [&](char *piece, int size) {
    Requests requests;
    checkMpi(
        MPI_Ibcast(piece, size, MPI_BYTE, root, comm, addTo(requests, size)),
        "MPI_Ibcast");
    await(requests);
  });
}

MPI_Comm MpiChannel::split(int colour, int key) {
  MPI_Comm part;
  checkMpi(MPI_Comm_split(comm, colour, key, &part), "MPI_Comm_split");
  return part;
}
