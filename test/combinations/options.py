# ===- options - what is combined, and what is refused ---------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""The options of partita compile, in groups of alternatives.

To add an option, add a line to OPTIONS. If it changes what is trained, teach
reference.py what it means.
"""

import re

# A large eps keeps rounding from deciding the sign of an update.
ADAPTIVE = "--lr 0.01 --eps 0.01 --weight-decay 0.1"

# The first of a group is its default. Words in braces are filled in by
# flags_of().
OPTIONS = {
    "batch": ["--batch 12", "--batch 11"],
    "loss": [
        "{usual_loss}",
        "--loss cross_entropy --class-axis -1 --output logits",
        "--loss mse",
        "--loss l1",
        "--loss huber --huber-delta 2.5",
        "--loss bce --output-kind logits",
        "--loss penalty.onnx --loss logits=l1 --loss logits=mse:0.5",
        "--loss output:means",
        "--loss output:in_batch",
        "--loss output:symmetric",
    ],
    "smoothing": ["", "--label-smoothing 0.1"],
    "class weights": ["", "--class-weights 1,2,0.5,1,3,1,0.25"],
    "ignored class": ["", "--ignore-index 2"],
    "balancing": ["", "--balancing-loss 0.5"],
    "optimizer": [
        "--optimizer sgd --lr 0.1",
        "--lr 0.05 --momentum 0.8 --nesterov --weight-decay 0.1",
        f"--optimizer adam {ADAPTIVE} --beta1 0.8 --beta2 0.9",
        f"--optimizer adamw {ADAPTIVE}",
        f"--optimizer adamw_8bit {ADAPTIVE}",
        f"--optimizer rmsprop {ADAPTIVE} --alpha 0.9 --centered --momentum 0.5",
        f"--optimizer accum_adam {ADAPTIVE} --accum-window 3",
        f"--optimizer accum_adamw {ADAPTIVE} --accum-window 2",
        f"--optimizer adagrad {ADAPTIVE} --lr-decay 0.2 --initial-accumulator-value 0.001",
        "--optimizer adadelta --lr 0.2 --eps 0.01 --rho 0.5",
        # These steps enlarge the rounding of a gradient less than the usual ones.
        f"--optimizer muon {ADAPTIVE} --momentum 0.8 --no-nesterov --update-rms 0 "
        "--ns-steps 2 --ns-a 2 --ns-b -1.5 --ns-c 0.5 --ns-eps 0.01",
        "--optimizer adafactor --lr 0.03 --eps1 0.01 --eps2 0.1 --beta2-decay -0.6 "
        "--clip-threshold 1.1",
    ],
    "average": ["", "--ema 0.6"],
    "clipping": ["", "--clip-norm 0.1"],
    "groups": [
        "",
        "--group *:lr_scale=0.5 --group blocks.*:weight_decay=0.3",
        "--group *:schedule=1 --group dense:optimizer=adadelta,eps=0.01,lr_scale=2",
    ],
    "freezing": ["", "--freeze stem", "--freeze * --unfreeze out"],
    "roles": ["", "--role dense.bias=constant --find-weights by-storage", "--role @doubtful=guessed"],
    "adapters": [
        "",
        "--lora mix=2 --lora dense=3 --lora-alpha 4 --lora-dropout 0.2",
        "--lora stem=2 --lora mix=1 --seed 5 --fold-lora-scale on",
    ],
    "frozen type": [
        "",
        "--frozen-type fp32",
        "--freeze dense --frozen-type bf16",
        "--freeze dense --frozen-type nf4",
    ],
    "dropout": ["", "--dropout off", "--dropout 0.3", "--dropout dense=0.2"],
    "batch norm": [
        "",
        "--batch-norm global",
        "--batch-norm local",
        "--batch-norm frozen",
    ],
    "precision": [
        "",
        "--precision bf16",
        "--precision bf16 --eval-precision bf16 --attention auto",
        "--precision tf32 --eval-precision tf32",
        "--precision fp16 --loss-scale 128",
        "--precision fp16 --loss-scale 128 --eval-precision fp16 --attention fast",
    ],
    "state type": ["", "--state-type bf16"],
    "comm precision": ["", "--comm-precision bf16"],
    "fusion": ["", "--fuse-layers off"],
    "micro-batches": ["", "--micro-batch 2", "--micro-batch {sizes}"],
    "recomputation": [
        "",
        "--recompute *",
        "--recompute blocks.*",
        "--recompute 60%",
        "--recompute auto",
    ],
    "offloading": [
        "",
        "--offload optimizer,activations",
        "--offload optimizer,master,activations,frozen,gradients,weights",
    ],
    "row slices": ["", "--row-slice 5"],
    "ranks": [
        "--ranks 2",
        "",
        "--ranks 3",
        "--ranks 3 --split moe.*=expert:data=2/1/2",
        "--ranks 4 --zero-group 2",
        "--grid d=2 --split *=batch:d={most}/3",
        "--grid 2:model",
        "--grid 2:domain",
        "--grid 2x2",
        "--grid 2x2:paper",
        "--layout dp=2,tp=2",
        "--layout dp=2,ep=2,tp=2",
    ],
    # Each has two pipeline ranks, the wider of which is as "ranks" says.
    "pipeline": [
        "",
        "--pipeline 2",
        "--pipeline 4 --pipeline-placement v --pipeline-schedule zero-bubble",
        "--pipeline 3 --pipeline-placement ends --pipeline-schedule gpipe",
        "--stage dense=1 --pipeline-warmup 2 --pipeline-widths {width},1",
    ],
    "sync": [
        "",
        "--sync all_reduce:ring --sync blocks.*=all_reduce:tree",
        "--sync all_reduce:hierarchical --sync blocks.*=all_reduce:direct",
        "--sync parameter_server",
        "--sync parameter_server --servers 2",
        "--sync factor_broadcast",
        "--sync poseidon",
        "--sync zero2 --sync blocks.*=zero3",
        "--sync gossip",
        "--sync gossip:ring --mix-every 2",
        "--sync diloco --mix-every 2 --outer-lr 0.9 --outer-momentum 0.5",
        "--sync diloco --mix-every 3 --mix-delay 0 --mix-bits 16",
        "--sync diloco:solo --expected-steps 100",
    ],
    "zero": ["", "--zero 0", "--zero 1", "--zero 2", "--zero 3"],
    "state shares": ["", "--state-shares {weights}"],
    "machine": ["", "--machine unequal.yaml"],
    "search": [
        "--search off",
        "",
        "--search on --ties off",
        "--search on --allow gossip --jitter 0.2",
        "--allow diloco --mix-bits 32",
    ],
    "plan file": ["", "--plan plan.json"],
    "buckets": ["", "--bucket-size 128 --network 10mbit"],
    "overlap": [
        "",
        "--overlap off",
        "--overlap-steps off",
        "--priorities off --overlap-halos off",
    ],
    "target": ["", "--target cuda"],
    "samples": [
        "",
        "--data own.py:samples --workers 2",
        "--data files",
        "--data own.py:loader --workers 2",
    ],
    "engines": ["", "--autotune"],
    # Such an entry may be left out under replicas only, as test_pairs.py checks.
    "entries": ["", "--entry batch=7,optional", "--eval-entry optional"],
}

# The groups that test_function_pairs.py adds. Its rows all have --function.
OF_FUNCTIONS = {
    "function": ["--function"],
    "gradients": ["", "--gradients none", "--gradients weights{float_input}"],
    "mode": ["", "--function-mode training", "--function-mode evaluation"],
    "weights layout": ["", "--weights-layout first", "--weights-layout rows"],
    "data layout": ["", "--data-layout first", "--data-layout replicated"],
}

# A function refuses the options that match, with the name of one of their flags.
NOT_OF_FUNCTIONS = (
    "^(loss|smoothing|class weights|ignored class|balancing|optimizer|average"
    "|clipping|groups|state type|comm precision|micro-batches|offloading|pipeline"
    "|state shares|entries): .|nf4|--eval-precision|--loss-scale|--zero-group"
    "|--zero [123]|parameter_server|zero2|gossip|diloco"
)

# These groups are options of the program, which the compiler does not get.
OF_THE_PROGRAM = ["samples", "engines"]

# What a plan file holds. With --plan, these groups are given to the command that
# writes the file, and not to the one that reads it.
PLANNED = [
    "micro-batches",
    "recomputation",
    "offloading",
    "row slices",
    "ranks",
    "pipeline",
    "sync",
    "zero",
    "state shares",
    "search",
]

# These take time, so a row gets them only for the sake of a pair.
SLOW = r"^search: (?!--search off)|--plan|--target cuda|--recompute auto"

# Flags of partita compile that are not combined, and why.
IRRELEVANT = {
    "--dim": "fixes a shape",
    "--shape": "fixes a shape",
    "--set-input": "makes a constant, which is like the others",
    "--output-kind": "probabilities need a model that gives them, as in serving",
    "--num-labels": "makes another model before the import, like any other",
    "--strict": "turns notes of the import into errors",
    "--no-strict": "turns errors of the import into notes",
    "--train-constants": "makes more parameters, which are like the others",
    "--init": "changes only start values",
    "--mix-bits": "rounds beyond the tolerance of a row, with 4 or 8 bits",
    "--speeds": "makes a machine, as --machine does",
    "--arch": "is for the C++ compiler",
    "--cpu-arch": "is for the C++ compiler",
    "--cudnn": "changes prices, as --machine does",
    "--config": "gives other flags their values",
    "--emit": "chooses the output",
    "--cache-dir": "chooses where the output is kept",
    "--cached": "chooses where the output is kept",
    "--save-temps": "chooses the output",
    "--mlir-print-ir-after-all": "changes only messages",
    "--mlir-print-ir-after": "changes only messages",
    "--mlir-print-ir-before": "changes only messages",
    "--mlir-timing": "changes only messages",
    "--debug-only": "changes only messages",
    "--unproven": "must not be needed",
    "--quiet": "changes only messages",
    "--verbose": "changes only messages",
    "--help": "changes only messages",
}

PENALTY = """<ir_version: 10, opset_import: ["": 17]>
penalty (float[] logits) => (float[] squares) { squares = Mul(logits, logits) }"""

# Two kinds of slow devices with fast links, so that a search uses them.
MACHINE = """groups:
  - {nodes: 1, devices: 3, kind: quick, memory: 8 GB, flops: 30 M, bandwidth: 1 GB/s}
  - {nodes: 1, devices: 3, kind: slow, memory: 4 GB, flops: 10 M, bandwidth: 1 GB/s}
links: {inside: nvlink-3, between: infiniband-100}
"""

CLASS_OPTIONS = "--label-smoothing|--class-weights|--ignore-index"
CONTRASTIVE, GOSSIP = "in_batch|symmetric", "--sync (gossip|diloco)"
ALL_DEVICES = "ranks: $", "--machine", "pipeline: $"
STAGES, UNEQUAL = "pipeline: .", ("--pipeline-widths", "ranks: --[rg]")
OWN_STATISTICS = "model: cnn", GOSSIP, "batch norm: (?!.*frozen)"

# What the compiler says, and the options that together make it say so. Each is
# a regular expression for "GROUP: FLAGS" or "model: NAME". Rows avoid these
# combinations, so that they hide no other pair; they are compiled on their own.
REFUSALS = [
    ("has no output", "model: (?!own)", "--loss output:"),
    ("no layer of experts", "model: (?!experts)", "--balancing-loss"),
    ("no node matches", "model: (?!experts)", "=expert"),
    ("no layer of experts", "model: (?!experts)", "ep=2"),
    ("along which the replicas lie", "model: experts", "=expert|ep=2", GOSSIP),
    ("belongs to --loss", "--loss (?!cross)", CLASS_OPTIONS),
    ("belongs to --loss", "model: (own|packed)", "usual_loss", CLASS_OPTIONS),
    ("--target cuda", "tf32|fp16", "target: $"),
    ("cannot accumulate", CONTRASTIVE, "--micro-batch"),
    ("values of other replicas", CONTRASTIVE, GOSSIP),
    ("shards the batch", f"{GOSSIP}(?!:solo)", "2:model|2:domain"),
    ("inside a replica", GOSSIP, "--zero [123]", "--ranks [23]|d=2"),
    ("inside a replica", GOSSIP, "--zero [123]", *ALL_DEVICES),
    ("a replica has no samples", *OWN_STATISTICS, "{sizes}"),
    (
        "a replica has no samples",
        *OWN_STATISTICS,
        "micro-batch 2",
        "11$",
        "d=2",
    ),
    ("in every micro-step", "factor_broadcast", "--micro-batch"),
    ("can be combined so", "model: cnn", "factor_b", "--unfreeze|--lora stem"),
    ("can be combined so", "factor_b", CONTRASTIVE, "--freeze [d*]|--lora|=constant"),
    ("can be combined so", "factor_b", "symmetric"),
    ("can be combined so", "factor_b", "output:means", "--unfreeze|--lora"),
    (
        "divides by a count",
        "model: (own|packed)",
        "usual_loss",
        "--servers",
        "--micro",
    ),
    ("--offload cannot be combined", "--offload", "--servers"),
    ("averages weights and moments", "--sync gossip", "--state-type|8bit"),
    ("keep their state in fp32", "--servers", "--state-type|8bit"),
    ("no parameter for them", "--servers", "adafactor"),
    ("no parameter for them", "--servers", "muon", "--lora"),
    ("no parameter for them", "--servers", "ranks: $"),
    # Sequence parallelism leaves them the gradients of a transformer's norms.
    ("no parameter for them", "--servers", "2:model", "model: (cnn|own|experts)"),
    ("each of the 6 ranks", "--state-shares", *ALL_DEVICES, "search: $"),
    (
        "each of the 6 ranks",
        "--state-shares",
        *ALL_DEVICES,
        "--ties|gossip|diloco|zero ?[123]",
    ),
    ("--servers does not work with the stages", STAGES, "--servers"),
    # Stages get micro-batches only where these change no result.
    ("in every micro-step", "factor_b", STAGES, "model: (transformer|packed)"),
    ("in every micro-step", "factor_b", STAGES, "model: cnn", "norm frozen"),
    ("in every micro-step", "factor_b", STAGES, "model: experts", "balancing: $"),
    ("in every micro-step", "factor_b", STAGES, "model: own", "^loss: (?!--loss output:)"),
    ("leave out --pipeline-widths", "--layout", "--pipeline-widths"),
    ("equal width", *UNEQUAL, f"{GOSSIP}|--state-shares"),
    ("equal width", "--pipeline-widths", "--zero-group|d=2"),
    ("equal width", "model: experts", "--pipeline-widths", "=expert"),
    ("equal width", "--pipeline-widths", "--ranks|2x2", "{sizes}"),
    (
        "belong to a shared parameter",
        "model: (transformer|packed)",
        "--pipeline-widths",
        "2:model|2x2",
    ),
    # Queries and documents go through the same layers.
    (
        "belong to a shared parameter",
        "model: own",
        "--loss output:",
        "--pipeline-widths",
        "2:model|2x2",
    ),
    ("at most the 6 devices", "--pipeline [234]", "--ranks 4|2x2|--layout", "--machine"),
    (
        "3 ranks of a pipeline rank",
        "--pipeline [234]",
        "ranks: $",
        "--machine",
        "--state-shares",
    ),
    (
        "inside a replica",
        GOSSIP,
        "--zero [123]",
        "--pipeline [234]",
        "ranks: $",
        "--machine",
    ),
]

# Rows that are always trained, each named by the options that are no default.
FIXED_ROWS = [
    # The checker must not take the mean over the classes for the loss.
    ("model: cnn", "--label-smoothing", "gossip$", "--frozen-type bf16"),
    # A replica's gradients of batch norm count by its samples.
    ("model: cnn", "gossip$", "d=2", "micro-batch 2", "cuda$", "--autotune"),
    # So does all that a model's own loss computes from sums over the batch.
    ("model: own", "output:means", "gossip$", "d=2"),
    ("model: own", "gossip$", "d=2", "micro-batch 2"),
    # Each replica counts the labels that it reads from a Dataset.
    ("model: cnn", "--class-w", "gossip$", "d=2", "own.py:s"),
    # The search keeps tokens with their samples where batch shards are uneven.
    ("model: experts", "11$", "--zero-group", "gossip$", "--allow g"),
    # A rule for all layers must not shard the experts' shares as a batch.
    ("model: experts", "--balancing", "gossip$", "d=2"),
    # A replica has no samples for the balancing loss of its last micro-batch.
    ("model: experts", "--balancing", "gossip$", "d=2", "micro-batch 2", "11$"),
    # The plan names a layer of a metric that its micro-batches leave out.
    (
        "model: own",
        "output:means",
        "micro-batch 2",
        "--pipeline-widths",
        "--ranks 2$",
        "--ties off",
    ),
    # The labels of in-batch negatives are constants, which no plan shards.
    ("model: own", "in_batch", "search: $"),
    ("model: own", "symmetric", "11$", "--ranks 3$", "--machine", "search: $"),
    # Neither data parallelism nor the best exact plan leaves replicas here.
    (
        "model: cnn",
        "--class-w",
        "2x2$",
        "{sizes}",
        "gossip$",
        "--ties",
        "--machine",
        "norm frozen",
    ),
    # Some ranks have empty buckets of several types.
    (
        "model: own",
        "--lora-dropout",
        "nf4",
        "^precision: --precision bf16$",
        "2x2$",
        "zero2",
        "--overlap off",
    ),
    # The one sample of a last micro-batch stays with its replica in a reshape.
    ("model: transformer", "--loss bce", "11$", "{sizes}", "d=2", "gossip$"),
    # A total that is sliced before its reduction holds all samples of the step.
    (
        "model: transformer",
        "--lora stem",
        "11$",
        "micro-batch 2",
        "2x2$",
        "gossip$",
    ),
    # The search needs a grid with groups, and a batch shard on each rank.
    ("model: transformer", "--zero-group", "{sizes}", "--allow gossip"),
    # Stages that share a weight round its gradient alike, also before a reshard.
    (
        "model: transformer",
        "--lora stem",
        "--comm-precision",
        "micro-batch 2",
        "2x2:paper",
        "--pipeline 2",
    ),
]


def count_ranks(flags):
    """The ranks and the batch shards that an option of "ranks" asks for."""
    if "2x2" in flags or "--layout" in flags:
        return 4, 2
    ranks = int(re.search(r"\d", flags)[0]) if flags else 1
    return ranks, 1 if re.search("model|domain", flags) else ranks


def flags_of(row, model, without=()):
    """The words of a row, which has an option of each group."""
    ranks, shards = count_ranks(row["ranks"])
    text = " ".join(row[group] for group in OPTIONS if group not in without)
    if row["pipeline"]:
        others = 1 if "--pipeline-widths" in row["pipeline"] else ranks
        text = text.replace(f"--ranks {ranks}", f"--ranks {ranks + others}")
    return text.format(
        width=2 if "2x2" in row["ranks"] else ranks,
        usual_loss=model.usual_loss,
        most=int(row["batch"].split()[1]) - 3,
        weights=",".join("3121"[:ranks]),
        sizes=",".join("3212"[:shards]),
    ).split()
