package meta

import (
	"encoding/binary"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const rangePartPage byte = 0xf5 // name upload id, page number -> PartPage

// partsPerPage is the number of parts at which an upload's row moves them to a page. Every chunk rewrites the row, so its
// size must not depend on the size of the layer.
const partsPerPage = 32

func partPageKey(id string, page uint32) []byte {
	return binary.BigEndian.AppendUint32(nameKey(nil, rangePartPage, id), page)
}

// unpagedParts returns the parts in an upload's row, without the summary of its pages.
func unpagedParts(u *metav1.Upload) []*metav1.Part {
	if u.GetPartPages() > 0 {
		return u.GetParts()[1:]
	}
	return u.GetParts()
}

// pageParts moves the parts of a long row to a new page, and replaces all parts with one summary.
func (t uploads) pageParts(id string, u uploadStep) {
	parts := unpagedParts(u.Upload)
	if len(parts) < partsPerPage {
		return
	}
	t.tx.put(partPageKey(id, u.GetPartPages()), &metav1.PartPage{Parts: parts})
	u.Parts = []*metav1.Part{{Number: parts[len(parts)-1].GetNumber(), Size: partsSize(u.GetParts())}}
	u.PartPages++
}

func (t uploads) dropPartPages(id string, u *metav1.Upload) {
	for page := range u.GetPartPages() {
		t.tx.del(partPageKey(id, page))
	}
}

// PagedParts returns the parts in the first pages of an upload. If pages is the PartPages of a row, these are the parts
// that the row's first part summarizes. The error is KIND_UNKNOWN if the upload has ended.
func (v *View) PagedParts(id string, pages uint32) (parts []*metav1.Part, err error) {
	for page := range pages {
		row := &metav1.PartPage{}
		found := v.read(partPageKey(id, page), row)
		if _, err := lookupResult(v, row, found, metav1.Noun_NOUN_UPLOAD, "upload %s: has ended", clip(id)); err != nil {
			return nil, err
		}
		parts = append(parts, row.GetParts()...)
	}
	return parts, nil
}
