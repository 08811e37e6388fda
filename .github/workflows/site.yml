name: Site

on:
  push:
    branches: [main]

permissions:
  contents: read
  id-token: write
  pages: write

concurrency: pages

jobs:
  publish:
    # The default tests build the site too, also where it is not published.
    if: github.event.repository.has_pages
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    environment: github-pages
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - id: pages
        uses: actions/configure-pages@v5
      - run: tools/site build
        env:
          SITE_URL: ${{ steps.pages.outputs.base_url }}
      - uses: actions/upload-pages-artifact@v4
        with:
          path: build/site
      - uses: actions/deploy-pages@v4
