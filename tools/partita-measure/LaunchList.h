//===- LaunchList.h - The launches that calibrate a device ------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// What is measured when no model is given: the layers of networks from LeNet-5
// to VGG, ResNet-50, MobileNetV2 and transformers, and the sizes of their
// shards.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_PARTITA_MEASURE_LAUNCHLIST_H
#define PARTITA_TOOLS_PARTITA_MEASURE_LAUNCHLIST_H

#include "codegen/Program/MeasuringProgram.h"

namespace partita {

std::vector<codegen::ListedLaunch> libraryLaunches(mlir::MLIRContext &context);

} // namespace partita

#endif // PARTITA_TOOLS_PARTITA_MEASURE_LAUNCHLIST_H
