package main

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"log"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

const password = "trial-password"

// address returns a loopback address that no other trial uses.
func address(host int) string {
	return fmt.Sprintf("127.%d.%d.%d", 200+os.Getpid()>>8%50, os.Getpid()%256, host)
}

// writeCertificates issues a server certificate, and one for each user. The user "nobody" does not exist.
func writeCertificates() {
	check(os.WriteFile(path("password"), []byte(password+"\n"), 0o600))
	write := func(name, kind string, der []byte) {
		check(os.WriteFile(path(name), pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), 0o600))
	}
	var ca *x509.Certificate
	var caKey *ecdsa.PrivateKey
	for _, name := range []string{"ca", "server", "root", "app", "nobody"} {
		key := must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
		template := &x509.Certificate{
			Subject: pkix.Name{CommonName: name}, NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(24 * time.Hour),
			KeyUsage: x509.KeyUsageDigitalSignature, BasicConstraintsValid: true,
		}
		if ca == nil {
			ca, caKey, template.IsCA, template.KeyUsage = template, key, true, x509.KeyUsageCertSign
		}
		for host := 10; name == "server" && host < 40; host++ {
			template.IPAddresses = append(template.IPAddresses, net.ParseIP(address(host)))
		}
		write(name+".crt", "CERTIFICATE", must(x509.CreateCertificate(rand.Reader, template, ca, &key.PublicKey, caKey)))
		write(name+".key", "PRIVATE KEY", must(x509.MarshalPKCS8PrivateKey(key)))
	}
}

func clientTLS(name string) *tls.Config {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(must(os.ReadFile(path("ca.crt"))))
	return &tls.Config{RootCAs: roots, Certificates: []tls.Certificate{must(tls.LoadX509KeyPair(path(name+".crt"), path(name+".key")))}}
}

type cluster struct {
	name, program string
	hosts, urls   []string
	members       []*process
	admin         *clientv3.Client

	mutex   sync.Mutex
	mode    string
	entered chan struct{}
}

func newCluster(name string, firstHost int, program string) *cluster {
	c := &cluster{name: name, program: program}
	for i := range 3 {
		c.hosts = append(c.hosts, address(firstHost+i))
		c.urls = append(c.urls, "https://"+c.hosts[i]+":23790")
	}
	return c
}

func (c *cluster) start(flags ...string) {
	var peers []string
	for i, host := range c.hosts {
		peers = append(peers, fmt.Sprintf("%s-%d=http://%s:23800", c.name, i, host))
	}
	for i, peer := range peers {
		name, peerURL, _ := strings.Cut(peer, "=")
		member := &process{name: name, program: c.program, onLine: c.notice, arguments: slices.Concat(flags, []string{
			"--name=" + name, "--data-dir=" + path(name), "--initial-cluster=" + strings.Join(peers, ","),
			"--listen-peer-urls=" + peerURL, "--initial-advertise-peer-urls=" + peerURL,
			"--listen-client-urls=" + c.urls[i], "--advertise-client-urls=" + c.urls[i],
			"--cert-file=" + path("server.crt"), "--key-file=" + path("server.key"),
			"--trusted-ca-file=" + path("ca.crt"), "--client-cert-auth", "--bcrypt-cost=4", "--election-timeout=2000",
		})}
		member.start()
		c.members = append(c.members, member)
	}
	c.admin = c.connect("root", "")
	c.leader()
}

// connect authenticates with the password of `user` if one is given, and otherwise with the certificate.
func (c *cluster) connect(certificate, user string) *clientv3.Client {
	config := clientv3.Config{Endpoints: c.urls, TLS: clientTLS(certificate), DialTimeout: patience, Logger: zap.NewNop()}
	if user != "" {
		config.Username, config.Password = user, password
	}
	return must(clientv3.New(config))
}

func (c *cluster) enableAuth() {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	for _, name := range []string{"root", "app"} {
		must(c.admin.RoleAdd(ctx, name))
		must(c.admin.UserAdd(ctx, name, password))
		must(c.admin.UserGrantRole(ctx, name, name))
	}
	must(c.admin.RoleGrantPermission(ctx, "app", "/app/", "/app0", clientv3.PermissionType(clientv3.PermReadWrite)))
	must(c.admin.AuthEnable(ctx))
}

func (c *cluster) revision() int64 {
	return must(c.admin.Get(context.Background(), "/")).Header.Revision
}

func (c *cluster) grantLeases(count int) {
	inParallel(count, func(int) { must(c.admin.Grant(context.Background(), 3600)) })
}

func inParallel(count int, work func(int)) {
	const workers = 50
	var group sync.WaitGroup
	for first := range workers {
		group.Go(func() {
			for i := first; i < count; i += workers {
				work(i)
			}
		})
	}
	group.Wait()
}

// leader waits until all members respond, and returns the one that leads.
func (c *cluster) leader() (leader *process) {
	eventually("a leader of the "+c.name, func(ctx context.Context) error {
		leader = nil
		for i, url := range c.urls {
			status, err := c.admin.Status(ctx, url)
			if err != nil {
				return err
			}
			if status.Leader == status.Header.MemberId {
				leader = c.members[i]
			}
		}
		if leader == nil {
			return errors.New("no member leads")
		}
		return nil
	})
	return leader
}

// onMode returns a channel that is closed when a member next logs that it has entered the mode.
func (c *cluster) onMode(mode string) <-chan struct{} {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	c.mode, c.entered = mode, make(chan struct{})
	return c.entered
}

func (c *cluster) notice(line string) {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	if c.mode != "" && strings.Contains(line, `"mode":"`+c.mode+`"`) {
		c.mode = ""
		close(c.entered)
	}
}

func (c *cluster) requireLocked() {
	eventually("the "+c.name+" to refuse a write", func(ctx context.Context) error {
		_, err := c.admin.Put(ctx, "/left-behind", "")
		if err == nil {
			fail("the %s accepted a write after the switch", c.name)
		}
		if strings.Contains(err.Error(), "corrupt cluster") {
			return nil
		}
		return err
	})
}

func requireEqualHashes(clusters ...*cluster) {
	eventually("equal hashes", func(ctx context.Context) error {
		var hashes []string
		for _, c := range clusters {
			for _, url := range c.urls {
				hash, err := c.admin.HashKV(ctx, url, 0)
				if err != nil {
					return err
				}
				hashes = append(hashes, fmt.Sprintf("%08x at revision %d, compacted at %d", hash.Hash, hash.Header.Revision, hash.CompactRevision))
			}
		}
		if len(slices.Compact(slices.Clone(hashes))) > 1 {
			return errors.New(strings.Join(hashes, "; "))
		}
		log.Printf("all %d members have hash %s", len(hashes), hashes[0])
		return nil
	})
}
