// Discovery registers two service instances with leases. The one that stops renewing disappears.
package main

import (
	"context"
	"fmt"
	"log"
	"strings"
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

	healthy := register(ctx, client, "web-1:8080")
	defer healthy.Close()
	crashed := register(ctx, client, "web-2:8080")
	revision := printInstances(ctx, client)

	crashed.Orphan() // Stops renewing the lease, as a crash would.
	change := <-client.Watch(ctx, prefix, clientv3.WithPrefix(), clientv3.WithRev(revision+1))
	check(change.Err())
	printInstances(ctx, client)
}

const prefix = "/services/web/"

// register attaches the address to a session, which renews its lease in the background.
func register(ctx context.Context, client *clientv3.Client, address string) *concurrency.Session {
	session, err := concurrency.NewSession(client, concurrency.WithTTL(5))
	check(err)
	_, err = client.Put(ctx, prefix+address, address, clientv3.WithLease(session.Lease()))
	check(err)
	return session
}

// printInstances prints the registered addresses and returns the revision of the read.
func printInstances(ctx context.Context, client *clientv3.Client) int64 {
	response, err := client.Get(ctx, prefix, clientv3.WithPrefix())
	check(err)
	var addresses []string
	for _, kv := range response.Kvs {
		addresses = append(addresses, string(kv.Value))
	}
	fmt.Println("instances:", strings.Join(addresses, " "))
	return response.Header.Revision
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
