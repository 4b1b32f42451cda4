use super::placement::serving;
use crate::directory::rules::Live;
use crate::directory::standing::*;
use crate::directory::table::Phase;

fn listener(name: &str) -> Listener {
    Listener {
        name: name.to_owned(),
        protocol: "SASL_SSL".to_owned(),
        mechanisms: ["PLAIN".to_owned()].into(),
        ..Listener::default()
    }
}

fn profile(listeners: &[Listener]) -> Profile {
    Profile {
        listeners: listeners.to_vec(),
        ..Profile::default()
    }
}

#[test]
fn a_node_must_have_the_listeners_that_clients_use_at_the_others() {
    let live = Live::from([0, 1, 2]);
    let mut table = serving(&live);
    for node in table.nodes.values_mut() {
        (node.profile, node.used) = (
            profile(&[listener("OLD"), listener("IN")]),
            ["IN".to_owned()].into(),
        );
    }
    let changed = |change: fn(&mut Listener)| {
        let mut own = listener("IN");
        change(&mut own);
        objection(&table, &live, 3, &profile(&[own, listener("NEW")])).unwrap_or_default()
    };
    assert_eq!(
        changed(|own| own.mechanisms.extend(["SCRAM-SHA-256".to_owned()])),
        ""
    );
    for (why, expected) in [
        (
            changed(|own| own.name.push('2')),
            "node 0 has clients at its listener IN, and this node has no",
        ),
        (
            changed(|own| own.protocol = "SSL".to_owned()),
            "SASL_SSL there and SSL here",
        ),
        (changed(|own| own.mechanisms.clear()), "mechanism PLAIN"),
        (changed(|own| own.relays_logins = true), "upstream.auth"),
        (changed(|own| own.is_loopback = true), "loopback"),
    ] {
        assert!(why.contains(expected), "{why}");
    }
    // One odd node keeps no other out.
    table.nodes.get_mut(&0).unwrap().used = ["OLD".to_owned()].into();
    assert_eq!(objection(&table, &live, 3, &profile(&[listener("IN")])), None);
}

#[test]
fn the_most_cautious_value_of_the_serving_nodes_holds() {
    let mut table = serving(&[0, 1].into());
    let with_mode = |mode: &str| Profile {
        settings: [("elastic.mode".to_owned(), mode.to_owned())].into(),
        ..Profile::default()
    };
    table.nodes.get_mut(&0).unwrap().profile = with_mode("off");
    table.nodes.get_mut(&1).unwrap().profile = with_mode("slices");
    assert_eq!(
        cautious_values(&table, &with_mode("slices")),
        [("elastic.mode", "off")].into()
    );
    assert!(cautious_values(&table, &with_mode("off")).is_empty());
    table.shards.get_mut(&0).unwrap().phase = Phase::Starting;
    assert!(cautious_values(&table, &with_mode("slices")).is_empty());
}

#[test]
fn each_agreed_setting_lists_values_that_it_can_have_with_its_default() {
    use anabranch_core::config::{Scope, lookup, shown_value};
    for (name, stored) in AGREED_SETTINGS {
        let values = Vec::from_iter(stored.iter().map(|value| shown_value(name, value)));
        let key = lookup(Scope::Broker, name).unwrap();
        assert!(
            values.iter().all(|value| key.check(value).is_ok()) && values.contains(&key.default.unwrap()),
            "{name}"
        );
    }
}

#[test]
fn a_drained_node_gets_work_only_if_no_other_can_and_an_entry_of_a_former_term_says_nothing() {
    let live = Live::from([0, 1]);
    let mut table = serving(&live);
    table.nodes.get_mut(&1).unwrap().is_drained = true;
    assert_eq!(
        (receivers(&table, &live), receivers(&table, &[1].into())),
        ([0].into(), [1].into())
    );
    table.shards.get_mut(&1).unwrap().term = 9;
    assert_eq!(receivers(&table, &live), live);
}
