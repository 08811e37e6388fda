# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Faults in the copies between host and device."""

from certificates import one_class_per_rank, remove
from zero_faults import fault, one

FAULTS = {}
MESSAGES = {}
other_program = one_class_per_rank

EARLY = "a buffer is read before its copy has arrived"
REUSED = "a buffer is reused before it has left"
STALE = "the host's copy of a buffer is stale"


def copies(stream):
    return lambda _, action: "copy" in action and action["stream"] == stream


def is_staged_launch(_, action):
    return "launch" in action and "staged" in action


def drop_waits(cert, rng, waiting, awaited):
    """No single wait need be the only one that orders two uses, so all go."""
    for _, phase, _ in one(cert, rng, copies("download")):
        actions = phase["actions"]
        events = {
            a["record"]
            for a in actions
            if "record" in a and a["stream"] == awaited
        }
        waits = [
            a
            for a in actions
            if a.get("wait") in events and a["stream"] in waiting
        ]
        # The last wait ends the step.
        for wait in waits[:-1]:
            remove(phase, wait)
        return len(waits) > 2
    return False


@fault(EARLY, races=True)
def upload_not_awaited(cert, rng):
    return drop_waits(cert, rng, ["compute"], "upload")


# An upload of the same buffer may be the first to need the download.
@fault(REUSED, EARLY, races=True)
def download_not_awaited(cert, rng):
    return drop_waits(cert, rng, ["compute", "comm", "upload"], "download")


@fault("the streams race", races=True)
def download_before_write(cert, rng):
    return drop_waits(cert, rng, ["download"], "compute")


@fault(EARLY, races=True)
def missing_uploads(cert, rng):
    for _, phase, copy in one(cert, rng, copies("upload")):
        if phase["phase"] == "step":
            return False
        phase["actions"] = [
            a for a in phase["actions"] if a.get("copy") != copy["copy"]
        ]
        return True
    return False


@fault(STALE, races=True)
def update_not_downloaded(cert, rng):
    for _, phase, copy in one(cert, rng, copies("download")):
        remove(phase, copy)
        return "exp_avg" in phase["buffers"][copy["copy"]]["name"]
    return False


@fault(STALE, EARLY, races=True)
def no_downloads(cert, rng):
    for _, phase, _ in one(cert, rng, copies("download")):
        phase["actions"] = [
            a for a in phase["actions"] if not copies("download")(phase, a)
        ]
        return True
    return False


@fault(REUSED, "a buffer is staged where it cannot be", races=True)
def download_from_elsewhere(cert, rng):
    for _, _, copy in one(cert, rng, copies("download")):
        copy["staged"][0] -= 64
        return True
    return False


@fault("the device uses the host arena", races=True)
def launch_on_the_host(cert, rng):
    for _, _, launch in one(cert, rng, is_staged_launch):
        return launch.pop("staged")
    return False


@fault("a buffer is staged where it cannot be", races=True)
def staged_beyond_the_arena(cert, rng):
    for cls, _, copy in one(cert, rng, copies("upload")):
        copy["staged"] = [cls["arena"]]
        return True
    return False


@fault("a staged buffer has overwritten another", races=True)
def staged_on_an_activation(cert, rng):
    for cls, phase, launch in one(cert, rng, is_staged_launch):
        buffers = phase["buffers"]
        operands = list(zip(launch["reads"], launch["staged"], strict=False))
        own = [
            b
            for b, at in operands
            if at < 0 and buffers[b]["at"] >= cls["persistent"]
        ]
        if phase["phase"] != "eval" or not own or own[0] != launch["reads"][0]:
            return False
        on_host = next(b for b, at in operands if at >= 0)
        copy = {
            "copy": on_host,
            "stream": "upload",
            "staged": [buffers[own[0]]["at"]],
        }
        phase["actions"].insert(phase["actions"].index(launch), copy)
        return True
    return False


@fault("a copy outlasts its step", races=True)
def last_download_not_awaited(cert, rng):
    for _, phase, _ in one(cert, rng, copies("download")):
        last = [a for a in phase["actions"] if a.get("stream") == "download"][
            -1
        ]
        phase["actions"] = [
            a for a in phase["actions"] if a.get("wait") != last["record"]
        ]
        return True
    return False
