# ===- peak_memory - the peak memory of a command --------------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""usage: peak_memory.py FOLDER COMMAND...

Runs a command, and writes its peak resident bytes to FOLDER/HOSTNAME.peak.
"""

import resource
import socket
import subprocess
import sys
from pathlib import Path

if __name__ == "__main__":
    status = subprocess.call(sys.argv[2:])
    peak = 1024 * resource.getrusage(resource.RUSAGE_CHILDREN).ru_maxrss
    Path(sys.argv[1], f"{socket.gethostname()}.peak").write_text(str(peak))
    sys.exit(status)
