// Package importer copies images into Pontoon from another registry or an OCI layout. It implements `pontoon import
// registry` and `pontoon import layout`.
//
// The calling process reads the source, with the credentials and network access of its user. It pushes through the
// distribution API on a node's admin socket or at --registry. A node therefore validates an import like any other push,
// and opens no connections for it.
//
// # Guarantees
//
//   - Except in a dry run, an import succeeds only if a comparison after the copy finds all selected images equal on both
//     sides.
//   - Nothing is deleted on either side.
//
// # Non-guarantees
//
//   - No progress is saved. A repeated import skips the content that the target already has.
package importer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"strings"
	"time"

	"connectrpc.com/connect"

	"github.com/pontoon-registry/pontoon/blobs/ecr"
	"github.com/pontoon-registry/pontoon/cmd/layout"
	"github.com/pontoon-registry/pontoon/cmd/remote"
	"github.com/pontoon-registry/pontoon/meta"
)

// Options selects the images to import and controls how they are copied.
type Options struct {
	// Images and Exclude have entries of the form NAME, NAME:TAG or, only in Images, NAME@DIGEST. Names and tags can be patterns.
	// Empty Images selects all images.
	Images, Exclude []string
	// Rename has entries of the form OLD=NEW. Prefix is added to every repository name after renaming.
	Rename []string
	Prefix string
	// Overwrite replaces tags that point to a different image in the target.
	Overwrite bool
	// DryRun reports what would be copied without changing anything.
	DryRun bool
	// Parallel is the number of images, and of layers, that are copied at the same time.
	Parallel int
	// RetryTimeout is how long to retry while the source or target is unavailable.
	RetryTimeout time.Duration
	// RequestsPerSecond limits the requests to a source registry; 0 means no limit.
	RequestsPerSecond float64
}

// Importer describes one import into Pontoon. All fields except Registry, ECR and ShowJSON are required, and FindSocket
// is needed only if Registry has no address.
type Importer struct {
	Options
	// Registry is the target. If it has no address, the target is the node whose admin socket FindSocket returns.
	Registry   remote.Config
	FindSocket func(context.Context) (dial func(context.Context) (net.Conn, error), err error)
	// ECR, if set, logs in to a source registry with AWS credentials. Its URL is ignored.
	ECR *ecr.Config
	// Stdout and Stderr receive the text report.
	Stdout, Stderr io.Writer
	// ShowJSON, if set, prints a summary that replaces the text report.
	ShowJSON func(any) error
	// ShowProgress replaces the progress line, and ClearProgress removes it. Both must be safe for concurrent use.
	ShowProgress  func(string)
	ClearProgress func()
}

// InvalidError reports an invalid argument or option.
type InvalidError struct{ error }

func (e *InvalidError) Unwrap() error { return e.error }

func invalidf(format string, args ...any) error { return &InvalidError{fmt.Errorf(format, args...)} }

// Agent is the User-Agent of an import. Nodes do not count its requests as pulls.
const Agent = "pontoon-import"

// maxParallel is the maximum value of --parallel.
const maxParallel = 64

// newRun validates the options, without network access, and returns a run for them.
func (imp Importer) newRun() (*run, error) {
	switch {
	case imp.Parallel < 1 || imp.Parallel > maxParallel:
		return nil, invalidf("--parallel: got %d, expected 1 to %d", imp.Parallel, maxParallel)
	case imp.RetryTimeout < 0:
		return nil, invalidf("--retry-timeout: got %v, expected 0 or more", imp.RetryTimeout)
	}
	if err := imp.sourceLimits().Validate(); err != nil {
		return nil, invalidf("--requests: %w", err)
	}
	r := &run{Options: imp.Options}
	var errs [3]error
	r.wanted, errs[0] = parseSelectors(imp.Images)
	r.excluded, errs[1] = parseExclusions(imp.Exclude)
	r.names, errs[2] = parseNameMapping(imp.Prefix, imp.Rename)
	if err := cmp.Or(errs[:]...); err != nil {
		return nil, invalidf("%w", err)
	}
	return r, nil
}

func (imp Importer) openLayout(ctx context.Context, c layout.Config) (*layout.Layout, error) {
	defer imp.ClearProgress()
	imp.ShowProgress("reading the layout")
	l, err := layout.Open(ctx, c)
	switch {
	case err == nil:
		return l, nil
	case errors.Is(err, layout.ErrNameless):
		return nil, invalidf("%w: specify a repository with --as NAME", err)
	case errors.Is(err, fs.ErrNotExist):
		return nil, connect.NewError(connect.CodeNotFound, errors.New(sanitize(err.Error())))
	}
	return nil, errors.New(sanitize(c.Path + ": " + err.Error()))
}

// FromRegistry imports from the registry at address. If caFile is empty, the system's and docker's CA certificates are trusted.
func (imp Importer) FromRegistry(ctx context.Context, address, caFile string) error {
	r, err := imp.newRun()
	if err != nil {
		return err
	}
	source, err := imp.openSource(ctx, address, caFile)
	if err != nil {
		return err
	}
	defer source.close()
	target, err := imp.openTarget(ctx)
	if err != nil {
		return err
	}
	defer target.close()
	return imp.finish(ctx, r, source, target)
}

// FromLayout imports from the OCI layout or archive at path, or from stdin if path is "-". If as is not empty, it is the NAME or
// NAME:TAG that the images get.
func (imp Importer) FromLayout(ctx context.Context, path, as string, stdin io.Reader) error {
	r, err := imp.newRun()
	if err != nil {
		return err
	}
	c, tagged := layout.Config{Path: path, Stdin: stdin}, false
	c.Repository, c.Tag, tagged = strings.Cut(as, ":")
	invalidName := as != "" && meta.ParseRepository(c.Repository) != nil
	invalidTag := tagged && meta.ParseTag(c.Tag) != nil
	if invalidName || invalidTag {
		return invalidf("--as: got %q, expected NAME or NAME:TAG, the name in lower case and without a registry", as)
	}
	target, err := imp.openTarget(ctx) // fail early: unpacking an archive may take long
	if err != nil {
		return err
	}
	defer target.close()
	source, err := imp.openLayout(ctx, c)
	if err != nil {
		return err
	}
	defer func() { _ = source.Close() }() // it was only read
	return imp.finish(ctx, r, source, target)
}

// finish runs the import and reports how far it got, even if it was interrupted.
func (imp Importer) finish(ctx context.Context, r *run, source imageSource, target *registry) error {
	r.report = newReport(imp)
	r.source, r.target = source, target
	return r.report.end(r.copyAndCompare(ctx))
}
