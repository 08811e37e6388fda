//===- partita-bind.cpp - Keeps a process on one address ------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// mpirun, its daemons and the ranks listen on every address, and authenticate
// nobody. Neither Open MPI 4 nor 5 has an option against that. So they are
// started with this library in LD_PRELOAD, which puts one address in place of
// "every", and loopback for IPv6. These variables control it:
//
//   PARTITA_BIND_PROCESS    Only this process is affected, since its children
//                           include the workers of a user's Dataset.
//   PARTITA_BIND_INTERFACE  The interface, which then shows no other address.
//   PARTITA_BIND_ADDRESS    The address, by default the interface's first.
//   PARTITA_BIND_DEVICE     If set, no packet of another interface is accepted.
//
//===----------------------------------------------------------------------===//

#include <arpa/inet.h>
#include <cstdarg>
#include <cstdio>
#include <cstdlib>
#include <cstring>
#include <net/if.h>
#include <sys/ioctl.h>
#include <sys/syscall.h>
#include <unistd.h>

/// Returns the interface that this process is kept on, or null.
static const char *ownInterface() {
  char self[16];
  std::snprintf(self, sizeof(self), "%d", getpid());
  const char *process = std::getenv("PARTITA_BIND_PROCESS");
  return process && std::strcmp(process, self) == 0
             ? std::getenv("PARTITA_BIND_INTERFACE")
             : nullptr;
}

static in_addr_t &addressIn(ifreq &entry) {
  return reinterpret_cast<sockaddr_in &>(entry.ifr_addr).sin_addr.s_addr;
}

/// Returns INADDR_NONE if the interface has no address.
static in_addr_t ownAddress(const char *interface, int socket) {
  if (const char *given = std::getenv("PARTITA_BIND_ADDRESS"); given && *given)
    return inet_addr(given);
  ifreq entry = {};
  std::snprintf(entry.ifr_name, sizeof(entry.ifr_name), "%s", interface);
  return syscall(SYS_ioctl, socket, SIOCGIFADDR, &entry) == 0 ? addressIn(entry)
                                                              : INADDR_NONE;
}

/// A further address of eth0 may have a label such as "eth0:1".
static bool isOfDevice(const ifreq &entry, const char *interface) {
  size_t length = std::strcspn(interface, ":");
  return std::strcspn(entry.ifr_name, ":") == length &&
         std::strncmp(entry.ifr_name, interface, length) == 0;
}

/// Open MPI tells its peers all addresses that it finds on the interface, and
/// a peer tries only one of them.
static void hideOtherAddresses(const char *interface, in_addr_t own,
                               ifconf &list) {
  ifreq *kept = list.ifc_req;
  for (size_t i = 0; i < list.ifc_len / sizeof(ifreq); ++i)
    if (ifreq &entry = list.ifc_req[i];
        !isOfDevice(entry, interface) || addressIn(entry) == own)
      *kept++ = entry;
  list.ifc_len = int((kept - list.ifc_req) * sizeof(ifreq));
}

static int bindAsGiven(int socket, const void *address, socklen_t size) {
  return int(syscall(SYS_bind, socket, address, size));
}

static int bindTo(const char *interface, int socket, sockaddr_in address) {
  in_addr_t own = ownAddress(interface, socket);
  if (own == INADDR_NONE)
    return -1;
  if (address.sin_addr.s_addr == htonl(INADDR_ANY))
    address.sin_addr.s_addr = own;
  // Linux accepts packets for an address on every interface, so a neighbour
  // could reach a tunnel's address from outside. Before Linux 5.7, only root
  // may prevent that.
  if (std::getenv("PARTITA_BIND_DEVICE") && address.sin_addr.s_addr == own)
    setsockopt(socket, SOL_SOCKET, SO_BINDTODEVICE, interface,
               std::strlen(interface));
  return bindAsGiven(socket, &address, sizeof(address));
}

// NOLINTBEGIN(readability-inconsistent-declaration-parameter-name)
extern "C" [[gnu::visibility("default")]] int
ioctl(int descriptor, unsigned long request, ...) noexcept {
  va_list rest;
  va_start(rest, request);
  void *argument = va_arg(rest, void *);
  va_end(rest);
  int result = int(syscall(SYS_ioctl, descriptor, request, argument));
  const char *interface =
      result == 0 && (request == SIOCGIFCONF || request == SIOCGIFADDR)
          ? ownInterface()
          : nullptr;
  if (!interface)
    return result;
  in_addr_t own = ownAddress(interface, descriptor);
  if (auto *list = static_cast<ifconf *>(argument);
      request == SIOCGIFCONF && list->ifc_req)
    hideOtherAddresses(interface, own, *list);
  if (auto *entry = static_cast<ifreq *>(argument);
      request == SIOCGIFADDR && isOfDevice(*entry, interface))
    addressIn(*entry) = own;
  return result;
}

extern "C" [[gnu::visibility("default")]] int
bind(int socket, const sockaddr *address, socklen_t size) noexcept {
  const char *interface = ownInterface();
  if (interface && size >= sizeof(sockaddr_in) && address->sa_family == AF_INET)
    return bindTo(interface, socket,
                  *reinterpret_cast<const sockaddr_in *>(address));
  if (interface && size >= sizeof(sockaddr_in6) &&
      address->sa_family == AF_INET6) {
    sockaddr_in6 own = *reinterpret_cast<const sockaddr_in6 *>(address);
    if (IN6_IS_ADDR_UNSPECIFIED(&own.sin6_addr))
      own.sin6_addr = in6addr_loopback;
    return bindAsGiven(socket, &own, sizeof(own));
  }
  return bindAsGiven(socket, address, size);
}
// NOLINTEND(readability-inconsistent-declaration-parameter-name)
