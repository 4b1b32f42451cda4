//! Every API in every version, with no right, each single right, some combinations, and all rights.
//!
//! `matrix.txt` has the outcomes on Apache Kafka 4.3.1. To check them against a Kafka with `StandardAuthorizer` and
//! `super.users=User:ANONYMOUS`, set `ANABRANCH_TEST_BROKER=PLAINTEXT_ADDRESS,SASL_PLAINTEXT_ADDRESS`; the second listener
//! needs PLAIN with the user and password of [`super::secured`]. With `UPDATE_DOCS=1` that run writes the file.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;

use anabranch_core::security::Operation::{Delete, Describe, Read, Write};
use anabranch_core::security::ResourceType::{Group, Topic, TransactionalId};
use anabranch_wire::api::{self, ApiKey};
use anabranch_wire::prim::Request;

use super::matrix_cases::{prepare, send_all};
use super::secured::{Right, ann_at, grant, single_rights, start};
use crate::common::Client;

/// The outcomes of one client's requests.
pub(super) struct Table {
    client: Client,
    /// By case and version.
    outcomes: BTreeMap<(String, i16), String>,
    apis: BTreeSet<ApiKey>,
}

impl Table {
    /// Sends a request in every served version. The outcome is the authorization errors in the response, and what `detail` says.
    pub(super) async fn case_with<R: Request<Response: Debug>>(
        &mut self,
        name: &str,
        request: impl Fn(i16) -> Option<R>,
        detail: impl Fn(&R::Response) -> String,
    ) {
        self.apis.insert(R::KEY);
        for version in R::KEY.api().served.clone().into_iter().flatten() {
            let Some(request) = request(version) else {
                continue;
            };
            let response = self.client.call(version, &request).await;
            let text = format!("{response:?}");
            let errors = [(29, "topic"), (30, "group"), (31, "cluster"), (53, "transaction")];
            let has = |code: &i32| {
                [',', ' ']
                    .iter()
                    .any(|end| text.contains(&format!("error_code: {code}{end}")))
            };
            let denied: Vec<_> = errors
                .iter()
                .filter(|(code, _)| has(code))
                .map(|(_, name)| *name)
                .collect();
            let verdict = if denied.is_empty() {
                "ok".to_owned()
            } else {
                format!("denied({})", denied.join(","))
            };
            let case = format!("{}{name}", R::KEY.name());
            self.outcomes
                .insert((case, version), verdict + &detail(&response));
        }
    }

    pub(super) async fn case<R: Request<Response: Debug>>(&mut self, name: &str, request: impl Fn(i16) -> R) {
        self.case_with(name, |version| Some(request(version)), |_| String::new())
            .await;
    }
}

fn right_sets() -> Vec<Vec<Right>> {
    let mut sets = vec![Vec::new()];
    sets.extend(single_rights().into_iter().map(|right| vec![right]));
    sets.extend([
        vec![(Group, Read), (Topic, Read)],
        vec![(Group, Read), (Topic, Describe)],
        vec![(Group, Describe), (Topic, Describe)],
        vec![(Group, Delete), (Topic, Read)],
        vec![(TransactionalId, Write), (Topic, Write)],
        vec![(TransactionalId, Write), (Group, Read)],
        vec![(TransactionalId, Write), (Group, Read), (Topic, Read)],
        single_rights(),
    ]);
    sets
}

fn label(rights: &[Right]) -> String {
    match rights.len() {
        4.. => "all".to_owned(),
        _ => Vec::from_iter(
            rights
                .iter()
                .map(|(kind, operation)| format!("{kind:?}.{operation:?}")),
        )
        .join("+"),
    }
}

/// Prints each case with its outcome without rights, then the rights that lead to others. Equal versions share an entry.
fn render(sets: &[Vec<Right>], outcomes: &[BTreeMap<(String, i16), String>]) -> String {
    let mut entries: Vec<(&String, i16, String)> = Vec::new();
    for (key, without_rights) in &outcomes[0] {
        let mut others: BTreeMap<&String, Vec<String>> = BTreeMap::new();
        for (rights, outcomes) in sets
            .iter()
            .zip(outcomes)
            .filter(|(_, of)| of[key] != *without_rights)
        {
            others.entry(&outcomes[key]).or_default().push(label(rights));
        }
        let others = others
            .iter()
            .map(|(outcome, labels)| format!("  {outcome}: {}\n", labels.join(" ")));
        let text = format!("{without_rights}\n{}", Vec::from_iter(others).concat());
        if entries
            .last()
            .is_none_or(|(case, _, last)| **case != key.0 || *last != text)
        {
            entries.push((&key.0, key.1, text));
        }
    }
    Vec::from_iter(
        entries
            .iter()
            .map(|(case, version, text)| format!("{case}, from version {version}: {text}")),
    )
    .concat()
}

#[tokio::test]
async fn every_api_needs_the_rights_that_it_needs_on_kafka() {
    let server = start(|_| {}).await;
    let other = std::env::var("ANABRANCH_TEST_BROKER").ok();
    let addresses = match &other {
        Some(addresses) => addresses
            .split(',')
            .map(|address| address.parse().unwrap())
            .collect(),
        None => server.running.addresses().to_vec(),
    };
    let mut admin = Client::connect(addresses[0]).await;
    let sets = right_sets();
    let mut outcomes = Vec::new();
    for rights in &sets {
        let topic_id = prepare(&mut admin).await;
        grant(&mut admin, rights).await;
        let mut table = Table {
            client: ann_at(addresses[1]).await,
            outcomes: BTreeMap::new(),
            apis: BTreeSet::new(),
        };
        send_all(&mut table, topic_id).await;
        // Only a node has the streams protocol. `relayed::streams` checks its rules.
        for api in api::all()
            .iter()
            .filter(|api| api.served.is_some() && !api.key.is_of_streams())
        {
            let is_login = matches!(api.key, ApiKey::SaslHandshake | ApiKey::SaslAuthenticate);
            assert!(
                is_login || table.apis.contains(&api.key),
                "{} has no case",
                api.name
            );
        }
        outcomes.push(table.outcomes);
    }
    let found = render(&sets, &outcomes);
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/it/security/matrix.txt");
    if other.is_some() && std::env::var_os("UPDATE_DOCS").is_some() {
        std::fs::write(path, &found).unwrap();
    }
    assert!(
        found == std::fs::read_to_string(path).unwrap(),
        "the outcomes differ from {path}:\n{found}"
    );
}
