# tools/site builds and serves this. The hooks make all paths start from here.
site_name: Partita
site_url: !ENV [SITE_URL, null]
site_dir: build/site
strict: true
hooks: [tools/manual/site_hooks.py]
extra_css: [tools/manual/site.css]
extra_javascript: [tools/manual/search_flags.js]
watch: [README.md, CHANGELOG.md, CONTRIBUTING.md, examples/README.md, tools/manual]

validation:
  omitted_files: warn
  absolute_links: warn
  unrecognized_links: warn
  anchors: warn

theme:
  name: material
  # The fonts would come from Google, as a repo_url's stars would from GitHub.
  font: false
  features:
    - content.code.copy
    - navigation.footer
    - navigation.sections
    - navigation.tabs
    - search.highlight

plugins:
  - search:
      # Names in code are words too, as in train(max_shapes=1) or fp32|bf16.
      separator: '[\s\-,:;=|/()\[\]{}"]+|\.(?!\d)'
      # Stop words stay in the index, since --no-shuffle and --only have them.
      pipeline: []

markdown_extensions:
  - pymdownx.highlight
  - pymdownx.superfences
  - sane_lists
  - toc:
      permalink: true
      toc_depth: 3
      # These are GitHub's anchors.
      slugify: !!python/object/apply:pymdownx.slugs.slugify {kwds: {case: lower}}

nav:
  - Home: README.md
  - Guide:
      - docs/guide/installing.md
      - docs/guide/tutorial.md
      - docs/guide/from-pytorch.md
      - docs/guide/from-onnx.md
      - docs/guide/fine-tuning.md
      - docs/guide/data.md
      - docs/guide/memory.md
      - docs/guide/checkpoints.md
      - docs/guide/planning.md
      - docs/guide/one-layer.md
      - docs/guide/clusters.md
      - docs/guide/slow-networks.md
      - docs/guide/pipelines.md
      - docs/guide/unequal-devices.md
      - docs/guide/large-images-and-volumes.md
      - docs/guide/experts.md
      - docs/guide/troubleshooting.md
      - examples/README.md
  - Reference:
      - Commands and API:
          - docs/reference/commands.md
          - docs/reference/flags.md
          - docs/reference/python.md
          - docs/reference/library.md
          - docs/reference/glossary.md
          - docs/reference/installing.md
          - docs/reference/compatibility.md
          - docs/reference/diagnostics.md
      - Models and scripts:
          - docs/reference/onnx-files.md
          - docs/reference/compiled-modules.md
          - docs/reference/scripts.md
          - docs/reference/operators.md
      - Training:
          - docs/reference/training.md
          - docs/reference/fine-tuning.md
          - docs/reference/data.md
          - docs/reference/file-formats.md
          - docs/reference/checkpoints.md
          - docs/reference/memory.md
      - Distribution:
          - docs/reference/planning.md
          - docs/reference/gpu-presets.md
          - docs/reference/clusters.md
          - docs/reference/slow-networks.md
          - docs/reference/pipelines.md
          - docs/reference/unequal-devices.md
          - docs/reference/domain-splits.md
          - docs/reference/experts.md
      - Speed:
          - docs/reference/benchmarks.md
          - docs/reference/kernels.md
  - Internals:
      - Design:
          - docs/internals/architecture.md
          - docs/internals/exporter.md
          - docs/internals/compiled-modules.md
          - docs/internals/ir.md
          - docs/internals/planning.md
          - docs/internals/certificate.md
          - docs/internals/runtime.md
          - docs/internals/launcher.md
          - docs/internals/runs.md
      - Development:
          - CONTRIBUTING.md
          - docs/internals/extending.md
          - docs/internals/testing.md
          - docs/internals/packaging.md
          - test/emulation/README.md
      - Dialects and passes:
          - docs/reference/nn.md
          - docs/reference/dist.md
          - docs/reference/spmd.md
          - docs/reference/partita.md
          - docs/reference/passes.md
  - Changelog: CHANGELOG.md
