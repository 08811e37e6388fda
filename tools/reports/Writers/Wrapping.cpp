//===- Wrapping.cpp - text and tables in 100 columns ----------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "tools/reports/Writers/Wrapping.h"
#include "llvm/ADT/STLExtras.h"
#include "llvm/ADT/StringExtras.h"

using llvm::StringRef;

namespace partita::report {

namespace {

/// Columns are moved before a text is made shorter than this.
constexpr size_t kReadable = 32;
constexpr StringRef kEllipsis = "...", kGap = "  ";

/// A column with its cells, and the width that it is given.
struct FittedColumn {
  Column column;
  std::vector<StringRef> cells;
  size_t width = 0;
  /// The first line of a title that takes two.
  std::string above;

  void measure() {
    width = std::max(above.size(), column.title.size());
    for (StringRef cell : cells)
      width = std::max(width, cell.size());
  }

  /// Breaks the title at its last space, if the column gets narrower by that.
  void breakTitle() {
    auto [first, last] = StringRef(column.title).rsplit(' ');
    if (last.empty() || llvm::any_of(cells, [&](StringRef cell) {
          return cell.size() >= column.title.size();
        }))
      return;
    above = first.str();
    column.title = last.str();
    measure();
  }
};

/// Returns the width of a row in which no text has more than `longest` bytes.
size_t widthOf(llvm::ArrayRef<FittedColumn> columns,
               size_t longest = StringRef::npos) {
  size_t sum = 0;
  for (const FittedColumn &each : columns)
    sum += (sum ? kGap.size() : 0) +
           (each.column.isNumber ? each.width : std::min(each.width, longest));
  return sum;
}

} // namespace

std::string shortened(StringRef name, size_t most) {
  if (name.size() <= most)
    return name.str();
  size_t kept = std::max(most, kEllipsis.size()) - kEllipsis.size();
  size_t head = kept / 3, tail = name.size() - (kept - head);
  auto isInsideCharacter = [&](size_t at) {
    return at < name.size() && (name[at] & 0xC0) == 0x80;
  };
  while (head > 0 && isInsideCharacter(head))
    --head;
  while (isInsideCharacter(tail))
    ++tail;
  return (name.take_front(head) + kEllipsis + name.drop_front(tail)).str();
}

void printWrapped(const Printer &out, const llvm::Twine &text) {
  std::string whole = text.str();
  if (out.isCsv() || whole.size() <= kLineWidth)
    return out.line(whole);
  size_t indent = std::min(whole.find_first_not_of(' '), kLineWidth / 2);
  std::string line(indent, ' '), hanging(indent + kGap.size(), ' ');
  llvm::SmallVector<StringRef> words;
  StringRef(whole).split(words, ' ', /*MaxSplit=*/-1, /*KeepEmpty=*/false);
  for (auto [i, each] : llvm::enumerate(words)) {
    std::string word = shortened(each, kLineWidth - hanging.size());
    if (i > 0 && line.size() + 1 + word.size() > kLineWidth)
      out.line(std::exchange(line, hanging));
    else if (i > 0)
      line += ' ';
    line += word;
  }
  out.line(line);
}

void printFitted(const Printer &out, Table table, unsigned indent,
                 llvm::ArrayRef<StringRef> movable, StringRef dispensable) {
  if (out.isCsv())
    return out.table(table, indent);
  if (!table.total.cells.empty())
    table.rows.push_back(table.total);
  for (Row &row : table.rows)
    row.cells.resize(table.columns.size());
  std::vector<FittedColumn> columns, moved;
  for (auto [i, column] : llvm::enumerate(table.columns)) {
    FittedColumn made{column, {}, 0, ""};
    for (const Row &row : table.rows)
      made.cells.emplace_back(row.cells[i].text);
    made.measure();
    if (!llvm::all_of(made.cells, std::mem_fn(&StringRef::empty)))
      columns.push_back(std::move(made));
  }

  size_t available = kLineWidth - indent;
  auto withBrokenTitles = [&] {
    std::vector<FittedColumn> narrow = columns;
    for (FittedColumn &each : narrow)
      if (each.column.isNumber)
        each.breakTitle();
    return narrow;
  };
  if (!dispensable.empty() &&
      widthOf(withBrokenTitles(), kReadable) > available) {
    std::vector<FittedColumn> all = columns;
    std::erase_if(columns, [&](const FittedColumn &each) {
      return each.column.title == dispensable;
    });
    if (widthOf(withBrokenTitles(), kReadable) > available)
      columns = std::move(all);
  }
  for (StringRef title : movable) {
    auto found = llvm::find_if(
        columns, [&](const auto &each) { return each.column.title == title; });
    if (found == columns.end())
      continue;
    // What can be moved is never shortened.
    size_t excess = found->width - std::min(found->width, kReadable);
    size_t longest = excess > 0 ? StringRef::npos : kReadable;
    if (widthOf(withBrokenTitles(), longest) <= available)
      continue;
    moved.push_back(std::move(*found));
    columns.erase(found);
  }
  if (widthOf(columns) > available)
    columns = withBrokenTitles();
  size_t longest = available;
  while (longest > 2 * kEllipsis.size() &&
         widthOf(columns, longest) > available)
    --longest;

  auto printRow = [&](auto textOf) {
    std::string line(indent, ' ');
    for (const FittedColumn &each : columns) {
      bool isNumber = each.column.isNumber;
      size_t width = isNumber ? each.width : std::min(each.width, longest);
      std::string text = shortened(textOf(each), width);
      text.insert(isNumber ? 0 : text.size(), width - text.size(), ' ');
      line += text + kGap.str();
    }
    if (StringRef text = StringRef(line).rtrim(); !text.empty())
      printWrapped(out, text);
  };
  printRow([](const FittedColumn &each) { return StringRef(each.above); });
  printRow(
      [](const FittedColumn &each) { return StringRef(each.column.title); });
  for (size_t row = 0; row < table.rows.size(); ++row) {
    printRow([&](const FittedColumn &each) { return each.cells[row]; });
    for (const FittedColumn &each : llvm::reverse(moved))
      if (!each.cells[row].empty())
        printWrapped(out, std::string(indent + 2 * kGap.size(), ' ') +
                              each.column.title + ": " + each.cells[row]);
  }
}

} // namespace partita::report
