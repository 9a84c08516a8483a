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
	"github.com/pontoon-registry/pontoon/cmd/internal/bucket"
	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	checkupv1 "github.com/pontoon-registry/pontoon/proto/pontoon/checkup/v1"
)

// Config describes the running node that is diagnosed.
type Config struct {
	Cluster *cluster.Node
	// InUse is the configuration that the node runs with. Settings reads the configuration again.
	InUse    *config.Config
	Settings *config.Reread
	// Status returns what `pontoon status` shows. Htpasswd describes the loaded htpasswd entries without revealing them.
	Status   func(context.Context) (*adminv1.GetStatusResponse, error)
	Htpasswd func() string
	// Users returns the sorted user names of the htpasswd file. It is used only if Htpasswd is nil.
	Users func() []string
	// CurrentUsers is used by the upgrade check. It is optional.
	CurrentUsers meta.CurrentUsers
	// NodeStatus is like Status, but does not collect the jobs of other nodes. It is optional.
	NodeStatus func(context.Context) *adminv1.GetStatusResponse
	// Remotes returns the warnings about remote registries. It is optional.
	Remotes func() []string
	// RemoteNotices is an alternative to Remotes that includes the origins.
	RemoteNotices func() []*adminv1.Notice
	// LayerBucket, BackupBucket and ReplicaBucket are the node's buckets, with the credentials in use. They are nil for a
	// directory.
	LayerBucket, BackupBucket, ReplicaBucket *bucket.Bucket
	// RegionBucket returns the bucket of an entry of InUse.Regions.
	RegionBucket func(region string) *bucket.Bucket
	// Layers and Backups are the released fields for S3. If set, they replace LayerBucket and BackupBucket.
	Layers, Backups *s3.Store
	// Now is the node's wall clock. The default is time.Now.
	Now func() time.Time
}

// Node runs the checks inside a node, on request of an operator or another node. It is safe for concurrent use.
type Node struct {
	checkupv1.UnimplementedCheckupServiceServer
	Config
	checker checker
	// busy is read-locked by running diagnoses. Run locks it permanently at shutdown.
	busy sync.RWMutex
}

// NewNode returns a Node and registers its service for other nodes. Call it before the cluster node runs.
func NewNode(c Config) *Node {
	if c.Now == nil {
		c.Now = time.Now
	}
	if c.Layers != nil {
		c.LayerBucket = bucket.OfS3(c.Layers)
	}
	if c.Backups != nil {
		c.BackupBucket = bucket.OfS3(c.Backups)
	}
	n := &Node{Config: c}
	if host := c.Cluster.Transport(); host != nil {
		checkupv1.RegisterCheckupServiceServer(host.Registrar(), n)
	}
	return n
}

// Run blocks until ctx is canceled and running diagnoses have removed their test data. Later requests are rejected.
func (n *Node) Run(ctx context.Context) error {
	<-ctx.Done()
	n.busy.Lock()
	return nil
}

func errShuttingDown() error { return refusal.Unavailable("the node is shutting down") }

// Clock implements CheckupService.
func (n *Node) Clock(context.Context, *checkupv1.ClockRequest) (*checkupv1.ClockResponse, error) {
	return &checkupv1.ClockResponse{Now: timestamppb.New(n.Now())}, nil
}

// Checkup implements CheckupService.
func (n *Node) Checkup(ctx context.Context, req *checkupv1.CheckupRequest) (*checkupv1.CheckupResponse, error) {
	if req.GetSettingsOnly() {
		return &checkupv1.CheckupResponse{Shared: n.sharedSettings(ctx)}, nil
	}
	if !n.busy.TryRLock() {
		return nil, refusal.ToStatus(errShuttingDown())
	}
	defer n.busy.RUnlock()
	return n.checkup(ctx), nil
}

func (n *Node) checkup(ctx context.Context) *checkupv1.CheckupResponse {
	t := target{
		config: n.InUse, now: n.Now,
		layers:  func() (*bucket.Bucket, error) { return n.LayerBucket, nil },
		backups: func() (*bucket.Bucket, error) { return n.BackupBucket, nil },
		replica: func() (*bucket.Bucket, error) { return n.ReplicaBucket, nil },
		region: func(r config.RegionConfig) bucketOpener {
			return func() (*bucket.Bucket, error) { return n.RegionBucket(r.Name), nil }
		},
		space: func() (disk.Figures, error) { return n.Cluster.Space(), nil },
	}
	out := &checkupv1.CheckupResponse{}
	var wg sync.WaitGroup // timeouts are ignored: if these calls hang, so does a check, which reports it
	wg.Go(func() { out.Shared, _ = runShared(ctx, &n.checker, "shared", n.sharedSettings) })
	wg.Go(func() { out.Links, _ = runShared(ctx, &n.checker, "links", n.checkLinks) })
	checks := append(t.checks(), check{"node", "the node's state", n.checkHealth}, check{"config", configFiles, n.checkConfig})
	checks = append(checks, check{"upgrade", "the node's state", n.checkUpgrade})
	out.Findings = n.checker.run(ctx, checks)
	wg.Wait()
	return out
}

// ownStatus returns the status for this node's checks. Only the node that compares the results needs the jobs.
func (n *Node) ownStatus(ctx context.Context) (*adminv1.GetStatusResponse, error) {
	if n.NodeStatus == nil {
		return n.Status(ctx)
	}
	return n.NodeStatus(ctx), nil
}

func (n *Node) checkHealth(ctx context.Context) findings {
	s, err := n.ownStatus(ctx)
	if err != nil {
		return problem("node", "cannot report its status (%v): check its log", err)
	}
	out := slices.Concat(diagnoseNode(s), n.checkAnonymous(ctx), n.checkAccounts(ctx), n.checkRestorePause(ctx))
	if n.Remotes != nil {
		for _, text := range n.Remotes() {
			out = append(out, warning("remote", "%s", text)...)
		}
	}
	if n.RemoteNotices != nil {
		for _, remote := range n.RemoteNotices() {
			out = append(out, warning("remote", "%s", remote.GetText()).withOrigin(remote.GetOrigin())...)
		}
	}
	return append(out, ok("limits", "%v", n.InUse.Limits.Given)...)
}

const configFiles = "the configuration, or a file that it refers to,"

// checkConfig validates the configuration that the next start would read, and reports changes that need a restart.
func (n *Node) checkConfig(ctx context.Context) findings {
	s := n.Settings
	if s.Read == nil || s.Once() != "" {
		return note("config", "not checked, because it was read from a pipe")
	}
	current, err := s.Read()
	if err != nil {
		return configProblems(err)
	}
	var out findings
	if needRestart := s.NeedRestart(current); len(needRestart) > 0 {
		out = warning("config", "%s", RestartAdvice(needRestart))
	}
	return slices.Concat(out, diagnoseConfig(ctx, current, s.Host))
}

// RestartAdvice describes settings whose changes need a restart.
func RestartAdvice(settings []string) string {
	return "changed since the node started, and not applied yet: " + strings.Join(settings, ", ") + ": restart the node, or undo the change"
}

// sharedSettings returns this node's values of the settings that should be the same on all nodes.
func (n *Node) sharedSettings(context.Context) map[string]string {
	out := map[string]string{}
	if first := n.Settings.First; first != nil {
		out = first.Shared()
	}
	if n.Htpasswd != nil {
		out["the content of auth.htpasswd.path"] = n.Htpasswd()
	} else {
		users := n.Users()
		usersSum := sha256.Sum256([]byte(strings.Join(users, ":")))
		out["the list of users in auth.htpasswd.path"] = fmt.Sprintf("%d names (sum %.4x)", len(users), usersSum)
	}
	if t := n.Cluster.Trust(); t != nil {
		out["cluster.secretfile (see `pontoon cluster trust`)"] = strings.Join(t.SecretIDs(), " and ")
	}
	return out
}
