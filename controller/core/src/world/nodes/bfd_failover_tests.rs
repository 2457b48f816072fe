use super::*;
use proptest::prelude::*;
use std::collections::BTreeMap;

fn others(count: usize) -> Vec<Arc<str>> {
    (1..=count).map(|n| format!("c{n}").into()).collect()
}

fn port(sessions: &[Session]) -> Port {
    let sessions = sessions.iter().enumerate().map(|(n, session)| (n.to_string().into(), *session));
    Port { sessions: sessions.collect::<BTreeMap<_, _>>(), ..Port::default() }
}

impl Port {
    fn raise_at(&self) -> Option<u64> {
        self.raise.map(|(at, _)| at)
    }
}

#[test]
fn the_primary_is_retried_with_a_growing_back_off() {
    let mut port = port(&[Session::Other, Session::Down]);
    port.evaluate(0, &others(1), false);
    assert_eq!(port.state, FailoverState::Unknown, "what never was up is no reason to move");
    let set = |port: &mut Port, session| port.sessions.values_mut().for_each(|s| *s = session);
    let mut now = 0;
    let mut pauses = Vec::new();
    for _ in 0..8 {
        set(&mut port, Session::Up);
        port.evaluate(now, &others(1), false);
        if let Some(at) = port.raise_at() {
            assert_eq!(port.state, FailoverState::Down);
            port.evaluate(at - 1, &others(1), false);
            assert_eq!(port.state, FailoverState::Down, "not before its time");
            pauses.push(at - now);
            now = at;
            port.evaluate(now, &others(1), false);
        }
        assert_eq!(port.state, FailoverState::Up);
        set(&mut port, Session::Down);
        port.evaluate(now + 1, &others(1), false);
        assert_eq!(port.state, FailoverState::Down, "at once");
    }
    assert_eq!(pauses, [30, 60, 120, 240, 480, 960, 960].map(|s| s * 1000));
    // After a long healthy period, the back-off is reset.
    set(&mut port, Session::Up);
    port.evaluate(now, &others(1), false);
    now = port.raise_at().unwrap();
    port.evaluate(now, &others(1), false);
    now += 960_001;
    set(&mut port, Session::Down);
    port.evaluate(now, &others(1), false);
    set(&mut port, Session::Up);
    port.evaluate(now, &others(1), false);
    assert_eq!(port.raise_at(), Some(now + PAUSE_MS));
}

#[test]
fn one_peer_that_answers_is_enough() {
    let mut port = port(&[Session::Up, Session::Up]);
    port.evaluate(0, &others(1), false);
    *port.sessions.values_mut().next().unwrap() = Session::Down;
    port.evaluate(1, &others(1), false);
    assert_eq!(port.state, FailoverState::Up);
    // A session that is coming up is not a failure.
    port.sessions.values_mut().for_each(|session| *session = Session::Other);
    port.evaluate(2, &others(1), false);
    assert_eq!(port.state, FailoverState::Up);
}

/// When the second gateway fails too, the primary is retried at once and then with a growing back-off, which
/// is shorter than while traffic still flows. A single gateway has nothing to try.
#[test]
fn a_second_gateway_that_fails_gives_the_port_back() {
    let mut port = port(&[Session::Up, Session::Up]);
    let set = |port: &mut Port, session| port.sessions.values_mut().for_each(|s| *s = session);
    port.evaluate(0, &others(1), false);
    set(&mut port, Session::Down);
    port.evaluate(1_000, &others(1), false);
    assert_eq!(port.state, FailoverState::Down);
    port.evaluate(2_000, &others(1), false);
    assert_eq!(port.state, FailoverState::Down, "they are on their way up on the second one");
    set(&mut port, Session::Up);
    port.evaluate(3_000, &others(1), false);
    set(&mut port, Session::Down);
    port.evaluate(9_000, &others(1), false);
    assert_eq!(port.state, FailoverState::Up, "at once");
    port.evaluate(9_000 + GRACE_MS - 1, &others(1), false);
    assert_eq!(port.state, FailoverState::Up, "they may take a while");
    assert_eq!(port.wake_at(), Some(9_000 + GRACE_MS));
    let mut now = 9_000 + GRACE_MS;
    let mut pauses = Vec::new();
    for _ in 0..3 {
        port.evaluate(now, &others(1), false);
        assert_eq!(port.state, FailoverState::Down, "neither of them");
        port.evaluate(now, &others(1), false);
        let at = port.wake_at().unwrap();
        pauses.push(at - now);
        port.evaluate(at, &others(1), false);
        assert_eq!(port.state, FailoverState::Up);
        now = at + GRACE_MS;
    }
    assert_eq!(pauses, [10, 20, 40].map(|s| s * 1000));
    port.evaluate(now, &[], false);
    port.evaluate(now, &[], false);
    assert_eq!((&port.state, port.wake_at()), (&FailoverState::Down, None));
}

/// The index of the active gateway according to the rows. The primary is 0.
fn holder(port: &Port, others: &[Arc<str>]) -> usize {
    port.place(others).map_or(0, |place| place + 1)
}

/// Simulates a network in which only the gateways in `whole` reach a peer and sessions follow the port after
/// a second. Returns the port's moves until it is stable or on a healthy gateway.
fn walk(port: &mut Port, others: &[Arc<str>], whole: &[usize], now: &mut u64, until: u64) -> Vec<usize> {
    let mut path = vec![holder(port, others)];
    while *now < until {
        *now += 500;
        let state = if whole.contains(&holder(port, others)) { Session::Up } else { Session::Down };
        port.sessions.values_mut().for_each(|session| *session = state);
        let woken = port.wake_at();
        port.evaluate(*now, others, false);
        let has = holder(port, others);
        if path.last() != Some(&has) {
            path.push(has);
        }
        assert!(
            woken.is_none_or(|at| at + 500 > *now) || port.wake_at() != woken,
            "a wake-up without effect"
        );
        if whole.contains(&has) && port.heard {
            break;
        }
    }
    path
}

/// With all gateways alive but uplinks down, each is tried and the healthy one keeps the port.
#[test]
fn the_only_healthy_gateway_gets_the_port() {
    for count in 2..5 {
        let others = others(count - 1);
        for whole in 0..count {
            let mut port = port(&[Session::Up]);
            let mut now = 0;
            port.evaluate(now, &others, false);
            let path = walk(&mut port, &others, &[whole], &mut now, 600_000);
            assert_eq!(path, (0..=whole).collect::<Vec<_>>(), "of {count}, each once and in order");
            assert!(now <= 1_000 + (GRACE_MS + 1_000) * whole as u64, "{whole} of {count}: {now}");
            // That uplink fails and another recovers: the move does not wait for the back-off.
            for other in (0..count).filter(|other| *other != whole) {
                let mut again = Port { sessions: port.sessions.clone(), ..Port::default() };
                (again.state, again.heard, again.worked) = (port.state.clone(), true, whole > 0);
                let from = now;
                let path = walk(&mut again, &others, &[other], &mut now.clone(), from + 600_000);
                assert_eq!(path.last(), Some(&other), "{path:?}");
                assert!(path.len() <= count + 1, "{path:?}");
            }
        }
    }
}

/// A healthy port stays put while the primary's node reports its uplink down. If no gateway is healthy, the
/// primary is tried anyway.
#[test]
fn a_disconnected_gateway_does_not_take_a_healthy_port() {
    let mut port = port(&[Session::Up, Session::Up]);
    let set = |port: &mut Port, session| port.sessions.values_mut().for_each(|s| *s = session);
    port.evaluate(0, &others(1), false);
    set(&mut port, Session::Down);
    port.evaluate(1, &others(1), true);
    *port.sessions.values_mut().next().unwrap() = Session::Up;
    port.evaluate(2, &others(1), true);
    assert_eq!((&port.state, port.wake_at()), (&FailoverState::Down, None));
    port.evaluate(10_000_000, &others(1), true);
    assert_eq!(port.state, FailoverState::Down);
    set(&mut port, Session::Up);
    port.evaluate(10_000_001, &others(1), false);
    assert_eq!(port.wake_at(), Some(10_000_001 + PAUSE_MS), "from when it is back");
    set(&mut port, Session::Down);
    port.evaluate(10_000_002, &others(1), true);
    assert_eq!(port.state, FailoverState::Up, "nobody else is left");
}

/// A failed retry of the primary returns to the healthy gateway, not to a broken one.
#[test]
fn a_failed_retry_returns_to_the_healthy_gateway() {
    let others = others(2);
    let mut port = port(&[Session::Up]);
    let mut now = 0;
    port.evaluate(now, &others, false);
    assert_eq!(walk(&mut port, &others, &[2], &mut now, 600_000), [0, 1, 2]);
    for pause in [30, 60, 120, 240] {
        let before = port.raise_at().unwrap();
        port.evaluate(before - 1, &others, false);
        assert_eq!(holder(&port, &others), 2, "pause {pause}");
        now = before;
        port.evaluate(now, &others, false);
        assert_eq!(holder(&port, &others), 0);
        let path = walk(&mut port, &others, &[2], &mut now, before + 60_000);
        assert_eq!(path, [0, 2], "pause {pause}");
        port.evaluate(now, &others, false);
        assert_eq!(port.raise_at().map(|at| at - now), Some(pause * 2000), "the next one is later");
    }
    // A removed gateway is no longer tried.
    port.evaluate(now, &others[..1], false);
    assert_eq!(port.state, FailoverState::Down);
}

/// A new controller recovers the primary, the active gateway and the next candidate from the rows.
#[test]
fn failover_state_is_recovered_from_rows() {
    let known = |rows: &[(&str, i64)]| {
        let rows = rows.iter().map(|(chassis, priority)| (Arc::from(*chassis), *priority)).collect();
        let mut sessions =
            BfdSessions { gateways: BTreeMap::from([("p".into(), rows)]), ..BfdSessions::default() };
        let (of, state) = sessions.published("p");
        sessions.ports.insert("p".into(), Port { of: of.clone(), ..Port::default() });
        let others = sessions.others("p");
        (
            of.as_deref().map(str::to_owned),
            state,
            others.iter().map(|one| one.to_string()).collect::<Vec<_>>(),
        )
    };
    let first = Some("a".to_owned());
    let turn = |chassis: &str| FailoverState::Turn(chassis.into());
    let three = |all: [i64; 3]| known(&[("a", all[0]), ("c", all[1]), ("b", all[2])]);
    let order = vec!["c".to_owned(), "b".to_owned()];
    assert_eq!(three([100, 99, 98]), (first.clone(), FailoverState::Unknown, order.clone()));
    assert_eq!(three([101, 99, 98]), (first.clone(), FailoverState::Up, order.clone()));
    assert_eq!(three([95, 99, 98]), (first.clone(), FailoverState::Down, order.clone()));
    assert_eq!(three([95, 99, 102]), (first.clone(), turn("b"), order.clone()));
    assert_eq!(three([95, 102, 98]), (first.clone(), turn("c"), order));
    let (of, state, others) = known(&[("a", 95), ("b", 99), ("c", 102), ("d", 97)]);
    assert_eq!((of, state), (first, turn("c")));
    assert_eq!(others, ["b", "c", "d"]);
    // The sixth one looks like the first one.
    let (of, state, others) = known(&[("a", 95), ("b", 99), ("c", 102), ("d", 97), ("e", 96), ("f", 95)]);
    assert_eq!((of, state), (None, turn("c")));
    assert_eq!(others, ["b", "c", "d", "e"]);
}

/// With no healthy gateway, each is tried once and then the back-off grows.
#[test]
fn retries_back_off_when_no_gateway_is_healthy() {
    let others = others(3);
    let mut port = port(&[Session::Up]);
    let mut now = 0;
    port.evaluate(now, &others, false);
    let path = walk(&mut port, &others, &[], &mut now, 1_000_000);
    let round = [0, 1, 2, 3];
    assert!(path.chunks(4).all(|part| round.starts_with(part)), "{path:?}");
    assert!((28..=36).contains(&path.len()), "{path:?}");
}

proptest! {
    /// A primary with a live peer is never demoted, and evaluating twice at the same time changes nothing.
    #[test]
    fn evaluation_is_idempotent(
        count in 0_usize..4,
        steps in proptest::collection::vec((0u64..50_000, 0usize..3, 0usize..3), 1..60),
    ) {
        let others = others(count);
        let mut port = port(&[Session::Other; 3]);
        let mut now = 0;
        for (pass, peer, state) in steps {
            now += pass;
            let before = port.state.clone();
            let state = [Session::Up, Session::Down, Session::Other][state];
            *port.sessions.values_mut().nth(peer).unwrap() = state;
            port.evaluate(now, &others, false);
            let after = (port.state.clone(), port.raise_at());
            if before == FailoverState::Up && port.state != FailoverState::Up {
                prop_assert!(port.sessions.values().all(|session| *session == Session::Down));
            }
            port.evaluate(now, &others, false);
            prop_assert_eq!(after, (port.state.clone(), port.raise_at()));
            prop_assert!(port.wake_at().is_none_or(|at| at > now), "it would never sleep");
        }
    }
}
