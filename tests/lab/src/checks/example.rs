//! Applies the manifests in `examples/`, runs their checks and removes them again.

use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};

use super::probe::{self, PodView};
use super::{Outcome, policy, routed, service_links, services, underlay};
use crate::plan::Family;
use crate::progress::{Look, at_once, scaled, wait_for};
use crate::run::capture_with_input;
use crate::state::Lab;
use crate::{api, install, life, termination, workspace_folder};

/// How long a change may take to reach the datapath.
pub(super) const CONVERGENCE: Duration = Duration::from_secs(30);

/// Checks all examples in parallel.
pub(super) fn run_all(lab: &Lab) -> Result<Vec<Outcome>> {
    let outcomes = at_once(vec![
        Box::new(|| {
            Ok(match install::has_tenant_checks(lab) {
                true => run(lab, routed::ADMINISTRATOR, routed::check, routed::wait_removed),
                false => Vec::new(),
            })
        }),
        Box::new(|| Ok(run(lab, "services.yaml", services::check, |_| Ok(())))),
        Box::new(|| Ok(run(lab, "underlay.yaml", underlay::check, underlay::wait_released))),
        Box::new(|| Ok(run(lab, "network-policy.yaml", policy::check, |_| Ok(())))),
        Box::new(|| {
            Ok(match install::has_tenant_checks(lab) {
                true => run(lab, service_links::ADMINISTRATOR, service_links::check, |_| Ok(())),
                false => Vec::new(),
            })
        }),
    ])?;
    Ok(outcomes.concat())
}

/// An error in set-up or removal becomes a failed row, so the other results are still shown.
fn run(
    lab: &Lab,
    file: &str,
    check: fn(&Lab) -> Result<Vec<Outcome>>,
    wait_removed: fn(&Lab) -> Result<()>,
) -> Vec<Outcome> {
    let started = Instant::now();
    let failed = |step: &str, error: anyhow::Error| Outcome {
        name: format!("examples/{file}: {step}"),
        good: false,
        seen: format!("{error:#}"),
        took: started.elapsed(),
    };
    let checked = apply(lab, file).and_then(|()| check(lab));
    let mut outcomes = checked.unwrap_or_else(|error| vec![failed("set-up", error)]);
    if let Err(error) = delete(lab, file).and_then(|()| wait_removed(lab)) {
        outcomes.push(failed("removal", error));
    }
    outcomes
}

/// Applies an example with the lab's address families.
pub fn apply(lab: &Lab, file: &str) -> Result<()> {
    api::apply(lab, &read(file, lab.plan.family)?)
}

/// Deletes an example's objects in reverse order and waits for each. Tries all, even after an error.
pub fn delete(lab: &Lab, file: &str) -> Result<()> {
    let text = read(file, lab.plan.family)?;
    let objects = Vec::from_iter(text.rsplit("\n---\n"));
    let is_namespace = |object: &str| object.lines().any(|line| line == "kind: Namespace");

    let mut result = Ok(());
    // Neighboring namespaces wait for their pods together.
    for group in objects.chunk_by(|first, second| is_namespace(first) && is_namespace(second)) {
        result =
            result.and(delete_group(lab, &group.join("\n---\n"), group.iter().all(|it| is_namespace(it))));
    }
    result
}

fn delete_group(lab: &Lab, manifests: &str, are_namespaces: bool) -> Result<()> {
    let mut kubectl = api::kubectl_command(lab);
    let timeout = format!("--timeout={}s", scaled(Duration::from_secs(90)).as_secs());
    kubectl.args(["delete", "--ignore-not-found", "--output=name", &timeout, "-f", "-"]);
    kubectl.arg(format!("--wait={}", !are_namespaces));
    let deleted = capture_with_input(&mut kubectl, manifests.as_bytes())?;

    let namespaces: Vec<_> = deleted.lines().filter_map(|line| line.strip_prefix("namespace/")).collect();
    termination::delete_namespaces(lab, &namespaces)
}

/// Waits until all pods with the label `app` are Ready, and returns the first.
pub fn ready_pod(lab: &Lab, namespace: &str, app: &str) -> Result<PodView> {
    wait_for(&format!("{namespace}/{app} to be Ready"), Duration::from_secs(120), || {
        let pods = probe::pods(lab, namespace, app)?;
        if pods.iter().all(|pod| pod.ready) {
            return pods.into_iter().next().map(Look::Ready).context("no pod yet");
        }
        let mut waiting = life::unwell_pods(lab)?;
        waiting.retain(|pod| pod.starts_with(namespace));
        Ok(Look::NotYet(waiting.join("; ")))
    })
}

/// An example's text, with only the addresses of `family`.
pub fn read(file: &str, family: Family) -> Result<String> {
    let path = workspace_folder().join("examples").join(file);
    let text = fs::read_to_string(&path).with_context(|| format!("cannot read {}", path.display()))?;
    let lines = text.lines().filter(|line| !is_route_of_other_family(line, family));
    Ok(lines.map(|line| narrow(line, family).unwrap_or_else(|| line.to_owned()) + "\n").collect())
}

fn is_route_of_other_family(line: &str, family: Family) -> bool {
    line.trim().starts_with("- {cidr: ") && !if line.contains("::") { family.v6() } else { family.v4() }
}

/// Reduces a dual-stack field to `family`; `None` for any other line.
fn narrow(line: &str, family: Family) -> Option<String> {
    let (key, value) = line.split_once(": ")?;
    let (v4, v6) = value.trim_matches(['[', ']']).split_once(',')?;
    let value = family.join(v4, v6.trim());
    match key.trim() {
        "cidr" | "cidrBlock" | "gateway" | "localConnectIP" | "ovn.kubernetes.io/ip_address" => {
            Some(format!("{key}: {value}"))
        }
        "excludeIps" | "ips" => Some(format!("{key}: [{value}]")),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn examples_keep_only_the_families_of_the_lab() {
        for (file, v4, v6) in [
            ("underlay.yaml", "192.0.2.", "2001:db8:"),
            ("services.yaml", "10.210.", "fd00:"),
            ("subnets.yaml", "10.21", "fd00:"),
            ("addresses.yaml", "10.21", "fd00:"),
            ("vpcs.yaml", "10.21", "fd00:"),
            ("gateways.yaml", "10.21", "fd00:"),
        ] {
            for family in [Family::Ipv4, Family::Ipv6, Family::Dual] {
                let text = read(file, family).unwrap();
                assert_eq!((text.contains(v4), text.contains(v6)), (family.v4(), family.v6()), "{text}");
            }
        }
    }
}
