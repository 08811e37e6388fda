//===- ImageFile.h - JPEG and PNG files -------------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The content of a file tells its format, since suffixes are often wrong.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_DECODE_IMAGEFILE_H
#define PARTITA_RUNTIME_DECODE_IMAGEFILE_H

#include "partita/types.h"

namespace partita {

/// Rows of pixels, a byte per channel or 16 bits.
struct Image {
  std::int64_t height = 0, width = 0, channels = 3;
  std::vector<std::uint8_t> pixels = {};
  /// An image of 16 bits has these in place of `pixels`.
  std::vector<std::uint16_t> deepPixels = {};

  bool isDeep() const { return !deepPixels.empty(); }
};

/// Decodes to RGB (3 channels) or grey (1) as Pillow's Image.convert does:
/// alpha, gamma and orientation are ignored. 16 bits are kept. Throws `Error`
/// naming the file.
Image readImage(const std::string &path, std::int64_t channels);

/// Returns the height and the width, without decoding the pixels.
Dims readImageSize(const std::string &path);

/// A number for each pixel, row by row.
struct Mask {
  std::int64_t height = 0, width = 0;
  std::vector<std::uint16_t> values = {};
};

/// Reads the palette indices or grey levels of a PNG file as they are stored.
/// Throws `Error` for a file with colours, or in the lossy JPEG format.
Mask readMask(const std::string &path);

/// Throws what readImage would for a file that is no image at all.
void checkImageSignature(const std::string &path);

} // namespace partita

#endif // PARTITA_RUNTIME_DECODE_IMAGEFILE_H
