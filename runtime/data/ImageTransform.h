//===- ImageTransform.h - Resize, crop and flip -----------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The geometry is that of torchvision's transforms, and the filters are
// Pillow's antialiased ones, which pretrained models were trained with.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_DATA_IMAGETRANSFORM_H
#define PARTITA_RUNTIME_DATA_IMAGETRANSFORM_H

#include "data/DataOptions.h"
#include "decode/ImageFile.h"

namespace partita {

/// Makes an image of `height` x `width`. Random choices depend on `seed` and
/// `id` only.
Image transformImage(const Image &image, std::int64_t height,
                     std::int64_t width, const ImageOptions &options,
                     std::uint64_t seed, std::int64_t id);

} // namespace partita

#endif // PARTITA_RUNTIME_DATA_IMAGETRANSFORM_H
