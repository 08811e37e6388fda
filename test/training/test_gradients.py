# ===- test_gradients - singular points against PyTorch -------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""Gradients where formulas have poles, kinks or several uses of one value."""

import numpy as np
import onnx
import torch
import torch.nn.functional as F
from torch import inf, nn, randint, randn, tensor
from train_harness import (
    Model,
    expect_close,
    expect_text,
    export,
    forms,
    metric,
    write_data,
)

ZEROS = [0, 0, 0, 0]
KINKS = [0, -0.0, 1, -1]
HUGE = [-200, 200, 0, 95]
BITS = tensor([0.0, 1, 1, 0])

# A function of [samples, 4], and the point at which it is differentiated.
SINGULAR = {
    "norm": (lambda x: x.norm(dim=1), ZEROS),
    "1-norm": (lambda x: x.norm(p=1, dim=1), KINKS),
    "3-norm": (lambda x: x.norm(p=3, dim=1), ZEROS),
    "0.5-norm": (lambda x: x.norm(p=0.5, dim=1), KINKS),
    "std": (lambda x: x.std(1), [2, 2, 2, 2]),
    "normalize": (F.normalize, ZEROS),
    "cosine": (lambda x: F.cosine_similarity(x[:, :2], x[:, 2:]), KINKS),
    "layer norm": (lambda x: F.layer_norm(x, (4,)), ZEROS),
    "power": (lambda x: x[:, :2] ** x[:, 2:], [0, 0, 0, 1]),
    "power 1.5": (lambda x: x**1.5, [0, 1, 2, 0]),
    "one zero factor": (lambda x: x.prod(1), [2, 0, 3, 4]),
    "two zero factors": (lambda x: x.prod(1), [2, 0, 0, 4]),
    "logsumexp": (lambda x: x.masked_fill(x < 0, -inf).logsumexp(1), HUGE),
    "logsumexp of nothing": (
        lambda x: x.masked_fill(x < 1, -inf).logsumexp(1).exp(),
        ZEROS,
    ),
    "logaddexp": (lambda x: torch.logaddexp(x, x.abs()), HUGE),
    "logsigmoid": (F.logsigmoid, HUGE),
    "bce with logits": (
        lambda x: F.binary_cross_entropy_with_logits(
            x, BITS.expand_as(x), reduction="none"
        ),
        [200, -200, 0, -95],
    ),
    "saturated bce": (
        lambda x: F.binary_cross_entropy(
            x.sigmoid(), BITS.expand_as(x), reduction="none"
        ),
        [-200, 200, 0, 1],
    ),
    "xlogy": (lambda x: torch.xlogy(x.relu(), x.relu()), [0, -1, 2, 3]),
    "sinc": (torch.sinc, KINKS),
    "atan2": (lambda x: torch.atan2(x[:, :2], x[:, 2:]), [1, -2, 0, 3]),
    "root of relu": (lambda x: x.relu().sqrt(), KINKS),
    "root of floor": (lambda x: x.floor().sqrt(), [0.5, 0, 1, 4]),
    "guarded log": (lambda x: torch.where(x > 0, x, 1).log(), KINKS),
    "saturation": (
        lambda x: (
            F.softplus(x)
            + F.mish(x)
            + F.silu(x)
            + x.tanh()
            + F.gelu(x, approximate="tanh")
        ),
        HUGE,
    ),
    "elu": (lambda x: F.elu(x) + F.selu(x) + F.celu(x, 2.0), HUGE),
    "leaky relu": (lambda x: F.leaky_relu(x, 0.2), KINKS),
    "equal maxima": (lambda x: x.amax(1), [1, 1, 0, 1]),
}


def square(x):
    return x.view(-1, 2, 2)


def image(x):
    return (x[:, :, None] * x[:, None, :].exp())[:, None]


ANY = [0.3, 1.2, -0.7, 0.5]
REGULAR = {
    "c02_max_pool_overlap": (lambda x: F.max_pool2d(image(x), 3, 2, 1), ANY),
    "c04_add": (lambda x: x + x, ANY),
    "c04_mul": (lambda x: x * x, ANY),
    "c04_matmul": (lambda x: square(x) @ square(x), ANY),
    "c04_concat": (lambda x: torch.cat([x, x], 1), ANY),
    "c04_max": (lambda x: torch.maximum(x, x), ANY),
    "c04_gemm": (
        lambda x: torch.addmm(x, x, torch.arange(16.0).view(4, 4)),
        ANY,
    ),
    "c07_layer_norm_of_two_axes": (
        lambda x: F.layer_norm(square(x), (2, 2)),
        ANY,
    ),
    "c08_instance_norm": (lambda x: F.instance_norm(image(x)), ANY),
    "c08_conv_transpose": (
        lambda x: F.conv_transpose2d(
            image(x), tensor(ANY).view(1, 1, 2, 2), stride=2
        ),
        ANY,
    ),
    "c10_relu": (torch.relu, KINKS),
    "c15_integer_path": (lambda x: x * tensor(ANY)[x.long()], ANY),
}


def check_table(h, table, **options):
    """One program for all functions, each with a row of one parameter."""

    def formula(m, x):
        rows = m.points * x[..., None]
        values = [
            function(rows[:, i]).reshape(2, -1)
            for i, (function, _) in enumerate(table.values())
        ]
        # Unequal weights, or the gradient of a normalization would vanish.
        return torch.stack(
            [
                (
                    y * tensor(np.cos(np.arange(int(y.shape[1]), dtype="f4")))
                ).sum(1)
                for y in values
            ],
            1,
        )

    points = tensor([point for _, point in table.values()])
    model, x = Model(formula, points=nn.Parameter(points)), torch.ones(2, 1)
    export(model, {"x": x}, 2, **options)
    write_data(x=x)
    h.compile("--loss output:y --ranks 2")
    h.start("--predict y.npy")
    values = model(x)
    values.mean().backward()
    gradients = h.gradients()["points"]
    for i, name in enumerate(table):
        expect_close(np.load("y.npy")[:, i], values[:, i].detach(), name)
        expect_close(gradients[i], model.points.grad[i], f"gradient of {name}")


@forms(full="cpu-plans cuda-plans")
def test_singular_points(h):
    for optimize in h.plans(True, False):
        check_table(h, SINGULAR, dynamo=True, optimize=optimize)


@forms(full="cpu-plans cuda-plans")
def test_regular_points(h):
    check_table(h, REGULAR)


@forms("cpu", full="cpu-plans cuda-plans")
def test_masked_row(h):
    def attend(m, x, mask):
        for each in (mask, torch.where(mask, 0.0, -inf)):
            x = x + F.scaled_dot_product_attention(x * m.q, x, x * m.v, each)
        return x.mean((1, 2))

    model = Model(attend, q=nn.Parameter(randn(3)), v=nn.Parameter(randn(3)))
    x, labels = randn(4, 2, 5, 3), randint(3, (4,))
    mask = torch.ones(4, 1, 5, 5).tril().bool()
    mask[1, ..., :2] = mask[3] = False
    write_data(x=x, mask=mask, labels=labels)
    for options in h.plans(
        {"dynamo": True},
        {"dynamo": False},
        {"dynamo": True, "optimize": False},
        {"dynamo": True, "opset_version": 23},
    ):
        export(model, {"x": x, "mask": mask}, 4, **options)
        sharded = "".join(
            f" --split {node.name}=d3:a"
            for node in onnx.load("model.onnx").graph.node
            if node.op_type == "Softmax"
        )
        for plan in ("--ranks 2", "--grid a=3" + sharded):
            h.compile(plan)
            h.expect_training(
                model, lambda m, _: F.cross_entropy(m(x, mask), labels), 4, 2
            )


def check_graph(h, opset, signature, nodes, formula, weight, **inputs):
    """The gradient of `w` in a graph given as text, under --loss mse."""
    proto = onnx.parser.parse_model(
        f'<ir_version: 8, opset_import: ["": {opset}]> g {signature} {{{nodes}}}'
    )
    proto.graph.initializer.append(
        onnx.numpy_helper.from_array(weight.numpy(), "w")
    )
    onnx.save(proto, "model.onnx")
    y = formula(weight.requires_grad_(), *inputs.values())
    labels = randn(y.shape)
    F.mse_loss(y, labels).backward()
    write_data(labels=labels, **inputs)
    h.compile(f"--loss mse --batch {len(y)} --ranks 2")
    expect_close(h.gradients()["w"], weight.grad, nodes)


@forms(full="cpu-plans cuda-plans")
def test_c01_opset_in_backward(h):
    for opset, formula in [
        (12, lambda w, x: (x * w).flatten(1).softmax(1).view(x.shape)),
        (13, lambda w, x: (x * w).softmax(1)),
    ]:
        check_graph(
            h,
            opset,
            "(float[N,3,4] x) => (float[N,3,4] y)",
            "p = Mul(x, w) y = Softmax<axis=1>(p)",
            formula,
            randn(3, 4),
            x=randn(2, 3, 4),
        )


@forms(full="cpu-plans cuda-plans")
def test_c05_gather(h):
    check_graph(
        h,
        17,
        "(int64[N] x) => (float[N,2] y)",
        "y = Gather(w, x)",
        lambda w, x: w[x],
        randn(3, 2),
        x=tensor([-1, 0, 0, 2]),
    )
    write_data(x=tensor([0, 3, 0, 0]))
    expect_text(h.start(status=1), "expected -3 to 2")


@forms(full="cpu-plans cuda-plans")
def test_c06_symbolic_broadcast(h):
    for batch in h.plans(1, 2, 7):
        check_graph(
            h,
            17,
            "(float[B,4,4] x) => (float[B,4,1] y)",
            "p = Mul(w, x) q = MatMul(p, w) y = Add(q, w)",
            lambda w, x: (w * x) @ w + w,
            randn(1, 4, 1),
            x=randn(batch, 4, 4),
        )


@forms(full="cpu-plans cuda-plans")
def test_c08_lrn(h):
    check_graph(
        h,
        17,
        "(float[N,3,4,4] x) => (float[N,3,4,4] y)",
        "p = Mul(x, w) y = LRN<size=3, alpha=0.5>(p)",
        lambda w, x: F.local_response_norm(x * w, 3, 0.5),
        randn(3, 4, 4),
        x=randn(2, 3, 4, 4),
    )


@forms(full="cpu-plans cuda-plans")
def test_c10_clip_at_bounds(h):
    """The gradient passes, as that of clamp did in earlier PyTorch versions."""
    check_graph(
        h,
        10,
        "(float[N,4] x) => (float[N,4] y)",
        "p = Mul(x, w) y = Clip<min=-1.0, max=1.0>(p)",
        lambda w, x: x * torch.where(w.abs() <= 1, w, w.sign()),
        tensor([-1.0, 1, 0, 2]),
        x=torch.ones(2, 4),
    )


@forms(full="cpu-plans cuda-plans")
def test_c10_nan_and_c16_stale_accumulators(h):
    check_graph(
        h,
        17,
        "(float[N,4] x) => (float[N,4] y)",
        "p = MatMul(x, w) r = Relu(p) q = MatMul(r, w) y = Add(q, r)",
        lambda w, x: (x @ w).relu() @ w + (x @ w).relu(),
        randn(4, 4),
        x=randn(3, 4),
    )
    h.start("--steps 3 --lr 0 --grad-norm")
    first, _, third = metric("grad_norm")
    assert first == third > 0
    write_data(x=torch.full((3, 4), torch.nan))
    h.start("--predict y.npy")
    assert np.isnan(np.load("y.npy")).all()
