# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""The examples work by the commands that their README and the main one print."""

import contextlib
import io
import os
import re
import runpy
import shlex
import shutil
import sys
from pathlib import Path
from unittest import mock

import pytest
from harness import metrics, partita_torch, run, save_model, save_tokenizer
from huggingface_hub.constants import HF_HOME

ROOT = Path(__file__).resolve().parents[2]
sys.path += [str(ROOT / "test/docs"), str(ROOT / "test/tools/train")]
import manual
import stand_ins

MODEL = "HuggingFaceTB/SmolLM2-135M-Instruct"
FILES = {each.name for each in (ROOT / "examples").iterdir() if each.is_file()}
COMMANDS = re.findall(r"\| `(.*)` \|", manual.EXAMPLES.read_text())
(
    *SERVED,
    CHATS,
    ASK,
    _,
    _,
    PREFERENCES,
    UNET,
    GAN,
    GPT,
    _,
    _,
    CONVNET,
    PLAN,
    TRAIN,
    WALK,
    LLAMA,
    LLAMA_PLAN,
) = COMMANDS
# This maps the commands of the main README to the output that it shows.
SHOWN = dict(manual.transcript(manual.README))
COPY, *COMPILATION, FIRST_JOB, QUESTION = SHOWN


@pytest.fixture(autouse=True)
def examples(working_directory, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(Path.cwd()))
    # The models of the Hub stay where other tests have put them.
    monkeypatch.setenv("HF_HOME", HF_HOME)
    partita_torch("examples")
    monkeypatch.chdir("examples")


def follow(command, status=0):
    """Scripts run in this process, which has imported PyTorch."""
    program, *words = shlex.split(command)
    if program == "partita-torch":
        python = Path(sys.executable)
        return run(python, "-m", "partita_torch", *words, status=status)
    if program != "python3":
        return run(command, status=status)
    with mock.patch("sys.argv", words):
        with contextlib.redirect_stdout(io.StringIO()) as output:
            runpy.run_path(words[0], run_name="__main__")
    print(output.getvalue())
    return output.getvalue()


def follow_readme(commands: str) -> str:
    said = "".join(map(follow, commands.splitlines()))
    manual.assert_excerpt(SHOWN[commands], said)
    return said


def save_tiny_model():
    """A folder of the model's name goes before the Hub."""
    save_tokenizer(MODEL)
    save_model(folder=MODEL)
    # With a token for each byte, some chats exceed the rows.
    with open("chats.yaml", "a") as config:
        config.write("truncate: right\n")


def test_copying_keeps_what_the_user_has_edited():
    assert set(os.listdir()) == FILES
    Path("chats.yaml").write_text("mine")
    Path("ask.py").unlink()
    assert f"kept {len(FILES) - 1}" in partita_torch("examples .")
    assert set(os.listdir()) == FILES
    assert Path("chats.yaml").read_text() == "mine"
    assert "ask.py" in partita_torch("examples ask.py", status=1)


def test_the_wheel_has_the_examples(monkeypatch):
    # Without its hook, Hatch packs all but what CMake builds.
    monkeypatch.setenv("HATCH_BUILD_NO_HOOKS", "1")
    python, here = Path(sys.executable), Path.cwd()
    with contextlib.chdir(ROOT):
        run(python, "-m", "hatchling", "build", "-t", "wheel", "-d", here)
    shutil.unpack_archive(*here.glob("*.whl"), "site", "zip")
    monkeypatch.setenv("PYTHONPATH", str(here / "site"))
    follow("partita-torch examples copied")
    sources = run("git -C", ROOT / "examples", "ls-files").split()
    assert sorted(os.listdir("copied")) == sources


def test_the_readme_shows_a_plan_and_its_program():
    for commands in COMPILATION:
        said = follow_readme(commands)
    assert float(re.findall(r"mean loss ([\d.]+)", said)[-1]) < 0.5


def test_llama_gets_a_pipeline_and_its_program():
    follow(LLAMA)
    assert "decision: a pipeline of 8 stages; 8 ranks" in follow(LLAMA_PLAN)
    said = follow(
        "partita compile --config llama.yaml --plan llama.json --emit source -o src"
    )
    assert "291 gradients reduced and used once; no races" in said
    manual.assert_excerpt(
        [
            "pipe.transfer({backward0In.receive(i)});",
            "backward0(i);",
            "forward0(i + 15);",
        ],
        Path("src/train.cu").read_text(),
    )


def test_the_chats_of_the_readme_are_those_of_the_examples():
    assert COPY == "partita-torch examples && cd examples"
    assert (FIRST_JOB, QUESTION) == (CHATS, ASK)
    manual.assert_excerpt(SHOWN[COPY], partita_torch("examples"))


@pytest.mark.full
@pytest.mark.parametrize(
    "is_tiny", [True, False]
)
def test_chats_and_then_preferences(is_tiny):
    if is_tiny:
        save_tiny_model()
    said = follow_readme(CHATS)
    first, _, last = metrics("eval_loss", "chats.run/metrics.jsonl")
    assert last < first
    answers = follow(ASK)
    assert "\nafter: " in answers
    if is_tiny:
        before = said[: said.index("epoch 1/3")]
        assert "Loading weights" not in before and "/inputs/" not in before
        return
    assert answers.count("In short") == 1
    assert "after:  In short: a halo is" in answers
    manual.assert_excerpt(SHOWN[ASK], answers)

    follow(PREFERENCES)
    losses = metrics("loss", "preferences.run/metrics.jsonl")
    # The loss is log 2 while the model is its own reference.
    assert losses[0] == pytest.approx(0.6931, abs=1e-3)
    assert sum(losses[-4:]) / 4 < losses[0] - 1e-3
    assert Path("preferences.run/adapter/adapter_config.json").exists()


@pytest.mark.full
@pytest.mark.requires("cuda")
def test_two_t4_get_a_program_for_the_chats(monkeypatch):
    for name in "PATH", "LD_LIBRARY_PATH", "CARDS":
        monkeypatch.setenv(name, os.environ.get(name, ""))
    stand_ins.install(stand_ins.T4, stand_ins.T4)
    save_tiny_model()
    # The program is built, and then finds no driver.
    said = follow(CHATS, status=1)
    assert "--target cuda --precision fp16 --ranks 2" in said
    assert Path("chats.run/program/train").exists() and "driver" in said


def test_the_served_file_has_the_commands_of_its_guide():
    # test/docs/transcripts.test runs these.
    guide = (manual.GUIDE / "from-onnx.md").read_text()
    assert re.findall(r"^\$ (.*)", guide, re.M) == SERVED


@pytest.mark.full
def test_unet():
    said = follow(UNET)
    assert "2 ranks as threads, grid domain=2" in said
    held_out, in_pytorch = re.findall(r"(?m)^Dice ([\d.]+) on", said)
    assert float(held_out) > 0.85 and float(in_pytorch) > 0.85


@pytest.mark.full
def test_gan():
    early = (follow(f"{GAN} --steps 20{x}").splitlines()[-1] for x in ("", " --eager"))
    assert len({*early}) == 1
    assert float(follow(GAN).split()[-1]) < 0.08


@pytest.mark.full
def test_gpt():
    ours, theirs = (float(follow(GPT + x).split()[-1]) for x in ("", " --loop"))
    assert ours < 2.5 and ours == pytest.approx(theirs, rel=0.01)


def test_unequal_hosts_and_the_walk():
    follow(CONVNET)
    follow(PLAN)
    shares = re.search(r"data=(\d+)/(\d+)", Path("plan.json").read_text())
    fast, slow = map(int, shares.groups())
    assert fast + slow == 256 and fast > 2 * slow
    assert "2 ranks as threads" in follow(TRAIN)
    trained = Path("convnet.run/program/train.src/plan.json").read_text()
    assert shares[0] in trained
    assert metrics("loss", "convnet.run/metrics.jsonl")[-1] < 0.2

    manual.assert_excerpt(
        [
            "... nn.conv %arg0",
            "... nn.conv_filter_grad",
            "... #dist.split<n = [outer], h = [inner]>",
            "... #dist.split<n = [outer], co = [inner]>",
            "... spmd.halo_exchange ... -> tensor<1x1x17x32xf32>",
            "... spmd.all_gather",
            "spmd.communicate halo_exchange",
            'spmd.launch "nn.conv"',
            "v0Halo.communicate(comm",
            "v0(compute",
            "proved: ",
        ],
        follow(WALK),
    )
