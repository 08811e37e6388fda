# ===- function_trial.py - a network as a function -------------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""Compiles a network with --function, and calls it as a caller's loop might."""

import sys
from pathlib import Path

import torch
from blocks import STEPS
from dice import Dice
from oracle import differences
from plans import Case, joined
from random_network import Network
from trial import Trial, Verdict

TESTS = Path(__file__).resolve().parents[1]
sys.path += [str(TESTS / x) for x in ("library", "sweep", "../tools/python")]
import binding

LAYOUTS = "replicated", "rows", "first"
# All forward calls come first, and the backward calls in another order.
BACKWARD_ORDER = 1, 2, 0
# These options say what is computed. All others must leave the result as it is.
COMPUTED = (
    "--function",
    "--gradients",
    "--freeze",
    "--role",
    "--precision",
    "--target",
)


class FunctionCase(Case):
    """Every nine seeds have each pair of layouts."""

    def __init__(self, seed, mode, large):
        self.seed, self.dice = seed, Dice(f"{seed} function")
        dice = self.dice
        self.network = Network(seed, True, large, is_step=seed % 4 == 2)
        self.network.loss_flags = []
        self.options, self.machine = ["--function"], None
        self.cuda = mode == "emulated" or (mode == "compile" and seed % 2 == 1)
        self.add(1, "--weights-layout", LAYOUTS[seed % 3])
        self.add(1, "--data-layout", LAYOUTS[(seed // 3 + 1) % 3])
        self.choose_gradients()
        self.ranks = dice.pick(1, 2, 2, 3, 3, 4, 4, 4)
        self.kind = dice.pick("search", "data", "grid", "splits", "splits")
        if self.ranks == 1:
            self.kind = "alone"
        else:
            self.choose_plan()
        self.add(0.3, "--recompute", dice.pick("*", "layers.*"))
        self.add(0.1, dice.pick("--overlap", "--fuse-layers"), "off")
        self.add(self.cuda, "--target", "cuda")
        self.add(0.25 if self.cuda else 0.08, "--precision", "bf16")

    def choose_gradients(self):
        dice, net = self.dice, self.network
        self.choose_training()
        self.options = [
            option
            for option in self.options
            if option.startswith((*COMPUTED, "--weights-l", "--data-l"))
        ]
        has_floats = net.data["x"].is_floating_point()
        self.gradients = dice.weighted(
            {
                "weights": 3,
                "weights,x": 4 * has_floats,
                "x": has_floats,
                "none": 1,
            }
        ).split(",")
        self.add(1, "--gradients", joined(self.gradients))
        self.trains = "weights" in self.gradients
        if dice.chance(0.15):
            self.trains = not self.trains
            mode = "training" if self.trains else "evaluation"
            self.add(1, "--function-mode", mode)

    def choose_plan(self):
        dice, ranks, batch = self.dice, self.ranks, self.network.batch
        if self.kind == "search":
            self.choose_search(ranks)
            self.options = [x for x in self.options if "--zero" not in x]
            for group in self.machine["groups"]:
                group["memory"] = "1 GB"
            return
        if self.kind == "data":
            self.add(1, "--grid", f"d={ranks}")
            shares = ""
            if ranks <= batch and dice.chance(0.6):
                shares = "=" + joined(dice.parts(batch, ranks), "/")
            self.add(1, "--split", f"*=batch:d{shares}")
        elif self.kind == "grid":
            grids = [f"{ranks}:model", f"{ranks}:domain"]
            grids += ["2x2", "2x2:domain+batch"] * (ranks == 4)
            self.add(1, "--grid", dice.choice(grids))
        else:
            self.choose_splits([2, 2] if ranks == 4 else [ranks])
        methods = "factor_broadcast", "poseidon", "all_reduce:ring"
        if "weights" in self.gradients:
            self.add(0.4, "--sync", dice.choice(methods))


def call_twin(case, given, dtype, rounds=False):
    """Returns the outputs, states and gradients of all calls, by their labels."""
    net, results = case.network, {}
    net.training = case.trains
    frozen = case.values("--freeze")
    frozen += [x.removesuffix("=constant") for x in case.values("--role")]
    sources = [x for x in case.gradients if x in net.data]
    if "weights" in case.gradients:
        sources += [x for x in net.parameters if x not in frozen]

    def cast(x):
        return x.to(dtype, copy=True) if x.is_floating_point() else x

    def rounded(x):
        if rounds and x.is_floating_point():
            return x.bfloat16().to(dtype)
        return x.to(dtype) if x.is_floating_point() else x

    state = dict(net.stored)
    for call in range(STEPS):
        leaves = {
            name: cast(x) for name, x in (state | inputs_of(net, call)).items()
        }
        for name in sources:
            leaves[name].requires_grad_()
        values = net.evaluate(dict(leaves), rounded)
        total = sum((values[y] * given[call][y]).sum() for y in net.outputs)
        if total.requires_grad:
            total.backward()
        for name in sources:
            found = leaves[name].grad
            results[f"gradient {call} of {name}"] = (
                torch.zeros_like(leaves[name]) if found is None else found
            )
        results |= {f"output {call} {y}": values[y] for y in net.outputs}
        state = {name: leaves[name].detach() for name in state}
        if case.trains:
            state |= {x: values[y].detach() for x, y in net.writes.items()}
    results |= {f"last {name}": value for name, value in state.items()}
    return {key: value.detach().double() for key, value in results.items()}


def inputs_of(net, call):
    rows = slice(call * net.batch, (call + 1) * net.batch)
    return {name: array[rows] for name, array in net.data.items()}


class FunctionTrial(Trial):
    def __init__(self, case, folder, arguments, toolchain):
        case.network.metric = None
        super().__init__(case, folder, arguments, toolchain)

    def compile(self, flags):
        output = "--emit", "source", "-o", "train.src"
        if self.arguments.mode == "optimized":
            output = "-o", "train"
        words = "partita", "compile", "model.onnx", *flags, *output
        return self.call(*words, may_refuse=True)

    def call_function(self, given):
        """Returns what call_twin does."""
        net, results = self.case.network, {}
        if self.arguments.mode == "optimized":
            library = binding.load_copy(self.folder / "train")
        else:
            target = "cuda" if self.case.cuda else "cpu"
            library = binding.build_library(self.folder / "train.src", target)
        with binding.Function(library) as function:
            state, calls = function.initial(), []
            for call in range(STEPS):
                inputs = {x: y.numpy() for x, y in inputs_of(net, call).items()}
                calls.append(function.forward(state | inputs))
                state |= calls[-1].state
                for name, value in calls[-1].outputs.items():
                    results[f"output {call} {name}"] = value
            for call in BACKWARD_ORDER * library.describe().has_backward:
                gradients = {x: y.numpy() for x, y in given[call].items()}
                # The backward call must not depend on the state of its time.
                calls[call].state = {x: state[x] for x in calls[call].state}
                for found in function.backward(calls[call], gradients):
                    for name, value in found.items():
                        results[f"gradient {call} of {name}"] = value
        results |= {f"last {name}": value for name, value in state.items()}
        return {
            key: torch.tensor(value.astype(float))
            for key, value in results.items()
        }

    def compare(self):
        case, net = self.case, self.case.network
        generator = torch.Generator().manual_seed(case.seed)
        given = [
            {
                y: torch.randn(net.shape(y), generator=generator)
                for y in net.outputs
            }
            for _ in range(STEPS)
        ]
        rounds = bool(case.values("--precision"))
        tolerance = 0.15 if rounds else 1e-3
        right = call_twin(case, given, torch.float64)
        rough = call_twin(case, given, torch.float32, rounds)
        noise = {key: (rough[key] - right[key]).abs().max() for key in right}
        try:
            seen = self.call_function(given)
            if net.draws and case.trains:
                self.compile(case.flags(only=COMPUTED))
                alone = self.call_function(given)
                right = {key: alone.get(key, x) for key, x in right.items()}
        except (binding.LibraryError, AssertionError) as error:
            raise Verdict("INTERNAL", str(error)) from None
        for key, value in right.items():
            # A function has no constants, and no gradients that are always 0.
            is_kept = key.startswith("last ")
            start = net.stored[key[5:]].double() if is_kept else 0 * value
            seen.setdefault(key, start)
        if self.arguments.perturb:
            key = max(right, key=lambda x: ("gradient" in x, right[x].norm()))
            right[key] *= 1 + 10 * tolerance
        if found := differences(seen, right, noise, tolerance):
            raise Verdict(
                "WRONG",
                f"{len(found)} of {len(right)}, {joined(found[:3], '; ')}",
            )
