//===- GroupedCudnn.cpp - cuDNN's grouped matmul --------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "CudnnGraph.h"
#include "GroupedMatmul.h"
#include "RoutedTiles.h"

#include <map>

using namespace partita;
using namespace partita::kernels;

#if CUDNN_VERSION < 91500

std::shared_ptr<const GroupedMatmul>
kernels::cudnnGrouped(const CudnnGpu &, const GroupedSizes &,
                      std::string &obstacle) {
  obstacle = "Partita was built with the headers of a cuDNN before 9.15; build "
             "it with 9.28 or newer";
  return nullptr;
}

#else

namespace {

enum GroupedUid : std::int64_t {
  kRowsUid = 1,
  kMatricesUid,
  kOffsetsUid,
  kResultUid
};

BackendObject describeMatrices(GroupedUid uid, DType type, const Dims &shape,
                               bool isTransposed = false) {
  return describeTensor(uid, type, shape,
                        {shape[1] * shape[2], isTransposed ? 1 : shape[2],
                         isTransposed ? shape[1] : 1});
}

BackendObject describeGrouped(const GroupedSizes &s) {
  return BackendObject(CUDNN_BACKEND_OPERATION_MOE_GROUPED_MATMUL_DESCRIPTOR)
      .set(CUDNN_ATTR_OPERATION_MOE_GROUPED_MATMUL_MODE,
           CUDNN_TYPE_MOE_GROUPED_MATMUL_MODE,
           std::vector{CUDNN_MOE_GROUPED_MATMUL_MODE_NONE})
      .set(CUDNN_ATTR_OPERATION_MOE_GROUPED_MATMUL_MATH_PREC,
           CUDNN_TYPE_DATA_TYPE, std::vector{CUDNN_DATA_FLOAT})
      .set(CUDNN_ATTR_OPERATION_MOE_GROUPED_MATMUL_TOKEN_DESC,
           describeMatrices(kRowsUid, s.factors, {1, s.rows, s.k}))
      .set(CUDNN_ATTR_OPERATION_MOE_GROUPED_MATMUL_WEIGHT_DESC,
           describeMatrices(kMatricesUid, s.factors, {s.groups, s.k, s.n},
                            s.transW))
      .set(CUDNN_ATTR_OPERATION_MOE_GROUPED_MATMUL_FIRST_TOKEN_OFFSET_DESC,
           describeMatrices(kOffsetsUid, DType::i32, {s.groups + 1, 1, 1}))
      .set(CUDNN_ATTR_OPERATION_MOE_GROUPED_MATMUL_OUTPUT_DESC,
           describeMatrices(kResultUid, s.result, {1, s.rows, s.n}))
      .finalize();
}

CudnnPlan planGrouped(const CudnnGpu &gpu, const GroupedSizes &sizes) {
  if (std::optional<CudnnPlan> plan =
          CudnnPlan::make(gpu, describeGrouped(sizes)))
    return *plan;
  throw Error("cuDNN has no reproducible engine for it; CUDNN_LOGLEVEL_DBG=2 "
              "CUDNN_LOGDEST_DBG=stderr makes the library tell more");
}

class CudnnGrouped final : public GroupedMatmul {
public:
  CudnnGrouped(const CudnnGpu &gpu, const GroupedSizes &sizes)
      : plan(planGrouped(gpu, sizes)) {}

  std::size_t workspaceBytes() const override { return plan.workspaceBytes(); }

  void run(Stream &stream, const void *x, const void *w, const int *offsets,
           void *y, void *workspace) const override {
    plan.run(stream, {x, w, offsets, y}, workspace);
  }

private:
  CudnnPlan plan;
};

} // namespace

std::shared_ptr<const GroupedMatmul>
kernels::cudnnGrouped(const CudnnGpu &gpu, const GroupedSizes &sizes,
                      std::string &obstacle) {
  if (std::size_t version = gpu.platform.version;
      version < kFirstGroupedCudnn) {
    obstacle = "found cuDNN " + std::to_string(version / 10000) + "." +
               std::to_string(version / 100 % 100) + "; install 9.28 or newer";
    return nullptr;
  }
  // cuDNN compiles a kernel for each plan, so layers of one shape share theirs.
  thread_local std::map<std::pair<Device *, Dims>,
                        std::weak_ptr<const GroupedMatmul>>
      known;
  auto &entry =
      known[{gpu.device,
             {gpu.platform.architecture, sizes.groups, sizes.rows, sizes.k,
              sizes.n, sizes.transW, int(sizes.factors), int(sizes.result)}}];
  std::shared_ptr<const GroupedMatmul> made = entry.lock();
  try {
    if (!made)
      entry = made = std::make_shared<CudnnGrouped>(gpu, sizes);
  } catch (const Error &refusal) {
    obstacle = refusal.what();
  }
  return made;
}

#endif // CUDNN_VERSION
