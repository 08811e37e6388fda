//===- Parallel.cpp - Work on several cores -------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "base/Parallel.h"

#include <algorithm>
#include <atomic>
#include <exception>
#include <future>
#include <vector>

void partita::forEachInParallel(std::int64_t count, int threads,
                                const std::function<void(std::int64_t)> &work) {
  std::vector<std::exception_ptr> errors(static_cast<std::size_t>(count));
  std::atomic<std::int64_t> next{0};
  auto takeWork = [&] {
    for (std::int64_t index = next++; index < count; index = next++)
      try {
        work(index);
      } catch (...) {
        errors[static_cast<std::size_t>(index)] = std::current_exception();
      }
  };
  {
    // A future of std::async waits for its thread when it is destroyed.
    std::vector<std::future<void>> helpers;
    for (std::int64_t i = 1; i < std::min<std::int64_t>(threads, count); ++i)
      helpers.push_back(std::async(std::launch::async, takeWork));
    takeWork();
  }
  for (const std::exception_ptr &error : errors)
    if (error)
      std::rethrow_exception(error);
}
