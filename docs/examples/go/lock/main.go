// Lock protects a counter with a distributed lock.
package main

import (
	"context"
	"fmt"
	"log"
	"strconv"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	client, err := clientv3.NewFromURL("localhost:2379")
	check(err)
	defer client.Close()

	_, err = client.Put(ctx, "/counter", "0")
	check(err)
	var workers sync.WaitGroup
	for range 5 {
		workers.Go(func() { increment(ctx, client) })
	}
	workers.Wait()
	fmt.Println("counter:", readCounter(ctx, client))
}

func increment(ctx context.Context, client *clientv3.Client) {
	session, err := concurrency.NewSession(client, concurrency.WithTTL(30))
	check(err)
	defer session.Close()
	mutex := concurrency.NewMutex(session, "/locks/counter")
	check(mutex.Lock(ctx))

	// The lease can expire during a long pause, so the write checks that the lock is still held.
	put := clientv3.OpPut("/counter", strconv.Itoa(readCounter(ctx, client)+1))
	response, err := client.Txn(ctx).If(mutex.IsOwner()).Then(put).Commit()
	check(err)
	if !response.Succeeded {
		log.Fatal("lost the lock")
	}
	check(mutex.Unlock(ctx))
}

func readCounter(ctx context.Context, client *clientv3.Client) int {
	response, err := client.Get(ctx, "/counter")
	check(err)
	value, err := strconv.Atoi(string(response.Kvs[0].Value))
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
