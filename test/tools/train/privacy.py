# ===- privacy - what other accounts and hosts get to see ------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""usage: privacy.py CASE...

The host "far" is this one, where a login sees the folder "disk" in place of
"project". Only root can mount that and give files away, so others skip cases.
"""

import os
import pickle
import shutil
import stat
import subprocess
import sys
from pathlib import Path
from unittest import mock

import numpy as np
import onnx
import ownership
import runs
from onnx import TensorProto, helper, numpy_helper
from runs import DATA, FOREVER, Job, checkpoint, metric, train

OTHER = 54321
PROJECT = Path("project")
# The name is hidden, and has what a pattern would take for wildcards.
OWN = PROJECT / ".da[t]a *"


def mode_of(path: Path | str) -> int:
    return stat.S_IMODE(os.stat(path).st_mode)


def write(folder: Path, *names: str) -> None:
    for name in names:
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text("private")


def by_default(*flags: object, code: int = 0) -> str:
    """Trains with neither --run-dir nor --cache-dir."""
    with mock.patch.dict(os.environ, XDG_CACHE_HOME=os.path.abspath("home")):
        words = "train", "net.onnx", "--data", DATA, "--steps", 1, "--restart"
        return ownership.partita(*words, *flags, code=code)


def caches_are_closed() -> None:
    programs = Path("home/partita/programs")
    for _ in range(2):
        by_default()
        (entry,) = programs.iterdir()
        assert mode_of(programs) == mode_of(entry) == 0o700
        # Version 0.5.0 has left them so.
        for each in programs, entry:
            each.chmod(0o755)
    # The user's own folder keeps its mode.
    by_default("--cache-dir", programs)
    assert (mode_of(programs), mode_of(entry)) == (0o755, 0o700)
    train("--steps", 1)
    assert mode_of("cache") == 0o700


def builds_are_closed() -> None:
    spy = runs.write_script(
        "spy",
        'case " $* " in *" -c "*) stat -c %a "$TMPDIR"/partita-build* '
        '> "${0%/*}/modes";; esac; exec c++ "$@"',
    )
    scratch = os.path.abspath("scratch")
    os.mkdir(scratch)
    with mock.patch.dict(os.environ, CXX=str(spy), TMPDIR=scratch):
        ownership.partita("compile", "net.onnx", "--batch", 8, "-o", "built")
    assert sorted(Path("modes").read_text().split()) == ["600", "700"]
    assert os.listdir(scratch) == []


def places_of_another_account() -> None:
    if os.geteuid():
        return
    by_default()
    programs = Path("home/partita/programs")
    for place, flag, named in [
        ("net.run", "--run-dir", "net.run"),
        ("net.run/program", "--run-dir", "net.run"),
        (programs.parent, "--cache-dir", programs),
        (programs, "--cache-dir", programs),
        (next(programs.iterdir()), "--cache-dir", programs),
    ]:
        os.chown(place, OTHER, OTHER)
        said = by_default(code=1)
        assert f"{place}' belongs to another account" in said, said
        assert flag in said and "training" not in said, said
        by_default(flag, named)
        os.chown(place, 0, 0)


def far() -> list[str | Path]:
    for folder in PROJECT, Path("disk"), Path("far"):
        shutil.rmtree(folder, ignore_errors=True)
        folder.mkdir()
    mount = f'mount --bind "{Path.cwd()}/disk" "{PROJECT.absolute()}"'
    return ownership.far(
        f"""exec unshare --mount sh -c '{mount} && exec sh -c "$0"' "$*" """
    )


def can_mount() -> bool:
    trial = subprocess.run(["unshare", "--mount", "true"], capture_output=True)
    return trial.returncode == 0


def copies_of(*flags: object, run: str) -> list[str]:
    """Returns the files that the host has been given, while the run trains."""
    with Job(*flags, *FOREVER, "--checkpoint-every", 20, run=run) as job:
        ownership.advances(job, run)
        job.process.terminate()
        job.ends(143)
    (inputs,) = Path("far").glob("*/inputs")
    files = (x for x in inputs.rglob("*") if x.is_file() and not x.is_symlink())
    return sorted("/".join(x.relative_to(inputs).parts[2:]) for x in files)


def only_read_files_travel() -> None:
    if not can_mount():
        return
    flags = *far(), "--data", OWN
    shutil.copytree(DATA, OWN)
    (OWN / "classes.json").write_text('["a", "b", "c", "d"]')
    write(OWN, ".env", ".git/x.npy", "keys.json", "notes.txt")
    same = shutil.copytree(OWN, Path("disk", OWN.name))
    read = ["classes.json", "labels.npy", "x.npy"]

    # What no reader opens may differ.
    (same / ".env").unlink()
    write(same, "notes.txt.old")
    assert copies_of(*flags, run="travels") == []
    shutil.copy(same / "x.npy", same / "x-1.npy")
    write(OWN, "model.safetensors", "photos/me.jpg", "old/x.npy")
    write(OWN, "salaries.npy", "x_test.npy")
    assert copies_of(*flags, run="travels") == read
    for name in (
        "model.safetensors",
        "photos",
        "old",
        "salaries.npy",
        "x_test.npy",
    ):
        subprocess.run(["rm", "-r", OWN / name], check=True)

    # The host's further shard makes a difference, and an old copy is cleared.
    (copy,) = Path("far").glob("*/inputs/data/*")
    write(copy, ".env")
    assert copies_of(*flags, run="travels") == read


def pictures_travel() -> None:
    from PIL import Image

    if not can_mount():
        return
    flags = *far(), "--data", OWN, "--cache-dir", "pictures-cache"
    kept = ["train/a/1.PNG", "train/c/deep/2.png", "val/a/3.png"]
    for name in *kept, "test/a/4.png", "train/c/.ipynb_checkpoints/2.png":
        (OWN / name).parent.mkdir(parents=True, exist_ok=True)
        Image.new("RGB", (4, 4), len(name)).save(OWN / name)
    for name in "train/b", "val/c":
        (OWN / name).mkdir()
    write(OWN, "train/a/sources.txt", "train/a/features.npy")
    weights = np.random.default_rng(0).normal(size=(48, 3)).astype("f")
    graph = helper.make_graph(
        [
            helper.make_node("Flatten", ["x"], ["flat"]),
            helper.make_node("MatMul", ["flat", "w"], ["y"]),
        ],
        "net",
        [helper.make_tensor_value_info("x", TensorProto.FLOAT, [2, 3, 4, 4])],
        [helper.make_tensor_value_info("y", TensorProto.FLOAT, [2, 3])],
        [numpy_helper.from_array(weights, "w")],
    )
    opsets = [helper.make_opsetid("", 17)]
    onnx.save(helper.make_model(graph, opset_imports=opsets), "net.onnx")
    best = "--best-metric", "loss", "--eval-every", 10
    assert copies_of(*flags, *best, run="pictures") == kept
    # The class without pictures keeps its number.
    train(*flags[6:], "--steps", 5, run="pictures-here")
    np.testing.assert_allclose(
        metric("loss", "pictures")[:5], metric("loss", "pictures-here"), 1e-5
    )
    runs.write_model()


def weights_and_checkpoints_travel() -> None:
    if not can_mount():
        return
    flags = far()
    train("--steps", 2, "--save", OWN, "--checkpoint", OWN, run="source")
    write(OWN, ".env", "training_args.bin")
    copies = copies_of(*flags, "--weights", OWN, run="tuned")
    assert copies == ["parameters.safetensors"], copies
    shutil.rmtree("far")
    copies = copies_of(*flags, "--resume", OWN, run="branch")
    (step,) = OWN.glob("step-*")
    saved = [f"{step.name}/{each.name}" for each in sorted(step.iterdir())]
    assert copies == ["parameters.safetensors", *saved], copies


def pickles_leave_the_host() -> None:
    shutil.rmtree("far", ignore_errors=True)
    samples = [(np.ones(16, "f"), 1)] * 20
    Path("samples.pkl").write_bytes(pickle.dumps({"data": samples}))
    flags = *ownership.far()[:4], "--data", "samples.pkl:data"
    home = {"XDG_CACHE_HOME": os.path.abspath("far")}
    with mock.patch.dict(os.environ, home, PARTITA_PYTHON=sys.executable):
        for _ in range(2):
            with Job(*flags, *ownership.OFTEN, run="pickled") as job:
                ownership.advances(job, "pickled")
                (copy,) = Path("far").rglob("samples.pkl")
                ownership.stop(job, "pickled")
            assert not copy.exists()
            (folder,) = Path("far").glob("partita/runs/*-far")
            for each in folder, folder.parent:
                assert mode_of(each) == 0o700
                each.chmod(0o755)
        train(*flags, "--data", "samples.pkl:absent", run="refused", code=1)
        assert not list(Path("far").rglob("samples.pkl"))
        if os.geteuid() == 0:
            step = checkpoint("pickled")
            for each in folder, folder.parent:
                os.chown(each, OTHER, OTHER)
                train(
                    *flags, run="pickled", code=1, saying="belongs to another"
                )
                os.chown(each, 0, 0)
            assert checkpoint("pickled") == step


def job_of_another_account() -> None:
    if os.geteuid():
        return
    shutil.rmtree("far", ignore_errors=True)
    ownership.abandon("busy")
    # The abandoned launcher's children may still log in, and lack the variable.
    login = ownership.far('[ -z "$WITNESS" ] || touch "$WITNESS"')[3]
    os.environ["WITNESS"] = os.path.abspath("logged-in")
    os.chown("busy/.partita/job.json", OTHER, OTHER)
    for command in "status", "stop":
        assert "your own --ssh" in ownership.partita(command, "busy", code=1)
    assert not Path("logged-in").exists()
    ownership.partita("stop", "busy", "--ssh", login)
    assert Path("logged-in").exists()
    assert checkpoint("busy") == 4


if __name__ == "__main__":
    os.umask(0o022)
    runs.main(globals(), sys.argv[1:])
