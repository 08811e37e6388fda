//===- KernelChecks.cpp - Library kernels against plain loops -------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "train/check/KernelChecks.h"
#include "train/check/Trial.h"

#include <set>
#include <utility>

using namespace partita;
using namespace partita::kernels;

/// Returns the calls of this thread's kernels, each of them once.
static std::vector<LibraryCall> takeDistinctCalls() {
  std::set<std::string> seen;
  std::vector<LibraryCall> calls;
  for (LibraryCall &call : std::exchange(libraryCalls(), {})) {
    std::string key = describe(call);
    if (const auto *attention = std::get_if<AttentionCall>(&call))
      for (const AttentionStrides &all :
           {attention->strides, attention->gradients})
        for (const HeadStrides &each : {all.q, all.k, all.v, all.y})
          key += toString({each.offset, each.batch, each.head, each.row});
    if (seen.insert(key).second)
      calls.push_back(std::move(call));
  }
  return calls;
}

static void runTrial(Stream &stream, const LibraryCall &call) {
  check::Trial trial(stream, describe(call));
  std::visit([&](const auto &each) { check::run(trial, each); }, call);
}

std::string partita::checkKernels(Stream &stream) {
  int counts[std::variant_size_v<LibraryCall>] = {};
  for (const LibraryCall &call : takeDistinctCalls()) {
    runTrial(stream, call);
    ++counts[call.index()];
  }
  return std::to_string(counts[0] + counts[3]) + " matmuls, " +
         std::to_string(counts[1]) + " convolutions and " +
         std::to_string(counts[2]) + " attentions are right";
}

std::string partita::repairKernels(Stream &stream) {
  std::string replaced;
  for (const LibraryCall &call : takeDistinctCalls())
    try {
      runTrial(stream, call);
    } catch (const check::WrongResult &wrong) {
      if (!std::holds_alternative<AttentionCall>(call))
        throw;
      trustsLibraryAttention() = false;
      runTrial(stream, call);
      replaced =
          wrong.what() +
          std::string(
              ". Partita's own attention takes its place, which is slower");
    }
  return replaced;
}
