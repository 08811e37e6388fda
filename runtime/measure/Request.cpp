//===- Request.cpp - What to measure, and for how long ----------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
//===----------------------------------------------------------------------===//

#include "measure/Request.h"

#include "text/CommandLine.h"

using namespace partita;

std::optional<int> measure::parseRequest(int argc, char **argv,
                                         Request &request) {
  CommandLine line(
      "partita-measure", "[options]",
      "Measures how long kernels and communication take on this machine and "
      "writes a calibration file. partita profile starts it. Under mpirun it "
      "measures the links between the processes.");
  bool onlyDevices = false, onlyLinks = false;
  line.heading("options");
  line.text(
      "-o", "FILE",
      "the calibration (default calibration.json); what it has already is kept",
      request.output);
  line.number("--minutes", "N",
              "time for all of it, default 5; the most important comes first",
              request.minutes, 0, 1440);
  line.toggle("--devices", "kernels only", onlyDevices);
  line.toggle("--links", "communication only", onlyLinks);
  line.toggle("--overwrite",
              "replace a file that was measured on another machine",
              request.overwrite);
  line.toggle("--child", "", request.isChild);
  line.option("--mpirun", "WORD", "",
              [&](const std::string &word) {
                request.mpirun.push_back(word);
                return "";
              })
      .repeatable();
  if (std::optional<int> code = line.parse({argv + 1, argv + argc}))
    return code;
  if (request.minutes == 0)
    return line.usageError("option --minutes: expected a number above 0");
  request.devices = onlyDevices || !onlyLinks;
  request.links = onlyLinks || !onlyDevices;
  return std::nullopt;
}
