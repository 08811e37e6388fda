# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""The registers of some threads, and sm_90's arithmetic on integers.

Integers decide addresses and loops. Nearly every floating-point result is taken
to be 1, for which the library's functions take their usual path.
"""

import operator
import re
from collections import defaultdict
from collections.abc import Sequence
from typing import Any

import numpy as np
from sass_code import Instruction

# This holds a 32-bit word for each thread, in 64 bits, or one for all threads.
Words = Any
Flags = Sequence[str]
WORD = 0xFFFFFFFF
# These bits are about 1 as a float, and as two numbers of 16 bits.
ONE = 0x3F803F80
_CONSTANT = re.compile(r"c\[(\w+)\]\[(.*)\]")
_PREDICATE = re.compile(r"!?U?P[\dT]$")
_JOINS = {"AND": operator.and_, "OR": operator.or_, "XOR": operator.xor}


def signed(x: Words) -> Words:
    return (x ^ 1 << 31) - (1 << 31)


def as_float(x: Words) -> Words:
    return np.asarray(x).astype(np.uint32).view(np.float32)


def as_bits(x: Words) -> Words:
    return np.asarray(x, np.float32).view(np.uint32).astype(np.int64)


def following(register: str, distance: int = 1) -> str:
    return re.sub(r"\d+", lambda n: str(int(n[0]) + distance), register)


def look_up(table: int, a: Words, b: Words, c: Words) -> Words:
    """Applies a truth table of three inputs to each bit."""
    result = 0
    for row in range(8):
        if table >> row & 1:
            result = result | (
                (a if row & 4 else ~a)
                & (b if row & 2 else ~b)
                & (c if row & 1 else ~c)
            )
    return result


class Lanes:
    def __init__(self, constants: bytes, special: dict[str, Words]) -> None:
        self.constants = np.frombuffer(constants, np.uint8).astype(np.int64)
        self.values: dict[str, Words] = defaultdict(
            lambda: np.int64(0), special
        )
        self.values["PT"] = self.values["UPT"] = np.int64(1)
        self.active: Words = True

    def get(self, operand: str) -> Words:
        """A negation gives the complement plus 1, with its carry."""
        if operand.lstrip("-").startswith("0x"):
            return np.int64(int(operand, 16) & WORD)
        if operand[0] in "-~":
            return (self.get(operand[1:]) ^ WORD) + (operand[0] == "-")
        if operand[0] == "!":
            return self.get(operand[1:]) ^ 1
        if operand[0] == "c":
            return self.constant(operand, 4)
        return self.values[operand]

    def pair(self, register: str) -> Words:
        if register[0] == "-":
            return -self.pair(register[1:])
        return self.get(following(register)) << 32 | self.get(register)

    def constant(self, operand: str, size: int) -> Words:
        bank, terms = _CONSTANT.findall(operand)[0]
        if int(bank, 16) != 0:
            return np.int64(0)
        at = sum(map(self.get, terms.split("+"))) & 0xFFFF
        return sum(
            self.constants.take(at + i, mode="clip") << 8 * i
            for i in range(size)
        )

    def number(self, operand: str, flags: Flags) -> Words:
        word = self.get(operand) & WORD
        return word if "U32" in flags else signed(word)

    def real(self, operand: str) -> Words:
        if operand[0] == "-":
            return -self.real(operand[1:])
        if operand[0] == "|":
            return abs(self.real(operand.strip("|")))
        if operand[0] in "RUc":
            return as_float(self.get(operand))
        return float(operand.replace("QNAN", "nan"))

    def put(self, target: str, value: Words, words: int = 1) -> None:
        for i in range(words if target[-1] not in "ZT" else 0):
            name = following(target, i) if i else target
            word = np.asarray(value, np.int64) >> 32 * i & WORD
            self.values[name] = np.where(self.active, word, self.values[name])

    def compute(self, each: Instruction) -> None:
        if handler := getattr(self, "_" + each.name.lower(), None):
            handler(each.flags, *each.operands)
        elif each.name in ("FCHK", "DSETP", "HSETP2"):
            self.put(each.operands[0], 0)
        elif each.name[0] in "FHD" or each.name == "I2FP":
            is_double = each.name[0] == "D" or each.flags[:1] == ("F64",)
            self.put(each.operands[0], ONE << 32 | ONE, 1 + is_double)
        else:
            raise NotImplementedError(f"the instruction {each.name} is unknown")

    def _carries(self, operands: Flags) -> tuple[list[str], list[str], Words]:
        """Returns the carries' targets, the terms, and the incoming carry."""
        terms = [each for each in operands if not _PREDICATE.match(each)]
        first = operands.index(terms[0])
        carry = sum(map(self.get, operands[first + len(terms) :]))
        return list(operands[:first]), terms, carry

    def _put_sum(self, to: str, carries: list[str], total: Words) -> None:
        self.put(to, total)
        for i, carry in enumerate(carries):
            self.put(carry, total >> 32 > i)

    def _mov(self, flags: Flags, to: str, x: str) -> None:
        self.put(to, self.get(x))

    _s2r = _s2ur = _r2ur = _mov

    def _cs2r(self, flags: Flags, to: str, x: str) -> None:
        self.put(to, 0, 1 if "32" in flags else 2)

    def _ldc(self, flags: Flags, to: str, x: str) -> None:
        size = int(flags[0].lstrip("SU")) // 8 if flags else 4
        self.put(to, self.constant(x, size), 1 + size // 8)

    def _shfl(self, flags: Flags, valid: str, to: str, x: str, *_: str) -> None:
        self.put(to, self.get(x))

    def _iadd3(self, flags: Flags, to: str, *rest: str) -> None:
        carries, terms, carry = self._carries(rest)
        self._put_sum(to, carries, sum(map(self.get, terms)) + carry)

    _viadd = _iadd3

    def _imad(self, flags: Flags, to: str, *rest: str) -> None:
        carries, (a, b, c), carry = self._carries(rest)
        product = self.number(a, flags) * self.number(b, flags)
        if "WIDE" not in flags and "HI" not in flags:
            return self.put(to, product + self.get(c) + carry)
        total = product + self.pair(c) + carry
        for each in carries:
            self.put(each, total.astype(np.uint64) < product.astype(np.uint64))
        return self.put(
            to, *((total >> 32, 1) if "HI" in flags else (total, 2))
        )

    def _lea(self, flags: Flags, to: str, *rest: str) -> None:
        carries, (a, b, *high, shift), carry = self._carries(rest)
        x = self.get(a.lstrip("-~"))
        x = self.get(high[0]) << 32 | x if high else signed(x)
        x = x << self.get(shift) >> (32 if "HI" in flags else 0) & WORD
        if a[0] in "-~":
            x = (x ^ WORD) + (a[0] == "-")
        self._put_sum(to, carries, x + self.get(b) + carry)

    def _shf(self, flags: Flags, to: str, low: str, by: str, high: str) -> None:
        kind = next(each for each in flags if each[0] in "SU")
        bits, count = int(kind[1:]), self.get(by)
        count = count % bits if "W" in flags else np.minimum(count, bits)
        x = self.get(high) << 32 | self.get(low)
        if "L" in flags:
            x = x << count
        elif kind[0] == "S":
            x = x >> count
        else:
            x = (x.astype(np.uint64) >> count.astype(np.uint64)).astype(
                np.int64
            )
        self.put(to, x >> 32 if "HI" in flags else x)

    def _lop3(self, flags: Flags, *operands: str) -> None:
        *nonzero, to, a, b, c, table, _ = operands
        result = look_up(int(table, 16), *map(self.get, (a, b, c))) & WORD
        self.put(to, result)
        for each in nonzero:
            self.put(each, result != 0)

    def _plop3(self, flags: Flags, to: str, _: str, *rest: str) -> None:
        self.put(to, look_up(int(rest[3], 16), *map(self.get, rest[:3])) & 1)

    def _put_test(
        self, flags: Flags, to: str, holds: Words, other: str
    ) -> None:
        join = next(_JOINS[each] for each in flags if each in _JOINS)
        self.put(to, join(holds, self.get(other)))

    def _isetp(self, flags: Flags, to: str, _: str, *rest: str) -> None:
        a, b = (self.number(each, flags) for each in rest[:2])
        holds = getattr(operator, flags[0].lower())(a, b)
        if "EX" in flags:
            holds = np.where(a == b, self.get(rest[3]), holds)
        self._put_test(flags, to, holds, rest[2])

    def _fsetp(self, flags: Flags, to: str, _: str, *rest: str) -> None:
        compare = getattr(operator, flags[0][:2].lower(), None)
        holds = (
            compare(*map(self.real, rest[:2])) if compare else "NUM" in flags
        )
        self._put_test(flags, to, holds, rest[2])

    def _sel(self, flags: Flags, to: str, a: str, b: str, which: str) -> None:
        self.put(to, np.where(self.get(which), self.get(a), self.get(b)))

    def _vimnmx(self, flags: Flags, to: str, *rest: str) -> None:
        terms = np.broadcast_arrays(*(self.number(x, flags) for x in rest[:-1]))
        self.put(
            to, np.where(self.get(rest[-1]), np.min(terms, 0), np.max(terms, 0))
        )

    _vimnmx3 = _vimnmx

    def _viaddmnmx(
        self, flags: Flags, to: str, a: str, b: str, *rest: str
    ) -> None:
        self._iadd3(flags, "sum", a, b)
        self._vimnmx(flags, to, "sum", *rest)

    def _iabs(self, flags: Flags, to: str, x: str) -> None:
        self.put(to, abs(signed(self.get(x))))

    def _prmt(
        self, flags: Flags, to: str, low: str, order: str, high: str
    ) -> None:
        both, result = self.get(high) << 32 | self.get(low), 0
        for i in range(4):
            code = self.get(order) >> 4 * i
            byte = both >> 8 * (code & 7) & 0xFF
            result = (
                result | np.where(code & 8, (byte >> 7) * 0xFF, byte) << 8 * i
            )
        self.put(to, result)

    def _p2r(self, flags: Flags, to: str, _: str, x: str, mask: str) -> None:
        bits = sum(self.get(f"P{i}") << i for i in range(7))
        self.put(to, bits & self.get(mask) | self.get(x) & ~self.get(mask))

    def _r2p(self, flags: Flags, _: str, x: str, mask: str) -> None:
        name, _, byte = x.partition(".B")
        for i in range(7):
            if int(mask, 16) >> i & 1:
                self.put(f"P{i}", self.get(name) >> i + 8 * int(byte or 0) & 1)

    # A division of integers begins with a reciprocal in floating point.
    def _i2f(self, flags: Flags, to: str, x: str) -> None:
        if "RP" not in flags:
            return self.put(to, ONE << 32 | ONE, 1 + ("F64" in flags))
        exact = self.pair(x) if "U64" in flags else self.number(x, flags)
        bits = as_bits(exact)
        return self.put(to, bits + (as_float(bits) < exact))

    def _mufu(self, flags: Flags, to: str, x: str) -> None:
        self.put(to, as_bits(1 / self.real(x)) if "RCP" in flags else ONE)

    def _f2i(self, flags: Flags, to: str, x: str) -> None:
        whole = self.real(x).astype(np.uint64).astype(np.int64)
        self.put(to, whole, 2 if {"U64", "S64"} & {*flags} else 1)

    def _hfma2(self, flags: Flags, to: str, *rest: str) -> None:
        # The compiler also loads constants this way.
        if rest[:2] != ("-RZ", "RZ"):
            return self.put(to, ONE)
        halves = np.array([self.real(x) for x in rest[:1:-1]], np.float16)
        return self.put(to, halves.view(np.uint32)[0])
