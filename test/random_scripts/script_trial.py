# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Runs a script's loop and its call, each in a process of its own, and judges.

The processes are forks, which spares each the import of PyTorch. They also keep
apart what Accelerate and torch.distributed leave behind, and may be killed.
"""

import contextlib
import dataclasses
import math
import multiprocessing
import os
import pickle
import shutil
import signal
import sys
import traceback
from unittest import mock

import partita_torch
import torch
from drawn_script import Interruption, Script
from plain_loop import loop
from script_call import call
from script_state import differences, misplaced, state_of
from torch.optim import _muon

SECONDS = 600
NOISE = 1e-7
# Noise may use up this share of a tolerance.
SHARE_OF_NOISE = 0.25


class Verdict(Exception):
    """Has a result other than "follows", and what was seen."""


class Trial:
    def __init__(self, features, folder):
        self.features, self.folder = features, folder
        shutil.rmtree(folder, ignore_errors=True)
        folder.mkdir(parents=True)

    def judge(self, is_loop_alone=False):
        """Returns the verdict, and what was seen."""
        try:
            self.start, self.wanted = self._run("loop", self._loop)
            if is_loop_alone:
                self._check_loop()
            else:
                self._check_call()
        except Verdict as verdict:
            return verdict.args
        return "follows", ""

    def _check_loop(self):
        losses = [x for name, x in self.wanted.items() if "loss of" in name]
        if len(losses) != self.features.steps or not math.fsum(losses) < 200:
            raise Verdict("BROKE", f"the loop has the losses {losses}")
        name = "network.third.weight"
        if abs(self.wanted[name] - self.start[name]).max() < 1e-4:
            raise Verdict("BROKE", "the loop does not train")
        _, found = self._run("noisy", self._loop, NOISE)
        self._compare(found, ["noisy"], SHARE_OF_NOISE)

    def _check_call(self):
        runs = ["call"]
        if self.features.kill:
            runs.insert(0, "killed")
            self._run("killed", self._killed_call)
        self._compare(self._run("call", self._call), runs)
        if self.features.kill:
            self._check_resumption()

    def _compare(self, found, runs, share=1):
        faults, wanted, moments = [], dict(self._diary("loop")), []
        for run in runs:
            diary = self._diary(run)
            own = [moment for moment, _ in diary]
            # A restart may repeat what came after the last checkpoint.
            if own and own[0] in moments:
                del moments[moments.index(own[0]) :]
            moments += own
            faults += [
                f"on_{unit}_end after step {done} of '{run}': {fault}"
                for (unit, done), seen in diary
                if (unit, done) in wanted
                for fault in differences(
                    seen, wanted[unit, done], self.start, share
                )
            ]
        if moments != list(wanted):
            faults.append(f"the callbacks came at {moments} for {list(wanted)}")
        faults += differences(found, self.wanted, self.start, share)
        if faults:
            (self.folder / "differences").write_text("\n".join(faults) + "\n")
            raise Verdict("WRONG", f"{faults[0]} (1 of {len(faults)})")

    def _check_resumption(self):
        """A run that began again would end with the right numbers too."""
        every, killed = self.features.checkpoint_every, self.features.kill_at[1]
        saved = (killed - 1) // every * every
        for (_, done), _ in self._diary("call"):
            if done < saved:
                raise Verdict(
                    "WRONG",
                    f"step {done} is repeated, before checkpoint {saved}",
                )

    def _diary(self, run):
        entries, path = [], self.folder / f"{run}.diary"
        path.touch()
        with path.open("rb") as file:
            while file.peek(1):
                entries.append(pickle.load(file))
        return entries

    def _run(self, name, function, *arguments):
        """Returns what `function(diary, *arguments)` gives in a new process."""
        file = self.folder / f"{name}.result"
        processes = [
            multiprocessing.get_context("fork").Process(
                target=self._as_child, args=(name, rank, function, arguments)
            )
            for rank in range(self.features.processes)
        ]
        for process in processes:
            process.start()
        for process in reversed(processes):
            process.join(SECONDS)
            if process.is_alive():
                for each in processes:
                    each.kill()
                raise Verdict("BROKE", f"'{name}' has not ended in {SECONDS} s")
        if file.exists():
            result = pickle.loads(file.read_bytes())
            if isinstance(result, Verdict):
                raise result
            return result
        kill = getattr(signal, self.features.kill, 0) if name == "killed" else 0
        if not kill or process.exitcode not in (-kill, 128 + kill):
            raise Verdict(
                "BROKE", f"'{name}' has ended with {process.exitcode}"
            )
        return None

    def _as_child(self, name, rank, function, arguments):
        """Only the first process is judged, whose gradients depend on all."""
        if self.features.wrapper in ("ddp", "fsdp"):
            os.environ["STORE"] = str(self.folder / f"{name}.store")
        if self.features.processes > 1:
            os.environ["RANK"], name = str(rank), name + f"-{rank}" * rank
        # Threads of autograd would race to renew the pool that a fork has lost.
        torch.set_num_threads(1)
        os.chdir(self.folder)
        sys.stdout = sys.stderr = open(f"{name}.log", "w", buffering=1)
        for descriptor in 1, 2:
            os.dup2(sys.stdout.fileno(), descriptor)
        try:
            result = function(f"{name}.diary", *arguments)
        except Verdict as verdict:
            result = verdict
        except Exception as error:
            traceback.print_exc()
            said = " ".join(str(error).split())
            if isinstance(error, partita_torch.InputError) and name != "loop":
                result = Verdict("refused", said)
            else:
                result = Verdict(
                    "BROKE", f"'{name}': {type(error).__name__}: {said}"
                )
        with open(f"{name}.result", "wb") as file:
            pickle.dump(result, file)

    def _loop(self, diary, noise=0):
        script = Script(dataclasses.replace(self.features, device="cpu"), diary)
        with torch.no_grad():
            for each in script.network.parameters() if noise else ():
                each.add_(each * noise * torch.randn_like(each))
        start = state_of(script)
        with _muon_in_fp32():
            return start, loop(script) | state_of(script)

    def _call(self, diary):
        script = Script(self.features, diary)
        with (
            _muon_in_fp32()
            if self.features.compiles
            else contextlib.nullcontext()
        ):
            history = call(script, is_restart=bool(self.features.kill))
        _check_devices(script)
        return history | state_of(script)

    def _killed_call(self, diary):
        script = Script(self.features, diary, is_killed=True)
        try:
            call(script, is_restart=False)
        except (Interruption, KeyboardInterrupt):
            _check_devices(script)
        else:
            kill = self.features.kill
            raise Verdict("WRONG", f"the call goes on after {kill}")


def _muon_in_fp32():
    """PyTorch's Muon rounds to bf16; Partita's keeps the run's precision."""
    in_fp32 = mock.patch.object(torch, "bfloat16", torch.float32)
    name = "_zeropower_via_newtonschulz"
    return mock.patch.object(_muon, name, in_fp32(getattr(_muon, name)))


def _check_devices(script):
    if names := misplaced(script):
        raise Verdict("WRONG", f"{names[0]} has not returned to its device")
