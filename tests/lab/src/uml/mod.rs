//! Runs a command under User-Mode Linux, whose kernel has Open vSwitch's datapath.
//!
//! A lab that the command starts is an ordinary one, so tests enter its namespaces and read its files as they do on
//! the machine. The kernel sees the machine's files. Changes to the source tree, the cache and temporary files reach
//! the machine, and all others end with the command.

mod kernel;
mod requests;

use std::fs::{self, File};
use std::io::IsTerminal;
use std::os::fd::AsRawFd;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use self::requests::Requests;
use crate::cache::Cache;
use crate::guest::quoted;
use crate::run::{self, command};
use crate::{images, machine, packages, source_folder, workspace_folder};

/// Names the job's folder, in the command's environment.
const JOB: &str = "WEIR_UML_JOB";
const MEMORY: &str = "10G";
const DISK_BYTES: u64 = 40 << 30;
const MOST_CPUS: usize = 8;
/// How much longer a wait may take.
pub(crate) const SLOWNESS: u32 = 3;

/// Whether this process runs under [`run`].
pub fn is_inside() -> bool {
    std::env::var_os(JOB).is_some()
}

/// Runs a command under a new kernel, in the current directory, and returns its exit status.
pub fn run(cache: &Cache, words: &[String]) -> Result<u8> {
    ensure!(cfg!(target_arch = "x86_64"), "User-Mode Linux requires an x86-64 machine");
    packages::ensure_programs(&[("mke2fs", "e2fsprogs"), ("crun", "crun"), ("modprobe", "kmod")])?;
    let kernel = kernel::folder(cache)?;

    // Sockets in it need a short path.
    let folder = tempfile::Builder::new().prefix("uml").tempdir_in("/var/tmp")?;
    let job = Job {
        folder: folder.path(),
        interactive: std::io::stdin().is_terminal() && std::io::stdout().is_terminal(),
        disk: tempfile::tempfile_in(&folder)?,
    };
    job.prepare(cache, &kernel, words)?;

    machine::prepare()?;
    let status = job.run(&kernel);
    machine::restore()?;
    status
}

/// The files through which the machine and the kernel's programs talk.
struct Job<'a> {
    folder: &'a Path,
    /// The command gets the terminal. Otherwise its output comes through a file.
    interactive: bool,
    /// It has no name, so that an interrupted run does not leave gigabytes behind.
    disk: File,
}

impl Job<'_> {
    fn file(&self, name: &str) -> PathBuf {
        self.folder.join(name)
    }

    fn prepare(&self, cache: &Cache, kernel: &Path, words: &[String]) -> Result<()> {
        for name in ["mounted", "root", "bin", "tmp"] {
            fs::create_dir(self.file(name))?;
        }
        for name in ["init.sh", "session.sh", "on-machine.sh"] {
            fs::copy(source_folder().join("uml").join(name), self.file(name))?;
        }
        for program in requests::PROGRAMS.into_iter().filter(|name| run::find_program(name).is_some()) {
            symlink("../on-machine.sh", self.file("bin").join(program))?;
        }
        symlink(kernel.join("modules"), self.file("modules"))?;

        let shared = [workspace_folder(), &images::program_folder(), cache.root(), self.folder];
        fs::write(self.file("shared-folders"), shared.map(|path| format!("{}\n", path.display())).concat())?;
        fs::write(self.file("run"), self.script(words)?)?;
        fs::write(self.file(if self.interactive { "interactive" } else { "output" }), "")?;

        self.disk.set_len(DISK_BYTES)?;
        run::run("mke2fs", ["-q", "-t", "ext4", "-O", "^has_journal", &self.disk_path()])
    }

    fn disk_path(&self) -> String {
        format!("/proc/{}/fd/{}", std::process::id(), self.disk.as_raw_fd())
    }

    /// The command as a shell script, with this process's environment.
    fn script(&self, words: &[String]) -> Result<String> {
        let job = self.folder.display();
        let mut line: Vec<_> = std::env::vars().map(|(name, value)| format!("{name}={value}")).collect();
        line.extend([
            format!("{JOB}={job}"),
            format!("PATH={job}/bin:{}", std::env::var("PATH")?),
            format!("CARGO={job}/bin/cargo"),
            format!("TMPDIR={job}/tmp"),
            "WEIR_LAB_DIR=/var/lib/weir-lab".into(),
            // A process's threads take turns there, so further ones would only spin and wake each other.
            "GOMAXPROCS=1".into(),
        ]);
        line.extend_from_slice(words);

        let line: Vec<_> = line.iter().map(|word| quoted(word)).collect();
        let directory = quoted(&std::env::current_dir()?.to_string_lossy());
        Ok(format!("cd {directory} && exec env -i {}\n", line.join(" ")))
    }

    fn kernel_command(&self, kernel: &Path) -> Result<Command> {
        let job = self.folder.display();
        let cpus = std::thread::available_parallelism()?.get().min(MOST_CPUS);

        // It leaves this process's session, so no signal of a terminal would end it.
        let mut linux = command("setpriv", ["--pdeathsig=KILL"]);
        linux.arg(kernel.join("linux"));
        linux.args([format!("mem={MEMORY}"), format!("ncpus={cpus}"), format!("ubd0={}", self.disk_path())]);
        linux.args([format!("init={job}/init.sh"), format!("job={job}"), format!("uml_dir={job}")]);
        // seccomp is faster than ptrace. It does not protect the kernel from its programs, which a lab does not need.
        linux.args(["seccomp=on", "rootfstype=hostfs", "ro", "con=null", "ssl=null", "con0=null,fd:2"]);
        // As on a machine that has not loaded `ipip`, a new namespace has no tunl0.
        linux.arg("fb_tunnels=none");
        // Its memory is a file there.
        linux.env("TMPDIR", "/dev/shm").stderr(File::create(self.file("console"))?);

        if self.interactive {
            linux.args(["quiet", "con1=fd:0,fd:1"]);
        } else {
            linux.stdin(Stdio::null()).stdout(Stdio::null());
        }
        Ok(linux)
    }

    fn run(&self, kernel: &Path) -> Result<u8> {
        let mut requests = Requests::create(self.file("requests"))?;
        let mut output = (!self.interactive).then(|| File::open(self.file("output"))).transpose()?;
        let mut linux = self.kernel_command(kernel)?.spawn().context("cannot run User-Mode Linux")?;

        let ended = loop {
            let ended = linux.try_wait()?;
            if let Some(output) = &mut output {
                std::io::copy(output, &mut std::io::stdout())?;
            }
            if let Some(ended) = ended {
                break ended;
            }
            requests.serve()?;
            std::thread::sleep(Duration::from_millis(50));
        };

        let status = fs::read_to_string(self.file("status")).ok().and_then(|text| text.trim().parse().ok());
        status.with_context(|| {
            let console = fs::read_to_string(self.file("console")).unwrap_or_default();
            format!("the kernel ended before its command ({ended}); its console:\n{console}")
        })
    }
}
