use serde_json::json;

use super::*;
use crate::survey::SurveyedRecord;

const RECORDS: u64 = 4_000;

/// Returns the tenant of a record: `acme` for nine in ten, and else one of 20 others.
fn tenant(number: u64) -> String {
    match number % 10 {
        0 => format!("t{}", number / 10 % 20),
        _ => "acme".to_owned(),
    }
}

/// Returns a key that repeats, and belongs to one tenant.
fn entity(number: u64) -> Option<String> {
    Some(format!("{}-{}", tenant(number), number % 400))
}

/// A group that reads `jobs-0`, all of which was sampled.
struct Case {
    evidence: Evidence,
    topics: BTreeSet<String>,
    backlogs: BTreeMap<Partition, Range<u64>>,
    order_by: OrderBy,
    signs: Vec<Sign>,
}

fn jobs(index: i32) -> Partition {
    Partition {
        topic: "jobs".to_owned(),
        index,
    }
}

impl Case {
    /// Gives each record a header beside those that real records carry.
    fn new(name: &str, value: impl Fn(u64) -> String, key: impl Fn(u64) -> Option<String>) -> Self {
        let record = |number: u64| {
            let headers = [
                ("content-type", "application/json".to_owned()),
                ("x-origin-system", "shop".to_owned()),
                ("traceparent", format!("00-{number}")),
                (name, value(number)),
            ];
            SurveyedRecord {
                partition: 0,
                offset: number,
                run_end: RECORDS,
                timestamp_ms: 0,
                key: key(number).map(String::into_bytes),
                value: Some(json!({"ts": number / 3_900}).to_string().into_bytes()),
                headers: headers
                    .map(|(name, value)| (name.into(), Some(value.into())))
                    .into(),
            }
        };
        let sample = TopicSample {
            records: (0..RECORDS).map(record).collect(),
            topic: "jobs".to_owned(),
            ..TopicSample::default()
        };
        let mut evidence = Evidence::default();
        evidence.survey.topics.insert("jobs".to_owned(), sample);
        Self {
            evidence,
            topics: ["jobs".to_owned()].into(),
            backlogs: [(jobs(0), 0..RECORDS)].into(),
            order_by: OrderBy::default(),
            signs: Vec::new(),
        }
    }

    fn records(&mut self) -> &mut Vec<SurveyedRecord> {
        &mut self.evidence.survey.topics.get_mut("jobs").unwrap().records
    }

    fn found(&self) -> Option<LoudTenant> {
        self.evidence.loud_tenant(&TenantQuestion {
            topics: &self.topics,
            backlogs: &self.backlogs,
            order_by: &self.order_by,
            signs: &self.signs,
            accepted: &[SignKind::Seeks].into(),
        })
    }

    fn order_by(&self) -> Option<String> {
        self.found().map(|tenant| tenant.order_by)
    }
}

#[test]
fn a_tenant_with_most_of_the_backlog_is_named() {
    let found = Case::new("tenant", tenant, entity).found().unwrap();
    assert_eq!(
        found.sentences[0],
        "About 90 % of the backlog of jobs has \"acme\" in header:tenant. A sample of 4,000 records has 21 values; no key \
         has two of them."
    );
    assert_eq!(found.order_by, "header:tenant");
    assert!(found.accept.is_empty());
}

#[test]
fn the_name_of_a_field_decides_how_much_evidence_it_needs() {
    let few = |number| tenant(number)[..2].replace(|c| c > '1' && c <= '9', "0");
    let unique = |number: u64| Some(number.to_string());
    for (name, with_much, with_little) in [
        ("X-TenantId", true, true),
        ("ce_tenantid", true, true),
        ("source_org_name", true, true),
        ("mandant", true, false),
        ("tenant_type", false, false),
        ("eventType", false, false),
        ("status", false, false),
        ("trace_id", false, false),
        ("producer", false, false),
        ("created_at", false, false),
    ] {
        assert_eq!(
            Case::new(name, tenant, entity).found().is_some(),
            with_much,
            "{name}"
        );
        assert_eq!(
            Case::new(name, few, entity).found().is_some(),
            with_little,
            "{name}"
        );
        assert_eq!(
            Case::new(name, tenant, unique).found().is_some(),
            with_little,
            "{name}"
        );
    }
    let found = Case::new("tenant", tenant, unique).found().unwrap();
    assert!(found.sentences[0].contains("cannot show"), "{found:?}");
}

#[test]
fn nothing_is_named_unless_one_value_among_several_is_loud_and_keeps_each_key_whole() {
    let even = |number: u64| format!("t{}", number % 20);
    let mut lacking = Case::new("tenant", tenant, entity);
    lacking.records()[7].headers.pop();
    let mut separating = Case::new("tenant", tenant, entity);
    separating.records()[0].key = entity(1).map(String::into_bytes);
    let mut truncated = Case::new("tenant", tenant, entity);
    truncated.records()[7].key = None;
    let mut compacted = Case::new("tenant", tenant, entity);
    compacted.evidence.compacted.insert("jobs".to_owned());
    let mut ordered = Case::new("tenant", tenant, entity);
    ordered.order_by = "header:tenant".parse().unwrap();
    for (what, case) in [
        ("constant", Case::new("tenant", |_| "acme".to_owned(), entity)),
        ("even", Case::new("tenant", even, entity)),
        (
            "a hot key",
            Case::new("tenant", tenant, |number| Some(tenant(number))),
        ),
        ("lacking", lacking),
        ("separating", separating),
        ("a record without a key", truncated),
        ("compacted", compacted),
        ("the ordering key", ordered),
    ] {
        assert_eq!(case.order_by(), None, "{what}");
    }
}

#[test]
fn only_the_backlog_counts_and_a_run_stands_for_the_offsets_up_to_the_next() {
    let import = |number| {
        if number < 1_000 {
            "acme".to_owned()
        } else {
            format!("t{}", number % 20)
        }
    };
    let mut case = Case::new("tenant", import, |number| Some(number.to_string()));
    assert_eq!(case.order_by(), None);
    for record in case.records() {
        if record.offset < 1_000 {
            record.run_end = 97_000;
        } else {
            record.offset += 96_000;
            record.run_end = 100_000;
        }
    }
    case.backlogs.insert(jobs(0), 0..100_000);
    assert!(case.found().unwrap().sentences[0].starts_with("About 97 %"));
    for backlog in [97_000..100_000, 0..TENANT_BACKLOG_MIN - 1] {
        case.backlogs.insert(jobs(0), backlog);
        assert_eq!(case.order_by(), None);
    }
}

#[test]
fn partitions_outside_the_sample_count_like_the_one_with_the_least_of_the_tenant() {
    let mut case = Case::new("tenant", tenant, entity);
    case.backlogs
        .extend((2..20).map(|index| (jobs(index), 0..RECORDS)));
    assert!(case.found().is_some());
    let mut quiet = case.records()[0].clone();
    quiet.partition = 1;
    quiet.run_end = 1;
    case.records().push(quiet);
    case.backlogs.insert(jobs(1), 0..1);
    assert_eq!(case.order_by(), None);
}

#[test]
fn the_command_keeps_other_ordering_keys_and_accepts_the_signs_that_it_names() {
    let mut case = Case::new("x", |_| String::new(), entity);
    for record in case.records() {
        record.value = Some(
            json!({"customer": {"id": tenant(record.offset)}})
                .to_string()
                .into(),
        );
    }
    case.topics.insert("mail".to_owned());
    case.order_by = "mail=header:to".parse().unwrap();
    let text = String::from("observed");
    case.signs = [SignKind::Seeks, SignKind::CoPartitioned]
        .map(|kind| Sign {
            kind,
            text: text.clone(),
        })
        .into();
    let found = case.found().unwrap();
    assert_eq!(found.order_by, "jobs=value:/customer/id;mail=header:to");
    assert_eq!(found.accept, ["co-partitioned"]);
    assert_eq!(
        found.sentences[2],
        "The command accepts this sign: [co-partitioned] observed."
    );
}

#[test]
fn the_command_never_accepts_the_sign_of_an_ordering_key() {
    let mut case = Case::new("tenant", tenant, |_| None);
    let mut other = case.records()[1].clone();
    other.partition = 1;
    case.records().push(other);
    let found = case.found().unwrap();
    assert_eq!(found.accept, [""; 0]);
    assert!(
        found.sentences[2].starts_with("The command is refused"),
        "{found:?}"
    );
}
