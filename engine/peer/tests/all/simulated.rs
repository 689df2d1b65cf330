//! Peers and servers over simulated links.

use crate::support::{PORT, Received, bytes_of, identity, peer, serve, text, with_payload};
use buckets_env::Env;
use buckets_env::sim::{LinkOptions, SimNode, SimOptions, Simulation, sweep};
use buckets_peer::{HandshakeError, Identity, Limits, Peer, PeerOptions, PeerServer, RequestError, Secret};
use buckets_ring::id::DeploymentId;
use bytes::Bytes;
use futures::future::join_all;
use std::cell::RefCell;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

const MS: Duration = Duration::from_millis(1);
const SECOND: Duration = Duration::from_secs(1);

fn nodes(simulation: &Simulation) -> (SimNode, SimNode) {
    (simulation.node("client"), simulation.node("server"))
}

/// A node that serves on some cores, and a client, both with the default options.
struct Pair {
    simulation: Simulation,
    client: SimNode,
    server: SimNode,
    servers: Vec<PeerServer>,
    received: Vec<Rc<Received>>,
}

impl Pair {
    fn new(seed: u64, cores: u16) -> Pair {
        let simulation = Simulation::new(seed);
        let (client, server) = nodes(&simulation);
        let (servers, received) = serve(&server, identity(2, cores), &PeerOptions::default());
        Pair { simulation, client, server, servers, received }
    }

    /// Runs `work` on the client's node with a peer for a core of the server.
    fn with_peer<T>(&self, core: u16, work: impl AsyncFnOnce(Env, Peer) -> T) -> T {
        self.client.run(0, async |env: Env| {
            let peer = peer(&env, identity(1, 1), &self.server, core, &PeerOptions::default());
            work(env, peer).await
        })
    }
}

fn slow_link() -> LinkOptions {
    LinkOptions { delay: 2 * MS..30 * MS, loss_per_million: 0 }
}

#[test]
fn a_request_reaches_its_core_and_payloads_keep_their_pieces() {
    sweep(0..20, |seed| {
        let simulation = Simulation::new(seed);
        let (client, server) = nodes(&simulation);
        let options = PeerOptions::default();
        let (servers, received) = serve(&server, identity(2, 3), &options);
        client.run(0, async |env: Env| {
            for core in 0..3 {
                let peer = peer(&env, identity(1, 1), &server, core, &options);
                let pieces: [&[usize]; 5] = [&[], &[1], &[262_144, 262_144, 4096], &[300_000], &[3_000_000]];
                for pieces in pieces {
                    let request = with_payload(&format!("to {core}"), pieces);
                    let answer = peer.request(request.clone(), 10 * SECOND).await.unwrap();
                    assert!(bytes_of(&answer) == bytes_of(&request));
                }
                assert_eq!(peer.remote().unwrap().cores, 3);
            }
        });
        for (core, received) in received.iter().enumerate() {
            let served: Vec<_> = received.served.borrow().clone().into_iter().collect();
            assert_eq!(served, [(Bytes::from(format!("to {core}")), 5)]);
            assert!(received.from.borrow().iter().all(|from| usize::from(from.for_core) == core));
        }
        let accepted: u64 = servers.iter().map(|server| server.counts().accepted).sum();
        assert_eq!(accepted, 3);
    });
}

#[test]
fn many_requests_share_a_slow_link() {
    sweep(0..10, |seed| {
        let pair = Pair::new(seed, 2);
        pair.simulation.set_link(&pair.client, &pair.server, slow_link());
        pair.simulation.set_link(&pair.server, &pair.client, slow_link());
        let took = pair.with_peer(1, async |env, peer| {
            peer.request(text("first"), 10 * SECOND).await.unwrap();
            let start = env.now();
            let requests = (0..200).map(|number| {
                let peer = peer.clone();
                let request = text(&format!("wait {} {number}", number % 50));
                async move {
                    let answer = peer.request(request.clone(), 10 * SECOND).await.unwrap();
                    assert_eq!(answer.head, request.head);
                }
            });
            join_all(requests).await;
            env.now().since(start)
        });
        // Sent sequentially, the requests would take 200 round trips.
        assert!(took < SECOND, "{took:?}");
    });
}

#[test]
fn messages_arrive_in_order() {
    let pair = Pair::new(1, 1);
    pair.with_peer(0, async |env, peer| {
        // There is no connection yet, so the message is dropped.
        assert_eq!(peer.send(text("lost")), Err(RequestError::Unreachable));
        env.sleep(SECOND).await;
        for number in 0..1000 {
            peer.send(text(&number.to_string())).unwrap();
        }
        env.sleep(SECOND).await;
    });
    let expected: Vec<Bytes> = (0..1000).map(|number| Bytes::from(number.to_string())).collect();
    assert_eq!(*pair.received[0].one_way.borrow(), expected);
}

#[test]
fn a_few_messages_wait_for_the_first_connection() {
    let pair = Pair::new(1, 1);
    pair.with_peer(0, async |env, peer| {
        let taken = (0..1000).filter(|number| peer.send_once_connected(text(&number.to_string())).is_ok());
        assert_eq!(taken.count(), 64);
        env.sleep(SECOND).await;
    });
    let expected: Vec<Bytes> = (0..64).map(|number| Bytes::from(number.to_string())).collect();
    assert_eq!(*pair.received[0].one_way.borrow(), expected);
}

#[test]
fn messages_do_not_wait_for_the_turns_of_a_saturated_core() {
    let pair = Pair::new(1, 1);
    pair.with_peer(0, async |env, peer| {
        peer.request(text("hello"), SECOND).await.unwrap();
        peer.send(text("first")).unwrap();
        env.sleep(SECOND).await;
        pair.server.saturate(SECOND);
        for _ in 0..1000 {
            peer.send(text("more")).unwrap();
        }
        env.sleep(SECOND).await;
    });
    assert_eq!(pair.received[0].one_way.borrow().len(), 1001);
}

/// Requests are work on behalf of clients, and must not use the time that is reserved for Raft.
#[test]
fn requests_wait_for_the_turns_of_a_saturated_core() {
    let pair = Pair::new(1, 1);
    pair.server.saturate(100 * MS);
    pair.with_peer(0, async |env, peer| {
        let began = env.now();
        let requests = (0..200).map(|_| peer.request(text("hello"), 10 * SECOND));
        assert!(join_all(requests).await.iter().all(Result::is_ok));
        assert!(env.now().since(began) >= 200 * MS);
    });
}

/// Requests and their outcomes.
type Outcomes = Rc<RefCell<Vec<(Bytes, Result<(), RequestError>)>>>;

/// Sends one request after the other, and records their outcomes.
async fn keep_requesting(env: Env, peer: Peer, outcomes: Outcomes, name: u32) {
    for number in 0..=u32::MAX {
        let request =
            with_payload(&format!("wait {} {name}-{number}", number % 7), &[number as usize % 9000]);
        let head = request.head.clone();
        let outcome = peer.request(request, 800 * MS).await;
        env.sleep(20 * MS).await;
        outcomes.borrow_mut().push((head, outcome.map(drop)));
    }
}

#[test]
fn outcomes_are_true_under_all_faults() {
    let [unknown, definite, answered] = [const { AtomicU64::new(0) }; 3];
    sweep(0..40, |seed| {
        let simulation = Simulation::new(seed);
        let (client, server) = nodes(&simulation);
        let mut rng = simulation.rng();
        if seed % 2 == 0 {
            let lossy = LinkOptions { delay: MS..10 * MS, loss_per_million: 3_000 };
            simulation.set_link(&client, &server, lossy.clone());
            simulation.set_link(&server, &client, lossy);
        }
        let options = PeerOptions { silence_max: 3 * SECOND, ..PeerOptions::default() };
        let (_, received) = serve(&server, identity(2, 2), &options);
        let mut received_in_all_runs = received;
        let outcomes = Outcomes::default();
        let env = client.env(0);
        let peer = peer(&env, identity(1, 1), &server, (seed % 2) as u16, &options);
        for name in 0..8 {
            env.spawn(keep_requesting(env.clone(), peer.clone(), outcomes.clone(), name));
        }
        for _ in 0..10 {
            simulation.run_for(Duration::from_millis(rng.below(1500)));
            match rng.below(4) {
                0 => simulation.cut(&client, &server),
                1 => simulation.cut(&server, &client),
                2 => {
                    server.crash();
                    simulation.run_for(Duration::from_millis(rng.below(1500)));
                    received_in_all_runs.extend(serve(&server, identity(2, 2), &options).1);
                }
                _ => simulation.heal_all(),
            }
        }
        simulation.heal_all();
        simulation.run_for(15 * SECOND);
        let before = outcomes.borrow().len();
        simulation.run_for(SECOND);
        let late: Vec<_> = outcomes.borrow()[before..].to_vec();
        if seed % 2 == 1 {
            assert!(
                late.len() > 100 && late.iter().all(|(_, outcome)| outcome.is_ok()),
                "it goes on afterwards"
            );
        }
        let times_served = |request: &Bytes| -> u32 {
            received_in_all_runs
                .iter()
                .map(|run| run.served.borrow().get(request).copied().unwrap_or(0))
                .sum()
        };
        for (request, outcome) in &*outcomes.borrow() {
            let served = times_served(request);
            match outcome {
                Ok(()) => {
                    answered.fetch_add(1, Relaxed);
                    assert_eq!(served, 1, "{request:?} was answered");
                }
                Err(RequestError::Unknown) => {
                    unknown.fetch_add(1, Relaxed);
                    assert!(served <= 1, "{request:?} was served again");
                }
                Err(error) => {
                    definite.fetch_add(1, Relaxed);
                    assert_eq!(served, 0, "{request:?} ended with {error}, and happened");
                }
            }
        }
    });
    let [unknown, definite, answered] = [unknown, definite, answered].map(AtomicU64::into_inner);
    assert!(unknown > 100 && definite > 100 && answered > 10_000, "{unknown}, {definite}, {answered}");
}

#[test]
fn a_request_ends_at_its_deadline_and_a_late_response_is_dropped() {
    Pair::new(1, 1).with_peer(0, async |env, peer| {
        peer.request(text("first"), SECOND).await.unwrap();
        // The later request has the earlier deadline.
        let early = peer.request(text("wait 3000 a"), 5 * SECOND);
        let late = async {
            env.sleep(10 * MS).await;
            let start = env.now();
            let outcome = peer.request(text("wait 2000 b"), 100 * MS).await.map(drop);
            assert_eq!(outcome, Err(RequestError::Unknown));
            let took = env.now().since(start);
            assert!(took >= 100 * MS && took < 110 * MS, "{took:?}");
        };
        let (early, ()) = futures::future::join(early, late).await;
        assert!(early.is_ok());
        // A dropped request is cancelled.
        assert!(env.timeout(10 * MS, peer.request(text("wait 500 c"), SECOND)).await.is_none());
        assert_eq!(peer.request(text("refuse"), SECOND).await.map(drop), Err(RequestError::Declined));
    });
}

#[test]
fn a_lost_connection_ends_requests_and_is_made_again() {
    sweep(0..10, |seed| {
        let pair = Pair::new(seed, 2);
        pair.with_peer(1, async |env, peer| {
            for life in 1..=3 {
                peer.request(text("hello"), 5 * SECOND).await.unwrap();
                let lost = peer.request(text("wait 60000"), 60 * SECOND);
                let kill = async {
                    env.sleep(50 * MS).await;
                    pair.server.kill();
                };
                let start = env.now();
                let (lost, ()) = futures::future::join(lost, kill).await;
                assert_eq!(lost.map(drop), Err(RequestError::Unknown));
                assert!(env.now().since(start) < SECOND);
                env.sleep(100 * MS).await;
                let refused = peer.request(text("nobody is there"), SECOND).await.map(drop);
                assert_eq!(refused, Err(RequestError::Unreachable));
                serve(&pair.server, identity(2, 2), &PeerOptions::default());
                if life == 1 {
                    // The caller knows that the node is back, so it reconnects without waiting for the retry
                    // delay.
                    peer.retry();
                    peer.request(text("hello again"), 10 * MS).await.unwrap();
                }
                env.sleep(3 * SECOND).await;
                assert_eq!(peer.counts().connected, life + 1);
            }
            assert_eq!(peer.counts().lost, 3);
        });
    });
}

#[test]
fn a_silent_connection_is_closed_and_made_again() {
    for direction in 0..2 {
        let pair = Pair::new(direction, 1);
        pair.with_peer(0, async |env, peer| {
            peer.request(text("hello"), SECOND).await.unwrap();
            match direction {
                0 => pair.simulation.cut(&pair.client, &pair.server),
                _ => pair.simulation.cut(&pair.server, &pair.client),
            }
            let outcome = peer.request(text("into the cut"), 2 * SECOND).await.map(drop);
            assert_eq!(outcome, Err(RequestError::Unknown));
            env.sleep(7 * SECOND).await;
            assert_eq!(peer.counts().lost, 1);
            env.sleep(60 * SECOND).await;
            let start = env.now();
            assert!(peer.request(text("no way"), 20 * SECOND).await.is_err());
            assert!(env.now().since(start) < 10 * SECOND);
            // Wait until a connection attempt is in progress. That attempt will fail even though the link is
            // healed.
            while env.timeout(10 * MS, peer.request(text("no way"), SECOND)).await.is_some() {
                env.sleep(10 * MS).await;
            }
            pair.simulation.heal_all();
            peer.retry();
            peer.request(text("again"), 700 * MS).await.unwrap();
            assert_eq!(peer.counts().connected, 2);
        });
    }
}

/// The request has arrived, but the server stays paused until after the client has abandoned the request.
#[test]
fn a_paused_server_does_not_serve_what_was_given_up() {
    sweep(0..10, |seed| {
        let pair = Pair::new(seed, 1);
        pair.with_peer(0, async |env, peer| {
            peer.request(text("hello"), SECOND).await.unwrap();
            pair.server.pause(3 * SECOND);
            let give_up = async {
                env.sleep(2 * SECOND).await;
                peer.reset();
            };
            let (outcome, ()) = futures::future::join(peer.request(text("late"), 10 * SECOND), give_up).await;
            assert_eq!(outcome.map(drop), Err(RequestError::Unknown));
            env.sleep(3 * SECOND).await;
            peer.request(text("again"), SECOND).await.unwrap();
        });
        assert_eq!(pair.received[0].served.borrow().get(&Bytes::from("late")), None);
    });
}

#[test]
fn requests_and_responses_replace_pings() {
    const REQUESTS: u64 = 40;
    let pair = Pair::new(1, 1);
    let segments = || pair.simulation.network_counts().segments;
    pair.with_peer(0, async |env, peer| {
        peer.request(text("hello"), SECOND).await.unwrap();
        let before = segments();
        for _ in 0..REQUESTS {
            env.sleep(300 * MS).await;
            peer.request(text("hello"), SECOND).await.unwrap();
        }
        assert_eq!(segments() - before, 2 * REQUESTS);
    });
}

#[test]
fn the_first_request_after_the_secret_was_replaced_succeeds_on_a_resting_connection() {
    sweep(0..10, |seed| {
        let simulation = Simulation::new(seed);
        let (client, server) = nodes(&simulation);
        let options = PeerOptions::default();
        let own = identity(1, 1);
        let secrets = own.secrets.clone();
        let _served = serve(&server, Identity { secrets: secrets.clone(), ..identity(2, 1) }, &options);
        client.run(0, async |env: Env| {
            let peer = peer(&env, own, &server, 0, &options);
            peer.allow_rest();
            peer.request(text("hello"), SECOND).await.unwrap();
            env.sleep(30 * SECOND).await;
            secrets.replace(Secret::new(b"the next secret of the deployment").unwrap().into());
            // With odd seeds, a message wakes the connection while the request waits for a new connection.
            let wake = async { (seed % 2 == 1).then(|| peer.send(text("one way"))) };
            let (answer, _) = futures::future::join(peer.request(text("again"), SECOND), wake).await;
            answer.unwrap();
            assert_eq!((peer.counts().connected, peer.counts().lost), (2, 0));
        });
    });
}

#[test]
fn a_connection_that_rests_sends_nothing_and_stays_usable() {
    sweep(0..10, |seed| {
        let pair = Pair::new(seed, 1);
        let segments = || pair.simulation.network_counts().segments;
        pair.with_peer(0, async |env, peer| {
            peer.allow_rest();
            for _ in 0..3 {
                peer.request(text("hello"), SECOND).await.unwrap();
                env.sleep(2 * SECOND).await;
                let before = segments();
                env.sleep(200 * SECOND).await;
                assert_eq!(segments(), before);
                peer.send(text("one way")).unwrap();
                env.sleep(20 * SECOND).await;
                // Expect the message, one ping and pong to wake the idle connection, and one ping and pong to
                // make it idle again.
                assert!(segments() <= before + 5);
            }
            peer.request(text("wait 20000"), 30 * SECOND).await.unwrap();
            assert_eq!(peer.counts().connected, 1);
        });
        assert_eq!(pair.received[0].one_way.borrow().len(), 3);
    });
}

#[test]
fn a_connection_that_rests_ends_if_its_messages_do_not_arrive() {
    let pair = Pair::new(1, 1);
    pair.with_peer(0, async |env, peer| {
        peer.allow_rest();
        peer.connect();
        for _ in 0..30 {
            env.sleep(SECOND).await;
            peer.send(text("arrives")).unwrap();
        }
        assert_eq!(peer.counts().lost, 0);
        pair.simulation.cut(&pair.client, &pair.server);
        for _ in 0..20 {
            env.sleep(SECOND).await;
            let _ = peer.send(text("lost"));
        }
        assert_eq!(peer.counts().lost, 1);
    });
}

#[test]
fn a_server_that_is_paused_during_or_after_a_rest_serves_nothing_late() {
    for (is_woken, failure) in [(false, RequestError::NotSent), (true, RequestError::Unknown)] {
        let pair = Pair::new(1, 1);
        pair.with_peer(0, async |env, peer| {
            peer.allow_rest();
            peer.connect();
            env.sleep(20 * SECOND).await;
            if is_woken {
                peer.request(text("hello"), SECOND).await.unwrap();
            }
            pair.server.pause(20 * SECOND);
            assert_eq!(peer.request(text("late"), 30 * SECOND).await.map(drop), Err(failure));
            env.sleep(20 * SECOND).await;
            peer.request(text("again"), SECOND).await.unwrap();
        });
        assert_eq!(pair.received[0].served.borrow().get(&Bytes::from("late")), None);
    }
}

/// The server is still writing a long response, which the cut link to the client holds up.
#[test]
fn a_server_that_was_paused_serves_requests_before_its_writes_end() {
    let pair = Pair::new(1, 1);
    pair.with_peer(0, async |env, peer| {
        let long = peer.request(with_payload("wait 500", &[3_000_000]), 4 * SECOND);
        let next = async {
            env.sleep(200 * MS).await;
            pair.simulation.cut(&pair.server, &pair.client);
            env.sleep(SECOND).await;
            pair.server.pause(2 * SECOND);
            peer.request(text("next"), 2500 * MS).await.map(drop)
        };
        let (_, next) = futures::future::join(long, next).await;
        assert_eq!(next, Err(RequestError::Unknown));
    });
    assert_eq!(pair.received[0].served.borrow().get(&Bytes::from("next")), Some(&1));
}

#[test]
fn a_connection_with_long_round_trips_is_kept() {
    let pair = Pair::new(1, 1);
    pair.with_peer(0, async |env, peer| {
        peer.connect();
        env.sleep(5 * SECOND).await;
        let link = |delay| LinkOptions { delay, loss_per_million: 0 };
        pair.simulation.set_link(&pair.server, &pair.client, link(400 * MS..600 * MS));
        env.sleep(5 * SECOND).await;
        for _ in 0..50 {
            peer.request(text("late"), 5 * SECOND).await.unwrap();
        }
        pair.simulation.set_link(&pair.server, &pair.client, link(MS / 10..MS));
        env.sleep(30 * SECOND).await;
        assert_eq!(peer.counts().lost, 0);
    });
}

#[test]
fn a_flood_is_declined_and_other_peers_are_served() {
    sweep(0..5, |seed| {
        let simulation = Simulation::new(seed);
        let (client, server) = nodes(&simulation);
        let limits = Limits { serving_max: 50, serving_bytes_max: 4 << 20, ..Limits::default() };
        let options = PeerOptions { limits, core_serving_max: 80, ..PeerOptions::default() };
        let (_servers, received) = serve(&server, identity(2, 1), &options);
        let flooding = PeerOptions::default();
        client.run(0, async |env: Env| {
            let flood = peer(&env, identity(1, 1), &server, 0, &flooding);
            let other = peer(&env, identity(3, 1), &server, 0, &flooding);
            other.request(text("hello"), SECOND).await.unwrap();
            let requests = (0..3000).map(|number| {
                let request = with_payload(&format!("wait 300 {number}"), &[(number % 3) * 4096]);
                flood.request(request, 10 * SECOND)
            });
            let calm = async {
                for number in 0..50 {
                    let start = env.now();
                    other.request(text(&format!("calm {number}")), SECOND).await.unwrap();
                    assert!(env.now().since(start) < 50 * MS);
                }
            };
            let (outcomes, ()) = futures::future::join(join_all(requests), calm).await;
            let declined =
                outcomes.iter().filter(|outcome| matches!(outcome, Err(RequestError::Declined))).count();
            let answered = outcomes.iter().filter(|outcome| outcome.is_ok()).count();
            assert_eq!(declined + answered, 3000);
            assert!(answered >= 50 && declined > 1000, "{answered}, {declined}");
        });
        assert!(received[0].served.borrow().len() < 2000);
    });
}

#[test]
fn too_many_requests_at_once_are_refused_here() {
    let simulation = Simulation::new(1);
    let (client, server) = nodes(&simulation);
    let options = PeerOptions::default();
    serve(&server, identity(2, 1), &options);
    let limits = Limits { pending_max: 10, ..Limits::default() };
    let asking = PeerOptions { limits, ..PeerOptions::default() };
    client.run(0, async |env: Env| {
        let peer = peer(&env, identity(1, 1), &server, 0, &asking);
        // The first round runs while the peer is connecting, and the second when it is connected.
        for _ in 0..2 {
            let requests = (0..30).map(|_| peer.request(text("wait 100"), 5 * SECOND));
            let outcomes = join_all(requests).await;
            assert_eq!(outcomes.iter().filter(|outcome| outcome.is_ok()).count(), 10);
            let refused = |outcome: &Result<_, _>| matches!(outcome, Err(RequestError::Overloaded));
            assert_eq!(outcomes.iter().filter(|outcome| refused(outcome)).count(), 20);
        }
    });
}

#[test]
fn peers_without_the_right_identity_are_refused_and_counted() {
    let simulation = Simulation::new(1);
    let (client, server) = nodes(&simulation);
    let options = PeerOptions::default();
    let (servers, received) = serve(&server, identity(2, 1), &options);
    let secrets = Secret::new(b"another secret of somebody").unwrap().into();
    let strangers = [
        (Identity { secrets, ..identity(1, 1) }, 0, HandshakeError::WrongSecret),
        (
            Identity { deployment: DeploymentId::from_bytes([8; 16]), ..identity(1, 1) },
            0,
            HandshakeError::WrongDeployment,
        ),
        (Identity { topology: 8, ..identity(1, 1) }, 0, HandshakeError::OtherTopology),
        (Identity { versions: u16::MAX..=u16::MAX, ..identity(1, 1) }, 0, HandshakeError::Version),
        (identity(2, 1), 0, HandshakeError::Reflected),
        (identity(1, 1), 1, HandshakeError::NoSuchCore),
    ];
    client.run(0, async |env: Env| {
        for (stranger, core, error) in strangers {
            let peer = peer(&env, stranger, &server, core, &options);
            let outcome = peer.request(text("let me in"), 5 * SECOND).await.map(drop);
            assert_eq!(outcome, Err(RequestError::Unreachable));
            assert_eq!(peer.counts().refused[error.kind()], 1, "{error}");
            peer.close();
            env.sleep(SECOND).await;
            assert_eq!(servers[0].counts().refused[error.kind()], 1, "{error}");
        }
    });
    assert!(received[0].served.borrow().is_empty() && received[0].one_way.borrow().is_empty());
}

#[test]
fn garbage_oversized_and_silent_connections_are_ended_and_counted() {
    sweep(0..10, |seed| {
        let simulation = Simulation::new(seed);
        let (client, server) = nodes(&simulation);
        let options = PeerOptions { handshakes_max: 20, ..PeerOptions::default() };
        let (servers, _) = serve(&server, identity(2, 1), &options);
        let address = SocketAddr::new(server.ip(), PORT);
        client.run(0, async |env: Env| {
            let mut oversized = b"BKTH\x01\0\xff\xff".to_vec();
            oversized.resize(2000, 7);
            let table: [(&[u8], HandshakeError); 4] = [
                (b"GET / HTTP/1.1\r\n\r\n", HandshakeError::Garbage),
                (&oversized, HandshakeError::Oversized(0)),
                (b"BKTH\x01\0\x01\0checksumx", HandshakeError::Damaged),
                (b"BKTH\x01\0\x40\0only half", HandshakeError::Late),
            ];
            for (words, error) in table {
                let mut stream = env.connect(address).await.unwrap();
                stream.write_all(words).await.unwrap();
                let start = env.now();
                let mut buffer = [0; 100];
                while stream.read(&mut buffer).await.is_ok_and(|read| read > 0) {}
                let expected = if error == HandshakeError::Late { 4 * SECOND } else { SECOND };
                assert!(env.now().since(start) < expected, "{error}");
                assert_eq!(servers[0].counts().refused[error.kind()], 1, "{error}");
            }
            // Silent clients: those over the limit are evicted, the others time out.
            let mut silent = Vec::new();
            for _ in 0..30 {
                silent.push(env.connect(address).await.unwrap());
            }
            env.sleep(SECOND).await;
            assert_eq!(servers[0].counts().refused[HandshakeError::Busy.kind()], 10);
            env.sleep(5 * SECOND).await;
            assert_eq!(servers[0].counts().refused[HandshakeError::Late.kind()], 21);
            let peer = peer(&env, identity(1, 1), &server, 0, &options);
            peer.request(text("an honest one"), SECOND).await.unwrap();
        });
    });
}

#[test]
fn silent_clients_on_all_handshake_slots_do_not_keep_nodes_out() {
    sweep(0..10, |seed| {
        let simulation = Simulation::new(seed);
        let (client, server) = nodes(&simulation);
        let options = PeerOptions { handshakes_max: 20, ..PeerOptions::default() };
        serve(&server, identity(2, 1), &options);
        let address = SocketAddr::new(server.ip(), PORT);
        let stranger = simulation.node("stranger").env(0);
        let flood = stranger.clone();
        stranger.spawn(async move {
            let mut silent = Vec::new();
            for _ in 0..1000 {
                silent.extend(flood.connect(address).await);
                flood.sleep(10 * MS).await;
            }
        });
        client.run(0, async |env: Env| {
            env.sleep(SECOND).await;
            for _ in 0..5 {
                let peer = peer(&env, identity(1, 1), &server, 0, &options);
                peer.request(text("an honest one"), SECOND).await.unwrap();
            }
        });
    });
}

#[test]
fn a_peer_that_vanishes_without_a_close_is_disconnected() {
    sweep(0..10, |seed| {
        let simulation = Simulation::new(seed);
        let (client, server) = nodes(&simulation);
        let options = PeerOptions::default();
        let (servers, _) = serve(&client, identity(2, 1), &options);
        // The roles are swapped here: the node `server` is the caller. It loses power, and the serving node
        // must notice.
        let caller = peer(&server.env(0), identity(1, 1), &client, 0, &options);
        caller.connect();
        simulation.run_for(SECOND);
        assert_eq!(servers[0].counts().connected, 1);
        simulation.cut(&server, &client);
        simulation.cut(&client, &server);
        simulation.run_for(5 * SECOND);
        assert_eq!(servers[0].counts().connected, 1);
        simulation.run_for(10 * SECOND);
        assert_eq!(servers[0].counts().connected, 0);
    });
}

#[test]
fn dropping_the_last_clone_closes_the_connection() {
    let pair = Pair::new(1, 1);
    pair.with_peer(0, async |env, peer| {
        peer.clone().request(text("hello"), SECOND).await.unwrap();
        env.sleep(SECOND).await;
        assert_eq!(pair.servers[0].counts().connected, 1);
        drop(peer);
        env.sleep(SECOND).await;
        assert_eq!(pair.servers[0].counts().connected, 0);
    });
    assert_eq!(pair.client.task_count(), 0);
}

/// In some rounds, the last message of the handshake has arrived, but has not been read yet when the peer is
/// closed.
#[test]
fn a_peer_that_is_closed_while_it_connects_keeps_no_connection() {
    for step in 0..30u32 {
        let pair = Pair::new(step.into(), 1);
        let link = || LinkOptions { delay: 10 * MS..11 * MS, loss_per_million: 0 };
        pair.simulation.set_link(&pair.client, &pair.server, link());
        pair.simulation.set_link(&pair.server, &pair.client, link());
        let caller = peer(&pair.client.env(0), identity(1, 1), &pair.server, 0, &PeerOptions::default());
        caller.connect();
        pair.simulation.run_for(4 * step * MS);
        pair.client.pause(100 * MS);
        pair.simulation.run_for(50 * MS);
        caller.close();
        pair.simulation.run_for(SECOND);
        assert_eq!(pair.servers[0].counts().connected, 0, "step {step}");
    }
}

#[test]
fn an_unused_connection_is_closed_until_the_next_request() {
    let pair = Pair::new(1, 1);
    let options = PeerOptions { unused_max: Some(60 * SECOND), ..PeerOptions::default() };
    let connected = || pair.servers[0].counts().connected;
    pair.client.run(0, async |env: Env| {
        let peer = peer(&env, identity(1, 1), &pair.server, 0, &options);
        for life in 1..=2 {
            peer.request(text("wait 70000"), 80 * SECOND).await.unwrap();
            env.sleep(50 * SECOND).await;
            assert_eq!(connected(), 1);
            env.sleep(20 * SECOND).await;
            assert_eq!(connected(), 0);
            assert_eq!((peer.counts().connected, peer.counts().lost), (life, 0));
        }
    });
}

#[test]
fn a_run_repeats_exactly() {
    buckets_env::sim::assert_replays(7, SimOptions::default(), |simulation| {
        let (client, server) = nodes(simulation);
        let options = PeerOptions::default();
        serve(&server, identity(2, 2), &options);
        let outcomes = Outcomes::default();
        let env = client.env(0);
        let peer = peer(&env, identity(1, 1), &server, 1, &options);
        env.spawn(keep_requesting(env.clone(), peer.clone(), outcomes.clone(), 0));
        simulation.run_for(300 * MS);
        server.crash();
        simulation.run_for(SECOND);
    });
}
