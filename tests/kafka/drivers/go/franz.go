package main

import (
	"cmp"
	"context"
	"errors"
	"os"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

var franzCommands = commands{
	"produce":   franzProduce,
	"consume":   franzConsume,
	"read":      franzRead,
	"share":     franzShare,
	"transact":  franzTransact,
	"split":     franzSplit,
	"create":    franzAdmin(franzCreate),
	"grow":      franzAdmin(franzGrow),
	"configure": franzAdmin(franzConfigure),
	"describe":  franzAdmin(franzDescribe),
	"delete":    franzAdmin(franzDelete),
}

var franzCodecs = map[string]kgo.CompressionCodec{
	"none":   kgo.NoCompression(),
	"gzip":   kgo.GzipCompression(),
	"snappy": kgo.SnappyCompression(),
	"lz4":    kgo.Lz4Compression(),
	"zstd":   kgo.ZstdCompression(),
}

func franzClient(j *job, options ...kgo.Opt) *kgo.Client {
	return must(kgo.NewClient(franzOptions(j, options...)...))
}

func franzOptions(j *job, options ...kgo.Opt) []kgo.Opt {
	logger := kgo.BasicLogger(os.Stderr, kgo.LogLevelWarn, func() string { return "job " + j.id + " " })
	options = append(options, kgo.SeedBrokers(j.servers()...), kgo.WithLogger(logger))
	user, password := j.options["user"], j.options["password"]
	switch j.options["mechanism"] {
	case "PLAIN":
		options = append(options, kgo.SASL(plain.Auth{User: user, Pass: password}.AsMechanism()))
	case "SCRAM-SHA-256":
		options = append(options, kgo.SASL(scram.Auth{User: user, Pass: password}.AsSha256Mechanism()))
	case "SCRAM-SHA-512":
		options = append(options, kgo.SASL(scram.Auth{User: user, Pass: password}.AsSha512Mechanism()))
	}
	if config := j.tls(); config != nil {
		options = append(options, kgo.DialTLSConfig(config))
	}
	if j.has("refresh") {
		age := time.Duration(j.number("refresh")) * time.Millisecond
		options = append(options, kgo.MetadataMinAge(age), kgo.MetadataMaxAge(age))
	}
	if j.readsCommitted() {
		options = append(options, kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	}
	return options
}

func franzProduce(j *job) error {
	options := []kgo.Opt{kgo.DefaultProduceTopic(j.topic())}
	if j.has("codec") {
		options = append(options, kgo.ProducerBatchCompression(franzCodecs[j.options["codec"]]))
	}
	client := franzClient(j, options...)
	defer client.Close()
	for m := range j.messages {
		record := &kgo.Record{Key: m.key, Value: m.value, Timestamp: m.time, Headers: []kgo.RecordHeader{{Key: "key", Value: m.key}}}
		client.Produce(context.Background(), record, func(record *kgo.Record, err error) {
			if err != nil {
				j.fail(err)
			} else {
				j.acked(record.Partition, record.Offset, record.Value)
			}
		})
	}
	return client.Flush(context.Background())
}

func franzMember(j *job) []kgo.Opt {
	options := []kgo.Opt{kgo.ConsumeTopics(j.topic()), kgo.ConsumerGroup(j.options["group"])}
	if j.has("protocol") {
		options = append(options, kgo.ServerSideBalancer())
	}
	if j.has("instance") {
		options = append(options, kgo.InstanceID(j.options["instance"]))
	}
	if j.has("session") {
		options = append(options, kgo.SessionTimeout(time.Duration(j.number("session"))*time.Millisecond))
	}
	return options
}

func franzConsume(j *job) error {
	options := franzMember(j)
	switch j.options["assignor"] {
	case "eager":
		options = append(options, kgo.Balancers(kgo.RangeBalancer()))
	case "cooperative":
		options = append(options, kgo.Balancers(kgo.CooperativeStickyBalancer()))
	}
	if j.has("pattern") {
		options = append(options, kgo.ConsumeRegex())
	}
	client := franzClient(j, options...)
	defer client.Close()
	if err := franzPoll(j, client); err != nil {
		return err
	}
	return client.CommitUncommittedOffsets(context.Background())
}

func franzRead(j *job) error {
	start := kgo.NewOffset().AtStart()
	if j.has("time") {
		start = kgo.NewOffset().AfterMilli(j.number("time"))
	}
	client := franzClient(j, kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{j.topic(): {0: start}}))
	defer client.Close()
	return franzPoll(j, client)
}

func franzShare(j *job) error {
	client := franzClient(j, kgo.ConsumeTopics(strings.Split(j.topic(), ",")...), kgo.ShareGroup(j.options["group"]))
	defer client.Close()
	statuses := map[string]kgo.AckStatus{"release": kgo.AckRelease, "reject": kgo.AckReject}
	for j.stopped.Err() == nil {
		fetches := client.PollFetches(j.stopped)
		fetches.EachRecord(func(r *kgo.Record) {
			j.record(r.Partition, r.Offset, r.Timestamp, r.Key, r.Value, r.Headers[0].Value)
			j.delivery(r.Value, r.DeliveryCount())
			prefix, _, _ := strings.Cut(string(r.Value), "-")
			if j.has("explicit") {
				r.Ack(cmp.Or(statuses[prefix], kgo.AckAccept))
			}
		})
		for _, failure := range fetches.Errors() {
			if !errors.Is(failure.Err, context.Canceled) {
				return failure.Err
			}
		}
	}
	client.MarkAcks(kgo.AckAccept)
	return client.FlushAcks(context.Background())
}

func franzPoll(j *job, client *kgo.Client) error {
	for j.stopped.Err() == nil {
		fetches := client.PollFetches(j.stopped)
		fetches.EachRecord(func(r *kgo.Record) {
			j.record(r.Partition, r.Offset, r.Timestamp, r.Key, r.Value, r.Headers[0].Value)
		})
		for _, failure := range fetches.Errors() {
			// The client joins again by itself after it has lost its session.
			var lostSession *kgo.ErrGroupSession
			if !errors.Is(failure.Err, context.Canceled) && !errors.As(failure.Err, &lostSession) {
				return failure.Err
			}
		}
	}
	return nil
}

// franzTransact joins the group, because franz-go commits only the offsets of messages that it has read as a member.
func franzTransact(j *job) error {
	session := must(kgo.NewGroupTransactSession(franzOptions(j,
		kgo.TransactionalID(j.options["id"]),
		kgo.ConsumerGroup(j.options["group"]),
		kgo.ConsumeTopics(j.topic()),
	)...))
	defer session.Close()
	return j.eachStep(func(name string, arguments []string) error {
		switch name {
		case "begin":
			return session.Begin()
		case "write":
			return session.ProduceSync(j.stopped, franzRecord(arguments[0], arguments[1])).FirstErr()
		case "offset":
			return session.PollRecords(j.stopped, 1).Err()
		}
		committed, err := session.End(j.stopped, name == "commit")
		if err == nil && name == "commit" && !committed {
			return errors.New("the client aborted instead")
		}
		return err
	})
}

func franzSplit(j *job) error {
	options := append(franzMember(j),
		kgo.TransactionalID(j.options["id"]),
		kgo.TransactionTimeout(time.Duration(j.number("timeout"))*time.Millisecond),
		// The other clients in the group offer this assignor.
		kgo.Balancers(kgo.RangeBalancer()),
	)
	session := must(kgo.NewGroupTransactSession(franzOptions(j, options...)...))
	defer session.Close()
	for transactions := int64(1); j.stopped.Err() == nil; transactions++ {
		records := session.PollRecords(j.stopped, 20).Records()
		if len(records) == 0 {
			continue
		}
		if err := session.Begin(); err != nil {
			return err
		}
		var words []*kgo.Record
		for _, record := range records {
			for word := range strings.FieldsSeq(string(record.Value)) {
				words = append(words, franzRecord(j.options["output"], word))
			}
		}
		written := session.ProduceSync(context.Background(), words...).FirstErr() == nil
		// After an abort, the session reads the messages again.
		committed, err := session.End(context.Background(), kgo.TransactionEndTry(written && transactions%j.number("abort") != 0))
		if err != nil {
			return err
		}
		if committed {
			j.finished()
		}
	}
	return nil
}

func franzRecord(topic, value string) *kgo.Record {
	bytes := []byte(value)
	return &kgo.Record{Topic: topic, Key: bytes, Value: bytes, Headers: []kgo.RecordHeader{{Key: "key", Value: bytes}}}
}

func franzAdmin(command func(*job, *kadm.Client) error) func(*job) error {
	return func(j *job) error {
		admin := kadm.NewClient(franzClient(j))
		defer admin.Close()
		return command(j, admin)
	}
}

func franzCreate(j *job, admin *kadm.Client) error {
	configs := map[string]*string{"retention.ms": kadm.StringPtr(j.options["retention"])}
	_, err := admin.CreateTopic(j.stopped, int32(j.number("partitions")), -1, configs, j.topic())
	return err
}

func franzGrow(j *job, admin *kadm.Client) error {
	responses, err := admin.UpdatePartitions(j.stopped, int(j.number("partitions")), j.topic())
	return errors.Join(err, responses.Error())
}

func franzConfigure(j *job, admin *kadm.Client) error {
	change := kadm.AlterConfig{Name: "retention.ms", Value: kadm.StringPtr(j.options["retention"])}
	responses, err := admin.AlterTopicConfigs(j.stopped, []kadm.AlterConfig{change}, j.topic())
	if err != nil {
		return err
	}
	return responses[0].Err
}

func franzDescribe(j *job, admin *kadm.Client) error {
	topics, err := admin.ListTopics(j.stopped)
	if err != nil {
		return err
	}
	resources, err := admin.DescribeTopicConfigs(j.stopped, j.topic())
	if err != nil {
		return err
	}
	for _, config := range resources[0].Configs {
		if config.Key == "retention.ms" {
			j.described(len(topics[j.topic()].Partitions), config.MaybeValue())
		}
	}
	return resources[0].Err
}

func franzDelete(j *job, admin *kadm.Client) error {
	_, err := admin.DeleteTopic(j.stopped, j.topic())
	return err
}
