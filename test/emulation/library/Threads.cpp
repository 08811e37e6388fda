//===- Threads.cpp - Threads that nobody waits for ------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Implements Threads.h.
//
//===----------------------------------------------------------------------===//

#include "Threads.h"

#include "Fault.h"

#include <cstring>
#include <memory>
#include <pthread.h>

static void *runAndFree(void *work) {
  std::unique_ptr<std::function<void()>> own(
      static_cast<std::function<void()> *>(work));
  (*own)();
  return nullptr;
}

void emulation::startDetached(std::function<void()> work) {
  pthread_attr_t attributes;
  pthread_attr_init(&attributes);
  pthread_attr_setdetachstate(&attributes, PTHREAD_CREATE_DETACHED);
  pthread_t thread;
  int error = pthread_create(&thread, &attributes, runAndFree,
                             new std::function<void()>(std::move(work)));
  pthread_attr_destroy(&attributes);
  if (error != 0)
    fault("pthread_create", std::strerror(error));
}
