# ===- data - data as people have it --------------------------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""Runs the cases of data_arrays.py, data_images.py and data_masking.py."""

from data_arrays import arrays, masks_and_targets, memory, tokens
from data_images import images, images_channels_last, own_preprocessing
from data_masking import masked_tokens
from harness import main

if __name__ == "__main__":
    main(
        [
            arrays,
            masks_and_targets,
            tokens,
            masked_tokens,
            memory,
            images,
            own_preprocessing,
            images_channels_last,
        ]
    )
