//! Disk operations in virtual time.
//!
//! What must hold:
//! - An operation takes effect when it completes, whether or not its caller is still waiting.
//! - A crash terminates the operations in flight, and applies each of them fully, partly or not at all.
//! - For [`crash_at_io`](super::SimNode::crash_at_io), a mutating operation is counted when it starts.

use super::disk_op::{DiskAnswer, DiskOp, State};
use super::executor::{CrashKind, Process};
use super::file_system::FileSystem;
use super::timeline::{Event, Trace};
use super::world::World;
use crate::{DiskFaults, WriteMode};
use std::future::Future;
use std::io;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll};

impl World {
    /// Starts `op` on the node of `process`, and waits for its completion.
    pub(super) async fn disk(self: &Rc<Self>, process: Process, op: DiskOp) -> io::Result<DiskAnswer> {
        if !self.is_alive(process) {
            return never(self, process).await;
        }
        let slot = start(self, process, op);
        Ended { world: self, process, slot }.await
    }

    /// Completes the operation in `slot`, and applies its effect to the file system.
    pub(super) fn finish_disk_op(&self, slot: u32) {
        let mut ios = self.disk_ios.borrow_mut();
        let io = &mut ios.slots[slot as usize];
        let State::InFlight { op, fingerprint: (a, b), process, waker, crash_after, .. } =
            std::mem::replace(&mut io.state, State::Dead)
        else {
            unreachable!("the end of a disk operation is scheduled once, and cancelled by a crash");
        };
        let awaited = io.awaited;
        let answer = {
            let node = &mut self.nodes.borrow_mut()[process.node as usize];
            let answer = op.apply(&mut node.files, &mut node.disk_rng);
            if !awaited {
                close_opened(&answer, &mut node.files);
            }
            answer
        };
        self.timeline.trace(
            Trace::DiskEnd,
            a ^ u64::from(process.node) << 40,
            b ^ u64::from(answer.is_err()),
        );
        if !crash_after {
            io.state = State::Ended(answer);
        }
        if !awaited {
            ios.release(slot);
        }
        drop(ios);
        if crash_after {
            self.crash(process.node, CrashKind::PowerFailure);
        }
        if let Some(waker) = waker {
            waker.wake();
        }
    }
}

/// A future that never completes, for operations of a process that has crashed.
pub(super) async fn never<T>(world: &Rc<World>, process: Process) -> T {
    std::future::poll_fn(|_| {
        world.assert_not_driving(process);
        Poll::Pending
    })
    .await
}

fn start(world: &World, process: Process, op: DiskOp) -> u32 {
    let (a, b) = op.fingerprint();
    world.timeline.trace(Trace::DiskStart, a ^ u64::from(process.node) << 40, b);
    let mut nodes = world.nodes.borrow_mut();
    let node = &mut nodes[process.node as usize];
    let number = op.disk(&node.files);
    let disk = &mut node.files.disks[number];
    let now = world.now();
    let transfer = op.transfer();
    if let Some((file, offset, bytes)) = transfer {
        disk.counts.seeks += u64::from(disk.head.transfer(file, offset, bytes, now));
    }
    let is_queued = transfer.is_some() || matches!(op, DiskOp::Flush { .. });
    let queued_nanos = if is_queued { disk.head.queued_nanos(now) } else { 0 };
    let DiskFaults { slow_factor, delay_ms, flush_delay_ms, .. } = disk.faults;
    let is_flush = matches!(op, DiskOp::Flush { .. } | DiskOp::Change { mode: WriteMode::Flushed, .. });
    let delay_ms = delay_ms + if is_flush { flush_delay_ms } else { 0 };
    let is_large_read = matches!(op, DiskOp::Read { len, .. } if len >= 64 << 10);
    let delay_ms = delay_ms + if is_large_read { disk.read_delay_ms } else { 0 };
    let duration = world.options.disk_latency.draw(&op, slow_factor, &mut node.disk_rng);
    let duration = duration + u64::from(delay_ms) * 1_000_000 + queued_nanos;
    let mut crash_now = false;
    let mut crash_after = false;
    if op.is_changing() {
        node.changing_ios += 1;
        if node.crash_at_io == Some(node.changing_ios) {
            crash_now = node.disk_rng.one_in(2);
            crash_after = !crash_now;
        }
    }
    drop(nodes);
    let mut ios = world.disk_ios.borrow_mut();
    let slot = ios.add(State::Free);
    let timer = world.timeline.schedule(world.now() + duration, Event::Disk(slot));
    ios.slots[slot as usize].state =
        State::InFlight { op, fingerprint: (a, b), process, waker: None, timer, crash_after };
    drop(ios);
    if crash_now {
        world.crash(process.node, CrashKind::PowerFailure);
    }
    slot
}

/// A future that waits for a disk operation to complete. Dropping the future does not cancel the operation.
struct Ended<'a> {
    world: &'a Rc<World>,
    process: Process,
    slot: u32,
}

impl Future for Ended<'_> {
    type Output = io::Result<DiskAnswer>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        if !self.world.is_alive(self.process) {
            self.world.assert_not_driving(self.process);
            return Poll::Pending;
        }
        let mut ios = self.world.disk_ios.borrow_mut();
        let io = &mut ios.slots[self.slot as usize];
        match &mut io.state {
            State::InFlight { waker, .. } => {
                match waker {
                    Some(waker) => waker.clone_from(cx.waker()),
                    None => *waker = Some(cx.waker().clone()),
                }
                Poll::Pending
            }
            State::Ended(_) => match std::mem::replace(&mut io.state, State::Dead) {
                State::Ended(answer) => Poll::Ready(answer),
                _ => unreachable!("matched just above"),
            },
            State::Dead | State::Free => unreachable!("polled after its end"),
        }
    }
}

impl Drop for Ended<'_> {
    fn drop(&mut self) {
        let mut ios = self.world.disk_ios.borrow_mut();
        let io = &mut ios.slots[self.slot as usize];
        if matches!(io.state, State::InFlight { .. }) {
            io.awaited = false;
            return;
        }
        // Close a file that was opened but never handed to the caller. This is skipped after a crash, which
        // has already closed all files.
        if let State::Ended(answer) = &io.state
            && self.world.is_alive(self.process)
        {
            close_opened(answer, &mut self.world.nodes.borrow_mut()[self.process.node as usize].files);
        }
        ios.release(self.slot);
    }
}

/// If `answer` contains a newly opened file, closes that file, because the caller has stopped waiting for it.
fn close_opened(answer: &io::Result<DiskAnswer>, files: &mut FileSystem) {
    if let Ok(DiskAnswer::Opened(handle)) = answer {
        files.close_handle(handle.ino);
    }
}
