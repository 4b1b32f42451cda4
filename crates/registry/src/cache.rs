//! Remembers schemas, which never change, and failures for a while, so that not every record waits for the registry.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::Schema;
use crate::http::{Failure, Sources};
use crate::subject::Lookup;

/// Bytes of source text that the schemas may have, each counting for at least the second. Beyond it all are dropped.
const WEIGHT_MAX: usize = 8 << 20;
const WEIGHT_MIN: usize = 8 << 10;

/// Parsed, a byte of Protobuf takes about so many times the memory of a byte of Avro.
const PROTOBUF_FACTOR: usize = 4;

/// Lookups that have found a schema. Beyond it, too, all are dropped.
const LOOKUPS_MAX: usize = 16_384;

const RETRY_AFTER: Duration = Duration::from_secs(10);

/// Failed lookups in that time, of one kind and of all. Binary data that only looks framed has a new id in
/// every record.
const FAILURES_MAX: usize = 32;
const ALL_FAILURES_MAX: usize = 8 * FAILURES_MAX;

type Found = Result<Arc<Schema>, String>;

#[derive(Default)]
pub(crate) struct Cache {
    /// Topics with the same schema share it.
    schemas: HashMap<Sources, Arc<Schema>>,
    /// Of all `schemas`.
    weight: usize,
    found: BTreeMap<Lookup, Arc<Schema>>,
    failures: BTreeMap<Lookup, (Instant, String)>,
    outage: Option<(Instant, String)>,
}

impl Cache {
    /// Returns `None` if the registry is to be asked.
    pub(crate) fn get(&mut self, now: Instant, lookup: &Lookup) -> Option<Found> {
        if let Some(schema) = self.found.get(lookup) {
            return Some(Ok(Arc::clone(schema)));
        }
        self.failures.retain(|_, (until, _)| now < *until);
        self.outage.take_if(|(until, _)| now >= *until);
        if let Some((_, reason)) = self.failures.get(lookup).or(self.outage.as_ref()) {
            return Some(Err(reason.clone()));
        }
        // One topic's binary keys do not use up the lookups of its values, or those of other topics.
        let is_alike = |failed: &&Lookup| failed.part == lookup.part && failed.topic == lookup.topic;
        let alike = self.failures.keys().filter(is_alike).count();
        (alike >= FAILURES_MAX || self.failures.len() >= ALL_FAILURES_MAX).then(|| {
            Err(format!(
                "it was not looked up, since {FAILURES_MAX} lookups have just failed"
            ))
        })
    }

    /// Returns the schema that was parsed from these sources, perhaps for another topic.
    pub(crate) fn parsed(&self, sources: &Sources) -> Option<Arc<Schema>> {
        self.schemas.get(sources).cloned()
    }

    /// Takes the result of a lookup: a schema with its sources, or a failure.
    pub(crate) fn insert(
        &mut self,
        now: Instant,
        lookup: Lookup,
        loaded: Result<(Sources, Arc<Schema>), Failure>,
    ) -> Found {
        match loaded {
            Ok((sources, schema)) => {
                let weight = weight(&sources);
                let is_new = !self.schemas.contains_key(&sources);
                if (is_new && self.weight + weight > WEIGHT_MAX) || self.found.len() >= LOOKUPS_MAX {
                    self.schemas.clear();
                    self.found.clear();
                    self.weight = 0;
                }
                if self.schemas.insert(sources, Arc::clone(&schema)).is_none() {
                    self.weight += weight;
                }
                self.found.insert(lookup, Arc::clone(&schema));
                Ok(schema)
            }
            Err(Failure::OfSchema(reason)) => {
                self.failures.insert(lookup, (now + RETRY_AFTER, reason.clone()));
                Err(reason)
            }
            Err(Failure::OfRegistry(reason)) => {
                self.outage = Some((now + RETRY_AFTER, reason.clone()));
                Err(reason)
            }
        }
    }
}

fn weight(sources: &Sources) -> usize {
    let factor = if sources.kind == "PROTOBUF" {
        PROTOBUF_FACTOR
    } else {
        1
    };
    WEIGHT_MIN.max(sources.bytes() * factor)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Part;
    use crate::framing::SchemaId;

    fn lookup(part: Part, id: i32) -> Lookup {
        Lookup {
            id: SchemaId::Id(id),
            part,
            topic: None,
            doubt: None,
        }
    }

    fn sources(kind: &str, text: &str) -> Sources {
        Sources {
            kind: kind.to_owned(),
            main: text.to_owned(),
            references: Vec::new(),
        }
    }

    fn loaded(kind: &str, text: &str) -> Result<(Sources, Arc<Schema>), Failure> {
        Ok((sources(kind, text), Arc::new(Schema::Json)))
    }

    #[test]
    fn a_large_schema_counts_once_and_another_replaces_it() {
        let mut cache = Cache::default();
        let now = Instant::now();
        let [first, second] = ["a", "b"].map(|letter| letter.repeat(3 << 19));
        for id in 1..10 {
            assert!(
                cache
                    .insert(now, lookup(Part::Value, id), loaded("PROTOBUF", &first))
                    .is_ok()
            );
        }
        assert!(cache.get(now, &lookup(Part::Value, 1)).is_some());
        assert!(
            cache
                .insert(now, lookup(Part::Value, 10), loaded("PROTOBUF", &second))
                .is_ok()
        );
        assert!(cache.get(now, &lookup(Part::Value, 1)).is_none());
        assert!(cache.parsed(&sources("PROTOBUF", &first)).is_none());
        assert!(cache.parsed(&sources("PROTOBUF", &second)).is_some());
    }

    #[test]
    fn failures_hold_back_lookups_for_a_while_and_leave_known_schemas_alone() {
        let (mut cache, now) = (Cache::default(), Instant::now());
        assert!(
            cache
                .insert(now, lookup(Part::Value, 100), loaded("JSON", "{}"))
                .is_ok()
        );
        for id in 0..FAILURES_MAX as i32 {
            assert!(
                cache
                    .insert(now, lookup(Part::Key, id), Err(Failure::OfSchema(String::new())))
                    .is_err()
            );
        }
        assert!(matches!(cache.get(now, &lookup(Part::Key, 101)), Some(Err(_))));
        assert!(cache.get(now, &lookup(Part::Value, 101)).is_none());
        assert!(
            cache
                .insert(
                    now,
                    lookup(Part::Value, 101),
                    Err(Failure::OfRegistry(String::new()))
                )
                .is_err()
        );
        assert!(matches!(cache.get(now, &lookup(Part::Value, 102)), Some(Err(_))));
        assert!(matches!(cache.get(now, &lookup(Part::Value, 100)), Some(Ok(_))));
        assert!(cache.get(now + RETRY_AFTER, &lookup(Part::Key, 1)).is_none());
    }
}
