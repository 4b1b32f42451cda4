//! One run: rounds of all contenders in turn, forwards and backwards, one alive at a time.

use crate::broker::{Broker, Contender, Places};
use crate::case::{
    Numbers, Scale, clients, compaction, latency, life, scripts, security, throughput, transactions,
};
use crate::elastic;
use crate::machine::{Probes, level_the_field, wait_until_quiet};
use crate::report::{BASELINE, Round};
use crate::results::Results;
use crate::say;
use crate::table::{MAIN_ROWS, wanted};
use anyhow::{Context, Result};
use std::path::{Path, PathBuf};
use std::time::Instant;

/// Gigabytes touched and freed before each contender.
const LEVEL_GB: usize = 6;

/// The ids that share one broker, so that Kafka's JVM is warmed up once.
const LOADS: &str = "P1 P2 P3 P4 P5 P6 P8 C1 C2 U1 L1 L2 L3";

/// What a run measures.
pub(crate) struct Plan {
    pub(crate) places: Places,
    /// A second binary of Anabranch, which takes Kafka's turns.
    pub(crate) baseline: Option<PathBuf>,
    pub(crate) scale: Scale,
    /// Smaller loads for elastic groups.
    pub(crate) quick: bool,
    /// Whether the machine is taken as it is.
    pub(crate) hurry: bool,
    /// Ids to measure; all if empty.
    pub(crate) only: Vec<String>,
    /// Names of the contenders; all if empty.
    pub(crate) who: Vec<String>,
    /// The handovers with which E2 is measured.
    pub(crate) handovers: Vec<elastic::Handover>,
}

impl Plan {
    /// Returns whether a contender is measured for an id.
    pub(crate) fn wants(&self, who: Contender, id: &str) -> bool {
        let mut rows = MAIN_ROWS.iter().filter(|row| row.id == id);
        let is_main = rows.any(|row| row.who == who || row.against.other() == Some(who));
        wanted(&self.who, who.name()) && wanted(&self.only, id) && (is_main || !self.scale.is_main_only)
    }

    /// Returns the cases of a contender, each as the ids that it measures.
    pub(crate) fn cases(&self, who: Contender) -> Vec<&'static str> {
        let mut cases = vec![LOADS];
        if matches!(who, Contender::Durable | Contender::KafkaStock) {
            cases.extend(["S1 M1", "M2", "M3", "R1", "W1", "T1", "X1", "R2"]);
            cases.extend(elastic::IDS);
        }
        if who == Contender::Durable {
            cases.extend(["X2", "N1"]);
        }
        cases.retain(|ids| ids.split(' ').any(|id| self.wants(who, id)));
        cases
    }

    /// Measures the cases that `results` lacks, and saves it to `progress` after each. A case that fails is noted in
    /// its round, and the others continue. Returns whether all cases have their numbers.
    pub(crate) fn run(&self, results: &mut Results, progress: Option<&Path>) -> Result<bool> {
        let mut turns = Vec::from(Contender::ALL.map(|who| (who.name(), who, self.places.clone())));
        if let Some(binary) = self.baseline.clone() {
            turns.push((
                BASELINE,
                Contender::Durable,
                Places {
                    binary,
                    ..self.places.clone()
                },
            ));
        }
        results
            .rounds
            .resize_with(self.scale.rounds as usize, Round::default);
        let (began, minutes_before, mut is_whole) = (Instant::now(), results.minutes, true);
        for number in 0..results.rounds.len() {
            for (name, who, places) in &turns {
                let mut cases = self.cases(*who);
                cases.retain(|ids| !results.rounds[number].has(name, ids));
                if cases.is_empty() {
                    continue;
                }
                say(&format!("round {}/{}: {name}", number + 1, self.scale.rounds));
                let probes = self.prepare()?;
                // The probes belong to the loads that are compared with the disk.
                if cases[0] == LOADS || !results.rounds[number].probes.contains_key(*name) {
                    results.rounds[number].probes.insert((*name).into(), probes);
                }
                for ids in cases {
                    let (case_began, mut numbers) = (Instant::now(), Numbers::new());
                    let outcome = self.case(*who, places, ids, &mut numbers);
                    numbers
                        .iter()
                        .for_each(|(name, value)| say(&format!("  {name} = {value:.3}")));
                    outcome
                        .as_ref()
                        .err()
                        .inspect(|error| say(&format!("error: {error:#}")));
                    say(&format!("  {ids}: {:.0} s", case_began.elapsed().as_secs_f64()));
                    is_whole &= outcome.is_ok();
                    results.rounds[number].add(name, ids, numbers, outcome);
                    results.minutes = minutes_before + began.elapsed().as_secs_f64() / 60.0;
                    progress.map_or(Ok(()), |path| results.save(path))?;
                    // Otherwise the kernel writes its dirty pages back during the next case.
                    places.remove_data()?;
                }
            }
            turns.reverse();
        }
        Ok(is_whole)
    }

    fn prepare(&self) -> Result<Probes> {
        if !self.hurry {
            say(&format!(
                "  the machine is {:.0} % busy",
                wait_until_quiet() * 100.0
            ));
            level_the_field(LEVEL_GB);
        }
        let probes = Probes::take(&self.places.work)?;
        say(&format!(
            "  the disk syncs in {:.0} us and takes {:.0} MB/s",
            probes.sync_p50_us, probes.stream_mb_s
        ));
        Ok(probes)
    }

    fn case(&self, who: Contender, places: &Places, ids: &str, numbers: &mut Numbers) -> Result<()> {
        let scale = self.scale;
        match ids {
            LOADS => self.loads(who, places, numbers),
            "S1 M1" => life::start_and_idle(who, places, scale, numbers),
            "M2" => life::many_partitions(who, places, numbers),
            "M3" => life::idle_connections(who, places, numbers),
            "R1" => life::restart(who, places, scale, numbers),
            "R2" => life::terminate_under_load(who, places, numbers),
            "W1" => compaction::run(who, places, scale, numbers),
            "T1" => transactions::run(who, places, scale, numbers),
            "X1" => security::tls(who, places, scale, numbers),
            "X2" => security::acls(places, scale, numbers),
            "N1" => scripts::node_catch_up(places, self.quick, numbers),
            id => {
                let stage = elastic::Stage {
                    contender: who,
                    places,
                    scale,
                    quick: self.quick,
                    handovers: &self.handovers,
                };
                elastic::run(stage, id, numbers)
            }
        }
    }

    fn loads(&self, who: Contender, places: &Places, numbers: &mut Numbers) -> Result<()> {
        let (scale, wants) = (self.scale, &|id: &str| self.wants(who, id));
        let mut broker = Broker::fresh(who, places, None)?;
        throughput::warm_up(&broker, scale).context("warm-up")?;
        throughput::producers(&broker, scale, wants, numbers)?;
        if wants("C1") {
            throughput::tailing(&broker, scale, numbers).context("C1")?;
        }
        if wants("C2") {
            throughput::catch_up(&broker, scale, numbers).context("C2")?;
        }
        if wants("P6") && matches!(who, Contender::Durable | Contender::KafkaStock) {
            clients::run(&broker, places, scale, numbers).context("P6")?;
        }
        if ["L1", "L2", "L3"].into_iter().any(wants) {
            // Anabranch sizes its threads by its cores when it starts, and has no compiled code to lose.
            if !who.is_kafka() {
                drop(broker);
                broker = Broker::fresh(who, places, Some(latency::BROKER_CORE))?;
            }
            latency::run(&broker, scale, wants, numbers).context("latency")?;
        }
        Ok(())
    }
}
