// The faults of the rounds. None of them needs a server that was built with gofail.

package robustness

import (
	"context"
	"errors"
	"fmt"
	"math/rand"
	"slices"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/tests/v3/framework/e2e"
	"go.etcd.io/etcd/tests/v3/robustness/failpoint"
	"go.etcd.io/etcd/tests/v3/robustness/identity"
	"go.etcd.io/etcd/tests/v3/robustness/report"
	"go.etcd.io/etcd/tests/v3/robustness/traffic"
	"go.uber.org/zap"
)

const (
	// Every member must apply this many revisions before a fault, and again after it. This replaces the suite's
	// minimum request rate, which a busy machine misses.
	minRevisions    = 100
	progressTimeout = 20 * time.Second
	// Longer than two election timeouts.
	leaderOutage = 3 * time.Second
)

// A fault is one of etcd's failpoints, or a function.
type fault struct {
	name      string
	failpoint failpoint.Failpoint
	inject    func(context.Context, *testing.T, *e2e.EtcdProcessCluster) error

	singleMember, needsProxy, restartsAll bool
}

var faults = []fault{
	{name: "Kill-1", failpoint: failpoint.KillFailpoint, singleMember: true, restartsAll: true},
	{name: "Defrag-1", inject: defragment, singleMember: true},
	{name: "Kill-3", failpoint: failpoint.KillFailpoint},
	{name: "KillAll-3", inject: killAll, restartsAll: true},
	{name: "KillLeader-3", inject: killLeader},
	{name: "PauseLeader-3", inject: pauseLeader},
	{name: "Blackhole-3", failpoint: failpoint.BlackholePeerNetwork, needsProxy: true},
	{name: "BlackholeUntilSnapshot-3", inject: blackholeUntilSnapshot, needsProxy: true},
	{name: "Delay-3", failpoint: failpoint.DelayPeerNetwork, needsProxy: true},
	{name: "Drop-3", failpoint: failpoint.DropPeerNetwork, needsProxy: true},
	{name: "MemberReplace-3", failpoint: failpoint.MemberReplace},
	{name: "Defrag-3", inject: defragment},
}

func (f fault) Name() string { return f.name }

func (fault) Available(e2e.EtcdProcessClusterConfig, e2e.EtcdProcess, traffic.Profile) bool {
	return true
}

func (fault) Timeout() time.Duration { return time.Minute + 2*progressTimeout }

func (f fault) Inject(ctx context.Context, t *testing.T, lg *zap.Logger, cluster *e2e.EtcdProcessCluster,
	baseTime time.Time, ids identity.Provider,
) (reports []report.ClientReport, err error) {
	if err := waitForProgress(ctx, cluster); err != nil {
		return nil, fmt.Errorf("before the fault: %w", err)
	}
	if f.failpoint != nil {
		reports, err = f.failpoint.Inject(ctx, t, lg, cluster, baseTime, ids)
	} else {
		err = f.inject(ctx, t, cluster)
	}
	if err != nil {
		return nil, err
	}
	if err := waitForProgress(ctx, cluster); err != nil {
		return nil, fmt.Errorf("after the fault: %w", err)
	}
	return reports, nil
}

// waitForProgress waits until every member is minRevisions past the cluster's current revision.
func waitForProgress(ctx context.Context, cluster *e2e.EtcdProcessCluster) error {
	ctx, cancel := context.WithTimeout(ctx, progressTimeout)
	defer cancel()
	return waitForRevisions(ctx, cluster, cluster.EndpointsGRPC(), minRevisions)
}

// waitForRevisions waits until each of the endpoints is count revisions past the highest of their current ones.
func waitForRevisions(ctx context.Context, cluster *e2e.EtcdProcessCluster, endpoints []string, count int64) error {
	client, err := connect(cluster)
	if err != nil {
		return err
	}
	defer client.Close()

	var target int64
	for _, endpoint := range endpoints {
		status, err := client.Status(ctx, endpoint)
		if err != nil {
			return fmt.Errorf("status of %s: %w", endpoint, err)
		}
		target = max(target, status.Header.Revision+count)
	}
	for _, endpoint := range endpoints {
		for {
			status, err := client.Status(ctx, endpoint)
			if err != nil {
				return fmt.Errorf("%s did not reach revision %d: %w", endpoint, target, err)
			}
			if status.Header.Revision >= target {
				break
			}
			time.Sleep(200 * time.Millisecond)
		}
	}
	return nil
}

// blackholeUntilSnapshot cuts a member off until it needs a snapshot. etcd's failpoint also polls that member, which
// blocks once a Kvorum member has stalled and holds its new connections.
func blackholeUntilSnapshot(ctx context.Context, _ *testing.T, cluster *e2e.EtcdProcessCluster) error {
	member := cluster.Procs[rand.Intn(len(cluster.Procs))]
	others := slices.DeleteFunc(cluster.EndpointsGRPC(), func(endpoint string) bool {
		return slices.Contains(member.EndpointsGRPC(), endpoint)
	})
	proxy := member.PeerProxy()
	proxy.BlackholeTx()
	defer proxy.UnblackholeTx()
	proxy.BlackholeRx()
	defer proxy.UnblackholeRx()
	// A leader can go on replicating over the connections that it has dialed, until it is replaced.
	time.Sleep(2 * leaderOutage)
	server := &cluster.Cfg.ServerConfig
	return waitForRevisions(ctx, cluster, others, int64(server.SnapshotCount+server.SnapshotCatchUpEntries)+1)
}

func killAll(ctx context.Context, _ *testing.T, cluster *e2e.EtcdProcessCluster) error {
	if err := kill(ctx, cluster.Procs...); err != nil {
		return err
	}
	// Unlike cluster.Start, this keeps the data directories if a member fails to start.
	results := make(chan error)
	for _, member := range cluster.Procs {
		go func() { results <- member.Start(ctx) }()
	}
	var err error
	for range cluster.Procs {
		err = errors.Join(err, <-results)
	}
	return err
}

func killLeader(ctx context.Context, t *testing.T, cluster *e2e.EtcdProcessCluster) error {
	leader := cluster.Procs[cluster.WaitLeader(t)]
	if err := kill(ctx, leader); err != nil {
		return err
	}
	time.Sleep(leaderOutage)
	return leader.Start(ctx)
}

func pauseLeader(_ context.Context, t *testing.T, cluster *e2e.EtcdProcessCluster) error {
	leader := cluster.Procs[cluster.WaitLeader(t)]
	if err := leader.Pause(); err != nil {
		return err
	}
	time.Sleep(leaderOutage)
	return leader.Resume()
}

func defragment(ctx context.Context, _ *testing.T, cluster *e2e.EtcdProcessCluster) error {
	client, err := connect(cluster)
	if err != nil {
		return err
	}
	defer client.Close()
	endpoints := cluster.EndpointsGRPC()
	for range 10 {
		if _, err := client.Defragment(ctx, endpoints[rand.Intn(len(endpoints))]); err != nil {
			return err
		}
		time.Sleep(100 * time.Millisecond)
	}
	return nil
}

// kill sends SIGKILL to all the members and then waits for them. It fails if one has already exited.
func kill(ctx context.Context, members ...e2e.EtcdProcess) error {
	var err error
	for _, member := range members {
		if member.IsRunning() {
			err = errors.Join(err, member.Kill())
		} else {
			err = errors.Join(err, fmt.Errorf("member %s is not running", member.Config().Name))
		}
	}
	for _, member := range members {
		err = errors.Join(err, member.Wait(ctx))
	}
	return err
}

func connect(cluster *e2e.EtcdProcessCluster) (*clientv3.Client, error) {
	return clientv3.New(clientv3.Config{Endpoints: cluster.EndpointsGRPC(), Logger: zap.NewNop()})
}
