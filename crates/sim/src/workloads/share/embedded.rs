//! The embedded broker as the back end of `--share`.

use std::ops::Range;

use anabranch_core::group::Caller;
use anabranch_core::ids::{LogId, Lsn, Now, Offset, TopicId};
use anabranch_core::node::Node;
use anabranch_core::share::Shares;
use anabranch_engine::GroupClock;
use anabranch_engine::share::{Done, ShareFetch, Step};
use anabranch_engine::slices::{FromDisk, InMemory, ScanCache, Source};
use anyhow::{Result, ensure};
use bytes::Bytes;

use super::Plan;
use super::backend::{
    Backend, GROUP, LETTERS, LETTERS_NAME, Later, Life, Status, TOPIC, TOPIC_NAME, at_once, conditions,
    set_up,
};
use crate::broker::SteppedBroker;
use crate::rng::Rng;

impl Backend for SteppedBroker {
    const CAN_GROW: bool = true;

    fn start(seed: u64, plan: &Plan) -> Result<Self> {
        let mut broker = Self::new(seed, &[], plan.cache_bytes)?;
        broker.run(set_up(broker.now, plan)?);
        if plan.grows {
            broker.share(0, |shares| {
                shares.ensure_group(GROUP)?;
                (0..plan.partitions).try_for_each(|index| shares.reset(GROUP, TOPIC_NAME, index, 0))
            })?;
        }
        broker.commit();
        Ok(broker)
    }

    fn pass(&mut self, ms: u64) -> Result<(Now, Vec<LogId>)> {
        self.now.mono_ms += ms;
        if self
            .engine
            .next_deadline()
            .is_some_and(|at_ms| at_ms <= self.now.mono_ms)
        {
            self.woken.extend(self.engine.on_time(self.now).look_again);
        }
        Ok((self.now, std::mem::take(&mut self.woken)))
    }

    fn has_news(&self) -> bool {
        self.has_uncommitted()
    }

    fn commit(&mut self) {
        Self::commit(self);
    }

    fn durable(&self) -> &Node {
        self.engine.node()
    }

    /// Cuts the power.
    fn fail(&mut self, rng: &mut Rng, is_committed: bool) -> Result<()> {
        let before = is_committed.then(|| crate::broker::portions::snapshot(&mut self.engine));
        if let Some((lsn, snapshot)) = before.as_ref().filter(|_| rng.percent(50)) {
            self.engine.store().write_snapshot(*lsn, snapshot)?;
        }
        self.cut_power(rng.bits())?;
        ensure!(
            before.is_none_or(|(_, snapshot)| self.engine.node().snapshot() == snapshot),
            "replay: the state differs after a restart"
        );
        Ok(())
    }

    fn owner(&self) -> Option<Life> {
        Some(self.life)
    }

    fn status(&self, life: Life) -> Status {
        if life == self.life {
            Status::Running
        } else {
            Status::Ended
        }
    }

    fn may_send(&self, _: Life, after: Lsn) -> bool {
        after <= self.engine.store().committed()
    }

    fn share<T>(&mut self, _: Life, work: impl FnOnce(&mut Shares<'_>) -> T) -> T {
        let (result, outcome) = self.engine.share(self.now, work);
        self.woken.extend(outcome.look_again);
        result
    }

    fn advance(&mut self, _: Life, fetch: &mut ShareFetch, done: Done) -> (Step, Lsn) {
        let (clock, caller) = (GroupClock::starting_at(Lsn(0)), Caller::default());
        let (step, outcome) = fetch.advance(&mut self.engine, &conditions(self.now, &clock, &caller), done);
        self.woken.extend(outcome.look_again);
        (step, outcome.after)
    }

    fn read<T>(&self, _: Life, may_wait: bool, work: impl FnOnce(&dyn Source, &ScanCache) -> T) -> T {
        if may_wait {
            work(&FromDisk(self.engine.store()), &self.cache)
        } else {
            work(&InMemory(self.engine.store()), &self.cache)
        }
    }

    fn write_letters(&mut self, _: Life, index: i32, batch: Bytes) -> Later<Option<Lsn>> {
        at_once(self.append(LETTERS, index, batch).ok())
    }

    fn offsets(&self, topic: TopicId, index: i32) -> Range<Offset> {
        let log = self.log(topic, index);
        log.start()..log.high_watermark()
    }

    fn next_offset(&self, index: i32) -> Offset {
        self.log(TOPIC, index).next_offset()
    }

    fn produce(&mut self, index: i32, batch: Bytes) -> Result<()> {
        self.append(TOPIC, index, batch).map(drop)
    }

    fn grow(&mut self, partitions: i32) -> Result<()> {
        for name in [TOPIC_NAME, LETTERS_NAME] {
            self.run(self.engine.node().create_partitions(name, partitions, None)?);
        }
        Ok(())
    }

    fn delete_below(&mut self, index: i32, offset: Offset) -> Result<bool> {
        let (commands, _) = self
            .engine
            .node()
            .delete_records(self.log(TOPIC, index).id(), offset)?;
        self.run(commands);
        Ok(true)
    }

    fn letters(&self, index: i32, from: Offset) -> Result<Vec<Bytes>> {
        let log = self.log(LETTERS, index);
        Ok(FromDisk(self.engine.store()).read(log.id(), from, log.high_watermark(), 1 << 20)?)
    }
}
