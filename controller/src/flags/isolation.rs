//! The flags of tenant isolation.

use controller_core::model::isolation::Isolation;

use super::Flags;
use super::settings::{SettingError, invalid};

impl Flags {
    /// The settings that keep tenants apart.
    pub(super) fn isolation(&self) -> Result<Isolation, SettingError> {
        let limit = |flag: &str, value: u64| {
            i32::try_from(value)
                .map(i32::unsigned_abs)
                .map_err(|_| invalid(flag, format!("{value} is too large"), "use 0 for no limit"))
        };
        if !["", "enforce"].contains(&&*self.values.vpc_namespaces.trim().to_ascii_lowercase()) {
            let remedy = "remove the flag, and add the namespaces that need a Vpc to its spec.namespaces";
            return Err(invalid("--vpc-namespaces", "a Vpc's namespaces is always enforced", remedy));
        }
        if !self.values.drop_invalid_packets {
            let problem = "invalid packets are dropped wherever that is safe";
            return Err(invalid("--drop-invalid-packets", problem, "remove the flag"));
        }
        if !self.values.enable_port_security {
            let remedy =
                "remove the flag, and annotate the pods that need other addresses with port_security=false";
            return Err(invalid("--enable-port-security", "port security is always the default", remedy));
        }

        let values = &self.values;
        Ok(Isolation {
            admission_policies: values.admission_policies,
            flow_budget: limit("--flow-budget", values.flow_budget)?.into(),
            namespace_flow_budget: limit("--namespace-flow-budget", values.namespace_flow_budget)?.into(),
            tenant_flow_budget: limit("--tenant-flow-budget", values.tenant_flow_budget)?.into(),
            namespace_change_rate: limit("--namespace-change-rate", values.namespace_change_rate)?.into(),
            conntrack_limit: limit("--pod-conntrack-limit", values.pod_conntrack_limit)?,
            control_plane_rate: limit("--control-plane-rate", values.control_plane_rate)?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_defaults_are_the_cores_and_mistakes_are_named() {
        let parse = |flag| Flags::parse_from(["controller", flag]).unwrap().isolation();
        assert_eq!(parse("--control-plane-rate=0"), Ok(Isolation::default()));
        assert!(parse("--vpc-namespaces=Enforce").is_ok() && parse("--enable-port-security").is_ok());
        assert_eq!(parse("--enable-port-security=false").unwrap_err().name, "--enable-port-security");
        assert!(parse("--drop-invalid-packets").is_ok() && parse("--drop-invalid-packets=false").is_err());
        assert_eq!(parse("--vpc-namespaces=Warn").unwrap_err().name, "--vpc-namespaces");
        assert_eq!(parse("--vpc-namespaces=off").unwrap_err().name, "--vpc-namespaces");
        assert_eq!(parse("--pod-conntrack-limit=9999999999").unwrap_err().name, "--pod-conntrack-limit");
    }
}
