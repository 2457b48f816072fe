//! Parses QoS annotations.
//!
//! Rates are in Mbit/s and bursts in Mbit, from the pod's point of view; delays are in ms and loss in percent. An
//! invalid value is an error, so that a pod never silently runs without its limit. Only an invalid burst falls back
//! to the default, as in Kube-OVN, with a warning.

use std::fmt::Display;
use std::str::FromStr;

use crate::kube::{BANDWIDTH, PodView};
use crate::ovs::{Discipline, PortQos};

/// An invalid annotation.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("annotation {key}: {value:?} {problem}; {remedy}")]
pub struct Invalid {
    /// The annotation's last part (`egress_rate` …).
    pub key: &'static str,
    /// Its value.
    pub value: String,
    /// What is wrong with it.
    pub(crate) problem: String,
    /// What to do about it.
    pub remedy: String,
}

/// Limits that annotations ask for.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Limits {
    /// The OVS settings.
    pub qos: PortQos,
    /// Warnings about conflicting or defaulted values, with remedies.
    pub(crate) notes: Vec<String>,
}

/// Highest rate in Mbit/s: the policing column's unit, kbit/s, has to fit the kernel's 32 bits.
const MAX_RATE: f64 = 4_294_967.0;

/// The most delayed packets of an interface. They take the node's memory, and do not count towards the pod's limit.
const MAX_QUEUE: u32 = 10_000;

/// Reads the limits of one interface; `get` looks an annotation up by its last part.
///
/// # Errors
/// The first invalid annotation.
pub fn read<'a>(get: impl Fn(&'static str) -> Option<&'a str>) -> Result<Limits, Invalid> {
    read_as(get, |key| key)
}

/// The limits of a pod's interface. On the `primary` one, Kubernetes' bandwidth annotations stand in for a missing
/// `ingress_rate` or `egress_rate`.
///
/// # Errors
/// As [`read`]. A bad bandwidth annotation is only a note.
pub(crate) fn read_pod(pod: &PodView, provider: &str, primary: bool) -> Result<Limits, Invalid> {
    let mut notes = Vec::new();
    let [ingress, egress] = BANDWIDTH.map(|key| {
        let text = pod.annotations.get(key).filter(|_| primary)?.trim();
        let rate = quantity(text).map(|bits| bits / 1e6).filter(|rate| (0.001..=MAX_RATE).contains(rate));
        if rate.is_none() {
            let text = format!("{text:.40}");
            notes.push(format!(
                "annotation {key}: {text:?} is ignored; give bit/s from 1k to 4T, such as 10M"
            ));
        }
        rate.map(|rate| rate.to_string())
    });
    let mut limits = read(|key| {
        pod.annotation(provider, key).or(match key {
            "ingress_rate" => ingress.as_deref(),
            "egress_rate" => egress.as_deref(),
            _ => None,
        })
    })?;
    limits.notes.extend(notes);
    Ok(limits)
}

/// A Kubernetes quantity, such as `10M`, `1.5Gi` or `1e6`.
fn quantity(text: &str) -> Option<f64> {
    let number = text.trim_end_matches(|c: char| c.is_ascii_alphabetic());
    let factor = match text.strip_prefix(number)? {
        "" => 1.0,
        "k" => 1e3,
        "M" => 1e6,
        "G" => 1e9,
        "T" => 1e12,
        "Ki" => 1024f64,
        "Mi" => 1024f64.powi(2),
        "Gi" => 1024f64.powi(3),
        "Ti" => 1024f64.powi(4),
        _ => return None,
    };
    Some(number.parse::<f64>().ok()? * factor)
}

/// Like [`read`] for the node's port, which supports only rates and bursts. Its device is the host's own, so the
/// directions are the reverse of a pod's.
///
/// # Errors
/// As [`read`].
pub(crate) fn read_node<'a>(get: impl Fn(&'static str) -> Option<&'a str>) -> Result<Limits, Invalid> {
    let across = |key| match key {
        "ingress_rate" => "egress_rate",
        "egress_rate" => "ingress_rate",
        "ingress_burst" => "egress_burst",
        "egress_burst" => "ingress_burst",
        other => other,
    };
    let rate = |key: &str| key.ends_with("_rate") || key.ends_with("_burst");
    read_as(|key| rate(key).then(|| get(key))?, across)
}

fn read_as<'a>(
    get: impl Fn(&'static str) -> Option<&'a str>,
    name: impl Fn(&'static str) -> &'static str,
) -> Result<Limits, Invalid> {
    let mut limits = Limits::default();
    let [egress_rate, egress_burst] = ["egress_rate", "egress_burst"].map(&name);
    let [ingress_rate, ingress_burst] = ["ingress_rate", "ingress_burst"].map(&name);
    if let Some(rate) = rate(egress_rate, get(egress_rate))? {
        let kbit = (rate * 1000.0).max(1.0);
        let burst = burst(egress_burst, get(egress_burst), &mut limits.notes);
        limits.qos.policing_rate = kbit as u32;
        limits.qos.policing_burst = burst.map_or(kbit * 0.8, |burst| burst * 1000.0) as u32;
    }
    let delays = Discipline::Netem {
        latency: milliseconds("latency", get("latency"))?,
        jitter: milliseconds("jitter", get("jitter"))?,
        limit: queue_length(get("limit"), &mut limits.notes)?,
        loss: percent("loss", get("loss"))?,
    };
    let delays = match &delays {
        Discipline::Netem { latency: 0, jitter: 0, limit: 0, loss } if *loss == 0.0 => None,
        _ => Some(delays),
    };
    match (rate(ingress_rate, get(ingress_rate))?, delays) {
        (Some(rate), delays) => {
            let bits = (rate * 1e6).max(1000.0);
            let burst = burst(ingress_burst, get(ingress_burst), &mut limits.notes);
            limits.qos.discipline = Some(Discipline::Htb {
                max_rate: bits as u64,
                burst: burst.map_or(bits / 10.0, |burst| burst * 125_000.0) as u64,
            });
            if delays.is_some() {
                limits.notes.push(
                    "latency, limit, loss and jitter have no effect together with ingress_rate, because a \
                     port has only one qdisc; remove either"
                        .to_owned(),
                );
            }
        }
        (None, delays) => limits.qos.discipline = delays,
    }
    Ok(limits)
}

fn number<T: FromStr + PartialOrd + Default + Display>(
    key: &'static str,
    text: Option<&str>,
    what: &str,
) -> Result<Option<T>, Invalid> {
    let Some(text) = text.map(str::trim).filter(|text| !text.is_empty()) else { return Ok(None) };
    let invalid = || Invalid {
        key,
        value: text.to_owned(),
        problem: format!("is not {what}"),
        remedy: "correct the annotation or remove it".to_owned(),
    };
    let number: T = text.parse().map_err(|_| invalid())?;
    if number < T::default() {
        return Err(invalid());
    }
    Ok(Some(number))
}

/// A rate above 0, in Mbit/s.
fn rate(key: &'static str, text: Option<&str>) -> Result<Option<f64>, Invalid> {
    let rate: Option<f64> = number(key, text, "a rate in Mbit/s, 0 or more")?;
    match rate {
        Some(rate) if !rate.is_finite() || rate > MAX_RATE => Err(Invalid {
            key,
            value: text.unwrap_or_default().to_owned(),
            problem: format!("is more than {MAX_RATE} Mbit/s"),
            remedy: "remove the annotation if there is to be no limit".to_owned(),
        }),
        rate => Ok(rate.filter(|rate| *rate > 0.0)),
    }
}

/// A burst in Mbit; `None` is the default.
fn burst(key: &'static str, text: Option<&str>, notes: &mut Vec<String>) -> Option<f64> {
    match number::<f64>(key, text, "a burst in Mbit, 0 or more") {
        Ok(burst) if burst.is_none_or(|burst| burst.is_finite() && burst <= MAX_RATE) => burst,
        Ok(_) => {
            notes.push(format!("annotation {key} is too large, the default burst is used; correct it"));
            None
        }
        Err(error) => {
            notes.push(format!("{error}; until then the default burst is used"));
            None
        }
    }
}

/// The length of the queue of delayed packets; 0 is the default.
fn queue_length(text: Option<&str>, notes: &mut Vec<String>) -> Result<u64, Invalid> {
    let packets: u32 = number("limit", text, "a number of packets up to 4294967295")?.unwrap_or_default();
    if packets > MAX_QUEUE {
        notes.push(format!("annotation limit is too large, {MAX_QUEUE} packets are used; correct it"));
    }
    Ok(packets.min(MAX_QUEUE).into())
}

/// Milliseconds as microseconds.
fn milliseconds(key: &'static str, text: Option<&str>) -> Result<u64, Invalid> {
    let value: u64 = number(key, text, "a whole number of milliseconds, 0 or more")?.unwrap_or_default();
    // The kernel counts microseconds in 32 bits.
    value.checked_mul(1000).filter(|us| u32::try_from(*us).is_ok()).ok_or_else(|| Invalid {
        key,
        value: text.unwrap_or_default().to_owned(),
        problem: "is more than 4294967 ms".to_owned(),
        remedy: "correct the annotation or remove it".to_owned(),
    })
}

fn percent(key: &'static str, text: Option<&str>) -> Result<f64, Invalid> {
    let what = "a percentage from 0 to 100";
    match number::<f64>(key, text, what)? {
        None => Ok(0.0),
        Some(value) if value <= 100.0 => Ok(value),
        Some(_) => Err(Invalid {
            key,
            value: text.unwrap_or_default().to_owned(),
            problem: format!("is not {what}"),
            remedy: "correct the annotation or remove it".to_owned(),
        }),
    }
}

#[cfg(test)]
#[path = "limits_tests.rs"]
mod tests;
