#!/usr/bin/env python3
#===- exactness - every split trains as one rank does --------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
#===----------------------------------------------------------------------===#
"""Trains models under many splits and compares with one rank.

usage: exactness.py PARTITA LINK-FILE WORKDIR MODEL... [--batch N]
           [--single 2,3,4] [--random N] [--grids 2x2,2x3,2x2x2]
           [--methods N] [--ranks 2,3,4,8] [--uniform 2,4]
           [--alone] [--seed N] [--limit N] [--jobs N] [--channel threads|mpi]
           [--emulation LINK-FILE] [--shared-gpu] [--patience SECONDS]
           [--execute N] [--micro-batch N]

Plans are every legal split of one dimension of every layer over one axis
(--single: of these sizes) and random mixes, where every layer draws its own
split (--random: how many for each model). Splits of one dimension are packed:
plan i splits the i-th dimension of each layer, and where such a plan fails its
layers are tried one by one; with --alone each has a plan of its own. Of each program: losses of five
steps within 1e-5, the first step's gradients and the parameters after five
steps within 1e-4 of their norm, copies bit-equal on all ranks; for every fifth
also loss and accuracy of --eval and the outputs of --predict. --methods N adds
mixes in which every parameter draws how its gradient is combined (all_reduce
by each algorithm, parameter_server, factor_broadcast where it is legal), by
turns under data parallelism over --ranks and under random splits, and in which
servers, bucket size and all switches of overlap are drawn; these run without the norms
and gradients of each step, so that steps overlap. --uniform is data parallelism
over these numbers of ranks with each method in turn for all parameters that can
have it. Programs are compiled without optimisation, for there are many of them.

Updates (parameters less their initial values) must agree within 1e-3 of their
own norm, and a sweep fails if a tensor moves too little for that to tell.
--execute N trains under N of a model's plans; the others only pass the
compiler's verifiers and the checker.

With --emulation the programs under every plan, and one on one rank, are those
for GPUs, run on the emulation that the link file belongs to (test/emulation);
what they are compared with stays the program for one CPU. Each runs with CUDA
graphs and without, which must give the same bits. With --shared-gpu all
ranks use one GPU and communicate through the host.
"""

import argparse
import concurrent.futures
import json
import os
import random
import re
import shutil
import subprocess
import sys

import numpy as np
from quick_build import Toolchain, run

STEPS = 5
LOSS, NORM = 1e-5, 1e-4
# A tensor that rounding of the parameters moves by more than NORM / 4 (gradients
# that cancel, as those of a scale before another normalisation) may differ by
# this many times as much: ranks round every sum they add up otherwise.
NOISES = 4
# But by no more than this many times its bound.
CAP = 100
UPDATE = 1e-3
SEED = "1"


def read_safetensors(path):
    with open(path, "rb") as file:
        length = int.from_bytes(file.read(8), "little")
        header = json.loads(file.read(length))
        data = file.read()
    tensors = {}
    for name, entry in header.items():
        if name != "__metadata__":
            dtype = {"F32": "<f4", "F64": "<f8", "I32": "<i4", "I64": "<i8",
                     "BOOL": "?", "U8": "u1"}[entry["dtype"]]
            begin, end = entry["data_offsets"]
            flat = np.frombuffer(data[begin:end], dtype=dtype)
            tensors[name] = flat.reshape(entry["shape"]).astype(np.float64)
    return tensors


def distance(a, b):
    """Of an array from the expected one, by that one's norm."""
    if a.shape != b.shape:
        return np.inf
    return np.linalg.norm(a - b) / max(np.linalg.norm(b), 1e-30)


def update_error(found, expected, after, steps):
    """Of an update, beyond rounding the parameter `after` in every step."""
    rounding = steps * np.spacing(np.abs(after).astype(np.float32))
    return np.linalg.norm(np.maximum(np.abs(found - expected) - rounding, 0))


def round_otherwise(path, seed):
    """Moves every parameter to one of its two neighbours in single precision."""
    with open(path, "rb") as file:
        content = file.read()
    begin = 8 + int.from_bytes(content[:8], "little")
    header = json.loads(content[8:begin])
    draw = np.random.default_rng(seed)
    data = bytearray(content[begin:])
    for name, entry in header.items():
        if name == "__metadata__" or entry["dtype"] != "F32":
            continue
        first, last = entry["data_offsets"]
        values = np.frombuffer(bytes(data[first:last]), dtype="<f4")
        up = np.where(draw.random(values.shape) < 0.5, np.inf, -np.inf)
        moved = np.nextafter(values, up.astype(np.float32))
        # Zeros stay: their neighbours are no rounding of theirs.
        data[first:last] = np.where(values == 0, values, moved).astype(
            "<f4").tobytes()
    with open(path, "wb") as file:
        file.write(content[:begin] + bytes(data))


class Model:
    def __init__(self, arguments, path, workdir):
        self.partita, self.path = arguments.partita, path
        self.name = os.path.splitext(os.path.basename(path))[0]
        self.workdir = os.path.join(workdir, self.name)
        os.makedirs(self.workdir, exist_ok=True)
        # One step where a ReLU6 that rounding turns would decide what
        # the next steps do; mobilenet's are many (test/Inputs/README.md), and
        # through ResNet-50's 53 normalisations rounding errors grow with each.
        delicate = ("mobilenet", "light_resnet")
        self.steps = 1 if self.name.startswith(delicate) else STEPS
        self.data, batch = ["--synthetic"], arguments.batch
        if self.name == "mobilenet_v2_quarter":
            # On these samples no ReLU6 is within rounding of its kink.
            samples = np.load(os.path.splitext(path)[0] + ".npz")
            np.save(os.path.join(self.workdir, "input.npy"), samples["x"])
            np.save(os.path.join(self.workdir, "labels.npy"),
                    samples["y"].astype(np.int64))
            self.data, batch = ["--data", self.workdir], len(samples["y"])
        self.options = ["--batch", str(batch), "--lr", "0.01"]
        if self.name.startswith("gpt"):
            self.options.append("--class-axis=-1")
        if self.name.startswith("light"):
            # Their weights are constants, all alike.
            self.options += ["--train-constants", "--init", "xavier_normal"]

    def compile(self, options, *rest):
        return subprocess.run(
            [self.partita, "compile", self.path, "--quiet"] + self.options
            + options + list(rest),
            capture_output=True, text=True, timeout=300,
            env={**os.environ, "PARTITA_ALL_ERRORS": "1"},
        )

    def layers(self):
        """Name of each layer -> {dimension: size}, as diagnostics list them."""
        refused = self.compile(
            ["--grid", "a=2", "--split", "*=nothing:a",
             "--split", "loss=nothing:a"], "--emit=plan",
        )
        result = {}
        for line in refused.stderr.splitlines():
            match = re.match(r"partita: error: '(.*?)': --split .* is (.*)", line)
            if match:
                found = result.setdefault(match[1], {})
                for dim, size in re.findall(r"(\w+) = (\d+)", match[2]):
                    found.setdefault(dim, int(size))
        return result

    def parameters(self, options):
        """Name of each parameter -> whether its factors can be broadcast."""
        plan = self.compile(options + ["--sync", "*=factor_broadcast"],
                            "--emit=plan-file")
        if plan.returncode:  # None has factors.
            plan = self.compile(options, "--emit=plan-file")
        if plan.returncode:
            raise RuntimeError("compile: " + plan.stderr.strip()[:2000])
        return {
            name: entry["sync"] == "factor_broadcast"
            for name, entry in json.loads(plan.stdout)["parameters"].items()
        }

    def can_serve(self, options, servers):
        """Whether some parameter is left to servers."""
        plan = self.compile(options + ["--servers", str(servers)],
                            "--emit=plan-file")
        if plan.returncode and "no parameter for them" not in plan.stderr:
            raise RuntimeError("compile: " + plan.stderr.strip()[:2000])
        return plan.returncode == 0


class Sweep:
    # Seconds that a program may take.
    patience = 300

    def __init__(self, arguments, model, tools, target="cpu",
                 tools_of_target=None):
        """`tools` build what is compared with, the others what is tested."""
        self.model, self.tools = model, tools
        self.target = target
        self.tools_of_target = tools_of_target or tools
        self.channel = arguments.channel
        self.shared_gpu = target == "cuda" and arguments.shared_gpu
        self.reference = None
        # How far one rank differs from itself when every parameter is rounded
        # to a neighbouring number: what single precision leaves undefined.
        self.noise = {}
        self.worst = {"loss": 0.0, "gradient": 0.0, "parameter": 0.0,
                      "update": 0.0}

    def measure(self):
        """Trains on one rank, and again with parameters rounded otherwise."""
        self.reference = self.train("one", [], 1, evaluate=True)
        for seed in (1, 2):
            other = self.train("rounded%d" % seed, [], 1, evaluate=True,
                               rounding=seed)
            self.see(("gradient norm",), abs(other[4] / self.reference[4] - 1))
            for i, each in enumerate(zip(other[3][2], self.reference[3][2])):
                self.see(("predictions", i), distance(*each))
            for step, (a, b) in enumerate(zip(other[0], self.reference[0])):
                self.see(("loss", str(step)), abs(a / b - 1))
            for what, mine, theirs in (
                ("gradient", other[1], self.reference[1]),
                ("parameter", other[2], self.reference[2]),
            ):
                for name, expected in theirs.items():
                    self.see((what, name),
                             np.linalg.norm(mine[name] - expected))
            for name in self.reference[5]:
                self.see(("update", name), self.update_error(other[5], name))
        shutil.rmtree(os.path.join(self.model.workdir, "one"))
        if unmoved := self.unmoved():
            raise RuntimeError("a lost update would go unnoticed in "
                               + ", ".join(unmoved))

    def update_error(self, updates, name):
        return update_error(updates[name], self.reference[5][name],
                            self.reference[2][name], self.model.steps)

    def update_errors(self, updates):
        """Name, relative error and allowed error of each update."""
        norms = {name: np.linalg.norm(update)
                 for name, update in self.reference[5].items()}
        # An update that is zero but for rounding is measured by the others.
        least = max(1e-4 * max(norms.values()), 1e-30)
        for name, norm in norms.items():
            norm = max(norm, least)
            yield (name, self.update_error(updates, name) / norm,
                   self.allowed(("update", name), UPDATE, norm))

    def unmoved(self):
        """Parameters with a gradient that would pass without any update."""
        norms = {name[len("grad:"):]: np.linalg.norm(gradient)
                 for name, gradient in self.reference[1].items()}
        least = 1e-4 * max(norms.values())
        return [name for name, error, allowed in self.update_errors(
                    dict.fromkeys(norms, 0.0))
                if error <= allowed and norms[name] >= least]

    def see(self, key, error):
        self.noise[key] = max(self.noise.get(key, 0.0), error)

    def allowed(self, key, least=NORM, norm=1.0):
        noise = self.noise.get(key, 0.0) / norm
        return min(max(least, NOISES * noise), CAP * least)

    def train(self, label, options, ranks, evaluate=False, rounding=0,
              norms=True, servers=0, target="cpu"):
        folder = os.path.join(self.model.workdir, label)
        shutil.rmtree(folder, ignore_errors=True)
        os.makedirs(folder)
        source = os.path.join(folder, "train.src")
        emitted = self.model.compile(options, "--emit=source", "--target",
                                     target, "-o", source)
        if emitted.returncode:
            raise RuntimeError("compile: " + emitted.stderr.strip()[:2000])
        program = os.path.join(folder, "train")
        tools = self.tools_of_target if target == "cuda" else self.tools
        weights = os.path.join(source, "weights.safetensors")
        if rounding:
            shutil.copy(os.path.join(self.model.workdir, "one", "train"), program)
            round_otherwise(weights, rounding)
        else:
            tools.build(source, program)
        metrics = os.path.join(folder, "metrics.jsonl")
        command = [program]
        if self.channel == "mpi" and ranks > 1:
            command = ["mpirun", "--allow-run-as-root", "--oversubscribe",
                       "-np", str(ranks + servers), program]
        elif ranks > 1:
            command += ["--ranks", str(ranks + servers)]
        environment = dict(os.environ, OMP_NUM_THREADS="1")
        if target == "cuda":
            devices = 1 if self.shared_gpu else ranks + servers
            environment["PARTITA_EMULATION_DEVICES"] = str(devices)
            command += ["--graphs", "on"]
        if self.shared_gpu and target == "cuda" and ranks > 1:
            command += ["--channel", self.channel]
        launch = list(command)
        predictions = os.path.join(folder, "predictions")
        if evaluate:
            command += ["--eval", "--predict", predictions]
        training = [*self.model.data, "--seed", SEED, "--steps",
                    str(self.model.steps), "--check-replicas",
                    *(["--grad-norm"] if norms else [])]
        output = run(command + training + [
            "--metrics", metrics, "--dump-step",
            os.path.join(folder, "gradients.safetensors"),
            "--save", os.path.join(folder, "saved"),
        ], limit=self.patience, env=environment)
        lines = [json.loads(line) for line in open(metrics)]
        losses = [line.get("loss") for line in lines]
        norm = next(line["grad_norm"] for line in lines
                    if "loss" in line) if norms else None
        result = (
            np.array([loss for loss in losses if loss is not None]),
            read_safetensors(os.path.join(folder, "gradients.safetensors")),
            read_safetensors(
                os.path.join(folder, "saved", "parameters.safetensors")),
            self.evaluation(output.stdout + output.stderr, predictions)
            if evaluate else None,
            norm,
        )
        if "steps are CUDA graphs" in output.stdout:
            self.compare_without_graphs(launch + training, environment, folder,
                                        result)
        elif target == "cuda" and not self.shared_gpu:
            raise RuntimeError("no graphs were used:\n" + output.stdout[:500])
        initial = read_safetensors(weights)
        if not set(result[2]) <= set(initial):
            # The program itself fills tensors whose elements are all equal.
            start = os.path.join(folder, "start")
            run(launch + ["--synthetic", "--steps", "1", "--lr", "1e-30",
                          "--save", start], limit=self.patience, env=environment)
            initial = read_safetensors(
                os.path.join(start, "parameters.safetensors"))
        updates = {name: value - initial[name]
                   for name, value in result[2].items()
                   if "grad:" + name in result[1]}
        if label != "one":  # measure() runs that program again.
            shutil.rmtree(folder, ignore_errors=True)
        return (*result, updates)

    def compare_without_graphs(self, command, environment, folder, captured):
        """Trains again with kernels launched one by one."""
        direct = os.path.join(folder, "direct")
        run(command + ["--graphs", "off", "--metrics", direct + ".jsonl",
                       "--save", direct], limit=self.patience, env=environment)
        lines = [json.loads(line) for line in open(direct + ".jsonl")]
        losses = [line["loss"] for line in lines if "loss" in line]
        if losses != list(captured[0]):
            raise RuntimeError("losses are %s with graphs and %s without"
                               % (list(captured[0]), losses))
        saved = read_safetensors(os.path.join(direct, "parameters.safetensors"))
        for name, value in saved.items():
            if not np.array_equal(value, captured[2][name]):
                raise RuntimeError(name + " differs with graphs and without")

    @staticmethod
    def evaluation(text, predictions):
        """What --eval prints and --predict writes."""
        match = re.search(
            r"evaluation +loss ([0-9.e+-]+)(?:, accuracy ([0-9.]+))?", text)
        if not match:
            raise RuntimeError("no evaluation in:\n" + text[-500:])
        files = [predictions]
        if os.path.isdir(predictions):
            files = [os.path.join(predictions, name)
                     for name in sorted(os.listdir(predictions))]
        elif not os.path.exists(predictions):
            files = [predictions + ".npy"]
        outputs = [np.load(name).astype(np.float64) for name in files]
        return float(match[1]), float(match[2] or 0), outputs

    def compare_evaluation(self, mine, theirs):
        problems = []
        if abs(mine[0] / theirs[0] - 1) > 2e-5:
            problems.append("evaluation: loss %g, expected %g"
                            % (mine[0], theirs[0]))
        # One sample of 512 may lie on the border.
        if abs(mine[1] - theirs[1]) > 0.2:
            problems.append("evaluation: accuracy %g, expected %g"
                            % (mine[1], theirs[1]))
        for i, (a, b) in enumerate(zip(mine[2], theirs[2])):
            error = distance(a, b)
            if not error <= self.allowed(("predictions", i)):
                problems.append("predictions off by %.1e" % error)
        return problems

    def compare(self, found):
        problems = []

        def note(what, name, error, allowed):
            self.worst[what] = max(self.worst[what], error)
            if not error <= allowed:
                problems.append("%s %s off by %.1e" % (what, name, error))

        losses, gradients, parameters, evaluation, norm, updates = self.reference
        # The norm the program reports is that of the gradients it writes.
        written = np.sqrt(sum(np.sum(g * g) for g in found[1].values()))
        for expected, allowed in (
                (norm, self.allowed(("gradient norm",))), (written, NORM),
        ) if found[4] is not None else ():
            if not abs(found[4] / expected - 1) <= allowed:
                problems.append("gradient norm %g, expected %g"
                                % (found[4], expected))
        if found[3]:
            problems += self.compare_evaluation(found[3], evaluation)
        if len(found[0]) != len(losses):
            return ["%d losses, expected %d" % (len(found[0]), len(losses))]
        for step, (a, b) in enumerate(zip(found[0], losses)):
            note("loss", str(step), abs(a / b - 1),
                 self.allowed(("loss", str(step)), LOSS))
        for what, mine, theirs in (("gradient", found[1], gradients),
                                   ("parameter", found[2], parameters)):
            if set(mine) != set(theirs):
                problems.append("%ss have other names" % what)
                continue
            # A tensor that is zero but for rounding is measured by the others.
            largest = max(np.linalg.norm(x) for x in theirs.values())
            for name, expected in theirs.items():
                norm = max(np.linalg.norm(expected), 1e-4 * largest)
                error = np.linalg.norm(mine[name] - expected) / norm
                note(what, name, error, self.allowed((what, name), NORM, norm))
        if set(found[5]) == set(updates):
            for each in self.update_errors(found[5]):
                note("update", *each)
        return problems

    def prove(self, options):
        """Takes a plan through the verifiers and the checker only."""
        result = self.model.compile(options, "--emit=certificate", "--target",
                                    self.target)
        if result.returncode or not result.stdout:
            return ["compile: " + result.stderr.strip()[:2000]]
        return []

    def check(self, label, options, ranks, evaluate=False, norms=True,
              servers=0):
        try:
            return self.compare(
                self.train(label, options, ranks, evaluate=evaluate,
                           norms=norms, servers=servers,
                           target=self.target))
        except (RuntimeError, subprocess.TimeoutExpired) as error:
            return [str(error)]


def packed_plans(layers, sizes):
    for i in range(max(len(dims) for dims in layers.values())):
        for size in sizes:
            chosen = {}
            for at, (name, dims) in enumerate(layers.items()):
                # Neighbours start at different dimensions.
                dims = list(dims)
                if i < len(dims):
                    chosen[name] = dims[(i + at) % len(dims)]
            options = ["--grid", "a=%d" % size]
            for name, dim in chosen.items():
                options += ["--split", "%s=%s:a" % (name, dim)]
            yield "dimension %d over %d" % (i, size), options, size


def single_plans(layers, sizes):
    for name, dims in layers.items():
        for dim in dims:
            for size in sizes:
                yield ("%s=%s over %d" % (name, dim, size),
                       ["--grid", "a=%d" % size,
                        "--split", "%s=%s:a" % (name, dim)], size)


def random_plans(layers, grids, count, draw):
    for i in range(count):
        sizes = [int(size) for size in grids[i % len(grids)].split("x")]
        axes = ["a", "b", "c", "d"][: len(sizes)]
        options = ["--grid",
                   ",".join("%s=%d" % each for each in zip(axes, sizes))]
        for name, dims in layers.items():
            if draw.random() < 0.25:
                continue
            items, free = {}, list(axes)
            draw.shuffle(free)
            for axis in free:
                if draw.random() < 0.2:
                    continue
                items.setdefault(draw.choice(list(dims)), []).append(axis)
            if items:
                split = ",".join("%s:%s" % (dim, "+".join(chosen))
                                 for dim, chosen in items.items())
                options += ["--split", "%s=%s" % (name, split)]
        yield "random %d" % i, options, int(np.prod(sizes))


ALGORITHMS = ["direct", "ring", "tree", "hierarchical"]


def method_plans(model, layers, grids, ranks, count, draw):
    """Mixes of methods: label, options, ranks, servers."""
    mixes = random_plans(layers, grids, count, draw)
    for i in range(count):
        if i % 2:
            _, options, size = next(mixes)
        else:
            size = ranks[i // 2 % len(ranks)]
            options = ["--ranks", str(size), "--search", "off"]
        for name, has_factors in model.parameters(options).items():
            methods = ["parameter_server", "all_reduce", "all_reduce:"
                       + draw.choice(ALGORITHMS)]
            methods += 2 * ["factor_broadcast"] if has_factors else []
            options += ["--sync", name + "=" + draw.choice(methods)]
        if draw.random() < 0.3:
            options += ["--sync", "poseidon"]
        servers = draw.randint(1, 4) if draw.random() < 0.5 else 0
        if servers and model.can_serve(options, servers):
            options += ["--servers", str(servers)]
        else:
            servers = 0
        options += ["--bucket-size", draw.choice(["1K", "16K", "4M"])]
        for switch in ("--overlap", "--priorities", "--overlap-steps",
                       "--overlap-halos"):
            if draw.random() < 0.25:
                options += [switch, "off"]
        yield "methods %d" % i, options, size, servers


def uniform_plans(model, ranks):
    """One method after the other: label, options, ranks, servers."""
    for size in ranks:
        plain = ["--ranks", str(size), "--search", "off"]
        factors = [word for name, has in model.parameters(plain).items() if has
                   for word in ("--sync", name + "=factor_broadcast")]
        methods = {method: ["--sync", "*=" + method] for method in [
            "all_reduce", *("all_reduce:" + each for each in ALGORITHMS),
            "parameter_server"]}
        methods["factor_broadcast"] = factors
        methods["poseidon"] = ["--sync", "poseidon"]
        for method, options in methods.items():
            if options:
                yield "%s over %d" % (method, size), plain + options, size, 0
        yield ("servers over %d" % size,
               plain + methods["parameter_server"] + ["--servers", "1"],
               size, 1)


def main():
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("partita")
    parser.add_argument("link")
    parser.add_argument("workdir")
    parser.add_argument("models", nargs="+")
    parser.add_argument("--batch", type=int, default=5)
    parser.add_argument("--single", default="")
    parser.add_argument("--random", type=int, default=0)
    parser.add_argument("--grids", default="2x2,2x3,2x2x2")
    parser.add_argument("--methods", type=int, default=0)
    parser.add_argument("--ranks", default="2,3,4,8")
    parser.add_argument("--uniform", default="")
    # Each plan draws a micro-batch of up to so many samples.
    parser.add_argument("--micro-batch", type=int, default=0)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--alone", action="store_true")
    parser.add_argument("--limit", type=int, default=0)
    parser.add_argument("--jobs", type=int, default=2)
    parser.add_argument("--channel", default="threads")
    parser.add_argument("--emulation", default="")
    # Of a program's run; ResNet-50 takes longer on the emulation.
    parser.add_argument("--patience", type=float, default=Sweep.patience)
    parser.add_argument("--shared-gpu", action="store_true")
    parser.add_argument("--execute", type=int, default=sys.maxsize)
    arguments = parser.parse_args()

    os.makedirs(arguments.workdir, exist_ok=True)
    tools = arguments.execute and Toolchain(arguments.link, may_fail=False)
    target, tools_of_target = "cpu", tools
    if arguments.emulation:
        target = "cuda"
        tools_of_target = tools and Toolchain(arguments.emulation, "train.cu",
                                              may_fail=False)
    failed = total = 0
    for path in arguments.models:
        model = Model(arguments, path, arguments.workdir)
        sweep = Sweep(arguments, model, tools, target, tools_of_target)
        sweep.patience = arguments.patience
        if arguments.execute:
            sweep.measure()
        layers = model.layers()
        sizes = [int(size) for size in arguments.single.split(",") if size]
        draw = random.Random("%d/%s" % (arguments.seed, model.name))
        each = single_plans if arguments.alone else packed_plans
        plans = list(each(layers, sizes))
        if arguments.limit and len(plans) > arguments.limit:
            plans = draw.sample(plans, arguments.limit)
        plans += random_plans(layers, arguments.grids.split(","),
                              arguments.random, draw)
        if arguments.emulation:
            plans.insert(0, ("one rank", [], 1))
        plans = [(label, options, ranks, True, 0)
                 for label, options, ranks in plans]
        plans += [
            (label, options, ranks, False, servers)
            for label, options, ranks, servers in method_plans(
                model, layers, arguments.grids.split(","),
                [int(size) for size in arguments.ranks.split(",")],
                arguments.methods, draw)
        ]
        plans += [
            (label, options, ranks, False, servers)
            for label, options, ranks, servers in uniform_plans(
                model, [int(size) for size in arguments.uniform.split(",")
                        if size])
        ]
        for _, options, *_ in plans if arguments.micro_batch else []:
            size = draw.randint(1, arguments.micro_batch)
            options += ["--micro-batch", str(size)]
        executed = sorted(draw.sample(range(len(plans)),
                                      min(arguments.execute, len(plans))))
        with concurrent.futures.ThreadPoolExecutor(arguments.jobs) as pool:
            jobs = [
                pool.submit(sweep.check, "plan%d" % i, options, ranks,
                            i in executed[::5], norms, servers)
                if i in executed else pool.submit(sweep.prove, options)
                for i, (_, options, ranks, norms, servers) in enumerate(plans)
            ]
            for (label, options, ranks, _, _), job in zip(plans, jobs):
                problems = job.result()
                total += 1
                if problems:
                    failed += 1
                    alone = []
                    if label.startswith("dimension") and sweep.reference:
                        alone = [
                            split for split in options[3::2]
                            if sweep.check("alone", options[:2]
                                           + ["--split", split], ranks)
                        ]
                    if alone:
                        label += " (alone: %s)" % ", ".join(alone)
                    print("FAILED %s, %s:\n  partita compile %s\n  %s" % (
                        model.name, label,
                        " ".join("'%s'" % each for each in options),
                        "\n  ".join(problems[:5])), flush=True)
        print("%s: %d layers, %d plans, %d executed, worst %s" % (
            model.name, len(layers), len(plans), len(executed),
            ", ".join("%s %.1e" % each for each in sweep.worst.items())),
            flush=True)
    print("%d plans, %d failed" % (total, failed))
    return 1 if failed or not total else 0


if __name__ == "__main__":
    sys.exit(main())
