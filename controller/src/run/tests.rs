//! Tests of the event loop, with servers that never respond.

use super::*;

fn config() -> controller_core::model::config::Config {
    let environment = [
        ("POD_NAME", "a"),
        ("POD_NAMESPACE", "kube-system"),
        ("OVN_DB_IPS", "127.0.0.1"),
        ("POD_IPS", "127.0.0.1"),
    ];
    let environment = |name: &str| environment.iter().find(|(n, _)| *n == name).map(|(_, v)| (*v).to_owned());
    let flags = crate::flags::Flags::parse_from(["controller"]).unwrap();
    crate::flags::settings::Settings::new(&flags, environment).unwrap().core
}

fn engine(authority: &LeaderGuard) -> (Engine, Sources) {
    let metrics = Arc::new(Metrics::new());
    let at = "http://127.0.0.1:1".parse().unwrap();
    let api = crate::kube::client::Api::connect(&kube::Config::new(at)).unwrap();
    let (session, database) = Session::connect(ovsdb::Options::default());
    let (replies_out, replies) = mpsc::unbounded_channel();
    let sinks = Sinks {
        session,
        writer: Writer::new(api.clone(), authority.clone(), metrics.clone(), replies_out),
        recorder: Recorder::start(api, authority.clone(), metrics.clone(), "c-0".into()),
        authority: authority.clone(),
        refresher: Refresher::default(),
    };
    let core = Core::new(config());
    let engine = Engine::new(core, sinks, Shared::default(), metrics, Changes::default());
    let sources = Sources {
        watches: mpsc::channel(1).1,
        database,
        leadership: mpsc::channel(1).1,
        replies,
        silent: mpsc::channel(1).1,
        questions: mpsc::channel(1).1,
    };
    (engine, sources)
}

/// The core would wait forever for the reply to an unsent transaction, so the term must end even if the
/// guard is renewed.
#[tokio::test]
async fn a_transaction_without_permission_ends_the_term() {
    let authority = LeaderGuard::default();
    let (mut engine, _sources) = engine(&authority);
    let transact = |tag| Output::Transact { tag, operations: Vec::new() };

    engine.elected = true;
    authority.grant_until(u64::MAX);
    engine.execute(transact(1));
    assert_eq!((engine.term_ended, engine.transactions.contains_key(&1)), (None, true));

    authority.revoke();
    engine.execute(transact(2));
    authority.grant_until(u64::MAX);
    assert!(!engine.transactions.contains_key(&2), "it was not sent");

    let reason = engine.term_ended.unwrap();
    assert_eq!(reason, "leadership expired before a transaction");
    engine.step_down(reason);
    assert!(!engine.elected);
    assert!(!authority.valid(), "nothing is written any more");
}
