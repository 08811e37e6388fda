//===- Sites.h - One world of several jobs ----------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Each site is a job of its own, which outlives the others. Groups inside a
// site use that job's backend, and all others use the relay.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_COMM_RELAY_SITES_H
#define PARTITA_RUNTIME_COMM_RELAY_SITES_H

#include "comm/relay/Endpoint.h"

namespace partita {

/// The launcher lists the site of each process in this variable, as in
/// "1:0,0,1,1", after that of the reader.
constexpr char kSitesVariable[] = "PARTITA_SITES";
/// The router of a host listens here, in the working directory.
constexpr char kRelaySocket[] = "relay/socket";

/// If one of its calls throws `SitesLost`, it does so on all ranks of the site.
class Sites final : public World {
public:
  struct Layout {
    std::vector<int> siteOfRank;
    int own = 0;

    /// Reads kSitesVariable. Process i of the run has the rank `ranks[i]`, and
    /// `ranks` becomes the same for the job of this site.
    static std::optional<Layout> fromEnvironment(std::vector<int> &ranks);
    /// Returns them in ascending order, which is that of the site's own job.
    std::vector<int> ranksOf(int site) const;
  };

  Sites(Layout layout, std::unique_ptr<World> site, const std::string &socket,
        const Failure &failure);

  void maximum(std::int64_t *values, int count) override;
  void sum(double *values, int count) override;
  void broadcast(void *data, std::size_t bytes, int root) override;
  std::vector<std::vector<std::byte>> gather(const void *data,
                                             std::size_t bytes) override;
  std::unique_ptr<Communicator>
  communicator(const std::vector<int> &members) override;
  /// Extends a beacon of the site's job to all ranks. It must not outlive this.
  std::unique_ptr<Beacon> extend(std::unique_ptr<Beacon> inside);

  /// Calls `work`, and throws `SitesLost` on all ranks of the site if it has
  /// done so on any.
  void together(const std::function<void()> &work);
  bool areHere(const std::vector<int> &ranks) const;

  const Layout layout;
  /// These are the ranks of this site, and their own world.
  const std::vector<int> neighbours;
  const std::unique_ptr<World> site;
  relay::Endpoint endpoint;

private:
  void reduce(void *values, int count, DType type, Reduction reduction);
  void pass(bool sends, int peer, void *data, std::size_t bytes);
  /// The first rank of a site speaks for it.
  int leaderOf(int member) const;
  /// Returns the parts of all ranks on the `receivers`, which are leaders.
  std::vector<std::vector<std::byte>>
  collect(const void *data, std::size_t bytes,
          const std::vector<int> &receivers);

  std::vector<int> leaders;
  /// Each communicator and each beacon has flows of its own.
  std::uint32_t numGroups = 1;
};

/// Is Sites::together for such a world, and calls `work` for any other.
void acrossSites(World &world, const std::function<void()> &work);

/// Calls `restore` after `work`, also if the other sites are lost meanwhile,
/// because this site then saves its state.
void restoringAfter(const std::function<void()> &work,
                    const std::function<void()> &restore);

} // namespace partita

#endif // PARTITA_RUNTIME_COMM_RELAY_SITES_H
