//===- cudnn_frontend.h - The emulation's cudnn-frontend --------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Stands in for the header of the same name: graphs of one fused attention,
// forward or backward.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TEST_EMULATION_CUDNN_FRONTEND_H
#define PARTITA_TEST_EMULATION_CUDNN_FRONTEND_H

#include "cudnn.h"

#include <array>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <unordered_map>
#include <vector>

namespace emulation {
/// How many graphs this process has executed.
std::int64_t attentionCalls();
/// How many queries, of all heads, its forward graphs have computed so far.
std::int64_t attentionQueries();
} // namespace emulation

// NOLINTBEGIN(readability-identifier-naming)
namespace cudnn_frontend {

enum class DataType_t { NOT_SET, FLOAT, HALF, BFLOAT16, INT32, INT64 };
enum class HeurMode_t { A };
enum class DiagonalAlignment_t { TOP_LEFT };

struct [[nodiscard]] error_t {
  bool is_bad() const { return !message.empty(); }
  std::string get_message() const { return message; }

  std::string message;
};

/// The emulated GPU is that of PARTITA_EMULATION_ARCH, whatever is described.
struct DeviceProperties {
  std::vector<std::uint8_t> json;

  error_t deserialize(const std::vector<std::uint8_t> &text) {
    json = text;
    return {};
  }
};

namespace graph {

#define PARTITA_SETTER(Self, name, member)                                     \
  Self &name(decltype(member) value) {                                         \
    member = std::move(value);                                                 \
    return static_cast<Self &>(*this);                                         \
  }

struct Tensor_attributes {
  std::int64_t uid = 0;
  std::vector<std::int64_t> dim, stride;
  DataType_t type = DataType_t::NOT_SET;
  bool isOutput = false;
  std::shared_ptr<Tensor_attributes> offsets;
  /// The value of a scalar, or the cap that scores have been given.
  float number = 0.0f;

  PARTITA_SETTER(Tensor_attributes, set_uid, uid)
  PARTITA_SETTER(Tensor_attributes, set_dim, dim)
  PARTITA_SETTER(Tensor_attributes, set_stride, stride)
  PARTITA_SETTER(Tensor_attributes, set_data_type, type)
  PARTITA_SETTER(Tensor_attributes, set_output, isOutput)
  PARTITA_SETTER(Tensor_attributes, set_ragged_offset, offsets)
};
using SharedTensor = std::shared_ptr<Tensor_attributes>;

struct Graph;
using ScoreModifier =
    std::function<SharedTensor(std::shared_ptr<Graph>, SharedTensor)>;

namespace attn::score_modifiers {
/// The only modifier of scores that is emulated. Both parts return their cap.
struct Softcap {
  SharedTensor forward(std::shared_ptr<Graph>, SharedTensor, SharedTensor cap) {
    hasRun = true;
    return cap;
  }
  /// It needs the scores that `forward` has seen in the same graph.
  SharedTensor backward(std::shared_ptr<Graph>, SharedTensor,
                        SharedTensor cap) const {
    return hasRun ? cap : nullptr;
  }

  bool hasRun = false;
};
} // namespace attn::score_modifiers

struct ScoreOptions {
  float scale = 1.0f, dropout = 0.0f;
  DiagonalAlignment_t alignment = DiagonalAlignment_t::TOP_LEFT;
  std::optional<int> leftBound, rightBound;
  bool hasPaddingMask = false;
  SharedTensor bias, queryLengths, keyLengths, seed, counter;
  ScoreModifier modifier;

  /// Of the backward pass.
  bool isDeterministic = false;
  SharedTensor dbias;
  std::optional<std::int64_t> mostQueries, mostKeys;
  ScoreModifier modifierGradient;
};

template <typename Self> struct ScoreSetters : ScoreOptions {
  PARTITA_SETTER(Self, set_attn_scale, scale)
  PARTITA_SETTER(Self, set_diagonal_alignment, alignment)
  PARTITA_SETTER(Self, set_diagonal_band_left_bound, leftBound)
  PARTITA_SETTER(Self, set_diagonal_band_right_bound, rightBound)
  PARTITA_SETTER(Self, set_bias, bias)
  PARTITA_SETTER(Self, set_padding_mask, hasPaddingMask)
  PARTITA_SETTER(Self, set_seq_len_q, queryLengths)
  PARTITA_SETTER(Self, set_seq_len_kv, keyLengths)
  PARTITA_SETTER(Self, set_score_mod, modifier)

  Self &set_dropout(float probability, SharedTensor ofSeed,
                    SharedTensor ofOffset) {
    dropout = probability;
    seed = std::move(ofSeed);
    counter = std::move(ofOffset);
    return static_cast<Self &>(*this);
  }
};

struct SDPA_attributes : ScoreSetters<SDPA_attributes> {
  bool generatesStats = false;
  PARTITA_SETTER(SDPA_attributes, set_generate_stats, generatesStats)
};

struct SDPA_backward_attributes : ScoreSetters<SDPA_backward_attributes> {
  PARTITA_SETTER(SDPA_backward_attributes, set_deterministic_algorithm,
                 isDeterministic)
  PARTITA_SETTER(SDPA_backward_attributes, set_dbias, dbias)
  PARTITA_SETTER(SDPA_backward_attributes, set_max_total_seq_len_q, mostQueries)
  PARTITA_SETTER(SDPA_backward_attributes, set_max_total_seq_len_kv, mostKeys)
  PARTITA_SETTER(SDPA_backward_attributes, set_score_mod_bprop,
                 modifierGradient)
};

struct Graph {
  DataType_t io = DataType_t::NOT_SET;
  DataType_t intermediate = DataType_t::NOT_SET;
  DataType_t compute = DataType_t::NOT_SET;
  PARTITA_SETTER(Graph, set_io_data_type, io)
  PARTITA_SETTER(Graph, set_intermediate_data_type, intermediate)
  PARTITA_SETTER(Graph, set_compute_data_type, compute)

  static SharedTensor tensor(const Tensor_attributes &attributes) {
    return std::make_shared<Tensor_attributes>(attributes);
  }
  static SharedTensor tensor(float scalar) {
    auto made = std::make_shared<Tensor_attributes>();
    made->number = scalar;
    return made;
  }
  /// Returns O and Stats.
  std::array<SharedTensor, 2> sdpa(SharedTensor q, SharedTensor k,
                                   SharedTensor v,
                                   const SDPA_attributes &attributes);
  /// Returns dQ, dK and dV.
  std::array<SharedTensor, 3>
  sdpa_backward(SharedTensor q, SharedTensor k, SharedTensor v, SharedTensor o,
                SharedTensor dO, SharedTensor stats,
                const SDPA_backward_attributes &attributes);

  error_t build(cudnnHandle_t handle, const std::vector<HeurMode_t> &modes);
  /// The steps of `build`, which need no handle for a described GPU.
  std::shared_ptr<DeviceProperties> properties;
  int architecture = 0;
  PARTITA_SETTER(Graph, set_device_properties, properties)
  PARTITA_SETTER(Graph, set_sm_version, architecture)
  error_t validate() const;
  error_t build_operation_graph() const { return validate(); }
  error_t create_execution_plans(const std::vector<HeurMode_t> &) const {
    return validate();
  }
  error_t check_support() const { return validate(); }
  error_t build_plans();

  error_t get_workspace_size(std::int64_t &bytes) const;
  error_t execute(cudnnHandle_t handle,
                  std::unordered_map<std::int64_t, void *> &addresses,
                  void *workspace) const;

  ScoreOptions options;
  /// Q, K, V, O and Stats; in the backward pass also dO, dQ, dK and dV.
  std::vector<SharedTensor> tensors;
  /// 0 if the scores are not capped.
  float cap = 0.0f;
  bool isBuilt = false;
};

#undef PARTITA_SETTER

} // namespace graph
} // namespace cudnn_frontend
// NOLINTEND(readability-identifier-naming)

#endif // PARTITA_TEST_EMULATION_CUDNN_FRONTEND_H
