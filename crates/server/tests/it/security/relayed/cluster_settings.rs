//! Kafka's Metadata shows no permission on the cluster to a user who lacks Describe on it.

use anabranch_core::security::Operation::{AlterConfigs, DescribeConfigs};

use super::*;

const BROKER: i8 = 4;
const GROUP: i8 = 32;

/// Returns whether a client is denied listing the groups with settings, and reading and changing the brokers' settings.
async fn denials(client: &mut Client) -> [bool; 3] {
    let list = ListConfigResourcesRequest {
        resource_types: vec![GROUP],
    };
    let describe = DescribeConfigsRequest {
        resources: vec![describe_configs::DescribeConfigsResource {
            resource_type: BROKER,
            ..Default::default()
        }],
        ..Default::default()
    };
    let alter = IncrementalAlterConfigsRequest {
        validate_only: true,
        ..request::set_config(BROKER, "", "elastic.mode", "off")
    };
    let errors = [
        client.call(1, &list).await.error_code,
        client.call(4, &describe).await.results[0].error_code,
        client.call(1, &alter).await.responses[0].error_code,
    ];
    errors.map(|code| code == 31)
}

#[tokio::test]
async fn permissions_on_the_clusters_settings_need_no_describe() {
    let (kafka, node) = relaying().await;
    for (rights, expected) in [
        (&[][..], [true; 3]),
        (&[(Cluster, Describe)], [true; 3]),
        (&[(Cluster, DescribeConfigs)], [false, false, true]),
        (
            &[(Cluster, Describe), (Cluster, DescribeConfigs)],
            [false, false, true],
        ),
        (&[(Cluster, AlterConfigs)], [false; 3]),
    ] {
        grant(&mut kafka.client().await, rights).await;
        let through = [ann_at(node.addresses()[1]).await, ann_by_scram(&node).await];
        for mut client in through.into_iter().chain([ann(&kafka).await]) {
            assert_eq!(denials(&mut client).await, expected, "{rights:?}");
        }
    }
}
