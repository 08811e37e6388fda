# ===- seeds.py - the fuzzers' first inputs -------------------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""usage: seeds.py DIR. Writes DIR/READER/* from the files of the other tests.

They are cut down, since a mutation of a weight teaches a fuzzer nothing.
"""

import io
import json
import re
import struct
import sys
from pathlib import Path

import numpy as np
import onnx.helper
import onnx.numpy_helper

TESTS = Path(__file__).resolve().parents[1]
RELEASED = TESTS / "released/Inputs/4ae520e"


def embedded(suffix):
    """The files that lit tests unpack, and the examples of the manual."""
    part = rf"^(?:#|//)--- \S+\.{suffix}\n(.*?)(?=^(?:#|//)--- |\Z)"
    for path in sorted([*TESTS.rglob("*.test"), *TESTS.rglob("*.mlir")]):
        yield from re.findall(part.encode(), path.read_bytes(), re.M | re.S)
    for path in sorted(TESTS.parent.glob("docs/**/*.md")):
        block = rf"```{suffix}\n(.*?)```"
        yield from re.findall(block.encode(), path.read_bytes(), re.S)


def encodings(path):
    for encoding in "utf-8", "utf-8-sig", "utf-16", "utf-32":
        yield path.read_text().replace("\n", "\r\n").encode(encoding)


def saved(save, *arguments, **arrays):
    file = io.BytesIO()
    save(file, *arguments, **arrays)
    return file.getvalue()


def image():
    return np.load(RELEASED / "data/input.npy")[:2, :, :3, :2]


def machine():
    yield from encodings(RELEASED / "machine.yaml")
    yield from embedded("yaml")


def short_form():
    yield b"64xh100"
    yield b"2x1xrtx-4090+2x3090:20GB@0.25,2.5GbE:20ms"
    yield b"8xh100,2x8xa100:40GB,infiniband-200:node,pcie-5"


def plan():
    yield from encodings(RELEASED / "plan.json")
    yield from (text for text in embedded("json") if b'"version"' in text)


def calibration():
    yield from encodings(TESTS / "Inputs/calibration.json")
    whole = json.loads((RELEASED / "calibration.json").read_text())
    for first in range(0, len(whole["launches"]), 4):
        part = {key: whole[key][first:][:4] for key in ("launches", "calls")}
        yield json.dumps(whole | part).encode()


def checkpoint():
    yield (TESTS / "fuzz/Inputs/index.json").read_bytes()


def npy():
    yield (RELEASED / "data/labels.npy").read_bytes()
    for kind in "<f4", ">f8", "<f2", ">i2", "u1", "<u8", "?":
        for version, order in ((1, 0), "C"), ((2, 0), "F"), ((3, 0), "C"):
            array = abs(image()).astype(kind, order)
            yield saved(np.lib.format.write_array, array, version)


def npz():
    labels = np.load(RELEASED / "data/labels.npy")
    for save in np.savez, np.savez_compressed:
        yield saved(save, input=image(), labels=labels)


def safetensors():
    for path in sorted(RELEASED.rglob("*.safetensors")):
        raw = path.read_bytes()
        start = 8 + struct.unpack_from("<Q", raw)[0]
        entries = json.loads(raw[8:start])
        for kind, width in ("F32", 4), ("BF16", 2), ("I64", 8), ("BOOL", 1):
            header, size = {"__metadata__": entries.get("__metadata__", {})}, 0
            for name in sorted(entries.keys() - header.keys())[:2]:
                shape = [2] * len(entries[name]["shape"])
                offsets = [size, size := size + width * 2 ** len(shape)]
                header[name] = dict(
                    dtype=kind, shape=shape, data_offsets=offsets
                )
            text = json.dumps(header).encode()
            yield struct.pack("<Q", len(text)) + text + raw[start:][:size]


def models():
    for path in sorted(TESTS.glob("Inputs/*/*.onnx")):
        model = onnx.load(str(path))
        model.DiscardUnknownFields()
        graph = model.graph
        small = [each for each in graph.initializer if each.ByteSize() < 300]
        del graph.node[3:], graph.value_info[:], graph.initializer[:]
        graph.initializer.extend(small[:2] + small[-2:])
        yield model.SerializeToString()
        for tensor in graph.initializer:
            values = onnx.numpy_helper.to_array(tensor).flatten().tolist()
            tensor.CopyFrom(
                onnx.helper.make_tensor(
                    "w", tensor.data_type, tensor.dims, values
                )
            )
        side = graph.initializer.add(dims=[2], data_type=onnx.TensorProto.FLOAT)
        side.data_location = onnx.TensorProto.EXTERNAL
        for key, value in (
            ("location", "input"),
            ("offset", "4"),
            ("length", "8"),
        ):
            side.external_data.add(key=key, value=value)
        yield model.SerializeToString()


def main():
    makers = machine, plan, calibration, checkpoint, npy, npz, safetensors
    makers += (short_form,)
    for reader, make in [("onnx", models), *((f.__name__, f) for f in makers)]:
        folder = Path(sys.argv[1], reader)
        folder.mkdir(parents=True, exist_ok=True)
        for number, seed in enumerate(make()):
            (folder / f"seed-{number}").write_bytes(seed)


if __name__ == "__main__":
    main()
