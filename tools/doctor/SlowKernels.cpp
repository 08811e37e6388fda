//===- SlowKernels.cpp - measured kernels beside their prices -------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "tools/doctor/SlowKernels.h"

#include "passes/Analysis/Calibration/Calibration.h"
#include "runtime/io/Json.h"
#include "runtime/text/Quantity.h"
#include "llvm/ADT/StringExtras.h"
#include "llvm/Support/FormatVariadic.h"
#include <nlohmann/json.hpp>

namespace partita::doctor {

/// Returns a line for each measured launch, after its excess in a step.
static std::vector<std::pair<double, std::string>>
compareWithPrices(const cost::Calibration &calibration,
                  llvm::StringRef prices) {
  std::vector<Json> rows;
  for (llvm::StringRef line : llvm::split(prices, '\n'))
    rows.push_back(jsonOrNull(line));
  std::vector<std::pair<double, std::string>> lines;
  for (const cost::LaunchPoint &point : calibration.launches) {
    const Json launch = jsonOrNull(cost::describeLaunch(point.shape));
    for (const Json &row : rows) {
      if (memberOf(row, "launch") != launch)
        continue;
      const int64_t count = integerOf(memberOf(row, "count")).value_or(0);
      const double price = realOf(memberOf(row, "seconds")).value_or(0);
      lines.emplace_back(double(count) * (point.time.seconds - price),
                         llvm::formatv("{0} x {1}, priced at {2}: {3}", count,
                                       formatSeconds(point.time.seconds),
                                       formatSeconds(price),
                                       cost::signatureOf(point.shape)));
    }
  }
  return lines;
}

void listSlowKernels(const std::string &check, const Words &program,
                     const std::string &stem, Log &log) {
  constexpr size_t kShown = 5;
  const std::string measured = stem + ".json", priced = stem + ".jsonl";
  for (Words words : {Words{"profile", "--minutes=2", "-o", measured},
                      Words{"simulate", "--kernels", priced}}) {
    llvm::append_range(words, program);
    if (std::string fault = log.add(executePartita(words)); !fault.empty()) {
      log.conclude(check + "-kernels", fault);
      return;
    }
  }
  llvm::Expected<cost::Calibration> calibration =
      cost::loadCalibration(measured);
  if (!calibration) {
    log.conclude(check + "-kernels", toString(calibration.takeError()));
    return;
  }
  auto lines = compareWithPrices(*calibration, contentOf(priced));
  llvm::sort(lines, std::greater());
  // The report gets all of them.
  for (size_t i = 0; i < lines.size(); ++i)
    if (i < kShown)
      log.say("", lines[i].second);
    else
      log.add(lines[i].second);
}

} // namespace partita::doctor
