# ===- covering - few rows that hold every pair ----------------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
# ===----------------------------------------------------------------------===#
"""A covering array of strength two, built greedily as by Cohen et al., 1997.

An option is a tuple (group, flags); a row maps each group to its flags.
"""

import random
import re
from itertools import combinations, product


def matching(pattern, options):
    found = {each for each in options if re.search(pattern, ": ".join(each))}
    assert found, f"no option matches {pattern}"
    return found


class Covering:
    """`rows` hold every pair of options, except `excluded`.

    `groups` lists the alternatives of each group. Each of `conflicts` is a list
    of sets of options, and no row has an option of each of these sets. Options
    in `avoided` are taken only for the sake of a pair.
    """

    def __init__(self, groups, conflicts, avoided, seed):
        self.groups, self.avoided = groups, avoided
        self.random = random.Random(seed)
        self.conflicts = {
            (group, flags): [
                sets
                for sets in conflicts
                if any((group, flags) in each for each in sets)
            ]
            for group in groups
            for flags in groups[group]
        }
        # The pairs of the largest groups decide the number of rows.
        order = sorted(
            combinations(groups, 2),
            key=lambda two: -len(groups[two[0]]) * len(groups[two[1]]),
        )
        pairs = [
            ((a, first), (b, second))
            for a, b in order
            for first, second in product(groups[a], groups[b])
        ]
        self.missing = {frozenset(pair) for pair in pairs}
        self.rows, self.excluded = [], []
        for pair in pairs:
            if frozenset(pair) not in self.missing:
                continue
            if row := self.complete(list(pair)):
                self.missing -= set(map(frozenset, combinations(row, 2)))
                self.rows.append(dict(row))
            else:
                self.missing.remove(frozenset(pair))
                self.excluded.append(pair)
        self.pairs = len(pairs)

    def fits(self, option, chosen):
        together = {option, *chosen}
        return not any(
            all(together & each for each in sets)
            for sets in self.conflicts[option]
        )

    def alternatives(self, group, chosen):
        options = ((group, flags) for flags in self.groups[group])
        return [option for option in options if self.fits(option, chosen)]

    def complete(self, chosen):
        """A row with these options, or None if every row has a conflict."""
        if not self.fits(chosen[-1], chosen[:-1]):
            return None
        left = [group for group in self.groups if group not in dict(chosen)]
        if not left:
            return chosen
        self.random.shuffle(left)
        open_groups = [self.alternatives(group, chosen) for group in left]
        # What is forced comes first, which keeps the search short.
        options = min(open_groups, key=lambda each: min(len(each), 2))

        def merit(option):
            gain = sum(frozenset((option, x)) in self.missing for x in chosen)
            return gain - (option in self.avoided) / 2, self.random.random()

        for option in sorted(options, key=merit, reverse=True):
            if row := self.complete([*chosen, option]):
                return row
        return None
