#===- fidelity.py - predicted beside measured step times ----------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
#===----------------------------------------------------------------------===#
"""How well the simulator predicts step times on this machine.

Measures this machine first (partita profile: kernels, and links between
threads, between processes, and between hosts for each rate), or takes a
calibration that is there. Then compiles models under several plans, runs each
program on 1, 2 and 4 ranks as threads, as processes and on hosts with links of
a given rate (network namespaces, one rank and one thread each), and predicts
the same step with `partita simulate`.

Programs of one environment take turns in short rounds, each of which gives the
median of its steps after the warm-up. A program's step time is that of its
fastest round. Other guests of a host slow programs down for seconds or minutes,
by up to half, and never make them faster: a short computation before and after
each round notices, and such rounds are repeated as long as --patience allows;
programs that have no others are marked. partita profile does the same (see
runtime/measure/Timing.h). Rounds of a program are kept in the folder: started
again, the bench adds to them.

Accuracy is 1 - |simulated - measured| / measured. Kendall's tau says how well
plans of one model are ranked in one environment, over all pairs of plans; pairs
that differ by less than 3 % are ties, and left out.

Hosts need root, iproute2 and Open MPI; --environments leaves them out.
"""

import concurrent.futures
import csv
import hashlib
import itertools
import json
import os
import pathlib
import shlex
import signal
import statistics
import subprocess
import sys
import time

import numpy as np

import network

ROOT = pathlib.Path(__file__).resolve().parent.parent.parent
MODELS = ROOT / "test" / "Inputs" / "models"

# Samples, and for each number of ranks the plans by name. Grids of several
# axes are named pr and pc, as in the tables of `partita reproduce`.
PLANS = {
    "mlp": (64, {
        2: {"data": "", "server": "--sync '*=parameter_server'",
            "factors": "--sync poseidon",
            "model": "--grid 2:model"},
        4: {"data": "", "factors": "--sync poseidon",
            "model": "--grid 4:model",
            "2x2": "--grid pr=2,pc=2 --split '*=model:pr,batch:pc'"}}),
    "lenet5": (64, {
        2: {"data": "", "server": "--sync '*=parameter_server'",
            "factors": "--sync poseidon",
            "model": "--grid 2:model", "domain": "--grid 2:domain"},
        4: {"data": "", "factors": "--sync poseidon",
            "2x2": "--grid pr=2,pc=2 --split "
                   "'conv*=batch:pc,domain.h:pr' --split "
                   "'fc*=model:pr,batch:pc'"}}),
    "resnet_tiny": (32, {
        2: {"data": "", "server": "--sync '*=parameter_server'",
            "local statistics": "--batch-norm local",
            "domain": "--grid 2:domain"},
        4: {"data": "", "local statistics": "--batch-norm local",
            "2x2": "--grid pr=2,pc=2 --split '*=batch:pc,domain.h:pr'"}}),
    "mobilenet_v2_quarter": (16, {
        2: {"data": "", "local statistics": "--batch-norm local"},
        4: {"data": "", "local statistics": "--batch-norm local"}}),
    "vit_tiny": (16, {
        2: {"data": "", "server": "--sync '*=parameter_server'",
            "model": "--grid 2:model"},
        4: {"data": "",
            "2x2": "--grid pr=2,pc=2 --split '*=model:pr,batch:pc'"}}),
    "connected": (32, {
        2: {"data": "", "factors": "--sync poseidon",
            "overlap off": "--overlap off"},
        4: {"data": "", "factors": "--sync poseidon"}}),
    "convolutional": (32, {
        2: {"data": "--batch-norm local", "domain": "--grid 2:domain",
            "server": "--batch-norm local --sync '*=parameter_server'"},
        4: {"data": "--batch-norm local"}}),
    "transformer": (32, {
        2: {"data": "", "model": "--grid 2:model",
            "pipeline": "--pipeline 2"},
        4: {"data": "", "2x2": "--grid 2x2", "pipeline": "--pipeline 4"}}),
}
# Beside these, what the compiler takes by itself.
CHOSEN = "chosen"
# Built by cluster_nets.py, which needs PyTorch.
BUILT = ["connected", "convolutional", "transformer"]
ENVIRONMENTS = ["threads", "processes", "hosts:100mbit", "hosts:1gbit",
                "hosts:unshaped"]


def add_options(parser):
    parser.add_argument("--models", nargs="+", default=list(PLANS),
                        choices=list(PLANS))
    parser.add_argument("--environments", nargs="+", default=ENVIRONMENTS,
                        metavar="NAME", help="of " + " ".join(ENVIRONMENTS) +
                        ", or hosts with another rate, such as hosts:10gbit")
    parser.add_argument("--ranks", nargs="+", type=int, default=[1, 2, 4])
    parser.add_argument("--plans", nargs="+", metavar="NAME",
                        help="only plans of these names")
    parser.add_argument("--calibration", type=pathlib.Path, metavar="FOLDER",
                        help="measured before, by this command; what is "
                        "missing is measured (default: in --folder)")
    parser.add_argument("--minutes", type=float, default=5,
                        help="for measuring kernels and links of this machine "
                        "(default 5), and a third of it for each rate")
    parser.add_argument("--exact", action="store_true",
                        help="measure the launches of each program, too, as "
                        "partita profile MODEL does")
    parser.add_argument("--rounds", type=int, default=10)
    parser.add_argument("--seconds", type=float, default=0.25,
                        help="of a round of a program (default 0.25)")
    parser.add_argument("--patience", type=float, default=5, metavar="MINUTES",
                        help="for repeating disturbed rounds of an environment "
                        "(default 5)")
    parser.add_argument("--csv", type=pathlib.Path, metavar="FILE")
    parser.add_argument("--report", action="store_true",
                        help="also print partita report for each program")


def fail(text):
    sys.exit(f"bench fidelity: error: {text}")


def output_of(command, **options):
    """Output of a command that has to succeed."""
    result = subprocess.run([str(word) for word in command], text=True,
                            stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                            **options)
    if result.returncode:
        fail(f"'{shlex.join(str(word) for word in command)}' failed:\n"
             f"{result.stdout}")
    return result.stdout


class Cores:
    """Notices when others slow the machine's cores down, as CoreWatch of
    runtime/measure/cpu does for partita profile."""

    USUAL = 1.25  # Clocks change by a few per cent, a neighbour takes a third.

    def __init__(self):
        self.numbers = np.linspace(0, 1, 4096, dtype=np.float32)
        self.least = {}
        for _ in range(20):
            self.are_slow()

    def time_once(self):
        begin = time.perf_counter()
        for _ in range(100):
            np.multiply(self.numbers, 0.5, out=self.numbers)
            np.add(self.numbers, 0.25, out=self.numbers)
        return time.perf_counter() - begin

    def are_slow(self):
        """Whether one of them is, compared with its best so far."""
        allowed = os.sched_getaffinity(0)
        slow = False
        for core in allowed:
            os.sched_setaffinity(0, {core})
            seconds = min(self.time_once() for _ in range(10))
            self.least[core] = min(seconds, self.least.get(core, seconds))
            slow |= seconds > self.USUAL * self.least[core]
        os.sched_setaffinity(0, allowed)
        return slow


class Environment:
    """Where programs run: as threads, as processes, or on hosts."""

    def __init__(self, name, arguments, calibrations):
        self.name, self.arguments = name, arguments
        self.kind, _, self.rate = name.partition(":")
        self.calibrations = calibrations
        self.cluster = None

    def machine(self, ranks):
        """The text of a machine file."""
        cores = os.cpu_count()
        host = self.calibrations.host()
        if self.kind != "hosts":
            return (f"name: {self.name}\n"
                    f"groups: [{{nodes: 1, devices: {ranks}, cores: {cores}, "
                    f"calibration: {host}}}]\n"
                    f"links: {{inside: {{calibration: {host}, "
                    f"level: {self.kind}}}}}\n")
        link = self.calibrations.hosts(self)
        # As network.Cluster gives them to hosts.
        own, containers = cores // ranks, 1
        if own == 0:
            own, containers = cores, ranks
        burst = ("" if self.rate == "unshaped" else
                 f", burst: {network.Cluster.burst(self.rate)} B")
        return (f"name: {self.name}\n"
                f"groups: [{{nodes: {ranks}, cores: {own}, "
                f"threads: 1, containers: {containers}, "
                f"calibration: {host}}}]\n"
                f"links: {{between: {{calibration: {link}, level: hosts"
                f"{burst}}}}}\n")

    def command(self, program, ranks):
        if self.kind == "processes" and ranks > 1:
            return ["mpirun", "--oversubscribe", "--allow-run-as-root",
                    "--bind-to", "none", "-np", str(ranks), str(program)]
        return [str(program), "--ranks", str(ranks)]

    def execute(self, program, ranks, options, seconds=600):
        """Runs a program to its end."""
        if self.kind == "hosts" and ranks > 1:
            words = [str(program), "--threads", "1", *options]
            child = self.cluster.start_mpi(
                words, hosts=ranks, stdout=subprocess.PIPE,
                stderr=subprocess.STDOUT, text=True)
            try:
                output, _ = child.communicate(timeout=seconds)
            except subprocess.TimeoutExpired:
                fail(f"{program.name} has not ended in time on {self.name}")
            if child.returncode:
                fail(f"{program.name} has failed on {self.name}:\n{output}")
            return
        words = self.command(program, ranks) + options
        if self.kind == "hosts":
            words += ["--threads", "1"]
        output_of(words, timeout=seconds)


class Calibrations:
    """Files of measured times, one for the machine and one for each rate."""

    def __init__(self, folder, arguments):
        self.folder, self.arguments = folder, arguments
        self.partita = arguments.build / "bin" / "partita"
        folder.mkdir(parents=True, exist_ok=True)

    def host(self):
        return self.folder / "host.json"

    def hosts(self, environment):
        return self.folder / f"hosts-{environment.rate}.json"

    def measure_host(self):
        if self.host().exists():
            return
        print("measuring this machine", flush=True)
        minutes = self.arguments.minutes
        output_of([self.partita, "profile", "-o", self.host(), "--minutes", minutes])

    def measure_hosts(self, environment, ranks):
        file = self.hosts(environment)
        if file.exists():
            return
        print(f"measuring the links of {environment.name}", flush=True)
        for hosts in sorted({count for count in ranks if count > 1},
                            reverse=True):
            child = environment.cluster.start_mpi(
                [str(self.partita), "profile", "-o", str(file), "--links",
                 "--minutes", str(self.arguments.minutes / 3)], hosts=hosts,
                stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
            output, _ = child.communicate(
                timeout=self.arguments.minutes * 60 + 120)
            if child.returncode:
                fail(f"measuring the links of {environment.name} has failed:\n"
                     f"{output}")


class Program:
    """A model under a plan on so many ranks."""

    def __init__(self, model, plan, options, ranks, arguments):
        self.model, self.plan, self.options = model, plan, options
        self.ranks, self.arguments = ranks, arguments
        self.batch = PLANS[model][0]
        self.folder = arguments.folder / "fidelity"
        name = f"{model}-{ranks}-{plan}".replace(" ", "-")
        self.path = self.folder / name
        self.file = (self.folder / f"{model}.onnx" if model in BUILT else
                     MODELS / f"{model}.onnx")
        self.steps, self.predicted, self.record = None, None, None
        self.calm, self.disturbed = [], []  # Step times of rounds.

    def words(self):
        words = ["--ranks", str(self.ranks), "--batch", str(self.batch),
                 "--loss", "cross_entropy", *shlex.split(self.options)]
        if self.model == "transformer":
            words += ["--class-axis", "-1"]
        if "--grid" in self.options:  # It says how many ranks there are.
            return words[2:]
        return words if self.plan == CHOSEN else [*words, "--search", "off"]

    def compile(self, machine):
        """"" or why the compiler refuses this plan."""
        self.machine = self.folder / f"{self.path.name}.yaml"
        self.machine.write_text(machine)
        result = subprocess.run(
            [str(self.arguments.build / "bin" / "partita"), "compile",
             str(self.file), *self.words(), "--machine", str(self.machine),
             "-o", str(self.path)], stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT, text=True)
        if result.returncode:
            lines = result.stdout.splitlines()
            errors = [line for line in lines if "error" in line]
            return "\n    ".join((errors or lines)[:5])
        return ""

    def recall(self, environment):
        """Takes the rounds that this very program has had there before."""
        digest = hashlib.sha256(self.path.read_bytes()).hexdigest()
        self.record = self.folder / "rounds" / f"{environment.name}-{digest}"
        self.record.parent.mkdir(exist_ok=True)
        if self.record.exists():
            self.calm, self.disturbed = json.loads(self.record.read_text())

    def profile(self, calibration):
        """Measures its own launches, which are some tens."""
        # Those of the program that runs: with better constants the compiler
        # might choose another plan.
        output_of([self.arguments.build / "bin" / "partita", "profile",
                   f"{self.path}.src/schedule.mlir", "--machine", self.machine,
                   "-o", calibration, "--minutes", 0.3])

    def run_steps(self, environment, steps):
        metrics = self.folder / "metrics.jsonl"
        metrics.unlink(missing_ok=True)
        environment.execute(
            self.path, self.ranks,
            ["--synthetic", "--quiet", "--epochs", "100000", "--steps",
             str(steps), "--metrics", str(metrics)])
        lines = [json.loads(line) for line in open(metrics)]
        ends = [line["seconds"] for line in lines if "step" in line]
        warm_up = min(max(2, steps // 5), steps - 1)
        return statistics.median(np.diff(ends)[warm_up - 1:])

    def measure(self, environment, cores):
        if self.steps is None:
            once = self.run_steps(environment, 4)
            # Steps on slow links take seconds, and vary little.
            fewest = 8 if once < 0.5 else 4
            self.steps = int(min(max(self.arguments.seconds / once, fewest),
                                 2000))
        slow = cores.are_slow()
        seconds = self.run_steps(environment, self.steps)
        slow = cores.are_slow() or slow
        (self.disturbed if slow else self.calm).append(seconds)
        self.record.write_text(json.dumps([self.calm, self.disturbed]))

    @property
    def rounds(self):
        return self.calm + self.disturbed

    def predict(self):
        output = output_of([self.arguments.build / "bin" / "partita", "simulate",
                      f"{self.path}.src/schedule.mlir", "--machine",
                      self.machine])
        first = output.splitlines()[0].split()
        if first[:2] != ["step", "time"] or first[3] != "ms":
            fail(f"partita simulate says '{output.splitlines()[0]}', expected "
                 "'step time N ms simulated'")
        self.predicted = float(first[2]) / 1e3

    @property
    def measured(self):
        # Others only ever make it slower.
        return min(self.rounds)

    @property
    def accuracy(self):
        return max(0, 1 - abs(self.predicted - self.measured) / self.measured)

    def report(self, environment):
        trace = self.folder / "trace.json"
        environment.execute(
            self.path, self.ranks,
            ["--synthetic", "--quiet", "--epochs", "100000", "--steps",
             str(min(self.steps, 60)), "--trace", str(trace), "--trace-steps",
             "20"])
        print(output_of([self.arguments.build / "bin" / "partita", "report", trace,
                   f"{self.path}.src", "--machine", self.machine]))


def tau(programs):
    """Concordant and discordant pairs, and ties."""
    concordant = discordant = ties = 0
    for a, b in itertools.combinations(programs, 2):
        if abs(a.measured - b.measured) < 0.03 * min(a.measured, b.measured):
            ties += 1
        elif (a.measured < b.measured) == (a.predicted < b.predicted):
            concordant += 1
        else:
            discordant += 1
    return concordant, discordant, ties


def build_models(arguments):
    wanted = [model for model in arguments.models if model in BUILT]
    if not wanted:
        return
    import cluster_nets
    for model in wanted:
        cluster_nets.export(model,
                            arguments.folder / "fidelity" / f"{model}.onnx")


def programs_for(environment, arguments):
    programs = []
    for model in arguments.models:
        plans = {1: {"one rank": ""}, **PLANS[model][1]}
        for ranks in arguments.ranks:
            # One rank is the same everywhere.
            if ranks == 1 and environment.kind != "threads":
                continue
            own = plans.get(ranks, {})
            if own and ranks > 1:
                own = {**own, CHOSEN: ""}
            for plan, options in own.items():
                if arguments.plans and plan not in arguments.plans:
                    continue
                programs.append(Program(model, plan, options, ranks,
                                        arguments))
    return programs


def print_row(environment, program):
    low, high = min(program.rounds), max(program.rounds)
    span = f"{1e3 * low:.2f} to {1e3 * high:.2f}"
    print(f"  {program.model:<21}{program.ranks:>3} {program.plan:<17}"
          f"{1e3 * program.predicted:>10.2f}{1e3 * program.measured:>10.2f}  "
          f"{span:<20}{100 * program.accuracy:>7.1f}"
          f"{'' if program.calm else '  disturbed'}", flush=True)


def measure(environment, arguments):
    """Compiles, runs and predicts; what the compiler refuses is told."""
    planned = programs_for(environment, arguments)
    with concurrent.futures.ThreadPoolExecutor(os.cpu_count()) as pool:
        reasons = list(pool.map(
            lambda program: program.compile(environment.machine(program.ranks)),
            planned))
    programs = [p for p, reason in zip(planned, reasons) if not reason]
    refused = [(p, reason) for p, reason in zip(planned, reasons) if reason]
    end = time.monotonic() + 60 * arguments.patience
    for program in programs:
        program.recall(environment)
    for _ in range(arguments.rounds):
        for program in programs:
            program.measure(environment, arguments.cores)
    while (missing := [program for program in programs
                       if len(program.calm) < arguments.rounds]) \
            and time.monotonic() < end:
        least = min(missing, key=lambda program: len(program.calm) +
                    len(program.disturbed))
        least.measure(environment, arguments.cores)
    if arguments.exact:
        for program in programs:
            program.profile(environment.calibrations.host())
    print(f"\n{environment.name}: ms per step, simulated and measured")
    print(f"  {'model':<21}{'ranks':>5} {'plan':<15}{'simulated':>10}"
          f"{'measured':>10}  {'range of rounds':<20}{'acc. %':>7}")
    for program in programs:
        program.predict()
        print_row(environment, program)
        if arguments.report:
            program.report(environment)
    for program, reason in refused:
        print(f"  {program.model:<21}{program.ranks:>3} {program.plan}: not "
              f"measured: {reason}")
    return programs


def summarise(results, arguments):
    """Accuracy and rank correlation, over everything and by model."""
    everything = [program for programs in results.values()
                  for program in programs]
    if not everything:
        fail("no program was measured")
    print("\naccuracy of the simulated step time, and Kendall's tau of plans "
          "(pairs in the right order, in the wrong one, ties)")
    total = [0, 0, 0]
    for model in arguments.models:
        counts = [0, 0, 0]
        own = [p for p in everything if p.model == model]
        if not own:
            continue
        for programs in results.values():
            for ranks in arguments.ranks:
                found = tau([p for p in programs
                             if p.model == model and p.ranks == ranks])
                counts = [a + b for a, b in zip(counts, found)]
        total = [a + b for a, b in zip(total, counts)]
        print(line_of(model, own, counts))
    print(line_of("all", everything, total))
    pairs = {(p.model, p.ranks, p.plan) for p in everything}
    print(f"{len(everything)} programs of {len(pairs)} (model, plan) pairs in "
          f"{len(results)} environments; lowest accuracy "
          f"{100 * min(p.accuracy for p in everything):.1f} %")
    print("\nthe plan that the compiler takes, beside the fastest measured")
    for name, programs in results.items():
        for chosen in (p for p in programs if p.plan == CHOSEN):
            # Other statistics are another model, not another plan.
            best = min((p for p in programs if p.ranks == chosen.ranks
                        and p.model == chosen.model
                        and "--batch-norm" not in p.options),
                       key=lambda program: program.measured)
            print(f"  {name:<16}{chosen.model:<21}{chosen.ranks:>3} "
                  f"{chosen.measured / best.measured:>5.2f} times {best.plan}")


def line_of(name, programs, counts):
    right, wrong, ties = counts
    text = (f"{(right - wrong) / (right + wrong):.2f}" if right + wrong else
            "none")
    return (f"  {name:<21}{len(programs):>4} programs, mean accuracy "
            f"{100 * statistics.mean(p.accuracy for p in programs):>5.1f} %, "
            f"tau {text:>5} ({right}, {wrong}, {ties})")


def write_csv(path, results):
    with open(path, "w", newline="") as file:
        writer = csv.writer(file)
        writer.writerow(["environment", "model", "ranks", "plan", "options",
                         "batch", "ms_simulated", "ms_measured", "ms_low",
                         "ms_high", "accuracy"])
        for name, programs in results.items():
            for p in programs:
                writer.writerow(
                    [name, p.model, p.ranks, p.plan, p.options, p.batch,
                     *(f"{1e3 * value:.4f}" for value in
                       [p.predicted, p.measured, min(p.rounds),
                        max(p.rounds)]), f"{p.accuracy:.4f}"])


def check_arguments(arguments):
    if not (arguments.build / "bin" / "partita").exists():
        fail(f"{arguments.build / 'bin' / 'partita'} is missing; build it with "
             "tools/quickstart --all, or name a build with --build")
    for name in arguments.environments:
        kind, _, rate = name.partition(":")
        if kind not in ("threads", "processes", "hosts"):
            fail(f"--environments: found '{name}', expected threads, processes "
                 "or hosts:RATE")
        if kind == "hosts" and rate != "unshaped":
            network.bits_per_second(rate)
    for count in arguments.ranks:
        if count < 1 or count > 64:
            fail(f"--ranks: found {count}, expected 1 to 64")


def run(arguments):
    arguments.folder = arguments.folder.resolve()
    arguments.build = arguments.build.resolve()
    (arguments.folder / "fidelity").mkdir(parents=True, exist_ok=True)
    check_arguments(arguments)
    for number in [signal.SIGTERM, signal.SIGHUP, signal.SIGINT]:
        signal.signal(number, lambda n, _: sys.exit(128 + n))
    calibrations = Calibrations(
        (arguments.calibration or
         arguments.folder / "fidelity" / "calibration").resolve(), arguments)
    print(f"reproduced by: tools/bench {shlex.join(sys.argv[1:])}")
    print(f"{os.cpu_count()} cores; {arguments.rounds} rounds of about "
          f"{arguments.seconds:g} s, taking turns; rounds give the medians of "
          "their steps")
    build_models(arguments)
    arguments.cores = Cores()
    calibrations.measure_host()
    results = {}
    for name in arguments.environments:
        environment = Environment(name, arguments, calibrations)
        if environment.kind != "hosts":
            results[name] = measure(environment, arguments)
            continue
        network.check_rights()
        with network.Cluster(max(arguments.ranks)) as cluster:
            environment.cluster = cluster
            if environment.rate != "unshaped":
                cluster.shape(environment.rate)
            calibrations.measure_hosts(environment, arguments.ranks)
            results[name] = measure(environment, arguments)
    summarise(results, arguments)
    if arguments.csv:
        write_csv(arguments.csv, results)
        print(f"table written to '{arguments.csv}'")
