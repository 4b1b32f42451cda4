use super::QuotaKind::{ConsumerBytes, ProducerBytes};
use super::*;
use crate::limits::{QUOTA_BUCKETS_MAX, QUOTA_ENTITIES_MAX};

/// Parses `user/client-id`, where `*` is the default and nothing is absent.
fn entity(text: &str) -> QuotaEntity {
    let parts = ["user", "client-id"].into_iter().zip(text.split('/'));
    let parts = parts.filter(|(_, name)| !name.is_empty());
    QuotaEntity::from_parts(parts.map(|(kind, name)| (kind, Some(name).filter(|name| *name != "*")))).unwrap()
}

fn with(entities: &[&str], rate: f64) -> Quotas {
    let mut quotas = Quotas::default();
    for text in entities {
        quotas.set(&entity(text), ProducerBytes, QuotaRate::new(rate));
    }
    quotas
}

const BY_PRECEDENCE: [&str; 8] = ["u/c", "u/*", "u/", "*/c", "*/*", "*/", "/c", "/*"];

#[test]
fn the_most_specific_quota_of_a_kind_applies() {
    for first in 0..BY_PRECEDENCE.len() {
        let mut quotas = with(&BY_PRECEDENCE[first..], 1.0);
        quotas.set(&entity("u/c"), ConsumerBytes, QuotaRate::new(1.0));
        let (found, _) = quotas.of_client(ProducerBytes, "u", "c").unwrap();
        assert_eq!(*found, entity(BY_PRECEDENCE[first]));
    }
    assert_eq!(
        with(&["u/c", "u/", "/c"], 1.0).of_client(ProducerBytes, "v", "d"),
        None
    );
}

#[test]
fn clients_share_a_bucket_by_the_parts_that_the_entity_has() {
    for (text, shares) in [
        ("*/*", [false, false]),
        ("*/", [true, false]),
        ("/*", [false, true]),
    ] {
        let find = |user, client_id| ClientQuota::find(&with(&[text], 1.0), ProducerBytes, user, client_id);
        assert_eq!(
            [find("u", "d"), find("v", "c")].map(|other| other == find("u", "c")),
            shares,
            "{text}"
        );
    }
}

#[test]
fn filters_select_as_kafkas_do() {
    let selected = |components: &[(&'static str, i8, Option<&'static str>)], is_strict| {
        let filter =
            QuotaFilter::new(components.iter().copied(), is_strict).map_err(|why| why.code().code())?;
        Ok(Vec::from_iter(
            BY_PRECEDENCE
                .into_iter()
                .filter(|text| filter.selects(&entity(text))),
        )
        .join(" "))
    };
    assert_eq!(selected(&[], false), Ok(BY_PRECEDENCE.join(" ")));
    assert_eq!(
        selected(&[("user", 0, Some("u"))], false),
        Ok("u/c u/* u/".to_owned())
    );
    assert_eq!(selected(&[("user", 2, None)], true), Ok("u/ */".to_owned()));
    assert_eq!(
        selected(&[("user", 1, None), ("client-id", 2, None)], true),
        Ok("*/c */*".to_owned())
    );
    assert_eq!(selected(&[("ip", 2, None)], false), Ok(String::new()));
    assert_eq!(selected(&[("user", 0, None)], false), Err(42));
    assert_eq!(selected(&[("user", 2, None), ("ip", 2, None)], false), Err(42));
    assert_eq!(selected(&[("group", 2, None)], false), Err(35));
}

#[test]
fn an_alteration_is_checked_whole() {
    let mut quotas = with(&["u/"], 5.0);
    let alter = |quotas: &Quotas, text, values: &[(&'static str, Option<f64>)]| {
        let changes = quotas.alter(&entity(text), values.iter().copied());
        changes
            .map(|changes| changes.len())
            .map_err(|why| why.code().code())
    };
    let (bytes, time) = ("producer_byte_rate", "request_percentage");
    assert_eq!(
        alter(
            &quotas,
            "u/",
            &[(bytes, Some(5.0)), (time, None), ("other", None)]
        ),
        Ok(0)
    );
    assert_eq!(alter(&quotas, "u/", &[(bytes, None), (time, Some(0.5))]), Ok(2));
    for wrong in [0.0, -1.0, 0.5, 1e19, f64::NAN, f64::INFINITY] {
        assert_eq!(
            alter(&quotas, "u/", &[(time, Some(1.0)), (bytes, Some(wrong))]),
            Err(42),
            "{wrong}"
        );
    }
    assert_eq!(alter(&quotas, "u/", &[(bytes, None), (bytes, None)]), Err(42));
    assert_eq!(alter(&quotas, "u/", &[("other", Some(1.0))]), Err(42));
    for parts in [
        &[][..],
        &[("ip", None)],
        &[("user", Some(""))],
        &[("user", None), ("user", None)],
    ] {
        assert!(
            QuotaEntity::from_parts(parts.iter().copied()).is_err(),
            "{parts:?}"
        );
    }
    for number in 1..QUOTA_ENTITIES_MAX {
        quotas.set(&entity(&format!("{number}/")), ProducerBytes, QuotaRate::new(1.0));
    }
    assert_eq!(alter(&quotas, "v/", &[(time, Some(1.0))]), Err(44));
    assert_eq!(alter(&quotas, "u/", &[(time, Some(1.0))]), Ok(1));
}

#[test]
fn a_bucket_has_a_burst_a_bounded_debt_and_follows_a_new_rate() {
    let quota = |rate| ClientQuota::find(&with(&["u/"], rate), ProducerBytes, "u", "c").unwrap();
    let mut buckets = Buckets::default();
    assert_eq!(buckets.charge(0, &quota(1_000.0), 10_000.0), 1_000.0);
    assert_eq!(buckets.charge(0, &quota(1_000.0), 5_000.0), -4_000.0);
    assert_eq!(buckets.charge(2_000, &quota(1_000.0), 0.0), -2_000.0);
    assert_eq!(buckets.charge(2_000, &quota(2_000.0), 0.0), -1_000.0);
    assert_eq!(buckets.charge(2_000, &quota(1_000.0), 1e9), -60_000.0);
    assert_eq!(buckets.charge(1_000_000, &quota(1_000.0), 0.0), 11_000.0);
    for rate in [f64::MIN_POSITIVE, f64::MAX] {
        assert!(buckets.charge(1_000_000, &quota(rate), 1.0).is_finite());
    }
}

#[test]
fn new_client_ids_beyond_the_bound_share_their_users_bucket_until_old_ones_are_full() {
    let quotas = with(&["*/*"], 1_000.0);
    let mut buckets = Buckets::default();
    let mut charge = |now_ms, user, client_id: &str| {
        let quota = ClientQuota::find(&quotas, ProducerBytes, user, client_id).unwrap();
        buckets.charge(now_ms, &quota, 1_000.0)
    };
    for number in 0..QUOTA_BUCKETS_MAX {
        assert_eq!(charge(0, "u", &number.to_string()), 10_000.0);
    }
    assert_eq!(
        [charge(0, "u", "a"), charge(0, "u", "b"), charge(0, "v", "a")],
        [10_000.0, 9_000.0, 10_000.0]
    );
    assert_eq!([charge(5_000, "u", "a"), charge(5_000, "u", "b")], [10_000.0; 2]);
}
