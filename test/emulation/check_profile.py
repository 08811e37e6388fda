#!/usr/bin/env python3
#===- check_profile - what a measuring program for GPUs has written ------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
#===----------------------------------------------------------------------===#
"""Compares a calibration with the program that wrote it and with who reads it.

usage: check_profile.py launches SOURCE CALIBRATION TRACE
       check_profile.py machine CALIBRATION

TRACE is a step that was simulated with the calibration.
"""

import json
import re
import sys


def check(condition, message):
    if not condition:
        sys.exit("check_profile: " + message)


def keyed(launch):
    """A launch without its times."""
    return json.dumps([launch.get(key) for key in
                       ("kernel", "inputs", "outputs", "params")],
                      sort_keys=True)


def check_times(points, times):
    for point in points:
        check(point["seconds"] > 0 and point["spread"] >= 0
              and point["times"] >= times, "found %s" % point)


def check_launches(source, calibration, trace):
    listed = [json.loads(text) for text in
              re.findall(r'R"json\((.*?)\)json"', open(source).read())]
    check(len(listed) > 10, "the program lists %d launches" % len(listed))
    measured = calibration["launches"]
    check({keyed(each) for each in listed} == {keyed(each) for each in measured},
          "%d launches are listed, %d others measured"
          % (len(listed), len(measured)))
    check_times(measured, 3)
    # The simulator takes for each launch what was measured of it.
    known = [1e6 * each["seconds"] for each in measured]
    spans = [event for event in json.load(open(trace))["traceEvents"]
             if event.get("ph") == "X" and event["name"].startswith("nn.")]
    check(spans, "no launches in the trace")
    for span in spans:
        check(any(abs(span["dur"] - time) <= 1e-3 * time + 2e-3
                  for time in known),
              "%s takes what was not measured" % span)


def check_machine(calibration):
    levels = {call["level"] for call in calibration["calls"]}
    expected = {"threads", "shared", "processes"}
    check(levels == expected, "found the levels %s" % levels)
    check_times(calibration["calls"], 1)
    check_times(calibration["costs"].values(), 1)
    check(set(calibration["costs"]) == {"launch", "issue", "event"},
          "found the costs %s" % calibration["costs"])
    check(calibration["launches"], "found no launches")
    check_times(calibration["launches"], 1)


def main():
    if len(sys.argv) not in (3, 5):
        sys.exit(__doc__)
    calibration = json.load(open(sys.argv[3 if len(sys.argv) == 5 else 2]))
    print_ = calibration["fingerprint"]
    check(print_["device"] == "cuda"
          and print_["processor"] == "emulated GPU 0"
          and "driver" in print_["libraries"]
          and "cuDNN" in print_["libraries"]
          and "NCCL" in print_["libraries"], "found %s" % print_)
    if sys.argv[1] == "launches":
        check_launches(sys.argv[2], calibration, sys.argv[4])
    else:
        check_machine(calibration)


if __name__ == "__main__":
    main()
