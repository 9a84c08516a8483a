package doctor

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/fs"
	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cluster/disk"
	"github.com/pontoon-registry/pontoon/cluster/owner"
	"github.com/pontoon-registry/pontoon/cmd/config"
)

// target holds the inputs of the checks that can run both inside a node and in the command's process.
type target struct {
	config *config.Config
	// layers, backups and replica are called only if the configuration has a bucket for them.
	layers, backups, replica bucketOpener
	region                   func(config.RegionConfig) bucketOpener
	now                      func() time.Time
	space                    func() (disk.Figures, error)
	// outsideNode is set if the checks do not run in the node's process.
	outsideNode bool
	// standby is set for a standby node. It has no Raft data, and must not write to its store, which is a replica.
	standby bool
}

// asNodeUser runs a check that writes files. Outside the node, it runs it as the owner of the data directory.
func (t target) asNodeUser(fn func() findings) findings {
	if t.outsideNode {
		return asOwnerOf(t.config.Cluster.DataDir, fn)
	}
	return fn()
}

func (t target) checks() []check {
	data := t.config.Cluster.DataDir
	all := []check{
		{"disk", data, t.checkSpace},
		{"fsync", data, t.checkFsync},
		{"backup", "the backup storage", t.checkBackup},
		{"marker", "the marker location", t.checkMarkerLocations},
	}
	if !t.standby {
		all = append(all, check{"data", data + " or the store", t.checkDataDir}, check{"store", "the store", t.checkStore})
	}
	if t.config.Storage.IsBucket() {
		all = append(all, check{"bucket", "the bucket", t.checkBucketSettings}, check{"clock", "the bucket", t.checkStoreClock})
	}
	if t.config.Replica.Storage.IsBucket() {
		all = append(all, check{"bucket", "the replica", t.checkReplicaSettings})
	}
	all = append(all, t.regionChecks()...)
	if t.config.Auth.Has("ldap") {
		all = append(all, check{"ldap", "the directory", t.checkLDAP})
	}
	if len(t.config.Auth.OIDC) > 0 {
		all = append(all, check{"issuers", "an issuer or its files", t.checkIssuers})
	}
	return all
}

// checkDataDir checks that the data directory belongs to a member. An empty directory looks the same before the first
// start and after data loss, so the store's ownership marker decides whether a cluster has existed.
func (t target) checkDataDir(ctx context.Context) findings {
	c := t.config.Cluster
	if err := cluster.ExamineDirectory(c.DataDir, c.ID); err != nil {
		return problem("data", "%v", err)
	}
	if err := cluster.HasState(c.DataDir); errors.Is(err, cluster.ErrHasState) && !errors.Is(err, cluster.ErrUnclaimed) {
		return ok("data", "the data directory has the node's identity and log")
	}
	advice := "the node joins as a new member if a majority of the other nodes is running. " +
		"Without a majority, see `pontoon cluster recover --help`. " +
		"If all disks are lost, see `pontoon backup restore --help`"
	if c.Alone() {
		advice = "see `pontoon backup restore --help`"
	}
	if id := t.storeOwner(ctx); id != "" {
		return problem("data",
			"%s has no node data, but cluster %s has used the storage: unless this host is new, the data directory was lost. "+
				"Mount or restore it. Otherwise, %s", c.DataDir, id, advice)
	}
	return warning("data", "%s has no data yet, which is normal until a new node has formed or joined its cluster. "+
		"If this node has run before, check that its disk is mounted", c.DataDir)
}

// storeOwner returns the ID of the cluster that owns the store. It returns "" if there is none, or if the store cannot be
// read, which the store check reports.
func (t target) storeOwner(ctx context.Context) string {
	var objects blobs.Objects
	if t.config.Storage.IsBucket() {
		s, err := t.layers()
		if err != nil {
			return ""
		}
		objects = s
	} else {
		s, err := fs.Open(ctx, fs.Config{Root: t.config.Storage.Filesystem.RootDirectory, Existing: true})
		if err != nil {
			return ""
		}
		defer func() { _ = s.Close() }() // read-only
		objects = s
	}
	id, _, _ := owner.MarkIn(objects, slog.New(slog.DiscardHandler)).Owner(ctx)
	return id
}

// diagnoseConfig reports what `pontoon config check` would.
func diagnoseConfig(ctx context.Context, l *config.Loaded, h config.Host) findings {
	out := ok("config", "valid: a node can start with it")
	if err := l.Examine(ctx, h, config.Asked); err != nil {
		out = configProblems(err)
	}
	for _, n := range l.Notices {
		level := levelNote
		if slices.Contains(l.Warnings, n) {
			level = LevelWarning
		}
		out = append(out, newFinding(level, "config", "%s", n)...)
	}
	return out
}

func configProblems(err error) (out findings) {
	var configErr *config.Error
	if !errors.As(err, &configErr) {
		return problem("config", "%v", err)
	}
	for _, p := range configErr.Problems {
		out = append(out, problem("config", "the node would fail to start: %s", p)...)
	}
	return out
}
