# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""usage: relayed.py tools/benchmarks CASE...

Each site of DiLoCo is a job, and the launcher joins them.
"""

import json
import os
import signal
import socket
import sys
from pathlib import Path

import numpy as np
import onnx
import runs
from hosts import REMOTE, Hosts
from local import install_emulation
from networks import ip
from rented import Rented
from runs import DATA, FOREVER, RUN, checkpoint, metric, train
from safetensors import safe_open
from safetensors.numpy import load_file
from sites import DILOCO, JOINS, sites_of

RARE = ["--checkpoint-every", 10**6]
# This filter keeps a site's messages of the exchange from rank 1, beginning with
# the second half of the 20th exchange.
ONE_SIDED = """
import pathlib, struct, sys
source, target, count = sys.stdin.buffer, sys.stdout.buffer, 0
target.write(source.readline())
while header := source.read(24):
    kind, _, size, _, to, flow, _ = struct.unpack("HHIHHIQ", header)
    payload = source.read(size)
    is_mix = (kind, to, flow & 255) == (0, 1, 20)
    count += is_mix
    if is_mix and count > 45:
        pathlib.Path("stuck").touch()
    if not is_mix or count < 40:
        target.write(header + payload)
        target.flush()
"""


class SshOnly(Rented):
    def build(self):
        super().build()
        self.hide_home()
        for host, other in (1, 2), (2, 1):
            ip(self, host, f"route add unreachable {self.address(other)}")


def lines():
    file = RUN / "metrics.jsonl"
    text = file.read_text() if file.exists() else ""
    return [x for x in text.split("\n")[:-1] if '"loss"' in x]


def trains_on(job, steps=30):
    goal = len(lines()) + steps
    job.until(lambda: len(lines()) >= goal)


def stop(job):
    job.process.terminate()
    return job.ends(143)


def ssh_is_enough():
    """Each site is one replica of two ranks, and the connection to one breaks."""
    plan = [*DILOCO, "--zero-group", 2, "--ema", 0.5, "--eval-every", 50]
    with SshOnly() as hosts:
        with hosts.run_on("a,b") as job:
            job.ends(1, "Only --sync diloco trains through ssh alone")
        with hosts.run_on("a:1,b:3", *plan) as job:
            job.ends(1, "must lie within one site")
        with hosts.run_on(
            "a:2,b:2", *plan, *FOREVER, "--checkpoint-every", 50
        ) as job:
            job.until(checkpoint)
            for host in 0, 1, 2:
                for line in hosts.on(host, "ss -Htuan").splitlines():
                    _, state, _, _, own, peer = line.split()
                    is_ssh = ":22" in (own[-3:], peer[-3:])
                    assert (
                        is_ssh
                        or own.startswith(("127.", "[::1]"))
                        or state not in ("LISTEN", "ESTAB")
                    ), line
            before, logins = checkpoint(), hosts.logins(2)
            for pid in hosts.pids(2):
                if (
                    Path(f"/proc/{pid}/comm").exists()
                    and Path(f"/proc/{pid}/comm").read_text() == "sshd\n"
                ):
                    os.kill(pid, signal.SIGKILL)
            hosts.boot(2)
            job.until(
                lambda: hosts.logins(2) > logins and checkpoint() > before + 100
            )
            assert "restart" not in stop(job)
    train("--steps", checkpoint(), *plan, "--ranks", 4, run="threads")
    assert metric("loss") == metric("loss", "threads")
    assert sites_of(RUN) == sites_of("threads")


def search_finds_the_sites():
    """The run keeps its period when it goes on, for longer, on a faster link."""
    with SshOnly() as hosts:
        hosts.shape("20mbit")
        flags = ["--allow", "diloco", "--ranks", 2]
        with hosts.run_on("a,b", *flags, "--steps", 40) as job:
            said = job.ends(0, "a:1 | b:1")
        assert "start partita train at the site" in said, said
        # Both sites share the link of the launcher.
        assert 6 < int(said.partition(" Mbit/s between")[0].split()[-1]) < 12, (
            said
        )
        hosts.shape("1gbit")
        with hosts.run_on(
            "a,b", *flags, "--steps", 60, "--expected-steps", 10**5
        ) as job:
            said = job.ends(0, "after step 40")
        assert "--mix" not in said and "--outer" not in said, said


def doctor_checks_sites():
    with SshOnly() as hosts:
        doctor = ["partita", "doctor", "--hosts=a:1,b:2"]
        doctor += [f"--ssh=ssh -F {hosts.folder}/config"]
        doctor += [f"--remote-dir={Path('remote').resolve()}"]
        assert hosts.start(0, doctor).wait() == 1
        assert hosts.start(0, [*doctor, "--sites"]).wait() == 0
    report = Path("partita-doctor.txt").read_text()
    assert "joined through" in report and "they differ from" in report, report


def survivors_agree():
    """The lost site has completed an exchange for only one of the two others."""
    Path("filter.py").write_text(ONE_SIDED)
    with Hosts() as hosts:

        def state_of(host, folder):
            return next((hosts.disk(host) / REMOTE).glob(f"*/sites/{folder}/*"))

        login = f'{hosts.ssh} "$@"'
        ssh = runs.write_script(
            "one-sided",
            f'case $* in {hosts.address(3)}*"exec ./partita-relay"*) {login} | {sys.executable} filter.py;; *) exec {login};; esac',
        )
        flags = [*DILOCO, *RARE, "--mix-every", 2, "--check-replicas"]
        with hosts.job(
            *flags, *FOREVER, "--ssh", ssh, "--max-restarts", 0
        ) as job:
            job.until(Path("stuck").exists)
            hosts.destroy(3)
            job.ends(1, "2 of 3 sites keep their work up to step 22")
        files = [state_of(host, "rescue") for host in (1, 2)]
        assert [safe_open(x, "np").metadata()["exchanges"] for x in files] == [
            "20",
            "19",
        ]
        before = [*map(load_file, files)]
        with hosts.job(*flags, "--steps", 22, hosts=(1, 2)) as job:
            assert JOINS not in job.ends(0, "what the sites have saved")
        after = [load_file(state_of(host, "step-*")) for host in (1, 2)]
    assert metric("step") == list(range(1, 23))
    for old, new in zip(before, after, strict=True):
        for name in old.keys() - {
            "outer/base",
            "outer/errors",
            "own/w1",
            "own/w2",
        }:
            expected = (before[0] if name.startswith("outer") else old)[name]
            np.testing.assert_array_equal(new[name], expected, name)
    old, new = (
        [np.concatenate([x["own/w1"], x["own/w2"]]) for x in each]
        for each in (before, after)
    )
    np.testing.assert_array_equal(old[0], new[0])
    # The second applies the second fragment, which it had been waiting for.
    old[1][640:] += before[0]["outer/shared"][640:] - before[1]["outer/base"]
    np.testing.assert_allclose(new[1], old[1], atol=1e-6)


def one_site_is_left():
    """Replicas of two ranks evaluate often. A rank hangs, and then its host is lost and returns."""
    with SshOnly() as hosts:
        flags = [
            *FOREVER,
            *DILOCO,
            *RARE,
            "--zero-group",
            2,
            "--watchdog",
            8,
            "--check-replicas",
            "--ema",
            0.5,
            "--eval-every",
            7,
            "--validation-split",
            0.01,
        ]
        with hosts.run_on("localhost:2,a:2", *flags) as job:

            def hang():
                pids = next(hosts.disk(1).glob("remote/*/pids"))
                os.kill(int(pids.read_text().split()[0]), signal.SIGSTOP)

            trains_on(job)
            for count, mishap in enumerate(
                (hang, lambda: hosts.unplug(1), lambda: hosts.plug(1))
            ):
                before = lines()
                mishap()
                job.until(
                    lambda count=count: job.said().count("\nresumed ") > count
                )
                trains_on(job)
                assert lines()[: len(before)] == before
            said = stop(job)
    assert f"replica 1 {JOINS}" in said, said
    assert (
        "without their momentum" not in said and "replica 0 has" not in said
    ), said
    assert [json.loads(x)["step"] for x in lines()] == list(
        range(1, checkpoint() + 1)
    )


def give_samples(hosts, host, rows):
    folder = hosts.disk(host) / "theirs"
    folder.mkdir(exist_ok=True)
    for name in "x.npy", "labels.npy":
        np.save(folder / name, np.load(f"{DATA}/{name}")[rows])


def first_site_is_lost():
    """The sites have their own samples, and a replica of two hosts survives."""
    with Hosts() as hosts:
        for host, rows in (
            (1, range(70)),
            (2, range(70, 401)),
            (3, range(70, 401)),
        ):
            give_samples(hosts, host, rows)
        names = "{}:2,{}:1,{}:1".format(*map(hosts.address, (1, 2, 3)))
        flags = [*DILOCO, "--zero-group", 2, "--own-data", "--hosts", names]
        with hosts.job(*flags) as job:
            job.ends(1, "--own-data copies no samples")
        hosts.shape("2mbit")
        flags += ["--data", "theirs", "--epochs", 30, "--eval-every", 300]
        with hosts.job(*flags, "--checkpoint-every", 300) as job:
            job.until(checkpoint)
            hosts.silence(1)
            hosts.shape("1gbit")
            said = job.ends(0, "what the sites have saved")
    assert "copying" not in said and JOINS not in said, said
    # An epoch keeps the 83 steps in which the larger site reads its samples, four at a time.
    assert checkpoint() == 30 * 83
    assert (
        metric("eval_samples")[0] == 401 and metric("eval_samples")[-1] == 331
    )
    assert metric("eval_accuracy")[-1] > 0.9


def returns_with_other_data():
    with SshOnly() as hosts:
        for host in 1, 2:
            give_samples(hosts, host, range(100))
        with hosts.run_on(
            "a,b",
            *FOREVER,
            *DILOCO,
            "--data",
            "theirs",
            "--checkpoint-every",
            "1s",
        ) as job:
            job.until(checkpoint)
            hosts.unplug(2)
            job.until(lambda: "going on without" in job.said())
            give_samples(hosts, 2, range(100, 200))
            hosts.plug(2)
            job.until(lambda: "with the host that has returned" in job.said())
            hosts.unplug(2)
            before = checkpoint()
            job.until(lambda: checkpoint() > before)
            assert "copies of the data differ" in stop(job)


def direct_on_request():
    with (
        Hosts() as hosts,
        hosts.job(*DILOCO, "--steps", 20, "--relay", "off") as job,
    ):
        assert "joined through" not in job.ends(0, "3 ranks as processes")
    train(*DILOCO, "--steps", 20, "--ranks", 3, run="three")
    assert sites_of(RUN) == sites_of("three")


def sums_cross_sites(*target):
    """The model centres its outputs on the batch. Two names of this host are the sites."""
    model = onnx.load("net.onnx")
    model.graph.node[-1].output[0] = "z"
    model.graph.node.append(
        onnx.helper.make_node("ReduceMean", ["z"], ["mean"], axes=[0])
    )
    model.graph.node.append(onnx.helper.make_node("Sub", ["z", "mean"], ["y"]))
    onnx.save(model, "net.onnx")
    flags = [
        *DILOCO,
        "--zero-group",
        2,
        "--mix-bits",
        32,
        "--steps",
        9,
        "--validation-split",
        0.01,
        "--restart",
    ]
    train(
        *flags,
        *target,
        "--hosts",
        f"localhost:2,{socket.gethostname()}:2",
        saying="joined through",
    )
    train(*flags, *target, "--ranks", 4, "--channel", "threads", run="together")
    for key in "loss", "eval_loss":
        np.testing.assert_allclose(
            metric(key)[-1], metric(key, "together")[-1], 1e-4
        )
    runs.write_model()


def sites_have_gpus():
    install_emulation()
    sums_cross_sites("--target", "cuda")


if __name__ == "__main__":
    runs.main(globals(), sys.argv[2:])
