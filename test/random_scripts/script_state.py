# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Records the state of a script's objects, and compares two such records."""

import numpy as np
import torch
from torch.distributed.tensor import DTensor

# A tensor may be off by a share of how far the loop has moved it, and by the
# rounding of its own values.
OF_MOVEMENT, OF_VALUE = 1e-3, 2e-6
OF_NUMBER = 1e-4


def state_of(script):
    """Returns arrays and plain values by name."""
    return {
        name: x.detach().cpu().numpy().copy() if torch.is_tensor(x) else x
        for name, x in _leaves(_parts(script))
    }


def misplaced(script):
    """Names the tensors that are not on their device."""
    device = script.features.device
    return [
        name
        for name, x in _leaves(_parts(script))
        if torch.is_tensor(x)
        # An optimizer counts its steps on the host.
        and x.device.type != ("cpu" if name.endswith(".step") else device)
    ]


def _parts(script):
    modules = dict(
        network=script.network, teacher=script.teacher, loss=script.criterion
    )
    parts = {key: x.state_dict() for key, x in modules.items() if x is not None}
    names = {
        parameter: f"{key}.{name}"
        for key in parts
        for name, parameter in modules[key].named_parameters()
    }
    parts |= dict(
        # A tie that is undone gives one more name here.
        requires_grad={name: x.requires_grad for x, name in names.items()},
        gain=script.network.gain,
        variable=script.variable(),
        mirrors=script.rows.mirrors,
    )
    if script.features.by_name:
        return parts
    parts["optimizer"] = [
        dict(
            state={names[x]: state for x, state in each.state.items()},
            param_groups=[
                group | dict(params=" ".join(names[x] for x in group["params"]))
                for group in each.param_groups
            ],
        )
        for each in script.optimizers
    ]
    parts["scheduler"] = [
        each.state_dict() for each in script.schedulers if not callable(each)
    ]
    return parts


def _leaves(value, name=""):
    if isinstance(value, list | tuple):
        value = dict(enumerate(value))
    if isinstance(value, dict):
        for key, each in value.items():
            yield from _leaves(each, f"{name}.{key}" if name else key)
    elif isinstance(value, DTensor):
        yield name, value.full_tensor()
    else:
        yield name, value


def differences(found, wanted, start, share=1):
    """Yields what is off by more than `share` of its tolerance."""
    for name in wanted | found:
        if name not in found:
            yield f"{name} is missing"
        elif name not in wanted:
            yield f"the loop has no {name}"
        elif fault := _fault(
            found[name], wanted[name], start.get(name, 0), share
        ):
            yield f"{name} {fault}"


def _fault(found, wanted, start, share):
    if not isinstance(wanted, np.ndarray):
        is_equal = found == wanted
        if isinstance(wanted, float) and isinstance(found, int | float):
            is_equal |= abs(found - wanted) <= share * OF_NUMBER * abs(wanted)
        return not is_equal and f"is {found!r} for {wanted!r}"
    kinds = [
        f"{x.dtype}{list(x.shape)}" for x in map(np.asarray, (found, wanted))
    ]
    if kinds[0] != kinds[1]:
        return "is {} for {}".format(*kinds)
    error, moved = abs(found - wanted).max(), abs(wanted - start).max()
    if error <= share * (OF_MOVEMENT * moved + OF_VALUE * abs(wanted).max()):
        return None
    return f"is off by {error:.2g}, and the loop moves it by {moved:.2g}"
