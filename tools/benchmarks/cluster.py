#===- cluster.py - ways to synchronise on a slow network ----------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
#===----------------------------------------------------------------------===#
"""Training on a cluster of network namespaces, side by side with PyTorch DDP.

Builds hosts with links of a given rate on this machine, runs programs of
Partita over MPI across them, one rank per host, and PyTorch's
DistributedDataParallel over gloo on the same networks, samples, batch and
optimizer (plain SGD), with one thread for each rank. All take turns in rounds,
so that what else the machine does meets all alike; a step's time is the mean
over the steps of a round after the warm-up, and the table gives the median of
the rounds and their range. Bytes are counted on the links.

Three networks: `connected` keeps its weights in two wide layers,
`convolutional` has few weights, and batch normalisation by each rank's own
samples, and `transformer` is a GPT of four blocks.

With --to-loss, DDP also trains with Adam on real data (Debian's
dataset-fashion-mnist or perl-doc), and the others until they are at its lowest
validation loss; under gossip with AccumAdam. Evaluation is not timed.

With --pipeline, two hosts train a language model with AdamW instead. Partita
profiles them and plans from that alone, and takes turns with PyTorch's FSDP and
torch.distributed.pipelining, and with one rank. Then the second host is slowed
down and profiled again. The defaults become --rate 100mbit --hosts 2 --batch 8
--steps 1 --warm-up 1 --rounds 1 --straggler 3; FSDP does not warm up.

Needs root, iproute2 and Open MPI. Everything is removed in the end, and what a
killed run has left behind at the start of the next.
"""

import json
import os
import pathlib
import re
import shlex
import signal
import statistics
import subprocess
import sys

import cluster_nets
import cluster_pipeline
import network
import real_data

LEARNING_RATE = 0.01
BATCHES = 4
PORT = 29500
DDP = pathlib.Path(__file__).resolve().parent / "ddp.py"
THROTTLE = DDP.with_name("throttle.py")
SHARE = re.compile(r"[1-9]\d*%")

# Of --to-loss: Adam's rate, the evaluations in DDP's run, their samples, and
# how many times as many steps as DDP the others may take.
ADAM_RATE = 0.001
EVALUATIONS = 10
TEST_SAMPLES = 512
ALLOWANCE = 1.5

# Name, arguments of `partita compile`, and by which rule bytes are predicted.
CONFIGURATIONS = [
    ("overlap off", "--overlap off", "reduced"),
    ("overlap on", "--overlap on", "reduced"),
    ("all_reduce", "--sync '*=all_reduce'", "reduced"),
    ("parameter_server", "--sync '*=parameter_server'", "reduced"),
    ("factor_broadcast", "--sync '*fc*=factor_broadcast'", "factors"),
    ("poseidon", "--sync=poseidon", "best"),
    ("gossip", "--sync gossip:exp", 1),
    ("gossip every 4", "--sync gossip:exp --mix-every 4", 4),
]


# The defaults of options, without and with --pipeline.
DEFAULTS = {
    "rate": (["1gbit", "100mbit"], ["100mbit"]), "straggler": (1, 3),
    "hosts": (4, cluster_pipeline.HOSTS), "batch": (16, 8), "steps": (8, 1),
    "warm_up": (2, 1), "rounds": (3, 1)}


def add_options(parser):
    parser.add_argument("--pipeline", nargs="?", metavar="MODEL",
                        const="HuggingFaceTB/SmolLM2-135M-Instruct",
                        help="compare pipelines of a Llama from the Hugging "
                        "Face Hub or a folder (default %(const)s)")
    parser.add_argument("--length", type=int, default=64,
                        help="with --pipeline, tokens of a sample (default 64)")
    parser.add_argument("--profile-minutes", type=float, default=0.5,
                        help="with --pipeline, the limit of each profile")
    parser.add_argument("--memory", type=int, default=1300, metavar="MB",
                        help="with --pipeline, the memory that plans may use "
                             "on each of the even hosts (default 1300)")
    parser.add_argument("--slowed-only", action="store_true",
                        help="with --pipeline, measure only Partita with the "
                             "slowed host, and each host alone")
    parser.add_argument("--nets", nargs="+", default=list(cluster_nets.NETS),
                        choices=list(cluster_nets.NETS))
    parser.add_argument("--rate", nargs="+",
                        help="rates of the links, default 1gbit 100mbit; 80%% "
                        "is the rate at which the weights take that share of a "
                        "step without communication")
    parser.add_argument("--delay", metavar="MS[+JITTER]",
                        help="delay of every link in each direction; a packet "
                        "passes two links")
    parser.add_argument("--straggler", type=float, metavar="FACTOR",
                        help="slow the last host down by this factor")
    parser.add_argument("--to-loss", type=int, default=0, metavar="STEPS",
                        help="also measure the time to the validation loss "
                        "that DDP reaches in so many steps")
    parser.add_argument("--hosts", type=int,
                        help="hosts, each with one rank (default 4)")
    parser.add_argument("--batch", type=int,
                        help="samples per rank and step (default 16)")
    parser.add_argument("--steps", type=int,
                        help="measured steps in a round (default 8)")
    parser.add_argument("--warm-up", type=int,
                        help="steps before those (default 2)")
    parser.add_argument("--rounds", type=int)
    parser.add_argument("--compile", action="store_true",
                        help="also run DDP's script with partita_torch.compile")
    parser.add_argument("--fsdp", action="store_true",
                        help="let that script use fully_shard in place of DDP")
    parser.add_argument("--rows", nargs="+", metavar="NAME",
                        choices=[name for name, _, _ in CONFIGURATIONS],
                        help="only these of the usual list: %(choices)s")
    parser.add_argument(
        "--configuration", action="append", metavar="NAME=ARGUMENTS",
        help="compare these arguments of `partita compile` under this name, "
        "in place of the usual list; may be repeated")
    parser.add_argument("--without-pytorch", action="store_true",
                        help="measure Partita's programs only")
    parser.add_argument("--json", type=pathlib.Path, metavar="FILE",
                        help="also write all figures to FILE")
    parser.add_argument("--keep", action="store_true",
                        help="leave the hosts as they are in the end, to look "
                        "at; the next run removes them")


def fail(text):
    sys.exit(f"bench cluster: error: {text}")


class Side:
    """One row of a table: something that trains, and what was measured.

    `start` of a derived class starts it and returns the processes; rank 0
    writes its metrics to the given file."""

    def __init__(self, name, rule=None):
        self.name, self.rule = name, rule
        self.evaluations = []
        self.seconds, self.sent, self.first_loss = [], [], None

    def run(self, bench, cluster, steps, hosts):
        """Runs on `hosts` hosts; returns the lines of rank 0's metrics."""
        metrics = cluster.folder / "metrics.jsonl"
        metrics.unlink(missing_ok=True)
        log = open(cluster.folder / "log", "w+")
        children = self.start(bench, cluster, steps, hosts, metrics, log)
        try:
            for child in children:
                child.wait(timeout=steps * 60 + 300)
        except subprocess.TimeoutExpired:
            fail(f"{self.name} has not ended in time on {hosts} hosts")
        if any(child.returncode for child in children):
            log.seek(0)
            fail(f"{self.name} has failed:\n{log.read()}")
        lines = [json.loads(line) for line in open(metrics)]
        self.evaluations = [(line["eval_after_step"], line["eval_loss"])
                            for line in lines if "eval_loss" in line]
        return [line for line in lines if "step" in line]

    def measure(self, bench, cluster, hosts, warm_up_sent=None):
        arguments = bench.arguments
        before = cluster.sent_bytes()
        lines = self.run(bench, cluster, arguments.warm_up + arguments.steps,
                         hosts)
        sent = [b - a for a, b in zip(before, cluster.sent_bytes())]
        ends = [line["seconds"] for line in lines]
        if len(ends) != arguments.warm_up + arguments.steps:
            fail(f"{self.name} has made {len(ends)} steps, expected "
                 f"{arguments.warm_up + arguments.steps}")
        self.seconds.append(
            (ends[-1] - ends[arguments.warm_up - 1]) / arguments.steps)
        if warm_up_sent:
            self.sent.append(statistics.mean(
                (s - w) / arguments.steps
                for s, w in zip(sent, warm_up_sent)))
        self.first_loss = lines[0]["loss"]

    def learn(self, bench, cluster, steps):
        """Returns the step, the time and the loss of each evaluation."""
        ends = [line["seconds"] for line in
                self.run(bench, cluster, steps, bench.arguments.hosts)]
        # The first step starts up, and those after an evaluation include it.
        pace = statistics.mean(ends[i] - ends[i - 1] for i in range(1, steps)
                               if i % bench.eval_every)
        return [(step, step * pace, loss) for step, loss in self.evaluations]

    def warm_up_sent(self, bench, cluster, hosts):
        """What starting and the warm-up send."""
        before = cluster.sent_bytes()
        self.run(bench, cluster, bench.arguments.warm_up, hosts)
        return [b - a for a, b in zip(before, cluster.sent_bytes())]


class Program(Side):
    """A program of Partita."""

    def __init__(self, name, program, rule=None):
        super().__init__(name, rule)
        self.program = program

    def start(self, bench, cluster, steps, hosts, metrics, log):
        command = [str(self.program), "--threads", "1", "--data",
                   str(bench.data), "--no-shuffle", "--quiet", "--epochs",
                   str(steps // BATCHES + 1), "--steps", str(steps)]
        if bench.test:
            command += ["--eval-data", str(bench.test), "--eval-every",
                        str(bench.eval_every)]
        return self.launch(bench, cluster, command, hosts, metrics,
                           stdout=log, stderr=subprocess.STDOUT)

    @staticmethod
    def launch(bench, cluster, command, hosts, metrics, **streams):
        return [cluster.start_mpi(command + ["--metrics", str(metrics)],
                                  last_prefix=bench.prefix(hosts - 1),
                                  **streams)]


class Crowd(Program):
    """The program of one rank on every host, without communication. The last
    host's times count, since it may be the straggler."""

    @staticmethod
    def launch(bench, cluster, command, hosts, metrics, **streams):
        return [cluster.start(
            host, [*bench.prefix(host), *command, "--ranks", "1", "--metrics",
                   f"{metrics}{host if host < hosts - 1 else ''}"], **streams)
                for host in range(hosts)]


class Ddp(Side):
    """PyTorch's DistributedDataParallel."""

    def variables(self, bench):
        return {}

    def start(self, bench, cluster, steps, hosts, metrics, log):
        words = [bench.net, bench.data, bench.arguments.batch, steps,
                 bench.optimizer, bench.learning_rate, metrics]
        if bench.test:
            words += [bench.test, bench.eval_every]
        children = []
        for rank in range(hosts):
            environment = dict(
                os.environ, RANK=str(rank), WORLD_SIZE=str(hosts),
                MASTER_ADDR=cluster.address(0), MASTER_PORT=str(PORT),
                GLOO_SOCKET_IFNAME="eth0", OMP_NUM_THREADS="1",
                SHARDS="1" if bench.arguments.fsdp else "", **self.variables(bench))
            children.append(cluster.start(
                rank, [*bench.prefix(rank), sys.executable, str(DDP),
                       *map(str, words)],
                env=environment, stdout=log, stderr=subprocess.STDOUT))
        return children


class CompiledDdp(Ddp):
    """The same script, with partita_torch.compile around its wrapper."""

    def variables(self, bench):
        commands = bench.arguments.build.resolve() / "bin"
        return {"COMPILES": "1", "PYTHONPATH": str(DDP.parents[1] / "python"),
                "PATH": f"{commands}:{os.environ['PATH']}"}


class Bench:
    """The comparison on one network."""

    optimizer, gossip_optimizer, learning_rate = "sgd", "sgd", LEARNING_RATE
    test = None

    def __init__(self, net, arguments):
        self.net, self.arguments = net, arguments
        self.folder = arguments.folder / "cluster" / net
        self.data = self.folder / "data"
        self.module = cluster_nets.build(net)
        self.computation = None
        self.write_inputs()

    def write_inputs(self):
        samples = self.arguments.batch * self.arguments.hosts * BATCHES
        real_data.write(self.data,
                        *cluster_nets.random_samples(self.net, samples))
        cluster_nets.export(self.net, self.folder / "model.onnx")

    def prefix(self, host):
        """What precedes a command on this host."""
        factor = self.arguments.straggler
        if factor == 1 or host != self.arguments.hosts - 1:
            return []
        return [sys.executable, str(THROTTLE), str(factor)]

    def resolve(self, rate):
        """The rate that a share of the computation stands for."""
        if not SHARE.fullmatch(rate):
            return rate
        seconds = self.computation * int(rate[:-1]) / 100
        bits = 32 * cluster_nets.parameter_count(self.module)
        return f"{max(1, round(bits / seconds / 1e6))}mbit"

    def compile(self, name, ranks, options, rate=None):
        """A program, or None and the reason when it is refused."""
        program = self.folder / name.replace(" ", "-").replace("/", "-")
        optimizer = (self.gossip_optimizer if "gossip" in options else
                     self.optimizer)
        result = subprocess.run(
            [self.arguments.build / "bin" / "partita", "compile",
             self.folder / "model.onnx", "--ranks", str(ranks), "--batch",
             str(ranks * self.arguments.batch), "--loss", "cross_entropy",
             "--class-axis=-1", "--optimizer", *optimizer.split(), "--lr",
             str(self.learning_rate), "--batch-norm", "local", "-o", program,
             *(["--network", rate] if rate else []), *shlex.split(options)],
            stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
        if result.returncode:
            return None, result.stdout.strip().split("\n")[0]
        return program, None

    def sides(self, rate):
        """What is compared over the network, and what is not possible."""
        sides, refused = [], []
        for name, options, rule in chosen(self.arguments):
            program, reason = self.compile(name, self.arguments.hosts, options,
                                           rate)
            if program:
                sides.append(Program(name, program, rule))
            else:
                refused.append((name, options, reason))
        if not sides:
            fail("no configuration could be compiled: " +
                 "; ".join(f"{name}: {reason}" for name, _, reason in refused))
        if not self.arguments.without_pytorch:
            if self.arguments.compile:
                sides.append(CompiledDdp("partita_torch.compile"))
            sides.append(Ddp("PyTorch FSDP") if self.arguments.fsdp
                         else Ddp("PyTorch DDP", "reduced"))
        return sides, refused

    def run_alone(self, cluster):
        """The time of a step without communication."""
        program, reason = self.compile("one rank", 1, "")
        if not program:
            fail(f"the program for one rank could not be compiled: {reason}")
        hosts = self.arguments.hosts
        sides = [(Crowd("one rank alone", program), 1),
                 (Crowd(f"{hosts} ranks at once", program), hosts)]
        if not self.arguments.without_pytorch:
            sides.append((Ddp("PyTorch, one rank alone"), 1))
        for _ in range(self.arguments.rounds):
            for side, ranks in sides:
                side.measure(self, cluster, ranks)
        self.computation = statistics.median(sides[1][0].seconds)
        print(f"\n{self.net}: {cluster_nets.parameter_count(self.module)} "
              f"parameters, {self.arguments.batch} samples per rank; "
              "computation only, measured")
        for side, _ in sides:
            print(f"  {side.name:<24}{times(side)}", flush=True)
        return [result(side, self, "none", None) for side, _ in sides]

    def run_at(self, cluster, rate):
        cluster.shape(rate)
        hosts = self.arguments.hosts
        sides, refused = self.sides(rate)
        starts = [side.warm_up_sent(self, cluster, hosts) for side in sides]
        for _ in range(self.arguments.rounds):
            for side, start in zip(sides, starts):
                side.measure(self, cluster, hosts, start)
        print(f"\n{self.net}: {hosts} hosts, links of {rate}; measured, "
              "bytes on the wire beside those predicted by the cost table")
        print(f"  {'configuration':<24}{'step ms':>10}  {'range':<18}"
              f"{'samples/s':>10}{'MB sent':>10}{'predicted':>11}{'ratio':>7}"
              f"{'/ computation':>15}{'peer / this':>12}")
        results = []
        for side in sides:
            predicted = side.rule and cluster_nets.predicted_bytes(
                self.module, side.rule, self.arguments.batch, hosts)
            results.append(result(side, self, rate, predicted))
            sent = statistics.median(side.sent)
            seconds = statistics.median(side.seconds)
            line = (f"  {side.name:<24}{times(side)}"
                    f"{hosts * self.arguments.batch / seconds:>10.0f}"
                    f"{sent / 1e6:>10.2f}")
            line += (f"{predicted / 1e6:>11.2f}{sent / predicted:>7.2f}"
                     if predicted else " " * 18)
            line += f"{seconds / self.computation:>15.2f}"
            if isinstance(sides[-1], Ddp):
                gain = statistics.median(
                    a / b for a, b in zip(sides[-1].seconds, side.seconds))
                line += f"{gain:>12.2f}"
            print(line, flush=True)
        for name, options, reason in refused:
            print(f"  {name:<24}not measured: {options}: {reason}")
        check_losses(sides)
        return results


class Race(Bench):
    """The time to the validation loss that DDP reaches, on real data."""

    optimizer, learning_rate = "adam", ADAM_RATE
    # Moments advance every fourth step, and 0.66 is 0.9 to the fourth.
    gossip_optimizer = "accum_adam --beta1 0.66"

    def write_inputs(self):
        arguments = self.arguments
        self.eval_every = arguments.to_loss // EVALUATIONS
        self.steps = int(ALLOWANCE * EVALUATIONS) * self.eval_every
        self.data, self.test = self.folder / "train", self.folder / "test"
        counts = {"train": self.steps * arguments.batch * arguments.hosts,
                  "test": TEST_SAMPLES}
        parts = cluster_nets.real_samples(self.net, counts, self.folder)
        for part, arrays in parts.items():
            real_data.write(self.folder / part, *arrays)

    def run_at(self, cluster, rate):
        *programs, ddp = self.sides(rate)[0]
        curves = {ddp.name: ddp.learn(self, cluster,
                                      EVALUATIONS * self.eval_every)}
        _, ddp_seconds, target = min(curves[ddp.name], key=lambda x: x[2])
        for side in programs:
            curves[side.name] = side.learn(self, cluster, self.steps)
        print(f"\n{self.net}: time to the validation loss {target:.4f}, "
              f"evaluated every {self.eval_every} steps; measured once")
        print(f"  {'configuration':<24}{'steps':>10}{'seconds':>10}"
              f"{'DDP / this':>12}")
        for name, curve in curves.items():
            step, seconds, loss = next(
                (point for point in curve if point[2] <= target), curve[-1])
            print(f"  {name:<24}{step:>10}{seconds:>10.1f}" +
                  (f"{ddp_seconds / seconds:>12.2f}" if loss <= target else
                   f"  not reached: {loss:.4f}"), flush=True)
        return [{**setting(self, rate, name), "step_seconds_loss": curve}
                for name, curve in curves.items()]


def times(side):
    low, high = min(side.seconds), max(side.seconds)
    span = f"{1e3 * low:.1f} to {1e3 * high:.1f}"
    return f"{1e3 * statistics.median(side.seconds):>10.1f}  {span:<18}"


def setting(bench, rate, name):
    arguments = bench.arguments
    return {
        "net": bench.net, "rate": rate, "hosts": arguments.hosts,
        "delay": arguments.delay, "straggler": arguments.straggler,
        "configuration": name, "samples_per_rank": arguments.batch}


def result(side, bench, rate, predicted):
    return {
        **setting(bench, rate, side.name),
        "step_seconds_measured": side.seconds,
        "bytes_sent_per_rank_measured": side.sent,
        "bytes_sent_per_rank_predicted": predicted,
        "first_loss": side.first_loss}


def check_losses(sides):
    """The same first loss: all sides do the same work."""
    expected = sides[0].first_loss
    for side in sides:
        if abs(side.first_loss - expected) > 1e-4 * abs(expected):
            fail(f"the first loss is {side.first_loss} with {side.name} and "
                 f"{expected} with {sides[0].name}")


def chosen(arguments):
    if not arguments.configuration and not arguments.rows:
        return CONFIGURATIONS
    configurations = [row for row in CONFIGURATIONS
                      if row[0] in (arguments.rows or [])]
    for text in arguments.configuration or []:
        name, equals, options = text.partition("=")
        if not equals or not name:
            fail(f"'{text}' is not of the form NAME=ARGUMENTS")
        rules = {n: rule for n, _, rule in CONFIGURATIONS}
        configurations.append((name, options, rules.get(name)))
    return configurations


def check_arguments(arguments):
    for name, defaults in DEFAULTS.items():
        if getattr(arguments, name) is None:
            setattr(arguments, name, defaults[bool(arguments.pipeline)])
    if arguments.pipeline and (
            arguments.hosts != cluster_pipeline.HOSTS or arguments.to_loss or
            arguments.rows or any(map(SHARE.fullmatch, arguments.rate))):
        fail("--pipeline runs on two hosts, and takes no --rows, --to-loss or "
             "rate in per cent")
    if arguments.pipeline and (arguments.batch % 2 or arguments.length < 2):
        fail("--pipeline needs an even --batch, and a --length of at least 2")
    for name, least in [("hosts", 2), ("batch", 1), ("steps", 1),
                        ("warm_up", 1), ("rounds", 1), ("straggler", 1)]:
        if not getattr(arguments, name) >= least:
            fail(f"--{name.replace('_', '-')} is {getattr(arguments, name)}, "
                 f"expected at least {least}")
    if arguments.slowed_only and not (arguments.pipeline and
                                      arguments.straggler > 1):
        fail("--slowed-only needs --pipeline, and a --straggler above 1")
    if arguments.hosts > 200:
        fail(f"--hosts is {arguments.hosts}, expected at most 200")
    for rate in arguments.rate:
        if not SHARE.fullmatch(rate):
            network.bits_per_second(rate)
    if arguments.delay is not None:
        network.check_delay(arguments.delay)
    if arguments.to_loss and arguments.to_loss < 2 * EVALUATIONS:
        fail(f"--to-loss is {arguments.to_loss}, expected at least "
             f"{2 * EVALUATIONS}")
    if arguments.to_loss and arguments.without_pytorch:
        fail("--to-loss takes its target from PyTorch; drop --without-pytorch")
    if not (arguments.build / "bin" / "partita").exists():
        fail(f"{arguments.build / 'bin' / 'partita'} is missing; build it with "
             "tools/quickstart, or name a build with --build")


def stop(number, _):
    raise SystemExit(128 + number)


def run(arguments):
    arguments.folder = arguments.folder.resolve()
    arguments.build = arguments.build.resolve()
    for number in [signal.SIGTERM, signal.SIGHUP, signal.SIGINT]:
        signal.signal(number, stop)
    try:
        check_arguments(arguments)
        network.check_rights()
        run_all(arguments)
    except network.NetworkError as error:
        fail(error)


def run_all(arguments):
    print(f"{arguments.hosts} hosts on {os.cpu_count()} cores, one rank and "
          f"one thread each; {arguments.rounds} rounds of {arguments.steps} "
          f"steps after {arguments.warm_up}, taking turns; PyTorch "
          f"{cluster_nets.torch.__version__}")
    if arguments.delay:
        print(f"every link delays by {arguments.delay} ms in each direction")
    if arguments.straggler != 1:
        which = "a slowed host" if arguments.pipeline else "the last host"
        print(f"{which} is {arguments.straggler:g} times slower")
    results = []
    with network.Cluster(arguments.hosts, keep=arguments.keep) as cluster:
        if arguments.delay:
            cluster.delay(arguments.delay)
        for rate in arguments.rate if arguments.pipeline else []:
            given = chosen(arguments) if arguments.configuration else []
            results += cluster_pipeline.run(arguments, cluster, rate,
                                            [row[:2] for row in given])
        for net in [] if arguments.pipeline else arguments.nets:
            bench = Bench(net, arguments)
            race = Race(net, arguments) if arguments.to_loss else None
            results += bench.run_alone(cluster)
            for rate in map(bench.resolve, arguments.rate):
                results += bench.run_at(cluster, rate)
                if race:
                    results += race.run_at(cluster, rate)
    if arguments.json:
        arguments.json.write_text(json.dumps(results, indent=1) + "\n")
