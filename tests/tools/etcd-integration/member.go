// Makes each Member of etcd's integration framework a process. build.sh copies this file into the framework.

package integration

import (
	"crypto/tls"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coreos/go-semver/semver"
	"go.etcd.io/etcd/api/v3/version"
	"go.etcd.io/etcd/client/pkg/v3/transport"
	"go.etcd.io/etcd/client/pkg/v3/types"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/config"
	"go.etcd.io/etcd/server/v3/etcdserver"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3rpc"
	"go.etcd.io/etcd/server/v3/features"
	"go.etcd.io/etcd/tests/v3/framework/integration/external"
	"go.uber.org/zap"
)

// Launch waits this long for a member to serve. It cannot wait forever, because tests restart members without a quorum.
const launchWait = 4 * time.Second

// Server replaces EtcdServer in a Member.
type Server struct {
	*external.Process
	unsupported
	Cfg config.ServerConfig
}

// unsupported lets the tests compile that use the server's internals. Its methods panic, and tests.txt omits those tests.
type unsupported struct{ *etcdserver.EtcdServer }

// ClusterVersion returns a constant, because the framework only waits until the version is set.
func (*Server) ClusterVersion() *semver.Version { return &version.V3_7 }

func (m *Member) Pause()  { m.Server.SetPaused(true) }
func (m *Member) Resume() { m.Server.SetPaused(false) }

func (m *Member) Launch() error {
	clientURLs, err := m.releaseClientListeners()
	if err != nil {
		return err
	}
	// The framework's peer listeners stay open for the relay, so the process gets another address.
	network, scheme, address := "unix", "unix", uniqueAddress("localhost")
	if m.PeerTLSInfo != nil {
		// etcd does not serve TLS on a peer's Unix socket.
		network, scheme, address = "tcp", "https", uniqueAddress("127.0.0.1")
	}

	client := clientv3.Config{Endpoints: clientURLs[:1], Logger: zap.NewNop()}
	if m.ClientTLSInfo != nil {
		// Some tests use invalid certificates on purpose, and expect the error from their own client.
		client.TLS, _ = m.ClientTLSInfo.ClientConfig()
	}
	var id types.ID
	if m.Server != nil {
		id = m.Server.KnownID()
	}
	process, err := external.Start(m.Logger, m.flags(scheme+"://"+address, clientURLs), client, id)
	if err != nil {
		return err
	}
	m.Server = &Server{Process: process, Cfg: m.ServerConfig}
	for _, listener := range m.PeerListeners {
		go process.Relay(listener, network, address)
		m.ServerClosers = append(m.ServerClosers, func() { listener.Close() })
	}
	process.WaitReady(launchWait)
	if m.GRPCURL != "" && m.Client == nil {
		m.Client, err = NewClientV3(m)
	}
	return err
}

// releaseClientListeners closes the framework's client listeners and returns the URLs for the process to listen on.
// The paths of the Unix sockets become links to the first URL.
func (m *Member) releaseClientListeners() ([]string, error) {
	socket := uniqueAddress("localhost")
	urls := []string{SchemeFromTLSInfo(m.ClientTLSInfo) + "://" + socket}
	for _, listener := range append([]net.Listener{m.GRPCListener}, m.ClientListeners...) {
		if listener == nil {
			continue
		}
		listener.Close()
		if listener.Addr().Network() == "tcp" {
			urls = append(urls, m.clientScheme()+"://"+listener.Addr().String())
			continue
		}
		link, err := filepath.Abs(listener.Addr().String())
		if err == nil {
			err = os.Symlink(socket, link)
		}
		if err != nil {
			return nil, err
		}
		m.ServerClosers = append(m.ServerClosers, sync.OnceFunc(func() { os.Remove(link) }))
	}
	return urls, nil
}

// uniqueAddress returns HOST:PORT, which the framework also uses as the name of a Unix socket.
func uniqueAddress(host string) string {
	return fmt.Sprintf("%s:%d", host, 10000+atomic.AddInt32(&UniqueCount, 1))
}

// flags translates the member's configuration.
func (m *Member) flags(peerURL string, clientURLs []string) []string {
	values := map[string]any{
		"name":                        m.Name,
		"data-dir":                    m.DataDir,
		"listen-peer-urls":            peerURL,
		"initial-advertise-peer-urls": m.PeerURLs,
		"listen-client-urls":          strings.Join(clientURLs, ","),
		"advertise-client-urls":       m.ClientURLs,
		"initial-cluster":             m.InitialPeerURLsMap,
		"initial-cluster-token":       m.InitialClusterToken,
		"force-new-cluster":           m.ForceNewCluster,
		"heartbeat-interval":          m.TickMs,
		"election-timeout":            int(m.TickMs) * m.ElectionTicks,
		"quota-backend-bytes":         m.QuotaBackendBytes,
		"max-txn-ops":                 m.MaxTxnOps,
		"max-request-bytes":           m.MaxRequestBytes,
		"snapshot-count":              m.SnapshotCount,
		"snapshot-catchup-entries":    m.SnapshotCatchUpEntries,
		"auth-token":                  m.AuthToken,
		"bcrypt-cost":                 m.BcryptCost,
		"max-learners":                m.MaxLearners,
		"strict-reconfig-check":       m.StrictReconfigCheck,
		"feature-gates": fmt.Sprintf("LeaseCheckpoint=%v,LeaseCheckpointPersist=%v",
			m.ServerFeatureGate.Enabled(features.LeaseCheckpoint),
			m.ServerFeatureGate.Enabled(features.LeaseCheckpointPersist)),
	}
	if !m.NewCluster {
		values["initial-cluster-state"] = "existing"
	}
	if m.Metrics != "" {
		values["metrics"] = m.Metrics
	}
	for name, duration := range map[string]time.Duration{
		"backend-batch-interval":         m.BackendBatchInterval,
		"corrupt-check-time":             m.CorruptCheckTime,
		"grpc-keepalive-interval":        m.config.GRPCKeepAliveInterval,
		"grpc-keepalive-min-time":        m.config.GRPCKeepAliveMinTime,
		"grpc-keepalive-timeout":         m.config.GRPCKeepAliveTimeout,
		"watch-progress-notify-interval": m.WatchProgressNotifyInterval,
	} {
		if duration != 0 {
			values[name] = duration
		}
	}
	// Some tests shorten the interval through a global variable. Its getter adds up to 10% of jitter.
	if interval := v3rpc.GetProgressReportInterval(); interval < time.Minute {
		values["watch-progress-notify-interval"] = interval.Truncate(time.Second)
	}
	addTLSFlags(values, "", m.ClientTLSInfo)
	addTLSFlags(values, "peer-", m.PeerTLSInfo)

	var flags []string
	for name, value := range values {
		flags = append(flags, fmt.Sprintf("--%s=%v", name, value))
	}
	slices.Sort(flags)
	return flags
}

func addTLSFlags(values map[string]any, prefix string, info *transport.TLSInfo) {
	if info == nil {
		return
	}
	values[prefix+"cert-file"] = info.CertFile
	values[prefix+"key-file"] = info.KeyFile
	values[prefix+"trusted-ca-file"] = info.TrustedCAFile
	values[prefix+"client-cert-auth"] = info.ClientCertAuth
	if info.ClientCertFile != "" {
		values[prefix+"client-cert-file"] = info.ClientCertFile
		values[prefix+"client-key-file"] = info.ClientKeyFile
	}
	if len(info.CipherSuites) > 0 {
		var names []string
		for _, id := range info.CipherSuites {
			names = append(names, tls.CipherSuiteName(id))
		}
		values["cipher-suites"] = strings.Join(names, ",")
		values["tls-max-version"] = "TLS1.2"
	}
}

// Dial waits for a starting process, because the framework's bridge stops at its first failure.
func (d dialer) Dial() (net.Conn, error) {
	deadline := time.Now().Add(launchWait)
	for {
		conn, err := net.Dial(d.network, d.addr)
		if err == nil || time.Now().After(deadline) {
			return conn, err
		}
		time.Sleep(20 * time.Millisecond)
	}
}
