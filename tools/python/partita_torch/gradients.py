# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Keeps, or reports, what a module says about its backward pass."""

import warnings
from collections.abc import Iterable

import torch


def detach_no_grad_results(program: torch.export.ExportedProgram) -> None:
    """Detaches what `no_grad` blocks compute from parameters.

    The ONNX exporter inlines such a block without a trace, but records detach.
    """
    graph = program.graph
    grad_mode = torch.ops.higher_order.wrap_with_set_grad_enabled
    dependent = set(program.graph_signature.inputs_to_parameters)
    for node in graph.nodes:
        if not any(each.name in dependent for each in node.all_input_nodes):
            continue
        dependent.add(node.name)
        if node.target is not grad_mode or node.args[0]:
            continue
        for result in list(node.users):
            if not isinstance(result.meta.get("val"), torch.Tensor):
                continue
            users = [user for user in result.users if user.op != "output"]
            with graph.inserting_after(result):
                detached = graph.call_function(
                    torch.ops.aten.detach.default, (result,)
                )
            detached.meta = dict(result.meta)
            for user in users:
                user.replace_input_with(result, detached)
    program.graph_module.recompile()


def warn_of_custom_backward(outputs: Iterable[torch.Tensor]) -> None:
    """Warns of each autograd.Function that `outputs` were computed with."""
    pending = [output.grad_fn for output in outputs]
    seen = set()
    while pending:
        node = pending.pop()
        if node is None or node in seen:
            continue
        seen.add(node)
        pending += [source for source, _ in node.next_functions]
        if isinstance(node, torch.autograd.function.BackwardCFunction):
            warnings.warn(
                f"ONNX cannot hold the custom {type(node).__name__}; Partita "
                "differentiates its forward instead. If the two differ, write "
                "the function with detach()",
                stacklevel=1,
            )
