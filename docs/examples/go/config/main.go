// Config reads a setting and watches it for changes.
package main

import (
	"context"
	"fmt"
	"log"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	client, err := clientv3.NewFromURL("localhost:2379")
	check(err)
	defer client.Close()

	const key = "/config/log-level"
	_, err = client.Put(ctx, key, "info")
	check(err)
	current, err := client.Get(ctx, key)
	check(err)
	fmt.Printf("log level: %s\n", current.Kvs[0].Value)

	// The watch starts at the revision after the read, so it misses no change.
	changes := client.Watch(ctx, key, clientv3.WithRev(current.Header.Revision+1))
	_, err = client.Put(ctx, key, "debug")
	check(err)
	change := <-changes
	check(change.Err())
	check(ctx.Err())
	fmt.Printf("log level: %s\n", change.Events[0].Kv.Value)
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
