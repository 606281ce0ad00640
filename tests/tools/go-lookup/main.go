// go-lookup resolves names with Go's own resolver, as etcd does, and prints one line for each.
//
// Usage: go-lookup SERVER,... NAME...
//
// A query for the name server 127.0.0.N goes to the Nth SERVER, so that a test needs no privileged port.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
)

func main() {
	if len(os.Args) < 3 {
		log.Fatal("usage: go-lookup SERVER,... NAME...")
	}
	servers := map[string]string{}
	for i, server := range strings.Split(os.Args[1], ",") {
		servers[fmt.Sprintf("127.0.0.%d:53", i+1)] = server
	}
	resolver := &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, network, address string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, servers[address])
	}}
	results := make([]string, len(os.Args)-2)
	var lookups sync.WaitGroup
	for i, name := range os.Args[2:] {
		lookups.Go(func() { results[i] = lookup(resolver, name) })
	}
	lookups.Wait()
	fmt.Println(strings.Join(results, "\n"))
}

func lookup(resolver *net.Resolver, name string) string {
	addresses, err := resolver.LookupHost(context.Background(), name)
	if failure, ok := errors.AsType[*net.DNSError](err); (ok && failure.IsNotFound) || (err == nil && len(addresses) == 0) {
		return "missing"
	}
	if err != nil {
		return "failed"
	}
	slices.Sort(addresses)
	return strings.Join(slices.Compact(addresses), " ")
}
