//===- Session.cpp - A command that runs in another copy ------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "tools/launcher/Rendezvous/Session.h"
#include "runtime/base/Clock.h"
#include "runtime/base/Signals.h"
#include "tools/launcher/Jobs/Process.h"
#include <algorithm>
#include <array>
#include <cmath>
#include <cstdio>
#include <fcntl.h>
#include <fstream>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <thread>

namespace partita::copies {

using namespace net;

/// The connections of a session have the numbers of the standard streams.
constexpr int kControl = 3, kConnections = 4;
constexpr double kSecondsToConnect = 30;
/// ssh has this exit code for a failure of its own.
constexpr int kLoginFailed = 255;

using Connections = std::array<Peer, kConnections>;

static Key keyOf(const std::string &secret) {
  return Key::derive(secret, "session");
}

static int reportGone(const std::string &target) {
  std::fprintf(stderr, "the copy on %s has ended\n", target.c_str());
  return launch::kCopyIsGone;
}

int requestSession(const std::string &directory, const std::string &target,
                   const std::string &command) {
  std::string route = directory + "/" + kRoute + target, address,
              secret = randomSecret();
  if (!(std::ifstream(route) >> address))
    return reportGone(target);
  Connections peers;
  {
    Gate gate(address, /*port=*/0, keyOf(secret));
    Peer::connect(directory + "/" + kLeaderSocket)
        .send({target, std::to_string(gate.port()), secret});
    auto start = std::chrono::steady_clock::now();
    for (int next = 0; next < kConnections;) {
      if (access(route.c_str(), F_OK) != 0)
        return reportGone(target);
      if (secondsSince(start) > kSecondsToConnect) {
        std::fprintf(stderr,
                     "%s cannot connect to TCP port %d of %s; let the firewall "
                     "accept ports 1024 to 65535 from the job's other hosts\n",
                     target.c_str(), gate.port(), address.c_str());
        return kLoginFailed;
      }
      std::optional<Gate::Arrival> arrival = gate.next();
      for (int each = 0; arrival && each < kConnections; ++each)
        if (arrival->message == Message{std::to_string(each)}) {
          peers[each] = std::move(arrival->peer);
          ++next;
        }
    }
  }
  peers[kControl].send({command});
  // The input may never end, so its thread outlives this function.
  std::thread([input = std::move(peers[STDIN_FILENO])]() mutable {
    input.sendStream(STDIN_FILENO);
  }).detach();
  auto passOn = [&](int stream) {
    if (!peers[stream].receiveStream(stream))
      _exit(reportGone(target));
    // The sender must learn that nobody reads any more.
    peers[stream] = Peer();
  };
  std::thread output(passOn, STDOUT_FILENO), errors(passOn, STDERR_FILENO);
  std::optional<Message> code = peers[kControl].receive(HUGE_VAL);
  if (!code)
    _exit(reportGone(target));
  output.join();
  errors.join();
  return int(std::strtol(code->front().c_str(), nullptr, 10));
}

/// Runs a command with a pipe for each standard stream, whose other end a
/// thread joins to the stream's connection. Then ends this process.
[[noreturn]] static void runCommand(Connections &peers,
                                    const std::string &command) {
  std::array<Descriptor, kControl> own, theirs;
  for (int stream = 0; stream < kControl; ++stream) {
    int ends[2] = {-1, -1};
    if (pipe2(ends, O_CLOEXEC) != 0)
      _exit(kLoginFailed);
    own[stream] = Descriptor(ends[stream == STDIN_FILENO]);
    theirs[stream] = Descriptor(ends[stream != STDIN_FILENO]);
  }
  pid_t child = fork();
  if (child == 0) {
    for (int stream = 0; stream < kControl; ++stream)
      dup2(theirs[stream].get(), stream);
    execl("/bin/sh", "sh", "-c", command.c_str(), nullptr);
    _exit(kLoginFailed);
  }
  theirs = decltype(theirs)();
  std::signal(SIGPIPE, SIG_IGN);
  auto passOn = [&](int stream) {
    Descriptor pipe = std::move(own[stream]);
    Peer peer = std::move(peers[stream]);
    if (stream == STDIN_FILENO)
      peer.receiveStream(pipe.get());
    else
      peer.sendStream(pipe.get());
  };
  std::thread(passOn, STDIN_FILENO).detach();
  std::thread output(passOn, STDOUT_FILENO), errors(passOn, STDERR_FILENO);
  if (int status = 0; child > 0 && waitpid(child, &status, 0) == child)
    peers[kControl].send({std::to_string(
        WIFEXITED(status) ? WEXITSTATUS(status) : 128 + WTERMSIG(status))});
  output.join();
  errors.join();
  _exit(0);
}

void serveSession(const std::string &leader, const Message &request) {
  if (request.size() != 3 || fork() != 0)
    return;
  setsid();
  prctl(PR_SET_PDEATHSIG, SIGKILL);
  // Slurm signals every process of a job, but only the ranks are to stop.
  for (int number = 1; number < NSIG; ++number)
    std::signal(number, std::count(std::begin(kStopSignals),
                                   std::end(kStopSignals), number) > 0
                            ? SIG_IGN
                            : SIG_DFL);
  Connections peers;
  for (int each = 0; each < kConnections; ++each) {
    peers[each] =
        Peer::connect(leader, int(std::strtol(request[1].c_str(), nullptr, 10)),
                      keyOf(request[2]), kSecondsToConnect);
    peers[each].send({std::to_string(each)});
  }
  if (std::optional<Message> command =
          peers[kControl].receive(kSecondsToConnect))
    runCommand(peers, command->front());
  _exit(0);
}

} // namespace partita::copies
