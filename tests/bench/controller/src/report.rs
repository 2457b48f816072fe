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

    fn count(&self) -> usize {
        self.samples.iter().filter(|sample| !sample.null).count()
    }

    /// The controller's figure, with the null writer's in parentheses.
    fn cell(&self, figure: Figure) -> String {
        let [own, null] = [false, true].map(|null| self.median(null, figure).map(number));
        own.into_iter().chain(null.map(|null| format!("({null})"))).collect::<Vec<_>>().join(" ")
    }
}

/// Groups the samples by step. Controllers that ran the same step keep the same number of rounds, the first ones.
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
    let mut groups: Vec<_> = groups.into_values().collect();
    for same_step in groups.chunk_by_mut(|a, b| a.title == b.title) {
        let fewest = same_step.iter().map(Rounds::count).min().unwrap_or_default();
        for rounds in same_step {
            let mut seen = [0, 0];
            rounds.samples.retain(|sample| {
                seen[usize::from(sample.null)] += 1;
                seen[usize::from(sample.null)] <= fewest
            });
        }
    }
    groups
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

fn line(cells: Vec<String>) -> String {
    format!("| {} |\n", cells.join(" | "))
}

/// The few figures that a user wants, for the steps that all controllers ran.
pub fn headline(runs: &[Run]) -> String {
    let figures: [(Step, &str, &str, Figure); 6] = [
        (Step::Create, "pods networked per second", "", RATE),
        (Step::Create, "median wait of a pod", " s", |sample| sample.p50_ms / 1000.0),
        (Step::Create, "controller's CPU time per pod", " ms", CPU_EACH),
        (Step::Create, "controller's peak memory", " MiB", |sample| sample.peak_kib / 1024.0),
        (Step::OnePod, "median wait of a pod", " ms", |sample| sample.p50_ms),
        (Step::Restart, "wait of the first new pod", " s", |sample| sample.p50_ms / 1000.0),
    ];
    let names = ["step", "figure"].into_iter().chain(runs.iter().map(|run| &*run.name));
    let mut text = line(names.map(str::to_owned).collect()) + &"|---".repeat(runs.len() + 2) + "|\n";
    let rounds = rounds(runs);
    for (step, name, unit, figure) in figures {
        let mut steps = rounds.chunk_by(|a, b| a.title == b.title);
        let Some(all) = steps.find(|all| all[0].step == step && all.len() == runs.len()) else { continue };
        let cells =
            all.iter().map(|rounds| rounds.median(false, figure).map(number).unwrap_or_default() + unit);
        text += &line([all[0].title.clone(), name.into()].into_iter().chain(cells).collect());
    }
    text
}

fn table(rounds: &[Rounds<'_>], steps: &[Step], columns: &[(&str, Figure)]) -> String {
    let names = ["step", "controller", "rounds"].into_iter().chain(columns.iter().map(|(name, _)| *name));
    let mut text = line(names.map(str::to_owned).collect()) + &"|---".repeat(columns.len() + 3) + "|\n";
    for rounds in rounds.iter().filter(|rounds| steps.contains(&rounds.step)) {
        let busy = if rounds.samples.iter().any(|sample| sample.still_busy) { ", still busy" } else { "" };
        let names =
            [rounds.title.clone(), format!("{}{busy}", rounds.controller), rounds.count().to_string()];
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
    fn controllers_are_compared_over_the_same_number_of_rounds() {
        let recorded: Run =
            lab::state::read_json(&lab::workspace_folder().join("docs/reference/performance/weir.json"))
                .unwrap();
        let run = |name: &str, seconds: &[f64]| {
            let sample =
                |seconds: &f64| Sample { objects: 100, seconds: *seconds, ..recorded.samples[0].clone() };
            Run { name: name.into(), machine: String::new(), samples: seconds.iter().map(sample).collect() }
        };
        assert!(headline(&[run("a", &[10.0]), run("b", &[5.0, 1.0, 1.0])]).contains("second | 10 | 20 |"));
        assert!(headline(&[run("b", &[5.0, 1.0, 1.0])]).contains("second | 100 |"));
    }

    #[test]
    fn numbers_keep_two_digits_and_group_thousands() {
        let texts = [0.0, 0.456, 2.34, 3.0, 19.6, 999.7, -12_000.0, -120.0, 1_234_567.0].map(number);
        assert_eq!(texts, ["0", "0.46", "2.3", "3", "20", "1,000", "-12,000", "-120", "1,234,567"]);
    }
}
