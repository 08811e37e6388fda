//===- HostFolder.cpp - A run's working directory on a host ---------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "tools/launcher/Hosts/HostFolder.h"
#include "tools/launcher/Hosts/Connection.h"
#include "llvm/ADT/StringExtras.h"
#include "llvm/Support/FormatVariadic.h"
#include "llvm/Support/Path.h"

namespace partita::launch {

/// These shell functions are part of every script:
///
///   is_mine DIR       tests whether DIR has the owner of this user's files.
///   is_of DIR ID      tests that, and whether the mark in DIR has this id.
///   is_unmarked DIR   tests for a working directory of version 0.4.0 or older.
///   enter DIR         closes and enters DIR, marks it, and prints its path.
///
/// An unmarked directory is recognized by its script "run", or after the end of
/// a run by the DiLoCo state in "sites". `enter` renames the new mark into
/// place, so that a full disk does not destroy the old one.
static constexpr char kFolderFunctions[] = R"sh(
is_mine() {
  [ -O "$1" ] && return
  trial=$(mktemp -- "$1/.partita-XXXXXX" 2>/dev/null) || return
  set -- $(stat -L -c %u -- "$1" "$trial"); rm -f -- "$trial"
  [ "$1" = "$2" ]
}
require_mine() {
  is_mine "$1" || { echo "the folder $1 belongs to another account"; return 1; }
}
is_of() {
  [ -n "$2" ] && [ "$(head -n 1 -- "$1/.owner" 2>/dev/null)" = "$2" ] && is_mine "$1"
}
is_unmarked() {
  [ ! -e "$1/.owner" ] && [ -O "$1" ] && { [ -f "$1/run" ] || [ -d "$1/sites" ]; }
}
enter() {
  CDPATH= cd -- "$1" && require_mine "$PWD" || return
  chmod go= . 2>/dev/null
  [ "$(cat .owner 2>/dev/null)" = "$mark" ] ||
    { printf '%s\n' "$mark" >.owner.new && mv .owner.new .owner; } 2>/dev/null ||
    is_of . "$id" || { echo "cannot write to $PWD"; return 1; }
  pwd
}
)sh";

HostFolder::HostFolder(const DirectoryIdentity &run, std::string host,
                       const std::string &root, std::string recorded)
    : run(run), host(std::move(host)),
      root(root.empty() ? "\"${XDG_CACHE_HOME:-$HOME/.cache}\"/partita/runs"
                        : shellQuote(root)),
      recorded(std::move(recorded)), isRootNamed(!root.empty()) {}

static std::string withoutNewline(const std::string &mark) {
  return shellQuote(llvm::StringRef(mark).rtrim('\n').str());
}

std::string HostFolder::preamble() const {
  auto [stem, rest] = llvm::sys::path::filename(recorded).split('-');
  bool mayBeUnmarked = !run.unmarkedStem.empty() && rest == host &&
                       !stem.empty() && llvm::all_of(stem, llvm::isHexDigit);
  return llvm::formatv("id={0} mark={1} root={2} host={3} recorded={4}",
                       run.self.id, withoutNewline(run.self.mark()), root,
                       shellQuote(host), shellQuote(recorded))
             .str() +
         kFolderFunctions + "has_recorded() { is_of \"$recorded\" $id" +
         (mayBeUnmarked ? " || is_unmarked \"$recorded\"" : "") + "; }\n";
}

std::string HostFolder::entering() const {
  std::string script = preamble() + "if ";
  // A --remote-dir may be shared on purpose.
  if (!isRootNamed)
    script += R"sh(! { mkdir -p -- "$root" && require_mine "$root"; }; then :
elif chmod go= -- "$root" 2>/dev/null; )sh";
  script += "has_recorded; then enter \"$recorded\"\n";
  // A job of version 0.4.0 or older may have recorded no path, so its directory
  // is also looked for under its old name.
  if (!run.unmarkedStem.empty())
    script += "elif old=$root/" + run.unmarkedStem +
              "-$host; is_of \"$old\" $id || is_unmarked \"$old\"; then "
              "enter \"$old\"\n";
  return script +
         R"sh(elif own=$root/$id-$host; [ -e "$own/.owner" ] && ! is_of "$own" $id; then
  echo "the folder $own belongs to another run"
else
  mkdir -p -- "$root" && (umask 077; mkdir -p -- "$own") && enter "$own"
fi 2>&1; true)sh";
}

std::string HostFolder::visiting() const {
  std::string script =
      preamble() + "if has_recorded; then enter \"$recorded\"\n";
  // If the run that this one was copied from is gone, its directory may be
  // visited too. The whole mark must match: if that run was only renamed, its
  // next start has written its new path there.
  if (run.findOriginal() == DirectoryIdentity::Original::gone)
    script += "elif [ \"$(cat -- \"$recorded/.owner\")\" = " +
              withoutNewline(run.original.mark()) +
              " ]; then CDPATH= cd -- \"$recorded\" && pwd\n";
  return script + "fi 2>/dev/null; true";
}

std::string HostFolder::inheritingSites() const {
  // A replica replaces its files and never changes them, so hard links are as
  // good as copies.
  return preamble() + "original=" + run.original.id + " sites=" + kRemoteSites +
         R"sh(
for each in "$recorded" "../$original-$host"; do
  [ ! -e $sites ] && is_of "$each" "$original" || continue
  rm -rf inherited
  cp -al -- "$each/$sites" inherited ||
    { rm -rf inherited; cp -a -- "$each/$sites" inherited; } && mv inherited $sites
done 2>/dev/null; true)sh";
}

std::string HostFolder::requiringOwner(const DirectoryIdentity &run) {
  return "[ \"$(head -n 1 .owner)\" = " + run.self.id + " ]";
}

} // namespace partita::launch
