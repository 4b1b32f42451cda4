//! Which of Kafka's brokers are silent: they respond to nothing, while another broker does.
//!
//! A broker that only holds a write back, for a quota or for its followers, responds to a probe. Each broker has one
//! probe at a time, however many clients wait for it, and none while no client does.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anabranch_client::ErrorKind;
use anabranch_upstream::Failure;
use anabranch_upstream::cluster::{Cluster, Target, metadata_request};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::lock;

const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// The pause between two probes of one broker.
const PROBE_PAUSE: Duration = Duration::from_millis(250);

/// A silent broker is probed for so long after the last write for it.
const WANTED_FOR: Duration = Duration::from_secs(60);

/// Other brokers that are probed for comparison.
const WITNESSES: usize = 3;

struct Suspect {
    is_silent: watch::Sender<bool>,
    wanted_at: Instant,
}

/// The brokers that are being probed.
pub(super) struct Liveness {
    cluster: Arc<Cluster>,
    suspects: Mutex<BTreeMap<i32, Suspect>>,
}

impl Liveness {
    pub(super) fn new(cluster: Arc<Cluster>) -> Arc<Self> {
        let suspects = Mutex::default();
        Arc::new(Self { cluster, suspects })
    }

    /// Returns whether the last probe found a broker silent.
    pub(super) fn is_silent(&self, broker: i32) -> bool {
        lock(&self.suspects).get_mut(&broker).is_some_and(|suspect| {
            suspect.wanted_at = Instant::now();
            *suspect.is_silent.borrow()
        })
    }

    /// Has a broker probed, and resolves when it is found silent.
    pub(super) async fn silent(self: &Arc<Self>, broker: i32) {
        let start = || {
            tokio::spawn(Arc::clone(self).probe(broker));
            Suspect {
                is_silent: watch::Sender::new(false),
                wanted_at: Instant::now(),
            }
        };
        let mut verdict = lock(&self.suspects)
            .entry(broker)
            .or_insert_with(start)
            .is_silent
            .subscribe();
        let _ = verdict.wait_for(|is_silent| *is_silent).await;
    }

    async fn probe(self: Arc<Self>, broker: i32) {
        loop {
            let is_silent = !responds(&self.cluster, broker).await && self.another_responds(broker).await;
            {
                let mut suspects = lock(&self.suspects);
                let Some(suspect) = suspects.get(&broker) else {
                    return;
                };
                if !suspect.is_silent.send_replace(is_silent) && is_silent {
                    tracing::warn!(
                        "Kafka's broker {broker} is silent; writes to it get errors that clients retry"
                    );
                }
                if suspect.is_silent.is_closed() && (!is_silent || suspect.wanted_at.elapsed() > WANTED_FOR) {
                    suspects.remove(&broker);
                    return;
                }
            }
            sleep(PROBE_PAUSE).await;
        }
    }

    async fn another_responds(&self, broker: i32) -> bool {
        let mut others = self.cluster.brokers();
        others.retain(|other| *other != broker);
        others.sort_by_cached_key(|other| lock(&self.suspects).contains_key(other));
        let mut probes = JoinSet::new();
        for other in others.into_iter().take(WITNESSES) {
            let cluster = Arc::clone(&self.cluster);
            probes.spawn(async move { responds(&cluster, other).await });
        }
        while let Some(done) = probes.join_next().await {
            if done.unwrap_or(false) {
                probes.detach_all();
                return true;
            }
        }
        false
    }
}

async fn responds(cluster: &Cluster, broker: i32) -> bool {
    let request = metadata_request(&[]);
    match cluster
        .call(Target::Broker(broker), 10..=12, &request, PROBE_TIMEOUT)
        .await
    {
        Ok(_) => true,
        // The cluster no longer lists it.
        Err(Failure::Rejected(_)) => false,
        Err(Failure::NotSent(error) | Failure::Unanswered(error)) => {
            !matches!(error.kind, ErrorKind::Timeout | ErrorKind::Unreachable(_))
        }
    }
}
