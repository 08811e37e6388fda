//===- cpu_check.h - Refuses a CPU that lacks instructions ------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A program that includes this header checks, before main and before other
// static initializers, that the CPU has the instructions it was compiled for.
// Otherwise it would die of SIGILL at an arbitrary point. x86-64 only.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_CPU_CHECK_H
#define PARTITA_CPU_CHECK_H

// The variant of the CPU kernels that goes with the present -march. The driver
// and the CMake package read it from the preprocessor.
#if defined(__AVX512BW__) && defined(__AVX512DQ__) && defined(__AVX512VL__)
#define PARTITA_CPU_LEVEL "x86-64-v4"
#elif defined(__AVX2__) && defined(__FMA__) && defined(__BMI2__)
#define PARTITA_CPU_LEVEL "x86-64-v3"
#else
#define PARTITA_CPU_LEVEL "baseline"
#endif

#ifdef __x86_64__
#include <cpuid.h>
#include <cstdio>
#include <cstdlib>
#include <cstring>

// The check itself must run anywhere, so it also calls no inline function of
// the standard library: those are compiled for the program's -march.
#define PARTITA_ANY_CPU                                                        \
  __attribute__((target("arch=x86-64,no-sse3,no-bmi,no-bmi2")))
#define PARTITA_SPELLING(text) #text
#define PARTITA_IS_ONE(macro) (sizeof(PARTITA_SPELLING(macro)) == 2)
#define PARTITA_NAMED(name) #name, PARTITA_IS_ONE(__##name##__)

namespace partita::isa {

/// Only a library defines this, since it must not end its caller's process.
[[gnu::weak]] void refuseCpu(const char *reason);

enum Register { eax, ebx, ecx, edx };
constexpr unsigned kExtended = 0x80000000, kYmm = 0x06, kZmm = 0xe6;

struct Extension {
  const char *name;
  bool isUsed;
  /// The N of the first x86-64-vN that has it; 5 if none does.
  int level;
  /// Where CPUID reports it. (__builtin_cpu_supports knows only two vendors.)
  unsigned leaf, subleaf;
  Register word;
  unsigned bit;
  /// The registers that the operating system must save, as bits of XCR0.
  unsigned state;
};

/// Those that compilers use without intrinsics, by level.
constexpr Extension kExtensions[] = {
    {PARTITA_NAMED(SSE3), 2, 1, 0, ecx, 0, 0},
    {PARTITA_NAMED(SSSE3), 2, 1, 0, ecx, 9, 0},
    {PARTITA_NAMED(SSE4_1), 2, 1, 0, ecx, 19, 0},
    {PARTITA_NAMED(SSE4_2), 2, 1, 0, ecx, 20, 0},
    {PARTITA_NAMED(POPCNT), 2, 1, 0, ecx, 23, 0},
    {PARTITA_NAMED(AVX), 3, 1, 0, ecx, 28, kYmm},
    {PARTITA_NAMED(AVX2), 3, 7, 0, ebx, 5, kYmm},
    {PARTITA_NAMED(FMA), 3, 1, 0, ecx, 12, kYmm},
    {PARTITA_NAMED(F16C), 3, 1, 0, ecx, 29, kYmm},
    {PARTITA_NAMED(BMI), 3, 7, 0, ebx, 3, 0},
    {PARTITA_NAMED(BMI2), 3, 7, 0, ebx, 8, 0},
    {PARTITA_NAMED(LZCNT), 3, kExtended + 1, 0, ecx, 5, 0},
    {PARTITA_NAMED(MOVBE), 3, 1, 0, ecx, 22, 0},
    {PARTITA_NAMED(AVX512F), 4, 7, 0, ebx, 16, kZmm},
    {PARTITA_NAMED(AVX512DQ), 4, 7, 0, ebx, 17, kZmm},
    {PARTITA_NAMED(AVX512CD), 4, 7, 0, ebx, 28, kZmm},
    {PARTITA_NAMED(AVX512BW), 4, 7, 0, ebx, 30, kZmm},
    {PARTITA_NAMED(AVX512VL), 4, 7, 0, ebx, 31, kZmm},
    {PARTITA_NAMED(AVX512IFMA), 5, 7, 0, ebx, 21, kZmm},
    {PARTITA_NAMED(AVX512VBMI), 5, 7, 0, ecx, 1, kZmm},
    {PARTITA_NAMED(AVX512VBMI2), 5, 7, 0, ecx, 6, kZmm},
    {PARTITA_NAMED(AVX512VNNI), 5, 7, 0, ecx, 11, kZmm},
    {PARTITA_NAMED(AVX512BITALG), 5, 7, 0, ecx, 12, kZmm},
    {PARTITA_NAMED(AVX512VPOPCNTDQ), 5, 7, 0, ecx, 14, kZmm},
    {PARTITA_NAMED(AVX512FP16), 5, 7, 0, edx, 23, kZmm},
    {PARTITA_NAMED(AVX512BF16), 5, 7, 1, eax, 5, kZmm},
    {PARTITA_NAMED(AVXVNNI), 5, 7, 1, eax, 4, kYmm},
    {PARTITA_NAMED(GFNI), 5, 7, 0, ecx, 8, 0},
    {PARTITA_NAMED(SSE4A), 5, kExtended + 1, 0, ecx, 6, 0},
    {PARTITA_NAMED(XOP), 5, kExtended + 1, 0, ecx, 11, kYmm},
    {PARTITA_NAMED(FMA4), 5, kExtended + 1, 0, ecx, 16, kYmm},
    {PARTITA_NAMED(TBM), 5, kExtended + 1, 0, ecx, 21, 0},
};

PARTITA_ANY_CPU static bool isSupported(const Extension &extension) {
  constexpr unsigned kHasXgetbv = 1u << 27;
  unsigned r[4], saved = 0;
  __cpuid(extension.leaf & kExtended, r[eax], r[ebx], r[ecx], r[edx]);
  if (r[eax] < extension.leaf)
    return false;
  __cpuid(1, r[eax], r[ebx], r[ecx], r[edx]);
  if (r[ecx] & kHasXgetbv)
    __asm__ volatile("xgetbv" : "=a"(saved) : "c"(0) : "edx");
  __cpuid_count(extension.leaf, extension.subleaf, r[eax], r[ebx], r[ecx],
                r[edx]);
  return (r[extension.word] >> extension.bit & 1) &&
         (saved & extension.state) == extension.state;
}

/// The highest level of the architecture that this CPU runs, as for -march.
PARTITA_ANY_CPU static const char *supportedLevel() {
  static const char *const below[] = {"x86-64", "x86-64-v2", "x86-64-v3",
                                      "x86-64-v4"};
  for (const Extension &extension : kExtensions)
    if (!isSupported(extension))
      return below[extension.level - 2];
  return "x86-64-v4";
}

PARTITA_ANY_CPU __attribute__((constructor(101))) static void checkCpu() {
  static char text[1024];
  for (const Extension &extension : kExtensions) {
    if (!extension.isUsed || isSupported(extension))
      continue;
    std::strcat(text, *text ? ", "
                            : "this CPU lacks instructions that the program "
                              "was compiled for: ");
    std::strcat(text, extension.name);
  }
  if (!*text)
    return;
  std::strcat(text, "; compile it again with --cpu-arch ");
  std::strcat(text, supportedLevel());
  if (refuseCpu)
    return refuseCpu(text);
  // In one write, so that the messages of several ranks do not interleave.
  std::fprintf(stderr, "error: %s\n", text);
  std::_Exit(1);
}

} // namespace partita::isa

#undef PARTITA_ANY_CPU
#undef PARTITA_SPELLING
#undef PARTITA_IS_ONE
#undef PARTITA_NAMED
#endif // __x86_64__

#endif // PARTITA_CPU_CHECK_H
