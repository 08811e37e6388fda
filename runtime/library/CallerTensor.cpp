//===- CallerTensor.cpp - Checks and copies DLPack tensors ----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "library/CallerTensor.h"

#include "library/Errors.h"
#include "library/Target.h"

namespace partita::library {

/// This is kDLBool, which headers before DLPack 0.8 lack.
static constexpr std::uint8_t kBoolCode = 6;

DLDataType dlpackTypeOf(DType type) {
  std::uint8_t code = kDLInt;
  if (type == DType::boolean)
    code = kBoolCode;
  else if (type == DType::bf16)
    code = kDLBfloat;
  else if (isFloating(type))
    code = kDLFloat;
  else if (std::ranges::contains(std::initializer_list{DType::u8, DType::u16,
                                                       DType::u32, DType::u64},
                                 type))
    code = kDLUInt;
  return {code, std::uint8_t(8 * sizeOf(type)), /*lanes=*/1};
}

static std::optional<DType> typeOf(DLDataType given) {
  for (int type = 0; type < int(DType::f128); ++type)
    if (const DLDataType each = dlpackTypeOf(DType(type));
        each.code == given.code && each.bits == given.bits && given.lanes == 1)
      return DType(type);
  return std::nullopt;
}

static std::string inWords(DLDevice device) {
  if (device.device_type == kDLCPU || device.device_type == kDLCUDAHost)
    return "host memory";
  if (device.device_type == kDLCUDA)
    return "the memory of GPU " + std::to_string(device.device_id);
  return "the memory of DLPack's device type " +
         std::to_string(int(device.device_type));
}

static Dims withoutOnes(Dims dims) {
  std::erase(dims, 1);
  return dims;
}

void requireAligned(const void *address, const std::string &name) {
  if (reinterpret_cast<std::uintptr_t>(address) % kTensorAlignment != 0)
    throw BadCall(name + " is not aligned, expected an address that is a "
                         "multiple of 16; copy it into memory of its own");
}

CallerTensor::CallerTensor(const DLTensor *tensor, std::string called)
    : name(std::move(called)) {
  if (!tensor || tensor->ndim < 0 || (tensor->ndim > 0 && !tensor->shape))
    throw BadCall(name + " is missing, or has no shape");
  dims.assign(tensor->shape, tensor->shape + tensor->ndim);
  if (!tensor->data && !std::ranges::contains(dims, 0))
    throw BadCall(name + " is missing: its data is null");
  const std::optional<DType> known = typeOf(tensor->dtype);
  if (!known)
    refuse("DLPack's type code " + std::to_string(tensor->dtype.code) +
               " with " + std::to_string(tensor->dtype.bits) + " bits and " +
               std::to_string(tensor->dtype.lanes) + " lanes",
           "one lane of floats, integers or booleans");
  type = *known;
  device = tensor->device;
  data = static_cast<std::byte *>(tensor->data) + tensor->byte_offset;
  if (!tensor->strides || std::ranges::contains(dims, 0))
    return;
  bool isDense = true;
  std::int64_t step = 1;
  for (std::size_t dim = dims.size(); dim-- > 0; step *= dims[dim])
    isDense &= dims[dim] == 1 || tensor->strides[dim] == step;
  if (!isDense)
    strides.assign(tensor->strides, tensor->strides + tensor->ndim);
}

void CallerTensor::refuse(const std::string &found,
                          const std::string &expected) const {
  throw BadCall(name + " has " + found + ", expected " + expected);
}

bool CallerTensor::hasShape(const Dims &expected) const {
  return withoutOnes(dims) == withoutOnes(expected);
}

void CallerTensor::requireShape(const Dims &expected) const {
  if (!hasShape(expected))
    refuse("the shape " + toString(dims), toString(expected));
}

void CallerTensor::requireDense() const {
  if (!strides.empty())
    refuse("the strides " + toString(strides),
           "a contiguous tensor in row-major order");
}

bool CallerTensor::isOnGpu() const {
  if (device.device_type == kDLCPU || device.device_type == kDLCUDAHost)
    return false;
  if (device.device_type != kDLCUDA || target::deviceType() != kDLCUDA)
    throw BadCall(name + " lies in " + inWords(device) +
                  ", expected host memory");
  return true;
}

std::byte *CallerTensor::asTile(DType expected, const Dims &shape,
                                DLDevice place) const {
  if (type != expected)
    refuse(std::string("the type ") + nameOf(type), nameOf(expected));
  requireShape(shape);
  requireDense();
  const bool isHere =
      place.device_type == kDLCUDA
          ? device.device_type == kDLCUDA && device.device_id == place.device_id
          : device.device_type == kDLCPU || device.device_type == kDLCUDAHost;
  if (!isHere)
    throw BadCall(name + " lies in " + inWords(device) + ", expected " +
                  inWords(place));
  requireAligned(data, name);
  return data;
}

ArrayView CallerTensor::read(const Dims &shape, void *stream) {
  requireShape(shape);
  ArrayView array{type, shape, data, elementsOf(shape) * sizeOf(type)};
  if (isOnGpu() && array.bytes > 0) {
    requireDense();
    hostCopy.resize(array.bytes);
    const target::ThreadSettings settings({device.device_id});
    target::copyNow(hostCopy.data(), data, array.bytes, /*isUpload=*/false,
                    stream);
    array.data = hostCopy.data();
  } else if (!strides.empty()) {
    std::size_t own = 0;
    for (const std::int64_t size : shape) {
      while (size != 1 && dims[own] == 1)
        ++own;
      array.strides.push_back(size == 1 ? 0 : strides[own++]);
    }
  }
  return array;
}

void CallerTensor::requireRoomFor(DType stored, const Dims &shape) const {
  const bool widens = stored == DType::bf16 || stored == DType::f16;
  if (type != stored && !(widens && type == DType::f32))
    refuse(std::string("the type ") + nameOf(type),
           nameOf(stored) + std::string(widens ? " or f32" : ""));
  requireShape(shape);
  requireDense();
  isOnGpu();
}

void CallerTensor::fill(DType stored,
                        const std::function<void(std::span<std::byte>)> &write,
                        void *stream) const {
  const std::int64_t count = elementsOf(dims);
  std::vector<std::byte> staged(isOnGpu() ? count * sizeOf(type) : 0);
  const std::span onHost(isOnGpu() ? staged.data() : data,
                         count * sizeOf(type));
  if (stored == type) {
    write(onHost);
  } else {
    std::vector<std::byte> narrow(count * sizeOf(stored));
    write(narrow);
    ArrayView{stored, dims, narrow.data(), narrow.size()}.read(0, count, type,
                                                               onHost.data());
  }
  if (staged.empty())
    return;
  const target::ThreadSettings settings({device.device_id});
  target::copyNow(data, staged.data(), staged.size(), /*isUpload=*/true,
                  stream);
}

} // namespace partita::library
