//! Requests that many tests send. Unless an argument names another, they are about partition `t-0` and group `g`.

use anabranch_wire::msg::*;

pub fn api_versions(name: &str, version: &str) -> ApiVersionsRequest {
    ApiVersionsRequest {
        client_software_name: name.to_owned(),
        client_software_version: version.to_owned(),
    }
}

pub fn metadata(names: &[&str]) -> MetadataRequest {
    MetadataRequest {
        topics: Some(names.iter().copied().map(super::topic).collect()),
        ..Default::default()
    }
}

pub fn all_metadata() -> MetadataRequest {
    MetadataRequest {
        topics: None,
        ..Default::default()
    }
}

pub fn delete_topic(name: &str) -> DeleteTopicsRequest {
    DeleteTopicsRequest {
        topic_names: vec![name.to_owned()],
        ..Default::default()
    }
}

pub fn delete_records(topic: &str, offset: i64) -> DeleteRecordsRequest {
    DeleteRecordsRequest {
        topics: vec![delete_records::DeleteRecordsTopic {
            name: topic.to_owned(),
            partitions: vec![delete_records::DeleteRecordsPartition {
                partition_index: 0,
                offset,
            }],
        }],
        ..Default::default()
    }
}

pub fn list_offsets(topic: &str, timestamp: i64) -> ListOffsetsRequest {
    ListOffsetsRequest {
        replica_id: -1,
        topics: vec![list_offsets::ListOffsetsTopic {
            name: topic.to_owned(),
            partitions: vec![list_offsets::ListOffsetsPartition {
                timestamp,
                ..Default::default()
            }],
        }],
        ..Default::default()
    }
}

pub fn end_of_epoch(leader_epoch: i32, current_leader_epoch: i32) -> OffsetForLeaderEpochRequest {
    OffsetForLeaderEpochRequest {
        replica_id: -1,
        topics: vec![offset_for_leader_epoch::OffsetForLeaderTopic {
            topic: "t".to_owned(),
            partitions: vec![offset_for_leader_epoch::OffsetForLeaderPartition {
                partition: 0,
                current_leader_epoch,
                leader_epoch,
            }],
        }],
    }
}

pub fn set_config(kind: i8, resource: &str, name: &str, value: &str) -> IncrementalAlterConfigsRequest {
    IncrementalAlterConfigsRequest {
        resources: vec![incremental_alter_configs::AlterConfigsResource {
            resource_type: kind,
            resource_name: resource.to_owned(),
            configs: vec![incremental_alter_configs::AlterableConfig {
                name: name.to_owned(),
                config_operation: 0,
                value: Some(value.to_owned()),
            }],
        }],
        ..Default::default()
    }
}

pub fn producer_id() -> InitProducerIdRequest {
    InitProducerIdRequest {
        transactional_id: None,
        ..Default::default()
    }
}

pub fn heartbeat(joined: &JoinGroupResponse) -> HeartbeatRequest {
    HeartbeatRequest {
        group_id: "g".to_owned(),
        generation_id: joined.generation_id,
        member_id: joined.member_id.clone(),
        ..Default::default()
    }
}

pub fn leave(joined: &JoinGroupResponse) -> LeaveGroupRequest {
    LeaveGroupRequest {
        group_id: "g".to_owned(),
        member_id: joined.member_id.clone(),
        ..Default::default()
    }
}

/// Returns the commit of a client that is no member.
pub fn commit(group: &str, partition_index: i32, committed_offset: i64) -> OffsetCommitRequest {
    OffsetCommitRequest {
        group_id: group.to_owned(),
        topics: vec![offset_commit::OffsetCommitRequestTopic {
            name: "t".to_owned(),
            partitions: vec![offset_commit::OffsetCommitRequestPartition {
                partition_index,
                committed_offset,
                ..Default::default()
            }],
            ..Default::default()
        }],
        ..Default::default()
    }
}

pub fn offset() -> OffsetFetchRequest {
    OffsetFetchRequest {
        topics: Some(vec![offset_fetch::OffsetFetchRequestTopic {
            name: "t".to_owned(),
            partition_indexes: vec![0],
        }]),
        ..all_offsets("g")
    }
}

pub fn all_offsets(group: &str) -> OffsetFetchRequest {
    OffsetFetchRequest {
        group_id: group.to_owned(),
        topics: None,
        ..Default::default()
    }
}
