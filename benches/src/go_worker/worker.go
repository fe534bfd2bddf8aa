// Fills a tube, runs a consumer of prep/beanstalk on it, and prints the jobs per second.
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prep/beanstalk"
)

const (
	// The test bed's client `app` has all permissions on this tube.
	tube = "tube-0"
	// Enough that the consumer's connections are the limit, and not its goroutines.
	goroutines = 64
	// The consumer cannot delete jobs faster than this many connections put them.
	producers = 64
)

func main() {
	address := flag.String("address", "", "the host and port of the queue")
	connections := flag.Int("connections", 1, "the connections of the consumer")
	duration := flag.Duration("duration", time.Second, "the time for the puts, and the most for the consumer")
	flag.Parse()
	backlog := fill(*address, *duration)
	fmt.Println(consume(*address, *connections, *duration, backlog))
}

// Puts jobs for the given time, and returns their number.
func fill(address string, duration time.Duration) int64 {
	var jobs atomic.Int64
	var running sync.WaitGroup
	deadline := time.Now().Add(duration)
	for i := 0; i < producers; i++ {
		conn, err := beanstalk.Dial(address, beanstalk.Config{})
		check(err, "connect")
		running.Add(1)
		go func() {
			defer running.Done()
			defer conn.Close()
			for time.Now().Before(deadline) {
				_, err := conn.Put(context.Background(), tube, make([]byte, 256), beanstalk.PutParams{TTR: time.Minute})
				check(err, "put")
				jobs.Add(1)
			}
		}()
	}
	running.Wait()
	return jobs.Load()
}

// Deletes jobs until the time is over or the backlog is empty, and returns the jobs per second.
func consume(address string, connections int, duration time.Duration, backlog int64) float64 {
	config := beanstalk.Config{Multiply: connections, NumGoroutines: goroutines, ErrorFunc: check}
	consumer, err := beanstalk.NewConsumer([]string{address}, []string{tube}, config)
	check(err, "configure")
	var jobs atomic.Int64
	emptied := make(chan struct{})
	started := time.Now()
	go consumer.Receive(context.Background(), func(ctx context.Context, job *beanstalk.Job) {
		check(job.Delete(ctx), "delete")
		if jobs.Add(1) == backlog {
			close(emptied)
		}
	})
	select {
	case <-emptied:
	case <-time.After(duration):
	}
	return float64(jobs.Load()) / time.Since(started).Seconds()
}

func check(err error, action string) {
	if err != nil {
		log.Fatalf("%s: %v", action, err)
	}
}
