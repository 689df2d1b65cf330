//! The sites of one run, the requests that clients send to them, and the passing of simulated time.
//!
//! What must hold:
//! - A request may go unanswered only after a fault or a topology change. Status 500 fails the run.
//! - Every wait has a deadline. A missed deadline fails the run, and reports what did not happen.

use super::deployment::{Deployment, S3_PORT};
use super::setup::Setup;
use super::state::{Site, State};
use crate::client::{Client, Reply, Request};
use crate::fixture::{ACCESS_KEY, SECRET_KEY};
use buckets_engine::api::ObjectError;
use buckets_engine::object::store::Store;
use buckets_env::Instant;
use buckets_env::sim::{SimNode, SimRng, Simulation};
use futures::future::join_all;
use serde_json::Value;
use std::cell::Cell;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

/// How long a client waits for a response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(40);
/// An unanswered request takes effect within this time after the faults have ended, or never.
const QUIET_AFTER: Duration = Duration::from_secs(12);
/// Within this time after the faults have ended, all work must finish.
const WORK_TIMEOUT: Duration = Duration::from_secs(600);
/// After this many failed attempts of a read, the faults of its site are ended. After three times as many,
/// the faults of all sites are ended.
const ATTEMPTS_UNDER_FAULTS: usize = 3;
const ATTEMPTS_MAX: usize = 120;

/// Who sends a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Caller<'a> {
    Root,
    User(&'a str),
    Anonymous,
}

/// The secret key of all users.
pub const USER_SECRET: &str = "secret-of-user";

pub struct Run {
    pub setup: Setup,
    pub state: State,
    pub sites: Vec<Deployment>,
    /// The source of the current step's random choices. It is reseeded for each step, so that a list of steps
    /// can be shrunk.
    pub random: SimRng,
    pub simulation: Simulation,
    /// Whether links between sites are cut.
    pub are_sites_cut: bool,
    /// Whether requests may fail: there has been a fault, or a change of the topology.
    pub is_disturbed: bool,
    /// Whether a write may have ended between borrowing a body and committing its record.
    pub has_interrupted_write: bool,
    /// Whether status 500 is acceptable, because data has been lost.
    pub may_fail_internally: bool,
    /// The sites with a fault that has not ended.
    faulty_sites: Vec<usize>,
    /// When a request last went unanswered, or when the faults that may have delayed that request ended.
    unanswered_at: Option<Instant>,
    client: SimNode,
    /// Whether each request is printed.
    is_verbose: bool,
}

impl Run {
    pub fn start(seed: u64, setup: &Setup, is_verbose: bool) -> Run {
        let simulation = Simulation::new(seed);
        let sites = Vec::from_iter((0..setup.sites).map(|site| Deployment::found(&simulation, setup, site)));
        let mut run = Run {
            setup: setup.clone(),
            state: State { sites: vec![Site::default(); setup.sites], ..State::default() },
            sites,
            random: SimRng::new(seed),
            client: simulation.node("client"),
            simulation,
            are_sites_cut: false,
            is_disturbed: false,
            has_interrupted_write: false,
            may_fail_internally: false,
            faulty_sites: Vec::new(),
            unanswered_at: None,
            is_verbose,
        };
        (0..setup.sites).for_each(|site| run.wait_for_nodes(site));
        run
    }

    pub fn tell(&self, what: impl FnOnce() -> String) {
        if self.is_verbose {
            eprintln!("{:>9.3} {}", (self.client.env(0).unix_millis() % 10_000_000) as f64 / 1000.0, what());
        }
    }

    /// Returns a random number below `bound`.
    pub fn below(&mut self, bound: usize) -> usize {
        self.random.below(bound as u64) as usize
    }

    /// Returns a random element of `all`, or `None` if `all` is empty.
    pub fn pick<T: Clone>(&mut self, all: &[T]) -> Option<T> {
        (!all.is_empty()).then(|| self.random.pick(all).clone())
    }

    pub fn wait(&self, ms: u64) {
        self.simulation.run_for(Duration::from_millis(ms));
    }

    pub fn wait_days(&self, days: f64) {
        self.simulation.run_for(Duration::from_secs_f64(days * self.setup.day as f64));
    }

    /// The wall clock of a site.
    pub fn unix_seconds(&self, site: usize) -> u64 {
        self.sites[site].nodes[0].machine.env(0).unix_millis() / 1000
    }

    /// Waits until `check` passes.
    pub fn eventually<T>(&mut self, what: &str, mut check: impl FnMut(&mut Run) -> Result<T, String>) -> T {
        let began = self.simulation.now();
        loop {
            let waited = self.simulation.now().since(began);
            match check(self) {
                Ok(found) => return found,
                Err(why) => assert!(waited < WORK_TIMEOUT, "it never happens that {what}: {why}"),
            }
            self.simulation.run_for((waited / 8).max(Duration::from_millis(200)));
        }
    }

    // ---- Faults ----

    /// Notes that a site has a fault until [`Run::end_faults`].
    pub fn begin_fault(&mut self, site: usize) {
        self.is_disturbed = true;
        self.has_interrupted_write = true;
        self.faulty_sites.push(site);
    }

    /// Ends the faults within a site, and waits until its nodes take requests.
    pub fn end_faults(&mut self, site: usize) {
        if !self.faulty_sites.contains(&site) {
            return;
        }
        self.tell(|| format!("the faults of site {site} end"));
        self.faulty_sites.retain(|faulty| *faulty != site);
        self.sites[site].end_faults(&self.simulation);
        // A node that was partitioned catches up with the next heartbeats, so wait for them.
        self.wait(if self.setup.nodes > 1 { 2000 } else { 0 });
        self.wait_for_nodes(site);
        if self.unanswered_at.is_some() {
            self.unanswered_at = Some(self.simulation.now());
        }
    }

    pub fn wait_for_nodes(&mut self, site: usize) {
        self.eventually("all nodes are ready", |run| match run.sites[site].usable_nodes() {
            usable if usable.len() == run.setup.nodes => Ok(()),
            usable => Err(format!("of site {site}, only these are: {usable:?}")),
        });
    }

    /// Ends the faults within all sites, and waits until no unanswered request can still take effect.
    pub fn become_quiet(&mut self) {
        (0..self.sites.len()).for_each(|site| self.end_faults(site));
        if let Some(since) = self.unanswered_at.take() {
            self.simulation.run_for(QUIET_AFTER.saturating_sub(self.simulation.now().since(since)));
        }
    }

    /// Whether a request without an answer may still have an effect.
    pub fn has_unanswered_request(&self) -> bool {
        self.unanswered_at.is_some()
    }

    // ---- Requests ----

    fn some_node(&mut self, site: usize) -> usize {
        if self.sites[site].usable_nodes().is_empty() {
            self.end_faults(site);
            self.wait_for_nodes(site);
        }
        let usable = self.sites[site].usable_nodes();
        *self.random.pick(&usable)
    }

    async fn exchange(&self, node: &SimNode, caller: Caller<'_>, request: &Request) -> Option<Reply> {
        let stream = self.client.connect(SocketAddr::new(node.ip(), S3_PORT)).await.ok()?;
        let (access_key, secret_key) = match caller {
            Caller::User(name) => (name, USER_SECRET),
            Caller::Root | Caller::Anonymous => (ACCESS_KEY, SECRET_KEY),
        };
        let mut client = Client::new(self.client.env(0), stream, access_key, secret_key);
        let head = match caller {
            Caller::Anonymous => {
                format!("GET {} HTTP/1.1\r\nhost: server\r\n\r\n", request.target).into_bytes()
            }
            _ => client.sign(request).head,
        };
        client.stream.write_all(&head).await.ok()?;
        // A server that refuses the request need not read its body.
        client.stream.write_all(&request.body).await.ok();
        client.try_reply(&request.method).await
    }

    /// Sends requests concurrently, each after its delay. Returns `None` for each request whose outcome is
    /// unknown.
    pub fn send_together(
        &mut self,
        site: usize,
        caller: Caller<'_>,
        requests: &[(Duration, Request)],
    ) -> Vec<Option<Reply>> {
        let nodes = Vec::from_iter(requests.iter().map(|_| self.some_node(site)));
        let env = self.client.env(0);
        let exchanges = requests.iter().zip(nodes).map(async |((delay, request), node)| {
            env.sleep(*delay).await;
            let exchange = self.exchange(&self.sites[site].nodes[node].machine, caller, request);
            let reply = env.timeout(RESPONSE_TIMEOUT, exchange).await.flatten();
            self.tell(|| {
                format!("  site {site} node {node} {caller:?}: {}", describe(request, reply.as_ref()))
            });
            let is_bug = reply.as_ref().is_some_and(|reply| code_of(reply) == "InternalError");
            assert!(!is_bug || self.may_fail_internally, "{}", describe(request, reply.as_ref()));
            reply.filter(is_answer)
        });
        self.client.run(0, |_| join_all(exchanges))
    }

    /// Begins to send a request as root, and spreads its body over `time`. The returned cell is set at the end:
    /// to the response, or to `None` if there is no response.
    pub fn send_slowly(
        &self,
        site: usize,
        node: usize,
        request: &Request,
        time: Duration,
    ) -> Rc<Cell<Option<Option<Reply>>>> {
        const PIECES: u32 = 20;
        let address = SocketAddr::new(self.sites[site].nodes[node].machine.ip(), S3_PORT);
        let machine = self.client.clone();
        let request = request.clone();
        let exchange = async move {
            let env = machine.env(0);
            let mut client =
                Client::new(env.clone(), machine.connect(address).await.ok()?, ACCESS_KEY, SECRET_KEY);
            let head = client.sign(&request).head;
            client.stream.write_all(&head).await.ok()?;
            for piece in request.body.chunks(request.body.len().div_ceil(PIECES as usize)) {
                env.sleep(time / PIECES).await;
                // A server that refuses the request need not read its body.
                client.stream.write_all(piece).await.ok();
            }
            env.timeout(RESPONSE_TIMEOUT, client.try_reply(&request.method)).await.flatten()
        };
        let reply = Rc::new(Cell::new(None));
        let ended = reply.clone();
        self.client.env(0).spawn(async move { ended.set(Some(exchange.await)) });
        reply
    }

    /// Sends a read-only request once. Returns `None` if it gets no definite response.
    pub fn try_read(&mut self, site: usize, caller: Caller<'_>, request: &Request) -> Option<Reply> {
        self.send_together(site, caller, &[(Duration::ZERO, request.clone())]).remove(0)
    }

    /// Notes that a request has ended without an answer, and may still have its effect.
    pub fn note_unanswered(&mut self, request: &Request) {
        self.has_interrupted_write = true;
        assert!(self.is_disturbed, "nothing has failed, but this has no answer: {}", describe(request, None));
        self.unanswered_at = Some(self.simulation.now());
    }

    /// Sends a request as root, without retrying. If it gets no definite response, records that and returns
    /// `None`.
    pub fn send(&mut self, site: usize, request: &Request) -> Option<Reply> {
        let reply = self.try_read(site, Caller::Root, request);
        if reply.is_none() {
            self.note_unanswered(request);
        }
        reply
    }

    /// Repeats a read-only request until it is answered. Ends the faults if they prevent an answer.
    pub fn read(&mut self, site: usize, request: &Request) -> Reply {
        for attempt in 1..=ATTEMPTS_MAX {
            if let Some(reply) = self.try_read(site, Caller::Root, request) {
                return reply;
            }
            assert!(
                self.is_disturbed,
                "nothing has failed, but this has no answer: {}",
                describe(request, None)
            );
            if attempt == ATTEMPTS_UNDER_FAULTS {
                self.end_faults(site);
            } else if attempt == 3 * ATTEMPTS_UNDER_FAULTS {
                self.become_quiet();
            }
            self.wait(100 * attempt.min(10) as u64);
        }
        panic!("site {site} never answers {}", describe(request, None));
    }

    pub fn get(&mut self, site: usize, target: &str) -> Reply {
        self.read(site, &Request::new("GET", target))
    }

    /// Repeats a change until it is answered. When this returns, no earlier attempt can still take effect.
    pub fn insist(&mut self, site: usize, request: &Request) -> Reply {
        self.eventually("a change is answered", |run| {
            run.send(site, request).ok_or_else(|| {
                run.become_quiet();
                describe(request, None)
            })
        })
    }

    /// Calls the engine of a random usable node directly. This covers the parts of the admin API that only
    /// the real daemon implements.
    pub fn call<T>(
        &mut self,
        site: usize,
        call: impl AsyncFnOnce(&Store) -> Result<T, ObjectError>,
    ) -> Result<T, String> {
        let node = self.some_node(site);
        self.call_node(site, node, call)
    }

    /// Like [`Run::call`], but on the given node, which need not be ready.
    pub fn call_node<T>(
        &self,
        site: usize,
        node: usize,
        call: impl AsyncFnOnce(&Store) -> Result<T, ObjectError>,
    ) -> Result<T, String> {
        let node = &self.sites[site].nodes[node];
        let store = node.store().ok_or("the node has not started")?;
        let result = node.machine.try_run(0, |_| call(&store)).map_err(|crashed| crashed.to_string())?;
        result.map_err(|error| error.to_string())
    }
}

/// A POST to the admin API.
pub fn admin(path: &str, body: Value) -> Request {
    Request::new("POST", path).body(body.to_string())
}

pub fn json_of<T: serde::de::DeserializeOwned>(reply: Reply) -> T {
    serde_json::from_slice(&reply.expect(200).body).unwrap()
}

/// Returns the error code in an S3 or admin API response, or an empty string. The status is ignored, because
/// slow requests report their errors with status 200.
pub fn code_of(reply: &Reply) -> String {
    let start = String::from_utf8_lossy(&reply.body[..reply.body.len().min(1000)]).into_owned();
    let between = |open: &str, close: &str| Some(start.split_once(open)?.1.split_once(close)?.0.to_owned());
    // In the response to DeleteObjects, the key comes first.
    between("<Error><Code>", "<")
        .or_else(|| between("</Key><Code>", "<"))
        .or_else(|| between("{\"code\":\"", "\""))
        .unwrap_or_default()
}

/// Returns whether a response states the definite outcome of its request.
pub fn is_answer(reply: &Reply) -> bool {
    let is_late_error = reply.status == 200 && !code_of(reply).is_empty();
    let is_temporary = matches!(code_of(reply).as_str(), "OperationAborted" | "ConditionalRequestConflict");
    reply.status != 503 && !is_late_error && !is_temporary
}

/// A request and its response, in one line.
pub fn describe(request: &Request, reply: Option<&Reply>) -> String {
    let text = |body: &[u8]| match std::str::from_utf8(body) {
        Ok(text) if text.len() < 400 => text.replace('\n', " "),
        _ => format!("{} bytes", body.len()),
    };
    let headers = request.headers.iter().filter(|(name, _)| name != "content-md5");
    let headers: String = headers.map(|(name, value)| format!(" {name}:{value}")).collect();
    let outcome = match reply {
        Some(reply) if reply.status >= 300 || !code_of(reply).is_empty() => {
            let body = String::from_utf8_lossy(&reply.body);
            format!("{} {}", reply.status, reply.element("Message").unwrap_or_else(|| body.into_owned()))
        }
        Some(reply) => format!("{} {}", reply.status, reply.header("x-amz-version-id").unwrap_or_default()),
        None => "no answer".to_owned(),
    };
    format!("{} {}{headers} {} -> {outcome}", request.method, request.target, text(&request.body))
}
