// The basics through segmentio/kafka-go, whose writer and reader have no transactions.
package main

import (
	"context"
	"fmt"
	"time"

	"github.com/segmentio/kafka-go"
)

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Minute)
	defer cancel()
	client := &kafka.Client{Addr: kafka.TCP(address)}
	retention := []kafka.ConfigEntry{{ConfigName: "retention.ms", ConfigValue: "3600000"}}
	created := []kafka.TopicConfig{{Topic: topic, NumPartitions: 2, ReplicationFactor: 1, ConfigEntries: retention}}
	succeed(must(client.CreateTopics(ctx, &kafka.CreateTopicsRequest{Topics: created})).Errors[topic])
	extended := []kafka.TopicPartitionsConfig{{Name: topic, Count: 3}}
	succeed(must(client.CreatePartitions(ctx, &kafka.CreatePartitionsRequest{Topics: extended})).Errors[topic])
	for len(must(kafka.LookupPartitions(ctx, "tcp", address, topic))) < 3 {
		time.Sleep(50 * time.Millisecond)
	}

	for _, codec := range []kafka.Compression{0, kafka.Gzip, kafka.Snappy, kafka.Lz4, kafka.Zstd} {
		sent := values(codec.String())
		produce(ctx, codec, sent)
		// A new member of the same group must resume after the previous codec's records.
		consume(ctx, sent)
	}

	resource := kafka.DescribeConfigRequestResource{
		ResourceType: kafka.ResourceTypeTopic, ResourceName: topic, ConfigNames: []string{"retention.ms"}}
	described := must(client.DescribeConfigs(ctx, &kafka.DescribeConfigsRequest{
		Resources: []kafka.DescribeConfigRequestResource{resource}}))
	check("3600000", described.Resources[0].ConfigEntries[0].ConfigValue)
	offsets := must(client.OffsetFetch(ctx, &kafka.OffsetFetchRequest{GroupID: topic, Topics: map[string][]int{topic: {2}}}))
	check(50, offsets.Topics[topic][0].CommittedOffset)
	succeed(must(client.DeleteTopics(ctx, &kafka.DeleteTopicsRequest{Topics: []string{topic}})).Errors[topic])
	fmt.Println("produce, group consume and admin passed")
}

func produce(ctx context.Context, codec kafka.Compression, sent []string) {
	// A transport of its own has no cached metadata from before the partition was added.
	writer := &kafka.Writer{Addr: kafka.TCP(address), Topic: topic, Compression: codec, RequiredAcks: kafka.RequireAll,
		BatchSize: 10, Balancer: &kafka.RoundRobin{}, Transport: &kafka.Transport{}}
	var messages []kafka.Message
	for _, value := range sent {
		messages = append(messages, kafka.Message{Value: []byte(value)})
	}
	succeed(writer.WriteMessages(ctx, messages...))
	succeed(writer.Close())
}

func consume(ctx context.Context, expected []string) {
	reader := kafka.NewReader(kafka.ReaderConfig{
		Brokers: []string{address}, GroupID: topic, Topic: topic, MaxWait: 500 * time.Millisecond})
	var read []string
	for range expected {
		read = append(read, string(must(reader.ReadMessage(ctx)).Value))
	}
	checkValues(expected, read)
	succeed(reader.Close())
}
