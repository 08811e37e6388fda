# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""usage: detection.py NVCC CASE...

Hosts that are easy to misread, with and without a driver that answers.
"""

import os
import re
import shlex
import shutil
import subprocess
import sys
from pathlib import Path
from unittest import mock

import runs
import stand_ins
from stand_ins import RTX_3090, RTX_5090, T4, install, uuid

HEADERS = Path(sys.argv[1]).resolve().parents[1] / "include"
WITHHELD = "[Insufficient Permissions]"
A100 = ["NVIDIA A100-SXM4-40GB", "8.0", WITHHELD, WITHHELD]
DRIVEN_T4 = [0, 0, 75, 14913, 40, 1590, 5001, 256, "Tesla T4"]


def install_driver(*devices, version=13000):
    stand_ins.install_driver(HEADERS, version, *devices)


def detect(*flags, **variables):
    command = ["partita", "machines", "--detect", *flags]
    with mock.patch.dict(os.environ, variables):
        return subprocess.check_output(
            command, text=True, stderr=subprocess.STDOUT
        )


def kinds(text):
    return re.findall(r'- kind: "?([^"\n]+)', text)


def expect(text, **figures):
    """Compares the first group's figures, which are in billions."""
    for key, expected in figures.items():
        found = float(re.search(rf"^    {key}: (\S+)", text, re.M)[1])
        assert abs(found / expected - 1) < 0.01, (key, expected, text)


def mig():
    install(A100, mig=["3g.20gb", "2g.10gb"])
    text = detect()
    assert kinds(text) == [f"{A100[0]} MIG 3g.20gb (sm_80)"], text
    expect(text, memory=20, flops=19500 * 3 / 7, bandwidth=1555 / 2)
    assert kinds(detect(CUDA_VISIBLE_DEVICES="0")) == kinds(text)
    text = detect(CUDA_VISIBLE_DEVICES=f"MIG-{uuid(0, 2)}")
    expect(text, memory=10, flops=19500 * 2 / 7, half_flops=312000 * 2 / 7)
    install_driver(
        [0, 2, 80, 9856, 28, 1410, 1215, 1280, f"{A100[0]} MIG 2g.10gb"]
    )
    expect(detect(), memory=10.33, flops=2 * 64 * 28 * 1.41, host_link=8)


def missing_figures():
    install([*RTX_3090[:3], "[N/A]"])
    expect(detect(), memory=25.77)
    install(A100)
    text = detect()
    assert kinds(text) == ["a100-40"] and "42.3 GB of 42.3 GB" in text, text
    install(["NVIDIA GB10", "12.1", "[N/A]", "[N/A]"])
    text = detect()
    assert kinds(text) == ["NVIDIA GB10 (sm_121)"] and "host_memory" not in text


def narrowed_link():
    install(T4, idle=2)
    expect(detect(), host_link=2)
    install_driver(DRIVEN_T4)
    # The slot has eight lanes, although the card reports up to sixteen.
    expect(detect(), host_link=8, memory=15.83)


def measured_link():
    install(T4, T4)
    install_driver(DRIVEN_T4, [1, *DRIVEN_T4[1:]])
    text = detect(COPY_RATE_0="11", COPY_RATE_1="2.1")
    assert "copies 2.1 GB/s each way" in text, text
    expect(text, host_link=2)
    # Nearby rates give one machine file, and so one cached program.
    for rate in "10.5", "12":
        text = detect(COPY_RATE_0=rate, COPY_RATE_1=rate)
        expect(text, host_link=2**3.5)
    # A GPU that cannot pin memory counts with its slot.
    expect(detect(COPY_RATE_0="12"), host_link=8)


def order_of_the_driver():
    install(T4, RTX_3090, RTX_5090)
    install_driver(
        DRIVEN_T4, [2, 0, 120, 32109, 170, 2407, 14001, 512, RTX_5090[0]]
    )
    assert kinds(detect()) == ["t4", "rtx-5090"]


def unknown_cards():
    install(["NVIDIA GeForce RTX 4090 D", "8.9", 24564, 24000])
    assert "as that of rtx-4090\n" in detect()
    install(["NVIDIA GeForce RTX 2070", "7.5", 8192, 8000])
    assert "as that of rtx-2080-ti\n" in detect()
    name = "NVIDIA GeForce RTX 4090 Laptop GPU"
    install([name, "8.9", 16376, 16000])
    install_driver([0, 0, 89, 16000, 76, 2040, 9001, 256, name])
    text = detect()
    assert "scaled by its multiprocessors" in text, text
    expect(text, flops=39690, half_flops=2 * 39690, bandwidth=576)


def other_host():
    """The helper that asks the driver is sent through the login."""
    name = "NVIDIA RTX A4500"
    install([name, "8.6", 20470, 20000])
    install_driver([0, 0, 86, 20000, 56, 1650, 8001, 320, name])
    ssh = runs.write_script("login", 'shift; cd /; exec sh -c "$*"')
    remote = Path("remote").resolve()
    text = detect("--hosts", "127.0.0.2", "--ssh", ssh, "--remote-dir", remote)
    expect(text, flops=23650, half_flops=4 * 23650, bandwidth=640)
    assert not list(remote.rglob("partita-gpus"))


def available_memory():
    install(T4)
    root = Path("root").resolve()
    for tool in "cat", "grep", "sed":
        runs.write_script(
            f"stand-ins/{tool}",
            "for word; do shift; case $word in /proc/meminfo|/proc/self/*|/sys/fs/*) "
            f'word={shlex.quote(str(root))}$word;; esac; set -- "$@" "$word"; done; '
            f'exec {shutil.which(tool)} "$@"',
        )

    def write(name, text):
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(f"{text}\n")

    def leave(available):
        write(
            "proc/meminfo",
            f"MemTotal: 62500000 kB\nMemAvailable: {available // 1024} kB",
        )

    for available, planned in (63, 64), (41, 42):
        leave(available * 10**9)
        expect(detect(), host_memory=planned)
    # Unlike cards share that memory, and do not divide it.
    install(T4, RTX_3090)
    assert detect().count("host_memory: 42 GB") == 2
    for line, top, limit, use, prefix in [
        ("0::/job", "", "memory.max", "memory.current", ""),
        (
            "4:memory:/job",
            "memory/",
            "memory.limit_in_bytes",
            "memory.usage_in_bytes",
            "total_",
        ),
    ]:
        write("proc/self/cgroup", line)
        group = f"sys/fs/cgroup/{top}job"
        write(f"{group}/{limit}", 32 * 10**9)
        write(f"{group}/{use}", 25 * 10**9)
        caches = [f"{prefix}{x}active_file {8 * 10**9}" for x in ("", "in")]
        write(f"{group}/memory.stat", "\n".join(caches))
        expect(detect(), host_memory=24)
    shutil.rmtree("stand-ins")


runs.main(globals(), sys.argv[2:])
