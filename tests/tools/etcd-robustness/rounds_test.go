// Runs etcd's robustness traffic against a cluster, injects one fault, and validates the recorded history.
// build.sh adds the suite's main_test.go, which has runScenario. The suite's own scenarios mostly need gofail.

package robustness

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/pkg/v3/proxy"
	"go.etcd.io/etcd/tests/v3/framework/e2e"
	"go.etcd.io/etcd/tests/v3/robustness/report"
	"go.etcd.io/etcd/tests/v3/robustness/scenarios"
	"go.etcd.io/etcd/tests/v3/robustness/traffic"
	"go.etcd.io/etcd/tests/v3/robustness/validate"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest"
)

var traffics = map[string]traffic.Traffic{
	"EtcdPut":            traffic.EtcdPut,
	"EtcdPutDeleteLease": traffic.EtcdPutDeleteLease,
	"Kubernetes":         traffic.Kubernetes,
}

// TestRound has one subtest for each round, named TRAFFIC-FAULT-MEMBERS.
func TestRound(t *testing.T) {
	testRunner.BeforeTest(t)
	// On a busy machine, the default of 200 ms leaves so many outcomes unknown that linearization times out.
	traffic.RequestTimeout = 500 * time.Millisecond
	for name, load := range traffics {
		for _, fault := range faults {
			t.Run(name+"-"+fault.name, func(t *testing.T) { runRound(t, load, fault) })
		}
	}
}

func runRound(t *testing.T, load traffic.Traffic, fault fault) {
	lg := zaptest.NewLogger(t)
	cluster := startCluster(t, fault)
	defer forcestopCluster(cluster)

	var reports []report.ClientReport
	defer func() {
		if t.Failed() {
			saveEvidence(t, lg, cluster, load, reports)
		}
	}()

	rate := traffic.KeyValueHigh
	rate.MinimalQPS = 0 // See minRevisions.
	profile := traffic.Profile{KeyValue: &rate, Watch: &traffic.WatchDefault, Compaction: &traffic.CompactionDefault}
	scenario := scenarios.TestScenario{Failpoint: fault, Traffic: load, Profile: profile}
	reports = runScenario(t.Context(), t, scenario, lg, cluster)
	require.NoError(t, kill(t.Context(), cluster.Procs...))

	config := validate.Config{ExpectRevisionUnique: load.ExpectUniqueRevision()}
	validateHistory(t, lg, config, reports, persistedRequests(t, lg, cluster))
}

// saveEvidence copies the clients' histories and the members' data directories to $RESULTS_DIR.
func saveEvidence(t *testing.T, lg *zap.Logger, cluster *e2e.EtcdProcessCluster, load traffic.Traffic,
	reports []report.ClientReport,
) {
	detail := report.TrafficDetail{ExpectUniqueRevision: load.ExpectUniqueRevision()}
	evidence, err := report.NewTestReport(lg, testResultsDirectory(t), report.ServerDataPaths(cluster), &detail)
	require.NoError(t, err)
	evidence.SetClientReports(reports)
	require.NoError(t, evidence.SaveEtcdData())
}

func startCluster(t *testing.T, fault fault) *e2e.EtcdProcessCluster {
	size := 3
	if fault.singleMember {
		size = 1
	}
	// A short log makes a member that falls behind need a snapshot. But Kvorum deletes purged WAL segments after
	// a restart, and the validation needs every entry from at least one member.
	catchUpEntries := uint64(100)
	if fault.restartsAll {
		catchUpEntries = 1 << 20
	}
	config := e2e.NewConfig(
		e2e.WithClusterSize(size),
		e2e.WithSnapshotCount(50),
		e2e.WithSnapshotCatchUpEntries(catchUpEntries),
		e2e.WithIsPeerTLS(size > 1),
		e2e.WithPeerProxy(fault.needsProxy),
		e2e.WithCompactionBatchLimit(10),
		e2e.WithWatchProcessNotifyInterval(100*time.Millisecond),
	)
	cluster, err := e2e.InitEtcdProcessCluster(t, config)
	checkHarness(t, err)
	if fault.needsProxy {
		for i, member := range cluster.Procs {
			cluster.Procs[i] = startProxy(t, member)
		}
	}
	require.NoError(t, cluster.Start(t.Context()))
	return cluster
}

type proxiedMember struct {
	e2e.EtcdProcess
	proxy proxy.Server
}

func (m proxiedMember) PeerProxy() proxy.Server { return m.proxy }

// startProxy starts a member's peer proxy in place of the framework. The framework never reads the proxy's error
// channel, so its proxy blocks forever after 16 failed dials.
func startProxy(t *testing.T, member e2e.EtcdProcess) proxiedMember {
	config := *member.Config().Proxy
	config.Logger = zap.NewNop()
	member.Config().Proxy = nil
	server := proxy.NewServer(config)
	select {
	case <-server.Ready():
	case err := <-server.Error():
		checkHarness(t, err)
	}
	go func() {
		for {
			select {
			case <-server.Error():
			case <-server.Done():
				return
			}
		}
	}()
	t.Cleanup(func() { server.Close() })
	return proxiedMember{member, server}
}

// checkHarness ends a round that has no verdict on the server. tests/interop/conformance/run.sh looks for the prefix,
// so a round in which the server has already failed must not print it.
func checkHarness(t *testing.T, err error) {
	t.Helper()
	switch {
	case err == nil:
	case t.Failed():
		t.Fatal(err)
	default:
		t.Fatal("harness error:", err)
	}
}
