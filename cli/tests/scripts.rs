//! Tests the image's start scripts and their shared supervisor.

// The lint does not recognize test helpers as test code.
#![allow(clippy::unwrap_used)]

use std::io::{BufRead, BufReader, Lines};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Command, Stdio};

use rstest::rstest;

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
    assert_eq!(seen, 13);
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

/// A daemon answers if its socket's path exists. Otherwise this fails like the real program.
const APPCTL: &str = r#"#!/bin/sh
[ ! -e "$3" ] || exec echo version
[ ! -e backlog-full ] || exit 1
sleep 0.2
echo >> unanswered
exit 142
"#;

/// `daemon NAME BEHAVIOR` becomes a stand-in for one of the three daemons.
const DAEMONS: &str = r#"
export PATH="$PWD:$PATH" OVS_RUNDIR="$PWD" OVN_RUNDIR="$PWD"
scripts=$1
. "$scripts/supervise.sh"
mkfifo never
daemon() {
    case $2 in
    fine) body=': > $0.$$.ctl; echo $$ > $0.pid; read -r _ < never' ;;
    busy) body='echo $$ > $0.pid; while :; do :; done' ;;
    hung) body='echo $$ > $0.pid; read -r _ < never' ;;
    esac
    exec sh -c "$body" "$1" "--pidfile=$PWD/$1.pid"
}
trap 'tell_runners USR1; wait' EXIT
trap 'exit 1' TERM
for name in ovsdb-server ovs-vswitchd ovn-controller; do
    shift
    run $name daemon $name "$1"
    until [ -s $name.pid ]; do sleep 0.05; done
done
watch() {
    . "$scripts/watchdog.sh"
    patience=1
    loop_seconds=${short_loop:-$loop_seconds}
    run watchdog watch_daemons "$PWD/ovsdb-server.pid" "$PWD/ovs-vswitchd.pid" "$PWD/ovn-controller.pid"
}
"#;

/// Runs a script beside ovsdb-server, ovs-vswitchd and ovn-controller, and returns its output and its log.
fn beside(behaviors: &str, script: &str) -> (String, String) {
    let folder = tempfile::tempdir().unwrap();
    let appctl = folder.path().join("ovs-appctl");
    std::fs::write(&appctl, APPCTL).unwrap();
    std::fs::set_permissions(&appctl, std::fs::Permissions::from_mode(0o755)).unwrap();
    let mut shell = Command::new("timeout");
    shell.args(["120", "sh", "-euc", &format!("{DAEMONS}{script}"), "main"]).arg(scripts());
    let output = shell.args(behaviors.split(' ')).current_dir(&folder).output().unwrap();
    let log = String::from_utf8(output.stderr).unwrap();
    assert!(output.status.success(), "{log}");
    (String::from_utf8(output.stdout).unwrap().trim().replace('\n', " "), log)
}

#[rstest]
#[case::healthy("fine fine fine", "", "started ready live")]
#[case::busy_controller("fine fine busy", "", "started live")]
#[case::waiting_for_a_busy_switch("fine busy hung", "", "live")]
#[case::hung("fine fine hung", "", "started")]
#[case::hung_with_a_full_backlog("fine fine hung", "touch backlog-full", "started")]
#[case::reused_pid("fine fine fine", "echo $$ > ovn-controller.pid", "live")]
fn probes_tell_busy_from_hung(#[case] behaviors: &str, #[case] setup: &str, #[case] passed: &str) {
    let probes = r#"
        if STARTUP_PROBE=true sh "$scripts/healthcheck.sh" ovs; then echo started; fi
        if sh "$scripts/healthcheck.sh" ovs; then echo ready; fi
        if sh "$scripts/healthcheck.sh" ovs live; then echo live; fi"#;
    assert_eq!(beside(behaviors, &format!("{setup}{probes}")).0, passed);
}

#[rstest]
#[case("fine fine hung", "ovn-controller")]
#[case("fine hung hung", "ovs-vswitchd")]
#[case("hung fine fine", "ovsdb-server")]
fn a_daemon_that_hangs_is_restarted_alone(#[case] behaviors: &str, #[case] hung: &str) {
    let script = format!("cp {hung}.pid old; watch; while cmp -s {hung}.pid old; do sleep 0.1; done");
    let log = beside(behaviors, &script).1;
    assert!(log.contains(&format!("killing {hung}")) && log.matches("restarting").count() == 1, "{log}");
}

#[test]
fn a_daemon_that_loops_is_restarted_alone() {
    let script =
        "cp ovs-vswitchd.pid old; short_loop=2; watch; while cmp -s ovs-vswitchd.pid old; do sleep 0.1; done";
    let log = beside("fine busy hung", script).1;
    assert!(log.contains("killing ovs-vswitchd: busy") && log.matches("restarting").count() == 1, "{log}");
}

#[rstest]
#[case::computing("")]
// Runnable, but its CPU time does not advance.
#[case::starved("short_loop=1; printf '#!/bin/sh\\necho 7' > awk; chmod +x awk")]
fn a_busy_daemon_keeps_running(#[case] setup: &str) {
    let script = "touch unanswered; watch; until [ $(wc -l < unanswered) -gt 6 ]; do sleep 0.1; done";
    let log = beside("fine fine busy", &format!("{setup}\n{script}")).1;
    assert!(log.matches("is busy").count() == 1 && !log.contains("restarting"), "{log}");
}

#[rstest]
#[case::host_namespace("0::/pod/container", "1 0")]
#[case::own_namespace("0::/", "0 1")]
#[case::no_memory_controller("4:memory:/pod/container\n0::/other", "1 1")]
fn group_oom_kills_are_disabled_in_the_own_cgroup(#[case] cgroups: &str, #[case] settings: &str) {
    let script = format!(
        r#". "$scripts/watchdog.sh"
        mkdir -p pod/container; echo 1 | tee memory.oom.group > pod/container/memory.oom.group
        echo '{cgroups}' > cgroup; disable_group_oom_kill . cgroup
        cat memory.oom.group pod/container/memory.oom.group"#
    );
    assert_eq!(beside("fine fine fine", &script).0, settings);
}
