//! The CA of the nodes' IPsec certificates, and its rotation.
//!
//! A rotation has three steps, so that any two nodes always trust each other: all trust the next CA, all get a
//! certificate from it, and the old one goes. The Secret's keys show which step is under way.
//!
//! After a rotation, a tunnel keeps its old keys until it has new ones, or for 20 s.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result};
use crds::ipsec::{NodeState, SECRET};
use k8s_openapi::api::core::v1::Secret;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, KeyUsagePurpose, PublicKeyData,
};
use runtime::serve::Certificate;
use serde_json::{Value, json};

const CA_LIFETIME: Duration = Duration::from_hours(24 * 3653);
/// The share of its lifetime after which a CA is rotated.
const CA_USE: f64 = 0.9;

/// What each node with a chassis reports.
pub(super) type Nodes = BTreeMap<String, NodeState>;

pub(super) struct Authority {
    /// The first belongs to `key`.
    trusted: Vec<Certificate>,
    key: KeyPair,
    /// The next CA's key, until all nodes trust that CA.
    next_key: Option<KeyPair>,
    /// The other CAs go once no node has a certificate of theirs.
    retiring: bool,
    /// The Secret has the annotation that asks for a rotation.
    requested: bool,
}

/// What to do about the Secret.
pub(super) enum Step {
    /// Apply this merge patch.
    Patch(Value),
    /// Wait for what the text says, if it says anything.
    Wait(String),
}

/// A new CA's certificate and key.
fn generate() -> Result<(String, String)> {
    let key = KeyPair::generate()?;
    // An issuer is found by its name, so each CA needs another.
    let id: String = key.der_bytes().iter().rev().take(4).map(|byte| format!("{byte:02x}")).collect();
    let mut parameters = parameters(&format!("Weir IPsec CA {id}"), CA_LIFETIME);
    parameters.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    parameters.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    Ok((parameters.self_signed(&key)?.pem(), key.serialize_pem()))
}

fn parameters(name: &str, lifetime: Duration) -> CertificateParams {
    let (mut parameters, now) = (CertificateParams::default(), SystemTime::now());
    parameters.distinguished_name = rcgen::DistinguishedName::new();
    // OVS's monitor finds the common name only if another attribute precedes it.
    parameters.distinguished_name.push(DnType::OrganizationName, "kubeovn");
    parameters.distinguished_name.push(DnType::CommonName, name);
    // For clocks that are behind. Nodes renew at half of the whole span, which must not have passed already.
    let skew = (lifetime / 10).min(Duration::from_hours(24));
    (parameters.not_before, parameters.not_after) = ((now - skew).into(), (now + lifetime).into());
    parameters
}

/// Says which nodes are not `done` yet.
pub(super) fn waiting_for(nodes: &Nodes, what: &str, done: impl Fn(&NodeState) -> bool) -> Option<String> {
    let late: Vec<_> = nodes.iter().filter(|(_, state)| !done(state)).map(|(name, _)| &**name).collect();
    let more = if late.len() > 3 { format!(" and {} more", late.len() - 3) } else { String::new() };
    (!late.is_empty())
        .then(|| format!("waiting for {}{more} to {what}", late[..late.len().min(3)].join(", ")))
}

impl Authority {
    /// The patch that fills an empty Secret.
    pub(super) fn initial() -> Result<Value> {
        let (certificate, key) = generate()?;
        Ok(json!({"stringData": {"cacert": certificate, "cakey": key}}))
    }

    /// Reads the Secret, whose keys `cacert` and `cakey` are Kube-OVN's.
    pub(super) fn read(secret: &Secret) -> Result<Self> {
        let text = |key: &str| Some(String::from_utf8_lossy(&secret.data.as_ref()?.get(key)?.0));
        let key = |name: &str| {
            let parsed = text(name).map(|pem| KeyPair::from_pem(&pem)).transpose();
            parsed.with_context(|| format!("{name} of Secret {SECRET} is not a PKCS #8 key"))
        };
        let mut trusted = Certificate::all(&text("cacert").unwrap_or_default());
        let own = key("cakey")?.with_context(|| format!("Secret {SECRET} has no key cakey"))?;
        let index = trusted.iter().position(|it| it.public_key == own.der_bytes());
        trusted.swap(
            0,
            index.with_context(|| format!("cacert of Secret {SECRET} has no certificate for cakey"))?,
        );
        Ok(Self {
            trusted,
            key: own,
            next_key: key("nextkey")?,
            retiring: text("retiring").is_some(),
            requested: secret.metadata.annotations.iter().any(|all| all.contains_key(crds::keys::ROTATE)),
        })
    }

    /// All trusted CAs, beginning with the one that signs.
    pub(super) fn bundle(&self) -> String {
        self.trusted.iter().map(|it| &*it.pem).collect()
    }

    /// Whether a node has a certificate of the CA that signs, and trusts it.
    pub(super) fn serves(&self, node: &NodeState) -> bool {
        node.issuer == self.trusted[0].fingerprint && node.trusts.contains(&node.issuer)
    }

    /// A node's certificate, followed by the CA's.
    pub(super) fn issue(
        &self,
        chassis: &str,
        key: &impl PublicKeyData,
        lifetime: Duration,
    ) -> Result<String> {
        let mut parameters = parameters(chassis, lifetime);
        // The monitor uses the chassis name as the IKE identity.
        parameters.subject_alt_names = vec![rcgen::SanType::DnsName(chassis.try_into()?)];
        let own = &self.trusted[0].pem;
        Ok(parameters.signed_by(key, &Issuer::from_ca_cert_pem(own, &self.key)?)?.pem() + own)
    }

    /// Whether [`Self::step`] looks at the nodes.
    pub(super) fn is_rotating(&self) -> bool {
        self.next_key.is_some() || self.retiring
    }

    pub(super) fn step(&self, nodes: &Nodes) -> Result<Step> {
        let (waiting, patch) = if let Some(key) = &self.next_key {
            let next = self.trusted.iter().find(|it| it.public_key == key.der_bytes());
            let next =
                next.with_context(|| format!("cacert of Secret {SECRET} has no certificate for nextkey"))?;
            (
                waiting_for(nodes, "trust the next CA", |node| node.trusts.contains(&next.fingerprint)),
                json!({"data": {"nextkey": null}, "stringData": {"cakey": key.serialize_pem(), "retiring": "true"}}),
            )
        } else if self.retiring {
            (
                waiting_for(nodes, "get a certificate of the new CA", |node| self.serves(node)),
                json!({"data": {"retiring": null}, "stringData": {"cacert": self.trusted[0].pem}}),
            )
        } else if self.requested || self.trusted[0].is_older_than(CA_USE) {
            let (certificate, key) = generate()?;
            let data = json!({"cacert": self.bundle() + &certificate, "nextkey": key});
            (None, json!({"metadata": {"annotations": {crds::keys::ROTATE: null}}, "stringData": data}))
        } else {
            return Ok(Step::Wait(String::new()));
        };
        Ok(waiting.map_or(Step::Patch(patch), Step::Wait))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What the API server does with a merge patch of a Secret.
    fn apply(secret: &mut Secret, patch: &Value) {
        let entries = |key: &str| patch[key].as_object().cloned().unwrap_or_default();
        let data = secret.data.get_or_insert_default();
        data.retain(|key, _| !entries("data").contains_key(key));
        for (key, value) in entries("stringData") {
            data.insert(key, k8s_openapi::ByteString(value.as_str().unwrap().into()));
        }
        if patch["metadata"]["annotations"].is_object() {
            secret.metadata.annotations = None;
        }
    }

    /// Takes all possible steps, and returns what the next one waits for.
    fn advance(secret: &mut Secret, nodes: &Nodes) -> String {
        loop {
            match Authority::read(secret).unwrap().step(nodes).unwrap() {
                Step::Patch(patch) => apply(secret, &patch),
                Step::Wait(reason) => return reason,
            }
        }
    }

    fn follow(secret: &Secret, node: &mut NodeState) {
        node.trusts = Authority::read(secret).unwrap().trusted.into_iter().map(|it| it.fingerprint).collect();
        node.issuer = node.trusts[0].clone();
    }

    #[test]
    fn each_step_of_a_rotation_waits_for_the_last_node() {
        let mut secret = Secret::default();
        apply(&mut secret, &Authority::initial().unwrap());
        let mut nodes: Nodes = ["n1", "n2"].map(|name| (name.into(), NodeState::default())).into();
        nodes.values_mut().for_each(|node| follow(&secret, node));
        let old = nodes["n1"].issuer.clone();
        assert_eq!(advance(&mut secret, &nodes), "");

        secret.metadata.annotations = Some([(crds::keys::ROTATE.into(), String::new())].into());
        for what in ["trust the next CA", "get a certificate of the new CA"] {
            assert_eq!(advance(&mut secret, &nodes), format!("waiting for n1, n2 to {what}"));
            follow(&secret, nodes.get_mut("n1").unwrap());
            assert_eq!(advance(&mut secret, &nodes), format!("waiting for n2 to {what}"));
            assert!(nodes.values().all(|a| nodes.values().all(|b| a.trusts.contains(&b.issuer))));
            follow(&secret, nodes.get_mut("n2").unwrap());
        }
        assert_eq!(advance(&mut secret, &nodes), "");
        let left = Authority::read(&secret).unwrap().trusted;
        assert!(left.len() == 1 && left[0].fingerprint != old);
        assert!(secret.data.unwrap().keys().eq(["cacert", "cakey"]));
    }

    #[test]
    fn a_key_of_another_ca_is_refused() {
        let mut secret = Secret::default();
        apply(
            &mut secret,
            &json!({"stringData": {"cacert": generate().unwrap().0, "cakey": generate().unwrap().1}}),
        );
        assert!(Authority::read(&secret).err().unwrap().to_string().contains("no certificate for cakey"));
    }
}
