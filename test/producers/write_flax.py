# ===- write_flax - models of Flax, through jax2onnx -----------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""Writes small models of Flax NNX with jax2onnx, and trains them in JAX."""

import jax
import numpy as np
import onnx
import optax
from flax import nnx
from jax2onnx import onnx_function, to_onnx
from produced_model import (
    BATCH,
    RATE,
    STEPS,
    as_if_trained,
    classes,
    normal,
    record,
    write_models,
)

WIDTH = 16
TOKENS = 6, WIDTH


def drawn(key, shape, dtype):
    """JAX would compile its generator once for each shape."""
    return jax.device_put(normal(*shape) / 5)


def layer(kind, *arguments, **options):
    return kind(*arguments, kernel_init=drawn, rngs=nnx.Rngs(0), **options)


class Mlp(nnx.Module):
    def __init__(self, outputs):
        self.up = layer(nnx.Linear, WIDTH, 24)
        self.down = layer(nnx.Linear, 24, outputs)

    def __call__(self, x):
        return self.down(nnx.gelu(self.up(x)))


class Cnn(nnx.Module):
    def __init__(self):
        self.first = layer(nnx.Conv, 3, 6, (3, 3))
        self.second = layer(nnx.Conv, 6, 8, (3, 3), strides=2)
        self.head = layer(nnx.Linear, 32, 3)

    def __call__(self, x):
        x = nnx.relu(self.first(x))
        x = nnx.avg_pool(x, window_shape=(2, 2), strides=(2, 2))
        x = nnx.relu(self.second(x))
        return self.head(x.reshape(x.shape[0], -1))


class Block(nnx.Module):
    def __init__(self):
        self.layer_norm = nnx.LayerNorm(WIDTH, rngs=nnx.Rngs(0))
        # With as many heads as samples, a confusion of both fits all shapes.
        self.attend = layer(nnx.MultiHeadAttention, BATCH, WIDTH, decode=False)
        self.rms_norm = nnx.RMSNorm(WIDTH, rngs=nnx.Rngs(0))
        self.mlp = Mlp(WIDTH)

    def __call__(self, x):
        x = x + self.attend(self.layer_norm(x))
        return x + self.mlp(self.rms_norm(x))


@onnx_function
class FunctionBlock(nnx.Module):
    def __init__(self):
        self.norm = nnx.LayerNorm(WIDTH, rngs=nnx.Rngs(0))
        self.mlp = Mlp(WIDTH)

    def __call__(self, x):
        return x + self.mlp(self.norm(x))


class Encoder(nnx.Module):
    def __init__(self, *blocks):
        self.positions = nnx.Param(jax.device_put(normal(1, *TOKENS) / 5))
        self.blocks = nnx.List(blocks)
        self.head = layer(nnx.Linear, WIDTH, 3)

    def __call__(self, x):
        x = x + self.positions[...]
        for block in self.blocks:
            x = block(x)
        return self.head(x.mean(1))


def write(folder, model, shape, batch="B", fresh=False):
    x, labels = normal(BATCH, *shape), classes(3, BATCH)
    graph, weights, rest = nnx.split(model, nnx.Param, ...)
    if not fresh:
        weights = jax.device_put(jax.tree.map(as_if_trained, weights))
        nnx.update(model, weights)

    def loss_of(weights):
        y = nnx.merge(graph, weights, rest)(x)
        return optax.softmax_cross_entropy_with_integer_labels(y, labels).mean()

    @jax.jit
    def step(weights):
        loss, slopes = jax.value_and_grad(loss_of)(weights)
        return loss, jax.tree.map(lambda w, g: w - RATE * g, weights, slopes)

    losses = []
    for _ in range(STEPS):
        loss, weights = step(weights)
        losses.append(loss)
    file = to_onnx(model, [(batch, *shape)])
    onnx.save(file, folder / "model.onnx")
    data = {file.graph.input[0].name: x, "labels": labels}
    trainable = sum(map(np.size, jax.tree.leaves(weights)))
    record(folder, data, losses, trainable, "cross_entropy")


def mlp(folder):
    write(folder, Mlp(3), [WIDTH])


def cnn(folder):
    write(folder, Cnn(), [8, 8, 3])


def transformer(folder):
    """It is not fused, since onnxruntime's optimizer fails on its norms."""
    write(folder, Encoder(Block()), TOKENS)


def transformer_batch_1(folder):
    write(folder, Encoder(Block()), TOKENS, batch=1)


def functions_fresh(folder):
    write(folder, Encoder(FunctionBlock(), FunctionBlock()), TOKENS, fresh=True)


if __name__ == "__main__":
    jax.config.update("jax_disable_most_optimizations", True)
    write_models(mlp, cnn, transformer, transformer_batch_1, functions_fresh)
