//! Whether a group may be split, and if not, why: the reasons that its status and the decision log show.
//!
//! A group is split only if each of its members may hold slices, since a member that cannot would still see the
//! effects on the others' partitions. A topic has conditions of its own.

use std::collections::BTreeMap;
use std::fmt;

use super::client_profile::{Recognised, Since};
use super::framework::{AIOKAFKA_OF_FASTSTREAM, Framework};
use super::{Admission, Clients};
use crate::elastic::Mode;
use crate::elastic::caveats::{connector_hint, enable_hint};
use crate::elastic::enabled::{exclusion, split_mode};
use crate::elastic::programs::is_connect_task;
use crate::group::Topics;
use crate::group::assign::Assignor;
use crate::group::model::GroupView;
use crate::group::model::client::Version;
use crate::group::state::{Group, Kind, Member, MemberState};
use crate::ids::TopicId;
use crate::security::Operation;

/// Why a group, a topic or a partition is not divided.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ineligible {
    /// The kind of reason, for whoever acts on it.
    pub reason: Reason,
    /// The member that it is about, if it is about one.
    pub member: Option<String>,
    /// The reason as a sentence, for people: without the member's name, without a full stop.
    pub text: String,
}

/// Reasons not to divide.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reason {
    /// The group is not enabled, or `elastic.mode` is `off` or `queues`.
    Mode,
    /// The topic does not suit it, as an internal one.
    Topic,
    /// The group has a sign that the operator has not accepted.
    Sign,
    /// There is no such group, or it has no members.
    NoMembers,
    /// A client leads the group: Kafka Streams, Connect, an assignor that only the clients know.
    ClientLed,
    /// A member asks for an assignor that the broker does not know.
    CustomAssignor,
    /// A member is a task of Kafka Connect, and its connector is not named or not safe.
    Connect,
    /// A member's client is not on the list.
    UnknownClient,
    /// A member's client is on the list, but not in this version or not in this protocol.
    ClientVersion,
    /// A member's client is known to do what cannot go well with shares.
    ClientUnfit,
    /// A member does not ask for committed offsets: it keeps its positions elsewhere.
    NeverAsks,
    /// The broker could take a member for another one of the group.
    Indistinct,
    /// A member did something that is only correct on a whole partition, and the group is marked for it.
    Marked,
    /// The ACLs do not let a member read the topic, so its keys would stall.
    Unauthorized,
}

impl Ineligible {
    pub(super) fn new(reason: Reason, text: impl Into<String>) -> Self {
        Self {
            reason,
            member: None,
            text: text.into(),
        }
    }

    pub(super) fn of(self, member: &Member) -> Self {
        Self {
            member: Some(member.member_id.clone()),
            ..self
        }
    }
}

impl fmt::Display for Ineligible {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.member {
            Some(member) => write!(f, "member {member:?}: {}", self.text),
            None => f.write_str(&self.text),
        }
    }
}

impl Group {
    /// Whether all members may be divided, as far as their clients go; the first that may not is named.
    pub fn eligibility(&self) -> Result<(), Ineligible> {
        let none = || Err(Ineligible::new(Reason::NoMembers, "the group has no members"));
        match &self.kind {
            Kind::Simple => none(),
            Kind::Classic(generation) if generation.members.is_empty() => none(),
            Kind::Classic(generation) => Err(Ineligible::new(
                Reason::ClientLed,
                led_by(&generation.protocol_type),
            )),
            Kind::Consumer(consumer) if consumer.members.is_empty() => none(),
            Kind::Consumer(consumer) => consumer.members.values().try_for_each(MemberState::eligibility),
        }
    }
}

const USE_A_KNOWN_ASSIGNOR: &str =
    "list only range, roundrobin, sticky or cooperative-sticky in partition.assignment.strategy";

fn led_by(protocol_type: &str) -> String {
    match protocol_type {
        "consumer" => {
            format!(
                "a client leads the group: Kafka Streams, or an assignor that only the clients know. If the \
                 application does not depend on its assignor, {USE_A_KNOWN_ASSIGNOR}"
            )
        }
        "connect" => "a client leads the group: Kafka Connect".to_owned(),
        other => format!("a client leads the group: its protocol type is {other:?}, not \"consumer\""),
    }
}

impl MemberState {
    /// Whether the member may hold a share, by its client and by what it has done with what it was given.
    pub fn eligibility(&self) -> Result<(), Ineligible> {
        self.member.eligibility()?;
        self.check_asks()
    }

    fn check_asks(&self) -> Result<(), Ineligible> {
        if !self.current.assigned.is_empty() && !self.member.client.asks_position {
            let text =
                "it has not asked for the group's committed offsets: it may keep its positions elsewhere";
            return Err(Ineligible::new(Reason::NeverAsks, text).of(&self.member));
        }
        Ok(())
    }
}

impl Member {
    /// Whether the member may hold a share, as far as its client goes. Static members and subscriptions by regular
    /// expression are as good as others: who holds what is the broker's decision in any case.
    pub fn eligibility(&self) -> Result<(), Ineligible> {
        if is_connect_task(&self.client_id) {
            return Err(Ineligible::new(Reason::Connect, connector_hint("GROUP")).of(self));
        }
        self.check_client().map_err(|ineligible| ineligible.of(self))
    }

    /// Returns whether a client that is rejected for `reason` is not known to break on slices.
    pub(super) fn is_only_untested(&self, reason: Reason) -> bool {
        use super::Family::{JavaClassic, KafkaPython2};
        let habits = self.recognised().habits();
        match reason {
            // With their default client ids, these are versions of sarama and librdkafka from before they had a name.
            Reason::UnknownClient => {
                self.client.software.is_some()
                    || !matches!(self.client_id.as_str(), "sarama" | "watermill" | "rdkafka")
            }
            Reason::ClientVersion if self.is_classic() => matches!(habits.family, JavaClassic | KafkaPython2),
            Reason::ClientVersion => habits.consumer == Since::Never,
            _ => false,
        }
    }

    pub(super) fn check_client(&self) -> Result<(), Ineligible> {
        let framework = Framework::of(&self.client_id);
        if framework == Some(Framework::Faust) {
            let text = "Faust keeps state by partition, and works out its commits from consecutive offsets, which a \
                        slice does not have";
            return Err(Ineligible::new(Reason::ClientUnfit, text));
        }
        let protocols = self.classic.iter().flat_map(|classic| &classic.protocols);
        for name in protocols {
            if Assignor::of_protocol(name).is_none() {
                let text = format!(
                    "it brings assignor {name:?}, which the broker does not know: {USE_A_KNOWN_ASSIGNOR}"
                );
                return Err(Ineligible::new(Reason::CustomAssignor, text));
            }
        }
        let recognised = self.recognised();
        let habits = recognised.habits();
        let since = if self.is_classic() {
            habits.classic
        } else {
            habits.consumer
        };
        if habits.family == super::Family::Unknown {
            return Err(Ineligible::new(Reason::UnknownClient, self.unknown()));
        }
        if let Some(unfit) = habits.unfit {
            return Err(Ineligible::new(
                Reason::ClientUnfit,
                format!("{} {unfit}", habits.title),
            ));
        }
        let is_on_aiokafka =
            framework == Some(Framework::FastStream) && habits.family == super::Family::Aiokafka;
        let implied = is_on_aiokafka.then_some(AIOKAFKA_OF_FASTSTREAM);
        if !since.admits(recognised.version.or(implied)) {
            let text = refused_version(recognised, since, self.is_classic());
            return Err(Ineligible::new(Reason::ClientVersion, text));
        }
        Ok(())
    }

    fn unknown(&self) -> String {
        match &self.client.software {
            Some(software) => format!(
                "its client software, {software}, is not known to read slices. If it is built on librdkafka, set \
                 client.software.name=app-librdkafka (in JavaScript: client.software.name=librdkafka)"
            ),
            None if Framework::of(&self.client_id) == Some(Framework::Watermill) => {
                "Watermill uses a sarama before 1.46 here, which stalls on a response without records of its slice: \
                 run `go get github.com/IBM/sarama@latest`"
                    .to_owned()
            }
            None => "its client does not say what it is, and has a client id that does not tell either. With aiokafka, \
                     FastStream, kafka-python 2.0 or segmentio/kafka-go, remove the setting of the client id; with \
                     sarama, run `go get github.com/IBM/sarama@latest`"
                .to_owned(),
        }
    }
}

fn refused_version(recognised: Recognised, since: Since, is_classic: bool) -> String {
    let title = recognised.habits().title;
    let told = |version: Option<Version>| match version {
        Some(version) => format!("is version {version}"),
        None => "does not tell its version".to_owned(),
    };
    match since {
        Since::From(oldest) => {
            let or_classic = match is_classic {
                true => "",
                false => ", or set group.protocol=classic",
            };
            format!(
                "{title} {}; it takes {oldest} or newer: upgrade the library{or_classic}",
                told(recognised.version)
            )
        }
        Since::Always | Since::Never if is_classic => {
            format!("{title} is not known to read slices in the classic protocol")
        }
        Since::Always | Since::Never => {
            format!(
                "{title} is not known to read slices in the consumer protocol: set group.protocol=classic"
            )
        }
    }
}

/// Why the broker could mistake a member for another one of its group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::elastic) enum Indistinct {
    /// Both use one connection.
    SameConnection,
    /// Both have the same client id and address, and consumers of their library share a cache of committed offsets
    /// ([`super::Habits::shares_offsets`]).
    SameMemory,
}

/// Checks that every member that may get a slice of a topic may read it. A pattern counts as a subscription to every topic
/// that its member may describe.
pub(in crate::elastic) fn check_rights(
    topics: &dyn Topics,
    group: GroupView<'_>,
    topic: TopicId,
) -> Result<(), Ineligible> {
    let name = topics.by_id(topic).map_or("", |topic| topic.name);
    let is_denied = |member: &&Member| {
        let allows = |operation| topics.allows(&member.client_host, operation, topic);
        !allows(Operation::Read)
            && (member.topics.iter().any(|one| one == name)
                || (member.regex.is_some() && allows(Operation::Describe)))
    };
    match group.members().map(|state| &state.member).find(is_denied) {
        Some(member) => {
            Err(Ineligible::new(Reason::Unauthorized, "the ACLs do not let it read the topic").of(member))
        }
        None => Ok(()),
    }
}

impl Clients {
    /// Checks whether a topic may be split among the members of a group. Fails with the first reason against it.
    pub(crate) fn eligibility(
        &self,
        topics: &dyn Topics,
        group: GroupView<'_>,
        topic: TopicId,
    ) -> Result<(), Ineligible> {
        match split_mode(group, topics, topic) {
            Mode::Slices => {}
            Mode::Off if topics.elastic_mode(group.id, topic) == Mode::Slices => {
                let text = format!("the group is not enabled; {}", enable_hint(group.id));
                return Err(Ineligible::new(Reason::Mode, text));
            }
            Mode::Off => return Err(Ineligible::new(Reason::Mode, "elastic.mode is off")),
            Mode::Queues => {
                let hint = enable_hint(group.id);
                let text =
                    format!("elastic.mode is queues: the queue count follows the group instead; {hint}");
                return Err(Ineligible::new(Reason::Mode, text));
            }
        }
        super::check_stateless(group, topics)?;
        if let Some(text) = self.objection(group, topics) {
            return Err(Ineligible::new(Reason::Sign, text));
        }
        if let Some(text) = exclusion(group, topics, topic) {
            let text = format!("the topic is excluded: {text}");
            return Err(Ineligible::new(Reason::Topic, text));
        }
        let Some(found) = group.state else {
            return Err(Ineligible::new(Reason::NoMembers, "there is no such group"));
        };
        check_mark(group)?;
        if let Some(obstacle) = group.passed().and_then(|passed| passed.obstacle.as_ref()) {
            return Err(Ineligible::new(Reason::Topic, obstacle));
        }
        check_rights(topics, group, topic)?;
        // First: one that is taken for another may seem not to have asked, too.
        match self.indistinct(group).pop_first() {
            Some((id, why)) => Err(why.refuses(id)),
            None if group.members().next().is_none() => found.eligibility(),
            None => {
                let admission = Admission::of(group, topics);
                group
                    .members()
                    .try_for_each(|state| check_member(state, admission))
            }
        }
    }

    /// Returns the members of a group that the broker could mistake for another one. Such members must not hold
    /// slices of one partition at the same time.
    pub(in crate::elastic) fn indistinct(&self, group: GroupView<'_>) -> BTreeMap<String, Indistinct> {
        let mut found = BTreeMap::new();
        let mut by_client: BTreeMap<(&str, &str), Vec<&Member>> = BTreeMap::new();
        for member in group.members().map(|state| &state.member) {
            by_client
                .entry((&member.client_id, &member.client_host))
                .or_default()
                .push(member);
        }
        let shares_cache = |member: &&Member| {
            member.recognised().habits().shares_offsets
                && Framework::of(&member.client_id) != Some(Framework::NestJs)
        };
        for members in by_client.into_values() {
            if members.len() > 1 && members.iter().any(shares_cache) {
                found.extend(
                    members
                        .iter()
                        .map(|member| (member.member_id.clone(), Indistinct::SameMemory)),
                );
            }
        }
        for connection in self.connections.values() {
            let bound = connection.bound.iter();
            let bound: Vec<_> = bound
                .filter(|(of, id)| of == group.id && group.member(id).is_some())
                .collect();
            if bound.len() > 1 {
                found.extend(
                    bound
                        .into_iter()
                        .map(|(_, id)| (id.clone(), Indistinct::SameConnection)),
                );
            }
        }
        found
    }
}

/// Checks whether a member may hold slices. `indistinct` is [`Clients::indistinct`] of its group.
pub(in crate::elastic) fn member_eligibility(
    group: GroupView<'_>,
    state: &MemberState,
    indistinct: &BTreeMap<String, Indistinct>,
    admission: Admission<'_>,
) -> Result<(), Ineligible> {
    check_mark(group)?;
    let id = &state.member.member_id;
    match indistinct.get(id) {
        Some(why) => Err(why.refuses(id.clone())),
        None => check_member(state, admission),
    }
}

fn check_member(state: &MemberState, admission: Admission<'_>) -> Result<(), Ineligible> {
    admission.check(&state.member)?;
    state.check_asks()
}

fn check_mark(group: GroupView<'_>) -> Result<(), Ineligible> {
    group.never_split().map_or(Ok(()), |reason| {
        let text = format!("{reason}; `anabranch group resume` allows splits again");
        Err(Ineligible::new(Reason::Marked, text))
    })
}

impl Indistinct {
    fn refuses(self, member: String) -> Ineligible {
        let text = match self {
            Self::SameConnection => {
                "it speaks on one connection with another member, so that the broker cannot always tell them apart: \
                 give each consumer a client of its own (sarama: NewConsumerGroup, not NewConsumerGroupFromClient)"
            }
            Self::SameMemory => {
                "another member has the same client id and address, and consumers of its library share what they \
                 remember of committed offsets: give each a client id of its own, as in \
                 clientId: `app-${crypto.randomUUID()}`"
            }
        };
        Ineligible {
            member: Some(member),
            ..Ineligible::new(Reason::Indistinct, text)
        }
    }
}
