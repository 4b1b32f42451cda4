//! What a run consists of, drawn from its seed. Not every run has everything: what is missing makes room for what is
//! there, and so situations arise that an even mixture would never show.

mod barriers;
mod deferral;
mod elastic;
mod long_batches;
mod second_group;
mod signs;
pub mod tenants;

use anabranch_core::elastic::SignKind;
pub use barriers::{Keys, has_barriers};

use crate::broker::brakes::Braking;
use crate::broker::{Intrusion, Settings, Upstream};
use crate::client::admin::{AGEING, Admin, FLEETING, LONELY_GROUP, QUEUED, SHRINKING, STEADY, Scope, TOPICS};
use crate::client::idempotent::Idempotent;
use crate::client::member::cast::{self, Scene};
use crate::client::member::{Member, ResetPolicy};
use crate::client::outsider::Outsider;
use crate::client::producer::Producer;
use crate::client::script::Script;
use crate::client::table::TableUser;
use crate::client::transaction_user::TransactionUser;
use crate::client::visitor::Visitor;
use crate::client::{Client, Clock, Seat};
use crate::declaration::Declaration;
use crate::faults::Faults;
use crate::focus::Focus;
use crate::oracle::callbacks::HANDOVER;
use crate::rng::Rng;
use crate::world::World;
use elastic::{declare, draw_declaration, draw_elastic, draw_quiet_wait};

pub(crate) use elastic::splits_by_defaults;

/// Where records and state are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Backend {
    /// In the embedded log, on a simulated disk.
    Embedded,
    /// In a model Kafka. Such runs have no queue mode, transactions, compaction or ACLs.
    Upstream(Layout),
}

impl Backend {
    /// Returns the simulator's flags for it, each after a space.
    pub fn flags(self) -> &'static str {
        match self {
            Self::Embedded => "",
            Self::Upstream(Layout::Spread) => " --upstream",
            Self::Upstream(Layout::Fixed) => " --upstream --fixed-shards",
        }
    }
}

/// How the nodes of upstream mode divide the work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Layout {
    /// The default: each node has a shard, and the directory moves topics and groups between them.
    Spread,
    /// With `upstream.shards=2`: the nodes' group moves whole shards.
    Fixed,
}

/// A group and what it reads.
#[derive(Clone, Debug)]
pub struct Group {
    /// Group id.
    pub name: String,
    /// Topics.
    pub topics: Vec<String>,
    /// It has a backlog until then, in milliseconds since the start of the run, and may be split.
    pub backlog_until_ms: Option<u64>,
    /// Its topics have equally many partitions, and its members join their records by key.
    pub joins: bool,
    /// Its members commit their offsets in transactions.
    pub transacts: bool,
}

/// All of it.
pub struct Plan {
    /// The broker.
    pub broker: Settings,
    /// Clients, the administrator first.
    pub clients: Vec<Box<dyn Client>>,
    /// Groups that have members.
    pub groups: Vec<Group>,
    /// Faults.
    pub faults: Faults,
    /// How long faults happen, milliseconds.
    pub chaos_ms: u64,
    /// Whether the topic that transactions write to is compacted.
    pub compacts_output: bool,
    /// The signs against a split that all groups have in `elastic.accept`.
    pub accepted: Vec<SignKind>,
    /// The shortest rebalance timeout of any member, in milliseconds.
    pub rebalance_ms: i32,
    /// Which records have a key.
    pub keys: Keys,
}

impl Plan {
    /// Draws a plan.
    pub fn draw(world: &mut World, backend: Backend) -> Self {
        let has_tenants = world.seed >= tenants::FIRST_SEED;
        let rng = &mut world.rng;
        let is_embedded = backend == Backend::Embedded;
        // Chance of their own, so that runs without queues are what they would be if there were none at all.
        let mut of_queues = Rng::new(rng.clone().bits());
        let focus = Focus::draw(rng);
        let is_narrow = focus.is_some_and(Focus::is_narrow);
        let has_backlog = rng.percent(BACKLOG_PERCENT * if has_tenants { 3 } else { 1 }) && focus.is_none();
        let mut broker = draw_broker(rng, has_backlog || focus.is_some());
        declare(rng, &mut broker, focus);
        broker.braking = Braking::draw(rng, focus, has_backlog);
        let is_elastic = broker.is_elastic();
        let mut chaos_ms = draw_chaos(rng) + if is_embedded { 0 } else { TAKEOVERS_MS };
        let mut groups = draw_groups(rng, is_elastic, has_backlog.then_some(chaos_ms + BACKLOG_MS));
        let joins = is_elastic && !has_backlog && focus.is_none() && rng.percent(JOIN_PERCENT);
        if joins {
            groups = vec![joining_group()];
        } else if is_narrow {
            groups.truncate(1);
            groups[0].topics.truncate(1);
        } else if focus == Some(Focus::Uncommitted) {
            groups.truncate(1);
            groups[0].topics = JOINED.map(str::to_owned).to_vec();
        }
        let mut of_operator = Rng::new(of_queues.clone().bits());
        if is_elastic && !has_backlog && of_operator.percent(OPERATOR_PERCENT) {
            broker.operator_ms_max = Some(of_operator.between(20, 2_000));
        }
        if let Some(focus) = focus {
            focus.arrange(rng, &mut broker);
        }
        let may_queue = !is_narrow && focus != Some(Focus::Uncommitted);
        if is_embedded && !has_backlog && !joins && may_queue && of_queues.percent(40) {
            broker.queues = draw_queues(&mut of_queues, &mut groups);
            elastic::let_queues_merge(&mut broker);
        }
        let has_queues = !broker.queues.is_empty();
        let may_look_up = is_embedded && broker.is_declared() && !has_backlog && !joins && focus.is_none();
        let has_lookup = may_look_up && signs::draw_lookup(rng, &mut groups[0]);
        let names: Vec<String> = groups.iter().map(|group| group.name.clone()).collect();
        let scope = Scope {
            is_elastic,
            has_queues,
            switches_handover: is_elastic && !is_narrow && rng.percent(SWITCH_PERCENT),
            has_lookup,
            switches_order: broker.declaration == Declaration::Switched,
            switches_mode: joins && is_embedded && rng.percent(SWITCH_PERCENT),
            keeps_records: has_backlog,
            focus,
            partitions: joins.then(|| 1 << rng.below(3)).or(is_narrow.then_some(1)),
        };
        let mut clients: Vec<Box<dyn Client>> = vec![Box::new(Admin::new(0, names, scope))];
        draw_producers(rng, scope, backend, &mut clients);
        if (splits_by_defaults(&broker) || has_tenants) && !has_backlog {
            clients.push(Box::new(Producer::new(Seat::new(clients.len()), STEADY, 150)));
        }
        if let Backend::Upstream(layout) = backend {
            broker.upstream = Some(Upstream::draw(rng, layout, 1..clients.len()));
        }
        if has_queues {
            let seat = draw_seat(&mut of_queues, clients.len());
            clients.push(Box::new(Idempotent::new(seat, QUEUED, of_queues.between(5, 150))));
            let seat = draw_seat(&mut of_queues, clients.len());
            clients.push(Box::new(Producer::new(seat, QUEUED, of_queues.between(20, 400))));
        }
        let mut has_slow_records = false;
        for group in &groups {
            has_slow_records |= draw_members(rng, group, &broker, scope, &mut clients);
        }
        let mut of_table = Rng::new(of_operator.bits());
        broker.compacts = is_embedded && !has_backlog && focus.is_none() && of_table.percent(TABLE_PERCENT);
        if broker.compacts {
            let seat = draw_seat(&mut of_table, clients.len());
            clients.push(Box::new(TableUser::draw(&mut of_table, seat)));
        }
        let mut of_transactions = Rng::new(of_table.bits());
        let mut compacts_output = false;
        if is_embedded
            && !has_backlog
            && focus.is_none()
            && !joins
            && of_transactions.percent(TRANSACTIONS_PERCENT)
        {
            compacts_output = of_transactions.percent(40);
            broker.compacts |= compacts_output;
            groups.push(draw_transactions(
                &mut of_transactions,
                (&broker, scope),
                compacts_output,
                &mut clients,
            ));
        }
        broker.intrusion = Intrusion::draw(&mut Rng::new(of_table.bits())).filter(|_| is_embedded);
        let names = groups.iter().map(|group| group.name.clone());
        let looked_at = names.chain([LONELY_GROUP.to_owned()]).collect();
        clients.push(Box::new(Outsider::new(clients.len(), looked_at)));
        if focus.is_none() && of_table.percent(SCRIPT_PERCENT) {
            clients.push(Box::new(Script::new(clients.len(), !has_backlog)));
        }
        if let Some(upstream) = &mut broker.upstream {
            upstream.visitors = clients.len()..clients.len() + 2 + rng.index(2);
            for index in upstream.visitors.clone() {
                clients.push(Box::new(Visitor::new(index)));
            }
        }
        if is_elastic {
            broker
                .elastic
                .extend(draw_quiet_wait(&mut Rng::new(!of_table.bits()), has_backlog));
        }
        let mut faults = Faults::draw(rng);
        if has_slow_records {
            // It takes two poll intervals to find one, and a restart forgets the search.
            faults.thin_out(rng.between(4_000, 16_000));
            chaos_ms = rng.between(20_000, 30_000);
        }
        if let Some(focus) = focus {
            focus.arrange_faults(&mut faults, &mut chaos_ms);
        }
        let mut plan = Self {
            broker,
            clients,
            groups,
            faults,
            chaos_ms,
            compacts_output,
            accepted: Vec::new(),
            rebalance_ms: crate::client::member::REBALANCE_MS,
            keys: Keys::Present,
        };
        plan.draw_second_group(rng);
        plan.outgrow_default_thresholds(rng);
        plan.draw_deferrals(rng);
        plan.draw_keys(rng);
        plan.draw_accepted(rng);
        plan.draw_long_batches(rng);
        if has_tenants {
            plan.draw_tenants(rng);
        }
        plan
    }
}

/// Faults last so much longer in upstream mode, where a takeover waits for a lease. In milliseconds.
const TAKEOVERS_MS: u64 = 12_000;

/// How many runs of a hundred have one group with a backlog that outlasts the faults, and by how long, in milliseconds.
const BACKLOG_PERCENT: u64 = 6;
const BACKLOG_MS: u64 = 45_000;

/// How many of a hundred runs whose groups divide partitions have one group that joins two topics by key, and which.
const JOIN_PERCENT: u64 = 12;
pub(crate) const JOINING_GROUP: &str = "alpha";
pub(crate) const JOINED: [&str; 2] = [STEADY, SHRINKING];

/// How many of a hundred runs without a backlog or a focus have a compacted topic.
const TABLE_PERCENT: u64 = 25;
/// How many runs of a hundred have a reader that looks like a member.
const SCRIPT_PERCENT: u64 = 40;

/// How many of a hundred runs without a backlog, a focus or a join have transactions.
const TRANSACTIONS_PERCENT: u64 = 25;

/// How many of a hundred runs whose groups divide partitions change `elastic.handover` on the way. As many of those with
/// a join change `elastic.mode`.
const SWITCH_PERCENT: u64 = 15;

fn draw_producers(rng: &mut Rng, scope: Scope, backend: Backend, clients: &mut Vec<Box<dyn Client>>) {
    if scope.keeps_records {
        clients.push(Box::new(Producer::new(Seat::new(clients.len()), STEADY, 20)));
    }
    let writes_both = scope.partitions.is_some() || scope.focus == Some(Focus::Uncommitted);
    for topic in JOINED.into_iter().filter(|_| writes_both) {
        clients.push(Box::new(Producer::new(
            Seat::new(clients.len()),
            topic,
            rng.between(30, 300),
        )));
    }
    for _ in 0..rng.between(1, 2) {
        let (seat, topic) = (draw_seat(rng, clients.len()), draw_topic(rng));
        clients.push(Box::new(Producer::new(seat, topic, rng.between(20, 400))));
    }
    for _ in 0..rng.between(1, 3) {
        let (seat, topic) = (draw_seat(rng, clients.len()), draw_topic(rng));
        let pause_ms = rng.between(5, 150);
        clients.push(match backend {
            Backend::Embedded => Box::new(Idempotent::new(seat, topic, pause_ms)),
            // Sequence numbers would test only the model Kafka.
            Backend::Upstream(_) => Box::new(Producer::new(seat, topic, 2 * pause_ms)),
        });
    }
}

/// Draws the clients that use transactions, and returns their group. The administrator does not set it back.
fn draw_transactions(
    rng: &mut Rng,
    (broker, scope): (&Settings, Scope),
    is_compacted: bool,
    clients: &mut Vec<Box<dyn Client>>,
) -> Group {
    let topics: &[&str] = if rng.percent(75) {
        &[STEADY]
    } else {
        &[STEADY, SHRINKING]
    };
    let group = Group {
        name: "delta".to_owned(),
        topics: topics.iter().map(|topic| (*topic).to_owned()).collect(),
        backlog_until_ms: None,
        joins: false,
        transacts: true,
    };
    clients.push(Box::new(TransactionUser::draw(rng, clients.len(), is_compacted)));
    clients.push(Box::new(Producer::new(
        Seat::new(clients.len()),
        STEADY,
        rng.between(30, 300),
    )));
    draw_members(rng, &group, broker, scope, clients);
    group
}

fn joining_group() -> Group {
    Group {
        name: JOINING_GROUP.to_owned(),
        topics: JOINED.map(str::to_owned).to_vec(),
        backlog_until_ms: None,
        joins: true,
        transacts: false,
    }
}

fn draw_broker(rng: &mut Rng, must_split: bool) -> Settings {
    let declaration = draw_declaration(rng, must_split);
    Settings {
        segment_bytes: rng
            .pick(&[64 << 10, 128 << 10, 256 << 10])
            .copied()
            .unwrap_or(64 << 10),
        cache_bytes: if rng.percent(50) { 64 << 10 } else { 512 << 10 },
        pack_live_percent: if rng.percent(20) { 0 } else { 80 },
        commit_pause_us: rng.between(1_000, 80_000),
        session_ms: rng.between(5_000, 10_000),
        declaration,
        elastic: draw_elastic(rng, declaration, must_split),
        queues: Vec::new(),
        compacts: false,
        operator_ms_max: None,
        braking: Braking::Never,
        deferring: None,
        tenancy: None,
        intrusion: None,
        focus: None,
        fault: None,
        upstream: None,
    }
}

/// How many of a hundred runs whose groups divide partitions have an operator.
const OPERATOR_PERCENT: u64 = 25;

/// How long faults happen, milliseconds. What a run costs grows with that, and what it finds does, too: most runs are
/// short, and some last long enough for several sessions and for retention.
fn draw_chaos(rng: &mut Rng) -> u64 {
    let (low, high) = match rng.below(10) {
        0..7 => (5_000, 14_000),
        7..9 => (10_000, 20_000),
        _ => (20_000, 30_000),
    };
    rng.between(low, high)
}

fn draw_topic(rng: &mut Rng) -> &'static str {
    TOPICS.get(rng.index(TOPICS.len())).copied().unwrap_or(STEADY)
}

/// Settings of a topic in queue mode, with short times, and who reads it: some of the groups, and one of its own.
fn draw_queues(rng: &mut Rng, groups: &mut Vec<Group>) -> Vec<(&'static str, String)> {
    for group in groups.iter_mut() {
        if rng.percent(50) {
            group.topics.push(QUEUED.to_owned());
        }
    }
    groups.push(Group {
        name: "gamma".to_owned(),
        topics: vec![QUEUED.to_owned()],
        backlog_until_ms: None,
        joins: false,
        transacts: false,
    });
    draw_numbers(
        rng,
        &[
            ("elastic.queues.min", 1, 2),
            ("elastic.queues.max", 2, 6),
            ("elastic.queues.write.delay.ms", 0, 1_500),
            ("elastic.queues.drain.delay.ms", 0, 3_000),
            ("elastic.queues.shrink.grace.ms", 0, 3_000),
            ("elastic.queues.group.ttl.ms", 0, 10_000),
        ],
    )
}

/// A value for each setting, between its bounds.
fn draw_numbers(rng: &mut Rng, settings: &[(&'static str, u64, u64)]) -> Vec<(&'static str, String)> {
    let settings = settings.iter();
    settings
        .map(|(key, low, high)| (*key, rng.between(*low, *high).to_string()))
        .collect()
}

fn draw_groups(rng: &mut Rng, is_elastic: bool, backlog_until_ms: Option<u64>) -> Vec<Group> {
    let group = |name: &str, topics: &[&str]| Group {
        name: name.to_owned(),
        topics: topics.iter().map(|topic| (*topic).to_owned()).collect(),
        backlog_until_ms,
        joins: false,
        transacts: false,
    };
    if backlog_until_ms.is_some() {
        return vec![group("alpha", &[STEADY])];
    }
    // Few partitions for many members.
    let topics: &[&str] = match is_elastic && rng.percent(60) {
        true => &[STEADY],
        false => &[STEADY, FLEETING],
    };
    let mut groups = vec![group("alpha", topics)];
    if rng.percent(60) {
        groups.push(group("beta", &[STEADY, SHRINKING, AGEING]));
    }
    groups
}

/// Says whether they meet slow records.
fn draw_members(
    rng: &mut Rng,
    group: &Group,
    settings: &Settings,
    scope: Scope,
    clients: &mut Vec<Box<dyn Client>>,
) -> bool {
    let (members_max, work_ms_max) = if settings.is_elastic() { (5, 40) } else { (4, 2) };
    let takes_latest = |(key, value): &(&str, String)| *key == "elastic.commit.evidence" && value == "latest";
    let scene = Scene {
        group: &group.name,
        topics: &group.topics,
        members_max,
        work_us_max: work_ms_max * 1_000,
        is_elastic: settings.is_elastic(),
        is_enabled: settings.is_declared(),
        always_revokes: !settings.is_seamless() && !scope.switches_handover,
        commit_means_done: settings.elastic.iter().any(takes_latest),
        backlog_until_ms: group.backlog_until_ms,
        joins: group.joins,
        transacts: group.transacts,
        focus: scope.focus,
    };
    let members = cast::draw(rng, scene, clients.len());
    let has_slow_records = members.iter().any(|habits| habits.slow.is_some());
    // Chance of its own, so that other groups are what they would be without it.
    let policy = ResetPolicy::draw(&mut Rng::new(rng.clone().bits()));
    for mut habits in members {
        if group.topics == [QUEUED] {
            habits.reset_policy = policy;
        }
        clients.push(Box::new(Member::new(clients.len(), habits)));
    }
    has_slow_records
}

/// The seat of a producer: the wall clocks of some are minutes off.
fn draw_seat(rng: &mut Rng, index: usize) -> Seat {
    let off_ms = rng.between(1_000, 50 * 60_000) as i64;
    let ahead_ms = match rng.below(8) {
        0 => off_ms,
        1 => -off_ms,
        _ => 0,
    };
    Seat::with_clock(
        index,
        Clock {
            ahead_ms,
            ..Clock::default()
        },
    )
}
