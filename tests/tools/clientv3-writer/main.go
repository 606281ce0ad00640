// Command clientv3-writer sends puts through etcd's Go client until it receives SIGTERM.
//
// Usage: clientv3-writer [-concurrency=N] ENDPOINT...
//
// It prints "started" first, and a JSON report last.
package main

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	putInterval = 10 * time.Millisecond
	putTimeout  = 5 * time.Second
)

type report struct {
	Succeeded int            `json:"succeeded"`
	Errors    map[string]int `json:"errors"`
}

// write sends puts until running is canceled. The last put is allowed to finish.
func write(running context.Context, kv clientv3.KV, key string, results chan<- error) {
	for tick := time.Tick(putInterval); running.Err() == nil; <-tick {
		ctx, cancel := context.WithTimeout(context.Background(), putTimeout)
		_, err := kv.Put(ctx, key, "value")
		cancel()
		results <- err
	}
}

func summarize(results <-chan error) report {
	summary := report{Errors: map[string]int{}}
	for err := range results {
		if err == nil {
			summary.Succeeded++
		} else {
			summary.Errors[err.Error()]++
		}
	}
	return summary
}

func main() {
	concurrency := flag.Int("concurrency", 1, "number of concurrent writers")
	flag.Parse()
	running, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	fmt.Println("started")
	client, err := clientv3.NewFromURLs(flag.Args())
	if err != nil {
		log.Fatal(err)
	}

	results := make(chan error)
	var writers sync.WaitGroup
	for i := range *concurrency {
		writers.Go(func() { write(running, client, fmt.Sprint("writer/", i), results) })
	}
	go func() {
		writers.Wait()
		client.Close()
		close(results)
	}()
	if err := json.NewEncoder(os.Stdout).Encode(summarize(results)); err != nil {
		log.Fatal(err)
	}
}
