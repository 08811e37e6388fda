//===- ImageTransform.h - Resize, crop and flip -----------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The filters are Pillow's antialiased ones, which pretrained models were
// trained with.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_DATA_IMAGETRANSFORM_H
#define PARTITA_RUNTIME_DATA_IMAGETRANSFORM_H

#include "data/Geometry.h"
#include "decode/ImageFile.h"

namespace partita {

/// Makes the picture of the sample `id`, of the height and width `size`.
Image transformImage(const Image &image, const Dims &size,
                     const Augmentation &augmentation, std::int64_t id);

} // namespace partita

#endif // PARTITA_RUNTIME_DATA_IMAGETRANSFORM_H
