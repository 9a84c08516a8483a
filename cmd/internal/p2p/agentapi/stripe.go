package agentapi

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"connectrpc.com/connect"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/cmd/internal/p2p/grant"
)

// sendTimeout is how long an agent may take to receive one chunk.
const sendTimeout = 30 * time.Second

// serveStripe sends one stripe of a layer or both, with signatures.
func (a *API) serveStripe(w http.ResponseWriter, r *http.Request) {
	layer, err := a.authorizeDownload(r.Context(), r.Header.Get(grant.TicketHeader))
	if err != nil {
		writeError(w, r, connect.CodePermissionDenied, err)
		return
	}
	query, parameter, step := r.URL.Query(), grant.FirstParameter, int64(grant.Stripes)
	if query.Has(grant.BothParameter) {
		parameter, step = grant.BothParameter, 1
	}
	first, err := layer.ParseFirst(query.Get(parameter))
	if err != nil {
		writeError(w, r, connect.CodeInvalidArgument, err)
		return
	}
	select {
	case a.streams <- struct{}{}:
		defer func() { <-a.streams }()
	default:
		writeError(w, r, connect.CodeResourceExhausted, fmt.Errorf("this node is sending %d streams to agents already", maxStreams))
		return
	}
	// A single stripe also reads the whole layer, so that the stripes share one fill of the node's cache.
	start := first - first%step
	in, err := a.cfg.OpenLayer(r.Context(), layer.Digest, start*layer.ChunkSize())
	switch {
	case errors.Is(err, blobs.ErrNotFound):
		writeError(w, r, connect.CodeNotFound, fmt.Errorf("the layer %s is not in the store", layer.Digest))
		return
	case err != nil:
		writeError(w, r, connect.CodeUnavailable, errors.New("the store is unavailable"))
	default:
		defer in.Close()
		err = a.sendStripe(w, in, layer, start, first, step)
	}
	if errors.Is(err, blobs.ErrCorrupt) {
		a.corrupt.add(layer.Digest)
	}
	if err != nil && r.Context().Err() == nil { // the agent notices that chunks are missing
		a.cfg.Log.WarnContext(r.Context(), "cannot read a layer for an agent", "digest", layer.Digest, "error", err)
	}
}

// sendStripe reads the chunks from start on, and sends first, first+step and so on. It returns only errors of the store.
func (a *API) sendStripe(w http.ResponseWriter, in io.Reader, layer grant.Layer, start, first, step int64) error {
	w.Header().Set("Content-Type", "application/octet-stream")
	ctl := http.NewResponseController(w)
	defer func() { _ = ctl.SetWriteDeadline(time.Time{}) }() // the connection may be reused
	frame := layer.NewFrame(start)
	for i := start; i < layer.Chunks(); i++ {
		if i == layer.Chunks()-1 {
			frame = layer.NewFrame(i)
		}
		if _, err := io.ReadFull(in, frame.Data()); err != nil {
			return fmt.Errorf("read chunk %d: %w", i, err)
		}
		if (i-first)%step != 0 {
			continue
		}
		a.cfg.Signer.SignChunk(layer, i, frame)
		_ = ctl.SetWriteDeadline(time.Now().Add(sendTimeout)) // only test recorders lack deadlines
		if _, err := w.Write(frame); err != nil || ctl.Flush() != nil {
			break
		}
		a.cfg.Sent(int64(len(frame.Data())))
	}
	return nil
}
