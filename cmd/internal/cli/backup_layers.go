package cli

import (
	"fmt"
	"io"

	"github.com/pontoon-registry/pontoon/cluster/backup"
	"github.com/pontoon-registry/pontoon/meta/units"
)

// maxListedLayers limits the missing layers that are listed for a self-contained backup. All are counted.
const maxListedLayers = 1000

// layerTally sums up the layers of a self-contained backup that were saved, checked or restored.
type layerTally struct {
	Layers      int64 `json:"layers"`
	Bytes       int64 `json:"bytes"`
	Copied      int64 `json:"copied"`
	CopiedBytes int64 `json:"copied_bytes"`
	// Lost counts the needed layers that the cluster had already marked as lost and that have no intact copy. MissingCount
	// counts the other needed layers without one, and Missing lists the first of those.
	Lost         int64          `json:"lost"`
	MissingCount int64          `json:"missing_count"`
	Missing      []missingLayer `json:"missing"`

	label string
	line  *progress
}

func (a *app) newLayerTally(label string) *layerTally {
	return &layerTally{Missing: []missingLayer{}, label: label, line: a.startProgress()}
}

func (t *layerTally) add(l backup.LayerResult) {
	if l.Wrong != nil && len(l.Repositories) == 0 {
		return // A layer that nothing needs may be missing.
	}
	t.Layers++
	t.Bytes += l.GetSize()
	t.line.count(t.label, t.Bytes, 0, units.Bytes)
	switch {
	case l.Wrong != nil && l.GetLost():
		t.Lost++
	case l.Wrong != nil:
		t.MissingCount++
		if len(t.Missing) < maxListedLayers {
			t.Missing = append(t.Missing, newMissingLayer(l.Layer))
		}
	case l.Copied:
		t.Copied++
		t.CopiedBytes += l.GetSize()
	}
}

func (t *layerTally) lostWarning() string {
	return fmt.Sprintf("%d layers were already lost in the cluster when the backup was taken: "+
		"`pontoon gc verify` lists them, and pushing them again repairs them", t.Lost)
}

// missingList formats the first missing layers as indented lines.
func (t *layerTally) missingList() string {
	var lines []string
	for _, l := range t.Missing {
		lines = append(lines, fmt.Sprintf("%s  %s: %s", l.Digest, joinNames(l.Repositories), l.Wrong))
	}
	return formatFirstItems(lines)
}

func (t *layerTally) write(w io.Writer) {
	_, _ = fmt.Fprintf(w, "layers: %d, %s; copied %d, %s\n", t.Layers, units.Bytes(t.Bytes), t.Copied, units.Bytes(t.CopiedBytes))
	if t.MissingCount > 0 {
		_, _ = fmt.Fprintf(w, "%d layers are missing or damaged:%s\n", t.MissingCount, t.missingList())
	}
	if t.Lost > 0 {
		_, _ = fmt.Fprintln(w, t.lostWarning())
	}
}
