package doctor

import (
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pontoon-registry/pontoon/blobs/s3"
	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cluster/disk"
	"github.com/pontoon-registry/pontoon/cluster/refusal"
	"github.com/pontoon-registry/pontoon/cmd/config"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	checkupv1 "github.com/pontoon-registry/pontoon/proto/pontoon/checkup/v1"
)

// Config is the running node that is examined.
type Config struct {
	Cluster *cluster.Node
	// InUse is the configuration that it runs with; Settings reads it again.
	InUse    *config.Config
	Settings *config.Reread
	// Status is what `pontoon status` shows, Users the sorted names of the htpasswd file.
	Status func(context.Context) (*adminv1.GetStatusResponse, error)
	Users  func() []string
	// Layers and Backups are its buckets, with the credentials in use; nil for a directory.
	Layers, Backups *s3.Store
	// Now is its wall clock; nil: the machine's.
	Now func() time.Time
}

// Node is the doctor within a node: it answers operators and other nodes. Safe for concurrent use.
type Node struct {
	checkupv1.UnimplementedCheckupServiceServer
	Config
	checker checker
	// busy is shared by the examinations that run, and taken for good by Run.
	busy sync.RWMutex
}

// NewNode offers the service to other nodes; call it before the node runs.
func NewNode(c Config) *Node {
	if c.Now == nil {
		c.Now = time.Now
	}
	n := &Node{Config: c}
	if host := c.Cluster.Transport(); host != nil {
		checkupv1.RegisterCheckupServiceServer(host.Registrar(), n)
	}
	return n
}

// Run waits until ctx has ended and examinations have removed what they wrote. None begins after that.
func (n *Node) Run(ctx context.Context) error {
	<-ctx.Done()
	n.busy.Lock()
	return nil
}

func stopping() error { return refusal.Unavailable("the node is shutting down") }

// Clock implements CheckupService.
func (n *Node) Clock(context.Context, *checkupv1.ClockRequest) (*checkupv1.ClockResponse, error) {
	return &checkupv1.ClockResponse{Now: timestamppb.New(n.Now())}, nil
}

// Checkup implements CheckupService.
func (n *Node) Checkup(ctx context.Context, _ *checkupv1.CheckupRequest) (*checkupv1.CheckupResponse, error) {
	if !n.busy.TryRLock() {
		return nil, refusal.ToStatus(stopping())
	}
	defer n.busy.RUnlock()
	return n.checkup(ctx), nil
}

func (n *Node) checkup(ctx context.Context) *checkupv1.CheckupResponse {
	p := patient{
		config: n.InUse, now: n.Now,
		layers:  func() (*s3.Store, error) { return n.Layers, nil },
		backups: func() (*s3.Store, error) { return n.Backups, nil },
		space:   func() (disk.Figures, error) { return n.Cluster.Space(), nil },
	}
	out := &checkupv1.CheckupResponse{}
	var beside sync.WaitGroup // where these hang, a check does too, and says so
	beside.Go(func() { out.Shared, _ = await(ctx, &n.checker, "shared", n.shared) })
	beside.Go(func() { out.Links, _ = await(ctx, &n.checker, "links", n.links) })
	out.Findings = n.checker.run(ctx, append(p.checks(), check{"node", "the node's state", n.health}, check{"config", configFiles, n.settings}))
	beside.Wait()
	return out
}

func (n *Node) health(ctx context.Context) findings {
	s, err := n.Status(ctx)
	if err != nil {
		return problem("node", "cannot report its status (%v): check its log", err)
	}
	return append(judgeStatus(s), ok("limits", "%v", n.InUse.Limits.Given)...)
}

const configFiles = "the configuration, or a file that it refers to,"

// settings looks at what the next start would read.
func (n *Node) settings(ctx context.Context) findings {
	s := n.Settings
	if s.Read == nil || s.Once() != "" {
		return note("config", "not checked, because it was read from a pipe")
	}
	now, err := s.Read()
	if err != nil {
		return refused(err)
	}
	var out findings
	if waits := s.NeedRestart(now); len(waits) > 0 {
		out = warning("config", "changed since the node started, and not applied yet: %s: restart the node, or undo the change", strings.Join(waits, ", "))
	}
	return slices.Concat(out, judgeConfig(ctx, now, s.Host))
}

// shared is what the node runs with, of all that should be equal everywhere.
func (n *Node) shared(context.Context) map[string]string {
	out := map[string]string{}
	if first := n.Settings.First; first != nil {
		out = first.Shared()
	}
	users := n.Users()
	out["the list of users in auth.htpasswd.path"] = fmt.Sprintf("%d names (sum %.4x)", len(users), sha256.Sum256([]byte(strings.Join(users, ":"))))
	if t := n.Cluster.Trust(); t != nil {
		out["cluster.secretfile (see `pontoon cluster trust`)"] = strings.Join(t.SecretIDs(), " and ")
	}
	return out
}
