package gc

import (
	"context"
	"errors"
	"fmt"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Kind is the kind of a Difference.
type Kind string

// The kinds of differences.
const (
	// Unrecorded means that a manifest needs a blob, or a derived row should exist, but no row records it. Warning:
	// garbage collection may delete the blob.
	Unrecorded Kind = "unrecorded"
	// Unfounded means that a row records a reference that does not exist. The data that the row keeps is never deleted.
	Unfounded Kind = "unfounded"
	// Dangling means that a manifest or tag refers to something that is missing from the metadata.
	Dangling Kind = "dangling"
	// Body means that a manifest's body is missing, does not match its digest, or is not a valid manifest.
	Body Kind = "body"
	// Counter means that a counter in the metadata is wrong.
	Counter Kind = "counter"
	// Key means that the rows of a blob, an upload and a storage key contradict each other.
	Key Kind = "key"
	// Missing means that a blob's content is missing from the store.
	Missing Kind = "missing"
	// Size means that a blob's size in the store differs from its size in the metadata.
	Size Kind = "size"
	// Lost means that a blob that manifests need is marked lost. Pushing it again repairs it.
	Lost Kind = "lost"
	// Orphan means that the store has an object that the metadata does not record and that a cycle should have deleted.
	Orphan Kind = "orphan"
	// Unchecked means that the store of a region is unavailable.
	Unchecked Kind = "unchecked"
)

// Difference is an inconsistency that Verify found. Only the fields that apply to it are set.
type Difference struct {
	Kind       Kind
	Repository string
	Manifest   meta.Digest
	Blob       meta.Digest
	Key        string
	// Detail is a human-readable description.
	Detail string
}

// Verified is the summary that Verify returns.
type Verified struct {
	// Index is the log index of the verified state.
	Index uint64
	// The numbers of items that were checked.
	Manifests, References, Blobs, Keys int64
	// The numbers of differences reported and of blobs marked lost.
	Differences, MarkedLost int64
	// UnneededKeys and UnneededBytes count the keys that are marked for deletion. OrphanKeys and OrphanBytes count the
	// unrecorded objects that a later cycle deletes. Neither is a difference in itself.
	UnneededKeys, UnneededBytes, OrphanKeys, OrphanBytes int64
}

// VerifyOptions are the options of Verify.
type VerifyOptions struct {
	// Folder is the directory for a temporary store of recomputed rows, which is about as large as the metadata. The
	// default is the system's temporary directory.
	Folder string
	// MarkLost makes Verify mark each blob whose content is missing as lost (BLOB-7). Otherwise Verify changes nothing.
	MarkLost bool
}

// Verify checks the consistency of the metadata and the store. It recomputes all references from the bodies of live and
// trashed manifests, and compares them with the rows and counters at one log index. It then compares the metadata with
// the store's listing. It calls report for each difference, repairs nothing, and stops when report returns an error.
//
// Verify runs on any node, concurrently with all other work, and in limited memory. To avoid false reports, it lists the
// store before reading the metadata, and checks each mismatch again in both.
func (c *Collector) Verify(ctx context.Context, o VerifyOptions, report func(Difference) error) (sum Verified, err error) {
	s, err := openScratch(o.Folder)
	if err != nil {
		return sum, fmt.Errorf("verify: %w", err)
	}
	defer func() { err = errors.Join(err, s.close()) }()
	w := &verifier{Collector: c, ctx: ctx, options: o, scratch: s, sum: &sum, report: report}
	// c.view has a timeout, but this view must last for the whole verification.
	err = c.cfg.Ledger.View(ctx, meta.Read{}, func(v *meta.View) error {
		if v.Stale() {
			return errStale()
		}
		v.SkipHotRows()
		sum.Index = v.Index()
		return w.checkMetadata(v)
	})
	if err != nil {
		return sum, fmt.Errorf("verify the metadata: %w", err)
	}
	for _, store := range c.perStore(ctx) {
		if err := w.checkRegion(store); err != nil {
			return sum, fmt.Errorf("%s: %w", store.inRegion("verify the store"), err)
		}
	}
	if err := w.checkImportedObjects(); err != nil {
		return sum, fmt.Errorf("verify layers imported in place: %w", err)
	}
	return sum, nil
}

// verifier is the state of one call of Verify.
type verifier struct {
	*Collector
	// ctx is the context of Verify. It is stored here because the iterators of a view take no context.
	ctx      context.Context
	options  VerifyOptions
	scratch  *scratch
	sum      *Verified
	report   func(Difference) error
	rowsSeen int
}

func (w *verifier) reportDifference(d Difference) error {
	w.sum.Differences++
	d.Detail = w.inRegion(d.Detail)
	return w.report(d)
}

// checkAborted returns an error if the scratch store has failed or the context is canceled. It checks the context every
// 1,024 calls.
func (w *verifier) checkAborted() error {
	w.rowsSeen++
	if w.rowsSeen%1024 == 0 && w.ctx.Err() != nil {
		return context.Cause(w.ctx)
	}
	return w.scratch.err
}

// checkMetadata checks the internal consistency of the metadata.
func (w *verifier) checkMetadata(v *meta.View) error {
	for _, step := range []func(*meta.View) error{
		// primary data
		w.collectManifests, w.collectTrash, w.collectTags, w.collectGraces,

		// derived rows
		w.checkReferences, w.checkAbsentBlobs, w.checkChildren, w.checkReferrers, w.checkTagged, w.checkGraced,
		w.checkTrashReferences, w.checkTrashChildren,

		w.checkLinks, w.checkRepositories, w.checkProjects, w.checkMeters, w.checkBodyCounts,
		w.checkBlobs, w.checkKeysAndUploads, w.checkImportedCounters,
	} {
		if err := step(v); err != nil {
			return err
		}
	}
	return w.scratch.err
}

func errStale() error {
	return meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_CLUSTER,
		"garbage collection: no quorum: cannot confirm that the state is current")
}
