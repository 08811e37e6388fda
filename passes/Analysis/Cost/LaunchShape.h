//===- LaunchShape.h - A launch as the cost model sees it -------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// What decides how long a kernel runs: which one it is, the sizes of its
// tensors, and from these its operations and bytes. Made from a launch of a
// scheduled program, or from the sizes that a launch would have under a split
// that is only considered.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_ANALYSIS_COST_LAUNCHSHAPE_H
#define PARTITA_PASSES_ANALYSIS_COST_LAUNCHSHAPE_H

#include "dialects/Dist/Machine/Machine.h"
#include "dialects/NN/Kernels/Kernel.h"
#include "mlir/IR/BuiltinAttributes.h"
#include "llvm/ADT/SmallVector.h"
#include <optional>
#include <string>
#include <vector>

namespace partita::spmd {
class LaunchOp;
} // namespace partita::spmd

namespace partita::cost {

using nn::hasCost;
using nn::LaunchFeatures;
using nn::LaunchParam;
using nn::LaunchShape;
using nn::TensorShape;

/// The kernel must have a cost (`hasCost`); anything else is a fatal error.
/// `params` are the attributes of the operation or of the launch; may be null.
LaunchShape launchShape(llvm::StringRef kernel,
                        llvm::ArrayRef<TensorShape> inputs,
                        llvm::ArrayRef<TensorShape> outputs,
                        mlir::DictionaryAttr params);
/// The same with parameters that are sorted already.
LaunchShape launchShape(llvm::StringRef kernel,
                        llvm::ArrayRef<TensorShape> inputs,
                        llvm::ArrayRef<TensorShape> outputs,
                        std::vector<LaunchParam> params);
LaunchShape launchShapeOf(spmd::LaunchOp launch);

LaunchFeatures featuresOf(const LaunchShape &shape);

/// One launch of this kernel differs from another in nothing that this text
/// leaves out: kernel, shapes and parameters, as "nn.matmul 64x400 120x400 ->
/// 64x120 transpose_b=[1]". Elements that do not have 4 bytes are marked, as in
/// "64:8".
std::string signatureOf(const LaunchShape &shape);
/// The same of one tensor, and back; nothing for text that is no shape.
std::string textOf(const TensorShape &shape);
std::optional<TensorShape> parseTensorShape(llvm::StringRef text);

/// The factors that a launch gives to tensor cores: "tf32", "half" or "".
llvm::StringRef tensorFactorsOf(const LaunchShape &shape);
/// The device's peak for this launch over its `flops`.
double tensorSpeedup(const LaunchShape &shape, const DeviceKind &device);

/// The longer of a launch's operations at half of `speedup` times the device's
/// `flops`, and its bytes at two thirds of the bandwidth (the roofline of
/// Williams, Waterman and Patterson, CACM 2009, with nominal efficiencies).
double nominalSeconds(const LaunchShape &shape, const DeviceKind &device,
                      double speedup);

/// Seconds on a device whose node does what `load` says. They come from its
/// measured times (Curves.h), else from the curves of a GPU preset (GpuCost.h),
/// else from the nominal roofline.
Estimate estimateLaunch(const LaunchShape &shape, const DeviceKind &device,
                        Load load = {});
double launchSeconds(const LaunchShape &shape, const DeviceKind &device,
                     Load load = {});

} // namespace partita::cost

#endif // PARTITA_PASSES_ANALYSIS_COST_LAUNCHSHAPE_H
