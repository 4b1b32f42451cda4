package main

import "github.com/segmentio/kafka-go"

// The admin operations of kafka-go.

func (s *segmentio) adminOperations() map[string]func(arguments) (answer, error) {
	return map[string]func(arguments) (answer, error){
		"metadata":     s.metadata,
		"create_topic": s.createTopic, "delete_topic": s.deleteTopic, "add_partitions": s.addPartitions,
		"topic_configs": s.topicConfigs, "set_topic_config": s.setTopicConfig, "list_groups": s.listGroups,
		"describe_group": s.describeGroup, "delete_group": s.deleteGroup,
	}
}

func (s *segmentio) metadata(a arguments) (answer, error) {
	ctx, cancel := within(20)
	defer cancel()
	found, err := segmentioClient(a.Bootstrap).Metadata(ctx, &kafka.MetadataRequest{})
	if err != nil {
		return nil, err
	}
	brokers, topics := [][]any{}, map[string]int{}
	for _, b := range found.Brokers {
		brokers = append(brokers, []any{b.ID, b.Host, b.Port})
	}
	for _, topic := range found.Topics {
		topics[topic.Name] = len(topic.Partitions)
	}
	return answer{"brokers": brokers, "topics": topics}, nil
}

func (s *segmentio) createTopic(a arguments) (answer, error) {
	ctx, cancel := within(20)
	defer cancel()
	topic := kafka.TopicConfig{Topic: a.Topic, NumPartitions: a.count(), ReplicationFactor: 1}
	for key, value := range a.Configs {
		topic.ConfigEntries = append(topic.ConfigEntries, kafka.ConfigEntry{ConfigName: key, ConfigValue: value})
	}
	request := &kafka.CreateTopicsRequest{Topics: []kafka.TopicConfig{topic}, ValidateOnly: a.ValidateOnly}
	found, err := segmentioClient(a.Bootstrap).CreateTopics(ctx, request)
	if err != nil {
		return nil, err
	}
	return nil, found.Errors[a.Topic]
}

func (s *segmentio) deleteTopic(a arguments) (answer, error) {
	ctx, cancel := within(20)
	defer cancel()
	found, err := segmentioClient(a.Bootstrap).DeleteTopics(ctx, &kafka.DeleteTopicsRequest{Topics: []string{a.Topic}})
	if err != nil {
		return nil, err
	}
	return nil, found.Errors[a.Topic]
}

func (s *segmentio) addPartitions(a arguments) (answer, error) {
	ctx, cancel := within(20)
	defer cancel()
	request := &kafka.CreatePartitionsRequest{Topics: []kafka.TopicPartitionsConfig{{Name: a.Topic, Count: int32(a.count())}}}
	found, err := segmentioClient(a.Bootstrap).CreatePartitions(ctx, request)
	if err != nil {
		return nil, err
	}
	return nil, found.Errors[a.Topic]
}

func (s *segmentio) topicConfigs(a arguments) (answer, error) {
	ctx, cancel := within(20)
	defer cancel()
	request := &kafka.DescribeConfigsRequest{Resources: []kafka.DescribeConfigRequestResource{
		{ResourceType: kafka.ResourceTypeTopic, ResourceName: a.Topic},
	}}
	found, err := segmentioClient(a.Bootstrap).DescribeConfigs(ctx, request)
	if err != nil {
		return nil, err
	}
	configs := map[string]string{}
	for _, row := range found.Resources[0].ConfigEntries {
		configs[row.ConfigName] = row.ConfigValue
	}
	return answer{"configs": configs}, found.Resources[0].Error
}

func (s *segmentio) setTopicConfig(a arguments) (answer, error) {
	ctx, cancel := within(20)
	defer cancel()
	request := &kafka.IncrementalAlterConfigsRequest{Resources: []kafka.IncrementalAlterConfigsRequestResource{{
		ResourceType: kafka.ResourceTypeTopic, ResourceName: a.Topic,
		Configs: []kafka.IncrementalAlterConfigsRequestConfig{{Name: a.Key, Value: a.Value, ConfigOperation: kafka.ConfigOperationSet}},
	}}}
	found, err := segmentioClient(a.Bootstrap).IncrementalAlterConfigs(ctx, request)
	if err != nil {
		return nil, err
	}
	return nil, found.Resources[0].Error
}

func (s *segmentio) listGroups(a arguments) (answer, error) {
	ctx, cancel := within(20)
	defer cancel()
	found, err := segmentioClient(a.Bootstrap).ListGroups(ctx, &kafka.ListGroupsRequest{})
	if err != nil {
		return nil, err
	}
	groups := map[string]string{}
	for _, row := range found.Groups {
		groups[row.GroupID] = row.ProtocolType
	}
	return answer{"groups": groups}, found.Error
}

func (s *segmentio) describeGroup(a arguments) (answer, error) {
	ctx, cancel := within(20)
	defer cancel()
	found, err := segmentioClient(a.Bootstrap).DescribeGroups(ctx, &kafka.DescribeGroupsRequest{GroupIDs: []string{a.Group}})
	if err != nil {
		return nil, err
	}
	group := found.Groups[0]
	members := [][][]any{}
	for _, member := range group.Members {
		rows := [][]any{}
		for _, topic := range member.MemberAssignments.Topics {
			for _, partition := range topic.Partitions {
				rows = append(rows, []any{topic.Topic, partition})
			}
		}
		members = append(members, rows)
	}
	return answer{"state": group.GroupState, "members": members}, group.Error
}

func (s *segmentio) deleteGroup(a arguments) (answer, error) {
	ctx, cancel := within(20)
	defer cancel()
	found, err := segmentioClient(a.Bootstrap).DeleteGroups(ctx, &kafka.DeleteGroupsRequest{GroupIDs: []string{a.Group}})
	if err != nil {
		return nil, err
	}
	return nil, found.Errors[a.Group]
}
