# ===- curves - the curves of a run, as Chromium draws them ----------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""usage: curves.py STEPS. Leaves run.html in the working directory."""

import html
import json
import math
import os
import re
import subprocess
import sys
from pathlib import Path

STEPS = int(sys.argv[1])

# Reads each line off the axes, and points at its middle.
PROBE = """<script>
const charts = {};
for (const figure of document.querySelectorAll('figure.lines')) {
  figure.scrollIntoView();
  const ticks = [...figure.querySelectorAll('line.grid')]
    .filter(line => !line.getBBox().height)
    .map(line => [line.getBBox().y, +line.nextElementSibling.textContent]);
  const [[y0, v0], [y1, v1]] = [ticks[0], ticks.at(-1)];
  const valueAt = y => v0 + (y - y0) * (v1 - v0) / (y1 - y0);
  const range = shape => {
    const box = shape.getBBox();
    return [valueAt(box.y + box.height), valueAt(box.y)];
  };
  const lines = [...figure.querySelectorAll('path.line')].filter(line =>
    getComputedStyle(line).stroke != 'none' && line.getBBox().width > 600);
  const at = lines[0].getPointAtLength(lines[0].getTotalLength() / 2)
    .matrixTransform(lines[0].getScreenCTM());
  document.elementFromPoint(at.x, at.y).dispatchEvent(
    new PointerEvent('pointermove', {bubbles: true}));
  charts[figure.querySelector('strong').textContent] = {
    lines: lines.map(range),
    band: range(figure.querySelector('.range')),
    gaps: figure.querySelectorAll('.gap').length,
    tip: document.getElementById('tip').textContent};
}
document.title = JSON.stringify(charts);
</script>"""

with open("<run>.jsonl", "w") as file:
    for step in range(1, STEPS + 1):
        done = step / STEPS
        loss = {STEPS // 3: 9, STEPS // 2: None}.get(step, 4 - 3 * done)
        rate = 0.01 * math.sin(math.pi * done)
        speed = 900 + 200 * (step % 2)
        print(
            json.dumps(
                {
                    "step": step,
                    "loss": loss,
                    "lr": rate,
                    "samples_per_second": speed,
                }
            ),
            file=file,
        )
        if step % (STEPS // 10) == 0:
            print(
                json.dumps(
                    {"eval_after_step": step, "eval_loss": 5 - 2 * done}
                ),
                file=file,
            )
    file.write("[" * 4000 + "\n" + "[" * 100_000 + '\n{"step": 1, "loss": 0.')
subprocess.run(
    ["partita", "report", "--metrics", "<run>.jsonl", "--html", "run.html"],
    check=True,
)
Path("<run>.jsonl").unlink()
page = Path("run.html").read_text()
assert len(page) < 1_000_000
assert re.search(r"unreadable lines</th>\s*<td>\s*3\b", page)

probe = Path("probe.html").resolve()
probe.write_text(page.replace("</body>", PROBE + "</body>"))
OFFLINE = [
    "--disable-background-networking",
    "--host-resolver-rules=MAP * ~NOTFOUND",
    "--no-proxy-server",
]
for bus in ["SYSTEM", "SESSION"]:
    os.environ[f"DBUS_{bus}_BUS_ADDRESS"] = "disabled:"
dom = subprocess.check_output(
    [
        "chromium",
        "--headless",
        "--no-sandbox",
        *OFFLINE,
        f"--user-data-dir={Path.cwd()}/profile",
        "--window-size=1200,900",
        "--dump-dom",
        probe.as_uri(),
    ],
    text=True,
)
charts = json.loads(html.unescape(re.search("<title>(.*?)</title>", dom)[1]))
for title, ranges, gaps, tip in [
    ("Loss", [(1, 4), (3, 4.8), (1, 9)], 1, "training loss"),
    ("Learning rate", [(0, 0.01), (0, 0.01)], 0, "learning rate"),
    ("Throughput", [(1000, 1000), (900, 1100)], 0, "samples/s 1000"),
]:
    chart = charts[title]
    for found, (low, high) in zip(
        [*chart["lines"], chart["band"]], ranges, strict=True
    ):
        assert math.dist(found, (low, high)) < high / 100, chart
    assert chart["gaps"] == gaps and tip in chart["tip"], chart
