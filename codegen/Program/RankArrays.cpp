//===- RankArrays.cpp - Members that each block has its own of ------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Equal blocks share their kernel objects, unless these hold a constant such as
// the id of a dropout. Then they form a vector that is filled from a table.
//
//===----------------------------------------------------------------------===//

#include "codegen/Program/RankPrinter.h"
#include "dialects/NN/IR/SmallState.h"
#include "llvm/ADT/STLExtras.h"
#include "llvm/ADT/StringExtras.h"
#include "llvm/Support/raw_ostream.h"

using namespace mlir;

namespace partita::codegen {

/// Returns `code` with an operand of `statement` for each integer and float.
static std::string withOperands(StringRef code, Statement &statement) {
  std::string text;
  while (!code.empty()) {
    bool isNumber = llvm::isDigit(code.front());
    // An identifier is one word with its digits, and a float with its exponent.
    size_t length = 0;
    while (length < code.size() &&
           (llvm::isAlnum(code[length]) || code[length] == '_' ||
            (isNumber && (code[length] == '.' ||
                          (code[length - 1] == 'e' &&
                           StringRef("+-").contains(code[length]))))))
      ++length;
    StringRef word = code.take_front(std::max<size_t>(length, 1));
    code = code.drop_front(word.size());
    if (llvm::all_of(word, llvm::isDigit))
      text += statement.literal("std::int64_t", "value", word.str());
    else if (isNumber && word.ends_with("f"))
      text += statement.literal("float", "value", word.str());
    else
      text += word;
  }
  return text;
}

/// Makes `statement` append an object to the vector `all`. Braces would refuse
/// to narrow the fields of a row.
static void construct(Statement &statement, const std::string &type,
                      std::vector<std::string> args) {
  statement.call("all.push_back(" + type, std::move(args));
  statement.tail = "));";
}

void RankPrinter::collectArrays() {
  constexpr size_t kLeastElements = 4;
  std::vector<Statement> constructors(objects.size());
  llvm::StringMap<size_t> sizes;
  for (auto [object, constructor] : llvm::zip_equal(objects, constructors)) {
    std::vector<std::string> args = {"device"};
    for (const std::string &argument : object.kernel.arguments)
      args.push_back(withOperands(argument, constructor));
    construct(constructor, object.kernel.className, args);
    object.family += constructor.form();
    ++sizes[object.family];
  }
  llvm::StringMap<size_t> arrayOf;
  for (auto [object, constructor] : llvm::zip_equal(objects, constructors)) {
    if (sizes[object.family] < kLeastElements)
      continue;
    const std::string &type = object.kernel.className;
    auto [entry, isNew] = arrayOf.try_emplace(object.family, arrays.size());
    if (isNew)
      arrays.push_back({type, names.make(type + "Kernels"), {}});
    ObjectArray &array = arrays[entry->second];
    object.name = array.name;
    object.element = int(array.elements.size());
    array.elements.push_back(std::move(constructor));
  }
}

std::string RankPrinter::membersInArray(const Launch &launch,
                                        Statement &statement) {
  const std::string type = "BucketMembers";
  if (arrays.empty() || arrays.back().type != type)
    arrays.push_back({type, names.make(type), {}});
  Operand list(Operand::Kind::literal, "members");
  list.type = "std::initializer_list<std::pair<const char *, std::int64_t>>";
  for (size_t c = 0; c < launch.numClasses(); ++c) {
    DictionaryAttr params = launch.op(c).getParamsAttr();
    auto offsets = params.getAs<DenseI64ArrayAttr>(nn::kMemberOffsetsAttr);
    SmallVector<std::string> pairs;
    for (auto [name, offset] :
         llvm::zip(params.getAs<ArrayAttr>(nn::kMembersAttr).getValue(),
                   offsets.asArrayRef()))
      pairs.push_back("{" + stringLiteral(cast<StringAttr>(name).getValue()) +
                      ", " + std::to_string(offset) + "}");
    list.texts.push_back("{" + llvm::join(pairs, ", ") + "}");
  }
  if (llvm::all_equal(list.texts))
    list.texts.truncate(1);
  ObjectArray &array = arrays.back();
  int64_t element = int64_t(array.elements.size());
  Statement &constructor = array.elements.emplace_back();
  construct(constructor, type, {"rank", constructor.add(std::move(list))});
  return array.name + "[" +
         statement.number(Operand::Kind::count, "members", {element}) + "]";
}

void RankPrinter::printArrays(raw_ostream &os) {
  llvm::raw_string_ostream rows(tableRows);
  for (const ObjectArray &array : arrays) {
    std::string title = llvm::toUpper(array.name[0]) + array.name.substr(1);
    RowTable table(title + "Row", names.make("k" + title + "Rows"),
                   array.elements.size());
    std::string loop;
    llvm::raw_string_ostream loopStream(loop);
    printLoopOverRows(loopStream, 4, array.elements, table, placeInGroup());
    std::string vector = "std::vector<" + array.type + ">";
    os << "\n  // These objects differ only in what their rows hold.\n";
    table.printAsMember(os);
    os << "  " << vector << ' ' << array.name << " = [this] {\n    " << vector
       << " all;\n"
       << loop << "    return all;\n  }();\n";
    table.printRows(rows, className);
  }
}

void RankPrinter::printMemberLists(raw_ostream &os) const {
  bool isFirst = true;
  for (const auto &[type, list] : memberLists) {
    if (list.members.empty())
      continue;
    if (std::exchange(isFirst, false))
      os << "\n  // The tables of blocks choose among these.\n";
    printList(os,
              "  " + type + " *const " + list.name + "[" +
                  std::to_string(list.members.size()) + "] = {",
              llvm::map_to_vector(
                  list.members,
                  [](const std::string &member) { return "&" + member; }),
              "};", 6);
  }
}

} // namespace partita::codegen
