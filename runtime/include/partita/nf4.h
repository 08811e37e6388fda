//===- nf4.h - Weights in four bits -----------------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// NF4 is the format of QLoRA (Dettmers et al., 2023), laid out as bitsandbytes
// does: a block of elements has one scale, its largest magnitude, and each byte
// has the codes of two elements, the first in its high nibble. The rules of
// kernels.h hold here, too.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_NF4_H
#define PARTITA_NF4_H

#include "partita/kernels.h"

namespace partita {

/// The number of elements that share a scale.
inline constexpr std::int64_t kNf4Block = 64;

/// What each code stands for, as a multiple of the block's scale.
inline constexpr float kNf4Levels[16] = {-1.0f,
                                         -0.6961928009986877f,
                                         -0.5250730514526367f,
                                         -0.39491748809814453f,
                                         -0.28444138169288635f,
                                         -0.18477343022823334f,
                                         -0.09105003625154495f,
                                         0.0f,
                                         0.07958029955625534f,
                                         0.16093020141124725f,
                                         0.24611230194568634f,
                                         0.33791524171829224f,
                                         0.44070982933044434f,
                                         0.5626170039176941f,
                                         0.7229568362236023f,
                                         1.0f};

/// y[i] = kNf4Levels[code i] * scales[i / kNf4Block], computed as a float and
/// rounded to `result`. Both types are f32, bf16 or f16; a cpu writes no f16.
class Dequantize : public Kernel {
public:
  Dequantize(Device &device, std::int64_t blocks, DType scales, DType result);
  void operator()(Stream &stream, const std::int8_t *codes, const void *scales,
                  void *y) const;
};

} // namespace partita

#endif // PARTITA_NF4_H
