# ===- config_files - options in a file ------------------------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""usage: config_files.py LENET5.onnx"""

import json
import re
import shlex
import shutil
import subprocess
import sys
from pathlib import Path

YAML = """\
# Zoë's run
model: net.onnx
batch: 8   # global
optimizer: sgd
lr: 2e-4
momentum: 0.5
nesterov: true
strict: false
freeze:
  - conv1
  - "*2.bias"
class-weights: weights.txt
machine: hosts.yaml
grid: 2:batch
micro-batch: [2, 2]
search: off
fuse-layers: off
epochs: 3
"""
JSON = {
    "model": "net.onnx",
    "batch": 8,
    "lr": 2e-4,
    "momentum": 0.5,
    "nesterov": True,
    "clip_norm": None,
    "freeze": ["conv1", "*2.bias"],
    "class_weights": [1, 2, 3, 4, 5, 6, 7, 8, 9, 0.5],
    "machine": "hosts.yaml",
    "grid": "2:batch",
    "micro_batch": "2,2",
    "search": False,
    "fuse_layers": False,
    "lora": [],
}
FLAGS = """in/net.onnx --batch 8 --momentum 0.5 --nesterov --grid 2:batch
    --class-weights in/weights.txt --machine in/hosts.yaml --micro-batch 2,2
    --search off --fuse-layers off"""
OWN = "--lr 2e-4 --freeze conv1 --freeze *2.bias"


def run(words, code=0, **options):
    done = subprocess.run(
        ["partita", *shlex.split(words)],
        capture_output=True,
        check=False,
        **options,
    )
    assert done.returncode == code, (words, done.returncode, done.stderr)
    return (done.stderr if code else done.stdout).decode()


def planned(words, **options):
    """Returns the planned IR without its record of the flags as given."""
    text = run(f"compile --emit plan {words}", **options)
    return re.sub(r"partita\.request = .*?, (?=partita\.)", "", text)


def config(content, name="in/run.yaml"):
    is_text = isinstance(content, str)
    Path(name).write_bytes(content.encode() if is_text else content)
    return f"--config {name}"


def spellings():
    expected = planned(f"{FLAGS} {OWN}")
    as_json = json.dumps(JSON, indent="\t")
    for content in [
        YAML,
        YAML.replace("\n", "\r\n").encode("utf-8-sig"),
        YAML.encode("utf-16"),
        f"---\n{YAML}...\n",
        YAML.replace("micro-batch", "Micro_Batch").replace("lr:", "--lr:"),
        YAML.replace("batch: 8", "batch: 8e0").replace("sgd", "SGD"),
        YAML.replace("true", "Yes").replace("off", "False"),
        YAML.replace(": ", ":\u00a0").replace('"', "\u201d"),
        json.dumps(JSON, separators=(",", ":")),
        "// A comment\n" + as_json.replace("[]", "[], /* none */"),
    ]:
        assert planned(config(content)) == expected, content
    # The paths of a pipe are relative to the working directory.
    piped = re.sub(r"\w+\.(onnx|txt|yaml)", r"in/\g<0>", YAML).encode()
    assert planned("--config /dev/stdin", input=piped) == expected
    # Python escapes this character as two surrogates.
    shutil.copy("in/hosts.yaml", "in/\U0001f680.yaml")
    planned(config(json.dumps({**JSON, "machine": "\U0001f680.yaml"})))
    adapted = planned(config(YAML + "lora: {fc1: 2, fc2: 4}"))
    assert adapted == planned(f"{FLAGS} {OWN} --lora fc1=2 --lora fc2=4")


def precedence():
    expected = planned(f"{FLAGS} --lr 0.5 --freeze fc1")
    assert planned(f"--lr 0.5 {config(YAML)} --freeze fc1") == expected
    second = config("lr: 0.5\nfreeze: fc1", "second.yaml")
    assert planned(f"{config(YAML)} {second}") == expected
    scoped = f"compile.lr: 0.5\n{YAML}compile.freeze: fc1\nplan.batch: 2"
    assert planned(config(scoped)) == expected
    other = config(YAML.replace("net.onnx", "missing.onnx"))
    assert planned(f"in/net.onnx {other}") == planned(f"{FLAGS} {OWN}")
    assert "--nesterov" in expected
    off = config("nesterov: false", "second.yaml")
    assert "--nesterov" not in planned(f"{config(YAML)} {off}")


def commands():
    shared = config(
        YAML.replace("search: off", "what-if: [flops=x2]")
        + "layer: fc1\ntrain.o: trained.onnx\nplan.o: plan.json\nhosts: [a, b]"
    )
    assert "can be trained" in run(f"lint {shared}")
    assert "step time" in run(f"simulate {shared}")
    assert "fc1" in run(f"explain {shared}")
    run(f"plan {shared}")
    assert json.loads(Path("in/plan.json").read_text())["micro_batch"] == [2, 2]
    assert "which weights?" in run(f"export {shared}", 2)
    assert "cannot read the trace" in run(f"report trace.json {shared}", 1)


def errors():
    deep = 100_000
    for content, message in [
        ("\noptimiser: adam", "2:1: unknown key 'optimiser'; did you mean 'optimizer'?"),
        ("batch_size: 8", "did you mean 'batch'?"),
        ("epoch: 8", "did you mean 'epochs'?"),
        ("plan.epochs: 8", "unknown key 'plan.epochs'"),
        ("training: {qq: 1}", "unknown key 'training'"),
        ("config: other.yaml", "cannot include another"),
        ("batch: 0", "1:8: batch: found '0', expected an integer not below 1"),
        ("lora:\n- a=1\n- b", "3:3: lora: found 'b', expected PATTERN=RANK"),
        ("sync: rumour", "1:7: sync: "),
        ("batch: [1, 2]", "found a list, expected one value"),
        ("freeze: {a: b}", "found a mapping"),
        ("strict: 2", "expected true or false"),
        ("plan: true", "expected a path"),
        ("batch:\nlr: 1", "1:1: a value is missing"),
        ("lr: 1\nLR: 2", "2:1: 'LR' stands here twice"),
        ("freeze: *norm*", "begins with * in quotes"),
        ("freeze: *", "begins with * in quotes"),
        ('output: "a\\0"', "NUL"),
        ('output: "a', "this is no YAML"),
        ("batch=8", "a key ends with a colon"),
        ("lr: 1\n---\nlr: 2", "a second document"),
        ("freeze: " + "[" * deep, "nested"),
        ("freeze:\n" + "- " * deep + "a", "nested"),
        ("#" * 2**20 + "\n", "at most 1 MiB"),
        (b"\x00\x01\xff", "is not UTF-8 text in line 1"),
        ("run-dir: Müller\n".encode() + b"# Zo\xeb\n", "line 2; save it as"),
        ("", "is empty"),
    ]:  # fmt: skip
        said = run(f"lint in/net.onnx {config(content)}", 2)
        assert said.startswith("partita: in/run.yaml:"), said
        assert message in said, (content[:40], said)
    assert "cannot read the config file" in run("lint --config none.yaml", 2)
    assert "expected one model" in run(f"lint {config('# nothing')}", 2)


def short_help():
    for command in ["", *run("--list-options").split()]:
        short, full = run(f"{command} -h"), run(f"{command} --help")
        lines = short.splitlines()
        assert len(lines) <= 40 and max(map(len, lines)) <= 80, short
        flags = re.findall(r"^  (-[\w-]+)", short, re.M)
        assert all(f"\n  {flag}" in full for flag in flags), short
        if "MODEL" in lines[0]:
            assert "--config" in flags, short
    assert {"--data", "--batch", "--lr"} <= set(run("train -h").split())
    for command, first in ("train", "--data"), ("plan", "--machine"):
        assert f"options:\n  {first} " in run(f"{command} -h")
    whole = run("train --help")
    topics = whole.partition("or one of:")[2].replace(",", " ").split()
    sections = [run(f"train --help {topic}") for topic in topics]
    # Each topic is another section, and together they have all flags.
    assert all(whole.count(each) == 1 for each in sections)
    assert len(set(sections)) == len(sections) > 20
    flags = set(re.findall(r"^  (-[\w-]+)", "".join(sections), re.M))
    assert flags | {"--help"} == set(re.findall(r"(?m)^\S+", run("train --list-options")))
    assert run("--help train memory") == run("train --help memory")


Path("in").mkdir()
shutil.copy(sys.argv[1], "in/net.onnx")
Path("in/weights.txt").write_text("1 2 3 4 5 6 7 8 9 0.5")
Path("in/hosts.yaml").write_text(
    "groups: [{nodes: 2, kind: cpu-core}]\nlinks: {between: 1GbE}"
)
for case in spellings, precedence, commands, errors, short_help:
    case()
