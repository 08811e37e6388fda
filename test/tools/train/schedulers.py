# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""usage: schedulers.py tools/benchmarks CASE...

Real Slurm and torchrun start jobs on two hosts of hosts.py, which have no login.
"""

import contextlib
import json
import os
import re
import shutil
import subprocess
import sys
import time
from pathlib import Path

import numpy as np
import runs
import yaml
from copies import EXAMPLES, Pods, hosts_of_ranks
from huggingface_hub import constants, snapshot_download
from runs import RUN, checkpoint
from safetensors.numpy import load_file

NODES = "bench-host1", "bench-host2"
CONFIG = """ClusterName=test SlurmctldHost=bench-host1 SlurmUser=root
AuthType=auth/none CredType=cred/none StateSaveLocation=/run/state
SlurmdSpoolDir=/run TmpFS=/run MailProg=/bin/true MessageTimeout=60
ProctrackType=proctrack/linuxproc SlurmdParameters=config_overrides KillWait=120
AuthInfo=cred_expire=10 SchedulerParameters=sched_interval=1,batch_sched_delay=0
"""


class Slurm(Pods):
    """Its nodes share the working directory."""

    def build(self):
        super().build()
        folder = self.folder
        names = [f"{self.address(i)} {name}" for i, name in enumerate(NODES)]
        (folder / "names").write_text(
            "\n".join(["127.0.0.1 localhost", *names, ""])
        )
        (folder / "cgroup.conf").write_text("CgroupPlugin=cgroup/v1\n")
        (folder / "slurm.conf").write_text(
            "\n".join(CONFIG.split())
            + "\nNodeName=bench-host[1-2] CPUs=1"
            + "\nPartitionName=all Nodes=ALL Default=YES\n"
        )
        for host, daemon in (0, "slurmctld"), (0, "slurmd"), (1, "slurmd"):
            self.run(shutil.which(daemon), host=host)

    def run(self, *command, host=0):
        script = (
            'mount --bind "$0/names" /etc/hosts && mount -t tmpfs none /run && '
            'SLURM_CONF="$0/slurm.conf" XDG_CACHE_HOME="$PWD/own" exec "$@"'
        )
        words = "unshare", "--mount", "sh", "-c", script, self.folder, *command
        with open(self.folder / "said", "w+") as said:
            process = self.start(
                host, [*map(str, words)], stdout=said, stderr=said
            )
            code = process.wait()
            text = (self.folder / "said").read_text()
        assert code == 0, (command, text)
        return text.strip()

    def state(self, job):
        return self.run("squeue", "-h", "--states=all", "-j", job, "-o", "%T")

    def until(self, job, condition):
        while not condition():
            state = self.state(job)
            assert (
                state in ("PENDING", "RUNNING", "COMPLETING") or condition()
            ), (
                state,
                Path("job.log").read_text(),
            )
            time.sleep(0.3)

    def submit(self, script, *words):
        Path("job.log").unlink(missing_ok=True)
        return self.run("sbatch", "--parsable", "-o", "job.log", script, *words)

    def release(self, job):
        """Lets a job that is being requeued begin again at once."""
        self.until(job, lambda: self.state(job) == "PENDING")
        # A node refuses a job in the second in which it ended that job.
        time.sleep(1)
        self.run(
            "scontrol", "update", f"job={job}", "StartTime=now", "TimeLimit=240"
        )


def steps_in(run):
    with contextlib.suppress(FileNotFoundError):
        return Path(run, "metrics.jsonl").read_text().count('"loss"')
    return 0


def example_is_requeued():
    """Slurm requeues the job once, and the script does so at the time limit."""
    command = runs.command("--search", "off", "--checkpoint-every", 50)
    script, count = re.subn(
        r"partita-torch train --config chats.yaml .*",
        '"$@" --steps "$(cat steps)"',
        (EXAMPLES / "train.sbatch").read_text(),
    )
    assert count == 1
    Path("train.sbatch").write_text(script)
    Path("steps").write_text("1000000000")
    with Slurm() as slurm:
        job = slurm.submit("train.sbatch", *command)
        for words in ("requeue", job), ("update", f"job={job}", "TimeLimit=3"):
            before = checkpoint()
            slurm.until(job, lambda before=before: checkpoint() > before)
            slurm.run("scontrol", *words)
            slurm.until(job, lambda: slurm.state(job) == "PENDING")
            assert steps_in(RUN) == checkpoint(), Path("job.log").read_text()
            if "update" in words:
                Path("steps").write_text(str(checkpoint() + 5))
            slurm.release(job)
        slurm.until(job, lambda: slurm.state(job) == "COMPLETED")
        assert hosts_of_ranks() == [*NODES]
    # Slurm's timer decides the number of steps, and another plan would drift.
    same_plan = "--ranks", 2, "--search", "off"
    runs.train(*same_plan, "--steps", checkpoint(), run="unbroken")
    runs.expect_same_training(RUN, "unbroken")


def array_task_requeues_only_itself():
    """The last task of an array has the id of the array."""
    script = (EXAMPLES / "train.sbatch").read_text()
    script, count = re.subn(
        r"partita-torch train --config chats.yaml .*", "sh task.sh", script
    )
    assert count == 1
    Path("array.sbatch").write_text(script)
    Path("task.sh").write_text(
        "echo $SLURM_ARRAY_TASK_ID >>starts\n"
        "[ $SLURM_ARRAY_TASK_ID$SLURM_RESTART_COUNT != 2 ] || exit 143\n"
    )
    with Slurm() as slurm:
        job = slurm.run("sbatch", "--parsable", "-N1", "-a1-2%1", "array.sbatch")
        while "2" not in (Path("starts").read_text() if Path("starts").exists() else ""):
            time.sleep(0.3)
        slurm.release(f"{job}_2")
        slurm.until(f"{job}_2", lambda: slurm.state(f"{job}_2") == "COMPLETED")
        assert slurm.state(f"{job}_1") == "COMPLETED"
    assert Path("starts").read_text().split() == ["1", "2", "2"]


def first_task_on_last_node():
    """Slurm sorts the list of nodes, but not the tasks of these two jobs."""
    command = runs.command("--search", "off", "--steps", 2, "--restart")
    with Slurm() as slurm:
        first, second = (("-N1", "-w", node, *command) for node in NODES[::-1])
        arbitrary = "-n2", "-m", "arbitrary", "-w", ",".join(NODES[::-1])
        for words in (*first, ":", *second), (*arbitrary, *command):
            slurm.run("srun", *words)
            assert hosts_of_ranks() == [*NODES[::-1]]
        said = slurm.run("salloc", "-N2", *command)
        assert "2 nodes, and the run uses only this one" in said, said


def first_job_is_requeued():
    """The README's job ends with the adapters of an unbroken one."""
    for name in "chats.yaml", "chats.jsonl":
        shutil.copy(EXAMPLES / name, name)
    del os.environ["CXX"]
    # The nodes have no route to the Hub.
    model = yaml.safe_load(Path("chats.yaml").read_text())["model"]
    snapshot_download(model, allow_patterns=["*.json", "model.safetensors"])
    os.environ.update(HF_HOME=constants.HF_HOME, HF_HUB_OFFLINE="1")
    runs.write_script(
        "partita-torch", f'exec "{sys.executable}" -m partita_torch "$@"'
    )
    os.environ["PATH"] += os.pathsep + os.getcwd()
    script, flags = EXAMPLES / "train.sbatch", ["--search", "off"]
    with Slurm() as slurm:
        job = slurm.submit(
            script, *flags, "--run-dir", "whole.run", "--no-rehearse"
        )
        slurm.until(job, lambda: slurm.state(job) == "COMPLETED")
        half = steps_in("whole.run") // 2
        job = slurm.submit(script, *flags)
        slurm.until(job, lambda: steps_in("chats.run") >= half)
        slurm.run("scontrol", "requeue", job)
        slurm.release(job)
        slurm.until(job, lambda: slurm.state(job) == "COMPLETED")
    said = Path("job.log").read_text()
    print(said)
    assert said.count("\nmodel     ") <= 1 and "resum" in said
    assert said.count("2 ranks as processes") == 2
    found, expected = (
        load_file(f"{run}.run/adapter/adapter_model.safetensors")
        for run in ("chats", "whole")
    )
    assert found.keys() == expected.keys()
    for name, array in expected.items():
        np.testing.assert_array_equal(found[name], array)


def on_two_nodes(name, success):
    """Returns what the first node has printed."""
    script = Path(sys.argv[1], "../../test/python", name).resolve()
    with Pods() as pods:
        nodes = [
            pods.enter(
                host,
                [sys.executable, "-m", "torch.distributed.run", "--nnodes=2"]
                + [f"--node-rank={host}", f"--master-addr={pods.address(0)}"]
                + [script, "loop"],
                {"GLOO_SOCKET_IFNAME": "eth0"},
                stdout=subprocess.PIPE,
            )
            for host in (0, 1)
        ]
        said = [node.communicate()[0].decode() for node in nodes]
        for node, text in zip(nodes, said, strict=True):
            assert node.returncode == 0 and success in text, text
        pods.await_idle(0, 1)
    return said[0]


def ddp_script_compiles_its_step():
    on_two_nodes("ddp_steps.py", "is as under DDP")


def ddp_script_follows_its_loop():
    on_two_nodes("ddp_script.py", "follows its loop")
    last = Path("ddp.run/metrics.jsonl").read_text().splitlines()[-1]
    assert [x["host"] for x in json.loads(last)["ranks"]] == [*NODES]


if __name__ == "__main__":
    runs.main(globals(), sys.argv[2:])
