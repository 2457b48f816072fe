//! Stand-ins for the images of the Kubernetes e2e suite, since a lab pulls nothing.

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use crate::cache::{Cache, Key};
use crate::images::{busybox_root, copy_program};
use crate::oci::{Image, write_archive};
use crate::run::{capture, command, find_program};
use crate::{debian, packages};

/// Raise this when the content of the images changes.
const RECIPE: &str = "5";

/// Programs that specs run in the agnhost image, with their Debian packages.
const TOOLS: &[(&str, &str)] = &[
    ("bash", "bash"),
    ("curl", "curl"),
    ("dig", "bind9-dnsutils"),
    ("getent", "libc-bin"),
    ("ip", "iproute2"),
    ("nc.openbsd", "netcat-openbsd"),
    ("nslookup", "bind9-dnsutils"),
    ("ss", "iproute2"),
    // That of Debian's busybox crashes with -T.
    ("wget", "wget"),
];

/// Without the trap, process 1 ignores SIGTERM and deleting the pod takes 30 seconds.
const WEB_SERVER: &str =
    "trap 'exit 0' TERM; echo 'It works!' >/www/index.html; httpd -f -p 80 -h /www & wait";

/// The image archives for the suite in the folder `programs`.
pub(super) fn archives(cache: &Cache, programs: &Path) -> Result<Vec<PathBuf>> {
    let archive = |repositories: &[&str], image: Image<'_>, fill: &dyn Fn(&Path) -> Result<()>| {
        let key = Key::default().text("recipe", RECIPE).text("programs", &programs.to_string_lossy());
        let key = key.text("repositories", &repositories.join(" ")).finish();
        cache.get("image-e2e", &format!("{key}.tar"), |draft| {
            let all = capture(&mut command(&programs.join("e2e.test").to_string_lossy(), ["--list-images"]))?;
            let wanted = |name: &&str| {
                repositories.iter().any(|last| name.contains(&format!("/e2e-test-images/{last}:")))
            };
            let names: Vec<_> = all.lines().filter(wanted).collect();
            let root = tempfile::tempdir()?;
            busybox_root(root.path(), &find_program("busybox").context("busybox is missing")?)?;
            fill(root.path())?;
            write_archive(draft, root.path(), &Image { names: &names, ..image })
        })
    };
    let agnhost = Image { entrypoint: &["/agnhost"], command: &["pause"], ..Image::default() };
    let web = Image { command: &["sh", "-c", WEB_SERVER], ..Image::default() };
    let server = crate::programs::e2e_invalid_segments(cache)?;
    let add_server = |root: &Path| Ok(fs::copy(&server, root.join("server")).map(drop)?);
    Ok(vec![
        archive(
            &["regression-issue-74839"],
            Image { command: &["/server"], ..Image::default() },
            &add_server,
        )?,
        archive(&["agnhost", "jessie-dnsutils"], agnhost, &|root| {
            add_agnhost(root, programs)?;
            add_iperf(root, &debian::iperf_root(cache)?)
        })?,
        archive(&["nginx", "httpd"], web, &|_| Ok(()))?,
        archive(&["busybox"], Image { command: &["sh"], ..Image::default() }, &|_| Ok(()))?,
    ])
}

fn add_agnhost(root: &Path, programs: &Path) -> Result<()> {
    packages::ensure_programs(TOOLS)?;
    for (tool, _) in TOOLS {
        let program = find_program(tool).with_context(|| format!("{tool} is missing"))?;
        copy_program(root, &program, tool.trim_end_matches(".openbsd"))?;
    }
    fs::write(root.join("etc/wgetrc"), "tries = 1\n")?;
    symlink("../bin", root.join("usr/bin"))?;
    fs::copy(programs.join("agnhost"), root.join("agnhost"))?;
    // `agnhost porter` serves TLS with these files; the specs do not verify the certificate.
    let key = rcgen::KeyPair::generate()?;
    let certificate = rcgen::CertificateParams::new(["localhost".to_owned()])?.self_signed(&key)?;
    fs::write(root.join("localhost.crt"), certificate.pem())?;
    Ok(fs::write(root.join("localhost.key"), key.serialize_pem())?)
}

/// Adds a newer Debian's iperf with its own loader and libraries. The suite cannot parse the reports of
/// Debian 12's.
fn add_iperf(root: &Path, debian: &Path) -> Result<()> {
    let (program, folder) = ("/usr/bin/iperf", root.join("opt/iperf"));
    fs::create_dir_all(&folder)?;
    let libraries = capture(command("chroot", [debian]).args(["ldd", program]))?;
    for file in libraries.split_whitespace().chain([program]).filter_map(|word| word.strip_prefix('/')) {
        fs::copy(debian.join(file), folder.join(file.rsplit('/').next().unwrap_or(file)))?;
    }
    let script =
        "#!/bin/sh\nexec /opt/iperf/ld-linux*.so* --library-path /opt/iperf /opt/iperf/iperf \"$@\"\n";
    fs::write(root.join("bin/iperf"), script)?;
    Ok(fs::set_permissions(root.join("bin/iperf"), fs::Permissions::from_mode(0o755))?)
}
