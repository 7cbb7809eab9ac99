// Drives franz-go, sarama or kafka-go, as the first argument says. ../../README.md describes the commands.
package main

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"
)

// commands maps the name of each command to its implementation for one client.
type commands map[string]func(*job) error

// job is one running command.
type job struct {
	id      string
	options map[string]string
	// Cancelled by "stop", which also closes messages and steps.
	stopped  context.Context
	stop     context.CancelFunc
	messages chan message
	steps    chan []string
}

type message struct {
	time       time.Time
	key, value []byte
}

func main() {
	client := map[string]commands{"franz-go": franzCommands, "sarama": saramaCommands, "kafka-go": kafkaGoCommands}[os.Args[1]]
	jobs := map[string]*job{}
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		fields := strings.Split(lines.Text(), "\t")
		id, command, rest := fields[0], fields[1], fields[2:]
		switch command {
		case "send":
			jobs[id].messages <- message{time.UnixMilli(number(rest[0])), []byte(rest[1]), []byte(rest[2])}
		case "step":
			jobs[id].steps <- rest
		case "stop":
			jobs[id].stop()
			close(jobs[id].messages)
			close(jobs[id].steps)
		default:
			jobs[id] = newJob(id, rest)
			go jobs[id].run(client[command])
		}
	}
}

func newJob(id string, options []string) *job {
	j := &job{id: id, options: map[string]string{}, messages: make(chan message, 10_000), steps: make(chan []string, 100)}
	j.stopped, j.stop = context.WithCancel(context.Background())
	for _, option := range options {
		name, value, _ := strings.Cut(option, "=")
		j.options[name] = value
	}
	return j
}

func (j *job) run(command func(*job) error) {
	if err := command(j); err != nil {
		j.fail(err)
	} else {
		fmt.Printf("%s\tdone\n", j.id)
	}
}

func (j *job) fail(err error) {
	fmt.Printf("%s\tfailed\t%q\n", j.id, err.Error())
}

func (j *job) acked(partition int32, offset int64, value []byte) {
	fmt.Printf("%s\tacked\t%d\t%d\t%s\n", j.id, partition, offset, value)
}

func (j *job) record(partition int32, offset int64, at time.Time, key, value, header []byte) {
	fmt.Printf("%s\trecord\t%d\t%d\t%d\t%s\t%s\t%s\n", j.id, partition, offset, at.UnixMilli(), key, value, header)
}

func (j *job) delivery(value []byte, count int32) {
	fmt.Printf("%s\tdelivery\t%s\t%d\n", j.id, value, count)
}

func (j *job) finished() {
	fmt.Printf("%s\tfinished\n", j.id)
}

// eachStep runs the steps of "transact", until one fails.
func (j *job) eachStep(run func(name string, arguments []string) error) error {
	for step := range j.steps {
		if err := run(step[0], step[1:]); err != nil {
			return err
		}
		j.finished()
	}
	return nil
}

func (j *job) described(partitions int, retention string) {
	fmt.Printf("%s\ttopic\t%d\t%s\n", j.id, partitions, retention)
}

func (j *job) has(option string) bool   { return j.options[option] != "" }
func (j *job) number(name string) int64 { return number(j.options[name]) }
func (j *job) servers() []string        { return strings.Split(j.options["servers"], ",") }
func (j *job) topic() string            { return j.options["topic"] }
func (j *job) readsCommitted() bool     { return j.options["isolation"] == "read_committed" }

// tls returns nil for a job without TLS.
func (j *job) tls() *tls.Config {
	if !j.has("ca") {
		return nil
	}
	config := &tls.Config{RootCAs: x509.NewCertPool()}
	config.RootCAs.AppendCertsFromPEM(must(os.ReadFile(j.options["ca"])))
	config.Certificates = []tls.Certificate{must(tls.LoadX509KeyPair(j.options["cert"], j.options["key"]))}
	return config
}

// whileLeaderless repeats a call that the client does not retry itself, for up to a minute, while the partition has no leader.
func whileLeaderless(isLeaderless func(error) bool, call func() error) error {
	deadline := time.Now().Add(time.Minute)
	for {
		if err := call(); !isLeaderless(err) || time.Now().After(deadline) {
			return err
		}
		time.Sleep(250 * time.Millisecond)
	}
}

func number(text string) int64 {
	return must(strconv.ParseInt(text, 10, 64))
}

// must is for errors that only a mistake in a scenario can cause.
func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
