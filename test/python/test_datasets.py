# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""A Dataset in Python feeds a program, repeatably and with clear faults."""

import collections
import contextlib
import functools
import json
import os
import random
import runpy
import signal
import subprocess
import textwrap
import time
from pathlib import Path

import numpy as np
import pytest
import torch
from harness import metrics, run
from partita_torch import SeededDataset
from segmenter import losses_of, network, sgd
from torch.utils.data import default_collate

# MONAI 1.6 needs what PyTorch 2.16 has removed.
vars(torch.jit).setdefault("interface", lambda kind: kind)
os.environ["NO_ALBUMENTATIONS_UPDATE"] = "1"
import albumentations  # noqa: E402
import monai  # noqa: E402

ONE = "--batch 4"
ROWS = "--batch 4 --grid 2:domain"
MICRO = "--batch 4 --ranks 3 --micro-batch 1 --class-weights 1,2,0.5"
STAGES = "--batch 4 --pipeline 2 --micro-batch 2"
MPI = "mpirun --oversubscribe --bind-to none -np"
needs_mpi = pytest.mark.requires("mpi")

# How many labels are ignored differs between samples and between epochs.
DRAWING = """
import random
import numpy as np

noise = np.random.default_rng()

class samples:
    def __init__(self):
        self.own = np.random.RandomState()
    def __len__(self):
        return 9
    def __getitem__(self, i):
        with open("made", "a") as log:
            print(i, file=log)
        x = np.random.normal(size=(3, 8, 8)) + noise.normal(size=8)
        y = x.argmax(0)
        y[: self.own.randint(8), : random.randrange(8)] = -100
        return x.astype("f"), y
"""


def dataset(text):
    Path("own.py").write_text(textwrap.dedent(text))
    return "--data own.py:samples"


def plain(body, length=16):
    """A Dataset whose __getitem__ runs `body` on a valid x and y."""
    return dataset(f"""
        import os, time
        import numpy as np
        class samples:
            def __len__(self): return {length}
            def __getitem__(self, i):
                x, y = np.full((3, 8, 8), i / 9, "f"), np.full((8, 8), i % 3)
                {body}
                return x, y""")


def losses_in_pytorch(steps, weights=None):
    samples = SeededDataset(runpy.run_path("own.py")["samples"](), seed=5)

    def batch(step):
        samples.set_epoch(step // 3)
        rows = range(len(samples))[step % 3 * 4 :][:4]
        return default_collate([samples[i] for i in rows])

    loss = functools.partial(torch.nn.functional.cross_entropy, weight=weights)
    return [x for x, _ in sgd(network(3, 8, 8), map(batch, range(steps)), loss)]


@pytest.mark.parametrize(
    "plan, workers, launcher",
    [
        (ONE, 1, ""),
        (ROWS, 3, ""),
        (MICRO, 2, ""),
        (STAGES, 2, ""),
        pytest.param(ROWS, 2, f"{MPI} 2", marks=needs_mpi),
        pytest.param(MICRO, 1, f"{MPI} 3", marks=needs_mpi),
    ],
)
def test_any_plan_trains_on_the_same_draws(programs, plan, workers, launcher):
    flags = f"{dataset(DRAWING)} --no-shuffle --seed 5 --steps 6 --workers {workers}"
    found = losses_of(programs(plan), flags, launcher)
    # The first sample is also made to try the Dataset.
    made = collections.Counter(Path("made").read_text().split())
    assert {made[str(i)] for i in range(1, 8)} == {2}, "once per host and epoch"
    weights = torch.tensor([1, 2, 0.5]) if plan == MICRO else None
    assert found == pytest.approx(losses_in_pytorch(6, weights), rel=2e-5)


def test_resume_and_evaluation_change_no_bit(programs):
    data = dataset(DRAWING)
    whole = losses_of(programs(ROWS), f"{data} --steps 7 --save whole")
    losses_of(
        programs(ROWS), f"{data} --steps 3 --checkpoint state --workers 3"
    )
    again = f"{data} --steps 7 --resume state --save resumed --eval-every 2 --lr 0.3"
    said = run(f"{programs(ROWS)} --threads 1 --metrics log {again}")
    assert "differs" not in said and "warning" not in said
    assert metrics("loss", "log") == whole
    name = "parameters.safetensors"
    assert (
        Path("whole", name).read_bytes() == Path("resumed", name).read_bytes()
    )


def test_a_run_continues_only_with_its_own_samples(programs):
    def start(body, steps, status=0):
        flags = f"--steps {steps} --checkpoint state --resume auto"
        return run(f"{programs(ONE)} {plain(body, 100)} {flags}", status=status)

    # Only the labels can be repeated, and sample 0 does not show that.
    noisy = "x += np.random.default_rng().random() * (i > 0)"
    start(noisy, 1)
    assert "differs" not in start(noisy, 2)
    said = start(f"{noisy}; y[3, 3] += i == 57", 3, status=1)
    assert "differs from the checkpoint's in 'labels';" in said

    # A sample that fails is no evidence, so that it can be repaired.
    assert "differs" not in start(f"{noisy}; assert i != 57", 3)
    assert "differs" not in start(noisy, 4)


def test_evaluation_counts_each_sample_once(programs):
    dataset(DRAWING)
    run(f"{programs(ROWS)} --eval --eval-data own.py:samples --metrics log")
    samples = SeededDataset(runpy.run_path("own.py")["samples"]())
    x, y = default_collate([samples[i] for i in range(9)])
    expected = torch.nn.functional.cross_entropy(network(3, 8, 8)(x), y)
    assert metrics("eval_loss", "log") == [
        pytest.approx(expected.item(), rel=1e-5)
    ]


class Transformed:
    def __init__(self, transform):
        self.transform = transform

    def __len__(self):
        return 2

    def __getitem__(self, i):
        return np.asarray(
            self.transform(np.arange(243.0, dtype="f").reshape(9, 9, 3))
        )


def of_monai():
    t = monai.transforms
    return t.Compose(
        [t.RandSpatialCrop((4, 2)), t.OneOf([t.RandGaussianNoise(1)])]
    )


def of_albumentations():
    a = albumentations
    steps = a.Compose([a.RandomCrop(4, 4), a.OneOf([a.GaussNoise()], p=1)])
    return lambda x: steps(image=x / 243)["image"]


def of_generators():
    own = torch.Generator(), random.Random(), np.random.default_rng()
    own[0].seed()
    return lambda x: [
        torch.rand(1, generator=own[0]).item(),
        own[1].random(),
        own[2].random(),
    ]


def of_globals():
    return lambda x: [torch.rand(1).item(), random.random(), np.random.rand()]


@pytest.mark.parametrize(
    "make", [of_monai, of_albumentations, of_generators, of_globals]
)
def test_draws_follow_from_seed_epoch_and_index(make):
    def draws(order):
        transform, found = make(), {}
        for seed, epoch, index in order:
            samples = SeededDataset(Transformed(transform), seed)
            samples.set_epoch(epoch)
            found[seed, epoch, index] = samples[index].tobytes()
        return found

    order = [(0, 0, 0), (0, 0, 1), (0, 1, 0), (1, 0, 0)]
    assert draws(order) == draws(reversed(order))
    assert len(set(draws(order).values())) == len(order)


@pytest.mark.parametrize(
    "body",
    [
        "x += np.random.default_rng().random()",
        "x += time.time_ns() % 997",
        "self.n = getattr(self, 'n', 0) + 1; x += self.n",
    ],
)
def test_what_cannot_be_repeated_gets_a_note(programs, body):
    said = run(f"{programs(ROWS)} {plain(body)} --steps 1")
    assert "note: 'own.py:samples' is not repeatable" in said


@pytest.mark.parametrize(
    "fault, message",
    [
        (
            "raise OSError('scan is unreadable')",
            'own.py", line 8, in __getitem__',
        ),
        (
            "x = x[:, :7]",
            "has the shape [3, 7, 8] in element 0, expected [3, 8, 8]",
        ),
        (
            "y = y + 0.5",
            "has the value 0.5 in element 1, which int64 cannot hold",
        ),
        ("y[7, 7] = 3", "has the label 3, expected 0 to 2"),
        ("x[2, 7] = np.nan", "expected a finite number"),
        ("return x", "has no numbers in element 1"),
        ("os.kill(os.getpid(), 9)", "its worker was killed by signal 9"),
        ("os._exit(3)", "its worker exited with 3"),
    ],
)
def test_a_bad_sample_ends_the_run_after_a_checkpoint(programs, fault, message):
    flags = "--no-shuffle --workers 2 --checkpoint state --metrics log --lr 0.3"
    data = plain(f"if i == 12: {fault}")
    said = run(f"{programs(ROWS)} {data} {flags}", status=1)
    assert "sample 12 of 'own.py:samples' " in said and message in said
    assert "the state after step 3 is saved" in said
    resumed = losses_of(programs(ROWS), f"{plain('')} --resume state")
    assert resumed == losses_of(programs(ROWS), f"{plain('')} --no-shuffle")


@pytest.mark.parametrize(
    "text, message",
    [
        ("def other(): pass", "does not exist; the file defines 'other'"),
        ("import no_such_package", "No module named 'no_such_package'"),
        ("def samples(:", "SyntaxError"),
        ("samples = iter([])", "expected a map-style data set"),
        ("samples = []", "has no samples"),
        ("import os; os._exit(0)", "Python has ended before it had loaded"),
        (
            "samples = [dict(images=[1.0], name='a')]",
            "has the shape [1] in 'images'",
        ),
        (
            "samples = [dict(a=1, b='text')]",
            "lacks 'images', [3, 8, 8] of f32; it has 'a'",
        ),
        (
            "import numpy; samples = [numpy.ones((8, 8, 3))]",
            "move its channels to the front",
        ),
    ],
)
def test_an_unusable_dataset_is_refused_at_the_start(programs, text, message):
    assert message in run(f"{programs(ONE)} {dataset(text)}", status=1)


@pytest.mark.parametrize(
    "flags, status, message",
    [
        ("--data own.py", 2, "expected 'own.py:NAME'"),
        ("--data own.py:samples --flip", 1, "put that among its transforms"),
        ("--data none.py:samples", 1, "No such file"),
        ("--synthetic --workers 2", 2, "--workers is for a Dataset"),
    ],
)
def test_wrong_options(programs, flags, status, message):
    plain("")
    assert message in run(f"{programs(ONE)} {flags}", status=status)


@pytest.mark.parametrize(
    "sample, flags",
    [
        ("dict(label=y[None] * 1.0, image=x, file='a', affine=np.eye(4))", ""),
        ("dict(mask=y, pixel_values=x.astype('d'))", ""),
        ("dict(a=x, b=-x, c=y, d=0 * y)", "--array images=a --array labels=c"),
        ("i, x, y, x", ""),
        ("-x, x, y", "--array images=1"),
        ("x.tolist(), y.astype('u1'), 'name'", ""),
    ],
)
def test_forms_of_a_sample(programs, sample, flags):
    expected = losses_of(programs(ONE), plain(""))
    assert (
        losses_of(programs(ONE), f"{plain(f'return {sample}')} {flags}")
        == expected
    )


def test_each_patch_of_a_list_is_a_sample(programs):
    expected = losses_of(programs(ONE), plain(""))
    patch = (
        "dict(image=np.full((3, 8, 8), k / 9), label=np.full((8, 8), k % 3))"
    )
    patches = plain(f"return [{patch} for k in (2 * i, 2 * i + 1)]", length=8)
    assert losses_of(programs(ONE), patches) == expected


def test_the_summary_tells_of_a_slow_dataset(programs):
    said = run(f"{programs(ONE)} {plain('time.sleep(0.05)')} --metrics log")
    assert "waited for data" in said and "try more --workers" in said
    assert metrics("data_wait_seconds", "log")[0] > 0.5


def processes_here():
    found = []
    for process in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            if (process / "cwd").readlink() == Path.cwd():
                found.append(int(process.name))
    return set(found) - {os.getpid()}


@pytest.mark.parametrize("while_loading", [False, True])
def test_a_kill_leaves_nothing(programs, while_loading):
    stuck = "os.system('touch stuck; sleep 600')"
    data = (
        dataset(f"import os; {stuck}")
        if while_loading
        else plain(f"if i == 9: {stuck}")
    )
    shared = set(os.listdir("/dev/shm"))
    job = subprocess.Popen([programs(ROWS), *data.split(), "--workers", "2"])
    while not Path("stuck").exists():
        assert job.poll() is None
        time.sleep(0.02)
    assert len(processes_here()) >= 4
    assert not any(
        "partita" in name for name in set(os.listdir("/dev/shm")) - shared
    )
    job.kill()
    job.wait()
    for _ in range(3000):
        if not processes_here():
            return
        time.sleep(0.02)
    pytest.fail(f"these processes are left: {processes_here()}")


def test_a_signal_to_all_processes_stops_in_good_order(programs):
    flags = f"{plain('')} --steps 100000000 --status status --checkpoint state"
    job = subprocess.Popen([programs(ROWS), *flags.split(), "--metrics", "log"])
    while not Path("log").exists() or not Path("log").read_text():
        assert job.poll() is None
        time.sleep(0.02)
    for process in processes_here():
        os.kill(process, signal.SIGTERM)
    assert job.wait() == 128 + signal.SIGTERM
    assert json.loads(Path("status").read_text())["outcome"] == "stopped"
    assert not processes_here()
