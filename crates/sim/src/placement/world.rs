//! Time, tasks and a model of Kafka's topics. Requests are delayed, reordered and lost, before or after they take effect.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Wake, Waker};
use std::time::{Duration, SystemTime};

use anabranch_upstream::Failure;
use anabranch_upstream::kafka::{Kafka, Mutant, Task};
use anabranch_wire::ErrorCode;
use anabranch_wire::api::ApiKey;
use anabranch_wire::msg::*;
use anabranch_wire::prim::{Message, Reader, Records, Request, Uuid, Writer};
use bytes::{Buf, Bytes};
use tokio::sync::{oneshot, watch};
use tokio::time::Instant;

use crate::rng::Rng;

/// The owner of the tasks that belong to no node.
pub(super) const OUTSIDE: i32 = -1;

/// The end of each partition of the clients' topics. No record of them is read.
const CLIENT_LOG_END: i64 = 1 << 30;

pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A partition with one record in each batch.
#[derive(Default)]
struct Log {
    start: i64,
    batches: Vec<Bytes>,
    grown: watch::Sender<()>,
}

pub(super) struct World {
    pub(super) rng: Rng,
    pub(super) now_ms: u64,
    /// The nodes whose tasks do not run, and those that cannot reach Kafka.
    pub(super) frozen: BTreeSet<i32>,
    pub(super) cut_off: BTreeSet<i32>,
    /// The nodes that can write their journal, and cannot read the directory.
    pub(super) uninformed: BTreeSet<i32>,
    pub(super) is_lossy: bool,
    pub(super) trims: u64,
    /// Names and partitions. A topic's id is its position, plus one.
    topics: Vec<(String, Vec<Log>)>,
    timers: BTreeMap<u64, Vec<oneshot::Sender<()>>>,
    spawned: Vec<(i32, Task<()>)>,
}

fn push<T: Default>(list: &mut Vec<T>, fill: impl FnOnce(&mut T)) {
    let mut item = T::default();
    fill(&mut item);
    list.push(item);
}

fn decode<R: Message>(version: i16, body: Bytes) -> R {
    R::decode(&mut Reader::new(body), version).expect("a node sends valid requests")
}

fn respond<R: Request<Response: Default>>(
    version: i16,
    body: Bytes,
    fill: impl FnOnce(R, &mut R::Response),
) -> Option<Bytes> {
    let (mut response, mut writer) = (R::Response::default(), Writer::new());
    fill(decode(version, body), &mut response);
    response
        .encode(&mut writer, version)
        .expect("the response fits its version");
    let mut body = writer.finish();
    Some(body.copy_to_bytes(body.len()))
}

impl World {
    fn id_of(&self, name: &str) -> Option<Uuid> {
        Some([self.topics.iter().position(|topic| topic.0 == name)? as u8 + 1; 16])
    }

    fn logs(&mut self, id: Uuid) -> &mut [Log] {
        &mut self.topics[usize::from(id[0]) - 1].1
    }

    fn log(&mut self, name: &str, index: i32) -> &mut Log {
        let id = self.id_of(name).expect("a node uses only topics that exist");
        &mut self.logs(id)[index as usize]
    }

    pub(super) fn create(&mut self, name: &str, partitions: i32) {
        if self.id_of(name).is_none() {
            self.topics
                .push((name.to_owned(), (0..partitions).map(|_| Log::default()).collect()));
        }
    }

    /// Returns `None` for a request about groups: their coordinators are never available.
    fn serve(&mut self, key: ApiKey, version: i16, body: Bytes) -> Option<Bytes> {
        match key {
            ApiKey::Metadata => respond(version, body, |request: MetadataRequest, all| {
                for asked in request.topics.into_iter().flatten() {
                    push(&mut all.topics, |to| {
                        match self.id_of(asked.name.as_deref().unwrap_or_default()) {
                            Some(id) => {
                                (to.topic_id, to.partitions) =
                                    (id, vec![Default::default(); self.logs(id).len()]);
                            }
                            None => to.error_code = ErrorCode::UnknownTopicOrPartition.code(),
                        }
                        to.name = asked.name;
                    });
                }
            }),
            ApiKey::DescribeConfigs => respond(version, body, |request: DescribeConfigsRequest, all| {
                for asked in request.resources {
                    push(&mut all.results, |to| to.resource_name = asked.resource_name);
                }
            }),
            ApiKey::CreateTopics => respond(version, body, |request: CreateTopicsRequest, _| {
                self.create(&request.topics[0].name, request.topics[0].num_partitions);
            }),
            ApiKey::ListOffsets => respond(version, body, |request: ListOffsetsRequest, all| {
                for topic in request.topics {
                    push(&mut all.topics, |to| {
                        for one in topic.partitions {
                            let log = self.log(&topic.name, one.partition_index);
                            let end = if topic.name.starts_with('_') {
                                log.batches.len() as i64
                            } else {
                                CLIENT_LOG_END
                            };
                            let offset = if one.timestamp == -1 { end } else { log.start };
                            push(&mut to.partitions, |to| {
                                (to.partition_index, to.offset) = (one.partition_index, offset);
                            });
                        }
                        to.name = topic.name;
                    });
                }
            }),
            ApiKey::Produce => respond(version, body, |mut request: ProduceRequest, all| {
                let data = request.topic_data[0].partition_data.remove(0);
                let log = &mut self.logs(request.topic_data[0].topic_id)[data.index as usize];
                let (offset, batch) = (
                    log.batches.len() as i64,
                    data.records.unwrap_or_default().into_bytes(),
                );
                log.batches
                    .push([&offset.to_be_bytes()[..], &batch[8..]].concat().into());
                log.grown.send_replace(());
                push(&mut all.responses, |to| {
                    push(&mut to.partition_responses, |to| to.base_offset = offset);
                });
            }),
            ApiKey::Fetch => respond(version, body, |request: FetchRequest, all| {
                let asked = &request.topics[0].partitions[0];
                let log = &self.logs(request.topics[0].topic_id)[asked.partition as usize];
                let batches = log
                    .batches
                    .get(asked.fetch_offset as usize..)
                    .filter(|_| asked.fetch_offset >= log.start);
                push(&mut all.responses, |to| {
                    push(&mut to.partitions, |to| match batches {
                        Some(batches) => to.records = Some(Records::new(batches.to_vec())),
                        None => to.error_code = ErrorCode::OffsetOutOfRange.code(),
                    });
                });
            }),
            ApiKey::DeleteRecords => respond(version, body, |request: DeleteRecordsRequest, all| {
                let asked = &request.topics[0].partitions[0];
                let log = self.log(&request.topics[0].name, asked.partition_index);
                log.start = log.start.max(asked.offset);
                self.trims += u64::from(asked.partition_index == 0);
                push(&mut all.topics, |to| push(&mut to.partitions, |_| ()));
            }),
            _ => None,
        }
    }
}

/// One node's way to the world.
#[derive(Clone)]
pub(super) struct Link {
    pub(super) node: i32,
    /// Stands for the start of the run. Only differences to it are used.
    origin: Instant,
    mutant: Option<Mutant>,
    world: Arc<Mutex<World>>,
}

impl Link {
    pub(super) fn new(seed: u64, mutant: Option<Mutant>) -> Self {
        let world = World {
            rng: Rng::new(seed),
            now_ms: 0,
            frozen: BTreeSet::new(),
            cut_off: BTreeSet::new(),
            uninformed: BTreeSet::new(),
            is_lossy: true,
            trims: 0,
            topics: Vec::new(),
            timers: BTreeMap::new(),
            spawned: Vec::new(),
        };
        Self {
            node: OUTSIDE,
            origin: Instant::now(),
            mutant,
            world: Arc::new(Mutex::new(world)),
        }
    }

    pub(super) fn of(&self, node: i32) -> Self {
        Self { node, ..self.clone() }
    }

    pub(super) fn world(&self) -> MutexGuard<'_, World> {
        lock(&self.world)
    }

    pub(super) fn between(&self, low: u64, high: u64) -> u64 {
        self.world().rng.between(low, high)
    }

    pub(super) fn pause(&self, ms: u64) -> Task<()> {
        self.wait_until(self.now().0 + Duration::from_millis(ms))
    }

    /// Returns `None` if the work takes longer.
    pub(super) async fn within<T>(&self, ms: u64, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            done = work => Some(done),
            () = self.pause(ms) => None,
        }
    }

    /// Carries a message one way. Returns `None` if it is lost.
    async fn carry(&self) -> Option<()> {
        let luck = self.between(0, 999);
        let is_lossy = self.world().is_lossy;
        let ms_max = match luck {
            0 if is_lossy => 8_000,
            1..40 => 300,
            _ => 8,
        };
        self.pause(self.between(1, ms_max)).await;
        let is_lost = (is_lossy && luck > 990) || self.world().cut_off.contains(&self.node);
        (!is_lost).then_some(())
    }

    async fn exchange(&self, key: ApiKey, version: i16, body: Bytes) -> Option<Bytes> {
        self.carry().await?;
        if key == ApiKey::Fetch {
            let request: FetchRequest = decode(version, body.clone());
            let (id, asked) = (request.topics[0].topic_id, &request.topics[0].partitions[0]);
            if asked.partition == 0 && self.world().uninformed.contains(&self.node) {
                return None;
            }
            let at_end =
                |log: &Log| (log.batches.len() as i64 == asked.fetch_offset).then(|| log.grown.subscribe());
            let grown = at_end(&self.world().logs(id)[asked.partition as usize]);
            if let Some(mut grown) = grown {
                self.within(request.max_wait_ms as u64, grown.changed()).await;
            }
        }
        let response = self.world().serve(key, version, body);
        self.carry().await.and(response)
    }
}

impl Kafka for Link {
    fn call(&self, key: ApiKey, version: i16, body: Bytes) -> Task<Result<Bytes, Failure>> {
        let ((reply, response), link, caller) = (oneshot::channel(), self.clone(), self.clone());
        // The request outlives its node.
        self.of(OUTSIDE).spawn(Box::pin(async move {
            match link.exchange(key, version, body).await {
                Some(body) => drop(reply.send(body)),
                None => link.pause(500).await,
            }
        }));
        Box::pin(async move {
            caller
                .within(5_000, response)
                .await
                .and_then(Result::ok)
                .ok_or(Failure::Rejected(ErrorCode::RequestTimedOut))
        })
    }

    fn now(&self) -> (Instant, SystemTime) {
        let passed = Duration::from_millis(self.world().now_ms);
        (self.origin + passed, SystemTime::UNIX_EPOCH + passed)
    }

    fn wait_until(&self, deadline: Instant) -> Task<()> {
        let (timer, fired) = oneshot::channel();
        let at_ms = (deadline - self.origin).as_nanos().div_ceil(1_000_000) as u64;
        self.world().timers.entry(at_ms).or_default().push(timer);
        Box::pin(async { fired.await.unwrap_or(()) })
    }

    fn spawn(&self, task: Task<()>) {
        self.world().spawned.push((self.node, task));
    }

    fn mutant(&self) -> Option<Mutant> {
        self.mutant
    }
}

/// A task's node, and its own number.
type TaskId = (i32, u64);

struct Wakeup(TaskId, Arc<Mutex<BTreeSet<TaskId>>>);

impl Wake for Wakeup {
    fn wake(self: Arc<Self>) {
        lock(&self.1).insert(self.0);
    }
}

/// Runs the tasks in an order that depends only on the seed.
#[derive(Default)]
pub(super) struct Tasks {
    running: BTreeMap<TaskId, (Task<()>, Waker)>,
    woken: Arc<Mutex<BTreeSet<TaskId>>>,
    started: u64,
}

impl Tasks {
    pub(super) fn run_until(&mut self, link: &Link, end_ms: u64) {
        loop {
            let mut world = link.world();
            for (node, task) in world.spawned.drain(..) {
                self.started += 1;
                let waker = Waker::from(Arc::new(Wakeup((node, self.started), Arc::clone(&self.woken))));
                waker.wake_by_ref();
                self.running.insert((node, self.started), (task, waker));
            }
            let ready = Vec::from_iter(
                lock(&self.woken)
                    .iter()
                    .copied()
                    .filter(|id| !world.frozen.contains(&id.0)),
            );
            let Some(id) = world.rng.pick(&ready) else {
                let due = world
                    .timers
                    .first_entry()
                    .filter(|next| *next.key() <= end_ms)
                    .map(|next| next.remove_entry().0);
                world.now_ms = world.now_ms.max(due.unwrap_or(end_ms));
                if due.is_none() {
                    return;
                }
                continue;
            };
            drop(world);
            lock(&self.woken).remove(id);
            if let Some((task, waker)) = self.running.get_mut(id)
                && task.as_mut().poll(&mut Context::from_waker(waker)).is_ready()
            {
                self.running.remove(id);
            }
        }
    }

    pub(super) fn kill(&mut self, node: i32) {
        self.running.retain(|id, _| id.0 != node);
    }
}
