#!/usr/bin/env bash
# The dependency policy, checked against Cargo.lock and cargo's metadata:
# - the bans, licences and sources of deny.toml;
# - the same features with and without tests;
# - crates, and the folders within a crate, depend in one direction (docs/design/architecture.md).
set -euo pipefail
cd "$(dirname "$0")/.."
fail() { echo "check-deps: $*" >&2; exit 1; }

# With the argument `advisories`, it also downloads the RustSec database and checks against it.
scripts/tool.sh cargo-deny 0.19.0 --workspace --locked check --hide-inclusion-graph bans licenses sources "$@"

features() { cargo tree --quiet --workspace --edges "$1" --prefix none --format '{p} {f}' | sed 's/ (\*)//' | sort -u; }
twice=$(comm -23 <(features no-dev) <(features normal,build,dev))
[ -z "$twice" ] || fail "tests add features to these, which are then built twice; enable them in tests/workspace-hack: $twice"

cargo metadata --format-version 1 --locked >target/metadata.json
python3 - target/metadata.json <<'P'
import json, sys
meta = json.load(open(sys.argv[1]))
may_use = {"ovsdb": set(), "crds": set(), "secure": set(), "ovn-syntax": set(), "runtime": set(), "lab": set(),
           "dns": {"crds", "logging", "runtime"},
           "logging": set(), "central": {"crds", "logging", "ovsdb", "runtime", "secure"}, "monitor": {"logging", "ovsdb", "secure"},
           "cni": {"crds"}, "host": {"crds"}, "cli": {"crds", "ovsdb", "secure"}, "e2e": {"lab", "crds", "ovsdb"},
           "daemon": {"cni", "crds", "host", "logging", "ovsdb", "runtime", "secure"},
           "gateway": {"crds", "host", "logging", "secure"}, "speaker": {"crds", "logging", "runtime", "secure"},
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

# In each of these files, a module imports only those that the file declares before it. Tests and comments are exempt.
python3 - {controller/core,controller,daemon}/src/lib.rs controller/core/src/reconcile/mod.rs cli/src/{main,commands/mod}.rs <<'P'
import pathlib, re, sys

def paths(code):
    """The paths in the code that start with crate or super, with the groups in `use` items expanded."""
    pending = [re.sub(r"\s+as\s+\w+|\s", "", tree) for tree in re.findall(r"\buse ((?:crate|super)::[^;]*\{[^;]*);", code)]
    while pending:
        tree = pending.pop()
        if group := re.search(r"\{([^{}]*)\}", tree):
            pending += {tree[: group.start()] + item + tree[group.end() :] for item in group[1].split(",") if item}
        else:
            yield tree
    yield from re.findall(r"(?<![\w:])(?:crate|super)(?:::\w+)+", code)

bad = set()
for root in map(pathlib.Path, sys.argv[1:]):
    order = re.findall(r"^(?:pub(?:\(crate\))? )?mod (\w+);", root.read_text(), re.M)
    src = next(folder for folder in root.parents if folder.name == "src")
    base = list(root.parent.relative_to(src).parts)
    for path in root.parent.rglob("*.rs"):
        module = [part for part in path.relative_to(src).with_suffix("").parts if part != "mod"]
        own = "".join(module[len(base) :][:1])
        if own not in order or own == "compat" or any(part.endswith("tests") for part in module):
            continue
        code = re.split(r"^#\[cfg\(test\)\]\n(?:pub\S* )?mod \w+ \{", path.read_text(), flags=re.M)[0]
        for used in paths(re.sub(r"^\s*//.*", "", code, flags=re.M)):
            target = list(module)
            for part in used.split("::"):
                target = [] if part == "crate" else target[:-1] if part == "super" else [*target, part]
            name = "".join(target[len(base) :][:1])
            if target[: len(base)] == base and name not in {"", "compat", *order[: order.index(own) + 1]}:
                bad.add(f"{path} imports {name}, which {root} does not declare before {own}")
if bad:
    sys.exit("check-deps: imports against the order of the modules:\n  " + "\n  ".join(sorted(bad)))
P
echo "check-deps: fine"
