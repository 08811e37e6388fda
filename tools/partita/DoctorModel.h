//===- DoctorModel.h - The model that partita doctor trains -----*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_PARTITA_DOCTORMODEL_H
#define PARTITA_TOOLS_PARTITA_DOCTORMODEL_H

#include <string>

namespace partita::driver {

/// Returns the bytes of an ONNX file with a convolution and two linear layers,
/// whose weights are always the same.
std::string tinyModel();

} // namespace partita::driver

#endif // PARTITA_TOOLS_PARTITA_DOCTORMODEL_H
