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

// guardedPlace is a place of backups that has shown that it refuses to write over an object: some take the condition and
// ignore it, or forget it where writes come at once, and there two clusters could write one backup. Such a place is refused
// before anything is in it, unless this cluster has backups there already: then it goes on, and says so.
type guardedPlace struct {
	blobs.Archive
	log *slog.Logger

	// mu guards shown, and lets nobody write meanwhile.
	mu    sync.Mutex
	shown bool
}

// errUnguarded: the place of backups has no conditional writes.
var errUnguarded = errors.New("the backup location does not support conditional writes, so a backup could be overwritten: " +
	"set backup.s3 to another bucket, or backup.directory to a directory")

func guarded(archive blobs.Archive, log *slog.Logger) blobs.Archive {
	return &guardedPlace{Archive: archive, log: log}
}

// Put implements blobs.Archive.
func (p *guardedPlace) Put(ctx context.Context, name string, body []byte) error {
	if err := p.prove(ctx, name); err != nil {
		return err
	}
	return p.Archive.Put(ctx, name, body)
}

// prove answers nil where the object may be written, once and for all.
func (p *guardedPlace) prove(ctx context.Context, name string) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.shown {
		return nil
	}
	guards, err := p.guards(ctx)
	if err != nil {
		return err
	}
	if !guards {
		earlier, err := p.hasOthers(ctx, name)
		if err != nil {
			return fmt.Errorf("look for earlier backups: %w", err)
		}
		if !earlier {
			return errUnguarded
		}
		p.log.Warn("the backup location ignores conditional writes: backups continue, but another cluster could overwrite them, " +
			"and old backups are never deleted; set another location in backup.s3 or backup.directory")
	}
	p.shown = true
	return nil
}

// guards has two writes at once, and a later one, compete for a name that nobody else has: one must win.
func (p *guardedPlace) guards(ctx context.Context) (bool, error) {
	name := "pontoon-probe/" + strings.ToLower(rand.Text())
	defer func() { _ = p.Delete(context.WithoutCancel(ctx), name) }() // a few bytes that nobody reads
	put := func(body string) error { return p.Archive.Put(ctx, name, []byte(body)) }
	var first, second error
	var racing sync.WaitGroup
	racing.Go(func() { first = put("one") })
	racing.Go(func() { second = put("two") })
	racing.Wait()
	won := 0
	for _, err := range []error{first, second, put("three")} {
		switch {
		case err == nil:
			won++
		case errors.Is(err, blobs.ErrUnsupported):
			return false, fmt.Errorf("%w: %w", errUnguarded, err)
		case !errors.Is(err, blobs.ErrExists):
			return false, fmt.Errorf("check whether the backup location supports conditional writes: %w", err)
		}
	}
	return won == 1, nil
}

// hasOthers says whether the place has more of the cluster that an object is of: its id is the second element of each name.
func (p *guardedPlace) hasOthers(ctx context.Context, name string) (bool, error) {
	elements := strings.SplitAfterN(name, "/", 3)
	for o, err := range p.List(ctx, strings.Join(elements[:min(2, len(elements))], ""), "") {
		if err != nil || o.Key != name {
			return err == nil, err
		}
	}
	return false, nil
}

// guardedArchive is a place of backups that is looked at before each call: a backup in a directory that is not mounted, or
// beside the layers in a store that is not the cluster's, is none.
type guardedArchive struct {
	blobs.Archive
	look func() error
}

// guardedAll joins looks; the first that finds something wrong counts.
func guardedAll(archive blobs.Archive, looks ...func() error) blobs.Archive {
	return &guardedArchive{archive, func() error {
		for _, look := range looks {
			if err := look(); err != nil {
				return fmt.Errorf("%w: %w: backup location: %w", blobs.ErrRefused, blobs.ErrUnavailable, err)
			}
		}
		return nil
	}}
}

// Put implements blobs.Archive.
func (g *guardedArchive) Put(ctx context.Context, name string, body []byte) error {
	if err := g.look(); err != nil {
		return err
	}
	return g.Archive.Put(ctx, name, body)
}

// Get implements blobs.Archive.
func (g *guardedArchive) Get(ctx context.Context, name string) ([]byte, error) {
	if err := g.look(); err != nil {
		return nil, err
	}
	return g.Archive.Get(ctx, name)
}

// List implements blobs.Archive.
func (g *guardedArchive) List(ctx context.Context, prefix, after string) iter.Seq2[blobs.Object, error] {
	if err := g.look(); err != nil {
		return func(yield func(blobs.Object, error) bool) { yield(blobs.Object{}, err) }
	}
	return g.Archive.List(ctx, prefix, after)
}

// Delete implements blobs.Archive.
func (g *guardedArchive) Delete(ctx context.Context, names ...string) error {
	if err := g.look(); err != nil {
		return err
	}
	return g.Archive.Delete(ctx, names...)
}
