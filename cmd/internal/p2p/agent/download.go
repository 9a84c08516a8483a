package agent

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/outbound"
	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/cmd/internal/p2p/grant"
)

const (
	// silenceTimeout is how long a peer may send nothing. A peer that waits for a chunk itself sends grant.MarkWaiting every
	// waitingInterval, so that only the children of a failed agent look for a new parent, and not all its descendants.
	silenceTimeout  = 4 * time.Second
	waitingInterval = time.Second
	// registryTimeout is how long a node may send nothing. chunkTimeout is how long any source may take for one chunk.
	registryTimeout = 8 * time.Second
	chunkTimeout    = 20 * time.Second
	// After maxPeerFailures peers have failed without sending a chunk, the registry is used without asking the tracker.
	maxPeerFailures = 3
	// The download fails if the registry still fails after giveUpAfter without a chunk. Its retries are registryRetry apart.
	giveUpAfter   = 15 * time.Second
	registryRetry = 500 * time.Millisecond
)

var (
	errSilent  = errors.New("timed out waiting for data")
	errStarved = fmt.Errorf("got no chunk for %v", chunkTimeout)
	// errDenied means that repeating a request is futile.
	errDenied = errors.New("the request was rejected")
)

// downloadBoth receives both stripes in one response if the registry is the source of both, so that a node reads the layer from the
// store only once. It returns nil when the layer is complete, or when the stripes must continue separately.
func (t *transfer) downloadBoth(ctx context.Context) error {
	if t.window.first+1 >= t.layer.Chunks() { // one stripe is empty, and gets no source
		return nil
	}
	for i := range t.stripes {
		from, err := t.stripes[i].awaitSource(ctx, nil)
		if err != nil || from.peer != nil {
			return err
		}
	}
	for !t.isComplete() {
		first := t.nextChunk()
		attempt, interrupt := context.WithCancelCause(ctx)
		err := t.receive(attempt, interrupt, &source{}, first, 1)
		interrupt(nil)
		if errors.Is(err, errDenied) {
			return fmt.Errorf("%w: from the registry: %w", blobs.ErrUnavailable, err)
		}
		if t.nextChunk() == first { // the node is failing or is older; download retries and reports the error
			break
		}
	}
	return nil
}

// download receives one stripe, from as many sources as it takes (AGENT-3).
func (t *transfer) download(ctx context.Context, index int) error {
	s := &t.stripes[index]
	var failingSince time.Time
	for peerFailures := 0; t.window.nextOf(index) < t.layer.Chunks(); {
		before := t.window.nextOf(index)
		from, err := t.receiveFromSource(ctx, index)
		if t.window.nextOf(index) > before {
			peerFailures, failingSince = 0, time.Time{}
		}
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case err == nil || errors.Is(err, errMoved):
			continue
		case from.peer != nil:
			peerFailures++
			if errors.Is(err, errStarved) { // the fault is further up, and the tracker has not repaired it
				peerFailures = maxPeerFailures
			}
			t.recordPeerFailure(ctx, s, from, err)
		case errors.Is(err, errDenied) || (!failingSince.IsZero() && time.Since(failingSince) > giveUpAfter):
			return fmt.Errorf("%w: from the registry: %w", blobs.ErrUnavailable, err)
		default:
			if failingSince.IsZero() {
				failingSince = time.Now()
			} else {
				Sleep(ctx, registryRetry, nil)
			}
		}
		s.locked(func() {
			if s.source == from {
				s.source = nil
			}
		})
		if peerFailures >= maxPeerFailures {
			s.assign(&source{}, false)
		}
		pace.Signal(t.announceNow)
	}
	return nil
}

func (t *transfer) recordPeerFailure(ctx context.Context, s *stripe, from *source, err error) {
	corrupt := errors.Is(err, grant.ErrSignature)
	if !errors.Is(err, errStarved) {
		s.locked(func() { s.failed, s.corrupt = from.peer.GetId(), corrupt })
	}
	t.a.locked(func() {
		t.a.stats.PeerFailures++
		if corrupt {
			t.a.stats.CorruptChunks++
		}
	})
	attrs := []any{"peer", from.peer.GetName(), "address", from.peer.GetAddress(), "digest", t.layer.Digest, "error", err}
	if corrupt {
		t.a.cfg.Log.WarnContext(ctx, "a peer sent wrong bytes; using another source", attrs...)
	} else {
		t.a.cfg.Log.InfoContext(ctx, "a peer failed; using another source", attrs...)
	}
}

// receiveFromSource waits until the stripe has a source, and receives chunks from it until the stripe is complete.
func (t *transfer) receiveFromSource(ctx context.Context, index int) (from *source, err error) {
	ctx, interrupt := context.WithCancelCause(ctx)
	defer interrupt(nil)
	from, err = t.stripes[index].awaitSource(ctx, interrupt)
	if err != nil {
		return nil, err
	}
	err = t.receive(ctx, interrupt, from, t.window.nextOf(index), grant.Stripes)
	if err != nil && ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	return from, err
}

// awaitSource waits until the stripe has a source. interrupt is called when that source is replaced, and may be nil.
func (s *stripe) awaitSource(ctx context.Context, interrupt context.CancelCauseFunc) (from *source, _ error) {
	for {
		s.locked(func() {
			from, s.interrupt = s.source, nil
			if from != nil {
				s.interrupt = interrupt
			}
		})
		if from != nil {
			return from, nil
		}
		select {
		case <-s.assigned:
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}

// receive downloads the chunks first, first+step and so on. step is grant.Stripes, or 1 for both stripes from the registry.
func (t *transfer) receive(ctx context.Context, interrupt context.CancelCauseFunc, from *source, first, step int64) error {
	in := &timedReader{timeout: silenceTimeout}
	if from.peer == nil {
		in.timeout = registryTimeout
	}
	in.timer = time.AfterFunc(in.timeout, func() { interrupt(errSilent) })
	defer in.timer.Stop()
	starved := time.AfterFunc(chunkTimeout, func() { interrupt(errStarved) })
	defer starved.Stop()
	body, err := t.request(ctx, from, first, step)
	if err != nil {
		return err
	}
	defer body.Close()
	in.Reader = body
	for i := first; i < t.layer.Chunks(); i += step {
		starved.Reset(chunkTimeout)
		frame, arriving, err := t.readChunk(in, i)
		if err != nil {
			return err
		}
		starved.Stop()
		if t.signatures != nil {
			copy(t.signatures[i*grant.SignatureSize:], frame.Signature())
		}
		t.spoolChunk(ctx, i-t.window.size)
		consuming, err := t.window.put(ctx, i, frame)
		if err != nil {
			return err
		}
		t.count(&t.stripes[i%grant.Stripes], from, int64(len(frame.Data())), arriving+consuming)
	}
	return nil
}

// readChunk reads and verifies chunk i (AGENT-2). It also returns the time from the chunk's first byte to its last.
func (t *transfer) readChunk(in io.Reader, i int64) (grant.Frame, time.Duration, error) {
	frame := t.layer.NewFrame(i)
	for frame[0] = grant.MarkWaiting; frame[0] == grant.MarkWaiting; {
		if _, err := io.ReadFull(in, frame[:1]); err != nil {
			return nil, 0, fmt.Errorf("read chunk %d: %w", i, err)
		}
	}
	began := time.Now()
	if _, err := io.ReadFull(in, frame[1:]); err != nil {
		return nil, 0, fmt.Errorf("read chunk %d: %w", i, err)
	}
	arriving := time.Since(began)
	frame[0] = grant.MarkChunk // the mark is relayed, but not signed
	err := t.a.enrollment.Load().keys.VerifyChunk(t.layer, i, frame)
	if err != nil {
		t.a.requestEnrollment()
	}
	return frame, arriving, err
}

func (t *transfer) count(s *stripe, from *source, bytes int64, arriving time.Duration) {
	s.locked(func() { s.bytes, s.arriving = s.bytes+bytes, s.arriving+arriving })
	t.a.locked(func() {
		if from.peer == nil {
			t.a.stats.FromRegistry += bytes
		} else {
			t.a.stats.FromPeers += bytes
		}
	})
}

// request returns the frames of the chunks first, first+step and so on.
func (t *transfer) request(ctx context.Context, from *source, first, step int64) (io.ReadCloser, error) {
	base := t.a.cfg.Registry
	if from.peer != nil {
		base = (&url.URL{Scheme: "https", Host: from.peer.GetAddress()}).String()
	}
	parameter := grant.FirstParameter
	if step == 1 {
		parameter = grant.BothParameter
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, base+grant.StripePath+"?"+parameter+"="+strconv.FormatInt(first, 10), nil)
	if err != nil {
		return nil, err
	}
	var res *http.Response
	if from.peer == nil {
		req.Header.Set(grant.TicketHeader, t.ticket)
		req.Close = true // so that a retry can reach another node
		res, err = t.a.Client().Do(req)
	} else {
		req.Header.Set("Authorization", "Bearer "+from.pass)
		transport := outbound.Transport(nil)
		transport.TLSClientConfig, transport.TLSHandshakeTimeout = t.a.clientTLS(from.peer.GetId()), silenceTimeout
		transport.DisableKeepAlives, transport.DisableCompression, transport.MaxResponseHeaderBytes = true, true, 16<<10
		res, err = transport.RoundTrip(req)
	}
	if err != nil {
		return nil, err
	}
	if res.StatusCode == http.StatusOK {
		return res.Body, nil
	}
	defer res.Body.Close()
	text, _ := io.ReadAll(io.LimitReader(res.Body, 256)) // only for the message
	// A 404 in plain text is from a node without the API, and a retry can reach another node.
	deleted := res.StatusCode == http.StatusNotFound && res.Header.Get("Content-Type") == "application/json"
	if err = fmt.Errorf("status %d: %q", res.StatusCode, text); res.StatusCode == http.StatusForbidden || deleted {
		err = fmt.Errorf("%w: %w", errDenied, err)
	}
	return nil, err
}

// timedReader runs a timer during each Read.
type timedReader struct {
	io.Reader
	timer   *time.Timer
	timeout time.Duration
}

// maxRead limits one Read, because net/http fills the whole buffer before it returns from a chunked body.
const maxRead = 32 << 10

func (r *timedReader) Read(p []byte) (int, error) {
	r.timer.Reset(r.timeout)
	defer r.timer.Stop()
	return r.Reader.Read(p[:min(len(p), maxRead)])
}
