# Runs a target of make on Debian 12. Labs need the machine's kernel and a real file system.
name: make

on:
  workflow_call:
    inputs:
      target:
        type: string
        required: true

permissions:
  contents: read

jobs:
  make:
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    container:
      image: rust:1.100-bookworm
      options: --privileged --cgroupns=host --init
      volumes:
        - /lib/modules:/lib/modules:ro
        - /mnt/weir-lab:/var/lib/weir-lab
        - /mnt/weir-cache:/var/cache/weir
    env:
      CARGO_INCREMENTAL: "0"
      WEIR_CACHE: /var/cache/weir
      TARGET: ${{ inputs.target }}
    steps:
      - uses: actions/checkout@v4
        with:
          # The upgrade tests build earlier releases.
          fetch-depth: 0
      - uses: actions/setup-go@v5
        with:
          go-version: "1.27"
          cache: false
      - uses: actions/setup-node@v4
        with:
          node-version: "26"
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - uses: actions/cache@v4
        with:
          path: |
            /usr/local/cargo/registry
            /var/cache/weir/build
            /var/cache/weir/gobgp
            /var/cache/weir/multus
            /var/cache/weir/ovn
            /var/cache/weir/ovn-packages
          key: weir-${{ inputs.target }}-${{ hashFiles('Cargo.*', 'deploy/ovn/**', 'tests/lab/go/**') }}
          restore-keys: weir-ci-
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: make "$TARGET"
      - if: failure()
        run: test ! -d target/e2e-logs || tar -czf e2e-logs.tar.gz -C target e2e-logs
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: logs-${{ inputs.target }}
          path: e2e-logs.tar.gz
          if-no-files-found: ignore
