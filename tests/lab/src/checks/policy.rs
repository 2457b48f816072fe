//! Checks `examples/network-policy.yaml`: one policy denies all clients, then a second allows one of them.

use std::time::Duration;

use anyhow::{Result, ensure};

use super::example::{self, CONVERGENCE, ready_pod};
use super::probe::{self, Source};
use super::show::{PORT, label};
use super::{Check, Outcome, ask_all};
use crate::state::Lab;

const NAMESPACE: &str = "example-policy";
const ALLOW: &str = "network-policy-allow.yaml";

pub(super) fn check(lab: &Lab) -> Result<Vec<Outcome>> {
    // An interrupted run may have left it.
    example::delete(lab, ALLOW)?;
    // Ready means that the server listens and that the kubelet's probe passes the policy.
    let web = ready_pod(lab, NAMESPACE, "web")?;
    let client = ready_pod(lab, NAMESPACE, "client")?.source();
    let other = ready_pod(lab, NAMESPACE, "other")?.source();

    let expect = |name: &str, from: &Source, allowed: bool| {
        let web = &web;
        let check = |v4| {
            Check::new(format!("{} NetworkPolicy {name}", label(v4)), move || {
                let to = web.address(v4)?;
                let open = !probe::open_ports(lab, from, to, &[PORT])?.is_empty();
                let seen = format!("port {PORT} of {to} is {}", if open { "open" } else { "blocked" });
                ensure!(open == allowed, seen);
                if allowed { probe::fetch_blob(lab, from, to, PORT) } else { Ok(seen) }
            })
            // A denial gets no second try: a pod never runs outside its policies.
            .within(if allowed { CONVERGENCE } else { Duration::ZERO })
        };
        ask_all(&lab.plan.family.select(check(true), check(false)))
    };
    let mut outcomes = expect("denies the client", &client, false);
    example::apply(lab, ALLOW)?;
    outcomes.extend(expect("then allows the client: HTTP", &client, true));
    outcomes.extend(expect("still denies another pod", &other, false));
    Ok(outcomes)
}
