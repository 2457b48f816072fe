//! The BGP sessions of the node's gateway pods. The speaker has metrics of its own.

use std::sync::{Arc, Mutex, PoisonError};

use crds::bgp::{Session, Sessions};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::metrics::MetricType;

type Gauge = (&'static str, &'static str, fn(&Session) -> u32);

const GAUGES: [Gauge; 3] = [
    ("weir_gateway_bgp_peer_up", "Whether the session is established", |it| it.problem.is_empty().into()),
    ("weir_gateway_bgp_learned_prefixes", "Prefixes accepted from the neighbor", |it| it.learned),
    ("weir_gateway_bgp_announced_prefixes", "Prefixes sent to the neighbor", |it| it.announced),
];

#[derive(Clone, Debug, Default)]
pub(crate) struct Bgp(Arc<Mutex<Sessions>>);

impl Bgp {
    pub(crate) fn set(&self, sessions: &Sessions) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone_from(sessions);
    }
}

impl Collector for Bgp {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> std::fmt::Result {
        let all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let pods = Vec::from_iter(all.iter().filter_map(|(name, it)| Some((name.split_once('/')?, it))));
        for (name, help, value) in GAUGES.into_iter().filter(|_| !pods.is_empty()) {
            let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
            for ((namespace, pod), sessions) in &pods {
                for session in sessions.iter().filter(|it| it.peer.parse::<std::net::IpAddr>().is_ok()) {
                    let labels =
                        [("gateway_namespace", *namespace), ("gateway_pod", pod), ("peer", &session.peer)];
                    family.encode_family(&labels)?.encode_gauge(&value(session))?;
                }
            }
        }
        Ok(())
    }
}
