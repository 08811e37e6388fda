# ===- hosts - partita train loses a host ----------------------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""usage: hosts.py tools/benchmarks CASE...

The launcher and three hosts are network namespaces. Each host sees a directory
of its own in place of the working directory.
"""

import contextlib
import functools
import json
import os
import shlex
import shutil
import signal
import sys
import time
from pathlib import Path

import onnx
import runs
from onnx import helper, numpy_helper
from runs import DATA, FOREVER, RUN, Job, checkpoint, metric, train
from safetensors.numpy import save_file

sys.path.insert(1, sys.argv[1])
import network

# In place of ssh. A silent host neither answers nor refuses. Other files on a
# host's disk give it another processor, C library or system, or hide files.
AGENT = """host=$((${{1##*.}} - 1))
shift
disk=${{0%/*}}/disk$host
[ -e $disk/silent ] && exec sleep 600
# Only the command that starts Open MPI's daemon has this parameter.
case $* in *ess_base_vpid*)
  [ -e $disk/daemon-hangs ] && rm $disk/daemon-hangs && exec sleep 20 ;;
esac
exec ip netns exec {prefix}$host unshare --uts --mount sh -c '
  [ -e $0/cpuinfo ] && mount --bind $0/cpuinfo /proc/cpuinfo
  [ -e $0/getconf ] && mount --bind $0/getconf /usr/bin/getconf
  hostname $1
  if [ -e $0/root ]; then
    for each in dev proc sys; do mount --rbind /$each $0/root/$each; done
    exec env -i PATH=/usr/bin:/usr/sbin chroot $0/root sh -c "cd /tmp; $3"
  fi
  [ -e $0/hidden ] && xargs -n1 mount --bind /dev/null < $0/hidden
  mount --bind $0 "$2" && cd "$2" && exec sh -c "$3"
' $disk host$host {here} "$*"
"""
REMOTE = "-work 'dir' [1] $(touch hacked)"
STEPS = ["--steps", 300]


class Hosts(network.Cluster):
    def __init__(self):
        super().__init__(4)
        shutil.rmtree(RUN, ignore_errors=True)

    def build(self):
        super().build()
        for host in range(1, 4):
            self.disk(host).mkdir()
        self.ssh = runs.write_script(
            self.folder / "login",
            AGENT.format(prefix=self.prefix, here=shlex.quote(os.getcwd())),
        )

    def disk(self, host):
        return self.folder / f"disk{host}"

    def job(self, *flags, hosts=(1, 2, 3)):
        return Job(
            "--hosts",
            ",".join(map(self.address, hosts)),
            "--ssh",
            self.ssh,
            "--remote-dir",
            REMOTE,
            "--host-timeout",
            8,
            "--checkpoint-every",
            10,
            *flags,
            start=functools.partial(self.start, 0),
        )

    def pids(self, host):
        return list(
            map(
                int, network.run("ip", "netns", "pids", self.name(host)).split()
            )
        )

    def unplug(self, host):
        network.run(
            "ip", "-n", self.switch, "link", "set", f"port{host}", "down"
        )

    def silence(self, host):
        (self.disk(host) / "silent").touch()
        self.unplug(host)
        for pid in self.pids(host):
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGSTOP)

    def destroy(self, host):
        self.unplug(host)
        network.remove_namespace(self.name(host))

    def await_idle(self, *hosts):
        while any(map(self.pids, hosts)):
            time.sleep(0.05)


def finish_without(hosts, lose, lost, *flags):
    # On slow links the run cannot end before the host is lost.
    hosts.shape("300kbit")
    with hosts.job(*STEPS, *flags) as job:
        job.until(checkpoint)
        step = checkpoint()
        seconds = metric("seconds")[:step]
        hosts.unplug(lost)
        hosts.shape("1gbit")
        lose(lost)
        left = [host for host in (1, 2, 3) if host != lost]
        said = job.ends(
            0,
            " on "
            + ",".join(f"{hosts.address(host)}:1" for host in left)
            + "\n",
        )
    assert "restart 1" in said and "restart 2" not in said, said
    assert metric("seconds")[:step] == seconds, "the run started over"
    assert checkpoint() == 300
    hosts.await_idle(*left)
    assert not any(os.listdir(hosts.disk(host) / REMOTE) for host in left)
    assert not list(hosts.folder.rglob("hacked"))
    train(*STEPS, run="unbroken")
    runs.expect_same_training(RUN, "unbroken", 1e-5)
    return said


def first_falls_silent():
    with Hosts() as hosts:
        # One host lacks the data, one has it, and one has other labels.
        for host in (2, 3):
            shutil.copytree(
                DATA, hosts.disk(host) / DATA, copy_function=shutil.copy
            )
        labels = hosts.disk(3) / DATA / "labels.npy"
        other = labels.read_bytes()[:-8000] + bytes(8000)
        labels.write_bytes(other)
        said = finish_without(
            hosts,
            hosts.silence,
            1,
            "--tensorboard",
            "events",
            "--search",
            "off",
        )
        assert [f"to {hosts.address(host)}" in said for host in (1, 2, 3)] == [
            True,
            False,
            True,
        ], said
        assert labels.read_bytes() == other
        assert len(os.listdir("events")) == 2


def second_is_removed():
    Path("machine.yaml").write_text(
        "groups: [{nodes: 2, kind: cpu-core}, {nodes: 1, kind: knl}]\nlinks: {between: ethernet-1}\n"
    )
    with Hosts() as hosts:
        (hosts.disk(3) / "cpuinfo").write_text(
            Path("/proc/cpuinfo").read_text().replace(" avx2", "")
        )
        said = finish_without(
            hosts,
            hosts.destroy,
            2,
            "--machine",
            "machine.yaml",
            "--grid",
            "3:batch",
            "--micro-batch",
            "2,3,3",
        )
        assert "compiling for x86-64-v2" in said, said
        assert "planning again for 2 ranks, without --grid" in said, said
        with hosts.job() as job:
            assert "program" not in job.ends(1, "leave the host out of --hosts")


def third_is_cut_off():
    """Commands still reach the host, as over a management network."""
    emit = (
        "partita compile net.onnx --grid 3:batch --emit plan-file -o plan.json"
    )
    network.run(*emit.split())
    with Hosts() as hosts:
        said = finish_without(
            hosts, hosts.unplug, 3, "--plan", "plan.json", "--watchdog", 10
        )
        assert "planning again for 2 ranks, without --plan" in said, said


def first_is_cut_off():
    """The two others stay, although mpirun no longer reaches them."""
    with Hosts() as hosts:
        finish_without(
            hosts, hosts.unplug, 1, "--search", "off", "--watchdog", 10
        )


def disk_fills_up():
    """The host of rank 0 has no room for its metrics, nor for an error."""
    with Hosts() as hosts, contextlib.ExitStack() as undo:
        disk = hosts.disk(1)
        network.run("mount", "-t", "tmpfs", "-o", "size=200m", "none", disk)
        undo.callback(network.run, "umount", "--lazy", disk)
        hosts.shape("300kbit")
        with hosts.job(*STEPS, "--search", "off") as job:
            job.until(checkpoint)
            while "going on without" not in job.said():
                assert job.process.poll() is None, job.said()
                with contextlib.suppress(OSError), open(disk / "fill", "ab", 0) as file:
                    file.write(bytes(200 << 20))
                time.sleep(0.05)
            hosts.shape("1gbit")
            said = job.ends(0, f"without {hosts.address(1)}: its disk is full")
    assert said.count("going on without") == 1, said
    train(*STEPS, run="unbroken")
    runs.expect_same_training(RUN, "unbroken", 1e-5)


def copy_of_diloco_run():
    """A copy goes on from the replicas' states, and leaves them to its original."""
    flags = "--sync", "diloco", "--mix-every", 4, "--search", "off", "--steps"
    with Hosts() as hosts:
        with hosts.job(*flags, 10, hosts=(1, 2)) as job:
            job.ends()
        shutil.copytree(RUN, "copy", symlinks=True)
        for run in "copy", RUN:
            with hosts.job(*flags, 20, "--run-dir", run, hosts=(1, 2)) as job:
                job.ends()
    runs.expect_same_training(RUN, "copy")


def continues_on_purpose():
    """Rank 0 is on another host, and so are the replicas' states."""
    flags = "--sync", "diloco", "--mix-every", 4, "--search", "off", "--steps"
    own = "--resume", Path(RUN, "checkpoints").resolve()
    with Hosts() as hosts:
        with hosts.job(*flags, 10, hosts=(1, 2)) as job:
            job.ends()
        with hosts.job(*flags, 20, "--lr", 0.5, hosts=(1, 2)) as job:
            assert f"--resume {RUN}/checkpoints" in job.ends(1, "--lr was")
        with hosts.job(*flags, 20, "--lr", 0.5, *own, hosts=(1, 2)) as job:
            assert "shared parameters" not in job.ends()
        for host in 1, 2:
            shutil.rmtree(hosts.disk(host) / REMOTE)
        with hosts.job(*flags, 30, hosts=(1, 2)) as job:
            job.ends(1, "no replica finds its state")
        with hosts.job(*flags, 30, *own, hosts=(1, 2)) as job:
            job.ends(0, "from the shared parameters")
    assert metric("lr") == [0.01] * 10 + [0.5] * 20


def mpirun_hangs_once():
    """A healthy host stays, both at the start and after another is lost."""
    with Hosts() as hosts:
        hangs = hosts.disk(3) / "daemon-hangs"
        hangs.touch()

        def lose(host):
            hangs.touch(exist_ok=False)
            hosts.destroy(host)

        finish_without(hosts, lose, 2, "--search", "off")
        assert not hangs.exists()


def stages_are_cut_again() -> None:
    """Three hosts run two stages, and rank 0 is on the one that is lost."""
    emit = "partita compile net.onnx --pipeline 2 --ranks 3 --search off"
    network.run(*emit.split(), "--emit", "plan-file", "-o", "plan.json")
    plan = json.loads(Path("plan.json").read_text())
    Path("plan.json").write_text(json.dumps({**plan, "devices": [2, 0, 1]}))
    flags = ["--plan", "plan.json", "--search", "off"]
    with Hosts() as hosts:
        said = finish_without(hosts, hosts.destroy, 3, *flags)
        assert f"mirroring {hosts.address(3)}:" in said, said
    assert "for 2 ranks in 2 stages, without --plan" in said, said


def stops():
    with Hosts() as hosts:
        with hosts.job("--data", "missing") as job:
            job.ends(1, "exists neither here nor on host")
        with hosts.job(*FOREVER, hosts=(1, 0)) as job:
            job.until(checkpoint)
            job.process.terminate()
            job.ends(143)
        stopped = checkpoint()
        assert stopped == metric("step")[-1]
        assert len(list(RUN.glob("checkpoints/*"))) <= 3
        # What the ranks save after their launcher died is fetched by the next.
        with hosts.job(*FOREVER, hosts=(1, 2)) as job:
            job.until(lambda: checkpoint() > stopped)
            job.process.kill()
        hosts.await_idle(0, 1, 2)
        newest = max(hosts.disk(1).rglob("checkpoint/step-*"))
        step = int(newest.name[5:])
        with hosts.job("--steps", step + 1, hosts=(0, 1)) as job:
            job.ends(0, newest.name)
        assert metric("step") == list(range(1, step + 2))


def leave_weights_in_hub(file_of=lambda name: "model.safetensors"):
    """Gives the model the form that partita-torch export writes."""
    model = onnx.load("net.onnx")
    weights = {
        w.name: numpy_helper.to_array(w) for w in model.graph.initializer
    }
    os.mkdir("hub")
    for file in set(map(file_of, weights)):
        part = {k: v for k, v in weights.items() if file_of(k) == file}
        save_file(part, f"hub/{file}")
    model.graph.input.extend(
        helper.make_tensor_value_info(w.name, w.data_type, w.dims)
        for w in model.graph.initializer
    )
    del model.graph.initializer[:]
    source = {"folder": os.path.abspath("hub"), "config": {}}
    places = {name: [file_of(name), name] for name in weights}
    metadata = {"partita.source": source, "partita.weights": places}
    helper.set_model_props(
        model, {k: json.dumps(v) for k, v in metadata.items()}
    )
    onnx.save(model, "net.onnx")


def pretrained_weights():
    """Weights that stay in their files go to the hosts that lack them."""
    flags = ["--steps", 20, "--freeze", "w1", "--save-frozen", "off"]
    train(*flags, run="copied")
    leave_weights_in_hub()
    with Hosts() as hosts:
        shutil.copytree("hub", hosts.disk(2) / "hub")
        with hosts.job(*flags, hosts=(1, 2)) as job:
            said = job.ends()
        copy = "model.safetensors to "
        assert copy + hosts.address(1) in said, said
        assert copy + hosts.address(2) not in said, said
    runs.expect_same_training(RUN, "copied", 1e-5)
    runs.write_model()


def weights_of_stages() -> None:
    """The host of the second stage gets no weights of the first."""
    train("--steps", 20, run="unstaged")
    shutil.rmtree("hub", ignore_errors=True)
    leave_weights_in_hub(lambda name: f"{name}.safetensors")
    with Hosts() as hosts:
        with hosts.job("--steps", 20, "--pipeline", 2, hosts=(1, 2)) as job:
            said = job.ends()
        copies = [
            f"{name}.safetensors to {hosts.address(host)}" in said
            for host in (1, 2)
            for name in ("w1", "w2")
        ]
        assert copies == [True, True, False, True], said
    runs.expect_same_training(RUN, "unstaged", 1e-5)
    runs.write_model()


if __name__ == "__main__":
    runs.main(globals(), sys.argv[2:])
