// Package raftlog reads the requests that a stopped Kvorum cluster has in its WALs.
//
// The formats are defined in src/server/storage/wal/segment.rs, src/server/storage/compression.rs,
// src/server/raft/codec.rs and src/shared/proto/command.proto.
package raftlog

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/klauspost/compress/zstd"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
)

const (
	magic           = "KVWAL\x00\x00\x01"
	headerBytes     = 64
	recordHeadBytes = 16

	kindEntry         = 2
	kindTruncateAfter = 4
	kindPackedEntry   = 8 // The highest kind.

	payloadProposal = 1
	payloadPacked   = 4
)

// ErrDiverged means that two members have different entries with the same index and term.
var ErrDiverged = errors.New("the logs of two members differ")

var (
	le         = binary.LittleEndian
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
)

type entry struct {
	term    uint64
	payload []byte
}

// Log holds a member's entries by index. It has a gap if the member received a snapshot.
type Log map[uint64]entry

// Read returns all entries that remain in the segments of a data directory, including purged ones.
// The log is empty if the directory is not Kvorum's.
func Read(dataDir string) (Log, error) {
	segments, err := filepath.Glob(filepath.Join(dataDir, "member/wal/*.kvwal"))
	if err != nil {
		return nil, err
	}
	log := Log{}
	for _, path := range segments {
		segment, err := os.ReadFile(path)
		if err == nil {
			err = log.replay(segment)
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", path, err)
		}
	}
	return log, nil
}

// replay applies a segment's records, up to the first one that is incomplete.
func (l Log) replay(segment []byte) error {
	if len(segment) < headerBytes || !bytes.HasPrefix(segment, []byte(magic)) {
		return errors.New("unknown segment header: update package raftlog")
	}
	salt := segment[16:24]
	for offset := headerBytes; offset+recordHeadBytes <= len(segment); {
		head := segment[offset : offset+recordHeadBytes]
		end := offset + recordHeadBytes + int(le.Uint32(head))
		if end > len(segment) {
			break
		}
		body := segment[offset+recordHeadBytes : end]
		summed := slices.Concat(salt, le.AppendUint64(nil, uint64(offset)), head[:5], body)
		if crc32.Checksum(summed, castagnoli) != le.Uint32(head[8:]) {
			break
		}
		switch kind := head[4]; {
		case kind == kindEntry:
			l[le.Uint64(body)] = entry{term: le.Uint64(body[8:]), payload: body[16:]}
		case kind == kindPackedEntry:
			payload, err := unpack(body[16:])
			if err != nil {
				return fmt.Errorf("entry %d: %w", le.Uint64(body), err)
			}
			l[le.Uint64(body)] = entry{term: le.Uint64(body[8:]), payload: payload}
		case kind == kindTruncateAfter:
			keepsAny, last := body[0] == 1, le.Uint64(body[1:])
			maps.DeleteFunc(l, func(index uint64, _ entry) bool { return !keepsAny || index > last })
		case kind > kindPackedEntry:
			return fmt.Errorf("unknown record kind %d: update package raftlog", kind)
		}
		offset = (end + 7) &^ 7
	}
	return nil
}

// unpack joins the parts of a packed entry. A part is compressed if it is shorter than its stated length.
func unpack(packed []byte) ([]byte, error) {
	decoder, err := zstd.NewReader(nil)
	if err != nil {
		return nil, err
	}
	defer decoder.Close()
	var payload []byte
	for len(packed) > 0 && err == nil {
		length, stored := le.Uint32(packed), packed[8:][:le.Uint32(packed[4:])]
		if len(stored) == int(length) {
			payload = append(payload, stored...)
		} else {
			payload, err = decoder.DecodeAll(stored, payload)
		}
		packed = packed[8+len(stored):]
	}
	return payload, err
}

// Requests merges the logs of a cluster's members and returns the requests that change keys or leases, in order.
func Requests(logs []Log) ([]*pb.InternalRaftRequest, error) {
	var last uint64
	for _, log := range logs {
		for index := range log {
			last = max(last, index)
		}
	}
	var requests []*pb.InternalRaftRequest
	applied := map[proposalID]bool{}
	for index := range last + 1 {
		payload, err := committedPayload(logs, index)
		if err != nil {
			return nil, err
		}
		envelope := payload[1:]
		if payload[0] == payloadPacked {
			if envelope, err = unpack(envelope); err != nil {
				return nil, fmt.Errorf("entry %d: %w", index, err)
			}
		} else if payload[0] != payloadProposal {
			continue
		}
		id, request, err := decodeEnvelope(envelope)
		if err != nil {
			return nil, fmt.Errorf("entry %d: %w", index, err)
		}
		// A proposal that was sent again after an election can be in the log twice, and is applied once.
		if request != nil && !applied[id] {
			requests = append(requests, request)
		}
		applied[id] = id.origin != 0
	}
	return requests, nil
}

// committedPayload selects the entry that most members have, or else the one with the highest term.
// The members can disagree, because a snapshot may leave uncommitted entries behind in a segment.
func committedPayload(logs []Log, index uint64) ([]byte, error) {
	var best entry
	payloads, copies := map[uint64][]byte{}, map[uint64]int{}
	for _, log := range logs {
		e, ok := log[index]
		if !ok {
			continue
		}
		if other, ok := payloads[e.term]; ok && !bytes.Equal(other, e.payload) {
			return nil, fmt.Errorf("%w at index %d, term %d", ErrDiverged, index, e.term)
		}
		payloads[e.term] = e.payload
		copies[e.term]++
		if copies[e.term] > copies[best.term] || copies[e.term] == copies[best.term] && e.term >= best.term {
			best = e
		}
	}
	if len(best.payload) == 0 {
		return nil, fmt.Errorf("no member's WAL still has entry %d", index)
	}
	return best.payload, nil
}

type proposalID struct{ origin, sequence uint64 }

// decodeEnvelope returns a nil request for the commands that etcd's model does not cover.
func decodeEnvelope(envelope []byte) (id proposalID, request *pb.InternalRaftRequest, err error) {
	for len(envelope) > 0 && err == nil {
		field, _, length := protowire.ConsumeField(envelope)
		if length < 0 {
			return id, nil, protowire.ParseError(length)
		}
		_, _, tagLength := protowire.ConsumeTag(envelope)
		number, _ := protowire.ConsumeVarint(envelope[tagLength:])
		message, _ := protowire.ConsumeBytes(envelope[tagLength:])
		envelope = envelope[length:]
		switch field {
		case 1:
			id.origin = number
		case 2:
			id.sequence = number
		case 3:
			request = &pb.InternalRaftRequest{Put: &pb.PutRequest{}}
			err = proto.Unmarshal(message, request.Put)
		case 4:
			request = &pb.InternalRaftRequest{DeleteRange: &pb.DeleteRangeRequest{}}
			err = proto.Unmarshal(message, request.DeleteRange)
		case 5:
			request = &pb.InternalRaftRequest{Txn: &pb.TxnRequest{}}
			err = proto.Unmarshal(message, request.Txn)
		case 6:
			request = &pb.InternalRaftRequest{Compaction: &pb.CompactionRequest{}}
			err = proto.Unmarshal(message, request.Compaction)
		case 13:
			request = &pb.InternalRaftRequest{LeaseGrant: &pb.LeaseGrantRequest{}}
			err = proto.Unmarshal(message, request.LeaseGrant)
		case 14:
			request = &pb.InternalRaftRequest{LeaseRevoke: &pb.LeaseRevokeRequest{ID: int64(number)}}
		}
	}
	return id, request, err
}
