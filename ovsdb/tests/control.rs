//! Control sockets of real daemons.

use std::process::{Child, Command};
use std::time::Duration;

use ovsdb::testing::real::{Cluster, Root, Server};
use ovsdb::unixctl::{Daemon, Error, Role};
use test_support::WAIT;

/// Waits until a question is answered as wanted.
async fn until<T: std::fmt::Debug, F: Future<Output = Result<T, Error>>>(
    mut ask: impl FnMut() -> F,
    wanted: impl Fn(&T) -> bool,
) -> T {
    let attempt = async || match ask().await {
        Ok(answer) if wanted(&answer) => Ok(answer),
        other => Err(other),
    };
    WAIT.within(crate::support::PATIENCE).until_ok(attempt).await.unwrap()
}

#[tokio::test]
async fn an_ovsdb_server_answers() {
    let server = Server::northbound().unwrap();
    let daemon = Daemon::at(server.control_socket());
    let version = daemon.version().await.unwrap();
    let number = version.strip_prefix("ovsdb-server (Open vSwitch) ").unwrap_or_default();
    assert!(number.starts_with(['3', '4']), "{version}");
    let error = daemon.cluster_status("OVN_Northbound").await.unwrap_err();
    assert!(matches!(error, Error::Refused(_)), "standalone: {error}");
    let error = daemon.call("no/such", &[]).await.unwrap_err();
    assert!(matches!(error, Error::Refused(_)), "{error}");
    daemon.drop_connections().await.unwrap();
    daemon.exit().await.unwrap();
    let gone = until(|| async { Ok(daemon.version().await) }, Result::is_err).await;
    assert!(matches!(gone, Err(Error::Io(_))), "{gone:?}");
}

#[tokio::test]
async fn members_of_a_cluster_say_how_it_is() {
    let cluster = Cluster::northbound(3).unwrap();
    let daemons: Vec<Daemon> = (0..3).map(|i| Daemon::at(cluster.member(i).control_socket())).collect();
    let mut leaders = 0;
    for daemon in &daemons {
        let ask = || daemon.cluster_status("OVN_Northbound");
        let status = until(ask, |s| s.servers.len() == 3 && s.has_leader()).await;
        println!("{status:?}");
        assert_eq!((status.database.as_str(), status.status.as_str()), ("OVN_Northbound", "cluster member"));
        assert_eq!((status.cluster_id.len(), status.server_id.len()), (36, 36));
        assert!(status.term >= 1 && status.log.0 < status.log.1);
        assert_eq!(status.servers.iter().filter(|s| s.is_self).count(), 1);
        assert!(status.election_timer.is_some());
        if status.role == Role::Leader {
            leaders += 1;
            assert_eq!(status.leader, "self");
            daemon.change_election_timer("OVN_Northbound", Duration::from_millis(2000)).await.unwrap();
            let error = daemon.cluster_kick("OVN_Northbound", "nobody").await.unwrap_err();
            assert!(matches!(error, Error::Refused(_)), "{error}");
        } else {
            assert!(status.servers.iter().any(|s| s.id == status.leader), "{status:?}");
        }
    }
    assert_eq!(leaders, 1);
    until(
        || daemons[0].cluster_status("OVN_Northbound"),
        |s| s.election_timer == Some(Duration::from_secs(2)),
    )
    .await;
    daemons[2].cluster_leave("OVN_Northbound").await.unwrap();
    until(|| daemons[0].cluster_status("OVN_Northbound"), |s| s.servers.len() == 2).await;
}

/// Ended when dropped.
struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn run(mut command: Command) -> Running {
    Running(command.spawn().unwrap())
}

#[tokio::test]
async fn northd_reports_its_status() {
    let root = Root::from_env().unwrap();
    let northbound = Server::northbound().unwrap();
    let southbound = Server::start(&root.file("usr/share/ovn/ovn-sb.ovsschema").unwrap()).unwrap();
    let directory = northbound.directory();
    let socket = |name: &str| directory.join(name);

    let mut command = root.command("usr/bin/ovn-northd", directory).unwrap();
    command
        .arg(format!("--ovnnb-db={}", northbound.endpoint()))
        .arg(format!("--ovnsb-db={}", southbound.endpoint()));
    command.arg(format!("--unixctl={}", socket("northd.ctl").display()));
    let _northd = run(command);
    let northd = Daemon::at(socket("northd.ctl"));
    until(|| northd.northd_status(), |status| status == "active").await;
    assert!(northd.version().await.unwrap().starts_with("ovn-northd "));
}
