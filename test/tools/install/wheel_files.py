# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""usage: wheel_files.py DIST SOURCE

Checks the tag, the licences and the paths of the wheel in DIST.
"""

import os
import re
import subprocess
import sys
import zipfile
from pathlib import Path

(wheel,) = Path(sys.argv[1]).glob("*.whl")
assert wheel.name.endswith("-py3-none-manylinux_2_28_x86_64.whl"), wheel

tools = Path("auditwheel").resolve()
install = ["pip", "install", "--quiet", "--target", tools, "auditwheel==6.8.2"]
subprocess.run([sys.executable, "-m", *install], check=True)
verdict = subprocess.check_output(
    [sys.executable, "-m", "auditwheel", "show", wheel],
    env={**os.environ, "PYTHONPATH": str(tools)},
    text=True,
)
# auditwheel names the oldest glibc that would do.
oldest = re.search(r'platform\s+tag:\s+"manylinux_2_(\d+)_x86_64"', verdict)
assert oldest and int(oldest[1]) <= 28, verdict

with zipfile.ZipFile(wheel) as archive:
    names = archive.namelist()
    for name in names:
        content = archive.read(name)
        for path in (
            sys.argv[2] + "/",
            "/partita/toolchain-",
            "/partita/cuda-",
        ):
            assert path.encode() not in content, (name, path)
for package in (
    *("graphviz", "libgomp", "libzip", "mlir"),
    *("onednn", "openmpi", "rsync"),
):
    assert any(f"/licenses/{package}/" in name for name in names), package
print(f"{wheel.name}: {wheel.stat().st_size / 1e6:.0f} MB")
