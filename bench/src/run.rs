//! One run: rounds of all contenders in turn, forwards and backwards, one alive at a time.

use crate::broker::{Broker, Contender, Places};
use crate::case::{Numbers, Scale, clients, compaction, latency, life, security, throughput, transactions};
use crate::elastic;
use crate::machine::{Foreign, Probes, level_the_field, own_cpu_seconds, wait_until_quiet};
use crate::report::Round;
use crate::say;
use crate::table::wanted;
use anyhow::{Context, Result};
use std::time::Instant;

/// Gigabytes touched and freed before each contender.
const LEVEL_GB: usize = 6;

/// What a run measures.
pub(crate) struct Plan {
    pub(crate) places: Places,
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

/// What a complete run measures in every round, of the default broker and stock Kafka. The rest it measures once.
const REPEATED: [&str; 10] = ["P1", "P2", "P3", "P5", "C2", "L1", "U1", "E6", "E13", "E14"];

/// What a complete run measures of the other contenders.
const OF_RELAXED: [&str; 3] = ["P1", "P2", "L"];
const OF_SYNCING_KAFKA: [&str; 3] = ["P4", "P5", "L1"];

impl Plan {
    /// Returns whether the run is the one that RESULTS.md shows.
    pub(crate) fn is_complete(&self) -> bool {
        self.only.is_empty() && self.who.is_empty()
    }

    /// Returns the ids to measure of a contender in a round, all if empty; `None` if it sits the round out.
    fn ids(&self, contender: Contender, round: u32) -> Option<Vec<String>> {
        let ids: &[&str] = match (contender, round) {
            _ if !self.is_complete() => {
                return wanted(&self.who, contender.name()).then(|| self.only.clone());
            }
            (Contender::Durable | Contender::KafkaStock, 0) => &[],
            (Contender::Durable | Contender::KafkaStock, _) => &REPEATED,
            (Contender::Relaxed, 0) => &OF_RELAXED,
            (Contender::KafkaSync, 0) => &OF_SYNCING_KAFKA,
            _ => return None,
        };
        Some(ids.iter().map(|id| (*id).to_owned()).collect())
    }

    /// Measures all rounds. A case that fails is noted in its round, and the others go on.
    pub(crate) fn run(&self) -> Result<Vec<Round>> {
        let rounds = (0..self.scale.rounds).map(|number| self.round(number)).collect();
        // Tens of gigabytes, and of no use to anybody.
        let data = self.places.work.join("data");
        if data.exists() {
            std::fs::remove_dir_all(&data).with_context(|| format!("cannot remove {}", data.display()))?;
        }
        rounds
    }

    fn round(&self, number: u32) -> Result<Round> {
        let (mut round, mut order) = (Round::default(), Contender::ALL.to_vec());
        if number % 2 == 1 {
            order.reverse();
        }
        for contender in order {
            let Some(only) = self.ids(contender, number) else {
                continue;
            };
            let busy = if self.hurry { f64::NAN } else { wait_until_quiet() };
            if !self.hurry {
                level_the_field(LEVEL_GB);
            }
            let probes = Probes::take(&self.places.work)?;
            say(&format!(
                "round {}/{}: {}; the disk syncs in {:.0} us and takes {:.0} MB/s, machine {:.0} % busy before",
                number + 1,
                self.scale.rounds,
                contender.name(),
                probes.sync_p50_us,
                probes.stream_mb_s,
                busy * 100.0
            ));
            let mut turn = Turn {
                plan: self,
                contender,
                only,
                numbers: Numbers::new(),
                failures: &mut round.failures,
            };
            turn.measure();
            let mut numbers = turn.numbers;
            for (name, value) in &numbers {
                say(&format!("  {name} = {value:.3}"));
            }
            numbers.retain(|_, value| value.is_finite());
            round.numbers.insert(contender.name().into(), numbers);
            round.probes.insert(contender.name().into(), probes);
        }
        Ok(round)
    }
}

/// One contender in one round.
struct Turn<'a> {
    plan: &'a Plan,
    contender: Contender,
    only: Vec<String>,
    numbers: Numbers,
    failures: &'a mut Vec<String>,
}

impl Turn<'_> {
    /// Runs a case if one of its ids is wanted.
    fn case(&mut self, ids: &str, run: impl FnOnce(&mut Numbers) -> Result<()>) {
        if !ids.split(' ').any(|id| wanted(&self.only, id)) {
            return;
        }
        let began = Instant::now();
        if let Err(error) = run(&mut self.numbers) {
            let failure = format!("{}, {ids}: {error:#}", self.contender.name());
            say(&format!("error: {failure}"));
            self.failures.push(failure);
        }
        say(&format!("  {ids}: {:.0} s", began.elapsed().as_secs_f64()));
    }

    fn measure(&mut self) {
        let (plan, who, only) = (self.plan, self.contender, self.only.clone());
        let (places, scale) = (&plan.places, plan.scale);
        self.case("P1 P2 P3 P4 P5 P6 P8 C1 C2 U1", |numbers| {
            loads(plan, who, &|id| wanted(&only, id), numbers)
        });
        self.case("L1 L2 L3", |numbers| {
            // The driver's half of the split layout; the broker is started on core 0.
            crate::pin(Some(1))?;
            let done = latency::run(who, places, scale, &|id| wanted(&only, id), numbers);
            crate::pin(None).and(done)
        });
        if !matches!(who, Contender::Durable | Contender::KafkaStock) {
            return;
        }
        self.case("S1 M1", |numbers| {
            life::start_and_idle(who, places, scale, numbers)
        });
        self.case("M2", |numbers| life::many_partitions(who, places, numbers));
        self.case("M3", |numbers| life::idle_connections(who, places, numbers));
        self.case("R1", |numbers| life::restart(who, places, scale, numbers));
        self.case("W1", |numbers| compaction::run(who, places, scale, numbers));
        self.case("T1", |numbers| transactions::run(who, places, scale, numbers));
        self.case("X1", |numbers| security::tls(who, places, scale, numbers));
        if who == Contender::Durable {
            self.case("X2", |numbers| security::acls(places, scale, numbers));
        }
        self.case("R2", |numbers| life::terminate_under_load(who, places, numbers));
        for id in elastic::IDS {
            let stage = elastic::Stage {
                contender: who,
                places,
                quick: plan.quick || (plan.is_complete() && !REPEATED.contains(&id) && id != "G4"),
                handovers: &plan.handovers,
            };
            self.case(id, |numbers| elastic::run(stage, id, numbers));
        }
    }
}

/// The cases that share one broker.
fn loads(
    plan: &Plan,
    contender: Contender,
    wants: &dyn Fn(&str) -> bool,
    numbers: &mut Numbers,
) -> Result<()> {
    let broker = Broker::fresh(contender, &plan.places, None)?;
    throughput::warm_up(&broker, plan.scale).context("warm-up")?;
    let foreign = Foreign::begin(broker.cpu_seconds() + own_cpu_seconds());
    throughput::producers(&broker, plan.scale, wants, numbers)?;
    if wants("C1") {
        throughput::tailing(&broker, plan.scale, numbers).context("C1")?;
    }
    if wants("C2") {
        throughput::catch_up(&broker, plan.scale, numbers).context("C2")?;
    }
    let share = foreign.share(broker.cpu_seconds() + own_cpu_seconds());
    numbers.insert("loads.foreign_share".into(), share);
    if wants("P6") && matches!(contender, Contender::Durable | Contender::KafkaStock) {
        let part = if plan.scale.rounds > 1 && !plan.is_complete() {
            1.0
        } else {
            0.3
        };
        clients::run(&broker, &plan.places, part, numbers).context("P6")?;
    }
    Ok(())
}
