package importer

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/pontoon-registry/pontoon/blobs/remote"
	"github.com/pontoon-registry/pontoon/cluster/transfer"
	"github.com/pontoon-registry/pontoon/meta"
)

// run is one import. It walks the source twice: first to copy, then to compare.
type run struct {
	Options
	wanted, excluded []selector
	names            nameMapping
	source           imageSource
	target           *registry
	report           *report
	// signatures maps each listed repository to the set of its tags that are attached to another image, such as cosign's.
	signatures sync.Map
	// undatedSource is set once the source has turned out not to report push times.
	undatedSource atomic.Bool
}

// resumableSize is the size from which a layer is uploaded in chunks, so that it can be resumed. One request is faster.
const resumableSize = 64 << 20

// sessionDirectory returns the directory for the addresses of unfinished uploads, or "" if the user has no cache directory.
func sessionDirectory() string {
	dir, err := os.UserCacheDir()
	if err != nil {
		return ""
	}
	return filepath.Join(dir, "pontoon", "import-uploads")
}

// copyAndCompare runs the import, and returns an error only if it ended early. Problems with single images are in the
// report.
func (r *run) copyAndCompare(ctx context.Context) error {
	copier := transfer.New(transfer.Config{
		Source: listedSource{r.source, &r.signatures}, Target: pontoonTarget{r.target},
		Parallel: r.Parallel, Patience: r.RetryTimeout, Dry: r.DryRun, Sent: r.report.sent, PushTime: r.pushTime,
		Uploads: transfer.NewUploadsInDirectory(r.target.client, sessionDirectory(), resumableSize),
	})
	err := r.walk(ctx, func(ctx context.Context, im transfer.Image) error {
		if source, ok := r.source.(*registry); ok {
			ctx = context.WithValue(ctx, sourceKey{}, source.client.Host()+"/"+im.From)
		}
		result, err := copier.Copy(ctx, im)
		if errors.Is(err, transfer.ErrGone) && result.Digest == "" && !r.isNamedExactly(im) {
			r.report.skip(im, "the source lists this tag, but cannot return it")
			return nil
		}
		r.report.copied(im, result, err)
		return err
	})
	if err != nil || r.DryRun {
		return err
	}
	r.report.comparing()
	return r.walk(ctx, func(ctx context.Context, im transfer.Image) error {
		if r.report.isReported(im) {
			return nil
		}
		err := transfer.Insist(ctx, r.RetryTimeout, func() error { return r.compare(ctx, im) })
		if err == nil {
			r.report.equal()
		}
		return err
	})
}

// isNamedExactly reports whether an image was selected by its exact name rather than by a pattern.
func (r *run) isNamedExactly(im transfer.Image) bool {
	return slices.ContainsFunc(r.wanted, func(s selector) bool { return s.name == im.From && s.tag == im.Tag })
}

// errChanged reports that the comparison found a difference after a successful copy.
var errChanged = errors.New("it was pushed, moved or deleted during the import")

func (r *run) compare(ctx context.Context, im transfer.Image) error {
	if im.Tag == "" {
		_, err := r.target.Manifest(ctx, im.To, im.Digest)
		if transfer.Absent(err) {
			return fmt.Errorf("%w: it is missing from this registry", errChanged)
		}
		return err
	}
	atSource, err := r.source.Resolve(ctx, im.From, im.Tag)
	if transfer.Absent(err) {
		return fmt.Errorf("%w: the source no longer has it", errChanged)
	}
	if err != nil {
		return err
	}
	switch inTarget, err := r.target.Resolve(ctx, im.To, im.Tag); {
	case transfer.Absent(err):
		return fmt.Errorf("%w: it is missing from this registry", errChanged)
	case err == nil && inTarget != atSource:
		return fmt.Errorf("%w: it is %s here, and %s at the source", errChanged, inTarget, atSource)
	default:
		return err
	}
}

// walk calls visit for each selected image, in parallel. It keeps the tags of only one repository in memory at a time.
func (r *run) walk(ctx context.Context, visit func(context.Context, transfer.Image) error) error {
	repositories, err := r.repositories(ctx)
	if err != nil {
		return err
	}
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(r.Parallel + 1)
	g.Go(func() error {
		matched := map[string]bool{}
		for i, repository := range repositories {
			r.report.startRepository(i+1, len(repositories))
			images, err := r.images(ctx, repository, matched)
			if err := r.handleError(ctx, repository, err); err != nil {
				return err
			}
			for _, im := range images {
				if ctx.Err() != nil {
					return context.Cause(ctx)
				}
				g.Go(func() error { return r.handleError(ctx, imageName(im), visit(ctx, im)) })
			}
		}
		for _, s := range r.wanted {
			if !matched[s.text] {
				r.report.problem(s.text, errUnmatched)
			}
		}
		return nil
	})
	return g.Wait()
}

var errUnmatched = fmt.Errorf("%w: no image matches this name", transfer.ErrGone)

// handleError records the error of one image or repository. It returns an error, which ends the import, if the remaining
// images would fail in the same way, each after its own retry timeout.
func (r *run) handleError(ctx context.Context, name string, err error) error {
	if source, ok := r.source.(*registry); ok {
		err = source.adviseLogin(ctx, err)
	}
	switch {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case errors.Is(err, remote.ErrLimited), transfer.Passing(err) && !r.bothRespond(ctx):
		return fmt.Errorf("%s: %w", name, err)
	}
	if r.report.problem(name, err) > maxUnavailable {
		return fmt.Errorf("%d consecutive images failed, such as %s: %w", maxUnavailable, name, err)
	}
	return nil
}

// maxUnavailable is how many consecutive images may fail as unavailable although both registries respond to /v2/. That
// happens when a registry has lost its storage.
const maxUnavailable = 16

func (r *run) bothRespond(ctx context.Context) bool {
	source, isRegistry := r.source.(*registry)
	return r.target.Ping(ctx) == nil && (!isRegistry || source.Ping(ctx) == nil)
}

// repositories returns the selected repositories. It reads the catalog only if a pattern requires that.
func (r *run) repositories(ctx context.Context) (all []string, err error) {
	if slices.ContainsFunc(r.wanted, selector.isPattern) {
		err = transfer.Insist(ctx, r.RetryTimeout, func() (err error) {
			all, err = r.source.Repositories(ctx)
			return err
		})
	}
	for _, s := range r.wanted {
		if !s.isPattern() {
			all = append(all, s.name)
		}
	}
	slices.Sort(all)
	return slices.DeleteFunc(slices.Compact(all), func(name string) bool {
		hasNoTag := func(s selector) bool { return s.tag == "" }
		return len(covering(r.wanted, name)) == 0 || slices.ContainsFunc(covering(r.excluded, name), hasNoTag)
	}), err
}

func covering(all []selector, repository string) (matching []selector) {
	for _, s := range all {
		if s.covers(repository) {
			matching = append(matching, s)
		}
	}
	return matching
}

// images returns the selected images of a repository, and records in matched which selectors found one.
func (r *run) images(ctx context.Context, repository string, matched map[string]bool) (all []transfer.Image, err error) {
	wanted, excluded := covering(r.wanted, repository), covering(r.excluded, repository)
	tags, untagged, err := r.list(ctx, repository, wanted)
	add := func(tag string, d meta.Digest) {
		selected := false
		for _, s := range wanted {
			if s.matchesTag(tag) || (d != "" && s.digest == d) {
				matched[s.text], selected = true, true
			}
		}
		if selected && !slices.ContainsFunc(excluded, func(s selector) bool { return s.matchesTag(tag) }) {
			all = append(all, transfer.Image{From: repository, Tag: tag, Digest: d, Overwrite: r.Overwrite})
		}
	}
	if err != nil {
		for _, s := range wanted {
			matched[s.text] = true // unknown, and the listing error is more useful
		}
		return nil, err
	}
	// Add signature tags last, because they are copied with their images. By then, only signatures whose image is missing
	// or untagged still need copying.
	for _, last := range []bool{false, true} {
		for _, tag := range tags {
			if last == (meta.SubjectOfTag(tag) != "") {
				add(tag, "")
			}
		}
	}
	for _, d := range untagged {
		add("", d)
	}
	to, err := r.names.targetName(repository)
	if err != nil && len(all) > 0 {
		return nil, err
	}
	for i := range all {
		all[i].To = to
	}
	return all, nil
}

// list returns the tags and digests that the selectors name, and the source's listing if a selector requires it.
func (r *run) list(ctx context.Context, repository string, wanted []selector) (tags []string, untagged []meta.Digest, err error) {
	if slices.ContainsFunc(wanted, selector.needsListing) {
		err = transfer.Insist(ctx, r.RetryTimeout, func() (err error) {
			tags, untagged, err = r.source.Images(ctx, repository)
			return err
		})
		if err != nil && !transfer.Absent(err) { // distribution's catalog has repositories that never had a tag
			return nil, nil, err
		}
		signatures := map[string]bool{}
		for _, tag := range tags {
			if meta.SubjectOfTag(tag) != "" {
				signatures[tag] = true
			}
		}
		r.signatures.Store(repository, signatures)
		untagged = slices.Clone(untagged)
	}
	for _, s := range wanted {
		if s.digest != "" {
			untagged = append(untagged, s.digest)
		} else if !s.needsListing() {
			tags = append(tags, s.tag)
		}
	}
	slices.Sort(tags)
	slices.Sort(untagged)
	return slices.Compact(tags), slices.Compact(untagged), nil
}

// listedSource is a source that uses the tag list to know which cosign tags do not exist. This avoids three requests to
// the source for each manifest.
type listedSource struct {
	transfer.Source
	signatures *sync.Map
}

// Resolve implements transfer.Reader.
func (l listedSource) Resolve(ctx context.Context, repository, tag string) (meta.Digest, error) {
	if known, ok := l.signatures.Load(repository); ok && meta.SubjectOfTag(tag) != "" && !known.(map[string]bool)[tag] {
		return "", remote.ErrNotFound
	}
	return l.Source.Resolve(ctx, repository, tag)
}
