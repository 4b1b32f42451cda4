//! The gate before everything that needs a newer [data format](crate::data_format).

use anabranch_wire::ErrorCode;

use super::Node;
use crate::Refused;
use crate::config::{Scope, Values, lookup};
use crate::data_format::{DEFERRAL, SETTINGS, TIMED_SUSPENSION};
use crate::group::Brakes;
use crate::group::deferral::{DeferralRequest, MIN_LAG_DEFAULT};

impl Node {
    /// Returns the data format that the deployment is at.
    pub fn data_format(&self) -> u32 {
        self.data_format
    }

    /// Takes the format that the back end has stored durably. Until this call the node is at the newest.
    pub fn set_data_format(&mut self, format: u32) {
        self.data_format = format;
    }

    /// Checks that the deployment is at the format that `feature` needs. INVALID_CONFIG.
    pub fn require_data_format(&self, needed: u32, feature: &str) -> Result<(), Refused> {
        if self.data_format >= needed {
            return Ok(());
        }
        let message = format!(
            "{feature} needs data format {needed}, and format {} is in use. Run `anabranch cluster finalize`; after \
             that the upgrade cannot be rolled back",
            self.data_format
        );
        Err(Refused::new(ErrorCode::InvalidConfig, message))
    }

    /// Returns a request to defer a group's backlog. Without `keepers` it asks for half of the members.
    ///
    /// # Errors
    /// INVALID_CONFIG before the data format that boundaries need, and INVALID_REQUEST for 0 keepers.
    pub fn deferral_request(
        &self,
        keepers: Option<u16>,
        min_lag: Option<u64>,
    ) -> Result<DeferralRequest, Refused> {
        self.require_data_format(DEFERRAL, "`anabranch group defer`")?;
        if keepers == Some(0) {
            let message = "the number of keepers is 0; give at least 1, or cancel the deferral";
            return Err(Refused::new(ErrorCode::InvalidRequest, message));
        }
        Ok(DeferralRequest {
            keepers,
            min_lag: min_lag.unwrap_or(MIN_LAG_DEFAULT),
        })
    }

    /// Checks that the deployment's format allows all of these settings. INVALID_CONFIG.
    pub(super) fn check_data_format(&self, configs: &Values) -> Result<(), Refused> {
        if self.data_format < TIMED_SUSPENSION && Brakes::of(configs).next_end_ms().is_some() {
            return self.require_data_format(TIMED_SUSPENSION, "a suspension that ends by itself");
        }
        // An older release behaves as the default says, and tools write back the values that they have read.
        let is_default = |name: &str, value: &str| {
            let default = lookup(Scope::Group, name).and_then(|key| key.default);
            default.is_some_and(|default| default.eq_ignore_ascii_case(value))
        };
        SETTINGS
            .iter()
            .filter(|(name, _)| configs.get(*name).is_some_and(|value| !is_default(name, value)))
            .try_for_each(|(name, needed)| self.require_data_format(*needed, &format!("`{name}`")))
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::node;
    use super::super::{AlterConfig, AlterOp};
    use super::*;
    use crate::meta::{Command, Resource};

    #[test]
    fn no_file_flag_or_new_topic_can_carry_such_a_setting_past_the_gate() {
        for (name, _) in SETTINGS {
            assert!(lookup(Scope::Group, name).is_some(), "{name}");
            assert!(
                lookup(Scope::Broker, name)
                    .or(lookup(Scope::Topic, name))
                    .is_none(),
                "{name}"
            );
        }
    }

    #[test]
    fn a_stored_setting_of_a_later_release_stops_nothing_and_is_kept() {
        let mut node = node(&[]);
        let change = [AlterConfig {
            name: "elastic.mode".to_owned(),
            op: AlterOp::Set,
            value: Some("off".to_owned()),
        }];
        for resource in [Resource::Broker, Resource::Group("g".to_owned())] {
            node.apply(&Command::SetConfigs {
                resource: resource.clone(),
                configs: Values::from([("elastic.later".to_owned(), "1".to_owned())]),
            });
            let restored = Node::restore(node.options.clone(), &node.snapshot()).unwrap();
            let commands = restored.incremental_alter_configs(&resource, &change).unwrap();
            assert!(matches!(&commands[..], [Command::SetConfigs { configs, .. }] if configs.len() == 2));
        }
    }
}
