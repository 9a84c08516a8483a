package checks

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/paced"
	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cluster/replica"
	"github.com/pontoon-registry/pontoon/cluster/scrub"
	"github.com/pontoon-registry/pontoon/cluster/transport"
	"github.com/pontoon-registry/pontoon/cmd/internal/storage"
	checkupv1 "github.com/pontoon-registry/pontoon/proto/pontoon/checkup/v1"
)

// membersMaxAge is how long the scrub uses one list of the members that respond.
const membersMaxAge = 5 * time.Second

// copyChecker implements scrub.Regions on the leader, and serves the leader's requests on the other nodes.
type copyChecker struct {
	checkupv1.UnimplementedCopyServiceServer
	*replica.Regions
	node   *cluster.Node
	reader *scrub.Job
	// checkOnlyStore applies the checks of a cluster with one store before its copy is dropped (SCRUB-2).
	checkOnlyStore func(context.Context, paced.Layer) error

	mu      sync.Mutex // guards the fields below
	members []cluster.Member
	listed  time.Time
}

// openCopyChecker returns nil without regional stores.
func (k *Checks) openCopyChecker() scrub.Regions {
	if k.storage.Regions == nil {
		return nil
	}
	reader := scrub.New(scrub.Config{Ledger: k.pause, BytesPerSecond: k.cfg.Scrub.Bandwidth})
	c := &copyChecker{Regions: k.storage.Regions, node: k.node, reader: reader}
	c.checkOnlyStore = func(ctx context.Context, l paced.Layer) error {
		if len(k.storage.RegionalStores(ctx)) > 0 {
			return nil
		}
		return k.storage.MayBeLost(ctx, storage.Name, l.Key, l.Size)
	}
	if host := k.node.Transport(); host != nil {
		checkupv1.RegisterCopyServiceServer(host.Registrar(), c)
	}
	return c
}

// NoteDamaged implements scrub.Regions.
func (c *copyChecker) NoteDamaged(ctx context.Context, store uint64, l paced.Layer) error {
	if err := c.checkOnlyStore(ctx, l); err != nil {
		return err
	}
	return c.Regions.NoteDamaged(ctx, store, l)
}

// usableStore returns the store with an ID, or blobs.ErrUnavailable.
func (c *copyChecker) usableStore(ctx context.Context, id uint64) (replica.RegionStore, error) {
	reason := errors.New("the store is no longer part of the cluster")
	for _, s := range c.Stores(ctx) {
		if s.ID == id && s.Err == nil {
			return s, nil
		}
		if s.ID == id {
			reason = s.Err
		}
	}
	return replica.RegionStore{}, fmt.Errorf("%w: %w", blobs.ErrUnavailable, reason)
}

// nodeIn returns the ID of a node of another region that responds, or "".
func (c *copyChecker) nodeIn(ctx context.Context, region string) string {
	if region == c.Home() {
		return ""
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.listed) > membersMaxAge {
		c.members, c.listed = c.node.Status(ctx).Members, time.Now()
	}
	i := slices.IndexFunc(c.members, func(m cluster.Member) bool { return m.Reachable && m.GetRegion() == region })
	if i < 0 {
		return ""
	}
	return c.members[i].GetId()
}

// Check implements scrub.Regions. This node reads the layer itself only if no node of the store's region can.
func (c *copyChecker) Check(ctx context.Context, store, pass uint64, l paced.Layer) (paced.Fault, error) {
	s, err := c.usableStore(ctx, store)
	if err != nil {
		return paced.Intact, err
	}
	if node := c.nodeIn(ctx, s.Region); node != "" {
		res, err := c.ask(ctx, node, &checkupv1.CheckCopyRequest{Store: store, Pass: pass, Key: l.Key, Digest: l.Digest, Size: l.Size})
		switch {
		case res.GetMissing():
			return paced.Missing, nil
		case res.GetWrong():
			return paced.Wrong, nil
		case err == nil:
			return paced.Intact, nil
		}
	}
	return c.read(ctx, store, pass, l)
}

func (c *copyChecker) ask(ctx context.Context, node string, req *checkupv1.CheckCopyRequest) (*checkupv1.CheckCopyResponse, error) {
	conn, err := c.node.Transport().Conn(node, transport.Bulk)
	if err != nil {
		return nil, err
	}
	return checkupv1.NewCopyServiceClient(conn).CheckCopy(ctx, req)
}

func (c *copyChecker) read(ctx context.Context, store, pass uint64, l paced.Layer) (paced.Fault, error) {
	s, err := c.usableStore(ctx, store)
	if err != nil {
		return paced.Intact, err
	}
	return c.reader.CheckCopy(ctx, s.Blobs, store, pass, l)
}

// CheckCopy implements CopyService.
func (c *copyChecker) CheckCopy(ctx context.Context, req *checkupv1.CheckCopyRequest) (*checkupv1.CheckCopyResponse, error) {
	if req.GetSize() < 0 {
		return nil, status.Errorf(codes.InvalidArgument, "got the size %d, expected at least 0", req.GetSize())
	}
	fault, err := c.read(ctx, req.GetStore(), req.GetPass(), paced.Layer{Key: req.GetKey(), Digest: req.GetDigest(), Size: req.GetSize()})
	if err != nil {
		return nil, status.Error(codes.FailedPrecondition, err.Error())
	}
	return &checkupv1.CheckCopyResponse{Missing: fault == paced.Missing, Wrong: fault == paced.Wrong}, nil
}
