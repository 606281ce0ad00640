// The Go client of tests/interop/clients/run.sh, which describes the arguments and the steps.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const leaseSeconds = 90

func main() {
	key := os.Args[1]
	client := connect(strings.Split(os.Args[2], ","), os.Args[3])
	ctx := context.Background()

	lease, err := client.Grant(ctx, leaseSeconds)
	check("grant", err)
	renewals, err := client.KeepAlive(ctx, lease.ID)
	check("keep alive", err)
	go func() {
		for range renewals {
		}
		log.Fatal("the renewals ended")
	}()

	watch := client.Watch(ctx, key, clientv3.WithRev(1))
	var revision int64
	putAndWatch := func(value string) {
		_, err := client.Put(ctx, key, value, clientv3.WithLease(lease.ID))
		check("put", err)
		response := <-watch
		if response.Err() != nil && os.Getenv("REOPEN_AFTER_ANY_ERROR") != "" {
			watch = client.Watch(ctx, key, clientv3.WithRev(revision+1))
			response = <-watch
		}
		check("watch", response.Err())
		for _, event := range response.Events {
			revision = event.Kv.ModRevision
			fmt.Println(string(event.Kv.Value))
		}
	}
	putAndWatch("before")
	for _, err := os.Stat("restarted"); err != nil; _, err = os.Stat("restarted") {
		time.Sleep(time.Second)
	}
	putAndWatch("after")
}

func connect(endpoints []string, caFile string) *clientv3.Client {
	config := clientv3.Config{Endpoints: endpoints, Username: "root", Password: "secret", DialTimeout: time.Minute}
	if caFile != "" {
		pem, err := os.ReadFile(caFile)
		check("read the CA", err)
		config.TLS = &tls.Config{RootCAs: x509.NewCertPool()}
		config.TLS.RootCAs.AppendCertsFromPEM(pem)
	}
	client, err := clientv3.New(config)
	check("log in", err)
	return client
}

func check(step string, err error) {
	if err != nil {
		log.Fatalf("%s: %v", step, err)
	}
}
