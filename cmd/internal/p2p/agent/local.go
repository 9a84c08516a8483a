package agent

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"time"

	"github.com/pontoon-registry/pontoon/cmd/internal/p2p/grant"
)

// firstByteTimeout is below containerd's 30 seconds for a response header.
const firstByteTimeout = 20 * time.Second

// ErrNotCached means that a layer cannot be preheated.
var ErrNotCached = errors.New("the layer does not fit into the agent's cache")

// localHandler returns the handler for the container runtime.
func (a *Agent) localHandler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET "+grant.LayerPath, a.serveLayer)
	mux.HandleFunc("GET "+StatusPath, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(a.Status()) // fails only if the client has disconnected
	})
	return mux
}

// serveLayer sends a whole layer. containerd uses the registry after an error status, and resumes there after a short body.
func (a *Agent) serveLayer(w http.ResponseWriter, r *http.Request) {
	ticket := r.URL.Query().Get(grant.TicketParameter)
	layer, err := a.verify(grant.Ticket, ticket, a.id) // AGENT-1
	if err != nil {
		status := http.StatusForbidden
		if errors.Is(err, errNotEnrolled) {
			status = http.StatusServiceUnavailable
		}
		http.Error(w, err.Error(), status)
		return
	}
	_, cached := a.cache.Has(layer.Digest)
	if cached {
		a.recordUse(layer, ticket)
	}
	out := &layerWriter{w: w, ctl: http.NewResponseController(w), size: layer.Size}
	err = a.copyLayer(r.Context(), out, layer, ticket)
	a.locked(func() {
		if cached {
			a.stats.FromCache += out.sent
		}
		if err == nil {
			a.stats.Served++
		} else if r.Context().Err() == nil {
			a.stats.Failed++
		}
	})
	if err == nil || r.Context().Err() != nil {
		return
	}
	a.cfg.Log.WarnContext(r.Context(), "cannot serve a layer; containerd continues at the registry",
		"digest", layer.Digest, "offset", out.sent, "error", err)
	if !out.started {
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
	}
}

// copyLayer writes a layer to w, through the cache.
func (a *Agent) copyLayer(ctx context.Context, w io.Writer, layer grant.Layer, ticket string) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	timer := time.AfterFunc(firstByteTimeout, func() { cancel(fmt.Errorf("got no data for %v", firstByteTimeout)) })
	in, err := a.cache.Open(ctx, a.source(layer, ticket), 0, layer.Size)
	timer.Stop()
	if err != nil {
		return err
	}
	defer in.Close()
	_, err = io.Copy(w, in)
	return err
}

// layerWriter writes the header with the first bytes, so that an early failure can still be an error status.
type layerWriter struct {
	w          http.ResponseWriter
	ctl        *http.ResponseController
	size, sent int64
	started    bool
}

func (l *layerWriter) Write(p []byte) (int, error) {
	if !l.started {
		l.started = true
		l.w.Header().Set("Content-Type", "application/octet-stream")
		l.w.Header().Set("Content-Length", strconv.FormatInt(l.size, 10))
		l.w.Header().Set("Connection", "close") // the write deadline stays set
	}
	_ = l.ctl.SetWriteDeadline(time.Now().Add(runtimeTimeout)) // the write reports a closed connection
	n, err := l.w.Write(p)
	l.sent += int64(n)
	return n, err
}

// runtimeTimeout is how long the container runtime may stop reading. It is below chunkTimeout, because the children of an
// uncached download wait as long.
const runtimeTimeout = 15 * time.Second

// Preheat downloads the layer of a ticket into the cache, and calls progress with the number of bytes so far. The error wraps
// ErrNotCached if the layer is larger than half of the cache, or the cache has no room for it.
func (a *Agent) Preheat(ctx context.Context, ticket string, progress func(bytes int64)) error {
	layer, err := a.verify(grant.Ticket, ticket, a.id)
	if err != nil {
		return err
	}
	if a.hasIntact(ctx, layer, progress) {
		a.recordUse(layer, ticket)
		return nil
	}
	if layer.Size > a.cfg.Cache.Size/2 {
		return fmt.Errorf("%w: it is larger than half of the cache (`pontoon agent --cache-size SIZE`)", ErrNotCached)
	}
	var done int64
	err = a.copyLayer(ctx, writerFunc(func(p []byte) (int, error) {
		if cached, _ := a.cache.Has(layer.Digest); !cached {
			return 0, fmt.Errorf("%w: the disk is full or failing", ErrNotCached)
		}
		done += int64(len(p))
		progress(done)
		return len(p), nil
	}), layer, ticket)
	if err != nil {
		return err
	}
	for began := time.Now(); time.Since(began) < fillTimeout && ctx.Err() == nil; Sleep(ctx, 50*time.Millisecond, nil) {
		if _, complete := a.cache.Has(layer.Digest); complete {
			return nil
		}
	}
	return fmt.Errorf("%w: the disk is too slow", ErrNotCached)
}

// hasIntact reports whether every byte of a layer can be read from the cache. The cache drops a file that is missing or damaged.
// The reads mark the layer as recently used, so that the image's other layers do not evict it.
func (a *Agent) hasIntact(ctx context.Context, layer grant.Layer, progress func(bytes int64)) bool {
	const step = 1 << 20
	_, intact := a.cache.Has(layer.Digest)
	buffer := make([]byte, step)
	for offset := int64(0); intact && offset < layer.Size; offset += step {
		n := min(step, layer.Size-offset)
		intact = ctx.Err() == nil && a.cache.ReadCached(ctx, layer.Digest, buffer[:n], offset) == nil
		progress(offset + n)
	}
	return intact
}

// fillTimeout is how long the cache may take to write the end of a layer after a reader has bypassed it.
const fillTimeout = 10 * time.Second

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }
