# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""The processes that make the samples of a Dataset for a program.

    program -> guard -> server -> workers

Programs carry the text of these modules, so a host needs only Python, NumPy and
the Dataset's own packages. They import nothing else of partita_torch. The
program's end of the protocol is runtime/data/SampleServer.h.
"""
