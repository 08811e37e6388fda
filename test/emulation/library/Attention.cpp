//===- Attention.cpp - cuDNN's fused attention ----------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Implements cudnn_frontend.h by the definition. As in cuDNN, exponents are
// multiplied by log2(e) in single precision, where a bias of -3e38 overflows,
// and a query keeps one number. Rows behind a length are not written, and a
// query without keys gives NaN.
//
//===----------------------------------------------------------------------===//

#include "AttentionRules.h"
#include "Fault.h"
#include "Handles.h"
#include "Memory.h"
#include "Mishaps.h"
#include "Settings.h"

#include <atomic>
#include <cmath>

using namespace emulation;
using namespace emulation::attention;
namespace fe = cudnn_frontend;

namespace {

constexpr float kLog2E = 1.44269504f;
constexpr const char *kExecute = "Graph::execute";

using Sizes = std::vector<std::int64_t>;
using Floats = std::vector<float>;

std::atomic<std::int64_t> calls = 0, computedQueries = 0;

template <typename T> T integerAt(const void *list, std::int64_t i) {
  const T *element = static_cast<const T *>(list) + i;
  seeRead(element, sizeof(T));
  return *element;
}

/// A tensor with its address. Axes of size 1 are broadcast.
struct Bound {
  Element type = Element::f32;
  Sizes dim, stride;
  char *data = nullptr;
  /// Null unless it is ragged.
  const void *offsets = nullptr;

  char *rowAt(std::int64_t b, std::int64_t h, std::int64_t i) const {
    std::int64_t first =
        offsets ? integerAt<std::int32_t>(offsets, b) : b % dim[0] * stride[0];
    return data + bytesOf(type) *
                      (first + h % dim[1] * stride[1] + i % dim[2] * stride[2]);
  }
  /// The first rows of a head, one behind the other.
  Floats read(std::int64_t b, std::int64_t h, std::int64_t rows) const {
    Floats values;
    for (std::int64_t i = 0; i < rows; ++i) {
      const char *row = rowAt(b, h, i);
      seeRead(row, dim[3] * bytesOf(type));
      for (std::int64_t f = 0; f < dim[3]; ++f)
        values.push_back(load(type, row, f));
    }
    return values;
  }
  /// Writes the first rows, and leaves the others as they are.
  void write(std::int64_t b, std::int64_t h, const Floats &values) const {
    for (std::int64_t i = 0; i < std::int64_t(values.size()) / dim[3]; ++i) {
      char *row = rowAt(b, h, i);
      seeWrite(row, dim[3] * bytesOf(type));
      for (std::int64_t f = 0; f < dim[3]; ++f)
        store(type, row, f, values[i * dim[3] + f]);
    }
  }
};

float dot(const float *a, const float *b, std::int64_t count) {
  float sum = 0.0f;
  for (std::int64_t i = 0; i < count; ++i)
    sum += a[i] * b[i];
  return sum;
}

void addScaled(float factor, const float *x, float *y, std::int64_t count) {
  for (std::int64_t i = 0; i < count; ++i)
    y[i] += factor * x[i];
}

/// A key that a query sees.
struct Score {
  std::int64_t key;
  /// The score times log2(e), the derivative of its cap, and the factor of
  /// dropout.
  float exponent, slope, kept;
};

/// One execution of a graph.
struct Call {
  std::vector<Bound> t;
  Bound bias, dbias;
  const void *queryLengths = nullptr, *keyLengths = nullptr;
  const void *seed = nullptr, *counter = nullptr;
  float scale = 1.0f, cap = 0.0f, dropout = 0.0f;
  std::optional<int> leftBound, rightBound;
  std::optional<std::int64_t> mostQueries, mostKeys;

  std::int64_t group() const { return t[kQ].dim[1] / t[kK].dim[1]; }
  std::int64_t queriesOf(std::int64_t b) const {
    return queryLengths ? integerAt<std::int32_t>(queryLengths, b)
                        : t[kQ].dim[2];
  }
  std::int64_t keysOf(std::int64_t b) const {
    return keyLengths ? integerAt<std::int32_t>(keyLengths, b) : t[kK].dim[2];
  }

  /// Lengths and offsets are data, so they are checked when the call runs.
  void checkSequence(std::int64_t b) const {
    for (std::size_t role = 0; role < t.size(); ++role) {
      const Bound &tensor = t[role];
      const bool ofKeys = role == kK || role == kV || role >= kDk;
      const std::int64_t rows = ofKeys ? keysOf(b) : queriesOf(b);
      if (rows < 1 || rows > tensor.dim[2])
        fault(kExecute, "found the length " + std::to_string(rows) +
                            ", expected 1 to " + std::to_string(tensor.dim[2]));
      if (!tensor.offsets)
        continue;
      const std::int64_t end =
          integerAt<std::int32_t>(tensor.offsets, b) + rows * tensor.stride[2];
      const std::optional<std::int64_t> &most = ofKeys ? mostKeys : mostQueries;
      if (end > integerAt<std::int32_t>(tensor.offsets, b + 1) ||
          (most && end > *most * tensor.stride[2]))
        fault(kExecute, std::string("found a sequence of ") + kNames[role] +
                            " that ends behind the next offset or the declared "
                            "number of tokens, expected none");
    }
  }

  /// As in cuDNN, the mask depends on the place of a score inside the call.
  float keptOf(std::int64_t b, std::int64_t h, std::int64_t i,
               std::int64_t j) const {
    if (!seed)
      return 1.0f;
    const std::int64_t place =
        ((b * t[kQ].dim[1] + h) * t[kQ].dim[2] + i) * t[kK].dim[2] + j;
    Random random(integerAt<std::int64_t>(seed, 0),
                  integerAt<std::int64_t>(counter, 0) + place);
    return float(random.below(1 << 24)) < dropout * float(1 << 24)
               ? 0.0f
               : 1.0f / (1.0f - dropout);
  }

  /// For each query of a head, the keys that it sees.
  std::vector<std::vector<Score>> scores(std::int64_t b, std::int64_t h) const {
    const std::int64_t queries = queriesOf(b), keys = keysOf(b);
    const std::int64_t d = t[kK].dim[3];
    Floats q = t[kQ].read(b, h, queries), k = t[kK].read(b, h / group(), keys);
    Floats added = bias.data ? bias.read(b, h, queries) : Floats();
    std::vector<std::vector<Score>> all(queries);
    for (std::int64_t i = 0; i < queries; ++i)
      for (std::int64_t j = 0; j < keys; ++j) {
        if ((leftBound && j <= i - *leftBound) ||
            (rightBound && j > i + *rightBound))
          continue;
        float score = scale * dot(&q[i * d], &k[j * d], d), slope = 1.0f;
        if (cap > 0.0f) {
          score = cap * std::tanh(score / cap);
          slope = 1.0f - score * score / (cap * cap);
        }
        if (bias.data)
          score += added[i * bias.dim[3] + j];
        all[i].push_back({j, kLog2E * score, slope, keptOf(b, h, i, j)});
      }
    return all;
  }

  void forward(std::int64_t b, std::int64_t h) const {
    const std::int64_t e = t[kV].dim[3];
    Floats v = t[kV].read(b, h / group(), keysOf(b)), o, stats;
    for (const std::vector<Score> &row : scores(b, h)) {
      float maximum = -INFINITY, sum = 0.0f;
      for (const Score &score : row)
        maximum = std::fmax(maximum, score.exponent);
      for (const Score &score : row)
        sum += std::exp2(score.exponent - maximum);
      o.resize(o.size() + e, row.empty() ? NAN : 0.0f);
      for (const Score &score : row)
        addScaled(std::exp2(score.exponent - maximum) / sum * score.kept,
                  &v[score.key * e], &o[o.size() - e], e);
      stats.push_back(maximum / kLog2E + std::log(sum));
    }
    t[kO].write(b, h, o);
    t[kStats].write(b, h, stats);
    computedQueries += queriesOf(b);
  }

  void backward(std::int64_t b, std::int64_t keyHead) const {
    const std::int64_t d = t[kK].dim[3], e = t[kV].dim[3];
    const std::int64_t queries = queriesOf(b);
    Floats k = t[kK].read(b, keyHead, keysOf(b));
    Floats v = t[kV].read(b, keyHead, keysOf(b)), dk(k.size()), dv(v.size());
    for (std::int64_t h = keyHead * group(); h < (keyHead + 1) * group(); ++h) {
      Floats q = t[kQ].read(b, h, queries), o = t[kO].read(b, h, queries);
      Floats dO = t[kDo].read(b, h, queries), dq(q.size());
      Floats stats = t[kStats].read(b, h, queries);
      Floats added = dbias.data ? dbias.read(b, h, queries) : Floats();
      std::vector<std::vector<Score>> all = scores(b, h);
      for (std::int64_t i = 0; i < queries; ++i) {
        float mean = dot(&dO[i * e], &o[i * e], e);
        for (auto [j, exponent, slope, kept] : all[i]) {
          float p = std::exp2(exponent - kLog2E * stats[i]);
          float ds = p * (kept * dot(&dO[i * e], &v[j * e], e) - mean);
          if (dbias.data)
            added[i * dbias.dim[3] + j] += ds;
          addScaled(p * kept, &dO[i * e], &dv[j * e], e);
          addScaled(scale * slope * ds, &k[j * d], &dq[i * d], d);
          addScaled(scale * slope * ds, &q[i * d], &dk[j * d], d);
        }
      }
      t[kDq].write(b, h, dq);
      if (dbias.data)
        dbias.write(b, h, added);
    }
    t[kDk].write(b, keyHead, dk);
    t[kDv].write(b, keyHead, dv);
  }

  void run() const {
    const bool isBackward = t.size() > kDo;
    const Sizes &dim = t[isBackward ? kK : kQ].dim;
    for (std::int64_t i = 0; dbias.data && i < dbias.dim[0] * dbias.dim[1]; ++i)
      dbias.write(i / dbias.dim[1], i % dbias.dim[1],
                  Floats(dbias.dim[2] * dbias.dim[3]));
    for (std::int64_t b = 0; b < dim[0]; ++b) {
      checkSequence(b);
      for (std::int64_t h = 0; h < dim[1]; ++h)
        isBackward ? backward(b, h) : forward(b, h);
    }
  }
};

void checkAddress(const char *name, const void *address, std::size_t bytes,
                  int device) {
  checkDeviceRange({kExecute, name, address, bytes}, device);
  if (reinterpret_cast<std::uintptr_t>(address) % 16 != 0)
    fault(kExecute, std::string("found ") + name + " at " +
                        hexadecimal(address) + ", expected a multiple of 16");
}

/// Gives the tensors of a graph their addresses, and checks these.
struct Binder {
  const Graph &graph;
  std::unordered_map<std::int64_t, void *> &addresses;
  int device;

  char *addressOf(const char *name, const SharedTensor &tensor) const {
    if (addresses.count(tensor->uid) == 0)
      fault(kExecute, std::string("found no address for ") + name +
                          ", expected one for each tensor");
    return static_cast<char *>(addresses[tensor->uid]);
  }

  const void *list(const char *name, const SharedTensor &tensor) const {
    if (!tensor)
      return nullptr;
    checkAddress(name, addressOf(name, tensor),
                 tensor->dim[0] *
                     (tensor->type == fe::DataType_t::INT64 ? 8 : 4),
                 device);
    return addressOf(name, tensor);
  }

  Bound floats(const char *name, const SharedTensor &tensor) const {
    if (!tensor)
      return {};
    Bound bound = {elementOf(graph, tensor), tensor->dim, tensor->stride,
                   addressOf(name, tensor), list(name, tensor->offsets)};
    // Where a ragged tensor ends is not known yet.
    std::int64_t elements = bound.dim[3];
    for (std::size_t i = 0; i < 3 && !bound.offsets; ++i)
      elements += (bound.dim[i] - 1) * bound.stride[i];
    checkAddress(name, bound.data, elements * bytesOf(bound.type), device);
    return bound;
  }
};

} // namespace

std::int64_t emulation::attentionCalls() { return calls; }
std::int64_t emulation::attentionQueries() { return computedQueries; }

std::array<SharedTensor, 2> Graph::sdpa(SharedTensor q, SharedTensor k,
                                        SharedTensor v,
                                        const SDPA_attributes &attributes) {
  if (!attributes.generatesStats)
    fault("Graph::sdpa", "found no set_generate_stats(true), expected it");
  options = attributes;
  tensors = {std::move(q), std::move(k), std::move(v)};
  while (tensors.size() <= kStats)
    tensors.push_back(tensor(Tensor_attributes()));
  return {tensors[kO], tensors[kStats]};
}

std::array<SharedTensor, 3>
Graph::sdpa_backward(SharedTensor q, SharedTensor k, SharedTensor v,
                     SharedTensor o, SharedTensor dO, SharedTensor stats,
                     const SDPA_backward_attributes &attributes) {
  options = attributes;
  tensors = {std::move(q), std::move(k),     std::move(v),
             std::move(o), std::move(stats), std::move(dO)};
  while (tensors.size() <= kDv)
    tensors.push_back(tensor(Tensor_attributes()));
  return {tensors[kDq], tensors[kDk], tensors[kDv]};
}

fe::error_t Graph::build(cudnnHandle_t handle,
                         const std::vector<HeurMode_t> & /*modes*/) {
  cudnnHandles().at("Graph::build", handle);
  fe::error_t status = validate();
  return status.is_bad() ? status : build_plans();
}

fe::error_t Graph::validate() const {
  checkDocumented(*this);
  return {refusalOf(*this)};
}

fe::error_t Graph::build_plans() {
  if (options.modifier) {
    SharedTensor capped = options.modifier(nullptr, nullptr);
    if (isBackward(*this) &&
        (!options.modifierGradient ||
         options.modifierGradient(nullptr, nullptr) != capped))
      fault("Graph::build", "found a cap without its gradient, expected both");
    cap = capped->number;
  }
  isBuilt = true;
  return {};
}

fe::error_t Graph::get_workspace_size(std::int64_t &bytes) const {
  if (!isBuilt)
    fault("Graph", "found a graph that is not built, expected one that is");
  const Sizes &q = tensors[kQ]->dim;
  const int generation = settings().architecture / 10;
  std::int64_t rows = q[0] * q[2];
  if (!isBackward(*this))
    bytes = 16;
  else if (options.dbias ||
           (options.isDeterministic && (generation != 10 || options.bias)))
    bytes = rows * q[1] * tensors[kK]->dim[2] * 2;
  else if (generation == 8 || generation == 12)
    bytes = rows * q[1] * q[3] * 4;
  else
    bytes = options.mostQueries.value_or(rows) * q[1] * q[3] * 4;
  return {};
}

fe::error_t Graph::execute(cudnnHandle_t handle,
                           std::unordered_map<std::int64_t, void *> &addresses,
                           void *workspace) const {
  if (fails(kExecute))
    return {"CUDNN_STATUS_EXECUTION_FAILED"};
  std::shared_ptr<Stream> stream =
      cudnnHandles().at(kExecute, handle).stream(kExecute, currentDevice());
  std::int64_t bytes = 0;
  (void)get_workspace_size(bytes);
  checkAddress("workspace", workspace, bytes, stream->device);
  const Binder bind = {*this, addresses, stream->device};
  Call call = {{},
               bind.floats("Bias", options.bias),
               bind.floats("dBias", options.dbias),
               bind.list("seq_len_q", options.queryLengths),
               bind.list("seq_len_kv", options.keyLengths),
               bind.list("Seed", options.seed),
               bind.list("Offset", options.counter),
               options.scale,
               cap,
               options.dropout,
               options.leftBound,
               options.rightBound,
               options.mostQueries,
               options.mostKeys};
  for (std::size_t role = 0; role < tensors.size(); ++role)
    call.t.push_back(bind.floats(kNames[role], tensors[role]));
  ++calls;
  stream->push(kExecute, [call, workspace, bytes] {
    // Whatever else lies in the workspace is lost.
    std::memset(workspace, 0xFF, bytes);
    call.run();
  });
  return {};
}
