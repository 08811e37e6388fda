#!/usr/bin/env python3
#===- race_programs - emitted programs under a sanitizer -----------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
#===----------------------------------------------------------------------===#
"""Runs emitted programs under ThreadSanitizer, ranks as threads.

usage: race_programs.py PARTITA TSAN-BUILD WORKDIR [--seeds N [--only TEXT]...]

TSAN-BUILD is a build of the runtime with ThreadSanitizer (the preset tsan).
Every program trains a few steps, which overlap, also where a rank would
communicate by itself as all cores compute (--comm-thread), evaluates, and compares the
copies of all ranks. A wait that is missing between two streams, or between two
steps, is a reported race. Exit status 1 when one is found. The last programs
are those for GPUs, on the emulation (test/emulation), where streams are ordered
by events only.

With --seeds only these run, N times each and timed otherwise every time; the
build may be one with AddressSanitizer (asan), too. --only takes those whose
model and options have one of these texts.
"""

import argparse
import concurrent.futures
import glob
import os
import shutil
import subprocess
import sys

import exactness

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(
    os.path.abspath(__file__))))
MODELS = os.path.join(ROOT, "test", "Inputs", "models")

HALOS = ["--grid", "pr=2,pc=2", "--split", "*=batch:pc,domain.h:pr"]
GPT = ["--class-axis=-1", "--grid", "pr=2,pc=2", "--split",
       "*=batch:pc,model:pr"]
SERVED = ["--grid", "pr=2,pc=2", "--split", "*=batch:pc,model:pr", "--sync",
          "parameter_server", "--servers", "1", "--optimizer", "adam",
          "--bucket-size", "16K"]

PROGRAMS = [
    ("mlp", 3, ["--ranks", "3", "--search", "off", "--bucket-size", "16K"]),
    ("mlp", 3, ["--ranks", "3", "--sync", "parameter_server", "--optimizer",
                "adam", "--bucket-size", "16K"]),
    ("mlp", 4, ["--ranks", "4", "--sync", "poseidon"]),
    ("mlp", 3, ["--ranks", "3", "--overlap-steps", "off", "--sync",
                "parameter_server"]),
    ("lenet5", 4, ["--ranks", "4", "--sync", "fc*=factor_broadcast", "--sync",
                   "conv*=all_reduce:ring", "--bucket-size", "4K"]),
    ("lenet5", 4, HALOS + ["--sync", "poseidon", "--bucket-size", "4K"]),
    ("resnet_tiny", 4, HALOS + ["--sync", "*=all_reduce:tree"]),
    ("unet_tiny", 4, HALOS + ["--overlap", "off"]),
    # Two groups with one server that serves both, and one with three.
    ("mlp", 5, SERVED),
    ("lenet5", 6, ["--ranks", "3", "--sync", "fc*=parameter_server",
                   "--servers", "3", "--bucket-size", "4K"]),
    ("gpt_tiny", 4, GPT + ["--sync", "poseidon", "--bucket-size", "4K"]),
    ("mlp", 3, ["--ranks", "3", "--sync", "gossip:ring", "--optimizer", "adam",
                "--bucket-size", "16K"]),
    ("lenet5", 4, ["--ranks", "4", "--sync", "gossip", "--zero-group", "2",
                   "--mix-every", "2", "--bucket-size", "4K"]),
]

CUDA = ["--target", "cuda"]
PROGRAMS += [
    ("mlp", 3, CUDA + ["--ranks", "3", "--sync", "parameter_server",
                       "--optimizer", "adam", "--bucket-size", "16K"]),
    ("mlp", 4, CUDA + ["--ranks", "4", "--sync", "poseidon"]),
    ("mlp", 3, CUDA + ["--ranks", "3", "--overlap-steps", "off"]),
    # All ranks agree on the scale of the loss before an owner updates.
    ("mlp", 3, CUDA + ["--ranks", "3", "--precision", "fp16", "--sync",
                       "parameter_server", "--bucket-size", "16K"]),
    ("lenet5", 4, CUDA + HALOS + ["--sync", "poseidon", "--bucket-size", "4K"]),
    ("resnet_tiny", 4, CUDA + HALOS),
    ("unet_tiny", 4, CUDA + HALOS + ["--overlap", "off"]),
    ("gpt_tiny", 4, CUDA + GPT + ["--sync", "poseidon", "--bucket-size", "4K"]),
    # Two groups with one server that serves both.
    ("mlp", 5, CUDA + SERVED),
    ("mlp", 5, CUDA + SERVED + ["--precision", "fp16"]),
    ("mlp", 2, CUDA + ["--ranks", "2", "--sync", "gossip", "--bucket-size",
                       "16K"]),
]

# Communication that runs on between micro-batches, on both targets.
PROGRAMS += [
    (model, 2, target + ["--ranks", "2", "--micro-batch", "1", "--search",
                         "off", "--bucket-size", "8K"] + options)
    for target in ([], CUDA)
    for model, options in [
        ("gpt_tiny", ["--class-axis=-1", "--zero", "3"]),
        ("lenet5", ["--zero", "2", "--clip-norm", "1"]),
        ("mlp", ["--optimizer", "adam"]),
        ("mlp", ["--sync", "gossip"]),
    ]
]

# Mailboxes and rings, also between stages of unequal width.
PROGRAMS += [
    (model, ranks, target + ["--ranks", str(ranks), "--micro-batch", "1",
                             "--search", "off"] + options)
    for target in ([], CUDA)
    for model, ranks, options in [
        ("mlp", 4, ["--pipeline", "2", "--optimizer", "adamw"]),
        ("gpt_tiny", 3, ["--class-axis=-1", "--pipeline", "2", "--clip-norm",
                         "1", "--pipeline-schedule", "zero-bubble"]),
        ("../exports/mixtral", 4, [
            "--class-axis=-1", "--pipeline", "2", "--balancing-loss", "0.1",
            "--micro-batch", "1",
            "--split", "*.experts.*=expert:data"]),
    ]
]

# The streams that copy from and to the host arena, and saving without a snapshot.
OFFLOADED = [
    (model, ranks, CUDA + [
        "--ranks", str(ranks), "--search", "off", "--optimizer", "adamw",
        "--bucket-size", "16K", "--micro-batch", "2", "--offload",
        "optimizer,master,activations,gradients,weights"] + own + options)
    for model, own in [("gpt_tiny", ["--class-axis=-1"]), ("lenet5", [])]
    for ranks, options in [(1, []), (2, ["--pipeline", "2"]),
                           (2, ["--zero", "3"])]
]
PROGRAMS += OFFLOADED

# Programs for GPUs whose ranks share one and communicate through the host.
SHARED = [
    OFFLOADED[-1],
    ("mlp", 5, CUDA + ["--ranks", "3", "--sync", "parameter_server",
                       "--servers", "2", "--bucket-size", "16K"]),
    ("lenet5", 4, CUDA + HALOS + ["--sync", "poseidon", "--bucket-size", "4K"]),
]


def run(command, **options):
    return subprocess.run(command, capture_output=True, text=True, check=False,
                          timeout=600, **options)


def build(partita, tsan, folder, model, options):
    source = os.path.join(folder, "train.src")
    emitted = run([partita, "compile", os.path.join(MODELS, model + ".onnx"),
                   "--batch", "8", "--quiet", "--emit=source", "-o", source]
                  + options)
    if emitted.returncode:
        return None, emitted.stderr
    binary = os.path.join(folder, "train")
    if "cuda" in options:
        link = os.path.join(tsan, "lib", "PartitaEmulatedRuntime.link")
        try:
            tools = exactness.Toolchain(link, "train.cu")
            tools.build(source, binary)
        except (OSError, RuntimeError) as error:
            return None, str(error)
        return [binary], ""
    libraries = sorted(glob.glob(os.path.join(tsan, "lib", "libPartita*.a")))
    libraries = [name for name in libraries
                 if "ChannelCases" not in name and "Emulat" not in name]
    mpi = run(["mpicc", "--showme:link"]).stdout.split()
    linked = run(
        ["clang++-22", "-std=c++17", "-O1", "-g", "-w", "-fsanitize=thread",
         "-I" + os.path.join(ROOT, "runtime", "include"),
         os.path.join(source, "train.cpp"), "-o", binary,
         "-Wl,--start-group"] + libraries + ["-Wl,--end-group"] + mpi
        + ["-ldnnl", "-ljpeg", "-lpng", "-lzip", "-lpthread"])
    if linked.returncode:
        return None, linked.stderr
    return [binary, "--comm-thread", "on"], ""


def main():
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("partita")
    parser.add_argument("build")
    parser.add_argument("workdir")
    parser.add_argument("--seeds", type=int, default=0)
    parser.add_argument("--only", action="append", default=[])
    arguments = parser.parse_args()
    suppressions = os.path.join(ROOT, "test", "tsan-suppressions.txt")
    environment = dict(os.environ, TSAN_OPTIONS="exitcode=66 suppressions="
                       + suppressions)

    def check(i, program, shares):
        model, ranks, options = program
        folder = os.path.join(arguments.workdir, str(i))
        shutil.rmtree(folder, ignore_errors=True)
        os.makedirs(folder)
        command, error = build(arguments.partita, arguments.build, folder,
                               model, options)
        if not command:
            return error
        if shares:
            command += ["--channel", "threads"]
        if "cuda" in options:
            command += ["--graphs", "on" if i % 2 else "off"]
        # A transformer's 64 batches would take many minutes on the emulation;
        # the others evaluate there, once.
        is_slow = "cuda" in options and "--class-axis=-1" in options
        evaluation = [] if is_slow else ["--eval"]
        # A step with micro-batches repeats its graphs from the fifth on.
        steps = "7" if "--micro-batch" in options else "4"
        for seed in range(1, max(arguments.seeds, 1) + 1):
            result = run(command + ["--ranks", str(ranks), "--threads", "1",
                                    "--synthetic", "--steps", steps,
                                    "--checkpoint", f"{folder}/run{seed}",
                                    "--checkpoint-every", "3",
                                    "--check-replicas", *evaluation],
                         env=environment
                         | {"PARTITA_EMULATION_SEED": str(seed),
                            "PARTITA_EMULATION_DEVICES": "1" if shares else "8"})
            if result.returncode:
                return "seed %d\n%s" % (seed, result.stdout + result.stderr)
            evaluation = []
        return ""

    programs = [(each, False) for each in PROGRAMS
                if "cuda" in each[2] or not arguments.seeds]
    programs += [(each, True) for each in SHARED]
    programs = [each for each in programs
                if any(text in " ".join([each[0][0], *each[0][2]])
                       for text in arguments.only or [""])]
    failed = 0
    with concurrent.futures.ThreadPoolExecutor(os.cpu_count()) as pool:
        errors = pool.map(check, range(len(programs)), *zip(*programs))
        for ((model, _, options), shares), error in zip(programs, errors):
            failed += bool(error)
            print("%s %s %s%s" % ("FAILED" if error else "clean", model,
                                  " ".join(options),
                                  ", one GPU" if shares else ""), flush=True)
            if error:
                print(error[:16000], flush=True)
    print("%d programs, %d failed" % (len(programs), failed))
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
