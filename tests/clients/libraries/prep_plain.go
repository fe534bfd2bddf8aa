// Runs jobs.go of docs/use/plain.md. A producer prints the jobs that it has put, and a worker those that it has received.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/prep/beanstalk"
)

func main() {
	ctx := context.Background()
	if os.Args[1] == "work" {
		log.Fatal(work(ctx, handle))
	}
	producer, err := beanstalk.NewProducer(servers, config)
	if err != nil {
		log.Fatal(err)
	}
	for body, number := "bad", 1; ; body, number = fmt.Sprint("job-", number), number+1 {
		if _, err := os.Stat("stop"); err == nil {
			return
		}
		if err := put(ctx, producer, []byte(body)); err != nil {
			log.Fatal(err)
		}
		fmt.Println(body)
		time.Sleep(50 * time.Millisecond)
	}
}

func handle(body []byte) error {
	fmt.Println(string(body))
	if string(body) == "bad" {
		return errors.New("bad")
	}
	return nil
}
