package main

import (
	"context"
	"fmt"
	"log"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
)

// The oldest franz-go has no share consumer, and is built without this file.
func init() { programs["payments"] = bookPayments }

// bookPayments is the program of docs/reference/share-groups.md. Its arguments are BOOTSTRAP GROUP TOPIC.
func bookPayments(args []string) {
	client, err := kgo.NewClient(kgo.SeedBrokers(args[0]), kgo.ShareGroup(args[1]), kgo.ConsumeTopics(args[2]))
	if err != nil {
		log.Fatal(err)
	}
	for {
		fetches := client.PollFetches(context.Background())
		fetches.EachError(func(topic string, partition int32, err error) { log.Println(topic, partition, err) })
		fetches.EachRecord(func(payment *kgo.Record) {
			switch text := string(payment.Value); {
			case strings.HasSuffix(text, "invalid"):
				payment.Ack(kgo.AckReject)
			case strings.HasSuffix(text, "busy") && payment.DeliveryCount() == 1:
				payment.Ack(kgo.AckRelease)
			default:
				fmt.Println(text)
				payment.Ack(kgo.AckAccept)
			}
		})
	}
}
