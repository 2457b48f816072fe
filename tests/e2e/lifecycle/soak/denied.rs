//! Sends denied datagrams all the time, and fails if one arrives. A datagram needs no reply, so a leak in one
//! direction shows too.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv6Addr, UdpSocket};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Result, ensure};
use e2e::sockets::Host;
use lab::progress::say;

use super::catalog::Feature;
use super::servers;

const PORT: u16 = 9000;
/// How long a batch of datagrams has to arrive before the next one is sent.
const INTERVAL: Duration = Duration::from_millis(250);
/// An allowed path. Its datagrams show that the others would be noticed.
const CONTROL: [&str; 2] = ["one", "two"];

#[derive(Default)]
pub(super) struct Denied {
    /// The counts of datagrams by path.
    sent: Mutex<BTreeMap<String, usize>>,
    arrived: Mutex<BTreeMap<String, usize>>,
    stopped: AtomicBool,
}

fn label([from, to]: [&str; 2]) -> String {
    format!("{from} to {to}")
}

fn count(counts: &Mutex<BTreeMap<String, usize>>, path: String) {
    *counts.lock().unwrap_or_else(PoisonError::into_inner).entry(path).or_default() += 1;
}

fn copy(counts: &Mutex<BTreeMap<String, usize>>) -> BTreeMap<String, usize> {
    counts.lock().unwrap_or_else(PoisonError::into_inner).clone()
}

impl Denied {
    /// Sends datagrams while `work` runs. Afterwards, every path must have been tried.
    pub(super) fn during(features: &[Feature], work: impl FnOnce(&Self) -> Result<()>) -> Result<()> {
        let denied = features.iter().flat_map(|feature| &feature.never);
        let paths = Vec::from_iter(denied.map(|pair| pair.each_ref().map(String::as_str)).chain([CONTROL]));
        let this = Self::default();
        let outcome = std::thread::scope(|scope| {
            scope.spawn(|| {
                for v4 in [true, false].into_iter().cycle() {
                    if this.stopped.load(Ordering::Relaxed) {
                        break;
                    }
                    this.send_batch(&paths, v4);
                }
            });
            let outcome = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| work(&this)));
            this.stopped.store(true, Ordering::Relaxed);
            outcome.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        });
        this.expect_none_arrived().and(outcome)?;

        let sent = copy(&this.sent);
        for path in paths.into_iter().map(label) {
            ensure!(sent.contains_key(&path), "no datagram was sent from {path}");
        }
        let control = label(CONTROL);
        let arrived = copy(&this.arrived).get(&control).copied().unwrap_or(0);
        ensure!(
            arrived > sent[&control] / 2,
            "only {arrived} of {} allowed datagrams arrived",
            sent[&control]
        );
        let denied = sent.values().sum::<usize>() - sent[&control];
        say(format!(
            "none of {denied} denied datagrams arrived, and {arrived} of {} allowed ones",
            sent[&control]
        ));
        Ok(())
    }

    pub(super) fn expect_none_arrived(&self) -> Result<()> {
        let mut arrived = copy(&self.arrived);
        arrived.remove(&label(CONTROL));
        ensure!(arrived.is_empty(), "denied datagrams arrived: {arrived:?}");
        Ok(())
    }

    /// Errors are ignored, because any pod may be starting or ending.
    fn send_batch(&self, paths: &[[&str; 2]], v4: bool) {
        let hosts = servers::running();
        let receivers = BTreeSet::from_iter(paths.iter().map(|[_, to]| *to));
        let listen = |host: &Host| {
            let socket = host.run(|| Ok(UdpSocket::bind((Ipv6Addr::UNSPECIFIED, PORT))?))?;
            socket.set_nonblocking(true)?;
            anyhow::Ok((host.name.clone(), servers::address(host, v4)?, socket))
        };
        let listening = hosts.iter().filter(|host| receivers.contains(host.name.as_str()));
        let listeners = Vec::from_iter(listening.filter_map(|host| listen(host).ok()));
        for path @ [from, to] in paths {
            for sender in hosts.iter().filter(|host| host.name == *from) {
                for (_, address, _) in listeners.iter().filter(|(name, ..)| name == to) {
                    let send = || {
                        let socket = UdpSocket::bind((Ipv6Addr::UNSPECIFIED, 0))?;
                        Ok(socket.send_to(from.as_bytes(), (*address, PORT))?)
                    };
                    if sender.run(send).is_ok() {
                        count(&self.sent, label(*path));
                    }
                }
            }
        }
        std::thread::sleep(INTERVAL);
        for (name, _, socket) in &listeners {
            let mut buffer = [0; 64];
            while let Ok((length, source)) = socket.recv_from(&mut buffer) {
                let path = [str::from_utf8(&buffer[..length]).unwrap_or_default(), name];
                // Where CIDRs overlap, a datagram may reach a pod of the sender's own network instead.
                if paths.contains(&path) {
                    if path != CONTROL {
                        say(format!(
                            "a denied datagram from {} arrived; its source is {source}",
                            label(path)
                        ));
                    }
                    count(&self.arrived, label(path));
                }
            }
        }
    }
}
