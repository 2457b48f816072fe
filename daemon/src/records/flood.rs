//! Stops sampling a flood, so that the node's other connections keep their records.
//!
//! OVN cannot meter samples, but it takes them in OpenFlow tables that do nothing else. A flow that skips such a table
//! therefore changes no verdict. These flows expire by themselves, so a daemon that ends leaves none behind.
//!
//! Beyond a rate of samples, a node stops recording its busiest sources for a minute, and logs their addresses. If
//! a subnet has more than 32 of them, as with forged addresses, that applies to the busiest destinations instead, or
//! else to the subnet.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::IpAddr;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use ovsdb::unixctl;
use tokio::time::Instant;

use super::ipfix::Sample;
use crate::ovs::ofctl::ofctl;

/// How long a flood goes without samples.
pub(super) const EXEMPTION: Duration = Duration::from_secs(60);
/// A flood with more addresses than this, which are probably forged, exempts its whole switch.
const ADDRESSES_PER_SWITCH: usize = 32;
/// OVN 26.03 sets `flags.pkt_sampled` before it samples. A packet without a sample rightly lacks the flag.
const MARK_SAMPLED: &str = "set_field:0x800000/0x800000->reg10,sample(";

/// Packets on a logical switch, which is named by its tunnel key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Traffic(u32, Scope);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Scope {
    From(IpAddr),
    To(IpAddr),
    All,
}

/// Prints an OpenFlow match.
impl fmt::Display for Traffic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "metadata={:#x}", self.0)?;
        let (end, address) = match self.1 {
            Scope::From(address) => ("src", address),
            Scope::To(address) => ("dst", address),
            Scope::All => return Ok(()),
        };
        let family = if address.is_ipv4() { "ip,ip" } else { "ipv6,ipv6" };
        write!(f, ",{family}_{end}={address}")
    }
}

/// The traffic that is not sampled, and until when.
#[derive(Default)]
pub(super) struct Exemptions(BTreeMap<Traffic, Instant>);

impl Exemptions {
    /// Stops sampling the traffic that caused most of these samples. `folder` has OVS's sockets.
    pub(super) async fn add(&mut self, samples: &[Sample], folder: &Path) -> Result<()> {
        self.0.retain(|_, until| *until > Instant::now());
        let chosen = Vec::from_iter(self.choose(samples));
        let mut flows = String::new();
        for switch in chosen.chunk_by(|a, b| a.0 == b.0) {
            let all = Traffic(switch[0].0, Scope::All).to_string();
            let tables = sampling_tables(&ofctl(folder, "dump-flows", &all, None).await?);
            ensure!(!tables.is_empty(), "found no table that only samples {all}");
            for (traffic, (table, next)) in switch.iter().flat_map(|it| tables.iter().map(move |to| (it, to)))
            {
                let seconds = EXEMPTION.as_secs();
                flows += &format!(
                    "table={table},priority=65535,hard_timeout={seconds},{traffic},actions={next}\n"
                );
            }
        }
        ofctl(folder, "add-flows", "-", Some(&flows)).await?;
        for traffic in chosen {
            tracing::warn!(%traffic, "too many flow samples; not sampling this traffic for {EXEMPTION:?}");
            self.0.insert(traffic, Instant::now() + EXEMPTION);
        }
        Ok(())
    }

    /// A few sources if they suffice, or else a few destinations, or else whole switches.
    fn choose(&self, samples: &[Sample]) -> BTreeSet<Traffic> {
        let is_few = |chosen: &BTreeSet<Traffic>| {
            let all = Vec::from_iter(BTreeSet::from_iter(chosen.iter().chain(self.0.keys())));
            let mut switches = all.chunk_by(|a, b| a.0 == b.0);
            switches.all(|switch| switch.len() <= ADDRESSES_PER_SWITCH)
        };
        let scopes: [fn(&Sample) -> Scope; 2] =
            [|it| Scope::From(it.addresses[0]), |it| Scope::To(it.addresses[1])];
        let narrow = scopes.into_iter().map(|scope| busiest(samples, scope)).find(is_few);
        narrow.unwrap_or_else(|| busiest(samples, |_| Scope::All))
    }
}

/// The packets that the kernel has dropped because ovs-vswitchd was behind. They include those of new connections.
#[derive(Default)]
pub(super) struct LostUpcalls(Option<(u64, Instant)>);

impl LostUpcalls {
    /// An older reading says nothing about the present samples.
    const RECENT: Duration = Duration::from_secs(10);

    /// Whether there are more than at a recent call. `folder` has OVS's sockets.
    pub(super) async fn have_grown(&mut self, folder: &Path) -> bool {
        let read = Self::read(folder).await;
        let lost = read.inspect_err(|error| tracing::debug!(%error, "failed to read the lost upcalls")).ok();

        let before = std::mem::replace(&mut self.0, lost.map(|lost| (lost, Instant::now())));
        before.is_some_and(|(count, at)| at.elapsed() < Self::RECENT && lost > Some(count))
    }

    async fn read(folder: &Path) -> Result<u64> {
        let socket = unixctl::socket_of(folder, "ovs-vswitchd")?;
        let shown = unixctl::call(&socket, "dpctl/show", &["system@ovs-system"], Self::RECENT).await?;
        let lost = shown.split_whitespace().find_map(|word| word.strip_prefix("lost:"));
        Ok(lost.context("dpctl/show has no count")?.parse()?)
    }
}

/// The fewest groups that have half of the samples.
fn busiest(samples: &[Sample], scope: fn(&Sample) -> Scope) -> BTreeSet<Traffic> {
    let mut counts = BTreeMap::<_, usize>::new();
    samples.iter().for_each(|it| *counts.entry(Traffic(it.datapath, scope(it))).or_default() += 1);
    let mut groups = Vec::from_iter(counts);
    let mut covered = 0;
    groups.sort_by_key(|(_, count)| Reverse(*count));
    let needed = groups.into_iter().take_while(|(_, count)| {
        covered += count;
        (covered - count) * 2 < samples.len()
    });
    needed.map(|(traffic, _)| traffic).collect()
}

/// The tables in a dump whose flows at most sample, and all continue alike. Each comes with that last action.
fn sampling_tables(dump: &str) -> Vec<(u8, String)> {
    let mut tables = BTreeMap::<u8, (bool, BTreeSet<&str>)>::new();
    for (fields, mut actions) in dump.lines().filter_map(|line| line.split_once(" actions=")) {
        let table = fields.split([' ', ',']).find_map(|field| field.strip_prefix("table=")?.parse().ok());
        let (samples, others) = tables.entry(table.unwrap_or(0)).or_default();
        while let Some((_, rest)) = actions
            .strip_prefix("sample(")
            .or(actions.strip_prefix(MARK_SAMPLED))
            .and_then(|it| it.split_once("),"))
        {
            (*samples, actions) = (true, rest);
        }
        others.insert(actions);
    }
    let only_samples = |(table, (samples, others)): (u8, (bool, BTreeSet<&str>))| {
        let next = format!("resubmit(,{})", u16::from(table) + 1);
        (samples && others.iter().all(|actions| *actions == next)).then_some((table, next))
    };
    tables.into_iter().filter_map(only_samples).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What is exempted if switch 1 has ordinary traffic and `flood` gives the switch and addresses of the rest.
    fn chosen(exemptions: &Exemptions, flood: fn(u32) -> (u32, [u32; 2])) -> Vec<String> {
        let sample = |(datapath, addresses): (u32, [u32; 2])| {
            let addresses = addresses.map(|number| IpAddr::from(number.to_be_bytes()));
            Sample { datapath, point: 4, addresses, protocol: 17, port: 9, packets: 1 }
        };
        let ordinary = (0..2000).map(|number| (1, [100 + number % 2, 200]));
        let samples = Vec::from_iter(ordinary.chain((0..18_000).map(flood)).map(sample));
        exemptions.choose(&samples).iter().map(Traffic::to_string).collect()
    }

    #[test]
    fn only_the_flood_is_exempted() {
        let none = Exemptions::default();
        assert_eq!(chosen(&none, |n| (1, [7, n])), ["metadata=0x1,ip,ip_src=0.0.0.7"]);
        assert_eq!(chosen(&none, |n| (1, [n, 8])), ["metadata=0x1,ip,ip_dst=0.0.0.8"]);
        assert_eq!(chosen(&none, |_| (2, [100, 200])), ["metadata=0x2,ip,ip_src=0.0.0.100"]);
        assert_eq!(chosen(&none, |n| (16, [n, n])), ["metadata=0x10"]);
        assert_eq!(chosen(&none, |n| (2, [n % 3, n])).len(), 2);
    }

    #[test]
    fn a_flood_that_keeps_changing_its_addresses_exempts_its_switch() {
        let earlier = (1..=32).map(|host| (Traffic(2, Scope::From([10, 0, 0, host].into())), Instant::now()));
        assert_eq!(chosen(&Exemptions(earlier.collect()), |_| (2, [7, 8])), ["metadata=0x2"]);
    }

    #[test]
    fn a_table_that_decides_anything_is_never_skipped() {
        let sample = "sample(probability=65535,collector_set_id=87,obs_point_id=NXM_NX_XXREG0[0..31])";
        let dump = format!(
            " cookie=0x1, table=17, priority=1000,ip,metadata=0x3 actions={sample},{sample},resubmit(,18)
 table=17, priority=0,metadata=0x3 actions=resubmit(,18)
 table=18, priority=0,metadata=0x3 actions=resubmit(,19)
 table=19, priority=1000,ip,metadata=0x3 actions={sample},resubmit(,20)
 table=19, priority=900,tcp,metadata=0x3 actions=drop
 table=20, priority=1000,ip,metadata=0x3 actions={sample},ct(commit),resubmit(,21)
 table=21, priority=1000,ip,metadata=0x3 actions={sample}
 table=22, priority=1000,ip,metadata=0x3 actions=set_field:0x800000/0x800000->reg10,{sample},resubmit(,23)
 table=23, priority=1000,ip,metadata=0x3 actions=set_field:0x1/0x1->reg8,{sample},resubmit(,24)"
        );
        assert_eq!(sampling_tables(&dump), [(17, "resubmit(,18)".into()), (22, "resubmit(,23)".into())]);
    }
}
