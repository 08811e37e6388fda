//===- CudnnPass.h - A pass of attention as calls of cuDNN ------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A mask is data, and the host never reads it. So kernels translate it into a
// form that cuDNN documents, and mark the queries that this form cannot
// express. The blocked path then computes those.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_KERNELS_CUDA_CUDNNPASS_H
#define PARTITA_KERNELS_CUDA_CUDNNPASS_H

#include "AttentionBlocks.h"
#include "CudnnAttention.h"

namespace partita::kernels {

/// Is far, and makes all probabilities of a query 0.
constexpr float kSilentLogSum = 1e30f;

/// Returns the number that cuDNN's backward pass needs for a query.
PARTITA_HOST_DEVICE inline float logSumOf(const float *statistics,
                                          std::int64_t position) {
  return statistics[2 * position] + statistics[2 * position + 1];
}

/// Keeps the number that cuDNN's forward pass gave for a query.
PARTITA_HOST_DEVICE inline void keepLogSum(float logSum, std::int64_t position,
                                           float *statistics, float *logSums) {
  logSums[position] = statistics[2 * position] = logSum;
  statistics[2 * position + 1] = 0.0f;
}

/// What a thread moves at once of a row of 16-bit features.
struct alignas(kCudnnAlignment) FeatureVector {
  static constexpr int kFeatures = kCudnnAlignment / 2;
  std::uint32_t words[kCudnnAlignment / 4];
};

AttentionProblem problemOf(const AttentionPlan &plan);

/// Says why cuDNN cannot read or write the tensors of a pass, or returns "".
std::string strideObstacle(const AttentionPlan &plan, AttentionPass pass);

/// Throws the `Error` for a pass with dropout that cannot use cuDNN, although
/// the other pass would.
[[noreturn]] void refuseUnlikePasses(const std::string &obstacle);

class CudnnPass {
public:
  /// Null if cuDNN does not compute this pass; `obstacle` then says why. No
  /// size of the plan is 0.
  static std::unique_ptr<CudnnPass>
  make(Device &device, const AttentionPlan &plan, AttentionPass pass,
       std::string &obstacle, std::int64_t mostBytes = kMostCallBytes);

  virtual ~CudnnPass() = default;

  std::size_t workspaceBytes() const { return bytes; }
  /// Whether the blocked path must follow, for the queries that are far.
  bool leavesQueries() const { return choice.form != MaskForm::none; }

  /// Both write `logSums`, [batch, heads, queries], where a query that they
  /// leave out is far. The addresses of all heads are multiples of
  /// kCudnnAlignment.
  virtual void forward(Stream &stream, const AttentionInputs &in, void *y,
                       float *statistics, float *logSums,
                       char *workspace) const = 0;
  virtual void backward(Stream &stream, const AttentionInputs &in,
                        const AttentionGradients &call, float *logSums,
                        char *workspace) const = 0;

protected:
  CudnnPass(const AttentionPlan &plan, AttentionPass pass, CudnnChoice choice)
      : plan(plan), pass(pass), choice(std::move(choice)) {}

  /// Makes the graphs and lays out the workspace. Returns cuDNN's objection, if
  /// it has one.
  virtual std::string build(Device &device) = 0;

  /// Describes a call on the tensors as they lie, without a mask.
  CudnnCall plainCall() const;
  /// Returns the offset of a new part of the workspace.
  std::size_t reserve(std::size_t partBytes);
  /// Returns the first row of a sample and head of a 16-bit tensor.
  static void *headOf(const void *tensor, const HeadStrides &strides,
                      std::int64_t sample, std::int64_t head);

  /// The room that `seedDropout` needs.
  static constexpr std::size_t kSeedBytes = 2 * kCudnnAlignment;
  /// Gives a call the seed of its dropout, if there is any. The seed follows
  /// from the place of the call in the unsharded scores, so it is the same in
  /// both passes and differs between ranks and micro-batches. `number` tells
  /// apart calls that begin at the same sample and query head.
  void seedDropout(Stream &stream, const DropoutDraw &draw, std::int64_t sample,
                   std::int64_t head, std::int64_t number, char *room,
                   CudnnOperands &operands) const;

  /// Sets dk and dv to 0: all rows, or those of sample b from
  /// lengths[b] on.
  void clearKeyGradients(Stream &stream, const AttentionGradients &call,
                         const std::int32_t *lengths = nullptr) const;

  AttentionPlan plan;
  AttentionPass pass;
  CudnnChoice choice;

private:
  static std::unique_ptr<CudnnPass>
  built(Device &device, const AttentionPlan &plan, AttentionPass pass,
        const CudnnChoice &choice, std::string &obstacle);
  static std::string dropoutObstacle(Device &device, AttentionPlan plan,
                                     const CudnnChoice &choice);

  std::size_t bytes = 0;
};

/// For all forms but `ragged`: cuDNN works on the tensors where they lie.
std::unique_ptr<CudnnPass> inPlacePass(const AttentionPlan &plan,
                                       AttentionPass pass,
                                       const CudnnChoice &choice);
std::unique_ptr<CudnnPass> raggedPass(const AttentionPlan &plan,
                                      AttentionPass pass,
                                      const CudnnChoice &choice);

} // namespace partita::kernels

#endif // PARTITA_KERNELS_CUDA_CUDNNPASS_H
