//! A guide: connect, watch a table, commit, survive a change of leader.
//!
//! Every example here runs in the crate's tests, against real servers that
//! [`testing::real`](crate::testing::real) starts.
//!
//! # Connect
//!
//! A [`Session`] is a connection to one database. [`Session::connect`] never fails: it keeps retrying, and
//! reports progress as events.
//!
//! ```
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let server = ovsdb::testing::real::Server::northbound()?;
//! # let address = server.endpoint().to_string();
//! use ovsdb::{Endpoint, Event, Options, Session};
//!
//! // Several servers of a cluster are separated by commas: "tcp:10.0.0.1:6641,tcp:…".
//! let options = Options::new(Endpoint::parse_list(&address)?, "OVN_Northbound")
//!     .table("Logical_Switch", ["name", "ports", "of_tomorrow"]);
//! let (session, mut events) = Session::connect(options);
//!
//! // The first event has the schema, and the requested columns that it lacks.
//! let Some(Event::Connected { schema, missing, .. }) = events.next().await else { panic!() };
//! assert_eq!(schema.name, "OVN_Northbound");
//! assert_eq!(missing, [("Logical_Switch".to_owned(), "of_tomorrow".to_owned())]);
//! // The second has the content.
//! let Some(Event::Replaced { replica, .. }) = events.next().await else { panic!() };
//! assert!(replica.table("Logical_Switch").unwrap().is_empty());
//! assert!(session.state().synced);
//! # Ok(())
//! # }
//! ```
//!
//! The session lives as long as its handle (or a clone of it). The [`EventStream`] may
//! be dropped by whoever only writes.
//!
//! # Watch a table
//!
//! A [`Replica`] is an immutable snapshot. [`Event::Replaced`] delivers one after each load, and
//! [`Event::Updated`] after each update. Both carry the [`RowChange`]s since the previous one, with old and
//! new rows.
//!
//! ```
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let server = ovsdb::testing::real::Server::northbound()?;
//! # let endpoint = server.endpoint();
//! use ovsdb::{Event, Operation, Options, Session, Value};
//!
//! let options = Options::new(vec![endpoint], "OVN_Northbound")
//!     .table("Address_Set", ["name", "addresses"])
//!     .index("Address_Set", "addresses");
//! let (session, mut events) = Session::connect(options);
//! // Insert a row.
//! let set = Operation::insert("Address_Set")
//!     .column("name", "web")
//!     .column("addresses", Value::strings(["10.0.0.1", "10.0.0.2"]));
//! session.transact(vec![set.into()]).await?;
//!
//! while let Some(event) = events.next().await {
//!     let (replica, changes) = match event {
//!         Event::Replaced { replica, changes, .. } | Event::Updated { replica, changes, .. } => (replica, changes),
//!         _ => continue,
//!     };
//!     for change in &changes {
//!         match (&change.old, &change.new) {
//!             (None, Some(row)) => println!("new: {:?}", row.str("name")),
//!             (Some(_), Some(row)) => println!("changed: {:?}", row.str("name")),
//!             (Some(row), _) => println!("gone: {}", row.uuid),
//!             (None, None) => {}
//!         }
//!     }
//!     // Rows are found by any column; quickly by those that have an index.
//!     let wanted = Value::strings(["10.0.0.1", "10.0.0.2"]);
//!     let table = replica.table("Address_Set").unwrap();
//!     if let Some(row) = table.find_one("addresses", &wanted) {
//!         assert_eq!(row.str("name"), Some("web"));
//!         break;
//!     }
//! }
//! # Ok(())
//! # }
//! ```
//!
//! # Commit
//!
//! A transaction is a list of [`Operation`]s. [`Session::transact`] waits for the outcome;
//! [`Session::submit`] does not, its outcome is an [`Event::Reply`].
//! What a transaction changed comes before its reply, in the same order of events.
//!
//! ```
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let server = ovsdb::testing::real::Server::northbound()?;
//! # let options = ovsdb::Options::new(vec![server.endpoint()], "OVN_Northbound");
//! use ovsdb::{Operation, Retry, Session, TransactErrorKind, Uuid, Value};
//!
//! let (session, _events) = Session::connect(options);
//!
//! // A switch and its port, or neither. The client chooses UUIDs, so operations can refer to new rows.
//! let (switch, port) = (Uuid::new_v4(), Uuid::new_v4());
//! session.transact(vec![
//!     Operation::insert("Logical_Switch_Port").uuid(port).column("name", "p").build(),
//!     Operation::insert("Logical_Switch").uuid(switch).column("ports", Value::uuids([port])).build(),
//! ]).await?;
//!
//! // One more port: the set of ports is changed by one element, not written again.
//! let second = Uuid::new_v4();
//! session.transact(vec![
//!     Operation::insert("Logical_Switch_Port").uuid(second).column("name", "q").build(),
//!     Operation::mutate("Logical_Switch").by_uuid(switch).insert_set("ports", Value::uuids([second])).build(),
//! ]).await?;
//!
//! // An error has a kind, an operation index and retry advice.
//! let mistake = Operation::insert("ACL").column("direction", "sideways").build();
//! let error = session.transact(vec![mistake]).await.unwrap_err();
//! assert_eq!((&error.kind, error.op_index), (&TransactErrorKind::Constraint, Some(0)));
//! assert_eq!(error.retry(), Retry::Never);
//! # Ok(())
//! # }
//! ```
//!
//! # Survive a change of leader
//!
//! With [`Options::leader_only`], which writers should set, a session follows the cluster's leader. A
//! transaction in flight during a change has an unknown outcome: it fails with
//! [`Disconnected`](crate::TransactErrorKind::Disconnected) and [`Retry::Reread`](crate::Retry::Reread).
//! The next [`Event::Replaced`] shows whether it committed, without a full reload.
//!
//! ```
//! # #[tokio::main]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let mut cluster = ovsdb::testing::real::Cluster::northbound(3)?;
//! # let endpoints = cluster.endpoints();
//! use ovsdb::{Event, Operation, Options, Retry, Session};
//!
//! let options = Options::new(endpoints, "OVN_Northbound").table("Address_Set", ["name"]);
//! let (session, mut events) = Session::connect(Options { leader_only: true, ..options });
//! assert!(session.synced().await);
//! # cluster.transfer_leadership()?;
//!
//! // Meanwhile the leader changes. The name is unique, so inserting it twice is harmless.
//! let insert = || vec![Operation::insert("Address_Set").column("name", "once").build()];
//! let mut outcome = session.transact(insert()).await;
//! while outcome.as_ref().is_err_and(|error| error.retry() == Retry::Reread) {
//!     // Wait for the reload, then retry.
//!     assert!(session.synced().await);
//!     outcome = session.transact(insert()).await;
//! }
//! // It was committed now, or by the attempt before.
//! assert!(outcome.is_ok() || outcome.is_err_and(|error| error.retry() == Retry::Recompute));
//!
//! while let Some(event) = events.next().await {
//!     if let Event::Replaced { replica, .. } | Event::Updated { replica, .. } = event
//!         && replica.table("Address_Set").unwrap().find_one("name", &"once".into()).is_some()
//!     {
//!         break;
//!     }
//! }
//! # Ok(())
//! # }
//! ```
//!
//! # Ask daemons
//!
//! [`unixctl::Daemon`](crate::unixctl::Daemon) has the common control socket commands.
//!
//! ```
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let server = ovsdb::testing::real::Server::clustered_northbound()?;
//! # let socket = server.control_socket();
//! use ovsdb::unixctl::{Daemon, Role};
//!
//! let daemon = Daemon::at(socket);
//! assert!(daemon.version().await?.starts_with("ovsdb-server"));
//! let cluster = daemon.cluster_status("OVN_Northbound").await?;
//! assert_eq!((cluster.role, cluster.servers.len()), (Role::Leader, 1));
//! # Ok(())
//! # }
//! ```

#[cfg(doc)]
use crate::{Event, EventStream, Operation, Options, Replica, RowChange, Session};
