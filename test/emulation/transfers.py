#!/usr/bin/env python3
#===- transfers - a pipeline on every communication backend --------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
#===----------------------------------------------------------------------===#
"""Runs a small pipeline on CPUs and on emulated GPUs.

usage: transfers.py CASE PARTITA CPU-LINK-FILE EMULATION-LINK-FILE MODELS WORKDIR
                    [MPIRUN...]
"""

import json
import os
import sys

import numpy as np
from programs import GpuSetting, collectives, expect_named, with_environment

check, says = collectives.check, collectives.says
Setting = collectives.Setting

BATCH, MICRO_BATCHES, STEPS = 24, 6, 5
TRAIN = ["--synthetic", "--steps", str(STEPS)]


def source_of(setting: Setting, name: str, ranks: int) -> str:
    """Compiles two stages, which have a replica for every two ranks."""
    return setting.source(
        name, "mlp", "--search", "off", "--pipeline", "2", "--ranks", str(ranks),
        "--batch", str(BATCH), "--micro-batch",
        str(BATCH // MICRO_BATCHES // (ranks // 2)), "--optimizer", "adamw",
        "--clip-norm", "1")


def figures_of(setting: Setting, program: str, options: list[str], mpi: bool,
               seed: int = 0) -> list[float]:
    """Returns the losses and gradient norms of a run, evaluation included."""
    metrics = os.path.join(setting.work, "run.metrics")
    result = with_environment(
        setting, {"PARTITA_EMULATION_SEED": str(seed)}, program, 4,
        [*TRAIN, "--eval", "--metrics", metrics, *options], mpi)
    check(result.returncode == 0, f"{options}, mpi={mpi}: {result.stderr}")
    if "--graphs" in options:
        check(("steps are CUDA graphs" in result.stdout) == ("on" in options),
              result.stdout)
    with open(metrics) as file:
        return [value for line in map(json.loads, file)
                for key, value in line.items()
                if key in ("loss", "grad_norm", "eval_loss")]


def check_trace(path: str) -> None:
    with open(path) as file:
        events = [event for event in json.load(file)["traceEvents"]
                  if event["ph"] == "X" and event["args"]["step"] == STEPS]
    for rank in range(4):
        stage = rank // 2
        own = [event for event in events if event["pid"] == rank]
        passes = sorted(event["name"] for event in own if event["cat"] == "stage")
        check(passes == [f"{name} of stage {stage}, micro-batch {batch}"
                         for name in ("backward", "forward")
                         for batch in range(MICRO_BATCHES)], str(passes))
        transfers = [event for event in own
                     if event["args"].get("kind") == "transfer"]
        names = " ".join(event["name"] for event in transfers)
        for batch in range(MICRO_BATCHES):
            for way in (f"of stage {stage}, micro-batch {batch} to",
                        f"for stage {stage}, micro-batch {batch} from"):
                check(f"{way} rank {rank ^ 2}" in names, f"{way}: {names}")
        check(sum(event["args"]["bytes"] for event in transfers) > 0, names)


def backends(cpu: Setting, gpu: Setting | None) -> None:
    """Backends of one target give the same bits, and both targets agree."""
    program = cpu.build("mlp", source_of(cpu, "mlp", 4))
    checked = ["--debug-collectives=" + program + ".src/certificate.json"]
    trace = os.path.join(cpu.work, "trace.json")
    expected = figures_of(cpu, program, ["--trace", trace], mpi=False)
    check(len(set(expected)) > 2 * STEPS, str(expected))
    check_trace(trace)
    runs = [(checked, False), (["--comm-thread", "off"], False)]
    for options, mpi in runs + [([], True)] * bool(cpu.mpirun):
        found = figures_of(cpu, program, options, mpi)
        check(found == expected, f"{options}, mpi={mpi}: {found}, {expected}")
    if not gpu:
        return

    program = gpu.build("mlp", source_of(gpu, "mlp", 4))
    on_gpus = figures_of(gpu, program, ["--graphs", "off"], mpi=False)
    check(np.allclose(on_gpus, expected, rtol=1e-5, atol=0),
          f"{on_gpus}, {expected}")
    runs = [(["--graphs", "on"], False), (["--channel", "threads"], False)]
    for seed, (options, mpi) in enumerate(
            runs + [(["--graphs", "on"], True)] * bool(gpu.mpirun)):
        found = figures_of(gpu, program, options, mpi, seed)
        # With a seed, the emulation sums the norm's four terms in another order.
        check(found == on_gpus if seed == 0
              else np.allclose(found, on_gpus, rtol=1e-6, atol=0),
              f"{options}, mpi={mpi}: {found}, {on_gpus}")
    # A call that fails on one rank ends those that wait for its messages.
    expect_named(gpu, program, 4, {"first": "ncclSend", "capture": "ncclRecv",
                                   "replay": "cudaGraphLaunch"}, {})


SPIN = """
#include <chrono>
static void spin(int seconds) {
  using Clock = std::chrono::steady_clock;
  for (auto end = Clock::now() + std::chrono::seconds(seconds);
       Clock::now() < end;)
    continue;
}
"""


def halts(cpu: Setting, gpu: Setting) -> None:
    """In step 3 a kernel of stage 1 takes longer than the watchdog waits, while
    all ranks are inside transfers. In step 4 that stage leaves out a message."""
    seconds = "rank.stepIndex == 3 && batch == 2 ? 2 : 0"
    for setting, kernel in (
            (cpu, f"spin({seconds});"),
            (gpu, f"cuda::launch(spin, 1, 1, 0, compute, {seconds});")):
        folder = source_of(setting, "stuck", 2)
        setting.edit(folder, r"#include <memory>", r"\g<0>" + SPIN)
        setting.edit(folder, r"    backward1Out\.await\(batch\);",
                     r"\g<0> " + kernel)
        setting.edit(folder, r"pipe\.transfer\(\{lastBackward1Out\.send\(5\)",
                     r"if (rank.stepIndex != 4) \g<0>")
        program = setting.build("stuck", folder)
        for mpi in setting.ways():
            result = setting.run(program, 2, [*TRAIN, "--watchdog", "1"], mpi)
            check(result.returncode == 1, result.stderr)
            says(result, "watchdog: no rank has made progress",
                 "for stage 0, micro-batch 5 from rank 1",
                 "its last completed step is 3", "the pipeline is stuck")
        result = setting.run(program, 2, [
            *TRAIN, f"--debug-collectives={folder}/certificate.json"])
        check(result.returncode == 1, result.stderr)
        says(result, "rank 1 differs from the certificate in 'step'",
             "expected a transfer (sends ", "for micro-batch 5 to rank 0")


if __name__ == "__main__":
    case, partita, cpu_link, gpu_link, models, work, *mpirun = sys.argv[1:]
    {"backends": backends, "halts": halts,
     "some-backends": lambda cpu, _: backends(cpu, None)}[case](
        Setting([partita, cpu_link, models, work + "/cpu", *mpirun]),
        GpuSetting([partita, gpu_link, models, work + "/gpu", *mpirun]))
