# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""usage: copies.py tools/benchmarks CASE...

Pods are hosts of hosts.py without any login. Only the first has the project.
"""

import contextlib
import functools
import json
import os
import shutil
import signal
import subprocess
import sys
import time
from pathlib import Path
from unittest import mock

import numpy as np
import runs
import stand_ins
import yaml
from hosts import Hosts, network
from runs import FOREVER, RUN, Job, checkpoint, metric, train

EXAMPLES = Path(sys.argv[1], "../../examples").resolve()
PLAIN = ["--search", "off", "--host-timeout", 20]
STRANGER = """
import socket, sys
port = int(sys.argv[1])
held = []
for noise in b"", b"GET / HTTP/1.1\\r\\n\\r\\n", b"\\xff" * 9999, bytes(99), b"\\0\\0\\0\\5\\0\\0\\0\\1x":
    held += [socket.create_connection(("10.77.0.1", port)) for _ in range(70)]
    for each in held[-70:]:
        each.send(noise)
print("connected", flush=True)
sys.stdin.read()
"""


def variables_of_example(rank):
    *_, job = yaml.safe_load_all((EXAMPLES / "kubernetes.yaml").read_text())
    [container] = job["spec"]["template"]["spec"]["containers"]
    given = {"RANK": rank, "PARTITA_JOB_KEY": "the secret of the pods"}
    return {x["name"]: x.get("value") or given[x["name"]] for x in container["env"]}


class Pods(Hosts):
    def enter(self, host, command, variables=(), **streams):
        disk = self.disk(host) if host else Path.cwd()
        script = 'mount --bind "$0" "$PWD" && cd "$PWD" && exec "$@"'
        words = [f"{name}={value}" for name, value in dict(variables).items()]
        words += [f"XDG_CACHE_HOME={Path.cwd()}/own", *map(str, command)]
        mount = ["unshare", "--mount", "sh", "-c", script, disk, "env"]
        return self.start(host, [*mount, *words], **streams)

    def copy(self, rank, places, *flags, **others):
        """`places` has the host of each copy."""
        variables = variables_of_example(rank) | {
            "WORLD_SIZE": len(places),
            "MASTER_ADDR": self.address(places[0]),
        }
        start = functools.partial(
            self.enter, places[rank], variables=variables | others
        )
        return Job(*PLAIN, *flags, start=start)

    def copies(self, places, *flags):
        return [self.copy(rank, places, *flags) for rank in range(len(places))]

    def ports(self, host):
        lines = network.run(
            "ip", "netns", "exec", self.name(host), "ss", "-Hltn"
        )
        ends = (x.split()[3].rpartition(":")[2] for x in lines.splitlines())
        return [port for port in map(int, ends) if 20000 <= port < 29004]


def hosts_of_ranks():
    lines = (RUN / "metrics.jsonl").read_text().splitlines()
    last = json.loads([line for line in lines if '"ranks"' in line][-1])
    return [rank["host"] for rank in last["ranks"]]


def advances(job):
    before = checkpoint()
    job.until(lambda: checkpoint() > before)


def expect_unbroken(steps):
    train("--steps", steps, "--restart", run="unbroken")
    runs.expect_same_training(RUN, "unbroken", 1e-4)


def one_job_beside_strangers():
    with Pods() as pods:
        flags = *FOREVER, "--checkpoint-every", 20
        first = pods.copy(0, [0, 1], *flags, "--host-timeout", 120)
        first.until(lambda: pods.ports(0))
        stranger = subprocess.Popen(
            ["ip", "netns", "exec", pods.name(2), sys.executable, "-c"]
            + [STRANGER, str(*pods.ports(0))],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
        )
        assert stranger.stdout.readline()
        other = {"PARTITA_JOB_KEY": "the secret of another job"}
        foreign = pods.copy(1, [0, 2], *flags, "--host-timeout", 2, **other)
        # The port closes once the job is complete.
        foreign.ends(1, "has another PARTITA_JOB_KEY")
        second = pods.copy(1, [0, 1], *flags, "--host-timeout", 120)
        advances(first)
        assert not pods.ports(0)
        stranger.communicate()
        second.process.terminate()
        assert "restart" not in first.ends(143, "2 ranks as processes")
        assert "compiling" not in second.ends(143)
        assert metric("step")[-1] == checkpoint()
        assert hosts_of_ranks() == ["bench-host1", "bench-host2"]
        pods.await_idle(0, 1)
    train("--steps", checkpoint(), run="unbroken")
    np.testing.assert_allclose(metric("loss"), metric("loss", "unbroken"), 1e-4)


def resumes_on_other_nodes():
    """Slurm signals every process. The second job has two copies on one node."""
    with Pods() as pods:
        jobs = pods.copies([0, 1], *FOREVER, "--checkpoint-every", 20)
        advances(jobs[0])
        for pid in pods.pids(0) + pods.pids(1):
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGTERM)
        for job in jobs:
            assert "warning" not in job.ends(143)
        saved = checkpoint()
        assert metric("step")[-1] == saved
        for job in pods.copies([0, 1, 2, 2], "--steps", saved + 5):
            job.ends()
        assert hosts_of_ranks() == [f"bench-host{n}" for n in (1, 2, 3, 3)]
        assert not list(pods.folder.glob("disk*/own/partita/runs/*"))
    expect_unbroken(saved + 5)


def finds_a_newer_checkpoint():
    """Copy 0 has no checkpoint, and the other node has one."""
    with Pods() as pods:
        flags = "--checkpoint", "own-disk", "--steps"
        train(*flags, 3)
        shutil.move("own-disk", pods.disk(1))
        first, second = pods.copies([0, 1], *flags, 5)
        first.ends(1, "has a checkpoint of step 3")
        second.ends(1)
        assert not list(Path("own-disk").glob("step-*"))


def names_the_copy_at_fault():
    with Pods() as pods:
        for others, flags, message in (
            ({}, ["--lr", 0.2], "copy 1 on bench-host2 has --lr=0.2"),
            ({"WORLD_SIZE": 3}, [], "copy 1 on bench-host2 is one of 3"),
        ):
            second = pods.copy(1, [0, 1], *flags, **others)
            pods.copy(0, [0, 1]).ends(1, message)
            second.ends(1, message)
        impatient = "--host-timeout", 2
        present = [pods.copy(x, [0, 1, 2], *impatient) for x in (0, 2)]
        alone = pods.copy(1, [3, 1], *impatient)
        for job in present:
            job.ends(1, "copy 1 of 3 did not reach TCP port")
        alone.ends(1, "did not find copy 0 on 10.77.0.4")
        pods.copy(1, [0, 1], "--hosts", "a").ends(2, "this is copy 1 of 2")
        pods.copy(1, [0, 1], RANK="", PET_NNODES="1:2").ends(2, "torchrun")
        pods.copy(1, [0, 1], RANK=2).ends(2, "RANK: found 2")
        assert not RUN.exists()
        for job in pods.copies([0, 1], "--data", "missing"):
            job.ends(1, "error: ")
        pods.copy(1, [0, 1], "--steps", 2, PARTITA_COPIES="off").ends(
            1, "net.onnx"
        )


def lost_copy_ends_all():
    for lost in 1, 0:
        with Pods() as pods:
            jobs = pods.copies([0, 1], *FOREVER, "--checkpoint-every", 20)
            advances(jobs[0])
            network.end_processes(pods.name(lost))
            assert "Segm" not in jobs[1 - lost].ends(
                1, "has ended or is cut off"
            )
            pods.await_idle(0, 1)


def every_signal_saves():
    """No rank has the whole state, and each process gets the signal."""
    for name in "INT", "HUP", "USR1", "USR2", "XCPU":
        with Pods() as pods:
            jobs = pods.copies([0, 1], *FOREVER, "--snapshots", "shared")
            jobs[0].until(lambda: "samples per step" in jobs[0].said())  # noqa: B023
            pods.shape("200kbit")
            for pid in pods.pids(0) + pods.pids(1):
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, signal.Signals[f"SIG{name}"])
            for job in jobs:
                assert "warning" not in job.ends(143), name
            assert metric("step")[-1] == checkpoint(), name


def frozen_node_ends_all():
    """All processes of a node stand still, but its kernel answers."""
    for frozen in 1, 0:
        with Pods() as pods:
            flags = *FOREVER, "--checkpoint-every", 20, "--host-timeout", 6
            jobs = pods.copies([0, 1], *flags)
            advances(jobs[0])
            for pid in pods.pids(frozen):
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGSTOP)
            said = jobs[1 - frozen].ends(1, "its node is frozen")
            assert "going on without" not in said, said


def users_with_one_key():
    """Each copy finds its own user's leader, and else takes the other's."""
    # The other user keeps the right to read the build.
    other = "setpriv", "--reuid=54321", "--ambient-caps=+dac_override"
    other += ("--inh-caps=+dac_override",)

    def copy(rank, *prefix):
        variables = variables_of_example(rank) | {"MASTER_ADDR": pods.address(0)}
        words = *prefix, "partita", "join", "--same=x", "--", "sh", "-c"
        return pods.enter(rank, [*words, "exit $(($(id -u) > 0))"], variables)

    with Pods() as pods:
        jobs = [copy(0)]
        while not pods.ports(0):
            time.sleep(0.02)
        jobs.append(copy(0, *other))
        while len(pods.ports(0)) < 2:
            assert jobs[0].poll() is None
            time.sleep(0.02)
        jobs += [copy(1, *other), copy(1)]
        assert [job.wait() for job in jobs] == [0, 1, 1, 0]
        assert [job.wait() for job in [copy(0), copy(1, *other)]] == [0, 0]


def leftovers_take_no_place():
    """Each copy of the last attempt is still waiting when the next begins."""
    flags = "--steps", 2, "--host-timeout", 120
    for rank, place in (0, 0), (1, 2):
        with Pods() as pods:
            left = pods.copy(rank, [0, place], *flags)
            left.until(lambda: "waiting" in left.said())  # noqa: B023
            # The copy that can join the leftover comes first.
            early = pods.copy(1 - rank, [0, 1], *flags)
            time.sleep(1)
            late = pods.copy(rank, [0, 1], *flags)
            left.ends(1, f"a later copy {rank} on")
            early.ends()
            late.ends()
            assert hosts_of_ranks() == ["bench-host1", "bench-host2"]


def one_node_listens_on_loopback():
    with Pods() as pods:
        local = {"MASTER_ADDR": "localhost"}
        first = pods.copy(0, [0, 0], "--steps", 2, **local)
        first.until(lambda: pods.ports(0))
        listing = network.run("ip", "netns", "exec", pods.name(0), "ss", "-Hltn")
        assert [x.split()[3][:10] for x in listing.splitlines()] == ["127.0.0.1:"]
        pods.copy(1, [0, 0], "--steps", 2, **local).ends()
        first.ends(0, "2 ranks as processes")


def pytorchjob_without_tmp():
    """The pods have nprocPerNode: 4, and can write only to a volume."""

    def start(rank, command, **streams):
        script = (
            'mkdir -p "$TMPDIR" && mount --bind /tmp /tmp && '
            'mount -o remount,ro,bind /tmp && exec "$@"'
        )
        variables = dict(RANK=rank, PET_NODE_RANK=rank, WORLD_SIZE=8, PET_NNODES=2)
        variables |= dict(PET_NPROC_PER_NODE=4, TMPDIR=Path.cwd() / "volume")
        variables |= dict(MASTER_ADDR=pods.address(0), MASTER_PORT=23456)
        variables |= dict(PARTITA_JOB_KEY="the secret of the pods")
        words = "sh", "-c", script, "sh", *command
        return pods.enter(rank, words, variables, **streams)

    with Pods() as pods:
        for job in [
            Job(*PLAIN, "--steps", 2, start=functools.partial(start, rank))
            for rank in (0, 1)
        ]:
            job.ends()
        assert hosts_of_ranks() == ["bench-host1", "bench-host2"]


def takes_the_allotted_gpus():
    """Each copy sees one of its host's four GPUs."""
    os.mkdir("bin")
    cards = "".join(
        f"NVIDIA A100, 40960, 40000, 8.0, GPU-{n}\n" for n in "abcd"
    )
    runs.write_script(
        "bin/nvidia-smi",
        f"case $1 in --query-gpu=name*) printf '{cards}';; esac",
    )
    with Pods() as pods:
        tools = pods.folder / "bin"
        os.rename("bin", tools)
        jobs = [
            pods.copy(
                rank,
                [0, 0, 1],
                *("--target", "cuda", "--search", "off"),
                PATH=f"{tools}:{os.environ['PATH']}",
                CUDA_VISIBLE_DEVICES=gpu,
            )
            for rank, gpu in enumerate(["1", "3", "0,2,3"])
        ]
        jobs[0].until(lambda: "detected" in jobs[0].said())
        assert "2 x " in jobs[0].said() and "3 x " in jobs[0].said(), jobs[
            0
        ].said()
        jobs[2].process.terminate()
        for job in jobs:
            job.ends(143)


def names_the_driver_of_another_copy():
    """partita-torch does so before it looks for its model."""
    with Pods() as pods, mock.patch.dict(os.environ):
        with contextlib.chdir(pods.folder):
            stand_ins.install()
        os.environ["PYTHONPATH"] = str(EXAMPLES.parent / "tools/python")
        command = [sys.executable, "-m", "partita_torch", "train", "no", "no"]
        copies = [
            pods.enter(
                rank,
                command,
                variables_of_example(rank)
                | {
                    "WORLD_SIZE": 2,
                    "MASTER_ADDR": pods.address(0),
                    "CARDS": json.dumps([[stand_ins.A100], {"driver": driver}]),
                },
                stderr=subprocess.PIPE,
            )
            for rank, driver in enumerate(["580.95.05", "535.183.06"])
        ]
        said = copies[0].communicate()[1].decode()
        assert "has a driver for CUDA 12" in said and "cuda-compat" in said, said
        assert [each.wait() for each in copies] == [1, 1]


def ignores_the_operators_variables():
    with Hosts() as hosts, contextlib.ExitStack() as undo:
        undo.callback(os.environ.update, dict(os.environ))
        undo.callback(os.environ.clear)
        os.environ.update(
            OMPI_MCA_orte_default_hostfile="/etc/mpi/hostfile",
            OMPI_MCA_orte_keep_fqdn_hostnames="true",
            OMPI_MCA_orte_set_default_slots="1",
            OMPI_MCA_plm_rsh_args="-o ConnectionAttempts=10",
            SLURM_JOBID="1",
            SLURM_NODELIST="other[1-2]",
            SLURM_TASKS_PER_NODE="1(x2)",
        )
        with hosts.job("--steps", 5, "--search", "off", hosts=(1, 2)) as job:
            job.ends(0, "2 ranks as processes")


def names_a_full_shm():
    def start(command, **streams):
        script = 'mount -t tmpfs -o size=64k none /dev/shm && exec "$@"'
        words = "unshare", "--mount", "sh", "-c", script, "sh"
        return subprocess.Popen([*words, *command], **streams)

    flags = "--ranks", 2, "--processes", "on", "--max-restarts", 0, "--steps", 5
    train(*PLAIN, *flags, run="full", start=start, code=1, saying="/dev/shm on")


if __name__ == "__main__":
    runs.main(globals(), sys.argv[2:])
