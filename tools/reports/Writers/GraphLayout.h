//===- GraphLayout.h - places the boxes and arrows of a graph ---*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_REPORTS_WRITERS_GRAPHLAYOUT_H
#define PARTITA_TOOLS_REPORTS_WRITERS_GRAPHLAYOUT_H

#include <cstddef>
#include <vector>

namespace partita::report {

/// Coordinates count from the top left corner.
struct LayoutPoint {
  double x = 0, y = 0;
};

struct LayoutBox {
  /// The caller gives a node its size, and a group the width of its title.
  double width = 0, height = 0;
  /// The group around it, or -1. A group comes after the one around it.
  int group = -1;
  LayoutPoint corner = {};
};

struct LayoutEdge {
  size_t from = 0, to = 0;
  /// The start, and then three points for each cubic Bezier curve.
  std::vector<LayoutPoint> points = {};
};

struct GraphLayout {
  std::vector<LayoutBox> nodes, groups;
  std::vector<LayoutEdge> edges;
  double width = 0, height = 0;

  /// Fills in the corners, the points and the missing sizes, so that edges lead
  /// down. A group without nodes gets no height. Returns false if that fails.
  bool arrange();
};

} // namespace partita::report

#endif // PARTITA_TOOLS_REPORTS_WRITERS_GRAPHLAYOUT_H
