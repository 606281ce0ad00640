// Validates a round's history against the requests in the members' WALs.
// Without those requests, the suite would skip its watch and serializable-read checks and still pass.

package robustness

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/storage/datadir"
	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.etcd.io/etcd/tests/v3/framework/e2e"
	"go.etcd.io/etcd/tests/v3/robustness/model"
	"go.etcd.io/etcd/tests/v3/robustness/report"
	"go.etcd.io/etcd/tests/v3/robustness/validate"
	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"
	"google.golang.org/protobuf/proto"

	"kvorum.dev/tests/tools/etcd-tests/raftlog"
)

const linearizationTimeout = 5 * time.Minute

func validateHistory(t *testing.T, lg *zap.Logger, config validate.Config, reports []report.ClientReport,
	requests []model.EtcdRequest,
) {
	result := validate.ValidateAndReturnVisualize(lg, config, reports, requests, linearizationTimeout)
	statuses := []validate.ResultStatus{result.Linearization.Status, result.Watch.Status, result.Serializable.Status}
	operations, events := 0, 0
	for _, client := range reports {
		operations += len(client.KeyValue)
		events += client.WatchEventCount()
	}
	summary := fmt.Sprintf("linearization, watch and serializable reads: %q", statuses)
	t.Logf("validated %d operations and %d events against %d requests; %s", operations, events, len(requests), summary)

	if slices.Contains(statuses, validate.Failure) {
		t.Fatal(result.Error())
	}
	checkHarness(t, result.Error())
	if slices.Contains(statuses, validate.Unknown) {
		checkHarness(t, fmt.Errorf("a validation was skipped; %s", summary))
	}
	checkHarness(t, checkLostEventIsDetected(config, reports, requests))
}

// checkLostEventIsDetected validates one of the recorded watches again, without one of its events.
func checkLostEventIsDetected(config validate.Config, reports []report.ClientReport, requests []model.EtcdRequest) error {
	// The validation requires a read of the empty store.
	var damaged report.ClientReport
	for _, client := range reports {
		for i, operation := range client.KeyValue {
			input := operation.Input.(model.EtcdRequest)
			if input.IsRead() && operation.Output.(model.MaybeEtcdResponse).Revision == 1 {
				damaged.KeyValue = client.KeyValue[i : i+1]
			}
		}
		for _, watch := range client.Watch {
			if watch, ok := withoutSecondEvent(watch); ok {
				damaged.Watch = []model.WatchOperation{watch}
			}
		}
	}
	if damaged.Watch == nil {
		return errors.New("no watch received three responses with events")
	}
	histories := []report.ClientReport{damaged}
	result := validate.ValidateAndReturnVisualize(zap.NewNop(), config, histories, requests, linearizationTimeout)
	if result.Watch.Status != validate.Failure {
		return fmt.Errorf("the watch validation did not detect a lost event: %v", result.Error())
	}
	fmt.Println("The diff above is expected. With one event removed on purpose, the result is:", result.Watch)
	return nil
}

// withoutSecondEvent shortens a watch to three responses with events, and removes an event from the second.
func withoutSecondEvent(watch model.WatchOperation) (model.WatchOperation, bool) {
	isEmpty := func(response model.WatchResponse) bool { return len(response.Events) == 0 }
	responses := slices.DeleteFunc(slices.Clone(watch.Responses), isEmpty)
	if len(responses) < 3 {
		return watch, false
	}
	responses[1].Events = responses[1].Events[1:]
	return model.WatchOperation{Request: watch.Request, Responses: responses[:3]}, true
}

// persistedRequests returns the requests in the WALs of a stopped Kvorum or etcd cluster.
func persistedRequests(t *testing.T, lg *zap.Logger, cluster *e2e.EtcdProcessCluster) []model.EtcdRequest {
	var dataDirs []string
	var logs []raftlog.Log
	for _, member := range cluster.Procs {
		dataDirs = append(dataDirs, member.Config().DataDirPath)
		log, err := raftlog.Read(member.Config().DataDirPath)
		checkHarness(t, err)
		logs = append(logs, log)
	}
	if isKvorum := len(logs[0]) > 0; isKvorum {
		requests, err := raftlog.Requests(logs)
		require.NotErrorIs(t, err, raftlog.ErrDiverged)
		checkHarness(t, err)
		dataDirs = []string{t.TempDir()}
		checkHarness(t, writeEtcdWAL(dataDirs[0], requests))
	}
	requests, err := report.PersistedRequests(lg, dataDirs)
	checkHarness(t, err)
	return requests
}

// writeEtcdWAL saves requests in etcd's format, because the suite converts them to its model only from there.
func writeEtcdWAL(dataDir string, requests []*pb.InternalRaftRequest) error {
	term := new(uint64(1))
	var entries []*raftpb.Entry
	for i, request := range requests {
		data, err := proto.Marshal(request)
		if err != nil {
			return err
		}
		entries = append(entries, &raftpb.Entry{Index: new(uint64(i + 1)), Term: term, Data: data})
	}
	directory := datadir.ToWALDir(dataDir)
	if err := os.MkdirAll(filepath.Dir(directory), 0o700); err != nil {
		return err
	}
	writer, err := wal.Create(zap.NewNop(), directory, nil)
	if err != nil {
		return err
	}
	state := &raftpb.HardState{Term: term, Commit: new(uint64(len(entries)))}
	return errors.Join(writer.Save(state, entries), writer.Close())
}
