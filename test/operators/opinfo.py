# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Trains PyTorch's own samples of its operators, and compares with PyTorch.

Every float operand is a parameter, read through a view that is not contiguous.
Each result is multiplied by a further parameter, whose gradient is that result.
So one step shows both values and gradients.
"""

import contextlib
import itertools
import re
import subprocess
import warnings

import partita_torch
import torch
from torch import nn
from torch.utils._python_dispatch import TorchDispatchMode
from torch.utils._pytree import tree_flatten, tree_leaves, tree_unflatten
from train_harness import write_data

MOST_ELEMENTS = 4000
FLAGS = "--loss output:loss --batch 1"
INTERNAL = r"compiler bug|contract of|not proven|' op |Stack dump|^exit"


class NoDraws(TorchDispatchMode):
    def __torch_dispatch__(self, operator, types, args=(), kwargs=None):
        is_attention = "attention" in operator.name()
        if (
            torch.Tag.nondeterministic_seeded in operator.tags
            and not is_attention
        ):
            raise ValueError("the two sides would draw other numbers")
        return operator(*args, **kwargs or {})


def reverse_axes(x):
    return x.permute(*reversed(range(x.dim()))) if x.dim() > 1 else x


class Sample(nn.Module):
    def __init__(self, info, sample, is_strided):
        super().__init__()
        self.name, self.function = info.full_name, info.op
        self.text, self.is_strided = sample.summary(), is_strided
        self.leaves, self.spec = tree_flatten(
            ((sample.input, *sample.args), sample.kwargs)
        )
        self.tensors = [
            i for i, x in enumerate(self.leaves) if torch.is_tensor(x)
        ]
        for i in self.tensors:
            x, self.leaves[i] = self.leaves[i], None
            if x.numel() > MOST_ELEMENTS or x.layout != torch.strided:
                raise ValueError("it is large or sparse")
            held = x.detach().contiguous().clone()
            if is_strided:
                held = torch.stack(
                    [torch.zeros_like(reverse_axes(held)), reverse_axes(held)],
                    -1,
                ).contiguous()
            setattr(
                self,
                f"x{i}",
                nn.Parameter(held, x.requires_grad and bool(x.isfinite().all()))
                if x.is_floating_point()
                else nn.Buffer(held),
            )

        with NoDraws():
            results = self.results()
        self.probes = nn.ParameterList(
            torch.rand(y.shape) + 0.5 for y in results
        )
        self().backward()
        self.gradients = {
            name: x.grad
            for name, x in self.named_parameters()
            if x.grad is not None and x.numel()
        }
        if not self.gradients or not all(
            (x.abs() < 1e12).all() for x in self.gradients.values()
        ):
            raise ValueError("a run needs finite numbers")

    def results(self):
        leaves = list(self.leaves)
        for i in self.tensors:
            x = getattr(self, f"x{i}")
            leaves[i] = reverse_axes(x[..., 1]) if self.is_strided else x
        args, kwargs = tree_unflatten(leaves, self.spec)
        results = filter(
            torch.is_tensor, tree_leaves(self.function(*args, **kwargs))
        )
        return [
            (
                torch.view_as_real(y.resolve_conj()) if y.is_complex() else y
            ).float()
            for y in results
        ]

    def forward(self):
        return sum(
            (y * probe).sum()
            for y, probe in zip(self.results(), self.probes, strict=True)
        )


class Together(nn.ModuleList):
    def forward(self, x):
        return x * sum(each() for each in self)


def samples_of(info, count, seed):
    """Returns some of the samples that PyTorch itself can train."""
    types = [
        x for x in (torch.float32, torch.int64) if info.supports_dtype(x, "cpu")
    ]
    # The results of these are not defined.
    if not types or re.search("empty|resize_", info.name):
        return []
    trains = info.supports_autograd and types[
        0
    ] in info.supported_backward_dtypes("cpu")
    torch.manual_seed(seed)
    given = list(
        itertools.islice(
            info.sample_inputs(
                "cpu",
                types[0],
                requires_grad=trains and types[0].is_floating_point,
            ),
            200,
        )
    )
    # Through a strided view, these would read elements that are not its own.
    found, reads_memory = [], info.name.startswith("as_strided")
    for i in torch.randperm(
        len(given), generator=torch.Generator().manual_seed(seed)
    ):
        with contextlib.suppress(Exception):
            found.append(
                Sample(
                    info,
                    given[i],
                    is_strided=len(found) % 2 == 0 and not reads_memory,
                )
            )
        if len(found) == count:
            break
    return found


def refusal_of(samples):
    """Exports the samples together, and returns the first error or ""."""
    try:
        with warnings.catch_warnings(action="ignore"):
            partita_torch.export(
                Together(samples),
                torch.ones(1),
                "model.onnx",
                output_names=["loss"],
                dynamic_batch=False,
                strict=False,
            )
    except partita_torch.InputError as error:
        return str(error)
    except Exception as error:
        return f"exit by {error!r}"
    command = f"partita compile model.onnx {FLAGS} --search off --quiet --emit source -o tried.src"
    result = subprocess.run(
        command.split(),
        capture_output=True,
        text=True,
        errors="replace",
        check=False,
    )
    if result.returncode in (0, 1):
        return result.stderr.partition("error: ")[2] * result.returncode
    return f"exit {result.returncode}: {result.stderr}"


def sort_out(samples):
    """Returns the samples that compile, and the others with their errors."""
    if not samples or not (error := refusal_of(samples)):
        return samples, []
    if len(samples) == 1 or "ONNX has no operator" in error:
        return [], [(each, error) for each in samples]
    errors = [(each, refusal_of([each])) for each in samples]
    return [x for x, error in errors if not error], [x for x in errors if x[1]]


def differences(h, samples):
    """Yields the samples that a program gets wrong, each with what is wrong."""
    if not samples:
        return
    try:
        assert not (error := refusal_of(samples)), error
        write_data(x=torch.ones(1))
        h.compile(FLAGS)
        found = h.gradients()
    except (AssertionError, RuntimeError) as error:
        if len(samples) == 1:
            yield samples[0], str(error)[-300:]
            return
        yield from differences(h, samples[: len(samples) // 2])
        yield from differences(h, samples[len(samples) // 2 :])
        return
    for i, sample in enumerate(samples):
        for name, right in sorted(sample.gradients.items()):
            own = torch.tensor(found.get(f"{i}.{name}", 0 * right.numpy()))
            scale = max(1, right.abs().max())
            if own.numel() != right.numel() or not torch.allclose(
                own.view(right.shape), right, rtol=2e-3, atol=1e-4 * scale
            ):
                what = "value" if name.startswith("probes") else "gradient"
                yield (
                    sample,
                    f"the {what} {name} is off by {(own.flatten() - right.flatten()).abs().max():.2g} of {scale:.2g}",
                )
                break
