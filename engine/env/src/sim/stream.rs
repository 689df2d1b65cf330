//! Listeners and streams over the simulated network.
//!
//! What must hold: dropping a stream closes its end of the connection, even during an operation. After a
//! crash, the node's sockets do nothing.

use super::clock::nanos;
use super::disk_io::never;
use super::env::SimEnv;
use super::executor::Process;
use super::net::{Attempt, DroppedEnds, node_at};
use super::timeline::EndKey;
use super::world::World;
use crate::{Listener, Stream};
use std::cell::Cell;
use std::io::{self, ErrorKind, IoSlice, Write};
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Poll, Waker};
use std::time::Duration;

/// The interval between attempts to connect over a cut link, if exponential backoff is off.
const CONNECT_RETRY: Duration = Duration::from_millis(500);
/// The first interval between connection attempts if the intervals double each time
/// ([`super::NetworkOptions::backs_off`]).
const FIRST_CONNECT_RETRY: Duration = Duration::from_secs(1);
/// How often a listener that is being closed checks whether all connections were accepted.
const CLOSE_CHECK_INTERVAL: Duration = Duration::from_millis(1);

fn wake_all(wakes: Vec<Waker>) {
    for waker in wakes {
        waker.wake();
    }
}

impl SimEnv {
    /// Connects to a listener of this or another simulated node.
    pub async fn connect(&self, address: SocketAddr) -> io::Result<Stream> {
        Ok(Stream::Sim(SimStream::connect(self, address).await?))
    }

    pub(crate) fn attach(&self, detached: SimDetached) -> Stream {
        Stream::Sim(SimStream::attach(self, detached))
    }

    pub(crate) fn listen(&self, address: SocketAddr) -> io::Result<Listener> {
        Ok(Listener::Sim(SimListener::bind(self, address)?))
    }
}

/// A listening socket of one simulated core.
pub struct SimListener {
    world: Rc<World>,
    process: Process,
    core: usize,
    listener: u32,
}

impl SimListener {
    pub(super) fn bind(env: &SimEnv, address: SocketAddr) -> io::Result<SimListener> {
        let SimEnv { world, process, core, .. } = env;
        if !world.is_alive(*process) {
            return Err(ErrorKind::NotConnected.into());
        }
        let listener = world.network.borrow_mut().listen(*process, address)?;
        Ok(SimListener { world: world.clone(), process: *process, core: *core, listener })
    }

    pub(crate) async fn accept(&self) -> io::Result<SimStream> {
        let end = std::future::poll_fn(|cx| {
            if !self.world.is_alive(self.process) {
                self.world.assert_not_driving(self.process);
                return Poll::Pending;
            }
            poll_of(self.world.network.borrow_mut().accept(self.listener, cx.waker()))
        })
        .await?;
        Ok(SimStream::new(&self.world, self.process, end))
    }

    pub(crate) async fn close(&self) -> io::Result<()> {
        self.world.network.borrow_mut().refuse_new(self.listener);
        let env =
            SimEnv { world: self.world.clone(), process: self.process, core: self.core, flush_switch: None };
        while self.world.network.borrow().has_queued(self.listener) {
            env.sleep(CLOSE_CHECK_INTERVAL).await;
        }
        let waker = self.world.network.borrow_mut().close_listener(&self.world.timeline, self.listener);
        wake_all(waker.into_iter().collect());
        Ok(())
    }

    pub(crate) fn local_address(&self) -> io::Result<SocketAddr> {
        let network = self.world.network.borrow();
        network.listener_address(self.listener).ok_or_else(|| ErrorKind::NotConnected.into())
    }
}

impl Drop for SimListener {
    fn drop(&mut self) {
        self.world.network.borrow_mut().close_listener(&self.world.timeline, self.listener);
    }
}

fn poll_of<T>(attempt: Attempt<T>) -> Poll<io::Result<T>> {
    match attempt {
        Attempt::Done(value) => Poll::Ready(Ok(value)),
        Attempt::Wait => Poll::Pending,
        Attempt::Failed(kind) => Poll::Ready(Err(kind.into())),
    }
}

/// One end of a connection between simulated nodes.
pub struct SimStream {
    pub(crate) reading: SimReadHalf,
    pub(crate) writing: SimWriteHalf,
}

/// The read half of a simulated stream.
pub struct SimReadHalf {
    end: Rc<OpenEnd>,
}

/// The write half of a simulated stream.
pub struct SimWriteHalf {
    end: Rc<OpenEnd>,
}

/// One end of a simulated connection, which is closed when its last reference is dropped.
struct OpenEnd {
    world: Rc<World>,
    process: Process,
    key: EndKey,
    /// Whether the end was detached for another core, in which case dropping this value must not close it.
    detached: Cell<bool>,
}

impl Drop for OpenEnd {
    fn drop(&mut self) {
        // Skip the close after a crash, which has already closed all connections of the process.
        if self.world.is_alive(self.process) && !self.detached.get() {
            self.world.network.borrow_mut().close(&self.world.timeline, self.key);
        }
    }
}

/// One end of a simulated connection, detached so that it can be sent to another core.
pub struct SimDetached {
    process: Process,
    key: EndKey,
    dropped: Arc<DroppedEnds>,
    attached: bool,
}

impl Drop for SimDetached {
    fn drop(&mut self) {
        if !self.attached {
            self.dropped.push(self.process, self.key);
        }
    }
}

impl SimStream {
    fn new(world: &Rc<World>, process: Process, key: EndKey) -> SimStream {
        let end = Rc::new(OpenEnd { world: world.clone(), process, key, detached: Cell::new(false) });
        SimStream { reading: SimReadHalf { end: end.clone() }, writing: SimWriteHalf { end } }
    }

    /// Connects to `to`. Fails if nobody listens there, or if a link stays cut until the timeout.
    async fn connect(env: &SimEnv, to: SocketAddr) -> io::Result<SimStream> {
        let SimEnv { world, process, .. } = env;
        if !world.is_alive(*process) {
            return never(world, *process).await;
        }
        let here = process.node;
        let there = if to.ip().is_loopback() { Some(here) } else { node_at(to.ip()) };
        let (timeout, backs_off) = {
            let network = world.network.borrow();
            (network.options().connect_timeout, network.options().backs_off)
        };
        let deadline = world.now().saturating_add(nanos(timeout));
        let mut pause = if backs_off { FIRST_CONNECT_RETRY } else { CONNECT_RETRY };
        loop {
            if let Some(there) = there.filter(|there| (*there as usize) < world.nodes.borrow().len()) {
                let delay = world.network.borrow_mut().draw_delay(here, there);
                env.sleep(Duration::from_nanos(delay)).await;
                let cut = {
                    let network = world.network.borrow();
                    network.is_cut(here, there) || network.is_cut(there, here)
                };
                if !cut {
                    let mut wakes = Vec::new();
                    let end = world.network.borrow_mut().connect(*process, to, &mut wakes);
                    wake_all(wakes);
                    let stream = end.map(|end| SimStream::new(world, *process, end));
                    let delay = world.network.borrow_mut().draw_delay(there, here);
                    env.sleep(Duration::from_nanos(delay)).await;
                    return Ok(stream?);
                }
            }
            if world.now() >= deadline {
                return Err(ErrorKind::TimedOut.into());
            }
            env.sleep(pause).await;
            if backs_off {
                pause *= 2;
            }
        }
    }

    pub(crate) fn detach(self) -> SimDetached {
        let OpenEnd { world, process, key, detached } = &*self.reading.end;
        detached.set(true);
        SimDetached { process: *process, key: *key, dropped: world.dropped_ends.clone(), attached: false }
    }

    fn attach(env: &SimEnv, mut detached: SimDetached) -> SimStream {
        assert!(Arc::ptr_eq(&detached.dropped, &env.world.dropped_ends), "a stream stays in its simulation");
        assert_eq!(detached.process.node, env.process.node, "a stream stays on its node");
        detached.attached = true;
        SimStream::new(&env.world, detached.process, detached.key)
    }

    pub(crate) fn reset_on_close(&self, resets: bool) {
        let OpenEnd { world, key, .. } = &*self.reading.end;
        world.network.borrow_mut().reset_on_close(*key, resets);
    }

    pub(crate) fn peer_address(&self) -> io::Result<SocketAddr> {
        let OpenEnd { world, key, .. } = &*self.reading.end;
        world.network.borrow_mut().peer_address(*key).ok_or_else(|| ErrorKind::NotConnected.into())
    }
}

impl SimReadHalf {
    pub(crate) async fn readable(&mut self) -> io::Result<()> {
        Ok(())
    }

    pub(crate) async fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        let OpenEnd { world, process, key, .. } = &*self.end;
        std::future::poll_fn(|cx| {
            if !world.is_alive(*process) {
                world.assert_not_driving(*process);
                return Poll::Pending;
            }
            let mut wakes = Vec::new();
            let attempt = world.network.borrow_mut().read(*key, buf, cx.waker(), &mut wakes);
            wake_all(wakes);
            poll_of(attempt)
        })
        .await
    }
}

impl SimWriteHalf {
    pub(crate) fn reset_on_drop(&self) {
        let OpenEnd { world, key, .. } = &*self.end;
        world.network.borrow_mut().reset_on_close(*key, true);
    }

    pub(crate) async fn write_with(
        &mut self,
        mut write: impl FnMut(&mut dyn Write) -> io::Result<usize>,
    ) -> io::Result<usize> {
        let OpenEnd { world, process, .. } = &*self.end;
        std::future::poll_fn(|cx| {
            if !world.is_alive(*process) {
                world.assert_not_driving(*process);
                return Poll::Pending;
            }
            match write(&mut NoWait { end: &self.end, waker: cx.waker() }) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => Poll::Pending,
                done => Poll::Ready(done),
            }
        })
        .await
    }

    pub(crate) async fn write_all(&mut self, mut data: &[u8]) -> io::Result<()> {
        while !data.is_empty() {
            let written = self.write_with(|socket| socket.write(data)).await?;
            data = &data[written..];
        }
        Ok(())
    }

    pub(crate) async fn write_all_vectored(&mut self, data: &[&[u8]]) -> io::Result<()> {
        for slice in data {
            self.write_all(slice).await?;
        }
        Ok(())
    }

    pub(crate) async fn shutdown_write(&mut self) -> io::Result<()> {
        let OpenEnd { world, process, key, .. } = &*self.end;
        if !world.is_alive(*process) {
            return never(world, *process).await;
        }
        Ok(world.network.borrow_mut().shutdown_write(&world.timeline, *key)?)
    }
}

/// A non-blocking writer that sends only as much as fits into the connection's buffer. If the buffer is full,
/// `waker` is woken once there is room.
struct NoWait<'a> {
    end: &'a OpenEnd,
    waker: &'a Waker,
}

impl Write for NoWait<'_> {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        let OpenEnd { world, key, .. } = self.end;
        match world.network.borrow_mut().write(&world.timeline, *key, data, self.waker) {
            Attempt::Done(written) => Ok(written),
            Attempt::Wait => Err(ErrorKind::WouldBlock.into()),
            Attempt::Failed(kind) => Err(kind.into()),
        }
    }

    fn write_vectored(&mut self, parts: &[IoSlice<'_>]) -> io::Result<usize> {
        let parts: Vec<&[u8]> = parts.iter().map(|part| &**part).collect();
        self.write(&parts.concat())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
