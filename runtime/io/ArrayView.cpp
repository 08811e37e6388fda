//===- ArrayView.cpp - An array as a file stores it -----------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "io/ArrayView.h"
#include "io/FourBitWeight.h"
#include "partita/bfloat16.h"
#include "partita/float16.h"

#include <algorithm>
#include <cmath>
#include <cstring>
#include <limits>

using namespace partita;

namespace {

/// A stored boolean, which may be any byte.
enum class BoolByte : std::uint8_t {};

template <typename T>
constexpr bool kIsHalf =
    std::is_same_v<T, float16> || std::is_same_v<T, bfloat16>;

template <typename T> T widen(T stored) { return stored; }
std::uint8_t widen(BoolByte stored) { return stored != BoolByte(); }
float widen(bfloat16 stored) { return stored; }
float widen(float16 stored) { return stored; }

template <typename To, typename From> bool canHold(From value) {
  using Limits = std::numeric_limits<To>;
  constexpr bool kFromFloat = std::is_floating_point_v<From>;
  if constexpr (kIsHalf<To>) {
    return !std::isinf(float(To(float(value)))) || std::isinf(value);
  } else if constexpr (std::is_floating_point_v<To>) {
    if constexpr (kFromFloat && sizeof(From) > sizeof(To))
      return !std::isinf(To(value)) || std::isinf(value);
    return true;
  } else if constexpr (kFromFloat) {
    // Unlike the largest integer, the power of two after it is exact.
    return value >= From(Limits::min()) &&
           value < From(std::uint64_t(Limits::max()) + 1) &&
           From(To(value)) == value;
  } else if constexpr (std::is_signed_v<From>) {
    return std::clamp<std::int64_t>(value, Limits::min(), Limits::max()) ==
           value;
  } else {
    return std::min<std::uint64_t>(value, Limits::max()) == value;
  }
}

/// Converts dense little-endian elements; see ArrayView::read.
using Converter = std::int64_t (*)(const std::byte *, std::int64_t,
                                   std::byte *);

template <typename From, typename To>
std::int64_t convert(const std::byte *from, std::int64_t count, std::byte *to) {
  for (std::int64_t i = 0; i < count; ++i) {
    From stored;
    std::memcpy(&stored, from + i * sizeof(From), sizeof(From));
    auto value = widen(stored);
    if (!canHold<To>(value))
      return i;
    auto result = static_cast<To>(
        static_cast<std::conditional_t<kIsHalf<To>, float, To>>(value));
    std::memcpy(to + i * sizeof(To), &result, sizeof(To));
  }
  return count;
}

template <typename To> Converter converterFrom(DType type) {
  // In the order of DType.
  static constexpr Converter kConverters[] = {
      convert<float, To>,         convert<double, To>,
      convert<float16, To>,       convert<bfloat16, To>,
      convert<BoolByte, To>,      convert<std::int8_t, To>,
      convert<std::uint8_t, To>,  convert<std::int16_t, To>,
      convert<std::int32_t, To>,  convert<std::int64_t, To>,
      convert<std::uint16_t, To>, convert<std::uint32_t, To>,
      convert<std::uint64_t, To>, convert<long double, To>};
  return kConverters[int(type)];
}

/// Targets are the types that programs keep tensors in.
Converter converterOf(DType from, DType to) {
  switch (to) {
  case DType::f32:
    return converterFrom<float>(from);
  case DType::f64:
    return converterFrom<double>(from);
  case DType::f16:
    return converterFrom<float16>(from);
  case DType::bf16:
    return converterFrom<bfloat16>(from);
  case DType::boolean:
    return converterFrom<bool>(from);
  case DType::i8:
    return converterFrom<std::int8_t>(from);
  case DType::u8:
    return converterFrom<std::uint8_t>(from);
  case DType::i16:
    return converterFrom<std::int16_t>(from);
  case DType::i32:
    return converterFrom<std::int32_t>(from);
  case DType::i64:
    return converterFrom<std::int64_t>(from);
  default:
    throw Error(std::string("cannot convert ") + nameOf(from) + " to " +
                nameOf(to) + "; save the array as " + nameOf(to));
  }
}

Dims stridesOf(const ArrayView &array) {
  if (!array.strides.empty())
    return array.strides;
  Dims strides(array.dims.size(), 1);
  for (std::size_t dim = strides.size(); dim-- > 1;)
    strides[dim - 1] = strides[dim] * array.dims[dim];
  return strides;
}

/// Copies elements so that they are dense and little-endian.
void gather(const ArrayView &array, std::int64_t first, std::int64_t count,
            std::byte *out) {
  std::size_t width = sizeOf(array.type);
  auto copy = [&](std::int64_t from, std::int64_t size, std::byte *to) {
    if (array.fourBit)
      array.fourBit->decode(from, size, to);
    else
      std::memcpy(to, array.data + from * width, size * width);
  };
  if (array.strides.empty()) {
    copy(first, count, out);
  } else {
    for (std::int64_t done = 0; done < count;) {
      std::int64_t offset = 0, rest = first + done;
      std::int64_t rowEnd =
          std::min(count, done + array.dims.back() - rest % array.dims.back());
      for (std::size_t dim = array.dims.size(); dim-- > 0;) {
        offset += rest % array.dims[dim] * array.strides[dim];
        rest /= array.dims[dim];
      }
      for (; done < rowEnd; ++done, offset += array.strides.back())
        copy(offset, 1, out + done * width);
    }
  }
  if (array.isBigEndian)
    for (std::int64_t i = 0; i < count; ++i)
      std::reverse(out + i * width, out + (i + 1) * width);
}

} // namespace

bool partita::isFloating(DType type) {
  return type == DType::f32 || type == DType::f64 || type == DType::f16 ||
         type == DType::bf16 || type == DType::f128;
}

ArrayView ArrayView::transposed() const {
  ArrayView result = *this;
  for (std::size_t dim = 1; dim < dims.size(); ++dim)
    result = result.movedAxis(dim, 0);
  return result;
}

ArrayView ArrayView::movedAxis(std::size_t from, std::size_t to) const {
  ArrayView result = *this;
  result.strides = stridesOf(*this);
  for (Dims *list : {&result.dims, &result.strides}) {
    std::int64_t moved = (*list)[from];
    list->erase(list->begin() + from);
    list->insert(list->begin() + to, moved);
  }
  return result;
}

std::int64_t ArrayView::read(std::int64_t first, std::int64_t count,
                             DType target, std::byte *out) const {
  if (count == 0)
    return 0;
  if (type == target) {
    gather(*this, first, count, out);
    return count;
  }
  Converter converter = converterOf(type, target);
  if (strides.empty() && !isBigEndian && !fourBit)
    return converter(data + first * sizeOf(type), count, out);
  std::byte dense[4096];
  std::int64_t chunk = sizeof(dense) / sizeOf(type);
  for (std::int64_t done = 0; done < count; done += chunk) {
    std::int64_t size = std::min(chunk, count - done);
    gather(*this, first + done, size, dense);
    std::int64_t good = converter(dense, size, out + done * sizeOf(target));
    if (good < size)
      return done + good;
  }
  return count;
}

void ArrayView::stream(
    DType target,
    const std::function<void(const std::byte *, std::size_t)> &take) const {
  // Digests depend on this size.
  constexpr std::int64_t kElements = 1 << 18;
  std::int64_t elements = elementsOf(dims);
  std::vector<std::byte> piece(std::min(kElements, elements) * sizeOf(target));
  for (std::int64_t at = 0; at < elements; at += kElements) {
    std::int64_t count = std::min(kElements, elements - at);
    if (std::int64_t good = read(at, count, target, piece.data()); good < count)
      throw Error("a weights file has the value " + textAt(at + good) +
                  ", which " + nameOf(target) + " cannot hold");
    take(piece.data(), count * sizeOf(target));
  }
}

std::string ArrayView::textAt(std::int64_t index) const {
  std::int64_t integer = 0;
  if (read(index, 1, DType::i64, reinterpret_cast<std::byte *>(&integer)))
    return std::to_string(integer);
  double number = INFINITY;
  read(index, 1, DType::f64, reinterpret_cast<std::byte *>(&number));
  char text[32];
  std::snprintf(text, sizeof(text), "%.*g", sizeOf(type) > 4 ? 16 : 8, number);
  return std::isnan(number) ? "NaN" : text;
}

std::vector<float> partita::floatsOf(const std::vector<std::byte> &bytes,
                                     DType type) {
  std::vector<float> values(bytes.size() / sizeOf(type));
  auto count = std::int64_t(values.size());
  ArrayView{type, {count}, bytes.data()}.read(
      0, count, DType::f32, reinterpret_cast<std::byte *>(values.data()));
  return values;
}

void partita::readTile(const ArrayView &array, const Dims &dims,
                       const Tile &tile, DType target, std::byte *out,
                       const std::string &name, Range range) {
  forRuns(
      dims, tile,
      [&](std::int64_t first, std::int64_t inTile, std::int64_t count) {
        std::int64_t good =
            array.read(first, count, target,
                       out + (inTile - range.begin) * sizeOf(target));
        if (good < count)
          throw Error(name + " has the value " + array.textAt(first + good) +
                      ", which " + nameOf(target) + " cannot hold");
      },
      range.begin, range.end);
}
