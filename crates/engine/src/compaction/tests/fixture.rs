//! An engine with one compacted topic, a clock, and a model of what was written to it.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anabranch_core::Refused;
use anabranch_core::ids::{LogId, Now, Offset};
use anabranch_core::log::Log;
use anabranch_core::meta::{Command, Resource};
use anabranch_core::node::{Node, Options};
use anabranch_store::sim_disk::SimDisk;
use anabranch_store::{Durability, OpenError, Options as StoreOptions, Step, Store};
use anabranch_wire::batch::{BatchBuilder, BatchHeader, Compression, DecompressLimits, records};

use crate::compaction::{Cleaner, Pass, PassError, PassLimits, Progress, Work};
use crate::produce::Appended;
use crate::tests::{Tested, at, create};
use crate::undated::read_timed;
use crate::{Recovery, tell_store};

pub(super) const ROOT: &str = "/data";

/// Settings with which everything is due a millisecond after it was written.
pub(super) const EAGER: &[(&str, &str)] = &[("segment.ms", "1"), ("min.cleanable.dirty.ratio", "0")];

/// Offset, key and value; an empty key stands for none.
pub(super) type Entry = (Offset, String, Option<String>);

pub(super) struct Rig {
    pub(super) disk: Arc<SimDisk>,
    pub(super) engine: Tested,
    pub(super) log: LogId,
    pub(super) now: Now,
    pub(super) limits: PassLimits,
    pub(super) codec: Compression,
    pub(super) work: Work,
    /// Every record that was appended, committed or not.
    pub(super) written: Vec<Entry>,
    cleaner: Cleaner,
    durability: Durability,
}

pub(super) fn recovery(now: Now, configs: &[(&str, &str)]) -> Recovery {
    let configs = configs
        .iter()
        .map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
    let options = Options {
        configs: configs.collect(),
        started: now,
        ..Options::default()
    };
    Recovery::new(options).unwrap()
}

fn open(
    disk: &Arc<SimDisk>,
    now: Now,
    durability: Durability,
    configs: &[(&str, &str)],
) -> Result<Tested, OpenError> {
    let options = StoreOptions {
        segment_bytes: 64 << 10,
        cache_bytes: 16 << 10,
        spare_segments: 0,
        durability,
        ..StoreOptions::default()
    };
    let mut recovery = recovery(now, configs);
    let store = Store::open_manual(
        Path::new(ROOT),
        Arc::clone(disk) as Arc<_>,
        options,
        &mut recovery,
    )?;
    Ok(recovery.finish(now, Arc::new(store)))
}

impl Rig {
    pub(super) fn new(configs: &[(&str, &str)]) -> Self {
        Self::with(Durability::Durable, configs, true)
    }

    /// Without `is_started`, the directory is what a version without compaction wrote.
    pub(super) fn with(durability: Durability, configs: &[(&str, &str)], is_started: bool) -> Self {
        let disk = Arc::new(SimDisk::new(1));
        let mut engine = open(&disk, at(0), durability, &[]).unwrap();
        let _ = engine.note_retention_clock(at(0));
        if is_started {
            let _ = engine.start_compaction(at(0));
        }
        let configs: BTreeMap<_, _> = [("cleanup.policy", "compact")]
            .iter()
            .chain(configs)
            .copied()
            .collect();
        let log = create(&mut engine, &Vec::from_iter(configs));
        let mut rig = Self {
            disk,
            engine,
            log,
            now: at(1),
            limits: PassLimits {
                map_bytes_max: 1 << 20,
                step_bytes: 300,
                file_bytes_min: 1,
            },
            codec: Compression::None,
            work: Work::default(),
            written: Vec::new(),
            cleaner: Cleaner::new([3; 16]),
            durability,
        };
        rig.commit();
        rig
    }

    /// Starts a broker with these settings on `disk`, which holds this one's directory.
    pub(super) fn reopen(&self, disk: SimDisk, configs: &[(&str, &str)]) -> Result<Self, OpenError> {
        let disk = Arc::new(disk);
        let mut engine = open(&disk, self.now, self.durability, configs)?;
        let _ = engine.start_compaction(self.now);
        let end = engine.node().log(self.log).map_or(0, Log::next_offset);
        let written = self.written.iter().filter(|(offset, ..)| *offset < end);
        let mut rig = Self {
            disk,
            engine,
            written: written.cloned().collect(),
            cleaner: Cleaner::new([4; 16]),
            ..*self
        };
        rig.commit();
        Ok(rig)
    }

    pub(super) fn restarted(&self) -> Self {
        self.reopen(self.disk.power_cycle(1), &[]).unwrap()
    }

    pub(super) fn store(&self) -> &Store {
        self.engine.store()
    }

    pub(super) fn wait(&mut self, ms: u64) {
        self.now.mono_ms += ms;
        self.now.wall_ms += i64::try_from(ms).unwrap();
    }

    /// Commits what is queued. Returns false if the disk has failed.
    pub(super) fn commit(&mut self) -> bool {
        while self.store().commit_once() == Step::Committed {}
        if self.store().committed() < self.store().last() {
            return false;
        }
        let effects = crate::tests::commit(&mut self.engine);
        tell_store(self.engine.store(), &effects);
        true
    }

    pub(super) fn decide(&mut self, decide: impl FnOnce(&Node) -> Result<Vec<Command>, Refused>) {
        let _ = self
            .engine
            .update(self.now, |update| update.run(decide(update.node()).unwrap()));
        self.commit();
    }

    pub(super) fn configure(&mut self, key: &str, value: &str) {
        let mut configs = self.engine.node().topic_by_name("t").unwrap().configs.clone();
        configs.insert(key.to_owned(), value.to_owned());
        let resource = Resource::Topic("t".to_owned());
        self.decide(|_| Ok(vec![Command::SetConfigs { resource, configs }]));
    }

    /// Queues a batch of records such as `a=1 b`, where `b` is a tombstone.
    pub(super) fn queue(&mut self, mut builder: BatchBuilder, timestamp: i64, text: &str) -> Appended {
        let pairs = text
            .split(' ')
            .map(|word| word.split_once('=').map_or((word, None), |(k, v)| (k, Some(v))));
        builder.compression(self.codec, None);
        for (key, value) in pairs.clone() {
            let key = Some(key.as_bytes()).filter(|key| !key.is_empty());
            builder.append(timestamp, key, value.map(str::as_bytes), &[]);
        }
        let bytes = builder.finish().unwrap();
        let header = BatchHeader::parse(&bytes).unwrap();
        let appended = self.engine.append(self.now, self.log, &header, bytes).unwrap();
        if !appended.is_duplicate {
            let entries = pairs.zip(appended.base_offset..);
            self.written.extend(
                entries.map(|((key, value), offset)| (offset, key.to_owned(), value.map(str::to_owned))),
            );
        }
        appended
    }

    /// Commits one batch for each text, in one group.
    pub(super) fn write(&mut self, texts: &[&str]) {
        for text in texts {
            self.queue(BatchBuilder::new(), self.now.wall_ms, text);
        }
        self.commit();
    }

    pub(super) fn begin(&mut self) -> Option<Pass> {
        let candidates = self.engine.compaction_candidates(self.now);
        let store = self.engine.store();
        let due = self.cleaner.due_logs(store, self.now.mono_ms, &candidates);
        let candidate = candidates.into_iter().find(|one| due.contains(&one.log))?;
        self.cleaner
            .begin(store, self.now.mono_ms, candidate, self.limits)
            .unwrap()
    }

    pub(super) fn step(&mut self, pass: &mut Pass) -> Result<Progress, PassError> {
        let progress = pass.step(self.engine.store(), &mut self.work)?;
        if let Progress::Done(finished) = progress {
            let _ = self.engine.cleaned(self.now, finished);
            self.commit();
        }
        Ok(progress)
    }

    /// Runs a pass to its end. Returns whether it was worth it.
    pub(super) fn finish(&mut self, mut pass: Pass) -> Result<bool, PassError> {
        for _ in 0..10_000 {
            match self.step(&mut pass)? {
                Progress::More => {}
                progress => return Ok(progress != Progress::NotWorthIt),
            }
        }
        panic!("the pass does not end");
    }

    /// Runs passes while one is due, and returns their number.
    pub(super) fn try_clean(&mut self) -> Result<usize, PassError> {
        for passes in 0..1_000 {
            let is_done = self.begin().map(|pass| self.finish(pass)).transpose()?;
            if is_done != Some(true) || self.store().poisoned().is_some() {
                return Ok(passes);
            }
        }
        panic!("the log is due for ever");
    }

    /// Lets `ms` pass and compacts.
    pub(super) fn clean_after(&mut self, ms: u64) -> usize {
        self.wait(ms);
        self.try_clean().unwrap()
    }

    /// Writes snapshots, and frees and packs segments, as far as the disk works.
    pub(super) fn maintain(&mut self) {
        for _ in 0..2 {
            let lsn = self.engine.begin_snapshot(true);
            let snapshot = self.engine.continue_snapshot(usize::MAX).unwrap().finish();
            self.commit();
            let _ = self.store().write_snapshot(lsn, &snapshot);
        }
        while self.store().maintain().is_ok_and(|done| done.more) {}
    }

    /// Reads as a consumer does, from `from` to the high watermark.
    pub(super) fn read_from(&self, mut from: Offset) -> Vec<Entry> {
        let end = self.engine.node().log(self.log).unwrap().high_watermark();
        let mut entries = Vec::new();
        while from < end {
            let before = from;
            for batch in read_timed(self.store(), self.log, from..end, 500).unwrap() {
                let set = records(&batch.bytes, &DecompressLimits::of_size(1 << 20)).unwrap();
                let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
                let last = set.iter().last().expect("no batch is empty").unwrap();
                assert_eq!(set.offset_of(&last), batch.header.last_offset());
                for record in set
                    .iter()
                    .map(Result::unwrap)
                    .filter(|_| !batch.header.is_control())
                {
                    let key = record.key.map(text).unwrap_or_default();
                    let entry = (set.offset_of(&record), key, record.value.map(text));
                    entries.extend((entry.0 >= before).then_some(entry));
                }
                from = batch.header.next_offset();
            }
            assert!(
                from > before,
                "a consumer at {from} does not get to the end {end}"
            );
        }
        entries
    }

    pub(super) fn read(&self) -> Vec<Entry> {
        self.read_from(self.engine.node().log(self.log).unwrap().start())
    }

    /// Returns the log as text, such as `0:a=1 3:b`.
    pub(super) fn text(&self) -> String {
        let word = |(offset, key, value): Entry| match value {
            Some(value) => format!("{offset}:{key}={value}"),
            None => format!("{offset}:{key}"),
        };
        self.read().into_iter().map(word).collect::<Vec<_>>().join(" ")
    }

    /// Checks that records have their offsets, and that the log gives each key its latest value and no deleted key one.
    #[track_caller]
    pub(super) fn check(&self, context: &str) {
        let log = self.engine.node().log(self.log).unwrap();
        let read = self.read();
        assert!(read.is_sorted_by(|a, b| a.0 < b.0), "{context}: {read:?}");
        assert!(
            read.iter().all(|entry| self.written.contains(entry)),
            "{context}: {read:?}"
        );
        let table = |entries: &[Entry]| {
            let live = entries
                .iter()
                .filter(|entry| (log.start()..log.high_watermark()).contains(&entry.0));
            let mut table: BTreeMap<_, _> = live
                .cloned()
                .map(|(offset, key, value)| (key, (offset, value)))
                .collect();
            table.retain(|_, (_, value)| value.is_some());
            table
        };
        assert_eq!(table(&read), table(&self.written), "{context}");
    }

    /// Returns the files in the directory `clean`.
    pub(super) fn clean_paths(&self) -> Vec<PathBuf> {
        let files = self.disk.files().into_iter();
        files.filter(|path| path.starts_with("/data/clean")).collect()
    }
}
