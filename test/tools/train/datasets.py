# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""usage: datasets.py tools/benchmarks CASE...

Each host runs the workers of a Dataset for its own ranks; see hosts.py.
"""

import contextlib
import io
import os
import shutil
import signal
import sys
import threading
import time
from pathlib import Path

import numpy
import runs
from hosts import Hosts
from runs import DATA, RUN, checkpoint, train

SAMPLES = """
import os, socket, time
import numpy as np
rows = np.load("rows.npy")
class samples:
    def __len__(self): return len(rows)
    def __getitem__(self, i):
        x = rows[i] + np.random.normal(0, 0.1, 16)
        {}
        return x, x[:4].argmax()
"""
SHARED = "--grid", "2:model"


def dataset(hosts, line="", having=(1, 2)):
    """Only this machine has the code, and some hosts have its file."""
    shutil.copy(f"{DATA}/x.npy", "rows.npy")
    for host in having:
        shutil.copy("rows.npy", hosts.disk(host))
    Path("own 'data'.py").write_text(SAMPLES.format(line))
    return "--data", "own 'data'.py:samples"


def kill_ranks(hosts, host):
    """Their workers must end by themselves."""
    for process in hosts.pids(host):
        with contextlib.suppress(OSError):
            if "./train\0" in Path(f"/proc/{process}/cmdline").read_text():
                os.kill(process, signal.SIGKILL)


def launch_from(hosts):
    os.mkdir("bin")
    runs.write_script(
        "bin/partita",
        f'exec ip netns exec {hosts.name(0)} {shutil.which("partita")} "$@"',
    )
    os.environ["PATH"] = f"{os.path.abspath('bin')}:{os.environ['PATH']}"
    os.environ["PARTITA_TRUST_NETWORK"] = "1"


def moves_a_script_through_a_kill():
    """Rank 0 is remote, so the launcher carries each request and reply."""
    import itertools

    import partita_torch
    import torch
    import usual_scripts

    scripts, seen = [], []
    for _ in range(2):
        torch.manual_seed(0)
        scripts.append(usual_scripts.gpt(width=64, depth=2))
    ours, theirs = scripts
    held_out = list(itertools.islice(ours["dataset"].dataset, 5))

    def step(model, batch):
        logits = model(batch[0])
        loss = torch.nn.functional.cross_entropy(
            logits.flatten(0, 1), batch[1].flatten()
        )
        return {"loss": loss, "logits": logits}

    def score(evaluated):
        seen.append(
            (evaluated.predictions.argmax(-1) == evaluated.label_ids).mean()
        )
        if len(seen) == 2:
            kill_ranks(hosts, 2)
        return {"hits": seen[-1]}

    with Hosts() as hosts, contextlib.redirect_stdout(io.StringIO()) as said:
        launch_from(hosts)
        result = partita_torch.train(
            **ours | {"step": step},
            eval_data=held_out,
            compute_metrics=score,
            eval_every=5,
            steps=usual_scripts.STEPS,
            hosts=[hosts.address(1), hosts.address(2)],
            ssh=hosts.ssh,
            zero=1,
            search="off",
            checkpoint_every=4,
        )
    assert "restart 1" in said.getvalue(), said.getvalue()
    lines = result["history"]
    numpy.testing.assert_allclose(
        [x["loss"] for x in lines if "loss" in x],
        [x["loss"] for x in usual_scripts.loop(theirs, theirs["dataset"])],
        rtol=5e-3,
    )
    assert [x["eval_after_step"] for x in lines if "eval_hits" in x] == [
        5,
        10,
        15,
        20,
    ]
    assert seen[0] < seen[-1] and abs(result["eval_hits"] - seen[-1]) < 1e-6
    assert all(x["step"] == 20 for x in ours["optimizer"][1].state.values())


def trains_the_guides_job():
    import partita_torch
    import test_volumes_guide as guide
    import torch

    torch.manual_seed(0)

    def on_hosts(*arguments, **options):
        for host in 1, 2:
            for folder in "train", "val":
                shutil.copytree(folder, hosts.disk(host) / folder)
            shutil.copy("scans.py", hosts.disk(host))
        return partita_torch.train(*arguments, **options)

    def kill_midway():
        while checkpoint("run") < 8:
            time.sleep(0.02)
        kill_ranks(hosts, 2)

    with Hosts() as hosts, contextlib.redirect_stdout(io.StringIO()) as said:
        # On slow links the run cannot end before the kill.
        hosts.shape("20mbit")
        launch_from(hosts)
        threading.Thread(target=kill_midway, daemon=True).start()
        variables, start = guide.run_guide(
            on_hosts,
            epochs=5,
            grid="2:domain",
            hosts=[hosts.address(1), hosts.address(2)],
            ssh=hosts.ssh,
            checkpoint_every=4,
            run_dir="run",
        )
    assert "restart 1" in said.getvalue(), said.getvalue()
    losses, _ = guide.train_in_monai(variables, start, epochs=5)
    numpy.testing.assert_allclose(
        guide.losses_of(variables["result"]), losses, rtol=1e-3
    )


def survives_a_kill():
    with Hosts() as hosts:
        data = dataset(
            hosts, "while os.path.exists('hold') and i > 400: time.sleep(0.1)"
        )
        flags = *data, "--steps", 60, "--no-shuffle"
        (hosts.disk(2) / "hold").touch()
        with hosts.job(*flags, *SHARED, hosts=(1, 2)) as job:
            job.until(lambda: checkpoint() >= 20)
            kill_ranks(hosts, 2)
            (hosts.disk(2) / "hold").unlink()
            job.ends(0, "restart 1")
        hosts.await_idle(1, 2)
    train(*flags, run="unbroken")
    runs.expect_same_training(RUN, "unbroken", 1e-5)


def names_what_a_host_lacks():
    with Hosts() as hosts:
        for line, having, message in (
            ("", (1,), "rows.npy"),
            (
                "if socket.gethostname() == 'host2': import absent",
                (1, 2),
                "No module named 'absent'",
            ),
        ):
            with hosts.job(*dataset(hosts, line, having), hosts=(1, 2)) as job:
                said = job.ends(
                    1, f"host {hosts.address(2)} cannot run the Dataset"
                )
            assert message in said and "compiling" not in said, said
        assert not list(hosts.folder.rglob("shipped"))
        pythons = {
            os.path.realpath(x) for x in (sys.executable, "/usr/bin/python3")
        }
        (hosts.disk(2) / "hidden").write_text("\n".join(pythons))
        with hosts.job(*dataset(hosts), hosts=(1, 2)) as job:
            job.ends(1, "a Dataset needs python3")


def refuses_samples_that_differ():
    with Hosts() as hosts:
        for line, message in (
            ("x += np.random.default_rng().random()", "is not repeatable"),
            (
                "x += i > len(rows) / 2 and socket.gethostname() == 'host2'",
                "on the host of rank 1 (host2) than on that of rank 0 (host1)",
            ),
            (
                "x += socket.gethostname() == 'host2'",
                "gives another sample 0 on the host of rank 1",
            ),
        ):
            flags = *dataset(hosts, line), "--steps", 2
            with hosts.job(*flags, *SHARED, hosts=(1, 2)) as job:
                assert message in job.ends(
                    1, "Hosts share samples in this plan"
                )
        with hosts.job(*flags, "--search", "off", hosts=(1, 2)) as job:
            assert message in job.ends(1, "Give all hosts the same files")


def refuses_files_that_differ():
    """This machine has no copy, so only the ranks can compare theirs."""
    with Hosts() as hosts:
        for host in 1, 2:
            own = shutil.copytree(DATA, hosts.disk(host) / "own")
        numpy.save(own / "x.npy", numpy.load(own / "x.npy")[::-1])
        with hosts.job("--data", "own", *SHARED, hosts=(1, 2)) as job:
            said = job.ends(1, "own/x.npy', host2 (rank 1) has other contents")
        assert "host1 (rank 0) has" in said and "restart" not in said, said


if __name__ == "__main__":
    os.environ["PARTITA_PYTHON"] = sys.executable
    runs.main(globals(), sys.argv[2:])
