# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""usage: trust.py tools/benchmarks CASE...

The hosts are those of hosts.py, but nobody has said that they are trusted.
"""

import contextlib
import os
import shutil
import subprocess
import sys
import time
from pathlib import Path

import numpy as np
import runs
from copies import EXAMPLES, Pods, advances, hosts_of_ranks
from hosts import REMOTE, Hosts, network
from networks import SHORT, ip
from rented import Rented
from runs import DATA, FOREVER, RUN, train

TRUST = "--trust-network"
WAYS_OUT = TRUST, "PARTITA_TRUST_NETWORK=1", "WireGuard"
DILOCO = "--sync", "diloco", "--mix-every", 4
# The example's pods have both.
BARE = {"PARTITA_JOB_KEY": "", "PARTITA_TRUST_NETWORK": ""}


def on(hosts, host, *command):
    return network.run("ip", "netns", "exec", hosts.name(host), *command)


def accepted(hosts, *members):
    """Counts the TCP connections that these hosts have ever accepted."""
    lines = (on(hosts, x, "nstat", "-asz", "TcpPassiveOpens") for x in members)
    return sum(int(each.split()[-2]) for each in lines)


def listeners(hosts, host, apart_from=("127.0.0.1", "[::1]")):
    lines = on(hosts, host, "ss", "-Hltn").splitlines()
    places = (x.split()[3].rpartition(":") for x in lines)
    found = {address for address, _, port in places if port != "22"}
    return found - set(apart_from)


def listeners_during(job, hosts, *members):
    found = {host: set() for host in members}
    while job.process.poll() is None:
        for host in members:
            found[host] |= listeners(hosts, host)
        time.sleep(0.05)
    return [found[host] for host in members]


def partita(hosts, *words, members=(1, 2)):
    names = ",".join(map(hosts.address, members))
    flags = "--hosts", names, "--ssh", hosts.ssh, f"--remote-dir={REMOTE}"
    process = hosts.start(
        0,
        [*words, *flags],
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    )
    return process.communicate()[0], process.returncode


@contextlib.contextmanager
def recording(hosts):
    """Yields a list, which afterwards has the bytes that crossed the switch."""
    file, found = hosts.folder / "capture", []
    words = "tcpdump -i switch -Z root -B 1048576 -w"
    recorder = subprocess.Popen(
        ["ip", "netns", "exec", hosts.switch, *words.split(), file],
        stderr=subprocess.PIPE,
    )
    recorder.stderr.readline()
    yield found
    # The kernel hands over what it has captured once a second.
    time.sleep(2)
    recorder.terminate()
    said = recorder.communicate()[1]
    assert b"\n0 packets dropped by kernel" in said, said
    found.append(file.read_bytes())


def expect_nothing_in_clear(traffic):
    samples = np.load(f"{DATA}/x.npy")
    # The data have been copied, so the recording is of the right link.
    assert len(traffic) > samples.nbytes
    assert not any(row[:8].tobytes() in traffic for row in samples[::25])
    for text in b"\x7fELF\2\1", b"NUMPY", b"rsync", b"mkdir", b"partita-reply":
        assert text not in traffic, text


def join_by_wireguard(hosts, undo, *members):
    """Gives host N the address 10.8.0.N+1, on a device with a name of its own."""
    keys = {}
    for host in members:
        file = hosts.folder / f"wireguard{host}"
        file.write_text(network.run("wg", "genkey"))
        public = subprocess.check_output("wg pubkey".split(), stdin=file.open())
        keys[host] = file, public.decode().strip()
    for host in members:
        device = f"wg{os.getpid()}-{host}"
        undo.callback(Path(f"/run/wireguard/{device}.sock").unlink, True)
        subprocess.run(
            ["ip", "netns", "exec", hosts.name(host), "wireguard-go", device],
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
            check=True,
        )
        words = ["private-key", str(keys[host][0]), "listen-port", "51820"]
        for other in set(members) - {host}:
            words += ["peer", keys[other][1], "allowed-ips"]
            words += [f"10.8.0.{other + 1}/32,{hosts.address(other)}/32"]
            words += ["endpoint", f"{hosts.address(other)}:51820"]
        on(hosts, host, "wg", "set", device, *words)
        ip(hosts, host, f"address add 10.8.0.{host + 1}/24 dev {device}")
        ip(hosts, host, f"link set {device} up")


def stops_without_consent():
    with Hosts() as hosts:
        replica_on_both = *DILOCO, "--zero-group", 2
        for flags in (), replica_on_both, (*DILOCO, "--relay", "off"):
            with hosts.job(*SHORT, *flags, hosts=(1, 2)) as job:
                said = job.ends(1, "hosts 10.77.0.2 and 10.77.0.3 may not")
            assert all(way in said for way in WAYS_OUT), said
            assert not RUN.exists()
        assert not list(hosts.folder.glob("disk*/*/*/.owner"))
        for words in ["doctor"], ["profile", "--links"]:
            said, code = partita(hosts, "partita", *words)
            assert code == 1 and TRUST in said, said
        assert accepted(hosts, 0, 1, 2) == 0
    with Pods() as pods:
        for rank in 0, 1:
            said = pods.copy(rank, [0, 1], **BARE).ends(1, "PARTITA_JOB_KEY")
            assert all(way in said for way in WAYS_OUT), said
        assert accepted(pods, 0, 1) == 0


def stops_before_the_export():
    """Neither the model nor the step could be exported."""
    os.environ["PYTHONPATH"] = str(EXAMPLES.parent / "tools/python")
    Path("script.py").write_text(
        "import sys, torch, partita_torch\n"
        "_, _, hosts, _, ssh, remote = sys.argv\n"
        "partita_torch.train(\n"
        "    torch.nn.Linear(2, 2), [(torch.zeros(3), 0)], batch=1,\n"
        "    hosts=hosts, ssh=ssh, remote_dir=remote.partition('=')[2])\n"
    )
    with Hosts() as hosts:
        for words in (
            ["-m", "partita_torch", "train", "no", "no"],
            ["script.py"],
        ):
            said, code = partita(hosts, sys.executable, *words)
            assert code == 1 and TRUST in said, said


def ssh_alone_needs_nothing():
    with Hosts() as hosts:
        with hosts.job(*SHORT, "--hosts", f"{hosts.address(1)}:2") as job:
            assert listeners_during(job, hosts, 1) == [set()]
            job.ends(0, "2 ranks as processes")
        for flags in (), ("--grid", 2):
            flags = *SHORT, *DILOCO, *flags, "--restart"
            with hosts.job(*flags, hosts=(1, 2)) as job:
                assert listeners_during(job, hosts, 1, 2) == [set(), set()]
                job.ends(0, "joined through this host")
        said, code = partita(hosts, "partita", "machines", "--detect")
        assert code == 0 and "through ssh" not in said, said


def listens_on_one_address():
    """Each host has a second network, and its interface has more addresses."""
    with Hosts() as hosts:
        for host in 0, 1:
            ip(hosts, host, "link add docker0 up type bridge")
            ip(hosts, host, "address add 172.17.0.1/16 dev docker0")
            ip(hosts, host, f"address add 10.19.0.{host + 1}/16 dev eth0")
            ip(hosts, host, f"address add fd77::{host + 1}/64 dev eth0 nodad")
        flags = "--steps", 500, "--search", "off", "--restart", TRUST
        for subnet in "10.77.0", "10.19.0":
            with hosts.job(*flags, "--hosts", f"localhost,{subnet}.2") as job:
                found = listeners_during(job, hosts, 0, 1)
                job.ends(0, "2 ranks as processes")
            assert found == [{f"{subnet}.1"}, {f"{subnet}.2"}], found


def profile_listens_on_loopback():
    command = "partita profile --links --minutes 0.1".split()
    with Hosts() as hosts:
        # A host's share of the cores would leave it one process.
        hosts.share_cores(1)
        job = runs.Job(start=lambda _, **to: hosts.start(0, command, **to))
        seen = set()
        while job.process.poll() is None:
            seen |= listeners(hosts, 0, apart_from=())
            time.sleep(0.05)
        job.ends()
    assert seen - {"[::1]"} == {"127.0.0.1"}, seen


def ssh_hides_all_but_the_ranks():
    with Rented() as hosts:
        with (
            recording(hosts) as traffic,
            hosts.run_on("a,b", *SHORT, TRUST) as job,
        ):
            job.ends(0, "2 ranks as processes")
        expect_nothing_in_clear(*traffic)


def copies_hide_all_but_the_ranks():
    with Pods() as pods:
        ip(pods, 0, "link add docker0 up type bridge")
        ip(pods, 0, "address add 172.17.0.1/16 dev docker0")
        with recording(pods) as traffic:
            jobs = pods.copies([0, 1], "--steps", 20)
            found = listeners_during(jobs[0], pods, 0, 1)
            for job in jobs:
                job.ends()
        assert found == [{pods.address(0)}, {pods.address(1)}], found
        expect_nothing_in_clear(*traffic)


def finds_its_address():
    """The name of the first node stands for loopback there, as on Debian."""

    def start(rank, place):
        names = pods.folder / f"names{rank}"
        first = pods.address(0) if place else "127.0.1.1"
        names.write_text(f"127.0.0.1 localhost\n{first} bench-host1\n")
        script = 'mount --bind "$0" /etc/hosts && exec "$@"'
        variables = {
            "RANK": rank,
            "WORLD_SIZE": 3,
            "MASTER_ADDR": "bench-host1",
        }
        return lambda command, **streams: pods.enter(
            place, ["sh", "-c", script, names, *command], variables, **streams
        )

    with Pods() as pods:
        flags = "--steps", 2, "--search", "off", TRUST
        for job in [
            runs.Job(*flags, start=start(*each))
            for each in enumerate([0, 0, 1])
        ]:
            job.ends()
        assert hosts_of_ranks() == [f"bench-host{n}" for n in (1, 1, 2)]


def key_is_in_the_home():
    def copy(rank, home, *flags, **variables):
        variables = BARE | {"XDG_CONFIG_HOME": pods.folder / home} | variables
        return pods.copy(rank, [0, 1], "--steps", 2, TRUST, *flags, **variables)

    with Pods() as pods:
        for job in [copy(0, "first"), copy(1, "second")]:
            job.ends(1, "share no secret")
        assert not list(pods.folder.glob("*/partita/*"))
        copy(0, "first", PARTITA_JOB_KEY="short").ends(1, "at least 16")
        copy(0, "/proc/none").ends(1, "one secret in PARTITA_JOB_KEY")
        first = copy(0, "shared", "--host-timeout", 120)
        first.until(lambda: pods.ports(0))
        wrong = {"PARTITA_JOB_KEY": "sixteen or more characters"}
        copy(1, "shared", "--host-timeout", 2, **wrong).ends(1, "has another")
        copy(1, "shared").ends()
        first.ends(0, "2 ranks as processes")
        [key] = pods.folder.glob("*/partita/*")
        assert key.stat().st_mode & 0o777 == 0o600
        key.chmod(0o644)
        copy(0, "shared").ends(1, "is open to other users")


def wireguard_needs_no_flag():
    train("--steps", 20, run="alone")
    with contextlib.ExitStack() as undo, Hosts() as hosts:
        join_by_wireguard(hosts, undo, 1, 2)
        # These addresses are beside the tunnel.
        with hosts.job(*SHORT, hosts=(1, 2)) as job:
            job.ends(1, TRUST)
        inside = *SHORT, "--hosts", "10.8.0.2,10.8.0.3"
        with recording(hosts) as traffic, hosts.job(*inside) as job:
            job.ends(0, "2 ranks as processes")
        runs.expect_same_training(RUN, "alone", 1e-5)
        rows = runs.weights()["w1"]
        assert len(traffic[0]) > 20 * rows.nbytes
        assert not any(row[:4].tobytes() in traffic[0] for row in rows)
        with hosts.job(*inside, *FOREVER, "--checkpoint-every", 200) as job:
            advances(job)
            places = on(hosts, 1, "ss", "-Hltn").split()
            [*ports] = (x.rpartition(":")[2] for x in places if "10.8." in x)
            assert len(ports) >= 2, places
            # A neighbour sends packets for the tunnel's address to the host.
            ip(hosts, 3, f"route add 10.8.0.2 via {hosts.address(1)}")
            for port in ports:
                knock = f"(: </dev/tcp/10.8.0.2/{port}) 2>&1; true"
                assert "refused" in on(hosts, 3, "bash", "-c", knock)
            job.process.terminate()
            job.ends(143)
        os.environ["OMPI_MCA_btl_tcp_if_include"] = "eth0"
        with hosts.job(*inside) as job:
            job.ends(1, "Open MPI has been told which network to use")
        del os.environ["OMPI_MCA_btl_tcp_if_include"]
        # One direction leaves the tunnel.
        ip(hosts, 2, f"route add 10.8.0.2 via {hosts.address(1)} src 10.8.0.3")
        with hosts.job(*inside) as job:
            job.ends(1, TRUST)


def copies_in_a_tunnel():
    with contextlib.ExitStack() as undo, Pods() as pods:
        join_by_wireguard(pods, undo, 0, 1)
        for address, code in (pods.address(0), 1), ("10.8.0.1", 0):
            variables = {"MASTER_ADDR": address, "PARTITA_TRUST_NETWORK": ""}
            first, second = (
                pods.copy(rank, [0, 1], "--steps", 2, **variables)
                for rank in (0, 1)
            )
            first.ends(code, TRUST if code else "2 ranks as processes")
            second.ends(code)


def knows_the_kernels_wireguard():
    """Not every kernel has the module, so a file imitates what it shows."""
    helper = Path(shutil.which("partita")).parents[1] / "libexec/partita"
    Path("uevent").write_text("DEVTYPE=wireguard\nINTERFACE=eth0\nIFINDEX=2\n")
    ask = f"{helper}/partita-route 10.77.0.2 10.78.0.1"
    imitate = "mount --bind uevent /sys/class/net/eth0/uevent"
    with Hosts() as hosts:
        said = on(hosts, 0, "sh", "-ec", f"{ask}; {imitate}; {ask}")
    assert said.splitlines() == [
        "open eth0 10.77.0.1",
        "error Network is unreachable",
        "tunnel eth0 10.77.0.1",
        "error Network is unreachable",
    ]


if __name__ == "__main__":
    os.environ["PARTITA_TRUST_NETWORK"] = ""
    runs.main(globals(), sys.argv[2:])
