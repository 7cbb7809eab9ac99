package main

import (
	"errors"
	"sync"
	"time"

	"github.com/IBM/sarama"
	"github.com/xdg-go/scram"
)

var saramaCommands = commands{
	"produce":   saramaProduce,
	"consume":   saramaConsume,
	"read":      saramaRead,
	"transact":  saramaTransact,
	"create":    saramaAdmin(saramaCreate),
	"grow":      saramaAdmin(saramaGrow),
	"configure": saramaAdmin(saramaConfigure),
	"describe":  saramaAdmin(saramaDescribe),
	"delete":    saramaAdmin(saramaDelete),
}

// saramaScram is the SCRAM client that sarama leaves to the application.
type saramaScram struct {
	hash scram.HashGeneratorFcn
	*scram.ClientConversation
}

func (s *saramaScram) Begin(user, password, authorization string) error {
	s.ClientConversation = must(s.hash.NewClient(user, password, authorization)).NewConversation()
	return nil
}

func saramaConfig(j *job) *sarama.Config {
	config := sarama.NewConfig()
	// By default sarama gives up in less than a second, which is too short for a change of leader on a busy machine.
	config.Metadata.Retry.Max, config.Producer.Retry.Max, config.Admin.Retry.Max = 100, 300, 300
	config.Consumer.Offsets.Retry.Max, config.Consumer.Group.Rebalance.Retry.Max = 30, 30
	config.Consumer.Group.Session.Timeout = 30 * time.Second
	config.Net.TLS.Enable, config.Net.TLS.Config = j.has("ca"), j.tls()
	if j.readsCommitted() {
		config.Consumer.IsolationLevel = sarama.ReadCommitted
	}
	if j.has("mechanism") {
		sasl := &config.Net.SASL
		sasl.Enable, sasl.User, sasl.Password = true, j.options["user"], j.options["password"]
		sasl.Mechanism = sarama.SASLMechanism(j.options["mechanism"])
		hashes := map[sarama.SASLMechanism]scram.HashGeneratorFcn{"SCRAM-SHA-256": scram.SHA256, "SCRAM-SHA-512": scram.SHA512}
		sasl.SCRAMClientGeneratorFunc = func() sarama.SCRAMClient { return &saramaScram{hash: hashes[sasl.Mechanism]} }
	}
	return config
}

func saramaProduce(j *job) error {
	config := saramaConfig(j)
	config.Producer.Return.Successes = true
	// The default is acks=1, with which a change of leader may lose acknowledged messages.
	config.Producer.RequiredAcks = sarama.WaitForAll
	if j.has("codec") {
		if err := config.Producer.Compression.UnmarshalText([]byte(j.options["codec"])); err != nil {
			return err
		}
	}
	producer, err := sarama.NewAsyncProducer(j.servers(), config)
	if err != nil {
		return err
	}
	var reporters, unanswered sync.WaitGroup
	reporters.Go(func() {
		for m := range producer.Successes() {
			j.acked(m.Partition, m.Offset, must(m.Value.Encode()))
			unanswered.Done()
		}
	})
	reporters.Go(func() {
		for err := range producer.Errors() {
			j.fail(err)
			unanswered.Done()
		}
	})
	for m := range j.messages {
		unanswered.Add(1)
		producer.Input() <- &sarama.ProducerMessage{
			Topic:     j.topic(),
			Key:       sarama.ByteEncoder(m.key),
			Value:     sarama.ByteEncoder(m.value),
			Timestamp: m.time,
			Headers:   []sarama.RecordHeader{{Key: []byte("key"), Value: m.key}},
		}
	}
	// A producer that is closing gives up its retries.
	unanswered.Wait()
	producer.AsyncClose()
	reporters.Wait()
	return nil
}

type saramaHandler struct{ *job }

func (saramaHandler) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (saramaHandler) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (h saramaHandler) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for m := range claim.Messages() {
		h.record(m.Partition, m.Offset, m.Timestamp, m.Key, m.Value, m.Headers[0].Value)
		session.MarkMessage(m, "")
	}
	return nil
}

func saramaConsume(j *job) error {
	config := saramaConfig(j)
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	if j.options["assignor"] == "cooperative" {
		config.Consumer.Group.Rebalance.GroupStrategies = []sarama.BalanceStrategy{sarama.NewBalanceStrategyCooperativeSticky()}
	}
	if j.has("instance") {
		config.Consumer.Group.InstanceId = j.options["instance"]
		config.Consumer.Group.Session.Timeout = time.Duration(j.number("session")) * time.Millisecond
	}
	group, err := sarama.NewConsumerGroup(j.servers(), j.options["group"], config)
	if err != nil {
		return err
	}
	// Consume returns at each eager rebalance.
	for err == nil && j.stopped.Err() == nil {
		err = group.Consume(j.stopped, []string{j.topic()}, saramaHandler{j})
	}
	if closeErr := group.Close(); j.stopped.Err() != nil {
		return closeErr
	}
	return err
}

func saramaRead(j *job) error {
	client, err := sarama.NewClient(j.servers(), saramaConfig(j))
	if err != nil {
		return err
	}
	defer client.Close()
	var partition sarama.PartitionConsumer
	err = whileLeaderless(saramaIsLeaderless, func() (err error) {
		start := sarama.OffsetOldest
		if j.has("time") {
			if start, err = client.GetOffset(j.topic(), 0, j.number("time")); err != nil {
				return err
			}
		}
		partition, err = must(sarama.NewConsumerFromClient(client)).ConsumePartition(j.topic(), 0, start)
		return err
	})
	if err != nil {
		return err
	}
	for {
		select {
		case m := <-partition.Messages():
			j.record(m.Partition, m.Offset, m.Timestamp, m.Key, m.Value, m.Headers[0].Value)
		case <-j.stopped.Done():
			return partition.Close()
		}
	}
}

func saramaIsLeaderless(err error) bool {
	return errors.Is(err, sarama.ErrNotLeaderForPartition) || errors.Is(err, sarama.ErrLeaderNotAvailable)
}

func saramaTransact(j *job) error {
	config := saramaConfig(j)
	config.Producer.Transaction.ID, config.Producer.Return.Successes = j.options["id"], true
	// sarama refuses a transactional id without these settings.
	config.Producer.Idempotent, config.Producer.RequiredAcks, config.Net.MaxOpenRequests = true, sarama.WaitForAll, 1
	// The default gives up after five seconds, which is too short for a busy machine.
	config.Producer.Transaction.Retry.Max = 600
	producer, err := sarama.NewSyncProducer(j.servers(), config)
	if err != nil {
		return err
	}
	defer producer.Close()
	return j.eachStep(func(name string, arguments []string) error {
		switch name {
		case "begin":
			return producer.BeginTxn()
		case "write":
			value := sarama.ByteEncoder(arguments[1])
			headers := []sarama.RecordHeader{{Key: []byte("key"), Value: value}}
			_, _, err := producer.SendMessage(&sarama.ProducerMessage{Topic: arguments[0], Key: value, Value: value, Headers: headers})
			return err
		case "offset":
			offsets := map[string][]*sarama.PartitionOffsetMetadata{j.topic(): {{Offset: number(arguments[0]), LeaderEpoch: -1}}}
			return producer.AddOffsetsToTxn(offsets, j.options["group"])
		case "commit":
			return producer.CommitTxn()
		}
		return producer.AbortTxn()
	})
}

func saramaAdmin(command func(*job, sarama.ClusterAdmin) error) func(*job) error {
	return func(j *job) error {
		admin, err := sarama.NewClusterAdmin(j.servers(), saramaConfig(j))
		if err != nil {
			return err
		}
		defer admin.Close()
		return command(j, admin)
	}
}

func saramaCreate(j *job, admin sarama.ClusterAdmin) error {
	retention := j.options["retention"]
	return admin.CreateTopic(j.topic(), &sarama.TopicDetail{
		NumPartitions:     int32(j.number("partitions")),
		ReplicationFactor: -1,
		ConfigEntries:     map[string]*string{"retention.ms": &retention},
	}, false)
}

func saramaGrow(j *job, admin sarama.ClusterAdmin) error {
	return admin.CreatePartitions(j.topic(), int32(j.number("partitions")), nil, false)
}

func saramaConfigure(j *job, admin sarama.ClusterAdmin) error {
	retention := j.options["retention"]
	changes := map[string]sarama.IncrementalAlterConfigsEntry{"retention.ms": {Value: &retention}}
	return admin.IncrementalAlterConfig(sarama.TopicResource, j.topic(), changes, false)
}

func saramaDescribe(j *job, admin sarama.ClusterAdmin) error {
	topics, err := admin.ListTopics()
	if topic, exists := topics[j.topic()]; exists && topic.ConfigEntries["retention.ms"] != nil {
		j.described(int(topic.NumPartitions), *topic.ConfigEntries["retention.ms"])
	}
	return err
}

func saramaDelete(j *job, admin sarama.ClusterAdmin) error {
	return admin.DeleteTopic(j.topic())
}
