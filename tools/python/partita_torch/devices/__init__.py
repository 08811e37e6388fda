# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Takes a script off its GPU for a call, so that other code sees only a CPU.

host.py is the entry. It moves the tensors that reach.py finds (transfer.py),
reads `cuda` as `cpu` (redirect.py, mixed_precision.py), and sets PyTorch's
flags aside (settings.py). choice.py turns what it has noted into options of the
run. pickling.py keeps the workers off the GPU.
"""
