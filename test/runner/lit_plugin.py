# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Runs lit's tests as tests of pytest.

lit.cfg.py also gives the Python tests their environment and their features, so
that both kinds of test see the same tools.
"""

import os
import sys
from pathlib import Path

import lit.discovery
import lit.LitConfig
import lit.Test
import pytest

TESTS = Path(__file__).resolve().parents[1]
SUITE = pytest.StashKey["Suite"]()


class Suite:
    """lit's view of the tests in one build."""

    def __init__(self, build, is_full):
        self.options = lit.LitConfig.LitConfig(
            progname="lit",
            path=[],
            diagnostic_level="warning",
            useValgrind=False,
            valgrindLeakCheck=False,
            valgrindArgs=[],
            noExecute=False,
            debug=False,
            isWindows=False,
            order="lexical",
            params={"full": str(int(is_full))},
        )
        suite, tests = lit.discovery.getTests(
            str(build / "test"), self.options, {}, {}
        )
        self.tests = {Path(t.getSourcePath()).resolve(): t for t in tests}
        self.python = lit.discovery.getLocalConfig(
            suite, ("python",), self.options, {}
        )


def describe_missing(features):
    """tools/count-tests reads the features from this reason."""
    return f"Missing required feature(s): {', '.join(features)}"


class LitFile(pytest.File):
    def collect(self):
        yield LitTest.from_parent(self, name="lit")


class LitTest(pytest.Item):
    def runtest(self):
        suite = self.config.stash[SUITE]
        test = suite.tests[self.path.resolve()]
        test.setResult(test.config.test_format.execute(test, suite.options))
        if test.result.code == lit.Test.UNSUPPORTED:
            pytest.skip(describe_missing(test.getMissingRequiredFeatures()))
        if test.isFailure():
            pytest.fail(test.result.output, pytrace=False)

    def reportinfo(self):
        return self.path, 0, self.parent.nodeid


def pytest_addoption(parser):
    parser.addoption(
        "--build",
        type=os.path.abspath,
        default=str(TESTS.parent / "build/release"),
        help="the build to test (default build/release)",
    )
    parser.addoption("--full", action="store_true", help="add the long tests")


@pytest.hookimpl(tryfirst=True)
def pytest_configure(config):
    build = Path(config.option.build)
    if not (build / "test/lit.site.cfg.py").exists():
        raise pytest.UsageError(f"no build in {build}; run tools/run-tests")
    # Inside the clone, ccache sees the same relative paths in every clone.
    config.option.basetemp = config.option.basetemp or str(build / "test/tmp")


@pytest.hookimpl(wrapper=True)
def pytest_collection(session):
    config = session.config
    # The process that only hands tests to workers keeps its environment.
    if not config.pluginmanager.has_plugin("dsession"):
        suite = Suite(Path(config.option.build), config.option.full)
        config.stash[SUITE] = suite
        # Libraries read variables when a test's module imports them.
        os.environ.clear()
        os.environ.update(
            suite.python.environment,
            PARTITA_PYTHON=sys.executable,
            PARTITA_TEST_BUILD=config.option.build,
        )
    return (yield)


def pytest_collect_file(file_path, parent):
    if file_path.resolve() in parent.config.stash[SUITE].tests:
        return LitFile.from_parent(parent, path=file_path)
    return None


def pytest_itemcollected(item):
    if isinstance(item, LitTest):
        return
    suite = item.config.stash[SUITE]
    needed = {x for mark in item.iter_markers("requires") for x in mark.args}
    if item.get_closest_marker("full"):
        needed.add("full")
    if not item.get_closest_marker("sanitized"):
        needed.add("not-sanitized")
    if missing := sorted(needed - suite.python.available_features):
        item.add_marker(pytest.mark.skip(reason=describe_missing(missing)))
    item.add_marker(pytest.mark.timeout(suite.python.maxIndividualTestTime))
