package adopt

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// maxKeys limits the keys of one repository. Each takes about 100 bytes of memory.
const maxKeys = 2_000_000

// inventory is the listing of one repository. Dates are Unix nanoseconds. An item may have been written after the
// listing, so its absence here does not prove that it does not exist.
type inventory struct {
	name      string
	layers    map[meta.Digest]bool
	manifests map[meta.Digest]int64
	// tags holds the current tags. A tag has no digest until its link is read.
	tags    map[string]*metav1.SeenTag
	history map[string][]*metav1.SeenTag
	// upload is the ID of the last upload that was counted.
	upload        string
	uploads, keys int
}

func newInventory(name string) *inventory {
	return &inventory{
		name: name, layers: map[meta.Digest]bool{}, manifests: map[meta.Digest]int64{},
		tags: map[string]*metav1.SeenTag{}, history: map[string][]*metav1.SeenTag{},
	}
}

func (in *inventory) add(below []string, date int64) {
	in.keys++
	if in.keys > maxKeys || len(below) < 3 {
		return
	}
	switch tag := currentTagOf(below); {
	case tag != "":
		in.tags[strings.Clone(tag)] = &metav1.SeenTag{Date: date}
	case below[0] == inUploads:
		if below[1] != in.upload {
			in.upload, in.uploads = below[1], in.uploads+1
		}
	case below[0] == inLayers:
		in.layers[digestOf(below[1:])] = true
	case below[1] == "revisions":
		if d := digestOf(below[2:]); d != "" {
			in.manifests[d] = date
		}
	case below[1] == "tags" && len(below) > 4 && below[3] == "index":
		if d := digestOf(below[4:]); d != "" {
			in.history[strings.Clone(below[2])] = append(in.history[below[2]], &metav1.SeenTag{Digest: d.Bytes(), Date: date})
		}
	}
}

// keyRange is the part of the listing between after and before. An empty string means no limit.
type keyRange struct{ after, before string }

// splitListing splits the listing at known repositories so that the parts can be listed concurrently; the pages of one
// listing are sequential. A split never divides a repository, because its keys are contiguous and no element of a name
// begins with an underscore.
func splitListing(known []string) []keyRange {
	var cuts []string
	for i, n := 1, min(parallelRepositories, len(known)); i < n; i++ {
		cuts = append(cuts, repositories+known[i*len(known)/n]+"/")
	}
	slices.Sort(cuts)
	all, after := []keyRange{}, ""
	for _, cut := range append(cuts, "") {
		all, after = append(all, keyRange{after, cut}), cut
	}
	return all
}

// list calls found for each repository in a key range. An interrupted listing resumes at the last key.
func (p *pass) list(ctx context.Context, s keyRange, found func(*inventory)) error {
	literal, _, _ := strings.Cut(p.pattern, "*")
	prefix := repositories + strings.TrimSuffix(literal, "/")
	var in *inventory
	addKey := func(o blobs.Object) {
		p.report.listed.Add(1)
		name, below := splitKey(o.Key)
		otherRepository := in == nil || name != in.name
		if below == nil || (otherRepository && !p.covers(name)) {
			return
		}
		if in != nil && name != in.name {
			found(in)
			in = nil
		}
		if in == nil {
			in = newInventory(name)
		}
		in.add(below, o.Modified.UnixNano())
	}
	for more := true; more; {
		from := s.after
		err := p.retry(ctx, func() error {
			for o, err := range p.store.source.List(ctx, prefix, s.after) {
				if isTransient(err) && s.after != from { // There was progress, so restart the retry timeout.
					return nil
				}
				if err != nil {
					return err
				}
				if s.before != "" && o.Key > s.before {
					break
				}
				s.after = o.Key
				addKey(o)
			}
			more = false
			return context.Cause(ctx)
		})
		if err != nil {
			return fmt.Errorf("list store %s: %w", p.req.GetStore(), err)
		}
	}
	if in != nil {
		found(in)
	}
	return nil
}
