//===- ThreadLauncher.cpp - Ranks as threads of one process ---------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "runtime/base/Signals.h"
#include "runtime/io/File.h"
#include "tools/lib/Launch/Launcher.h"
#include "tools/lib/Launch/Process.h"
#include <filesystem>

namespace partita::launch {

namespace {

class ThreadLauncher : public Launcher {
public:
  explicit ThreadLauncher(const RunDirectory &run) : directory(run) {}

  int run(const HostList &, Flags flags) override {
    // Whatever a host still holds of this run becomes stale.
    std::filesystem::remove(directory.mirrorMark());
    Words command = flags.words();
    command.insert(command.begin(), directory.program());
    // An orphan saves and stops; after a second Ctrl-C, this is its second too.
    Process job(command, {/*captures=*/false, SIGINT, directory.lock()});
    int forwarded = 0;
    return job.wait([&] {
      if (int pending = SignalWatch::pending(); pending != forwarded)
        job.signal(forwarded = pending);
    });
  }

private:
  const RunDirectory &directory;
};

} // namespace

std::unique_ptr<Launcher> makeThreadLauncher(const Training &training,
                                             const RunDirectory &run) {
  for (const Flag &flag : training.programFlags)
    if (flag.isInput() && !fileExists(flag.value))
      throw Error(flag.name + ": '" + flag.value + "' does not exist");
  return std::make_unique<ThreadLauncher>(run);
}

} // namespace partita::launch
