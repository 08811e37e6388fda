# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""The calls of a function, on one that was written by hand."""

import ctypes as c
import os
import shutil
from collections.abc import Callable
from contextlib import chdir
from pathlib import Path
from typing import Any

import numpy as np
import pytest
from binding import (
    VARIABLES,
    Array,
    Function,
    Library,
    LibraryError,
    build_library,
    refused,
    unwritten,
)
from connections import Mail, on_each_rank
from partita_torch.compiled.c_interface import (
    BAD_CALL,
    BAD_VALUES,
    FAILED,
    Kind,
    RankCall,
)
from safetensors.numpy import save_file

W, C = np.float32([1, 2, 3, 4]), np.float32([2, -1, 1, 3])
X = np.arange(20, dtype=np.float32).reshape(5, 4)
DY = X[::-1] - 7
VALUES = {"x": X, "w": W, "calls": np.zeros((), np.float32)}
EMULATED = pytest.param("cuda", marks=pytest.mark.requires("emulation"))


@pytest.fixture(scope="module", params=["cpu", EMULATED])
def library(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Library:
    source = Path(__file__).parent / "Inputs/HandWrittenFunction.cpp"
    with chdir(tmp_path_factory.mktemp("function")):
        shutil.copy(source, "train.cpp")
        shutil.copy(source, "train.cu")
        Path("library.map").write_text("{ global: partita_*; local: *; };")
        save_file({"w": W, "c": C}, "weights.safetensors")
        shutil.copytree(".", "src")
        return build_library("src", request.param)


pytestmark = pytest.mark.usefixtures("many_gpus")


def test_description(library: Library) -> None:
    assert [library.describe(rank).saved_bytes for rank in range(3)] == [
        64,
        64,
        0,
    ]
    tiles = [library.tensors(rank)[0].tile for rank in range(3)]
    assert tiles == [np.s_[a:b, 0:4] for a, b in [(0, 3), (3, 5), (5, 5)]]
    assert [
        (x.name, x.kind, x.in_forward, x.in_backward)
        for x in library.tensors(1)
    ] == [
        ("x", Kind.INPUT, True, False),
        ("y", Kind.OUTPUT, True, False),
        ("y", Kind.OUTPUT_GRADIENT, False, True),
        ("x", Kind.INPUT_GRADIENT, False, True),
        ("w", Kind.WEIGHT_GRADIENT, False, False),
        ("w", Kind.WEIGHT, True, True),
        ("calls", Kind.STATE, True, True),
    ]
    with pytest.raises(LibraryError, match="found rank 3, expected 0 to 2"):
        library.describe(3)


@pytest.mark.parametrize("through_host", [0, 1])
def test_three_live_calls(library: Library, through_host: int) -> None:
    with Function(library, through_host=through_host) as function:
        initial = function.initial()
        assert (
            initial["w"].tolist()
            == W.tolist()
            == function.initial(2)["w"].tolist()
        )
        calls = [
            function.forward(initial | {"x": X + i}, seed=10 * i)
            for i in range(3)
        ]
        for i in 1, 2, 0:
            # The handle has counted the steps from 1.
            factor = C * (10 * i + i + 1)
            assert (calls[i].outputs["y"] == (X + i) * W * factor).all()
            assert calls[i].state["calls"] == 1
            weights, inputs = function.backward(calls[i], {"y": DY})
            assert (weights["w"] == ((X + i) * DY * factor).sum(0)).all()
            assert (inputs["x"] == DY * W * factor).all()
        again = function.forward(initial | {"x": X + 1}, seed=10, step=2)
        assert (again.outputs["y"] == calls[1].outputs["y"]).all()


def test_a_block_serves_once(library: Library) -> None:
    with Function(library) as function:
        with refused(BAD_CALL, "no saved values"):
            function.backward(function.prepare(VALUES), {"y": DY})
        call = function.forward(VALUES)
        copy = (RankCall * 3).from_buffer_copy(call.native)
        function.backward(call, {"y": DY})
        with refused(BAD_CALL, "no saved values"):
            function.backward(call, {"y": DY})
        call.native = copy
        with refused(BAD_CALL, "no saved values"):
            function.backward(call, {"y": DY})


def change(tensor: int, field: str, value: Any) -> Callable[[Any], None]:
    return lambda call: setattr(call.tensors[tensor], field, value)


@pytest.mark.parametrize(
    ("spoil", "words"),
    [
        (change(0, "data", None), "'x' on rank 1 is missing"),
        (change(0, "ndim", 1), r"the shape \[2\], expected \[2, 4\]"),
        (change(0, "strides", (c.c_int64 * 2)(1, 2)), "expected a contiguous"),
        (change(0, "byte_offset", 4), "multiple of 16"),
        (change(0, "device_type", 7), "device type 7, expected"),
        (
            lambda x: setattr(x.tensors[5].dtype, "code", 0),
            "type i32, expected f32",
        ),
        (
            lambda x: setattr(x.tensors[1], "data", x.tensors[0].data),
            "overlaps",
        ),
        (lambda x: setattr(x, "saved_bytes", 63), "63 bytes, expected 64"),
        (lambda x: setattr(x, "tensor_count", 2), "2 tensors, expected the 7"),
        (lambda x: setattr(x, "seed", 5), "another seed"),
    ],
)
def test_bad_calls_change_nothing(
    library: Library, spoil: Callable[[Any], None], words: str
) -> None:
    with Function(library) as function:
        call = function.prepare(VALUES)
        buffers = function.bind(
            call, "forward", dict.fromkeys([Kind.INPUT, *VARIABLES], VALUES)
        )
        spoil(call.native[1])
        with refused(BAD_CALL, words):
            function.call("forward", call.native)
        assert all(
            x.read() == 0 for listed, x in buffers if listed.name == "calls"
        )
        assert (function.forward(VALUES).outputs["y"] == X * W * C).all()


def test_temporaries_of_the_caller(library: Library) -> None:
    with Function(library) as function:
        call = function.forward(VALUES)
        memory = [
            function.buffer(i, unwritten([32], np.float32)) for i in range(3)
        ]
        for native, each in zip(call.native, memory, strict=True):
            native.temporaries, native.temporary_bytes = each.tensor.data, 128
        weights, _ = function.backward(call, {"y": DY})
        assert (memory[2].read()[:4] == weights["w"]).all()


def test_broken_assumption(library: Library) -> None:
    with Function(library) as function:
        with refused(BAD_VALUES, "no input exceeds 100, but sample 4 breaks"):
            function.forward(VALUES | {"x": X * 6})
        assert function.forward(VALUES).state["calls"] == 1


@pytest.mark.parametrize("connection", ["messages", "nccl"])
def test_one_rank_for_each_handle(library: Library, connection: str) -> None:
    def body(options: dict[str, Any]) -> tuple[Array, Array]:
        with Function(library, **options) as function:
            weights, inputs = function.backward(
                function.forward(VALUES), {"y": DY}
            )
            return weights["w"], inputs["x"]

    if connection == "nccl" and not library.on_gpus:
        with refused(BAD_CALL, "--target cuda"):
            on_each_rank(library, connection, body)
        return
    first, second, _ = on_each_rank(library, connection, body)
    assert (first[0] == (X * DY * C).sum(0)).all()
    assert (second[1][3:] == (DY * W * C)[3:]).all()


def test_lost_peer(library: Library) -> None:
    def body(options: dict[str, Any]) -> None:
        with Function(library, through_host=1, **options) as function:
            call = function.forward(VALUES)
            if options["rank"] == 2:
                return
            mail.patience = 0.2
            for _ in range(2):
                with refused(FAILED, "'wait' has returned 110"):
                    function.backward(call, {"y": DY})

    mail = Mail()
    on_each_rank(library, "messages", body, mail)


def test_missing_weights(library: Library) -> None:
    with refused(BAD_CALL, "nowhere/weights.safetensors' are missing"):
        Function(library, folder=b"nowhere")
    save_file({"w": 2 * W}, "other.safetensors")
    with Function(library, weights=b"other.safetensors") as function:
        assert (function.initial()["w"] == 2 * W).all()


def test_forked_child(library: Library) -> None:
    with Function(library) as function:
        call = function.prepare(VALUES)
        if (child := os.fork()) == 0:
            native, handle = library.c, c.c_void_p()
            statuses = {
                native.partita_forward(function.c, call.native),
                native.partita_open(None, c.byref(handle)),
                native.partita_close(function.c),
            }
            os._exit(
                statuses != {BAD_CALL} or b"fork" not in native.partita_error()
            )
        assert os.waitpid(child, 0)[1] == 0


def test_calls_for_programs(library: Library) -> None:
    with Function(library) as function, refused(BAD_CALL, "is a function"):
        function.call("step", None)
