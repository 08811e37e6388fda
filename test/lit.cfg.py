"""How lit finds and runs Partita's tests, and what they may ask for."""

import contextlib
import os
import platform
import shutil
import subprocess

import lit.formats
import lit.TestingConfig
import lit.util

config.name = "Partita"
config.test_format = lit.formats.ShTest(execute_external=False)
config.suffixes = [".mlir", ".test"]
config.excludes = ["Inputs", "unit", "conformance"]
config.test_source_root = os.path.dirname(__file__)

# Seconds; a test that runs longer than this hangs.
config.maxIndividualTestTime = 900

# ---- The tools, found in this build first, then in LLVM's folder ----------

for folder in [config.llvm_tools_dir,
               os.path.join(config.test_exec_root, "bin"),
               config.partita_tools_dir]:
    config.environment["PATH"] = os.pathsep.join(
        [folder, config.environment["PATH"]]
    )
# lit may be started by hand, without the variables that ctest would give it.
config.environment.update(
    each.split("=", 1) for each in config.partita_environment.split(";"))
for name in ["HOME", "CCACHE_STATSLOG", "XDG_CACHE_HOME", "ASAN_OPTIONS",
             "UBSAN_OPTIONS", "TSAN_OPTIONS"]:
    if name in os.environ:
        config.environment[name] = os.environ[name]
# Long tests download models, with the user's settings for that.
for name, value in os.environ.items():
    if name.startswith(("OMPI_", "PRTE_", "HF_HUB_", "SSL_CERT_")):
        config.environment[name] = value
# Small programs on shared cores: one thread per rank, unless a test says so.
config.environment["OMP_NUM_THREADS"] = "1"

config.substitutions.append(
    ("%models", os.path.join(config.test_source_root, "Inputs", "models"))
)
config.substitutions.append(
    ("%inputs", os.path.join(config.test_source_root, "Inputs"))
)
config.substitutions.append(("%python", config.partita_python))
# tools/run-tests links this to the environment that clones share.
environment = os.path.realpath(
    os.path.join(config.partita_source_root, "build", "python"))
config.substitutions.append((r"%lit\b", os.path.join(environment, "bin", "lit")))
config.substitutions.append(
    ("%mkdocs-python",
     os.path.join(config.partita_source_root, "build/site-python/bin/python3"))
)
config.substitutions.append(("%source", config.partita_source_root))
config.substitutions.append(("%build", config.partita_binary_root))
config.substitutions.append(
    ("%runtime-link",
     os.path.join(config.partita_binary_root, "lib", "PartitaRuntimeCpu.link"))
)
# Checks of passes are about operations, and locations would clutter them. A
# test of the default calls %build/bin/partita-opt. The word after "partita" is
# an argument of a script.
config.substitutions.append(
    (r"(?<![\w/.-])(?<!partita )partita-opt(?![\w/.-])",
     "partita-opt --mlir-print-debuginfo=false")
)
# Equal programs may come from different flags, which the IR records.
config.substitutions.append(
    ("%no-request", "sed -E 's/partita.request = [{]([^{}]|[{][^{}]*[}])*[}], //'")
)
config.substitutions.append(("%mpirun", "mpirun --oversubscribe"))


# ---- What the machine offers: a test asks with REQUIRES, or is skipped ----


def python_has(python, modules):
    """Whether `python` can import all `modules` (asked without importing)."""
    if not python or not os.path.exists(python):
        return False
    code = (
        "import importlib.util as u, sys;"
        "sys.exit(any(u.find_spec(m) is None for m in sys.argv[1:]))"
    )
    return subprocess.run([python, "-c", code, *modules],
                          stderr=subprocess.DEVNULL).returncode == 0


def first_that(condition, candidates):
    return next((c for c in candidates if condition(c)), None)


# Long tests: tools/run-tests --full, or lit --param full=1.
if lit.util.pythonize_bool(lit_config.params.get("full")):
    config.available_features.add("full")
    config.maxIndividualTestTime = 3600
# %sample{OPTIONS}: options that shorten a test, except in a full run.
config.substitutions.append(
    (r"%sample\{([^}]*)\}",
     lit.TestingConfig.SubstituteCaptures(
         "" if "full" in config.available_features else r"\1"))
)

if shutil.which("mpirun") and shutil.which("mpicxx"):
    config.available_features.add("mpi")

if platform.machine() == "x86_64" and shutil.which("g++"):
    config.available_features.add("gcc-x86")
for program in ["qemu-x86_64", "dpkg-shlibdeps", "zsh", "fish", "chromium",
                "rsync", "slurmctld", "ssh-keygen", "vde_switch", "wirefilter",
                "debootstrap", "git", "tcsh", "tcpdump", "wireguard-go"]:
    if shutil.which(program):
        config.available_features.add(program)
if os.access("/dev/fuse", os.W_OK) and os.path.exists(
        "/usr/lib/python3/dist-packages/fusepy.py"):
    config.available_features.add("fuse")

nvcc = shutil.which("nvcc") or shutil.which("nvcc", path="/usr/local/cuda/bin")
if nvcc:
    config.available_features.add("cuda")
    config.substitutions.append(("%nvcc", nvcc))
    config.environment["NVCC_CCBIN"] = config.partita_nvcc_host
if lit.util.pythonize_bool(config.partita_all_architectures):
    config.available_features.add("all-architectures")
if lit.util.pythonize_bool(config.partita_assertions):
    config.available_features.add("assertions")
if os.path.exists("/dev/nvidia0"):
    config.available_features.add("gpu")

# Emitted programs are compiled through ccache, where it is: the compiler writes
# the same bytes for the same model and options, so that a program that has not
# changed since the last run, in any clone, costs nothing.
if os.path.exists(config.partita_ccache):
    config.available_features.add("ccache")
    folder = os.path.join(config.test_exec_root, "compilers")
    os.makedirs(folder, exist_ok=True)
    for variable, compiler in [("CXX", config.partita_cxx), ("CUDACXX", nvcc)]:
        if not compiler:
            continue
        # ccache looks for the compiler of its own name in the path.
        link = os.path.join(folder, os.path.basename(compiler))
        with contextlib.suppress(FileExistsError):
            os.symlink(config.partita_ccache, link)
        config.environment[variable] = link
        if not shutil.which(os.path.basename(compiler)):
            config.environment["PATH"] += os.pathsep + os.path.dirname(compiler)
    # In the build's cache they would evict its precompiled headers, and with
    # those most of its objects.
    config.environment["CCACHE_DIR"] = os.path.join(
        os.environ.get("XDG_CACHE_HOME") or os.path.expanduser("~/.cache"),
        "partita", "test-programs")
    config.environment["CCACHE_BASEDIR"] = config.partita_source_root
    config.environment["CCACHE_NOHASHDIR"] = "1"
    config.environment["CCACHE_SLOPPINESS"] = (
        "pch_defines,time_macros,include_file_mtime,include_file_ctime,locale"
    )

if python_has(config.partita_python, ["torch", "numpy"]):
    config.available_features.add("python-torch")
if python_has(config.partita_python, ["onnx", "numpy"]):
    config.available_features.add("python-onnx")

onnx_python = os.path.join(environment, "bin", "python3")
onnx_python = first_that(
    lambda p: python_has(p, ["onnx", "onnxruntime", "numpy"]),
    [os.environ.get("PARTITA_ONNX_PYTHON"), onnx_python,
     config.partita_python],
)
if onnx_python:
    config.available_features.add("onnxruntime")
    config.substitutions.append(("%onnx-python", onnx_python))

# Hosts with links of a given rate, made by root (tools/benchmarks/network.py).
network = os.path.join(config.partita_source_root, "tools", "benchmarks")
if subprocess.run(
        [config.partita_python or "python3", "-B", "-c",
         "import network; network.check_rights()"], cwd=network,
        stderr=subprocess.DEVNULL).returncode == 0:
    config.available_features.add("network-namespaces")

fashion = "/usr/share/datasets/fashion-mnist"
if os.path.isdir(fashion):
    config.available_features.add("fashion-mnist")
    config.substitutions.append(("%fashion-mnist", fashion))

testdata = first_that(
    os.path.isdir,
    ["/usr/share/libonnx-testdata/data", "/usr/share/onnx/backend/test/data"],
)
if testdata:
    config.available_features.add("onnx-testdata")
    config.substitutions.append(("%onnx-testdata", testdata))

# Which build this is: some tests make no sense, or take too long, in some.
config.available_features.add(
    {"address": "asan", "thread": "tsan"}.get(
        config.partita_sanitize, "not-sanitized"
    )
)

emulation = os.path.join(config.partita_binary_root, "lib",
                         "PartitaEmulatedRuntime.link")
if os.path.exists(emulation):
    config.available_features.add("emulation")
config.substitutions.append(("%emulation", emulation))
