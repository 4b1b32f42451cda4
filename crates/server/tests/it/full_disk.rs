//! A server on a simulated disk without a free byte.

use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::common::*;
use anabranch_server::admin::model::{DiskSpace, Overview};
use anabranch_server::{Config, Durability, Running, Server};
use anabranch_store::Disk;
use anabranch_store::sim_disk::SimDisk;
use anabranch_testkit::lengthening;
use tokio::io::AsyncReadExt;

async fn start(disk: &Arc<SimDisk>, durability: Durability) -> (Running, Client) {
    let mut config = Config {
        data_dir: "/data".into(),
        durability,
        ..Config::default()
    }
    .listen("127.0.0.1:0");
    http_too(&mut config);
    config.storage.segment_bytes = 64 << 10;
    config.storage.free_bytes_min = 256 << 10;
    config.limits.shutdown_timeout = Duration::from_millis(200);
    let running = soon(Server::start_on(config, Arc::<SimDisk>::clone(disk)))
        .await
        .unwrap();
    let client = Client::connect(running.addresses()[0]).await;
    (running, client)
}

async fn disk_space(running: &Running) -> DiskSpace {
    let answer = http_get(running.http_address().unwrap(), "/api/v1/overview").await;
    serde_json::from_str::<Overview>(parts(&answer).1).unwrap().disk
}

async fn pause() {
    tokio::time::sleep(Duration::from_millis(50)).await;
}

/// Takes all free space of a disk with this capacity. A broker that runs short packs its segments, which can free
/// enough to go on, so it first gets room for that until it has freed nothing for the time `quiet`.
async fn fill(disk: &SimDisk, capacity: &mut u64, running: &Running, quiet: Duration) {
    let mut leave = |bytes: u64| {
        let taken = disk.free_bytes("/data".as_ref()).unwrap().saturating_sub(bytes);
        *capacity -= taken;
        disk.set_capacity(*capacity);
        taken
    };
    let mut full_since = Instant::now();
    while full_since.elapsed() < quiet {
        // Each round frees a little, so only the wait for one round has a deadline.
        soon(async {
            while leave(192 << 10) > 0 || !disk_space(running).await.rejecting_records {
                pause().await;
                full_since = Instant::now();
            }
        })
        .await;
        pause().await;
    }
    leave(0);
}

#[tokio::test]
async fn a_deletion_brings_a_full_disk_back() {
    for durability in [Durability::Durable, Durability::Relaxed] {
        let disk = Arc::new(SimDisk::new(1));
        let mut capacity = 64 << 20;
        disk.set_capacity(capacity);
        let (running, mut client) = start(&disk, durability).await;
        client.create_topic("kept", 1, &[]).await;
        client.create_topic("large", 1, &[]).await;
        let value = "x".repeat(10_000);
        for _ in 0..60 {
            assert_eq!(client.produce("large", 0, batch(&[&value])).await.error_code, 0);
            assert_eq!(client.produce("kept", 0, batch(&["x"])).await.error_code, 0);
        }
        assert!(!disk_space(&running).await.rejecting_records);
        let mut kept = 60;
        // Two rounds of maintenance take two seconds on a quiet machine. A later round may still free space.
        for quiet in lengthening(Duration::from_secs(2)) {
            fill(&disk, &mut capacity, &running, quiet).await;
            let code = client.produce("kept", 0, batch(&["x"])).await.error_code;
            let ready = http_get(running.http_address().unwrap(), "/readyz?verbose").await;
            assert!(
                [0, 56].contains(&code) && parts(&ready).0 == 200,
                "{code}: {ready}"
            );
            kept += i64::from(code == 0);
            if code == 56 && ready.contains("\"rejecting_records\":true") {
                break;
            }
        }

        let delete = request::delete_topic("large");
        assert_eq!(client.call(4, &delete).await.responses[0].error_code, 0);
        soon(async {
            while client.produce("kept", 0, batch(&["x"])).await.error_code != 0 {
                pause().await;
            }
        })
        .await;
        soon(running.shutdown()).await.unwrap();
        let (running, mut client) = start(&disk, durability).await;
        assert_eq!(client.fetch("kept", 0, 0, 0).await.high_watermark, kept + 1);
        soon(running.shutdown()).await.unwrap();
    }
}

#[tokio::test]
async fn a_write_that_never_gets_space_holds_up_neither_its_client_nor_the_shutdown() {
    let disk = Arc::new(SimDisk::new(2));
    let (running, mut client) = start(&disk, Durability::Durable).await;
    // Below what is in use, so that the reserve gives nothing back either.
    disk.set_capacity(0);
    let began = Instant::now();
    for n in 0..300 {
        let create = create_topic(&format!("{n:0>240}"), 50, &[]);
        client.send(4, &create).await;
        // One commit group each, most of the time.
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
    // The responses to what still had room, and then the end of the connection.
    let _ = soon(client.stream.read_to_end(&mut Vec::new())).await;
    assert!(began.elapsed() > Duration::from_secs(5));
    assert!(disk_space(&running).await.stalled);
    let ready = http_get(running.http_address().unwrap(), "/readyz").await;
    assert_eq!(parts(&ready).0, 503, "{ready}");
    assert!(soon(running.shutdown()).await.is_err());
}
