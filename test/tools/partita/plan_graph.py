# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""usage: plan_graph.py PAGE

Prints the frames, boxes and edges of a page's graph as a reader sees them: an
edge joins the boxes that its ends touch. Checks that no boxes overlap.
"""

import itertools
import re
import sys
from dataclasses import dataclass
from xml.etree import ElementTree


@dataclass
class Box:
    style: str
    x: float
    y: float
    width: float
    height: float
    lines: list[str]

    def has(self, x: float, y: float, margin: float = 0) -> bool:
        return (
            -margin < x - self.x < self.width + margin
            and -margin < y - self.y < self.height + margin
        )

    def overlaps(self, other: "Box") -> bool:
        return (
            -other.width < other.x - self.x < self.width
            and -other.height < other.y - self.y < self.height
        )


def main() -> None:
    figures = ElementTree.parse(sys.argv[1]).iter("figure")
    (figure,) = (each for each in figures if each.get("class") == "graph")
    legend = {i[0].get("class"): i[0].tail.strip() for i in figure.iter("li")}
    shapes: list[Box] = []
    for element in figure.iter():
        if element.tag == "rect":
            sizes = (element.attrib[k] for k in ("x", "y", "width", "height"))
            shapes.append(Box(element.attrib["class"], *map(float, sizes), []))
        elif element.tag == "text":
            shapes[-1].lines.append(element.text or "")
    frames = [each for each in shapes if each.style == "group"]
    boxes = [each for each in shapes if each.style != "group"]
    for one, other in itertools.combinations(boxes, 2):
        assert not one.overlaps(other), (one, other)
    for box in boxes:
        around = [each.lines[0] for each in frames if each.has(box.x, box.y)]
        colour = legend.get(box.style, box.style)
        print(f"box [{colour}]", *around, " | ".join(box.lines), sep=" ")

    def name_at(x: float, y: float) -> str:
        (box,) = (each for each in boxes if each.has(x, y, margin=2))
        return " | ".join(box.lines) if box.style == "label" else box.lines[0]

    for path in figure.iter("path"):
        numbers = [float(x) for x in re.findall(r"-?[\d.]+", path.attrib["d"])]
        kind = "back" if path.get("class") else "edge"
        print(kind, name_at(*numbers[:2]), "->", name_at(*numbers[-2:]))


if __name__ == "__main__":
    main()
