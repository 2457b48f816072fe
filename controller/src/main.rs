//! The `kube-ovn-controller` binary.

use std::process::ExitCode;

use controller::flags::Flags;
use controller::flags::settings::Settings;

/// The pipeline makes many small allocations. With the libc allocator they take a third of the CPU time.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    // Disable transparent huge pages: after a burst, a few live allocations would pin each 2 MiB page. With
    // 5,000 pods, that costs 40% more memory.
    let _ = nix::sys::prctl::set_thp_disable(true);
    let flags = match Flags::parse_from(std::env::args_os()) {
        Ok(flags) => flags,
        // Prints help and version to standard output, errors to standard error.
        Err(error) => {
            let _ = error.print();
            return if error.use_stderr() { ExitCode::from(2) } else { ExitCode::SUCCESS };
        }
    };
    match start(&flags) {
        Ok(code) => code,
        Err(problem) => {
            tracing::error!(problem, "failed to start");
            eprintln!("kube-ovn-controller: {problem}");
            ExitCode::from(2)
        }
    }
}

fn start(flags: &Flags) -> Result<ExitCode, String> {
    let env = |name: &str| std::env::var(name).ok();
    flags.start_logging(env)?;
    for warning in flags.warnings() {
        tracing::warn!("{warning}");
    }
    if !flags.tolerated().is_empty() {
        tracing::info!(flags = ?flags.tolerated(), "klog flags are ignored; logs go to stderr");
    }

    let settings = Settings::new(flags, env).map_err(|error| error.to_string())?;

    // At least two threads, so that Lease renewal never waits behind another task.
    let threads = std::thread::available_parallelism().map_or(2, usize::from).clamp(2, 4);
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(threads)
        .enable_all()
        .build()
        .map_err(|error| format!("runtime: {error}"))?;

    let code = runtime.block_on(controller::run::run(settings))?;
    // Do not let remaining tasks delay the exit.
    runtime.shutdown_timeout(std::time::Duration::from_millis(200));
    Ok(code)
}
