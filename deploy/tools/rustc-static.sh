#!/usr/bin/env bash
# A RUSTC_WORKSPACE_WRAPPER that links two programs statically, because they run outside the image: the CNI executable
# and the CLI. `cargo rustc` takes only one package, and so would compile the dependencies again with other features.
case ${CARGO_BIN_NAME:-} in
kube-ovn) exec "$@" -C target-feature=+crt-static -C relocation-model=static ;;
weir) exec "$@" -C target-feature=+crt-static ;;
*) exec "$@" ;;
esac
