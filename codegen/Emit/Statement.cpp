//===- Statement.cpp - A statement before it is printed -------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "codegen/Emit/Statement.h"
#include "llvm/ADT/STLExtras.h"
#include "llvm/ADT/StringExtras.h"
#include "llvm/Support/raw_ostream.h"

using namespace llvm;

namespace partita::codegen {

/// A placeholder is an operand's number between two of these. Text.h escapes
/// the character wherever a model's names have it.
constexpr char kPlaceholderMark = '\1';

ClassTexts textsOf(const Number &number) {
  ClassTexts texts;
  for (int64_t value : ArrayRef(number).take_front(
           isSame(ArrayRef(number)) ? 1 : number.size()))
    texts.push_back(std::to_string(value));
  return texts;
}

std::string Statement::add(Operand operand) {
  operands.push_back(std::move(operand));
  return kPlaceholderMark + std::to_string(operands.size() - 1) +
         kPlaceholderMark;
}

std::string Statement::literal(StringRef type, StringRef role,
                               std::string text) {
  Operand operand(Operand::Kind::literal, role);
  operand.type = type;
  operand.texts = {std::move(text)};
  return add(std::move(operand));
}

std::string Statement::number(Operand::Kind kind, StringRef role,
                              Number value) {
  Operand operand(kind, role);
  operand.number = std::move(value);
  return add(std::move(operand));
}

std::string Statement::member(StringRef type, StringRef role, StringRef name) {
  std::string placeholder = literal(type, role, name.str());
  operands.back().kind = Operand::Kind::member;
  return placeholder;
}

void Statement::call(const std::string &callee,
                     std::vector<std::string> arguments) {
  head = callee + "(";
  args = std::move(arguments);
  tail = ");";
}

std::string Statement::form() const {
  std::string text = opening + head + join(args, ",") + tail + closing;
  for (const Operand &operand : operands)
    text += "\n" + std::to_string(int(operand.kind)) + operand.type;
  return text;
}

void Statement::print(raw_ostream &os, ArrayRef<std::string> operandCode,
                      unsigned indent) const {
  auto fill = [&](StringRef text) {
    std::string result;
    SmallVector<StringRef> parts;
    text.split(parts, kPlaceholderMark);
    for (auto [i, part] : enumerate(parts))
      result += i % 2 ? operandCode[std::stoul(part.str())] : part.str();
    return result;
  };
  if (!opening.empty())
    os.indent(indent) << fill(opening) << '\n';
  std::string start =
      std::string(indent + (opening.empty() ? 0 : 2), ' ') + fill(head);
  unsigned aligned = start.size() < 40 ? start.size() : indent + 4;
  printList(os, start, map_to_vector(args, fill), fill(tail),
            hangingIndent ? hangingIndent : aligned);
  if (!closing.empty())
    os.indent(indent) << closing << '\n';
}

} // namespace partita::codegen
