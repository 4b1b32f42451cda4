// A Watermill subscriber with the default sarama configuration. compat/README.md describes its environment.
//
// go.mod has the sarama that Watermill asks for, and upgraded.mod a current one.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/IBM/sarama"
	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill-kafka/v3/pkg/kafka"
	"github.com/ThreeDotsLabs/watermill/message"
)

func work(record *message.Message, workLog *os.File) error {
	begun := time.Now()
	pace, err := os.ReadFile(os.Getenv("PACE"))
	if err != nil {
		return err
	}
	microseconds, err := strconv.Atoi(string(pace))
	if err != nil {
		return err
	}
	time.Sleep(time.Duration(microseconds) * time.Microsecond)
	partition, _ := kafka.MessagePartitionFromCtx(record.Context())
	offset, _ := kafka.MessagePartitionOffsetFromCtx(record.Context())
	head, _, _ := strings.Cut(string(record.Payload), "|")
	_, err = fmt.Fprintln(workLog, "R", begun.UnixMicro(), time.Now().UnixMicro(), partition, offset, head)
	return err
}

func run() error {
	workLog, err := os.Create(os.Getenv("WORK_LOG") + "0")
	if err != nil {
		return err
	}
	config := kafka.DefaultSaramaSubscriberConfig()
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	logger := watermill.NewStdLogger(false, false)
	subscriber, err := kafka.NewSubscriber(kafka.SubscriberConfig{
		Brokers:               []string{os.Getenv("BOOTSTRAP")},
		ConsumerGroup:         os.Getenv("GROUP"),
		Unmarshaler:           kafka.DefaultMarshaler{},
		OverwriteSaramaConfig: config,
	}, logger)
	if err != nil {
		return err
	}
	router, err := message.NewRouter(message.RouterConfig{}, logger)
	if err != nil {
		return err
	}
	router.AddConsumerHandler("work", os.Getenv("TOPIC"), subscriber, func(record *message.Message) error {
		return work(record, workLog)
	})
	return router.Run(context.Background())
}

func main() {
	if err := run(); err != nil {
		log.Fatal(err)
	}
}
