//! Condenses the output of `weir plan`, so that a deleted rule appears beside its replacement.

use std::collections::BTreeMap;

use crate::util::output::first_few;

/// One line for the ACLs of each policy, security group or subnet, and one for each other kind of change.
pub(super) fn summarize(plan: &[String]) -> Vec<String> {
    let mut acls = BTreeMap::<_, BTreeMap<&str, usize>>::new();
    let mut others = BTreeMap::<_, Vec<String>>::new();
    for line in plan {
        let (verb, row) = line.split_once(' ').unwrap_or_default();
        let member = row.rsplit_once(" to ").or_else(|| row.rsplit_once(" from "));
        let (table, key) = member.map_or(row, |(_, holder)| holder).split_once(' ').unwrap_or_default();
        if table == "ACL" {
            let holder = key.split('|').next().unwrap_or_default().replacen(':', " ", 1);
            *acls.entry(holder).or_default().entry(verb).or_default() += 1;
        } else if let Some((element, _)) = member {
            others.entry(format!("{table} {key}: {verb}")).or_default().push(element.to_owned());
        } else {
            let (key, columns) =
                key.split_at(key.rfind(" (").filter(|_| verb == "change").unwrap_or(key.len()));
            others.entry(format!("{table}: {verb}{columns}")).or_default().push(key.to_owned());
        }
    }
    let acls = acls.iter().map(|(holder, counts)| {
        let counts: Vec<_> = counts.iter().map(|(verb, count)| format!("{verb} {count}")).collect();
        format!("ACLs of {holder}: {}", counts.join(", "))
    });
    acls.chain(others.iter().map(|(change, rows)| format!("{change} {}", first_few(rows, 3)))).collect()
}

#[cfg(test)]
mod tests {
    #[test]
    fn rules_are_grouped_by_policy_and_vips_by_load_balancer() {
        let plan = [
            "delete ACL Port_Group:web.shop|to-lport|2|2001|ip4 && (tcp || udp)",
            "delete ACL Port_Group:web.shop|to-lport|2|2001|ip6",
            "change Load_Balancer a (options:reject)",
            "change Load_Balancer b (options:reject)",
            "remove 10.96.0.9:80 from Load_Balancer a",
            "add ACL Port_Group:web.shop|to-lport|2|2001|ip",
        ];
        let expected = [
            "ACLs of Port_Group web.shop: add 1, delete 2",
            "Load_Balancer a: remove 10.96.0.9:80",
            "Load_Balancer: change (options:reject) a, b",
        ];
        assert_eq!(super::summarize(&plan.map(String::from)), expected);
    }
}
