//===- SiteSums.h - Sums of an evaluation across sites ----------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// No step crosses sites, but a model's evaluation may need a sum over the whole
// batch. NCCL cannot leave a site, so the hosts add it up while the stream
// waits.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_COMM_RELAY_SITESUMS_H
#define PARTITA_RUNTIME_COMM_RELAY_SITESUMS_H

#include "comm/relay/Sites.h"
#include "device/stream/AtOnceStream.h"

namespace partita {

class SiteSums final : public Communicator {
public:
  /// `hosts` is the same group over host memory.
  explicit SiteSums(std::unique_ptr<Communicator> hosts)
      : Communicator(hosts->rank(), hosts->size()), hosts(std::move(hosts)) {}

  /// Only steps are graphs, and they do not use this.
  bool fitsGraphs() const override { return true; }

private:
  template <typename T>
  void reduce(Device &device, void *data, std::int64_t count,
              Reduction reduction) {
    std::vector<T> values(count);
    device.copyOut(values.data(), data, count * sizeof(T));
    AtOnceStream atOnce(device);
    try {
      hosts->allReduce(atOnce, values.data(), count, reduction);
    } catch (const SitesLost &) {
      // The ranks of the site give up together, when they next meet.
      return;
    }
    device.copyIn(data, values.data(), count * sizeof(T));
  }

  void doAllReduce(Stream &stream, void *data, std::int64_t count, DType type,
                   Reduction reduction, Algorithm,
                   const IssuedCall &issued) override {
    communicate(stream, issued, [] {});
    stream.sync();
    switch (type) {
    case DType::f32:
      return reduce<float>(stream.device, data, count, reduction);
    case DType::f64:
      return reduce<double>(stream.device, data, count, reduction);
    case DType::i32:
      return reduce<std::int32_t>(stream.device, data, count, reduction);
    case DType::i64:
      return reduce<std::int64_t>(stream.device, data, count, reduction);
    default:
      refuse();
    }
  }

  [[noreturn]] static void refuse() {
    throw Error(
        "this model evaluates or predicts with the samples of several sites "
        "together, which needs more than ssh between them; do so after the "
        "run, or give --relay off on hosts that reach each other");
  }
  void doAllGather(Stream &, void *, const Counts &, DType,
                   const IssuedCall &) override {
    refuse();
  }
  void doReduceScatter(Stream &, void *, const Counts &, DType, Reduction,
                       const IssuedCall &) override {
    refuse();
  }
  void doPush(Stream &, void *, const Counts &, DType, Reduction, int,
              const IssuedCall &) override {
    refuse();
  }
  void doFetch(Stream &, void *, const Counts &, DType, int,
               const IssuedCall &) override {
    refuse();
  }
  void doBroadcast(Stream &, void *, std::int64_t, DType, int,
                   const IssuedCall &) override {
    refuse();
  }
  void doExchange(Stream &, const void *, const Counts &, void *,
                  const Counts &, DType, const IssuedCall &) override {
    refuse();
  }

  const std::unique_ptr<Communicator> hosts;
};

} // namespace partita

#endif // PARTITA_RUNTIME_COMM_RELAY_SITESUMS_H
