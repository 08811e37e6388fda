//===- Routes.h - What the kernel knows of the way to an address -*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_LAUNCHER_SOCKETS_ROUTES_H
#define PARTITA_TOOLS_LAUNCHER_SOCKETS_ROUTES_H

#include <optional>
#include <string>

namespace partita::net {

struct Route {
  /// Packets carry this address of this host as their source. For an address of
  /// this host, it is that address.
  std::string source;
  /// The interface that has the source address.
  std::string interface;
  /// True if that interface is a WireGuard device, and packets leave by it.
  bool isTunnel = false;
};

/// Asks the kernel for the route to an IPv4 address, which sends no packet.
/// Without a result, `errno` has the cause.
std::optional<Route> routeTo(const std::string &address);

/// Returns the interface of this host that has an IPv4 address, or "".
std::string interfaceOf(const std::string &address);

/// Returns the IPv4 address that this host would most likely use for others:
/// that of its default route, or else its first apart from loopback, or "".
std::string usualAddress();

bool hasWireGuard();

} // namespace partita::net

#endif // PARTITA_TOOLS_LAUNCHER_SOCKETS_ROUTES_H
