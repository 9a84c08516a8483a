package transport

import (
	"errors"
	"fmt"
	"io"
	"math"

	"github.com/hashicorp/raft"

	raftv1 "github.com/pontoon-registry/pontoon/proto/pontoon/raft/v1"
)

// A large AppendEntries request is streamed as frames:
//
//	frame 1     request without entries, count, size
//	frame 2…    entries, as many as fit in 1 MiB
//	            or one entry without its bytes, followed by frames that hold
//	            its data and extensions in pieces of at most 1 MiB
//
// The sender never omits an entry, because the leader assumes that the whole request was sent.

// entryOverhead is an upper bound on the encoded size of an entry, excluding its payload.
const entryOverhead = 64

// payloadSize returns the total payload of the entries, to which the size limits apply, and their encoding overhead.
func payloadSize(entries []*raft.Log) (size, overhead int) {
	for _, l := range entries {
		size += len(l.Data) + len(l.Extensions)
		overhead += entryOverhead
	}
	return size, overhead
}

// sendFrames splits a request with the given payload size into frames and sends them.
func sendFrames(r *raft.AppendEntriesRequest, size int, send func(*raftv1.AppendEntriesStreamRequest) error) error {
	if len(r.Entries) > math.MaxUint32 {
		return fmt.Errorf("append has %d entries, must be at most %d", len(r.Entries), uint32(math.MaxUint32))
	}
	head := &raftv1.AppendEntriesStreamRequest{Request: appendHeadToWire(r), Count: uint32(len(r.Entries)), Size: uint64(size)}
	if err := send(head); err != nil {
		return err
	}
	var batch []*raftv1.Entry
	used := 0
	flush := func() error {
		if len(batch) == 0 {
			return nil
		}
		f := &raftv1.AppendEntriesStreamRequest{Entries: batch}
		batch, used = nil, 0
		return send(f)
	}
	for _, l := range r.Entries {
		e := entryToWire(l)
		n := len(l.Data) + len(l.Extensions) + entryOverhead
		if used+n > frameSize {
			if err := flush(); err != nil {
				return err
			}
		}
		if n > frameSize {
			if err := sendPieces(e, send); err != nil {
				return err
			}
			continue
		}
		batch, used = append(batch, e), used+n
	}
	return flush()
}

// sendPieces sends one entry that is larger than a frame.
func sendPieces(e *raftv1.Entry, send func(*raftv1.AppendEntriesStreamRequest) error) error {
	data, ext := e.Data, e.Extensions
	e.Data, e.Extensions = nil, nil
	if err := send(&raftv1.AppendEntriesStreamRequest{Entries: []*raftv1.Entry{e}}); err != nil {
		return err
	}
	for len(data) > 0 {
		n := min(len(data), frameSize)
		if err := send(&raftv1.AppendEntriesStreamRequest{Data: data[:n]}); err != nil {
			return err
		}
		data = data[n:]
	}
	for len(ext) > 0 {
		n := min(len(ext), frameSize)
		if err := send(&raftv1.AppendEntriesStreamRequest{Extensions: ext[:n]}); err != nil {
			return err
		}
		ext = ext[n:]
	}
	return nil
}

// errTooLarge means that a request exceeds Config.MaxAppend.
var errTooLarge = errors.New("append is too large")

// receiveFrames reassembles a request. It returns errTooLarge if the entries exceed limit bytes, and allocates memory
// only for data that has arrived.
func receiveFrames(limit int, recv func() (*raftv1.AppendEntriesStreamRequest, error)) (*raft.AppendEntriesRequest, error) {
	head, err := recv()
	if err != nil {
		return nil, fmt.Errorf("first frame: %w", err)
	}
	a := &partialRequest{limit: limit}
	if err := a.begin(head); err != nil {
		return nil, err
	}
	for {
		f, err := recv()
		if errors.Is(err, io.EOF) {
			return a.finish()
		}
		if err != nil {
			return nil, fmt.Errorf("frame after entry %d of %d: %w", len(a.req.Entries), a.count, err)
		}
		if err := a.add(f); err != nil {
			return nil, err
		}
	}
}

// partialRequest is a request that is being reassembled from frames.
type partialRequest struct {
	limit int
	req   *raft.AppendEntriesRequest
	count uint32 // entries announced
	size  uint64 // bytes announced
	got   uint64 // bytes received
}

func (p *partialRequest) begin(f *raftv1.AppendEntriesStreamRequest) error {
	switch {
	case f.GetRequest() == nil:
		return errors.New("first frame: request is missing")
	case len(f.GetRequest().GetEntries()) > 0, len(f.GetEntries()) > 0, len(f.GetData()) > 0, len(f.GetExtensions()) > 0:
		return errors.New("first frame: must hold no entries")
	case f.GetSize() > uint64(p.limit):
		return fmt.Errorf("%w: size is %d bytes, must be at most %d", errTooLarge, f.GetSize(), p.limit)
	case uint64(f.GetCount())*entryOverhead > uint64(p.limit):
		return fmt.Errorf("%w: count is %d entries, must be at most %d", errTooLarge, f.GetCount(), p.limit/entryOverhead)
	}
	p.count, p.size = f.GetCount(), f.GetSize()
	var err error
	p.req, err = appendFromWire(f.GetRequest())
	return err
}

func (p *partialRequest) add(f *raftv1.AppendEntriesStreamRequest) error {
	if f.GetRequest() != nil || f.GetCount() != 0 || f.GetSize() != 0 {
		return errors.New("frame: a second request in one stream")
	}
	for _, e := range f.GetEntries() {
		l, err := entryFromWire(e)
		if err != nil {
			return err
		}
		p.req.Entries = append(p.req.Entries, l)
		p.got += uint64(len(l.Data) + len(l.Extensions))
	}
	p.got += uint64(len(f.GetData()) + len(f.GetExtensions()))
	if uint32(len(p.req.Entries)) > p.count || p.got > p.size {
		return fmt.Errorf("frame: received %d entries and %d bytes, %d and %d were announced", len(p.req.Entries), p.got, p.count, p.size)
	}
	if len(f.GetData())+len(f.GetExtensions()) == 0 {
		return nil
	}
	if len(p.req.Entries) == 0 {
		return errors.New("frame: a piece before the first entry")
	}
	last := p.req.Entries[len(p.req.Entries)-1]
	last.Data = append(last.Data, f.GetData()...)
	last.Extensions = append(last.Extensions, f.GetExtensions()...)
	return nil
}

func (p *partialRequest) finish() (*raft.AppendEntriesRequest, error) {
	if uint32(len(p.req.Entries)) != p.count || p.got != p.size {
		return nil, fmt.Errorf("stream ended after %d entries and %d bytes, %d and %d were announced",
			len(p.req.Entries), p.got, p.count, p.size)
	}
	return p.req, nil
}
