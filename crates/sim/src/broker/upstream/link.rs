//! A node's way to the state partition. The product's journal code runs on it, as futures that events poll.
//!
//! A request may be slow, get lost, lose its response, or reach Kafka after the node has given it up.

use std::cell::RefCell;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use anabranch_upstream::Failure;
use anabranch_upstream::journal::{Error, Medium};
use anabranch_wire::ErrorCode;

use super::kafka::{Kafka, Meaning};
use super::{Happening, Mutant, Step};
use crate::run::Ctx;
use crate::sights::Sight;
use crate::world::World;

/// After so long a node gives a request up if it is cut off, in milliseconds.
const TIMEOUT_MS: u64 = 2_000;

/// Journal code under way.
pub(super) type Task<T> = Pin<Box<dyn Future<Output = T>>>;

#[derive(Debug)]
pub(super) enum Request {
    Bounds,
    Append(Vec<u8>, Meaning),
    /// The offset, and how many milliseconds it may wait.
    Read(i64, u64),
    Trim(i64),
}

#[derive(Debug)]
pub(super) enum Response {
    Bounds(i64, i64),
    Appended(i64),
    Records(Vec<(i64, Vec<u8>)>),
    Failed(ErrorCode),
    Slept,
}

#[derive(Debug)]
struct State {
    /// Since the start of the run.
    now: Duration,
    outbox: Vec<Request>,
    sleep_until: Option<Duration>,
    response: Option<Response>,
    /// What the records mean that are appended now.
    meaning: Meaning,
    /// The offset of the last claim that Kafka has acknowledged.
    term: i64,
    /// Until then no response arrives, in milliseconds since the start of the run.
    cut_off_until_ms: u64,
}

#[derive(Clone, Debug)]
pub(super) struct Link {
    pub(super) life: u64,
    /// How many requests of a hundred fail.
    failing_percent: u64,
    mutant: Option<Mutant>,
    state: Rc<RefCell<State>>,
}

fn latency_us(world: &mut World) -> u64 {
    match world.rng.percent(3) {
        true => world.rng.between(5_000, 150_000),
        false => world.rng.between(200, 4_000),
    }
}

impl Link {
    pub(super) fn new(life: u64, failing_percent: u64, mutant: Option<Mutant>) -> Self {
        let state = State {
            now: Duration::ZERO,
            outbox: Vec::new(),
            sleep_until: None,
            response: None,
            meaning: Meaning::Claim,
            term: -1,
            cut_off_until_ms: 0,
        };
        Self {
            life,
            failing_percent,
            mutant,
            state: Rc::new(RefCell::new(state)),
        }
    }

    pub(super) fn term(&self) -> i64 {
        self.state.borrow().term
    }

    /// Says what the next records mean.
    pub(super) fn announce(&self, meaning: Meaning) {
        self.state.borrow_mut().meaning = meaning;
    }

    pub(super) fn cut_off_until(&self, until_ms: u64) {
        self.state.borrow_mut().cut_off_until_ms = until_ms;
    }

    /// Takes the response to the one request in flight. The task sees it at its next poll.
    pub(super) fn receive(&self, response: Response) {
        self.state.borrow_mut().response = Some(response);
    }

    /// Lets a task run until it waits, and sends its requests. Only in the time of faults do they fail.
    pub(super) fn poll<T>(&self, ctx: &mut Ctx<'_>, task: &mut Task<T>, is_calm: bool) -> Option<T> {
        self.state.borrow_mut().now = Duration::from_micros(ctx.world.now_us());
        let polled = task.as_mut().poll(&mut Context::from_waker(Waker::noop()));
        let mut state = self.state.borrow_mut();
        if let Some(deadline) = state.sleep_until.take() {
            let slept = Step::Respond(Response::Slept);
            ctx.world
                .at_us(deadline.as_micros() as u64, Happening::event(self.life, slept));
        }
        for request in std::mem::take(&mut state.outbox) {
            let cut_off_ms = state.cut_off_until_ms.saturating_sub(ctx.world.elapsed_ms());
            if matches!(request, Request::Trim(_)) {
                let late_us = ctx.world.rng.below(1_000_000);
                self.send(ctx, late_us, request, false);
            } else if !is_calm && (cut_off_ms > 0 || ctx.world.rng.percent(self.failing_percent)) {
                self.fail(ctx, request, cut_off_ms);
            } else {
                self.send(ctx, 0, request, true);
            }
        }
        match polled {
            Poll::Ready(result) => Some(result),
            Poll::Pending => None,
        }
    }

    fn send(&self, ctx: &mut Ctx<'_>, late_us: u64, request: Request, is_answered: bool) {
        let delay_us = late_us + latency_us(ctx.world);
        let step = Step::Arrive { request, is_answered };
        ctx.world.after_us(delay_us, Happening::event(self.life, step));
    }

    /// The node gets a timeout. The request reaches Kafka at once, much later, or never.
    fn fail(&self, ctx: &mut Ctx<'_>, request: Request, cut_off_ms: u64) {
        let timeout_ms = match cut_off_ms {
            0 => ctx.world.rng.between(1, 300),
            _ => cut_off_ms.min(TIMEOUT_MS),
        };
        let failed = Step::Respond(Response::Failed(ErrorCode::RequestTimedOut));
        ctx.world
            .after_ms(timeout_ms, Happening::event(self.life, failed));
        match ctx.world.rng.below(3) {
            0 => self.send(ctx, 0, request, false),
            1 => {
                let late_ms = timeout_ms + ctx.world.rng.below(cut_off_ms + 1_000);
                self.send(ctx, late_ms * 1_000, request, false);
            }
            _ => {}
        }
    }

    async fn response(&self) -> Response {
        let take = || self.state.borrow_mut().response.take();
        std::future::poll_fn(|_| take().map_or(Poll::Pending, Poll::Ready)).await
    }

    async fn call(&self, request: Request) -> Result<Response, Failure> {
        self.state.borrow_mut().outbox.push(request);
        match self.response().await {
            Response::Failed(error) => Err(Failure::Rejected(error)),
            response => Ok(response),
        }
    }

    fn is_claiming(&self) -> bool {
        matches!(self.state.borrow().meaning, Meaning::Claim)
    }
}

impl Medium for Link {
    type Instant = Duration;

    fn now(&self) -> Duration {
        self.state.borrow().now
    }

    async fn sleep_until(&self, deadline: Duration) {
        if !(self.mutant == Some(Mutant::LeaseNotAwaited) && self.is_claiming()) {
            self.state.borrow_mut().sleep_until = Some(deadline);
            self.response().await;
        }
    }

    async fn bounds(&self) -> Result<(i64, i64), Failure> {
        match self.call(Request::Bounds).await? {
            Response::Bounds(start, end) => Ok((start, end)),
            other => unreachable!("{other:?} has no bounds"),
        }
    }

    async fn append(&self, value: &[u8]) -> Result<i64, Failure> {
        let meaning = self.state.borrow().meaning.clone();
        let Response::Appended(offset) = self.call(Request::Append(value.to_vec(), meaning)).await? else {
            unreachable!("an append gets an offset");
        };
        if self.is_claiming() {
            self.state.borrow_mut().term = offset;
        }
        Ok(offset)
    }

    async fn read(&self, offset: i64, wait_ms: i32) -> Result<Vec<(i64, Vec<u8>)>, Error> {
        let request = Request::Read(offset, wait_ms.unsigned_abs().into());
        let Response::Records(mut records) = self.call(request).await? else {
            unreachable!("a read gets records");
        };
        if self.mutant == Some(Mutant::GapUnread) && !self.is_claiming() {
            records.iter_mut().for_each(|(_, value)| value.clear());
        }
        Ok(records)
    }

    fn trim(&self, offset: i64) {
        self.state.borrow_mut().outbox.push(Request::Trim(offset));
    }

    fn corrupt(&self, why: &str) -> Error {
        Error::Unusable(why.to_owned())
    }
}

/// Carries a request out in Kafka, and sends the response if it is to arrive.
pub(super) fn serve(ctx: &mut Ctx<'_>, kafka: &mut Kafka, life: u64, request: Request, is_answered: bool) {
    let mut delay_us = latency_us(ctx.world);
    let response = match request {
        Request::Bounds => {
            let (start, end) = kafka.state_bounds();
            Response::Bounds(start, end)
        }
        Request::Append(value, meaning) => Response::Appended(kafka.append_state(ctx, value, &meaning)),
        Request::Read(offset, wait_ms) => match kafka.read_state(offset, 1 + ctx.world.rng.index(200)) {
            Some(records) => {
                delay_us += if records.is_empty() { wait_ms * 1_000 } else { 0 };
                Response::Records(records)
            }
            None => Response::Failed(ErrorCode::OffsetOutOfRange),
        },
        Request::Trim(offset) => {
            ctx.saw(Sight::StateTrimmed);
            return kafka.trim_state(offset);
        }
    };
    if is_answered {
        ctx.world
            .after_us(delay_us, Happening::event(life, Step::Respond(response)));
    }
}
