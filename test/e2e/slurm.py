#!/usr/bin/env python3
#===- slurm - programs under srun and sbatch ------------------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
#===----------------------------------------------------------------------===#
"""Starts Slurm with one node, and runs the job script of the manual under it.

usage: slurm.py PARTITA LINK-FILE MODELS WORKDIR

Must be the first process of new network, UTS and PID namespaces; see slurm.test.
"""

import json
import os
import re
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parent / "cases"))
from collectives import Setting, check, losses  # noqa: E402

CONFIGURATION = """\
ClusterName=test
SlurmctldHost=localhost
SlurmUser=root
AuthInfo=socket={state}/munge.socket,cred_expire=10
StateSaveLocation={state}/controller
SlurmdSpoolDir={state}/node
SlurmctldPidFile={state}/controller.pid
SlurmdPidFile={state}/node.pid
TmpFS={state}
MailProg=/bin/true
ProctrackType=proctrack/linuxproc
SelectType=select/cons_tres
SelectTypeParameters=CR_CPU
SlurmdParameters=config_overrides
SchedulerParameters=sched_interval=1,batch_sched_delay=0
MessageTimeout=60
PreemptType=preempt/partition_prio
PreemptMode=REQUEUE
NodeName=localhost CPUs=2 State=UNKNOWN
PartitionName=sudden Nodes=ALL PriorityTier=1 Default=YES
PartitionName=graceful Nodes=ALL PriorityTier=1 GraceTime=60
PartitionName=urgent Nodes=ALL PriorityTier=2 PreemptMode=OFF
"""

ENDS = "COMPLETED", "FAILED", "CANCELLED", "PREEMPTED", "TIMEOUT", "NODE_FAIL"
DAEMONS: dict[str, subprocess.Popen[bytes]] = {}


def run(*command: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(command, capture_output=True, text=True, timeout=600)


def output(*command: str) -> str:
    result = run(*command)
    check(result.returncode == 0, f"{command}: {result.stdout}{result.stderr}")
    return result.stdout.strip()


def wait_until(what: str, condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + 900
    while not condition():
        check(time.monotonic() < deadline, "waited in vain until " + what)
        for name, daemon in DAEMONS.items():
            check(daemon.poll() is None, f"{name} has ended; see {name}.log")
        time.sleep(0.05)


def start_daemon(*command: str) -> None:
    with open(command[0] + ".log", "w") as log:
        DAEMONS[command[0]] = subprocess.Popen(command, stdout=log, stderr=log)


def start_slurm(state: Path) -> None:
    output("hostname", "localhost")
    output("ip", "link", "set", "lo", "up")
    # getaddrinfo and mpirun want more than a loopback. Both ends stay in here.
    output("ip", "link", "add", "one", "type", "veth", "peer", "name", "two")
    output("ip", "address", "add", "192.0.2.1/32", "dev", "one")
    for end in "one", "two":
        output("ip", "link", "set", end, "up")
    output("mungekey", f"--keyfile={state}/munge.key")
    state.chmod(0o755)
    start_daemon("munged", "--foreground", f"--key-file={state}/munge.key",
                 f"--socket={state}/munge.socket",
                 f"--pid-file={state}/munge.pid",
                 f"--seed-file={state}/munge.seed")
    wait_until("munge listens", (state / "munge.socket").exists)
    (state / "slurm.conf").write_text(CONFIGURATION.format(state=state))
    os.environ["SLURM_CONF"] = str(state / "slurm.conf")
    start_daemon("slurmctld", "-D")
    start_daemon("slurmd", "-D")
    wait_until("the node is idle",
               lambda: run("sinfo", "-h", "-o", "%t").stdout.strip() == "idle")


def launches(setting: Setting) -> None:
    train = ["./train", "--synthetic", "--steps", "2"]
    said = output("srun", "--mpi=pmix", "-n", "2", *train)
    check(said.count("2 ranks as processes") == 1, said)
    said = output("srun", "--mpi=pmix", "-n", "1", "-c", "2", *train)
    check(said.count("2 ranks as threads") == 1 and "1 thread each" in said, said)
    for prefix, kind in ("", "threads"), ("mpirun ", "processes"):
        output("sbatch", "--wait", "-n", "2", "-o", kind, "--wrap",
               prefix + " ".join(train))
        said = Path(kind).read_text()
        check(said.count("2 ranks as " + kind) == 1, said)

    profile = [setting.partita, "profile", f"{setting.models}/mlp.onnx",
               "--batch", "8", "--minutes", "0.02"]
    for options, command, text in (
            ("--mpi=none -n 2", train, "2 processes that cannot find each other"),
            ("--mpi=none -n 2", profile, "2 processes that cannot find each other"),
            ("--mpi=pmix -n 3 --overcommit", train, "use srun -n 2"),
            # Open MPI has no client for this plugin, and says so itself.
            ("--mpi=pmi2 -n 2", train, "PMI")):
        result = run("srun", *options.split(), *command)
        check(result.returncode != 0 and text in result.stderr
              and "ranks as" not in result.stdout,
              f"{options}: {result.stdout}{result.stderr}")
    said = output("srun", "--mpi=none", "-n", "2",
                  "env", "-u", "SLURM_STEP_NUM_TASKS", *train)
    check(said.count("2 ranks as threads") == 2, said)
    output("srun", "--mpi=pmix", "-n", "2", *profile)
    said = output(setting.partita, "machines", "machine.yaml")
    check(re.search(r"together +2 devices", said), said)


def job_script() -> str:
    """That of the manual, for two CPU tasks that never finish by themselves."""
    page = (HERE.parents[1] / "docs" / "reference" / "clusters.md").read_text()
    script = page.split("\n## A compiled program under Slurm\n")[1].split("```sh\n")[1].split("```")[0]
    for pattern, replacement in (
            ("--nodes=.*", "--ntasks=2 --cpus-per-task=1"),
            ("--data data --epochs 90",
             '--synthetic --steps "$(cat steps)" --save resumed')):
        script, count = re.subn(pattern, replacement, script)
        check(count == 1, "the job script has no " + pattern)
    return script


def interruptions() -> None:
    Path("train.sbatch").write_text(job_script())
    Path("steps").write_text("1000000000")
    job = output("sbatch", "--parsable", "-o", "job.log", "train.sbatch")

    def log() -> str:
        return Path("job.log").read_text() if Path("job.log").exists() else ""

    def state() -> str:
        return output("squeue", "-h", "--states=all", "-j", job, "-o", "%T")

    def last_step() -> int:
        path = Path("metrics.jsonl")
        steps = re.findall(r'"step": ?(\d+)',
                           path.read_text() if path.exists() else "")
        return int(steps[-1]) if steps else 0

    def preempt() -> None:
        output("sbatch", "-p", "urgent", "-n", "2", "-o", "/dev/null", "--wrap",
               "true")

    def approach_limit() -> None:
        output("scontrol", "update", "job=" + job, "TimeLimit=3")

    saved = 0
    for interrupt, signal, change in ((preempt, 15, "Partition=graceful"),
                                      (preempt, 15, "Partition=sudden"),
                                      (approach_limit, 10, "TimeLimit=240")):
        goal = saved + 5
        wait_until("the job trains", lambda goal=goal: last_step() > goal)
        before = len(log())
        interrupt()
        wait_until("the job leaves the node",
                   lambda: state() in ("PENDING", *ENDS))
        check(state() == "PENDING", f"the job is {state()}:\n{log()}")
        output("scontrol", "hold", job)
        stopped = re.search(rf"stopped by signal {signal} after step (\d+)",
                            log()[before:])
        assert stopped, log()
        saved = int(stopped[1])
        index = json.loads(Path(f"run/step-{saved:09}/index.json").read_text())
        check(index["step"] == saved, str(index))
        if interrupt is approach_limit:
            Path("steps").write_text(str(saved + 20))
        output("scontrol", "update", "job=" + job, change)
        output("scontrol", "release", job)

    wait_until("the job ends", lambda: state() in ENDS)
    check(state() == "COMPLETED", f"the job is {state()}:\n{log()}")
    output("./train", "--synthetic", "--steps", str(saved + 20), "--threads", "1",
           "--metrics", "unbroken.jsonl", "--save", "unbroken")
    found = losses("metrics.jsonl")
    check(len(found) == saved + 20 and found == losses("unbroken.jsonl"),
          "the losses differ from those of an unbroken run")
    check(Path("resumed/parameters.safetensors").read_bytes()
          == Path("unbroken/parameters.safetensors").read_bytes(),
          "the parameters differ from those of an unbroken run")

    # The script must not requeue what its owner has cancelled.
    Path("steps").write_text("1000000000")
    job = output("sbatch", "--parsable", "-o", "job.log", "train.sbatch")
    wait_until("the job trains", lambda: last_step() > saved + 25)
    before = len(log())
    output("scancel", job)
    wait_until("the job leaves the node", lambda: state() in ("PENDING", *ENDS))
    check(state() == "CANCELLED" and "stopped by signal 15" in log()[before:],
          f"the job is {state()}:\n{log()}")


def main() -> None:
    check(os.getpid() == 1, "expected namespaces of its own; see slurm.test")
    setting = Setting(sys.argv[1:])
    setting.build("train", setting.source(
        "train", "mlp", "--ranks", "2", "--batch", "16", "--search", "off",
        "--optimizer", "adamw"))
    os.chdir(setting.work)
    os.environ["XDG_CACHE_HOME"] = os.path.join(setting.work, "cache")
    # munge wants its socket on a short path that all users may enter.
    with tempfile.TemporaryDirectory(dir="/tmp", ignore_cleanup_errors=True) as state:
        os.environ["TMPDIR"] = state
        start_slurm(Path(state))
        launches(setting)
        interruptions()


if __name__ == "__main__":
    main()
