//! Markdown tables of the medians of each step.

use std::collections::BTreeMap;

use crate::sample::{Run, Sample, Step};

/// One figure of a sample.
pub(crate) type Figure = fn(&Sample) -> f64;

pub(crate) const RATE: Figure = |sample| sample.objects as f64 / sample.seconds;
pub(crate) const CPU_EACH: Figure = |sample| ms_each(sample, sample.controller_cpu_s);
pub(crate) const NORTHD_EACH: Figure = |sample| ms_each(sample, sample.northd_cpu_s);
const API_WRITES: Figure = |sample| sample.api_writes.values().sum::<u64>() as f64;

fn ms_each(sample: &Sample, seconds: f64) -> f64 {
    seconds * 1000.0 / sample.objects as f64
}

/// The rounds of one step by one controller and by its null writer.
pub(crate) struct Rounds<'a> {
    pub(crate) step: Step,
    pub(crate) controller: &'a str,
    pub(crate) title: String,
    samples: Vec<&'a Sample>,
}

impl Rounds<'_> {
    /// The median of the controller's rounds, or of the null writer's.
    pub(crate) fn median(&self, null: bool, figure: Figure) -> Option<f64> {
        let mut values: Vec<_> =
            self.samples.iter().filter(|sample| sample.null == null).map(|s| figure(s)).collect();
        values.sort_by(f64::total_cmp);
        let (low, high) = (values.get(values.len().checked_sub(1)? / 2)?, values.get(values.len() / 2)?);
        Some(low.midpoint(*high))
    }

    /// The controller's figure, with the null writer's in parentheses.
    fn cell(&self, figure: Figure) -> String {
        let [own, null] = [false, true].map(|null| self.median(null, figure).map(number));
        own.into_iter().chain(null.map(|null| format!("({null})"))).collect::<Vec<_>>().join(" ")
    }
}

/// Groups the samples by step.
pub(crate) fn rounds(runs: &[Run]) -> Vec<Rounds<'_>> {
    let mut groups = BTreeMap::new();
    for (index, run) in runs.iter().enumerate() {
        for sample in &run.samples {
            let key = (sample.step, sample.loaded, sample.objects, sample.pods_before, index);
            let new = || Rounds {
                step: sample.step,
                controller: &run.name,
                title: title(sample),
                samples: Vec::new(),
            };
            groups.entry(key).or_insert_with(new).samples.push(sample);
        }
    }
    groups.into_values().collect()
}

fn title(sample: &Sample) -> String {
    let [objects, before] = [sample.objects, sample.pods_before].map(|count| number(count as f64));
    let step = match sample.step {
        Step::Create => format!("Create {objects} pods"),
        Step::Delete => format!("Delete {objects} pods"),
        Step::Services => format!("Create {objects} Services"),
        Step::Policies => format!("Create {objects} policies"),
        Step::OnePod => format!("{objects} single pods at {before}"),
        Step::Restart => format!("Restart at {before} pods"),
        Step::LeaderChange => format!("Leader change at {before} pods"),
    };
    if sample.loaded { format!("{step}, loaded") } else { step }
}

/// Formats a figure with at least two significant digits.
pub(crate) fn number(value: f64) -> String {
    let decimals = match value.abs() {
        size if size >= 10.0 || size.fract() == 0.0 => 0,
        size if size >= 1.0 => 1,
        _ => 2,
    };
    let mut text = format!("{value:.decimals$}");
    let mut end = text.len();
    while value.abs() >= 10.0 && text[..end].trim_start_matches('-').len() > 3 {
        end -= 3;
        text.insert(end, ',');
    }
    text
}

/// One line about a sample, for the progress output.
pub(crate) fn summary(sample: &Sample) -> String {
    let [rate, cpu, northd] = [RATE, CPU_EACH, NORTHD_EACH].map(|figure| number(figure(sample)));
    format!(
        "{}, {}: {rate}/s, p50 {:.0} ms; CPU each: {cpu} ms, northd {northd} ms, API {:.1} ms; {} transactions",
        title(sample),
        if sample.null { "null writer" } else { "controller" },
        sample.p50_ms,
        ms_each(sample, sample.api_cpu_s),
        sample.transactions
    )
}

fn table(rounds: &[Rounds<'_>], steps: &[Step], columns: &[(&str, Figure)]) -> String {
    let line = |cells: Vec<String>| format!("| {} |\n", cells.join(" | "));
    let names = ["step", "controller"].into_iter().chain(columns.iter().map(|(name, _)| *name));
    let mut text = line(names.map(str::to_owned).collect()) + &"|---".repeat(columns.len() + 2) + "|\n";
    for rounds in rounds.iter().filter(|rounds| steps.contains(&rounds.step)) {
        let busy = if rounds.samples.iter().any(|sample| sample.still_busy) { ", still busy" } else { "" };
        let names = [rounds.title.clone(), format!("{}{busy}", rounds.controller)];
        text +=
            &line(names.into_iter().chain(columns.iter().map(|(_, figure)| rounds.cell(*figure))).collect());
    }
    text
}

/// The tables of speed, of cost, and of single events.
pub fn tables(runs: &[Run]) -> String {
    let rounds = rounds(runs);
    let bursts = [Step::Create, Step::Delete, Step::Services, Step::Policies];
    let transactions: (&str, Figure) = ("transactions", |sample| sample.transactions as f64);
    let peak: (&str, Figure) = ("peak MiB", |sample| sample.peak_kib / 1024.0);
    let speed: [(&str, Figure); 6] = [
        ("per second", RATE),
        ("p50 s", |sample| sample.p50_ms / 1000.0),
        ("p99 s", |sample| sample.p99_ms / 1000.0),
        ("controller CPU, ms each", CPU_EACH),
        ("northd", NORTHD_EACH),
        ("API server and etcd", |sample| ms_each(sample, sample.api_cpu_s)),
    ];
    let cost: [(&str, Figure); 6] = [
        transactions,
        ("API writes", API_WRITES),
        ("ACL changes", |sample| sample.acl_changes as f64),
        ("logical flows", |sample| sample.logical_flows as f64),
        peak,
        ("MiB afterwards", |sample| sample.resident_kib / 1024.0),
    ];
    let events: [(&str, Figure); 5] = [
        ("ms until a new pod is done", |sample| sample.p50_ms),
        ("controller CPU, s", |sample| sample.controller_cpu_s),
        transactions,
        ("API writes", API_WRITES),
        peak,
    ];
    let single = [Step::OnePod, Step::Restart, Step::LeaderChange];
    [table(&rounds, &bursts, &speed), table(&rounds, &bursts, &cost), table(&rounds, &single, &events)]
        .join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_keep_two_digits_and_group_thousands() {
        let texts = [0.0, 0.456, 2.34, 3.0, 19.6, 999.7, -12_000.0, -120.0, 1_234_567.0].map(number);
        assert_eq!(texts, ["0", "0.46", "2.3", "3", "20", "1,000", "-12,000", "-120", "1,234,567"]);
    }
}
