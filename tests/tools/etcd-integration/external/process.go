// Package external runs a member of etcd's integration tests as a process, and relays its peer connections.
package external

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"io"
	"os"
	"os/exec"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/client/pkg/v3/types"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

const (
	pollInterval   = 20 * time.Millisecond
	statusTimeout  = 2 * time.Second
	processTimeout = 30 * time.Second
)

// processes maps each process ID to its *Process.
var processes sync.Map

// Process is one run of the program in $KVORUM_TEST_SERVER. Most methods are named after those of EtcdServer.
type Process struct {
	command     *exec.Cmd
	client      *clientv3.Client
	id          atomic.Uint64
	ready, done chan struct{}
	paused      atomic.Bool
	cutPeers    sync.Map // The keys are member IDs.
}

// Start starts a server and copies its log to lg. The ID is zero unless it is known from an earlier run.
func Start(lg *zap.Logger, args []string, config clientv3.Config, id types.ID) (*Process, error) {
	p := &Process{ready: make(chan struct{}), done: make(chan struct{})}
	p.id.Store(uint64(id))
	p.command = exec.Command(os.Getenv("KVORUM_TEST_SERVER"), args...)
	// The tests set ETCD_* variables that are not meant for a server.
	p.command.Env = []string{}
	log, err := p.command.StderrPipe()
	if err != nil {
		return nil, err
	}
	lg.Info("starting a server process", zap.Strings("args", args))
	if err := p.command.Start(); err != nil {
		return nil, err
	}
	processes.Store(p.command.Process.Pid, p)
	go func() {
		p.copyLog(lg, log)
		lg.Info("server process exited", zap.Error(p.command.Wait()))
		close(p.done)
	}()
	p.client, err = clientv3.New(config)
	return p, err
}

// copyLog keeps each line's message, because some tests wait for one.
func (p *Process) copyLog(lg *zap.Logger, log io.Reader) {
	markReady := sync.OnceFunc(func() { close(p.ready) })
	lines := bufio.NewScanner(log)
	lines.Buffer(nil, 64<<20)
	for lines.Scan() {
		var entry struct{ Msg string }
		if json.Unmarshal(lines.Bytes(), &entry) != nil {
			lg.Info(lines.Text())
			continue
		}
		lg.Info(entry.Msg, zap.Reflect("line", json.RawMessage(lines.Text())))
		if entry.Msg == "ready to serve client requests" {
			markReady()
		}
	}
}

// WaitReady waits until the member serves clients or exits, or the timeout ends.
func (p *Process) WaitReady(timeout time.Duration) {
	select {
	case <-p.ready:
		// The ID must be known before a test stops or partitions the member.
		p.client.ActiveConnection().ResetConnectBackoff()
		p.MemberID()
	case <-p.done:
	case <-time.After(timeout):
	}
}

func (p *Process) ReadyNotify() <-chan struct{} { return p.ready }
func (p *Process) StopNotify() <-chan struct{}  { return p.done }

func (p *Process) hasExited() bool {
	select {
	case <-p.done:
		return true
	default:
		return false
	}
}

// status returns nil if the member does not respond. It also sleeps, because the tests call it in busy loops.
func (p *Process) status() *pb.StatusResponse {
	time.Sleep(pollInterval)
	if p.hasExited() {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), statusTimeout)
	defer cancel()
	status, err := pb.NewMaintenanceClient(p.client.ActiveConnection()).Status(ctx, &pb.StatusRequest{})
	if err != nil {
		p.client.ActiveConnection().ResetConnectBackoff()
		return nil
	}
	p.id.Store(status.Header.MemberId)
	return status
}

// KnownID returns the member ID without asking the member, or zero.
func (p *Process) KnownID() types.ID { return types.ID(p.id.Load()) }

func (p *Process) MemberID() types.ID {
	deadline := time.Now().Add(processTimeout)
	for p.KnownID() == 0 && !p.hasExited() && time.Now().Before(deadline) {
		p.status()
	}
	return p.KnownID()
}

func (p *Process) Lead() uint64         { return p.status().GetLeader() }
func (p *Process) Leader() types.ID     { return types.ID(p.Lead()) }
func (p *Process) AppliedIndex() uint64 { return p.status().GetRaftAppliedIndex() }

func (p *Process) Alarm(ctx context.Context, request *pb.AlarmRequest) (*pb.AlarmResponse, error) {
	return pb.NewMaintenanceClient(p.client.ActiveConnection()).Alarm(ctx, request)
}

// TryTransferLeadershipOnShutdown stops the member gracefully, which makes a leader transfer its leadership.
func (p *Process) TryTransferLeadershipOnShutdown() error {
	if err := p.command.Process.Signal(syscall.SIGTERM); err != nil {
		return err
	}
	select {
	case <-p.done:
		return nil
	case <-time.After(processTimeout):
		return errors.New("the server did not exit after SIGTERM")
	}
}

// HardStop kills the process if it is still running.
func (p *Process) HardStop() {
	p.command.Process.Kill()
	<-p.done
	p.client.Close()
}
