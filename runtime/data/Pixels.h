//===- Pixels.h - Converts the pixels of an input ---------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_DATA_PIXELS_H
#define PARTITA_RUNTIME_DATA_PIXELS_H

#include "data/DataRequest.h"

namespace partita {

/// Returns the input that --normalize and --bgr apply to, or null. That is the
/// input that takes pictures. If there is none, it is the first that is
/// floating-point or has three colour channels, apart from labels and the
/// attention mask.
const Input *pixelInputOf(const Program &program);

/// True if `input` holds no labels, and has the shape and type of the input
/// that `pixelInputOf` returns.
bool holdsPixels(const Program &program, const Input &input);

/// Returns 3 for colour pictures, and 1 for any other tensor.
std::int64_t coloursOf(const Tensor &tensor);

/// Reads samples as SampleSource::read does, and converts their pixels from the
/// format `from`, which `source` has, to the format `to`.
void readPixels(const SampleSource &source, const Tensor &tensor,
                const PixelFormat &from, const PixelFormat &to,
                const std::vector<std::int64_t> &ids, const Tile &tile,
                std::byte *out);

/// Returns the format that the model states for its pictures.
PixelFormat ownPixelsOf(const Program &program);

/// Applies --bgr to the sources of `data`, and --normalize unless decoding does
/// that already. Pictures and bytes get the model's own by default. Throws
/// `Error` if they do not suit the model.
void applyPixelOptions(const DataRequest &request, DataSet &data);

/// Adds the run's own preprocessing of pictures to `data.description`.
void describeImageOptions(const DataRequest &request, DataSet &data);

} // namespace partita

#endif // PARTITA_RUNTIME_DATA_PIXELS_H
