package transport

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	raftv1 "github.com/pontoon-registry/pontoon/proto/pontoon/raft/v1"
)

// fill sets every field of v, recursively, to a nonzero value. It fails on an unknown kind of field, so that none is
// missed.
func fill(t *testing.T, r *rand.Rand, v reflect.Value) {
	t.Helper()
	switch v.Interface().(type) {
	case time.Time:
		v.Set(reflect.ValueOf(time.Unix(r.Int64N(1<<34), r.Int64N(1e9)).UTC()))
		return
	case []byte:
		b := make([]byte, 1+r.IntN(40))
		for i := range b {
			b[i] = byte(r.Uint32())
		}
		v.SetBytes(b)
		return
	}
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			fill(t, r, v.Field(i))
		}
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1+r.IntN(4), 5))
		for i := range v.Len() {
			fill(t, r, v.Index(i))
		}
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fill(t, r, v.Elem())
	case reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		v.SetUint(1 + r.Uint64N(uint64(1)<<(v.Type().Bits()-1)))
	case reflect.Int, reflect.Int64:
		v.SetInt(1 + r.Int64N(1<<40))
	case reflect.Bool:
		v.SetBool(true)
	default:
		t.Fatalf("a field of type %s: teach fill, and the conversions, about it", v.Type())
	}
}

// roundTrip encodes and decodes a message.
func roundTrip[M proto.Message](t *testing.T, m M) M {
	t.Helper()
	b, err := proto.Marshal(m)
	must(t, err)
	out := m.ProtoReflect().New().Interface()
	must(t, proto.Unmarshal(b, out))
	return out.(M)
}

func TestEveryFieldOfEveryRaftStructCrossesTheWire(t *testing.T) {
	checkRoundTrip := func(r *rand.Rand, in any, cross func() (any, error)) {
		t.Helper()
		fill(t, r, reflect.ValueOf(in).Elem())
		out, err := cross()
		must(t, err)
		if !reflect.DeepEqual(in, out) {
			t.Errorf("%T:\nsent     %+v\nreceived %+v", in, in, out)
		}
	}
	for seed := range uint64(200) {
		r := rand.New(rand.NewPCG(seed, 0))
		appendReq := new(raft.AppendEntriesRequest)
		checkRoundTrip(r, appendReq, func() (any, error) { return appendFromWire(roundTrip(t, appendToWire(appendReq))) })
		checkRoundTrip(r, appendReq, func() (any, error) {
			// A stream converts the request's header and its entries separately.
			w := roundTrip(t, appendHeadToWire(appendReq))
			for _, l := range appendReq.Entries {
				w.Entries = append(w.Entries, roundTrip(t, entryToWire(l)))
			}
			return appendFromWire(w)
		})
		appendResp := new(raft.AppendEntriesResponse)
		checkRoundTrip(r, appendResp, func() (any, error) {
			v := appendResponseFromWire(roundTrip(t, appendResponseToWire(appendResp)))
			return &v, nil
		})
		voteReq := new(raft.RequestVoteRequest)
		checkRoundTrip(r, voteReq, func() (any, error) { return voteFromWire(roundTrip(t, voteToWire(voteReq))), nil })
		voteResp := new(raft.RequestVoteResponse)
		checkRoundTrip(r, voteResp, func() (any, error) {
			v := voteResponseFromWire(roundTrip(t, voteResponseToWire(voteResp)))
			return &v, nil
		})
		preReq := new(raft.RequestPreVoteRequest)
		checkRoundTrip(r, preReq, func() (any, error) { return preVoteFromWire(roundTrip(t, preVoteToWire(preReq))), nil })
		preResp := new(raft.RequestPreVoteResponse)
		checkRoundTrip(r, preResp, func() (any, error) {
			v := preVoteResponseFromWire(roundTrip(t, preVoteResponseToWire(preResp)))
			return &v, nil
		})
		nowReq := new(raft.TimeoutNowRequest)
		checkRoundTrip(r, nowReq, func() (any, error) { return timeoutNowFromWire(roundTrip(t, timeoutNowToWire(nowReq))), nil })
		nowResp := new(raft.TimeoutNowResponse)
		checkRoundTrip(r, nowResp, func() (any, error) {
			v := timeoutNowResponseFromWire(roundTrip(t, timeoutNowResponseToWire(nowResp)))
			return &v, nil
		})
		installReq := new(raft.InstallSnapshotRequest)
		checkRoundTrip(r, installReq, func() (any, error) { return installFromWire(roundTrip(t, installToWire(installReq))), nil })
		installResp := new(raft.InstallSnapshotResponse)
		checkRoundTrip(r, installResp, func() (any, error) {
			v := installResponseFromWire(roundTrip(t, installResponseToWire(installResp)))
			return &v, nil
		})
		entry := new(raft.Log)
		checkRoundTrip(r, entry, func() (any, error) { return entryFromWire(roundTrip(t, entryToWire(entry))) })
	}
}

func TestZeroValuesStayZeroOnTheWire(t *testing.T) {
	entry, err := entryFromWire(roundTrip(t, entryToWire(&raft.Log{})))
	must(t, err)
	if !reflect.DeepEqual(entry, &raft.Log{}) {
		t.Errorf("got %+v", entry)
	}
	req, err := appendFromWire(roundTrip(t, appendToWire(&raft.AppendEntriesRequest{Term: 1})))
	must(t, err)
	if !IsHeartbeat(req) {
		t.Errorf("got %+v", req)
	}
}

func TestInvalidEntriesAreRejected(t *testing.T) {
	if _, err := entryFromWire(&raftv1.Entry{Index: 7, Type: 256}); fmt.Sprint(err) != "entry 7: type is 256, must be at most 255" {
		t.Errorf("got %v", err)
	}
	e := entryToWire(&raft.Log{AppendedAt: time.Now()})
	e.AppendedAt.Nanos = -1
	if _, err := entryFromWire(e); err == nil {
		t.Error("a time that is none was accepted")
	}
}
