package server

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"strings"
	"sync"

	"github.com/pontoon-registry/pontoon/blobs"
)

// probedArchive is a blobs.Archive that checks, before its first write, that the backup location supports conditional
// writes. Some services ignore the condition, always or for concurrent writes, so two clusters could write the same
// backup. Such a location is rejected unless this cluster already has backups in it. In that case, backups continue with
// a warning.
type probedArchive struct {
	blobs.Archive
	log *slog.Logger

	// mu guards accepted, and blocks writes while the probe runs.
	mu       sync.Mutex
	accepted bool
}

// errNoConditionalWrites reports that the backup location does not support conditional writes.
var errNoConditionalWrites = errors.New("the backup location does not support conditional writes, so a backup could be overwritten: " +
	"set backup.s3 to another bucket, or backup.directory to a directory")

func withWriteProbe(archive blobs.Archive, log *slog.Logger) blobs.Archive {
	return &probedArchive{Archive: archive, log: log}
}

// Put implements blobs.Archive.
func (p *probedArchive) Put(ctx context.Context, name string, body []byte) error {
	if err := p.ensureAccepted(ctx, name); err != nil {
		return err
	}
	return p.Archive.Put(ctx, name, body)
}

// ensureAccepted returns nil if the object name may be written. After its first success it does not probe again.
func (p *probedArchive) ensureAccepted(ctx context.Context, name string) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.accepted {
		return nil
	}
	supported, err := p.supportsConditionalWrites(ctx)
	if err != nil {
		return err
	}
	if !supported {
		earlier, err := p.hasEarlierBackups(ctx, name)
		if err != nil {
			return fmt.Errorf("look for earlier backups: %w", err)
		}
		if !earlier {
			return errNoConditionalWrites
		}
		p.log.Warn("the backup location ignores conditional writes: backups continue, but another cluster could overwrite them, " +
			"and old backups are never deleted; set another location in backup.s3 or backup.directory")
	}
	p.accepted = true
	return nil
}

// supportsConditionalWrites writes a new object three times, twice concurrently and once afterwards, and reports whether
// exactly one write succeeded.
func (p *probedArchive) supportsConditionalWrites(ctx context.Context) (bool, error) {
	name := "pontoon-probe/" + strings.ToLower(rand.Text())
	defer func() { _ = p.Delete(context.WithoutCancel(ctx), name) }() // a leftover probe object is harmless
	put := func(body string) error { return p.Archive.Put(ctx, name, []byte(body)) }
	var first, second error
	var wg sync.WaitGroup
	wg.Go(func() { first = put("one") })
	wg.Go(func() { second = put("two") })
	wg.Wait()
	succeeded := 0
	for _, err := range []error{first, second, put("three")} {
		switch {
		case err == nil:
			succeeded++
		case errors.Is(err, blobs.ErrUnsupported):
			return false, fmt.Errorf("%w: %w", errNoConditionalWrites, err)
		case !errors.Is(err, blobs.ErrExists):
			return false, fmt.Errorf("check whether the backup location supports conditional writes: %w", err)
		}
	}
	return succeeded == 1, nil
}

// hasEarlierBackups reports whether the location has other objects of the cluster that the object name belongs to. The
// cluster ID is the second element of each name.
func (p *probedArchive) hasEarlierBackups(ctx context.Context, name string) (bool, error) {
	elements := strings.SplitAfterN(name, "/", 3)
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
