//! Background traffic that measures packet loss and outages while a test breaks things.
//!
//! It sends one ping per millisecond, so that short outages show too.

use std::net::IpAddr;
use std::os::unix::process::CommandExt;
use std::process::{Child, Stdio};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, bail, ensure};
use lab::checks::probe::PodView;
use lab::node;
use lab::state::Node;

use crate::cluster::Cluster;

/// A running ping.
pub struct Flow {
    child: Child,
    /// Ping's output. An unread pipe would block it after a second.
    output: tempfile::NamedTempFile,
    what: String,
}

/// A run of packets without an answer.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Gap {
    /// Unix time of the last reply before the gap.
    pub at: f64,
    /// Unix time of the first reply after it, or the end of the flow.
    pub until: f64,
    /// Packets.
    pub length: usize,
}

/// The outcome of a flow.
#[derive(Clone, Debug)]
pub struct Loss {
    /// From where to where.
    pub what: String,
    /// Packets sent early enough to be answered.
    pub sent: usize,
    /// Without an answer.
    pub lost: usize,
    /// The longest run of lost packets. Ping slows down without replies, so see [`Loss::outage`] for the
    /// duration.
    pub longest: usize,
    /// The longest interval without a reply in which packets were lost.
    pub outage: Duration,
    /// The longest interval between two replies, whether packets were lost or delayed.
    pub stall: Duration,
    /// All gaps, in order.
    pub gaps: Vec<Gap>,
}

impl Loss {
    /// Gaps that none of `others` had within half a second.
    ///
    /// With control flows that bypass OVS as `others`, this excludes losses that the machine caused.
    pub fn alone(&self, others: &[Loss]) -> Vec<Gap> {
        const MOMENT: f64 = 0.5;
        let all: Vec<Gap> = others.iter().flat_map(|other| other.gaps.iter().copied()).collect();
        let shared = |gap: &Gap| {
            all.iter().any(|other| other.at < gap.until + MOMENT && gap.at < other.until + MOMENT)
        };
        self.gaps.iter().copied().filter(|gap| !shared(gap)).collect()
    }
}

impl std::fmt::Display for Loss {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let outage = self.outage.as_millis();
        write!(f, "{}: {} of {} lost, outage {outage} ms", self.what, self.lost, self.sent)?;
        write!(f, ", longest time between answers {} ms", self.stall.as_millis())?;
        for gap in self.gaps.iter().take(5) {
            write!(f, "; {} at {:.3} for {:.0} ms", gap.length, gap.at, (gap.until - gap.at) * 1000.0)?;
        }
        Ok(())
    }
}

/// The network namespace of a pod's default interface, as a path in its node.
pub fn netns(cluster: &Cluster, on: &Node, pod: &PodView) -> Result<String> {
    let port = format!("{}.{}", pod.name, pod.namespace);
    let switch = cluster.open_vswitch(on)?;
    let interfaces = switch.replica.table("Interface").context("no table Interface")?;
    // Behind another plugin, a pod has only attachments, whose ports have a suffix.
    let is_own = |id: &str| id == port || id.starts_with(&format!("{port}."));
    let own = interfaces.rows().filter(|row| row.map_get("external_ids", "iface-id").is_some_and(is_own));
    let found = own.min_by_key(|row| row.map_get("external_ids", "iface-id").map(str::len));
    let path = found.and_then(|row| row.map_get("external_ids", "pod_netns").map(str::to_owned));
    path.with_context(|| format!("no interface of {port} on {}", on.name))
}

impl Drop for Flow {
    fn drop(&mut self) {
        // It has usually exited already.
        let _ = self.signal("-KILL");
        let _ = self.child.wait();
    }
}

impl Flow {
    fn signal(&self, signal: &str) -> Result<()> {
        lab::run::run("kill", [signal, "--", &format!("-{}", self.child.id())])
    }

    /// The output so far. Opens the file again, because a shared descriptor would move ping's write offset.
    fn printed(&self) -> Result<String> {
        std::fs::read_to_string(self.output.path()).context("ping's output")
    }

    /// Waits for a recent reply. A busy OVS delays packets, which would count as lost if the flow ended then.
    pub fn wait_alive(&self) -> Result<()> {
        const FRESH: f64 = 0.25;
        let limit = Instant::now() + Duration::from_secs(10);
        while Instant::now() < limit {
            let last = self.printed()?.lines().rev().find_map(answer);
            if last.is_some_and(|(_, time)| unix_now() - time < FRESH) {
                break;
            }
            std::thread::sleep(Duration::from_millis(50));
        }
        Ok(())
    }

    fn read(&mut self) -> Result<String> {
        self.child.wait().context("ping did not end")?;
        // nsenter exits before ping has printed its summary.
        for _ in 0..100 {
            let text = self.printed()?;
            if text.contains("packets transmitted") {
                return Ok(text);
            }
            std::thread::sleep(Duration::from_millis(50));
        }
        bail!("{}: ping gave no summary", self.what)
    }

    /// Starts pinging from a pod, with the node's `ping`, since busybox's cannot send every millisecond.
    pub fn start(cluster: &Cluster, from: &PodView, to: IpAddr) -> Result<Self> {
        let on = cluster.lab.node(&from.node)?;
        let netns = netns(cluster, &on, from)?;
        Self::begin(cluster, &on, Some(&netns), &from.name, to)
    }

    /// Starts pinging from a network namespace of a node, such as that of another plugin's pod.
    pub fn start_in(cluster: &Cluster, on: &Node, netns: &str, to: IpAddr) -> Result<Self> {
        Self::begin(cluster, on, Some(netns), netns, to)
    }

    /// Starts pinging from a node. This bypasses the pod network if `to` is on one of the lab's networks.
    pub fn start_on(cluster: &Cluster, from: &Node, to: IpAddr) -> Result<Self> {
        Self::begin(cluster, from, None, &from.name, to)
    }

    fn begin(cluster: &Cluster, on: &Node, netns: Option<&str>, name: &str, to: IpAddr) -> Result<Self> {
        let mut command = node::command_in(&cluster.lab, on)?;
        if let Some(netns) = netns {
            command.args(["nsenter", &format!("--net={netns}")]);
        }
        // `-D` prints timestamps.
        command.args(["stdbuf", "-oL", "ping", "-n", "-D", "-i", "0.001", &to.to_string()]);
        // Line-buffered, so that replies can be observed as they arrive.
        let output = tempfile::NamedTempFile::new().context("a file for ping's output")?;
        // nsenter stays as ping's parent, so signals must go to the process group.
        command.process_group(0);
        let child = command.stdin(Stdio::null()).stdout(output.reopen()?).stderr(Stdio::null()).spawn();
        Ok(Self { child: child.context("cannot start ping")?, output, what: format!("{name} to {to}") })
    }

    /// Stops the flow and counts. Packets of the last 250 ms may be in flight and are ignored. There are few
    /// of them: without replies, iputils sends only one per 10 ms.
    pub fn end(mut self) -> Result<Loss> {
        const UNDERWAY: usize = 25;
        std::thread::sleep(Duration::from_millis(500));
        self.wait_alive()?;
        self.signal("-INT")?;
        let ended = unix_now();
        let text = self.read()?;
        let (mut numbers, times): (Vec<usize>, Vec<f64>) = text.lines().filter_map(answer).unzip();
        ensure!(!numbers.is_empty(), "{}: no answer at all", self.what);
        unwrap_sequence(&mut numbers);
        let mut answered: Vec<(usize, f64)> = numbers.into_iter().zip(times).collect();
        answered.sort_unstable_by_key(|(number, _)| *number);
        answered.dedup_by_key(|(number, _)| *number);
        let transmitted = text.lines().find_map(|line| {
            let (count, rest) = line.split_once(' ')?;
            rest.starts_with("packets transmitted").then(|| count.parse::<usize>().ok())?
        });
        let transmitted = transmitted.with_context(|| format!("{}: no summary", self.what))?;
        let last = answered.last().copied().unwrap_or_default();
        let sent = transmitted.saturating_sub(UNDERWAY).max(last.0);
        Ok(count(self.what.clone(), &answered, sent, ended))
    }
}

fn unix_now() -> f64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs_f64()
}

/// Finds the gaps among `sent` packets, given the replies as ordered (sequence number, time) pairs.
fn count(what: String, answered: &[(usize, f64)], sent: usize, end: f64) -> Loss {
    let mut before = (0, answered.first().map_or(0.0, |(_, time)| *time));
    let mut gaps = Vec::new();
    for (number, time) in answered.iter().copied().chain([(sent + 1, end)]) {
        let length = number.saturating_sub(before.0 + 1);
        if length > 0 {
            gaps.push(Gap { at: before.1, until: time, length });
        }
        before = (number, time);
    }
    let lost = gaps.iter().map(|gap| gap.length).sum();
    let longest = gaps.iter().map(|gap| gap.length).max().unwrap_or(0);
    let time = |gap: &Gap| Duration::from_secs_f64((gap.until - gap.at).max(0.0));
    let outage = gaps.iter().map(time).max().unwrap_or_default();
    let times = answered.windows(2).map(|pair| (pair[1].1 - pair[0].1).max(0.0));
    let stall = Duration::from_secs_f64(times.fold(0.0, f64::max));
    Loss { what, sent, lost, longest, outage, stall, gaps }
}

/// The sequence number and timestamp of a reply line.
fn answer(line: &str) -> Option<(usize, f64)> {
    let (time, rest) = line.strip_prefix('[')?.split_once("] ")?;
    if !rest.contains("bytes from") {
        return None;
    }
    let number = rest.split_whitespace().find_map(|word| word.strip_prefix("icmp_seq=")?.parse().ok())?;
    Some((number, time.parse().ok()?))
}

/// Extends a 16-bit sequence number, assuming that replies arrive nearly in order.
fn unwrap_sequence(numbers: &mut [usize]) {
    const TURN: usize = 1 << 16;
    let mut base = 0;
    let mut last = 0;
    for number in numbers {
        let mut full = *number + base;
        if full + TURN / 2 < last {
            base += TURN;
            full += TURN;
        } else if base > 0 && full > last + TURN / 2 {
            full -= TURN;
        }
        last = last.max(full);
        *number = full;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replies_are_counted_across_sequence_wraparound() {
        let line = "[1700000000.25] 64 bytes from 10.16.0.3: icmp_seq=7 ttl=64 time=0.1 ms";
        assert_eq!(answer(line), Some((7, 1_700_000_000.25)));
        assert_eq!(answer("[1700000000.25] From 10.16.0.1 icmp_seq=9 Destination Host Unreachable"), None);
        let mut numbers = vec![65_534, 65_535, 0, 65_533, 1, 2];
        unwrap_sequence(&mut numbers);
        assert_eq!(numbers, [65_534, 65_535, 65_536, 65_533, 65_537, 65_538]);
    }

    #[test]
    fn gaps_have_times_and_are_compared_with_control_flows() {
        let answered = [(1, 10.0), (2, 10.25), (5, 10.5), (6, 20.0)];
        let loss = count("x".into(), &answered, 8, 21.0);
        assert_eq!((loss.sent, loss.lost, loss.longest), (8, 4, 2));
        assert_eq!((loss.outage.as_millis(), loss.stall.as_millis()), (1000, 9500));
        let gap = |at, until| Gap { at, until, length: 2 };
        assert_eq!(loss.gaps, [gap(10.25, 10.5), gap(20.0, 21.0)]);
        let other = count("y".into(), &[(1, 10.75), (3, 11.0)], 3, 12.0);
        assert_eq!(loss.alone(&[other]), [gap(20.0, 21.0)]);
        assert_eq!(loss.alone(&[]).len(), 2);
    }
}
