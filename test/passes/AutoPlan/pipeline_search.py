# ===- pipeline_search.py - the search with stages, and at size -----------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""Runs the named checks in the current folder. Everything is simulated."""

import csv
import dataclasses
import itertools
import json
import pathlib
import re
import subprocess
import sys
from typing import Any

import planner_models

INPUTS = pathlib.Path(__file__).resolve().parents[2] / "Inputs"
TRAINING = (
    "--loss causal_lm --init zeros --optimizer adamw --clip-norm 1 "
    "--precision bf16"
)
WIRE = "--comm-precision bf16"
# A plan with stages must save this share of the step on preset devices.
MARGIN = 0.05


def run(command: str, check: bool = True) -> subprocess.CompletedProcess[str]:
    result = subprocess.run(
        command.split(), capture_output=True, text=True, check=False
    )
    assert not check or result.returncode == 0, (command, result.stderr[:2000])
    return result


def llama(name: str, sizes: str, batch: int) -> str:
    """Writes a model, and returns it with its options."""
    script = INPUTS / "python/llama_shapes.py"
    run(f"{sys.executable} {script} {name}.onnx {sizes}")
    return f"{name}.onnx --batch {batch} {TRAINING}"


def small(blocks: int, batch: int, more: str = "") -> str:
    return llama(
        "small",
        f"--blocks {blocks} --width 1024 --heads 8 --mlp 2816 "
        f"--vocabulary 8000 --sequence 512 {more}",
        batch,
    )


def machine(groups: str, between: str, inside: str = "pcie-4") -> str:
    pathlib.Path("machine.yaml").write_text(
        f"groups: [{groups}]\nlinks: {{inside: {inside}, between: {between}}}\n"
    )
    return "--machine machine.yaml"


@dataclasses.dataclass
class Search:
    """What `partita plan` prints and writes."""

    text: str
    plan: dict[str, Any]

    def table(self, header: str) -> list[dict[str, str]]:
        lines = self.text[self.text.index(f"\n{header},") + 1 :].splitlines()
        return list(
            csv.DictReader(itertools.takewhile(lambda x: x[0] != "#", lines))
        )

    def seconds(self, name: str = "chosen") -> float:
        row = next(x for x in self.table("plan") if x["plan"].startswith(name))
        return float(row["step ms"]) / 1e3


def search(options: str) -> Search:
    text = run(f"partita plan {options} --csv -o plan.json").stdout
    return Search(text, json.loads(pathlib.Path("plan.json").read_text()))


def simulate(options: str) -> float | None:
    """Returns the seconds of a step, or None if the plan does not fit."""
    result = run(f"partita simulate {options} --csv step.csv", check=False)
    if result.returncode:
        assert re.search("no plan .*fits|expected at most the", result.stderr), result.stderr
        return None
    with open("step.csv", encoding="utf-8") as file:
        row = next(csv.DictReader(file))
    batch = int(re.findall(r"--batch (\d+)", options)[-1])
    return batch / float(row["samples_per_second_simulated"])


def slow_network() -> None:
    """A tied model that fits no card gets stages, with both ends together."""
    hosts = machine("{nodes: 3, kind: rtx-4090, memory: 750 MB}", "ethernet-1")
    options = f"{small(4, 16, '--vocabulary 16000 --tied')} {hosts} {WIRE}"
    found = search(options)
    placement = found.plan["pipeline_placement"]
    assert placement[0] == placement[-1] and max(placement) == 2, placement
    assert 2 * found.seconds() < found.seconds("best without stages")
    assert 4 * found.seconds() < found.seconds("data parallel")
    stages = found.table("stage")
    assert len(stages) == len(placement)
    assert stages[0]["layers"].startswith("model.embed_tokens"), stages
    for rank in found.table("pipeline rank"):
        assert float(rank["memory MB"]) <= 750, rank
    assert "bottleneck: the link of pipeline rank" in found.text, found.text
    again = simulate(f"{options} --plan plan.json")
    assert again and abs(again / found.seconds() - 1) < 1e-3, again


def no_needless_stages() -> None:
    """Where data parallelism computes all the time, the plan has no stages."""
    cards = machine("{devices: 2, kind: a100-80}", "ethernet-1", "nvlink-3")
    found = search(f"{small(2, 64)} {cards}")
    assert "pipeline" not in found.plan
    hosts = machine("{nodes: 2, kind: rtx-4090}", "ethernet-25")
    assert "pipeline" in search(f"{small(2, 16)} {hosts}").plan
    for flag in ("--pipeline off", "--zero 1"):
        assert "pipeline" not in search(f"{small(2, 16)} {hosts} {flag}").plan


def gpt_on_nodes(blocks: int, nodes: int) -> str:
    """Writes a model, and returns it with its options for nodes of 8 cards."""
    planner_models.gpt("gpt.onnx", blocks, 2048, 512, 50257)
    groups = f"{{nodes: {nodes}, devices: 8, kind: a100-80}}"
    return (
        f"gpt.onnx --batch {16 * nodes} --train-constants --init xavier_normal "
        + machine(groups, "infiniband-100", "nvlink-3")
    )


def slowest_layer() -> None:
    """Many thin stages would wait for the head, and must not hide fewer."""
    found = search(gpt_on_nodes(6, 8))
    assert 0 < max(found.plan["pipeline_placement"]) < 8, found.plan
    assert 1.1 * found.seconds() < found.seconds("best without stages")


def depths() -> None:
    """The depth with the best guesses leaves some of the budget to others."""
    options = gpt_on_nodes(12, 32)
    assert search(options).seconds() <= search(f"{options} --pipeline 4").seconds()


def batch_norm() -> None:
    """Micro-batches would change its statistics, so stages get none."""
    hosts = machine("{nodes: 2, kind: cpu-core}", "ethernet-10")
    model = INPUTS / "models/resnet_tiny.onnx"
    found = search(f"{model} --batch 32 {hosts} --pipeline 2")
    assert "micro_batch" not in found.plan, found.plan["micro_batch"]
    # The larger of two given shares is still one micro-batch.
    hosts = machine("{nodes: 4, kind: cpu-core}", "ethernet-10")
    shares = "--grid d=2 --split *=batch:d=8/3 --search on"
    found = search(f"{model} --batch 11 {hosts} --pipeline 2 {shares}")
    assert "micro_batch" not in found.plan, found.plan["micro_batch"]


def replicas() -> None:
    """The planner's own choices leave gossip nothing to refuse."""
    resnet = f"{INPUTS}/models/resnet_tiny.onnx --sync gossip --emit=schedule"
    # Every replica needs samples for its statistics.
    for batch in (25, 26, 27):
        run(
            f"partita compile {resnet} --batch {batch} --ranks 6 --pipeline 4 "
            "--pipeline-placement v -o s.mlir"
        )
    # ZeRO needs replicas of several ranks, so one axis must shard the model.
    hosts = machine("{nodes: 8, kind: cpu-core}", "ethernet-10")
    found = search(
        f"{INPUTS}/models/mlp.onnx --batch 256 {hosts} --pipeline 2 "
        "--grid 2x2 --search on --sync gossip --zero 2"
    )
    splits = [layer["split"] for layer in found.plan["layers"].values()]
    assert any(re.search(r"\b[nk]:", split) for split in splits), splits
    methods = {each["sync"] for each in found.plan["parameters"].values()}
    assert methods == {"zero2"}, methods


def unequal_devices() -> None:
    """Work follows speed, and a host's cards may share a pipeline rank."""
    hosts = machine(
        "{nodes: 1, kind: rtx-3090}, {nodes: 1, kind: rtx-4090}", "ethernet-25"
    )
    found = search(f"{small(4, 32)} {hosts} {WIRE} --pipeline 2")
    times = [
        float(x["forward ms"]) + float(x["backward ms"])
        for x in found.table("stage")
    ]
    assert max(times) < 1.3 * min(times), times
    state = {
        x["device"]: float(x["state MB"]) for x in found.table("pipeline rank")
    }
    assert state["rtx-3090"] < 0.7 * state["rtx-4090"], state

    hosts = machine(
        "{nodes: 1, kind: a100-80}, {nodes: 1, devices: 2, kind: a100-80}",
        "ethernet-25",
        "nvlink-3",
    )
    found = search(f"{small(3, 32)} {hosts} {WIRE} --pipeline 2")
    devices = {x["devices"] for x in found.table("pipeline rank")}
    assert devices == {"0", "1-2"}, devices


def order_of_devices() -> None:
    """The embedding is too large for the first device of the machine file."""
    hosts = machine(
        "{nodes: 1, kind: rtx-4090, memory: 300 MB}, {nodes: 2, kind: rtx-4090}",
        "ethernet-10",
    )
    found = search(f"{small(2, 8, '--vocabulary 32000')} {hosts} --pipeline 3")
    assert found.plan["devices"][1] == 0, found.plan["devices"]


def given_parts() -> None:
    """Flags fix parts of a pipeline, and the search says what does not fit."""
    model = small(2, 8)
    hosts = machine("{nodes: 2, kind: rtx-4090}", "ethernet-10")
    found = search(
        f"{model} {hosts} --pipeline 4 --pipeline-placement v "
        "--pipeline-schedule gpipe --micro-batch 2"
    )
    assert found.plan["pipeline_placement"] == [0, 1, 1, 0]
    assert "gpipe with warm-up 1, 4 micro-batches" in found.text, found.text
    found = search(f"{model} {hosts} --stage layers.1=1 --search on")
    assert "first_layers" not in found.plan and len(found.table("stage")) == 2
    hosts = machine("{nodes: 2, kind: rtx-4090, memory: 200 MB}", "ethernet-10")
    result = run(f"partita plan {model} {hosts} --pipeline 2", check=False)
    assert result.returncode == 1, result.stderr
    assert "no plan with 2 stages fits" in result.stderr, result.stderr


def against_block_cuts(options: str, blocks: range) -> None:
    """Two stages are no slower than with a cut before any of these blocks."""
    found = search(f"{options} --pipeline 2")
    kept = ("version", "rewrites", "devices")
    order = {key: found.plan[key] for key in kept if key in found.plan}
    pathlib.Path("order.json").write_text(json.dumps(order))
    by_hand = [
        simulate(
            f"{options} --search off --plan order.json --stage layers.{block}=1 "
            "--micro-batch 1 --pipeline-warmup 3"
        )
        for block in blocks
    ]
    print(found.plan["first_layers"], found.seconds(), by_hand)
    assert found.seconds() <= 1.02 * min(filter(None, by_hand))


def two_desktops(between: str) -> str:
    return machine("{kind: rtx-3090}, {kind: rtx-5090}", between)


def block_cuts() -> None:
    options = f"{small(4, 16)} {two_desktops('ethernet-10')} {WIRE}"
    against_block_cuts(options, range(1, 4))


def block_cuts_with_adapters() -> None:
    """Adapters triple the places to cut, of which the search keeps only some."""
    model = llama(
        "tied",
        "--blocks 28 --width 3072 --heads 24 --kv-heads 8 --mlp 8192 "
        "--vocabulary 128256 --tied",
        batch=32,
    )
    against_block_cuts(
        f"{model} {two_desktops('ethernet-1')} {WIRE} --lora all-linear=8 "
        "--frozen-type bf16",
        range(6, 11),
    )


def more_is_no_slower() -> None:
    """More memory or a faster link never costs a pipeline more than 2 %."""
    model = f"{small(4, 16)} {WIRE} --pipeline 2"

    def seconds(megabytes: int, link: str) -> float:
        groups = ", ".join(
            f"{{kind: {kind}, memory: {megabytes} MB}}"
            for kind in ("rtx-3090", "rtx-4090")
        )
        return simulate(f"{model} {machine(groups, link)}") or float("inf")

    for steps in (
        [seconds(size, "ethernet-10") for size in (700, 750, 800, 900, 1100, 2000)],
        [seconds(800, f"ethernet-{rate}") for rate in (1, 10, 25, 100)],
    ):
        print(steps)
        assert steps[-1] < float("inf")
        for less, more in itertools.combinations(steps, 2):
            assert more <= 1.02 * less, steps


def barely_fits() -> None:
    """The search fits where the smallest pipeline by hand just does."""
    model = f"{small(4, 16)} {WIRE}"
    hosts = machine("{nodes: 2, kind: rtx-4090}", "ethernet-10")
    by_hand = search(
        f"{model} {hosts} --stage layers.2=1 --micro-batch 1 --recompute layers"
    )
    needed = max(float(x["memory MB"]) for x in by_hand.table("pipeline rank"))
    hosts = machine(
        f"{{nodes: 2, kind: rtx-4090, memory: {needed + 1} MB}}", "ethernet-10"
    )
    assert simulate(f"{model} {hosts} --pipeline 2"), needed


def open_micro_batch() -> None:
    """Without a search, the default micro-batch shrinks until the stages fit."""
    model = f"{small(4, 32)} --lora all-linear=8 --stage layers.2=1"
    hosts = machine("{nodes: 2, kind: rtx-4090}", "ethernet-10")
    default = search(f"{model} {hosts} --micro-batch 4")
    needed = max(float(x["memory MB"]) for x in default.table("pipeline rank"))
    hosts = machine(
        f"{{nodes: 2, kind: rtx-4090, memory: {0.95 * needed} MB}}",
        "ethernet-10",
    )
    assert simulate(f"{model} {hosts} --search off"), needed


def against_hand(options: str, nodes: int, devices: int, sizes: str) -> None:
    """The search is no slower than FSDP, HSDP or Megatron's three axes."""
    ranks = nodes * devices
    flat = [
        f"--ranks {ranks} --zero 3",
        f"--ranks {ranks} --zero 3 --zero-group {devices}",
        f"--grid {devices}x{nodes} --zero 1",
    ]
    staged = [
        f"--pipeline {ranks}",
        f"--pipeline {nodes} --grid {devices}:model",
        f"--pipeline {nodes} --ranks {ranks} --zero 1",
    ]
    fastest = float("inf")
    for plans, flag, slack in (
        (flat, "--pipeline off", 0.01),
        (staged, "", MARGIN),
    ):
        for plan, size, recompute in itertools.product(
            plans, sizes.split(), ("off", "layers")
        ):
            given = f"{plan} --micro-batch {size} --recompute {recompute}"
            seconds = simulate(f"{options} --search off {given}")
            print(f"{given}: {seconds}")
            fastest = min(fastest, seconds or fastest)
        searched = simulate(f"{options} {flag}")
        print(f"search {flag}: {searched}")
        assert fastest < float("inf"), "no plan by hand fits"
        assert searched and searched <= (1 + slack) * fastest


def by_hand() -> None:
    cluster = machine(
        "{nodes: 2, devices: 2, kind: rtx-4090, memory: 450 MB}", "ethernet-25"
    )
    against_hand(f"{small(2, 16)} {cluster} {WIRE}", 2, 2, "1")


def by_hand_deep() -> None:
    """The step has more than 6,000 operations."""
    cluster = machine(
        "{nodes: 2, devices: 2, kind: a100-80, memory: 5 GB}",
        "infiniband-400",
        "nvlink-3",
    )
    against_hand(f"{small(52, 32)} {cluster}", 2, 2, "2")


def extrapolation() -> None:
    """Steps with few blocks tell the time of one with many."""
    cards = machine("{devices: 2, kind: a100-80}", "ethernet-1", "nvlink-3")
    options = f"{small(52, 16)} {cards}"
    found = search(options)
    assert int(re.findall(r"(\d+) operations", found.text)[0]) > 6000
    assert "# step times are extrapolated" in found.text, found.text
    whole = simulate(f"{options} --plan plan.json")
    assert whole and abs(found.seconds() / whole - 1) < 0.03, whole


def llama_8b() -> None:
    """On four hosts with two cards each and 10 Gbit/s."""
    model = llama(
        "large", "--kv-heads 8 --mlp 14336 --vocabulary 128256", batch=64
    )
    # FSDP needs a little more than the 22 GB that a card of 24 GB leaves.
    hosts = machine(
        "{nodes: 4, devices: 2, kind: rtx-4090, memory: 25 GB}", "ethernet-10"
    )
    options = f"{model} {hosts} {WIRE}"
    fsdp = simulate(
        f"{options} --search off --zero 3 --micro-batch 1 --recompute layers"
    )
    flat, staged = simulate(f"{options} --pipeline off"), simulate(options)
    print(fsdp, flat, staged)
    assert fsdp and flat and staged
    assert flat <= fsdp and 20 * staged < flat, (fsdp, flat, staged)


if __name__ == "__main__":
    for check in sys.argv[1:]:
        globals()[check]()
    for side in pathlib.Path().glob("*.onnx.data"):
        side.unlink()
