# shellcheck shell=bash
#===- setup.sh - what the set-up scripts share --------------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# Sourced by tools/quickstart and tools/run-tests: progress lines with elapsed
# time, installation of missing tools, configuring and building a preset,
# and Python packages from PyPI. The caller sets `root` (the repository) and
# `logs` (where to write what commands print).
#
#===----------------------------------------------------------------------===#

# shellcheck disable=SC2154

# A function that runs as a program of its own keeps the caller's clock.
started=${started:-$(date +%s)}
user_cache=${XDG_CACHE_HOME:-$HOME/.cache}/partita
# The distribution's Python is preferred, as any other may lack the wheels.
python=${PARTITA_TOOLCHAIN:-/usr}/bin/python3

# say TEXT...: a progress line with the time since the script started.
say() {
  local elapsed=$(($(date +%s) - started))
  printf '[%2d:%02d] %s\n' $((elapsed / 60)) $((elapsed % 60)) "$*"
}

# fail TEXT...: one sentence on stderr, then the script ends with status 1.
fail() {
  printf '%s: error: %s\n' "$(basename "$0")" "$*" >&2
  exit 1
}

# run_logged LOG COMMAND...: runs a command with its output in a file, and
# shows the end of that file when the command fails.
run_logged() {
  local log=$1
  shift
  mkdir -p "$(dirname "$log")"
  if ! "$@" >"$log" 2>&1; then
    tail -n 40 "$log" >&2
    printf '%s: error: %s failed; the whole output is in %s\n' \
      "$(basename "$0")" "$1" "$log" >&2
    return 1
  fi
}

# as_root COMMAND...: runs a command as root, through sudo where needed.
as_root() {
  if [ "$(id -u)" = 0 ]; then
    "$@"
  else
    sudo "$@"
  fi
}

# install_packages GROUP...: installs what is missing of the groups of
# tools/packages.txt. Returns 1, and says why, where apt cannot provide them.
install_packages() {
  local missing=() group package wanted
  command -v dpkg-query >/dev/null ||
    { say "this is not Debian" && return 1; }
  while read -r group package; do
    for wanted in "$@"; do
      [ "$group" = "$wanted" ] || continue
      dpkg-query -W -f '${db:Status-Status}\n' "$package" 2>/dev/null |
        grep -qx installed || missing+=("$package")
    done
  done < <(grep -v '^#' "$root/tools/packages.txt")
  if [ ${#missing[@]} = 0 ]; then
    say "all Debian packages are installed"
    return
  fi
  as_root true 2>/dev/null ||
    { say "${#missing[@]} packages are missing, and need root" && return 1; }
  as_root apt-get update -q &>"$logs/apt-update.log" ||
    say "apt-get update failed ($logs/apt-update.log); trying to install" \
      "with the lists at hand"
  apt-get install --simulate "${missing[@]}" &>"$logs/apt-install.log" ||
    { say "apt lacks some packages ($logs/apt-install.log)" && return 1; }
  say "installing ${#missing[@]} Debian packages: ${missing[*]}"
  run_logged "$logs/apt-install.log" as_root env \
    DEBIAN_FRONTEND=noninteractive apt-get install -y -q \
    --no-install-recommends "${missing[@]}" ||
    fail "could not install the packages"
}

# use_toolchain [--cuda] [--tests]: installs the pinned conda-forge toolchain
# without root, and makes this shell build with it.
use_toolchain() {
  local variables
  say "using the pinned toolchain of tools/packaging"
  command -v python3 >/dev/null || fail "python3 is missing; install it"
  variables=$(python3 "$root/tools/packaging/toolchain.py" "$@") ||
    fail "could not install the toolchain"
  eval "$variables"
  python=$PARTITA_TOOLCHAIN/bin/python3
}

has_gpu() {
  [[ $(nvidia-smi --list-gpus 2>/dev/null) == GPU* ]]
}

# has_compilers: true if the C++ compiler and CMake are new enough. Debian's
# own are not; says so otherwise.
has_compilers() {
  local gcc cmake
  gcc=$("${CXX:-c++}" -dumpversion 2>/dev/null) || true
  cmake=$(cmake --version 2>/dev/null | grep -oP 'version \K[\d.]+') || true
  printf '%s\n' 16 "$gcc" | sort --version-sort --check=quiet &&
    printf '%s\n' 4.4 "$cmake" | sort --version-sort --check=quiet && return
  say "found the C++ compiler ${gcc:-(none)} and CMake ${cmake:-(none)}," \
    "expected GCC 16 and CMake 4.4, or newer"
  return 1
}

# provide_tools HOW GROUP...: provides the groups of tools/packages.txt. HOW is
# "conda" for the pinned toolchain, "no" for what is there, and "yes" for apt's
# packages where they serve. A build stays with the toolchain once it has it.
provide_tools() {
  local how=$1 cache="$root/build/release/CMakeCache.txt" options=()
  shift
  if grep -qs '^PARTITA_TOOLCHAIN:' "$cache"; then
    how=conda
  elif [ "$how" = no ] ||
    { [ "$how" = yes ] && has_compilers && install_packages "$@"; }; then
    return 0
  else
    rm -rf "$cache" "$root/build/release/CMakeFiles"
  fi
  [[ " $* " != *" tests "* ]] || options+=(--tests)
  if has_gpu || grep -qs '^CMAKE_CUDA_COMPILER:.*/nvidia/cu13/' "$cache"; then
    options+=(--cuda)
  fi
  use_toolchain "${options[@]}"
}

# find_fashion_mnist DIRECTORY: prints where the data set's idx files are, after
# fetching them into DIRECTORY if Debian's package is not installed.
find_fashion_mnist() {
  local place=usr/share/datasets/fashion-mnist name
  local origin=https://github.com/zalandoresearch/fashion-mnist/raw/master
  [ ! -d "/$place" ] || { echo "/$place" && return; }
  mkdir -p "$1/$place"
  if (cd "$1" && apt-get download dataset-fashion-mnist) &>/dev/null; then
    dpkg-deb --extract "$1"/dataset-fashion-mnist_*.deb "$1" || return 1
  else
    for name in {train,t10k}-{images-idx3,labels-idx1}-ubyte.gz; do
      "$python" -c 'import sys, urllib.request as u; u.urlretrieve(*sys.argv[1:])' \
        "$origin/data/fashion/$name" "$1/$place/$name" || return 1
    done
  fi
  echo "$1/$place"
}

# parallel_jobs: how many compilers to run at once: the cores, but no more than
# memory has room for (an MLIR source takes up to 1.5 GiB).
parallel_jobs() {
  local cores memory
  cores=$(nproc)
  memory=$(awk '/MemAvailable/ {print int($2 / 1572864)}' /proc/meminfo)
  [ "$memory" -ge 1 ] || memory=1
  echo $((cores < memory ? cores : memory))
}

# report_progress LOG PATTERN TEXT: every 30 seconds, says the last match of a
# Perl pattern in a log if it is new. Runs in the background until it is killed
# or the script ends.
report_progress() {
  local found said='' ticks=0
  while sleep 1 &>/dev/null && kill -0 $$ 2>/dev/null; do
    ((++ticks % 30 == 0)) || continue
    found=$(grep -saoP "$2" "$1" | tail -n 1) || true
    [ "$found" = "$said" ] || say "$3 $found"
    said=$found
  done
}

# configure_preset PRESET REQUIRE_TESTS: with all_architectures=OFF, kernels are
# built for one CPU and one GPU.
configure_preset() {
  run_logged "$logs/configure-$1.log" cmake --preset "$1" \
    -S "$root" -DPARTITA_BUILD_TESTS=ON \
    -DPARTITA_ALL_ARCHITECTURES="${all_architectures:-ON}" \
    -DPARTITA_REQUIRE_TESTS="$2"
}

# build_preset PRESET [TARGET...]: builds the targets of a preset, and says now
# and then how far it is. Without targets it builds everything, and the tools of
# all tests must be there.
build_preset() {
  local preset=$1 before=$SECONDS log="$logs/build-$1.log" status=0 reporter
  shift
  configure_preset "$preset" $(($# == 0)) || return 1
  report_progress "$log" '^\[\K\d+/\d+' "building: step" &
  reporter=$!
  NINJA_STATUS='[%f/%t] ' run_logged "$log" \
    cmake --build "$root/build/$preset" --parallel "$(parallel_jobs)" \
    --target "${@:-all}" || status=1
  kill $reporter
  [ $status = 0 ] && say "built build/$preset in $((SECONDS - before)) s"
}

# environment_of PINS: prints the folder of the virtual environment that all
# clones with the same pins and the same Python share.
environment_of() {
  local digest
  digest=$({ realpath "$python" && cat "$1"; } | sha256sum)
  echo "$user_cache/python/${digest:0:16}"
}

python_environment() {
  environment_of "$root/tools/constraints.txt"
}

# install_pinned NAME PINS PACKAGE...: adds packages from PyPI to the environment
# of the pins, at their versions, and links build/NAME to it. Needs no network
# once they are there.
install_pinned() (
  link="$root/build/$1" log="$logs/$1.log" pins=$2
  shift 2
  folder=$(environment_of "$pins")
  mkdir -p "$folder" "$root/build"
  exec 9>"$folder/lock"
  flock 9
  # An environment takes gigabytes, so those of abandoned pins are removed.
  touch "$folder/lock"
  find "${folder%/*}" -mindepth 2 -maxdepth 2 -name lock -mtime +30 \
    -printf '%h\0' | xargs -0 rm -rf
  [ -L "$link" ] || rm -rf "$link"
  ln -sfn "$folder" "$link"
  "$folder/bin/python3" -m pip --version &>/dev/null ||
    run_logged "$log" "$python" -m venv "$folder" ||
    return 1
  run_logged "$log" "$folder/bin/python3" -m pip install \
    --constraint "$pins" "$@"
)

install_python() {
  install_pinned python "$root/tools/constraints.txt" "$@"
}

# The site has an environment of its own, so that it builds without PyTorch.
install_site_python() {
  local pins="$root/tools/manual/requirements.txt"
  install_pinned site-python "$pins" --requirement "$pins"
}

# install_cudnn_frontend: where there is an nvcc, puts the headers through which
# GPU programs call cuDNN's attention into build/cudnn-frontend. They stay out
# of build/python, where PyTorch would import the package's Python half.
install_cudnn_frontend() {
  local folder="$root/build/cudnn-frontend" pin
  PATH="$PATH:${CUDA_HOME:-}/bin:${CUDA_PATH:-}/bin:/usr/local/cuda/bin" \
    command -v "${CUDACXX:-nvcc}" >/dev/null || return 0
  pin=$(grep '^nvidia-cudnn-frontend==' "$root/tools/constraints.txt")
  [ ! -d "$folder/nvidia_cudnn_frontend-${pin#*==}.dist-info" ] || return 0
  install_python --upgrade --no-deps --target "$folder" "$pin" ||
    say "without cudnn-frontend, attention on GPUs will be slower"
}
