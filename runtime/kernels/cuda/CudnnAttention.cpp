//===- CudnnAttention.cpp - One pass of cuDNN's fused attention -----------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "CudnnAttention.h"

using namespace partita;
using namespace partita::kernels;

#ifndef PARTITA_HAVE_CUDNN_FRONTEND

std::unique_ptr<CudnnAttention>
CudnnAttention::make(Device &, const AttentionPlan &plan, AttentionPass pass,
                     std::string &obstacle, std::int64_t mostScoreBytes) {
  obstacle = chooseCudnn(plan, pass, CudnnPlatform(), mostScoreBytes).obstacle;
  return nullptr;
}

#else

#include "Libraries.h"
#include "device/cuda/CudaDevice.h"

#define CUDNN_FRONTEND_SKIP_JSON_LIB
#include <cudnn_frontend.h>

#include <unordered_map>

namespace fe = cudnn_frontend;

namespace {

using TensorPointer = std::shared_ptr<fe::graph::Tensor_attributes>;

/// The identifiers of a graph's tensors.
enum Uid : std::int64_t {
  kQ = 1,
  kK,
  kV,
  kY,
  kBias,
  kLogSums,
  kDy,
  kDq,
  kDk,
  kDv
};

/// A tensor as one call sees it.
struct Operand {
  Uid uid;
  Dims shape;
  HeadStrides strides;
  /// Its heads for each key head.
  std::int64_t group;

  bool hasFloats() const { return uid == kBias || uid == kLogSums; }
};

class FrontendAttention final : public CudnnAttention {
public:
  FrontendAttention(const AttentionPlan &plan, AttentionPass pass,
                    const CudnnChoice &choice)
      : plan(withMarginsAsMask(plan)), choice(choice) {
    graph
        .set_io_data_type(plan.type == DType::bf16 ? fe::DataType_t::BFLOAT16
                                                   : fe::DataType_t::HALF)
        .set_intermediate_data_type(fe::DataType_t::FLOAT)
        .set_compute_data_type(fe::DataType_t::FLOAT);
    if (pass == AttentionPass::forward)
      describeForward();
    else
      describeBackward();
  }

  /// Returns cuDNN's objection, if it has one.
  std::string build(cudnnHandle_t handle) {
    auto status = graph.build(handle, {fe::HeurMode_t::A});
    if (!status.is_bad())
      status = graph.get_workspace_size(bytes);
    return status.is_bad() ? "cuDNN refuses it: " + status.get_message() : "";
  }

  std::size_t workspaceBytes() const override {
    return static_cast<std::size_t>(bytes);
  }

  void run(Stream &stream, const CudnnOperands &given,
           void *workspace) const override {
    cuda::queue(stream, [&] {
      for (std::int64_t b = 0; b < plan.batch; b += choice.batch)
        for (std::int64_t h = 0; h < plan.keyHeads; h += choice.keyHeads) {
          auto addresses = addressesOf(given, b, h);
          auto status = graph.execute(cudnnOf(stream), addresses, workspace);
          if (status.is_bad())
            throw Error("cuDNN's attention failed (" + status.get_message() +
                        "); CUDNN_LOGLEVEL_DBG=1 CUDNN_LOGDEST_DBG=stderr "
                        "makes the library tell more");
        }
    });
  }

private:
  std::unordered_map<std::int64_t, void *>
  addressesOf(const CudnnOperands &given, std::int64_t batch,
              std::int64_t keyHead) const {
    const void *byUid[] = {nullptr,  given.q,    given.k,       given.v,
                           given.y,  given.bias, given.logSums, given.dy,
                           given.dq, given.dk,   given.dv};
    std::unordered_map<std::int64_t, void *> addresses;
    for (const Operand &operand : operands)
      addresses[operand.uid] =
          static_cast<char *>(const_cast<void *>(byUid[operand.uid])) +
          rowAt(operand.strides, batch, keyHead * operand.group, 0) *
              (operand.hasFloats() ? 4 : 2);
    return addresses;
  }

  Operand ofQueries(Uid uid, const HeadStrides &strides,
                    std::int64_t depth) const {
    return {uid,
            {choice.batch, choice.keyHeads * plan.group, plan.queries, depth},
            strides,
            plan.group};
  }
  Operand ofKeys(Uid uid, const HeadStrides &strides,
                 std::int64_t depth) const {
    return {uid, {choice.batch, choice.keyHeads, plan.keys, depth}, strides, 1};
  }
  Operand logSums() const {
    return ofQueries(kLogSums, {0, plan.heads * plan.queries, plan.queries, 1},
                     1);
  }
  Operand bias() const {
    Operand bias = ofQueries(kBias, plan.mask, plan.keys);
    Dims strides = {plan.mask.batch, plan.mask.head, plan.mask.row};
    for (std::size_t i = 0; i < strides.size(); ++i)
      if (strides[i] == 0)
        bias.shape[i] = 1;
    return bias;
  }

  void describe(fe::graph::Tensor_attributes &tensor, const Operand &operand) {
    // An axis of size 1 may have any stride here, but not in cuDNN.
    Dims strides = {operand.strides.batch, operand.strides.head,
                    operand.strides.row, 1};
    std::int64_t extent = 1;
    for (std::size_t i = strides.size(); i-- > 0;) {
      if (operand.shape[i] == 1)
        strides[i] = extent;
      extent = std::max(extent, operand.shape[i] * strides[i]);
    }
    tensor.set_uid(operand.uid).set_dim(operand.shape).set_stride(strides);
    if (operand.hasFloats())
      tensor.set_data_type(fe::DataType_t::FLOAT);
    operands.push_back(operand);
  }
  TensorPointer input(const Operand &operand) {
    fe::graph::Tensor_attributes tensor;
    describe(tensor, operand);
    return graph.tensor(tensor);
  }
  void output(const TensorPointer &tensor, const Operand &operand) {
    describe(tensor->set_output(true), operand);
  }

  template <typename Attributes> Attributes options() {
    Attributes attributes;
    attributes.set_attn_scale(plan.scale);
    if (plan.diagonal < plan.keys - 1)
      attributes.set_diagonal_alignment(fe::DiagonalAlignment_t::TOP_LEFT)
          .set_diagonal_band_right_bound(static_cast<int>(plan.diagonal));
    if (plan.masked)
      attributes.set_bias(input(bias()));
    return attributes;
  }

  void describeForward() {
    const AttentionStrides &s = plan.strides;
    auto [y, statistics] = graph.sdpa(
        input(ofQueries(kQ, s.q, plan.depth)),
        input(ofKeys(kK, s.k, plan.depth)),
        input(ofKeys(kV, s.v, plan.valueDepth)),
        options<fe::graph::SDPA_attributes>().set_generate_stats(true));
    output(y, ofQueries(kY, s.y, plan.valueDepth));
    output(statistics, logSums());
  }

  void describeBackward() {
    const AttentionStrides &s = plan.strides, &g = plan.gradients;
    auto [dq, dk, dv] = graph.sdpa_backward(
        input(ofQueries(kQ, s.q, plan.depth)),
        input(ofKeys(kK, s.k, plan.depth)),
        input(ofKeys(kV, s.v, plan.valueDepth)),
        input(ofQueries(kY, s.y, plan.valueDepth)),
        input(ofQueries(kDy, g.y, plan.valueDepth)), input(logSums()),
        options<fe::graph::SDPA_backward_attributes>()
            .set_deterministic_algorithm(true));
    output(dq, ofQueries(kDq, g.q, plan.depth));
    output(dk, ofKeys(kDk, g.k, plan.depth));
    output(dv, ofKeys(kDv, g.v, plan.valueDepth));
  }

  AttentionPlan plan;
  CudnnChoice choice;
  fe::graph::Graph graph;
  std::vector<Operand> operands;
  std::int64_t bytes = 0;
};

} // namespace

std::unique_ptr<CudnnAttention>
CudnnAttention::make(Device &device, const AttentionPlan &plan,
                     AttentionPass pass, std::string &obstacle,
                     std::int64_t mostScoreBytes) {
  CudnnPlatform platform = {static_cast<CudaDevice &>(device).architecture(),
                            cudnnGetVersion()};
  CudnnChoice choice = chooseCudnn(plan, pass, platform, mostScoreBytes);
  obstacle = choice.obstacle;
  if (!obstacle.empty())
    return nullptr;
  auto attention = std::make_unique<FrontendAttention>(plan, pass, choice);
  obstacle = attention->build(prepareCudnn(device));
  if (!obstacle.empty())
    return nullptr;
  return attention;
}

#endif // PARTITA_HAVE_CUDNN_FRONTEND
