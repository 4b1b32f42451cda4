// A confluent-kafka-go consumer with its default settings. compat/README.md describes its environment.
package main

import (
	"bytes"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/confluentinc/confluent-kafka-go/v2/kafka"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func main() {
	workLog := must(os.Create(os.Getenv("WORK_LOG") + "0"))
	consumer := must(kafka.NewConsumer(&kafka.ConfigMap{
		"bootstrap.servers": os.Getenv("BOOTSTRAP"),
		"group.id":          os.Getenv("GROUP"),
		"auto.offset.reset": "earliest",
	}))
	if err := consumer.Subscribe(os.Getenv("TOPIC"), nil); err != nil {
		log.Fatal(err)
	}
	for {
		record := must(consumer.ReadMessage(-1))
		begun := time.Now().UnixMicro()
		time.Sleep(must(time.ParseDuration(string(must(os.ReadFile(os.Getenv("PACE")))) + "us")))
		head, _, _ := bytes.Cut(record.Value, []byte("|"))
		at := record.TopicPartition
		must(fmt.Fprintln(workLog, "R", begun, time.Now().UnixMicro(), at.Partition, int64(at.Offset), string(head)))
	}
}
