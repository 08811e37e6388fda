//===- HugePages.h - Large pages for large buffers --------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_BASE_HUGEPAGES_H
#define PARTITA_RUNTIME_BASE_HUGEPAGES_H

#include <cstddef>
#include <cstdint>
#include <memory>
#include <new>
#include <sys/mman.h>

namespace partita {

/// Asks Linux for pages of 2 MiB wherever one fits into a buffer that has not
/// been written yet. Many distributions give them only on request. With pages
/// of 4 KiB each row of a large matrix misses the TLB, which costs most in a
/// virtual machine. A refusal changes nothing but speed.
inline void preferHugePages(void *data, std::size_t bytes) {
  constexpr std::size_t kPage = std::size_t(2) << 20;
  std::size_t skipped = -reinterpret_cast<std::uintptr_t>(data) % kPage;
  if (bytes >= skipped + kPage)
    (void)madvise(static_cast<char *>(data) + skipped,
                  (bytes - skipped) / kPage * kPage, MADV_HUGEPAGE);
}

struct FreeAligned {
  static constexpr std::align_val_t kCacheLine{64};
  void operator()(void *data) const { ::operator delete(data, kCacheLine); }
};
using AlignedBytes = std::unique_ptr<void, FreeAligned>;

/// Returns uninitialized memory for a kernel, aligned to a cache line.
inline AlignedBytes allocateAligned(std::size_t bytes) {
  AlignedBytes data(::operator new(bytes, FreeAligned::kCacheLine));
  preferHugePages(data.get(), bytes);
  return data;
}

} // namespace partita

#endif // PARTITA_RUNTIME_BASE_HUGEPAGES_H
