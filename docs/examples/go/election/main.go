// Election elects a leader, then fails over to a standby.
package main

import (
	"context"
	"fmt"
	"log"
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

	active, standby := newCandidate(client), newCandidate(client)
	check(active.Campaign(ctx, "node-a"))
	// Campaign blocks until the candidate is the leader.
	elected := make(chan error)
	go func() { elected <- standby.Campaign(ctx, "node-b") }()
	printLeader(ctx, active)

	check(active.Resign(ctx))
	check(<-elected)
	printLeader(ctx, standby)
	check(standby.Resign(ctx))
}

// newCandidate gives each candidate its own lease. If the lease expires, the next candidate takes over.
func newCandidate(client *clientv3.Client) *concurrency.Election {
	session, err := concurrency.NewSession(client, concurrency.WithTTL(30))
	check(err)
	return concurrency.NewElection(session, "/elections/scheduler")
}

func printLeader(ctx context.Context, election *concurrency.Election) {
	leader, err := election.Leader(ctx)
	check(err)
	fmt.Printf("leader: %s\n", leader.Kvs[0].Value)
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
