//! A topic's `compression.type`: what consumers get, and what bounds the conversion.

use anabranch_core::limits::RECOMPRESSION_GROWTH_BYTES_MAX;
use anabranch_wire::ErrorCode;
use anabranch_wire::batch::{
    BatchBuilder, BatchHeader, BatchIter, Compression, HEADER_LEN, ProduceLimits, check_produced,
    set_max_timestamp,
};
use anabranch_wire::msg::*;
use bytes::Bytes;

use crate::common::*;

fn stored(data: &fetch::PartitionData) -> Vec<BatchHeader> {
    let bytes = data.records.clone().unwrap().into_bytes();
    let limits = ProduceLimits {
        bytes_max: usize::MAX,
        transactional: false,
        zstd: true,
        timestamps_ms: None,
    };
    let checked = |(at, header): (usize, BatchHeader)| {
        let mut batch = bytes[at..at + header.size()].to_vec();
        anabranch_wire::batch::patch(&mut batch, 0, -1);
        check_produced(&batch, &limits).unwrap();
        header
    };
    BatchIter::new(&bytes).map(Result::unwrap).map(checked).collect()
}

fn zeros(bytes: usize) -> Bytes {
    let mut builder = BatchBuilder::new();
    builder.compression(Compression::Zstd, None);
    builder.append(1_000, None, Some(&vec![0; bytes]), &[]);
    builder.finish().unwrap()
}

#[tokio::test]
async fn consumers_get_the_compression_of_the_topic_whatever_the_producer_used() {
    let off = ("record.validation.enable".to_owned(), "false".to_owned());
    let server = TestServer::with(|config| config.broker.extend([off])).await;
    let mut client = server.client().await;
    for topic in ["producer", "uncompressed", "gzip", "snappy", "lz4", "zstd"] {
        client
            .create_topic(topic, 1, &[("compression.type", topic)])
            .await;
        for codec in Compression::ALL {
            assert_eq!(
                client
                    .produce(topic, 0, batch_with(&["a", "b"], codec))
                    .await
                    .error_code,
                0
            );
        }
        let data = client.fetch(topic, 0, 0, 0).await;
        assert_eq!(values(&data), ["a", "b"].repeat(5));
        for (header, sent) in stored(&data).iter().zip(Compression::ALL) {
            let expected = match topic {
                "producer" => sent.name(),
                "uncompressed" => "none",
                codec => codec,
            };
            assert_eq!(
                (header.compression().unwrap().name(), header.max_timestamp),
                (expected, 1_001)
            );
        }
    }
}

#[tokio::test]
async fn a_converted_batch_is_recognised_when_its_producer_repeats_it() {
    let server = TestServer::start().await;
    let mut client = server.client().await;
    client.create_topic("t", 1, &[("compression.type", "gzip")]).await;
    let init = request::producer_id();
    let producer_id = client.call(4, &init).await.producer_id;
    let mut sent = batch(&["a"]).to_vec();
    let header = BatchHeader {
        producer_id,
        producer_epoch: 0,
        base_sequence: 0,
        ..BatchHeader::parse(&sent).unwrap()
    };
    header.write_to(sent.first_chunk_mut::<HEADER_LEN>().unwrap());
    set_max_timestamp(&mut sent, header.max_timestamp);
    for _ in 0..2 {
        let response = client.produce("t", 0, sent.clone().into()).await;
        assert_eq!((response.error_code, response.base_offset), (0, 0));
    }
    let headers = stored(&client.fetch("t", 0, 0, 0).await);
    assert_eq!((headers.len(), headers[0].producer_id), (1, producer_id));
}

#[tokio::test]
async fn the_level_of_the_topic_is_used() {
    let server = TestServer::start().await;
    let mut client = server.client().await;
    let text: String = (0..20_000).map(|n| format!("{} ", n * n % 977)).collect();
    for (codec, levels) in [("gzip", ["1", "9"]), ("zstd", ["-1000", "22"])] {
        let mut sizes = Vec::new();
        for level in levels {
            let (topic, key) = (format!("{codec}{level}"), format!("compression.{codec}.level"));
            client
                .create_topic(&topic, 1, &[("compression.type", codec), (&key, level)])
                .await;
            client.produce(&topic, 0, batch(&[&text])).await;
            sizes.push(stored(&client.fetch(&topic, 0, 0, 0).await)[0].size());
        }
        assert!(sizes[0] > sizes[1], "{codec}: {sizes:?}");
    }
}

#[tokio::test]
async fn growth_is_bounded_for_a_batch_and_for_a_request() {
    let server = TestServer::start().await;
    let mut client = server.client().await;
    client
        .create_topic("t", 1, &[("compression.type", "uncompressed")])
        .await;
    let too_large = ErrorCode::MessageTooLarge.code();
    assert_eq!(client.produce("t", 0, zeros(2 << 20)).await.error_code, too_large);

    let size = 1_000_000;
    let fitting = RECOMPRESSION_GROWTH_BYTES_MAX / size;
    let mut request = produce("t", 0, -1, zeros(size));
    let partitions = &mut request.topic_data[0].partition_data;
    partitions.resize(fitting + 1, partitions[0].clone());
    let response = client.call(9, &request).await;
    let results = response.responses[0].partition_responses.iter();
    let codes: Vec<_> = results.map(|result| result.error_code).collect();
    assert_eq!(codes, [vec![0; fitting], vec![too_large]].concat());
}

#[tokio::test]
async fn converted_batches_of_pipelined_requests_stay_in_order() {
    let server = TestServer::start().await;
    let mut client = server.client().await;
    let settings = [
        ("compression.type", "uncompressed"),
        ("max.message.bytes", "2000000000"),
    ];
    client.create_topic("t", 1, &settings).await;
    for _ in 0..4 {
        client.send(9, &produce("t", 0, 0, zeros(1_000))).await;
    }
    assert_eq!(client.produce("t", 0, zeros(1_000)).await.base_offset, 4);
}
