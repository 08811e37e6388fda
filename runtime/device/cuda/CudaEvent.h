//===- CudaEvent.h - A point in a CUDA stream -------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_DEVICE_CUDA_CUDAEVENT_H
#define PARTITA_RUNTIME_DEVICE_CUDA_CUDAEVENT_H

#include "partita/cuda.h"

namespace partita {

/// A point in a CUDA stream.
class CudaEvent final : public Event::State {
public:
  /// Events with time can be subtracted, at some cost.
  explicit CudaEvent(bool withTime = false);
  CudaEvent(const CudaEvent &) = delete;
  CudaEvent &operator=(const CudaEvent &) = delete;
  ~CudaEvent() override { cudaEventDestroy(native); }

  void record(cudaStream_t stream) {
    PARTITA_CHECK(cudaEventRecord(native, stream));
  }
  /// While the stream is captured: makes the graph record it.
  void recordInGraph(cudaStream_t stream) {
    PARTITA_CHECK(
        cudaEventRecordWithFlags(native, stream, cudaEventRecordExternal));
  }
  /// Later work of the stream waits for the latest record, if there is one.
  void holdUp(cudaStream_t stream) {
    PARTITA_CHECK(cudaStreamWaitEvent(stream, native, 0));
  }
  /// Whether all work before the latest record is done.
  bool isReached() const;
  /// Whether this event has been reached, and after the other one, which has
  /// been, too. A graph may record it anew at any time.
  bool isReachedAfter(const CudaEvent &other) const;
  /// Seconds between two events that have been reached.
  static double seconds(const CudaEvent &from, const CudaEvent &to);

  /// Where it was recorded last, see CapturedStep::place.
  int place = 0;
  /// Whether a stream for copies has recorded it last.
  bool followsCopies = false;

private:
  cudaEvent_t native = nullptr;
};

} // namespace partita

#endif // PARTITA_RUNTIME_DEVICE_CUDA_CUDAEVENT_H
