//===- FolderLeaseTest.cpp - Writers on several hosts ---------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "io/FolderLease.h"

#include "../TestFolder.h"

#include <atomic>

using namespace partita;
namespace fs = std::filesystem;

namespace {

class FolderLeaseTest : public TestFolder {
protected:
  /// A lease that never expires shows that a test has not waited for that.
  static constexpr FolderLease::Times kEndless = {0.01, 1e9},
                                      kShort = {0.01, 0.05};

  std::string leaseOfOtherHost(int count) const {
    return write(".lease-elsewhere-1-" + std::to_string(count), "other 1\n");
  }
};

TEST_F(FolderLeaseTest, RefusesWhileAnotherHostRenews) {
  leaseOfOtherHost(0);
  std::atomic<bool> isRefused = false;
  std::thread holder([&] {
    for (int count = 1; !isRefused; ++count) {
      leaseOfOtherHost(count);
      std::this_thread::sleep_for(std::chrono::milliseconds(5));
    }
  });
  EXPECT_EQ(messageOf([&] { FolderLease(folder, "taken", kEndless); }),
            "taken");
  isRefused = true;
  holder.join();
}

TEST_F(FolderLeaseTest, TakesOverFromAHostThatIsGone) {
  std::string stale = leaseOfOtherHost(7);
  {
    FolderLease lease(folder, "taken", kShort);
    EXPECT_FALSE(fs::exists(stale));
    EXPECT_FALSE(fs::is_empty(folder));
  }
  EXPECT_TRUE(fs::is_empty(folder));
}

TEST_F(FolderLeaseTest, DoesNotWaitForAHolderOfThisHost) {
  fs::path left;
  {
    FolderLease killed(folder, "taken", {1e9, 1e9});
    left = *fs::directory_iterator(folder);
  }
  write(left.filename(), "");
  FolderLease lease(folder, "taken", kEndless);
  EXPECT_FALSE(fs::exists(left));
}

TEST_F(FolderLeaseTest, AHolderThatWasReplacedNoticesIt) {
  FolderLease frozen(folder, "taken", {1e9, 1e9});
  frozen.check();
  fs::remove(*fs::directory_iterator(folder));
  leaseOfOtherHost(1);
  EXPECT_EQ(messageOf([&] { frozen.check(); }), "taken");
}

TEST_F(FolderLeaseTest, FollowsARename) {
  FolderLease lease(path("run/checkpoints"), "taken", kEndless);
  fs::rename(path("run"), path("old"));
  fs::create_directories(path("run/checkpoints"));
  EXPECT_TRUE(fs::equivalent(lease.folder(), path("old/checkpoints")));
}

} // namespace
