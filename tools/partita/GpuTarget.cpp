//===- GpuTarget.cpp - What a machine's GPUs mean for a program -----------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "GpuTarget.h"
#include "codegen/Program/BuildProgram.h"
#include "llvm/ADT/STLExtras.h"

namespace partita::driver {

std::vector<std::string>
architecturesOf(const cost::Machine &machine,
                llvm::ArrayRef<std::string> otherwise) {
  std::vector<std::string> all;
  auto add = [&](const std::string &architecture) {
    if (!llvm::is_contained(all, architecture))
      all.push_back(architecture);
  };
  for (const cost::DeviceGroup &group : machine.groups) {
    const cost::DeviceKind *preset = cost::findDeviceKind(group.kind.name);
    if (int capability =
            cost::computeCapabilityOf(preset ? *preset : group.kind))
      add("sm_" + std::to_string(capability));
    else
      llvm::for_each(otherwise, add);
  }
  return all;
}

std::string checkPrecision(llvm::ArrayRef<std::string> architectures,
                           Precision precision) {
  constexpr int kAmpere = 80;
  if (precision != Precision::bf16 && precision != Precision::tf32)
    return "";
  for (const std::string &architecture : architectures)
    if (int number = codegen::numberOfArch(architecture);
        number > 0 && number < kAmpere)
      return "--precision " + spellingOf(precision).str() +
             " needs sm_80 or newer, but the program is for " + architecture +
             "; use --precision fp16";
  return "";
}

std::string checkCpuPrecision(Precision precision) {
  if (precision != Precision::fp16 && precision != Precision::tf32)
    return "";
  return "--precision " + spellingOf(precision).str() +
         " is for GPUs; give --target cuda, or use bf16 or fp32 on cpus";
}

} // namespace partita::driver
