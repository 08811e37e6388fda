# ===- local - partita train on one host -----------------------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""usage: local.py CASE..."""

import os
import shutil
import signal
import subprocess
import sys
import time
from pathlib import Path
from unittest import mock

import numpy as np
import onnxruntime
import runs
import stand_ins
from runs import DATA, FOREVER, RUN, Job, checkpoint, metric, ranks, train
from tensorboard.backend.event_processing import (
    event_accumulator,
    plugin_event_accumulator,
)

TWO = ["--ranks", 2]


def early_errors():
    Path("file").touch()
    for flags, code, saying in [
        (["--stepz", 1], 2, "did you mean --steps?"),
        (["--synthetic"], 2, "exclude each other"),
        (["--graphs", "off"], 2, "no option of --target cpu"),
        (["--autotune"], 2, "no option of --target cpu"),
        (["--processes", "off", "--hosts", "a"], 2, "leave out --hosts"),
        (["--precision", "fp16"], 2, "is for GPUs"),
        (["--hosts", "-oops"], 2, "expected host names"),
        (["--hosts", "a b'$(touch hacked)"], 2, "expected host names"),
        (["--hosts", "localhost:2", "--grid", "2x2"], 2, "the job has 4 ranks"),
        (["-o", "net.onnx"], 2, "the model itself"),
        (["--data", "missing"], 1, "'missing' does not exist"),
        (["--weights", "missing"], 1, "--weights"),
        (["--trace", "file/trace.json"], 1, "--trace"),
        (["--tensorboard", "file"], 1, "--tensorboard"),
        (["-o", "file/net.onnx"], 1, "-o"),
    ]:
        assert "compiling" not in train(*flags, code=code, saying=saying)


def defaults():
    train(*TWO, "--eval-data", DATA, run=None, saying="compiling")
    assert checkpoint("net.run") == 500
    assert "evaluation loss" in Path("net.run/report.html").read_text()
    session = onnxruntime.InferenceSession("net.run/trained.onnx")
    x = np.load(f"{DATA}/x.npy")
    y = np.concatenate(
        [session.run(None, {"x": rows})[0] for rows in np.split(x, 500)]
    )
    accuracy = (y.argmax(1) == x[:, :4].argmax(1)).mean()
    assert accuracy > 0.9
    assert abs(accuracy - metric("eval_accuracy", "net.run")[-1]) < 1e-3
    # A finished run is exported again.
    os.remove("net.run/trained.onnx")
    train(*TWO, run=None, saying="exported")
    assert metric("step", "net.run") == list(range(1, 501))
    assert "With --trace FILE" in Path("net.run/report.html").read_text()
    train(*TWO, "--steps", 4, "--trace", "trace.json", run="traced")
    page = Path("traced/report.html").read_text()
    for text in "Curves", "rank 0, measured", "rank 0, simulated", "bucket 0":
        assert text in page, text


def cache():
    def key(*flags):
        """Interrupts the compiler, which must leave nothing in the cache."""
        with Job(*TWO, *FOREVER, *flags, run="keys") as job:
            job.until(lambda: " program " in job.said())
            job.process.terminate()
            return job.ends(143).split(" program ")[1].split()[0]

    runs.write_model()
    train(
        *TWO, "--steps", 1, "--lr", 0.5, "--seed", 3, run="hit", saying="cached"
    )
    assert metric("lr", "hit") == [0.5]
    keys = [key(), key("--momentum", 0.4), key("--ranks", 3)]
    keys += [key("--init", "he_normal", "--seed", seed) for seed in (1, 2)]
    keys += [key("--lora", "w1=2", "--seed", seed) for seed in (1, 2)]
    for n in (2, 3):
        Path("machine").write_text(
            f"groups: [{{nodes: {n}, kind: cpu-core}}]\nlinks: {{between: ethernet-1}}"
        )
        Path("plan").write_text(f'{{"version": 1, "bucket_bytes": {n}000}}')
        keys += [key("--machine", "machine"), key("--plan", "plan")]
    for name in ["net.data", "cxx"]:
        content = Path(name).read_bytes()
        Path(name).write_bytes(content[:-1] + b" ")
        keys.append(key())
        Path(name).write_bytes(content)
    assert len(set(keys)) == len(keys), keys
    assert key() == keys[0]
    assert set(os.listdir("cache")) <= set(keys)


def config() -> None:
    def partita(*words: object) -> str:
        done = subprocess.run(
            ["partita", *map(str, words)],
            cwd="elsewhere",
            capture_output=True,
            text=True,
            check=False,
        )
        assert done.returncode == 0, done.stderr
        return done.stderr

    os.mkdir("elsewhere")
    Path("elsewhere/w1").write_text("A pattern is no path.")
    Path("#1: two.yaml").write_text(
        "groups: [{nodes: 2, kind: cpu-core}]\nlinks: {between: 1GbE}"
    )
    flags = ["--machine", "#1: two.yaml", "--grid", "2:batch", "--nesterov"]
    flags += ["--freeze", "w1", "--group", "*2:lr_scale=2,weight_decay=0.1"]
    flags += ["--class-weights", "1,2,1,1", "--lr", "2e-2", "--overlap", "off"]
    flags += ["-o", 'my "net"\\ \u00e9\n.onnx', "--html", RUN / "no"]
    train(*flags, "--steps", 3, saying="compiling")
    file = Path("..", RUN, "config.yaml")
    written = Path(RUN, "config.yaml").read_text()
    assert 'train.html: "./no"' in written, written

    said = partita("train", "--config", file, "--steps", 6)
    assert "cached" in said and checkpoint() == 6, said
    assert metric("step") == [1, 2, 3, 4, 5, 6]
    assert Path(RUN, "config.yaml").read_text() == written.replace(
        "steps: 3", "steps: 6"
    )

    # A copy of the file repeats the run in its own directory.
    os.mkdir("again")
    shutil.copy(RUN / "config.yaml", "again")
    said = partita("train", "../net.onnx", "--config", "../again/config.yaml")
    assert "cached" in said and metric("loss", "again") == metric("loss"), said

    # Other commands leave the outputs of the run alone.
    outputs = [*Path().glob("my *.onnx"), RUN / "no"]
    before = [path.read_bytes() for path in outputs]
    partita("plan", "--config", file)
    partita("simulate", "--config", file)
    partita("compile", "--config", file, "--emit", "plan-file")
    assert len(before) == 2 and before == [p.read_bytes() for p in outputs]
    assert os.listdir("elsewhere") == ["w1"]

    os.mkdir("mine")
    Path("mine/config.yaml").write_text("# mine")
    train(*flags, "--steps", 1, run="mine", saying="stays as it is")
    assert Path("mine/config.yaml").read_text() == "# mine"


def interruptions(*where):
    """A killed rank, signals and a killed launcher change nothing."""
    for run in [RUN, "unbroken"]:
        shutil.rmtree(run, ignore_errors=True)
    often = [*where, *FOREVER, "--checkpoint-every", 50]

    def progress(job):
        before = checkpoint()
        job.until(lambda: checkpoint() > before)

    with Job(*often, "--max-restarts", 1) as job:
        progress(job)
        os.kill(ranks()[-1], signal.SIGKILL)
        job.until(lambda: "restart 1 of 1" in job.said())
        progress(job)
        os.kill(ranks()[0], signal.SIGKILL)
        # The new checkpoint has reset the count.
        job.until(lambda: job.said().count("restart 1 of 1") == 2)
        progress(job)
        job.process.terminate()
        job.ends(143)
    rarely = [
        *where,
        *FOREVER,
        "--checkpoint-every",
        10**9,
        "--snapshots",
        "off",
    ]
    with Job(*rarely, "--max-restarts", 1, run="stuck") as job:
        for starts in 1, 2:
            job.until(
                lambda n=starts: job.said().count("samples per step") == n
            )
            for each in ranks():
                os.kill(each, signal.SIGKILL)
        job.ends(1, "--max-restarts is used up")
    shutil.rmtree("stuck")
    for number in [signal.SIGTERM, signal.SIGINT]:
        with Job(*often) as job:
            progress(job)
            # A save that takes longer than mpirun would wait after SIGTERM.
            slow = ranks()[0]
            os.kill(slow, signal.SIGSTOP)
            job.process.send_signal(number)
            if number == signal.SIGTERM:
                train(*often, code=1, saying="another run is using")
            os.kill(slow, signal.SIGCONT)
            assert "restart" not in job.ends(128 + number)
        assert checkpoint() == metric("step")[-1]
        assert not ranks()
    with Job(*often) as job:
        progress(job)
        job.process.kill()
    while ranks():
        time.sleep(0.02)
    steps = ["--steps", checkpoint() + 10]
    train(*where, *steps)
    assert train(*where, *steps, "--quiet", run="unbroken") == ""
    runs.expect_same_training(RUN, "unbroken")


def lasting_failures(*where):
    os.makedirs("bad", exist_ok=True)
    np.save("bad/x.npy", np.zeros((20, 3), "f"))
    np.save("bad/labels.npy", np.zeros(20, int))
    for flags in [["--data", "bad"], ["--lr", 3e38]]:
        assert "restart" not in train(
            *where, *flags, run="failing", code=1, saying="error"
        )
        assert not Path("failing/trained.onnx").exists()
        shutil.rmtree("failing")


def threads():
    interruptions(*TWO)
    lasting_failures(*TWO)


def processes():
    interruptions(*TWO, "--processes", "on")
    lasting_failures(*TWO, "--processes", "on")
    interruptions("--hosts", "localhost:2")
    lasting_failures("--hosts", "localhost:2")


def environment() -> None:
    """The script that starts a rank on any host sets the libraries' variables."""
    os.mkdir("bin")
    # The launcher starts mpirun in another directory.
    started = Path("started").resolve()
    runs.write_script(
        "bin/mpirun",
        f"""for word; do case $word in */start) cat "$word" > "{started}";; esac; done
        exec {shutil.which("mpirun")} "$@" """,
    )
    names = "CUBLASLT_X", "CUDA_DEVICE_ORDER", "CUDNN_X", "FI_X", "UCX_X"
    values = dict.fromkeys([*names, "CUDA_VISIBLE_DEVICES"], "given")
    path = f"{Path.cwd()}/bin:{os.environ['PATH']}"
    with mock.patch.dict(os.environ, values, PATH=path):
        train("--hosts", "localhost:2", "--steps", 1, run="environment")
    script = started.read_text()
    assert all(f"{name}=given" in script for name in names), script
    assert "CUDA_VISIBLE_DEVICES" not in script, script


def tensorboard():
    def expect_metrics():
        old = event_accumulator.EventAccumulator("events").Reload()
        new = plugin_event_accumulator.EventAccumulator("events").Reload()
        names = ["loss", "lr", "samples_per_second", "grad_norm"]
        tags = [(f"train/{name}", name, "step") for name in names]
        tags += [
            (f"eval/{name}", f"eval_{name}", "eval_after_step")
            for name in ["loss", "accuracy"]
        ]
        for tag, key, step in tags:
            for events in [old.Scalars(tag), new.Tensors(tag)]:
                assert [event.step for event in events] == metric(
                    step, "board"
                ), tag
            np.testing.assert_allclose(
                [event.value for event in old.Scalars(tag)],
                metric(key, "board"),
                rtol=1e-6,
            )

    flags = [*TWO, "--tensorboard", "events", "--grad-norm", "--warmup", 20]
    flags += [
        "--eval-data",
        DATA,
        "--eval-every",
        100,
        "--checkpoint-every",
        150,
    ]
    train(*flags, "--steps", 300, run="board")
    expect_metrics()
    # As after a crash, the events reach beyond the checkpoint.
    shutil.rmtree("board/checkpoints/step-000000300")
    flags += ["--resume", "board/checkpoints"]
    train(*flags, "--steps", 200, "--lr", 0.1, run="board")
    assert metric("step", "board") == list(range(1, 201))
    expect_metrics()


def install_emulation():
    """An installation whose CUDA runtime is the emulation in $EMULATION."""
    link = Path(os.environ["EMULATION"])
    os.makedirs("prefix/bin")
    os.mkdir("prefix/lib")
    shutil.copy(shutil.which("partita"), "prefix/bin")
    os.symlink(link.parents[1] / "libexec", "prefix/libexec")
    # Its libraries have absolute paths.
    Path("prefix/lib/PartitaRuntimeCuda.link").write_text(
        link.read_text().replace("library /", "link /")
    )
    os.environ["PATH"] = f"{Path.cwd()}/prefix/bin:{os.environ['PATH']}"
    os.environ["PARTITA_EMULATION_DEVICES"] = "2"
    os.environ["CUDACXX"] = runs.write_script(
        "nvcc",
        """for word; do
          shift
          case $word in -ccbin|"$CXX"|-gencode*|-Xcompiler) continue;; esac
          set -- "$@" "$word"
        done
        exec "$CXX" -xc++ "$@" """,
    )


def cuda():
    install_emulation()
    # One rank is planned for the memory that its GPU reports, here 2 MiB.
    stand_ins.install(["NVIDIA A10G", "8.6", 2, 2])
    flags = ["--batch", 5000, "--steps", 2]
    said = train("--target", "cuda", *flags, run="small")
    assert "gradients accumulate over micro-batches" in said, said
    assert '"kernels":"right"' in Path("small/status.json").read_text()
    shutil.rmtree("small")
    train("--target", "cuda", *flags, run="small", saying="cached")
    assert "kernels" not in Path("small/status.json").read_text()
    # Less is free than the GPU has reported.
    stand_ins.install(stand_ins.RTX_3090)
    with mock.patch.dict(os.environ, PARTITA_EMULATION_MEMORY=str(2**21)):
        said = train("--target", "cuda", *flags, run="crowded")
    assert "planning again, because rank 0 has room for" in said, said
    runs.expect_same_training("small", "crowded", 1e-5)
    shutil.rmtree("stand-ins")
    assert "micro-batches" not in train("--target", "cuda", *flags, run="large")
    runs.expect_same_training("small", "large", 1e-5)
    for words, count in ([], 2), (["--processes", "off"], 1):
        shutil.rmtree(RUN, ignore_errors=True)
        with Job(
            "--target", "cuda", *TWO, *FOREVER, "--checkpoint-every", 5, *words
        ) as job:
            job.until(lambda: checkpoint() > 0)
            assert len(ranks()) == count
            job.process.terminate()
            job.ends(143)
    interruptions("--target", "cuda", "--graphs", "on", *TWO)
    interruptions(
        "--target", "cuda", "--hosts", "localhost:2", "--channel", "mpi"
    )


if __name__ == "__main__":
    runs.main(globals(), sys.argv[1:])
