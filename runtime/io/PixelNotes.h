//===- PixelNotes.h - How a run has read its pictures -----------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// These are entries of the metadata of saved weights, as in TrainingNotes.h.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_IO_PIXELNOTES_H
#define PARTITA_RUNTIME_IO_PIXELNOTES_H

namespace partita {

/// This has the options with which the run has replaced the model's own
/// preprocessing, as in "--resize 256 --normalize 0.5/0.25 --bgr". --normalize
/// always lists its means and deviations.
inline constexpr char kImageOptionsNote[] = "image_options";
/// This is "pictures" if the run divides only their bytes by 255. A checkpoint
/// without it is of a release that has divided those of all features.
inline constexpr char kScaledBytesNote[] = "scaled_bytes";
/// This setting of a program is present if its graph begins by dividing
/// pictures by 255, and so expects pixels from 0 to 255.
inline constexpr char kDividesPixelsSetting[] = "divides-pixels";
/// This one is present if the program is of a pretrained image model that does
/// not say how it takes pixels.
inline constexpr char kLacksProcessorSetting[] = "lacks-image-processor";

} // namespace partita

#endif // PARTITA_RUNTIME_IO_PIXELNOTES_H
