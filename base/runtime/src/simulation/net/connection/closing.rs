//! Connection teardown by close, reset or power loss, and retransmission after a network partition.

use super::{Connection, HELD, NetContext, Segment, SegmentKind, SocketHalf};
use crate::{
    observe::name_hash,
    simulation::{
        executor::ScheduledAction,
        net::{LATE_BYTES_NS, SECOND},
        random::{draw, prf},
        trace::NetworkEventKind,
    },
};

impl Connection {
    /// Handles the process dropping one half of an endpoint.
    pub(in crate::simulation::net) fn drop_half(&mut self, ctx: &mut NetContext<'_>, end: usize, half: SocketHalf) {
        let side = &mut self.ends[end];
        match half {
            SocketHalf::Read if side.writes => side.reads = false,
            SocketHalf::Write if side.reads => {
                side.writes = false;
                self.finish(ctx, end);
            }
            SocketHalf::Read | SocketHalf::Write => self.close(ctx, end),
        }
    }

    /// Sends a FIN from `end`, unless that direction is already closed.
    pub(in crate::simulation::net) fn finish(&mut self, ctx: &mut NetContext<'_>, end: usize) {
        let to = 1 - end;
        if !self.flows[to].finished && self.ends[end].error.is_none() {
            self.send_control(ctx, to, SegmentKind::Fin);
        }
    }

    /// Closes an endpoint that its process no longer owns: sends a reset if there are unread bytes, and a FIN
    /// otherwise. Data sent earlier may arrive late.
    pub(in crate::simulation::net) fn close(&mut self, ctx: &mut NetContext<'_>, end: usize) {
        let to = 1 - end;
        let unread = self.flows[end].unread > 0;
        let side = &mut self.ends[end];
        if !side.is_owned() {
            return; // already closed
        }
        side.reads = false;
        side.writes = false;
        side.reader = None;
        side.writer = None;
        self.discard(end);
        if !self.ends[to].is_owned() {
            return; // the peer is closed too
        }
        self.delay_late_bytes(ctx, to);
        if unread && self.ends[end].error.is_none() {
            self.send_reset(ctx, to);
        } else {
            self.finish(ctx, end);
        }
    }

    /// Resets a connection that the server process will never accept.
    pub(in crate::simulation::net) fn refuse(&mut self, ctx: &mut NetContext<'_>) {
        self.send_reset(ctx, 0);
        self.close(ctx, 1);
    }

    /// For one in five connections, delays the bytes in flight at a close or a crash by up to `LATE_BYTES_NS`.
    fn delay_late_bytes(&mut self, ctx: &mut NetContext<'_>, to: usize) {
        let now = ctx.sim.now.get();
        let random = |part| prf(ctx.sim.seed, &[name_hash("net.late"), self.key, to as u64, part]);
        let chance = random(0);
        let extra = random(1);
        let flow = &mut self.flows[to];
        if !chance.is_multiple_of(5) || flow.in_flight == 0 || flow.last_at == HELD {
            return;
        }
        let extra = extra % LATE_BYTES_NS;
        let mut executor = ctx.sim.executor.borrow_mut();
        for segment in flow.segments.iter_mut().skip(flow.delivered).filter(|segment| segment.at > now) {
            segment.at = (segment.at + extra).min(now + LATE_BYTES_NS);
            flow.last_at = segment.at;
            executor.push(
                segment.at,
                self.key ^ to as u64,
                ScheduledAction::Deliver { connection: ctx.id, end: to as u8 },
            );
        }
    }

    /// Handles a power loss on the endpoint's node: no FIN or reset is sent, and data awaiting retransmission is lost.
    pub(in crate::simulation::net) fn power_off(&mut self, ctx: &mut NetContext<'_>, end: usize) {
        let to = 1 - end;
        let side = &mut self.ends[end];
        if side.powered_off {
            return;
        }
        side.reads = false;
        side.writes = false;
        side.reader = None;
        side.writer = None;
        side.powered_off = true;
        self.discard(end);
        self.lose_undelivered(ctx, end);
        if self.flows[end].unacknowledged > 0 {
            self.start_retransmit_timer(ctx, end);
        }
        // The held segments of the outgoing flow will never be retransmitted.
        let flow = &mut self.flows[to];
        if flow.last_at == HELD {
            let held = |segment: &Segment| segment.at == HELD;
            let lost: usize = flow.segments.iter().filter(|s| held(s)).map(Segment::size).sum();
            flow.segments.retain(|segment| !held(segment));
            flow.in_flight -= lost;
            flow.last_at = flow.segments.back().map_or(0, |segment| segment.at);
            self.record(ctx, end, NetworkEventKind::Dropped, to, lost);
        }
        self.delay_late_bytes(ctx, to);
    }

    /// Handles a boot after a power loss: the node has no state for this connection, so it responds to the peer's
    /// retransmission with a reset.
    pub(in crate::simulation::net) fn boot(&mut self, ctx: &mut NetContext<'_>, end: usize) {
        if !std::mem::take(&mut self.ends[end].powered_off) || self.flows[end].unacked_since.take().is_none() {
            return;
        }
        let wait = draw("net.boot", self.key, end as u64) % SECOND;
        let to = 1 - end;
        self.flows[to].last_at = self.flows[to].last_at.max(ctx.sim.now.get() + wait);
        self.send_reset(ctx, to);
    }

    // ------------------------------------------------------------ network partitions

    /// Holds the segments in flight from `end` until they can be retransmitted.
    pub(in crate::simulation::net) fn hold_undelivered(&mut self, ctx: &mut NetContext<'_>, end: usize) {
        let to = 1 - end;
        let flow = &mut self.flows[to];
        let mut any = false;
        for segment in flow.segments.iter_mut().skip(flow.delivered) {
            segment.at = HELD;
            any = true;
        }
        if any {
            flow.last_at = HELD;
            self.start_retransmit_timer(ctx, to);
        }
    }

    /// Handles the reopening of the link from `end` to its peer: sends the held segments after `wait` nanoseconds, and
    /// delivers acknowledgements.
    pub(in crate::simulation::net) fn release(&mut self, ctx: &mut NetContext<'_>, end: usize, wait: u64) {
        let to = 1 - end;
        self.send_held(ctx, to, wait);
        if !self.ends[end].powered_off {
            // The acknowledgements from `end` use the same link as its data.
            let flow = &mut self.flows[end];
            if std::mem::take(&mut flow.unacknowledged) > 0 {
                if flow.last_at != HELD {
                    flow.unacked_since = None;
                }
                ctx.effects.wake.extend(self.ends[to].writer.take());
            }
        }
    }
}
