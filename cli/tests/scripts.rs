//! Tests the image's start scripts and their shared supervisor.

// The lint does not recognize test helpers as test code.
#![allow(clippy::unwrap_used)]

use std::io::{BufRead, BufReader, Lines};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Command, Stdio};

fn scripts() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../deploy/scripts")
}

#[test]
fn all_parse() {
    let mut seen = 0;
    for entry in std::fs::read_dir(scripts()).unwrap() {
        let path = entry.unwrap().path();
        if path.extension().is_some_and(|extension| extension == "sh") {
            let status = Command::new("sh").arg("-n").arg(&path).status().unwrap();
            assert!(status.success(), "{}", path.display());
            seen += 1;
        }
    }
    assert_eq!(seen, 7);
}

/// Two "daemons" that print their pid and wait; `stop` ends them by their pid files.
const MAIN: &str = r#"
set -eu
. "$1/supervise.sh"
cd "$2"
stop() { end one.pid; end two.pid; }
for name in one two; do
    run "$name" sh -c 'echo $$ > '$name'.pid; echo '$name' $$; exec sleep 600'
done
supervise stop
"#;

struct Supervised {
    child: Child,
    daemons: Vec<String>,
    output: Lines<BufReader<ChildStdout>>,
    _folder: tempfile::TempDir,
}

fn start() -> Supervised {
    let folder = tempfile::tempdir().unwrap();
    let mut child = Command::new("sh")
        .args(["-c", MAIN, "main"])
        .arg(scripts())
        .arg(folder.path())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    let mut output = BufReader::new(child.stdout.take().unwrap()).lines();
    let mut daemons: Vec<String> = output.by_ref().take(2).map(|line| line.unwrap()).collect();
    daemons.sort();
    let daemons = daemons.iter().map(|line| line.split(' ').nth(1).unwrap().to_owned()).collect();
    Supervised { child, daemons, output, _folder: folder }
}

fn signal(signal: &str, pid: &str) {
    assert!(Command::new("kill").args(["-s", signal, pid]).status().unwrap().success());
}

fn gone(pid: &str) -> bool {
    // Reaped, or a zombie for a moment: no command line either way.
    std::fs::read(format!("/proc/{pid}/cmdline")).map_or(true, |line| line.is_empty())
}

#[test]
fn asked_to_end_it_ends_well() {
    let mut it = start();
    signal("TERM", &it.child.id().to_string());
    assert_eq!(it.child.wait().unwrap().code(), Some(0));
    assert!(it.daemons.iter().all(|pid| gone(pid)));
}

#[test]
fn only_the_daemon_that_died_is_restarted() {
    let mut it = start();
    for how in ["KILL", "TERM"] {
        signal(how, &it.daemons[1]);
        let line = it.output.next().unwrap().unwrap();
        it.daemons[1] = line.strip_prefix("two ").unwrap().to_owned();
        assert!(!gone(&it.daemons[0]));
    }
    // Stopping during the pause before a restart starts nothing more.
    signal("KILL", &it.daemons[1]);
    signal("TERM", &it.child.id().to_string());
    assert_eq!(it.child.wait().unwrap().code(), Some(0));
    assert!(it.daemons.iter().all(|pid| gone(pid)) && it.output.next().is_none());
}
