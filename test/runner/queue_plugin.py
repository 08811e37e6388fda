# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Hands the tests to the workers job by job, the longest job first.

A job is a file, whose tests then share their fixtures. A test that has a line of
its own in durations.txt is a job by itself.
"""

import functools
from pathlib import Path

import pytest
from xdist.scheduler import LoadScopeScheduling

DURATIONS = Path(__file__).resolve().parents[1] / "durations.txt"
# These tests build the wheel in one folder, so one worker runs them in turn.
SERIAL = "tools/install/"


@functools.cache
def durations(kind):
    rows = (row.split(maxsplit=2) for row in DURATIONS.read_text().splitlines())
    return {row[2]: float(row[0]) for row in rows if row[1:2] == [kind]}


def durations_of_run(config):
    is_full = config.option.full
    return durations(Path(config.option.build).name if is_full else "default")


def job_of(nodeid, config):
    is_listed = nodeid in durations_of_run(config)
    return nodeid if is_listed else nodeid.partition("::")[0]


class JobScheduling(LoadScopeScheduling):
    def _split_scope(self, nodeid):
        is_serial = nodeid.startswith(SERIAL)
        return SERIAL if is_serial else job_of(nodeid, self.config)

    def remove_node(self, node):
        """xdist would give a test that has killed its worker to the next one."""
        for job in self.assigned_work[node].values():
            for nodeid, is_done in job.items():
                if not is_done:
                    job[nodeid] = True
                    super().remove_node(node)
                    return nodeid
        return super().remove_node(node)


def pytest_addoption(parser):
    parser.addoption("--jobs", help="run only the jobs that this file lists")


def pytest_xdist_make_scheduler(config, log):
    # xdist would put the jobs with the most tests first.
    config.option.loadscopereorder = False
    return JobScheduling(config, log)


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config, items):
    if config.option.jobs:
        jobs = set(Path(config.option.jobs).read_text().splitlines())
        items[:] = [x for x in items if job_of(x.nodeid, config) in jobs]
    seconds = durations("default") | durations_of_run(config)
    items.sort(key=lambda item: -seconds.get(job_of(item.nodeid, config), 0))
    for item in items:
        item.user_properties.append(("id", item.nodeid.removesuffix("::lit")))
