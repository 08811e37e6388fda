# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""usage: rented.py tools/benchmarks CASE...

The hosts of hosts.py have a real sshd, and names that only ssh knows.
"""

import json
import os
import shlex
import shutil
import subprocess
import sys
import time
from pathlib import Path

import numpy as np
import runs
from hosts import Hosts, network
from networks import SHORT, finish, ip
from runs import DATA, FOREVER, RUN, checkpoint, train

ENDLESS = [*FOREVER, "--search", "off", "--checkpoint-every", 200]


class Rented(Hosts):
    def build(self):
        super().build()
        key = self.folder / "key"
        network.run("ssh-keygen", "-qN", "", "-t", "ed25519", "-f", key)
        os.makedirs("/run/sshd", exist_ok=True)
        config = f"IdentityFile {key}\nUserKnownHostsFile {key}.known\nStrictHostKeyChecking accept-new\n"
        for host, name in (1, "a"), (2, "b"):
            config += f"Host {name}\nHostName {self.address(host)}\n"
            self.boot(host)
        (self.folder / "config").write_text(config)

    def on(self, host, command):
        return network.run(
            "ip", "netns", "exec", self.name(host), *command.split()
        )

    def boot(self, host, more=""):
        settings = f"AuthorizedKeysFile={self.folder}/key.pub PidFile=none StrictModes=no UsePAM=yes {more}"
        options = " ".join(f"-o{each}" for each in settings.split())
        sshd = f"/usr/sbin/sshd -f/dev/null -h{self.folder}/key -E{self.folder}/log{host} {options}"
        network.run(self.ssh, self.address(host), sshd)
        while not self.on(host, "ss -Hltn"):
            time.sleep(0.02)

    def hide_home(self):
        """As behind NAT, nothing but the answers of sshd gets to the launcher."""
        for host in 1, 2:
            for ports in "1-21", "23-65534":
                ip(
                    self,
                    host,
                    f"rule add to {self.address(0)} ipproto tcp sport {ports} blackhole",
                )

    def plug(self, host):
        network.run("ip", "-n", self.switch, "link", "set", f"port{host}", "up")

    def replace(self, host):
        """The host comes back with an empty disk, as a container does."""
        network.end_processes(self.name(host))
        shutil.rmtree(self.disk(host))
        self.disk(host).mkdir()
        self.boot(host)

    def logins(self, host):
        return (
            (self.folder / f"log{host}").read_text().count("Accepted publickey")
        )

    def saved_step(self, host):
        folder = next(self.disk(host).glob("remote/*/outputs/checkpoint"))
        return max(int(x.name[5:]) for x in folder.glob("step-*[0-9]"))

    def run_on(self, names, *flags):
        ssh = f"ssh -F {self.folder}/config"
        return self.job(
            *flags,
            "--hosts",
            names,
            "--ssh",
            ssh,
            "--remote-dir",
            Path("remote").resolve(),
        )


def advances(job):
    before = checkpoint()
    job.until(lambda: checkpoint() > before)


def logs_in_once():
    train("--steps", 20, run="one")
    for names in "localhost,a", "a,b":
        with Rented() as hosts:
            if "localhost" not in names:
                hosts.hide_home()
            with hosts.run_on(names, *SHORT, "--host-timeout", 60) as job:
                job.ends(0, "2 ranks as processes")
            assert [hosts.logins(1), hosts.logins(2)] == [1, "b" in names]
        runs.expect_same_training(RUN, "one", 1e-5)


def one_host_listens_on_loopback():
    """The second job goes on when its host has been replaced."""
    with Rented() as hosts:
        hosts.hide_home()
        for host, names in (0, "localhost:2"), (1, "a:2"):
            with hosts.run_on(names, *ENDLESS) as job:
                advances(job)
                places = {
                    x.split()[4]
                    for x in hosts.on(host, "ss -Hltun").splitlines()
                }
                addresses = {
                    x.rpartition(":")[0]
                    for x in places
                    if not x.endswith(":22")
                }
                assert addresses - {"[::1]"} == {"127.0.0.1"}, places
                if host:
                    hosts.replace(host)
                    job.until(lambda: "restart 1" in job.said())
                    advances(job)
                job.process.terminate()
                job.ends(143)
    assert runs.metric("step") == list(range(1, checkpoint() + 1))


def goes_on_while_home_is_offline():
    with Rented() as hosts:
        hosts.hide_home()
        with hosts.run_on("a,b", *ENDLESS) as job:
            advances(job)
            hosts.shape("10mbit")
            hosts.unplug(0)
            job.until(lambda: "no host answers" in job.said())
            before = hosts.saved_step(1)
            job.until(lambda: hosts.saved_step(1) > before)
            hosts.plug(0)
            job.until(lambda: checkpoint() > before)
            hosts.shape("1gbit")
            said = finish(job, [])
    assert "restart" not in said and said.count("samples per step") == 1, said


def command(*words, code=0):
    done = subprocess.run(
        ["partita", *map(str, words)], capture_output=True, text=True
    )
    assert done.returncode == code, done
    return done.stdout + done.stderr


def abandon(hosts, *flags):
    """The launcher goes offline and is switched off. Returns the job's steps."""
    with hosts.run_on("a,b", *FOREVER, "--search", "off", *flags) as job:

        def steps():
            files = hosts.disk(1).glob("remote/*/outputs/metrics/*.jsonl")
            return sum(each.read_text().count('"loss"') for each in files)

        before = steps()
        job.until(lambda: steps() > before + 20)
        hosts.shape("2mbit")
        assert "running   under process" in command("status", f"./{RUN}")
        hosts.unplug(0)
        network.end_processes(hosts.name(0))
    hosts.plug(0)
    hosts.shape("1gbit")
    return steps()


def job_outlives_its_launcher():
    def at_home(*words):
        prefix = "ip", "netns", "exec", hosts.name(0), "partita"
        return network.run(*prefix, *words)

    with Rented() as hosts:
        reached = abandon(hosts)
        assert "running   on a, b at step" in at_home("status", f"./{RUN}")
        shutil.copytree(RUN, "copy", symlinks=True)
        assert "found" not in at_home("stop", "copy")
        assert "running   on a, b" in at_home("status", f"./{RUN}")
        os.rename(RUN, "moved")
        assert "stopped   after step" in at_home("stop", "moved")
        os.rename("moved", RUN)
        assert checkpoint() >= reached and not runs.ranks()

        reached = abandon(hosts)
        with hosts.run_on("b", *ENDLESS) as job:
            job.until(lambda: checkpoint() >= reached)
            advances(job)
            assert "stopped   after step" in command("stop", f"./{RUN}")
            job.ends(143, "the run's earlier job on a, b")
    assert runs.metric("step") == list(range(1, checkpoint() + 1))


def sites_outlive_their_launcher():
    flags = "--sync", "diloco", "--mix-every", 4
    with Rented() as hosts:
        reached = abandon(hosts, *flags)
        with hosts.run_on("a,b", *ENDLESS, *flags) as job:
            job.until(lambda: "resum" in job.said())
            job.process.terminate()
            job.ends(143, "the run's earlier job on a, b")
    assert checkpoint() >= reached


def ordinary_logins():
    """The hosts' shells greet and are no sh, and the config starts a program."""
    with Rented() as hosts:
        for host, shell in (1, "tcsh"), (2, "fish"):
            login = runs.write_script(
                hosts.folder / f"shell{host}",
                f'printf Welcome; exec {shell} -c "$SSH_ORIGINAL_COMMAND"',
            )
            network.end_processes(hosts.name(host))
            hosts.boot(host, f"ForceCommand={login}")
        config = hosts.folder / "config"
        config.write_text("RemoteCommand tmux\nRequestTTY force\n" + config.read_text())
        with hosts.run_on("a,b", *SHORT) as job:
            job.ends(0, "2 ranks as processes")
        Path(hosts.disk(1), "file").touch()
        flags = "--remote-dir", Path("file/below").resolve(), "--hosts", "a"
        with hosts.job(*SHORT, "--ssh", f"ssh -F {config}", *flags) as job:
            assert "password" not in job.ends(1, "Not a directory")


def agent_stays_at_home():
    with Rented() as hosts:
        config = hosts.folder / "config"
        config.write_text("ForwardAgent yes\n" + config.read_text())
        agent = hosts.folder / "agent"
        with subprocess.Popen(["ssh-agent", "-Da", agent]) as process:
            os.environ["SSH_AUTH_SOCK"] = str(agent)
            here = shlex.quote(os.getcwd())
            prepare = "--prepare", f'echo "<$SSH_AUTH_SOCK>" >{here}/socket'
            try:
                with hosts.run_on("a", *SHORT, *prepare) as job:
                    job.ends()
            finally:
                del os.environ["SSH_AUTH_SOCK"]
                process.kill()
        assert Path(hosts.disk(1), "socket").read_text() == "<>\n"


def copy_resumes():
    os.mkdir("large")
    x = np.random.default_rng(0).normal(size=(400_000, 16)).astype("f")
    np.save("large/x.npy", x)
    np.save("large/labels.npy", x[:, :4].argmax(1).astype("u1"))
    with Rented() as hosts:

        def received():
            link = json.loads(ip(hosts, 1, "-s -json link show eth0"))[0]
            return link["stats64"]["rx"]["bytes"]

        hosts.shape("50mbit")
        with hosts.run_on("a", *SHORT, "--data", "large") as job:
            job.until(lambda: "copying" in job.said())
            before = received()
            job.until(lambda: received() > before + 0.6 * x.nbytes)
            network.end_processes(hosts.name(1))
            hosts.boot(1)
            assert "restart" not in job.ends()
        assert hosts.logins(1) > 1 and received() - before < 1.4 * x.nbytes
    train("--steps", 20, "--data", "large", run="whole")
    runs.expect_same_training(RUN, "whole", 1e-5)


def unfit_host_stays_out():
    with Rented() as hosts:
        for host in 1, 2:
            shutil.copytree(DATA, hosts.disk(host) / "theirs")
        with hosts.run_on("a,b", *ENDLESS, "--data", "theirs") as job:
            advances(job)
            hosts.replace(2)
            job.until(lambda: "b stays out of the run: --data" in job.said())
            advances(job)
            job.process.terminate()
            assert "rejoins" not in job.ends(143)


if __name__ == "__main__":
    runs.main(globals(), sys.argv[2:])
