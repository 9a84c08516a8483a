package agent

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/cmd/internal/p2p/grant"
)

// maxChildren limits the stripes that an agent sends at once. The tracker assigns at most four for each layer.
const maxChildren = 32

// peerHandler returns the handler that relays stripes to other agents.
func (a *Agent) peerHandler() http.Handler {
	slots := make(chan struct{}, maxChildren)
	mux := http.NewServeMux()
	mux.HandleFunc("GET "+grant.StripePath, func(w http.ResponseWriter, r *http.Request) {
		layer, err := a.verify(grant.Pass, strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer "), peerID(r.TLS)) // AGENT-1
		if err != nil {
			http.Error(w, err.Error(), http.StatusForbidden)
			return
		}
		first, err := layer.ParseFirst(r.URL.Query().Get(grant.FirstParameter))
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		select {
		case slots <- struct{}{}:
			defer func() { <-slots }()
			a.relay(r.Context(), w, layer, first)
		default:
			http.Error(w, "the agent has too many children", http.StatusTooManyRequests)
		}
	})
	return mux
}

// relay sends a stripe from the chunk first on. After a failure the response ends early, and the child reports that.
func (a *Agent) relay(ctx context.Context, w http.ResponseWriter, layer grant.Layer, first int64) {
	c := child{}
	a.locked(func() { c.t = a.transfers[layer] })
	found := c.t != nil
	if found && c.t.signatures == nil {
		c.cursor = c.t.window.addCursor(first, false)
		switch {
		case c.cursor != nil:
			defer c.t.window.removeCursor(c.cursor)
		case c.t.spool.acquire():
			defer c.t.spool.release()
		default:
			found = false
		}
	}
	if !found {
		http.Error(w, "the agent does not have this part of the layer", http.StatusNotFound)
		return
	}
	w.Header().Set("Content-Type", "application/octet-stream")
	waiting := time.NewTimer(waitingInterval)
	defer waiting.Stop()
	for i := first; i < layer.Chunks(); waiting.Reset(waitingInterval) {
		frame, err := c.frame(ctx, i, waiting.C)
		if errors.Is(err, errNotYet) {
			frame = grant.Frame{grant.MarkWaiting}
		} else if err != nil {
			a.cfg.Log.DebugContext(ctx, "cannot relay a chunk", "digest", layer.Digest, "chunk", i, "error", err)
			return
		}
		if err := sendFrame(ctx, w, frame); err != nil {
			return
		}
		if frame[0] == grant.MarkChunk {
			i += grant.Stripes
			a.locked(func() { a.stats.ToPeers += int64(len(frame.Data())) })
		}
	}
}

// sendFrame sends and flushes a frame. ctx is the context of a request to the listener for peers.
func sendFrame(ctx context.Context, w http.ResponseWriter, frame grant.Frame) error {
	ctl := http.NewResponseController(w)
	_ = ctl.SetWriteDeadline(time.Now().Add(sendTimeout)) // the write reports a closed connection
	return ctx.Value(batchConnKey{}).(*batchConn).batch(func() error {
		if _, err := w.Write(frame); err != nil {
			return err
		}
		return ctl.Flush()
	})
}

// child reads the chunks for one peer. It is not safe for concurrent use.
type child struct {
	t *transfer
	// cursor makes the download wait for the child. It is nil if the child can catch up from the cache or the spool.
	cursor *cursor
	// buffer is the last frame that was read from disk.
	buffer grant.Frame
}

// frame returns chunk i from the window, the spool or the cache. It returns errNotYet if timeout fires first. The frame is valid
// until the next call.
func (c *child) frame(ctx context.Context, i int64, timeout <-chan time.Time) (grant.Frame, error) {
	frame, err := c.t.window.get(ctx, c.cursor, i, timeout)
	if !errors.Is(err, errNotInWindow) {
		return frame, err
	}
	layer := c.t.layer
	frame = layer.ReuseFrame(c.buffer, i)
	c.buffer = frame
	if c.t.signatures == nil {
		return frame, c.t.spool.read(i, frame)
	}
	copy(frame.Signature(), c.t.signatures[i*grant.SignatureSize:])
	if err := c.t.a.cache.ReadCached(ctx, layer.Digest, frame.Data(), i*layer.ChunkSize()); err != nil {
		return nil, fmt.Errorf("read the cache: %w", err)
	}
	return frame, nil
}
