//===- SampleServer.cpp - The Python processes that run a Dataset ---------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "data/SampleServer.h"

#include "base/HostShare.h"
#include "data/EntryShapes.h"
#include "data/Labels.h"
#include "io/ArrayView.h"

#include <nlohmann/json.hpp>

#include <algorithm>
#include <csignal>
#include <cstring>
#include <fcntl.h>
#include <random>
#include <spawn.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <sys/wait.h>
#include <thread>
#include <unistd.h>

using namespace partita;

/// Takes the result of a system call that opens a descriptor.
static Descriptor opened(int number) {
  // Those up to 5 are given to the server, and must not replace one another.
  constexpr int kFirstFree = 6;
  Descriptor low(number),
      high(number < 0 ? -1 : fcntl(number, F_DUPFD_CLOEXEC, kFirstFree));
  if (high.get() < 0)
    throw Error(std::string("cannot start the workers of a Dataset: ") +
                std::strerror(errno));
  return high;
}

//===----------------------------------------------------------------------===//
// Messages
//===----------------------------------------------------------------------===//

void ServerLink::send(const Json &message) {
  std::string text = dumpJson(message) + '\n';
  for (std::size_t done = 0; done < text.size();) {
    ssize_t sent =
        ::send(socket.get(), &text[done], text.size() - done, MSG_NOSIGNAL);
    if (sent < 0 && errno != EINTR)
      return;
    done += std::max<ssize_t>(sent, 0);
  }
}

Json ServerLink::receive(Descriptor *memory) {
  // The server only answers, so nothing follows the end of a line.
  std::string text;
  while (text.empty() || text.back() != '\n') {
    char bytes[4096];
    alignas(cmsghdr) char control[CMSG_SPACE(sizeof(int))];
    iovec piece{bytes, sizeof(bytes)};
    msghdr message{};
    message.msg_iov = &piece;
    message.msg_iovlen = 1;
    message.msg_control = control;
    message.msg_controllen = sizeof(control);
    ssize_t count = recvmsg(socket.get(), &message, MSG_CMSG_CLOEXEC);
    if (count < 0 && errno == EINTR)
      continue;
    if (count <= 0)
      return nullptr;
    text.append(bytes, count);
    if (cmsghdr *rights = CMSG_FIRSTHDR(&message); rights && memory) {
      int number = -1;
      std::memcpy(&number, CMSG_DATA(rights), sizeof(number));
      *memory = Descriptor(number);
    }
  }
  Json answer;
  return parseJson(text, answer) ? Json() : answer;
}

void ServerLink::interrupt() { shutdown(socket.get(), SHUT_RDWR); }

/// Calls `bind` or `connect` with an address of Linux's abstract namespace.
template <typename Call>
static bool callOn(Call call, const Descriptor &socket,
                   const std::string &name) {
  sockaddr_un address{AF_UNIX, {}};
  std::size_t length =
      name.copy(&address.sun_path[1], sizeof(address.sun_path) - 1);
  return call(socket.get(), reinterpret_cast<sockaddr *>(&address),
              socklen_t(offsetof(sockaddr_un, sun_path) + 1 + length)) == 0;
}

static Descriptor newSocket() {
  return opened(socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0));
}

ServerLink SampleServer::connect() const {
  // The process that has bound the name may not listen yet.
  constexpr int kAttempts = 100;
  Descriptor socket = newSocket();
  for (int attempt = 0; attempt < kAttempts && !callOn(::connect, socket, name);
       ++attempt)
    std::this_thread::sleep_for(std::chrono::milliseconds(10));
  ucred peer{};
  socklen_t size = sizeof(peer);
  bool isOwn =
      getsockopt(socket.get(), SOL_SOCKET, SO_PEERCRED, &peer, &size) == 0 &&
      peer.uid == geteuid();
  return ServerLink(isOwn ? std::move(socket) : Descriptor());
}

//===----------------------------------------------------------------------===//
// The server's process
//===----------------------------------------------------------------------===//

std::string partita::serverScript() {
  Json sources = {
#include "ServerSources.inc"
  };
  return "SOURCES = " + dumpJson(sources) + R"python(
import sys
del sys.path[0]
import importlib.util

class Finder:
    def find_spec(self, name, path, target=None):
        if name.partition(".")[0] == "_partita":
            return importlib.util.spec_from_loader(name, self, is_package="." not in name)
    def create_module(self, spec):
        return None
    def exec_module(self, module):
        source = SOURCES.get(module.__name__.partition(".")[2], "")
        exec(compile(source, "<" + module.__name__ + ">", "exec"), vars(module))

sys.meta_path.insert(0, Finder())
if sys.version_info < (3, 9):
    sys.exit(sys.executable + " is older than Python 3.9")
importlib.import_module("_partita.guard").main()
)python";
}

Json partita::describeDatasets(const DataOptions &options, std::uint64_t seed) {
  Json request = {{"seed", seed}, {"datasets", Json::array()}};
  for (const std::string &path : options.datasets())
    if (std::optional<DatasetName> dataset = DatasetName::parse(path))
      request["datasets"].push_back(Json::array(
          {dataset->file, dataset->name, /*evaluates=*/path != options.path}));
  return request;
}

std::string SampleServer::newName() {
  std::random_device random;
  return "partita-" + std::to_string(random()) + "-" + std::to_string(random());
}

static int workersFor(const Program &program, const DataOptions &options) {
  // On CPUs the step itself needs most cores.
  int share = usableCores() / (program.target == "cuda" ? 2 : 4);
  return std::max(1, options.workers.value_or(std::min(share, 8)));
}

static std::string numpyNameOf(DType type) {
  if (type == DType::boolean)
    return "bool";
  char kind = nameOf(type)[0];
  return (kind == 'f'   ? "float"
          : kind == 'u' ? "uint"
                        : "int") +
         std::to_string(8 * sizeOf(type));
}

static Json describeInputs(const Program &program, const DataOptions &options,
                           const std::map<std::string, std::int64_t> &offsets) {
  Json inputs = Json::array();
  for (const Input &input : program.inputs) {
    std::string array = arrayNameOf(program, input);
    auto key = options.arrayNames.find(array);
    inputs.push_back(
        {{"name", array},
         {"shape", sampleDims(input.tensor.dims)},
         {"dtype", numpyNameOf(SampleServer::storedType(input))},
         {"offset", offsets.at(array)},
         {"is_target", isTarget(program, input)},
         {"is_optional", input.onlyPredicts || isNextTokens(program, input)},
         {"key", key == options.arrayNames.end() ? "" : key->second}});
  }
  return inputs;
}

SampleServer::SampleServer(const Entries &entries, const DataOptions &options,
                           std::uint64_t seed, std::string name,
                           bool hasOtherHosts, bool evaluates)
    : workers(workersFor(entries.first, options)),
      servesTwice(
          evaluates && countShapes(entries) > 1 &&
          options.datasets() == NameList{options.path} &&
          (options.evalPath.empty() || options.evalPath == options.path)),
      name(std::move(name)) {
  constexpr std::int64_t kAlignment = 64;
  std::map<std::string, std::int64_t> largest;
  for (std::size_t entry = 0; entry < entries.size(); ++entry)
    for (const Input &input : entries[entry].inputs) {
      std::int64_t &bytes = largest[arrayNameOf(entries[entry], input)];
      bytes = std::max(bytes, elementsOf(sampleDims(input.tensor.dims)) *
                                  std::int64_t(sizeOf(storedType(input))));
    }
  for (const auto &[array, bytes] : largest) {
    offsets[array] = slotBytes;
    slotBytes += (bytes / kAlignment + 1) * kAlignment;
  }
  Json request = describeDatasets(options, seed);
  if (Json &datasets = request["datasets"]; servesTwice)
    datasets.push_back({datasets[0][0], datasets[0][1], /*evaluates=*/true});
  request["workers"] = workers;
  request["counts_copies"] = options.countsCopies;
  request["has_other_hosts"] = hasOtherHosts;
  for (bool trains : {true, false})
    for (const std::size_t entry : selectShapes(entries, trains))
      request["entries"][trains ? "training" : "evaluation"].push_back(
          {{"number", entry},
           {"rows",
            trains ? entries[entry].globalBatch : entries[entry].inputBatch()},
           {"trains", entries.trains(entry)},
           {"inputs", describeInputs(entries[entry], options, offsets)}});
  request["slot_bytes"] = slotBytes;
  if (Descriptor listener = newSocket(); callOn(::bind, listener, this->name))
    start(listener, request);
}

void SampleServer::start(const Descriptor &listener, const Json &request) {
  listen(listener.get(), SOMAXCONN);
  // Unlike /dev/shm, which containers keep small, this has no limit of its own.
  Descriptor memory = opened(memfd_create("partita-samples", MFD_CLOEXEC));
  Descriptor script = opened(memfd_create("partita-server", MFD_CLOEXEC));
  // With many entries, the request is too long for an argument.
  std::string text =
      "import sys\nsys.argv[1] = " + dumpJson(Json(dumpJson(request))) + "\n" +
      serverScript();
  int ends[] = {-1, -1};
  bool isReady = pwrite(script.get(), text.data(), text.size(), 0) ==
                     ssize_t(text.size()) &&
                 pipe2(ends, O_CLOEXEC) == 0;
  Descriptor watched = opened(isReady ? ends[0] : -1);
  lifeline = Descriptor(ends[1]);

  // A library that finds MPI's variables would try to join the job.
  std::vector<char *> variables;
  for (char **each = environ; *each; ++each)
    if (std::string_view variable = *each;
        !variable.starts_with("OMPI_") && !variable.starts_with("PMI"))
      variables.push_back(*each);
  variables.push_back(nullptr);

  posix_spawn_file_actions_t files;
  posix_spawn_file_actions_init(&files);
  posix_spawn_file_actions_adddup2(&files, script.get(), STDIN_FILENO);
  int number = STDERR_FILENO;
  for (int given : {listener.get(), memory.get(), watched.get()})
    posix_spawn_file_actions_adddup2(&files, given, ++number);
  // In a session of its own, it does not get the Ctrl-C that ends a step.
  posix_spawnattr_t attributes;
  posix_spawnattr_init(&attributes);
  posix_spawnattr_setflags(&attributes,
                           POSIX_SPAWN_SETSID | POSIX_SPAWN_SETSIGMASK);
  sigset_t none;
  sigemptyset(&none);
  posix_spawnattr_setsigmask(&attributes, &none);
  std::string words[] = {"sh", "-c", kRunPython, "sh", ""};
  std::vector<char *> arguments;
  for (std::string &word : words)
    arguments.push_back(word.data());
  arguments.push_back(nullptr);
  int error = posix_spawn(&child, "/bin/sh", &files, &attributes,
                          arguments.data(), variables.data());
  posix_spawnattr_destroy(&attributes);
  posix_spawn_file_actions_destroy(&files);
  if (error != 0)
    throw Error(std::string("cannot start Python: ") + std::strerror(error));
}

SampleServer::~SampleServer() {
  lifeline = Descriptor();
  while (child > 0 && waitpid(child, nullptr, 0) < 0 && errno == EINTR) {
  }
}
