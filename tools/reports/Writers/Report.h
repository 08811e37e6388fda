//===- Report.h - What a report shows ---------------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A report is a list of sections, and a section a list of parts: facts, tables
// and pictures. Whoever has figures fills these; writeHtml makes one file of
// them that needs nothing else: pictures are SVG inside it, a little script
// adds tooltips, sorting and zoom, and without the script nothing is missing.
//
// Every figure says where it comes from, see Origin. Text is any text: model
// and layer names are escaped where they are written.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_REPORTS_WRITERS_REPORT_H
#define PARTITA_TOOLS_REPORTS_WRITERS_REPORT_H

#include "runtime/text/Quantity.h"
#include <cmath>
#include <optional>
#include <string>
#include <variant>
#include <vector>

namespace partita::report {

/// Where a figure comes from; the page says so beside it.
enum class Origin {
  /// No figure, or one that is only counted: a name, a number of layers.
  none,
  /// What the user or a data sheet said: prices, link speeds.
  given,
  /// Exact by construction: sizes in a planned program.
  planned,
  simulated,
  measured
};

/// "simulated", "" for none.
const char *originName(Origin origin);

struct Fact {
  std::string name = {}, value = {};
  Origin origin = Origin::none;
};

/// A list of names and values.
struct Facts {
  std::string title = {};
  std::vector<Fact> facts = {};

  void add(std::string name, std::string value, Origin origin = Origin::none) {
    facts.push_back({std::move(name), std::move(value), origin});
  }
};

struct Column {
  std::string title = {};
  Origin origin = Origin::none;
  /// Numbers stand at the right and are sorted as numbers.
  bool isNumber = false;
  /// Shown where the pointer rests on the title.
  std::string help = {};
};

Column numberColumn(std::string title, Origin origin = Origin::simulated,
                    std::string help = "");

struct Cell {
  Cell(const char *text = "") : text(text) {}
  Cell(std::string text, double key = 0) : text(std::move(text)), key(key) {}

  std::string text;
  /// By which numbers are sorted.
  double key = 0;
};

/// A number with its unit, as formatValue writes it.
Cell numberCell(double value, Unit unit = Unit::none);
/// Numbers whose unit is in the title of their column.
Cell fixedCell(double value, int decimals);
inline Cell millisecondsCell(double seconds) {
  return fixedCell(1e3 * seconds, 3);
}
/// The cell is empty for NaN.
inline Cell megabytesCell(double bytes) {
  return std::isnan(bytes) ? Cell() : fixedCell(bytes / 1e6, 2);
}

/// Nine significant digits, for other programs; "" unless finite.
std::string formatExact(double value);

struct Row {
  std::vector<Cell> cells = {};
  /// The one that was chosen.
  bool isMarked = false;
};

/// Rows have as many cells as there are columns; missing ones are empty.
struct Table {
  std::string title = {}, note = {};
  std::vector<Column> columns = {};
  std::vector<Row> rows = {};
  /// A last row that is not sorted; may be empty.
  Row total = {};
  /// If true, a page breaks lines in the first column only.
  bool keepsLines = false;

  void add(std::vector<Cell> cells, bool isMarked = false) {
    rows.push_back({std::move(cells), isMarked});
  }
};

struct Axis {
  std::string title = {};
  Unit unit = Unit::none;
  /// Only where all values are positive; else the axis is linear.
  bool isLog = false;
};

/// One bar of parts that add up.
struct Bar {
  std::string label = {};
  /// As many as Bars has parts.
  std::vector<double> parts = {};
  /// Behind the bar; why it has none where it has no parts.
  std::string note = {};
  bool isMarked = false;
};

struct Bars {
  std::string title = {}, note = {};
  Origin origin = Origin::none;
  Axis axis = {};
  /// What the parts are called.
  std::vector<std::string> parts = {};
  std::vector<Bar> bars = {};
};

/// Lanes of a group stand together under its name.
struct Lane {
  std::string group = {}, name = {};
};

struct Span {
  size_t lane = 0;
  /// Seconds.
  double begin = 0, end = 0;
  /// Which of the timeline's categories: its colour.
  size_t category = 0;
  std::string name = {}, detail = {};
};

struct Timeline {
  std::string title = {}, note = {};
  Origin origin = Origin::none;
  std::vector<std::string> categories = {};
  std::vector<Lane> lanes = {};
  std::vector<Span> spans = {};
  /// A moment that a line marks, for example the end of the step.
  std::optional<double> mark = {};
  std::string markName = {};
};

/// A value that holds from a moment on.
struct Step {
  double at = 0, value = 0;
  /// What happens there.
  std::string name = {};
};

/// A curve of steps, with the highest one marked.
struct Steps {
  std::string title = {}, note = {};
  Origin origin = Origin::none;
  Axis x = {}, y = {};
  /// In the order of `at`.
  std::vector<Step> steps = {};
  /// Where the last one ends.
  double end = 0;
  /// What is there all the time, as a part of all values.
  double base = 0;
  std::string baseName = {};
  /// A value that must not be passed; drawn where that leaves the curve
  /// readable, told in any case.
  std::optional<double> limit = {};
  std::string limitName = {};
};

struct Point {
  double x = 0, y = 0;
  std::string detail = {};
  /// If y is a mean: the lowest and highest value, drawn as a band.
  std::optional<std::pair<double, double>> range = {};
};

/// An x at which there is no y.
struct Gap {
  double x = 0;
  std::string why = {};
};

struct Series {
  std::string name = {};
  /// In the order of x.
  std::vector<Point> points = {};
  std::vector<Gap> gaps = {};
  /// Something to compare with, drawn as a thin dashed line.
  bool isReference = false;

  /// Inserts a point at its place.
  void add(Point point);
};

struct Lines {
  std::string title = {}, note = {};
  Origin origin = Origin::none;
  Axis x = {}, y = {};
  std::vector<Series> series = {};
  std::string gapNote = "A cross marks a point that does not fit.";
};

/// A frame around nodes, and around the groups whose `parent` it is.
struct GraphGroup {
  std::string name = {};
  /// An earlier group, or -1.
  int parent = -1;
};

struct GraphNode {
  /// The first line is its name.
  std::vector<std::string> lines = {};
  /// Which of the graph's categories gives its colour, if any.
  std::optional<size_t> category = {};
  int group = -1;
  /// Shown where the pointer rests on it.
  std::string detail = {};
};

struct GraphEdge {
  size_t from = 0, to = 0;
  std::vector<std::string> lines = {};
  /// True if it leads up, against the flow of the graph. It is dashed.
  bool isBack = false;
};

/// A directed graph, drawn from top to bottom.
struct Graph {
  std::string title = {}, note = {};
  Origin origin = Origin::none;
  /// The legend leaves out empty names.
  std::vector<std::string> categories = {};
  std::vector<GraphGroup> groups = {};
  std::vector<GraphNode> nodes = {};
  std::vector<GraphEdge> edges = {};
};

using Part = std::variant<Facts, Table, Bars, Timeline, Steps, Lines, Graph>;

struct Section {
  std::string title = {};
  /// A paragraph; may be empty.
  std::string text = {};
  std::vector<Part> parts = {};
};

struct Report {
  std::string title = {}, subtitle = {};
  std::vector<Section> sections = {};
};

/// The report as one HTML file that is also well-formed XML. The same report
/// gives the same bytes.
std::string writeHtml(const Report &report);

} // namespace partita::report

#endif // PARTITA_TOOLS_REPORTS_WRITERS_REPORT_H
