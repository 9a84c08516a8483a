package audit

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pontoon-registry/pontoon/cluster/journal"
	"github.com/pontoon-registry/pontoon/meta"
	auditv1 "github.com/pontoon-registry/pontoon/proto/pontoon/audit/v1"
)

// segmentStore gives access to the segments on one node's disk.
type segmentStore interface {
	// list may return errBehind together with the segments.
	list(context.Context, *auditv1.ListSegmentsRequest) ([]part, error)
	// read returns fs.ErrNotExist if the file is gone.
	read(context.Context, journal.Segment) ([]byte, error)
}

// journals holds the journal of each stream in a local directory. It implements segmentStore.
type journals map[string]*journal.Journal

func openJournals(dir string, clock func() time.Duration) (js journals, err error) {
	js = journals{}
	for _, stream := range streams {
		if js[stream], err = journal.Open(journal.Config{Dir: dir, Stream: stream, TimeOf: timeOf, Clock: clock}); err != nil {
			return nil, err
		}
	}
	return js, nil
}

func (js journals) list(_ context.Context, req *auditv1.ListSegmentsRequest) (all []part, _ error) {
	for _, stream := range streams {
		segments := js[stream].Segments()
		if req.GetSince() != nil {
			segments = joinBefore(segments, req.GetSince().AsTime())
		}
		all = slices.Grow(all, len(segments))
		for _, s := range segments {
			all = append(all, part{Segment: s, own: true})
		}
	}
	return all, nil
}

// joinBefore joins the consecutive segments of a stream that end before a time. A search only needs to know that they exist. The
// first segment is kept, because the listing of the archive stops at it.
func joinBefore(segments []journal.Segment, since time.Time) (joined []journal.Segment) {
	for _, s := range segments {
		last := len(joined) - 1
		if last > 0 && !s.Open && s.To.Before(since) && !s.To.Before(joined[last].To) && s.First == joined[last].Last+1 {
			joined[last].Last, joined[last].To = s.Last, s.To
		} else {
			joined = append(joined, s)
		}
	}
	return joined
}

func (js journals) read(_ context.Context, s journal.Segment) ([]byte, error) {
	if js[s.Stream] == nil {
		return nil, fs.ErrNotExist
	}
	return js[s.Stream].Read(s.First)
}

func (js journals) ends() map[string]uint64 {
	ends := map[string]uint64{}
	for stream, j := range js {
		ends[stream] = j.End()
	}
	return ends
}

func (js journals) sealed(stream string) []journal.Segment {
	return slices.DeleteFunc(js[stream].Segments(), func(s journal.Segment) bool { return s.Open })
}

// catchUpTimeout limits each of the two steps before a node lists its segments: learning of the latest changes, and
// writing them.
const catchUpTimeout = 2 * time.Second

// liveStore is the segmentStore of this node. It brings the journals up to date before it lists them.
type liveStore struct {
	journals
	trail *Trail
}

func (s liveStore) list(ctx context.Context, req *auditv1.ListSegmentsRequest) ([]part, error) {
	if err := s.trail.checkDiskHang(); err != nil {
		return nil, err
	}
	for _, step := range []func(context.Context) error{
		func(ctx context.Context) error {
			return s.trail.cfg.Ledger.View(ctx, meta.Read{}, func(*meta.View) error { return nil })
		},
		s.trail.follower.CatchUp,
	} {
		ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
		_ = step(ctx) // the log must be readable without a quorum, and on a full disk
		cancel()
	}
	s.trail.checkOutdated(ctx)
	s.trail.queue.closeWindow(time.Second)
	s.trail.flush()
	all, err := s.journals.list(ctx, req)
	for i, p := range all {
		if len(req.GetTerms()) == 0 && !req.GetIndexDigests() {
			break
		}
		x, _ := s.trail.indexes.get(s.trail.cfg.NodeID, p.Segment)
		all[i].excluded = x.excludes(req.GetTerms())
		if req.GetIndexDigests() {
			all[i].indexDigest = x.digest()
		}
	}
	if s.trail.problem("write") != nil {
		err = errBehind
	}
	return all, err
}

// Serve registers the service through which other nodes read this node's segments.
func (t *Trail) Serve(to grpc.ServiceRegistrar) {
	auditv1.RegisterTrailServiceServer(to, trailService{own: liveStore{t.journals, t}})
}

type trailService struct {
	auditv1.UnimplementedTrailServiceServer
	own liveStore
}

const maxNamesPerMessage = 10_000

// ListSegments implements TrailService.
func (s trailService) ListSegments(req *auditv1.ListSegmentsRequest, to grpc.ServerStreamingServer[auditv1.ListSegmentsResponse]) error {
	if req.GetFlush() {
		return s.own.trail.flushOwn(to.Context())
	}
	all, err := s.own.list(to.Context(), req)
	for chunk := range slices.Chunk(all, maxNamesPerMessage) {
		out := &auditv1.ListSegmentsResponse{}
		for _, segment := range chunk {
			out.Names = append(out.Names, segment.Name())
			out.Excluded = append(out.Excluded, segment.excluded)
			if req.GetIndexDigests() {
				out.IndexDigests = append(out.IndexDigests, segment.indexDigest)
			}
		}
		if err := to.Send(out); err != nil {
			return err
		}
	}
	if errors.Is(err, errBehind) {
		return status.Error(codes.DataLoss, err.Error())
	}
	return err
}

// ReadSegment implements TrailService.
func (s trailService) ReadSegment(ctx context.Context, req *auditv1.ReadSegmentRequest) (*auditv1.ReadSegmentResponse, error) {
	segment, _ := journal.ParseName(req.GetName()) // an invalid name is reported as not found
	content, err := s.own.read(ctx, segment)
	if errors.Is(err, fs.ErrNotExist) {
		err = status.Error(codes.NotFound, err.Error())
	}
	return &auditv1.ReadSegmentResponse{Content: content}, err
}

// peerStore is the segmentStore of another node.
type peerStore struct {
	dial   func() (grpc.ClientConnInterface, error)
	client auditv1.TrailServiceClient
}

func (p *peerStore) list(ctx context.Context, req *auditv1.ListSegmentsRequest) (all []part, err error) {
	conn, err := p.dial()
	if err != nil {
		return nil, err
	}
	p.client = auditv1.NewTrailServiceClient(conn)
	from, err := p.client.ListSegments(ctx, req)
	for err == nil {
		var chunk *auditv1.ListSegmentsResponse
		chunk, err = from.Recv()
		all = slices.Grow(all, len(chunk.GetNames()))
		for i, name := range chunk.GetNames() {
			s, ok := journal.ParseName(name)
			if !ok {
				continue
			}
			listed := part{Segment: s, own: true, excluded: i < len(chunk.GetExcluded()) && chunk.GetExcluded()[i]}
			if i < len(chunk.GetIndexDigests()) {
				listed.indexDigest = chunk.GetIndexDigests()[i]
			}
			all = append(all, listed)
		}
	}
	if errors.Is(err, io.EOF) {
		return all, nil
	}
	return all, fromStatusError(err)
}

func (p *peerStore) read(ctx context.Context, s journal.Segment) ([]byte, error) {
	response, err := p.client.ReadSegment(ctx, &auditv1.ReadSegmentRequest{Name: s.Name()})
	return response.GetContent(), fromStatusError(err)
}

// errUnresponsive means that a node or the archive should not be asked again during this reading.
var errUnresponsive = errors.New("is not responding")

// errBehind means that a node's files lack its newest records.
var errBehind = errors.New("it cannot write its newest records; run `pontoon status` on that node for the reason")

func fromStatusError(err error) error {
	switch s := status.Convert(err); s.Code() {
	case codes.OK:
		return nil
	case codes.NotFound:
		return fs.ErrNotExist
	case codes.DataLoss:
		return errBehind
	case codes.Unimplemented:
		return errors.New("its release has no audit log")
	case codes.Unknown:
		return errors.New(s.Message())
	default:
		return fmt.Errorf("the node %w (%s)", errUnresponsive, s.Message())
	}
}
