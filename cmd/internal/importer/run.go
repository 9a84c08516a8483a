package importer

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/pontoon-registry/pontoon/blobs/remote"
	"github.com/pontoon-registry/pontoon/cluster/transfer"
	"github.com/pontoon-registry/pontoon/meta"
)

// run is one import: two walks over the source, the first to copy and the second to compare.
type run struct {
	Options
	wanted, excluded []selector
	names            names
	source           origin
	here             *registry
	report           *report
	// signatures has, by the name of a repository that was listed, the set of its tags that belong to another image.
	signatures sync.Map
	// undatedSource is set once the source has turned out not to report push times.
	undatedSource atomic.Bool
}

// all answers what ended the run before its time. What is wrong with one image is in the report.
func (r *run) all(ctx context.Context) error {
	copier := transfer.New(transfer.Config{
		Source: listed{r.source, &r.signatures}, Target: pontoon{r.here},
		Parallel: r.Parallel, Patience: r.RetryTimeout, Dry: r.DryRun, Sent: r.report.sent, PushTime: r.pushTime,
	})
	err := r.walk(ctx, func(ctx context.Context, im transfer.Image) error {
		result, err := copier.Copy(ctx, im)
		if errors.Is(err, transfer.ErrGone) && result.Digest == "" && !r.named(im) {
			r.report.passOver(im, "the source lists this tag, but cannot return it")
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
		if r.report.failed(im) {
			return nil
		}
		err := transfer.Insist(ctx, r.RetryTimeout, func() error { return r.compare(ctx, im) })
		if err == nil {
			r.report.equal()
		}
		return err
	})
}

// named says whether an image was asked for by its very name.
func (r *run) named(im transfer.Image) bool {
	return slices.ContainsFunc(r.wanted, func(s selector) bool { return s.name == im.From && s.tag == im.Tag })
}

// errChanged is what the comparison finds after a copy that went well.
var errChanged = errors.New("it was pushed, moved or deleted during the import")

func (r *run) compare(ctx context.Context, im transfer.Image) error {
	if im.Tag == "" {
		_, err := r.here.Manifest(ctx, im.To, im.Digest)
		if transfer.Absent(err) {
			return fmt.Errorf("%w: it is missing from this registry", errChanged)
		}
		return err
	}
	there, err := r.source.Resolve(ctx, im.From, im.Tag)
	if transfer.Absent(err) {
		return fmt.Errorf("%w: the source no longer has it", errChanged)
	}
	if err != nil {
		return err
	}
	switch here, err := r.here.Resolve(ctx, im.To, im.Tag); {
	case transfer.Absent(err):
		return fmt.Errorf("%w: it is missing from this registry", errChanged)
	case err == nil && here != there:
		return fmt.Errorf("%w: it is %s here, and %s at the source", errChanged, here, there)
	default:
		return err
	}
}

// walk calls visit for each image that is selected, several at once. It holds the tags of one repository at a time.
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
			r.report.reached(i+1, len(repositories))
			images, err := r.images(ctx, repository, matched)
			if err := r.judge(ctx, repository, err); err != nil {
				return err
			}
			for _, im := range images {
				if ctx.Err() != nil {
					return context.Cause(ctx)
				}
				g.Go(func() error { return r.judge(ctx, nameOf(im), visit(ctx, im)) })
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

// judge reports the error of one image or repository. It answers it if all others would fail alike, each after its patience.
func (r *run) judge(ctx context.Context, name string, err error) error {
	switch {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case errors.Is(err, remote.ErrLimited), transfer.Passing(err) && !r.bothAnswer(ctx):
		return fmt.Errorf("%s: %w", name, err)
	}
	if r.report.problem(name, err) > maxUnavailable {
		return fmt.Errorf("%d consecutive images failed, such as %s: %w", maxUnavailable, name, err)
	}
	return nil
}

// maxUnavailable is how many images in a row may find a side unavailable that answers /v2/, as one without its store does.
const maxUnavailable = 16

func (r *run) bothAnswer(ctx context.Context) bool {
	source, remote := r.source.(*registry)
	return r.here.Ping(ctx) == nil && (!remote || source.Ping(ctx) == nil)
}

// repositories asks for the catalog only if a pattern needs it.
func (r *run) repositories(ctx context.Context) (all []string, err error) {
	if slices.ContainsFunc(r.wanted, selector.pattern) {
		err = transfer.Insist(ctx, r.RetryTimeout, func() (err error) {
			all, err = r.source.Repositories(ctx)
			return err
		})
	}
	for _, s := range r.wanted {
		if !s.pattern() {
			all = append(all, s.name)
		}
	}
	slices.Sort(all)
	return slices.DeleteFunc(slices.Compact(all), func(name string) bool {
		return len(covering(r.wanted, name)) == 0 || slices.ContainsFunc(covering(r.excluded, name), func(s selector) bool { return s.tag == "" })
	}), err
}

func covering(all []selector, repository string) (some []selector) {
	for _, s := range all {
		if s.covers(repository) {
			some = append(some, s)
		}
	}
	return some
}

// images lists what is selected of a repository, and notes the selectors that have found something.
func (r *run) images(ctx context.Context, repository string, matched map[string]bool) (all []transfer.Image, err error) {
	wanted, excluded := covering(r.wanted, repository), covering(r.excluded, repository)
	tags, untagged, err := r.list(ctx, repository, wanted)
	add := func(tag string, d meta.Digest) {
		taken := false
		for _, s := range wanted {
			if s.takes(tag) || d != "" && s.digest == d {
				matched[s.text], taken = true, true
			}
		}
		if taken && !slices.ContainsFunc(excluded, func(s selector) bool { return s.takes(tag) }) {
			all = append(all, transfer.Image{From: repository, Tag: tag, Digest: d, Overwrite: r.Overwrite})
		}
	}
	if err != nil {
		for _, s := range wanted {
			matched[s.text] = true // that is not known, and the error says more
		}
		return nil, err
	}
	// Signatures come with their images. Those that are left at the end have lost theirs, or belong to one without a tag.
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
	to, err := r.names.of(repository)
	if err != nil && len(all) > 0 {
		return nil, err
	}
	for i := range all {
		all[i].To = to
	}
	return all, nil
}

// list has what the selectors name, and what the source lists if one of them needs that.
func (r *run) list(ctx context.Context, repository string, wanted []selector) (tags []string, untagged []meta.Digest, err error) {
	if slices.ContainsFunc(wanted, selector.lists) {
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
		} else if !s.lists() {
			tags = append(tags, s.tag)
		}
	}
	slices.Sort(tags)
	slices.Sort(untagged)
	return slices.Compact(tags), slices.Compact(untagged), nil
}

// listed spares the source three requests for each manifest: which of cosign's tags there are, its list has said.
type listed struct {
	transfer.Source
	signatures *sync.Map
}

// Resolve implements transfer.Reader.
func (l listed) Resolve(ctx context.Context, repository, tag string) (meta.Digest, error) {
	if known, ok := l.signatures.Load(repository); ok && meta.SubjectOfTag(tag) != "" && !known.(map[string]bool)[tag] {
		return "", remote.ErrNotFound
	}
	return l.Source.Resolve(ctx, repository, tag)
}
