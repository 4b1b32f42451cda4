package main

import (
	"context"
	"log"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	pipelineBatch = 20
	abortEvery    = 7
)

func transactional(a arguments) []kgo.Opt {
	return append(quick(a.Bootstrap), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.TransactionalID(a.TransactionalID),
		kgo.TransactionTimeout(20*time.Second))
}

// transactionsOpen starts a transactional producer, which fences any other of its id.
func (f *franz) transactionsOpen(a arguments) (answer, error) {
	client, err := kgo.NewClient(transactional(a)...)
	if err != nil {
		return nil, err
	}
	f.producers[a.Name] = client
	ctx, cancel := within(30)
	defer cancel()
	_, _, err = client.ProducerID(ctx)
	return nil, err
}

func (f *franz) transactionWrite(a arguments) (answer, error) {
	if err := f.producers[a.Name].BeginTransaction(); err != nil {
		return nil, err
	}
	return f.produce(a)
}

func (f *franz) transactionEnd(a arguments) (answer, error) {
	ctx, cancel := within(30)
	defer cancel()
	return nil, f.producers[a.Name].EndTransaction(ctx, kgo.TransactionEndTry(a.Commit))
}

// pipelineStart copies records from one topic to another exactly once, until the process ends. It starts again after an error.
func (f *franz) pipelineStart(a arguments) (answer, error) {
	go func() {
		for {
			log.Println(pipeline(a))
			time.Sleep(100 * time.Millisecond)
		}
	}()
	return nil, nil
}

func pipeline(a arguments) error {
	session, err := kgo.NewGroupTransactSession(append(transactional(a), kgo.ConsumerGroup(a.Group), kgo.ConsumeTopics(a.Topic),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.RequireStableFetchOffsets(), kgo.FetchMaxWait(200*time.Millisecond),
		kgo.SessionTimeout(a.sessionTimeout()), kgo.HeartbeatInterval(500*time.Millisecond))...)
	if err != nil {
		return err
	}
	defer session.Close()
	ctx := context.Background()
	by := []kgo.RecordHeader{{Key: "by", Value: []byte(a.TransactionalID)}}
	for number := 1; ; number++ {
		var copies []*kgo.Record
		session.PollRecords(ctx, pipelineBatch).EachRecord(func(r *kgo.Record) {
			copies = append(copies, &kgo.Record{Topic: a.Sink, Key: r.Key, Value: r.Value, Headers: by})
		})
		if err := session.Begin(); err != nil {
			return err
		}
		time.Sleep(time.Duration(len(copies)*a.RecordUs) * time.Microsecond)
		isWritten := session.ProduceSync(ctx, copies...).FirstErr() == nil
		if _, err := session.End(ctx, kgo.TransactionEndTry(isWritten && number%abortEvery != 0)); err != nil {
			return err
		}
	}
}
