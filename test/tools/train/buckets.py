# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""usage: buckets.py tools/benchmarks CASE...

Checkpoints where nothing can be renamed or linked.
"""

import contextlib
import glob
import os
import random
import shutil
import signal
import subprocess
import sys
import time
from pathlib import Path

import numpy as np
import runs
from hosts import Hosts
from runs import DATA, RUN, train
from safetensors.numpy import load_file

NO_RENAMES = """
#include <errno.h>
int rename() { errno = ENOSYS; return -1; }
int renameat2() { return rename(); }
int link() { return rename(); }
"""
OUTPUTS = ["--checkpoint", "bucket/run", "--save", "bucket/weights"]


@contextlib.contextmanager
def mounted(place="bucket"):
    """The first mount begins with an empty bucket, and others show the same."""
    for name in ["objects"] * (place == "bucket") + [place]:
        shutil.rmtree(name, ignore_errors=True)
        os.mkdir(name)
    script = Path(__file__).with_name("bucket_mount.py")
    words = (
        os.environ["SYSTEM_PYTHON"],
        script,
        Path("objects").resolve(),
        place,
    )
    with subprocess.Popen(words) as server:
        try:
            while not os.path.ismount(place):
                assert server.poll() is None
                time.sleep(0.02)
            yield
        finally:
            subprocess.run(["umount", "--lazy", place])


def finished_steps():
    """This opens no file, which the mount could then not remove."""
    steps = [0]
    # A bucket's folder vanishes while it is empty, which Path.glob does not expect.
    for index in map(Path, glob.glob("bucket/run/step-*/index.json")):
        with contextlib.suppress(OSError):
            steps += [int(index.parent.name[5:])] * (index.stat().st_size > 0)
    return steps


def expect_same_weights(folder):
    found, expected = (
        load_file(f"{each}/parameters.safetensors")
        for each in (folder, "unbroken/weights")
    )
    for name, array in expected.items():
        np.testing.assert_allclose(found[name], array, atol=1e-5)


def survives(kills, variables):
    flags = "--ranks", 2, "--zero", 1, "--search", "off"
    train(*flags, "--steps", 1, "--restart", run="unbroken")
    command = [
        "unbroken/program/train",
        f"--data=./{DATA}",
        "--threads=1",
        *OUTPUTS,
    ]
    command += [
        "--resume=auto",
        "--checkpoint-every=1",
        "--keep=1",
        "--snapshots=off",
    ]
    draw, halves = random.Random(0), 0
    for _ in range(kills):
        before = max(finished_steps())
        with subprocess.Popen(
            [*command, "--steps=1000000000"],
            env=os.environ | variables,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
        ) as job:
            while (seen := max(finished_steps())) <= before:
                assert job.poll() is None, job.stderr.read()
            time.sleep(draw.uniform(0, 0.05))
            job.kill()
            assert not (said := job.stderr.read()), said
            assert (
                not before or b"after step %d\n" % before in job.stdout.read()
            )
        assert max(finished_steps()) >= seen
        halves += any(Path("bucket/run").glob("step-*/.incomplete"))
    print(f"{halves} of {kills} kills have left half a checkpoint")
    last = max(finished_steps()) + 2
    subprocess.run(
        [*command, f"--steps={last}"], env=os.environ | variables, check=True
    )
    assert os.listdir("bucket/run") == [f"step-{last:09}"]
    train(*flags, "--steps", last, run="unbroken")
    expect_same_weights("bucket/weights")


def kills_without_renames():
    build = "cc", "-shared", "-fPIC", "-xc", "-", "-o", "no-renames.so"
    subprocess.run(build, input=NO_RENAMES, text=True, check=True)
    survives(12, {"LD_PRELOAD": "./no-renames.so"})


def url_is_refused():
    Path("url.yaml").write_text("save: gs://bucket/weights")
    for flags in (
        ("--checkpoint", "s3://bucket/run"),
        ("--config", "./url.yaml"),
    ):
        train(*flags, code=2, saying="found the URL")
    assert not list(Path().glob("*:"))


def hundred_kills():
    with mounted():
        survives(100, {})


def one_writer_for_two_mounts():
    """As on two nodes, a lock in one mount does not hold in the other."""

    def flags(place, steps):
        return "--checkpoint", f"{place}/run", "--checkpoint-every", 100, "--steps", steps

    with mounted(), mounted("second"):
        with runs.Job(*flags("bucket", 10**9), run="first") as job:
            job.until(lambda: max(finished_steps()))
            refusal = "another run writes checkpoints"
            train(*flags("second", 9), "--restart", run="pod", code=1, saying=refusal)
            job.process.kill()
            for rank in runs.ranks():
                os.kill(rank, signal.SIGKILL)
        last = max(finished_steps())
        said = train(*flags("second", last + 1), run="pod")
        assert "waiting up to 20 s" in said and f"after step {last}" in said, said


def new_pod_resumes():
    """Rank 0 is here first, and then on another host."""
    train("--steps", 30, "--restart", run="unbroken")
    with mounted():
        train(run="bucket/whole", code=1, saying="give a --run-dir on a disk")
        flags = *OUTPUTS, "--checkpoint-every", 3, "-o", "bucket/trained.onnx"
        train(*flags, "--steps", 4)
        train(*flags, "--steps", 10, "--restart", saying="earlier run is kept")
        with (
            Hosts() as hosts,
            hosts.job(*flags, "--steps", 30, hosts=[1]) as job,
        ):
            job.ends(0, "resum")
        assert runs.metric("step") == list(range(11, 31))
        assert (
            max(finished_steps()) == 30 and Path("bucket/trained.onnx").exists()
        )
        expect_same_weights("bucket/weights")
    shutil.rmtree(RUN)


if __name__ == "__main__":
    runs.main(globals(), sys.argv[2:])
