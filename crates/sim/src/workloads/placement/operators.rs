//! Operators who change the same settings again and again, at any node, and give up on a command after a timeout.
//!
//! Each has a key in the brakes of one common group, a setting of a group of its own, and an ACL. A command gives all
//! three one value.

use std::collections::{BTreeMap, BTreeSet};

use anabranch_core::group::{Brakes, Part, PartBrake};
use anabranch_core::meta::{Command, Resource};
use anabranch_core::node::{Node, Requested, SettingsDraft};
use anabranch_core::security::{Acl, AclFields, SecurityChange};
use anabranch_upstream::kafka::Kafka;
use anabranch_upstream::shard::Shard;

use super::clients::Clients;
use super::{FAULTS_END_MS, NODES};
use crate::broker::{Handle, spread};

pub(super) const OPERATORS: usize = 3;

const LAST_WINS: &str =
    "a setting has the value of its last successful command, or of a later one that timed out";

const BRAKED_GROUP: &str = "braked";
const KEEPERS: &str = "elastic.keepers";

/// An operator's three settings. They are all present, or all absent.
type Settings = [bool; 3];

/// What an operator may find in its settings.
pub(super) struct Expectation {
    operator: usize,
    possible: BTreeSet<bool>,
}

impl Expectation {
    pub(super) fn of(operator: usize) -> Self {
        Self {
            operator,
            possible: BTreeSet::from([false]),
        }
    }

    fn judge(&self, found: Settings) -> Result<(), String> {
        if self.possible.iter().any(|is_set| found == [*is_set; 3]) {
            return Ok(());
        }
        Err(format!(
            "{LAST_WINS}: operator {} finds {found:?}, and expects all to be one of {:?}",
            self.operator, self.possible
        ))
    }

    /// Checks the settings of an engine that has read the whole directory.
    pub(super) fn check(&self, node: &Node) -> Result<(), String> {
        self.judge(read(node, self.operator))
    }
}

fn key(operator: usize) -> Part {
    Part::Key(vec![b'a' + operator as u8])
}

fn own_group(operator: usize) -> String {
    format!("operated-{operator}")
}

fn acl(operator: usize) -> Acl {
    let fields = AclFields {
        resource_type: 2,
        pattern_type: 3,
        name: Some("t0".to_owned()),
        principal: Some(format!("User:{operator}")),
        host: Some("*".to_owned()),
        operation: 3,
        permission: 3,
    };
    fields.into_acl().expect("it allows a user to read a topic")
}

fn braked_keys(node: &Node) -> BTreeMap<Part, PartBrake> {
    let configs = node.state().group_configs(BRAKED_GROUP);
    let text = configs.and_then(|configs| configs.get(Brakes::KEYS));
    Brakes::parts_in(Brakes::KEYS, text.map_or("", String::as_str))
}

fn read(node: &Node, operator: usize) -> Settings {
    [
        braked_keys(node).contains_key(&key(operator)),
        node.state().group_configs(&own_group(operator)).is_some(),
        node.state().security().authorizer().contains(&acl(operator)),
    ]
}

fn set_configs(resource: &Resource, name: &str, value: String) -> Vec<Command> {
    vec![Command::SetConfigs {
        resource: resource.clone(),
        configs: (!value.is_empty())
            .then(|| (name.to_owned(), value))
            .into_iter()
            .collect(),
    }]
}

/// Drafts a command. Returns the settings before it.
fn draft_command(draft: &mut SettingsDraft<'_>, operator: usize, is_set: bool) -> Settings {
    let before = read(draft.node(), operator);

    let mut keys = braked_keys(draft.node());
    let brake = PartBrake {
        is_suspended: is_set,
        ..PartBrake::default()
    };
    keys.insert(key(operator), brake);
    let braked = Resource::Group(BRAKED_GROUP.to_owned());
    let commands = set_configs(&braked, Brakes::KEYS, Brakes::parts_text(&keys));
    draft.run(Requested::Parts(BRAKED_GROUP, &[key(operator)]), commands);

    let own = Resource::Group(own_group(operator));
    let keepers = if is_set { "1" } else { "" };
    draft.run(
        Requested::Resource(&own),
        set_configs(&own, KEEPERS, keepers.to_owned()),
    );

    let change = match (before[2], is_set) {
        (false, true) => Some(SecurityChange::AddAcl(acl(operator))),
        (true, false) => Some(SecurityChange::RemoveAcl(acl(operator))),
        _ => None,
    };
    let commands = Vec::from_iter(change.map(Command::Security));
    draft.run(Requested::Acls(&BTreeSet::from([acl(operator)])), commands);
    before
}

/// Sends commands for as long as there are faults. A successful one reports the settings that it has found.
pub(super) async fn operate(clients: Clients, operator: usize) {
    while clients.seen().now_ms < FAULTS_END_MS {
        clients.pause(1, 1_500).await;
        let node = clients.seen().rng.index(NODES);
        let is_set = clients.seen().rng.percent(50);
        let mut is_sent = false;
        let command = |shard: Shard<Handle>| {
            is_sent = true;
            let arrived_at = shard.host.link.now().0;
            async move {
                let mut found = Vec::new();
                let decide = |draft: &mut SettingsDraft<'_>| {
                    let before = draft_command(draft, operator, is_set);
                    // A node that has missed records of the directory decides again, also after its own write.
                    if found.is_empty() || before != [is_set; 3] {
                        found.push(before);
                    }
                };
                spread::change_settings(&shard, arrived_at, decide).await?;
                Some(found)
            }
        };
        let replaced = clients.request(node, command).await;
        let seen = &mut *clients.seen();
        let expectation = &mut seen.expectations[operator];
        let Some(replaced) = replaced else {
            expectation.possible.extend(is_sent.then_some(is_set));
            seen.failed_commands += u64::from(is_sent);
            continue;
        };
        if let Err(violation) = replaced
            .into_iter()
            .try_for_each(|found| expectation.judge(found))
        {
            seen.violation.get_or_insert(violation);
        }
        expectation.possible = BTreeSet::from([is_set]);
    }
}
