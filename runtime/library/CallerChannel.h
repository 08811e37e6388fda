//===- CallerChannel.h - Messages by the caller's functions -----*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_LIBRARY_CALLERCHANNEL_H
#define PARTITA_RUNTIME_LIBRARY_CALLERCHANNEL_H

#include "comm/messages/ChannelWorld.h"
#include "partita/library.h"

namespace partita::library {

ChannelMaker callerChannels(const PartitaMessages &messages,
                            const Failure &failure);

} // namespace partita::library

#endif // PARTITA_RUNTIME_LIBRARY_CALLERCHANNEL_H
