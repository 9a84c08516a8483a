package replica

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/paced"
	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/meta"
	clusterv1 "github.com/pontoon-registry/pontoon/proto/pontoon/cluster/v1"
)

const (
	// fetchWait is how long a node holds a FetchRequest, and fetchTimeout is how long the caller waits for the response.
	fetchWait, fetchTimeout = time.Second, 4 * time.Second
	// fetchPause delays an empty response that has not waited for anything.
	fetchPause = 50 * time.Millisecond
	// fetchNodes is the number of a region's nodes that a caller tries.
	fetchNodes = 2
	// followTimeout is how long a reader waits for its next bytes from a download, before it reads from another region itself. It
	// is below the 30 s after which containerd gives up.
	followTimeout = 20 * time.Second
)

var errNotLive = errors.New("the layer has been deleted, replaced or lost")

// Service returns the service through which other nodes use this node's downloads.
func (r *Regions) Service() clusterv1.RegionCopyServiceServer { return copyService{r: r} }

type copyService struct {
	clusterv1.UnimplementedRegionCopyServiceServer
	r *Regions
}

func (s copyService) Fetch(ctx context.Context, req *clusterv1.FetchRequest) (*clusterv1.FetchResponse, error) {
	if region := req.GetCheckedRegion(); region != "" {
		stores := s.r.Stores(ctx)
		unreachable := slices.ContainsFunc(stores, func(s RegionStore) bool { return s.Region == region && !s.mayRespond() })
		writable := slices.DeleteFunc(stores, func(s RegionStore) bool { return !s.Writable() })
		return &clusterv1.FetchResponse{Isolated: unreachable && len(writable) > 1}, nil
	}
	if region := req.GetRelayedTo(); region != "" {
		return s.r.serveFetch(ctx, region, &clusterv1.FetchRequest{Key: req.GetRelayedKey(), Index: req.GetIndex()}, unlimited)
	}
	return s.r.serveFetch(ctx, s.r.cfg.Home, req, unlimited)
}

// serveFetch implements RegionCopyService.Fetch. reader limits the rate of a download that it starts.
func (r *Regions) serveFetch(
	ctx context.Context, region string, req *clusterv1.FetchRequest, reader *paced.Reader,
) (*clusterv1.FetchResponse, error) {
	l, err := r.locate(ctx, meta.Read{Local: true}, req.GetKey())
	if err == nil && l.index < req.GetIndex() && (!l.live || l.isIn(region)) {
		l, err = r.locate(ctx, meta.Read{MinIndex: req.GetIndex()}, req.GetKey())
	}
	switch {
	case err != nil:
		return nil, err
	case !l.live:
		return nil, errNotLive
	case l.isIn(region):
		return &clusterv1.FetchResponse{Stored: true}, nil
	}
	d, err := r.downloads.join(region, l, reader)
	if err != nil {
		return nil, err
	}
	if d == nil {
		pace.Sleep(ctx, fetchPause)
		return &clusterv1.FetchResponse{}, ctx.Err()
	}
	return r.awaitDownload(ctx, d, req.Offset)
}

// awaitDownload waits up to fetchWait for the bytes at an offset, or for the end of the download if offset is nil.
func (r *Regions) awaitDownload(ctx context.Context, d *download, offset *int64) (*clusterv1.FetchResponse, error) {
	waitCtx, cancel := context.WithTimeout(ctx, fetchWait)
	defer cancel()
	var buffered, stored <-chan struct{}
	if offset != nil {
		buffered, stored = d.buffered, d.stored
	}
	for {
		select {
		case <-buffered:
			if data, err := r.cfg.Cache().Borrow(waitCtx, r.cfg.Peers.Self(), arrivalName(d.Key), *offset); err == nil {
				return &clusterv1.FetchResponse{Data: data}, nil
			}
			buffered = nil
		case <-stored:
			return &clusterv1.FetchResponse{Stored: true}, nil
		case <-d.done:
			return &clusterv1.FetchResponse{Stored: d.err == nil}, d.err
		case <-waitCtx.Done():
			return &clusterv1.FetchResponse{}, ctx.Err()
		}
	}
}

// fetcher sends the requests for one layer to the responsible node of a region, and to the next node if that fails.
type fetcher struct {
	r      *Regions
	region string
	layer  regionLayer
	nodes  []string
	// relayed is true if the nodes are in other regions.
	relayed bool
}

func (r *Regions) newFetcher(region string, l regionLayer) *fetcher {
	nodes := rankNodes(r.nodesOf(region), l.Key)
	return &fetcher{r: r, region: region, layer: l, nodes: nodes[:min(len(nodes), fetchNodes)]}
}

// next repeats a request until the response is not empty. Its errors match only blobs.ErrUnavailable.
func (f *fetcher) next(ctx context.Context, offset *int64) (*clusterv1.FetchResponse, error) {
	req := &clusterv1.FetchRequest{Key: f.layer.Key, Index: f.layer.index, Offset: offset}
	if f.relayed {
		req = &clusterv1.FetchRequest{RelayedTo: f.region, RelayedKey: f.layer.Key, Index: f.layer.index}
	}
	failure := errors.New("the region has no reachable node")
	for len(f.nodes) > 0 {
		response, err := f.call(ctx, req)
		if err != nil {
			failure, f.nodes = err, f.nodes[1:]
		} else if response.GetStored() || len(response.GetData()) > 0 {
			return response, nil
		}
	}
	return nil, unavailable("copy layer "+f.layer.Digest, failure)
}

func (f *fetcher) call(ctx context.Context, req *clusterv1.FetchRequest) (*clusterv1.FetchResponse, error) {
	if err := ctx.Err(); err != nil { // The next node must not start a second download.
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	if f.nodes[0] == f.r.cfg.Peers.Self() {
		return f.r.serveFetch(ctx, f.region, req, unlimited)
	}
	return f.r.cfg.Peers.Fetch(ctx, f.nodes[0], req)
}

// Fetch makes a region copy a layer now, and waits until the copy is recorded. This node's own state may lack the record
// for a moment longer. The copy continues if ctx ends.
func (r *Regions) Fetch(ctx context.Context, region string, layer paced.Layer) error {
	l, err := r.locate(ctx, meta.Read{Local: true}, layer.Key)
	if err != nil {
		return err
	}
	l.Layer = layer
	_, err = r.newFetcher(region, l).next(ctx, nil)
	return storeError(region, err)
}

// relay has a node of another region copy a layer to the home store, because this node reaches no store that has it. It waits up to
// followTimeout, and the copy then continues.
func (r *Regions) relay(ctx context.Context, l regionLayer) error {
	ctx, cancel := context.WithTimeout(ctx, followTimeout)
	defer cancel()
	f := &fetcher{r: r, region: r.cfg.Home, layer: l, relayed: true}
	for _, s := range l.holders {
		if nodes, _ := r.cfg.Peers.Nodes(s.Region); len(nodes) > 0 {
			f.nodes = append(f.nodes, rankNodes(nodes, l.Key)[0])
		}
	}
	f.nodes = rankNodes(f.nodes, l.Key)
	_, err := f.next(ctx, nil)
	return err
}

// Isolated reports whether layers can neither leave nor reach this node's region, while a node of another region accepts pushes.
func (r *Regions) Isolated() bool { return r.isolated.Load() }

func (r *Regions) checkIsolated(ctx context.Context) (isolated bool) {
	others := slices.DeleteFunc(r.Stores(ctx), func(s RegionStore) bool { return s.Region == r.cfg.Home })
	if slices.ContainsFunc(others, RegionStore.mayRespond) {
		return false
	}
	for _, s := range others {
		if nodes, _ := r.cfg.Peers.Nodes(s.Region); len(nodes) > 0 && !isolated {
			f := &fetcher{r: r, nodes: nodes}
			response, _ := f.call(ctx, &clusterv1.FetchRequest{CheckedRegion: r.cfg.Home}) // Without a response, the node stays ready.
			isolated = response.GetIsolated()
		}
	}
	return isolated
}

// followingStream reads a range from the region's download of a layer, and from the home store once that has the layer.
type followingStream struct {
	ctx     context.Context
	fetcher *fetcher
	home    blobs.Source
	// offset is the position after data, which holds the unread bytes of the last response.
	offset, end int64
	data        []byte
	// rest is the stream from the home store, or nil.
	rest io.ReadCloser
}

func (s *followingStream) Read(p []byte) (int, error) {
	if len(s.data) == 0 && s.rest == nil {
		if err := s.advance(); err != nil {
			return 0, err
		}
	}
	if s.rest != nil {
		return s.rest.Read(p)
	}
	n := copy(p, s.data)
	s.data = s.data[n:]
	return n, nil
}

// advance sets data or rest.
func (s *followingStream) advance() error {
	if s.offset == s.end {
		return io.EOF
	}
	ctx, cancel := context.WithTimeout(s.ctx, followTimeout)
	defer cancel()
	response, err := s.fetcher.next(ctx, &s.offset)
	if err != nil {
		return err
	}
	if response.GetStored() {
		s.rest, err = s.home.Open(s.ctx, s.fetcher.layer.Key, s.offset, s.end-s.offset)
		return err
	}
	data := response.GetData()
	s.data = data[:min(int64(len(data)), s.end-s.offset)]
	s.offset += int64(len(s.data))
	return nil
}

func (s *followingStream) Close() error {
	if s.rest == nil {
		return nil
	}
	return s.rest.Close()
}

// unavailable returns an error with the text of cause that matches only blobs.ErrUnavailable, so that no layer is marked as lost.
func unavailable(action string, cause error) error {
	return fmt.Errorf("%s: %s: %w", action, cause.Error(), blobs.ErrUnavailable)
}
