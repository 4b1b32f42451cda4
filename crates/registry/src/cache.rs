//! Remembers schemas, which never change, and failures for a while, so that not every record waits for the registry.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::framing::SchemaId;
use crate::http::Failure;
use crate::{Part, Schema};

/// Bytes of source text that the schemas may have, each counting for at least the second. Beyond it all are dropped.
const SOURCE_BYTES_MAX: usize = 8 << 20;
const SOURCE_BYTES_MIN: usize = 8 << 10;

const RETRY_AFTER: Duration = Duration::from_secs(10);

/// Failed lookups in that time. Binary data that only looks framed has a new id in every record.
const FAILURES_MAX: usize = 32;

type Lookup = Result<Arc<Schema>, String>;

#[derive(Default)]
pub(crate) struct Cache {
    schemas: BTreeMap<SchemaId, Arc<Schema>>,
    source_bytes: usize,
    /// By [`Part`], so that binary keys do not use up the lookups of values.
    failures: [BTreeMap<SchemaId, (Instant, String)>; 2],
    outage: Option<(Instant, String)>,
}

impl Cache {
    /// Returns `None` if the registry is to be asked.
    pub(crate) fn get(&mut self, now: Instant, part: Part, id: SchemaId) -> Option<Lookup> {
        if let Some(schema) = self.schemas.get(&id) {
            return Some(Ok(Arc::clone(schema)));
        }
        let failures = &mut self.failures[part as usize];
        failures.retain(|_, (until, _)| now < *until);
        self.outage.take_if(|(until, _)| now >= *until);
        if let Some((_, reason)) = failures.get(&id).or(self.outage.as_ref()) {
            return Some(Err(reason.clone()));
        }
        (failures.len() >= FAILURES_MAX).then(|| {
            Err(format!(
                "it was not looked up, since {FAILURES_MAX} lookups have just failed"
            ))
        })
    }

    /// Takes a schema with the size of its source, or a failure.
    pub(crate) fn insert(
        &mut self,
        now: Instant,
        part: Part,
        id: SchemaId,
        loaded: Result<(Schema, usize), Failure>,
    ) -> Lookup {
        match loaded {
            Ok((schema, bytes)) => {
                if self.source_bytes + bytes > SOURCE_BYTES_MAX {
                    self.schemas.clear();
                    self.source_bytes = 0;
                }
                self.source_bytes += bytes.max(SOURCE_BYTES_MIN);
                Ok(Arc::clone(self.schemas.entry(id).or_insert(Arc::new(schema))))
            }
            Err(Failure::OfSchema(reason)) => {
                self.failures[part as usize].insert(id, (now + RETRY_AFTER, reason.clone()));
                Err(reason)
            }
            Err(Failure::OfRegistry(reason)) => {
                self.outage = Some((now + RETRY_AFTER, reason.clone()));
                Err(reason)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use SchemaId::Id;

    #[test]
    fn failures_hold_back_lookups_for_a_while_and_leave_known_schemas_alone() {
        let (mut cache, now) = (Cache::default(), Instant::now());
        assert!(
            cache
                .insert(now, Part::Value, Id(100), Ok((Schema::Json, 2)))
                .is_ok()
        );
        for id in 0..FAILURES_MAX as i32 {
            assert!(
                cache
                    .insert(now, Part::Key, Id(id), Err(Failure::OfSchema(String::new())))
                    .is_err()
            );
        }
        assert!(matches!(cache.get(now, Part::Key, Id(101)), Some(Err(_))));
        assert!(cache.get(now, Part::Value, Id(101)).is_none());
        assert!(
            cache
                .insert(now, Part::Value, Id(101), Err(Failure::OfRegistry(String::new())))
                .is_err()
        );
        assert!(matches!(cache.get(now, Part::Value, Id(102)), Some(Err(_))));
        assert!(matches!(cache.get(now, Part::Value, Id(100)), Some(Ok(_))));
        assert!(cache.get(now + RETRY_AFTER, Part::Key, Id(1)).is_none());
    }
}
