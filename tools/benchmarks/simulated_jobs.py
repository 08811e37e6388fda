# ===- simulated_jobs - models on simulated clusters -----------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""Writes a model and a machine, and asks `partita` for their step."""

import argparse
import csv
import itertools
import json
import math
import re
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Literal, NamedTuple

from onnx import TensorProto, helper

ROOT = Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT / "test" / "Inputs" / "python"))
sys.path.insert(0, str(ROOT / "tools" / "python"))

import llama_shapes  # type: ignore[import-not-found]  # noqa: E402

TRAINING = "--optimizer adamw --clip-norm 1 --attention fast --target cuda"
LANGUAGE = "--loss causal_lm --init zeros"
VISION = "--train-constants --init xavier_normal"
# The compiler says one of these when memory, and nothing else, stops a plan.
OUT_OF_MEMORY = ("does not fit", "no plan fits", "stages fits", "activations and buffers")
TRIALS = "trial,"

Family = Literal["llama", "experts", "vision", "transformers"]


class Job(NamedTuple):
    # The options of llama_shapes.py, for experts with --experts and --active.
    # For vision, the name and the sizes that planner_models.py takes. For
    # transformers, the arguments of AutoConfig.for_model as JSON.
    model: str
    # A group and the links of a machine file, without their braces.
    group: str
    links: str
    batch: int
    precision: str = "bf16"
    family: Family = "llama"
    further_groups: tuple[str, ...] = ()
    # Every plan of the job gets these.
    flags: str = ""


class Search(NamedTuple):
    # The step is None if no plan fits.
    seconds: float | None
    # Each trial that fits has one: |estimate / step - 1|.
    errors: list[float]
    # The number of trials that do not fit.
    overflows: int = 0
    # The flags that the report prints for its best usual layout, if any.
    layouts: tuple[str, ...] = ()
    # The report's chosen step over the shortest of its rows.
    over_listed: float | None = None


class Mixture(llama_shapes.Llama):  # type: ignore[misc]
    """A Llama whose MLPs are `active` of `experts` for each token."""

    def mlp(self, x: str, module: str) -> str:
        s = self.sizes
        tokens = self.view(x, s.width)
        scores = self.linear(tokens, f"{module}.gate", s.width, s.experts)
        scores = self.op("Softmax", scores, axis=-1)
        shares = self.op("TopK", scores, self.constant([s.active]))
        self.nodes[-1].output.append(f"{shares}_indices")
        chosen = self.view(f"{shares}_indices")

        # The compiler recognises experts by a product with weight[chosen].
        def routed(rows: str, name: str, inputs: int, outputs: int) -> str:
            shape = s.experts, outputs, inputs
            weight = self.weight(f"{module}.experts.{name}", *shape)
            picked = self.op("Gather", weight, chosen)
            y = self.op("MatMul", picked, self.view(rows, inputs, 1))
            self.scope = module
            return str(self.view(y, outputs))

        copies = self.constant([1, s.active, 1])
        rows = self.op("Expand", self.view(tokens, 1, s.width), copies)
        rows = self.view(rows, s.width)
        gate = routed(rows, "gate_proj", s.width, s.mlp)
        gate = self.op("Mul", gate, self.op("Sigmoid", gate), aten="silu")
        y = self.op("Mul", gate, routed(rows, "up_proj", s.width, s.mlp))
        y = self.view(routed(y, "down_proj", s.mlp, s.width), s.active, s.width)
        y = self.op("Mul", y, self.view(shares, s.active, 1))
        y = self.op("ReduceSum", y, self.constant([1]), keepdims=0)
        return str(self.view(y, s.sequence, s.width))


def write_mixture(path: Path, options: list[str]) -> None:
    sizes = argparse.Namespace(tied=False)
    for name, value in zip(options[::2], options[1::2], strict=True):
        setattr(sizes, name.removeprefix("--").replace("-", "_"), int(value))
    mixture = Mixture(sizes)
    graph = mixture.graph()
    # All weights are the zeros at the start of one sparse file.
    side, longest = Path(f"{path}.data"), 0
    for name, shape in mixture.parameters.items():
        tensor = graph.initializer.add(
            name=name,
            dims=shape,
            data_type=TensorProto.FLOAT,
            data_location=TensorProto.EXTERNAL,
        )
        length = 4 * math.prod(shape)
        tensor.external_data.add(key="location", value=side.name)
        tensor.external_data.add(key="length", value=str(length))
        longest = max(longest, length)
    with side.open("wb") as data:
        data.truncate(longest)
    opset = helper.make_opsetid("", 20)
    model = helper.make_model(
        graph, ir_version=10, producer_name="pytorch", opset_imports=[opset]
    )
    path.write_bytes(model.SerializeToString())


def export_of_transformers(path: Path, arguments: str) -> None:
    """Exports a language model, without weights, for rows of its full length."""
    import partita_torch
    import torch
    import transformers

    config = transformers.AutoConfig.for_model(use_cache=False, **json.loads(arguments))
    with torch.device("meta"):
        module = transformers.AutoModelForCausalLM.from_config(config)
    tokens = torch.ones(2, config.max_position_embeddings, dtype=torch.int64)
    partita_torch.export(module, {"input_ids": tokens}, path)


def write_model(job: Job, path: Path) -> None:
    if job.family == "transformers":
        export_of_transformers(path, job.model)
        return
    words = job.model.split()
    if job.family == "experts":
        write_mixture(path, words)
        return
    if job.family == "vision":
        writer = ROOT / "test" / "passes" / "AutoPlan" / "planner_models.py"
        command = [str(writer), words[0], str(path), *words[1:]]
    else:
        command = [llama_shapes.__file__, str(path), *words]
    subprocess.run(
        [sys.executable, *command], check=True, stdout=subprocess.DEVNULL
    )


def read_table(output: str, header: str) -> list[dict[str, str]]:
    """Returns the rows under the first line that begins with `header`."""
    rest = itertools.dropwhile(
        lambda line: not line.startswith(header), output.splitlines()
    )
    lines = itertools.takewhile(lambda line: line[:1] not in ("", "#"), rest)
    return list(csv.DictReader(lines))


class Simulator:
    def __init__(self, job: Job, partita: Path, folder: Path) -> None:
        self.job, self.partita, self.folder = job, partita, folder
        folder.mkdir(parents=True, exist_ok=True)
        write_model(job, folder / "model.onnx")
        self.write_machine(job, "machine")

    def write_machine(self, job: Job, machine: str) -> None:
        """Lets calls name the machine of `job`, for the same model and batch."""
        groups = "}, {".join((job.group, *job.further_groups))
        (self.folder / f"{machine}.yaml").write_text(
            f"groups: [{{{groups}}}]\nlinks: {{{job.links}}}\n"
        )

    def call(
        self, name: str, flags: str, machine: str = "machine"
    ) -> subprocess.CompletedProcess[str]:
        task = VISION if self.job.family == "vision" else LANGUAGE
        words = (
            f"model.onnx --machine {machine}.yaml --batch {self.job.batch} "
            f"--precision {self.job.precision} {task} {TRAINING} "
            f"{self.job.flags} {flags}"
        )
        return subprocess.run(
            [self.partita, name, *words.split()],
            cwd=self.folder,
            capture_output=True,
            text=True,
            check=False,
        )

    def fits(self, done: subprocess.CompletedProcess[str]) -> bool:
        """Exits on any failure but a lack of memory, which would hide a loss."""
        if done.returncode == 0:
            return True
        said = " ".join((done.stdout + done.stderr).split())
        if done.returncode == 1 and any(each in said for each in OUT_OF_MEMORY):
            return False
        command = " ".join(map(str, done.args))
        sys.exit(f"bench: error: in {self.folder}, '{command}' failed: {said}")

    def seconds(self, flags: str = "", machine: str = "machine") -> float | None:
        """Returns the step under `flags`, or None if it does not fit."""
        with tempfile.NamedTemporaryFile("r", dir=self.folder) as table:
            done = self.call(
                "simulate", f"{flags} --csv {Path(table.name).name}", machine
            )
            if not self.fits(done):
                return None
            row = next(csv.DictReader(Path(table.name).read_text().splitlines()))
        return self.job.batch / float(row["samples_per_second_simulated"])

    def search(self, machine: str = "machine") -> Search:
        done = self.call("plan", f"--csv -o {machine}.json", machine)
        if not self.fits(done):
            return Search(None, [])
        plans = read_table(done.stdout, "plan,")
        if not plans or not plans[0]["step ms"]:
            sys.exit(
                f"bench: error: in {self.folder}, the search on {machine}.yaml "
                "printed no step in a table of plans"
            )
        trials = read_table(done.stdout, TRIALS)
        errors = [
            abs(float(row["estimate ms"]) / float(row["step ms"]) - 1)
            for row in trials
            if row["step ms"] and row["estimate ms"]
        ]
        steps = [float(row["step ms"]) / 1e3 for row in plans if row["step ms"]]
        # Layouts are simulated with all blocks, and so must be their rival.
        is_whole = "extrapolated" not in plans[0]["note"]
        return Search(
            steps[0] if is_whole else self.seconds(f"--plan {machine}.json", machine),
            errors,
            sum(not row["step ms"] for row in trials),
            tuple(re.findall("best usual layout: .*?(--.*)", done.stdout)),
            steps[0] / min(steps),
        )
