//===- Crash.cpp - What a kernel touched that it must not -------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Implements Crash.h. The name of a kernel is found in the program's own file:
// kernels are mostly local symbols, which the dynamic linker does not know.
//
//===----------------------------------------------------------------------===//

#define __CUDACC__
#include "cuda_runtime.h"

#include "Crash.h"
#include "Fault.h"
#include "Memory.h"
#include "Sanitizers.h"
#include "Streams.h"

#include <atomic>
#include <csignal>
#include <cxxabi.h>
#include <elf.h>
#include <fcntl.h>
#include <link.h>
#include <mutex>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

using namespace emulation;

static thread_local const void *kernelOfThread = nullptr;

void emulation::noteKernel(const void *kernel) { kernelOfThread = kernel; }

//===----------------------------------------------------------------------===//
// Names
//===----------------------------------------------------------------------===//

/// The name of the function at this offset in an ELF file that lies in memory;
/// empty when the file does not say.
static std::string symbolIn(const char *file, std::size_t size,
                            std::uintptr_t offset) {
  if (size < sizeof(Elf64_Ehdr))
    return "";
  auto *header = reinterpret_cast<const Elf64_Ehdr *>(file);
  std::size_t end =
      header->e_shoff + std::size_t(header->e_shnum) * sizeof(Elf64_Shdr);
  if (header->e_ident[EI_CLASS] != ELFCLASS64 || end > size)
    return "";
  auto *sections = reinterpret_cast<const Elf64_Shdr *>(file + header->e_shoff);
  for (int i = 0; i < header->e_shnum; ++i) {
    const Elf64_Shdr &table = sections[i];
    if (table.sh_type != SHT_SYMTAB || table.sh_link >= header->e_shnum)
      continue;
    const char *names = file + sections[table.sh_link].sh_offset;
    auto *symbols = reinterpret_cast<const Elf64_Sym *>(file + table.sh_offset);
    for (std::size_t s = 0; s < table.sh_size / sizeof(Elf64_Sym); ++s)
      if (ELF64_ST_TYPE(symbols[s].st_info) == STT_FUNC &&
          symbols[s].st_value == offset)
        return names + symbols[s].st_name;
  }
  return "";
}

/// Where the program was loaded.
static std::uintptr_t baseOfProgram() {
  std::uintptr_t base = 0;
  dl_iterate_phdr(
      [](dl_phdr_info *info, std::size_t, void *result) {
        // The program itself comes first.
        *static_cast<std::uintptr_t *>(result) = info->dlpi_addr;
        return 1;
      },
      &base);
  return base;
}

static std::string symbolAt(const void *function) {
  int file = open("/proc/self/exe", O_RDONLY | O_CLOEXEC);
  if (file < 0)
    return "";
  std::string symbol;
  struct stat status;
  if (fstat(file, &status) == 0 && status.st_size > 0) {
    auto size = static_cast<std::size_t>(status.st_size);
    void *content = mmap(nullptr, size, PROT_READ, MAP_PRIVATE, file, 0);
    if (content != MAP_FAILED) {
      symbol = symbolIn(static_cast<const char *>(content), size,
                        reinterpret_cast<std::uintptr_t>(function) -
                            baseOfProgram());
      munmap(content, size);
    }
  }
  close(file);
  return symbol;
}

std::string emulation::kernelName(const void *kernel) {
  std::string symbol = symbolAt(kernel);
  if (symbol.empty())
    return "kernel at " + hexadecimal(kernel);
  int status = 0;
  std::unique_ptr<char, void (*)(void *)> readable(
      abi::__cxa_demangle(symbol.c_str(), nullptr, nullptr, &status),
      std::free);
  std::string name = status == 0 ? readable.get() : symbol;
  constexpr const char kNowhere[] = "(anonymous namespace)::";
  for (std::size_t at; (at = name.find(kNowhere)) != std::string::npos;)
    name.erase(at, sizeof(kNowhere) - 1);
  // Without its parameters, and without the result that templates show.
  name = name.substr(0, name.find('('));
  std::size_t result = name.starts_with("void ") ? 5 : 0;
  return name.substr(result);
}

//===----------------------------------------------------------------------===//
// Crashes
//===----------------------------------------------------------------------===//

static std::string textOf(const uint3 &place) {
  return "(" + std::to_string(place.x) + ", " + std::to_string(place.y) + ", " +
         std::to_string(place.z) + ")";
}

/// Where the first crash was; later ones wait for the end.
static const void *addressOfCrash = nullptr;
static std::atomic_flag hasCrashed = ATOMIC_FLAG_INIT;

/// Says what has happened. The thread holds no lock when it touches memory of
/// the program.
[[noreturn]] static void report() {
  Unseen unseen;
  std::string who = "the host";
  if (kernelOfThread)
    who = "kernel '" + kernelName(kernelOfThread) + "', block " +
          textOf(blockIdx) + ", thread " + textOf(threadIdx);
  else if (Stream *stream = currentStream())
    who = stream->name() + ", " + stream->doing();
  fault(who, "has touched " + hexadecimal(addressOfCrash) + ", which lies " +
                 placeOf(addressOfCrash));
}

static void handle(int signal, siginfo_t *info, void *context) {
  if (!currentStream() && !isKnown(info->si_addr)) {
    // Not ours: as it would be without the emulation.
    std::signal(signal, SIG_DFL);
    raise(signal);
    return;
  }
  while (hasCrashed.test_and_set())
    pause();
  addressOfCrash = info->si_addr;
#ifdef __x86_64__
  // A handler may do little. The thread goes on in `report` instead, on another
  // stack: its own may be what has overflowed.
  alignas(16) static char stack[std::size_t(256) << 10];
  auto &registers = static_cast<ucontext_t *>(context)->uc_mcontext.gregs;
  registers[REG_RSP] = reinterpret_cast<greg_t>(stack + sizeof(stack) - 8);
  registers[REG_RIP] = reinterpret_cast<greg_t>(&report);
#else
  (void)context;
  report();
#endif
}

void emulation::watchForCrashes() {
  static std::once_flag once;
  std::call_once(once, [] {
    struct sigaction action = {};
    action.sa_sigaction = handle;
    action.sa_flags = SA_SIGINFO | SA_ONSTACK;
    sigaction(SIGSEGV, &action, nullptr);
    sigaction(SIGBUS, &action, nullptr);
  });
}

void emulation::watchStackOfThread() {
  // The thread lives about as long as the program.
  constexpr std::size_t kBytes = std::size_t(256) << 10;
  void *memory = mmap(nullptr, kBytes, PROT_READ | PROT_WRITE,
                      MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
  if (memory == MAP_FAILED)
    return;
  stack_t stack = {};
  stack.ss_sp = memory;
  stack.ss_size = kBytes;
  sigaltstack(&stack, nullptr);
}
