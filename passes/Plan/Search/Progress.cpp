//===- Progress.cpp - How far a long search has come ----------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Plan/Search/Progress.h"
#include "llvm/Support/Debug.h"
#include <atomic>
#include <sys/ioctl.h>
#include <unistd.h>

namespace partita::planner {

static thread_local Progress *currentProgress = nullptr;
static std::atomic<bool> isProgressSilenced = false;

Progress::Progress(mlir::MLIRContext *context)
    : outer(std::exchange(currentProgress, this)),
      rewrites(llvm::errs().is_displayed() && !llvm::DebugFlag),
      begin(std::chrono::steady_clock::now()), processorBegin(std::clock()),
      interval(rewrites ? 0.1 : 20), due(rewrites ? 2 : interval),
      handler(context, [this](mlir::Diagnostic &) {
        erase();
        return mlir::failure();
      }) {
  double seconds = 0;
  if (const char *given = std::getenv("PARTITA_PROGRESS_SECONDS");
      given && !llvm::StringRef(given).getAsDouble(seconds) && seconds >= 0)
    interval = due = seconds;
}

Progress::~Progress() {
  erase();
  currentProgress = outer;
}

void Progress::note(const llvm::Twine &activity) {
  if (currentProgress && !isProgressSilenced)
    currentProgress->show(activity);
}

void Progress::silence() { isProgressSilenced = true; }

void Progress::show(const llvm::Twine &activity) {
  std::chrono::duration<double> wall = std::chrono::steady_clock::now() - begin;
  double seconds = wall.count();
  // A busy host must not make the log of a short search longer.
  if (!rewrites)
    seconds = std::min(seconds,
                       double(std::clock() - processorBegin) / CLOCKS_PER_SEC);
  if (seconds < due)
    return;
  due = seconds + interval;
  std::string line =
      ("planning, " + llvm::Twine(int64_t(wall.count())) + " s: " + activity)
          .str();
  if (!rewrites) {
    llvm::errs() << line + '\n';
    return;
  }
  // A line that wraps cannot be rewritten.
  winsize size = {};
  bool hasWidth = ioctl(STDERR_FILENO, TIOCGWINSZ, &size) == 0 && size.ws_col;
  llvm::errs() << '\r' + line.substr(0, (hasWidth ? size.ws_col : 80) - 1) +
                      "\033[K";
  isShown = true;
}

void Progress::erase() {
  if (std::exchange(isShown, false))
    llvm::errs() << "\r\033[K";
}

} // namespace partita::planner
