// x509-chains generates certificate chains and verifies them with crypto/x509, as etcd does.
// src/shared/tls/tests/compare.rs runs Kvorum's validator on the same chains.
//
// Usage: x509-chains SEED COUNT
//
// It prints the named cases, and then COUNT random chains. Each line has these fields, separated by tabs: the name,
// Go's verdict on a client, its verdict on the server `host`, the CAs, and the chain from the leaf up. A verdict is
// "ok" or an error. Certificates are in hexadecimal, separated by commas.
package main

import (
	"bufio"
	"crypto/x509"
	"encoding/hex"
	"fmt"
	"log"
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
)

const host = "127.0.0.1"

var output = bufio.NewWriter(os.Stdout)

func main() {
	if len(os.Args) != 3 {
		log.Fatal("usage: x509-chains SEED COUNT")
	}
	seed, count := must(strconv.ParseUint(os.Args[1], 10, 64)), must(strconv.Atoi(os.Args[2]))
	for _, cases := range []func(){issuers, extensions, algorithms, encodings, nameConstraints, policyCases, paths} {
		cases()
	}
	random := rand.New(rand.NewPCG(seed, 0))
	for index := range count {
		randomChain(fmt.Sprintf("random-%d-%d", seed, index), random)
	}
	if err := output.Flush(); err != nil {
		log.Fatal(err)
	}
}

// line reports a chain in which each certificate issues the next. The first is the root, and the last the leaf.
func line(name string, specs ...spec) {
	var chain []*certificate
	var issuer *certificate
	for depth, s := range specs {
		if s.subject == nil {
			s.subject = commonName(fmt.Sprint("level ", depth))
		}
		issuer = issue(s, issuer)
		chain = append([]*certificate{issuer}, chain...)
	}
	report(name, chain[len(chain)-1:], chain[:len(chain)-1]...)
}

func report(name string, roots []*certificate, chain ...*certificate) {
	client := verify(roots, chain, x509.ExtKeyUsageClientAuth, "")
	server := verify(roots, chain, x509.ExtKeyUsageServerAuth, host)
	fmt.Fprintf(output, "%s\t%s\t%s\t%s\t%s\n", name, verdict(client), verdict(server), encode(roots), encode(chain))
}

func verify(roots, chain []*certificate, usage x509.ExtKeyUsage, name string) error {
	options := x509.VerifyOptions{
		Roots:         x509.NewCertPool(),
		Intermediates: x509.NewCertPool(),
		KeyUsages:     []x509.ExtKeyUsage{usage},
		DNSName:       name,
		CurrentTime:   now,
	}
	for pool, certificates := range map[*x509.CertPool][]*certificate{options.Roots: roots, options.Intermediates: chain[1:]} {
		for _, each := range certificates {
			parsed, err := x509.ParseCertificate(each.der)
			if err != nil {
				return err
			}
			pool.AddCert(parsed)
		}
	}
	leaf, err := x509.ParseCertificate(chain[0].der)
	if err == nil {
		_, err = leaf.Verify(options)
	}
	return err
}

func verdict(err error) string {
	if err == nil {
		return "ok"
	}
	return strconv.Quote(err.Error())
}

func encode(certificates []*certificate) string {
	var texts []string
	for _, each := range certificates {
		texts = append(texts, hex.EncodeToString(each.der))
	}
	return strings.Join(texts, ",")
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
