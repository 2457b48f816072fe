//! Membership changes and recovery, with real database servers. Needs `WEIR_OVS_ROOT`.
#![allow(clippy::unwrap_used, clippy::panic)]

mod harness;
mod recompute;

use std::fs;

use harness::{Cluster, replace, text};

/// Adds a switch and returns its UUID.
fn add_switch(cluster: &Cluster, host: u8, name: &str) -> String {
    cluster.until(|| cluster.nbctl(host, &["--may-exist", "ls-add", name]));
    uuid(cluster, host, name)
}

fn uuid(cluster: &Cluster, host: u8, name: &str) -> String {
    cluster.until(|| cluster.nbctl(host, &["get", "Logical_Switch", name, "_uuid"]))
}

#[test]
fn one_member_grows_to_five_shrinks_and_grows_again() {
    let mut cluster = Cluster::new(&[2]);
    cluster.healthy(&[2]);
    let first = add_switch(&cluster, 2, "first");
    cluster.until(|| cluster.annotation("ovn.kubernetes.io/northd-version").ok_or("no version".into()));

    cluster.list(&[1, 2, 3, 4, 5]);
    [1, 3, 4, 5].into_iter().for_each(|host| cluster.start(host));
    cluster.healthy(&[1, 2, 3, 4, 5]);
    assert_eq!(uuid(&cluster, 5, "first"), first);

    // Host 2 is the leader.
    cluster.list(&[1, 3, 4]);
    cluster.healthy(&[1, 3, 4]);
    [2, 5, 3, 4].into_iter().for_each(|host| cluster.kill(host));
    cluster.list(&[1]);
    cluster.healthy(&[1]);
    let second = add_switch(&cluster, 1, "second");

    // Hosts 3 and 4 still have a majority of the old cluster, which must not win.
    cluster.list(&[1, 3, 4]);
    [3, 4].into_iter().for_each(|host| cluster.start(host));
    cluster.healthy(&[1, 3, 4]);
    assert_eq!([uuid(&cluster, 3, "first"), uuid(&cluster, 4, "second")], [first, second]);
}

#[test]
fn dead_and_damaged_members_are_replaced() {
    let mut cluster = Cluster::new(&[1, 2, 3]);
    cluster.healthy(&[1, 2, 3]);
    let switch = add_switch(&cluster, 1, "kept");

    cluster.kill(1);
    cluster.until(|| cluster.writable(2));
    cluster.list(&[2, 3, 4]);
    cluster.start(4);
    cluster.healthy(&[2, 3, 4]);

    // An unreadable header, and a header that only fails its checksum.
    cluster.kill(2);
    fs::write(cluster.path(2, "ovnnb_db.db"), "garbage").unwrap();
    let sb = cluster.path(2, "ovnsb_db.db");
    fs::write(&sb, fs::read_to_string(&sb).unwrap().replacen("Chassis", "Chassiz", 1)).unwrap();
    cluster.start(2);
    cluster.healthy(&[2, 3, 4]);
    let files = fs::read_dir(cluster.path(2, "")).unwrap().flatten();
    assert!(files.into_iter().any(|file| fs::read(file.path()).is_ok_and(|data| data == b"garbage")));

    // Host 1 does not know that it was kicked.
    cluster.kill(4);
    cluster.list(&[1, 2, 3]);
    cluster.start(1);
    cluster.healthy(&[1, 2, 3]);
    assert_eq!([1, 2].map(|host| uuid(&cluster, host, "kept")), [switch.clone(), switch]);
}

#[test]
fn relays_follow_their_number_and_forward_writes() {
    let cluster = Cluster::new(&[1]);
    cluster.healthy(&[1]);
    let transact = |port: u16, line: &str| {
        let server = format!("tcp:{}:{port}", cluster.address(1));
        let mut command = cluster.command(1, "ovsdb-client");
        text(command.args(["--timeout=5", "transact", &server, line]).output().unwrap())
    };
    let insert =
        r#"["OVN_Southbound", {"op": "insert", "table": "Address_Set", "row": {"name": "relayed"}}]"#;
    let select = r#"["OVN_Southbound", {"op": "select", "table": "SB_Global", "where": []}]"#;
    assert!(transact(6649, select).is_err());

    cluster.relays("2");
    for port in [6649, 6650] {
        cluster.until(|| transact(port, select));
    }
    assert!(transact(6650, insert).unwrap().contains("uuid"));
    cluster.relays("1");
    cluster.until(|| transact(6650, select).err().ok_or("still served".into()));
    transact(6649, select).unwrap();
    cluster.relays("9");
    cluster.until(|| cluster.probe(1).err().filter(|why| why.contains("from 0 to 8")).ok_or("ready".into()));
}

#[test]
fn a_replaced_member_does_not_become_the_only_one() {
    let mut cluster = Cluster::new(&[1, 2, 3]);
    cluster.healthy(&[1, 2, 3]);
    cluster.kill(3);
    cluster.list(&[1, 2, 4]);
    cluster.start(4);
    cluster.healthy(&[1, 2, 4]);
    let switch = add_switch(&cluster, 1, "newer");

    cluster.list(&[3]);
    cluster.start(3);
    cluster
        .until(|| cluster.probe(3).err().filter(|why| why.contains("may lack")).ok_or("not refused".into()));
    cluster.list(&[4]);
    cluster.healthy(&[4]);
    assert_eq!(uuid(&cluster, 4, "newer"), switch);
}

#[test]
fn a_lost_quorum_is_rebuilt_from_the_survivor() {
    let mut cluster = Cluster::new(&[1, 2, 3]);
    cluster.healthy(&[1, 2, 3]);
    let switch = add_switch(&cluster, 3, "kept");
    for host in [1, 2] {
        cluster.kill(host);
        fs::remove_dir_all(cluster.path(host, "")).unwrap();
    }
    [1, 2].into_iter().for_each(|host| cluster.start(host));
    cluster.until(|| cluster.probe(3).err().filter(|why| why.contains("no leader")).ok_or("ready".into()));
    for database in ["nb", "sb"] {
        let key = format!("ovn.kubernetes.io/{database}-source");
        cluster.annotate(&key, &format!("member:{}", cluster.address(3)));
    }
    cluster.healthy(&[1, 2, 3]);
    assert_eq!(uuid(&cluster, 1, "kept"), switch);
}

#[test]
fn an_older_schema_is_converted_in_both_formats() {
    for members in [&[1][..], &[1, 2, 3]] {
        let mut cluster = Cluster::new(members);
        cluster.healthy(members);
        let switch = add_switch(&cluster, 1, "kept");
        let schemas = cluster.path(1, "schemas");
        fs::create_dir(&schemas).unwrap();
        for name in ["ovn-nb.ovsschema", "ovn-sb.ovsschema"] {
            let original = fs::read(format!("{}/{name}", cluster.environment[0].1)).unwrap();
            let mut schema: serde_json::Value = serde_json::from_slice(&original).unwrap();
            schema["version"] = "99.0.0".into();
            fs::write(schemas.join(name), schema.to_string()).unwrap();
        }
        cluster.environment[0].1 = schemas.display().to_string();
        members.iter().for_each(|host| cluster.kill(*host));
        members.iter().for_each(|host| cluster.start(*host));
        cluster.healthy(members);
        let socket = format!("unix:{}", cluster.path(1, "ovnnb_db.sock").display());
        let version = cluster.command(1, "ovsdb-client").args(["get-schema-version", &socket]).output();
        assert_eq!(text(version.unwrap()).unwrap(), "99.0.0");
        assert_eq!(uuid(&cluster, 1, "kept"), switch);
    }
}

#[test]
fn a_restore_keeps_uuids_and_the_leader_token() {
    let cluster = Cluster::new(&[1]);
    cluster.healthy(&[1]);
    let nbctl = |line: &str| cluster.nbctl(1, &line.split(' ').collect::<Vec<_>>()).unwrap();
    nbctl(
        "ls-add a -- lsp-add a a1 -- ls-add b -- lsp-add b b1 -- set NB_Global . external_ids:weir-epoch=1",
    );
    let contents = || {
        let text = nbctl("--format=csv list Logical_Switch -- list Logical_Switch_Port");
        text.lines().map(str::to_owned).collect::<std::collections::BTreeSet<_>>()
    };
    nbctl("--wait=sb sync");
    let before = contents();
    let backup = cluster.central(1).args(["backup", "nb"]).output().unwrap().stdout;
    nbctl("ls-del a -- lsp-add b b2 -- set Logical_Switch b other_config:x=y -- ls-add c");
    nbctl("set NB_Global . external_ids:weir-epoch=2");

    let restore = |database: &str, data: &[u8]| {
        fs::write(cluster.path(1, "given"), data).unwrap();
        let file = fs::File::open(cluster.path(1, "given")).unwrap();
        text(cluster.central(1).args(["restore", database]).stdin(file).output().unwrap())
    };
    assert!(restore("sb", &backup).unwrap_err().contains("not a backup of OVN_Southbound"));
    assert!(restore("nb", &backup[..backup.len() - 20]).unwrap_err().contains("damaged"));
    restore("nb", &backup).unwrap();
    assert_eq!(contents(), before);
    assert_eq!(nbctl("get NB_Global . external_ids:weir-epoch"), "\"2\"");
}

#[test]
fn a_damaged_standalone_file_is_never_served_empty() {
    let mut cluster = Cluster::new(&[1]);
    cluster.healthy(&[1]);
    let switch = add_switch(&cluster, 1, "kept");
    cluster.kill(1);
    let file = cluster.path(1, "ovnnb_db.db");
    let intact = fs::read_to_string(&file).unwrap();

    let first_record_damaged =
        intact.replacen("\"NB_Global\":{\"", "\"NB_Glob##\":{\"", 2).replacen("NB_Glob##", "NB_Global", 1);
    fs::write(&file, &first_record_damaged).unwrap();
    cluster.start(1);
    cluster.until(|| {
        cluster.probe(1).err().filter(|why| why.contains("unreadable")).ok_or("not reported".into())
    });
    assert_eq!(fs::read_to_string(&file).unwrap(), first_record_damaged);

    replace(&file, &format!("{intact}OVSDB JSON 99 torn"));
    cluster.healthy(&[1]);
    assert_eq!(uuid(&cluster, 1, "kept"), switch);
}

#[test]
fn one_member_runs_raft_on_request_and_keeps_its_data() {
    let mut cluster = Cluster::new(&[1]);
    cluster.healthy(&[1]);
    let switch = add_switch(&cluster, 1, "kept");
    let restart = |cluster: &mut Cluster| {
        cluster.kill(1);
        cluster.start(1);
        cluster.healthy(&[1]);
    };
    let cluster_of_one = |cluster: &Cluster| {
        cluster.until(|| {
            let sizes = [cluster.servers(1, "nb")?.len(), cluster.servers(1, "sb")?.len()];
            let source = cluster.annotation("ovn.kubernetes.io/nb-source");
            source
                .filter(|source| sizes == [1, 1] && !source.starts_with("member"))
                .ok_or(format!("{sizes:?}"))
        })
    };
    cluster.environment.push(("OVN_ALWAYS_RAFT", "true".into()));
    restart(&mut cluster);
    let id = cluster_of_one(&cluster);
    restart(&mut cluster);
    assert_eq!(cluster_of_one(&cluster), id);

    cluster.list(&[1, 2, 3]);
    [2, 3].into_iter().for_each(|host| cluster.start(host));
    cluster.healthy(&[1, 2, 3]);
    [2, 3].into_iter().for_each(|host| cluster.kill(host));
    cluster.list(&[1]);
    cluster_of_one(&cluster);

    cluster.environment.pop();
    restart(&mut cluster);
    cluster.until(|| cluster.servers(1, "nb").err().ok_or("still clustered".into()));
    assert_eq!(uuid(&cluster, 1, "kept"), switch);
}

/// Debian 12 has OVN 23.03, whose ACLs have no tiers yet, like those of Kube-OVN 1.12.
#[test]
#[ignore = "downloads a package; `make test-migrate` runs it"]
fn the_raft_files_of_an_old_ovn_are_converted() {
    let package = tempfile::tempdir().unwrap();
    let unpack = "apt-get update -qq; apt-get download -qq ovn-central; dpkg -x ./*.deb .";
    text(std::process::Command::new("sh").args(["-ec", unpack]).current_dir(&package).output().unwrap())
        .unwrap();
    let northbound = r#"["OVN_Northbound", {"op": "insert", "table": "NB_Global", "row": {}},
        {"op": "insert", "table": "ACL", "uuid-name": "acl",
         "row": {"direction": "to-lport", "priority": 2000, "match": "ip4", "action": "drop"}},
        {"op": "insert", "table": "Logical_Switch", "row": {"name": "kept", "acls": ["named-uuid", "acl"]}}]"#;
    let southbound = r#"["OVN_Southbound", {"op": "insert", "table": "SB_Global", "row": {}},
        {"op": "insert", "table": "Encap", "uuid-name": "encap", "row": {"type": "geneve", "ip": "192.0.2.1"}},
        {"op": "insert", "table": "Chassis", "row": {"name": "kept", "encaps": ["named-uuid", "encap"]}}]"#;
    for raft in [false, true] {
        let mut cluster = Cluster::stopped(&[1]);
        fs::create_dir(cluster.path(1, "")).unwrap();
        let run = |cluster: &Cluster, program, arguments: &[&str]| {
            text(
                cluster
                    .command(1, program)
                    .current_dir(cluster.path(1, ""))
                    .args(arguments)
                    .output()
                    .unwrap(),
            )
            .unwrap()
        };
        for (name, port, rows) in [("nb", 6643, northbound), ("sb", 6644, southbound)] {
            let schema = format!("{}/usr/share/ovn/ovn-{name}.ovsschema", package.path().display());
            let address = format!("tcp:[{}]:{port}", cluster.address(1));
            run(&cluster, "ovsdb-tool", &["create", name, &schema]);
            run(&cluster, "ovsdb-tool", &["transact", name, rows]);
            run(&cluster, "ovsdb-tool", &["create-cluster", &format!("ovn{name}_db.db"), name, &address]);
        }
        cluster.environment.push(("OVN_ALWAYS_RAFT", raft.to_string()));
        cluster.start(1);
        cluster.healthy(&[1]);
        assert_eq!(cluster.servers(1, "nb").is_ok(), raft);
        assert_eq!(cluster.nbctl(1, &["--bare", "--columns=match,tier", "list", "ACL"]).unwrap(), "ip4\n0");
        assert!(run(&cluster, "ovn-sbctl", &["show"]).contains("192.0.2.1"));
        assert!(run(&cluster, "ovn-sbctl", &["lflow-list", "kept"]).contains("(ip4)"));
    }
}
