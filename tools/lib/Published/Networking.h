//===- Networking.h - What networks of the papers let through ---*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Constants that several papers' models share, with their sources.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_LIB_PUBLISHED_NETWORKING_H
#define PARTITA_TOOLS_LIB_PUBLISHED_NETWORKING_H

#include "passes/Analysis/Cost/Machine.h"

namespace partita::published {

constexpr double kFloatBytes = 4;

/// Payload of TCP over IPv4 on Ethernet with frames of 1500 bytes: 1448 of the
/// 1538 bytes that a frame occupies (headers of 20, 20 and 12 for time stamps;
/// preamble, addresses, checksum and gap are 38).
constexpr double kTcpPayload = 1448.0 / 1538;

/// What one thread with one connection sends and receives over TCP, in bytes
/// per second, however fast the port is: 13.7 Gbit/s, where four connections
/// had 21.1 (iperf on a cloud's machines, github.com/bytedance/byteps issue
/// 29).
constexpr double kOneThread = 13.7e9 / 8;

/// A link's bytes per second under TCP's headers.
inline double tcpRate(const char *link) {
  return kTcpPayload / cost::findLinkKind(link)->cost.beta;
}

} // namespace partita::published

#endif // PARTITA_TOOLS_LIB_PUBLISHED_NETWORKING_H
