//! The warning that a group is near its topic's retention, on both back ends.

use anabranch_wire::batch::BatchBuilder;

use crate::common::group::*;
use crate::common::*;
use crate::losses::on_both;

#[tokio::test]
async fn a_group_is_warned_until_it_has_committed_the_records_that_are_about_to_be_deleted() {
    const SERIES: &str = r#"anabranch_group_retention_used_ratio{consumergroup="g",topic="t"}"#;
    for (setting, value) in [("retention.ms", "36000000"), ("retention.bytes", "33000")] {
        on_both(async |address, http| {
            let mut admin = Client::connect(address).await;
            admin.create_topic("t", 1, &[(setting, value)]).await;
            let now_ms = std::time::UNIX_EPOCH.elapsed().unwrap().as_millis() as i64;
            for hours in [9, 6, 3] {
                let mut builder = BatchBuilder::new();
                builder.append(now_ms - hours * 3_600_000 - 60_000, None, Some(&[0; 10_000]), &[]);
                admin.produce("t", 0, builder.finish().unwrap()).await;
            }
            let mut member = Member::enter(&address, LIBRDKAFKA).await;
            for (offset, used, is_warned) in [(0, "0.9", true), (1, "0.6", false)] {
                member.commit(offset).await;
                until(async || {
                    http_get(http, "/metrics")
                        .await
                        .contains(&format!("{SERIES} {used}"))
                })
                .await;
                let health = http_get(http, "/api/v1/groups/g/health").await;
                assert_eq!(
                    health.contains(&format!("% of the topic's {setting}")),
                    is_warned,
                    "{health}"
                );
            }
        })
        .await;
    }
}
