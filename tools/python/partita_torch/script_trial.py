# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""The trial `script` of `partita doctor --full`.

It sets compile() and train() beside a plain loop on cuda.

Its arguments are a folder, the GPU's type of 16 bits, and the folder of the
command partita.
"""

import copy
import os
import sys
from pathlib import Path
from typing import Any

import torch
from torch import Tensor, nn
from torch.nn import functional
from torch.utils.data import DataLoader, TensorDataset

from .compiled.interface import compile
from .halves import HALF_TYPES
from .training.interface import train

# This is that of the other trials in 16 bits.
_TOLERANCE = 5e-2


def _optimizer_of(module: nn.Module) -> torch.optim.Optimizer:
    # With a small eps, Adam would magnify the rounding of the gradients.
    return torch.optim.AdamW(module.parameters(), 0.01, eps=0.1, fused=True)


def _weights_of(module: nn.Module) -> Tensor:
    return nn.utils.parameters_to_vector(module.parameters()).detach()


def _compare(half: str) -> dict[str, float]:
    """Returns how much each call's change of the weights differs from the loop's."""
    torch.manual_seed(0)
    layers = nn.Linear(16, 32), nn.RMSNorm(32), nn.GELU(), nn.Linear(32, 16)
    module = nn.Sequential(*layers).cuda()
    rows = torch.randn(2, 48, 16).cuda()
    loader = DataLoader(TensorDataset(*rows), batch_size=8)

    def loss_of(model: nn.Module, batch: Any) -> Tensor:
        x, y = (each.to("cuda", non_blocking=True) for each in batch)
        return functional.mse_loss(model(x), y)

    def loop(model: nn.Module, precision: torch.dtype | None = None) -> Tensor:
        optimizer = _optimizer_of(model)
        for batch in loader:
            optimizer.zero_grad()
            with torch.autocast("cuda", precision, enabled=bool(precision)):
                loss = loss_of(model, batch)
            torch.autograd.backward(loss)
            optimizer.step()
        return _weights_of(model)

    start, expected = _weights_of(module), loop(copy.deepcopy(module))
    compiled = compile(copy.deepcopy(module), strict=True, cache_dir="cache")
    found = {"compile": loop(compiled, HALF_TYPES[half])}
    result = train(
        module,
        loader,
        step=torch.autocast("cuda", HALF_TYPES[half])(loss_of),
        optimizer=_optimizer_of(module),
        epochs=1,
        ranks=1,
        max_restarts=0,
        cache_dir="cache",
        # The usual scale would overflow, and skip the few steps that there are.
        loss_scale=256 if half == "fp16" else None,
    )
    if not Path(result["run_dir"], "program/train.src/train.cu").exists():
        sys.exit("error: the script has trained on the CPU")
    if not all(each.is_cuda for each in module.parameters()):
        sys.exit("error: a parameter has not returned to the GPU")
    found["train"] = _weights_of(module)
    change = (expected - start).norm()
    return {k: float((x - expected).norm() / change) for k, x in found.items()}


def _main(folder: str, half: str, commands: str) -> None:
    if not torch.cuda.is_available():
        return
    os.environ["PATH"] = os.pathsep.join([commands, *os.get_exec_path()])
    # The folder tells `partita doctor` that the trial has begun.
    os.makedirs(folder)
    os.chdir(folder)
    try:
        errors = _compare(half)
    except (ValueError, RuntimeError) as failure:
        print(f"error: {failure}", flush=True)
        raise
    for name, error in errors.items():
        if not error <= _TOLERANCE:
            sys.exit(
                f"error: under {name}(), the weights' change differs from the "
                f"loop's by {error:.1E} of it, expected at most {_TOLERANCE:.0E}"
            )
    worst = max(errors.values())
    print(
        f"result: within {worst:.0E} of a loop in PyTorch {torch.__version__}"
    )


if __name__ == "__main__":
    _main(*sys.argv[1:])
