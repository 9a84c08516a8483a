package meta

import (
	"slices"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// saveUpload records the durable progress of an upload (BLOB-3, BLOB-4). The upload must be open at the revision that the
// attempt saw, and only that attempt may have written the added data (BLOB-6).
func (t uploads) saveUpload(c *metav1.SaveUpload) (*metav1.Result, error) {
	if err := checkSave(c); err != nil {
		return nil, err
	}
	revision, err := t.openDeferred(c.GetId(), c.GetRepository(), c.GetRevision(), c.GetOpen())
	if err != nil {
		return nil, err
	}
	u, err := t.stepAt(c.GetId(), c.GetRepository(), revision, c.GetIncremental())
	if err != nil {
		return nil, err
	}
	if u.incremental && c.GetAttempt() != u.GetAttempt() {
		if err := u.take(c.GetAttempt(), 0); err != nil {
			return nil, err
		}
	}
	if u.GetOffset() > 0 && c.GetAttempt() != u.GetAttempt() {
		return nil, conflict(metav1.Noun_NOUN_UPLOAD, "upload %s: attempt %s continues at %d without having acquired the upload",
			c.GetId(), clip(c.GetAttempt()), u.GetOffset())
	}
	if c.GetOffset() < u.GetOffset() {
		return nil, invalid(metav1.Noun_NOUN_RANGE,
			"upload %s: got offset %d, %d bytes are saved already", c.GetId(), c.GetOffset(), u.GetOffset())
	}
	if err := t.saveRegions(u, c); err != nil {
		return nil, err
	}
	if err := t.saveMultipart(u, c); err != nil {
		return nil, err
	}
	if err := t.savePieces(u, c); err != nil {
		return nil, err
	}
	if sum := partsSize(u.GetParts()) + piecesSize(u.GetPieces()); sum != c.GetOffset() {
		return nil, invalid(metav1.Noun_NOUN_RANGE,
			"upload %s: parts and pieces hold %d bytes, the offset is %d", c.GetId(), sum, c.GetOffset())
	}
	if u.incremental {
		if n := len(u.GetParts()); n > 0 && u.GetParts()[n-1].GetNumber() == maxParts && len(u.GetPieces()) > 0 {
			return nil, tooLarge(metav1.Noun_NOUN_UPLOAD, "upload: got pieces after part %d, which is the last", maxParts)
		}
		t.pageParts(c.GetId(), u)
	}
	// The byte limit is checked at the commit, because the project may already have this layer.
	if err := quotas(t).chargeUpload(c.GetRepository(), "", 0, c.GetOffset()-u.GetOffset()); err != nil {
		return nil, err
	}
	u.Attempt, u.Offset, u.HashState = c.GetAttempt(), c.GetOffset(), c.GetHashState()
	return t.recordStep(c.GetId(), u.Upload), nil
}

func checkSave(c *metav1.SaveUpload) error {
	if err := checkName(metav1.Noun_NOUN_UPLOAD, "attempt", c.GetAttempt()); err != nil {
		return err
	}
	if n := len(c.GetHashState()); n > maxHashState {
		return tooLarge(metav1.Noun_NOUN_UPLOAD, "upload: hash state: got %d bytes, at most %d are accepted", n, maxHashState)
	}
	if n := len(c.GetMultipartId()); n > maxText {
		return tooLarge(metav1.Noun_NOUN_UPLOAD, "upload: multipart id: got %d bytes, at most %d are accepted", n, maxText)
	}
	if (c.GetMultipartId() == "") != (c.GetMultipartKey() == "") {
		return invalid(metav1.Noun_NOUN_UPLOAD, "upload: multipart id and key: expected both or none")
	}
	if c.GetMultipartId() == "" && len(c.GetParts()) > 0 {
		return invalid(metav1.Noun_NOUN_UPLOAD, "upload: got %d parts of no multipart upload", len(c.GetParts()))
	}
	if n := len(c.GetParts()); n > maxParts {
		return tooLarge(metav1.Noun_NOUN_UPLOAD, "upload: got %d parts, at most %d are accepted", n, maxParts)
	}
	if n := int64(len(c.GetPieces())) + int64(c.GetKeptPieces()); n > maxPieces {
		return tooLarge(metav1.Noun_NOUN_UPLOAD, "upload: got %d pieces, at most %d are accepted", n, maxPieces)
	}
	if c.GetKeptPieces() > 0 && !c.GetIncremental() {
		return invalid(metav1.Noun_NOUN_UPLOAD, "upload: only an incremental save can keep pieces")
	}
	return nil
}

// saveMultipart appends parts to the upload and advances its part numbers.
func (t uploads) saveMultipart(u uploadStep, c *metav1.SaveUpload) error {
	same := c.GetMultipartKey() == u.GetMultipartKey() && c.GetMultipartId() == u.GetMultipartId()
	// No other attempt writes to a multipart upload that this attempt created, so any part number is allowed.
	low, high := int32(1), int32(maxParts+1)
	if same && c.GetMultipartId() != "" {
		low, high = u.GetPartBase(), u.GetNextPart()
	}
	if !same {
		if len(u.GetParts()) > 0 {
			return invalid(metav1.Noun_NOUN_UPLOAD, "upload %s: its parts belong to another multipart upload", c.GetId())
		}
		if err := t.replaceMultipart(u, c); err != nil {
			return err
		}
	}
	highest, err := appendParts(u, c.GetParts(), low, high)
	if err != nil {
		return err
	}
	base := u.GetPartBase()
	if !same {
		base = 1
	}
	next := max(base, highest+1)
	if err := u.reserve(next, c.GetReserve()); err != nil {
		return err
	}
	u.PartBase = base
	return nil
}

// replaceMultipart switches an upload that has no parts to another multipart upload.
func (t uploads) replaceMultipart(u uploadStep, c *metav1.SaveUpload) error {
	if key := u.GetMultipartKey(); key != "" && key != c.GetMultipartKey() {
		t.tx.discard(u.GetStore(), key, 0, u.GetMultipartId())
	} else if key != "" {
		// The same attempt opened a second multipart upload under its key. Nothing else records the first.
		return invalid(metav1.Noun_NOUN_UPLOAD, "upload %s: storage key %s has another multipart upload already", c.GetId(), clip(key))
	}
	u.MultipartKey, u.MultipartId = c.GetMultipartKey(), c.GetMultipartId()
	if u.GetMultipartKey() == "" {
		return nil
	}
	if err := t.tx.checkKey(u.GetStore(), c.GetId(), c.GetAttempt(), u.GetMultipartKey()); err != nil {
		return err
	}
	t.tx.putUploading(u.GetStore(), u.GetMultipartKey(), c.GetId())
	return nil
}

// appendParts adds parts, whose numbers must be increasing and in [low, high). It returns the upload's highest part
// number.
func appendParts(u uploadStep, parts []*metav1.Part, low, high int32) (highest int32, err error) {
	if n := len(u.GetParts()); n > 0 {
		highest = u.GetParts()[n-1].GetNumber()
	}
	for _, p := range parts {
		n := p.GetNumber()
		if n > maxParts {
			return 0, tooLarge(metav1.Noun_NOUN_UPLOAD, "upload: got part number %d, at most %d exist", n, maxParts)
		}
		if n <= highest || n < low || n >= high {
			return 0, invalid(metav1.Noun_NOUN_UPLOAD,
				"upload: got part number %d, expected one above %d and in [%d, %d), which this attempt may use",
				n, highest, low, high)
		}
		if p.GetSize() < 0 || len(p.GetEtag()) > maxText || len(p.GetChecksum()) > maxText {
			return 0, invalid(metav1.Noun_NOUN_UPLOAD, "upload: part %d: size, ETag or checksum out of bounds", n)
		}
		highest = n
	}
	if n := len(u.GetParts()) + len(parts); n > maxParts {
		return 0, tooLarge(metav1.Noun_NOUN_UPLOAD, "upload: got %d parts, at most %d exist", n, maxParts)
	}
	u.Parts = append(u.Parts, parts...)
	return highest, nil
}

// savePieces replaces the upload's list of plain objects. Objects that are no longer listed are marked for deletion.
func (t uploads) savePieces(u uploadStep, c *metav1.SaveUpload) error {
	if int(c.GetKeptPieces()) > len(u.GetPieces()) {
		return invalid(metav1.Noun_NOUN_UPLOAD, "upload %s: cannot keep %d pieces of %d", c.GetId(), c.GetKeptPieces(), len(u.GetPieces()))
	}
	pieces := slices.Concat(u.GetPieces()[:c.GetKeptPieces()], c.GetPieces())
	known := make(map[string]*metav1.Piece, len(u.GetPieces()))
	for _, p := range u.GetPieces() {
		known[p.GetKey()] = p
	}
	seen := make(map[string]bool, len(pieces))
	for _, p := range pieces {
		key := p.GetKey()
		if seen[key] || key == u.GetMultipartKey() || p.GetSize() < 0 {
			return invalid(metav1.Noun_NOUN_UPLOAD, "upload: piece %s: named twice, or of negative size", clip(key))
		}
		seen[key] = true
		if old := known[key]; old != nil {
			if err := t.checkGrowth(u, c, old, p); err != nil {
				return err
			}
			continue
		}
		if err := t.tx.checkKey(u.GetStore(), c.GetId(), c.GetAttempt(), key); err != nil {
			return err
		}
		t.tx.putUploading(u.GetStore(), key, c.GetId())
	}
	for _, p := range u.GetPieces() {
		if !seen[p.GetKey()] {
			t.supersede(u.GetStore(), p)
		}
	}
	u.Pieces = pieces
	return nil
}

// checkGrowth validates a piece that was saved before. It may change only by appending, and only in the attempt that
// created it (BLOB-6). An incremental attempt may also extend the last piece, because the store gives it exclusive access.
func (t uploads) checkGrowth(u uploadStep, c *metav1.SaveUpload, old, p *metav1.Piece) error {
	if old.GetSize() == p.GetSize() && old.GetCrc32C() == p.GetCrc32C() {
		return nil
	}
	if p.GetSize() <= old.GetSize() {
		return invalid(metav1.Noun_NOUN_UPLOAD, "upload: piece %s: is not what was saved", clip(p.GetKey()))
	}
	if !u.incremental {
		return t.tx.checkKey(u.GetStore(), c.GetId(), c.GetAttempt(), p.GetKey())
	}
	if old != u.GetPieces()[len(u.GetPieces())-1] {
		return invalid(metav1.Noun_NOUN_UPLOAD, "upload: piece %s: only the last piece can grow", clip(p.GetKey()))
	}
	return nil
}

func piecesSize(pieces []*metav1.Piece) (n int64) {
	for _, p := range pieces {
		n += p.GetSize()
	}
	return n
}
