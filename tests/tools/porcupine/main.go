// Command porcupine checks a history from tests/faults for linearizability.
//
// Usage: porcupine HISTORY.json
//
// If the check fails, it writes a visualization to HISTORY.json.html and exits with status 1.
package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"maps"
	"os"
	"time"

	"github.com/anishathalye/porcupine"
)

const searchTimeout = 45 * time.Second

type operation struct {
	Member     string
	Start, End int64
	Request    request
	Response   response
}

type request struct {
	Kind, Key, Value string
	ModRevision      int64 `json:"mod_revision"`
}

type response struct {
	Revision    int64
	Written     bool
	Value       string
	ModRevision int64 `json:"mod_revision"`
}

type entry struct {
	value       string
	modRevision int64
}

// store is the sequential specification. It is not partitioned by key, because all keys share the revision.
type store struct {
	revision int64
	entries  map[string]entry
}

// apply returns the next state and the correct response. It does not modify s.
func (s store) apply(r request) (store, response) {
	current := s.entries[r.Key]
	switch r.Kind {
	case "Get":
		return s, response{Revision: s.revision, Value: current.value, ModRevision: current.modRevision}
	case "CompareAndSwap":
		if current.modRevision != r.ModRevision {
			return s, response{Revision: s.revision}
		}
		fallthrough
	case "Put":
		next := store{s.revision + 1, maps.Clone(s.entries)}
		next.entries[r.Key] = entry{r.Value, next.revision}
		return next, response{Revision: next.revision, Written: true}
	default:
		panic(fmt.Sprintf("unknown request kind %q", r.Kind))
	}
}

var model = porcupine.Model{
	Init: func() any { return store{1, map[string]entry{}} },
	Step: func(state, input, output any) (bool, any) {
		next, expected := state.(store).apply(input.(request))
		return output.(response) == expected, next
	},
	Equal: func(a, b any) bool {
		return a.(store).revision == b.(store).revision && maps.Equal(a.(store).entries, b.(store).entries)
	},
}

func readHistory(path string) ([]porcupine.Operation, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	var operations []operation
	if err := json.Unmarshal(data, &operations); err != nil {
		return nil, err
	}
	if len(operations) == 0 {
		return nil, errors.New("the history is empty")
	}
	// The visualization has one row for each member.
	rows := map[string]int{}
	var history []porcupine.Operation
	for _, op := range operations {
		if _, ok := rows[op.Member]; !ok {
			rows[op.Member] = len(rows)
		}
		history = append(history, porcupine.Operation{
			ClientId: rows[op.Member], Call: op.Start, Return: op.End, Input: op.Request, Output: op.Response,
		})
	}
	return history, nil
}

func check(path string) error {
	history, err := readHistory(path)
	if err != nil {
		return err
	}
	switch result, info := porcupine.CheckOperationsVerbose(model, history, searchTimeout); result {
	case porcupine.Ok:
		return nil
	case porcupine.Illegal:
		page := path + ".html"
		return errors.Join(fmt.Errorf("not linearizable; see %s", page), porcupine.VisualizePath(model, info, page))
	default:
		return fmt.Errorf("no result within %s", searchTimeout)
	}
}

func main() {
	log.SetFlags(0)
	if len(os.Args) != 2 {
		log.Fatal("usage: porcupine HISTORY.json")
	}
	if err := check(os.Args[1]); err != nil {
		log.Fatalf("%s: %v", os.Args[1], err)
	}
}
