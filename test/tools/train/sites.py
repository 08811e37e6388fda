# ===- sites.py - partita train with DiLoCo --------------------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""usage: sites.py BENCHMARKS CASE...

The hosts are those of hosts.py, and have no directory in common.
"""

import json
import sys
from pathlib import Path

import runs
from hosts import REMOTE, Hosts
from rented import Rented
from runs import FOREVER, RUN, checkpoint, metric, train

DILOCO = [
    "--sync",
    "diloco",
    "--mix-every",
    4,
    "--mix-bits",
    4,
    "--search",
    "off",
]
JOINS = "has no state of its own"


def sites_of(run):
    newest = max(Path(run).glob("checkpoints/step-*"))
    return json.loads((newest / "index.json").read_text())["sites"]


def continues_bitwise():
    """The first host is this machine."""
    with Hosts() as hosts:
        names = ",".join(["localhost", *map(hosts.address, (1, 2))])
        for steps in 23, 50:
            with hosts.job("--steps", steps, *DILOCO, "--hosts", names) as job:
                said = job.ends(0, "keeps the last state of its replica")
            assert "shared parameters" not in said, said
            for host in 1, 2:
                (mark,) = (hosts.disk(host) / REMOTE).glob("*/.owner")
                left = {*(hosts.disk(host) / REMOTE).rglob("*")} - {mark}
                files = [each.parts[-2:] for each in left if each.is_file()]
                assert files == [
                    (f"step-{steps:09d}", f"replica-{host}-0.safetensors")
                ], files
    train("--steps", 50, *DILOCO, "--ranks", 3, run="unbroken")
    assert metric("loss") == metric("loss", "unbroken")
    assert sites_of(RUN) == sites_of("unbroken")


def come_and_go():
    """The second of three sites is lost, and returns."""
    with Rented() as hosts:
        flags = [*FOREVER, *DILOCO, "--watchdog", 10, "--checkpoint-every", 50]
        with hosts.run_on("a,b,localhost", *flags) as job:

            def trains(times):
                job.until(lambda: job.said().count("\ntraining  ") == times)
                before = checkpoint()
                job.until(lambda: checkpoint() > before + 50)

            trains(1)
            hosts.unplug(2)
            trains(2)
            assert "shared parameters" not in job.said(), job.said()
            hosts.plug(2)
            trains(3)
            job.process.terminate()
            said = job.ends(143, f"replica 1 {JOINS}")
    assert said.count(JOINS) == 1 and "restart 2" not in said, said
    assert len(sites_of(RUN)) == 3
    assert metric("step") == list(range(1, checkpoint() + 1))
    losses = metric("loss")
    assert sum(losses[-50:]) < sum(losses[:50]) / 2


if __name__ == "__main__":
    runs.main(globals(), sys.argv[2:])
