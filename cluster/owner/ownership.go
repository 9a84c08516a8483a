package owner

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Ownership is the contents of the marker. Fields may only be added. A marker of the first release has only cluster,
// epoch and swept_through.
type Ownership struct {
	Cluster string `json:"cluster"`
	Epoch   string `json:"epoch"`
	// SweptThrough is the highest log index whose keys marked for deletion may already be deleted (GC-9). The sweep
	// raises it, and it never decreases.
	SweptThrough uint64 `json:"swept_through"`
	// Incarnation and Life identify the owner's incarnation, which each recovery changes. Life also lists the
	// incarnations from which it descends.
	Incarnation uint64 `json:"incarnation,omitempty"`
	Life        string `json:"life,omitempty"`
	// Turn is a random nonce, so that no two writes of the marker are equal and no version recurs.
	Turn string `json:"turn,omitempty"`
}

// maxFieldBytes limits the length of each string in the marker.
const maxFieldBytes = 255

// parseOwnership parses a marker. It returns blobs.ErrCorrupt for an invalid marker, which no cluster may take over.
func parseOwnership(body []byte) (Ownership, error) {
	var o Ownership
	if err := json.Unmarshal(body, &o); err != nil {
		return Ownership{}, fmt.Errorf("%w: %w", blobs.ErrCorrupt, err)
	}
	if o.Cluster == "" || o.Epoch == "" {
		return Ownership{}, fmt.Errorf("it names no cluster or no epoch: %w", blobs.ErrCorrupt)
	}
	for field, text := range map[string]string{"cluster": o.Cluster, "epoch": o.Epoch, "life": o.Life, "turn": o.Turn} {
		if len(text) > maxFieldBytes {
			return Ownership{}, fmt.Errorf("%s has %d bytes, at most %d: %w", field, len(text), maxFieldBytes, blobs.ErrCorrupt)
		}
	}
	return o, nil
}

// encode returns the marker's body with the given nonce.
func (o Ownership) encode(nonce string) ([]byte, error) {
	o.Turn = nonce
	body, err := json.Marshal(o)
	if err != nil {
		return nil, fmt.Errorf("encode the ownership marker: %w", err)
	}
	return body, nil
}

// OwnershipOf returns the marker contents for the cluster that has the system row s.
func OwnershipOf(s *metav1.System) Ownership {
	return Ownership{Cluster: s.GetClusterId(), Epoch: s.GetEpoch(), Incarnation: s.GetIncarnation(), Life: s.GetLife()}
}

// relation is the relation of a marker to a cluster.
type relation int

const (
	// foreign: the marker belongs to another cluster, or to an incarnation from which this one does not descend.
	foreign relation = iota
	// ancestor: the marker belongs to an earlier incarnation of this cluster. See PassesTo.
	ancestor
	// ours: the marker belongs to this cluster.
	ours
)

// relationTo returns the relation of the marker o to the cluster self:
//
//	another cluster or epoch                       foreign: a restored cluster, or the wrong bucket
//	same incarnation, same life                    ours
//	same incarnation, another life                 foreign: two data directories were recovered separately
//	lower incarnation, a life that ours lists      ancestor: this cluster was recovered from it
//	anything else                                  foreign: the cluster was recovered elsewhere, and this one is obsolete
//
// A life lists its predecessors. Of two separately recovered directories, the one that lost the marker therefore cannot
// regain it by being recovered again. A marker without a life, from an earlier release, is an ancestor of every life.
func (o Ownership) relationTo(self Ownership) relation {
	switch {
	case o.Cluster != self.Cluster || o.Epoch != self.Epoch:
		return foreign
	case o.Incarnation == self.Incarnation && o.Life == self.Life:
		return ours
	case o.Incarnation < self.Incarnation && descends(self.Life, o.Life):
		return ancestor
	}
	return foreign
}

// Same reports whether o names the same incarnation of the same cluster as self.
func (o Ownership) Same(self Ownership) bool { return o.relationTo(self) == ours }

// Precedes reports whether o names an earlier incarnation of self, from which self was recovered.
func (o Ownership) Precedes(self Ownership) bool { return o.relationTo(self) == ancestor }

// PassesTo reports whether self may replace the marker o without another command. That is so if the command that started its
// incarnation ordered the takeover, or if o is its own marker from the first release.
func (o Ownership) PassesTo(self Ownership) bool {
	return o.Precedes(self) && !meta.IsGuestLife(self.Life)
}

// descends reports whether life descends from predecessor, that is, whether it contains the last element of predecessor.
func descends(life, predecessor string) bool {
	if predecessor == "" {
		return true
	}
	last := predecessor[strings.LastIndexByte(predecessor, '.')+1:]
	return slices.Contains(strings.Split(life, "."), last)
}

// describeOwner describes the marker's owner for messages.
func (o Ownership) describeOwner(self Ownership) string {
	if o.Cluster != self.Cluster || o.Epoch != self.Epoch {
		return fmt.Sprintf("it belongs to cluster %s, epoch %s", o.Cluster, o.Epoch)
	}
	return fmt.Sprintf("it belongs to incarnation %d of this cluster: the cluster was recovered in two places", o.Incarnation)
}
