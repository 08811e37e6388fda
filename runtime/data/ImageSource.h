//===- ImageSource.h - The samples of one input, from pictures --*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_DATA_IMAGESOURCE_H
#define PARTITA_RUNTIME_DATA_IMAGESOURCE_H

#include "data/Geometry.h"

namespace partita {

using PathOfSample = std::function<std::string(std::int64_t)>;

/// Reads `count` JPEG or PNG files as the samples of an input that
/// `takesPictures`. Throws `Error` if the options do not suit it.
std::unique_ptr<SampleSource>
makeImageSource(const DataRequest &request, const Input &input,
                const DataSet &data, Augmentation augmentation,
                std::int64_t count, PathOfSample pathOf);

} // namespace partita

#endif // PARTITA_RUNTIME_DATA_IMAGESOURCE_H
