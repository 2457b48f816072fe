//! Pings from a pod, timed by its node's clock, which on a guest is not the machine's.

use std::fmt;
use std::net::IpAddr;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use e2e::cluster::Cluster;
use e2e::servers::eventually;
use lab::checks::probe::PodView;

use super::in_pod;

const INTERVAL: Duration = Duration::from_millis(100);

pub(super) struct Pings<'a> {
    cluster: &'a Cluster,
    from: &'a PodView,
    /// Without the extensions `log` and `pid`.
    file: String,
}

pub(super) struct Loss {
    pub(super) lost: u32,
    sent: u32,
    longest_gap: Duration,
}

impl fmt::Display for Loss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "lost {} of {} pings, longest gap {:.1} s of the node's time",
            self.lost,
            self.sent,
            self.longest_gap.as_secs_f64()
        )
    }
}

impl<'a> Pings<'a> {
    /// Returns once they are answered.
    pub(super) fn start(cluster: &'a Cluster, from: &'a PodView, to: IpAddr) -> Result<Self> {
        let (file, interval) = (format!("/tmp/ping-{}-{to}", from.name), INTERVAL.as_secs_f64());
        in_pod(cluster, from, &format!("ping -c 1 -w 20 {to}"))?;
        let ping =
            format!("setsid ping -i {interval} {to} > {file}.log 2>&1 < /dev/null & echo $! > {file}.pid");
        in_pod(cluster, from, &ping)?;
        let pings = Self { cluster, from, file };
        pings.wait_for_answers()?;
        Ok(pings)
    }

    /// The numbers of the answered requests, in ascending order.
    fn answered(&self) -> Result<Vec<u32>> {
        let log = in_pod(self.cluster, self.from, &format!("cat {}.log", self.file))?;
        let numbers = log
            .lines()
            .filter(|line| line.contains("bytes from"))
            .filter_map(|line| line.split_once("icmp_seq=")?.1.split(' ').next()?.parse().ok());
        let mut numbers: Vec<u32> = numbers.collect();
        numbers.sort_unstable();
        numbers.dedup();
        Ok(numbers)
    }

    fn wait_for_answers(&self) -> Result<Vec<u32>> {
        let before = self.answered()?.len();
        eventually("answers to the pings", || {
            let answered = self.answered()?;
            ensure!(answered.len() >= before + 20, "{} new ones", answered.len() - before);
            Ok(answered)
        })
    }

    /// Stops them once they are answered again.
    pub(super) fn end(self) -> Result<Loss> {
        let mut answered = self.wait_for_answers()?;
        in_pod(self.cluster, self.from, &format!("kill $(cat {}.pid)", self.file))?;
        // Among the latest requests, a missing answer may only be late.
        answered.truncate(answered.len() - 10);
        let sent = *answered.last().context("no answers")?;
        let gaps = [0].iter().chain(&answered).zip(&answered).map(|(before, next)| next - before - 1);
        let longest_gap = INTERVAL * gaps.clone().max().unwrap_or_default();
        Ok(Loss { lost: gaps.sum(), sent, longest_gap })
    }
}
