#!/usr/bin/env bash
# The dependency policy, checked against Cargo.lock and cargo's metadata:
# - one TLS crypto provider (ring): a second one arrives through default features;
# - permissive licences only;
# - everything from the registry, nothing from git;
# - the same features with and without tests;
# - crates, and the folders within a crate, depend in one direction (docs/design/architecture.md).
set -euo pipefail
cd "$(dirname "$0")/.."
fail() { echo "check-deps: $*" >&2; exit 1; }

for banned in aws-lc-rs aws-lc-sys openssl openssl-sys native-tls chrono serde_yaml; do
  if grep -q "^name = \"$banned\"$" Cargo.lock; then
    fail "$banned is in Cargo.lock; find who brings it: cargo tree -i $banned"
  fi
done
if grep -q '^source = "git' Cargo.lock; then fail "a dependency comes from git; use a released version"; fi

features() { cargo tree --quiet --workspace --edges "$1" --prefix none --format '{p} {f}' | sed 's/ (\*)//' | sort -u; }
twice=$(comm -23 <(features no-dev) <(features normal,build,dev))
[ -z "$twice" ] || fail "tests add features to these, which are then built twice; enable them in tests/workspace-hack: $twice"

cargo metadata --format-version 1 --locked >target/metadata.json
python3 - target/metadata.json <<'P'
import json, re, sys
meta = json.load(open(sys.argv[1]))
allowed = {"MIT", "MIT-0", "Apache-2.0", "Apache-2.0 WITH LLVM-exception", "ISC", "BSD-2-Clause", "BSD-3-Clause",
           "0BSD", "Zlib", "Unicode-3.0", "Unlicense", "CC0-1.0", "CDLA-Permissive-2.0", "BSL-1.0", "MPL-2.0"}
bad = []
for p in meta["packages"]:
    licence = p["license"] or ""
    # An expression is fine when every AND-part has an allowed OR-choice.
    parts = [x.strip(" ()") for x in re.split(r"\bAND\b", licence.replace("/", " OR "))]
    if not licence or not all(any(c.strip(" ()") in allowed for c in part.split(" OR ")) for part in parts):
        bad.append(f'{p["name"]} {p["version"]}: {licence or "no licence"}')
if bad:
    sys.exit("check-deps: licences not allowed:\n  " + "\n  ".join(bad))
may_use = {"ovsdb": set(), "crds": set(), "secure": set(), "ovn-syntax": set(), "runtime": set(), "lab": set(),
           "logging": set(), "central": {"crds", "logging", "ovsdb", "runtime"}, "monitor": {"logging", "ovsdb"},
           "cni": {"crds"}, "host": {"crds"}, "cli": {"crds", "ovsdb"}, "e2e": {"lab", "crds", "ovsdb"},
           "daemon": {"cni", "crds", "host", "logging", "ovsdb", "runtime", "secure"},
           "gateway": {"crds", "host", "logging"}, "speaker": {"crds", "logging", "runtime"},
           "controller-core": {"crds", "ovn-syntax", "ovsdb"},
           "controller": {"controller-core", "crds", "logging", "ovsdb", "runtime", "secure"}}
for p in meta["packages"]:
    if p["source"] is None and p["name"] in may_use:
        deps = {d["name"] for d in p["dependencies"] if d["kind"] in (None, "normal")}
        forbidden = (deps & set(may_use)) - may_use[p["name"]]
        if p["name"] == "controller-core":
            forbidden |= deps & {"tokio", "kube", "hyper", "nix"}
        if forbidden:
            sys.exit(f'check-deps: {p["name"]} may not depend on {sorted(forbidden)}')
P

# A top-level module imports only those that lib.rs declares before it. Tests and comments are exempt.
python3 - controller/core/src controller/src daemon/src <<'P'
import pathlib, re, sys
bad = []
for src in map(pathlib.Path, sys.argv[1:]):
    order = re.findall(r"^(?:pub(?:\(crate\))? )?mod (\w+);", (src / "lib.rs").read_text(), re.M)
    for path in sorted(src.rglob("*.rs")):
        parts = path.relative_to(src).with_suffix("").parts
        if parts[0] not in order or parts[0] == "compat" or any(part.endswith("tests") for part in parts):
            continue
        code = re.split(r"^#\[cfg\(test\)\]\n(?:pub\S* )?mod \w+ \{", path.read_text(), flags=re.M)[0]
        code = re.sub(r"^\s*//.*", "", code, flags=re.M)
        root = "::".join(["super"] * (len(parts) - (parts[-1] == "mod")))
        used = set(re.findall(rf"(?<![\w:])(?:crate|{root})::(\w+)", code))
        for group in re.findall(r"\buse crate::\{([^;]*)\};", code):
            used |= set(re.findall(r"(?:^|,)\s*(\w+)", re.sub(r"\{[^{}]*\}", "", group)))
        bad += [f"{path} imports {name}" for name in sorted(used - {"compat", *order[: order.index(parts[0]) + 1]})]
if bad:
    sys.exit("check-deps: imports against the order of lib.rs:\n  " + "\n  ".join(bad))
P
echo "check-deps: fine"
