//! Every way a real server refuses a transaction: the error kind and the retry advice.

use std::process::{Child, Command};

use ovsdb::error::Retry;
use ovsdb::testing::real::{Root, Server};
use ovsdb::{
    Atom, Endpoint, Mutator, Operation, Options, Session, TransactError, TransactErrorKind, Uuid, Value,
};
use test_support::WAIT;

fn connect(endpoint: Endpoint) -> Session {
    let options = Options {
        request_timeout: crate::support::PATIENCE,
        ..Options::new(vec![endpoint], "OVN_Northbound")
    };
    // The session lives by its handle; nobody needs the events.
    Session::connect(options).0
}

async fn refused(session: &Session, operations: Vec<Operation>) -> TransactError {
    session.transact(operations).await.expect_err("the server took it")
}

fn set(name: &str) -> Operation {
    Operation::insert("Address_Set").column("name", name).build()
}

#[tokio::test]
async fn each_refusal_has_its_name_and_its_advice() {
    let server = Server::northbound().unwrap();
    let session = connect(server.endpoint());
    let global = Uuid::from_u128(7);
    let insert = Operation::insert("NB_Global").uuid(global).column("nb_cfg", i64::MAX).build();
    session.transact(vec![insert.clone(), set("taken")]).await.unwrap();
    let change = |mutator, value: i64| {
        vec![Operation::mutate("NB_Global").by_uuid(global).mutation("nb_cfg", mutator, value).build()]
    };
    let named =
        |name: &str, set: &str| Operation::insert("Address_Set").uuid_name(name).column("name", set).build();
    use TransactErrorKind as Kind;
    let cases: Vec<(Vec<Operation>, Kind, Option<usize>, Retry)> = vec![
        (
            vec![set("a"), Operation::insert("ACL").column("direction", "sideways").build()],
            Kind::Constraint,
            Some(1),
            Retry::Never,
        ),
        (vec![set("taken")], Kind::Constraint, None, Retry::Recompute),
        (
            vec![Operation::insert("Logical_Switch").column("ports", Uuid::from_u128(9)).build()],
            Kind::Referential,
            None,
            Retry::Recompute,
        ),
        (vec![set("b"), insert], Kind::DuplicateUuid, Some(1), Retry::Recompute),
        (vec![named("x", "c"), named("x", "d")], Kind::DuplicateUuidName, Some(1), Retry::Never),
        (vec![Operation::Assert("lock".into()), set("e")], Kind::NotOwner, Some(0), Retry::Relock),
        (
            vec![Operation::wait("NB_Global").column_equals("name", "other").timeout(0).build(), set("f")],
            Kind::WaitTimedOut,
            Some(0),
            Retry::Recompute,
        ),
        (change(Mutator::Divide, 0), Kind::Domain, Some(0), Retry::Never),
        (change(Mutator::Add, 1), Kind::Range, Some(0), Retry::Recompute),
        (vec![set("g"), Operation::Abort], Kind::Aborted, Some(1), Retry::Never),
        (vec![Operation::insert("Nope").build()], Kind::Syntax, Some(0), Retry::Never),
        (
            vec![Operation::insert("Address_Set").column("nope", 1i64).build()],
            Kind::Other("unknown column".into()),
            Some(0),
            Retry::Never,
        ),
    ];
    for (operations, kind, op_index, retry) in cases {
        let error = refused(&session, operations.clone()).await;
        println!("{error}");
        assert_eq!((&error.kind, error.op_index), (&kind, op_index), "{error}");
        assert_eq!(error.retry(), retry, "{error}");
        assert!(!error.details.is_empty() || kind == Kind::Aborted, "{error}");
    }
    // None of them left anything behind.
    let all =
        session.transact(vec![Operation::select("Address_Set").columns(["name"]).build()]).await.unwrap();
    assert_eq!(all[0].rows.as_ref().unwrap().len(), 1);
}

#[tokio::test]
async fn names_and_durability_are_understood() {
    let server = Server::northbound().unwrap();
    let session = connect(server.endpoint());
    let switch = Uuid::new_v4();
    let ports = Value::Set([Atom::named("port")].into());
    let operations = vec![
        Operation::insert("Logical_Switch_Port").uuid_name("port").column("name", "p").build(),
        Operation::insert("Logical_Switch").uuid(switch).column("name", "s").column("ports", ports).build(),
        Operation::Comment("by name".into()),
        Operation::Commit { durable: true },
    ];
    let results = session.transact(operations).await.unwrap();
    let port = results[0].uuid.unwrap();
    assert_eq!(results[1].uuid, Some(switch));
    let read = Operation::select("Logical_Switch").by_uuid(switch).columns(["ports"]).build();
    let rows = session.transact(vec![read]).await.unwrap().remove(0).rows.unwrap();
    assert_eq!(rows[0]["ports"], Value::Set([Atom::Uuid(port)].into()));
}

/// A file system of its own for a server; unmounted when dropped.
struct SmallDisk {
    directory: tempfile::TempDir,
    server: Option<Child>,
}

impl SmallDisk {
    fn new() -> Self {
        let disk = Self { directory: tempfile::tempdir().unwrap(), server: None };
        let mounted = Command::new("mount")
            .args(["-t", "tmpfs", "-o", "size=512k", "tmpfs"])
            .arg(disk.directory.path())
            .status();
        assert!(mounted.unwrap().success(), "mounting needs root");
        disk
    }
    fn path(&self, name: &str) -> String {
        self.directory.path().join(name).display().to_string()
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        if let Some(server) = &mut self.server {
            let _ = server.kill();
            let _ = server.wait();
        }
        let _ = Command::new("umount").arg(self.directory.path()).status();
    }
}

#[tokio::test]
async fn a_full_disk_is_reported_and_a_retry_succeeds() {
    let mut disk = SmallDisk::new();
    let root = Root::from_env().unwrap();
    let schema = root.northbound_schema().unwrap().display().to_string();
    let directory = disk.directory.path().to_owned();
    root.run("usr/bin/ovsdb-tool", &directory, &["create", &disk.path("db"), &schema]).unwrap();
    let mut command = root.command("usr/sbin/ovsdb-server", &directory).unwrap();
    command.arg(format!("--remote=punix:{}", disk.path("db.sock")));
    command.arg(format!("--unixctl={}", disk.path("ctl"))).arg(disk.path("db"));
    disk.server = Some(command.spawn().unwrap());
    let session = connect(Endpoint::Unix(disk.path("db.sock").into()));
    assert!(tokio::time::timeout(crate::support::PATIENCE, session.synced()).await.unwrap());
    // Everything but what the server has taken is filled up.
    let filler = disk.path("filler");
    let _ = std::fs::write(&filler, vec![0u8; 1 << 20]);
    let operations = || vec![Operation::insert("Address_Set").column("name", "x".repeat(20_000)).build()];
    let error = refused(&session, operations()).await;
    println!("{error}");
    assert_eq!((&error.kind, error.retry()), (&TransactErrorKind::Io, Retry::Later), "{error}");
    std::fs::remove_file(filler).unwrap();
    WAIT.within(crate::support::PATIENCE)
        .until_ok(async || session.transact(operations()).await)
        .await
        .unwrap();
}
