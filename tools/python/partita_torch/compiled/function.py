# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Compiles a traced graph to a function, with `partita compile --function`."""

import dataclasses
import functools
import re
import tempfile
import weakref
from collections.abc import Collection, Mapping
from pathlib import Path
from typing import Any

import onnx_ir as ir
import torch

from .. import driver
from ..digests import digest_of
from ..errors import InputError
from ..exporting.nodes import FX_NODE, named_node, scopes_of
from ..exporting.onnx.evaluation import is_draw
from ..exporting.onnx.stored_state import save
from ..rehearsal.editing import Editor
from ..rehearsal.fixed_draws import fix_draws
from .library import Library
from .peers import Peers

# The importer takes an Identity node with this origin for `detach`.
_DETACH = (
    "%stop = call_function[target=torch.ops.aten.detach.default](args = ())"
)


@dataclasses.dataclass(frozen=True)
class Graph:
    """A model without the values of its weights, and what it is compiled with."""

    model: ir.Model
    flags: Mapping[str, Any]
    device: torch.device
    threads: int | None
    # A joint function has a rank in each of these processes, and a machine file.
    peers: Peers | None = None
    machine: str | None = None
    weights_layout: str | None = None

    @functools.cached_property
    def digest(self) -> str:
        """Leaves out the device and the cache, which may differ between processes,
        and the tracer's names, which count the dead nodes too."""
        graph = self.model.graph
        parts: list[Any] = [repr({**self.flags, "cache_dir": None})]
        numbers: dict[ir.Value | None, int] = {None: -1}
        for value in (*graph.inputs, *graph.initializers.values()):
            numbers[value] = len(numbers)
            parts.append(repr((value.name, value.type, value.shape)))
            if value.const_value is not None:
                parts.append(value.const_value.tobytes())
        for node in graph:
            notes = dict(node.metadata_props)
            origin = re.sub(r"%\w+|num_users=\d+", "", notes.get(FX_NODE, ""))
            own = {k: x for k, x in notes.items() if k.startswith("partita.")}
            inputs = [numbers[x] for x in node.inputs]
            parts.append(
                repr(
                    (node.op_identifier(), inputs, origin, own, scopes_of(node))
                )
            )
            parts += (
                ir.to_proto(x).SerializeToString()
                for x in node.attributes.values()
            )
            for value in node.outputs:
                numbers[value] = len(numbers)
        outputs = [(x.name, numbers[x]) for x in graph.outputs]
        return digest_of([*parts, repr((outputs, self.model.metadata_props))])

    @functools.cached_property
    def operators(self) -> list[str]:
        return [x.op_type for x in self.model.graph.all_nodes()]

    @functools.cached_property
    def draws(self) -> bool:
        """True if the function draws random numbers by itself."""
        nodes = self.model.graph.all_nodes()
        return any(is_draw(x) or x.op_type == "Dropout" for x in nodes)

    @functools.cached_property
    def has_assumptions(self) -> bool:
        return "Assume" in self.operators

    def with_fixed_draws(self) -> "Graph":
        model = self.model.clone()
        fix_draws(Editor(model.graph))
        return dataclasses.replace(self, model=model)


class Function:
    """A graph, compiled for the gradients of some of its outputs."""

    def __init__(
        self, graph: Graph, detached: Collection[str], sources: str
    ) -> None:
        """`sources` is the value of --gradients."""
        self._graph, self._detached, self._sources = graph, detached, sources
        self._library: Library | None = None

    def open(self) -> Library:
        if not (self._library and self._library.is_open):
            with tempfile.TemporaryDirectory(
                prefix="partita-module-"
            ) as folder:
                self._library = self._build(Path(folder))
        return self._library

    def close(self) -> None:
        if self._library:
            self._library.close()

    def _model(self) -> ir.Model:
        model = self._graph.model.clone()
        for i, value in enumerate(model.graph.outputs):
            if (name := str(value.name)) in self._detached:
                value.name = f"{name}.attached"
                stop = named_node(name, "Identity", value)
                stop.metadata_props[FX_NODE] = _DETACH
                stop.outputs[0].type, stop.outputs[0].shape = (
                    value.type,
                    value.shape,
                )
                model.graph.append(stop)
                model.graph.outputs[i] = stop.outputs[0]
        return model

    def _build(self, folder: Path) -> Library:
        graph, file = self._graph, folder / "module.onnx"
        save(self._model(), file)
        output = folder / "module.so"
        words = ["compile", file, "-o", output, "--function", "--no-strict"]
        # The graph has each layer in the mode that the module has it in.
        words += ["--function-mode=training", f"--gradients={self._sources}"]
        # Ranks that share a memory can each take their rows where they lie.
        layout = "rows" if graph.device.type == "cpu" else "first"
        words += [
            f"--weights-layout={graph.weights_layout or layout}",
            f"--data-layout={'rows' if graph.peers else layout}",
        ]
        flags = dict(graph.flags)
        if graph.machine:
            flags["machine"] = folder / "machine.yaml"
            flags["machine"].write_text(graph.machine)
        is_watched = any(
            x.startswith(("mlir_", "debug_", "verbose", "save_")) for x in flags
        )
        words += [] if is_watched else ["--cached"]
        fault = driver.run(
            driver.command_line(words, flags),
            text=driver.config_text(flags),
            shows_notes=is_watched,
        )[1]
        # Opening waits for all processes.
        if graph.peers and not graph.peers.all("a build", not fault):
            fault = fault or "another process cannot compile the module"
        if fault:
            raise InputError(fault.replace(f"{folder}/", ""))
        return Library(output, graph.device, graph.threads, graph.peers)


# Equal layers and copies of a model share their functions.
_KNOWN: weakref.WeakValueDictionary[Any, Function] = (
    weakref.WeakValueDictionary()
)


def function_for(
    graph: Graph, detached: frozenset[str], sources: str
) -> Function:
    """The result is compiled when it is opened."""
    place = graph.device, graph.threads, graph.peers
    key = graph.digest, place, detached, sources
    return _KNOWN.setdefault(key, Function(graph, detached, sources))
