//! The download of the pinned OVN from local servers, and the patching of its source.
#![allow(clippy::unwrap_used)]

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::path::Path;
use std::process::{Command, Output};

use tempfile::TempDir;

const CONTENT: &str = "abc";
const SHA256: &str = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";
const SHA1: &str = "a9993e364706816aba3e25717850c26c9cd0d89d";
const PACKAGE: &str = "ovn-host_1_amd64.deb";

/// Serves one file over HTTP, or none, and returns the server's address.
fn serve(path: String, content: Option<&'static str>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = format!("http://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let lines = BufReader::new(&stream).lines().map_while(Result::ok);
            let request: String = lines.take_while(|line| !line.is_empty()).collect();

            let body = content.filter(|_| request.starts_with(&format!("GET {path} ")));
            let status = if body.is_some() { "200 OK" } else { "404 Not Found" };
            let body = body.unwrap_or_default();
            let length = body.len();
            write!(
                stream,
                "HTTP/1.1 {status}\r\nContent-Length: {length}\r\nConnection: close\r\n\r\n{body}"
            )
            .unwrap();
        }
    });
    address
}

/// The scripts, with pins and a patch of the test's own.
struct Checkout(TempDir);

impl Checkout {
    fn new() -> Self {
        let checkout = Self(tempfile::tempdir().unwrap());
        let repository = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
        for script in ["deploy/tools/ovn.sh", "deploy/ovn/apply-patches.sh"] {
            checkout.write(script, &fs::read_to_string(repository.join(script)).unwrap());
        }

        checkout.write("apt.conf", "Acquire::http::Proxy::127.0.0.1 DIRECT;\n");
        checkout.write(
            "deploy/ovn/pinned.txt",
            &format!("amd64 pool/{PACKAGE} {SHA256} {SHA1}\narm64 pool/other 0 0\n"),
        );
        let patch = "Since: ovn 25.09\n\n--- a/northd.c\n+++ b/northd.c\n@@ -1 +1 @@\n-faulty\n+correct\n";
        checkout.write("deploy/ovn/patches/fix.patch", patch);
        checkout
    }

    fn write(&self, path: &str, text: &str) {
        let file = self.0.path().join(path);
        fs::create_dir_all(file.parent().unwrap()).unwrap();
        fs::write(file, text).unwrap();
    }

    fn bash(&self, arguments: &[&str]) -> Command {
        let mut bash = Command::new("bash");
        bash.args(arguments).current_dir(&self.0);
        bash
    }

    fn download(&self, mirror: Option<&'static str>, snapshot: Option<&'static str>) -> Output {
        self.bash(&["deploy/tools/ovn.sh"])
            .env("APT_CONFIG", self.0.path().join("apt.conf"))
            .env("WEIR_CACHE", self.0.path().join("cache"))
            .env("WEIR_OVN_ARCHITECTURE", "amd64")
            .env("WEIR_DEBIAN_MIRROR", serve(format!("/pool/{PACKAGE}"), mirror))
            .env("WEIR_DEBIAN_SNAPSHOT", serve(format!("/file/{SHA1}"), snapshot))
            .output()
            .unwrap()
    }

    fn patch(&self, version: &str, code: &str, skipped: &str) -> Output {
        self.write("ovn/configure.ac", &format!("AC_INIT(ovn, {version}, address)\n"));
        self.write("ovn/northd.c", code);
        self.bash(&["deploy/ovn/apply-patches.sh", "ovn", "ovs"])
            .env("OVN_SKIP_PATCHES", skipped)
            .output()
            .unwrap()
    }
}

fn printed(output: Output) -> String {
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap().trim().to_owned()
}

fn assert_fails(output: Output, status: i32, message: &str) {
    assert_eq!(output.status.code(), Some(status), "{output:?}");
    assert!(String::from_utf8_lossy(&output.stderr).contains(message), "{output:?}");
}

#[test]
fn the_snapshot_archive_replaces_a_mirror_without_the_pinned_file() {
    for (mirror, snapshot) in [(Some(CONTENT), None), (None, Some(CONTENT)), (Some("forged"), Some(CONTENT))]
    {
        let checkout = Checkout::new();
        let folder = printed(checkout.download(mirror, snapshot));
        assert_eq!(fs::read_to_string(Path::new(&folder).join(PACKAGE)).unwrap(), CONTENT);
    }
}

#[test]
fn a_missing_or_forged_file_is_unavailable() {
    for content in [None, Some("forged")] {
        assert_fails(Checkout::new().download(content, content), 3, PACKAGE);
    }
}

#[test]
fn cached_files_need_no_server_unless_they_have_changed() {
    let checkout = Checkout::new();
    let folder = printed(checkout.download(Some(CONTENT), None));
    assert_eq!(printed(checkout.download(None, None)), folder);

    fs::write(Path::new(&folder).join(PACKAGE), "damaged").unwrap();
    assert_fails(checkout.download(None, None), 3, PACKAGE);
}

#[test]
fn a_needed_patch_applies_or_stops_the_build() {
    let checkout = Checkout::new();
    assert_eq!(printed(checkout.patch("26.03.1", "faulty\n", "")), "fix");
    assert_eq!(fs::read_to_string(checkout.0.path().join("ovn/northd.c")).unwrap(), "correct\n");

    assert_fails(checkout.patch("26.09.0", "rewritten\n", ""), 1, "the patch fix does not apply");
    assert_eq!(printed(checkout.patch("26.09.0", "rewritten\n", "fix")), "");
    assert_eq!(printed(checkout.patch("25.03.0", "older\n", "")), "");
    assert_fails(checkout.patch("26.03.1", "faulty\n", "mistyped"), 1, "has no mistyped.patch");
}
