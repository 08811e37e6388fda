//===- Pictures.h - The parts of a report that are drawn --------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Each writes a figure element with its caption, its SVG and its legend.
// Pictures are kWidth wide whatever the page is; colours come from the page's
// style by class, so that they follow light and dark: k0, k1 ... are those of
// categories and series.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_REPORTS_WRITERS_PICTURES_H
#define PARTITA_TOOLS_REPORTS_WRITERS_PICTURES_H

#include "tools/reports/Writers/Markup.h"
#include "tools/reports/Writers/Report.h"
#include "tools/reports/Writers/Scale.h"

namespace partita::report {

constexpr double kWidth = 960;
/// Of the pictures' text, in their own units; a little more than it needs.
constexpr double kCharacterWidth = 7;
constexpr double kLineHeight = 16;
/// Colours of the page's style.
constexpr size_t kColours = 8;

void writePart(Markup &out, const Bars &bars);
void writePart(Markup &out, const Timeline &timeline);
void writePart(Markup &out, const Steps &steps);
void writePart(Markup &out, const Lines &lines);
/// A graph is as wide as its layout.
void writePart(Markup &out, const Graph &graph);

/// "k3"
std::string colourOf(size_t index);
/// `text` cut to `width` places, with "..." where something is missing.
std::string fitted(const std::string &text, double width);

/// Opens a figure with its title, where its numbers come from, and its note.
void openFigure(Markup &out, const char *kind, const std::string &title,
                Origin origin, const std::string &note);
/// The badge of an origin; nothing for none.
void writeOrigin(Markup &out, Origin origin);
/// Names beside their colours. Nothing where there is only one.
void writeLegend(Markup &out, const std::vector<std::string> &names);
/// Opens the SVG, which is `height` high, with a description for those who do
/// not see it.
void openSvg(Markup &out, double height, const std::string &description);
void writeText(Markup &out, double x, double y, const char *anchor,
               const std::string &text, const char *style = "");
void writeLine(Markup &out, const char *style, double x1, double y1, double x2,
               double y2);

void writeRect(Markup &out, const std::string &style, double x, double y,
               double width, double height, const std::string &tip = "");
/// Vertical grid lines, with their labels below.
void writeTicks(Markup &out, const Scale &scale, const std::vector<Tick> &ticks,
                double top, double bottom);

/// The frame of a picture with two axes.
struct Frame {
  double left, right, top, bottom;
};
void writeAxes(Markup &out, const Frame &frame, const Scale &x, const Scale &y,
               const std::vector<Tick> &xTicks);

} // namespace partita::report

#endif // PARTITA_TOOLS_REPORTS_WRITERS_PICTURES_H
