// Package embed replaces go.etcd.io/etcd/server/v3/embed in Kubernetes' storage tests.
// It has only the names that they use, and runs the program in $KVORUM_TEST_SERVER.
package embed

import (
	"bufio"
	"fmt"
	"io"
	"net/url"
	"os"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	"go.uber.org/zap"
)

type Config struct {
	Name, Dir, InitialCluster             string
	UnsafeNoFsync                         bool
	ListenPeerUrls, AdvertisePeerUrls     []url.URL
	ListenClientUrls, AdvertiseClientUrls []url.URL
	ClientTLSInfo                         transport.TLSInfo
	WatchProgressNotifyInterval           time.Duration
	QuotaBackendBytes                     int64
	ZapLoggerBuilder                      *zap.Logger
}

func NewConfig() *Config { return &Config{Name: "default"} }

func NewZapLoggerBuilder(logger *zap.Logger) *zap.Logger { return logger }

func (c *Config) InitialClusterFromName(name string) string {
	return name + "=" + c.AdvertisePeerUrls[0].String()
}

func (c *Config) flags() []string {
	flags := []string{
		"--name=" + c.Name,
		"--data-dir=" + c.Dir,
		"--initial-cluster=" + c.InitialCluster,
		"--listen-peer-urls=" + c.ListenPeerUrls[0].String(),
		"--initial-advertise-peer-urls=" + c.AdvertisePeerUrls[0].String(),
		"--listen-client-urls=" + c.ListenClientUrls[0].String(),
		"--advertise-client-urls=" + c.AdvertiseClientUrls[0].String(),
		fmt.Sprint("--unsafe-no-fsync=", c.UnsafeNoFsync),
		fmt.Sprint("--quota-backend-bytes=", c.QuotaBackendBytes),
	}
	if c.WatchProgressNotifyInterval != 0 {
		flags = append(flags, fmt.Sprint("--watch-progress-notify-interval=", c.WatchProgressNotifyInterval))
	}
	if tls := c.ClientTLSInfo; !tls.Empty() {
		flags = append(flags, "--cert-file="+tls.CertFile, "--key-file="+tls.KeyFile, "--trusted-ca-file="+tls.TrustedCAFile)
	}
	return flags
}

type Etcd struct{ Server *Server }

// StartEtcd starts a server process and copies its log to stderr.
func StartEtcd(config *Config) (*Etcd, error) {
	s := &Server{
		config:  config,
		command: exec.Command(os.Getenv("KVORUM_TEST_SERVER"), config.flags()...),
		ready:   make(chan struct{}),
		done:    make(chan struct{}),
		errors:  make(chan error, 1),
	}
	log, err := s.command.StderrPipe()
	if err != nil {
		return nil, err
	}
	if err := s.command.Start(); err != nil {
		return nil, err
	}
	go s.supervise(log)
	return &Etcd{s}, nil
}

func (e *Etcd) Close() { e.Server.Stop() }

// Err delivers an error if the process exits before Stop is called.
func (e *Etcd) Err() <-chan error { return e.Server.errors }

type Server struct {
	config      *Config
	command     *exec.Cmd
	ready, done chan struct{}
	errors      chan error
	stopping    atomic.Bool
}

func (s *Server) supervise(log io.Reader) {
	markReady := sync.OnceFunc(func() { close(s.ready) })
	lines := bufio.NewScanner(log)
	lines.Buffer(nil, 64<<20)
	for lines.Scan() {
		fmt.Fprintln(os.Stderr, lines.Text())
		if strings.Contains(lines.Text(), "ready to serve client requests") {
			markReady()
		}
	}
	if err := s.command.Wait(); !s.stopping.Load() {
		s.errors <- fmt.Errorf("the server exited unexpectedly: %v", err)
	}
	close(s.errors)
	close(s.done)
}

func (s *Server) ReadyNotify() <-chan struct{} { return s.ready }

// Cluster returns the server, because the tests use the result only for ClientURLs.
func (s *Server) Cluster() *Server { return s }

func (s *Server) ClientURLs() []string { return []string{s.config.AdvertiseClientUrls[0].String()} }

// Stop kills the process if it is still running.
func (s *Server) Stop() {
	s.stopping.Store(true)
	s.command.Process.Kill()
	<-s.done
}
