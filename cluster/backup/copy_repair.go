package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/crypt"
	"github.com/pontoon-registry/pontoon/cluster/internal/objectname"
	"github.com/pontoon-registry/pontoon/cluster/journal"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
)

// Repair replaces the objects that are missing or damaged in the second archive, in the newest snapshot among rows and in the log
// from there up to the index through. It copies only verified originals, and skips damaged log segments.
func (c Copier) Repair(ctx context.Context, rows []meta.BackupItem, through uint64) error {
	newest := (&backupState{rows: rows}).latest()
	if newest == nil {
		return ErrNoSnapshot
	}
	if verifySnapshot(ctx, c.Keys.Archive(c.To), newest.GetName()) != nil {
		if err := c.repairSnapshot(ctx, newest.GetName()); err != nil {
			return err
		}
	}
	segments, err := OpenLog(c.From, c.ClusterID, c.Incarnation).Segments(ctx)
	if err != nil {
		return err
	}
	copies := OpenLog(c.Keys.Archive(c.To), c.ClusterID, c.Incarnation)
	for _, s := range segments {
		if s.Last <= newest.GetIndex() || s.Last > through {
			continue
		}
		health.Progress(ctx)
		_, err := copies.Read(ctx, s)
		if isUnusable(err) {
			err = c.copyObject(ctx, s.Name)
		}
		if err != nil && !errors.Is(err, errBadSegment) {
			return err
		}
	}
	return nil
}

// repairSnapshot copies every object of a snapshot, the manifest last.
func (c Copier) repairSnapshot(ctx context.Context, folder string) error {
	if err := c.verifyOriginal(ctx, folder); err != nil {
		return err
	}
	for o, err := range c.From.List(ctx, folder, folder+manifestName) { // The chunks sort after the manifest.
		if err == nil {
			err = c.copyObject(ctx, o.Key)
		}
		if err != nil {
			return err
		}
	}
	return c.copyObject(ctx, folder+manifestName)
}

// checkReplaceable returns nil if a copy that differs from its original may be replaced. It must not be if it may be the only intact
// one, or belong to another history.
func (c Copier) checkReplaceable(ctx context.Context, name string, copied []byte) error {
	p, ok := parseName(name)
	switch {
	case ok && p.First == 0 && c.skipped != nil: // Each region may have some of the intact files.
		return markBadOriginal(c.verifyOriginalFile(ctx, p))
	case ok && p.First == 0: // The folder has a random ID, so there is only one valid content.
		return c.verifyOriginal(ctx, p.Folder)
	case ok && isUnusable(c.verifySegment(name, copied)): // copyObject has verified the original.
		return nil
	case strings.HasPrefix(name, objectname.AuditPrefix) && !c.isIntactAuditFile(name, copied):
		if original, err := c.From.Get(ctx, name); err != nil || c.isIntactAuditFile(name, original) {
			return err
		}
	}
	return fileError(name, ErrAltered,
		"the second store has other bytes under this name: find the damaged one with `pontoon backup verify latest`, and delete it")
}

// hasIntactCopy reports whether the second archive has a log segment, or the whole snapshot of a file, without damage.
func (c Copier) hasIntactCopy(ctx context.Context, name string) bool {
	if p, _ := parseName(name); p.First == 0 {
		return verifySnapshot(ctx, c.Keys.Archive(c.To), p.Folder) == nil
	}
	copied, err := c.To.Get(ctx, name)
	return err == nil && c.verifySegment(name, copied) == nil
}

// isIntactAuditFile reports whether a file is compressed, and matches the checksum of that format.
func (c Copier) isIntactAuditFile(name string, stored []byte) bool {
	packed, err := c.Keys.Decrypt(name, stored)
	lines, unpackErr := journal.Unpack(packed)
	return err == nil && unpackErr == nil && !bytes.Equal(lines, packed)
}

// replaceDamaged calls replaceIfDamaged for the files of copyNeeded after a name. It returns the last finished name, also with an error.
// It compares the files of the latest backup in each call, so that c.skipped is complete.
func (c Copier) replaceDamaged(ctx context.Context, s *backupState, after string) (string, error) {
	isNeeded, prefixes := s.neededFiles(), []string{objectname.AuditPrefix, Prefix + c.ClusterID + "/"}
	slices.Sort(prefixes)
	for _, prefix := range prefixes {
		for o, err := range c.From.List(ctx, prefix, "") {
			isDue := o.Key > after || c.skipped.isOfLatest(o.Key)
			if err == nil && isDue && (prefix == objectname.AuditPrefix || isNeeded(o.Key)) {
				err = c.replaceIfDamaged(ctx, o.Key)
			}
			if err != nil {
				return after, err
			}
			after = max(after, o.Key)
		}
	}
	return after, nil
}

// replaceIfDamaged copies a file if the archives have different content, and only the original is intact.
func (c Copier) replaceIfDamaged(ctx context.Context, name string) error {
	health.Progress(ctx)
	isBad := func(err error) bool {
		return isUnusable(err) || blobs.IsUnreadable(err) || errors.Is(err, blobs.ErrNotFound) || errors.Is(err, blobs.ErrCorrupt)
	}
	copied, err := c.To.Get(ctx, name)
	if err != nil && !isBad(err) {
		return err
	}
	original, err := c.From.Get(ctx, name)
	if err == nil && !bytes.Equal(original, copied) {
		err = c.checkReplaceable(ctx, name, copied)
		if err == nil {
			err = c.copyObject(ctx, name)
			if !errors.Is(err, errBadSegment) { // Only the original of a segment has not been verified yet.
				return err
			}
		}
	}
	if isBad(err) { // The original is no better.
		c.skipped.add(name, err)
		return nil
	}
	return err
}

// isUnusable reports whether err means that repeating a read with the same keys cannot succeed.
func isUnusable(err error) bool { return IsLost(err) || errors.Is(err, crypt.ErrNoKey) }

func (c Copier) verifyOriginal(ctx context.Context, folder string) error {
	return markBadOriginal(verifySnapshot(ctx, c.Keys.Archive(c.From), folder))
}

// verifyOriginalFile verifies one file of a snapshot in the first archive. The other files may be intact only in the second archive.
func (c Copier) verifyOriginalFile(ctx context.Context, p Place) error {
	originals := c.Keys.Archive(c.From)
	m, err := readStoredManifest(ctx, originals, p)
	if p.File == manifestName {
		return err
	}
	if isUnusable(err) || blobs.IsUnreadable(err) {
		m, err = readStoredManifest(ctx, c.Keys.Archive(c.To), p)
	}
	if err != nil {
		return err
	}
	i := slices.IndexFunc(m.Chunks, func(chunk Chunk) bool { return chunk.Name == p.File })
	if i < 0 {
		return fileError(p.Folder+p.File, ErrAltered, "the manifest does not list it")
	}
	_, err = readChunkFrom(ctx, &bucketSource{archive: originals, folder: p.Folder}, m.Chunks[i])
	return err
}

// markBadOriginal wraps the error of a verification in errBadSnapshot or errUnreadable, unless it is a failure of the store.
func markBadOriginal(err error) error {
	if isUnusable(err) {
		return fmt.Errorf("%w: %w", errBadSnapshot, err)
	}
	if blobs.IsUnreadable(err) {
		return fmt.Errorf("%w: %w", errUnreadable, err)
	}
	return err
}

func verifySnapshot(ctx context.Context, archive blobs.Archive, folder string) error {
	place, _ := parseName(folder + manifestName)
	s, err := OpenStored(ctx, archive, place)
	if err != nil {
		return err
	}
	return errors.Join(s.Verify(ctx, func(int64) { health.Progress(ctx) }), s.Close())
}
