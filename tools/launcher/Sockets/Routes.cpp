//===- Routes.cpp - What the kernel knows of the way to an address --------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "tools/launcher/Sockets/Routes.h"
#include "runtime/base/Descriptor.h"
#include <algorithm>
#include <arpa/inet.h>
#include <array>
#include <cerrno>
#include <cstring>
#include <fcntl.h>
#include <ifaddrs.h>
#include <linux/rtnetlink.h>
#include <net/if.h>
#include <sys/stat.h>
#include <vector>

namespace partita::net {

namespace {

struct OwnAddress {
  std::string interface, address;
  bool isExternal;
};

std::vector<OwnAddress> ownAddresses() {
  std::vector<OwnAddress> found;
  ifaddrs *all = nullptr;
  if (getifaddrs(&all) != 0)
    return found;
  for (ifaddrs *each = all; each; each = each->ifa_next)
    if (each->ifa_addr && each->ifa_addr->sa_family == AF_INET)
      found.push_back(
          {each->ifa_name,
           inet_ntoa(reinterpret_cast<sockaddr_in *>(each->ifa_addr)->sin_addr),
           (each->ifa_flags & (IFF_UP | IFF_LOOPBACK)) == IFF_UP});
  freeifaddrs(all);
  return found;
}

/// The kernel's WireGuard has a type of device of its own. The implementations
/// in user space, such as wireguard-go, drive a TUN device, and announce it by
/// a socket in a folder of root, as wg(8) expects.
bool isWireGuard(const std::string &interface) {
  const std::string device = "/sys/class/net/" + interface;
  std::array<char, 256> text = {};
  Descriptor file(open((device + "/uevent").c_str(), O_RDONLY | O_CLOEXEC));
  if (read(file.get(), text.data(), text.size() - 1) > 0 &&
      std::strstr(text.data(), "DEVTYPE=wireguard\n"))
    return true;
  struct stat status = {};
  return access((device + "/tun_flags").c_str(), F_OK) == 0 &&
         stat(("/var/run/wireguard/" + interface + ".sock").c_str(), &status) ==
             0 &&
         S_ISSOCK(status.st_mode);
}

/// This is the kernel's answer to RTM_GETROUTE, as `ip route get` shows it.
struct KernelRoute {
  in_addr source = {};
  unsigned device = 0;
  bool isLocal = false;
};

std::optional<KernelRoute> askKernel(in_addr target) {
  struct {
    nlmsghdr header;
    rtmsg route;
    rtattr attribute;
    in_addr target;
  } question = {};
  question.header = {sizeof(question), RTM_GETROUTE, NLM_F_REQUEST, 0, 0};
  question.route.rtm_family = AF_INET;
  question.route.rtm_dst_len = 32;
  question.attribute = {RTA_LENGTH(sizeof(target)), RTA_DST};
  question.target = target;
  union {
    nlmsghdr header;
    char bytes[4096];
  } answer = {};
  Descriptor kernel(socket(AF_NETLINK, SOCK_RAW | SOCK_CLOEXEC, NETLINK_ROUTE));
  if (kernel.get() < 0 ||
      send(kernel.get(), &question, sizeof(question), 0) < 0 ||
      recv(kernel.get(), &answer, sizeof(answer), 0) < 0)
    return std::nullopt;
  void *payload = answer.bytes + NLMSG_HDRLEN;
  if (answer.header.nlmsg_type != RTM_NEWROUTE) {
    errno = -static_cast<nlmsgerr *>(payload)->error;
    return std::nullopt;
  }
  auto *route = static_cast<rtmsg *>(payload);
  KernelRoute found;
  found.isLocal = route->rtm_type == RTN_LOCAL;
  int rest = int(RTM_PAYLOAD(&answer.header));
  for (rtattr *each = RTM_RTA(route); RTA_OK(each, rest);
       each = RTA_NEXT(each, rest))
    if (each->rta_type == RTA_PREFSRC)
      std::memcpy(&found.source, RTA_DATA(each), sizeof(found.source));
    else if (each->rta_type == RTA_OIF)
      std::memcpy(&found.device, RTA_DATA(each), sizeof(found.device));
  return found;
}

} // namespace

std::string interfaceOf(const std::string &address) {
  for (const OwnAddress &own : ownAddresses())
    if (own.address == address)
      return own.interface;
  return "";
}

std::optional<Route> routeTo(const std::string &address) {
  in_addr target = {};
  errno = EINVAL;
  std::optional<KernelRoute> found =
      inet_pton(AF_INET, address.c_str(), &target) == 1 ? askKernel(target)
                                                        : std::nullopt;
  if (!found)
    return std::nullopt;
  Route route;
  route.source = found->isLocal ? address : inet_ntoa(found->source);
  route.interface = interfaceOf(route.source);
  // All of 127.0.0.0/8 is local, though the interface lists one address.
  if (route.interface.empty())
    route.interface = "lo";
  route.isTunnel = isWireGuard(route.interface) &&
                   (found->isLocal ||
                    found->device == if_nametoindex(route.interface.c_str()));
  return route;
}

std::string usualAddress() {
  // No network has this address (RFC 5737), so only a default route covers it.
  if (std::optional<Route> route = routeTo("192.0.2.1"))
    return route->source;
  for (const OwnAddress &own : ownAddresses())
    if (own.isExternal)
      return own.address;
  return "";
}

bool hasWireGuard() {
  std::vector<OwnAddress> all = ownAddresses();
  return std::any_of(all.begin(), all.end(), [](const OwnAddress &own) {
    return isWireGuard(own.interface);
  });
}

} // namespace partita::net
