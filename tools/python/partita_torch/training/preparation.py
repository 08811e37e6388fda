# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
"""Makes the files of a launch: before the first, and after a callback's change."""

import contextlib
import dataclasses
from pathlib import Path

from ..privacy import removing
from ..staging import scratch_in
from . import batch_checks, result_checks
from .changes import spell
from .datasets import Datasets
from .export import Export
from .notes import DATASETS
from .script import Script
from .update_rehearsal import check_groups


@dataclasses.dataclass
class Preparation:
    script: Script
    rehearses: bool
    # This removes the files that no run has taken, at the end of the call.
    cleanup: contextlib.ExitStack

    def export(self, data: Datasets) -> Export:
        # Files move from here to the run directory, so both are on one file system.
        folder = Path(self.script.options.run_dir or ".")
        scratch = self.cleanup.enter_context(scratch_in(folder))
        self.cleanup.enter_context(removing(scratch / DATASETS))
        return Export(self.script, data, scratch)

    def complete(self, export: Export) -> None:
        """Tests what needs no rehearsal, and gives each trained tensor its group."""
        result_checks.check_types(export)
        result_checks.check_tied_heads(export)
        export.check_evaluated_fields()
        export.scorer()
        export.write_data()
        if objects := self.script.objects:
            objects.find_groups(export.trained)
            check_groups(export, objects)
        batch_checks.check_division(export)
        if line := batch_checks.check_padding(export):
            self.script.say(line)

    def plan(
        self, export: Export, earlier: Path | None, is_changed: bool
    ) -> None:
        """Writes the schedule of a new run, or the rest of that in `earlier`.

        `is_changed` says that callbacks have changed the run.
        """
        script, objects = self.script, self.script.objects
        assert objects
        # No run goes back behind a pause, at which the groups may have changed.
        changed = objects.plan(
            None if is_changed and not objects.plateaus else earlier,
            script.extent.last_step(),
            script.extent.per_epoch,
            export.recipe.root,
        )
        if changed:
            script.refuse(
                f"the scheduler changes {spell(changed)}, which a compiled step "
                "would not follow; give the step function a parameter `step`, "
                "or change it in a callback"
            )
        objects.write(export.scratch, is_new=not earlier)
