# ===- fallbacks - partita train on emulated GPUs that fail ----------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""usage: fallbacks.py BENCHMARKS-FOLDER CASE...

The case `sweep` takes its seeds from $SEEDS, such as 0:20.
"""

import json
import os
import random
import re
import shutil
import subprocess
import sys
from pathlib import Path
from unittest import mock

import numpy as np
import onnx
import runs
import stand_ins
from copies import Pods
from hosts import Hosts
from local import install_emulation
from onnx import helper, numpy_helper
from runs import RUN, metric, train

CUDA = ["--target", "cuda", "--search", "off", "--watchdog", 4, "--steps", 12]
CUDA += ["--role", "@doubtful=guessed"]
TWO = [*CUDA, "--ranks", 2]
PEERS, INFINIBAND = "peer access and NVLS", "InfiniBand"
GRAPHS, CUDNN = "CUDA graphs", "the route conv-cudnn"


def write_convolutions():
    """The model has a route that can be avoided."""
    rng = np.random.default_rng(0)
    shapes = {"w0": (16, 256), "w1": (16, 16, 3, 3), "w2": (256, 4)}
    model = onnx.load("net.onnx")
    graph = model.graph
    del graph.node[:], graph.initializer[:]
    graph.node.extend(
        [
            helper.make_node("MatMul", ["x", "w0"], ["h"], "first"),
            helper.make_node("Reshape", ["h", "shape"], ["image"]),
            helper.make_node("Conv", ["image", "w1"], ["c"], pads=[1] * 4),
            helper.make_node("Tanh", ["c"], ["a"]),
            helper.make_node("Flatten", ["a"], ["flat"]),
            helper.make_node("MatMul", ["flat", "w2"], ["y"], "second"),
        ]
    )
    graph.initializer.extend(
        numpy_helper.from_array(rng.normal(0, 0.1, shape).astype("f"), name)
        for name, shape in shapes.items()
    )
    shape = np.array([0, 16, 4, 4])
    graph.initializer.append(numpy_helper.from_array(shape, "shape"))
    onnx.save(model, "net.onnx")


def forget():
    for file in Path().rglob("fallbacks-*.json"):
        file.unlink()
    # Kernels are checked only before a program's first run.
    for file in Path("cache").rglob("checked*"):
        file.unlink()


def playing(**faults):
    """Names without an underscore at their start are the emulation's."""
    return mock.patch.dict(
        os.environ,
        {
            name[1:] if name[0] == "_" else f"PARTITA_EMULATION_{name}": value
            for name, value in faults.items()
        },
    )


def given_up(said):
    return re.findall(r"the restart does without (.*?) \(", said)


def remembered(said):
    return re.findall(r"on these GPUs, the run does without (.*?) \(", said)


def train_anew(*flags, **options):
    shutil.rmtree(RUN, ignore_errors=True)
    return train(*flags, **options)


def expect_healthy_losses(*flags):
    shutil.rmtree("healthy", ignore_errors=True)
    forget()
    assert "restart" not in train(*flags, run="healthy")
    runs.expect_same_training(RUN, "healthy", 1e-4)


def links_are_remembered():
    with playing(BROKEN="peer-data"):
        said = train_anew(*TWO, saying="the check of the links has failed")
        assert given_up(said) == [PEERS] and "prevents this" in said, said
        assert PEERS in metric("fallbacks")[-1][0]
        assert PEERS in (RUN / "report.html").read_text()
        # One failure may have been an accident.
        said = train_anew(*TWO, saying="later runs on these GPUs")
        assert given_up(said) == [PEERS] and not remembered(said), said
        said = train_anew(*TWO)
        assert remembered(said) == [PEERS] and not given_up(said), said
    # Another driver may have mended the link.
    stand_ins.install(*[stand_ins.RTX_3090] * 3, driver="590.44.01")
    assert not remembered(train(*TWO, run="upgraded"))
    stand_ins.install(*[stand_ins.RTX_3090] * 3)
    expect_healthy_losses(*TWO)


def accidents_are_forgotten():
    for _ in range(2):
        with playing(BROKEN="nvls"):
            assert given_up(train_anew(*TWO)) == [PEERS]
        assert "does without" not in train_anew(*TWO)
    # Version 0.5.0 has stored a fallback after one failure.
    (file,) = Path("cache").glob("fallbacks-*.json")
    entry = {"name": "peer-access", "of": "", "bytes": 0}
    for fault, expected in ({}, []), ({"BROKEN": "nvls"}, [PEERS]):
        file.write_text(json.dumps({"version": 1, "fallbacks": [entry]}))
        with playing(**fault):
            said = train_anew(*TWO)
        assert given_up(said) == expected and not remembered(said), said
        assert remembered(train_anew(*TWO)) == expected
    forget()


def planned_link():
    """Returns the link between the GPUs on which the plan counts."""
    machine = (RUN / "machine.yaml").read_text()
    return machine.partition("inside:")[2]


def slow_start_costs_nothing():
    """The first start gets 2 seconds for its links, and the second 8."""
    stand_ins.install(*[stand_ins.A100] * 3, nvlinks=12)
    flags = *TWO, "--watchdog", 2
    with playing(ARCH="80"):
        train_anew(*flags)
        healthy = planned_link()
        with playing(SLOW_START="4000"):
            said = train_anew(*flags, saying="may only have been slow")
        assert "does without" not in said and "compiling" not in said, said
        assert metric("step") == list(range(1, 13))
        assert planned_link() == healthy
        assert not list(Path().rglob("fallbacks-*.json"))

        # Peer access that hangs twice is given up, and so is the plan for it.
        with playing(BROKEN="peers"):
            said = train_anew(*flags)
            assert said.count("may only have been slow") == 1, said
            before, _, after = said.partition("the restart does without")
            assert "cached" in before and "compiling" in after, said
            slower = planned_link()
            assert "nvlink" in healthy and "nvlink" not in slower, slower
            said = train_anew(*flags)
        assert remembered(said) == [PEERS] and "restart" not in said, said
        assert planned_link() == slower and "compiling" not in said, said
    stand_ins.install(*[stand_ins.RTX_3090] * 3)
    forget()


def only_what_helps_is_remembered():
    with playing(BROKEN="infiniband"):
        assert given_up(train_anew(*TWO)) == [PEERS, INFINIBAND]
        assert remembered(train_anew(*TWO)) == [INFINIBAND]
    with playing(BROKEN="infiniband,nvls"):
        for _ in range(2):
            assert given_up(train_anew(*TWO)) == [PEERS]
        assert remembered(train_anew(*TWO)) == [INFINIBAND, PEERS]
    forget()
    with playing(BROKEN="nvls", FAIL="cudaLaunchKernel"):
        train_anew(*TWO, code=1, saying="the job cannot run on these GPUs")
    assert not remembered(train_anew(*TWO))


def nvls_costs_no_peer_access():
    h100 = ["NVIDIA H100 80GB HBM3", "9.0", 81559, 81000]
    stand_ins.install(*[h100] * 3)
    with playing(BROKEN="nvls", ARCH="90"):
        for _ in range(2):
            assert given_up(train_anew(*TWO)) == ["NVLS"]
        assert remembered(train_anew(*TWO)) == ["NVLS"]
    stand_ins.install(*[stand_ins.RTX_3090] * 3)


def settings_of_the_user_stay():
    with playing(BROKEN="nvls"):
        assert "restart" not in train_anew(*TWO, "--channel", "mpi")
    with playing(BROKEN="nvls", _NCCL_P2P_DISABLE="0"):
        assert given_up(train_anew(*TWO)) == [INFINIBAND, "NCCL"]
    # What is remembered gives way too.
    assert not remembered(train_anew(*TWO, "--channel", "nccl"))
    forget()
    Path("nccl.conf").write_text("NCCL_IB_DISABLE=0\n")
    with playing(BROKEN="infiniband", _NCCL_CONF_FILE="nccl.conf"):
        said = train_anew(*TWO, "--channel", "nccl", code=1)
        assert given_up(said) == [PEERS], said
    assert json.loads((RUN / "status.json").read_text())["cause"] == "link"
    with playing(CRASH="a graph"):
        said = train_anew(*TWO, "--graphs", "on", code=1, saying="--graphs off")
        assert not given_up(said) and said.count("; restart ") == 1, said
    with playing(BROKEN="nvls"):
        said = train_anew(*TWO, "--max-restarts", 0, code=1)
        assert not given_up(said) and "NCCL_NVLS_ENABLE=0" in said, said


def graphs_and_routes():
    for faults, expected in [
        ({"BROKEN": "graphs"}, GRAPHS),
        ({"CRASH": "a graph"}, GRAPHS),
        ({"ABORT": "a graph"}, GRAPHS),
        ({"CRASH": "conv_filter_grad"}, CUDNN),
        ({"ABORT": "conv_filter_grad"}, CUDNN),
    ]:
        forget()
        with playing(**faults):
            said = train_anew(*TWO, "--overlap-steps", "off")
        assert given_up(said) == [expected], said
        expect_healthy_losses(*TWO, "--overlap-steps", "off")
    # These kernels have passed their check in the last run.
    with playing(CRASH="conv_filter_grad"):
        said = train_anew(*TWO, "--overlap-steps", "off")
    assert "try PARTITA_AVOID_ROUTES=" in said and given_up(said) == [CUDNN], (
        said
    )
    forget()


def buffers_find_no_room():
    mebibytes = 4
    stand_ins.install(*[["NVIDIA A10G", "8.6", mebibytes, mebibytes]] * 2)
    flags = [*TWO, "--batch", 2000, "--search", "on", "--steps", 2]
    with playing(MEMORY=str(mebibytes << 20), NCCL_BYTES="1500000"):
        said = train_anew(*flags, saying="planning again, because rank")
        assert not given_up(said), said
        said = train_anew(*flags)
        assert "a part of the arena" in remembered(said), said
        assert "planning again" not in said, said
    stand_ins.install(*[stand_ins.RTX_3090] * 3)
    expect_healthy_losses(*flags)


def programs_name_the_switches():
    train_anew(*TWO, "--steps", 1)
    program = [RUN.resolve() / "program/train", "--synthetic", "--steps=12"]
    for faults, flag, advice in [
        (
            {"BROKEN": "nvls"},
            "--quiet",
            "NCCL_P2P_DISABLE=1 NCCL_NVLS_ENABLE=0",
        ),
        (
            {"STALL": "init"},
            "--watchdog=2",
            "NCCL_IB_DISABLE=1 NCCL_NET=Socket, then --channel",
        ),
        ({"CRASH": "a graph"}, "--graphs=on", "Try --graphs off"),
        (
            {"CRASH": "conv_filter_grad"},
            "--check-kernels",
            "Try PARTITA_AVOID_ROUTES=conv-cudnn",
        ),
    ]:
        with playing(**faults):
            done = subprocess.run(
                [*program, flag], capture_output=True, text=True, check=False
            )
        assert done.returncode == 1 and advice in done.stderr, done.stderr


def over_ssh():
    with (
        Hosts() as hosts,
        playing(BROKEN="infiniband", CRASH="a graph", DEVICES="1"),
        hosts.job(*CUDA, "--overlap-steps", "off", hosts=(1, 2)) as job,
    ):
        said = job.ends()
    assert given_up(said) == [PEERS, INFINIBAND, GRAPHS], said
    expect_healthy_losses(*TWO)


def under_a_scheduler():
    with Pods() as pods, playing(STALL="connect"):
        first, second = pods.copies([0, 1], *CUDA)
        said = first.ends()
        second.ends()
    assert given_up(said) == [PEERS, INFINIBAND, "NCCL"], said
    expect_healthy_losses(*TWO)


SCRIPT = """
import partita_torch, torch
torch.manual_seed(0)
data = torch.utils.data.TensorDataset(torch.randn(40, 4), torch.randn(40, 1))
result = partita_torch.train(
    torch.nn.Linear(4, 1), torch.utils.data.DataLoader(data, 4), "mse", steps=12, lr=0.1, target="cuda", ranks=2,
    precision="fp32", search="off", cache_dir="cache", overlap_steps="off", run_dir="script.run")
"""


def python_entries():
    import harness

    harness.save_tokenizer()
    harness.save_model()
    harness.write_json_lines("rows.jsonl", [{"text": "rye and oats"}] * 16)
    tuning = "rows.jsonl --sequence-length 13 --batch 2 --steps 12"
    cuda = "--target cuda --ranks 2 --search off --overlap-steps off"
    with playing(BROKEN="nvls", CRASH="a graph"):
        forget()
        said = harness.run(Path(sys.executable), "-c", SCRIPT)
        assert given_up(said) == [PEERS, GRAPHS], said
        assert metric("step", "script.run") == list(range(1, 13))
        forget()
        said = harness.tune("hub", *tuning.split(), *cuda.split())
        assert given_up(said) == [PEERS, GRAPHS], said
        assert metric("step", "model.run") == list(range(1, 13))


FAULTS = {
    "BROKEN": ["peers", "peer-data", "nvls", "infiniband", "graphs"],
    "STALL": ["init", "connect"],
    "CRASH": ["a graph", "conv_filter_grad", "cublasLtMatmul"],
    "ABORT": ["a graph", "conv_filter_grad"],
    "FAIL": ["cudaGraphLaunch", "cudaGraphInstantiate", "ncclAllReduce"],
    "DROP": ["conv_filter_grad"],
    "NCCL_BYTES": [str(1 << 40)],
}
PLANS = [
    "--ranks 1",
    "--ranks 2",
    "--ranks 2 --processes off",
    "--ranks 3 --zero 3 --micro-batch 2 --overlap-steps off",
    "--grid 2:model",
    "--pipeline 2",
    "--hosts localhost:2 --clip-norm 1",
    "--ranks 2 --sync gossip",
    "--ranks 2 --sync diloco --mix-every 3",
]
# No fallback avoids these, so a run may end with a message that has this text.
INCURABLE = {
    "cublasLtMatmul": "failed",
    "conv_filter_grad": "filter gradient",
    str(1 << 40): "room|free",
}


def sweep():
    for seed in range(*map(int, os.environ["SEEDS"].split(":"))):
        draw = random.Random(seed)
        names = draw.sample(sorted(FAULTS), draw.choice([1, 2]))
        faults = {name: draw.choice(FAULTS[name]) for name in names}
        flags = [*CUDA, *draw.choice(PLANS).split()]
        print(seed, faults, *flags[len(CUDA) :], end=": ", flush=True)
        forget()
        shutil.rmtree(RUN, ignore_errors=True)
        devices = "1" if "--ranks 1" in " ".join(map(str, flags)) else "3"
        with playing(**faults, DEVICES=devices), runs.Job(*flags) as job:
            code, said = job.process.wait(), job.said()
        restarts = re.findall(
            r"(?:the restart does without|planning again, because) .*|; restart",
            said,
        )
        print(f"exit code {code} after {len(restarts)} restarts", flush=True)
        assert len(set(restarts)) == len(restarts), said
        if code == 0:
            expect_healthy_losses(*flags)
            continue
        causes = [
            INCURABLE[value]
            for name, value in faults.items()
            if value in INCURABLE
            and (value != "conv_filter_grad" or name == "DROP")
        ]
        last = said.rpartition("error: ")[2]
        assert code == 1 and any(re.search(x, last) for x in causes), said


def main(names):
    def prepare():
        install_emulation()
        os.environ["PARTITA_EMULATION_DEVICES"] = "3"
        stand_ins.install(*[stand_ins.RTX_3090] * 3)
        write_convolutions()

    runs.main(globals() | {"prepare": prepare}, ["prepare", *names])


if __name__ == "__main__":
    main(sys.argv[2:])
