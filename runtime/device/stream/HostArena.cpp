//===- HostArena.cpp - Host memory for offloaded tensors ------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "device/stream/HostArena.h"

#include "base/HugePages.h"
#include "partita/types.h"

#include <cstring>
#include <memory>
#include <string>
#include <sys/mman.h>

using namespace partita;

HostArena::HostArena(std::size_t bytes, Stream &compute)
    : compute(compute), length(bytes) {
  if (bytes == 0)
    return;
  void *memory = mmap(nullptr, bytes, PROT_READ | PROT_WRITE,
                      MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
  if (memory == MAP_FAILED)
    throw Error("found no host memory for the " + std::to_string(bytes) +
                " bytes that are offloaded; raise ulimit -v, or compile with "
                "less --offload");
  start = static_cast<std::byte *>(memory);
  preferHugePages(start, bytes);
  // Pages count as available memory until they are written.
  std::memset(start, 0, bytes);
}

HostArena::~HostArena() {
  if (start)
    munmap(start, length);
}

void HostArena::upload(void *onDevice, const void *host, std::size_t bytes) {
  compute.run("upload", [this, onDevice, host, bytes] {
    compute.device.copyIn(onDevice, host, bytes);
  });
}

void HostArena::download(void *host, const void *onDevice, std::size_t bytes) {
  compute.run("download", [this, host, onDevice, bytes] {
    compute.device.copyOut(host, onDevice, bytes);
  });
}

std::unique_ptr<HostArena> Device::makeHostArena(std::size_t bytes,
                                                 Stream &compute) {
  return std::make_unique<HostArena>(bytes, compute);
}
