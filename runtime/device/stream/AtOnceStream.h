//===- AtOnceStream.h - A stream without a queue ----------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// For communicators over host memory that are used by the work of another
// stream: that one keeps the order.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DEVICE_STREAM_ATONCESTREAM_H
#define PARTITA_DEVICE_STREAM_ATONCESTREAM_H

#include "partita/device.h"

namespace partita {

/// Does its work at once on the calling thread.
class AtOnceStream final : public Stream {
public:
  explicit AtOnceStream(Device &device) : Stream(device) {}
  void record(Event &) override {}
  void wait(Event &) override {}
  void sync() override {}
  void communicate(const char *, std::function<void()> work) override {
    work();
  }
};

} // namespace partita

#endif // PARTITA_DEVICE_STREAM_ATONCESTREAM_H
