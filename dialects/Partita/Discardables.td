//===- Discardables.td - Tables of discardable attributes --*- tablegen -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
// A dialect lists its discardable attributes once. That list gives their C++
// names, a check of their values, and a table in the dialect's reference.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DIALECTS_PARTITA_DISCARDABLES_TD
#define PARTITA_DIALECTS_PARTITA_DISCARDABLES_TD

include "mlir/IR/DialectBase.td"

class AttrKind<string cpp, string words> {
  string cppType = cpp;
  string summary = words;
}
class BuiltinKind<string cpp, string words> : AttrKind<"::mlir::" # cpp, words>;

def UnitKind : BuiltinKind<"UnitAttr", "a unit">;
def IntegerKind : BuiltinKind<"IntegerAttr", "an integer">;
def FloatKind : BuiltinKind<"FloatAttr", "a float">;
def StringKind : BuiltinKind<"StringAttr", "a string">;
def SymbolKind : BuiltinKind<"FlatSymbolRefAttr", "a symbol">;
def TypeKind : BuiltinKind<"TypeAttr", "a type">;
def ListKind : BuiltinKind<"ArrayAttr", "an array">;
def IntegersKind : BuiltinKind<"DenseI64ArrayAttr", "an array of i64">;
def FloatsKind : BuiltinKind<"DenseF32ArrayAttr", "an array of f32">;
def DictionaryKind : BuiltinKind<"DictionaryAttr", "a dictionary">;

class Discardable<string keyName, AttrKind attrKind, string on, string text> {
  string key = keyName;
  AttrKind kind = attrKind;
  string carrier = on;
  string meaning = text;
}

class DialectWith<string prefix, list<Discardable> attrs> : Dialect {
  let name = prefix;
  let discardableAttrs = !dag(ins, !foreach(a, attrs, a.kind.cppType),
                              !foreach(a, attrs, a.key));
  let hasOperationAttrVerify = 1;

  // This is indented like the description that it ends.
  string attributeTable =
      "\n    | attribute | on | value | meaning |\n    |---|---|---|---|\n" #
      !interleave(!foreach(a, attrs,
          "    | `" # prefix # "." # a.key # "` | " # a.carrier # " | " #
          a.kind.summary # " | " # a.meaning # " |\n"), "");

  let extraClassDeclaration = [{
    /// Checks that a declared attribute of `op` has the declared kind of value.
    static ::llvm::LogicalResult verifyKind(::mlir::Operation *op,
                                            ::mlir::NamedAttribute attribute) {
      ::llvm::StringRef name = attribute.getName();
      auto expect = [&](bool holds, const char *kind) -> ::llvm::LogicalResult {
        if (holds)
          return ::llvm::success();
        return op->emitOpError()
               << "attribute " << attribute.getName() << " must be " << kind
               << ", found " << attribute.getValue();
      };
  }] # !interleave(!foreach(a, attrs,
      "if (name == \"" # prefix # "." # a.key # "\") return expect(::llvm::isa<" #
      a.kind.cppType # ">(attribute.getValue()), \"" # a.kind.summary #
      "\");\n"), "") # [{
      return ::llvm::success();
    }
  }];
}

#endif // PARTITA_DIALECTS_PARTITA_DISCARDABLES_TD
