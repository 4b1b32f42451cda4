//! The broker on its own log. Only this module has the [`Store`].

mod compaction;
mod disk_space;
#[expect(clippy::needless_pass_by_value, reason = "all handlers have one signature")]
mod log_dirs;
mod produce;
mod restore;
mod retention;
mod routes;
pub(crate) mod server;
mod time_lookup;
mod timed_disk;
mod undated;

use std::ops::{Deref, Range};
use std::sync::Arc;

use anabranch_core::Refused;
use anabranch_core::data_format::{NEWEST, describe};
use anabranch_core::ids::{LogId, Lsn, Offset};
use anabranch_core::share::TimeTask;
use anabranch_engine::fetch::{Fetch, Look, Reads, Source};
use anabranch_engine::produce::Appended;
use anabranch_engine::records::Records;
use anabranch_engine::slices::{self, FromDisk, InMemory};
use anabranch_engine::undated::UndatedBatches;
use anabranch_store::{Space, Store};
use anabranch_wire::ErrorCode;
use anabranch_wire::api::ApiKey;
use anabranch_wire::msg::ApiVersionsResponse;
use bytes::Bytes;

use crate::broker::EngineHost;
use crate::broker::backend::{Backend, Identity, Later, Statistics, TimeLookup};
use crate::support::clock::fresh_id;
use crate::support::durable::Failed;
use crate::support::on_thread;

/// An [`EngineHost`] with its store.
pub(crate) struct Embedded {
    /// To read from without the lock; appends go through the engine. It is dropped before `host`, which a shutdown awaits.
    store: Arc<Store>,
    host: Arc<EngineHost>,
    /// Timestamps of old batches whose header has none.
    undated: UndatedBatches,
    cleaner: compaction::CleanerTotals,
    /// Turns of Produce requests whose validation takes long.
    validation: produce::ValidationTurns,
}

impl Deref for Embedded {
    type Target = EngineHost;

    fn deref(&self) -> &EngineHost {
        &self.host
    }
}

impl Backend for Embedded {
    fn identity(&self) -> Identity {
        Identity {
            cluster_id: self.store.cluster_id(),
            instance: fresh_id().into(),
            hidden_prefix: None,
        }
    }

    fn restrict_apis(&self, response: &mut ApiVersionsResponse) {
        let is_of_streams = |key| ApiKey::from_i16(key).is_some_and(ApiKey::is_of_streams);
        response.api_keys.retain(|api| !is_of_streams(api.api_key));
    }

    fn records(&self) -> Box<dyn Records + '_> {
        Box::new(FromDisk(&self.store))
    }

    fn read(&self, fetch: &Fetch, look: &Look, source: Source) -> Option<(Reads, bool)> {
        if source == Source::Disk {
            self.shared.metrics.fetches_from_disk.inc();
        }
        Some((fetch.read(&self.store, &self.scans, look, source)?, false))
    }

    fn find_by_time(&self, log: LogId, time_ms: Option<i64>, offsets: Range<Offset>) -> TimeLookup {
        time_lookup::find(self, log, time_ms, offsets)
    }

    fn produce<'a>(&'a self, topic: &'a str, partition: i32, batch: Bytes) -> Later<'a, Appended, Refused> {
        Box::pin(produce::produce_batch(self, topic, partition, batch))
    }

    fn records_in_memory(&self) -> Box<dyn slices::Source + '_> {
        Box::new(InMemory(&self.store))
    }

    fn offset_at(self: Arc<Self>, task: TimeTask) -> Later<'static, Option<Offset>> {
        let find =
            move || self.find_by_time(task.view.log, Some(task.time_ms), task.view.start..task.view.end);
        Box::pin(async {
            let found = on_thread(find).await.ok_or("the lookup was interrupted")?;
            Ok(found
                .map_err(|error| error.to_string())?
                .map(|(offset, _)| offset))
        })
    }

    fn write_letters<'a>(
        &'a self,
        topic: &'a str,
        source_index: i32,
        batch: Bytes,
    ) -> Later<'a, (), Refused> {
        Box::pin(async move {
            let index = self.with(|core| core.node().dead_letter_partition(topic, source_index, None))?;
            let appended = self.produce(topic, index, batch).await?;
            let durable = self.shared.durable.reached(appended.after).await;
            durable.map_err(|_| Refused::new(ErrorCode::KafkaStorageError, "the disk has failed"))
        })
    }

    fn confirm_scrape(&self, after: Lsn) -> Later<'_, bool, Failed> {
        Box::pin(async move { self.shared.durable.reached(after).await.map(|()| true) })
    }

    fn data_format(&self) -> u32 {
        self.with(|core| core.node().data_format())
    }

    fn finalize(self: Arc<Self>) -> Later<'static, ()> {
        // Both steps are on the thread, which a client that disconnects does not cancel.
        let finalize = move || {
            let format = self.store.finalize_format().map_err(|error| error.to_string())?;
            if self.lock().engine.raise_data_format(format) {
                tracing::info!("the upgrade is finalized: {}", describe(format, NEWEST));
            }
            Ok::<_, String>(())
        };
        Box::pin(async { on_thread(finalize).await.ok_or("the broker is shutting down")? })
    }

    fn space(&self) -> Option<Space> {
        Some(self.store.space())
    }

    fn statistics(&self) -> Statistics {
        Statistics {
            segments: self.store.usage(),
            files_to_erase: self.store.files_to_erase(),
            clean_files: self.store.clean_usage(),
            cleaner: self.cleaner.lock().clone(),
            ..Statistics::default()
        }
    }
}
