// Command switch-trial moves running clients from three members of etcd to Kvorum and back, with TLS and auth.
//
// Without -kill, no request may fail. With it, the victim is killed at each step and requests may fail. In both cases
// the history must be linearizable, watches and leases must survive, and all six members must end with the same hash.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"log"
	"math/rand/v2"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// patience is generous, because the trial shares its machine with other tests.
const patience = 2 * time.Minute

// timeout leaves the sessions enough of their TTL.
const timeout = "--timeout=10s"

var victims = []string{"", "follower", "command", "source-leader", "target-leader"}

var (
	sourcePath    = flag.String("source", "etcd", "server program of the source: etcd or kvorum")
	kvorumPath    = flag.String("kvorum", "kvorum", "server program of the target")
	ctlPath       = flag.String("kvorumctl", "kvorumctl", "path of kvorumctl")
	apiServerPath = flag.String("kube-apiserver", "", "also run this kube-apiserver")
	victim        = flag.String("kill", "", "kill this at each step: "+strings.Join(victims[1:], ", "))
	idleLeases    = flag.Int("leases", 0, "also keep this many leases with a long TTL")
	backlog       = flag.Int("backlog", 0, "at the end, measure how fast the way back carries this many revisions")
	directory     = flag.String("dir", "", "empty directory for data and logs (default: a new one, kept after a failure)")
)

func main() {
	flag.Parse()
	log.SetFlags(log.Ltime | log.Lmicroseconds)
	if !slices.Contains(victims, *victim) {
		log.Fatalf("-kill=%s is not one of %s", *victim, strings.Join(victims[1:], ", "))
	}
	isTemporary := *directory == ""
	if isTemporary {
		*directory = must(os.MkdirTemp("", "switch-trial"))
	}
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGINT, syscall.SIGTERM)
	go func() { fail("received %v", <-signals) }()

	run()
	killAll()
	if isTemporary {
		check(os.RemoveAll(*directory))
	}
	log.Print("PASS")
}

type trial struct {
	source, target *cluster
	follower       *process
	load           *load
	api            *apiLoad
	// compactAt is a revision that both clusters have had since the previous step.
	compactAt int64
}

func run() {
	writeCertificates()
	t := &trial{source: newCluster("source", 10, *sourcePath), target: newCluster("target", 20, *kvorumPath)}
	t.source.start()
	t.source.enableAuth()
	t.target.start(append(t.sourceFlags("kvorum-"), "--kvorum-standby")...)
	t.source.grantLeases(*idleLeases)
	t.load = startLoad(t.source)
	t.api = startAPILoad(t.source)
	t.follower = start("follower", *ctlPath, t.migrateArguments("follow")...)
	t.waitFor("the follower", func(s status) bool { return s.Phase == "Following" })
	t.load.work("direct")

	t.step("Forwarding", "forward")
	t.waitFor("a direct write to be noticed", func(s status) bool { return s.Switch.LastDirectRevision > 0 })
	t.moveClients(t.target)
	t.waitFor("direct writes to end", func(s status) bool { return s.Switch.SecondsWithoutDirectWrites >= 3 })
	t.load.work("forwarded")

	t.step("Switching", "promote", "--fence", timeout)
	t.source.requireLocked()
	t.load.work("promoted")
	t.step("Mirroring", "mirror", "--clients-cut-off")
	t.load.work("mirrored")
	t.step("Holding", "return", timeout)
	t.load.work("returned")
	t.moveClients(t.source)
	t.load.work("direct again")

	t.api.stop()
	t.load.stop(*victim == "")
	requireEqualHashes(t.source, t.target)

	t.load = nil
	t.step("Switching", "switch", "--yes", "--clients-cut-off", "--quiet-period=2s", timeout)
	if *backlog > 0 {
		t.measureWayBack(*backlog)
	}
	t.step("Finished", "finish")
	t.source.requireLocked()
	if err := t.follower.wait(); err != nil {
		fail("the follower did not succeed after the finish: %v", err)
	}
}

// measureWayBack writes to the target while the follower is down, and times the source from its first new revision.
func (t *trial) measureWayBack(count int) {
	t.follower.kill()
	first := t.source.revision()
	inParallel(count, func(i int) {
		must(t.target.admin.Put(context.Background(), fmt.Sprint("/backlog/", i%1000), strings.Repeat("x", 256)))
	})
	last := t.target.revision()
	t.follower.start()
	deadline := time.Now().Add(2 * patience)
	reach := func(revision int64) (int64, time.Time) {
		for ; time.Now().Before(deadline); time.Sleep(20 * time.Millisecond) {
			if found := t.source.revision(); found >= revision {
				return found, time.Now()
			}
		}
		fail("the source has not reached revision %d", revision)
		return 0, deadline
	}
	from, started := reach(first + 1)
	to, ended := reach(last)
	log.Printf("the way back carried %.0f revisions a second", float64(to-from)/ended.Sub(started).Seconds())
}

func (t *trial) moveClients(to *cluster) {
	log.Printf("moving the clients to the %s", to.name)
	t.api.move(to)
	t.load.move(to)
}

// step repeats a command until it succeeds. The victim dies just after the target has entered `mode`.
func (t *trial) step(mode string, command ...string) {
	if t.load != nil {
		eventually("the source to reach the revision to compact", func(ctx context.Context) error {
			_, err := t.source.admin.Get(ctx, "/", clientv3.WithRev(t.compactAt))
			return err
		})
		t.compactAt = t.load.compact(t.compactAt)
	}
	doomed := map[string]*process{"follower": t.follower}
	doomed["source-leader"], doomed["target-leader"] = t.source.leader(), t.target.leader()
	entered, started := t.target.onMode(mode), time.Now()
	running := start("command", *ctlPath, t.migrateArguments(command...)...)
	doomed["command"] = running
	if p := doomed[*victim]; p != nil {
		select {
		case <-entered:
		case <-running.done:
		}
		time.Sleep(rand.N(10 * time.Millisecond))
		p.kill()
		log.Printf("killed the %s in mode %s", *victim, mode)
		if p != running {
			time.Sleep(time.Second)
			p.start()
		}
	}
	for err := running.wait(); err != nil; err = running.wait() {
		if *victim == "" || time.Since(started) > 2*patience {
			fail("%s failed: %v: %s", command[0], err, running.lastLine())
		}
		log.Printf("repeating %s after: %v: %s", command[0], err, running.lastLine())
		time.Sleep(time.Second)
		running.start()
	}
	log.Printf("%s succeeded", command[0])
	if t.load != nil {
		t.load.reportPause(started)
	}
}

func (t *trial) sourceFlags(prefix string) []string {
	flags := []string{
		"source-endpoints=" + strings.Join(t.source.urls, ","), "source-cacert=" + path("ca.crt"),
		"source-cert=" + path("nobody.crt"), "source-key=" + path("nobody.key"),
		"source-user=root", "source-password-file=" + path("password"),
	}
	for i := range flags {
		flags[i] = "--" + prefix + flags[i]
	}
	return flags
}

func (t *trial) migrateArguments(command ...string) []string {
	return slices.Concat([]string{"migrate"}, command, t.sourceFlags(""), []string{
		"--endpoints=" + strings.Join(t.target.urls, ","), "--cacert=" + path("ca.crt"),
		"--cert=" + path("root.crt"), "--key=" + path("root.key"), "--command-timeout=20s", "--write-out=json",
	})
}

type status struct {
	Phase  string
	Switch struct{ LastDirectRevision, SecondsWithoutDirectWrites int64 }
}

func (t *trial) waitFor(what string, isReached func(status) bool) {
	eventually(what, func(context.Context) error {
		command := start("status", *ctlPath, t.migrateArguments("status")...)
		var s status
		if command.wait() != nil || json.Unmarshal([]byte(command.lastLine()), &s) != nil || !isReached(s) {
			return errors.New(command.lastLine())
		}
		return nil
	})
}

func eventually(what string, attempt func(context.Context) error) {
	for deadline := time.Now().Add(patience); ; time.Sleep(300 * time.Millisecond) {
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		err := attempt(ctx)
		cancel()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			fail("timed out waiting for %s: %v", what, err)
		}
	}
}

func fail(format string, arguments ...any) {
	log.Printf("FAIL: %s; the logs are in %s", fmt.Sprintf(format, arguments...), *directory)
	killAll()
	os.Exit(1)
}

func check(err error) {
	if err != nil {
		fail("%v", err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}
