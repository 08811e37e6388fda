# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Implements `partita_torch.compile`, which compiles the passes of modules.

Only `forward` and its gradient are compiled. They run in the script's process
and on its tensors, so the loss, the optimizer and the loop stay PyTorch's.

- interception.py decides which calls of modules reach a `Compiler`.
- compiler.py runs a call, and finder.py finds its *variant*: `forward` as it was
  traced for one combination of shapes, modes and Python values (variant.py).
- recorder.py traces a new variant into ONNX, and rehearsal.py compares it with
  eager PyTorch. Both call `forward` in a *dry run*, which changes nothing
  (dry_run.py).
- function.py compiles the graph to a *function*, a shared library with a
  forward and a backward pass, and calls it.
- execution.py puts these passes into PyTorch's autograd graph.
- joint.py gives the processes of DDP or FSDP one function.

Start reading at `Compiler.call`. See also docs/internals/compiled-modules.md.
"""
