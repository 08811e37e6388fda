//===- small_types.h - Collectives on 8 and 16 bits -------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Lets a Communicator take the types that frozen weights are stored in. All can
// be gathered. The 16-bit types can be summed too, as the rows are that ranks
// look up in their shards of a table.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_SMALL_TYPES_H
#define PARTITA_SMALL_TYPES_H

#include "partita/bfloat16.h"
#include "partita/float16.h"
#include "partita/types.h"

#if __has_include(<cuda_bf16.h>)
#include <cuda_bf16.h>
#include <cuda_fp16.h>
#endif

namespace partita {

template <> struct DTypeOf<std::int8_t> {
  static constexpr DType value = DType::i8;
};
template <> struct DTypeOf<bfloat16> {
  static constexpr DType value = DType::bf16;
};
template <> struct DTypeOf<float16> {
  static constexpr DType value = DType::f16;
};

#if __has_include(<cuda_bf16.h>)
template <> struct DTypeOf<__nv_bfloat16> : DTypeOf<bfloat16> {};
template <> struct DTypeOf<__half> : DTypeOf<float16> {};
#endif

} // namespace partita

#endif // PARTITA_SMALL_TYPES_H
