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

// shelf has a node's own files.
type shelf interface {
	// list answers errBehind together with the segments.
	list(context.Context) ([]journal.Segment, error)
	// read answers fs.ErrNotExist for a file that is gone.
	read(context.Context, journal.Segment) ([]byte, error)
}

// folder is a shelf on this machine: the journals by stream.
type folder map[string]*journal.Journal

func openFolder(dir string, clock func() time.Duration) (f folder, err error) {
	f = folder{}
	for _, stream := range streams {
		if f[stream], err = journal.Open(journal.Config{Dir: dir, Stream: stream, TimeOf: timeOf, Clock: clock}); err != nil {
			return nil, err
		}
	}
	return f, nil
}

func (f folder) list(context.Context) (all []journal.Segment, _ error) {
	for _, stream := range streams {
		all = append(all, f[stream].Segments()...)
	}
	return all, nil
}

func (f folder) read(_ context.Context, s journal.Segment) ([]byte, error) {
	if f[s.Stream] == nil {
		return nil, fs.ErrNotExist
	}
	return f[s.Stream].Read(s.First)
}

func (f folder) ends() map[string]uint64 {
	ends := map[string]uint64{}
	for stream, j := range f {
		ends[stream] = j.End()
	}
	return ends
}

func (f folder) sealed(stream string) []journal.Segment {
	return slices.DeleteFunc(f[stream].Segments(), func(s journal.Segment) bool { return s.Open })
}

// freshTime is how long a node tries to learn of the last changes, and to write them, before it shows what it has.
const freshTime = 2 * time.Second

// running is the shelf of this node.
type running struct {
	folder
	trail *Trail
}

func (r running) list(ctx context.Context) ([]journal.Segment, error) {
	if err := r.trail.hangs(); err != nil {
		return nil, err
	}
	for _, step := range []func(context.Context) error{
		func(ctx context.Context) error {
			return r.trail.cfg.Ledger.View(ctx, meta.Read{}, func(*meta.View) error { return nil })
		},
		r.trail.follower.CatchUp,
	} {
		ctx, cancel := context.WithTimeout(ctx, freshTime)
		_ = step(ctx) // the trail is read also without a quorum, and from a full disk
		cancel()
	}
	r.trail.queue.sumUp(time.Second)
	r.trail.flush()
	all, err := r.folder.list(ctx)
	if r.trail.problem("write") != nil {
		err = errBehind
	}
	return all, err
}

// Serve offers this node's files to the others.
func (t *Trail) Serve(to grpc.ServiceRegistrar) {
	auditv1.RegisterTrailServiceServer(to, service{own: running{t.folder, t}})
}

type service struct {
	auditv1.UnimplementedTrailServiceServer
	own shelf
}

const namesAtOnce = 10_000

// ListSegments implements TrailService.
func (s service) ListSegments(_ *auditv1.ListSegmentsRequest, to grpc.ServerStreamingServer[auditv1.ListSegmentsResponse]) error {
	all, err := s.own.list(to.Context())
	for some := range slices.Chunk(all, namesAtOnce) {
		out := &auditv1.ListSegmentsResponse{}
		for _, segment := range some {
			out.Names = append(out.Names, segment.Name())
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
func (s service) ReadSegment(ctx context.Context, req *auditv1.ReadSegmentRequest) (*auditv1.ReadSegmentResponse, error) {
	segment, _ := journal.ParseName(req.GetName()) // what is none is not found
	content, err := s.own.read(ctx, segment)
	if errors.Is(err, fs.ErrNotExist) {
		err = status.Error(codes.NotFound, err.Error())
	}
	return &auditv1.ReadSegmentResponse{Content: content}, err
}

// peer is the shelf of another node.
type peer struct {
	dial   func() (grpc.ClientConnInterface, error)
	client auditv1.TrailServiceClient
}

func (p *peer) list(ctx context.Context) (all []journal.Segment, err error) {
	conn, err := p.dial()
	if err != nil {
		return nil, err
	}
	p.client = auditv1.NewTrailServiceClient(conn)
	from, err := p.client.ListSegments(ctx, &auditv1.ListSegmentsRequest{})
	for err == nil {
		var some *auditv1.ListSegmentsResponse
		some, err = from.Recv()
		for _, name := range some.GetNames() {
			if s, ok := journal.ParseName(name); ok {
				all = append(all, s)
			}
		}
	}
	if errors.Is(err, io.EOF) {
		return all, nil
	}
	return all, explain(err)
}

func (p *peer) read(ctx context.Context, s journal.Segment) ([]byte, error) {
	answer, err := p.client.ReadSegment(ctx, &auditv1.ReadSegmentRequest{Name: s.Name()})
	return answer.GetContent(), explain(err)
}

// errSilent is of a shelf that is not worth asking again.
var errSilent = errors.New("is not responding")

// errBehind is of a node whose files lack its newest records.
var errBehind = errors.New("it cannot write its newest records; run `pontoon status` on that node for the reason")

func explain(err error) error {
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
		return fmt.Errorf("%w (%s)", errSilent, s.Message())
	}
}
