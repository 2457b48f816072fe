//! In each of the files in [`ROOTS`], a module imports only those that the file declares before it. Tests and comments
//! are exempt.

#![allow(clippy::unwrap_used)]

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use regex::Regex;

const ROOTS: [&str; 6] = [
    "cli/src/main.rs",
    "cli/src/commands/mod.rs",
    "controller/src/lib.rs",
    "controller/core/src/lib.rs",
    "controller/core/src/reconcile/mod.rs",
    "daemon/src/lib.rs",
];

macro_rules! regex {
    ($pattern:literal) => {{
        static REGEX: LazyLock<Regex> = LazyLock::new(|| Regex::new($pattern).unwrap());
        &*REGEX
    }};
}

#[test]
fn a_module_imports_only_earlier_ones() {
    let repository = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").canonicalize().unwrap();
    let found: Vec<_> = ROOTS.iter().flat_map(|root| violations(&repository.join(root))).collect();
    assert!(found.is_empty(), "imports against the order of the modules:\n  {}", found.join("\n  "));
}

#[test]
fn each_form_of_a_later_import_is_found() {
    for (code, expected) in [
        ("use crate::first::Item;", 0),
        ("// crate::third::run()", 0),
        ("#[cfg(test)]\nmod tests {\n    use crate::third::Item;\n}", 0),
        ("use super::third::Item;", 0),
        ("use super::super::third::Item;", 1),
        ("use crate::{first::{A, B as C}, third::{self, D}};", 1),
        ("fn run() { crate::third::run() }", 1),
    ] {
        let folder = tempfile::tempdir().unwrap();
        let src = folder.path().join("src");
        fs::create_dir_all(src.join("second")).unwrap();
        fs::write(src.join("lib.rs"), "mod first;\npub mod second;\npub(crate) mod third;\n").unwrap();
        fs::write(src.join("second/inner.rs"), code).unwrap();
        assert_eq!(violations(&src.join("lib.rs")).len(), expected, "{code}");
    }
}

fn violations(root: &Path) -> BTreeSet<String> {
    let declarations = fs::read_to_string(root).unwrap();
    let order = regex!(r"(?m)^(?:pub(?:\(crate\))? )?mod (\w+);").captures_iter(&declarations);
    let order: Vec<_> = order.map(|found| found[1].to_owned()).collect();
    let folder = root.parent().unwrap();
    let base = module_of(folder);

    let mut violations = BTreeSet::new();
    for file in sources(folder) {
        let module = module_of(&file);
        let Some(own) = order.iter().position(|name| module.get(base.len()) == Some(name)) else { continue };
        if module.iter().any(|part| part.ends_with("tests")) {
            continue;
        }

        for path in paths(&fs::read_to_string(&file).unwrap()) {
            if let Some([name, ..]) = resolve(&module, &path).strip_prefix(&base[..])
                && !order[..=own].contains(name)
            {
                let (file, root, own) = (file.display(), root.display(), &order[own]);
                violations
                    .insert(format!("{file} imports {name}, which {root} does not declare before {own}"));
            }
        }
    }
    violations
}

fn sources(path: &Path) -> Vec<PathBuf> {
    match fs::read_dir(path) {
        Ok(entries) => entries.flat_map(|entry| sources(&entry.unwrap().path())).collect(),
        Err(_) if path.extension().is_some_and(|it| it == "rs") => vec![path.to_owned()],
        Err(_) => Vec::new(),
    }
}

/// The module path of a file or folder under `src`.
fn module_of(path: &Path) -> Vec<String> {
    let src = path.ancestors().find(|folder| folder.ends_with("src")).unwrap();
    let relative = path.strip_prefix(src).unwrap().with_extension("");
    relative.iter().map(|part| part.to_string_lossy().into_owned()).filter(|part| part != "mod").collect()
}

/// The paths in a file's code that start with `crate` or `super`, with the groups of `use` items expanded.
fn paths(file: &str) -> Vec<String> {
    let code = regex!(r"(?m)^#\[cfg\(test\)\]\n(?:pub\S* )?mod \w+ \{").split(file).next().unwrap();
    let code = regex!(r"(?m)^\s*//.*").replace_all(code, "");

    let plain = regex!(r"(?:^|[^\w:])((?:crate|super)(?:::\w+)+)").captures_iter(&code);
    let mut paths: Vec<_> = plain.map(|found| found[1].to_owned()).collect();

    let trees = regex!(r"\buse ((?:crate|super)::[^;]*\{[^;]*);").captures_iter(&code);
    let mut pending: BTreeSet<_> =
        trees.map(|found| regex!(r"\s+as\s+\w+|\s").replace_all(&found[1], "").into_owned()).collect();
    while let Some(tree) = pending.pop_first() {
        let Some(group) = regex!(r"\{[^{}]*\}").find(&tree) else {
            paths.push(tree);
            continue;
        };
        let items = group.as_str().split(['{', ',', '}']).filter(|item| !item.is_empty());
        pending.extend(items.map(|item| [&tree[..group.start()], item, &tree[group.end()..]].concat()));
    }
    paths
}

/// What `path` means in `module`, from the crate's root.
fn resolve(module: &[String], path: &str) -> Vec<String> {
    let mut target = module.to_vec();
    for part in path.split("::") {
        match part {
            "crate" => target.clear(),
            "super" => drop(target.pop()),
            _ => target.push(part.to_owned()),
        }
    }
    target
}
