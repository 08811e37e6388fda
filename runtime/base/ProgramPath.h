//===- ProgramPath.h - Where this program is --------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_BASE_PROGRAMPATH_H
#define PARTITA_RUNTIME_BASE_PROGRAMPATH_H

#include <string>

namespace partita {

/// Returns the file of the running program without symbolic links, or "". The
/// program may have been started through the dynamic loader, as on a host to
/// which its libraries were shipped.
std::string programPath();

} // namespace partita

#endif // PARTITA_RUNTIME_BASE_PROGRAMPATH_H
