#===- CMakeLists.txt - printing scheduled programs ------------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
#===----------------------------------------------------------------------===#

partita_add_room(Certificate)
partita_add_room(Emit)
partita_add_room(Cpu)
partita_add_room(Cuda)
partita_add_room(Program)
