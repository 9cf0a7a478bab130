// The basics through Sarama.
package main

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/IBM/sarama"
)

var brokers = []string{address}

func settings() *sarama.Config {
	config := sarama.NewConfig()
	config.Version = sarama.MaxVersion
	config.Net.MaxOpenRequests = 1
	config.Producer.Idempotent = true
	config.Producer.RequiredAcks = sarama.WaitForAll
	config.Producer.Return.Successes = true
	config.Producer.Partitioner = sarama.NewManualPartitioner
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	config.Consumer.IsolationLevel = sarama.ReadCommitted
	return config
}

func main() {
	admin := must(sarama.NewClusterAdmin(brokers, settings()))
	retention := "3600000"
	succeed(admin.CreateTopic(topic, &sarama.TopicDetail{
		NumPartitions: 2, ReplicationFactor: 1, ConfigEntries: map[string]*string{"retention.ms": &retention}}, false))
	succeed(admin.CreatePartitions(topic, 3, nil, false))
	for len(must(admin.DescribeTopics([]string{topic}))[0].Partitions) < 3 {
		time.Sleep(50 * time.Millisecond)
	}

	start := time.Now().Add(-time.Minute)
	for codec := sarama.CompressionNone; codec <= sarama.CompressionZSTD; codec++ {
		config := settings()
		config.Producer.Compression = codec
		producer := must(sarama.NewSyncProducer(brokers, config))
		// A new member of the same group must resume after the previous codec's records.
		consume(send(producer, codec.String()))
		succeed(producer.Close())
	}
	// Up to 1.45 Sarama leaves a batch's maximum timestamp to the broker.
	check(0, must(must(sarama.NewClient(brokers, settings())).GetOffset(topic, 0, start.UnixMilli())))

	config := settings()
	config.Producer.Transaction.ID = topic
	producer := must(sarama.NewSyncProducer(brokers, config))
	succeed(producer.BeginTxn())
	send(producer, "aborted")
	succeed(producer.AbortTxn())
	succeed(producer.BeginTxn())
	sent := send(producer, "committed")
	succeed(producer.AddMessageToTxn(&sarama.ConsumerMessage{Topic: topic, Offset: 6}, topic+"-input", nil))
	succeed(producer.CommitTxn())
	consume(sent)
	check(7, must(admin.ListConsumerGroupOffsets(topic+"-input", map[string][]int32{topic: {0}})).GetBlock(topic, 0).Offset)

	resource := sarama.ConfigResource{Type: sarama.TopicResource, Name: topic, ConfigNames: []string{"retention.ms"}}
	check(retention, must(admin.DescribeConfig(resource))[0].Value)
	check(3, must(admin.ListTopics())[topic].NumPartitions)
	succeed(admin.DeleteTopic(topic))
	fmt.Println("produce, group consume, admin and transactions passed")
}

func send(producer sarama.SyncProducer, prefix string) []string {
	var messages []*sarama.ProducerMessage
	for index, value := range values(prefix) {
		messages = append(messages, &sarama.ProducerMessage{Topic: topic, Partition: int32(index % 3), Value: sarama.StringEncoder(value)})
	}
	succeed(producer.SendMessages(messages))
	return values(prefix)
}

// A group member that stops after a number of records.
type member struct {
	sync.Mutex
	read  []string
	count int
	stop  context.CancelFunc
}

func (*member) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (*member) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (m *member) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for message := range claim.Messages() {
		session.MarkMessage(message, "")
		m.Lock()
		if m.read = append(m.read, string(message.Value)); len(m.read) >= m.count {
			m.stop()
		}
		m.Unlock()
	}
	return nil
}

func consume(expected []string) {
	ctx, stop := context.WithTimeout(context.Background(), time.Minute)
	defer stop()
	group := must(sarama.NewConsumerGroup(brokers, topic, settings()))
	handler := &member{count: len(expected), stop: stop}
	succeed(group.Consume(ctx, []string{topic}, handler))
	succeed(group.Close())
	checkValues(expected, handler.read)
}
