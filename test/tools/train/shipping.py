# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""usage: shipping.py tools/benchmarks CASE...

The hosts are those of hosts.py, but lack what training needs.
"""

import hashlib
import json
import os
import re
import shutil
import sys
from pathlib import Path

import runs
from hosts import REMOTE, Hosts
from networks import SHORT, partita
from runs import RUN, train

PROGRAMS = ("mpirun", "orted", "prted", "prterun", "rsync", "c++", "partita")
LIBRARIES = "mpi open-pal pmix dnnl jpeg png16 zip gomp stdc++".split()


def strip(hosts, host):
    """Hides programs and libraries from a host, wherever they are."""
    programs = [Path(x) for x in map(shutil.which, PROGRAMS) if x]
    # The wheel has its own, which are not on the PATH.
    prefix = Path(shutil.which("partita")).parents[1]
    programs += prefix.glob("libexec/openmpi/bin/*")
    folders = [*Path("/usr/lib").glob("*-linux-gnu"), prefix / "lib/partita"]
    folders += [each.parents[1] / "lib" for each in programs]
    libraries = [
        file
        for folder in folders
        for name in LIBRARIES
        for file in folder.glob(f"lib{name}.so.*")
    ]
    hidden = {str(each.resolve()) for each in programs + libraries}
    (hosts.disk(host) / "hidden").write_text("\n".join(hidden) + "\n")


def cached(hosts, host):
    return sorted((hosts.disk(host) / REMOTE / "libraries").glob("*"))


def trains_as_one_rank(hosts, *flags):
    shutil.rmtree(RUN, ignore_errors=True)
    with hosts.job(*SHORT, *flags, hosts=(1, 2)) as job:
        said = job.ends()
    assert "supposed to get help" not in said, said
    if not Path("one").exists():
        train("--steps", 20, run="one")
    runs.expect_same_training(RUN, "one", 1e-5)
    return said


def bare_host_trains():
    """The bare host has rank 0, so its outputs come back through rsync."""
    with Hosts() as hosts:
        strip(hosts, 1)
        said = trains_as_one_rank(hosts)
        assert f"of libraries to {hosts.address(1)}" in said, said
        assert f"of libraries to {hosts.address(2)}" not in said, said
        assert cached(hosts, 1) and not cached(hosts, 2)
        for file in cached(hosts, 1):
            assert hashlib.sha256(file.read_bytes()).hexdigest() == file.name
        said = trains_as_one_rank(hosts)
        assert "of libraries to" not in said, said


def bare_sites_train():
    """Each bare host runs an mpirun of its own, and the relay."""
    flags = "--sync diloco --mix-every 4".split()
    with Hosts() as hosts:
        strip(hosts, 1)
        strip(hosts, 2)
        runs.write_script(hosts.disk(2) / "getconf", "echo glibc 2.17")
        with hosts.job(*SHORT, *flags, hosts=(1, 2)) as job:
            assert "of libraries to" in job.ends(0, "joined through")
    train(*SHORT, *flags, "--ranks", 2, run="threads")
    runs.expect_same_training(RUN, "threads", 1e-5)


def interrupted_copy_resumes():
    with Hosts() as hosts:
        strip(hosts, 2)
        # The first file beyond 8 MB ends the login, as a broken link would.
        whole = Path(hosts.ssh).read_text()
        Path(hosts.ssh).write_text(
            whole.replace("\n", "\nulimit -f 16000\n", 1)
        )
        with hosts.job(*SHORT, hosts=(1, 2)) as job:
            job.ends(1, "start again to continue the copy")
        assert parts(hosts, 2)
        Path(hosts.ssh).write_text(whole)
        assert "from an interrupted copy" in trains_as_one_rank(hosts)
        # One file is damaged, and another has a wrong beginning.
        first, second = cached(hosts, 2)[:2]
        first.write_bytes(b"damaged")
        second.unlink()
        second.with_suffix(".part").write_bytes(b"wrong")
        assert "of libraries to" in trains_as_one_rank(hosts)
        assert first.stat().st_size > 100 and second.exists()
        assert not parts(hosts, 2)


def parts(hosts, host):
    return [each for each in cached(hosts, host) if each.suffix == ".part"]


def older_glibc_is_replaced():
    with Hosts() as hosts:
        strip(hosts, 2)
        runs.write_script(hosts.disk(2) / "getconf", "echo glibc 2.17")
        with hosts.job(*runs.FOREVER, "--search", "off", hosts=(1, 2)) as job:
            job.until(runs.checkpoint)
            loaders = [
                Path(f"/proc/{pid}/cmdline").read_text()
                for pid in hosts.pids(2)
                if Path(f"/proc/{pid}/comm").read_text().startswith("ld-")
            ]
            job.process.terminate()
            job.ends(143)
        assert any("shipped/glibc/ld-" in x for x in loaders), loaders


def bare_hosts_are_profiled():
    with Hosts() as hosts:
        strip(hosts, 1)
        strip(hosts, 2)
        quick = ["--minutes", "0.1"]
        partita(hosts, "profile", "net.onnx", *quick, members=(1, 2))
        text = Path("machine.yaml").read_text()
        assert "profile:" in text and "between:" in text, text
        trains_as_one_rank(hosts, "--machine", "machine.yaml", "--ranks", 2)
        partita(hosts, "profile", "-o", "links.json", *quick, members=(1, 2))
        assert '"hosts"' in json.dumps(
            json.loads(Path("links.json").read_text())
        )
        assert os.listdir(hosts.disk(1) / REMOTE) == ["libraries"]


def distributions_train_together():
    """The second host is the minimal system in the directory $OTHER_ROOT."""
    root = Path(os.environ["OTHER_ROOT"])
    assert not any((root / "usr/bin" / name).exists() for name in PROGRAMS)
    with Hosts() as hosts:
        (hosts.disk(2) / "root").symlink_to(root)
        said = trains_as_one_rank(hosts)
    assert re.search(rf"shipping .* to {hosts.address(2)}", said), said


runs.main(globals(), sys.argv[2:])
