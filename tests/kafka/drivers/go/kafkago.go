package main

import (
	"context"
	"errors"
	"log"
	"time"

	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/sasl"
	"github.com/segmentio/kafka-go/sasl/plain"
	"github.com/segmentio/kafka-go/sasl/scram"
)

var kafkaGoCommands = commands{
	"produce":   kafkaGoProduce,
	"consume":   kafkaGoConsume,
	"read":      kafkaGoRead,
	"create":    kafkaGoAdmin(kafkaGoCreate),
	"grow":      kafkaGoAdmin(kafkaGoGrow),
	"configure": kafkaGoAdmin(kafkaGoConfigure),
	"describe":  kafkaGoAdmin(kafkaGoDescribe),
	"delete":    kafkaGoAdmin(kafkaGoDelete),
}

func kafkaGoMechanism(j *job) sasl.Mechanism {
	user, password := j.options["user"], j.options["password"]
	switch j.options["mechanism"] {
	case "PLAIN":
		return plain.Mechanism{Username: user, Password: password}
	case "SCRAM-SHA-256":
		return must(scram.Mechanism(scram.SHA256, user, password))
	case "SCRAM-SHA-512":
		return must(scram.Mechanism(scram.SHA512, user, password))
	}
	return nil
}

// kafkaGoTransport returns a transport with a metadata cache of its own. Its timeout covers the login too.
func kafkaGoTransport(j *job) *kafka.Transport {
	return &kafka.Transport{SASL: kafkaGoMechanism(j), TLS: j.tls(), DialTimeout: time.Minute}
}

func kafkaGoProduce(j *job) error {
	transport := kafkaGoTransport(j)
	defer transport.CloseIdleConnections()
	writer := &kafka.Writer{
		Addr:      kafka.TCP(j.servers()...),
		Topic:     j.topic(),
		Transport: transport,
		// By default the writer asks for no acknowledgement.
		RequiredAcks: kafka.RequireAll,
		Async:        true,
		// By default the writer gives up after a few seconds of errors, or ten seconds without a response.
		MaxAttempts:  60,
		ReadTimeout:  time.Minute,
		WriteTimeout: time.Minute,
		Completion: func(messages []kafka.Message, err error) {
			if err != nil {
				j.fail(err)
				return
			}
			for _, m := range messages {
				j.acked(int32(m.Partition), m.Offset, m.Value)
			}
		},
	}
	if j.has("codec") {
		if err := writer.Compression.UnmarshalText([]byte(j.options["codec"])); err != nil {
			return err
		}
	}
	for m := range j.messages {
		message := kafka.Message{Key: m.key, Value: m.value, Time: m.time, Headers: []kafka.Header{{Key: "key", Value: m.key}}}
		if err := writer.WriteMessages(context.Background(), message); err != nil {
			return err
		}
	}
	return writer.Close()
}

func kafkaGoReader(j *job) *kafka.Reader {
	dialer := *kafka.DefaultDialer
	dialer.SASLMechanism, dialer.TLS, dialer.Timeout = kafkaGoMechanism(j), j.tls(), time.Minute
	isolation := kafka.ReadUncommitted
	if j.readsCommitted() {
		isolation = kafka.ReadCommitted
	}
	return kafka.NewReader(kafka.ReaderConfig{
		Brokers:        j.servers(),
		Topic:          j.topic(),
		GroupID:        j.options["group"],
		Dialer:         &dialer,
		ErrorLogger:    log.Default(),
		IsolationLevel: isolation,
		// Close and each rebalance wait for the pending fetch, by default for ten seconds.
		MaxWait: 2 * time.Second,
		// By default the reader fails after three attempts to find the leader, which take about a second.
		MaxAttempts: 60,
	})
}

func kafkaGoConsume(j *job) error {
	reader := kafkaGoReader(j)
	return kafkaGoPoll(j, reader, func(m kafka.Message) {
		// A commit fails during a rebalance. The message is then delivered again.
		if err := reader.CommitMessages(context.Background(), m); err != nil {
			log.Print(err)
		}
	})
}

func kafkaGoRead(j *job) error {
	reader := kafkaGoReader(j)
	if j.has("time") {
		seek := func() error { return reader.SetOffsetAt(j.stopped, time.UnixMilli(j.number("time"))) }
		if err := whileLeaderless(kafkaGoIsLeaderless, seek); err != nil {
			return err
		}
	}
	return kafkaGoPoll(j, reader, func(kafka.Message) {})
}

func kafkaGoIsLeaderless(err error) bool {
	return errors.Is(err, kafka.NotLeaderForPartition) || errors.Is(err, kafka.LeaderNotAvailable)
}

// kafkaGoPoll reports each message, and calls caughtUp with the newest message of a partition.
func kafkaGoPoll(j *job, reader *kafka.Reader, caughtUp func(kafka.Message)) error {
	defer reader.Close()
	for j.stopped.Err() == nil {
		m, err := reader.FetchMessage(j.stopped)
		if err == nil {
			j.record(int32(m.Partition), m.Offset, m.Time, m.Key, m.Value, m.Headers[0].Value)
			if m.Offset+1 >= m.HighWaterMark {
				caughtUp(m)
			}
		} else if j.stopped.Err() == nil {
			return err
		}
	}
	return nil
}

func kafkaGoAdmin(command func(*job, *kafka.Client) error) func(*job) error {
	return func(j *job) error {
		transport := kafkaGoTransport(j)
		defer transport.CloseIdleConnections()
		return command(j, &kafka.Client{Addr: kafka.TCP(j.servers()...), Transport: transport})
	}
}

func kafkaGoCreate(j *job, client *kafka.Client) error {
	response, err := client.CreateTopics(j.stopped, &kafka.CreateTopicsRequest{Topics: []kafka.TopicConfig{{
		Topic:             j.topic(),
		NumPartitions:     int(j.number("partitions")),
		ReplicationFactor: -1,
		ConfigEntries:     []kafka.ConfigEntry{{ConfigName: "retention.ms", ConfigValue: j.options["retention"]}},
	}}})
	if err != nil {
		return err
	}
	return response.Errors[j.topic()]
}

func kafkaGoGrow(j *job, client *kafka.Client) error {
	topics := []kafka.TopicPartitionsConfig{{Name: j.topic(), Count: int32(j.number("partitions"))}}
	response, err := client.CreatePartitions(j.stopped, &kafka.CreatePartitionsRequest{Topics: topics})
	if err != nil {
		return err
	}
	return response.Errors[j.topic()]
}

func kafkaGoConfigure(j *job, client *kafka.Client) error {
	resources := []kafka.IncrementalAlterConfigsRequestResource{{
		ResourceType: kafka.ResourceTypeTopic,
		ResourceName: j.topic(),
		Configs:      []kafka.IncrementalAlterConfigsRequestConfig{{Name: "retention.ms", Value: j.options["retention"]}},
	}}
	response, err := client.IncrementalAlterConfigs(j.stopped, &kafka.IncrementalAlterConfigsRequest{Resources: resources})
	if err != nil {
		return err
	}
	return response.Resources[0].Error
}

func kafkaGoDescribe(j *job, client *kafka.Client) error {
	metadata, err := client.Metadata(j.stopped, &kafka.MetadataRequest{Topics: []string{j.topic()}})
	if err != nil {
		return err
	}
	resources := []kafka.DescribeConfigRequestResource{
		{ResourceType: kafka.ResourceTypeTopic, ResourceName: j.topic(), ConfigNames: []string{"retention.ms"}},
	}
	response, err := client.DescribeConfigs(j.stopped, &kafka.DescribeConfigsRequest{Resources: resources})
	if err != nil {
		return err
	}
	for _, config := range response.Resources[0].ConfigEntries {
		j.described(len(metadata.Topics[0].Partitions), config.ConfigValue)
	}
	return response.Resources[0].Error
}

func kafkaGoDelete(j *job, client *kafka.Client) error {
	response, err := client.DeleteTopics(j.stopped, &kafka.DeleteTopicsRequest{Topics: []string{j.topic()}})
	if err != nil {
		return err
	}
	return response.Errors[j.topic()]
}
