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

// patient is what is examined in the same way by a node and without one.
type patient struct {
	config *config.Config
	// layers and backups are asked only where the configuration names a bucket.
	layers, backups opener
	now             func() time.Time
	space           func() (disk.Figures, error)
	// visiting: this process is not the node's.
	visiting bool
}

// writing runs a check that writes files.
func (p patient) writing(look func() findings) findings {
	if p.visiting {
		return asOwnerOf(p.config.Cluster.DataDir, look)
	}
	return look()
}

func (p patient) checks() []check {
	data := p.config.Cluster.DataDir
	all := []check{
		{"data", data + " or the store", p.data},
		{"disk", data, func(context.Context) findings { return judgeSpace(p.space()) }},
		{"fsync", data, p.fsync},
		{"store", "the store", p.store},
		{"backup", "the backup storage", p.backup},
	}
	if p.config.Storage.Driver == "s3" {
		all = append(all, check{"bucket", "the bucket", p.bucket}, check{"clock", "the bucket", p.storeClock})
	}
	if p.config.Auth.Has("ldap") {
		all = append(all, check{"ldap", "the directory", p.ldap})
	}
	if len(p.config.Auth.OIDC) > 0 {
		all = append(all, check{"issuers", "an issuer or its files", p.issuers})
	}
	return all
}

// data looks whether the data directory is a member's. An empty one looks the same before the first start and after a loss; the
// owner mark in the store tells whether there was a cluster.
func (p patient) data(ctx context.Context) findings {
	c := p.config.Cluster
	if err := cluster.ExamineDirectory(c.DataDir, c.ID); err != nil {
		return problem("data", "%v", err)
	}
	if err := cluster.HasState(c.DataDir); errors.Is(err, cluster.ErrHasState) && !errors.Is(err, cluster.ErrUnclaimed) {
		return ok("data", "the data directory has the node's identity and log")
	}
	way := "the node joins as a new member if a majority of the other nodes is running. Without a majority, see `pontoon cluster recover --help`. " +
		"If all disks are lost, see `pontoon snapshot restore --help`"
	if c.Alone() {
		way = "see `pontoon snapshot restore --help`"
	}
	if id := p.owner(ctx); id != "" {
		return problem("data", "%s has no node data, but cluster %s has used the storage: unless this host is new, the data directory was lost. "+
			"Mount or restore it. Otherwise, %s", c.DataDir, id, way)
	}
	return warning("data", "%s has no data yet, which is normal until a new node has formed or joined its cluster. "+
		"If this node has run before, check that its disk is mounted", c.DataDir)
}

// owner is the cluster that the store belongs to. It is empty also where the store does not tell, which its own check reports.
func (p patient) owner(ctx context.Context) string {
	var objects blobs.Objects
	if p.config.Storage.Driver == "s3" {
		s, err := p.layers()
		if err != nil {
			return ""
		}
		objects = s
	} else {
		s, err := fs.Open(ctx, fs.Config{Root: p.config.Storage.Filesystem.RootDirectory, Existing: true})
		if err != nil {
			return ""
		}
		defer func() { _ = s.Close() }() // only read
		objects = s
	}
	id, _, _ := owner.MarkIn(objects, slog.New(slog.DiscardHandler)).Owner(ctx)
	return id
}

// judgeConfig tells what `config check` would.
func judgeConfig(ctx context.Context, l *config.Loaded, h config.Host) findings {
	out := ok("config", "valid: a node can start with it")
	if err := l.Examine(ctx, h, config.Asked); err != nil {
		out = refused(err)
	}
	for _, n := range l.Notices {
		level := levelNote
		if slices.Contains(l.Warnings, n) {
			level = LevelWarning
		}
		out = append(out, found(level, "config", "%s", n)...)
	}
	return out
}

func refused(err error) (out findings) {
	var wrong *config.Error
	if !errors.As(err, &wrong) {
		return problem("config", "%v", err)
	}
	for _, p := range wrong.Problems {
		out = append(out, problem("config", "the node would fail to start: %s", p)...)
	}
	return out
}
