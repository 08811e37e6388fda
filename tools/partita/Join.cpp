//===- Join.cpp - partita join --------------------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "Join.h"
#include "HostOptions.h"
#include "tools/launcher/Jobs/Process.h"
#include "tools/launcher/Rendezvous/Copies.h"
#include <poll.h>
#include <unistd.h>

namespace partita::driver {

namespace {

constexpr char kWithoutCommand[] =
    R"(Without a command, the process that has started partita join does the work.
Copy 0 then prints "joined DIRECTORY" for $PARTITA_COPIES, sends that process
SIGTERM if the job is to stop, and reads its exit code from the standard input.
An error is printed as "error TEXT". partita_torch.train works in this way.
)";

class ChildWork : public copies::Work {
public:
  explicit ChildWork(std::function<int()> main) : main(std::move(main)) {}

  void start(const std::string &directory) override {
    setenv(kCopiesVariable, directory.c_str(), /*replace=*/1);
    child.emplace(
        [this] {
          forgetScheduler();
          int code = main();
          // The child ends without destructors.
          llvm::outs().flush();
          return code;
        },
        launch::ProcessOptions{/*captures=*/false, SIGTERM});
  }
  std::optional<int> poll() override { return child ? child->poll() : -1; }
  void stop() override {
    if (child)
      child->signal(SIGTERM);
  }

private:
  std::function<int()> main;
  std::optional<launch::Process> child;
};

class ParentWork : public copies::Work {
public:
  void start(const std::string &directory) override {
    llvm::outs() << "joined " << directory << '\n';
    llvm::outs().flush();
  }
  std::optional<int> poll() override {
    if (pollfd input = {STDIN_FILENO, POLLIN, 0}; ::poll(&input, 1, 0) <= 0)
      return std::nullopt;
    char text[16] = {};
    return read(STDIN_FILENO, text, sizeof(text) - 1) > 0
               ? int(std::strtol(text, nullptr, 10))
               : -1;
  }
  void stop() override {
    if (getppid() == parent)
      kill(parent, SIGTERM);
  }

private:
  pid_t parent = getppid();
};

int report(const copies::Outcome &outcome) {
  if (!outcome.error.empty())
    fail(outcome.error);
  return outcome.exitCode;
}

int execute(const Words &command) {
  launch::execute(command);
  return kFailure;
}

/// Scripts often give these options to one copy only, or let them differ.
bool mayDiffer(llvm::StringRef option) {
  return llvm::is_contained({"--quiet", "--tensorboard", "--html",
                             "--cache-dir", "--config", "--host-timeout",
                             "--trust-network"},
                            option.split('=').first);
}

copies::Request requestOf(const Launch &launch, Words options,
                          const launch::RemoteOptions &remote) {
  llvm::erase_if(options, mayDiffer);
  return {launch, options, remote.timeout, remote.trustsNetwork};
}

} // namespace

std::optional<Launch> findCopies() {
  std::optional<Launch> launch = detectLaunch();
  return launch && launch->size > 1 ? launch : std::nullopt;
}

int runOnce(const Launch &launch, const Command &line,
            const launch::RemoteOptions &remote,
            const std::function<int()> &work) {
  Words options = line.operands;
  for (const auto &[name, value] : line.givenOptions)
    options.push_back(launch::Flag{name, value}.word());
  // Only the order among the values of one option matters.
  llvm::stable_sort(options, [](llvm::StringRef a, llvm::StringRef b) {
    return a.split('=').first < b.split('=').first;
  });
  ChildWork child(work);
  return report(copies::takePart(requestOf(launch, options, remote), child));
}

int runJoin(const Words &words) {
  Command line(
      "join", "[options] -- COMMAND...",
      "Joins the processes (copies) that Slurm or torchrun has started, and "
      "runs COMMAND only in the first. A partita train within COMMAND trains "
      "on all their hosts. partita train alone needs no partita join.");
  launch::RemoteOptions remote;
  Words options;
  line.number("--host-timeout", "SECONDS",
              "give up on a copy that is silent for this long, or that has not "
              "joined in five times as long (default 60)",
              remote.timeout, 2);
  addTrustOption(line, remote);
  line.option("--same", "TEXT",
              "a text that must be the same in all copies; may be repeated "
              "(default: the words of the command)",
              [&](const std::string &text) {
                options.push_back(text);
                return "";
              })
      .repeatable();
  line.epilogue(kWithoutCommand);
  auto end = llvm::find(words, "--");
  if (std::optional<int> code = line.parse({words.begin(), end}))
    return *code;
  Words command(end + (end != words.end()), words.end());
  std::optional<Launch> launch = findCopies();
  if (!line.operands.empty() || (command.empty() && !launch))
    return line.usageError("expected a command after --");
  if (remote.trustsNetwork)
    setenv(launch::kTrustVariable, "1", /*replace=*/1);
  if (!launch)
    return execute(command);
  copies::Request request =
      requestOf(*launch, options.empty() ? command : options, remote);
  if (!command.empty()) {
    ChildWork child([&] { return execute(command); });
    return report(copies::takePart(request, child));
  }
  ParentWork parent;
  copies::Outcome outcome = copies::takePart(request, parent);
  if (!outcome.error.empty())
    llvm::outs() << "error " << outcome.error << '\n';
  // The parent may be gone.
  llvm::outs().flush();
  llvm::outs().clear_error();
  return outcome.exitCode;
}

} // namespace partita::driver
