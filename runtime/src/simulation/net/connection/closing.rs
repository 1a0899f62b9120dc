//! How a connection ends, in order and otherwise, and how it lives through a cut.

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
    /// The process lets go of one direction.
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

    /// Ends the direction from `end` in order.
    pub(in crate::simulation::net) fn finish(&mut self, ctx: &mut NetContext<'_>, end: usize) {
        let to = 1 - end;
        if !self.flows[to].finished && self.ends[end].error.is_none() {
            self.send_control(ctx, to, SegmentKind::Fin);
        }
    }

    /// The kernel closes an end that no process holds any more: a reset if bytes were left unread, an orderly end if
    /// not. What was sent before may arrive late.
    pub(in crate::simulation::net) fn close(&mut self, ctx: &mut NetContext<'_>, end: usize) {
        let (to, unread) = (1 - end, self.flows[end].unread > 0);
        let side = &mut self.ends[end];
        if !side.is_owned() {
            return; // closed before
        }
        (side.reads, side.writes, side.reader, side.writer) = (false, false, None, None);
        self.discard(end);
        if !self.ends[to].is_owned() {
            return; // nobody is left to notice
        }
        self.delay_late_bytes(ctx, to);
        if unread && self.ends[end].error.is_none() {
            self.send_reset(ctx, to);
        } else {
            self.finish(ctx, end);
        }
    }

    /// The server's process will never accept it: its kernel breaks it off.
    pub(in crate::simulation::net) fn refuse(&mut self, ctx: &mut NetContext<'_>) {
        self.send_reset(ctx, 0);
        self.close(ctx, 1);
    }

    /// What was sent before a close or a crash may arrive long after it, now and then.
    fn delay_late_bytes(&mut self, ctx: &mut NetContext<'_>, to: usize) {
        let now = ctx.sim.now.get();
        let random = |part| prf(ctx.sim.seed, &[name_hash("net.late"), self.key, to as u64, part]);
        let (chance, extra) = (random(0), random(1));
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

    /// The machine under an end loses its power: it says nothing, and what its kernel was to send again is gone.
    pub(in crate::simulation::net) fn power_off(&mut self, ctx: &mut NetContext<'_>, end: usize) {
        let to = 1 - end;
        let side = &mut self.ends[end];
        if side.powered_off {
            return;
        }
        (side.reads, side.writes, side.reader, side.writer, side.powered_off) = (false, false, None, None, true);
        self.discard(end);
        self.lose_undelivered(ctx, end);
        if self.flows[end].unacknowledged > 0 {
            self.start_retransmit_timer(ctx, end);
        }
        // Of what it sent, the held part is lost with it.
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

    /// A machine that is back knows nothing of this connection: it answers with a reset what its peer sends again.
    pub(in crate::simulation::net) fn boot(&mut self, ctx: &mut NetContext<'_>, end: usize) {
        if !std::mem::take(&mut self.ends[end].powered_off) || self.flows[end].unacked_since.take().is_none() {
            return;
        }
        let wait = draw("net.boot", self.key, end as u64) % SECOND;
        let to = 1 - end;
        self.flows[to].last_at = self.flows[to].last_at.max(ctx.sim.now.get() + wait);
        self.send_reset(ctx, to);
    }

    // ------------------------------------------------------------ cut and healed

    /// Loses what is under way from `end`; the kernel will send it again.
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

    /// The way from `end` to its peer is open again: what was held leaves after `wait`, and acknowledgements arrive.
    pub(in crate::simulation::net) fn release(&mut self, ctx: &mut NetContext<'_>, end: usize, wait: u64) {
        let to = 1 - end;
        if self.flows[to].last_at == HELD && !self.ends[to].powered_off {
            let before = self.flows[to].segments.iter().rev().find(|segment| segment.at != HELD);
            self.flows[to].last_at = before.map_or(0, |segment| segment.at);
            let key = self.next_packet_key(to);
            let at = self.arrival(ctx, to, self.flows[to].in_flight, key);
            if at != HELD {
                let at = at + wait;
                let flow = &mut self.flows[to];
                (flow.last_at, flow.unacked_since) = (at, None);
                flow.segments.iter_mut().filter(|segment| segment.at == HELD).for_each(|segment| segment.at = at);
                self.schedule_delivery(ctx, to, at);
            }
        }
        if !self.ends[end].powered_off {
            // Acknowledgements travel the same way as what `end` sends.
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
