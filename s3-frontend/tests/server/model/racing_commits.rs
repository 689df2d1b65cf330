//! Concurrent writers commit to the same Iceberg tables on three nodes, while the nodes are being killed.
//!
//! What must hold: no acknowledged commit is lost, no commit that got 409 is applied, and nobody sees half of
//! a transaction.

use super::deployment::{Deployment, S3_PORT};
use super::setup::Setup;
use super::tables::{self, Outcome, TABLES, Table, WAREHOUSE};
use crate::client::{Client, Reply, Request};
use crate::fixture::{ACCESS_KEY, SECRET_KEY};
use buckets_env::sim::{SimNode, Simulation, sweep};
use std::cell::{Cell, RefCell};
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

const NODES: usize = 3;
const KILLS: usize = 5;
/// The tables that each writer changes in one commit. `a` and `b` only change together.
const WRITERS: [&[&str]; 5] = [&["a", "b"], &["b", "a"], &["a", "b", "c"], &["c"], &["c"]];
const TIMEOUT: Duration = Duration::from_secs(40);

struct Clients {
    machine: SimNode,
    addresses: Vec<SocketAddr>,
    next_id: Cell<u64>,
    /// The id, the tables and the outcome of each finished commit.
    ended: RefCell<Vec<(u64, &'static [&'static str], Outcome)>>,
    /// The number of commits in progress.
    sent: Cell<usize>,
    are_stopping: Cell<bool>,
    writers: Cell<usize>,
}

impl Clients {
    /// Sends the request to a random node. Returns `None` if the connection fails or the request times out.
    async fn send(&self, request: &Request) -> Option<Reply> {
        let env = self.machine.env(0);
        let exchange = async {
            let stream =
                self.machine.connect(self.addresses[env.random_u64() as usize % NODES]).await.ok()?;
            let mut client = Client::new(env.clone(), stream, ACCESS_KEY, SECRET_KEY);
            let bytes = [client.sign(request).head, request.body.clone()].concat();
            client.stream.write_all(&bytes).await.ok()?;
            client.try_reply(&request.method).await
        };
        env.timeout(TIMEOUT, exchange).await.flatten()
    }

    /// Loads a table, and checks that it contains every commit that was acknowledged before the load began.
    async fn load(&self, name: &str) -> Option<Table> {
        let known = self.ended.borrow().len();
        let reply = self.send(&tables::on_table("GET", name)).await.filter(|reply| reply.status != 503)?;
        let table = Table::from_reply(&reply.expect(200));
        for (id, names, outcome) in &self.ended.borrow()[..known] {
            if names.contains(&name) {
                outcome.check(*id, [&table].into_iter());
            }
        }
        Some(table)
    }

    async fn commit(&self, names: &'static [&'static str]) -> Option<()> {
        let mut loaded = Vec::new();
        for name in names {
            loaded.push(self.load(name).await?);
        }
        if let [earlier, later, ..] = &loaded[..] {
            assert!(later.snapshots.starts_with(&earlier.snapshots), "half of a transaction: {loaded:?}");
        }
        let id = self.next_id.replace(self.next_id.get() + 1);
        let named = Vec::from_iter(names.iter().copied().zip(&loaded));
        self.sent.set(self.sent.get() + 1);
        let reply = self.send(&tables::commit(id, self.machine.env(0).unix_millis(), &named)).await;
        self.sent.set(self.sent.get() - 1);
        self.ended.borrow_mut().push((id, names, Outcome::from_reply(reply.as_ref())));
        Some(())
    }

    async fn write(self: Rc<Self>, names: &'static [&'static str]) {
        let env = self.machine.env(0);
        while !self.are_stopping.get() {
            self.commit(names).await;
            // Aligns the writers, so that their next commits begin at about the same time.
            env.sleep(Duration::from_millis(400 - env.unix_millis() % 400 + env.random_u64() % 4)).await;
        }
        self.writers.set(self.writers.get() - 1);
    }
}

pub fn wait_until(simulation: &Simulation, step: Duration, is_done: impl Fn() -> bool) {
    let began = simulation.now();
    while !is_done() {
        assert!(simulation.now().since(began) < Duration::from_secs(300), "it waits in vain");
        simulation.run_for(step);
    }
}

fn race(seed: u64) {
    let simulation = &Simulation::new(seed);
    let mut random = simulation.rng();
    let level = buckets_ring::topology::LEVEL_NEWEST.into();
    let further_cores = *random.pick(&[0, 1]);
    let setup = Setup {
        nodes: NODES,
        disks: 1,
        partitions: 2,
        level,
        further_cores,
        pack: 1,
        queue: 100,
        day: 600,
        ..Setup::default()
    };
    let mut deployment = Deployment::found(simulation, &setup, 0);
    let pause = Duration::from_millis(100);
    wait_until(simulation, pause, || deployment.usable_nodes().len() == NODES);
    let clients = Rc::new(Clients {
        machine: simulation.node("client"),
        addresses: deployment.nodes.iter().map(|node| SocketAddr::new(node.machine.ip(), S3_PORT)).collect(),
        next_id: Cell::new(1),
        ended: RefCell::default(),
        sent: Cell::new(0),
        are_stopping: Cell::new(false),
        writers: Cell::new(WRITERS.len()),
    });
    let namespace = tables::create_namespace(WAREHOUSE, *random.pick(&[0, 20_000]));
    for request in [Request::new("PUT", &format!("/{WAREHOUSE}")), namespace]
        .into_iter()
        .chain(TABLES.map(tables::create_table))
    {
        clients.machine.run(0, |_| clients.send(&request)).unwrap().expect(200);
    }
    for names in WRITERS {
        clients.machine.env(0).spawn(clients.clone().write(names));
    }
    for _ in 0..KILLS {
        simulation.run_for(Duration::from_millis(500));
        wait_until(simulation, Duration::from_micros(500), || clients.sent.get() > 0);
        simulation.run_for(Duration::from_micros(random.below(8000)));
        let first = random.below(NODES as u64) as usize;
        let count = *random.pick(&[1, 1, 1, 2, NODES]);
        for node in deployment.nodes.iter().cycle().skip(first).take(count) {
            if random.one_in(2) { node.machine.kill() } else { node.machine.crash() }
        }
        simulation.run_for(Duration::from_millis(*random.pick(&[0, 300, 2500])));
        deployment.end_faults(simulation);
        wait_until(simulation, pause, || deployment.usable_nodes().len() == NODES);
    }
    simulation.run_for(Duration::from_secs(2));
    clients.are_stopping.set(true);
    wait_until(simulation, pause, || clients.writers.get() == 0);
    // After this wait, no unanswered commit can still take effect.
    simulation.run_for(Duration::from_secs(12));

    let last = TABLES.map(|name| clients.machine.run(0, |_| clients.load(name)).unwrap());
    let ended = clients.ended.borrow();
    for (id, names, outcome) in ended.iter() {
        outcome.check(
            *id,
            TABLES.iter().zip(&last).filter(|(name, _)| names.contains(name)).map(|(_, table)| table),
        );
    }
    assert_eq!(last[0], last[1]);
    for expected in [Outcome::Committed, Outcome::Refused] {
        assert!(ended.iter().any(|(.., outcome)| *outcome == expected), "no commit was {expected:?}");
    }
    assert!(!deployment.has_panicked());
}

#[test]
fn commits_are_atomic_and_durable_while_nodes_are_killed() {
    sweep(0..4, race);
}
