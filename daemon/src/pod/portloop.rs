//! The loop that reconciles per-port settings: QoS ([`QosReconciler`]), mirroring ([`mirror::pass`]) and isolation from the
//! host stack.

use std::sync::Arc;

use tokio::sync::broadcast;
use tokio::sync::broadcast::error::RecvError;
use tokio::time::{Duration, Instant, sleep, sleep_until};
use tokio_util::sync::CancellationToken;

use crate::base::flags::Flags;
use crate::host::netlink::Change;
use crate::ovs::BR_INT;
use crate::pod::mirror;
use crate::pod::plug::Plugger;
use crate::pod::qos::{NODE_SHAPER, QosReconciler};

/// The debounce delay.
const DEBOUNCE: Duration = Duration::from_millis(50);
/// The minimum interval between passes while CNI calls run, to leave them the CPU.
const BUSY: Duration = Duration::from_secs(1);
/// The delay before retrying an incomplete pass.
const RETRY: Duration = Duration::from_secs(2);
/// The interval at which kernel state is verified.
const RESYNC: Duration = Duration::from_secs(60);

/// The minimum interval between checks triggered by qdisc or sysctl changes.
const TOUCHED: Duration = Duration::from_secs(2);

/// Isolates the mirror link and, with the userspace datapath, pod veths from the host stack. Returns whether it
/// succeeded.
async fn silence(plugger: &Plugger, flags: &Flags) -> bool {
    let view = plugger.ovs.view();
    let ends =
        view.interfaces().filter(|port| view.is_userspace() && port.is_pod_port() && port.kind().is_empty());
    let mirror = view.port_names(BR_INT).take(&flags.mirror_iface);
    let done = plugger.host.silence(ends.map(|end| end.name().to_owned()).chain(mirror).collect()).await;
    let done =
        done.inspect_err(|error| tracing::warn!(%error, "failed to isolate pod veths from the host stack; traffic may bypass OVN; retrying"));
    done.is_ok() && view.is_connected()
}

/// Runs until cancelled.
pub async fn keep_ports(
    plugger: Arc<Plugger>,
    flags: Arc<Flags>,
    mut changes: broadcast::Receiver<Change>,
    cancel: CancellationToken,
) {
    let mut keeper = QosReconciler::new(plugger.clone());
    let (mut pods, mut nodes) = (plugger.cluster.pods.subscribe(), plugger.cluster.nodes.subscribe());
    let (mut views, mut network) = (plugger.ovs.subscribe(), plugger.network.clone());
    let (mut verified, mut mirror_error) = (None, None::<String>);
    // A qdisc changed.
    let mut touched = false;
    // The isolation sysctls are known to be in place.
    let mut silent = false;
    loop {
        pods.mark_unchanged();
        nodes.mark_unchanged();
        views.mark_unchanged();
        network.mark_unchanged();
        let verify =
            std::mem::take(&mut touched) || verified.is_none_or(|at: Instant| at.elapsed() >= RESYNC);
        let passed = keeper.pass(verify).await;
        let mirrored = mirror::pass(&plugger, &flags).await.map_err(|error| error.to_string()).err();
        if let Some(problem) = mirrored.as_ref().filter(|problem| mirror_error.as_ref() != Some(problem)) {
            tracing::warn!(problem, "failed to set up the mirror; retrying");
        }
        mirror_error = mirrored;
        if verify || !silent {
            silent = silence(&plugger, &flags).await;
        }
        let again = mirror_error.is_some() || passed.again || !silent;
        match (verify, passed.again) {
            (true, false) => verified = Some(Instant::now()),
            // The retry must verify the kernel state again.
            (true, true) => touched = true,
            (false, _) => {}
        }
        let mut next = match verified {
            Some(at) if !again => at + RESYNC,
            _ => Instant::now() + RETRY,
        };
        loop {
            tokio::select! {
                () = cancel.cancelled() => return,
                () = sleep_until(next) => break,
                changed = pods.changed() => { if changed.is_err() { return } break }
                changed = nodes.changed() => { if changed.is_err() { return } break }
                changed = views.changed() => { if changed.is_err() { return } break }
                changed = network.changed() => { if changed.is_err() { return } break }
                change = changes.recv() => match change {
                    Ok(Change::LinkChanged(link)) if link.name == flags.mirror_iface => break,
                    // Without it the node's own port would receive nothing.
                    Ok(Change::LinkGone(link)) if link.name == NODE_SHAPER => {
                        touched = true;
                        break;
                    }
                    Ok(Change::LinkChanged(link)) if link.name == NODE_SHAPER && !link.up => {
                        touched = true;
                        break;
                    }
                    Ok(Change::Lost) | Err(RecvError::Lagged(_)) => {
                        touched = true;
                        break;
                    }
                    Ok(Change::Setting(_)) => {
                        silent = false;
                        next = next.min(Instant::now() + TOUCHED);
                    }
                    Ok(Change::Traffic) => {
                        touched = true;
                        // Rate-limit: the daemon's own changes are reported too, and others may be constant.
                        next = next.min(verified.map_or_else(Instant::now, |at| at + TOUCHED));
                    }
                    Ok(_) => {}
                    Err(RecvError::Closed) => return,
                },
            }
        }
        let first = Instant::now();
        sleep(DEBOUNCE).await;
        // ADD configures its own port, so wait for a pause in CNI calls.
        while plugger.idle() < DEBOUNCE && first.elapsed() < BUSY {
            sleep(DEBOUNCE).await;
        }
    }
}
