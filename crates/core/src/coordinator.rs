//! The facade over Kafka's group coordinator ([`crate::group`]) and elastic groups ([`crate::elastic`]).
//!
//! It has no state of its own. It routes each call to the part that owns the state, and raises the group epoch
//! when an elastic part asks for that.
//!
//! - Here: settings, replay, snapshots and recovery.
//! - `requests`: Kafka's group APIs, and the coordinator's timers.
//! - `slices`: connections, positions, and fetches of slices.
//! - `verdicts`: how much a Fetch gets, and why no more.
//! - `brakes`: suspensions and limits that an operator sets; `braked_parts`: those of keys, topics and partitions.
//! - `tenants`: the planning rounds of a group with loud or braked keys.
//! - `steering`: what Fetch and ListOffsets show of seeks and pauses.
//! - `transactions`: offsets that are committed in transactions.
//! - `admin_offsets`: offsets that operators name, to skip a record, reset a group or delete records.
//! - `dead_letters`: records at which the members of a consumer group fail.
//! - `planning`: which groups are due for a planning round, the decision log, and admin requests.
//! - `round`: the stages of one planning round.
//! - `slot_schemes`: how the records of each partition get their slots.
//! - `reading`: which topics a group reads, and where it stands without a commit.
//! - `account`: which records are done, wait, or are set apart; `lags`: the counts behind that.
//! - `history`: what has happened to each group.
//! - `deferral`: the requests and the planning rounds of `group defer`.
//! - `drill`: the requests of `group drill`.
//! - `upstream`, `custody`, `moves`: what only a node in front of Kafka needs.

pub(crate) mod account;
mod admin_offsets;
mod barriers;
mod braked_parts;
mod brakes;
mod custody;
mod dead_letters;
mod deferral;
mod deleted_records;
mod drill;
mod estimates;
pub(crate) mod expiring_keys;
mod failing;
mod history;
mod keepers;
pub(crate) mod key_reset;
mod lags;
mod moves;
mod pauses;
mod planning;
mod proposals;
mod reading;
mod requests;
mod restore;
mod round;
mod slices;
mod slot_schemes;
mod snapshots;
mod steering;
mod takeover_plan;
mod tenants;
#[cfg(test)]
mod test_calls;
mod transactions;
mod upstream;
mod verdicts;

pub use planning::PlanningPass;

use std::collections::BTreeMap;

use crate::codec::CodecError;
use crate::config::ConsumerGroupSettings;
use crate::elastic::Elastic;
use crate::elastic::clients::Clients;
use crate::elastic::control::Control;
use crate::elastic::deferral::Deferrals;
use crate::elastic::delivery::Delivery;
use crate::elastic::layout::Trends;
use crate::group::model::{GroupEdit, Model};
use crate::group::state::Group;
use crate::group::step::Step;
use crate::group::{Effects, GroupChange, GroupCoordinator, GroupSettings, Topics};
use crate::ids::Now;

/// All groups of the broker.
///
/// The durable state changes only through [`GroupChange`]; everything else is rebuilt after a restart.
#[derive(Debug, Default)]
pub struct Coordinator {
    inner: GroupCoordinator<Elastic>,
}

impl Coordinator {
    /// Creates a coordinator without groups.
    pub fn new(settings: GroupSettings) -> Self {
        Self {
            inner: GroupCoordinator::new(settings, Model::default()),
        }
    }

    /// Breaks a rule of split cursors on purpose, for simulators; see [`crate::cursor::Fault`].
    #[cfg(any(test, feature = "planted-faults"))]
    pub fn plant(&mut self, fault: Option<crate::cursor::Fault>) {
        let planted = crate::cursor::Planted::new(fault);
        self.inner.plant(planted);
        self.inner.parts_mut().1.ownership.plant(planted);
    }

    /// Returns the settings in force.
    pub fn settings(&self) -> &GroupSettings {
        self.inner.settings()
    }

    /// Changes the settings. Running deadlines keep their length.
    pub fn set_settings(&mut self, settings: GroupSettings) {
        self.inner.set_settings(settings);
    }

    /// Sets the timings of one group; `None` returns it to the broker's. Running deadlines keep their length.
    pub fn set_own_settings(&mut self, group: &str, settings: Option<ConsumerGroupSettings>) {
        self.inner.set_own_settings(group, settings);
    }

    /// Returns the session timeout of a group's members of the consumer protocol, in milliseconds.
    pub(crate) fn consumer_session_timeout_ms(&self, group: &str) -> i32 {
        self.inner.timings(group).session_timeout_ms
    }

    /// Lengthens the first sessions after a recovery, which began when the group's timeout was `former_ms`.
    pub(crate) fn lengthen_first_sessions(&mut self, group: &str, former_ms: i32) {
        self.inner.lengthen_first_sessions(group, former_ms);
    }

    /// Returns the durable state of all groups, in the order of their ids.
    pub fn groups(&self) -> &BTreeMap<String, Group> {
        self.model().groups()
    }

    /// Applies a change from the journal. Pure and total; requests change the state through the same function.
    pub fn apply(&mut self, change: &GroupChange) {
        let (model, elastic) = self.inner.parts_mut();
        model.apply(change);
        if let GroupChange::Gone { group } = change {
            elastic.forget_group(group);
        }
    }

    /// Takes an id for a decision that is not about a group.
    pub(crate) fn number_decision(&mut self, at_ms: i64) -> u64 {
        self.inner.parts_mut().0.take_decision_number(at_ms)
    }

    /// Encodes all groups for a snapshot.
    pub fn snapshot_encode(&self) -> Vec<u8> {
        self.model().encode()
    }

    /// Creates a coordinator with the groups of a snapshot. Sessions start with [`Coordinator::restart_sessions`].
    ///
    /// # Errors
    /// [`CodecError`] if the bytes are corrupt or of a newer format.
    pub fn snapshot_decode(settings: GroupSettings, bytes: &[u8]) -> Result<Self, CodecError> {
        Ok(Self {
            inner: GroupCoordinator::new(settings, Model::decode(bytes)?),
        })
    }

    /// Restarts every member's session and rebalance timeout at full length, after a recovery. No member is
    /// removed, and nothing is assigned.
    pub fn restart_sessions(&mut self, now: Now) {
        self.inner.restart_sessions(now);
        let (model, elastic) = self.inner.parts_mut();
        elastic.clients = Clients::after_restart(model);
    }

    /// Rebuilds what split cursors need after a recovery, once the high watermarks are known. Frees the chains
    /// whose member no longer owns the partition, and retires slice ids that name no slice.
    pub fn recover_slices(&mut self, now: Now, topics: &dyn Topics) -> Effects {
        let mut step = Step::new(now, topics);
        let (model, elastic) = self.inner.parts_mut();
        elastic.delivery = Delivery::default();
        elastic.control = Control::default();
        elastic.trends = Trends::default();
        elastic.deferrals = Deferrals::default();
        elastic.ownership.recover(model, &mut step);
        let groups: Vec<String> = model.groups().keys().cloned().collect();
        for group in &groups {
            self.note_takeover(
                &mut step,
                group,
                "the broker has restarted, or another node has taken over",
            );
            self.recover_subscriptions(&mut step, group);
            self.review_suspension(&mut step, group);
            self.recover_draining(&mut step, group);
        }
        step.effects
    }

    /// Begins the waits again for the members that had yet to revoke.
    fn recover_draining(&mut self, step: &mut Step<'_>, group: &str) {
        let (model, elastic) = self.inner.parts_mut();
        let members = model.view(group).members();
        let targets = members.map(|state| (state.member.member_id.clone(), state.target.clone()));
        let targets = targets.collect();
        let group = model.edit(step, group);
        elastic
            .delivery
            .review_draining(&group, &targets, &elastic.ownership, &|_| false);
    }

    fn recover_subscriptions(&mut self, step: &mut Step<'_>, group: &str) {
        self.inner.refresh_mirror(step, group);
        self.inner.recover_reset_fences(step.topics, group);
        let subscriptions = self.inner.subscriptions(step.topics, group).unwrap_or_default();
        let (model, elastic) = self.inner.parts_mut();
        elastic
            .ownership
            .siblings_mut()
            .update(model.view(group), step.topics, subscriptions.iter());
        elastic.starts.recover(model.view(group), step.topics, step.now);
    }

    pub(crate) fn model(&self) -> &Model {
        self.inner.model()
    }

    pub(crate) fn model_mut(&mut self) -> &mut Model {
        self.inner.parts_mut().0
    }

    pub(crate) fn elastic(&self) -> &Elastic {
        self.inner.hooks()
    }

    fn elastic_mut(&mut self) -> &mut Elastic {
        self.inner.parts_mut().1
    }

    /// Returns the coordinator behind the facade, for tests that set up or inspect one part.
    #[cfg(test)]
    pub(crate) fn inner_mut(&mut self) -> &mut GroupCoordinator<Elastic> {
        &mut self.inner
    }

    /// Lets the elastic parts change one group, as a step of its own.
    fn edit<T>(
        &mut self,
        now: Now,
        topics: &dyn Topics,
        group: &str,
        call: impl FnOnce(&mut Elastic, &mut GroupEdit<'_, '_>) -> T,
    ) -> (T, Effects) {
        let mut step = Step::new(now, topics);
        let result = self.inner.with_hooks(&mut step, group, call);
        (result, step.effects)
    }
}
