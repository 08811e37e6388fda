# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Builds the objects of a script, which come before its loop or its call."""

import os
import pickle
import signal

import script_loaders
import script_networks
import script_optimizers
import torch
import torch.nn.functional as F
from script_rows import Rows, fields_of
from script_state import state_of
from torch import nn
from torch.distributed.fsdp import fully_shard
from torch.utils.data import DataLoader


class Interruption(Exception):
    """A callback raises this to end the script."""


class Script:
    """Two scripts of the same features are equal, also in two processes.

    Callbacks append what they see to the file `diary`, which outlasts a kill.
    """

    def __init__(self, features, diary, is_killed=False):
        self.features = f = features
        self.diary, self.is_killed = diary, is_killed
        self.rank = int(os.environ["RANK"]) if f.processes > 1 else 0
        torch.manual_seed(f.seed)
        self._build_modules()
        if f.wrapper == "fsdp":
            self._shard()
        self.rows = Rows(
            f, script_loaders.count_rows(f), "rows" + "'" * self.rank
        )
        self.data = self.plain_data = script_loaders.training_data(f, self.rows)
        self.eval_data = None
        if f.evaluates:
            held_out = Rows(f, 2 * f.batch * f.accumulation, "held out")
            self.eval_data = script_loaders.evaluation_data(f, held_out)
        further = self.criterion.parameters() if self.criterion else ()
        self.optimizers = script_optimizers.optimizers_of(
            f, self.network, further
        )
        self.schedulers = script_optimizers.schedulers_of(f, self.optimizers)
        self._take_earlier_steps()
        self._wrap()
        self.step = script_networks.step_of(
            f, self.model, self.loss, self.teacher
        )

    def _build_modules(self):
        f = self.features
        self.network = self.model = script_networks.Network(f)
        self.teacher = self.criterion = self.accelerator = None
        self.error = F.cross_entropy if f.classifies else F.mse_loss
        if "teacher" in f.closure:
            self.teacher = script_networks.teacher_of(self.network).to(f.device)
        elif f.closure:
            self.criterion = script_networks.Criterion(self.error, f.closure)
            self.criterion.to(f.device)
        self.network.to(f.device)
        self.loss, self.variable = script_networks.loss_with_variable(
            self.criterion or self.error
        )

    def _take_earlier_steps(self):
        f = self.features
        rows = Rows(f, f.earlier_steps * f.batch, "earlier")
        collate = script_loaders.COLLATES[f.collate]
        for batch in DataLoader(rows, f.batch, collate_fn=collate):
            x, y = (each.to(f.device) for each in fields_of(batch))
            loss = self.loss(self.network.train()(x), y)
            loss.backward()
            for optimizer in self.optimizers:
                optimizer.step()
                optimizer.zero_grad()
            for scheduler in self.schedulers:
                if f.scheduler == "ReduceLROnPlateau":
                    scheduler.step(loss.item())
                elif not callable(scheduler):
                    scheduler.step()

    def _join_group(self):
        os.environ["GLOO_SOCKET_IFNAME"] = "lo"
        torch.distributed.init_process_group(
            "gloo",
            store=torch.distributed.FileStore(os.environ["STORE"]),
            rank=self.rank,
            world_size=self.features.processes,
        )

    def _shard(self):
        self._join_group()
        network = self.network
        # Tied weights must be in one unit.
        are_tied = network.second.weight is network.first.weight
        for each in () if are_tied else (network.first, network.second):
            fully_shard(each)
        fully_shard(network)

    def _wrap(self):
        wrapper = self.features.wrapper
        if wrapper == "compile":
            self.model = torch.compile(self.network, backend="eager")
        elif wrapper == "data_parallel":
            self.model = nn.DataParallel(self.network)
        elif wrapper == "ddp":
            self._join_group()
            self.model = nn.parallel.DistributedDataParallel(
                self.network, find_unused_parameters=True
            )
        elif wrapper == "accelerate":
            self._prepare()

    def _prepare(self):
        import accelerate

        self.accelerator = accelerate.Accelerator(
            cpu=True, gradient_accumulation_steps=self.features.accumulation
        )
        prepare = self.accelerator.prepare
        self.model, self.data = prepare(self.model, self.data)
        self.eval_data = self.eval_data and prepare(self.eval_data)
        self.optimizers = list(map(prepare, self.optimizers))
        self.schedulers = list(map(prepare, self.schedulers))

    def on_step_end(self, module, metrics):
        self._call_back("step", module, metrics)

    def on_epoch_end(self, module, metrics):
        self._call_back("epoch", module, metrics)

    def _call_back(self, unit, module, metrics):
        f, moment = self.features, (unit, metrics["step"])
        seen = state_of(self) | {
            "epoch": metrics["epoch"],
            "loss": metrics["loss"],
            "has the module": module in (self.model, self.network),
        }
        if unit == "epoch" and f.evaluates:
            seen["eval_loss"] = metrics["eval_loss"]
        with open(self.diary, "ab") as file:
            pickle.dump((moment, seen), file)
        if moment == f.change_at:
            self._change(f.change)
        if moment == f.kill_at and self.is_killed:
            if f.kill == "exception":
                raise Interruption
            os.kill(os.getpid(), signal.Signals[f.kill])

    @torch.no_grad()
    def _change(self, what):
        """Most changes show if they are made twice."""
        network, group = self.network, self.optimizers[0].param_groups[0]
        if what == "weights":
            network.head.weight.mul_(0.8)
        elif what == "buffer":
            network.shift.add_(0.3)
        elif what == "attribute":
            network.gain /= 2
        elif what == "variable":
            self.variable(self.variable() + 0.3)
        elif what == "requires_grad":
            network.stem.requires_grad_(not network.stem.weight.requires_grad)
        elif what == "data":
            self.rows.mirrors = not self.rows.mirrors
        elif what == "lr":
            group["lr"] /= 2
        else:
            group["weight_decay"] += 0.1
