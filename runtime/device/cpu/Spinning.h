//===- Spinning.h - How long OpenMP's threads wait awake --------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DEVICE_CPU_SPINNING_H
#define PARTITA_DEVICE_CPU_SPINNING_H

namespace partita {

/// Starts the program once more with OpenMP threads that wait for each other
/// only briefly before they let somebody else run. libgomp's own wait some 15
/// ms at the end of every loop: where another program has one of the cores, a
/// step takes up to ten times as long. libgomp reads the number before main is
/// called. Does nothing where the environment says how long they wait.
void limitSpinning();

} // namespace partita

#endif // PARTITA_DEVICE_CPU_SPINNING_H
