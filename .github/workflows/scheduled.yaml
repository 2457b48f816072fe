name: scheduled

on:
  schedule:
    - cron: "17 2 * * 0"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  parts:
    runs-on: ubuntu-24.04
    outputs:
      targets: ${{ steps.list.outputs.targets }}
    steps:
      - uses: actions/checkout@v4
      - id: list
        run: echo "targets=$(make -s list-parts | jq -Rc 'split(" ") + ["conformance", "advisories"]')" >>"$GITHUB_OUTPUT"

  run:
    needs: parts
    strategy:
      fail-fast: false
      matrix:
        target: ${{ fromJSON(needs.parts.outputs.targets) }}
    uses: ./.github/workflows/make.yaml
    with:
      target: ${{ matrix.target }}
