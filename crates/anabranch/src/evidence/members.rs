//! Asks the broker's HTTP port for the signs in a group's members, which the Kafka protocol does not show.

use std::cell::OnceCell;

use anabranch_core::elastic::Sign;
use anabranch_server::admin::model::GroupSign;
use anabranch_server::admin::outlook::CheckedItem;

use crate::client::{Admin, AdminApi, AdminUrl, GroupDescription};
use crate::failure::{Failure, Outcome};

/// Opens the HTTP port once, when the first group needs it.
pub(crate) struct MemberSigns<'a> {
    url: &'a AdminUrl,
    api: OnceCell<Outcome<AdminApi>>,
}

/// What the broker has seen of a group.
#[derive(Default)]
pub(crate) struct SeenMembers {
    pub(crate) signs: Vec<Sign>,
    /// The items of the checklist that the broker has checked itself.
    pub(crate) checked_items: Vec<CheckedItem>,
    /// Why the behaviour of the members is not known; `None` if the broker has reported it.
    pub(crate) unchecked: Option<String>,
}

impl<'a> MemberSigns<'a> {
    pub(crate) fn new(url: &'a AdminUrl) -> Self {
        Self {
            url,
            api: OnceCell::new(),
        }
    }

    /// Asks about a group, whose description is `None` if it was not found. A failure leaves its members unchecked.
    pub(crate) fn read(&self, admin: &Admin, group: &str, found: Option<&GroupDescription>) -> SeenMembers {
        let unchecked = |why: &str| SeenMembers {
            unchecked: Some(why.to_owned()),
            ..SeenMembers::default()
        };
        let Some(found) = found else {
            return unchecked("there is no such group yet, or you may not describe it");
        };
        let api = self.api.get_or_init(|| match admin.instance()? {
            Some(_) => self.url.open(),
            None => Err(Failure::failed("this broker is not Anabranch")),
        });
        let health = match api
            .as_ref()
            .map_err(Failure::clone)
            .and_then(|api| api.health(group))
        {
            Ok(Some(health)) => health,
            Ok(None) => return unchecked("no member is connected to this broker"),
            Err(failure) => return unchecked(&failure.message),
        };
        let why = match &health.custody {
            _ if found.members.is_empty() => Some("the group has no members"),
            Some(custody) if custody.state == "free" => Some("no member is connected to this broker"),
            Some(custody) if custody.direct_members > 0 => Some("some members connect to Kafka directly"),
            _ => None,
        };
        SeenMembers {
            signs: health.signs.iter().filter_map(GroupSign::sign).collect(),
            checked_items: health.checked_items,
            unchecked: why.map(str::to_owned),
        }
    }
}
