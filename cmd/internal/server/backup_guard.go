package server

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"strings"
	"sync"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/cluster/backup"
	"github.com/pontoon-registry/pontoon/cluster/owner"
)

// probedArchive is a blobs.Archive that checks, before its first write, whether the backup location supports conditional
// writes. Some services ignore the condition, always or for concurrent writes, so two copies of a cluster could write the same
// backup. Such a location is accepted if this cluster owns the layer store, which only one copy does, or already has backups in
// it. Each write then looks for the object first.
type probedArchive struct {
	blobs.Archive
	owns func(context.Context) error
	log  *slog.Logger

	// mu guards the fields below, and blocks writes while the probe runs.
	mu               sync.Mutex
	probed, accepted bool
	// overwrites is true if the location failed the probe.
	overwrites bool
}

// errNoConditionalWrites reports that the backup location does not support conditional writes.
var errNoConditionalWrites = errors.New("the backup location does not support conditional writes, " +
	"so only the owner of the layer store may write to it")

func withWriteProbe(archive blobs.Archive, owns func(context.Context) error, log *slog.Logger) blobs.Archive {
	return &probedArchive{Archive: archive, owns: owns, log: log}
}

// Put implements blobs.Archive.
func (p *probedArchive) Put(ctx context.Context, name string, body []byte) error {
	overwrites, err := p.ensureAccepted(ctx, name)
	if err != nil {
		return err
	}
	if overwrites {
		if _, err := p.Get(ctx, name); err == nil {
			return fmt.Errorf("put %s: %w", name, blobs.ErrExists)
		} else if !errors.Is(err, blobs.ErrNotFound) {
			return err
		}
	}
	return p.Archive.Put(ctx, name, body)
}

// ensureAccepted returns no error if the object name may be written, and reports whether the location overwrites objects.
func (p *probedArchive) ensureAccepted(ctx context.Context, name string) (overwrites bool, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.probed {
		err := owner.ProbeArchive(ctx, p.Archive)
		if err != nil && !errors.Is(err, blobs.ErrUnsupported) {
			return false, fmt.Errorf("check whether the backup location supports conditional writes: %w", err)
		}
		p.probed, p.accepted, p.overwrites = true, err == nil, err != nil
	}
	if p.accepted {
		return p.overwrites, nil
	}
	if notOwner := p.owns(ctx); notOwner != nil {
		earlier, err := p.hasEarlierBackups(ctx, name)
		switch {
		case err != nil:
			return false, fmt.Errorf("look for earlier backups: %w", err)
		case !earlier:
			return false, fmt.Errorf("%w; set backup.s3 or backup.directory to another location, or solve this: %w",
				errNoConditionalWrites, notOwner)
		}
		p.log.Warn("the backup location ignores conditional writes: backups continue, but another cluster could overwrite them, "+
			"and old backups are deleted only while this cluster owns the layer store", "why", notOwner)
	}
	p.accepted = true
	return true, nil
}

// hasEarlierBackups reports whether the location has other objects of the cluster that the object name belongs to. The
// cluster ID is the second element of each name.
func (p *probedArchive) hasEarlierBackups(ctx context.Context, name string) (bool, error) {
	elements := strings.SplitAfterN(strings.Replace(name, backup.GuestSuffix, "", 1), "/", 3)
	for o, err := range p.List(ctx, strings.Join(elements[:min(2, len(elements))], ""), "") {
		if err != nil || o.Key != name {
			return err == nil, err
		}
	}
	return false, nil
}

// checkedArchive is a blobs.Archive that runs a check before each call. It keeps backups out of a directory that is not
// mounted, and out of a layer store that is not the cluster's.
type checkedArchive struct {
	blobs.Archive
	check func() error
}

// withChecks returns an archive whose calls fail as unavailable, with the first error, if any of the checks fails.
func withChecks(archive blobs.Archive, checks ...func() error) blobs.Archive {
	return &checkedArchive{archive, func() error {
		for _, check := range checks {
			if err := check(); err != nil {
				return fmt.Errorf("%w: %w: backup location: %w", blobs.ErrRefused, blobs.ErrUnavailable, err)
			}
		}
		return nil
	}}
}

// Put implements blobs.Archive.
func (a *checkedArchive) Put(ctx context.Context, name string, body []byte) error {
	if err := a.check(); err != nil {
		return err
	}
	return a.Archive.Put(ctx, name, body)
}

// Get implements blobs.Archive.
func (a *checkedArchive) Get(ctx context.Context, name string) ([]byte, error) {
	if err := a.check(); err != nil {
		return nil, err
	}
	return a.Archive.Get(ctx, name)
}

// List implements blobs.Archive.
func (a *checkedArchive) List(ctx context.Context, prefix, after string) iter.Seq2[blobs.Object, error] {
	if err := a.check(); err != nil {
		return func(yield func(blobs.Object, error) bool) { yield(blobs.Object{}, err) }
	}
	return a.Archive.List(ctx, prefix, after)
}

// Delete implements blobs.Archive.
func (a *checkedArchive) Delete(ctx context.Context, names ...string) error {
	if err := a.check(); err != nil {
		return err
	}
	return a.Archive.Delete(ctx, names...)
}
