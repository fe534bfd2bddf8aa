// A producer or a worker with prep/beanstalk: see application.rs.
package main

import (
	"context"
	"fmt"
	"log"
	"math/rand"
	"os"
	"strconv"
	"time"

	"github.com/prep/beanstalk"
)

var config = beanstalk.Config{
	ConnTimeout:      5 * time.Second,
	ReserveTimeout:   200 * time.Millisecond,
	ReconnectTimeout: time.Second,
}

func main() {
	addresses := os.Args[2:]
	if os.Args[1] == "work" {
		work(addresses)
	}
	for number := 0; ; number++ {
		fmt.Println("begin", number)
		go func(number int) { fmt.Println(request(addresses, number), number) }(number)
		time.Sleep(100 * time.Millisecond)
	}
}

func request(addresses []string, number int) string {
	body, params := []byte(strconv.Itoa(number)), beanstalk.PutParams{TTR: 5 * time.Second}
	for _, at := range rand.Perm(len(addresses)) {
		conn, err := beanstalk.Dial(addresses[at], config)
		if err != nil {
			continue
		}
		_, err = conn.Put(context.Background(), "prep", body, params)
		conn.Close()
		if err == nil {
			return "put"
		}
	}
	return "failed"
}

func work(addresses []string) {
	consumer, err := beanstalk.NewConsumer(addresses, []string{"prep"}, config)
	if err != nil {
		log.Fatal(err)
	}
	consumer.Receive(context.Background(), func(ctx context.Context, job *beanstalk.Job) {
		fmt.Println("got", string(job.Body))
		job.Delete(ctx)
		// Otherwise the first worker to ask would take all the jobs.
		time.Sleep(100 * time.Millisecond)
	})
}
