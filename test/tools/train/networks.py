# ===- networks.py - hosts as people have them -----------------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""usage: networks.py tools/benchmarks CASE...

No case has a machine file. The hosts are those of hosts.py.
"""

import json
import os
import re
import subprocess
import sys
from pathlib import Path
from unittest import mock

import runs
from hosts import REMOTE, Hosts, network
from runs import FOREVER, checkpoint, metric, train

SHORT = ["--steps", 20, "--search", "off"]


def ip(hosts, host, command):
    return network.run("ip", "-n", hosts.name(host), *command.split())


def partita(hosts, *words, members=(1, 2, 3)):
    names = ",".join(map(hosts.address, members))
    command = ["partita", *words, "--hosts", names, "--ssh", hosts.ssh]
    process = hosts.start(
        0, [*command, "--remote-dir", REMOTE], stdout=subprocess.PIPE, text=True
    )
    text = process.communicate()[0]
    assert process.returncode == 0, text
    return text


def rename_interface(hosts, host, name):
    for command in ("eth0 down", f"eth0 name {name}", f"{name} up"):
        ip(hosts, host, f"link set {command}")


def limit(hosts, host, link, rate):
    network.run(
        *f"tc -n {hosts.name(host)} qdisc replace dev {link} root tbf".split(),
        *f"rate {rate} burst 32kb latency 50ms".split(),
    )


def takes_the_named_network():
    """Neither a slower network, Docker's bridge nor unlike names get in the way."""
    with Hosts() as hosts:
        # An unlimited rate varies with the load, which would change the plan.
        hosts.shape("100mbit")
        rename_interface(hosts, 2, "enp3s0")
        ip(
            hosts,
            1,
            f"link add a-wifi type veth peer name a-wifi netns {hosts.name(2)}",
        )
        for host in (0, 1, 2):
            ip(hosts, host, "link add docker0 up type bridge")
            ip(hosts, host, "address add 172.17.0.1/16 dev docker0")
        for host in (1, 2):
            ip(hosts, host, f"address add 10.66.0.{host}/24 dev a-wifi")
            ip(hosts, host, "link set a-wifi up")
            limit(hosts, host, "a-wifi", "1mbit")

        def sent_by_wifi():
            link = json.loads(ip(hosts, 1, "-s -json link show a-wifi"))[0]
            return link["stats64"]["tx"]["bytes"]

        with hosts.job(*SHORT, hosts=(1, 2)) as job:
            said = job.ends(0, "Mbit/s between hosts")
        assert re.search(r"step +\S+ \S+ measured, \S+ \S+ predicted", said), (
            said
        )
        # The gradients of one step alone have 5 kB.
        assert sent_by_wifi() < 5000
        os.environ["OMPI_MCA_btl_tcp_if_include"] = "a-wifi"
        with hosts.job("--search", "off", "--steps", 40, hosts=(1, 2)) as job:
            job.ends(0, "cached")
        del os.environ["OMPI_MCA_btl_tcp_if_include"]
        assert sent_by_wifi() > 20 * 5000


def names_what_is_wrong():
    with Hosts() as hosts:

        def refuses(saying):
            with hosts.job(*SHORT, hosts=(1, 2)) as job:
                assert "copying" not in job.ends(1, saying)

        rule = "ipproto tcp dport 1024-2000 blackhole"
        ip(hosts, 1, f"rule add {rule}")
        refuses(
            f"host {hosts.address(1)} cannot connect to TCP port 1024 of host {hosts.address(2)}"
        )
        # Open MPI may have been given another way.
        with mock.patch.dict(os.environ, OMPI_MCA_btl_tcp_if_include="eth0"):
            assert "kind: ethernet-1" in partita(hosts, "machines", "--detect")
        ip(hosts, 1, f"rule delete {rule}")
        network.run(
            "mount", "-t", "tmpfs", "-o", "size=1m", "small", str(hosts.disk(2))
        )
        try:
            refuses(f"the disk of host {hosts.address(2)} has")
        finally:
            network.run("umount", "--lazy", str(hosts.disk(2)))
        hosts.await_idle(1, 2)


def pipeline_crosses_sites_once():
    """The second host of three is far away, so its stage is at an end."""
    with Hosts() as hosts:
        hosts.shape("400mbit")
        limit(hosts, 2, "eth0", "10mbit")
        text = partita(hosts, "machines", "--detect")
        pairs = re.findall(
            r'from: "(.*)"\n +to: "(.*)"\n.*\n +bandwidth: (\S+)', text
        )
        far = [rate for *ends, rate in pairs if hosts.address(2) in ends]
        assert len(far) == 2 and all(float(x) < 0.002 for x in far), text
        model = Path(__file__).parents[2] / "Inputs/models/mlp.onnx"
        Path("detected.yaml").write_text(text)
        plan = network.run(
            "partita",
            "compile",
            str(model),
            *"--machine detected.yaml --batch 64 --pipeline 3 --quiet --emit plan-file".split(),
        )
        assert json.loads(plan)["devices"][1] != 1, plan


def doctor_checks_hosts():
    with Hosts() as hosts:
        text = partita(hosts, "doctor", members=(1, 2))
    assert re.search(r"cluster +ok\nlosses +ok", text), text
    report = Path("partita-doctor.txt").read_text()
    assert "HOST-2" in report and "10.77." not in report, report


def finish(job, reference):
    """Stops the job, and compares it with the same steps on one rank."""
    job.process.terminate()
    said = job.ends(143)
    train("--steps", checkpoint(), *reference, run="alone")
    found, expected = metric("loss"), metric("loss", "alone")
    assert len(found) == len(expected), (len(found), len(expected))
    assert all(
        abs(a - b) <= 1e-5 * max(b, 1)
        for a, b in zip(found, expected, strict=True)
    )
    subprocess.run(["rm", "-rf", "alone"], check=True)
    return said


def lost_host_rejoins():
    with Hosts() as hosts:
        hosts.shape("2mbit")
        flags = [*FOREVER, "--search", "off", "--watchdog", 10]
        with hosts.job(*flags) as job:

            def trains_on(count, times):
                job.until(
                    lambda: (
                        sum(
                            line.count(":1") == count
                            for line in job.said().splitlines()
                            if line.startswith("training  ")
                        )
                        == times
                    )
                )
                before = checkpoint()
                job.until(lambda: checkpoint() > before)

            trains_on(3, 1)
            hosts.unplug(3)
            trains_on(2, 1)
            network.run("ip", "-n", hosts.switch, "link", "set", "port3", "up")
            trains_on(3, 2)
            said = finish(job, [])
    assert f"host {hosts.address(3)} answers again" in said, said
    assert "restart 2" not in said, said


if __name__ == "__main__":
    runs.main(globals(), sys.argv[2:])
